//! Usage counters reported by nodes. They change without events, so they are excluded from the
//! state hash.

use std::{collections::BTreeMap, sync::Arc};

use refrain_proto::persisted::{self, UsageSection};

use super::State;
use super::apply::Apply;
use super::snapshot::{append, unhashed_sections};
use crate::{
    encoding::{DecodeError, Stored},
    feature::Feature,
    ids::{EventId, Millis},
    limits,
    names::ServiceName,
    outcome::CommandOutcome,
    usage::{OverrideUsage, ReportUsage, ServiceSeen, ServiceUsage},
};

/// Call counts per service, and the number of checks that each override allowed.
#[derive(Debug, Clone, Default)]
pub struct Usage {
    services: BTreeMap<(ServiceName, u32), ServiceSeen>,
    overridden: BTreeMap<(EventId, ServiceName), u64>,
    reports: LastReports,
}

/// The ID of the last report from each node, used to deduplicate retries. A report ID consists of a
/// random number that the node chooses at startup and a sequence number.
#[derive(Debug, Clone, Default)]
pub struct LastReports(BTreeMap<u64, (u64, u64)>);

impl LastReports {
    /// Records that a report was received. Returns `false` if the report is a duplicate.
    /// `incarnation` is a random ID that changes each time the node starts.
    pub fn register(&mut self, node_id: u64, incarnation: u64, number: u64) -> bool {
        let known = self.0.get(&node_id);
        if known.is_some_and(|last| last.0 == incarnation && last.1 >= number) {
            return false;
        }
        self.0.insert(node_id, (incarnation, number));
        while self.0.len() > limits::USAGE_REPORTERS {
            self.0.pop_first();
        }
        true
    }

    pub fn rows(&self) -> impl Iterator<Item = (u64, u64, u64)> + '_ {
        self.0.iter().map(|(node_id, (incarnation, number))| (*node_id, *incarnation, *number))
    }

    pub fn restore(
        &mut self,
        node_id: u64,
        incarnation: u64,
        number: u64,
    ) -> Result<(), DecodeError> {
        append(&mut self.0, node_id, (incarnation, number))
    }
}

impl State {
    /// Returns the number of checks that an override has allowed for each service, based on the
    /// usage reports received so far.
    pub fn override_counts(&self, id: EventId) -> impl Iterator<Item = (&ServiceName, u64)> {
        self.usage.override_counts(id)
    }

    /// Returns all services that have called the cluster according to the usage reports, ordered by
    /// name and schema version.
    pub fn services(&self) -> impl Iterator<Item = &ServiceSeen> {
        self.usage.services.values()
    }

    /// Returns the services that used a schema version below `version` within the last day.
    pub fn services_below(&self, version: u32) -> impl Iterator<Item = &ServiceSeen> {
        let since = self.log_time.0.saturating_sub(limits::SERVICE_SEEN_MS);
        self.services()
            .filter(move |seen| seen.usage.schema_version < version && seen.last_seen.0 >= since)
    }
}

impl Apply<'_> {
    /// Adds a node's usage report to the counters. No event is recorded, because usage does not
    /// affect decisions.
    pub fn report_usage(&mut self, report: &ReportUsage) -> CommandOutcome {
        let state = &mut *self.state;
        let override_exists = |id| state.overrides.contains_key(&id);
        let is_new = state.usage.merge_report(report, state.log_time, override_exists);
        if is_new && state.supports(Feature::IdentifierTypes) {
            for row in &report.mistakes {
                Arc::make_mut(&mut state.mistakes).add(
                    row.source.clone(),
                    row.calls,
                    state.log_time,
                );
            }
        }
        self.done()
    }
}

impl Usage {
    /// Adds a report to the counters, or returns `false` if it is a duplicate. Ignores the counts
    /// of any override for which `override_exists` returns `false`.
    fn merge_report(
        &mut self,
        report: &ReportUsage,
        at: Millis,
        override_exists: impl Fn(EventId) -> bool,
    ) -> bool {
        if !self.reports.register(report.node_id, report.start, report.number) {
            return false;
        }
        for usage in &report.services {
            self.count(usage, at);
        }
        for overridden in report.lifted.iter().filter(|entry| override_exists(entry.override_id)) {
            let key = (overridden.override_id, overridden.service.clone());
            let count = self.overridden.entry(key).or_default();
            *count = count.saturating_add(overridden.count);
        }
        true
    }

    fn override_counts(&self, id: EventId) -> impl Iterator<Item = (&ServiceName, u64)> {
        self.overridden
            .range((id, ServiceName::none())..)
            .take_while(move |((by, _), _)| *by == id)
            .map(|((_, service), count)| (service, *count))
    }

    pub fn reset_time(&mut self, now: Millis) {
        for seen in self.services.values_mut() {
            seen.first_seen = seen.first_seen.min(now);
            seen.last_seen = seen.last_seen.min(now);
        }
    }

    /// Removes and returns the number of decisions that an override allowed, by service.
    pub fn take_totals(&mut self, id: EventId) -> Vec<(ServiceName, u64)> {
        let totals =
            self.override_counts(id).map(|(service, count)| (service.clone(), count)).collect();
        self.overridden.retain(|(by, _), _| *by != id);
        totals
    }

