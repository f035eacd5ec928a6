//! Tests for schema floors, mixed and conditional writes, and stamp key rotation.

use crate::{fixtures::*, limits, *};

fn raise(harness: &mut StateHarness, purpose: Option<&str>, version: u32) -> Reply {
    let body = Body::SetSchemaFloor(SetSchemaFloor {
        request_id: harness.next_request_id(),
        floor: SchemaFloor { purpose: purpose.map(name), version },
    });
    harness.send(body)
}

fn check_outcome(harness: &StateHarness, purpose: &str, schema_version: u32) -> &'static str {
    let query = DecisionQuery {
        namespace: &Namespace::default_namespace(),
        tokens: &subjects(&[1]),
        purpose: &name(purpose),
        service: &ServiceName::none(),
        schema_version,
        min_revision: 0,
        at: Millis(0),
        region: None,
    };
    harness.state.decide(&query).map_or_else(|rejection| rejection.reason(), |_| "decided")
}

#[test]
fn floor_rejects_older_schema_versions() {
    let mut harness = StateHarness::new();
    assert_eq!(rejection_reason(&raise(&mut harness, None, 2)), "SCHEMA_UNKNOWN");
    assert_eq!(rejection_reason(&raise(&mut harness, Some("nothing"), 1)), "PURPOSE_UNKNOWN");
    assert_eq!(rejection_reason(&raise(&mut harness, Some("*"), 1)), "PURPOSE_INVALID");
    registry_event_id(&raise(&mut harness, Some("marketing"), 1));
    assert_eq!(check_outcome(&harness, "marketing.email", 0), "SCHEMA_TOO_OLD");
    assert_eq!(check_outcome(&harness, "marketing.email", 1), "decided");
    assert_eq!(check_outcome(&harness, "sale", 0), "decided");
    registry_event_id(&raise(&mut harness, None, 1));
    assert_eq!(check_outcome(&harness, "sale", 0), "SCHEMA_TOO_OLD");
    assert_eq!(check_outcome(&harness, "service.legal", 0), "SCHEMA_TOO_OLD");
    let unchanged = raise(&mut harness, None, 1).unwrap();
    assert!(matches!(unchanged, CommandOutcome::Registry { changed: false, .. }));
    assert_eq!(rejection_reason(&raise(&mut harness, None, 0)), "WIDENS_ALLOW");
    assert_eq!(harness.state.schema_needed(&name("sale")), Some(1));
}

#[test]
fn floor_applies_to_opt_ins_but_not_opt_outs() {
    let mut harness = StateHarness::new();
    registry_event_id(&raise(&mut harness, Some("marketing"), 1));
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    assert_eq!(rejection_reason(&harness.opt_in(&[1], &["marketing.email"])), "SCHEMA_TOO_OLD");
    let mut set = harness.preference(Change::OptIn, &[1], &["marketing.email"]);
    set.schema_version = 1;
    harness.send(Body::SetPreference(set)).unwrap();
}

#[test]
fn opt_in_must_meet_descendant_floors() {
    for ancestor in ["marketing", "*"] {
        let mut harness = StateHarness::new();
        registry_event_id(&raise(&mut harness, Some("marketing.email"), 1));
        harness.opt_out(&[1], &["marketing.email"]).unwrap();
        // An opt-in to an ancestor also covers `marketing.email`, so the caller must meet the
        // schema floor of `marketing.email`.
        assert_eq!(rejection_reason(&harness.opt_in(&[1], &[ancestor])), "SCHEMA_TOO_OLD");
        harness.opt_in(&[1], &["sale"]).unwrap();
        harness.opt_in(&[1], &["marketing.sms"]).unwrap();
        let mut set = harness.preference(Change::OptIn, &[1], &[ancestor]);
        set.schema_version = 1;
        harness.send(Body::SetPreference(set)).unwrap();
    }
}

#[test]
fn preferences_omit_purposes_with_unmet_floor() {
    let mut harness = StateHarness::new();
    registry_event_id(&raise(&mut harness, Some("marketing"), 1));
    let query = DecisionQuery {
        namespace: &Namespace::default_namespace(),
        tokens: &subjects(&[1]),
        purpose: &PurposeName::root(),
        service: &ServiceName::none(),
        schema_version: 0,
        min_revision: 0,
        at: Millis(0),
        region: None,
    };
    let found = harness.state.preferences(&query).unwrap();
    let includes = |text: &str| found.decisions.iter().any(|(purpose, _)| purpose.as_str() == text);
    assert!(includes("sale") && !includes("marketing") && !includes("marketing.email"));
}

