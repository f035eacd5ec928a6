//! The violations that this node has found in services' reports: gathered for a moment, like with like, before they are committed.

use std::sync::{Mutex, MutexGuard, PoisonError};

use hashbrown::HashMap;
use refrain_domain::{
    Namespace, Principal, PurposeName, ReportViolations, ServiceName, ViolationKind, Violations,
};
use tokio::sync::oneshot;

use crate::{
    errors::Unavailable,
    limits::{
        FOUND_KINDS, FOUND_WAITING, MONITOR_SERVICES, VIOLATION_SAMPLES_PER_REPORT,
        VIOLATIONS_PER_REPORT,
    },
};

/// What makes violations alike.
type Alike = (
    Namespace,
    ServiceName,
    PurposeName,
    ViolationKind,
    Principal,
);

/// Who waits until what was found is committed.
type Waiter = oneshot::Sender<()>;

/// What was found and not committed yet.
pub struct FoundViolations {
    /// Tells this start of the node from its others.
    start: u64,
    gathered: Mutex<Gathered>,
}

#[derive(Default)]
struct Gathered {
    judged: HashMap<ServiceName, u64>,
    found: HashMap<Alike, Violations>,
    /// Those that take no more in: full, or about to be committed.
    full: Vec<Violations>,
    waiting: Vec<Waiter>,
    reports: u64,
    /// A report that may or may not have been taken: it is sent again as it is, so that it counts once. And who waits for it.
    unsure: Option<(ReportViolations, Vec<Waiter>)>,
}

impl FoundViolations {
    pub fn new(start: u64) -> Self {
        Self {
            start,
            gathered: Mutex::default(),
        }
    }

    /// Adds what was found among some reports of a service, and how many reports that were. The receiver hears when all of it is
    /// committed; there is none if nothing was found. [`Unavailable::Overloaded`] means that nothing was added.
    pub fn add(
        &self,
        service: &ServiceName,
        judged: u64,
        found: Vec<Violations>,
        names_all: bool,
    ) -> Result<Option<oneshot::Receiver<()>>, Unavailable> {
        let mut gathered = self.gathered();
        let full = gathered.full.len() + gathered.found.len() + found.len() > FOUND_KINDS
            || gathered.waiting.len() >= FOUND_WAITING;
        if !found.is_empty() && full {
            return Err(Unavailable::Overloaded);
        }
        if judged == 0 && found.is_empty() {
            return Ok(None);
        }
        let count = if gathered.judged.contains_key(service)
            || gathered.judged.len() < MONITOR_SERVICES - 1
        {
            gathered.judged.entry(service.clone()).or_default()
        } else {
            gathered.judged.entry(ServiceName::none()).or_default()
        };
        *count += judged;
        if found.is_empty() {
            return Ok(None);
        }
        for more in found {
            let alike = (
                more.namespace.clone(),
                more.service.clone(),
                more.purpose.clone(),
                more.kind,
                more.reported_by.clone(),
            );
            let next = match gathered.found.get_mut(&alike) {
                Some(known) => known.join(more, names_all),
                None => Some(more),
            };
            let done = next.and_then(|next| gathered.found.insert(alike, next));
            gathered.full.extend(done);
        }
        let (waiter, committed) = oneshot::channel();
        gathered.waiting.push(waiter);
        Ok(Some(committed))
    }

    /// The next report, if there is any. Without `all`, mere counts wait until something is found.
    pub fn next(&self, node_id: u64, all: bool) -> Option<ReportViolations> {
        let mut gathered = self.gathered();
        if let Some((report, _)) = &gathered.unsure {
            return Some(report.clone());
        }
        // Many names do not wait until there is no room for more: a service that finds none is counted under no name.
        let all = all || gathered.judged.len() >= MONITOR_SERVICES / 2;
        let any = !gathered.found.is_empty() || !gathered.full.is_empty();
        if !any && (gathered.judged.is_empty() || !all) {
            return None;
        }
        let found = std::mem::take(&mut gathered.found);
        gathered.full.extend(found.into_values());
        let mut room = VIOLATION_SAMPLES_PER_REPORT;
        let fits = gathered.full.iter().take_while(|it| {
            let fits = it.samples.len() <= room;
            room = room.saturating_sub(it.samples.len());
            fits
        });
        let fits = fits.take(VIOLATIONS_PER_REPORT).count();
        let found = gathered.full.drain(..fits).collect();
        // Whoever waits for one of those that are left waits for all.
        let waiting = if gathered.full.is_empty() {
            std::mem::take(&mut gathered.waiting)
        } else {
            Vec::new()
        };
        gathered.reports += 1;
        let report = ReportViolations {
            node_id,
            start: self.start,
            number: gathered.reports,
            judged: gathered.judged.drain().collect(),
            found,
        };
        gathered.unsure = Some((report.clone(), waiting));
        Some(report)
    }

