//! Tests for linked identifiers. An opt-out under one identifier applies to all of the person's
//! identifiers.

use crate::{fixtures::*, *};

fn link(harness: &mut StateHarness, numbers: &[u8]) -> Reply {
    let request_id = harness.next_request_id();
    harness.send(Body::LinkIdentifiers(LinkIdentifiers {
        request_id,
        namespace: Namespace::default_namespace(),
        tokens: subjects(numbers),
        children: Vec::new(),
        region: None,
        may_allow: false,
    }))
}

fn changed(reply: &Reply) -> bool {
    match reply {
        Ok(CommandOutcome::Registry { changed, .. }) => *changed,
        other => panic!("expected a registry outcome, got {other:?}"),
    }
}

#[test]
fn opt_out_propagates_to_linked_identifiers() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1, 2], &["marketing.email"]).unwrap();
    let (event_id, ..) = preference_outcome(&harness.opt_out(&[1], &["marketing"]));
    for n in [1, 2] {
        let verdict = harness.verdict(&[n], "marketing.email");
        assert_eq!(verdict.reason, Reason::OptedOut, "{n}");
    }
    assert_eq!(harness.reason(&[3], "marketing.email"), Reason::DefaultAllow);
    let [.., own, propagated] = &harness.events[..] else {
        panic!("expected at least two events");
    };
    let tokens = |event: &Event| event.subjects().cloned().collect::<Vec<_>>();
    assert_eq!((own.id, tokens(own)), (event_id, subjects(&[1])));
    assert_eq!(
        tokens(propagated),
        subjects(&[2]),
        "the linked identifier gets a separate event, outside the receipt"
    );
    assert_eq!((propagated.signal, propagated.follows), (Signal::Link, Some(own.id)));
    assert_eq!(
        propagated.tokens[0].previous, 2,
        "the event must continue the linked identifier's history"
    );
}

#[test]
fn opt_in_covers_named_identifiers_until_next_opt_out() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1, 2], &["sale"]).unwrap();
    harness.opt_in(&[2], &["sale"]).unwrap();
    harness.opt_out(&[1], &["analytics"]).unwrap();
    assert_eq!(
        harness.reason(&[2], "sale"),
        Reason::OptedIn,
        "an unrelated opt-out must not affect `sale`"
    );
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    harness.now += 1;
    assert!(
        preference_outcome(&harness.opt_out(&[1], &["sale"])).2,
        "the opt-out changes the linked identifier, so it is not a repeat"
    );
    assert_eq!(harness.reason(&[2], "sale"), Reason::OptedOut);
    let before = harness.events.len();
    assert!(!preference_outcome(&harness.opt_out(&[1], &["sale"])).2);
    assert_eq!(harness.events.len(), before);
}

#[test]
fn opt_in_revokes_repeat_with_same_timestamp() {
    for level in [8, FEATURE_LEVEL] {
        let mut harness = StateHarness::at_level(level);
        harness.request_id_offset_ms = 1;
        harness.opt_out(&[1, 2], &["*"]).unwrap();
        assert!(
            !preference_outcome(&harness.opt_out(&[1, 2], &["*"])).2,
            "the second opt-out is a repeat"
        );
        harness.opt_in(&[1, 2], &["marketing"]).unwrap();
        assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedIn, "{level}");
        assert_eq!(harness.reason(&[2], "sale"), Reason::OptedOut);
        harness.opt_out(&[2], &["*"]).unwrap();
        assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
    }
}

#[test]
fn only_first_signal_of_linked_browser_revokes_consent() {
    for (level, reason) in [(15, Reason::OptedIn), (18, Reason::OptedOut)] {
        let mut harness = StateHarness::at_level(level);
        harness.gpc(&[1]).unwrap();
        assert!(changed(&link(&mut harness, &[2, 3])));
        harness.now += 1_000;
        harness.opt_in(&[1, 2], &["sale"]).unwrap();
        harness.now += 1_000;
        harness.gpc(&[3]).unwrap();
        assert_eq!(harness.reason(&[2], "sale"), reason);
        harness.now += 1_000;
        harness.opt_in(&[2], &["sale"]).unwrap();
        harness.now += 2 * DAY;
        harness.gpc(&[3]).unwrap();
        assert_eq!(harness.reason(&[2], "sale"), Reason::OptedIn);
        assert_eq!(harness.reason(&[3], "sale"), Reason::OptedOut);
    }
}

