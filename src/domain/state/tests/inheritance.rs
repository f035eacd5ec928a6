//! Stories about one person in a family of namespaces, with real tokens.

use super::family::{Family, ns};
use crate::{fixtures::*, *};

#[test]
fn opt_out_follows_links_of_siblings_and_parent_within_its_brand() {
    let mut family = Family::new();
    family.link("a", "old@ 1");
    family.link("co", "old@ new@");
    family.attach("solo", "co");
    family.out("b", "1");
    assert_eq!(family.denied("new@"), "b");
    family.out("solo", "new@");
    assert_eq!(family.denied("1"), "b solo");
}

#[test]
fn opt_out_by_token_in_parent_has_event_for_type_that_only_child_links() {
    let mut family = Family::new();
    family.link_devices("a");
    family.link("a", "1 d:tablet");
    family.out("co", "1");
    assert_eq!(family.denied("d:tablet"), "a");
    assert!(family.has_opt_out_event("a", "d:tablet"));
    family.opt_in("co", "1", 0);
    assert_eq!(["1", "d:tablet"].map(|who| family.denied(who)), ["", ""]);
    assert_eq!(family.reason("a", "1", "marketing.email"), Reason::DefaultAllow, "not a consent");
}

#[test]
fn token_of_sibling_means_the_same_person() {
    let mut family = Family::new();
    family.opt_in("a", "ada@", 0);
    let set = family.request(Change::OptOut, "a", "ada@");
    family.send(Body::SetPreference(SetPreference { namespace: ns("b"), ..set })).unwrap();
    assert_eq!(family.denied("ada@"), "b");
    assert!(family.has_opt_out_event("co", "ada@"), "watchers need the shared token");
    family.out("b", "bob@");
    let verdict = decide(&family.0.state, "b", &family.tokens("a", "bob@"), "marketing");
    assert_eq!(verdict.unwrap().reason, Reason::OptedOut);
}

#[test]
fn erasure_follows_links_of_family() {
    for related in [&[][..], &["a", "b"]] {
        let mut family = Family::new();
        family.link("b", "ada@ 1");
        family.opt_in("a", "1", 0);
        let erase = ErasePerson {
            namespace: ns("co"),
            tokens: family.tokens("co", "ada@"),
            linked: true,
            related: related.iter().map(|name| (ns(name), family.tokens(name, "ada@"))).collect(),
            ..family.0.erasure(&[])
        };
        family.send(Body::ErasePerson(erase)).unwrap();
        assert!(family.has_opt_out_event("a", "1"));
        let has_opt_in = family.0.state.active_records().any(|one| one.change == Change::OptIn);
        assert_eq!(has_opt_in, related.is_empty());
    }
}

#[test]
fn brand_unlinks_only_its_own_links() {
    let mut family = Family::new();
    family.link("a", "ada@ 1");
    family.link("b", "ada@ 1");
    family.out("co", "1");
    family.unlink("a", "1", false);
    let tokens = vec![family.tokens("b", "2")[0].without_parent()];
    let again = family.0.propose("ada", ProposedChange::Unlink(Unlink::new(ns("b"), tokens)));
    assert!(again.unwrap_err().to_string().contains("in the parent"));
    assert_eq!(family.denied("ada@"), "co a b");
    family.unlink("co", "1", false);
    assert_eq!(family.denied("ada@"), "");
}

#[test]
fn opt_out_without_source_survives_later_wrong_link() {
    for detaches in [false, true] {
        let mut family = Family::new();
        family.link("a", "old@ new@");
        family.out("b", "old@");
        if detaches {
            family.attach("a", "-");
        } else {
            family.unlink("a", "old@", true);
        }
        family.out("b", "bob@");
        family.link("co", "new@ bob@");
        family.unlink("co", "bob@", false);
        assert_eq!(family.denied("new@"), "b");
    }
}

#[test]
fn number_with_many_users_links_each_and_joins_none() {
    let mut family = Family::new();
    for n in 0..7 {
        assert!(family.link("a", &format!("+12025550100 c{n}@ c{n}")));
    }
    assert!(family.link("b", "+12025550100 ada@ 1"));
    family.out("b", "1");
    assert_eq!(["ada@", "+12025550100", "c0@"].map(|who| family.denied(who)), ["b", "b", ""]);
}

#[test]
fn link_over_the_limit_changes_nothing_and_sign_up_is_still_linked_at_level_19() {
    let mut family = Family::at_level(19);
    for n in 0..7 {
        assert!(family.link("a", &format!("+12025550100 c{n}@ c{n}")));
    }
    let before = family.0.state.hash();
    assert!(!family.link("b", "+12025550100 ada@ 1"));
    assert_eq!(family.0.state.hash(), before);
    family.opt_in("b", "+12025550100 ada@ 1", 0);
    family.out("b", "1");
    assert_eq!([family.denied("ada@"), family.denied("c0@")], ["b", ""]);
}

