//! Golden tests for feature level 9: opaque idempotency keys, repeated opt-outs, links in child
//! namespaces and evidence key exports.

use super::{assert_golden, assert_round_trip};
use crate::{fixtures::*, *};

#[test]
fn level_9_encodings_match_golden() {
    let mut driven = StateHarness::at_level(9);
    driven.opt_out(&[1], &["sale"]).unwrap();
    driven.opt_in(&[2], &["sale"]).unwrap();
    driven.now += 1_000;
    let repeat = SetPreference {
        opaque_key: Some(OpaqueKey([7; 16])),
        ..driven.preference(Change::OptOut, &[1], &["sale"])
    };
    let link = LinkIdentifiers {
        request_id: driven.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects(&[3, 4]),
        children: vec![(Namespace::parse("brand").unwrap(), subjects(&[5, 6]))],
        region: None,
        may_allow: false,
    };
    let export = ExportEvidenceKeys { request_id: driven.next_request_id() };
    for (name, body) in [
        ("command-opaque-key", Body::SetPreference(repeat)),
        ("command-link-children", Body::LinkIdentifiers(link)),
        ("command-export-keys", Body::ExportEvidenceKeys(export)),
    ] {
        let command = driven.command(body);
        assert_round_trip(name, &command, &command.encode(), Command::decode);
        driven.apply(&command).unwrap();
    }
    for (name, kind) in [
        ("leaf-repeated", EventKind::Repeated),
        ("leaf-keys-exported", EventKind::EvidenceKeysExported),
    ] {
        let event = driven.events.iter().find(|event| event.kind == kind).unwrap();
        assert_round_trip(name, event, &event.encode(), Event::decode);
    }
    // Repeat an opt-out. The event for the repeat is deferred, so only the snapshot records the
    // repeat.
    driven.now += 1_000;
    driven.opt_out(&[1], &["sale"]).unwrap();
    let chunks: Vec<_> = driven.state.chunks().collect();
    assert_golden("snapshot-level-9", &chunks.concat());
}