#[test]
fn new_link_copies_existing_opt_outs() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale", "marketing"]).unwrap();
    harness.gpc(&[2]).unwrap();
    harness.opt_in(&[2], &["marketing"]).unwrap();
    assert!(changed(&link(&mut harness, &[1, 2, 3])));
    assert_eq!(
        harness.reason(&[2], "marketing"),
        Reason::OptedIn,
        "the opt-in is newer than the copied opt-out"
    );
    assert_eq!(harness.reason(&[3], "marketing"), Reason::OptedOut);
    for n in 1..=3 {
        for purpose in ["sale", "sharing", "advertising.targeted"] {
            assert_eq!(harness.reason(&[n], purpose), Reason::OptedOut, "{n}, {purpose}");
        }
    }
    let before = harness.state.hash();
    assert!(!changed(&link(&mut harness, &[3, 1])));
    assert_eq!(harness.state.hash(), before);
    // Links survive both a snapshot and an event replay.
    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    let mut folded = State::default();
    for event in &harness.events {
        folded.fold(event).unwrap();
    }
    for state in [restored, folded] {
        assert_eq!(state.hash(), before);
        let mut again = StateHarness { state, ..harness.clone() };
        again.opt_out(&[3], &["analytics"]).unwrap();
        assert_eq!(again.reason(&[1], "analytics"), Reason::OptedOut);
    }
}

#[test]
fn devices_are_not_linked_by_default() {
    let mut harness = StateHarness::new();
    let device =
        SubjectToken { identifier_type: IdentifierType::parse("device").unwrap(), ..subject(9) };
    let mut both = harness.preference(Change::OptOut, &[1], &["sale"]);
    both.tokens.push(device.clone());
    harness.send(Body::SetPreference(both)).unwrap();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[9], "sale"), Reason::OptedOut, "the opt-out named the device");
    assert_eq!(harness.reason(&[9], "marketing"), Reason::DefaultAllow);
    let request_id = harness.next_request_id();
    let link = harness.send(Body::LinkIdentifiers(LinkIdentifiers {
        request_id,
        namespace: Namespace::default_namespace(),
        tokens: vec![subject(2), device],
        children: Vec::new(),
        region: None,
        may_allow: false,
    }));
    link.unwrap();
    assert_eq!(harness.reason(&[2], "sale"), Reason::DefaultAllow);
}

#[test]
fn token_identity_ignores_identifier_type() {
    let mut harness = StateHarness::new();
    link(&mut harness, &[1, 2]).unwrap();
    let by_token =
        SubjectToken { identifier_type: IdentifierType::parse("token").unwrap(), ..subject(1) };
    let mut set = harness.preference(Change::OptOut, &[], &["sale"]);
    set.tokens = vec![by_token.clone()];
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(harness.reason(&[2], "sale"), Reason::OptedOut);
    let namespace = Namespace::default_namespace();
    let device =
        SubjectToken { identifier_type: IdentifierType::parse("device").unwrap(), ..subject(9) };
    let persons =
        harness.state.identifiers(&namespace, &[by_token.clone(), device.clone(), subject(2)]);
    assert_eq!(persons, Ok(vec![subjects(&[1, 2]), vec![device]]));
    let unlink = ProposedChange::Unlink(Unlink::new(namespace, vec![by_token]));
    let change = registry_event_id(&harness.propose("ann", unlink));
    harness.approve("bob", change, ChangeKind::Registry).unwrap();
    assert_eq!(harness.reason(&[2], "sale"), Reason::DefaultAllow);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn shared_identifier_stops_linking_and_is_reported_once_at_level_19() {
    let mut harness = StateHarness::at_level(19);
    for n in 1..=15 {
        harness.opt_out(&[0, n], &["analytics"]).unwrap();
    }
    for n in 16..=20 {
        harness.opt_out(&[0, n], &["sale"]).unwrap();
    }
    assert_eq!(harness.reason(&[15], "sale"), Reason::OptedOut);
    harness.opt_out(&[0], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[15], "marketing"), Reason::OptedOut);
    assert_eq!(harness.reason(&[16], "marketing"), Reason::DefaultAllow);
    let anomalies = harness.events.iter().filter(|event| match &event.detail {
        Detail::Anomaly(found) => found.kind == AnomalyKind::SharedIdentifier,
        _ => false,
    });
    assert_eq!(anomalies.count(), 1);
    assert_eq!(rejection_reason(&link(&mut harness, &[0, 30])), "LINK_INVALID");
}

