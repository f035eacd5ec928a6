//! Tests for record precedence, repeated writes and subject history.

use crate::{fixtures::*, limits, *};

#[test]
fn defaults_apply_without_records() {
    let harness = StateHarness::new();
    assert_eq!(harness.reason(&[1], "sale"), Reason::DefaultAllow);
    assert_eq!(harness.reason(&[1], "ai_training"), Reason::DefaultDeny);
    assert_eq!(harness.reason(&[1], "service.legal"), Reason::Essential);
    let verdict = harness.verdict(&[1], "ai_training");
    assert_eq!(verdict.decision, Decision::Deny);
    assert_eq!(verdict.event_id, None);
    assert_eq!(verdict.revision, 1);
}

#[test]
fn opt_out_covers_descendant_purposes() {
    let mut harness = StateHarness::new();
    let (event_id, revision, changed) = preference_outcome(&harness.opt_out(&[1], &["marketing"]));
    assert!(changed);
    assert_eq!(revision, 2);
    for purpose in ["marketing", "marketing.email"] {
        let verdict = harness.verdict(&[1], purpose);
        assert_eq!(verdict.decision, Decision::Deny);
        assert_eq!(verdict.reason, Reason::OptedOut);
        assert_eq!(verdict.event_id, Some(event_id));
    }
    assert_eq!(harness.reason(&[1], "sale"), Reason::DefaultAllow);
    assert_eq!(harness.reason(&[2], "marketing"), Reason::DefaultAllow);
}

#[test]
fn root_opt_out_covers_all_non_essential_purposes() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["*"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "service.legal"), Reason::Essential);
    harness.opt_in(&[1], &["*"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "ai_training"), Reason::OptedIn);
}

#[test]
fn newer_opt_in_applies_only_to_its_purpose() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.opt_in(&[1], &["marketing.email"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "marketing.sms"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
}

#[test]
fn opt_in_yields_to_descendant_or_newer_opt_out() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    harness.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "marketing.sms"), Reason::OptedIn);
    harness.now += 1;
    let (event_id, ..) = preference_outcome(&harness.opt_out(&[1], &["*"]));
    assert_eq!(harness.reason(&[1], "marketing.sms"), Reason::OptedOut);
    assert_eq!(
        harness.verdict(&[1], "marketing.email").event_id,
        Some(event_id),
        "the verdict must cite the newest opt-out"
    );
}

#[test]
fn least_permissive_identifier_wins() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1], &["ai_training"]).unwrap();
    assert_eq!(harness.reason(&[1], "ai_training"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1, 2], "ai_training"), Reason::DefaultDeny);
    harness.opt_in(&[1], &["sale"]).unwrap();
    assert_eq!(harness.reason(&[1, 2], "sale"), Reason::OptedIn);
    let (event_id, ..) = preference_outcome(&harness.opt_out(&[2], &["sale"]));
    let verdict = harness.verdict(&[1, 2], "sale");
    assert_eq!(verdict.reason, Reason::OptedOut);
    assert_eq!(verdict.event_id, Some(event_id));
}

#[test]
fn repeat_within_day_emits_no_event() {
    let mut harness = StateHarness::new();
    let first = preference_outcome(&harness.opt_out(&[1, 2], &["sale", "sharing"]));
    harness.now += DAY - 1;
    assert_eq!(preference_outcome(&harness.opt_out(&[2], &["sharing"])), (first.0, first.1, false));
    assert_eq!(harness.state.repeat_count(), 1);
    assert!(preference_outcome(&harness.opt_out(&[2, 3], &["sharing"])).2, "subject 3 is new");
    harness.now += 1;
    assert!(preference_outcome(&harness.opt_out(&[1], &["sale"])).2, "a day has passed");
    assert_eq!(harness.state.revision(), harness.events.len() as u64);
}

#[test]
fn repeat_overriding_child_opt_in_emits_event() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.opt_in(&[1], &["marketing.email"]).unwrap();
    harness.now += 1;
    assert!(preference_outcome(&harness.opt_out(&[1], &["marketing"])).2);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);
    assert!(!preference_outcome(&harness.opt_out(&[1], &["marketing"])).2);
}

#[test]
fn superseded_opt_in_can_be_renewed() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1], &["marketing.email"]).unwrap();
    assert!(!preference_outcome(&harness.opt_in(&[1], &["marketing.email"])).2);
    harness.opt_out(&[1], &["marketing"]).unwrap();
    assert!(preference_outcome(&harness.opt_in(&[1], &["marketing.email"])).2);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
}

#[test]
fn events_point_to_previous_revision() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.opt_out(&[2], &["sale"]).unwrap();
    harness.opt_out(&[1, 2], &["sharing"]).unwrap();
    let namespace = Namespace::default_namespace();
    let last = |n| harness.state.last_revision(&namespace, &subject(n).token);
    assert_eq!((last(1), last(2), last(3)), (4, 4, 0));
    let event = harness.events.last().unwrap();
    let previous: Vec<_> = event.tokens.iter().map(|token| token.previous).collect();
    assert_eq!(previous, [2, 3]);
    let other = Namespace::parse("other").unwrap();
    assert_eq!(harness.state.last_revision(&other, &subject(1).token), 0);
}

