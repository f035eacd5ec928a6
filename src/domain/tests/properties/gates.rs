//! Checks that a gate either returns the same decision as a node or defers the check to a node.
//! This must hold for any subscription, join time and batch size.

use proptest::prelude::*;

use super::player::Player;
use super::script::{NAMESPACES, PURPOSES, SUBJECTS, scripts};
use crate::{fixtures::*, *};

pub fn snapshot(
    state: &State,
    change_log: &ChangeLog,
    subscription: &Subscription,
    exact_up_to: u64,
) -> PartialReplica {
    let mut pieces = state
        .gate_snapshot(subscription, exact_up_to, change_log.last_position().unwrap())
        .peekable();
    let mut replica =
        PartialReplica::new(subscription.clone(), pieces.peek().unwrap().rows, exact_up_to);
    pieces.for_each(|piece| replica.apply(piece.changes.unwrap()).unwrap());
    replica
}

fn apply(
    change_log: &mut ChangeLog,
    state: &mut State,
    index: u64,
    command: &crate::Command,
) -> crate::outcome::Reply {
    let (mut applied, delta) = state.apply_at(index, std::slice::from_ref(command));
    change_log.record(delta);
    applied.remove(0).reply
}

pub fn register(driven: &mut StateHarness, change_log: &mut ChangeLog) -> State {
    let register =
        driven.command(Body::ChangeGates(ChangeGates { register: Some(1), ..Default::default() }));
    let mut state = driven.state.clone();
    apply(change_log, &mut state, 1, &register).unwrap();
    driven.apply(&register).unwrap();
    assert!(restored(&state).gates().eq(state.gates()));
    state
}

fn assert_matches_node(replica: &PartialReplica, state: &State, subscription: &Subscription) {
    let at = Millis(state.log_time().0 + 1);
    for text in PURPOSES {
        let Some(purpose) = replica.purpose(text) else {
            let known = state.registry().get(&name(text)).is_some();
            assert!(
                !(known && subscription.purposes[0].is_root()),
                "the gate should resolve purpose {text} locally instead of forwarding the check to \
                 a node"
            );
            continue;
        };
        // The last subject has no recorded preferences.
        for (namespace, number) in subscription
            .namespaces
            .iter()
            .flat_map(|namespace| (0..=SUBJECTS).map(move |number| (namespace, number)))
        {
            let question = DecisionQuery {
                namespace,
                tokens: &[subject(number)],
                purpose: &purpose,
                service: &service("mailer"),
                schema_version: state.registry().schema_version() - u32::from(number % 2),
                min_revision: 0,
                at,
                region: None,
            };
            let (actual, expected) = (replica.decide(&question), state.decide(&question).ok());
            let (tokens, version) = (question.tokens, question.schema_version);
            assert_eq!(
                replica.decision(namespace, tokens, purpose.as_str(), question.service, version),
                actual.as_ref().map(|verdict| verdict.decision),
                "{question:?}"
            );
            if actual.is_some() || number == SUBJECTS && state.family_backfill().is_done() {
                // Exclude `holds_until` from the comparison. A node derives it from all of the
                // subject's opt-ins, including those for other purposes, so the gate's value can
                // differ.
                assert_eq!(
                    actual,
                    expected.map(|verdict| Verdict { holds_until: None, ..verdict }),
                    "{question:?}"
                );
            }
        }
    }
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn gate_decisions_match_node(
        script in scripts(),
        purpose in 0..PURPOSES.len() + 4,
        every in 1..8_u64,
        exact_up_to in 0..60_u64
    ) {
        let (mut player, mut change_log) = (Player::new(), ChangeLog::default());
        let mut state = register(&mut player.driven, &mut change_log);
        let subscription = Subscription {
            namespaces: NAMESPACES[..2].iter().map(|text| text.parse().unwrap()).collect(),
            purposes: names(&[PURPOSES.get(purpose).unwrap_or(&"*")]),
        };
        let mut gate: Option<PartialReplica> = None;
        for (index, step) in (2..).zip(&script) {
            let Some(command) = player.command(step) else { continue };
            prop_assert_eq!(
                apply(&mut change_log, &mut state, index, &command),
                player.driven.apply(&command)
            );
            if index % every == 0 {
                let followed = gate.take().and_then(|mut replica|
                    replica
                        .apply(change_log.changes_since(
                            &state,
                            &subscription,
                            replica.position()?
                        )?)
                        .map(|()| replica)
                );
                assert_matches_node(
                    gate.insert(followed.unwrap_or_else(||
                        snapshot(&state, &change_log, &subscription, exact_up_to)
                    )),
                    &state,
                    &subscription
                );
            }
        }
    }
}

#[test]
fn lagging_gate_catches_up_in_batches_unless_diverged() {
    let (mut driven, mut change_log, subscription) =
        (StateHarness::new(), ChangeLog::default(), Subscription::parse(None).unwrap());
    let mut state = register(&mut driven, &mut change_log);
    let mut gate = snapshot(&state, &change_log, &subscription, 100);
    for index in 2..3_000 {
        let set = driven.preference(Change::OptOut, &[u8::from(index == 2_999)], &["marketing"]);
        let command = driven.command(Body::SetPreference(set));
        apply(&mut change_log, &mut state, index, &command).unwrap();
    }
    for caught_up in [false, true] {
        gate.apply(
            change_log.changes_since(&state, &subscription, gate.position().unwrap()).unwrap(),
        )
        .unwrap();
        assert_eq!(gate.position() == change_log.last_position().as_ref(), caught_up);
    }
    assert_matches_node(&gate, &state, &subscription);
    let mut other = change_log.last_position().unwrap();
    other.command_id[15] ^= 1;
    assert!(
        !change_log.contains(&other)
            && change_log.changes_since(&state, &subscription, &other).is_none()
    );
}

#[test]
fn gate_snapshot_omits_regions_of_other_namespaces() {
    let (mut driven, mut change_log) = (StateHarness::new(), ChangeLog::default());
    driven.add_namespace("other").unwrap();
    let set = SetPreference {
        region: Some(Region::parse("US").unwrap()),
        ..driven.preference(Change::OptOut, &[1], &["marketing"])
    };
    driven.send(Body::SetPreference(set)).unwrap();
    let state = register(&mut driven, &mut change_log);
    for (namespace, rows) in [("default", 2), ("other", 0)] {
        let subscription =
            Subscription { namespaces: vec![namespace.parse().unwrap()], purposes: names(&["*"]) };
        let mut pieces = state.gate_snapshot(&subscription, 1, change_log.last_position().unwrap());
        assert_eq!(pieces.next().unwrap().rows, rows);
    }
}
