//! Tests for two-person approval and the maximum duration of overrides.

use crate::{fixtures::*, *};

const MINUTE: u64 = 60_000;

fn marketing_override(now: u64, minutes: u64) -> ProposedChange {
    ProposedChange::Override(terms(now, minutes, &["marketing"]))
}

#[test]
fn unauthenticated_principal_cannot_be_proposer_or_approver() {
    let mut harness = StateHarness::new();
    for unauthenticated in ["local", "anonymous", "link", "cluster"] {
        for (first, second) in [(unauthenticated, "bob"), ("ann", unauthenticated)] {
            let open = ProposedChange::Purpose(purpose("ai_training"));
            for change in [marketing_override(harness.now, 30), open] {
                let kind = change.kind();
                let id = registry_event_id(&harness.propose(first, change));
                let reply = harness.approve(second, id, kind);
                assert_eq!(
                    rejection_reason(&reply),
                    "SECOND_PRINCIPAL_REQUIRED",
                    "{first}, {second}"
                );
                registry_event_id(&harness.withdraw("ann", id, kind));
            }
        }
    }
}

#[test]
fn sole_operator_approves_its_own_unlink_from_level_20() {
    for (level, proposer, approver, is_approved) in [
        (20, "local", "local", true),
        (19, "local", "local", false),
        (20, "ann", "local", false),
        (20, "local", "ann", false),
        (20, "link", "link", false),
    ] {
        let mut harness = StateHarness::at_level(level);
        harness.opt_out(&[1, 2], &["sale"]).unwrap();
        let unlink = Unlink::new(Namespace::default_namespace(), subjects(&[1]));
        let id = registry_event_id(&harness.propose(proposer, ProposedChange::Unlink(unlink)));
        let reply = harness.approve(approver, id, ChangeKind::Registry);
        let expected = (!is_approved).then_some(Rejection::SecondPrincipalRequired);
        assert_eq!(reply.err(), expected, "{level} {proposer} {approver}");
    }
}

/// Proposes a change as the principal `first` and approves it as the principal `second`. Both
/// arguments consist of a name and an optional credential.
fn propose_and_approve(
    harness: &mut StateHarness,
    change: ProposedChange,
    first: (&str, Option<u8>),
    second: (&str, Option<u8>),
) -> Reply {
    let kind = change.kind();
    let credential = |of: Option<u8>| of.map(|byte| Credential([byte; 16]));
    let request_id = harness.next_request_id();
    let propose = Body::Propose(Propose {
        request_id,
        change,
        max_minutes: 60,
        credential: credential(first.1),
        reason: String::new(),
    });
    let change_id = registry_event_id(&harness.send_as(first.0, propose));
    let request_id = harness.next_request_id();
    let approve = Body::Approve(Approve {
        request_id,
        change_id,
        kind,
        max_minutes: Some(90),
        credential: credential(second.1),
    });
    harness.send_as(second.0, approve)
}

#[test]
fn approver_needs_distinct_name_and_credential() {
    for change in
        [marketing_override(fixtures::START, 30), ProposedChange::Purpose(purpose("ai_training"))]
    {
        let alike = propose_and_approve(
            &mut StateHarness::new(),
            change.clone(),
            ("ann", Some(1)),
            ("bob", Some(1)),
        );
        assert_eq!(rejection_reason(&alike), "SECOND_PRINCIPAL_REQUIRED");
        // Approving one's own proposal is rejected even with a different access token.
        let alike = propose_and_approve(
            &mut StateHarness::new(),
            change.clone(),
            ("ann", Some(1)),
            ("ann", Some(2)),
        );
        assert_eq!(rejection_reason(&alike), "SECOND_PRINCIPAL_REQUIRED");
        for (first, second) in [(Some(1), Some(2)), (None, Some(1)), (Some(1), None)] {
            let reply = propose_and_approve(
                &mut StateHarness::new(),
                change.clone(),
                ("ann", first),
                ("bob", second),
            );
            registry_event_id(&reply);
        }
    }
}

