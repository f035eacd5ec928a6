//! Imported lists: kept apart from the person's own word, and taken back by two principals.

use std::collections::BTreeSet;

use crate::{fixtures::*, *};

/// A row of a list, with when the person opted out, in seconds after the start.
type Row<'a> = (&'a [u8], &'a str, Option<u64>);

fn list(text: &str) -> ListName {
    ListName::parse(text).unwrap()
}

/// Imports a list. Returns the import's id, and how many rows said anything new.
fn import(driven: &mut Driven, name: &str, rows: &[Row<'_>]) -> (RequestId, u64) {
    let import_id = driven.next_request_id();
    let changed = go_on(driven, name, import_id, 0, rows).unwrap();
    (import_id, changed)
}

fn go_on(
    driven: &mut Driven,
    name: &str,
    import_id: RequestId,
    first_row: u64,
    rows: &[Row<'_>],
) -> Result<u64, Refusal> {
    let row = |(who, purpose, said_at): &Row<'_>| ImportRow::OptOut {
        tokens: subjects(who),
        purposes: names(&[purpose]),
        expressed_at: said_at.map(|at| Millis(START + at * 1_000)),
        children: Vec::new(),
    };
    let reply = driven.send(Body::ImportChunk(ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row,
        rows: rows.iter().map(row).collect(),
        list: Some(list(name)),
    }));
    let CommandOutcome::Import {
        changed, refusals, ..
    } = reply?
    else {
        panic!("another outcome");
    };
    assert!(refusals.is_empty(), "{refusals:?}");
    Ok(changed)
}

/// Undoes an import as the cluster does it: approved by a second principal, and ended for all whom the journal names.
fn undo(driven: &mut Driven, import_id: RequestId) {
    let change = ProposedChange::UndoImport(UndoImport {
        namespace: Namespace::default_namespace(),
        import_id,
    });
    let proposed = driven.propose("ada", change).unwrap();
    let CommandOutcome::Registry { event_id, .. } = proposed else {
        panic!("{proposed:?}");
    };
    let approved = driven.approve("grace", event_id.unwrap(), ChangeKind::Registry);
    approved.unwrap();
    for (namespace, list, after, until) in driven.state.ending() {
        let named = driven.events.iter().filter(|event| {
            let of_list = event.list.as_ref().is_some_and(|it| it.name == list);
            of_list && event.follows.is_none() && event.revision > after
        });
        let tokens: BTreeSet<SubjectToken> = named.flat_map(Event::named).cloned().collect();
        let end = EndUndone {
            namespace,
            list,
            tokens: tokens.into_iter().collect(),
            after,
            to: until,
        };
        driven.send(Body::EndUndone(end)).unwrap();
    }
    assert!(driven.state.ending().is_empty());
}

fn allows(driven: &Driven, who: &[u8], purpose: &str) -> bool {
    driven.verdict(who, purpose).decision == Decision::Allow
}

#[test]
fn a_list_denies_until_the_person_consents_and_says_nothing_new_by_coming_again() {
    let mut driven = Driven::new();
    assert_eq!(import(&mut driven, "nightly", &[(&[1], "sale", None)]).1, 1);
    assert!(!allows(&driven, &[1], "sale"));
    driven.now += 60_000;
    driven.opt_in(&[1], &["sale"]).unwrap();
    assert!(allows(&driven, &[1], "sale"));
    driven.now += 3 * DAY;
    assert_eq!(import(&mut driven, "nightly", &[(&[1], "sale", None)]).1, 0);
    assert!(allows(&driven, &[1], "sale"), "she stood there before");
    // Another list may know something newer.
    assert_eq!(import(&mut driven, "bounces", &[(&[1], "sale", None)]).1, 1);
    assert!(!allows(&driven, &[1], "sale"));
}

#[test]
fn a_list_without_a_name_may_be_another_one() {
    let mut driven = Driven::new();
    import(&mut driven, "unnamed", &[(&[1], "sale", None)]);
    driven.now += 60_000;
    assert_eq!(import(&mut driven, "unnamed", &[(&[1], "sale", None)]).1, 0);
    driven.opt_in(&[1], &["sale"]).unwrap();
    driven.now += 60_000;
    assert_eq!(import(&mut driven, "unnamed", &[(&[1], "sale", None)]).1, 1);
    assert!(!allows(&driven, &[1], "sale"));
}

