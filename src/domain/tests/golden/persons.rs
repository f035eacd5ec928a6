//! Golden tests for feature level 3: identifier links, `expressed_at`, and partially accepted
//! requests in which only the opt-outs are applied.

use super::{assert_golden, assert_round_trip};
use crate::{fixtures::*, *};

fn link(driven: &mut StateHarness, numbers: &[u8]) -> Body {
    Body::LinkIdentifiers(LinkIdentifiers {
        request_id: driven.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects(numbers),
        children: Vec::new(),
        region: None,
        may_allow: false,
    })
}

#[test]
fn identifier_links_match_golden() {
    let mut driven = StateHarness::at_level(3);
    driven.opt_out(&[1], &["sale"]).unwrap();
    driven.gpc(&[2]).unwrap();
    let unlink =
        ProposedChange::Unlink(Unlink::new(Namespace::default_namespace(), subjects(&[2])));
    let recall = Body::BackfillLinks(BackfillLinks {
        spread_until: 0,
        after: 0,
        to: 9,
        persons: vec![(Namespace::default_namespace(), vec![subjects(&[1, 3]), subjects(&[4, 5])])],
    });
    let bodies = [("link", link(&mut driven, &[1, 2])), ("recall", recall)];
    for (file, body) in bodies {
        let command = driven.command(body);
        let name = format!("command-{file}");
        assert_round_trip(&name, &command, &command.encode(), Command::decode);
        driven.apply(&command).unwrap();
    }
    let change = registry_event_id(&driven.propose("ann", unlink));
    driven.approve("bob", change, ChangeKind::Registry).unwrap();
    let link_events = driven.events.iter().filter(|event| {
        event.follows.is_some()
            || matches!(event.kind, EventKind::Linked | EventKind::Unlinked)
            || event.kind == EventKind::ChangeProposed
    });
    for (number, event) in link_events.enumerate() {
        let file = format!("leaf-links-{number}");
        assert_round_trip(&file, event, &event.encode(), Event::decode);
    }
    for (number, chunk) in driven.state.chunks().enumerate() {
        assert_golden(&format!("snapshot-links-{number}"), &chunk);
    }
    assert_golden("state-hash-links", &driven.state.hash());
}

#[test]
fn expressed_at_matches_golden() {
    let mut driven = StateHarness::at_level(3);
    let set = SetPreference {
        expressed_at: Some(Millis(START - DAY)),
        ..driven.preference(Change::OptIn, &[1], &["sale"])
    };
    let rows = ImportChunk {
        import_id: driven.next_request_id(),
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows: vec![ImportRow::OptOut {
            tokens: subjects(&[2]),
            purposes: names(&["sale"]),
            expressed_at: Some(Millis(START - DAY)),
            children: Vec::new(),
            is_bounce: false,
        }],
        list: None,
        complete: None,
    };
    for (file, body) in
        [("said-before", Body::SetPreference(set)), ("import-dated", Body::ImportChunk(rows))]
    {
        let command = driven.command(body);
        let name = format!("command-{file}");
        assert_round_trip(&name, &command, &command.encode(), Command::decode);
        driven.apply(&command).unwrap();
        let event = driven.events.last().unwrap();
        assert_round_trip(&format!("leaf-{file}"), event, &event.encode(), Event::decode);
    }
}

#[test]
fn appended_rows_match_golden() {
    let mut driven = StateHarness::at_level(11);
    let command = driven.command(Body::AppendRows(AppendRows {
        namespace: Namespace::default_namespace(),
        list: ListName::parse("provider").unwrap(),
        rows: vec![ImportRow::OptOut {
            tokens: subjects(&[2]),
            purposes: names(&["sale"]),
            expressed_at: Some(Millis(START - DAY)),
            children: Vec::new(),
            is_bounce: false,
        }],
        keep_times: true,
    }));
    let encoded = command.encode();
    assert_round_trip("command-append", &command, &encoded, Command::decode);
    driven.apply(&command).unwrap();
    let event = driven.events.last().unwrap();
    assert_round_trip("leaf-append", event, &event.encode(), Event::decode);
}

#[test]
fn opt_out_with_channel_matches_golden() {
    let mut driven = StateHarness::at_level(12);
    let set = SetPreference {
        signal: Signal::Operator,
        channel: Some(Channel::Letter),
        evidence: Some(evidence("SUP-1")),
        expressed_at: Some(Millis(START - DAY)),
        ..driven.preference(Change::OptOut, &[1], &["sale"])
    };
    let command = driven.command(Body::SetPreference(set));
    let encoded = command.encode();
    assert_round_trip("command-channel", &command, &encoded, Command::decode);
    driven.apply(&command).unwrap();
    let event = driven.events.last().unwrap();
    assert_round_trip("leaf-channel", event, &event.encode(), Event::decode);
}

#[test]
fn settings_digest_matches_golden() {
    let mut driven = StateHarness::at_level(13);
    let named = |text| Namespace::parse(text).unwrap();
    let settings = TokenSettings {
        types: crate::TypeRules::default(),
        parent: Some((3, named("group"))),
        country: Region::parse("GB").ok(),
        children: vec![(named("a"), None), (named("b"), Region::parse("DE").ok())],
        ..driven.state.token_settings(&named("default"))
    };
    let opt_out = driven.preference(Change::OptOut, &[1], &["sale"]);
    let command = Command {
        settings_digest: Some(settings.digest()),
        ..driven.command(Body::SetPreference(opt_out))
    };
    let encoded = command.encode();
    assert_round_trip("command-settings-digest", &command, &encoded, Command::decode);
}

#[test]
fn partially_accepted_request_reply_matches_golden() {
    let mut driven = StateHarness::at_level(3);
    let reply = driven.opt_out(&[1], &["sale", "nosuch"]);
    assert_round_trip("reply-opt-outs", &reply, &encode_reply(&reply), decode_reply);
}

#[test]
fn erasure_encodings_are_stable() {
    let mut driven = StateHarness::at_level(15);
    driven.opt_out(&[1], &["sale"]).unwrap();
    let erase = ErasePerson {
        counts: Some(EventCounts { removed: 1, kept: 2 }),
        scope_digest: 0,
        ..driven.erasure(&[1])
    };
    let tally = Tally {
        revision: 2,
        namespace: Namespace::default_namespace(),
        opt_outs: names(&["sale"]),
        opt_ins: names(&["analytics"]),
        signal: Signal::Operator,
        channel: Some(Channel::Letter),
        day: START / DAY,
        delay_ms: 3,
        list: None,
        principal: Some(principal()),
        imported_at: Millis(START),
        violated_id: Some(driven.events[1].id),
        violated: names(&["sale"]),
    };
    let removal = Removal {
        revisions: vec![2],
        tallies: vec![tally],
        completes: 1,
        scanned_at: Millis(START),
    };
    for (name, body) in
        [("erasure", Body::ErasePerson(erase)), ("removal", Body::RemoveEvents(removal))]
    {
        let command = driven.command(body);
        assert_round_trip(&format!("command-{name}"), &command, &command.encode(), Command::decode);
        driven.apply(&command).unwrap();
        let event = driven.events.last().unwrap();
        assert_round_trip(&format!("leaf-{name}"), event, &event.encode(), Event::decode);
    }
}
