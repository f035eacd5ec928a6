//! Tests for parent and child namespaces, and for linked identifier types.

use super::evaluate::current_point;
use crate::{fixtures::*, *};

fn namespace(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

fn settings(text: &str) -> NamespaceSettings {
    unchanged_settings(namespace(text))
}

fn child_settings(text: &str, parent: &str) -> NamespaceSettings {
    NamespaceSettings { parent: Some(Parent::parse(parent).unwrap()), ..settings(text) }
}

fn configure(harness: &mut StateHarness, settings: NamespaceSettings) -> Reply {
    let request_id = harness.next_request_id();
    harness.send(Body::ConfigureNamespace(ConfigureNamespace { request_id, settings }))
}

/// Returns a harness in which the namespace `brand` is a child of `company`.
fn company() -> StateHarness {
    company_at(FEATURE_LEVEL)
}

fn company_at(level: u32) -> StateHarness {
    let mut harness = StateHarness::at_level(level);
    for text in ["company", "brand"] {
        harness.add_namespace(text).unwrap();
    }
    configure(&mut harness, child_settings("brand", "company")).unwrap();
    harness
}

/// Returns the token of subject `n` in the parent namespace with the given ID.
fn parent_token(n: u8, namespace_id: u8) -> [u8; 18] {
    let mut parent_token = [100 + n; 18];
    parent_token[..2].copy_from_slice(&[0, namespace_id]);
    parent_token
}

/// Returns the token of subject `n` in the `brand` namespace, with `parent_token` set to the same
/// subject's token in the parent namespace.
fn full_token(n: u8) -> SubjectToken {
    SubjectToken { parent_token: Some(parent_token(n, 1)), ..subject(n) }
}

fn set(
    harness: &mut StateHarness,
    change: Change,
    text: &str,
    token: SubjectToken,
) -> SetPreference {
    SetPreference {
        namespace: namespace(text),
        tokens: vec![token],
        ..harness.preference(change, &[0], &["sale"])
    }
}

fn reason(harness: &StateHarness) -> Reason {
    decide(&harness.state, "brand", &[full_token(1)], "sale").unwrap().reason
}

#[test]
fn parent_opt_out_applies_to_child_namespaces() {
    let mut harness = company();
    assert_eq!(reason(&harness), Reason::DefaultAllow);
    let bare = decide(&harness.state, "brand", &[subject(1)], "sale").unwrap_err();
    assert_eq!(bare.reason(), "TOKEN_INCOMPLETE");
    let wrong_parent = SubjectToken { parent_token: Some(parent_token(1, 0)), ..subject(1) };
    let old = decide(&harness.state, "brand", &[wrong_parent], "sale").unwrap_err();
    assert_eq!(old.reason(), "TOKEN_INCOMPLETE");
    // Opt out using only the parent namespace's token.
    let out = set(&mut harness, Change::OptOut, "company", subject(101));
    harness.send(Body::SetPreference(out.clone())).unwrap();
    assert_eq!(reason(&harness), Reason::OptedOut);
    // Opt out again, this time including tokens for the child namespaces. This also emits an event
    // in the child namespace `brand`.
    let named = SetPreference {
        request_id: harness.next_request_id(),
        children: vec![
            (namespace("brand"), vec![subject(1)]),
            (namespace("default"), vec![subject(1)]),
        ],
        ..out
    };
    harness.send(Body::SetPreference(named.clone())).unwrap();
    let [.., event] = &harness.events[..] else {
        panic!("expected an event");
    };
    assert_eq!(event.namespace, Some(namespace("brand")));
    assert_eq!((event.signal, event.follows.is_some()), (Signal::Link, true));
    assert_eq!(
        harness.reason(&[1], "sale"),
        Reason::DefaultAllow,
        "`default` is not a child of `company`"
    );
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());

    harness.now += 1_000;
    let bare = set(&mut harness, Change::OptIn, "brand", subject(1));
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(bare))), "TOKEN_INCOMPLETE");
    let back = set(&mut harness, Change::OptIn, "brand", full_token(1));
    harness.send(Body::SetPreference(back)).unwrap();
    assert_eq!(reason(&harness), Reason::OptedIn);
    // Repeat the opt-out in the parent namespace. This emits no event, but it must still take
    // precedence over the opt-in in the child.
    harness.now += 1_000;
    let again = set(&mut harness, Change::OptOut, "company", subject(101));
    harness.send(Body::SetPreference(again)).unwrap();
    assert_eq!(reason(&harness), Reason::OptedOut);
}

