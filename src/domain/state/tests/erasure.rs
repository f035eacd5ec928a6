//! Erasure of a person.

use crate::{fixtures::*, *};

fn rows(people: &[u8]) -> Body {
    Body::AppendRows(AppendRows {
        namespace: Namespace::default_namespace(),
        list: ListName::parse("crm").unwrap(),
        rows: vec![ImportRow::OptOut {
            tokens: subjects(people),
            purposes: names(&["sale"]),
            expressed_at: None,
            children: Vec::new(),
            is_bounce: false,
        }],
        keep_times: false,
    })
}

fn is_linked(driven: &StateHarness, person: u8) -> bool {
    let persons = driven.state.identifiers(&Namespace::default_namespace(), &subjects(&[person]));
    persons.unwrap().iter().any(|person| person.len() > 1)
}

fn unlink(driven: &mut StateHarness, person: u8) {
    let unlink = Unlink::new(Namespace::default_namespace(), subjects(&[person]));
    let id = registry_event_id(&driven.propose("ann", ProposedChange::Unlink(unlink)));
    driven.approve("bob", id, ChangeKind::Registry).unwrap();
}

fn device(number: u8) -> SubjectToken {
    SubjectToken::new(IdentifierType::parse("device").unwrap(), subject(number).token)
}

#[test]
fn delayed_opt_in_does_not_revoke_erasure() {
    let mut driven = StateHarness::new();
    let delayed = driven.preference(Change::OptIn, &[1], &["sale"]);
    driven.now += 10;
    driven.erase(&[1]).unwrap();
    driven.now += 10;
    assert_eq!(rejection_reason(&driven.send(Body::SetPreference(delayed))), "OPTED_OUT_SINCE");
    driven.opt_in(&[1], &["sale"]).unwrap();
    assert_eq!(driven.reason(&[1], "sale"), Reason::OptedIn);
}

#[test]
fn lists_link_an_erased_person_only_after_an_opt_in() {
    let mut driven = StateHarness::new();
    driven.erase(&[1]).unwrap();
    driven.send(rows(&[1, 2])).unwrap();
    assert!(!is_linked(&driven, 1));
    assert_eq!(driven.reason(&[2], "analytics"), Reason::DefaultAllow);
    driven.now += 10;
    driven.opt_in(&[1], &["analytics"]).unwrap();
    driven.send(rows(&[1, 3])).unwrap();
    assert!(is_linked(&driven, 1));
    assert_eq!(driven.reason(&[3], "profiling"), driven.reason(&[4], "profiling"));
}

#[test]
fn inherited_opt_out_survives_unlinking_another_identifier() {
    let mut driven = StateHarness::new();
    driven.opt_out(&[1, 2, 3], &["analytics"]).unwrap();
    driven.opt_out(&[1], &["sale"]).unwrap();
    driven.now += 10;
    driven.opt_in(&[3], &["sale"]).unwrap();
    driven.erase(&[1]).unwrap();
    unlink(&mut driven, 3);
    assert_eq!(driven.reason(&[2], "sale"), Reason::OptedOut);
}

#[test]
fn opt_out_inherited_through_the_erased_survives_unlinking() {
    let mut driven = StateHarness::new();
    driven.opt_out(&[1, 2, 3], &["analytics"]).unwrap();
    driven.send(rows(&[1, 4])).unwrap();
    driven.opt_out(&[4], &["profiling"]).unwrap();
    driven.now += 10;
    driven.opt_in(&[3], &["profiling"]).unwrap();
    driven.erase(&[1]).unwrap();
    unlink(&mut driven, 3);
    assert_eq!(driven.reason(&[2], "profiling"), Reason::OptedOut);
}

#[test]
fn changed_scope_rejects_the_erasure() {
    let mut driven = StateHarness::new();
    let mut erase = ErasePerson { linked: true, ..driven.erasure(&[1]) };
    erase.scope_digest = driven.state.erasure_scope(&erase).unwrap().digest();
    driven.opt_out(&[1, 2], &["sale"]).unwrap();
    assert_eq!(rejection_reason(&driven.send(Body::ErasePerson(erase))), "ERASURE_SCOPE_CHANGED");
    assert!(is_linked(&driven, 1));
}

#[test]
fn saved_command_loses_only_the_erased_tokens() {
    let mut driven = StateHarness::new();
    let opt_out = |driven: &mut StateHarness, people: &[u8]| {
        let set = driven.preference(Change::OptOut, people, &["sale"]);
        driven.command(Body::SetPreference(set))
    };
    let (alone, shared) = (opt_out(&mut driven, &[1]), opt_out(&mut driven, &[1, 2]));
    let row = driven.command(rows(&[1]));
    driven.erase(&[1]).unwrap();
    driven.now += 10;
    let (later, erased) = (opt_out(&mut driven, &[1]), driven.state.erased_subjects());
    assert_eq!([alone, row].map(|command| command.without_erased(&erased)), [None, None]);
    assert_eq!(later.clone().without_erased(&erased), Some(later));
    let Body::SetPreference(set) = shared.without_erased(&erased).unwrap().body else {
        panic!("the kind of command changed");
    };
    assert_eq!(set.tokens, subjects(&[2]));
}