#[test]
fn proposal_maximum_applies_at_approval() {
    // Propose a 60-minute override on a node whose clock is 30 minutes ahead, so that the override
    // would actually last 90 minutes. The 60-minute limit stored in the proposal must apply, even
    // though the limit on the approver's node is 90 minutes.
    let mut harness = StateHarness::new();
    harness.now += 30 * MINUTE;
    let change = marketing_override(harness.now, 60);
    let request_id = harness.next_request_id();
    let propose = Body::Propose(Propose {
        request_id,
        change,
        max_minutes: 60,
        credential: Some(Credential([1; 16])),
        reason: String::new(),
    });
    let id = registry_event_id(&harness.send_as("ann", propose));
    harness.now -= 30 * MINUTE;
    let body = approval(&mut harness, id, 90);
    let reply = harness.send_as("bob", body);
    assert_eq!(rejection_reason(&reply), "OVERRIDE_EXPIRY_INVALID");
    // The proposal's maximum duration survives a snapshot round trip.
    harness.state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    let body = approval(&mut harness, id, 90);
    let reply = harness.send_as("bob", body);
    assert_eq!(rejection_reason(&reply), "OVERRIDE_EXPIRY_INVALID");
}

#[test]
fn override_expiry_is_required_and_bounded() {
    let mut harness = StateHarness::new();
    for minutes in [0, 61] {
        let reply = harness.propose("ann", marketing_override(harness.now, minutes));
        assert_eq!(rejection_reason(&reply), "OVERRIDE_EXPIRY_INVALID", "{minutes}");
    }
    // The duration is capped at 30 days regardless of node configuration.
    let request_id = harness.next_request_id();
    let propose = Body::Propose(Propose {
        request_id,
        change: marketing_override(harness.now, 31 * 24 * 60),
        max_minutes: u32::MAX,
        credential: None,
        reason: String::new(),
    });
    assert_eq!(rejection_reason(&harness.send(propose)), "OVERRIDE_EXPIRY_INVALID");
    // The override expires before it is approved.
    let id = registry_event_id(&harness.propose("ann", marketing_override(harness.now, 1)));
    harness.now += MINUTE;
    let late = harness.approve("bob", id, ChangeKind::Override);
    assert_eq!(rejection_reason(&late), "OVERRIDE_EXPIRY_INVALID");
}

/// Builds an approval from a node that limits overrides to `max_minutes`.
fn approval(harness: &mut StateHarness, change_id: EventId, max_minutes: u32) -> Body {
    Body::Approve(Approve {
        request_id: harness.next_request_id(),
        change_id,
        kind: ChangeKind::Override,
        max_minutes: Some(max_minutes),
        credential: None,
    })
}

#[test]
fn clock_jump_does_not_extend_maximum_duration() {
    // The leader's clock jumps 30 minutes ahead for one write and is then corrected. Afterward, the
    // latest timestamp in the log is ahead of the clock.
    let after_clock_jump = || {
        let mut harness = StateHarness::new();
        harness.now += 30 * MINUTE;
        harness.opt_out(&[1], &["sale"]).unwrap();
        harness.now -= 30 * MINUTE;
        harness
    };
    let mut harness = after_clock_jump();
    let too_long = harness.propose("ann", marketing_override(harness.now, 61));
    assert_eq!(rejection_reason(&too_long), "OVERRIDE_EXPIRY_INVALID");
    registry_event_id(&harness.propose("ann", marketing_override(harness.now, 60)));

    // Propose while the clock is ahead, and approve after it is corrected.
    let mut harness = StateHarness::new();
    harness.now += 30 * MINUTE;
    let id = registry_event_id(&harness.propose("ann", marketing_override(harness.now, 60)));
    harness.now -= 30 * MINUTE;
    let body = approval(&mut harness, id, 60);
    let reply = harness.send_as("bob", body);
    assert_eq!(rejection_reason(&reply), "OVERRIDE_EXPIRY_INVALID");
    harness.now += 30 * MINUTE;
    let body = approval(&mut harness, id, 60);
    registry_event_id(&harness.send_as("bob", body));
}

#[test]
fn approver_node_also_limits_duration() {
    let mut harness = StateHarness::new();
    let id = registry_event_id(&harness.propose("ann", marketing_override(harness.now, 60)));
    let body = approval(&mut harness, id, 59);
    let reply = harness.send_as("bob", body);
    assert_eq!(rejection_reason(&reply), "OVERRIDE_EXPIRY_INVALID");
    let body = approval(&mut harness, id, 60);
    registry_event_id(&harness.send_as("bob", body));
}