#[test]
fn unlink_requires_approval_and_removes_propagated_opt_outs() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[3], &["analytics"]).unwrap();
    harness.opt_out(&[1], &["sale", "analytics"]).unwrap();
    link(&mut harness, &[1, 2, 3]).unwrap();
    harness.opt_out(&[2], &["marketing"]).unwrap();
    let unlink = |numbers: &[u8]| {
        ProposedChange::Unlink(Unlink::new(Namespace::default_namespace(), subjects(numbers)))
    };
    let not_linked = harness.propose("ann", unlink(&[7]));
    assert_eq!(rejection_reason(&not_linked), "LINK_INVALID");
    let change = registry_event_id(&harness.propose("ann", unlink(&[3])));
    let alone = harness.approve("ann", change, ChangeKind::Registry);
    assert_eq!(rejection_reason(&alone), "SECOND_PRINCIPAL_REQUIRED");
    assert_eq!(harness.reason(&[3], "sale"), Reason::OptedOut);
    harness.approve("bob", change, ChangeKind::Registry).unwrap();
    assert_eq!(harness.reason(&[3], "sale"), Reason::DefaultAllow);
    assert_eq!(harness.reason(&[3], "marketing"), Reason::DefaultAllow);
    assert_eq!(
        harness.reason(&[3], "analytics"),
        Reason::OptedOut,
        "the direct opt-out must remain"
    );
    for purpose in ["sale", "marketing"] {
        for n in [1, 2] {
            assert_eq!(harness.reason(&[n], purpose), Reason::OptedOut, "{n}, {purpose}");
        }
    }
    harness.opt_out(&[1], &["profiling"]).unwrap();
    assert_eq!(harness.reason(&[3], "profiling"), Reason::DefaultDeny);
    let history = harness.state.last_revision(&Namespace::default_namespace(), &subject(3).token);
    let last = &harness.events[usize::try_from(history).unwrap() - 1];
    assert_eq!(last.kind, EventKind::Released, "the unlink must appear in the subject's history");
}

#[test]
fn link_backfill_is_idempotent() {
    let mut harness = StateHarness::at_level(2);
    harness.opt_out(&[1, 2], &["sale"]).unwrap();
    harness.opt_out(&[2], &["marketing"]).unwrap();
    let level = FEATURE_LEVEL;
    harness.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level })).unwrap();
    let backfill = harness.state.link_backfill();
    assert_eq!((backfill.scanned_to, backfill.scan_until), (0, 4));
    assert_eq!(harness.reason(&[1], "marketing"), Reason::DefaultAllow);
    let mut named = harness.events.iter().filter_map(linkable_identifiers);
    let (namespace, tokens) = named.next().unwrap();
    assert!(named.next().is_none());
    let backfill_step = |after, to| {
        let persons = vec![(namespace.clone(), vec![tokens.clone()])];
        Body::BackfillLinks(BackfillLinks { after, to, persons, spread_until: 0 })
    };
    harness.send(backfill_step(0, 4)).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
    assert_eq!(harness.state.link_backfill().scanned_to, 4);
    let before = harness.state.hash();
    harness.send(backfill_step(0, 4)).unwrap();
    harness.send(backfill_step(3, 9)).unwrap();
    assert_eq!((harness.state.hash(), harness.state.link_backfill().scanned_to), (before, 4));
}

