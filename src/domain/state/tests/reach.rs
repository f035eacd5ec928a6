//! Stories in which an opt-out reaches other brands and devices, and in which it must not.

use super::family::{Family, ns};
use crate::Change::{OptIn, OptOut};
use crate::{fixtures::*, *};

const TARGETED: &str = "advertising.targeted";

impl Family {
    pub fn erase(&mut self, name: &str, who: &str, linked: bool) -> Reply {
        let tokens = self.tokens(name, who);
        let erase = ErasePerson { namespace: ns(name), tokens, linked, ..self.0.erasure(&[]) };
        self.send(Body::ErasePerson(erase))
    }

    pub fn signal(&mut self, name: &str, who: &str) {
        let report = ReportSignal {
            request_id: self.0.next_request_id(),
            namespace: ns(name),
            tokens: self.tokens(name, who),
            signal: Signal::Gpc,
            schema_version: 0,
            service: ServiceName::none(),
            children: Vec::new(),
            opaque_key: None,
        };
        self.send(Body::ReportSignal(report)).unwrap();
    }

    fn needs_approval(&self, edit: impl Fn(&mut NamespaceSettings)) -> bool {
        let mut settings = unchanged_settings(ns("co"));
        edit(&mut settings);
        self.0.state.widens(&ProposedChange::Settings(settings)).unwrap()
    }
}

#[test]
fn opt_out_of_everything_spreads_only_the_listed_purposes() {
    let mut family = Family::new();
    family.link("b", "ada ada@");
    family.set(OptOut, "a", "ada@", "*");
    for who in ["ada", "ada@"] {
        assert_eq!([family.denied_for(who, "sale"), family.denied(who)], ["co a b", "a"]);
    }
    family.set(OptIn, "b", "ada@", "sale");
    assert_eq!(family.denied_for("ada@", "sale"), "co a");
}

#[test]
fn opt_in_revokes_a_part_like_the_whole_opt_out() {
    let mut family = Family::new();
    family.set(OptOut, "a", "ada@", "advertising");
    assert!(family.allows("b", "ada@", "advertising.contextual"));
    family.set(OptIn, "a", "ada@", "advertising");
    assert_eq!(family.denied_for("ada@", TARGETED), "co b");
    family.set(OptIn, "b", "ada@", "advertising");
    assert_eq!(family.denied_for("ada@", TARGETED), "co");
    family.set(OptOut, "a", "ada@", TARGETED);
    family.set(OptIn, "b", "ada@", "advertising");
    assert_eq!(family.denied_for("ada@", TARGETED), "co a b");
}

#[test]
fn opt_in_prevails_after_the_first_signal_in_the_family() {
    for (first, second) in [("a", "b"), ("b", "a")] {
        let mut family = Family::new();
        family.signal(first, "ada");
        family.set(OptIn, "b", "ada", "sale");
        family.signal(second, "ada");
        assert_eq!(family.denied_for("ada", "sale"), "co a", "{first}");
    }
}

#[test]
fn relatives_learn_neither_brand_nor_principal_nor_list() {
    let mut family = Family::new();
    let import = family.import("a", "ada@", "*");
    family.undo(import);
    assert_eq!(family.denied_for("ada@", "sale"), "");
    let events = family.0.events.iter().filter(|event| !event.tokens.is_empty());
    let foreign: Vec<_> = events.filter(|event| event.namespace != Some(ns("a"))).collect();
    assert_eq!(foreign.len(), 4, "{foreign:?}");
    for event in foreign {
        assert_eq!((&event.principal, &event.list), (&Principal::cluster(), &None));
        assert_eq!(event.purposes.len(), 3);
    }
}

#[test]
fn erasure_in_one_brand_neither_spreads_nor_ends_an_opt_out() {
    let mut family = Family::new();
    family.set(OptOut, "a", "ada@", "sale");
    family.erase("a", "ada@", true).unwrap();
    assert_eq!(family.denied_for("ada@", "sale"), "co a b");
    assert_eq!(family.denied_for("ada@", "sharing"), "a");
}

#[test]
fn upgraded_family_spreads_earlier_opt_outs_once_it_is_configured() {
    let mut family = Family::at_level(18);
    family.set(OptOut, "a", "ada@", "sale");
    family.raise();
    family.set(OptOut, "a", "bob@", "*");
    assert_eq!(family.denied_for("bob@", "sale"), "a");
    family.configure("co", |new| new.family_purposes = FamilyPurposes(Some(names(&["sale"]))));
    family.0.state = restored(&family.0.state);
    let spread_until = family.0.state.family_backfill().scan_until;
    let events = family.0.events.iter().filter(|event| family.0.state.spreads_in_family(event));
    let persons = events.map(|event| event.subjects().map(SubjectToken::without_parent).collect());
    let persons = vec![(ns("a"), persons.collect())];
    let batch = BackfillLinks { after: 0, to: spread_until, persons, spread_until };
    family.send(Body::BackfillLinks(batch)).unwrap();
    assert!(family.0.state.family_backfill().is_done());
    assert_eq!(["ada@", "bob@"].map(|who| family.denied_for(who, "sale")), ["co a b"; 2]);
}

#[test]
fn settings_that_allow_more_need_approval() {
    let family = Family::new();
    let list = |purposes| FamilyPurposes(Some(names(purposes)));
    assert!(family.needs_approval(|new| new.family_purposes = list(&["sale"])));
    assert!(!family.needs_approval(|new| new.family_purposes = list(&["*"])));
    assert!(family.needs_approval(|new| new.devices_inherit = Some(false)));
}

