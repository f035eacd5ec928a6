//! Tests for the scope, expiry and validation of overrides.

use crate::{fixtures::*, limits, *};

const MINUTE: u64 = 60_000;

fn marketing_override(now: u64, minutes: u64) -> ProposedChange {
    ProposedChange::Override(terms(now, minutes, &["marketing"]))
}

/// Returns a harness in which subject 1 has opted out of `marketing`, and the ID of a 30-minute
/// override of that purpose.
fn overridden() -> (StateHarness, EventId) {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    let id = registry_event_id(&harness.propose("ann", marketing_override(harness.now, 30)));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    (harness, id)
}

fn end_events(harness: &StateHarness) -> Vec<&Event> {
    let ended = |event: &&Event| event.kind == EventKind::OverrideEnded;
    harness.events.iter().filter(ended).collect()
}

#[test]
fn approved_override_suspends_opt_out() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    let id = registry_event_id(&harness.propose("ann", marketing_override(harness.now, 30)));
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);
    let alone = harness.approve("ann", id, ChangeKind::Override);
    assert_eq!(rejection_reason(&alone), "SECOND_PRINCIPAL_REQUIRED");
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);

    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    let verdict = harness.verdict(&[1], "marketing.email");
    assert_eq!(verdict.decision, Decision::Allow);
    assert_eq!((verdict.reason, verdict.override_id), (Reason::Overridden, Some(id)));
    let began = harness.events.last().unwrap();
    assert_eq!(began.kind, EventKind::OverrideBegan);
    assert_eq!((began.principal.as_str(), began.change_id), ("bob", Some(id)));
    assert_eq!(began.proposed_by, Principal::parse("ann").ok());
    let Detail::Proposed(change) = &began.detail else { panic!("{began:?}") };
    assert_eq!(
        **change,
        marketing_override(harness.now, 30),
        "the event must contain the approved change"
    );
    // A change can be approved only once.
    let again = harness.approve("eve", id, ChangeKind::Override);
    assert_eq!(rejection_reason(&again), "CHANGE_UNKNOWN");
}

#[test]
fn override_suspends_only_opt_outs_in_scope() {
    let (mut harness, _) = overridden();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.opt_out(&[1], &["profiling"]).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    assert_eq!(harness.reason(&[2], "marketing"), Reason::DefaultAllow);
    let reason_for = |text: &str| {
        let query = DecisionQuery {
            namespace: &Namespace::default_namespace(),
            tokens: &subjects(&[1]),
            purpose: &name("marketing"),
            service: &service(text),
            schema_version: 0,
            min_revision: 0,
            at: harness.state.log_time(),
            region: None,
        };
        harness.state.decide(&query).unwrap().reason
    };
    assert_eq!(reason_for("shop"), Reason::Overridden);
    assert_eq!(reason_for("other"), Reason::OptedOut);
    assert_eq!(reason_for(""), Reason::OptedOut);

    // An override suspends only opt-outs, so a default-deny purpose is still denied.
    let id = registry_event_id(
        &harness.propose("ann", ProposedChange::Override(terms(harness.now, 30, &["profiling"]))),
    );
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    assert_eq!(harness.reason(&[1], "profiling"), Reason::DefaultDeny);
}

#[test]
fn preferences_ignore_overrides() {
    let (harness, _) = overridden();
    let shop = service("shop");
    let query = DecisionQuery {
        namespace: &Namespace::default_namespace(),
        tokens: &subjects(&[1]),
        purpose: &name("marketing"),
        service: &shop,
        schema_version: 0,
        min_revision: 0,
        at: Millis(harness.now),
        region: None,
    };
    let checked = harness.state.decide(&query).unwrap();
    assert_eq!(checked.reason, Reason::Overridden);
    let found = harness.state.preferences(&query).unwrap().decisions;
    let marketing = found.iter().find(|entry| entry.0 == name("marketing"));
    assert_eq!(
        marketing.map(|(_, decided)| (decided.decision, decided.reason)),
        Some((Decision::Deny, Reason::OptedOut))
    );
    assert!(found.iter().all(|(_, decided)| decided.reason != Reason::Overridden));
}

#[test]
fn override_can_target_single_subject() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1, 2], &["sale"]).unwrap();
    harness.now += 1;
    let id = registry_event_id(&harness.propose(
        "ann",
        ProposedChange::Override(OverrideTerms {
            subject: Some(subject(1)),
            ..terms(harness.now, 30, &["sale"])
        }),
    ));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    assert_eq!(harness.reason(&[1], "sale"), Reason::Overridden);
    assert_eq!(harness.reason(&[2], "sale"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1, 2], "sale"), Reason::OptedOut);
}

