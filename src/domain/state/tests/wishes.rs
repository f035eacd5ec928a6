//! Stories in which a person's yes takes effect, and in which it must not release someone else.

use super::family::{Family, ns};
use crate::Change::{OptIn, OptOut};
use crate::{fixtures::*, *};

const EMAIL: &str = "marketing.email";
const SMS: &str = "marketing.sms";
const NUMBER: &str = "+12025550101";
const ADA: &str = "ada ada@ +12025550101";
const BOB: &str = "bob bob@ +12025550101";

impl Family {
    fn play(&mut self, steps: &[(Change, &str, &str)]) {
        for (change, who, purpose) in steps {
            self.set(*change, "solo", who, purpose);
        }
    }

    fn after(steps: &[(Change, &str, &str)]) -> Self {
        let mut family = Self::new();
        family.play(steps);
        family
    }

    fn set_deciding_type(&mut self, purpose: &str, name: &str) {
        let put = Purpose { deciding_type: name.parse().ok(), ..fixtures::purpose(purpose) };
        match self.0.put(put.clone()) {
            Err(Rejection::WidensAllow { .. }) => self.approve(ProposedChange::Purpose(put)),
            reply => assert_eq!(name, "none", "only `none` needs no approval: {reply:?}"),
        }
    }

    fn remaining(&self, who: &str) -> Vec<(String, bool, bool)> {
        let wanted = |purpose: &PurposeName| purpose.is_within(&name("marketing"));
        let tokens = self.tokens("solo", who);
        let found =
            self.0.state.remaining_opt_outs(&ns("solo"), &tokens, &wanted, Millis(self.0.now));
        found.unwrap().into_iter().map(|one| (one.purpose, one.named, one.outranked)).collect()
    }

    fn pending(&self, who: &str) -> usize {
        let query = DecisionQuery {
            namespace: &ns("solo"),
            tokens: &self.tokens("solo", who),
            purpose: &PurposeName::root(),
            service: &service("shop"),
            schema_version: 0,
            min_revision: 0,
            at: Millis(self.0.now),
            region: None,
        };
        let records = self.0.state.preferences(&query).unwrap().records;
        records.iter().filter(|(_, record)| record.unconfirmed).count()
    }
}

#[test]
fn address_has_the_last_word() {
    for (steps, expected) in [
        ([(OptOut, "ada", EMAIL), (OptIn, "ada@", EMAIL)], true),
        ([(OptOut, "ada", "*"), (OptIn, "ada@", "marketing")], true),
        ([(OptIn, "ada@", EMAIL), (OptOut, "ada", EMAIL)], false),
        ([(OptOut, "ada", EMAIL), (OptIn, "ada@", "marketing")], false),
        ([(OptOut, "ada", EMAIL), (OptIn, NUMBER, EMAIL)], false),
    ] {
        for is_linked in [false, true] {
            let mut family = Family::new();
            assert!(!is_linked || family.link("solo", ADA));
            family.play(&steps);
            assert_eq!(family.allows("solo", ADA, EMAIL), expected, "{steps:?}");
            assert!(expected <= !family.allows("solo", "ada", EMAIL), "{steps:?}");
        }
    }
}

#[test]
fn account_resubscribes_only_its_linked_address() {
    for (level, is_linked, expected) in
        [(19, true, false), (FEATURE_LEVEL, false, false), (FEATURE_LEVEL, true, true)]
    {
        let mut family = Family::at_level(level);
        assert!(!is_linked || family.link("solo", ADA));
        family.play(&[(OptOut, "ada@", EMAIL), (OptIn, "ada", EMAIL)]);
        assert_eq!([ADA, "ada@"].map(|who| family.allows("solo", who, EMAIL)), [expected; 2]);
    }
}

#[test]
fn every_address_in_the_check_must_consent() {
    let mut family =
        Family::after(&[(OptIn, "work@", EMAIL), (OptOut, "ada", EMAIL), (OptIn, "ada@", EMAIL)]);
    assert!(!family.allows("solo", "ada ada@ other@", EMAIL));
    assert!(!family.allows("solo", "ada ada@ work@", EMAIL), "the oldest consent counts");
    family.play(&[(OptIn, "work@", EMAIL)]);
    assert!(family.allows("solo", "ada ada@ work@", EMAIL));
}