#[test]
fn invalid_queries_are_rejected() {
    let mut harness = StateHarness::empty();
    let namespace = Namespace::default_namespace();
    let query_error = |harness: &StateHarness,
                       namespace: &Namespace,
                       tokens: &[SubjectToken],
                       purpose,
                       schema,
                       revision| {
        let query = DecisionQuery {
            namespace,
            tokens,
            purpose: &name(purpose),
            service: &ServiceName::none(),
            schema_version: schema,
            min_revision: revision,
            at: Millis(0),
            region: None,
        };
        harness.state.decide(&query).unwrap_err().reason()
    };
    let one = subjects(&[1]);
    assert_eq!(query_error(&harness, &namespace, &one, "sale", 0, 0), "CLUSTER_NOT_INITIALISED");
    harness.send(create_command(FEATURE_LEVEL)).unwrap();
    let other = Namespace::parse("other").unwrap();
    assert_eq!(query_error(&harness, &other, &one, "sale", 0, 0), "NAMESPACE_UNKNOWN");
    assert_eq!(query_error(&harness, &namespace, &[], "sale", 0, 0), "IDENTIFIERS_REQUIRED");
    let twice = subjects(&[1, 1]);
    assert_eq!(query_error(&harness, &namespace, &twice, "sale", 0, 0), "DUPLICATE_IDENTIFIER");
    let many: Vec<_> = (0..17).map(subject).collect();
    assert_eq!(query_error(&harness, &namespace, &many, "sale", 0, 0), "TOO_MANY_IDENTIFIERS");
    assert_eq!(query_error(&harness, &namespace, &one, "nothing", 0, 0), "PURPOSE_UNKNOWN");
    assert_eq!(query_error(&harness, &namespace, &one, "*", 0, 0), "PURPOSE_INVALID");
    assert_eq!(query_error(&harness, &namespace, &one, "sale", 2, 0), "SCHEMA_UNKNOWN");
    assert_eq!(query_error(&harness, &namespace, &one, "sale", 1, 2), "REVISION_AHEAD");
}

#[test]
fn preferences_list_records_and_decisions() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[2, 1], &["sale", "*"]).unwrap();
    harness.opt_in(&[1], &["analytics"]).unwrap();
    let tokens = subjects(&[2, 1, 3]);
    let namespace = Namespace::default_namespace();
    let query = DecisionQuery {
        namespace: &namespace,
        tokens: &tokens,
        purpose: &PurposeName::root(),
        service: &ServiceName::none(),
        schema_version: 0,
        min_revision: 0,
        at: Millis(0),
        region: None,
    };
    let preferences = harness.state.preferences(&query).unwrap();
    assert_eq!(preferences.last_revision, 3);
    let records: Vec<_> = preferences
        .records
        .iter()
        .map(|(_, record)| (record.token.bytes[0], record.purpose.as_str(), record.change))
        .collect();
    assert_eq!(
        records,
        [
            (2, "*", Change::OptOut),
            (2, "sale", Change::OptOut),
            (1, "*", Change::OptOut),
            (1, "analytics", Change::OptIn),
            (1, "sale", Change::OptOut),
        ]
    );
    assert!(preferences.decisions.is_sorted_by_key(|(purpose, _)| purpose.clone()));
    assert_eq!(preferences.decisions.len(), default_purposes().len());
    for (purpose, decided) in preferences.decisions {
        let verdict = harness.verdict(&[2, 1, 3], purpose.as_str());
        assert_eq!(decided.decision, verdict.decision);
        assert_eq!(decided.reason, verdict.reason);
        assert_eq!(decided.event_id, verdict.event_id);
    }
}

#[test]
fn stored_preferences_include_every_record() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1, 2], &["sale", "*"]).unwrap();
    harness.opt_in(&[2], &["sale"]).unwrap();
    let stored: Vec<_> = harness.state.active_records().collect();
    assert_eq!(stored.len(), 4);
    assert_eq!(harness.state.records(), 5, "the revoked opt-out is hidden");
    assert_eq!(harness.state.subjects(), 2);
    let opt_in = stored.iter().find(|s| s.change == Change::OptIn).unwrap();
    assert_eq!((opt_in.revision, opt_in.purpose.as_str()), (3, "sale"));
    assert_eq!(opt_in.token, subject(2).token);
}

#[test]
fn deepest_purpose_inherits_from_ancestors() {
    let mut harness = StateHarness::new();
    let mut text = "a".to_owned();
    harness.put(purpose(&text)).unwrap();
    for _ in 1..limits::MAX_PURPOSE_SEGMENTS {
        text.push_str(".a");
        harness.put(purpose(&text)).unwrap();
    }
    harness.opt_out(&[1], &["*"]).unwrap();
    assert_eq!(harness.reason(&[1], &text), Reason::OptedOut);
    harness.opt_in(&[1], &["a"]).unwrap();
    assert_eq!(harness.reason(&[1], &text), Reason::OptedIn);
}
