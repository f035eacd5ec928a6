//! Golden tests for the registry features of level 3: `also_denied_by`, removal and renaming.

use super::{assert_golden, assert_round_trip};
use crate::{fixtures::*, *};

#[test]
fn purpose_with_also_denied_by_matches_golden() {
    let mut driven = StateHarness::at_level(3);
    let put = PutPurpose {
        request_id: driven.next_request_id(),
        purpose: Purpose {
            also_denied_by: names(&["marketing.phone", "sale"]),
            ..purpose("marketing.sms")
        },
    };
    let date = DatePurposes { purposes: vec![(name("sale"), 1), (name("games"), 7)] };
    for (file, body) in [
        ("command-purpose-also-denied-by", Body::PutPurpose(put)),
        ("command-date-purposes", Body::DatePurposes(date)),
    ] {
        let command = driven.command(body.clone());
        assert_round_trip(file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
    }
    let event = driven.events.last().unwrap();
    let file = "leaf-purpose-also-denied-by";
    assert_round_trip(file, event, &event.encode(), Event::decode);
    // Skip the header chunk.
    let purposes = driven.state.chunks().nth(1).unwrap();
    assert_golden("snapshot-purposes-3", &purposes);
    assert_golden("state-hash-purposes-3", &driven.state.hash());
}

#[test]
fn purpose_and_namespace_removal_match_golden() {
    let mut driven = StateHarness::at_level(3);
    driven.add_namespace("other").unwrap();
    let remove = RemoveNamespace {
        request_id: driven.next_request_id(),
        namespace: Namespace::parse("other").unwrap(),
    };
    let mistaken =
        RemovePurpose { request_id: driven.next_request_id(), purpose: name("marketing.phone") };
    for (kind, body) in
        [("namespace", Body::RemoveNamespace(remove)), ("purpose", Body::RemovePurpose(mistaken))]
    {
        let command = driven.command(body.clone());
        let file = format!("command-remove-{kind}");
        assert_round_trip(&file, &command, &command.encode(), Command::decode);
        driven.send(body).unwrap();
        let event = driven.events.last().unwrap();
        let file = format!("leaf-{kind}-removed");
        assert_round_trip(&file, event, &event.encode(), Event::decode);
    }
    for (number, section) in driven.state.chunks().skip(1).take(2).enumerate() {
        assert_golden(&format!("snapshot-removed-{number}"), &section);
    }
    assert_golden("state-hash-removed", &driven.state.hash());
}

#[test]
fn purpose_rename_matches_golden() {
    let mut driven = StateHarness::at_level(3);
    let body = Body::RenamePurpose(RenamePurpose {
        request_id: driven.next_request_id(),
        purpose: name("marketing"),
        name: name("adverts"),
    });
    let command = driven.command(body.clone());
    let file = "command-rename-purpose";
    assert_round_trip(file, &command, &command.encode(), Command::decode);
    driven.send(body).unwrap();
    let event = driven.events.last().unwrap();
    let file = "leaf-purpose-renamed";
    assert_round_trip(file, event, &event.encode(), Event::decode);
    let purposes = driven.state.chunks().nth(1).unwrap();
    assert_golden("snapshot-purposes-renamed", &purposes);
    assert_golden("state-hash-renamed", &driven.state.hash());
}
