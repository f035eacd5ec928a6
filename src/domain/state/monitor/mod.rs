//! What nodes have found in services' reports: a soft table of counts by the hour, beside the events of what was found.

mod judge;

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeBounds;
use std::sync::Arc;

use refrain_proto::persisted::{
    self, EndedOverride, FloorTime, FoundViolations, MonitoredHour, OverrideApproval, UsageSection,
};

use super::apply::Apply;
use super::fold::inconsistent;
use super::snapshot::{append, soft_sections};
use super::usage::LastReports;
use super::{State, push_newest};
use crate::{
    change::Override,
    command::TELLS_ALL,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    ids::{EventId, Millis, Revision},
    limits,
    monitor::{ReportViolations, Score, Tally, Violations},
    names::{Namespace, PurposeName, ServiceName},
    outcome::Reply,
    refusal::Refusal,
    registry::{PurposeId, Registry},
    validate::fits,
};

/// Milliseconds of an hour.
const HOUR_MS: u64 = 60 * 60 * 1_000;

/// An override that is over.
#[derive(Debug, Clone)]
pub struct Ended {
    pub was: Override,
    /// When it was approved.
    began: Millis,
    /// What it let through, by service; nothing from before feature level 7.
    pub lifted: Vec<(ServiceName, u64)>,
}

/// The table, with what has to be known of earlier overrides and floors to judge what was done under them.
#[derive(Debug, Clone, Default)]
pub struct Monitor {
    /// By service, and by the hour, since the epoch, of the log's time at which it was reported. None is empty.
    tallies: BTreeMap<ServiceName, BTreeMap<u64, Tally>>,
    reports: LastReports,
    /// Where the newest events of violations are, the newest last.
    found: VecDeque<FoundViolation>,
    /// When the overrides that stand were approved.
    began: BTreeMap<EventId, Millis>,
    /// The overrides that ended last.
    ended: VecDeque<Ended>,
    /// When floors were set, and what stood there before.
    floors: BTreeMap<PurposeId, FloorSet>,
}

/// When a floor was set, and the one that it took the place of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct FloorSet {
    since: Millis,
    before: u32,
    before_since: Millis,
}

/// Where an event of violations is, and what it is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundViolation {
    /// Its revision.
    pub revision: Revision,
    /// The tenant.
    pub namespace: Namespace,
    /// The service.
    pub service: ServiceName,
    /// When the leader received the report.
    pub received_at: Millis,
}

impl Apply<'_> {
    /// Takes a node's report in, unless it was taken before.
    pub fn report_violations(&mut self, report: &ReportViolations) -> Reply {
        fits(report.names_few() || self.state.names_all())?;
        let monitor = Arc::make_mut(&mut self.state.monitor);
        if monitor.take(report, self.state.log_time) {
            for (ordinal, violations) in (0_u64..).zip(&report.found) {
                // Names are the same for ever: one that is not registered was refused when the report was judged.
                if self.state.namespaces.id(&violations.namespace).is_err() {
                    continue;
                }
                let detail = Detail::Violations(Box::new(violations.clone()));
                self.record(Event {
                    id: self.command.event_id.derive(ordinal),
                    namespace: Some(violations.namespace.clone()),
                    purposes: vec![violations.purpose.clone()],
                    // A node only judged it.
                    principal: violations.reported_by.clone(),
                    ..self.event(EventKind::Violation, detail)
                })?;
            }
        }
        Ok(self.done())
    }
}

impl State {
    /// Whether the events of violations name everybody whose data it was.
    pub fn names_all(&self) -> bool {
        self.feature_level() >= TELLS_ALL
    }

    /// The overrides that ended last, in the order in which they did.
    pub fn ended_overrides(&self) -> impl Iterator<Item = &Ended> {
        self.monitor.ended.iter()
    }

    pub fn fold_violation(
        &mut self,
        event: &Event,
        violations: &Violations,
    ) -> Result<(), Refusal> {
        let Some(namespace) = &event.namespace else {
            return inconsistent("a violation without a namespace");
        };
        let found = FoundViolation {
            revision: event.revision,
            namespace: namespace.clone(),
            service: violations.service.clone(),
            received_at: event.received_at,
        };
        let monitor = Arc::make_mut(&mut self.monitor);
        push_newest(&mut monitor.found, found, limits::VIOLATIONS_LISTED);
        Ok(())
    }