#[test]
fn only_the_persons_own_opt_out_reaches_a_later_link() {
    let mut driven = StateHarness::new();
    driven.opt_out(&[1], &["*"]).unwrap();
    for (person, other, reason) in [(1, 2, Reason::OptedOut), (3, 4, Reason::DefaultAllow)] {
        driven.erase(&[person]).unwrap();
        driven.opt_out(&[person, other], &["sale"]).unwrap();
        assert_eq!(driven.reason(&[other], "analytics"), reason);
    }
}

#[test]
fn removed_request_is_neither_confirmed_nor_applied_again() {
    let mut driven = StateHarness::new();
    let opt_in = Body::SetPreference(driven.preference(Change::OptIn, &[1], &["sale"]));
    let (_, revision, _) = preference_outcome(&driven.send(opt_in.clone()));
    driven.erase(&[1]).unwrap();
    let removal = Removal { revisions: vec![revision], completes: 1, ..Removal::default() };
    driven.send(Body::RemoveEvents(removal)).unwrap();
    driven.state = restored(&driven.state);
    assert_eq!(rejection_reason(&driven.send(opt_in)), "REQUEST_ID_REUSED");
}

#[test]
fn shared_device_keeps_the_evidence_of_other_people() {
    let mut driven = StateHarness::new();
    let device = device(9);
    let revisions =
        [(&[1][..], "sale"), (&[2], "sale"), (&[], "analytics")].map(|(people, purpose)| {
            let mut opt_in = driven.preference(Change::OptIn, people, &[purpose]);
            opt_in.tokens.push(device.clone());
            preference_outcome(&driven.send(Body::SetPreference(opt_in))).1
        });
    let mut erase = driven.erasure(&[1]);
    erase.tokens.push(device);
    driven.send(Body::ErasePerson(erase)).unwrap();
    assert_eq!(
        revisions.map(|revision| driven.state.evidence_key(revision).is_some()),
        [false, true, false]
    );
}

#[test]
fn evidence_is_destroyed_with_its_last_device() {
    let mut driven = StateHarness::new();
    let mut opt_in = driven.preference(Change::OptIn, &[], &["sale"]);
    opt_in.tokens = vec![device(8), device(9)];
    let (_, revision, _) = preference_outcome(&driven.send(Body::SetPreference(opt_in)));
    for (number, is_kept) in [(8, true), (9, false)] {
        let mut erase = driven.erasure(&[]);
        erase.tokens.push(device(number));
        driven.send(Body::ErasePerson(erase)).unwrap();
        assert_eq!(driven.state.evidence_key(revision).is_some(), is_kept);
    }
}

/// Parses identifiers such as `email:1 account:2`.
fn typed(text: &str) -> Vec<SubjectToken> {
    let parse = |one: &str| {
        let (name, number) = one.split_once(':').unwrap();
        SubjectToken::new(
            IdentifierType::parse(name).unwrap(),
            subject(number.parse().unwrap()).token,
        )
    };
    text.split(' ').map(parse).collect()
}

fn choose(driven: &mut StateHarness, change: Change, who: &str, purpose: &str) -> Revision {
    driven.now += 10;
    let mut set = driven.preference(change, &[], &[purpose]);
    set.tokens = typed(who);
    preference_outcome(&driven.send(Body::SetPreference(set))).1
}