#[test]
fn descendant_inherits_deciding_type_unless_it_has_none() {
    let mut family = Family::new();
    family.0.put(purpose("marketing.email.news")).unwrap();
    family.play(&[(OptOut, "ada", EMAIL), (OptIn, "ada@", EMAIL)]);
    assert!(family.allows("solo", ADA, "marketing.email.news"));
    family.0.put(purpose(EMAIL)).unwrap();
    assert!(family.allows("solo", ADA, EMAIL), "an older client keeps the type");
    family.set_deciding_type("marketing.email.news", "none");
    assert!(!family.allows("solo", ADA, "marketing.email.news"));
    assert!(!family.allows("solo", ADA, EMAIL), "the descendant is denied");
}

#[test]
fn consent_never_releases_previous_owner_of_a_number() {
    for (previous, next) in
        [(ADA, BOB), (ADA, "bob@ +12025550101"), ("ada@ +12025550101", "bob +12025550101")]
    {
        let mut family = Family::after(&[(OptOut, previous, SMS), (OptIn, next, SMS)]);
        assert!(family.allows("solo", next, SMS) && !family.allows("solo", previous, SMS));
        family.play(&[(OptOut, NUMBER, SMS), (OptIn, NUMBER, SMS)]);
        assert!(!family.allows("solo", previous, SMS), "a bare START could be from either");
    }
}

#[test]
fn start_of_shared_number_releases_nobody_until_marked_personal() {
    let mut family = Family::new();
    family.set(OptOut, "a", ADA, SMS);
    family.mark("co", NUMBER, Mark::Shared);
    family.set(OptIn, "a", NUMBER, SMS);
    assert!(family.allows("a", NUMBER, SMS) && !family.allows("a", ADA, SMS));
    family.mark("co", NUMBER, Mark::Personal);
    assert!(family.allows("a", ADA, SMS));
}

#[test]
fn start_of_unlinked_number_releases_previous_owner_until_it_has_a_new_one() {
    let mut family = Family::new();
    family.set(OptOut, "a", ADA, SMS);
    family.unlink("co", NUMBER, false);
    family.set(OptIn, "a", NUMBER, SMS);
    assert!(family.allows("a", ADA, SMS) && !family.allows("a", "ada", SMS));
    assert!(family.link("a", BOB));
    assert!(family.allows("a", BOB, SMS) && !family.allows("a", ADA, SMS));
}

#[test]
fn unlinked_number_extends_no_consent_until_marked_personal_at_level_19() {
    let mut family = Family::at_level(19);
    family.set(OptOut, "a", ADA, SMS);
    family.unlink("co", NUMBER, false);
    family.set(OptIn, "a", NUMBER, SMS);
    assert!(family.allows("a", NUMBER, SMS) && !family.allows("a", ADA, SMS));
    family.mark("co", NUMBER, Mark::Personal);
    assert!(!family.allows("a", ADA, SMS), "the consent is from before the mark");
    family.set(OptOut, "a", NUMBER, SMS);
    family.set(OptIn, "a", NUMBER, SMS);
    assert!(family.allows("a", ADA, SMS));
}

#[test]
fn start_is_not_extended_in_a_household_from_before_the_upgrade() {
    for partner in [BOB, "bob@ +12025550101"] {
        let mut family = Family::at_level(18);
        family.play(&[(OptIn, ADA, SMS), (OptIn, partner, SMS)]);
        family.play(&[(OptOut, "ada", SMS), (OptIn, NUMBER, SMS)]);
        family.raise();
        family.set_deciding_type(SMS, "phone");
        assert!(!family.allows("solo", ADA, SMS), "{partner}");
        family.play(&[(OptOut, NUMBER, SMS), (OptIn, NUMBER, SMS)]);
        // A ring with one account is one person, who is the number's only user.
        assert_eq!(family.allows("solo", ADA, SMS), partner != BOB, "{partner}");
    }
}

#[test]
fn start_releases_customer_with_an_account_in_each_brand() {
    let mut family = Family::new();
    let accounts = ["a-1 ada@ +12025550101", "b-1 ada@ +12025550101"];
    assert!(accounts.iter().all(|who| family.link("co", who)));
    family.set(OptOut, "a", NUMBER, SMS);
    family.set(OptIn, "a", NUMBER, SMS);
    assert!(family.allows("a", accounts[0], SMS));
}

