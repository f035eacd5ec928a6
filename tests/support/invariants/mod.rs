//! Checkers for Refrain's invariants.
//!
//! Each checker is a pure function of a [`history::History`]. The checkers use no network, no clock
//! and none of Refrain's own code, so they cannot share a bug with the system under test. Simulated
//! runs and runs with real processes record the same kind of history.

pub mod coverage;
pub mod fails_closed;
mod feed;
pub mod fold;
pub mod history;
pub mod linearizable;
mod never_allows;
mod nothing_lost;
mod one_effect;
pub mod record;
mod requests;
mod revision_index;
mod revisions;
mod same_state;
mod stale_opt_in;
pub mod tally;
#[cfg(test)]
mod tests;
pub mod verdict;

use history::History;
use verdict::{Findings, Report};

/// An invariant and its checker.
pub struct Invariant {
    /// The identifier, such as `I1`.
    pub number: &'static str,
    /// A one-line statement of the invariant.
    pub description: &'static str,
    check: fn(&History) -> Findings,
}

const fn invariant(
    number: &'static str,
    description: &'static str,
    check: fn(&History) -> Findings,
) -> Invariant {
    Invariant { number, description, check }
}

/// The invariants that are checked against a history. I9 (fsync before acknowledgment) and I10
/// (recovery time) are checked separately, by observing the nodes from outside.
#[rustfmt::skip]
pub const INVARIANTS: [Invariant; 8] = [
    invariant("I1", "each key's history is linearizable", linearizable::check),
    invariant("I2", "no ALLOW after an acknowledged opt-out", never_allows::check),
    invariant("I3", "no acknowledged write is lost or duplicated", nothing_lost::check),
    invariant("I4", "revisions respect real time, and responses match a replay of the \
         journal", revisions::check),
    invariant("I5", "a watch delivers exactly the journal events in its range", feed::check),
    invariant("I6", "a node that cannot confirm its state fails closed and responds in \
         time", fails_closed::check),
    invariant("I7", "each request takes effect at most once, and every event has a \
         request", one_effect::check),
    invariant(
        "I8",
        "all nodes have the same state and journal at the same revision",
        same_state::check
    ),
];

/// Runs every checker on `history`.
pub fn check_invariants(history: &History) -> Report {
    let results = INVARIANTS.map(|entry| (entry.number, entry.description, (entry.check)(history)));
    Report { findings: results.to_vec() }
}
