//! Golden tests for preferences, purposes and imports. They cover the encoding of commands,
//! replies, events and the snapshot.

use super::{assert_golden, assert_round_trip};
use crate::{fixtures::*, *};

/// Returns a cluster with an extra namespace and purpose, opt-outs, an opt-in and an import.
fn cluster() -> StateHarness {
    let mut driven = StateHarness::at_level(1);
    driven.add_namespace("other").unwrap();
    driven.put(Purpose { description: "Games.".to_owned(), ..purpose("games") }).unwrap();
    driven.opt_out(&[1, 2], &["sale", "marketing.email"]).unwrap();
    driven.now += 1_000;
    driven.opt_in(&[1], &["marketing.email"]).unwrap();
    driven.opt_out(&[3], &["*"]).unwrap();
    driven.opt_out(&[3], &["*"]).unwrap();
    driven.send(Body::ImportChunk(chunk())).unwrap();
    driven
}

fn chunk() -> ImportChunk {
    ImportChunk {
        import_id: request_id(START, 900),
        namespace: Namespace::default_namespace(),
        schema_version: 1,
        first_row: 0,
        rows: vec![
            ImportRow::OptOut {
                tokens: subjects(&[9]),
                purposes: names(&["sale"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: false,
            },
            ImportRow::Refused,
        ],
        list: None,
        complete: None,
    }
}

#[test]
fn basic_events_match_golden() {
    let driven = cluster();
    let first_event = |kind| driven.events.iter().find(|event| event.kind == kind).unwrap().clone();
    let mut level = first_event(EventKind::Namespace);
    level.kind = EventKind::FeatureLevel;
    level.namespace = None;
    level.detail = Detail::FeatureLevel(1);
    for (file, event) in [
        ("leaf-created", first_event(EventKind::Created)),
        ("leaf-opt-out", first_event(EventKind::OptOut)),
        ("leaf-opt-in", first_event(EventKind::OptIn)),
        ("leaf-import", driven.events.last().unwrap().clone()),
        ("leaf-purpose", first_event(EventKind::Purpose)),
        ("leaf-namespace", first_event(EventKind::Namespace)),
        ("leaf-feature-level", level),
    ] {
        assert_round_trip(file, &event, &event.encode(), Event::decode);
    }
}

#[test]
fn basic_commands_match_golden() {
    let mut driven = StateHarness::empty();
    let opt_out = driven.preference(Change::OptOut, &[1, 2], &["sale", "*"]);
    let mut opt_in = driven.preference(Change::OptIn, &[1], &["sale"]);
    opt_in.schema_version = 3;
    opt_in.min_revision = 4;
    let put = PutPurpose { request_id: driven.next_request_id(), purpose: purpose("games") };
    let add = AddNamespace {
        request_id: driven.next_request_id(),
        namespace: Namespace::parse("other").unwrap(),
    };
    for (file, body) in [
        ("command-create", create_command(1)),
        ("command-opt-out", Body::SetPreference(opt_out)),
        ("command-opt-in", Body::SetPreference(opt_in)),
        ("command-import", Body::ImportChunk(chunk())),
        ("command-purpose", Body::PutPurpose(put)),
        ("command-namespace", Body::AddNamespace(add)),
        ("command-feature-level", Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 1 })),
    ] {
        let command = driven.command(body.clone());
        assert_round_trip(file, &command, &command.encode(), Command::decode);
        if file == "command-opt-out" {
            let proposal = Proposal { principal: principal(), body };
            assert_round_trip("proposal", &proposal, &proposal.encode(), Proposal::decode);
        }
    }
}

#[test]
fn basic_replies_match_golden() {
    let mut driven = StateHarness::at_level(1);
    let import = ImportChunk {
        rows: vec![
            ImportRow::OptOut {
                tokens: subjects(&[9]),
                purposes: names(&["sale"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: false,
            },
            ImportRow::OptOut {
                tokens: subjects(&[9]),
                purposes: names(&["nothing"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: false,
            },
        ],
        ..chunk()
    };
    for (file, reply) in [
        ("reply-preference", driven.opt_out(&[1], &["sale"])),
        ("reply-import", driven.send(Body::ImportChunk(import))),
        ("reply-registry", driven.put(purpose("games"))),
        ("reply-done", Ok(CommandOutcome::Done { revision: 1 })),
        ("reply-refusal", driven.send(create_command(1))),
    ] {
        assert_round_trip(file, &reply, &encode_reply(&reply), decode_reply);
    }
}

#[test]
fn basic_snapshot_matches_golden() {
    let driven = cluster();
    for (number, chunk) in driven.state.chunks().enumerate() {
        assert_golden(&format!("snapshot-{number}"), &chunk);
    }
    assert_golden("state-hash", &driven.state.hash());
}

#[test]
fn sealed_evidence_matches_golden() {
    let sealed = evidence("ticked the box");
    assert_golden("sealed-evidence", &sealed.bytes);
    assert_golden("evidence-digest", &sealed.digest);
}

#[test]
fn unknown_command_is_distinguished_from_corruption() {
    let mut driven = StateHarness::at_level(1);
    let command =
        driven.command(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: FEATURE_LEVEL + 1 }));
    assert_eq!(Command::decode(&command.encode()), Err(DecodeError::UnknownCommand));
    let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
    create.feature_level = FEATURE_LEVEL + 1;
    let command = driven.command(Body::Create(create));
    assert_eq!(Command::decode(&command.encode()), Err(DecodeError::UnknownCommand));

    // Simulate an unknown command. Inside the body (field 4), replace the `oneof` tag with the
    // two-byte tag of field 127, which is unassigned.
    let command = driven.command(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 1 }));
    let mut bytes = command.encode().to_vec();
    let body = bytes.iter().rposition(|byte| *byte == 0x32).unwrap();
    bytes.splice(body..=body, [0xFA, 0x07]);
    bytes[body - 1] += 1;
    assert_eq!(Command::decode(&bytes), Err(DecodeError::UnknownCommand));
    assert!(matches!(Command::decode(&bytes[..body]), Err(DecodeError::Damaged(_))));
    assert!(matches!(Command::decode(&[]), Err(DecodeError::Damaged(_))));
}
