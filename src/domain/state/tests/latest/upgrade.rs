//! Data from before feature level 20.

use super::*;

#[test]
fn upgraded_ring_stays_one_person_and_follows_the_new_rules() {
    let mut family = Family::at_level(19);
    assert!(family.link("a", ADA) && family.link("a", "ada work@"));
    family.out("a", "ada@");
    family.set(OptOut, "a", "work@", "sale");
    family.upgrade();
    for who in ["ada", "ada@", "work@", NUMBER] {
        assert_eq!([family.denied(who), family.denied_for(who, "sale")], ["a", "co a b"], "{who}");
    }
    family.opt_in("a", "ada@", 0);
    assert_eq!(["ada", "work@", NUMBER].map(|who| family.denied(who)), [""; 3]);
    family.out("a", "work@");
    assert_eq!(family.denied("ada@"), "a");
    family.assert_reproducible();
}

#[test]
fn upgraded_household_stays_joined_and_each_member_opts_in_alone() {
    let mut family = Family::at_level(19);
    assert!(family.link("solo", ADA) && family.link("solo", BOB));
    family.out("solo", "ada@");
    family.upgrade();
    family.opt_in("solo", "ada", 0);
    assert_eq!(family.denied("ada@"), "solo", "an account in a household speaks for no address");
    family.opt_in("solo", "ada@", 0);
    assert_eq!([ADA, BOB, "bob@"].map(|who| family.denied(who)), ["", "solo", "solo"]);
    family.opt_in("solo", "bob@", 0);
    assert_eq!(family.denied(BOB), "");
}

#[test]
fn stop_reaches_both_users_of_a_number_after_an_upgraded_household_is_separated() {
    let mut family = Family::at_level(19);
    assert!(family.link("solo", ADA) && family.link("solo", BOB));
    family.upgrade();
    family.separate("solo", ADA);
    assert!(family.link("solo", BOB));
    family.set(OptOut, "solo", NUMBER, "marketing");
    assert_eq!(["ada@", "bob@"].map(|who| family.denied(who)), ["solo"; 2]);
}

#[test]
fn stop_from_before_the_upgrade_survives_the_opt_out_of_one_user() {
    let mut family = Family::at_level(19);
    family.set(OptOut, "solo", NUMBER, "marketing");
    family.upgrade();
    family.opt_in("solo", "bob@", 0);
    family.set(OptOut, "solo", ADA, "marketing");
    assert!(family.link("solo", BOB));
    assert_eq!(family.denied("bob@"), "solo");
}

#[test]
fn upgraded_device_follows_its_owner_and_passes_nothing_back() {
    let mut family = Family::at_level(19);
    assert!(family.link("solo", "ada d:tv") && family.link("solo", "bob d:tv"));
    family.set(OptOut, "solo", "ada", "*");
    family.set(OptOut, "solo", "d:tv", "sharing");
    family.upgrade();
    assert_eq!([family.denied_for("d:tv", "sale"), family.denied("d:tv")], ["solo", ""]);
    assert_eq!(["sale", "sharing"].map(|purpose| family.denied_for("bob", purpose)), [""; 2]);
    family.set(OptIn, "solo", "ada", "*");
    assert_eq!(["sale", "sharing"].map(|purpose| family.denied_for("d:tv", purpose)), ["", "solo"]);
}

#[test]
fn bare_token_of_upgraded_device_does_not_join_owners() {
    let mut family = Family::at_level(19);
    assert!(family.link("solo", "ada d:tv") && family.link("solo", "bob d:tv"));
    family.upgrade();
    family.out("solo", "ada");
    let first = family.0.events.len();
    let tokens =
        vec![SubjectToken::new(IdentifierType::NONE, family.tokens("solo", "d:tv")[0].token)];
    assert_eq!(
        decide(&family.0.state, "solo", &tokens, EMAIL).unwrap().reason,
        Reason::DefaultAllow
    );
    let set = SetPreference { tokens, ..family.request(OptOut, "solo", "d:tv") };
    family.send(Body::SetPreference(set)).unwrap();
    assert_eq!(["d:tv", "bob"].map(|who| family.denied(who)), ["solo", ""]);
    assert_eq!(family.notices(first, "bob"), []);
}

#[test]
fn upgrade_turns_orphaned_copy_into_statement() {
    // Before feature level 17, an opt-in replaced the opt-out from which a copy came.
    let mut family = Family::at_level(16);
    assert!(family.link("solo", "ada@ work@"));
    family.out("solo", "ada@");
    family.opt_in("solo", "ada@", 0);
    family.raise_to(19);
    assert_eq!(["ada@", "work@"].map(|who| family.denied(who)), ["", "solo"]);
    let first = family.0.events.len();
    family.upgrade();
    assert!(family.0.events[first..].iter().any(|one| one.derivation == Some(Derivation::Kept)));
    assert_eq!(["ada@", "work@"].map(|who| family.denied(who)), ["", "solo"]);
    family.unlink("solo", "ada@", false);
    assert_eq!(family.denied("work@"), "solo");
}

