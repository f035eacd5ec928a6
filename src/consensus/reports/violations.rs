//! Buffer for the violations found in processing reports. Similar violations are merged before they
//! are committed.
//!
//! Each violation is committed exactly once, before the caller gets a response.

use std::sync::{Mutex, MutexGuard};

use hashbrown::HashMap;
use refrain_base::ignore_poison;
use refrain_domain::{
    Namespace, Principal, PurposeName, ReportViolations, ServiceName, ViolationKind, Violations,
};
use tokio::sync::oneshot;

use crate::{
    errors::Unavailable,
    limits::{
        MAX_MONITORED_SERVICES, MAX_PENDING_REPORT_BATCHES, MAX_PENDING_VIOLATION_GROUPS,
        MAX_VIOLATION_SAMPLES_PER_REPORT, MAX_VIOLATIONS_PER_REPORT,
    },
};

/// Violations with the same key are merged.
type GroupKey = (Namespace, ServiceName, PurposeName, ViolationKind, Principal);

/// Notifies a caller once its violations are committed.
type Waiter = oneshot::Sender<()>;

/// Violations that this node has found but not yet committed.
pub struct ViolationBuffer {
    /// Distinguishes this run of the node from earlier and later ones.
    incarnation: u64,
    pending: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    evaluated: HashMap<ServiceName, u64>,
    found: HashMap<GroupKey, Violations>,
    /// Groups of merged violations that accept no further violations, because they are full or
    /// about to be committed.
    closed: Vec<Violations>,
    waiting: Vec<Waiter>,
    reports: u64,
    /// The report whose commit has not been confirmed, and the callers waiting for it. The report
    /// is retried unchanged, so that the state machine can recognize a duplicate and count it only
    /// once.
    unacknowledged: Option<(ReportViolations, Vec<Waiter>)>,
}

impl ViolationBuffer {
    pub fn new(incarnation: u64) -> Self {
        Self { incarnation, pending: Mutex::default() }
    }

    /// Buffers the violations found in a batch of processing reports from one service. `evaluated`
    /// is the number of reports in the batch.
    ///
    /// Returns a receiver that completes once all of the violations are committed, or `None` if
    /// `found` is empty. If the buffer is full, adds nothing and fails with
    /// [`Unavailable::Overloaded`].
    pub fn add(
        &self,
        service: &ServiceName,
        evaluated: u64,
        found: Vec<Violations>,
    ) -> Result<Option<oneshot::Receiver<()>>, Unavailable> {
        let mut pending = self.pending();
        let full = pending.closed.len() + pending.found.len() + found.len()
            > MAX_PENDING_VIOLATION_GROUPS
            || pending.waiting.len() >= MAX_PENDING_REPORT_BATCHES;
        if !found.is_empty() && full {
            return Err(Unavailable::Overloaded);
        }
        if evaluated == 0 && found.is_empty() {
            return Ok(None);
        }
        let count = if pending.evaluated.contains_key(service)
            || pending.evaluated.len() < MAX_MONITORED_SERVICES - 1
        {
            pending.evaluated.entry(service.clone()).or_default()
        } else {
            pending.evaluated.entry(ServiceName::none()).or_default()
        };
        *count += evaluated;
        if found.is_empty() {
            return Ok(None);
        }
        for group in found {
            let key = (
                group.namespace.clone(),
                group.service.clone(),
                group.purpose.clone(),
                group.kind,
                group.reported_by.clone(),
            );
            let next = match pending.found.get_mut(&key) {
                Some(existing) => existing.merge(group),
                None => Some(group),
            };
            let done = next.and_then(|next| pending.found.insert(key, next));
            pending.closed.extend(done);
        }
        let (waiter, committed) = oneshot::channel();
        pending.waiting.push(waiter);
        Ok(Some(committed))
    }

    /// Returns the next report to commit, if any.
    ///
    /// The per-service counts of evaluated reports are normally sent along with the next violation.
    /// Set `flush_counts` to send them even if there are no violations.
    pub fn next_report(&self, node_id: u64, flush_counts: bool) -> Option<ReportViolations> {
        let mut pending = self.pending();
        if let Some((report, _)) = &pending.unacknowledged {
            return Some(report.clone());
        }
        // Flush the counts once the table is half full. If it filled up, additional services would
        // be aggregated into one unnamed entry.
        let flush_counts = flush_counts || pending.evaluated.len() >= MAX_MONITORED_SERVICES / 2;
        let any = !pending.found.is_empty() || !pending.closed.is_empty();
        if !any && (pending.evaluated.is_empty() || !flush_counts) {
            return None;
        }
        let found = std::mem::take(&mut pending.found);
        pending.closed.extend(found.into_values());
        let mut budget = MAX_VIOLATION_SAMPLES_PER_REPORT;
        let fits = pending.closed.iter().take_while(|group| {
            let fits = group.samples.len() <= budget;
            budget = budget.saturating_sub(group.samples.len());
            fits
        });
        let fits = fits.take(MAX_VIOLATIONS_PER_REPORT).count();
        let found = pending.closed.drain(..fits).collect();
        // The buffer does not track which caller submitted each group of violations. All callers
        // therefore wait for the report that empties the buffer.
        let waiting = if pending.closed.is_empty() {
            std::mem::take(&mut pending.waiting)
        } else {
            Vec::new()
        };
        pending.reports += 1;
        let report = ReportViolations {
            node_id,
            start: self.incarnation,
            number: pending.reports,
            judged: pending.evaluated.drain().collect(),
            found,
        };
        pending.unacknowledged = Some((report.clone(), waiting));
        Some(report)
    }