#[test]
fn override_expires_by_latest_clock() {
    let (mut harness, id) = overridden();
    let ends_at = harness.now + 30 * MINUTE;
    let at = |harness: &StateHarness, at: u64| {
        let query = DecisionQuery {
            namespace: &Namespace::default_namespace(),
            tokens: &subjects(&[1]),
            purpose: &name("marketing"),
            service: &service("shop"),
            schema_version: 0,
            min_revision: 0,
            at: Millis(at),
            region: None,
        };
        harness.state.decide(&query).unwrap()
    };
    assert_eq!(at(&harness, ends_at - 1).override_id, Some(id));
    assert_eq!(at(&harness, ends_at - 1).evaluated_at, Millis(ends_at - 1));
    assert_eq!(at(&harness, ends_at).reason, Reason::OptedOut);
    // The local clock may lag slightly behind the log time (the latest timestamp of any applied
    // command). If the clock lags too far, it cannot be trusted to detect that the override has
    // expired, so the override is ignored.
    let log_time = harness.state.log_time().0;
    let behind = |by| at(&harness, log_time - by).override_id;
    assert_eq!(behind(limits::MAX_CLOCK_AHEAD_MS), Some(id));
    assert_eq!(behind(limits::MAX_CLOCK_AHEAD_MS + 1), None);
    assert_eq!(at(&harness, 0).reason, Reason::OptedOut);
    // Once log time passes the expiry, setting a clock back does not extend the override.
    harness.now = ends_at;
    harness.opt_out(&[9], &["sale"]).unwrap();
    assert_eq!(at(&harness, ends_at - MINUTE).reason, Reason::OptedOut);
    assert_eq!(at(&harness, 0).evaluated_at, Millis(ends_at));
    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert_eq!(
        decide(&restored, "default", &subjects(&[1]), "marketing").unwrap().reason,
        Reason::OptedOut
    );
}

#[test]
fn override_end_event_contains_usage_totals() {
    let (mut harness, id) = overridden();
    let report = |number, count| {
        Body::ReportUsage(ReportUsage {
            mistakes: Vec::new(),
            node_id: 1,
            start: 1,
            number,
            services: Vec::new(),
            lifted: vec![OverrideUsage { override_id: id, service: service("shop"), count }],
        })
    };
    harness.send(report(1, 5)).unwrap();
    harness.send(report(1, 5)).unwrap();
    harness.now += 30 * MINUTE;
    // A node's final usage report arrives after the override has expired.
    harness.send(report(2, 2)).unwrap();
    assert_eq!(end_events(&harness).len(), 0);
    harness.now += 3 * MINUTE;
    let opted_out = harness.opt_out(&[9], &["sale"]);
    let [ended] = end_events(&harness)[..] else {
        panic!("expected exactly one `OverrideEnded` event")
    };
    assert_eq!(ended.change_id, Some(id));
    assert_eq!(ended.principal, Principal::cluster());
    assert_eq!(ended.detail, Detail::Lifted(vec![(service("shop"), 7)]));
    let (_, revision, changed) = preference_outcome(&opted_out);
    assert_eq!((revision, changed), (ended.revision + 1, true));
    assert_eq!(harness.state.overrides().count(), 0);
    assert_eq!(harness.state.override_counts(id).count(), 0);
    let listed = harness.state.ended_overrides().next().unwrap();
    assert_eq!((listed.definition.id, &listed.lifted[..]), (id, &[(service("shop"), 7)][..]));
}

#[test]
fn any_principal_can_revoke_override() {
    let (mut harness, id) = overridden();
    let other = harness.withdraw("eve", id, ChangeKind::Registry);
    assert_eq!(rejection_reason(&other), "CHANGE_UNKNOWN");
    registry_event_id(&harness.withdraw("eve", id, ChangeKind::Override));
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
    let revision = harness.state.revision();
    let again = harness.withdraw("eve", id, ChangeKind::Override).unwrap();
    assert!(matches!(again, CommandOutcome::Registry { changed: false, .. }));
    assert_eq!(harness.state.revision(), revision);
    harness.now += 3 * MINUTE;
    harness.opt_out(&[9], &["sale"]).unwrap();
    assert_eq!(end_events(&harness).len(), 1);
}

