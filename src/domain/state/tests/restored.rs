//! Tests for restoring state into a new cluster, which must not inherit the old cluster's
//! overrides, proposals or keys.

use crate::{fixtures::*, *};

fn restore(harness: &mut StateHarness) -> Vec<Event> {
    harness.now += 1_000;
    let now = Millis(harness.now);
    let id = EventId::new(now, [5; 10]);
    let events = harness.state.restore_as(restored_payload(), id, now);
    events.unwrap()
}

#[test]
fn restore_keeps_opt_outs_and_drops_cluster_state() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing", "sale"]).unwrap();
    let override_of = |purpose| ProposedChange::Override(terms(START, 60, &[purpose]));
    let id = registry_event_id(&harness.propose("ann", override_of("marketing")));
    registry_event_id(&harness.approve("bob", id, ChangeKind::Override));
    let pending = registry_event_id(&harness.propose("ann", override_of("sale")));
    assert_eq!(harness.reason(&[1], "marketing"), Reason::Overridden);
    let key = ReplaceKey { node_id: 1, public_key: Some([1; 32]) };
    registry_event_id(&harness.send(Body::StampKey(key)));
    registry_event_id(&harness.send(Body::JournalKey(key)));
    let member = membership(1, MembershipChange::Voter);
    harness.send(Body::RecordMembership(member)).unwrap();

    let events = restore(&mut harness);
    let last = events.last().unwrap();
    assert_eq!(last.kind, EventKind::Restored);
    assert_eq!(last.revision, harness.state.revision());
    assert_eq!(harness.state.cluster_id(), Some([9; 16]));
    let members: Vec<u64> = harness.state.members().map(|member| member.node_id).collect();
    assert_eq!(members, [0xF00D]);
    assert!(harness.state.stamp_keys().is_empty() && harness.state.journal_keys().is_empty());
    for purpose in ["marketing", "sale"] {
        assert_eq!(harness.reason(&[1], purpose), Reason::OptedOut);
    }
    let late = harness.approve("bob", pending, ChangeKind::Override);
    assert_eq!(rejection_reason(&late), "CHANGE_UNKNOWN");
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn opt_in_created_before_restore_is_rejected() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.now += 10;
    let early = harness.preference(Change::OptIn, &[1], &["marketing"]);
    let out = harness.preference(Change::OptOut, &[2], &["marketing"]);
    restore(&mut harness);
    let late = harness.send(Body::SetPreference(early));
    assert_eq!(rejection_reason(&late), "REQUEST_ID_EXPIRED");
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
    // An opt-out request is accepted even if it was created before the restore.
    harness.send(Body::SetPreference(out)).unwrap();
    assert_eq!(harness.reason(&[2], "marketing"), Reason::OptedOut);
    harness.now += 10;
    harness.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedIn);
}

#[test]
fn restore_raises_feature_level() {
    for level in 1..=FEATURE_LEVEL {
        let mut harness = StateHarness::at_level(level);
        harness.opt_out(&[1], &["marketing"]).unwrap();
        let events = restore(&mut harness);
        assert_eq!(harness.state.feature_level(), FEATURE_LEVEL);
        // The conversion runs at the oldest served level, so an older state is raised twice.
        let raised = usize::from(level < MIN_SERVED_LEVEL) + usize::from(level < FEATURE_LEVEL);
        let others = events.iter().filter(|event| event.kind != EventKind::Purpose);
        assert_eq!(others.count(), raised + 1, "{level}");
        assert!(harness.state.registry().get(&name("marketing.email")).unwrap().only_follows());
        assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
    }
}

#[test]
fn rewind_keeps_links_from_later_opt_in() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let until = harness.events.len();
    harness.now += 10;
    harness.opt_in(&[1, 2], &["sale"]).unwrap();
    let (state, _) = rewound(&harness, until).unwrap();
    for number in [1, 2] {
        let verdict = decide(&state, "default", &subjects(&[number]), "sale");
        assert_eq!(verdict.unwrap().reason, Reason::OptedOut, "{number}");
    }
}

#[test]
fn rewind_replays_only_restrictive_events() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1], &["profiling"]).unwrap();
    harness.opt_in(&[2], &["sale"]).unwrap();
    let until = harness.events.len();
    harness.now += 10;
    harness.opt_in(&[3], &["profiling"]).unwrap();
    harness.put(purpose("games")).unwrap();
    harness.add_namespace("shop").unwrap();
    harness.opt_out(&[4], &["games"]).unwrap();
    harness.opt_out_and_in(&[5], &["sale"], &["profiling"]).unwrap();
    harness.now += 10;
    harness.opt_in(&[4], &["games"]).unwrap();
    let erase = Body::EraseEvidence(EraseEvidence {
        request_id: harness.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[1]),
    });
    harness.send(erase).unwrap();

    let (state, replayed) = rewound(&harness, until).unwrap();
    let kinds: Vec<EventKind> = replayed.iter().map(|event| event.kind).collect();
    assert_eq!(
        kinds,
        [
            EventKind::Purpose,
            EventKind::Namespace,
            EventKind::OptOut,
            EventKind::OptOut,
            EventKind::EvidenceErased,
        ]
    );
    let reason = |number, purpose| decide(&state, "default", &subjects(&[number]), purpose);
    let reason = |number, purpose| reason(number, purpose).unwrap().reason;
    assert_eq!(reason(1, "profiling"), Reason::OptedIn);
    assert_eq!(reason(3, "profiling"), Reason::DefaultDeny);
    assert_eq!(reason(4, "games"), Reason::OptedOut);
    assert_eq!(reason(5, "sale"), Reason::OptedOut);
    assert_eq!(reason(5, "profiling"), Reason::DefaultDeny);
    assert_eq!(reason(6, "games"), Reason::DefaultDeny);
    let (erased, retained) = (state.evidence_key(2), state.evidence_key(3));
    assert!(erased.is_none() && retained.is_some());
}
