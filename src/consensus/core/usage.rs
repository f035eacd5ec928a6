//! Usage counters that this node periodically commits: calls per service, and decisions allowed by
//! overrides. Also counts checks per service for the metrics page; those are never committed.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard};

use hashbrown::HashMap;
use refrain_base::ignore_poison;
use refrain_domain::{
    EventId, Millis, MistakeCount, MistakeSource, Mistakes, OverrideUsage, ReportUsage,
    ServiceName, ServiceUsage,
};

use crate::limits::{MAX_METERED_SERVICES, MAX_USAGE_ENTRIES, USAGE_OVERRIDE_ENTRIES};

/// The counters accumulated since the last usage report.
///
/// Counting is cheap, and memory use is bounded: once the table is full, additional services are
/// aggregated into one unnamed entry.
pub struct Usage {
    /// Distinguishes this run of the node from earlier and later ones.
    incarnation: u64,
    counters: Mutex<Counters>,
}

#[derive(Default)]
struct Counters {
    /// The total number of calls and the number of calls below the schema floor, keyed by service
    /// and schema version.
    services: HashMap<(ServiceName, u32), (u64, u64)>,
    overridden: HashMap<(EventId, ServiceName), u64>,
    mistakes: Mistakes<MAX_USAGE_ENTRIES>,
    reports: u64,
    /// The usage reports that are not yet known to be committed. Each report is retried unchanged,
    /// so that the state machine can recognize a duplicate and count it only once.
    unacknowledged: VecDeque<ReportUsage>,
    /// The number of overridden decisions that were not counted because the table was full.
    dropped: u64,
    /// The number of checks by each service since the node started.
    checks: HashMap<ServiceName, u64>,
    /// The number of checks by services that did not fit in `checks`.
    overflow_checks: u64,
}

impl Counters {
    fn add_calls(
        &mut self,
        service: &ServiceName,
        schema_version: u32,
        below_floor: bool,
        count: u64,
    ) {
        let mut key = (service.clone(), schema_version);
        if self.services.len() >= MAX_USAGE_ENTRIES - 1 && !self.services.contains_key(&key) {
            key = (ServiceName::none(), 0);
        }
        let (calls, below) = self.services.entry(key).or_default();
        *calls += count;
        *below += u64::from(below_floor) * count;
    }
}

impl Usage {
    pub fn new(incarnation: u64) -> Self {
        // Allocate the table now, so that it never grows during a check.
        let checks = HashMap::with_capacity(MAX_METERED_SERVICES);
        Self { incarnation, counters: Mutex::new(Counters { checks, ..Counters::default() }) }
    }

