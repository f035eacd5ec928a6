//! Run statistics: counts of outcomes, injected faults, and responses during each fault.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::coverage::responses_between;
use super::history::{History, Outcome};

/// Counts for one or more runs.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Tally {
    /// Number of calls. Each item of a batch counts separately.
    pub operations: usize,
    /// Number of acknowledged writes.
    pub acknowledged: usize,
    /// Number of successful checks and preference reads.
    pub answered: usize,
    /// Number of calls with an unknown outcome.
    pub unknown: usize,
    /// Number of calls that definitely had no effect.
    pub failed: usize,
    /// For each fault kind, the number of injections and the number of responses while it was
    /// active.
    pub faults: BTreeMap<String, (usize, usize)>,
}

impl Tally {
    /// Computes the counts for `history`.
    pub fn of(history: &History) -> Self {
        let mut tally = Self { operations: history.operations.len(), ..Self::default() };
        for operation in &history.operations {
            *match operation.outcome {
                Outcome::Done { .. } => &mut tally.acknowledged,
                Outcome::Decided { .. } | Outcome::Preferences { .. } => &mut tally.answered,
                Outcome::Failed => &mut tally.failed,
                Outcome::Unknown => &mut tally.unknown,
            } += 1;
        }
        for fault in &history.faults {
            let during = responses_between(history, fault.from, fault.until);
            tally.add_fault(fault.kind, 1, during);
        }
        tally
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        self.operations += other.operations;
        self.acknowledged += other.acknowledged;
        self.answered += other.answered;
        self.unknown += other.unknown;
        self.failed += other.failed;
        for (kind, (times, responses)) in &other.faults {
            self.add_fault(kind, *times, *responses);
        }
    }

    fn add_fault(&mut self, kind: &str, times: usize, responses: usize) {
        let entry = self.faults.entry(kind.to_owned()).or_default();
        entry.0 += times;
        entry.1 += responses;
    }
}
