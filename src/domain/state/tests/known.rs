//! What comes late or again lifts nothing that its author cannot have known of.

use crate::{fixtures::*, *};

const MINUTE: u64 = 60_000;

/// Something that happens between an opt-in and its arrival.
type Meanwhile<'a> = &'a dyn Fn(&mut Driven);

/// An opt-in to `sale` that was made, and is on its way while something else happens.
fn held(driven: &mut Driven, meanwhile: Meanwhile) -> SetPreference {
    driven.now += MINUTE;
    let set = driven.preference(Change::OptIn, &[1], &["sale"]);
    driven.now += 1_000;
    meanwhile(driven);
    driven.now += 1_000;
    set
}

fn import(driven: &mut Driven) {
    let rows = vec![ImportRow::OptOut {
        tokens: subjects(&[1]),
        purposes: names(&["sale"]),
        expressed_at: None,
        children: Vec::new(),
    }];
    let import_id = driven.next_request_id();
    let chunk = ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows,
        list: None,
    };
    driven.send(Body::ImportChunk(chunk)).unwrap();
}

#[test]
fn an_opt_in_lifts_no_opt_out_that_came_after_it_was_made() {
    let opt_out = |driven: &mut Driven| drop(driven.opt_out(&[1], &["sale"]).unwrap());
    let cases: [(&str, Meanwhile); 6] = [
        ("the person's own", &opt_out),
        ("from everything", &|it| {
            drop(it.opt_out(&[1], &["*"]).unwrap());
        }),
        ("with another identifier", &|it| {
            drop(it.opt_out(&[2, 1], &["sale"]).unwrap());
        }),
        ("beside an opt-in", &|it| {
            drop(it.both(&[1], &["sale"], &["analytics"]).unwrap());
        }),
        ("a row of an import", &import),
        ("a signal", &|it| drop(it.gpc(&[1]).unwrap())),
    ];
    for (what, meanwhile) in cases {
        // The first time, and as a repeat, which makes no event.
        for before in [false, true] {
            let mut driven = Driven::new();
            if before {
                meanwhile(&mut driven);
            }
            let set = held(&mut driven, meanwhile);
            let repeated_signal = before && what == "a signal";
            // Neither after a snapshot, nor when it is sent a third time.
            driven.state = State::from_chunks(driven.state.chunks().map(Ok::<_, ()>)).unwrap();
            for _ in 0..2 {
                let reply = driven.send(Body::SetPreference(set.clone()));
                // The consent that came in time would have outweighed the same signal again.
                if repeated_signal {
                    reply.unwrap();
                    assert_eq!(driven.reason(&[1], "sale"), Reason::OptedIn);
                } else {
                    assert_eq!(refused(&reply), "OPTED_OUT_SINCE", "{what}, {before}");
                    assert_eq!(driven.reason(&[1], "sale"), Reason::OptedOut, "{what}");
                }
            }
            driven.opt_in(&[1], &["sale"]).unwrap();
            assert_eq!(driven.reason(&[1], "sale"), Reason::OptedIn, "{what}");
        }
    }
}

#[test]
fn what_an_opt_in_lifts_not_is_none_of_its_concern() {
    let mut driven = Driven::new();
    let set = held(&mut driven, &|it| {
        it.opt_out(&[1], &["marketing"]).unwrap();
        it.opt_out(&[2], &["sale"]).unwrap();
        // Lifted by the person since.
        it.opt_out(&[1], &["*"]).unwrap();
        it.now += 1;
        it.opt_in(&[1], &["sale"]).unwrap();
    });
    let other = SetPreference {
        request_id: set.request_id,
        ..driven.preference(Change::OptIn, &[1], &["sharing"])
    };
    assert_eq!(
        refused(&driven.send(Body::SetPreference(other))),
        "OPTED_OUT_SINCE"
    );
    driven.send(Body::SetPreference(set)).unwrap();
    assert_eq!(driven.reason(&[1], "marketing"), Reason::OptedOut);
}

#[test]
fn who_names_the_last_revision_needs_no_clock() {
    let mut driven = Driven::new();
    let (_, last, _) = told(&driven.opt_out(&[1], &["sale"]));
    let mut seen = driven.preference(Change::OptIn, &[1], &["sale"]);
    seen.request_id = request_id(driven.now - MINUTE, 1);
    let unseen = driven.send(Body::SetPreference(seen.clone()));
    assert_eq!(refused(&unseen), "OPTED_OUT_SINCE");
    seen.if_last_revision = Some(last);
    let mut repeated = driven.clone();
    driven.send(Body::SetPreference(seen.clone())).unwrap();
    assert_eq!(driven.reason(&[1], "sale"), Reason::OptedIn);

    // A repeat leaves the last revision as it was: of that, the times tell all the same.
    repeated.opt_out(&[1], &["sale"]).unwrap();
    let reply = repeated.send(Body::SetPreference(seen));
    assert_eq!(refused(&reply), "OPTED_OUT_SINCE");
    let mut later = repeated.preference(Change::OptIn, &[1], &["sale"]);
    later.if_last_revision = Some(last);
    repeated.send(Body::SetPreference(later)).unwrap();
}

