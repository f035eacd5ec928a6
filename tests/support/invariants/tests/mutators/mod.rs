//! Mutations that corrupt a valid history, each paired with the invariant that must catch it.

mod nodes;
mod responses;

use crate::invariants::history::{History, Operation, Outcome};
use nodes::{
    bookmark_ahead, duplicated_on_one_node, effect_twice, event_missed, event_repeated,
    events_swapped, lost_on_all_nodes, lost_on_one_node, other_event, other_state, swapped,
};
use responses::{
    allow_after_opt_out, allow_while_closed, inverted_decision, late, no_op_with_wrong_revision,
    record_left_out, stale, stale_marked_new,
};

/// A mutation and the invariant that must catch it.
///
/// The second argument of `apply` selects one of the candidate positions. `apply` returns `false`
/// if there are no candidates.
pub struct Mutation {
    pub name: &'static str,
    pub caught_by: &'static str,
    pub apply: fn(&mut History, usize) -> bool,
}

const fn mutation(
    name: &'static str,
    caught_by: &'static str,
    apply: fn(&mut History, usize) -> bool,
) -> Mutation {
    Mutation { name, caught_by, apply }
}

#[rustfmt::skip]
pub const MUTATIONS: [Mutation; 19] = [
    mutation("stale decision with a current revision", "I1", stale_marked_new),
    mutation("ALLOW after an opt-out", "I2", allow_after_opt_out),
    mutation("acknowledged event lost on all nodes", "I3", lost_on_all_nodes),
    mutation("acknowledged event lost on one node", "I3", lost_on_one_node),
    mutation("event duplicated on one node", "I3", duplicated_on_one_node),
    mutation("no-op write reports the wrong revision", "I3", no_op_with_wrong_revision),
    mutation("inverted decision", "I4", inverted_decision),
    mutation("stale decision with a stale revision", "I4", stale),
    mutation("revisions of two writes swapped", "I4", swapped),
    mutation("record missing from preferences", "I4", record_left_out),
    mutation("event missing from a watch", "I5", event_missed),
    mutation("event duplicated in a watch", "I5", event_repeated),
    mutation("two events swapped in a watch", "I5", events_swapped),
    mutation("bookmark ahead of the journal", "I5", bookmark_ahead),
    mutation("ALLOW from an isolated node", "I6", allow_while_closed),
    mutation("response after the deadline", "I6", late),
    mutation("request applied twice", "I7", effect_twice),
    mutation("state differs on one node", "I8", other_state),
    mutation("event differs on one node", "I8", other_event),
];

/// Picks one of `candidates`, or returns `None` if there are none.
fn choose(candidates: &[usize], pick: usize) -> Option<usize> {
    let index = pick.checked_rem(candidates.len())?;
    Some(candidates[index])
}

/// Returns the indices of the operations that satisfy `predicate`.
fn operations(history: &History, predicate: impl Fn(&Operation) -> bool) -> Vec<usize> {
    let all = history.operations.iter().enumerate();
    let matching = all.filter(|(_, operation)| predicate(operation));
    matching.map(|(at, _)| at).collect()
}

/// Returns whether `operation` is an acknowledged write that produced its own event.
fn acknowledged(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Done { changed: true, .. })
}
