//! Stores the results of evaluating processing reports: hourly counts per service and an index of
//! violation events. The counts are not part of the state hash.

mod evaluate;

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeBounds;
use std::sync::Arc;

use refrain_proto::persisted::{
    self, EndedOverride, FloorTime, FoundViolations, MonitoredHour, OverrideApproval, UsageSection,
};

use super::apply::Apply;
use super::fold::inconsistent;
use super::snapshot::{append, unhashed_sections};
use super::usage::LastReports;
use super::{State, push_bounded};
use crate::{
    change::Override,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    feature::Feature,
    ids::{EventId, Millis, Revision},
    limits,
    monitor::{ReportCounts, ReportViolations, Score, Violations},
    names::{Namespace, PurposeName, ServiceName},
    outcome::Reply,
    registry::{PurposeId, Registry},
    rejection::Rejection,
    validate::fits,
};

const HOUR_MS: u64 = 60 * 60 * 1_000;

/// An override that has expired or was revoked.
#[derive(Debug, Clone)]
pub struct PastOverride {
    pub definition: Override,
    approved_at: Millis,
    /// Number of checks that the override allowed, by service. Empty before feature level 7.
    pub lifted: Vec<(ServiceName, u64)>,
}

/// Violation statistics. Also stores past overrides and schema floors, which are needed to evaluate
/// reports about earlier processing.
#[derive(Debug, Clone, Default)]
pub struct Monitor {
    /// Report counts by service and by hour. The hour is derived from the report's log time, and is
    /// counted from the Unix epoch. The inner maps are never empty.
    tallies: BTreeMap<ServiceName, BTreeMap<u64, ReportCounts>>,
    reports: LastReports,
    /// Index of the most recent violation events, oldest first.
    found: VecDeque<ViolationEntry>,
    /// Approval time of each current override.
    approved_at: BTreeMap<EventId, Millis>,
    /// The most recently ended overrides.
    ended: VecDeque<PastOverride>,
    /// The last change to each schema floor.
    floors: BTreeMap<PurposeId, FloorChange>,
}

/// The time at which a schema floor was set, and the floor that it replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct FloorChange {
    since: Millis,
    previous: u32,
    previous_since: Millis,
}

/// An index entry for a violation event in the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViolationEntry {
    pub revision: Revision,
    pub namespace: Namespace,
    pub service: ServiceName,
    /// Time at which the leader received the report.
    pub received_at: Millis,
}

impl Apply<'_> {
    /// Applies a node's violation report. Duplicate reports are ignored.
    pub fn report_violations(&mut self, report: &ReportViolations) -> Reply {
        fits(report.fits_legacy_limits() || self.state.supports(Feature::DetailedEvents))?;
        let monitor = Arc::make_mut(&mut self.state.monitor);
        if monitor.count_report(report, self.state.log_time) {
            for (ordinal, violations) in (0_u64..).zip(&report.found) {
                // Skip these violations if their namespace no longer exists. Evaluation rejects
                // unknown namespaces, so the namespace must have been removed since then.
                if self.state.namespaces.id(&violations.namespace).is_err() {
                    continue;
                }
                let detail = Detail::Violations(Box::new(violations.clone()));
                self.record(Event {
                    id: self.command.event_id.derive(ordinal),
                    namespace: Some(violations.namespace.clone()),
                    purposes: vec![violations.purpose.clone()],
                    // Attribute the event to the reporting principal, not to the node that
                    // evaluated the report.
                    principal: violations.reported_by.clone(),
                    ..self.event(EventKind::Violation, detail)
                })?;
            }
        }
        Ok(self.done())
    }
}

impl State {
    /// Returns the most recently ended overrides, oldest first.
    pub fn ended_overrides(&self) -> impl Iterator<Item = &PastOverride> {
        self.monitor.ended.iter()
    }

    pub fn fold_violation(
        &mut self,
        event: &Event,
        violations: &Violations,
    ) -> Result<(), Rejection> {
        let Some(namespace) = &event.namespace else {
            return inconsistent("violation event has no namespace");
        };
        let found = ViolationEntry {
            revision: event.revision,
            namespace: namespace.clone(),
            service: violations.service.clone(),
            received_at: event.received_at,
        };
        let monitor = Arc::make_mut(&mut self.monitor);
        push_bounded(&mut monitor.found, found, limits::MAX_LISTED_VIOLATIONS);
        Ok(())
    }

    /// Returns the index entries of up to `MAX_LISTED_VIOLATIONS` recent violation events, newest
    /// first.
    pub fn violations(&self) -> impl Iterator<Item = &ViolationEntry> {
        self.monitor.found.iter().rev()
    }