#[test]
fn consent_never_releases_erased_account() {
    let mut family = Family::new();
    let erase = ErasePerson {
        namespace: ns("solo"),
        tokens: family.tokens("solo", "ada"),
        ..family.0.erasure(&[])
    };
    family.send(Body::ErasePerson(erase)).unwrap();
    family.play(&[(OptIn, "ada@", EMAIL)]);
    assert!(!family.allows("solo", ADA, EMAIL));
}

#[test]
fn upgraded_cluster_needs_approval_and_extends_only_bare_consents() {
    let mut family = Family::at_level(18);
    family.play(&[
        (OptOut, ADA, "marketing"),
        (OptIn, "ada@", EMAIL),
        (OptIn, "bob +12025550101", SMS),
    ]);
    family.raise();
    assert!(!family.allows("solo", ADA, EMAIL));
    let before = family.0.events.len();
    family.set_deciding_type(EMAIL, "email");
    family.set_deciding_type(SMS, "phone");
    assert!(family.allows("solo", ADA, EMAIL) && !family.allows("solo", ADA, SMS));
    family.play(&[(OptIn, "ada@", EMAIL)]);
    let (restored, _) = rewound(&family.0, before).unwrap();
    assert_eq!(restored.registry.deciding_type(restored.purpose_id(&name(EMAIL)).unwrap()), None);
}

#[test]
fn new_address_keeps_a_resubscription_of_the_identifier_that_opted_out() {
    for (unsubscribed, subscribed, reason) in [
        ("ada@", "ada@", Reason::DefaultAllow),
        ("ada@", ADA, Reason::OptedIn),
        ("ada", "ada@", Reason::OptedOut),
    ] {
        let mut family = Family::new();
        assert!(family.link("a", ADA));
        family.set(OptOut, "co", unsubscribed, EMAIL);
        family.set(OptIn, "a", subscribed, EMAIL);
        family.import_row("a", "ada@", EMAIL, true);
        let moved = "ada new@ +12025550101";
        assert!(family.link("a", moved));
        assert_eq!(family.reason("a", moved, EMAIL), reason, "{subscribed}");
        assert_eq!(family.allows("a", "new@", EMAIL), reason != Reason::OptedOut);
        assert!(!family.allows("b", moved, EMAIL));
        family.set(OptOut, "a", "ada@", EMAIL);
        assert!(!family.allows("a", moved, EMAIL));
    }
}

#[test]
fn new_address_keeps_a_resubscription_that_linked_the_account() {
    let mut family = Family::after(&[(OptOut, "ada", EMAIL), (OptIn, "ada ada@", EMAIL)]);
    assert!(family.link("solo", "ada new@"));
    assert!(family.allows("solo", "ada new@", EMAIL));
    assert_eq!(family.remaining("ada new@"), []);
    assert_eq!(family.remaining("ada@ new@"), family.remaining("ada new@"));
    family.0.put(Purpose { default_deny: true, ..purpose(EMAIL) }).unwrap();
    assert_eq!(family.reason("solo", "ada new@", EMAIL), Reason::DefaultDeny);
    assert_eq!(family.remaining("ada new@"), []);
}

#[test]
fn earlier_consent_releases_no_other_person() {
    let link = |who| (OptIn, who, "analytics");
    let (off, on) = ((OptOut, "ada", EMAIL), (OptIn, "ada@", EMAIL));
    let histories: [&[_]; 6] = [
        // The consent came after the move, so it could be that of a partner who kept the address.
        &[link(ADA), off, link("ada new@"), on],
        // The new address has unsubscribed itself.
        &[link(ADA), (OptOut, "new@", EMAIL), off, on, link("ada new@")],
        // The address that consented never had the opt-out.
        &[off, on, link("ada ada@"), link("ada new@")],
        // The address that consented is a partner's.
        &[link("ada old@ ada@"), (OptOut, "old@", EMAIL), on, link("ada new@")],
        &[link("ada old@ +12025550101"), link("ada@ +12025550101"), off, on, link("ada new@")],
        &[link("ada old@"), link("bob old@ ada@"), off, on, link("ada new@")],
    ];
    for steps in histories {
        assert!(!Family::after(steps).allows("solo", "ada new@", EMAIL), "{steps:?}");
    }
}

#[test]
fn new_number_keeps_only_a_resubscription_that_named_its_owner() {
    for (subscribed, expected) in [(ADA, true), (NUMBER, false)] {
        let mut family = Family::after(&[(OptOut, ADA, SMS), (OptIn, subscribed, SMS)]);
        assert!(family.link("solo", "ada +12025550102"));
        assert_eq!(family.allows("solo", "ada ada@ +12025550102", SMS), expected);
    }
}