#[test]
fn allow_in_child_ends_with_consent_in_parent_at_level_15() {
    let mut harness = company_at(15);
    let mut send = |change, purpose, valid_for_days| {
        harness.now += 1_000;
        let set = SetPreference {
            namespace: namespace("company"),
            valid_for_days,
            ..harness.preference(change, &[101], &[purpose])
        };
        harness.send(Body::SetPreference(set)).unwrap();
    };
    send(Change::OptOut, "marketing", 0);
    send(Change::OptIn, "marketing.email", 1);
    let verdict = decide(&harness.state, "brand", &[full_token(1)], "marketing.email").unwrap();
    assert_eq!(
        (verdict.decision, verdict.holds_until),
        (Decision::Allow, Some(Millis(harness.now + 86_400_000)))
    );
}

#[test]
fn link_in_child_applies_to_parent() {
    let mut harness = company();
    let both = SetPreference {
        tokens: vec![full_token(1), full_token(2)],
        ..set(&mut harness, Change::OptIn, "brand", full_token(1))
    };
    harness.send(Body::SetPreference(both)).unwrap();
    harness.now += 1_000;
    // Opt out with only the parent namespace's token, as a one-click unsubscribe link does.
    let out = set(&mut harness, Change::OptOut, "company", subject(101));
    harness.send(Body::SetPreference(out)).unwrap();
    let other = decide(&harness.state, "brand", &[full_token(2)], "sale").unwrap();
    assert_eq!(other.reason, Reason::OptedOut);
}

#[test]
fn parent_opt_out_fails_conditional_child_opt_in() {
    let mut harness = company();
    let seen = harness.state.last_revision_of(&namespace("brand"), &[full_token(1)]);
    let out = set(&mut harness, Change::OptOut, "company", subject(101));
    harness.send(Body::SetPreference(out)).unwrap();
    let back = SetPreference {
        if_last_revision: Some(seen),
        ..set(&mut harness, Change::OptIn, "brand", full_token(1))
    };
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(back))), "SUBJECT_CHANGED");
}

