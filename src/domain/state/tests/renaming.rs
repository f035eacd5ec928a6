//! Tests that a renamed purpose stays valid under its former names.

use crate::{fixtures::*, *};

fn rename(harness: &mut StateHarness, text: &str, to: &str) -> Result<CommandOutcome, Rejection> {
    let request_id = harness.next_request_id();
    harness.send(Body::RenamePurpose(RenamePurpose {
        request_id,
        purpose: name(text),
        name: name(to),
    }))
}

fn restored(harness: &StateHarness) -> State {
    let state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert!(state.chunks().eq(harness.state.chunks()));
    state
}

#[test]
fn rename_keeps_preferences_and_former_names() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    harness.opt_out(&[2], &["marketing"]).unwrap();
    registry_event_id(&rename(&mut harness, "marketing.email", "marketing.mail"));
    let event = harness.events.last().unwrap();
    assert_eq!(event.purposes, names(&["marketing.mail", "marketing.email"]));
    registry_event_id(&rename(&mut harness, "marketing", "adverts"));
    harness.state = restored(&harness);
    let all = ["adverts.mail", "adverts.email", "marketing.mail", "marketing.email"];
    for purpose in all {
        assert_eq!(harness.reason(&[1], purpose), Reason::OptedOut, "{purpose}");
        assert_eq!(harness.reason(&[2], purpose), Reason::OptedOut, "{purpose}");
        assert_eq!(harness.reason(&[3], purpose), Reason::DefaultAllow, "{purpose}");
    }
    assert_eq!(harness.state.registry().aliases(&name("marketing.email")), names(&all));
    // The oldest name still works for new opt-outs and for registering child purposes.
    harness.opt_out(&[3], &["marketing.email"]).unwrap();
    assert_eq!(harness.reason(&[3], "adverts.mail"), Reason::OptedOut);
    harness.put(purpose("marketing.email.weekly")).unwrap();
    let weekly = harness.state.registry().get(&name("marketing.email.weekly"));
    assert_eq!(weekly.unwrap().name, name("adverts.mail.weekly"));
    assert_eq!(harness.reason(&[1], "adverts.email.weekly"), Reason::OptedOut);
    // Writing a purpose under a former name updates the existing purpose instead of registering a
    // new one.
    let denied = Purpose { default_deny: true, ..purpose("marketing.email") };
    harness.put(denied).unwrap();
    assert_eq!(harness.reason(&[4], "adverts.mail"), Reason::DefaultDeny);
    // Rename the purpose back to its original name.
    registry_event_id(&rename(&mut harness, "adverts", "marketing"));
    assert_eq!(harness.reason(&[2], "adverts.mail"), Reason::OptedOut);
    harness.state = restored(&harness);
    assert_eq!(harness.reason(&[4], "marketing.email"), Reason::DefaultDeny);
}

#[test]
fn references_follow_renamed_purpose() {
    let mut harness = StateHarness::new();
    let denied_by = Purpose { also_denied_by: names(&["marketing.email"]), ..purpose("analytics") };
    harness.put(denied_by).unwrap();
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    let lift = |now| ProposedChange::Override(terms(now, 30, &["marketing"]));
    let change = lift(harness.now);
    let first = registry_event_id(&harness.propose("ann", change));
    registry_event_id(&harness.approve("bob", first, ChangeKind::Override));
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::Overridden);
    let change = lift(harness.now);
    let second = registry_event_id(&harness.propose("ann", change));
    registry_event_id(&rename(&mut harness, "marketing", "adverts"));
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::Overridden);
    harness.withdraw("ann", first, ChangeKind::Override).unwrap();
    assert_eq!(harness.reason(&[1], "adverts.email"), Reason::OptedOut);
    // This override was proposed under the old name.
    registry_event_id(&harness.approve("bob", second, ChangeKind::Override));
    assert_eq!(harness.reason(&[1], "adverts.email"), Reason::Overridden);
    let analytics = harness.state.registry().get(&name("analytics")).unwrap();
    assert_eq!(analytics.also_denied_by, names(&["adverts.email"]));
    // If a request contains an opt-out and an opt-in for the same purpose under different names,
    // only the opt-out is applied.
    let reply = harness.opt_out_and_in(&[1], &["marketing.email"], &["adverts.email"]);
    let Ok(CommandOutcome::OptOuts { refusal, .. }) = reply else {
        panic!("{reply:?}");
    };
    assert_eq!(refusal, Rejection::DuplicatePurpose);
}

#[test]
fn purpose_names_cannot_be_reused() {
    let mut harness = StateHarness::new();
    registry_event_id(&rename(&mut harness, "sale", "selling"));
    harness.put(purpose("games")).unwrap();
    let request_id = harness.next_request_id();
    let remove = RemovePurpose { request_id, purpose: name("games") };
    harness.send(Body::RemovePurpose(remove)).unwrap();
    for (from, to, reason) in [
        ("sharing", "sale", "NAME_TAKEN"),
        ("sharing", "selling", "NAME_TAKEN"),
        ("sharing", "games", "NAME_TAKEN"),
        ("sharing", "sale.sharing", "PARENT_DIFFERS"),
        ("marketing.email", "email", "PARENT_DIFFERS"),
        ("marketing.email", "nothing.email", "PARENT_UNKNOWN"),
        ("nothing", "something", "PURPOSE_UNKNOWN"),
        ("*", "everything", "PURPOSE_UNKNOWN"),
        ("sharing", "*", "PURPOSE_INVALID"),
    ] {
        let reply = rename(&mut harness, from, to);
        assert_eq!(rejection_reason(&reply), reason, "{from} {to}");
    }
    let again = rename(&mut harness, "sale", "selling").unwrap();
    assert!(matches!(again, CommandOutcome::Registry { changed: false, .. }));
    // GPC still applies to the renamed purpose.
    harness.gpc(&[1]).unwrap();
    assert_eq!(harness.reason(&[1], "selling"), Reason::OptedOut);
}

#[test]
fn rename_checks_descendant_name_length() {
    let mut harness = StateHarness::new();
    let long = format!("games.{}", "x".repeat(120));
    harness.put(purpose("games")).unwrap();
    harness.put(purpose(&long)).unwrap();
    let reply = rename(&mut harness, "games", "pastimes");
    assert_eq!(rejection_reason(&reply), "PURPOSE_INVALID");
    registry_event_id(&rename(&mut harness, "games", "plays"));
    assert_eq!(harness.reason(&[1], &long), Reason::DefaultAllow);
}