/// Unlinks identifier `n` from the person's other identifiers.
fn unlink(harness: &mut StateHarness, n: u8) {
    let unlink =
        ProposedChange::Unlink(Unlink::new(Namespace::default_namespace(), subjects(&[n])));
    let change = registry_event_id(&harness.propose("ann", unlink));
    harness.approve("bob", change, ChangeKind::Registry).unwrap();
}

#[test]
fn direct_opt_out_survives_unlink() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.opt_in(&[1], &["marketing.email"]).unwrap();
    harness.opt_out(&[2], &["marketing"]).unwrap();
    link(&mut harness, &[1, 2]).unwrap();
    unlink(&mut harness, 1);
    assert_eq!(harness.reason(&[1], "marketing.sms"), Reason::OptedOut);
}

#[test]
fn imported_opt_out_survives_unlink() {
    let mut harness = StateHarness::new();
    link(&mut harness, &[1, 2]).unwrap();
    harness.opt_out(&[2], &["sale"]).unwrap();
    let rows = vec![ImportRow::OptOut {
        tokens: subjects(&[1]),
        purposes: names(&["sale"]),
        expressed_at: Some(Millis(START - 300 * DAY)),
        children: Vec::new(),
        is_bounce: false,
    }];
    let import_id = harness.next_request_id();
    harness
        .send(Body::ImportChunk(ImportChunk {
            import_id,
            namespace: Namespace::default_namespace(),
            schema_version: 0,
            first_row: 0,
            rows,
            list: None,
            complete: None,
        }))
        .unwrap();
    unlink(&mut harness, 1);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn linking_opt_in_outranks_older_opt_out() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.now += 1_000;
    harness.opt_in(&[1, 2], &["marketing.email"]).unwrap();
    for n in [1, 2] {
        assert_eq!(harness.reason(&[n], "marketing.email"), Reason::OptedIn, "{n}");
        assert_eq!(harness.reason(&[n], "marketing.sms"), Reason::OptedOut, "{n}");
    }
    harness.now += 1_000;
    harness.opt_out(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[2], "marketing.email"), Reason::OptedOut);
}

#[test]
fn unlink_keeps_opt_outs_of_remaining_identifiers() {
    let mut harness = StateHarness::new();
    link(&mut harness, &[1, 2, 3]).unwrap();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.opt_in(&[3], &["marketing"]).unwrap();
    unlink(&mut harness, 3);
    assert_eq!(harness.reason(&[2], "marketing"), Reason::OptedOut);
    harness.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[2], "marketing"), Reason::DefaultAllow, "revoked at its source");
}