#[test]
fn a_row_with_a_time_denies_from_then_on() {
    let mut driven = Driven::new();
    driven.now += 3_600_000;
    driven.opt_in(&[1], &["sale"]).unwrap();
    driven.now += 3_600_000;
    import(&mut driven, "nightly", &[(&[1], "sale", Some(60))]);
    assert!(allows(&driven, &[1], "sale"), "the consent is newer");
    import(&mut driven, "nightly", &[(&[1], "sale", Some(5_000))]);
    assert!(!allows(&driven, &[1], "sale"));
    // Whoever is missing from the next file stays denied.
    import(&mut driven, "nightly", &[(&[2], "sale", None)]);
    assert!(!allows(&driven, &[1], "sale"));
}

#[test]
fn an_undone_import_takes_back_what_it_alone_said_and_nobodys_own_word() {
    let mut driven = Driven::new();
    import(&mut driven, "nightly", &[(&[1], "sale", None)]);
    driven.opt_out(&[3], &["sale"]).unwrap();
    driven.now += DAY;
    let rows: [Row<'_>; 4] = [
        (&[1], "sale", None),
        (&[2], "sale", None),
        (&[3], "sale", None),
        (&[4], "sale", None),
    ];
    let (wrong, _) = import(&mut driven, "nightly", &rows);
    import(&mut driven, "bounces", &[(&[4], "sale", None)]);
    undo(&mut driven, wrong);
    assert!(allows(&driven, &[2], "sale"));
    for (stays, why) in [
        (1, "an earlier import names her too"),
        (3, "she said it herself"),
        (4, "another list names her"),
    ] {
        assert!(!allows(&driven, &[stays], "sale"), "{why}");
    }
    let again = ProposedChange::UndoImport(UndoImport {
        namespace: Namespace::default_namespace(),
        import_id: wrong,
    });
    let refused = driven.propose("ada", again).unwrap_err();
    assert_eq!(refused.reason(), "IMPORT_UNKNOWN");
    assert_eq!(restored(&driven.state).hash(), driven.state.hash());
}

#[test]
fn all_imports_that_name_somebody_have_to_be_undone() {
    let mut driven = Driven::new();
    let each: Vec<RequestId> = (0..3)
        .map(|_| import(&mut driven, "nightly", &[(&[1], "sale", None)]).0)
        .collect();
    for (at, import_id) in [2, 0, 1].into_iter().zip([&each[2], &each[0], &each[1]]) {
        assert!(!allows(&driven, &[1], "sale"), "before {at}");
        undo(&mut driven, *import_id);
    }
    assert!(allows(&driven, &[1], "sale"));
}

#[test]
fn links_of_an_undone_import_end_with_what_came_by_them() {
    let mut driven = Driven::new();
    // Two persons, each with two identifiers, and a list that takes them for one.
    driven.opt_out(&[1, 2], &["analytics"]).unwrap();
    driven.opt_out(&[3, 4], &["analytics"]).unwrap();
    let (wrong, _) = import(&mut driven, "crm", &[(&[2, 3], "sale", None)]);
    for who in 1..=4 {
        assert!(!allows(&driven, &[who], "sale"), "{who} is one person's");
    }
    driven.opt_out(&[1], &["sharing"]).unwrap();
    assert!(
        !allows(&driven, &[4], "sharing"),
        "it came by the list's link"
    );
    undo(&mut driven, wrong);
    for who in 1..=4 {
        assert!(allows(&driven, &[who], "sale"), "{who}");
        assert!(!allows(&driven, &[who], "analytics"), "{who} said it");
    }
    for (who, allowed) in [(1, false), (2, false), (3, true), (4, true)] {
        assert_eq!(allows(&driven, &[who], "sharing"), allowed, "{who}");
    }
    // What each said links her identifiers still.
    driven.opt_out(&[3], &["marketing"]).unwrap();
    assert!(!allows(&driven, &[4], "marketing"));
    assert!(allows(&driven, &[1], "marketing"));
}

