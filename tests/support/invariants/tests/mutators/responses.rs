//! Mutations of the responses that clients received.

use std::time::Duration;

use super::{choose, operations};
use crate::invariants::fails_closed::within;
use crate::invariants::fold::Fold;
use crate::invariants::history::{
    Call, CallTiming, Change, History, Key, Operation, Outcome, Revision,
};

/// Returns the highest revision observed before the given call began.
fn known(history: &History, before: &Operation) -> Revision {
    let operations = history.operations.iter();
    let over = operations.filter(|operation| operation.ended_before(before.begun));
    over.filter_map(|operation| operation.outcome.revision()).max().unwrap_or(0)
}

/// Returns the correct decision for a check at `revision`, or `None` if `call` is not a check.
fn expected_decision(history: &History, call: &Call, revision: Revision) -> Option<bool> {
    let Call::Check { namespace, tokens, purpose } = call else {
        return None;
    };
    let mut fold = Fold::default();
    let journal = history.journal().iter();
    for entry in journal.take_while(|entry| entry.revision <= revision) {
        fold.apply(entry);
    }
    Some(fold.allows(namespace, tokens, purpose, history.rules[purpose]))
}

pub fn stale(history: &mut History, pick: usize) -> bool {
    make_stale(history, pick, |known| known - 1)
}

pub fn stale_marked_new(history: &mut History, pick: usize) -> bool {
    make_stale(history, pick, |known| known)
}

/// Makes a response stale by replacing its decision with the opposite decision, which was correct
/// at an earlier revision. The `marked` callback returns the revision to report in the modified
/// response.
fn make_stale(history: &mut History, pick: usize, marked: fn(Revision) -> Revision) -> bool {
    let candidates = operations(history, |operation| {
        let known = known(history, operation);
        matches!(operation.outcome, Outcome::Decided { .. })
            && known > 0
            && expected_decision(history, &operation.call, known - 1)
                != expected_decision(history, &operation.call, known)
    });
    let Some(index) = choose(&candidates, pick) else {
        return false;
    };
    let known = known(history, &history.operations[index]);
    let allow = expected_decision(history, &history.operations[index].call, known - 1).unwrap();
    let revision = marked(known);
    history.operations[index].outcome = Outcome::Decided { allow, revision };
    true
}

/// Changes a DENY to ALLOW for a key that has an acknowledged opt-out and no opt-in.
pub fn allow_after_opt_out(history: &mut History, pick: usize) -> bool {
    let sets = |operation: &Operation, key: &Key, to: Change| matches!(&operation.call, Call::Set { changes, .. } if changes.get(key) == Some(&to));
    let candidates = operations(history, |operation| {
        let (Call::Check { namespace, tokens, purpose }, Outcome::Decided { allow: false, .. }) =
            (&operation.call, &operation.outcome)
        else {
            return false;
        };
        let key = Key::new(namespace, &tokens[0], purpose);
        let mut all = history.operations.iter();
        let opted_out = all.any(|other| {
            sets(other, &key, Change::OptOut)
                && matches!(other.outcome, Outcome::Done { .. })
                && other.ended_before(operation.begun)
        });
        let mut all = history.operations.iter();
        opted_out && !all.any(|other| sets(other, &key, Change::OptIn))
    });
    choose(&candidates, pick).is_some_and(|index| invert(&mut history.operations[index]))
}

pub fn inverted_decision(history: &mut History, pick: usize) -> bool {
    let candidates =
        operations(history, |operation| matches!(operation.outcome, Outcome::Decided { .. }));
    choose(&candidates, pick).is_some_and(|index| invert(&mut history.operations[index]))
}

fn invert(operation: &mut Operation) -> bool {
    if let Outcome::Decided { allow, .. } = &mut operation.outcome {
        *allow = !*allow;
    }
    true
}

/// Changes the revision reported by a no-op write.
///
/// The request must have been acknowledged only once. Otherwise, its responses would disagree, and
/// the I7 checker (exactly-once semantics) would catch the mutation instead.
pub fn no_op_with_wrong_revision(history: &mut History, pick: usize) -> bool {
    let candidates = operations(history, |operation| {
        let all = history.operations.iter().filter(|other| other.call == operation.call);
        let answered = all.filter(|other| other.outcome.revision().is_some());
        matches!(operation.outcome, Outcome::Done { changed: false, .. }) && answered.count() == 1
    });
    let Some(index) = choose(&candidates, pick) else {
        return false;
    };
    if let Outcome::Done { revision, .. } = &mut history.operations[index].outcome {
        *revision += 1;
    }
    true
}

pub fn record_left_out(history: &mut History, pick: usize) -> bool {
    let candidates = operations(
        history,
        |operation| matches!(&operation.outcome, Outcome::Preferences { records, .. } if !records.is_empty()),
    );
    let Some(index) = choose(&candidates, pick) else {
        return false;
    };
    if let Outcome::Preferences { records, .. } = &mut history.operations[index].outcome {
        records.pop_first();
    }
    true
}

pub fn allow_while_closed(history: &mut History, pick: usize) -> bool {
    let candidates = operations(history, |operation| {
        let mut windows = history.fail_closed_windows.iter();
        matches!(operation.call, Call::Check { .. })
            && windows.any(|window| within(operation, window))
    });
    let Some(index) = choose(&candidates, pick) else {
        return false;
    };
    let revision = history.journal().len() as Revision;
    let allow = true;
    history.operations[index].outcome = Outcome::Decided { allow, revision };
    true
}

pub fn late(history: &mut History, pick: usize) -> bool {
    let candidates = operations(history, |operation| operation.ended.is_some());
    let Some(index) = choose(&candidates, pick) else {
        return false;
    };
    history.operations[index].timing = Some(CallTiming {
        elapsed: Duration::from_secs(2),
        deadline: Duration::from_secs(1),
        by_node: true,
    });
    true
}