    /// Where the events of violations are, the newest first, as far as they are kept at hand.
    pub fn violations(&self) -> impl Iterator<Item = &FoundViolation> {
        self.monitor.found.iter().rev()
    }

    /// How many violations of each kind were reported within the time for which counts are kept, up to the log's time.
    pub fn violation_counts(&self) -> [u64; 6] {
        let kept = (self.log_time.0 / HOUR_MS).saturating_sub(limits::MONITOR_HOURS);
        let mut sum = Tally::default();
        for tallies in self.monitor.tallies.values() {
            sum.add(&total(tallies, kept..));
        }
        sum.found
    }

    /// The scores of all services over so many hours up to a time, by name.
    pub fn scores(&self, hours: u64, at: Millis) -> Vec<Score> {
        let now = self.judged_at(at).0 / HOUR_MS;
        let begins = (now + 1).saturating_sub(hours);
        let before = begins.saturating_sub(hours);
        let tallies = self.monitor.tallies.iter();
        let tallies = tallies.filter(|(_, tallies)| tallies.range(before..).next().is_some());
        let scores = tallies.map(|(service, tallies)| Score {
            service: service.clone(),
            tally: total(tallies, begins..),
            before: total(tallies, before..begins),
        });
        scores.collect()
    }
}

fn total(tallies: &BTreeMap<u64, Tally>, hours: impl RangeBounds<u64>) -> Tally {
    let mut sum = Tally::default();
    for (_, tally) in tallies.range(hours) {
        sum.add(tally);
    }
    sum
}

impl Monitor {
    /// Counts a report. False where it was counted before.
    fn take(&mut self, report: &ReportViolations, at: Millis) -> bool {
        if !(self.reports).take(report.node_id, report.start, report.number) {
            return false;
        }
        let hour = at.0 / HOUR_MS;
        let kept = hour.saturating_sub(limits::MONITOR_HOURS);
        self.tallies.retain(|_, tallies| {
            while let Some(first) = tallies.first_entry()
                && *first.key() < kept
            {
                first.remove();
            }
            !tallies.is_empty()
        });
        for (service, count) in report.judged.iter().filter(|(_, count)| *count > 0) {
            let tally = self.tally(hour, service);
            tally.judged = tally.judged.saturating_add(*count);
        }
        for violations in &report.found {
            let tally = self.tally(hour, &violations.service);
            if let Some(count) = tally.found.get_mut(violations.kind.place()) {
                *count = count.saturating_add(violations.count);
            }
        }
        true
    }

    /// The counts of a service in an hour; those of no name where too many have one of their own.
    fn tally(&mut self, hour: u64, service: &ServiceName) -> &mut Tally {
        let none = ServiceName::none();
        let names = self.tallies.len() - usize::from(self.tallies.contains_key(&none));
        // One that has counts keeps its name, however many others come.
        let known = self.tallies.contains_key(service) || names < limits::MONITOR_SERVICES;
        let name = if known { service.clone() } else { none };
        let tallies = self.tallies.entry(name).or_default();
        tallies.entry(hour).or_default()
    }

    /// Notes when an override was approved.
    pub fn override_began(&mut self, id: EventId, at: Millis) {
        self.began.insert(id, at);
    }

    /// Keeps an override that is over.
    pub fn override_ended(&mut self, was: Override, lifted: Vec<(ServiceName, u64)>) {
        let began = self.began.remove(&was.id).unwrap_or(was.proposed_at);
        let ended = Ended { was, began, lifted };
        push_newest(&mut self.ended, ended, limits::OVERRIDES_ENDED);
    }

    /// The overrides that ended last.
    pub fn ended_overrides(&mut self) -> impl Iterator<Item = &mut Override> {
        self.ended.iter_mut().map(|ended| &mut ended.was)
    }

    /// Forgets what stood at a purpose that is gone.
    pub fn forget_floor(&mut self, id: PurposeId) {
        self.floors.remove(&id);
    }

    /// Notes when a floor was set, and which stood there.
    pub fn floor_set(&mut self, id: PurposeId, since: Millis, before: u32) {
        let floor = self.floors.entry(id).or_default();
        *floor = FloorSet {
            since,
            before,
            before_since: floor.since,
        };
    }