    pub fn sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let services = self.services.values().map(Stored::store);
        let overridden = self.overridden.iter().map(|((override_id, service), count)| {
            OverrideUsage { override_id: *override_id, service: service.clone(), count: *count }
                .store()
        });
        let reports =
            self.reports.rows().map(|(node_id, incarnation, number)| persisted::ReportUsage {
                node_id,
                start: incarnation,
                number,
                ..persisted::ReportUsage::default()
            });
        unhashed_sections(services, |section| &mut section.services)
            .chain(unhashed_sections(overridden, |section| &mut section.lifted))
            .chain(unhashed_sections(reports, |section| &mut section.reports))
    }

    pub fn restore(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        for row in &section.services {
            let seen = ServiceSeen::load(row)?;
            let key = (seen.usage.service.clone(), seen.usage.schema_version);
            append(&mut self.services, key, seen)?;
        }
        if self.services.len() > limits::MAX_TRACKED_SERVICES {
            return Err(DecodeError::Damaged("too many services"));
        }
        for row in &section.lifted {
            let row = OverrideUsage::load(row)?;
            append(&mut self.overridden, (row.override_id, row.service), row.count)?;
        }
        for row in &section.reports {
            self.reports.restore(row.node_id, row.start, row.number)?;
        }
        Ok(())
    }

    fn count(&mut self, usage: &ServiceUsage, at: Millis) {
        let key = (usage.service.clone(), usage.schema_version);
        if let Some(seen) = self.services.get_mut(&key) {
            seen.usage.calls = seen.usage.calls.saturating_add(usage.calls);
            seen.usage.below_floor = seen.usage.below_floor.saturating_add(usage.below_floor);
            seen.last_seen = at;
            return;
        }
        if self.services.len() >= limits::MAX_TRACKED_SERVICES {
            // Evict the service with the fewest calls, giving priority to services that have been
            // idle for a day. This way, a stream of short-lived service names does not push out
            // established services.
            //
            // Break ties by the time at which the service was last seen, and then by key, so that
            // all nodes evict the same entry.
            let least = self.services.iter().min_by_key(|(_, seen)| {
                let recent = seen.last_seen.0.saturating_add(limits::SERVICE_SEEN_MS) >= at.0;
                (recent, seen.usage.calls, seen.last_seen)
            });
            if let Some(key) = least.map(|(key, _)| key.clone()) {
                self.services.remove(&key);
            }
        }
        self.services
            .insert(key, ServiceSeen { usage: usage.clone(), first_seen: at, last_seen: at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(number: u64, names: &[&str]) -> ReportUsage {
        ReportUsage {
            node_id: 1,
            start: 7,
            number,
            services: names
                .iter()
                .map(|name| ServiceUsage {
                    service: ServiceName::parse(name).unwrap(),
                    schema_version: 1,
                    calls: 2,
                    below_floor: 1,
                })
                .collect(),
            lifted: Vec::new(),
            mistakes: Vec::new(),
        }
    }

    #[test]
    fn duplicate_report_is_ignored_within_an_incarnation() {
        let mut usage = Usage::default();
        usage.merge_report(&report(1, &["a"]), Millis(1), |_| true);
        usage.merge_report(&report(1, &["a"]), Millis(2), |_| true);
        usage.merge_report(&report(2, &["a"]), Millis(3), |_| true);
        usage.merge_report(&report(1, &["a"]), Millis(4), |_| true);
        let restarted = ReportUsage { start: 8, ..report(1, &["a"]) };
        usage.merge_report(&restarted, Millis(5), |_| true);
        let seen: Vec<_> = usage.services.values().collect();
        assert_eq!(seen.len(), 1);
        assert_eq!((seen[0].usage.calls, seen[0].usage.below_floor), (6, 3));
        assert_eq!((seen[0].first_seen, seen[0].last_seen), (Millis(1), Millis(5)));
    }

    #[test]
    #[ignore = "slow: .ci/run"]
    fn throwaway_names_evict_idle_services_and_each_other() {
        let mut usage = Usage::default();
        let busy = |number, name| {
            let mut busy = report(number, &[name]);
            busy.services[0].calls = 1_000;
            busy
        };
        usage.merge_report(&busy(1, "gone"), Millis(1), |_| true);
        usage.merge_report(&busy(2, "shop"), Millis(limits::SERVICE_SEEN_MS), |_| true);
        let now = Millis(limits::SERVICE_SEEN_MS + 2);
        for n in 0..2 * limits::MAX_TRACKED_SERVICES as u64 {
            usage.merge_report(&report(n + 3, &[&format!("m{n}")]), now, |_| true);
        }
        let names: Vec<_> =
            usage.services.values().map(|seen| seen.usage.service.as_str()).collect();
        assert_eq!(names.len(), limits::MAX_TRACKED_SERVICES);
        assert!(names.contains(&"shop") && !names.contains(&"gone"));
    }

    #[test]
    fn eviction_tie_picks_least_recently_seen() {
        let mut usage = Usage::default();
        for n in 0..limits::MAX_TRACKED_SERVICES as u64 {
            usage.merge_report(&report(n + 1, &[&format!("s{n}")]), Millis(n), |_| true);
        }
        let last = limits::MAX_TRACKED_SERVICES as u64;
        usage.merge_report(&report(last + 1, &["s0"]), Millis(last), |_| true);
        usage.merge_report(&report(last + 2, &["new"]), Millis(last), |_| true);
        let names: Vec<_> =
            usage.services.values().map(|seen| seen.usage.service.as_str()).collect();
        assert_eq!(names.len(), limits::MAX_TRACKED_SERVICES);
        assert!(names.contains(&"s0") && names.contains(&"new") && !names.contains(&"s1"));
    }
}
