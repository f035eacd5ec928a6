//! Checks that the two linearizability checkers agree on short random histories, both valid and
//! invalid. The search-based checker must accept a history if and only if the revision-based
//! checker accepts it under some assignment of revisions.

use proptest::prelude::*;

use super::correct::cases;
use super::history_builder::{blank, done, event, key};
use crate::invariants::history::{Call, Change, History, Outcome, Revision};
use crate::invariants::linearizable::{by_revision, wing_gong_lowe};
use crate::invariants::record::PendingCall;

/// The call that each client makes, and the order in which the clients begin and end their calls.
type Script = (Vec<u8>, Vec<usize>);

fn script() -> impl Strategy<Value = Script> {
    let kinds = proptest::collection::vec(0..9_u8, 1..6);
    (kinds, proptest::collection::vec(0..5_usize, 0..24))
}

/// Returns the call and outcome for `kind`. All calls use the same subject.
fn call(client: usize, kind: u8) -> (Call, Outcome) {
    let set = |change, at| Call::set(format!("r{client}"), change, [key(at)]);
    let decided = |allow| Outcome::Decided { allow, revision: 0 };
    match kind {
        0 => (set(Change::OptOut, "ada/p"), done(0)),
        1 => (set(Change::OptOut, "ada/p"), Outcome::Unknown),
        2 => (set(Change::OptIn, "ada/p.q"), done(0)),
        3 => (set(Change::OptIn, "ada/p.q"), Outcome::Unknown),
        4 => (set(Change::OptIn, "ada/p"), done(0)),
        5 => (Call::check(&key("ada/p")), decided(true)),
        6 => (Call::check(&key("ada/p")), decided(false)),
        7 => (Call::check(&key("ada/p.q")), decided(true)),
        _ => (Call::check(&key("ada/p.q")), decided(false)),
    }
}

/// Builds a history from a script, which lists the order in which the clients take turns. Each
/// client begins its call on its first turn and ends the call on its second turn. Calls that are
/// still pending at the end of the script end there.
fn build_history((kinds, turns): &Script) -> History {
    let mut history = blank();
    let clients = kinds.len();
    let mut begun: Vec<Option<PendingCall>> = vec![None; clients];
    let mut ended = vec![false; clients];
    let turns = turns.iter().map(|turn| turn % clients);
    for client in turns.chain(0..clients).chain(0..clients) {
        let (call, outcome) = call(client, kinds[client]);
        match begun[client] {
            None => begun[client] = Some(history.begin(client, 0, call)),
            Some(begun) if !ended[client] => {
                ended[client] = true;
                history.end(begun, outcome, None);
            }
            Some(_) => {}
        }
    }
    history
}

/// Returns whether any assignment of revisions is valid. Tries every order of the calls, with and
/// without the indeterminate writes.
fn any_order_is_valid(history: &History, order: &mut Vec<usize>) -> bool {
    let left: Vec<usize> = (0..history.operations.len()).filter(|at| !order.contains(at)).collect();
    let answered = |at: &usize| history.operations[*at].outcome.revision().is_some();
    if !left.iter().any(answered) && order_is_valid(history, order) {
        return true;
    }
    left.into_iter().any(|at| {
        order.push(at);
        let found = any_order_is_valid(history, order);
        order.pop();
        found
    })
}

/// Assigns revisions according to `order` and runs the revision-based checker.
fn order_is_valid(history: &History, order: &[usize]) -> bool {
    let mut history = history.clone();
    let mut last: Revision = 0;
    for at in order {
        let operation = &mut history.operations[*at];
        match &mut operation.outcome {
            Outcome::Decided { revision, .. } => *revision = last,
            outcome => {
                last += 1;
                if *outcome != Outcome::Unknown {
                    *outcome = done(last);
                }
                let mut event = event(last, &operation.call);
                if let Call::Set { request_id, .. } = &operation.call {
                    event.request_id = Some(request_id.clone());
                }
                history.journals[0].entries.push(event);
            }
        }
    }
    by_revision::check(&history).violations.is_empty()
}

fn searched(history: &History) -> bool {
    let searched = wing_gong_lowe::check(history, wing_gong_lowe::STEPS);
    assert_eq!(searched.gave_up, [""; 0]);
    searched.violations.is_empty()
}

proptest! {
    #![proptest_config(cases(1_000))]

    #[test]
    fn linearizability_checkers_agree(script in script()) {
        let history = build_history(&script);
        prop_assert_eq!(
            searched(&history),
            any_order_is_valid(&history, &mut Vec::new()),
            "{:#?}", history.operations.iter().map(ToString::to_string).collect::<Vec<_>>()
        );
    }
}

/// The generator must often produce both valid and invalid histories. Otherwise, the agreement test
/// would prove little.
#[test]
fn generator_produces_valid_and_invalid_histories() {
    use proptest::strategy::ValueTree as _;
    let mut random = proptest::test_runner::TestRunner::deterministic();
    let tried = (0..200).map(|_| script().new_tree(&mut random).unwrap().current());
    let valid = tried.filter(|script| searched(&build_history(script))).count();
    assert!((40..160).contains(&valid), "{valid} of 200 are linearizable");
}