    /// The floor at a purpose at a time, where this one stands now; 0 where it is not known any more.
    fn floor_at(&self, id: PurposeId, stands: u32, at: Millis) -> u32 {
        let set = self.floors.get(&id).copied().unwrap_or_default();
        if set.since <= at {
            stands
        } else if set.before_since <= at {
            set.before
        } else {
            0
        }
    }

    pub fn sections(&self, registry: &Registry) -> impl Iterator<Item = UsageSection> {
        let tallies = self.tallies.iter().flat_map(|(service, tallies)| {
            let tallies = tallies.iter();
            tallies.map(move |(hour, tally)| (*hour, service, tally))
        });
        let mut tallies: Vec<_> = tallies.collect();
        tallies.sort_unstable_by_key(|(hour, service, _)| (*hour, *service));
        let hours = tallies
            .into_iter()
            .map(|(hour, service, tally)| MonitoredHour {
                hour,
                service: service.to_string(),
                judged: tally.judged,
                found: tally.found.to_vec(),
            });
        let reports = self.reports.rows();
        let reports = reports.map(|(node_id, start, number)| persisted::ReportViolations {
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
        let approvals = self.began.iter().map(|(id, at)| OverrideApproval {
            id: id.store(),
            at_ms: at.0,
        });
        let ended = self.ended.iter().map(|ended| EndedOverride {
            r#override: ended.was.store(),
            approved_at_ms: ended.began.0,
            lifted: ended.lifted.store(),
        });
        let floors = self.floors.iter().map(|(id, set)| FloorTime {
            // The cluster's own stands at `*`, which is no purpose.
            purpose: registry.purpose(*id).map(|it| it.name.clone()).store(),
            at_ms: set.since.0,
            before: set.before,
            before_at_ms: set.before_since.0,
        });
        soft_sections(hours, |it| &mut it.monitored_hours)
            .chain(soft_sections(reports, |it| &mut it.violation_reports))
            .chain(soft_sections(found, |it| &mut it.found_violations))
            .chain(soft_sections(approvals, |it| &mut it.override_approvals))
            .chain(soft_sections(ended, |it| &mut it.ended_overrides))
            .chain(soft_sections(floors, |it| &mut it.floor_times))
    }

    pub fn restore(
        &mut self,
        section: UsageSection,
        registry: &Registry,
    ) -> Result<(), DecodeError> {
        for row in &section.monitored_hours {
            let found = row.found[..].try_into();
            let tally = Tally {
                judged: row.judged,
                found: found.map_err(|_| DecodeError::Damaged("the counts of violations"))?,
            };
            let tallies = self.tallies.entry(Stored::load(&row.service)?).or_default();
            append(tallies, row.hour, tally)?;
        }
        for row in &section.violation_reports {
            self.reports.restore(row.node_id, row.start, row.number)?;
        }
        for row in &section.found_violations {
            if row.revision <= self.found.back().map_or(0, |last| last.revision) {
                return Err(DecodeError::Damaged("the violations are out of order"));
            }
            self.found.push_back(FoundViolation {
                revision: row.revision,
                namespace: Stored::load(&row.namespace)?,
                service: Stored::load(&row.service)?,
                received_at: Millis(row.received_at_ms),
            });
        }
        for row in &section.override_approvals {
            append(&mut self.began, Stored::load(&row.id)?, Millis(row.at_ms))?;
        }
        for row in section.ended_overrides {
            self.ended.push_back(Ended {
                was: Stored::load(&row.r#override)?,
                began: Millis(row.approved_at_ms),
                lifted: Stored::load(&row.lifted)?,
            });
        }
        for row in &section.floor_times {
            let purpose: Option<PurposeName> = Stored::load(&row.purpose)?;
            let id = purpose.map_or(Some(PurposeId::ROOT), |name| registry.id(&name));
            let set = FloorSet {
                since: Millis(row.at_ms),
                before: row.before,
                before_since: Millis(row.before_at_ms),
            };
            let id = id.ok_or(DecodeError::Damaged("a floor of no purpose"))?;
            append(&mut self.floors, id, set)?;
        }
        Ok(())
    }
}