#[test]
fn relaxing_registry_requires_approval() {
    let mut harness = StateHarness::new();
    let open = purpose("ai_training");
    assert_eq!(rejection_reason(&harness.put(open.clone())), "WIDENS_ALLOW");
    let essential = Purpose { essential: true, ..purpose("newsletter") };
    assert_eq!(rejection_reason(&harness.put(essential)), "WIDENS_ALLOW");
    let narrow = Purpose { default_deny: true, ..purpose("sale") };
    let nothing = harness.propose("ann", ProposedChange::Purpose(narrow));
    assert_eq!(rejection_reason(&nothing), "CHANGE_WIDENS_NOTHING");

    assert_eq!(harness.reason(&[1], "ai_training"), Reason::DefaultDeny);
    let id = registry_event_id(&harness.propose("ann", ProposedChange::Purpose(open)));
    let other = harness.approve("bob", id, ChangeKind::Override);
    assert_eq!(rejection_reason(&other), "CHANGE_UNKNOWN");
    registry_event_id(&harness.approve("bob", id, ChangeKind::Registry));
    assert_eq!(harness.reason(&[1], "ai_training"), Reason::DefaultAllow);
    let event = harness.events.last().unwrap();
    assert_eq!((event.kind, event.change_id), (EventKind::Purpose, Some(id)));
}

/// A write that is applied between a proposal and its approval.
type InterleavedWrite<'a> = &'a dyn Fn(&mut StateHarness);

#[test]
fn outdated_proposal_is_rejected() {
    let floor = |version| SchemaFloor { purpose: Some(name("sale")), version };
    let raise = |harness: &mut StateHarness, version| {
        let request_id = harness.next_request_id();
        registry_event_id(
            &harness
                .send(Body::SetSchemaFloor(SetSchemaFloor { request_id, floor: floor(version) })),
        );
    };
    let reworded = |harness: &mut StateHarness| {
        let description = "Reworded.".to_owned();
        let purpose = Purpose { description, default_deny: true, ..purpose("ai_training") };
        registry_event_id(&harness.put(purpose));
    };
    let more = |harness: &mut StateHarness| {
        let request_id = harness.next_request_id();
        registry_event_id(&harness.send(Body::ConfigureNamespace(ConfigureNamespace {
            request_id,
            settings: NamespaceSettings {
                gpc_purposes: names(&["sale", "sharing", "advertising"]),
                ..unchanged_settings(Namespace::default_namespace())
            },
        })));
    };
    let less = NamespaceSettings {
        gpc_purposes: names(&["sale"]),
        ..unchanged_settings(Namespace::default_namespace())
    };
    let raised = |harness: &mut StateHarness| raise(harness, 2);
    let cases: [(ProposedChange, InterleavedWrite); 3] = [
        (ProposedChange::SchemaFloor(floor(0)), &raised),
        (ProposedChange::Purpose(purpose("ai_training")), &reworded),
        (ProposedChange::Settings(less), &more),
    ];
    for (change, interleaved) in cases {
        let mut harness = StateHarness::new();
        harness.put(purpose("games")).unwrap();
        raise(&mut harness, 1);
        let propose = |harness: &mut StateHarness, credential: Option<u8>| {
            let request_id = harness.next_request_id();
            let propose = Body::Propose(Propose {
                request_id,
                change: change.clone(),
                max_minutes: 0,
                credential: credential.map(|byte| Credential([byte; 16])),
                reason: String::new(),
            });
            registry_event_id(&harness.send_as("ann", propose))
        };
        let (old, new) = (propose(&mut harness, None), propose(&mut harness, Some(1)));
        interleaved(&mut harness);
        let reply = harness.approve("bob", new, ChangeKind::Registry);
        assert_eq!(rejection_reason(&reply), "CHANGE_OUTDATED");
        // Proposals from older versions have no credential. They can be approved even if the state
        // changed after they were proposed.
        let mut before = harness.clone();
        registry_event_id(&before.approve("bob", old, ChangeKind::Registry));
        let reproposed = propose(&mut harness, Some(1));
        registry_event_id(&harness.approve("bob", reproposed, ChangeKind::Registry));
    }
}