#[test]
fn who_is_taken_off_a_list_stays_on_the_others_and_keeps_her_word() {
    let mut driven = Driven::new();
    import(
        &mut driven,
        "drop",
        &[(&[1], "sale", None), (&[2], "sale", None)],
    );
    import(&mut driven, "bounces", &[(&[2], "sale", None)]);
    driven.opt_out(&[1], &["sharing"]).unwrap();
    let leave = |driven: &mut Driven, who: u8| {
        let mut set = driven.preference(Change::OptIn, &[who], &["sale", "sharing"]);
        set.list = Some(list("drop"));
        driven.send(Body::SetPreference(set))
    };
    leave(&mut driven, 1).unwrap();
    assert!(allows(&driven, &[1], "sale"));
    assert!(!allows(&driven, &[1], "sharing"), "her own word stays");
    assert!(driven.events.last().unwrap().evidence_sha256.is_some());
    leave(&mut driven, 2).unwrap();
    assert!(!allows(&driven, &[2], "sale"), "the other list stays");
    assert_eq!(leave(&mut driven, 3).unwrap_err().reason(), "NOT_LISTED");
    // It is no consent, either.
    assert!(!allows(&driven, &[1], "ai_training"));
}

#[test]
fn what_a_list_says_comes_back_from_a_snapshot_and_from_its_events() {
    let mut driven = Driven::new();
    let (wrong, _) = import(&mut driven, "crm", &[(&[1, 2], "sale", None)]);
    import(&mut driven, "crm", &[(&[1], "sale", None)]);
    let mut back = restored(&driven.state);
    assert_eq!(back.hash(), driven.state.hash());
    let mut rebuilt = State::default();
    for event in &driven.events {
        rebuilt.fold(event).unwrap();
    }
    assert_eq!(rebuilt.hash(), driven.state.hash());
    std::mem::swap(&mut back, &mut driven.state);
    undo(&mut driven, wrong);
    assert!(
        !allows(&driven, &[1], "sale"),
        "the second import is remembered"
    );
    assert!(allows(&driven, &[2], "sale"));
}

#[test]
fn imports_of_one_list_may_go_on_side_by_side() {
    let mut driven = Driven::new();
    let (first, _) = import(&mut driven, "crm", &[(&[8], "sale", None)]);
    import(&mut driven, "crm", &[(&[1], "sale", None)]);
    go_on(&mut driven, "crm", first, 1, &[(&[1], "sale", None)]).unwrap();
    let (third, _) = import(&mut driven, "crm", &[(&[9], "sale", None)]);
    undo(&mut driven, third);
    assert!(
        !allows(&driven, &[1], "sale"),
        "nobody undid what names her"
    );
    undo(&mut driven, first);
    assert!(!allows(&driven, &[1], "sale"), "the second names her");
    let late = go_on(&mut driven, "crm", first, 2, &[(&[7], "sale", None)]);
    assert_eq!(late.unwrap_err().reason(), "IMPORT_UNKNOWN");
}

#[test]
fn a_consent_to_a_part_doesnt_end_what_an_earlier_import_says_of_the_whole() {
    let mut driven = Driven::new();
    import(&mut driven, "crm", &[(&[1], "marketing", Some(0))]);
    driven.now += 60_000;
    driven.opt_in(&[1], &["marketing.email"]).unwrap();
    driven.now += 60_000;
    let (later, _) = import(&mut driven, "crm", &[(&[1], "marketing", Some(100))]);
    undo(&mut driven, later);
    assert!(!allows(&driven, &[1], "marketing.sms"));
}

#[test]
fn an_opt_in_lifts_no_list_that_its_author_has_not_seen() {
    let mut driven = Driven::new();
    driven.opt_out(&[1], &["analytics"]).unwrap();
    let seen = driven
        .state
        .last_revision_of(&Namespace::default_namespace(), &subjects(&[1]));
    import(&mut driven, "crm", &[(&[1], "sale", None)]);
    let mut set = driven.preference(Change::OptIn, &[1], &["sale"]);
    set.if_last_revision = Some(seen);
    let refused = driven.send(Body::SetPreference(set)).unwrap_err();
    assert_eq!(refused.reason(), "SUBJECT_CHANGED");
    // Said again after the list came, a consent counts anew.
    driven.now += 1_000;
    driven.opt_in(&[1], &["sale"]).unwrap();
    driven.now += 1_000;
    import(&mut driven, "bounces", &[(&[1], "sale", None)]);
    driven.now += 1_000;
    driven.opt_in(&[1], &["sale"]).unwrap();
    assert!(allows(&driven, &[1], "sale"));
}