#[test]
fn bounce_denies_only_its_address_in_every_brand() {
    let mut family = Family::new();
    family.link("a", ADA);
    let bounce = family.import_row("co", "ada@", "marketing", true);
    family.link("a", "ada new@");
    assert_eq!(family.bounced("ada@"), "co a b");
    assert_eq!([family.denied("ada new@"), family.bounced("ada new@")], ["", ""]);
    assert!(family.allows("a", ADA, SMS));
    family.undo(bounce);
    assert_eq!([family.denied("ada@"), family.bounced("ada@")], ["", ""]);
}

#[test]
fn bounce_never_replaces_unsubscribe_on_the_same_list() {
    for order in [[false, true], [true, false]] {
        let mut family = Family::new();
        let imports = order.map(|is_bounce| family.import_row("solo", "ada@", EMAIL, is_bounce));
        family.link("solo", "ada@ new@");
        assert_eq!(family.denied("new@"), "solo");
        family.undo(imports[usize::from(order[0])].clone());
        assert_eq!(family.bounced("ada@"), "solo");
        assert!(family.allows("solo", "new@", EMAIL));
    }
}

#[test]
fn placeholder_is_not_linked_and_lets_the_others_link() {
    for placeholder in ["noemail@", "No.Email2@", "0", "+10000000000", "none@"] {
        let mut family = Family::new();
        family.mark("co", "none@", Mark::Placeholder);
        for person in ["ada +12025550101", "bob +12025550102"] {
            family.set(OptIn, "a", &format!("{person} {placeholder}"), SMS);
        }
        family.set(OptOut, "a", "ada", SMS);
        assert!(!family.allows("a", NUMBER, SMS), "{placeholder}");
        assert!(
            family.allows("a", &format!("bob +12025550102 {placeholder}"), SMS),
            "{placeholder}"
        );
        family.set(OptOut, "a", "bob", EMAIL);
        family.set(OptIn, "a", placeholder, EMAIL);
        assert!(!family.allows("a", &format!("bob {placeholder}"), EMAIL), "{placeholder}");
    }
}

#[test]
fn declared_placeholder_does_not_deny_a_real_address() {
    let mut family = Family::new();
    family.mark("solo", NUMBER, Mark::Placeholder);
    family.play(&[(OptIn, BOB, "marketing"), (OptOut, "ada ada@ +12025550101 0", "marketing")]);
    assert!(family.allows("solo", BOB, EMAIL) && !family.allows("solo", ADA, EMAIL));
    assert!(!family.allows("solo", BOB, SMS) && !family.allows("solo", NUMBER, EMAIL));
    assert!(family.allows("solo", "0 bob@", EMAIL) && !family.allows("solo", "0", EMAIL));
    family.play(&[(OptOut, "0", EMAIL)]);
    assert!(!family.allows("solo", "0 bob@", EMAIL), "a built-in one could be a real ID");
}

#[test]
fn separated_users_of_a_number_are_not_joined_again() {
    for (level, named) in [(19, "ada ada@"), (19, "bob bob@"), (19, ADA), (18, "ada ada@")] {
        let mut family = Family::at_level(level);
        family.play(&[(OptIn, ADA, EMAIL), (OptIn, BOB, EMAIL), (OptOut, "ada@", "marketing")]);
        family.raise();
        assert!(!family.allows("solo", "bob bob@", EMAIL));
        family.separate("solo", named);
        assert!(family.link("solo", BOB) && family.link("solo", ADA));
        assert!(family.allows("solo", "bob bob@", EMAIL) && !family.allows("solo", "ada", EMAIL));
        assert!(family.allows("solo", BOB, EMAIL), "{named}");
        assert!(!family.allows("solo", NUMBER, SMS), "Ada still uses the number");
    }
}

#[test]
fn separation_lasts_until_the_mark_ends_at_level_19() {
    for (level, named) in [(19, "ada ada@"), (19, "bob bob@"), (19, ADA), (18, "ada ada@")] {
        let mut family = Family::at_level(level);
        family.play(&[(OptIn, ADA, EMAIL), (OptIn, BOB, EMAIL), (OptOut, "ada@", "marketing")]);
        family.raise_to(19);
        family.separate("solo", named);
        assert!(family.link("solo", BOB) && family.link("solo", ADA));
        assert!(family.allows("solo", "bob bob@", EMAIL) && !family.allows("solo", "ada", EMAIL));
        assert!(level < 19 || family.allows("solo", BOB, EMAIL), "{named}");
        assert_eq!(family.allows("solo", NUMBER, SMS), named == "ada ada@", "{named}");
        family.mark("solo", NUMBER, Mark::Personal);
        assert!(family.link("solo", BOB) && family.link("solo", ADA));
        assert!(!family.allows("solo", "bob bob@", EMAIL));
    }
}