#[test]
fn other_account_keeps_its_evidence_unless_it_is_meant() {
    const ADA: &str = "email:1 account:2 phone:3";
    const BOB: &str = "email:4 account:5 phone:3";
    let (only_ada, both) = (Some([false, true]), Some([false, false]));
    // Before feature level 20, a shared number joins two people.
    let joined = [
        ([ADA, BOB], "email:1", true, false, None),
        ([ADA, BOB], "email:1 account:2", true, false, None),
        ([ADA, BOB], "email:1", true, true, both),
        (["email:1 phone:3", BOB], "email:1", true, false, None),
        ([ADA, "email:4 phone:3"], "account:2", true, false, None),
    ];
    let separate = joined
        .map(|(people, named, linked, several, _)| (people, named, linked, several, only_ada));
    let common = [
        ([ADA, "email:1 account:5"], "account:2", true, false, None),
        ([ADA, "email:1 account:5"], "account:2", true, true, both),
        ([ADA, BOB], "phone:3", false, false, None),
        ([ADA, "email:4 phone:3"], "phone:3", false, false, Some([true; 2])),
        ([ADA, "email:1 account:5"], "email:1", false, false, None),
        ([ADA, "email:1 account:5"], ADA, false, false, only_ada),
        ([ADA, BOB], ADA, false, false, only_ada),
        ([ADA, BOB], "email:1", false, false, only_ada),
        ([ADA, BOB], "email:1 phone:3", false, false, only_ada),
        (["email:1 phone:3", BOB], "email:1 phone:3", false, false, only_ada),
        ([ADA, "email:4 account:5"], "phone:3", false, false, only_ada),
        ([ADA, "email:4 account:5"], "email:1", true, false, only_ada),
        ([ADA, BOB], "account:2 account:5", true, false, both),
        ([ADA, BOB], ADA, false, true, both),
        ([ADA, "email:4 phone:3"], ADA, false, false, only_ada),
        ([ADA, "email:4 account:2 phone:3"], "email:1", true, false, both),
    ];
    let earlier = joined.into_iter().chain(common).map(|case| (19, case));
    let current = separate.into_iter().chain(common).map(|case| (FEATURE_LEVEL, case));
    for (level, (people, named, linked, several_accounts, kept)) in earlier.chain(current) {
        let mut driven = StateHarness { request_id_offset_ms: 1, ..StateHarness::at_level(level) };
        let revisions = people.map(|who| choose(&mut driven, Change::OptIn, who, "profiling"));
        for _repeat in 0..2 {
            let before = driven.state.revision();
            let erase = ErasePerson {
                tokens: typed(named),
                linked,
                several_accounts,
                ..driven.erasure(&[])
            };
            let rejection = driven.send(Body::ErasePerson(erase)).err();
            assert_eq!(
                rejection,
                kept.is_none().then_some(Rejection::SeveralAccounts),
                "{level}: {named} of {people:?}"
            );
            assert_eq!(driven.state.revision() == before, kept.is_none());
            let found = revisions.map(|revision| driven.state.evidence_key(revision).is_some());
            assert_eq!(found, kept.unwrap_or([true; 2]), "{level}: {named} of {people:?}");
        }
    }
}

#[test]
fn device_does_not_keep_the_events_of_an_erased_person() {
    for (who, named, is_removable) in [
        ("email:1 device:8 ctv:9", "email:1", true),
        ("email:1 account:2 device:8", "email:1", false),
        ("email:1 device:8", "device:8", false),
        ("device:8 device:9", "device:8", false),
        ("device:8", "email:1", false),
    ] {
        let mut driven = StateHarness::new();
        choose(&mut driven, Change::OptOut, who, "sale");
        let event = driven.events.last().unwrap().clone();
        let erase = ErasePerson { tokens: typed(named), ..driven.erasure(&[]) };
        driven.send(Body::ErasePerson(erase)).unwrap();
        assert_eq!(driven.state.erased_subjects().is_removable(&event), is_removable, "{who}");
    }
}

#[test]
fn restated_opt_outs_keep_their_dates_and_decisions() {
    let mut driven = StateHarness::new();
    choose(&mut driven, Change::OptOut, "email:1 device:9", "marketing");
    let stated_at = Millis(driven.now);
    choose(&mut driven, Change::OptOut, "email:1 device:9", "sale");
    for purpose in ["sale", "marketing.sms"] {
        choose(&mut driven, Change::OptIn, "device:9", purpose);
    }
    driven.erase(&[1]).unwrap();
    let start = driven.events.len();
    let restate =
        RestateOptOuts { namespace: Namespace::default_namespace(), tokens: vec![device(9)] };
    driven.send(Body::RestateOptOuts(restate)).unwrap();
    let [event] = &driven.events[start..] else { panic!("expected one event") };
    assert_eq!(event.changes(), [(&name("marketing"), Change::OptOut)]);
    assert_eq!(event.expressed_at, Some(stated_at));
    assert!(!driven.state.erased_subjects().is_removable(event));
    assert_eq!(
        ["marketing.email", "marketing.sms", "sale"].map(|purpose| driven.reason(&[9], purpose)),
        [Reason::OptedOut, Reason::OptedIn, Reason::OptedIn]
    );
}

#[test]
fn former_owner_of_a_number_keeps_evidence() {
    let mut driven = StateHarness::new();
    let bob = choose(&mut driven, Change::OptIn, "email:4 account:5 phone:3", "profiling");
    let unlink = Unlink::new(Namespace::default_namespace(), typed("phone:3"));
    let change = registry_event_id(&driven.propose("ann", ProposedChange::Unlink(unlink)));
    driven.approve("grace", change, ChangeKind::Registry).unwrap();
    let ada = choose(&mut driven, Change::OptIn, "email:1 account:2 phone:3", "profiling");
    let erase = ErasePerson { tokens: typed("email:1"), linked: true, ..driven.erasure(&[]) };
    driven.send(Body::ErasePerson(erase)).unwrap();
    assert_eq!(
        [ada, bob].map(|revision| driven.state.evidence_key(revision).is_some()),
        [false, true]
    );
}