#[test]
fn under_its_several_tokens_an_identifier_is_read_as_one() {
    let mut driven = Driven::new();
    let tokens = |second| {
        let mut tokens = subjects(&[1, 2]);
        tokens[1].role = second;
        tokens
    };
    let asked = |driven: &Driven, second, purpose: &str| {
        decide(&driven.state, "default", &tokens(second), purpose)
            .unwrap()
            .decision
    };
    driven.opt_out(&[1], &["marketing.email", "sale"]).unwrap();
    driven.now += 1_000;
    let mut waits = driven.preference(Change::OptOut, &[2], &["marketing.email"]);
    waits.signal = Signal::Unconfirmed;
    waits.evidence = Some(evidence("typed an address"));
    driven.send(Body::SetPreference(waits)).unwrap();
    assert_eq!(
        asked(&driven, Role::Also, "marketing"),
        Decision::Deny,
        "not confirmed yet"
    );
    driven.opt_in(&[2], &["sale", "ai_training"]).unwrap();
    assert_eq!(
        asked(&driven, Role::Also, "sale"),
        Decision::Allow,
        "her newest word"
    );
    assert_eq!(asked(&driven, Role::Also, "ai_training"), Decision::Allow);
    // As two persons, the stricter answer counts; and who shares the end of a number consents to nothing.
    assert_eq!(asked(&driven, Role::Named, "sale"), Decision::Deny);
    assert_eq!(asked(&driven, Role::End, "ai_training"), Decision::Deny);
}

