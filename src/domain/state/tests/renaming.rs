//! A purpose that was renamed answers to each of its names.

use crate::{fixtures::*, *};

fn rename(driven: &mut Driven, text: &str, to: &str) -> Result<CommandOutcome, Refusal> {
    let request_id = driven.next_request_id();
    driven.send(Body::RenamePurpose(RenamePurpose {
        request_id,
        purpose: name(text),
        name: name(to),
    }))
}

fn restored(driven: &Driven) -> State {
    let state = State::from_chunks(driven.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert!(state.chunks().eq(driven.state.chunks()));
    state
}

#[test]
fn what_was_said_stays_and_every_name_is_valid() {
    let mut driven = Driven::new();
    driven.opt_out(&[1], &["marketing.email"]).unwrap();
    driven.opt_out(&[2], &["marketing"]).unwrap();
    made(&rename(&mut driven, "marketing.email", "marketing.mail"));
    let event = driven.events.last().unwrap();
    assert_eq!(
        event.purposes,
        names(&["marketing.mail", "marketing.email"])
    );
    made(&rename(&mut driven, "marketing", "adverts"));
    driven.state = restored(&driven);
    let all = [
        "adverts.mail",
        "adverts.email",
        "marketing.mail",
        "marketing.email",
    ];
    for purpose in all {
        assert_eq!(driven.reason(&[1], purpose), Reason::OptedOut, "{purpose}");
        assert_eq!(driven.reason(&[2], purpose), Reason::OptedOut, "{purpose}");
        assert_eq!(
            driven.reason(&[3], purpose),
            Reason::DefaultAllow,
            "{purpose}"
        );
    }
    assert_eq!(
        driven.state.registry().called(&name("marketing.email")),
        names(&all)
    );
    // New opt-outs by the oldest name, and what is registered beneath it.
    driven.opt_out(&[3], &["marketing.email"]).unwrap();
    assert_eq!(driven.reason(&[3], "adverts.mail"), Reason::OptedOut);
    driven.put(purpose("marketing.email.weekly")).unwrap();
    let weekly = driven.state.registry().get(&name("marketing.email.weekly"));
    assert_eq!(weekly.unwrap().name, name("adverts.mail.weekly"));
    assert_eq!(
        driven.reason(&[1], "adverts.email.weekly"),
        Reason::OptedOut
    );
    // To put it by an old name changes it, and registers nothing anew.
    let denied = Purpose {
        default_deny: true,
        ..purpose("marketing.email")
    };
    driven.put(denied).unwrap();
    assert_eq!(driven.reason(&[4], "adverts.mail"), Reason::DefaultDeny);
    // And back again.
    made(&rename(&mut driven, "adverts", "marketing"));
    assert_eq!(driven.reason(&[2], "adverts.mail"), Reason::OptedOut);
    driven.state = restored(&driven);
    assert_eq!(driven.reason(&[4], "marketing.email"), Reason::DefaultDeny);
}

#[test]
fn what_refers_to_it_follows() {
    let mut driven = Driven::new();
    let beside = Purpose {
        also_denied_by: names(&["marketing.email"]),
        ..purpose("analytics")
    };
    driven.put(beside).unwrap();
    driven.opt_out(&[1], &["marketing.email"]).unwrap();
    let lift = |now| ProposedChange::Override(terms(now, 30, &["marketing"]));
    let change = lift(driven.now);
    let first = made(&driven.propose("ann", change));
    made(&driven.approve("bob", first, ChangeKind::Override));
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::Overridden);
    let change = lift(driven.now);
    let second = made(&driven.propose("ann", change));
    made(&rename(&mut driven, "marketing", "adverts"));
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::Overridden);
    driven.withdraw("ann", first, ChangeKind::Override).unwrap();
    assert_eq!(driven.reason(&[1], "adverts.email"), Reason::OptedOut);
    // Proposed by the old name.
    made(&driven.approve("bob", second, ChangeKind::Override));
    assert_eq!(driven.reason(&[1], "adverts.email"), Reason::Overridden);
    let analytics = driven.state.registry().get(&name("analytics")).unwrap();
    assert_eq!(analytics.also_denied_by, names(&["adverts.email"]));
    // Out and in by two names of one purpose: the opt-out is taken.
    let reply = driven.both(&[1], &["marketing.email"], &["adverts.email"]);
    let Ok(CommandOutcome::OptOuts { refusal, .. }) = reply else {
        panic!("{reply:?}");
    };
    assert_eq!(refusal, Refusal::DuplicatePurpose);
}

#[test]
fn a_name_belongs_to_one_purpose_for_ever() {
    let mut driven = Driven::new();
    made(&rename(&mut driven, "sale", "selling"));
    driven.put(purpose("games")).unwrap();
    let request_id = driven.next_request_id();
    let remove = RemovePurpose {
        request_id,
        purpose: name("games"),
    };
    driven.send(Body::RemovePurpose(remove)).unwrap();
    for (from, to, reason) in [
        ("sharing", "sale", "NAME_TAKEN"),
        ("sharing", "selling", "NAME_TAKEN"),
        ("sharing", "games", "NAME_TAKEN"),
        ("sharing", "sale.sharing", "PARENT_DIFFERS"),
        ("marketing.email", "email", "PARENT_DIFFERS"),
        ("marketing.email", "nothing.email", "PARENT_UNKNOWN"),
        ("nothing", "something", "PURPOSE_UNKNOWN"),
        ("*", "everything", "PURPOSE_UNKNOWN"),
        ("sharing", "*", "PURPOSE_INVALID"),
    ] {
        let reply = rename(&mut driven, from, to);
        assert_eq!(refused(&reply), reason, "{from} {to}");
    }
    let again = rename(&mut driven, "sale", "selling").unwrap();
    assert!(matches!(
        again,
        CommandOutcome::Registry { changed: false, .. }
    ));
    // The signal means what it meant.
    driven.gpc(&[1]).unwrap();
    assert_eq!(driven.reason(&[1], "selling"), Reason::OptedOut);
}

#[test]
fn names_beneath_must_fit_too() {
    let mut driven = Driven::new();
    let long = format!("games.{}", "x".repeat(120));
    driven.put(purpose("games")).unwrap();
    driven.put(purpose(&long)).unwrap();
    let reply = rename(&mut driven, "games", "pastimes");
    assert_eq!(refused(&reply), "PURPOSE_INVALID");
    made(&rename(&mut driven, "games", "plays"));
    assert_eq!(driven.reason(&[1], &long), Reason::DefaultAllow);
}