#[test]
fn least_recent_device_makes_room_and_leaves_its_opt_out() {
    let mut family = Family::new();
    family.link_devices("solo");
    let device = |n: u32| format!("d:38400000-8cf0-11bd-b23e-10b96e4000{n:02}");
    family.import("solo", &device(0), "sale");
    for n in 0..30 {
        assert!(family.link("solo", &format!("1 {}", device(n))));
        family.opt_in("solo", "1 d:laptop", 30);
    }
    assert!(family.link("solo", "1 new@"));
    family.out("solo", "1");
    for who in ["new@", "d:laptop", &device(29), &device(20)] {
        assert_eq!(family.denied(who), "solo", "{who}");
    }
    assert_eq!(family.denied(&device(0)), "");
    for who in ["new@", &device(1)] {
        assert_eq!(family.reason("solo", who, "sale"), Reason::OptedOut);
    }
}

#[test]
fn device_that_is_linked_at_every_login_stays() {
    let mut family = Family::new();
    family.link_devices("solo");
    for n in 0..15 {
        family.link("solo", "1 d:laptop");
        family.link("solo", &format!("1 d:tablet{n}"));
    }
    family.out("solo", "1");
    assert_eq!(["d:laptop", "d:tablet0"].map(|who| family.denied(who)), ["solo", ""]);
    let events = family.0.events.len();
    family.link("solo", "1 d:laptop");
    family.link("solo", "1 d:tablet14");
    assert_eq!(family.0.events.len(), events);
}

#[test]
fn device_that_connects_an_address_makes_room_last_only_at_level_19() {
    for (level, expected) in [(19, "solo"), (FEATURE_LEVEL, "")] {
        let mut family = Family::at_level(level);
        family.link_devices("solo");
        family.import("solo", "ada@ d:tablet0", "sale");
        for n in 0..20 {
            assert!(family.link("solo", &format!("1 d:tablet{n}")));
        }
        family.out("solo", "1");
        assert_eq!(["ada@", "d:tablet1"].map(|who| family.denied(who)), [expected, ""]);
        assert_eq!(["1", "d:tablet1"].map(|who| family.denied_for(who, "sale")), ["solo"; 2]);
    }
}

#[test]
fn erasure_spares_evidence_of_an_unrelated_address() {
    // A number joins two people only before feature level 20.
    let by_number = [
        ("a", "ada@ +12025550100", "bob@ 1 +12025550100", "ada@", true),
        ("b", "ada@ 1 +12025550100", "bob@ +12025550100", "1", true),
    ];
    // From feature level 20, identifiers that one request names are certainly one person.
    let by_request = [
        ("a", "ada@ +12025550100 bob@ 1", "1", "ada@", true),
        ("a", "ada@ +12025550100 bob@", "bob@", "ada@", true),
    ];
    let common = [
        ("b", "ada@ 1", "bob@ 1", "ada@", true),
        ("a", "ada@ +12025550100 1", "1", "ada@", false),
        ("b", "ada@ 1", "old@ 1 +12025550100", "ada@ 1", true),
        ("a", "ada@ 1", "old@ 1", "ada@", false),
        ("b", "ada@ 1", "ada@ +12025550100", "1", false),
    ];
    for level in [19, FEATURE_LEVEL] {
        for case @ (space, link, consent, named, is_refused) in
            by_number.into_iter().chain(by_request).chain(common)
        {
            let mut family = Family::at_level(level);
            family.link(space, link);
            let evidence = family.set(Change::OptIn, "a", consent, "marketing.email").revision;
            let erase = ErasePerson {
                namespace: ns("b"),
                tokens: family.tokens("b", named),
                linked: true,
                related: ["a", "co"].map(|name| (ns(name), family.tokens(name, named))).into(),
                ..family.0.erasure(&[])
            };
            let rejection = family.send(Body::ErasePerson(erase)).err();
            let is_certain = level > 19 && !common.contains(&case);
            let expected = (is_refused && !is_certain).then_some(Rejection::SeveralAccounts);
            assert_eq!(rejection, expected, "{level}: {case:?}");
            if is_certain && by_request.contains(&case) {
                assert!(family.0.state.evidence_key(evidence).is_none(), "{case:?}");
            } else if is_refused {
                assert!(family.0.state.evidence_key(evidence).is_some(), "{level}: {case:?}");
                assert!(family.allows("a", consent, "marketing.email"), "{level}: {case:?}");
            }
        }
    }
}

