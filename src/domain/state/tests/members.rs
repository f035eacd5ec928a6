//! Tests that each membership change emits exactly one event, even if the change is submitted more
//! than once.

use crate::{fixtures::*, limits, *};

/// Records a membership change and returns whether it emitted an event.
fn record_change(
    harness: &mut StateHarness,
    by: &str,
    record: RecordMembership,
) -> Result<bool, Rejection> {
    let before = (harness.state.revision(), harness.state.hash());
    harness.send_as(by, Body::RecordMembership(record))?;
    let emitted = harness.state.revision() - before.0;
    assert_eq!(harness.state.hash() != before.1, emitted == 1);
    Ok(emitted == 1)
}

fn members(state: &State) -> Vec<(u64, &str, bool)> {
    let members = state.members();
    members.map(|member| (member.node_id, member.peer_address.as_str(), member.voter)).collect()
}

const REMOVED: MembershipChange = MembershipChange::Removed { forced: false };

#[test]
fn membership_change_emits_one_event() {
    let mut harness = StateHarness::new();
    let begun = harness.state.revision();
    for (node_id, change) in [
        (2, MembershipChange::Learner),
        (2, MembershipChange::Voter),
        (1, MembershipChange::Voter),
        (2, MembershipChange::Learner),
        (2, MembershipChange::Removed { forced: true }),
    ] {
        let record = || membership(node_id, change);
        assert_eq!(record_change(&mut harness, "olga", record()), Ok(true));
        let event = harness.events.last().unwrap();
        assert_eq!(event.kind, EventKind::Membership);
        assert_eq!(event.principal.as_str(), "olga");
        assert_eq!(event.detail, Detail::Membership(record()));
        assert!(event.namespace.is_none() && event.subjects().next().is_none());
        // Recording the same change again is a no-op for any principal.
        for again in ["cluster", "olga"] {
            assert_eq!(record_change(&mut harness, again, record()), Ok(false));
        }
    }
    assert_eq!(members(&harness.state), [(1, "node-1:7401", true)]);
    assert_eq!(harness.state.revision(), begun + 5);
    // Removing a node that is not a member is a no-op.
    for non_member in [2, 3] {
        let gone = record_change(&mut harness, "olga", membership(non_member, REMOVED));
        assert_eq!(gone, Ok(false));
    }
    let gone = record_change(&mut harness, "olga", membership(1, REMOVED));
    assert_eq!(gone, Ok(true));
    assert_eq!(members(&harness.state), []);
    // A removal event for a node that is not a member cannot be applied.
    let mut event = harness.events.last().unwrap().clone();
    event.revision += 1;
    let error = harness.state.clone().fold(&event).unwrap_err();
    assert_eq!(error.reason(), "STATE_INCONSISTENT");
}

#[test]
fn founder_is_recorded_at_creation() {
    let mut harness = StateHarness::empty();
    let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
    create.founder = membership(1, MembershipChange::Voter).member();
    harness.send(Body::Create(create)).unwrap();
    assert_ne!(harness.state.hash(), StateHarness::new().state.hash());
    assert_eq!(members(&harness.state), [(1, "node-1:7401", true)]);
    let known = record_change(&mut harness, "cluster", membership(1, MembershipChange::Voter));
    assert_eq!(known, Ok(false));
    let new = record_change(&mut harness, "olga", membership(2, MembershipChange::Learner));
    assert_eq!(new, Ok(true));
    let mut folded = State::default();
    for event in &harness.events {
        folded.fold(&Event::decode(&event.encode()).unwrap()).unwrap();
    }
    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    for state in [folded, restored] {
        assert_eq!(members(&state), members(&harness.state));
        assert_eq!(state.hash(), harness.state.hash());
    }
}

#[test]
fn address_change_emits_event() {
    let mut harness = StateHarness::new();
    let came = record_change(&mut harness, "olga", membership(2, MembershipChange::Voter));
    assert_eq!(came, Ok(true));
    let moved = RecordMembership {
        peer_address: PeerAddress::sanitize("elsewhere:7401"),
        ..membership(2, MembershipChange::Voter)
    };
    assert_eq!(record_change(&mut harness, "olga", moved), Ok(true));
    assert_eq!(members(&harness.state), [(2, "elsewhere:7401", true)]);
}

#[test]
fn member_count_is_limited() {
    let mut harness = StateHarness::new();
    let mut submit =
        |node_id, change| record_change(&mut harness, "olga", membership(node_id, change));
    let more = limits::MAX_MEMBERS as u64;
    for node_id in 0..more {
        assert_eq!(submit(node_id, MembershipChange::Learner), Ok(true));
    }
    let full = submit(more, MembershipChange::Learner).unwrap_err();
    assert_eq!(full.reason(), "REGISTRY_FULL");
    // At the limit, existing members can still be changed or removed.
    for (node_id, change) in
        [(0, MembershipChange::Voter), (1, REMOVED), (more, MembershipChange::Learner)]
    {
        assert_eq!(submit(node_id, change), Ok(true));
    }
}
