//! Golden tests for two-person approval, overrides, namespace settings, schema floors and signals.

use super::{assert_golden, assert_round_trip};
use crate::{fixtures::*, *};

/// Returns a cluster with a schema floor, a signal, namespace settings, an override and a stamp
/// key.
fn cluster_with_admin_changes() -> StateHarness {
    let mut driven = StateHarness::at_level(1);
    driven.opt_out_and_in(&[1, 2], &["sale"], &["analytics"]).unwrap();
    driven.gpc(&[2]).unwrap();
    for body in admin_commands(&mut driven) {
        let principal = match &body {
            Body::Approve(_) => "bob",
            _ => "ann",
        };
        if let Body::ConfigureNamespace(configure) = &body {
            driven.state.clear_gpc_purposes(&configure.settings.namespace);
        }
        driven.send_as(principal, body).unwrap();
    }
    driven
}

/// Returns a sequence of administrative commands, all of which are accepted when applied in order.
fn admin_commands(driven: &mut StateHarness) -> Vec<Body> {
    let namespace = Namespace::default_namespace();
    let configure = ConfigureNamespace {
        request_id: driven.next_request_id(),
        settings: NamespaceSettings {
            gpc_purposes: names(&["sale", "analytics"]),
            ..unchanged_settings(namespace)
        },
    };
    let raise = SetSchemaFloor {
        request_id: driven.next_request_id(),
        floor: SchemaFloor { purpose: Some(name("marketing")), version: 1 },
    };
    let mut propose = |change| Propose {
        request_id: driven.next_request_id(),
        change,
        max_minutes: 60,
        credential: None,
        reason: String::new(),
    };
    let propose_override = propose(ProposedChange::Override(OverrideTerms {
        subject: Some(subject(1)),
        ..terms(START, 30, &["sale"])
    }));
    let propose_purpose = propose(ProposedChange::Purpose(purpose("ai_training")));
    let propose_lower_floor = propose(ProposedChange::SchemaFloor(SchemaFloor {
        purpose: Some(name("marketing")),
        version: 0,
    }));
    let change_id = |driven: &StateHarness, ahead: u64| {
        // Predict the event ID that `StateHarness::command` will assign.
        let mut random = [0; 10];
        random[2..].copy_from_slice(&(driven.commands + ahead).to_be_bytes());
        EventId::new(Millis(START), random)
    };
    let approve = Approve {
        request_id: driven.next_request_id(),
        change_id: EventId::new(Millis(0), [0; 10]),
        kind: ChangeKind::Override,
        max_minutes: None,
        credential: None,
    };
    let withdraw = Withdraw {
        request_id: driven.next_request_id(),
        change_id: EventId::new(Millis(0), [0; 10]),
        kind: ChangeKind::Registry,
    };
    let approve = Approve { change_id: change_id(driven, 3), ..approve };
    let withdraw = Withdraw { change_id: change_id(driven, 4), ..withdraw };
    let report = ReportUsage {
        mistakes: Vec::new(),
        node_id: 0xFEED,
        start: 7,
        number: 1,
        services: vec![ServiceUsage {
            service: service("shop"),
            schema_version: 1,
            calls: 3,
            below_floor: 2,
        }],
        lifted: vec![OverrideUsage {
            override_id: approve.change_id,
            service: service("shop"),
            count: 4,
        }],
    };
    vec![
        Body::ConfigureNamespace(configure),
        Body::SetSchemaFloor(raise),
        Body::Propose(propose_override),
        Body::Propose(propose_purpose),
        Body::Propose(propose_lower_floor),
        Body::Approve(approve),
        Body::Withdraw(withdraw),
        Body::StampKey(ReplaceKey { node_id: 0xFEED, public_key: Some([3; 32]) }),
        Body::StampKey(ReplaceKey { node_id: 0xFEED, public_key: None }),
        Body::ReportUsage(report),
    ]
}