    /// Marks the last report as committed and notifies its waiters.
    pub fn acknowledge(&self) {
        let committed = self.pending().unacknowledged.take();
        for waiter in committed.into_iter().flat_map(|(_, waiting)| waiting) {
            // The caller may have stopped waiting.
            let _ = waiter.send(());
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        ignore_poison(self.pending.lock())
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
    fn similar_violations_merge_and_waiters_wake_on_commit() {
        let found = ViolationBuffer::new(7);
        assert_eq!(found.next_report(1, true), None);
        assert!(found.add(&mailer(), 5, Vec::new()).unwrap().is_none());
        assert_eq!(found.next_report(1, false), None, "counts without violations are held back");
        let one = || violation_report(1, 1).found;
        let mut first = found.add(&mailer(), 2, one()).unwrap().unwrap();
        let mut second = found.add(&mailer(), 2, one()).unwrap().unwrap();
        let report = found.next_report(1, false).unwrap();
        assert_eq!(report.judged, [(mailer(), 9)]);
        assert_eq!((report.number, report.found.len()), (1, 1));
        assert_eq!(report.found[0].count, 2 * one()[0].count);
        // An unacknowledged report is returned again unchanged, even after more violations are
        // added.
        let mut third = found.add(&mailer(), 1, one()).unwrap().unwrap();
        assert_eq!(found.next_report(1, false), Some(report));
        assert!(first.try_recv().is_err());
        found.acknowledge();
        assert!(first.try_recv().is_ok() && second.try_recv().is_ok());
        assert!(third.try_recv().is_err());
        assert_eq!(found.next_report(1, false).unwrap().number, 2);
        found.acknowledge();
        assert!(third.try_recv().is_ok());
        assert_eq!(found.next_report(1, true), None);
        // A service with no evaluated reports gets no entry.
        assert!(found.add(&mailer(), 0, Vec::new()).unwrap().is_none());
        assert_eq!(found.next_report(1, true), None);
        // Violations reported by different principals are not merged.
        assert!(found.add(&mailer(), 1, one()).unwrap().is_some());
        let mut other = one();
        other[0].reported_by = Principal::parse("another").unwrap();
        assert!(found.add(&mailer(), 1, other).unwrap().is_some());
        assert_eq!(found.next_report(1, false).unwrap().found.len(), 2);
    }

    #[test]
    fn merging_keeps_every_subject() {
        let violation = |n: u8| {
            let mut one = violation_report(1, 1).found.remove(0);
            one.samples[0].token = subject(n);
            one
        };
        let found = ViolationBuffer::new(7);
        for n in (0..200).chain(0..9) {
            found.add(&mailer(), 1, vec![violation(n)]).unwrap();
        }
        let report = found.next_report(1, false).unwrap();
        assert_eq!(report.found.len(), 4);
        let people = report.found.iter().flat_map(|group| &group.samples);
        let people: std::collections::BTreeSet<_> =
            people.map(|sample| sample.token.token.bytes).collect();
        assert_eq!(people.len(), 200);
        let count: u64 = report.found.iter().map(|group| group.count).sum();
        assert_eq!(count, 209 * violation(0).count);
    }

    #[test]
    fn large_backlog_is_split_and_buffer_is_bounded() {
        let found = ViolationBuffer::new(7);
        let violation = |n: usize| {
            let mut one = violation_report(1, 1).found.remove(0);
            one.service = ServiceName::parse(&format!("s{n}")).unwrap();
            one
        };
        let many = (0..=MAX_VIOLATIONS_PER_REPORT).map(violation).collect();
        let mut waiter = found.add(&mailer(), 1, many).unwrap().unwrap();
        let first = found.next_report(1, false).unwrap();
        assert_eq!(first.found.len(), MAX_VIOLATIONS_PER_REPORT);
        found.acknowledge();
        assert!(waiter.try_recv().is_err(), "one group is still uncommitted");
        assert_eq!(found.next_report(1, false).unwrap().found.len(), 1);
        found.acknowledge();
        assert!(waiter.try_recv().is_ok());

        for n in 0..MAX_MONITORED_SERVICES / 2 {
            assert_eq!(found.next_report(1, false), None, "counts of {n} services");
            assert!(found.add(&violation(n).service, 1, Vec::new()).unwrap().is_none());
        }
        assert!(found.next_report(1, false).is_some());
        found.acknowledge();

        let many = (0..MAX_PENDING_VIOLATION_GROUPS).map(violation).collect();
        assert!(found.add(&mailer(), 1, many).is_ok());
        let full = found.add(&mailer(), 1, vec![violation(MAX_PENDING_VIOLATION_GROUPS)]);
        assert_eq!(full.err(), Some(Unavailable::Overloaded));
        assert!(found.add(&mailer(), 1, Vec::new()).is_ok());
    }
}