#[test]
fn erasure_in_parent_spares_the_customer_of_another_brand() {
    for (other, named, linked, related, is_refused) in [
        ("bob@ +12025550100", "ada@", true, &[][..], false),
        ("ada@ 2", "1", true, &[], true),
        ("bob@ +12025550100", "ada@", false, &[], false),
        ("ada@ 2", "ada@", false, &["a", "b"], true),
        ("ada@ 2", "ada@ 1", false, &["a", "b"], false),
        ("ada@ 1", "ada@", false, &["a", "b"], false),
        ("ada@ 1", "ada@", true, &[], false),
    ] {
        let mut family = Family::new();
        family.opt_in("a", "ada@ 1 +12025550100", 0);
        family.opt_in("b", other, 0);
        let erase = ErasePerson {
            namespace: ns("co"),
            tokens: family.tokens("co", named),
            linked,
            related: related.iter().map(|name| (ns(name), family.tokens(name, named))).collect(),
            ..family.0.erasure(&[])
        };
        let rejection = family.send(Body::ErasePerson(erase)).err();
        assert_eq!(rejection, is_refused.then_some(Rejection::SeveralAccounts), "{other}, {named}");
        if other.starts_with("bob@") {
            assert_eq!(family.reason("b", other, "marketing.email"), Reason::OptedIn);
        }
    }
}

#[test]
fn statements_survive_each_other() {
    let mut family = Family::new();
    family.out("solo", "ada@");
    family.opt_in("solo", "ada@", 1);
    family.opt_in("solo", "bob@", 1);
    family.out("solo", "bob@");
    family.opt_in("solo", "1 2", 0);
    family.out("solo", "2");
    family.unlink("solo", "2", false);
    assert_eq!(family.reason("solo", "1", "marketing.email"), Reason::OptedIn);
    family.0.now += 86_400_000;
    assert_eq!(family.reason("solo", "ada@", "marketing"), Reason::OptedOut);
    family.approve(ProposedChange::Override(OverrideTerms {
        namespace: ns("solo"),
        ..terms(family.0.now, 10, &["marketing"])
    }));
    assert_eq!(family.reason("solo", "bob@", "marketing.email"), Reason::ConsentEnded);
}

#[test]
fn undo_restores_earlier_date_and_removes_only_its_link() {
    let mut family = Family::new();
    family.import("a", "ada@ 1", "marketing");
    family.import("a", "bob@ 2", "sale");
    family.opt_in("a", "ada@", 0);
    let wrong = family.import("a", "ada@ 2", "marketing");
    assert_eq!(["ada@", "bob@"].map(|who| family.denied(who)), ["a", "a"]);
    family.undo(wrong);
    family.out("b", "2");
    assert_eq!(["ada@", "1", "bob@"].map(|who| family.denied(who)), ["", "a", "b"]);
}

#[test]
fn ten_digit_hash_reaches_links_of_the_countrys_number() {
    for links_first in [false, true] {
        let mut family = Family::new();
        family.configure("b", |settings| {
            settings.phone_country = Some(Region::parse("GB").unwrap());
        });
        let link = |family: &mut Family| {
            assert!(family.link("a", "+12079460958 1") && family.link("a", "+442079460958 2"));
        };
        if links_first {
            link(&mut family);
        }
        let imports = ["co", "b"].map(|name| family.import(name, "#2079460958", "marketing"));
        if !links_first {
            link(&mut family);
        }
        assert_eq!(["1", "2"].map(|who| family.denied(who)), ["co a b", "b"]);
        for import in imports {
            family.undo(import);
        }
        family.out("a", "1");
        assert_eq!(["1", "2", "#2079460958"].map(|who| family.denied(who)), ["a", "", ""]);
    }
}

#[test]
fn repeat_is_redundant_after_expiring_opt_in() {
    let mut family = Family::new();
    family.opt_in("solo", "ada@ 1", 700);
    family.out("solo", "ada@");
    let before = family.0.events.len();
    family.out("solo", "ada@");
    assert_eq!(family.0.events.len(), before);
}

#[test]
fn earlier_import_can_be_undone_after_another_identifier_left() {
    let mut family = Family::at_level(16);
    let import = family.import("solo", "ada@", "marketing");
    family.link("solo", "ada@ 1 old@");
    family.raise();
    family.unlink("solo", "old@", true);
    family.undo(import);
    assert_eq!(["ada@", "1", "old@"].map(|who| family.denied(who)), ["", "", "solo"]);
}

#[test]
fn link_in_parent_reaches_earlier_hash_in_child() {
    let (mut family, who) = (Family::at_level(16), "ada@ +12025550100");
    family.import("a", "#2025550100", "marketing");
    family.raise();
    let link = LinkIdentifiers {
        request_id: family.0.next_request_id(),
        namespace: ns("co"),
        tokens: family.tokens("co", who),
        children: vec![(ns("a"), family.tokens("a", who))],
        region: None,
        may_allow: false,
    };
    family.send(Body::LinkIdentifiers(link)).unwrap();
    assert_eq!(family.denied("ada@"), "a");
}

#[test]
fn mismatched_token_gives_no_consent() {
    let mut family = Family::new();
    let mut set = family.request(Change::OptOut, "a", "bob@");
    set.tokens[0].parent_token = family.tokens("a", "ada@")[0].parent_token;
    family.send(Body::SetPreference(set)).unwrap();
    family.out("a", "ada@");
    family.opt_in("a", "bob@", 0);
    assert_eq!(family.denied("ada@"), "a");
}