#[test]
fn parent_cannot_nest_or_change_without_approval() {
    let mut harness = company();
    for (text, parent, reason) in [
        ("default", "brand", "NAMESPACE_SETTINGS_INVALID"),
        ("company", "default", "NAMESPACE_SETTINGS_INVALID"),
        ("company", "company", "NAMESPACE_SETTINGS_INVALID"),
        ("default", "nowhere", "NAMESPACE_UNKNOWN"),
        ("brand", "default", "WIDENS_ALLOW"),
        ("brand", "-", "WIDENS_ALLOW"),
    ] {
        let reply = configure(&mut harness, child_settings(text, parent));
        assert_eq!(rejection_reason(&reply), reason, "{text} {parent}");
    }
    let detach = ProposedChange::Settings(child_settings("brand", "-"));
    let change = registry_event_id(&harness.propose("ann", detach));
    harness.approve("bob", change, ChangeKind::Registry).unwrap();
    assert_eq!(harness.state.parent(&namespace("brand")), None);
    decide(&harness.state, "brand", &[subject(1)], "sale").unwrap();
    let old = decide(&harness.state, "brand", &[full_token(1)], "sale").unwrap_err();
    assert_eq!(old.reason(), "IDENTIFIER_INVALID");
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn namespace_configures_linked_types() {
    let mut harness = StateHarness::new();
    let device =
        SubjectToken { identifier_type: IdentifierType::parse("device").unwrap(), ..subject(2) };
    let types = |texts: &[&str]| NamespaceSettings {
        linked_types: texts.iter().map(|text| IdentifierType::parse(text).unwrap()).collect(),
        ..settings("default")
    };
    assert_eq!(rejection_reason(&configure(&mut harness, types(&["email"]))), "WIDENS_ALLOW");
    configure(&mut harness, types(&["email", "phone", "account", "device"])).unwrap();
    let seen = SetPreference {
        tokens: vec![subject(1), device.clone()],
        ..harness.preference(Change::OptOut, &[1], &["analytics"])
    };
    harness.send(Body::SetPreference(seen)).unwrap();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let verdict = decide(&harness.state, "default", &[device], "sale").unwrap();
    assert_eq!(verdict.reason, Reason::OptedOut);
    let restored = restored(&harness.state);
    assert_eq!(restored.hash(), harness.state.hash());
    assert_eq!(
        restored.namespace_settings(&namespace("default")),
        harness.state.namespace_settings(&namespace("default"))
    );
}

#[test]
fn repeated_parent_opt_out_covers_all_identifiers() {
    let mut harness = company();
    let both = SetPreference {
        tokens: vec![full_token(1), full_token(2)],
        ..set(&mut harness, Change::OptIn, "brand", full_token(1))
    };
    harness.send(Body::SetPreference(both)).unwrap();
    let other = |harness: &StateHarness| {
        let verdict = decide(&harness.state, "brand", &[full_token(2)], "sale");
        verdict.unwrap().reason
    };
    for _ in 0..3 {
        harness.now += 1_000;
        let out = SetPreference {
            children: vec![(namespace("brand"), vec![subject(1)])],
            ..set(&mut harness, Change::OptOut, "company", subject(101))
        };
        harness.send(Body::SetPreference(out)).unwrap();
        assert_eq!(other(&harness), Reason::OptedOut);
        harness.now += 1_000;
        let back = set(&mut harness, Change::OptIn, "brand", full_token(2));
        harness.send(Body::SetPreference(back)).unwrap();
        assert_eq!(other(&harness), Reason::OptedIn);
    }
}

#[test]
fn child_import_links_in_parent_until_undone() {
    let mut harness = company();
    let import_id = harness.next_request_id();
    let chunk = Body::ImportChunk(ImportChunk {
        import_id,
        namespace: namespace("brand"),
        schema_version: 0,
        first_row: 0,
        rows: vec![ImportRow::OptOut {
            tokens: vec![full_token(1), full_token(2)],
            purposes: names(&["ai_training"]),
            expressed_at: None,
            children: Vec::new(),
            is_bounce: false,
        }],
        list: Some(ListName::parse("crm").unwrap()),
        complete: None,
    });
    harness.send(chunk).unwrap();
    let mut rebuilt = State::default();
    for event in &harness.events {
        rebuilt.fold(event).unwrap();
    }
    assert_eq!(rebuilt.hash(), harness.state.hash());
    // Opt out with only the parent namespace's token, as an unsubscribe link does.
    let out = set(&mut harness, Change::OptOut, "company", subject(101));
    harness.send(Body::SetPreference(out)).unwrap();
    let decision = |harness: &StateHarness| {
        let verdict = decide(&harness.state, "brand", &[full_token(2)], "sale");
        verdict.unwrap().decision
    };
    assert_eq!(decision(&harness), Decision::Deny);
    let undo = ProposedChange::UndoImport(UndoImport { namespace: namespace("brand"), import_id });
    let CommandOutcome::Registry { event_id, .. } = harness.propose("ada", undo).unwrap() else {
        panic!("expected a registry outcome");
    };
    let approved = harness.approve("grace", event_id.unwrap(), ChangeKind::Registry);
    approved.unwrap();
    for (namespace, list, after, to) in harness.state.undo_progress() {
        let tokens = (1..=2).chain(101..=102).map(subject).collect();
        let end = CleanUpUndone { namespace, list, tokens, after, to };
        harness.send(Body::CleanUpUndone(end)).unwrap();
    }
    assert_eq!(decision(&harness), Decision::Allow);
}

#[test]
fn restore_across_parent_change_is_rejected() {
    let mut harness = company();
    harness.add_namespace("holding").unwrap();
    let until = harness.events.len();
    let other = ProposedChange::Settings(child_settings("brand", "holding"));
    let change = registry_event_id(&harness.propose("ann", other));
    harness.approve("bob", change, ChangeKind::Registry).unwrap();
    let rejection = rewound(&harness, until).err().unwrap();
    assert_eq!(rejection.reason(), "NAMESPACE_SETTINGS_INVALID");
}

#[test]
fn processing_in_child_violates_parent_opt_out() {
    let mut harness = company();
    let proof = Proof::Stamped(current_point(&harness));
    harness.now += 1_000;
    let out = set(&mut harness, Change::OptOut, "company", subject(101));
    let (opt_out, ..) = preference_outcome(&harness.send(Body::SetPreference(out)));
    let copy = harness.events.last().unwrap();
    assert_eq!(copy.follows, Some(opt_out));
    let opt_out = copy.id;
    let mut report = ProcessingReport {
        namespace: namespace("brand"),
        tokens: vec![full_token(1)],
        purpose: name("sale"),
        service: service("shop"),
        acts_for_service: true,
        schema_version: 1,
        at: Millis(harness.now + limits::VIOLATION_GRACE_MS),
        proof,
    };
    let violation =
        Ok(ReportVerdict::Violation { kind: ViolationKind::StaleStamp, opt_out: Some(opt_out) });
    assert_eq!(harness.state.evaluate_report(&report, None), violation);

    // A later opt-in in the parent does not excuse the processing, but only the history shows that.
    harness.now += 60_000;
    let back = set(&mut harness, Change::OptIn, "company", subject(101));
    harness.send(Body::SetPreference(back)).unwrap();
    let state = &harness.state;
    assert_eq!(state.evaluate_report(&report, None), Ok(ReportVerdict::NeedsHistory));
    let history = &harness.events[harness.events.len() - 3..];
    assert_eq!(state.evaluate_report(&report, Some(history)), violation);
    report.at.0 -= 1;
    assert_eq!(state.evaluate_report(&report, Some(history)), Ok(ReportVerdict::Compliant));
}