#[test]
fn services_below_floor_are_tracked_for_one_day() {
    let mut harness = StateHarness::new();
    let usage = |service_name: &str, schema_version| ServiceUsage {
        service: service(service_name),
        schema_version,
        calls: 3,
        below_floor: 0,
    };
    let report = |number, services| {
        Body::ReportUsage(ReportUsage {
            mistakes: Vec::new(),
            node_id: 1,
            start: 1,
            number,
            services,
            lifted: Vec::new(),
        })
    };
    harness.send(report(1, vec![usage("old", 1)])).unwrap();
    harness.now += DAY + 1;
    let body = report(2, vec![usage("shop", 1), usage("shop", 2), usage("", 0)]);
    harness.send(body).unwrap();
    let below: Vec<_> = harness
        .state
        .services_below(2)
        .map(|seen| (seen.usage.service.as_str(), seen.usage.schema_version))
        .collect();
    assert_eq!(below, [("", 0), ("shop", 1)]);
    assert_eq!(harness.state.services().count(), 4);
}

#[test]
fn mixed_write_is_one_atomic_event() {
    let mut harness = StateHarness::new();
    let (_, revision, changed) =
        preference_outcome(&harness.opt_out_and_in(&[1], &["sale"], &["analytics"]));
    assert!(changed);
    let event = harness.events.last().unwrap();
    assert_eq!((event.kind, event.revision), (EventKind::Preferences, revision));
    assert!(event.evidence_sha256.is_some());
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    assert_eq!(harness.reason(&[1], "analytics"), Reason::OptedIn);
    let again = harness.opt_out_and_in(&[1], &["sale"], &["analytics"]);
    assert_eq!(preference_outcome(&again).1, revision);

    let mut set = harness.preference(Change::OptIn, &[1], &["analytics"]);
    set.denied = names(&["marketing"]);
    set.evidence = None;
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(set))), "EVIDENCE_REQUIRED");
    assert_eq!(harness.reason(&[1], "marketing"), Reason::DefaultAllow);
    let twice = harness.opt_out_and_in(&[1], &["sale"], &["sale"]);
    assert_eq!(rejection_reason(&twice), "DUPLICATE_PURPOSE");
}

#[test]
fn conditional_write_requires_matching_revision() {
    let mut harness = StateHarness::at_level_2();
    let mut first = harness.preference(Change::OptOut, &[1], &["sale"]);
    first.if_last_revision = Some(1);
    assert_eq!(
        rejection_reason(&harness.send(Body::SetPreference(first.clone()))),
        "SUBJECT_CHANGED"
    );
    first.if_last_revision = Some(0);
    let (_, revision, _) = preference_outcome(&harness.send(Body::SetPreference(first.clone())));
    // A retry gets the original response, even though the first attempt changed the subject's
    // revision.
    assert_eq!(preference_outcome(&harness.send(Body::SetPreference(first))).1, revision);
    let mut second = harness.preference(Change::OptOut, &[1], &["sharing"]);
    second.if_last_revision = Some(0);
    assert_eq!(
        rejection_reason(&harness.send(Body::SetPreference(second.clone()))),
        "SUBJECT_CHANGED"
    );
    second.if_last_revision = Some(revision);
    harness.send(Body::SetPreference(second)).unwrap();
}

#[test]
fn stamp_keys_overlap_then_expire() {
    let mut harness = StateHarness::new();
    let add = |node_id, byte| Body::StampKey(ReplaceKey { node_id, public_key: Some([byte; 32]) });
    registry_event_id(&harness.send(add(1, 1)));
    let again = harness.send(add(1, 1)).unwrap();
    assert!(matches!(again, CommandOutcome::Registry { changed: false, .. }));
    assert_eq!(rejection_reason(&harness.send(add(2, 1))), "STAMP_KEY_INVALID");
    harness.now += DAY;
    registry_event_id(&harness.send(add(1, 2)));
    registry_event_id(&harness.send(add(2, 3)));
    let retired = harness.now + 20 * 60_000;
    let until = |harness: &StateHarness| -> Vec<_> {
        let keys = harness.state.stamp_keys().iter();
        keys.map(|key| (key.public_key[0], key.ends_at)).collect()
    };
    assert_eq!(until(&harness), [(1, Some(Millis(retired))), (2, None), (3, None)]);
    assert_eq!(rejection_reason(&harness.send(add(1, 1))), "STAMP_KEY_INVALID");
    harness.now = retired;
    registry_event_id(&harness.send(Body::StampKey(ReplaceKey { node_id: 2, public_key: None })));
    let over = retired + 20 * 60_000;
    // A retired key is retained for two weeks, so that reports citing stamps signed with it can
    // still be evaluated.
    let first = (1, Some(Millis(retired)));
    assert_eq!(until(&harness), [first, (2, None), (3, Some(Millis(over)))]);
    harness.now = retired + limits::STAMP_KEY_RETENTION_MS;
    registry_event_id(&harness.send(add(2, 4)));
    assert_eq!(until(&harness), [(2, None), (3, Some(Millis(over))), (4, None)]);
}