    /// Returns the number of violations of each kind within the retention period that ends at the
    /// current log time.
    pub fn violation_counts(&self) -> [u64; 6] {
        let oldest_hour =
            (self.log_time.0 / HOUR_MS).saturating_sub(limits::MONITOR_RETENTION_HOURS);
        let mut sum = ReportCounts::default();
        for tallies in self.monitor.tallies.values() {
            sum.add(&total(tallies, oldest_hour..));
        }
        sum.violations
    }

    /// Returns each service's score for the `hours` hours that end at `at`, sorted by service name.
    pub fn scores(&self, hours: u64, at: Millis) -> Vec<Score> {
        let now = self.evaluation_time(at).0 / HOUR_MS;
        let start = (now + 1).saturating_sub(hours);
        let previous_start = start.saturating_sub(hours);
        self.monitor
            .tallies
            .iter()
            .filter(|(_, tallies)| tallies.range(previous_start..).next().is_some())
            .map(|(service, tallies)| Score {
                service: service.clone(),
                tally: total(tallies, start..),
                before: total(tallies, previous_start..start),
            })
            .collect()
    }
}

fn total(tallies: &BTreeMap<u64, ReportCounts>, hours: impl RangeBounds<u64>) -> ReportCounts {
    let mut sum = ReportCounts::default();
    for (_, tally) in tallies.range(hours) {
        sum.add(tally);
    }
    sum
}

impl Monitor {
    /// Adds a report to the hourly counts. Returns `false` if the report is a duplicate.
    fn count_report(&mut self, report: &ReportViolations, at: Millis) -> bool {
        if !self.reports.register(report.node_id, report.start, report.number) {
            return false;
        }
        let hour = at.0 / HOUR_MS;
        let oldest_hour = hour.saturating_sub(limits::MONITOR_RETENTION_HOURS);
        self.tallies.retain(|_, tallies| {
            while let Some(first) = tallies.first_entry()
                && *first.key() < oldest_hour
            {
                first.remove();
            }
            !tallies.is_empty()
        });
        for (service, count) in report.judged.iter().filter(|(_, count)| *count > 0) {
            let tally = self.tally(hour, service);
            tally.evaluated = tally.evaluated.saturating_add(*count);
        }
        for violations in &report.found {
            let tally = self.tally(hour, &violations.service);
            if let Some(count) = tally.violations.get_mut(violations.kind.index()) {
                *count = count.saturating_add(violations.count);
            }
        }
        true
    }

    /// Returns a service's counts for one hour. At most `MAX_MONITORED_SERVICES` services are
    /// tracked individually. Any others share a single entry with an empty name.
    fn tally(&mut self, hour: u64, service: &ServiceName) -> &mut ReportCounts {
        let none = ServiceName::none();
        let names = self.tallies.len() - usize::from(self.tallies.contains_key(&none));
        // A service that is already tracked keeps its own entry, even at the limit.
        let known = self.tallies.contains_key(service) || names < limits::MAX_MONITORED_SERVICES;
        let name = if known { service.clone() } else { none };
        self.tallies.entry(name).or_default().entry(hour).or_default()
    }

    pub fn reset_time(&mut self, now: Millis) {
        let hour = now.0 / HOUR_MS;
        for tallies in self.tallies.values_mut() {
            for later in tallies.split_off(&hour).values() {
                tallies.entry(hour).or_default().add(later);
            }
        }
        for floor in self.floors.values_mut() {
            (floor.since, floor.previous_since) =
                (floor.since.min(now), floor.previous_since.min(now));
        }
        // An override that the wrong time ended must not excuse later processing.
        for PastOverride { definition, .. } in &mut self.ended {
            if definition.ends_at() > now {
                definition.revoked_at = Some(now);
            }
        }
    }

    /// Records the approval time of an override.
    pub fn override_began(&mut self, id: EventId, at: Millis) {
        self.approved_at.insert(id, at);
    }

    /// Adds an override to the bounded history of ended overrides.
    pub fn override_ended(&mut self, definition: Override, lifted: Vec<(ServiceName, u64)>) {
        let approved_at = self.approved_at.remove(&definition.id).unwrap_or(definition.proposed_at);
        let ended = PastOverride { definition, approved_at, lifted };
        push_bounded(&mut self.ended, ended, limits::OVERRIDES_ENDED);
    }

    pub fn ended_overrides_mut(&mut self) -> impl Iterator<Item = &mut Override> {
        self.ended.iter_mut().map(|ended| &mut ended.definition)
    }

    /// Removes the floor history of a removed purpose.
    pub fn forget_floor(&mut self, id: PurposeId) {
        self.floors.remove(&id);
    }

    /// Records the time at which a schema floor was set, and the version that it replaced.
    pub fn record_floor_change(&mut self, id: PurposeId, since: Millis, previous: u32) {
        let floor = self.floors.entry(id).or_default();
        *floor = FloorChange { since, previous, previous_since: floor.since };
    }

