//! Opt-outs that staff enter with a channel and a reference.

use crate::{fixtures::*, *};

fn by_phone(harness: &mut StateHarness, purposes: &[&str]) -> SetPreference {
    SetPreference {
        signal: Signal::Operator,
        channel: Some(Channel::Phone),
        evidence: Some(evidence("SUP-1")),
        ..harness.preference(Change::OptOut, &[1], purposes)
    }
}

#[test]
fn repeated_request_is_recorded_but_its_retry_is_not() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let set = by_phone(&mut harness, &["sale"]);
    let reply = harness.send(Body::SetPreference(set.clone()));
    let event = harness.events.last().unwrap().clone();
    assert_eq!(event.revision, preference_outcome(&reply).1);
    assert_eq!(
        (event.signal, event.channel, event.evidence_sha256),
        (Signal::Operator, Some(Channel::Phone), Some(evidence("SUP-1").sha256()))
    );
    assert_eq!(harness.send(Body::SetPreference(set)), reply);
    assert_eq!(harness.events.last(), Some(&event));
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn channel_requires_operator_signal_and_only_opt_outs() {
    let mut harness = StateHarness::new();
    let as_user = SetPreference { signal: Signal::User, ..by_phone(&mut harness, &["sale"]) };
    let with_opt_in =
        SetPreference { opt_in: names(&["ai_training"]), ..by_phone(&mut harness, &["sale"]) };
    for set in [as_user, with_opt_in] {
        let rejection = Body::SetPreference(set).validate().unwrap_err();
        assert_eq!(rejection.reason(), "SIGNAL_INVALID");
    }
}

#[test]
fn command_with_channel_round_trips() {
    let mut harness = StateHarness::new();
    let body = Body::SetPreference(by_phone(&mut harness, &["sale"]));
    let command = harness.command(body);
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
}

#[test]
fn valid_purposes_are_recorded_with_the_channel_if_another_is_unknown() {
    let mut harness = StateHarness::new();
    let set = by_phone(&mut harness, &["nosuch", "sale"]);
    let reply = harness.send(Body::SetPreference(set));
    assert!(matches!(reply, Ok(CommandOutcome::OptOuts { .. })));
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    assert_eq!(harness.events.last().unwrap().channel, Some(Channel::Phone));
}