#[test]
fn restore_to_before_the_upgrade_converts_orphaned_copy() {
    let mut family = Family::at_level(16);
    assert!(family.link("solo", "ada@ work@"));
    family.out("solo", "ada@");
    family.opt_in("solo", "ada@", 0);
    family.raise_to(19);
    let until = family.0.events.len();
    family.upgrade();
    let (mut state, _) = rewound(&family.0, until).unwrap();
    state.restart_notice_scan();
    let verdict = decide(&state, "solo", &family.tokens("solo", "work@"), EMAIL);
    assert_eq!(verdict.unwrap().reason, Reason::OptedOut);
}

#[test]
fn upgrade_does_not_let_one_user_of_a_number_revoke_a_stop_for_another() {
    let mut family = Family::at_level(19);
    for who in [ADA, BOB] {
        family.set(OptIn, "solo", who, "marketing");
    }
    family.set(OptOut, "solo", NUMBER, SMS);
    family.set(OptIn, "solo", "ada +12025550101", SMS);
    family.upgrade();
    let allowed =
        ["ada +12025550101", "bob +12025550101"].map(|who| family.allows("solo", who, SMS));
    assert_eq!(allowed, [true, false]);
    family.set(OptIn, "solo", "ada +12025550101", SMS);
    for who in ["bob", "bob +12025550101", "bob@ +12025550101"] {
        assert!(!family.allows("solo", who, SMS), "{who}");
    }
}

#[test]
fn undo_after_upgrade_splits_list_ring_into_remaining_rows() {
    let mut family = Family::at_level(19);
    family.import("solo", "ada ada@", EMAIL);
    family.import("solo", "bob bob@", SMS);
    let wrong = family.import("solo", "ada@ bob", "sale");
    family.upgrade();
    assert_eq!([family.denied("bob@"), family.denied_for("ada", SMS)], ["solo"; 2]);
    let first = family.0.events.len();
    family.undo(wrong);
    assert_eq!([family.denied("bob@"), family.denied_for("ada", SMS)], [""; 2]);
    assert_eq!([family.denied("ada"), family.denied_for("bob@", SMS)], ["solo"; 2]);
    assert!(family.notices(first, "bob@").contains(&EventKind::Released));
    family.set(OptOut, "solo", "ada@", "sale");
    assert_eq!(["ada", "bob"].map(|who| family.denied_for(who, "sale")), ["solo", ""]);
    family.assert_reproducible();
}

#[test]
fn conversion_resumes_from_snapshot_between_batches() {
    let people = limits::CONVERSION_WORK / limits::CONVERSION_WORK_PER_COPY * 3 / 2;
    let mut family = Family::at_level(16);
    for n in 0..people {
        assert!(family.link("solo", &format!("c{n} c{n}@")));
        family.out("solo", &format!("c{n}"));
        family.opt_in("solo", &format!("c{n}"), 0);
    }
    family.raise();
    assert!(family.0.state.is_converting());
    assert_eq!(family.0.state.feature_level(), 19);
    assert!(family.link("solo", ADA));
    family.out("solo", "ada");

    let mut resumed = Family(StateHarness { state: restored(&family.0.state), ..family.0.clone() });
    family.raise();
    resumed.raise();
    assert_eq!(resumed.0.events, family.0.events);
    assert_eq!(resumed.0.state.hash(), family.0.state.hash());
    assert!(!resumed.0.state.is_converting());
    assert_eq!(resumed.0.state.feature_level(), FEATURE_LEVEL);
    assert_eq!(resumed.denied("ada@"), "solo");
    for n in 0..people {
        let reasons = ["", "@"].map(|end| resumed.reason("solo", &format!("c{n}{end}"), EMAIL));
        assert_eq!(reasons, [Reason::OptedIn, Reason::OptedOut], "{n}");
    }
}

#[test]
fn older_opt_out_does_not_weaken_an_erasure_from_before_the_upgrade() {
    let mut family = Family::at_level(15);
    let tokens = family.tokens("solo", "ada");
    let erase = ErasePerson { namespace: ns("solo"), tokens, ..family.0.erasure(&[]) };
    family.send(Body::ErasePerson(erase)).unwrap();
    family.upgrade();
    let mut set = family.request(OptOut, "solo", "ada");
    (set.denied, set.expressed_at) = (names(&["*"]), Some(Millis(START - DAY)));
    family.send(Body::SetPreference(set)).unwrap();
    assert_eq!(family.denied("ada ada@"), "solo");
}