#[test]
fn signal_sent_before_link_survives_unlink() {
    let mut harness = StateHarness::new();
    harness.gpc(&[1]).unwrap();
    harness.now += 1_000;
    harness.opt_in(&[1], &["advertising.targeted"]).unwrap();
    harness.now += 1_000;
    harness.opt_out(&[1], &["advertising.targeted"]).unwrap();
    harness.gpc(&[2]).unwrap();
    link(&mut harness, &[1, 2]).unwrap();
    unlink(&mut harness, 1);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn renewed_opt_out_propagates_through_also_denied_by() {
    let mut harness = StateHarness::new();
    let broker = Purpose { also_denied_by: names(&["sale"]), ..purpose("broker") };
    harness.put(broker).unwrap();
    harness.opt_out(&[1, 2], &["sale"]).unwrap();
    harness.now += 1_000;
    harness.opt_in(&[2], &["broker"]).unwrap();
    for wait in [1_000, DAY + 1] {
        harness.now += wait;
        harness.opt_out(&[1], &["sale"]).unwrap();
        assert_eq!(harness.reason(&[2], "broker"), Reason::OptedOut, "{wait}");
        harness.now += 1_000;
        harness.opt_in(&[2], &["broker"]).unwrap();
        assert_eq!(harness.reason(&[2], "broker"), Reason::OptedIn, "{wait}");
    }
}

#[test]
fn shared_identifier_does_not_block_other_links() {
    // Level 19 does not link the full person. Level 20 makes room in it.
    for (level, reason) in [(19, Reason::DefaultAllow), (FEATURE_LEVEL, Reason::OptedOut)] {
        let mut harness = StateHarness::at_level(level);
        for n in 1..=15 {
            harness.opt_out(&[0, n], &["analytics"]).unwrap();
        }
        harness.opt_out(&[0, 30, 31], &["analytics"]).unwrap();
        harness.opt_out(&[30], &["sale"]).unwrap();
        assert_eq!(harness.reason(&[31], "sale"), Reason::OptedOut);
        assert_eq!(harness.reason(&[0], "sale"), reason);
        assert_eq!(harness.reason(&[1], "sale"), Reason::DefaultAllow);
    }
}

#[test]
fn signal_sent_while_linked_survives_unlink() {
    let mut harness = StateHarness::new();
    link(&mut harness, &[1, 2]).unwrap();
    harness.gpc(&[1]).unwrap();
    harness.now += 1_000;
    harness.gpc(&[2]).unwrap();
    unlink(&mut harness, 2);
    assert_eq!(harness.reason(&[2], "sale"), Reason::OptedOut);
}

#[test]
fn repeated_signal_keeps_original_time_across_links() {
    let mut harness = StateHarness::new();
    link(&mut harness, &[1, 2]).unwrap();
    harness.gpc(&[1]).unwrap();
    harness.now += 1_000;
    harness.opt_in(&[2], &["sale"]).unwrap();
    harness.now += 2 * DAY;
    assert!(
        preference_outcome(&harness.gpc(&[1])).2,
        "a signal repeated after a day emits an event"
    );
    assert_eq!(harness.reason(&[2], "sale"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

/// Imports an opt-out of `sale` for subject `n`, expressed at time `at`.
fn row(harness: &mut StateHarness, n: u8, at: u64) {
    let row = ImportRow::OptOut {
        tokens: subjects(&[n]),
        purposes: names(&["sale"]),
        expressed_at: Some(Millis(at)),
        children: Vec::new(),
        is_bounce: false,
    };
    let import_id = harness.next_request_id();
    let chunk = ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows: vec![row],
        list: None,
        complete: None,
    };
    harness.send(Body::ImportChunk(chunk)).unwrap();
}

#[test]
fn latest_opt_out_time_applies_across_sources() {
    const HOUR: u64 = 3_600_000;
    let began = StateHarness::new().now;
    let opt_in_at = |harness: &mut StateHarness, n: u8, hour: u64| {
        let set = SetPreference {
            expressed_at: Some(Millis(began + hour * HOUR)),
            ..harness.preference(Change::OptIn, &[n], &["sale"])
        };
        harness.send(Body::SetPreference(set))
    };
    // The imported row is dated after the direct opt-out.
    let mut harness = StateHarness::new();
    link(&mut harness, &[1, 2]).unwrap();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now = began + 4 * HOUR;
    harness.opt_in(&[2], &["sale"]).unwrap();
    harness.now = began + 10 * HOUR;
    row(&mut harness, 1, began + 8 * HOUR);
    assert_eq!(harness.reason(&[2], "sale"), Reason::OptedOut);
    assert_eq!(rejection_reason(&opt_in_at(&mut harness, 1, 6)), "OPTED_OUT_SINCE");
    opt_in_at(&mut harness, 1, 9).unwrap();

    // The direct opt-out is repeated after the date of the imported row.
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now = began + 8 * HOUR;
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now = began + 50 * HOUR;
    row(&mut harness, 1, began + 3 * HOUR);
    assert_eq!(rejection_reason(&opt_in_at(&mut harness, 1, 6)), "OPTED_OUT_SINCE");
}