    /// The report was taken: those who waited for it are told.
    pub fn taken(&self) {
        let told = self.gathered().unsure.take();
        for waiter in told.into_iter().flat_map(|(_, waiting)| waiting) {
            // Who gave up has gone.
            let _ = waiter.send(());
        }
    }

    fn gathered(&self) -> MutexGuard<'_, Gathered> {
        self.gathered.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use refrain_domain::fixtures::{subject, violation_report};

    use super::*;

    fn mailer() -> ServiceName {
        ServiceName::parse("mailer").unwrap()
    }

    #[test]
    fn what_is_alike_is_one_and_whoever_added_it_is_told_once_it_is_committed() {
        let found = FoundViolations::new(7);
        assert_eq!(found.next(1, true), None);
        assert!(found.add(&mailer(), 5, Vec::new(), true).unwrap().is_none());
        assert_eq!(found.next(1, false), None, "counts alone can wait");
        let one = || violation_report(1, 1).found;
        let mut first = found.add(&mailer(), 2, one(), true).unwrap().unwrap();
        let mut second = found.add(&mailer(), 2, one(), true).unwrap().unwrap();
        let report = found.next(1, false).unwrap();
        assert_eq!(report.judged, [(mailer(), 9)]);
        assert_eq!((report.number, report.found.len()), (1, 1));
        assert_eq!(report.found[0].count, 2 * one()[0].count);
        // Not taken yet: the same again, whatever was found meanwhile.
        let mut third = found.add(&mailer(), 1, one(), true).unwrap().unwrap();
        assert_eq!(found.next(1, false), Some(report));
        assert!(first.try_recv().is_err());
        found.taken();
        assert!(first.try_recv().is_ok() && second.try_recv().is_ok());
        assert!(third.try_recv().is_err());
        assert_eq!(found.next(1, false).unwrap().number, 2);
        found.taken();
        assert!(third.try_recv().is_ok());
        assert_eq!(found.next(1, true), None);
        // Of whom nothing could be judged no name is kept.
        assert!(found.add(&mailer(), 0, Vec::new(), true).unwrap().is_none());
        assert_eq!(found.next(1, true), None);
        // Two accusers are told apart.
        assert!(found.add(&mailer(), 1, one(), true).unwrap().is_some());
        let mut other = one();
        other[0].reported_by = Principal::parse("another").unwrap();
        assert!(found.add(&mailer(), 1, other, true).unwrap().is_some());
        assert_eq!(found.next(1, false).unwrap().found.len(), 2);
    }

    #[test]
    fn everybody_is_named_whatever_they_came_with() {
        let of = |n: u8| {
            let mut one = violation_report(1, 1).found.remove(0);
            one.samples[0].token = subject(n);
            one
        };
        for (names_all, named, events) in [(true, 200, 4), (false, 4, 1)] {
            let found = FoundViolations::new(7);
            for n in (0..200).chain(0..9) {
                found.add(&mailer(), 1, vec![of(n)], names_all).unwrap();
            }
            let report = found.next(1, false).unwrap();
            assert_eq!(report.found.len(), events);
            let people = report.found.iter().flat_map(|it| &it.samples);
            let people: std::collections::BTreeSet<_> =
                people.map(|it| it.token.token.bytes).collect();
            assert_eq!(people.len(), named);
            let count: u64 = report.found.iter().map(|it| it.count).sum();
            assert_eq!(count, 209 * of(0).count);
        }
    }

    #[test]
    fn more_than_one_report_holds_is_told_in_several_and_room_is_bounded() {
        let found = FoundViolations::new(7);
        let of = |n: usize| {
            let mut one = violation_report(1, 1).found.remove(0);
            one.service = ServiceName::parse(&format!("s{n}")).unwrap();
            one
        };
        let many = (0..=VIOLATIONS_PER_REPORT).map(of).collect();
        let mut waiter = found.add(&mailer(), 1, many, true).unwrap().unwrap();
        let first = found.next(1, false).unwrap();
        assert_eq!(first.found.len(), VIOLATIONS_PER_REPORT);
        found.taken();
        assert!(waiter.try_recv().is_err(), "a part is still to come");
        assert_eq!(found.next(1, false).unwrap().found.len(), 1);
        found.taken();
        assert!(waiter.try_recv().is_ok());

        for n in 0..MONITOR_SERVICES / 2 {
            assert_eq!(found.next(1, false), None, "counts of {n} services");
            assert!(
                found
                    .add(&of(n).service, 1, Vec::new(), true)
                    .unwrap()
                    .is_none()
            );
        }
        assert!(found.next(1, false).is_some());
        found.taken();

        let many = (0..FOUND_KINDS).map(of).collect();
        assert!(found.add(&mailer(), 1, many, true).is_ok());
        let full = found.add(&mailer(), 1, vec![of(FOUND_KINDS)], true);
        assert_eq!(full.err(), Some(Unavailable::Overloaded));
        assert!(found.add(&mailer(), 1, Vec::new(), true).is_ok());
    }
}