#[test]
fn admin_and_signal_events_match_golden() {
    let mut driven = cluster_with_admin_changes();
    let change_id = driven.state.overrides().next().unwrap().id;
    driven.withdraw("ann", change_id, ChangeKind::Override).unwrap();
    driven.now += 200_000;
    driven.opt_out(&[9], &["sale"]).unwrap();
    for (file, kind) in [
        ("leaf-preferences", EventKind::Preferences),
        ("leaf-signal", EventKind::OptOut),
        ("leaf-namespace-settings", EventKind::NamespaceSettings),
        ("leaf-schema-floor", EventKind::SchemaFloor),
        ("leaf-change-proposed", EventKind::ChangeProposed),
        ("leaf-change-withdrawn", EventKind::ChangeWithdrawn),
        ("leaf-override-began", EventKind::OverrideBegan),
        ("leaf-override-revoked", EventKind::OverrideRevoked),
        ("leaf-override-ended", EventKind::OverrideEnded),
        ("leaf-stamp-key", EventKind::StampKey),
    ] {
        let event = driven.events.iter().find(|event| event.kind == kind);
        let event = event.unwrap_or_else(|| panic!("no event of kind {kind:?}"));
        assert_round_trip(file, event, &event.encode(), Event::decode);
    }
}

#[test]
fn admin_and_signal_commands_match_golden() {
    let mut driven = StateHarness::at_level(1);
    let mut both = driven.preference(Change::OptIn, &[1], &["analytics"]);
    both.denied = names(&["sale"]);
    both.if_last_revision = Some(0);
    let signal = ReportSignal {
        request_id: driven.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[1]),
        signal: Signal::Gpc,
        schema_version: 1,
        service: ServiceName::none(),
        children: Vec::new(),
        opaque_key: None,
    };
    let mut bodies = vec![Body::SetPreference(both), Body::ReportSignal(signal)];
    bodies.extend(admin_commands(&mut driven));
    for (number, body) in bodies.into_iter().enumerate() {
        let command = driven.command(body);
        let file = format!("command-later-{number:02}");
        assert_round_trip(&file, &command, &command.encode(), Command::decode);
    }
    let reply = driven.gpc(&[1]);
    assert_round_trip("reply-signal", &reply, &encode_reply(&reply), decode_reply);
}

#[test]
fn snapshot_with_admin_changes_matches_golden() {
    let driven = cluster_with_admin_changes();
    for (number, chunk) in driven.state.chunks().enumerate() {
        assert_golden(&format!("snapshot-later-{number:02}"), &chunk);
    }
    assert_golden("state-hash-later", &driven.state.hash());
    let restored = State::from_chunks(driven.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert!(restored.chunks().eq(driven.state.chunks()));
}

#[test]
fn proposal_with_credential_matches_golden() {
    let mut driven = StateHarness::at_level(1);
    let fewer_purposes = ProposedChange::Settings(NamespaceSettings {
        gpc_purposes: names(&["sale"]),
        ..unchanged_settings(Namespace::default_namespace())
    });
    let request_id = driven.next_request_id();
    let propose = Body::Propose(Propose {
        request_id,
        change: fewer_purposes,
        max_minutes: 60,
        credential: Some(Credential([1; 16])),
        reason: String::new(),
    });
    let command = driven.command(propose.clone());
    let file = "command-propose-credential";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    let change_id = registry_event_id(&driven.send_as("ann", propose));
    let event = driven.events.last().unwrap();
    let file = "leaf-change-proposed-basis";
    assert_round_trip(file, event, &event.encode(), Event::decode);
    let request_id = driven.next_request_id();
    let approve = Body::Approve(Approve {
        request_id,
        change_id,
        kind: ChangeKind::Registry,
        max_minutes: Some(60),
        credential: Some(Credential([2; 16])),
    });
    let command = driven.command(approve);
    let file = "command-approve-credential";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    let restored = State::from_chunks(driven.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert_eq!(restored.hash(), driven.state.hash());
    assert!(restored.pending_changes(Millis(0)).eq(driven.state.pending_changes(Millis(0))));
}

#[test]
fn opt_out_with_service_name_matches_golden() {
    let mut driven = StateHarness::at_level(1);
    let set = SetPreference {
        service: ServiceName::parse("shop").unwrap(),
        ..driven.preference(Change::OptOut, &[1], &["sale"])
    };
    let body = Body::SetPreference(set);
    let command = driven.command(body.clone());
    let file = "command-opt-out-service";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    assert_round_trip("leaf-opt-out-service", event, &event.encode(), Event::decode);
}