    fn counters(&self) -> MutexGuard<'_, Counters> {
        ignore_poison(self.counters.lock())
    }

    /// Counts one check or write by a service. `below_floor` indicates that the service's schema
    /// version was below the required minimum.
    pub fn count_call(&self, service: &ServiceName, schema_version: u32, below_floor: bool) {
        self.counters().add_calls(service, schema_version, below_floor, 1);
    }

    /// Counts `count` decided checks, both as calls and in [`Self::check_totals`].
    pub fn count_checks(&self, service: &ServiceName, schema_version: u32, count: u64) {
        let mut counters = self.counters();
        counters.add_calls(service, schema_version, false, count);
        if let Some(checks) = counters.checks.get_mut(service) {
            *checks += count;
        } else if counters.checks.len() < MAX_METERED_SERVICES {
            counters.checks.insert(service.clone(), count);
        } else {
            counters.overflow_checks += count;
        }
    }

    /// Returns the number of checks by each service since the node started, and the total for the
    /// services that did not fit in the table.
    pub fn check_totals(&self) -> (Vec<(ServiceName, u64)>, u64) {
        let counters = self.counters();
        let services = counters.checks.iter().map(|(service, count)| (service.clone(), *count));
        (services.collect(), counters.overflow_checks)
    }

    pub fn count_mistake(&self, source: MistakeSource, calls: u64) {
        self.counters().mistakes.add(source, calls, Millis(0));
    }

    /// Returns the mistakes that are not yet known to be committed.
    pub fn unreported_mistakes(&self) -> Vec<MistakeCount> {
        let counters = self.counters();
        let sent = counters.unacknowledged.iter().flat_map(|report| report.mistakes.clone());
        sent.chain(counters.mistakes.rows()).collect()
    }

    /// Counts one decision that an override turned into an ALLOW.
    pub fn count_override(&self, override_id: EventId, service: &ServiceName) {
        let mut counters = self.counters();
        let key = (override_id, service.clone());
        // The table has room for every combination of an active override and one of its services.
        if counters.overridden.len() < USAGE_OVERRIDE_ENTRIES
            || counters.overridden.contains_key(&key)
        {
            *counters.overridden.entry(key).or_default() += 1;
        } else {
            counters.dropped += 1;
        }
    }

    /// Drops the counters of overrides that have ended. Otherwise, they could fill the table while
    /// reports cannot be committed, leaving no room for active overrides.
    ///
    /// Returns the number of decisions since the last call that were not counted because the table
    /// was full.
    pub fn retain_overrides(&self, active: &BTreeSet<EventId>) -> u64 {
        let mut counters = self.counters();
        counters.overridden.retain(|(id, _), _| active.contains(id));
        std::mem::take(&mut counters.dropped)
    }

    /// Returns the oldest unacknowledged report, or builds a new one. Counters that do not fit in
    /// one report are split across several.
    ///
    /// If nothing was counted, returns `None`, or an empty report if `force` is set.
    pub fn next_report(&self, node_id: u64, force: bool) -> Option<ReportUsage> {
        let mut counters = self.counters();
        if let Some(unacknowledged) = counters.unacknowledged.front() {
            return Some(unacknowledged.clone());
        }
        let mut mistakes: Vec<_> = std::mem::take(&mut counters.mistakes).rows().collect();
        if counters.services.is_empty()
            && counters.overridden.is_empty()
            && mistakes.is_empty()
            && !force
        {
            return None;
        }
        let services = counters.services.drain().map(|(key, counts)| ServiceUsage {
            service: key.0,
            schema_version: key.1,
            calls: counts.0,
            below_floor: counts.1,
        });
        // The per-service counts always fit in a single report, because their table has the same
        // size limit as a report.
        let mut services: Vec<ServiceUsage> = services.collect();
        let overridden = counters.overridden.drain();
        let overridden = overridden.map(|((override_id, service), count)| OverrideUsage {
            override_id,
            service,
            count,
        });
        let overridden: Vec<OverrideUsage> = overridden.collect();
        for part in 0..overridden.len().div_ceil(MAX_USAGE_ENTRIES).max(1) {
            counters.reports += 1;
            let part = overridden.iter().skip(part * MAX_USAGE_ENTRIES);
            let next_report = ReportUsage {
                node_id,
                start: self.incarnation,
                number: counters.reports,
                services: std::mem::take(&mut services),
                mistakes: std::mem::take(&mut mistakes),
                lifted: part.take(MAX_USAGE_ENTRIES).cloned().collect(),
            };
            counters.unacknowledged.push_back(next_report);
        }
        counters.unacknowledged.front().cloned()
    }

    /// Marks the last report as committed. Returns whether more reports are pending.
    pub fn acknowledge(&self) -> bool {
        let mut counters = self.counters();
        counters.unacknowledged.pop_front();
        !counters.unacknowledged.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::{Body, Proposal};

    use super::*;

    fn service(text: &str) -> ServiceName {
        ServiceName::parse(text).unwrap()
    }

    #[test]
    fn report_is_retried_until_acknowledged() {
        let usage = Usage::new(7);
        assert_eq!(usage.next_report(1, false), None);
        usage.count_call(&service("shop"), 2, false);
        usage.count_call(&service("shop"), 2, true);
        let id = EventId::new(Millis(1), [1; 10]);
        usage.count_override(id, &service("shop"));
        let first = usage.next_report(1, false).unwrap();
        assert_eq!(first.number, 1);
        assert_eq!((first.services[0].calls, first.services[0].below_floor), (2, 1));
        assert_eq!(first.lifted[0].count, 1);
        // An unacknowledged report is returned again unchanged, and new counts go into the next
        // one.
        usage.count_call(&service("shop"), 2, false);
        assert_eq!(usage.next_report(1, false), Some(first));
        usage.acknowledge();
        let second = usage.next_report(1, false).unwrap();
        assert_eq!((second.number, second.services[0].calls), (2, 1));
        usage.acknowledge();
        assert_eq!(usage.next_report(1, false), None);
        assert_eq!(usage.next_report(1, true).map(|report| report.number), Some(3));
    }

    #[test]
    fn override_counts_fit_limit_and_overflow_is_reported() {
        use crate::limits::{MAX_OVERRIDE_SERVICES, MAX_OVERRIDES};
        let usage = Usage::new(7);
        let id = |number: usize| EventId::new(Millis(number as u64), [1; 10]);
        for override_number in 0..MAX_OVERRIDES {
            for service_number in 0..MAX_OVERRIDE_SERVICES {
                usage.count_override(id(override_number), &service(&format!("s{service_number}")));
            }
        }
        let active: BTreeSet<EventId> = (0..MAX_OVERRIDES).map(id).collect();
        assert_eq!(usage.retain_overrides(&active), 0);
        let mut total = 0;
        let mut number = 0;
        while let Some(report) = usage.next_report(1, false) {
            number += 1;
            assert_eq!(report.number, number);
            total += report.lifted.iter().map(|entry| entry.count).sum::<u64>();
            let proposal = Proposal::internal(Body::ReportUsage(report));
            proposal.validate().unwrap();
            usage.acknowledge();
        }
        assert_eq!(total, (MAX_OVERRIDES * MAX_OVERRIDE_SERVICES) as u64);

        // Add one more entry than the table can hold, so that one decision goes uncounted.
        // `retain_overrides` must report that decision exactly once, and must drop the overrides
        // that have ended.
        for override_number in 0..=USAGE_OVERRIDE_ENTRIES {
            usage.count_override(id(override_number), &service("shop"));
        }
        assert_eq!(usage.retain_overrides(&active), 1);
        assert_eq!(usage.retain_overrides(&active), 0);
        let left = usage.next_report(1, false).unwrap();
        assert_eq!(left.lifted.len(), MAX_OVERRIDES);
    }

    #[test]
    fn check_totals_are_bounded_and_outlive_reports() {
        let usage = Usage::new(7);
        let capacity = usage.counters().checks.capacity();
        usage.count_call(&service("writer"), 1, false);
        for number in 0..MAX_METERED_SERVICES + 5 {
            usage.count_checks(&service(&format!("s{number}")), 1, 2);
        }
        assert!(usage.next_report(1, false).is_some());
        usage.count_checks(&service("s0"), 2, 1);
        let (services, overflow) = usage.check_totals();
        assert_eq!((services.len(), overflow), (MAX_METERED_SERVICES, 10));
        assert!(services.contains(&(service("s0"), 3)));
        assert_eq!(usage.counters().checks.capacity(), capacity);
    }

    #[test]
    fn service_table_is_bounded() {
        let usage = Usage::new(7);
        for n in 0..2_000 {
            usage.count_call(&service(&format!("s{n}")), n, false);
        }
        let report = usage.next_report(1, false).unwrap();
        assert_eq!(report.services.len(), MAX_USAGE_ENTRIES);
        let calls: u64 = report.services.iter().map(|entry| entry.calls).sum();
        assert_eq!(calls, 2_000);
        assert!(Proposal::internal(Body::ReportUsage(report)).validate().is_ok());
    }
}