    /// Returns a purpose's schema floor at time `at`, given its `current` floor. Returns 0 if the
    /// history does not reach back that far.
    fn floor_at(&self, id: PurposeId, current: u32, at: Millis) -> u32 {
        let change = self.floors.get(&id).copied().unwrap_or_default();
        if change.since <= at {
            current
        } else if change.previous_since <= at {
            change.previous
        } else {
            0
        }
    }

    pub fn sections(&self, registry: &Registry) -> impl Iterator<Item = UsageSection> {
        let mut tallies: Vec<_> = self
            .tallies
            .iter()
            .flat_map(|(service, tallies)| {
                tallies.iter().map(move |(hour, tally)| (*hour, service, tally))
            })
            .collect();
        tallies.sort_unstable_by_key(|(hour, service, _)| (*hour, *service));
        let hours = tallies.into_iter().map(|(hour, service, tally)| MonitoredHour {
            hour,
            service: service.to_string(),
            judged: tally.evaluated,
            found: tally.violations.to_vec(),
        });
        let reports =
            self.reports.rows().map(|(node_id, start, number)| persisted::ReportViolations {
                node_id,
                start,
                number,
                ..persisted::ReportViolations::default()
            });
        let found = self.found.iter().map(|found| FoundViolations {
            revision: found.revision,
            namespace: found.namespace.to_string(),
            service: found.service.to_string(),
            received_at_ms: found.received_at.0,
        });
        let approvals = self
            .approved_at
            .iter()
            .map(|(id, at)| OverrideApproval { id: id.store(), at_ms: at.0 });
        let ended = self.ended.iter().map(|ended| EndedOverride {
            r#override: ended.definition.store(),
            approved_at_ms: ended.approved_at.0,
            lifted: ended.lifted.store(),
        });
        let floors = self.floors.iter().map(|(id, change)| FloorTime {
            // The cluster-wide schema floor is keyed by the root purpose, `*`. The root is not in
            // the registry, so this floor is stored with an empty purpose name.
            purpose: registry.purpose(*id).map(|purpose| purpose.name.clone()).store(),
            at_ms: change.since.0,
            before: change.previous,
            before_at_ms: change.previous_since.0,
        });
        unhashed_sections(hours, |section| &mut section.monitored_hours)
            .chain(unhashed_sections(reports, |section| &mut section.violation_reports))
            .chain(unhashed_sections(found, |section| &mut section.found_violations))
            .chain(unhashed_sections(approvals, |section| &mut section.override_approvals))
            .chain(unhashed_sections(ended, |section| &mut section.ended_overrides))
            .chain(unhashed_sections(floors, |section| &mut section.floor_times))
    }

    pub fn restore(
        &mut self,
        section: UsageSection,
        registry: &Registry,
    ) -> Result<(), DecodeError> {
        for row in &section.monitored_hours {
            let found = row.found[..].try_into();
            let tally = ReportCounts {
                evaluated: row.judged,
                violations: found.map_err(|_| {
                    DecodeError::Damaged(
                        "the number of violation counters does not match the number of violation \
                         types",
                    )
                })?,
            };
            let tallies = self.tallies.entry(Stored::load(&row.service)?).or_default();
            append(tallies, row.hour, tally)?;
        }
        for row in &section.violation_reports {
            self.reports.restore(row.node_id, row.start, row.number)?;
        }
        for row in &section.found_violations {
            if row.revision <= self.found.back().map_or(0, |last| last.revision) {
                return Err(DecodeError::Damaged("violations are out of order"));
            }
            self.found.push_back(ViolationEntry {
                revision: row.revision,
                namespace: Stored::load(&row.namespace)?,
                service: Stored::load(&row.service)?,
                received_at: Millis(row.received_at_ms),
            });
        }
        for row in &section.override_approvals {
            append(&mut self.approved_at, Stored::load(&row.id)?, Millis(row.at_ms))?;
        }
        for row in section.ended_overrides {
            self.ended.push_back(PastOverride {
                definition: Stored::load(&row.r#override)?,
                approved_at: Millis(row.approved_at_ms),
                lifted: Stored::load(&row.lifted)?,
            });
        }
        for row in &section.floor_times {
            let purpose: Option<PurposeName> = Stored::load(&row.purpose)?;
            let id = purpose.map_or(Some(PurposeId::ROOT), |name| registry.id(&name));
            let change = FloorChange {
                since: Millis(row.at_ms),
                previous: row.before,
                previous_since: Millis(row.before_at_ms),
            };
            let id = id.ok_or(DecodeError::Damaged(
                "a minimum schema version refers to an unknown purpose",
            ))?;
            append(&mut self.floors, id, change)?;
        }
        Ok(())
    }
}