#[test]
fn pending_change_can_be_withdrawn_or_expire() {
    let mut harness = StateHarness::new();
    let id = registry_event_id(&harness.propose("ann", marketing_override(harness.now, 30)));
    registry_event_id(&harness.withdraw("bob", id, ChangeKind::Override));
    let gone = harness.approve("bob", id, ChangeKind::Override);
    assert_eq!(rejection_reason(&gone), "CHANGE_UNKNOWN");

    let floor = SetSchemaFloor {
        request_id: harness.next_request_id(),
        floor: SchemaFloor { purpose: None, version: 1 },
    };
    harness.send(Body::SetSchemaFloor(floor)).unwrap();
    let lower = ProposedChange::SchemaFloor(SchemaFloor { purpose: None, version: 0 });
    let id = registry_event_id(&harness.propose("ann", lower.clone()));
    harness.now += DAY;
    let late = harness.approve("bob", id, ChangeKind::Registry);
    assert_eq!(rejection_reason(&late), "CHANGE_UNKNOWN");
    assert_eq!(harness.state.pending_changes(Millis(0)).count(), 0);
    let id = registry_event_id(&harness.propose("ann", lower));
    assert_eq!(harness.state.pending_changes(Millis(0)).count(), 1);
    registry_event_id(&harness.approve("bob", id, ChangeKind::Registry));
    assert_eq!(harness.state.schema_floor(None), 0);
}

#[test]
fn invalid_override_terms_are_rejected() {
    let mut harness = StateHarness::new();
    let valid = terms(harness.now, 30, &["marketing"]);
    let cases: [(&str, OverrideTerms); 9] = [
        ("OVERRIDE_INVALID", OverrideTerms { services: Vec::new(), ..valid.clone() }),
        ("OVERRIDE_INVALID", OverrideTerms { services: vec![service("")], ..valid.clone() }),
        (
            "OVERRIDE_INVALID",
            OverrideTerms { services: vec![service("a"), service("a")], ..valid.clone() },
        ),
        ("OVERRIDE_INVALID", OverrideTerms { reason: " ".to_owned(), ..valid.clone() }),
        ("OVERRIDE_INVALID", OverrideTerms { purposes: names(&["*"]), ..valid.clone() }),
        ("PURPOSES_REQUIRED", OverrideTerms { purposes: Vec::new(), ..valid.clone() }),
        ("PURPOSE_UNKNOWN", OverrideTerms { purposes: names(&["nothing"]), ..valid.clone() }),
        ("PURPOSE_ESSENTIAL", OverrideTerms { purposes: names(&["service"]), ..valid.clone() }),
        (
            "NAMESPACE_UNKNOWN",
            OverrideTerms { namespace: Namespace::parse("nowhere").unwrap(), ..valid.clone() },
        ),
    ];
    let before = harness.state.hash();
    for (reason, terms) in cases {
        let reply = harness.propose("ann", ProposedChange::Override(terms));
        assert_eq!(rejection_reason(&reply), reason);
    }
    assert_eq!(harness.state.hash(), before);
}

#[test]
fn pending_changes_are_limited() {
    let mut harness = StateHarness::new();
    for minute in 0..crate::limits::MAX_PENDING_CHANGES as u64 {
        harness.now += 1;
        let change = marketing_override(harness.now, minute % 60 + 1);
        registry_event_id(&harness.propose("ann", change));
    }
    let more = harness.propose("ann", marketing_override(harness.now, 30));
    assert_eq!(rejection_reason(&more), "TOO_MANY_CHANGES");
    harness.now += DAY;
    registry_event_id(&harness.propose("ann", marketing_override(harness.now, 30)));
}

#[test]
fn child_override_does_not_affect_sibling() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    harness.opt_out(&[1], &["marketing.sms"]).unwrap();
    let lift = ProposedChange::Override(terms(harness.now, 30, &["marketing.sms"]));
    let id = registry_event_id(&harness.propose("ann", lift));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    assert_eq!(harness.reason(&[1], "marketing.sms"), Reason::Overridden);
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
}

#[test]
fn subject_override_does_not_cover_later_opt_outs() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.now += 1;
    let id = registry_event_id(&harness.propose(
        "ann",
        ProposedChange::Override(OverrideTerms {
            subject: Some(subject(1)),
            ..terms(harness.now, 30, &["marketing", "sale"])
        }),
    ));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    harness.now += 1;
    harness.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "marketing"), Reason::Overridden);
    harness.opt_out(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
}

#[test]
fn override_does_not_apply_to_an_erased_person() {
    let (mut harness, _) = overridden();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::Overridden);
    harness.erase(&[1]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
    harness.opt_out(&[1], &["*"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
}
