//! Golden tests for membership, checkpoint keys, restores, violations, anomalies, evidence and
//! gates.

use super::{assert_golden, assert_round_trip};
use crate::{fixtures::*, *};

#[test]
fn journal_key_changes_match_golden() {
    let mut driven = StateHarness::at_level(1);
    let add = Body::JournalKey(ReplaceKey { node_id: 0xFEED, public_key: Some([7; 32]) });
    let retire = Body::JournalKey(ReplaceKey { node_id: 0xFEED, public_key: None });
    for (name, body) in [("add", add), ("retire", retire)] {
        let command = driven.command(body.clone());
        let file = format!("command-{name}-journal-key");
        assert_round_trip(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
        let event = driven.events.last().unwrap();
        let file = format!("leaf-{name}-journal-key");
        assert_round_trip(&file, event, &event.encode(), Event::decode);
    }
}

#[test]
fn membership_changes_match_golden() {
    let mut driven = StateHarness::empty();
    let founder = membership(0xF00D, MembershipChange::Voter).member();
    let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
    (create.founder, create.feature_level) = (founder, 1);
    create.purposes = initial_purposes(1);
    let create = Body::Create(create);
    let mut commands = vec![("create-founder", create)];
    for (name, change) in [
        ("add-learner", MembershipChange::Learner),
        ("make-voter", MembershipChange::Voter),
        ("remove", MembershipChange::Removed { forced: false }),
    ] {
        commands.push((name, Body::RecordMembership(membership(0xFEED, change))));
    }
    let forced = membership(0xF00D, MembershipChange::Removed { forced: true });
    commands.push(("remove-by-force", Body::RecordMembership(forced)));
    for (name, body) in commands {
        let command = driven.command(body.clone());
        let file = format!("command-{name}");
        assert_round_trip(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
        let event = driven.events.last().unwrap();
        let file = format!("leaf-{name}");
        assert_round_trip(&file, event, &event.encode(), Event::decode);
    }
    for (node_id, change) in
        [(0xCAFE, MembershipChange::Voter), (0xBEEF, MembershipChange::Learner)]
    {
        let body = Body::RecordMembership(membership(node_id, change));
        driven.send(body).unwrap();
    }
    // Skip the header, purpose and namespace chunks.
    let rules = driven.state.chunks().nth(3).unwrap();
    assert_golden("snapshot-members", &rules);
    assert_golden("state-hash-members", &driven.state.hash());
}

#[test]
fn restore_event_matches_golden() {
    let mut driven = StateHarness::new();
    let (id, now) = (EventId::new(Millis(START), [5; 10]), Millis(START));
    let events = driven.state.restore_as(restored_payload(), id, now).unwrap();
    let event = events.last().unwrap();
    assert_round_trip("leaf-restored", event, &event.encode(), Event::decode);
}

#[test]
fn violation_report_matches_golden() {
    let mut driven = StateHarness::at_level(1);
    let body = Body::ReportViolations(violation_report(0xFEED, 1));
    let command = driven.command(body.clone());
    let file = "command-report-violations";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    assert_round_trip("leaf-violation", event, &event.encode(), Event::decode);
}

#[test]
fn anomaly_settings_and_event_match_golden() {
    let mut driven = StateHarness::at_level(1);
    let body = Body::ConfigureAnomalies(ConfigureAnomalies {
        request_id: driven.next_request_id(),
        settings: thresholds(2),
    });
    let command = driven.command(body.clone());
    let file = "command-configure-anomalies";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    let file = "leaf-anomaly-settings";
    assert_round_trip(file, event, &event.encode(), Event::decode);
    for purpose in ["sale", "analytics"] {
        driven.set(Change::OptOut, &[1], &[purpose]).unwrap();
    }
    let mut found = driven.events.iter();
    let event = found.find(|event| event.kind == EventKind::Anomaly).unwrap();
    assert_round_trip("leaf-anomaly", event, &event.encode(), Event::decode);
}

#[test]
fn evidence_read_matches_golden() {
    let mut driven = StateHarness::at_level(7);
    driven.opt_in(&[1], &["sale"]).unwrap();
    let body = Body::ReadEvidence(ReadEvidence {
        request_id: driven.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: vec![subject(1)],
        revision: driven.state.revision(),
        reason: "the person asked for it".to_owned(),
    });
    let command = driven.command(body.clone());
    let file = "command-read-evidence";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    let file = "leaf-evidence-read";
    assert_round_trip(file, event, &event.encode(), Event::decode);
}

#[test]
fn evidence_erasure_and_key_rotation_match_golden() {
    let mut driven = StateHarness::at_level(1);
    driven.set(Change::OptIn, &[1], &["sale"]).unwrap();
    let key = driven.state.evidence_key(driven.state.revision()).unwrap();
    let under = key.under;
    let bodies = [
        (
            "rewrap-evidence",
            Body::RewrapEvidence(RewrapEvidence { from: under, keys: vec![(2, key)] }),
        ),
        (
            "rotate-wrapping-key",
            Body::RotateWrappingKey(RotateWrappingKey {
                node_id: 0xFEED,
                since: 1,
                retired: vec![WrappingId([9; 16])],
                abandoned: vec![3],
            }),
        ),
        (
            "erase-evidence",
            Body::EraseEvidence(EraseEvidence {
                request_id: driven.next_request_id(),
                namespace: Namespace::default_namespace(),
                tokens: vec![subject(1)],
            }),
        ),
    ];
    for (name, body) in bodies {
        let command = driven.command(body.clone());
        let file = format!("command-{name}");
        assert_round_trip(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
    }
    let event = driven.events.last().unwrap();
    let file = "leaf-evidence-erased";
    assert_round_trip(file, event, &event.encode(), Event::decode);
}

#[test]
fn gate_changes_match_golden() {
    let mut driven = StateHarness::at_level(8);
    let change = ChangeGates {
        register: Some(7),
        service: Some(service("mailer")),
        end: vec![7],
        evict: vec![9],
        lease_ms: Some(500),
    };
    let command = driven.command(Body::ChangeGates(change));
    assert_golden("command-change-gates", &command.encode());
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    driven.apply(&command).unwrap();
    assert_golden("header-with-gates", &driven.state.chunks().next().unwrap());
}
