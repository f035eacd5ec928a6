//! Members, their keys for checkpoints, violations, anomalies, and evidence that is erased.

use super::{hold, hold_both};
use crate::{fixtures::*, *};

#[test]
fn keys_for_checkpoints() {
    let mut driven = Driven::at_level(1);
    let add = Body::JournalKey(ReplaceKey {
        node_id: 0xFEED,
        public_key: Some([7; 32]),
    });
    let retire = Body::JournalKey(ReplaceKey {
        node_id: 0xFEED,
        public_key: None,
    });
    for (name, body) in [("add", add), ("retire", retire)] {
        let command = driven.command(body.clone());
        let file = format!("command-{name}-journal-key");
        hold_both(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
        let event = driven.events.last().unwrap();
        let file = format!("leaf-{name}-journal-key");
        hold_both(&file, event, &event.encode(), Event::decode);
    }
}

#[test]
fn members() {
    let mut driven = Driven::empty();
    let founder = membership(0xF00D, Became::Voter).member();
    let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
    (create.founder, create.feature_level) = (founder, 1);
    create.purposes = first_purposes(1);
    let create = Body::Create(create);
    let mut made = vec![("create-founder", create)];
    for (name, became) in [
        ("add-learner", Became::Learner),
        ("make-voter", Became::Voter),
        ("remove", Became::Removed { forced: false }),
    ] {
        made.push((name, Body::RecordMembership(membership(0xFEED, became))));
    }
    let forced = membership(0xF00D, Became::Removed { forced: true });
    made.push(("remove-by-force", Body::RecordMembership(forced)));
    for (name, body) in made {
        let command = driven.command(body.clone());
        let file = format!("command-{name}");
        hold_both(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
        let event = driven.events.last().unwrap();
        let file = format!("leaf-{name}");
        hold_both(&file, event, &event.encode(), Event::decode);
    }
    for (node_id, became) in [(0xCAFE, Became::Voter), (0xBEEF, Became::Learner)] {
        let body = Body::RecordMembership(membership(node_id, became));
        driven.send(body).unwrap();
    }
    // Behind header, purposes and namespaces.
    let rules = driven.state.chunks().nth(3).unwrap();
    hold("snapshot-members", &rules);
    hold("state-hash-members", &driven.state.hash());
}

#[test]
fn restored_clusters() {
    let mut driven = Driven::new();
    let (id, now) = (EventId::new(Millis(START), [5; 10]), Millis(START));
    let events = driven.state.restore_as(refounded(), id, now).unwrap();
    let event = events.last().unwrap();
    hold_both("leaf-restored", event, &event.encode(), Event::decode);
}

#[test]
fn violations() {
    let mut driven = Driven::at_level(1);
    let body = Body::ReportViolations(violation_report(0xFEED, 1));
    let command = driven.command(body.clone());
    let file = "command-report-violations";
    hold_both(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    hold_both("leaf-violation", event, &event.encode(), Event::decode);
}

#[test]
fn anomalies() {
    let mut driven = Driven::at_level(1);
    let body = Body::ConfigureAnomalies(ConfigureAnomalies {
        request_id: driven.next_request_id(),
        settings: thresholds(2),
    });
    let command = driven.command(body.clone());
    let file = "command-configure-anomalies";
    hold_both(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    let file = "leaf-anomaly-settings";
    hold_both(file, event, &event.encode(), Event::decode);
    for purpose in ["sale", "analytics"] {
        driven.set(Change::OptOut, &[1], &[purpose]).unwrap();
    }
    let mut found = driven.events.iter();
    let event = found.find(|it| it.kind == EventKind::Anomaly).unwrap();
    hold_both("leaf-anomaly", event, &event.encode(), Event::decode);
}

#[test]
fn read_evidence() {
    let mut driven = Driven::at_level(7);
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
    hold_both(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    let file = "leaf-evidence-read";
    hold_both(file, event, &event.encode(), Event::decode);
}

#[test]
fn erased_evidence() {
    let mut driven = Driven::at_level(1);
    driven.set(Change::OptIn, &[1], &["sale"]).unwrap();
    let key = driven.state.evidence_key(driven.state.revision()).unwrap();
    let under = key.under;
    let bodies = [
        (
            "rewrap-evidence",
            Body::RewrapEvidence(RewrapEvidence {
                from: under,
                keys: vec![(2, key)],
            }),
        ),
        (
            "rotate-wrapping-key",
            Body::RotateWrappingKey(RotateWrappingKey {
                node_id: 0xFEED,
                since: 1,
                retired: vec![WrappingId([9; 16])],
                given_up: vec![3],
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
        hold_both(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
    }
    let event = driven.events.last().unwrap();
    let file = "leaf-evidence-erased";
    hold_both(file, event, &event.encode(), Event::decode);
}

#[test]
fn gates() {
    let mut driven = Driven::at_level(8);
    let change = ChangeGates {
        register: Some(7),
        service: Some(service("mailer")),
        end: vec![7],
        strike_off: vec![9],
        lease_ms: Some(500),
    };
    let command = driven.command(Body::ChangeGates(change));
    hold("command-change-gates", &command.encode());
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    driven.apply(&command).unwrap();
    hold("header-with-gates", &driven.state.chunks().next().unwrap());
}