#[test]
fn a_newer_row_holds_for_the_persons_other_identifiers_too() {
    let mut driven = Driven::new();
    driven.opt_out(&[1, 2], &["analytics"]).unwrap();
    let (first, _) = import(&mut driven, "crm", &[(&[1], "sale", Some(0))]);
    let (second, _) = import(&mut driven, "crm", &[(&[2], "sale", Some(0))]);
    driven.now += 60_000;
    driven.opt_in(&[1, 2], &["sale"]).unwrap();
    driven.now += 60_000;
    let row: [Row<'_>; 1] = [(&[1], "sale", Some(100))];
    let (newer, changed) = import(&mut driven, "crm", &row);
    assert_eq!(changed, 1);
    for who in 1..=2 {
        assert!(!allows(&driven, &[who], "sale"), "{who}");
    }
    let before = driven.state.revision();
    import(&mut driven, "crm", &row);
    assert_eq!(driven.state.revision(), before, "it says nothing new");
    for import_id in [first, second, newer] {
        undo(&mut driven, import_id);
    }
    assert!(!allows(&driven, &[1], "sale"), "the last import names her");
}

#[test]
fn who_leaves_a_list_keeps_what_she_said_under_her_other_identifiers() {
    let mut driven = Driven::new();
    import(&mut driven, "crm", &[(&[1, 2], "sale", None)]);
    driven.opt_out(&[1], &["sharing"]).unwrap();
    assert!(!allows(&driven, &[2], "sharing"));
    let mut set = driven.preference(Change::OptIn, &[1, 2], &["sale"]);
    set.list = Some(list("crm"));
    driven.send(Body::SetPreference(set)).unwrap();
    for who in 1..=2 {
        assert!(allows(&driven, &[who], "sale"), "{who}");
        assert!(!allows(&driven, &[who], "sharing"), "{who}");
    }
}

#[test]
fn links_end_only_with_the_imports_that_made_them() {
    let mut driven = Driven::new();
    import(&mut driven, "crm", &[(&[1, 2], "sale", Some(0))]);
    import(
        &mut driven,
        "crm",
        &[(&[3], "sale", None), (&[4], "sale", None)],
    );
    driven.now += 60_000;
    driven.opt_in(&[1], &["sale"]).unwrap();
    driven.opt_in(&[2], &["sale"]).unwrap();
    driven.now += 60_000;
    let rows: [Row<'_>; 3] = [
        (&[1], "sale", Some(100)),
        (&[2], "sale", Some(100)),
        (&[3, 4], "sale", None),
    ];
    let (wrong, _) = import(&mut driven, "crm", &rows);
    driven.opt_out(&[1], &["sharing"]).unwrap();
    driven.opt_out(&[3], &["sharing"]).unwrap();
    assert!(!allows(&driven, &[4], "sharing"));
    driven.state = restored(&driven.state);
    undo(&mut driven, wrong);
    assert!(
        !allows(&driven, &[2], "sharing"),
        "an earlier import links them"
    );
    assert!(
        allows(&driven, &[4], "sharing"),
        "that import alone linked them"
    );
    assert!(
        !allows(&driven, &[4], "sale"),
        "an earlier import names her"
    );
}

#[test]
fn a_list_without_a_name_denies_anew_by_numbers_without_a_country() {
    let mut driven = Driven::new();
    let phone = IdentifierType::parse("phone").unwrap();
    let token = |n: u8, role| SubjectToken {
        identifier_type: phone.clone(),
        role,
        ..subject(n)
    };
    let asked = [token(1, Role::Named), token(2, Role::End)];
    let listed = |driven: &mut Driven| {
        let row = ImportRow::OptOut {
            tokens: vec![token(2, Role::Named)],
            purposes: names(&["sale"]),
            expressed_at: None,
            children: Vec::new(),
        };
        let import_id = driven.next_request_id();
        let chunk = ImportChunk {
            import_id,
            namespace: Namespace::default_namespace(),
            schema_version: 0,
            first_row: 0,
            rows: vec![row],
            list: Some(ListName::unnamed()),
        };
        driven.send(Body::ImportChunk(chunk)).unwrap();
    };
    let decided = |driven: &Driven| {
        decide(&driven.state, "default", &asked, "sale")
            .unwrap()
            .decision
    };
    listed(&mut driven);
    assert_eq!(decided(&driven), Decision::Deny);
    driven.now += 60_000;
    let seen = driven
        .state
        .last_revision_of(&Namespace::default_namespace(), &asked);
    let opt_in = |driven: &mut Driven, seen| {
        let mut set = driven.preference(Change::OptIn, &[1], &["sale"]);
        set.tokens = asked.to_vec();
        set.if_last_revision = Some(seen);
        driven.send(Body::SetPreference(set))
    };
    opt_in(&mut driven, seen).unwrap();
    assert_eq!(decided(&driven), Decision::Allow);
    let strangers = [token(3, Role::Named), token(2, Role::End)];
    let both = [&asked[..], &strangers].concat();
    let both = decide(&driven.state, "default", &both, "sale").unwrap();
    assert_eq!(
        both.decision,
        Decision::Deny,
        "the other number consented to nothing"
    );
    driven.now += 60_000;
    let seen = driven
        .state
        .last_revision_of(&Namespace::default_namespace(), &asked);
    listed(&mut driven);
    assert_eq!(decided(&driven), Decision::Deny);
    let refused = opt_in(&mut driven, seen).unwrap_err();
    assert_eq!(
        refused.reason(),
        "SUBJECT_CHANGED",
        "its author has not seen the list"
    );
}

#[test]
fn a_restore_releases_nobody_whom_another_import_named_again() {
    let mut driven = Driven::new();
    let (wrong, _) = import(&mut driven, "nightly", &[(&[1], "sale", None)]);
    let (right, news) = import(&mut driven, "nightly", &[(&[1], "sale", None)]);
    assert_eq!(news, 0, "no event tells of it");
    undo(&mut driven, wrong);
    assert!(!allows(&driven, &[1], "sale"));

    let mut state = State::default();
    for event in &driven.events {
        state.follow(event).unwrap();
    }
    state.complete_from(&driven.state, false);
    driven.state = state;
    let now = Millis(driven.now);
    let id = EventId::new(now, [5; 10]);
    driven.state.restore_as(refounded(), id, now).unwrap();
    assert!(driven.state.ending().is_empty());
    let change = UndoImport {
        namespace: Namespace::default_namespace(),
        import_id: right,
    };
    let refused = driven.state.import_to_undo(&change);
    assert_eq!(refused.unwrap_err(), Refusal::ImportUnknown);
    driven.now += 10;
    import(&mut driven, "nightly", &[(&[2], "sale", None)]);
    let (newest, _) = import(&mut driven, "nightly", &[(&[3], "sale", None)]);
    undo(&mut driven, newest);
    assert!(!allows(&driven, &[1], "sale") && !allows(&driven, &[2], "sale"));
    assert!(allows(&driven, &[3], "sale"));
}