#[test]
fn an_opt_out_that_comes_late_denies() {
    let mut driven = Driven::new();
    let late = driven.preference(Change::OptOut, &[1], &["sale"]);
    driven.now += MINUTE;
    driven.opt_in(&[1], &["sale"]).unwrap();
    driven.send(Body::SetPreference(late)).unwrap();
    assert_eq!(driven.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn it_holds_from_feature_level_2_on() {
    let again = |driven: &mut Driven| drop(driven.opt_out(&[1], &["sale"]).unwrap());
    let mut driven = Driven::at_level(1);
    again(&mut driven);
    let set = held(&mut driven, &again);
    let mut as_ever = driven.clone();
    as_ever.send(Body::SetPreference(set.clone())).unwrap();
    assert_eq!(as_ever.reason(&[1], "sale"), Reason::OptedIn);

    // Of the repeats before, nothing is known: what was made by then lifts no opt-out from by then.
    let raise = RaiseFeatureLevel { level: 2 };
    driven.send(Body::RaiseFeatureLevel(raise)).unwrap();
    driven.state = State::from_chunks(driven.state.chunks().map(Ok::<_, ()>)).unwrap();
    let reply = driven.send(Body::SetPreference(set));
    assert_eq!(refused(&reply), "OPTED_OUT_SINCE");
    driven.now += 1;
    driven.opt_in(&[1], &["sale"]).unwrap();
}

#[test]
fn an_override_for_one_person_lifts_nothing_that_came_after_it_was_asked_for() {
    let lifting = |now: u64, who: Option<u8>| {
        ProposedChange::Override(OverrideTerms {
            subject: who.map(subject),
            ..terms(now, 30, &["marketing"])
        })
    };
    for place in ["*", "marketing", "marketing.email"] {
        let mut driven = Driven::new();
        driven.opt_out(&[1], &["marketing.sms"]).unwrap();
        let asked = driven.next_request_id();
        driven.now += 1_000;
        // It was proposed before, and is approved after.
        let for_one = made(&driven.propose("ann", lifting(driven.now, Some(1))));
        let for_all = made(&driven.propose("ann", lifting(driven.now, None)));
        driven.now += 1_000;
        driven.opt_out(&[1], &[place]).unwrap();
        driven.opt_out(&[2], &["marketing"]).unwrap();
        let reply = driven.approve("bob", for_one, ChangeKind::Override);
        assert_eq!(refused(&reply), "OPTED_OUT_SINCE", "{place}");
        // The proposal itself comes late.
        let propose = Body::Propose(Propose {
            request_id: asked,
            change: lifting(driven.now, Some(1)),
            max_minutes: 60,
            credential: None,
            reason: String::new(),
        });
        let reply = driven.send_as("ann", propose);
        assert_eq!(refused(&reply), "OPTED_OUT_SINCE", "{place}");
        assert_eq!(driven.reason(&[1], "marketing.email"), Reason::OptedOut);

        let anew = made(&driven.propose("ann", lifting(driven.now, Some(2))));
        driven.now += 1;
        assert_eq!(
            refused(&driven.approve("bob", anew, ChangeKind::Override)),
            "OPTED_OUT_SINCE",
            "what is as old as the proposal may be newer"
        );
        let anew = made(&driven.propose("ann", lifting(driven.now, Some(1))));
        made(&driven.approve("bob", anew, ChangeKind::Override));
        assert_eq!(driven.reason(&[1], "marketing.email"), Reason::Overridden);
        made(&driven.approve("bob", for_all, ChangeKind::Override));
        assert_eq!(driven.reason(&[2], "marketing"), Reason::Overridden);
    }
}

#[test]
fn an_opt_in_lifts_no_newer_opt_out_of_a_purpose_that_denies_its_own_too() {
    let mut driven = Driven::new();
    let phone = Purpose {
        also_denied_by: names(&["marketing.sms"]),
        ..purpose("marketing.phone")
    };
    driven.put(phone).unwrap();
    let late = driven.preference(Change::OptIn, &[1], &["marketing.phone"]);
    driven.now += 1_000;
    driven.opt_out(&[1], &["marketing.sms"]).unwrap();
    assert_eq!(
        refused(&driven.send(Body::SetPreference(late))),
        "OPTED_OUT_SINCE"
    );
}