#[test]
fn shared_device_inherits_and_passes_nothing_back() {
    let mut family = Family::new();
    assert!(family.link("a", "ada d:tv") && family.link("a", "bob d:tv"));
    assert!(family.link("b", "ada ada@") && !family.link("a", "d:tv d:phone"));
    family.set(OptOut, "b", "ada@", "*");
    assert_eq!([family.denied_for("d:tv", "sale"), family.denied("d:tv")], ["co a b", ""]);
    family.set(OptOut, "a", "d:tv", "sharing");
    assert_eq!(["sale", "sharing"].map(|purpose| family.denied_for("bob", purpose)), [""; 2]);
}

#[test]
fn device_keeps_the_opt_out_of_one_owner_after_another_is_undone() {
    let mut family = Family::new();
    assert!(family.link("solo", "ada d:tv") && family.link("solo", "bob d:tv"));
    let imports = ["ada", "bob"].map(|who| family.import("solo", who, "sale"));
    for (import, expected) in imports.into_iter().zip(["solo", ""]) {
        family.undo(import);
        assert_eq!(family.denied_for("d:tv", "sale"), expected);
    }
    family.set(OptOut, "solo", "ada", "sale");
    family.unlink("solo", "d:tv", false);
    assert_eq!(family.denied_for("d:tv", "sale"), "");
}

#[test]
fn oldest_attachment_makes_room_in_both_directions() {
    let mut family = Family::new();
    for n in 0..=limits::MAX_TIES {
        assert!(family.link("solo", &format!("ada d:browser{n}")));
        assert!(family.link("solo", &format!("guest{n} d:kiosk")));
        assert!(family.link("solo", "ada d:phone") && family.link("solo", "clerk d:kiosk"));
    }
    family.0.state = restored(&family.0.state);
    family.set(OptOut, "solo", "ada", "sale");
    let denied = ["d:browser0", "d:browser9", "d:phone"].map(|who| family.denied_for(who, "sale"));
    assert_eq!(denied, ["", "solo", "solo"]);
    for (owner, expected) in [("guest0", ""), ("clerk", "solo")] {
        family.set(OptOut, "solo", owner, "sharing");
        assert_eq!(family.denied_for("d:kiosk", "sharing"), expected);
    }
    assert!(family.link("solo", "ada ada@"), "devices do not count as identifiers");
}

#[test]
fn erasure_deletes_attachments_without_following_them() {
    let mut family = Family::new();
    family.set(OptOut, "solo", "ada", "sale");
    assert!(family.link("solo", "ada d:tv d:phone"));
    family.erase("solo", "ada", true).unwrap();
    assert_eq!([family.denied_for("d:tv", "sale"), family.denied("d:tv")], ["solo", ""]);
    family.set(OptOut, "solo", "ada", "sharing");
    assert_eq!(family.denied_for("d:tv", "sharing"), "");
    assert!(family.0.events.iter().all(|event| event.follows.is_none() || event.tokens.len() == 1));
}

#[test]
fn devices_inherit_only_in_new_or_configured_namespaces() {
    let mut family = Family::at_level(18);
    family.raise();
    assert!(!family.link("solo", "ada d:tv"));
    family.configure("solo", |new| new.devices_inherit = Some(true));
    family.set(OptOut, "solo", "ada", "sale");
    assert!(family.link("solo", "ada d:tv"));
    assert_eq!(family.denied_for("d:tv", "sale"), "solo");
}

#[test]
fn erasure_fails_if_a_number_joined_two_people_before_the_upgrade() {
    let mut family = Family::at_level(19);
    family.link("solo", "7 +12025550101");
    family.link("solo", "guest@ +12025550101");
    assert_eq!(family.erase("solo", "guest@", true), Err(Rejection::SeveralAccounts));
    family.raise();
    assert_eq!(family.erase("solo", "guest@", true), Err(Rejection::SeveralAccounts));
}

#[test]
fn erasure_does_not_pass_through_a_shared_number() {
    let mut family = Family::new();
    family.link("solo", "7 +12025550101");
    family.link("solo", "guest@ +12025550101");
    family.erase("solo", "guest@", true).unwrap();
    assert_eq!(["guest@", "7", "7 +12025550101"].map(|who| family.denied(who)), ["solo", "", ""]);
    assert_eq!(family.reason("solo", "7 +12025550101", "marketing.sms"), Reason::DefaultAllow);

    family.set(OptIn, "solo", "1 ada@ +12025550102", "marketing");
    let bob = family.set(OptIn, "solo", "2 bob@ +12025550102", "marketing").revision;
    family.erase("solo", "1 ada@", false).unwrap();
    family.erase("solo", "+12025550102", false).unwrap();
    assert!(family.0.state.evidence_key(bob).is_some());

    family.link("solo", "3 cy@ +12025550103");
    let cy = family.set(OptIn, "solo", "3 +12025550103", "marketing").revision;
    family.erase("solo", "cy@", true).unwrap();
    assert!(family.0.state.evidence_key(cy).is_none());
}

#[test]
fn spelling_from_before_the_upgrade_is_no_second_account() {
    let mut family = Family::at_level(18);
    let who = "ada@ gid://shopify/Customer/7000000000102";
    family.set(OptIn, "solo", who, "marketing");
    family.raise();
    family.set(OptIn, "solo", who, "analytics");
    family.erase("solo", "ada@", true).unwrap();
}
