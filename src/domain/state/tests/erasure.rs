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
        }],
        keep_times: false,
    })
}

fn is_linked(driven: &StateHarness, person: u8) -> bool {
    let persons = driven
        .state
        .identifiers(&Namespace::default_namespace(), &subjects(&[person]));
    persons.unwrap().iter().any(|person| person.len() > 1)
}

fn unlink(driven: &mut StateHarness, person: u8) {
    let unlink = Unlink::new(Namespace::default_namespace(), subjects(&[person]));
    let id = registry_event_id(&driven.propose("ann", ProposedChange::Unlink(unlink)));
    driven.approve("bob", id, ChangeKind::Registry).unwrap();
}

fn device(number: u8) -> SubjectToken {
    SubjectToken::new(
        IdentifierType::parse("device").unwrap(),
        subject(number).token,
    )
}

#[test]
fn delayed_opt_in_does_not_revoke_erasure() {
    let mut driven = StateHarness::new();
    let delayed = driven.preference(Change::OptIn, &[1], &["sale"]);
    driven.now += 10;
    driven.erase(&[1]).unwrap();
    driven.now += 10;
    assert_eq!(
        rejection_reason(&driven.send(Body::SetPreference(delayed))),
        "OPTED_OUT_SINCE"
    );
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
    assert_eq!(
        driven.reason(&[3], "profiling"),
        driven.reason(&[4], "profiling")
    );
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
    let mut erase = ErasePerson {
        linked: true,
        ..driven.erasure(&[1])
    };
    erase.scope_digest = driven.state.erasure_scope(&erase).unwrap().digest();
    driven.opt_out(&[1, 2], &["sale"]).unwrap();
    assert_eq!(
        rejection_reason(&driven.send(Body::ErasePerson(erase))),
        "ERASURE_SCOPE_CHANGED"
    );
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
    assert_eq!(
        [alone, row].map(|command| command.without_erased(&erased)),
        [None, None]
    );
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
    let removal = Removal {
        revisions: vec![revision],
        completes: 1,
        ..Removal::default()
    };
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

#[test]
fn unsupported_erasure_names_its_feature_level() {
    let rejected = crate::State::default().check_erasure_support();
    assert_eq!(
        rejected,
        Err(crate::Rejection::FeatureLevelNeeded { needed: 15 })
    );
}
