//! Coverage checks, which prevent a run from passing without testing anything.
//!
//! A run must meet these requirements:
//!
//! - Each fault was injected, and enough responses arrived while it was active.
//! - Nodes received calls while they were required to fail closed.
//! - The nodes' states were compared.
//! - Only a small part of the history was left unchecked.
//!
//! This is similar to FoundationDB's `TEST()` probes and etcd's failpoints, which a valid run must
//! reach.

use std::collections::{BTreeMap, BTreeSet};

use super::fails_closed::within;
use super::history::{History, Node, Outcome, Revision, Tick};
use super::verdict::Report;

/// The minimum coverage that a run must achieve.
#[derive(Debug, Clone, Default)]
pub struct RequiredCoverage {
    /// For each fault kind: its name, the minimum number of injections, and the minimum total
    /// number of responses while it was active.
    pub faults: Vec<(&'static str, usize, usize)>,
    /// Minimum number of acknowledged writes.
    pub acknowledged: usize,
    /// Minimum number of revisions at which the states of all members were compared.
    pub compared: usize,
    /// Maximum number of sub-histories that the checkers may skip as too expensive to check.
    pub gave_up: usize,
}

/// Returns one message for each coverage requirement that the run missed.
pub fn shortfalls(history: &History, report: &Report, required: &RequiredCoverage) -> Vec<String> {
    let mut short = Vec::new();
    let mut at_least = |label: String, wanted: usize, reached: usize| {
        if reached < wanted {
            short.push(format!("{label}: got {reached}, need at least {wanted}"));
        }
    };
    for (kind, times, responses) in &required.faults {
        let fired = || history.faults.iter().filter(|fault| fault.kind == *kind);
        at_least(format!("injections of `{kind}`"), *times, fired().count());
        let during = fired().map(|fault| responses_between(history, fault.from, fault.until));
        at_least(format!("responses during `{kind}`"), *responses, during.sum());
    }
    let done = |outcome: &Outcome| matches!(outcome, Outcome::Done { .. });
    let acknowledged = history.operations.iter().filter(|operation| done(&operation.outcome));
    at_least("acknowledged writes".to_owned(), required.acknowledged, acknowledged.count());
    let compared = compared(history);
    at_least("revisions with all states compared".to_owned(), required.compared, compared);
    for window in &history.fail_closed_windows {
        let calls = history.operations.iter().filter(|operation| within(operation, window));
        let label = format!(
            "calls to node {} while it had to fail closed ({:?})",
            window.node, window.reason
        );
        at_least(label, 1, calls.count());
    }
    let gave_up = report.gave_up();
    if gave_up > required.gave_up {
        short.push(format!(
            "unchecked sub-histories: got {gave_up}, at most {} allowed",
            required.gave_up
        ));
    }
    short
}

/// Counts the calls that succeeded between `from` and `until`.
pub(super) fn responses_between(history: &History, from: Tick, until: Option<Tick>) -> usize {
    let during = |at: Tick| from <= at && at <= until.unwrap_or(Tick::MAX);
    let responses = history.operations.iter().filter(|operation| {
        operation.outcome.revision().is_some() && operation.ended.is_some_and(during)
    });
    responses.count()
}

/// Counts the revisions for which all nodes reported a state hash. Only nodes whose journal was
/// collected are considered.
fn compared(history: &History) -> usize {
    let members: BTreeSet<Node> = history.journals.iter().map(|journal| journal.node).collect();
    let mut reporters: BTreeMap<Revision, BTreeSet<Node>> = BTreeMap::new();
    for state in history.states.iter().filter(|state| state.hash.is_some()) {
        reporters.entry(state.revision).or_default().insert(state.node);
    }
    let all = reporters.values().filter(|nodes| nodes.is_superset(&members));
    all.count()
}