#[test]
fn separation_leaves_mistyped_address_with_its_owner() {
    let mut family = Family::new();
    for person in ["bob bob@", "ada +12025550101", "ada bob@"] {
        family.link("solo", person);
    }
    family.separate("solo", "ada +12025550101");
    family.link("solo", "ada bob@");
    family.play(&[(OptOut, "bob", EMAIL), (OptOut, "ada", SMS)]);
    assert!(!family.allows("solo", "bob@", EMAIL) && family.allows("solo", "ada", EMAIL));
    assert!(!family.allows("solo", NUMBER, SMS));
}

#[test]
fn remaining_opt_outs_tell_whether_the_address_outranks_them() {
    let mut family =
        Family::after(&[(OptIn, ADA, EMAIL), (OptOut, "ada@", EMAIL), (OptIn, "ada", EMAIL)]);
    assert_eq!(family.remaining("ada"), []);
    family.play(&[(OptOut, "ada", EMAIL)]);
    assert_eq!(family.remaining("ada@"), [(EMAIL.to_owned(), true, false)]);
    family.play(&[(OptIn, "ada@", EMAIL)]);
    assert_eq!(family.remaining("ada@"), [(EMAIL.to_owned(), false, true)]);
    assert_eq!(family.remaining("ada"), [(EMAIL.to_owned(), true, true)]);
    family.play(&[(OptIn, ADA, EMAIL)]);
    family.import_row("solo", "ada@", EMAIL, true);
    assert_eq!(family.remaining(ADA), []);
    family.link("solo", "ada new@");
    assert_eq!(family.remaining("ada new@"), []);
}

#[test]
fn remaining_opt_outs_include_copies_at_level_19() {
    let mut family = Family::at_level(19);
    family.play(&[(OptIn, ADA, EMAIL), (OptOut, "ada@", EMAIL), (OptIn, "ada", EMAIL)]);
    assert_eq!(family.remaining("ada"), [(EMAIL.to_owned(), false, false)]);
    family.play(&[(OptIn, "ada@", EMAIL)]);
    assert_eq!(family.remaining("ada@"), [(EMAIL.to_owned(), false, true)]);
    assert_eq!(family.remaining("ada"), family.remaining("ada@"));
    family.play(&[(OptIn, ADA, EMAIL)]);
    family.import_row("solo", "ada@", EMAIL, true);
    assert_eq!(family.remaining(ADA), []);
    family.link("solo", "ada new@");
    assert_eq!(family.remaining("ada new@"), [(EMAIL.to_owned(), true, true)]);
}

#[test]
fn pending_opt_in_after_unsubscribe_is_recorded_and_changes_no_decision() {
    for unsubscribed in ["ada@", "ada"] {
        let mut family = Family::new();
        family.link("solo", ADA);
        family.play(&[(OptOut, unsubscribed, EMAIL)]);
        assert!(family.ask_to_confirm("solo", "ada@", EMAIL).changed);
        assert!(!family.ask_to_confirm("solo", "ada@", EMAIL).changed);
        assert_eq!(
            (family.pending("ada@"), family.reason("solo", "ada@", EMAIL)),
            (1, Reason::OptedOut)
        );
        family.play(&[(OptIn, "ada@", EMAIL)]);
        assert_eq!(
            (family.pending("ada@"), family.reason("solo", ADA, EMAIL)),
            (0, Reason::OptedIn)
        );
    }
}

#[test]
fn one_account_id_with_different_addresses_in_two_brands_is_reported() {
    for (second, is_reported) in
        [("1001 bob@", true), ("1001 ada@", false), ("1001 +12025550101", false)]
    {
        let mut family = Family::new();
        family.set(OptIn, "a", "1001 ada@", EMAIL);
        assert_eq!(family.set(OptIn, "b", second, EMAIL).joined_accounts, is_reported, "{second}");
        assert!(!family.set(OptIn, "a", "1001 new@", EMAIL).joined_accounts);
    }
}
