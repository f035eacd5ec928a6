//! Tests for the parts of feature level 20 that the random histories do not cover, such as limits,
//! changes of settings, spellings and retries.

mod defaults;
mod gates;
mod groups;
mod regions;
mod upgrade;

use super::family::{Family, ns};
use crate::Change::{OptIn, OptOut};
use crate::{fixtures::*, *};

const EMAIL: &str = "marketing.email";
const SMS: &str = "marketing.sms";
const NUMBER: &str = "+12025550101";
const ADA: &str = "ada ada@ +12025550101";
const BOB: &str = "bob bob@ +12025550101";

impl Family {
    fn upgrade(&mut self) {
        self.raise();
        assert_eq!(self.0.state.feature_level(), FEATURE_LEVEL);
        self.scan();
        self.assert_reproducible();
    }

    /// Asserts that both a snapshot and a replay of the events reproduce the state.
    fn assert_reproducible(&self) {
        let mut folded = State::default();
        for event in &self.0.events {
            folded.fold(event).unwrap();
        }
        assert_eq!([restored(&self.0.state).hash(), folded.hash()], [self.0.state.hash(); 2]);
    }

    /// Returns the kinds of an identifier's notices in `solo`, from the event at index `first`.
    fn notices(&self, first: usize, who: &str) -> Vec<EventKind> {
        let token = self.tokens("solo", who)[0].token;
        let notices = self.0.events[first..].iter().filter(|event| {
            matches!(event.derivation, Some(Derivation::Inherited | Derivation::Lifted))
                && event.subjects().any(|one| one.token == token)
        });
        notices.map(|event| event.kind).collect()
    }

    fn missing_consents(&self, who: &str) -> Vec<PurposeName> {
        let tokens = self.tokens("solo", who);
        self.0.state.missing_consents(&ns("solo"), &tokens, &|_| true, Millis(self.0.now)).unwrap()
    }

    fn add_gpc_purpose(&mut self, purpose: &str) {
        let purposes = names(&["sale", "sharing", "advertising.targeted", purpose]);
        self.configure("solo", |settings| settings.gpc_purposes.clone_from(&purposes));
    }
}

#[test]
fn restore_to_before_an_unlink_does_not_revive_an_accounts_opt_in_for_the_address() {
    for (name, unlinked) in [("solo", "ada"), ("solo", "ada@"), ("a", "ada")] {
        let mut family = Family::new();
        family.out(name, "ada@");
        assert!(family.link(name, "ada ada@"));
        family.opt_in(name, "ada", 0);
        assert!(family.allows(name, "ada@", EMAIL));
        let until = family.0.events.len();
        family.unlink(name, unlinked, false);
        assert!(!family.allows(name, "ada@", EMAIL));
        let (mut state, _) = rewound(&family.0, until).unwrap();
        state.restart_notice_scan();
        let verdict = decide(&state, name, &family.tokens(name, "ada@"), EMAIL);
        assert_eq!(verdict.unwrap().decision, Decision::Deny, "{name} {unlinked}");
    }
}

#[test]
fn restore_that_forgets_later_events_keeps_opt_out_of_erased_identifier() {
    let mut cluster = StateHarness::new();
    cluster.opt_out(&[1, 2], &["analytics"]).unwrap();
    cluster.opt_out(&[1], &["sale"]).unwrap();
    let (mut rewind, until) = (Rewind::new(cluster.state.clone(), true), cluster.events.len());
    cluster.erase(&[1]).unwrap();
    for event in &cluster.events[until..] {
        rewind.replay(event.clone()).unwrap();
    }
    let (now, id) = (Millis(cluster.now), EventId::new(Millis(cluster.now), [4; 10]));
    cluster.state = rewind.finish(id).unwrap().0;
    cluster.state.restore_as(restored_payload(), id, now).unwrap();
    assert!(!cluster.state.family_backfill().is_done());
    assert_eq!(cluster.reason(&[2], "sale"), Reason::OptedOut);
}

#[test]
fn undo_removes_entry_of_padded_id() {
    let mut family = Family::new();
    let import = family.import("solo", "0042", EMAIL);
    assert_eq!(["0042", "042"].map(|who| family.denied(who)), ["solo", "solo"]);
    assert!(family.link("solo", "042 bob@"));
    assert_eq!(family.denied("bob@"), "");
    family.undo(import);
    assert_eq!(["0042", "042"].map(|who| family.denied(who)), ["", ""]);
}

#[test]
fn new_deciding_type_makes_an_accounts_opt_in_a_consent() {
    let mut family = Family::new();
    assert!(family.link("solo", "ada ada@"));
    family.set(OptIn, "solo", "ada", "profiling");
    assert_eq!(family.reason("solo", "ada@", "profiling"), Reason::DefaultDeny);
    let deciding_type = Some(IdentifierType::EMAIL);
    let put = Purpose { deciding_type, default_deny: true, ..purpose("profiling") };
    family.approve(ProposedChange::Purpose(put));
    family.scan();
    assert_eq!(family.reason("solo", "ada@", "profiling"), Reason::OptedIn);
}

#[test]
fn export_of_a_brand_shows_an_opt_out_inferred_from_a_siblings_links() {
    let mut family = Family::new();
    assert!(family.link("a", ADA) && family.link("a", BOB));
    family.set(OptOut, "a", "ada", "sale");
    let (state, sale) = (&family.0.state, names(&["sale"]));
    let rows: Vec<_> = state.active_records().filter(|row| row.namespace == ns("b")).collect();
    assert!(rows.len() >= 5, "{rows:?}");
    for row in &rows {
        assert_eq!(state.effect_of(row, &sale, Millis(family.0.now)).unwrap().denies, sale);
    }
}

#[test]
fn link_limit_keeps_opt_outs_in_both_directions() {
    let mut family = Family::new();
    assert!(family.link("solo", "ada +12025550101"));
    family.set(OptOut, "solo", "ada", EMAIL);
    family.set(OptOut, "solo", NUMBER, SMS);
    for n in 0..limits::MAX_TIES {
        assert!(family.link("solo", &format!("c{n} {NUMBER}")));
    }
    assert_eq!([family.denied(NUMBER), family.denied_for("ada", SMS)], ["solo"; 2]);
    assert_eq!(family.denied("c0"), "", "a kept opt-out is not anonymous");
    for (who, expected) in [("ada", ""), ("c0", "solo")] {
        family.set(OptOut, "solo", who, "sale");
        assert_eq!(family.denied_for(NUMBER, "sale"), expected, "{who}");
    }
    family.assert_reproducible();
}

#[test]
fn identifier_limit_keeps_opt_outs_in_both_directions() {
    let mut family = Family::new();
    family.out("solo", "c0@");
    family.set(OptOut, "solo", "ada@", "sale");
    for n in 0..limits::MAX_IDENTIFIERS + 2 {
        assert!(family.link("solo", &format!("ada@ c{n}@")));
    }
    family.set(OptOut, "solo", "ada@", "sharing");
    for n in 0..limits::MAX_IDENTIFIERS + 2 {
        let denied = [EMAIL, "sale", "sharing"].map(|to| family.denied_for(&format!("c{n}@"), to));
        assert_eq!(denied, ["solo", "solo", if n < 3 { "" } else { "solo" }], "{n}");
    }
    let anomalies = family.0.events.iter().filter(|event| {
        matches!(&event.detail, Detail::Anomaly(one) if one.kind == AnomalyKind::SharedIdentifier)
    });
    assert_eq!(anomalies.count(), 1);
    family.assert_reproducible();
}

#[test]
fn imported_row_does_not_join_people_over_the_identifier_limit() {
    let mut family = Family::new();
    for n in 1..limits::MAX_IDENTIFIERS {
        assert!(family.link("solo", &format!("ada@ c{n}@")));
    }
    family.import("solo", "ada@ bob@", "sale");
    family.out("solo", "ada@");
    assert_eq!(["c1@", "bob@"].map(|who| family.denied_for(who, "sale")), ["solo"; 2]);
    assert_eq!(["c1@", "bob@"].map(|who| family.denied(who)), ["solo", ""]);
}

#[test]
fn crowd_of_six_frees_only_those_with_their_own_consent() {
    let mut family = Family::new();
    family.opt_in("solo", "c1 own@", 0);
    family.out("solo", "c0");
    for n in 0..6 {
        assert!(family.link("solo", &format!("c{n} office@")));
        if n > 0 {
            assert_eq!(family.allows("solo", "c1 own@", EMAIL), n >= limits::CROWD, "{n}");
        }
    }
    assert_eq!(["c0", "c5", "office@"].map(|who| family.denied(who)), ["solo"; 3]);
    family.opt_in("solo", "c5", 0);
    assert_eq!(["c5", "c4", "office@"].map(|who| family.denied(who)), ["", "solo", "solo"]);
    family.mark("solo", "office@", Mark::Personal);
    assert_eq!(family.denied("c1 own@"), "solo");
}

#[test]
fn opt_out_that_names_a_crowd_and_a_number_reaches_the_user_of_the_number() {
    let mut family = Family::new();
    for n in 0..=limits::CROWD {
        assert!(family.link("solo", &format!("till c{n}@")));
    }
    family.opt_in("solo", ADA, 0);
    family.set(OptOut, "solo", &format!("till {NUMBER}"), "marketing");
    assert_eq!([ADA, "ada@"].map(|who| family.denied(who)), ["solo"; 2]);
    family.assert_reproducible();
}

#[test]
fn erasure_that_names_a_shared_number_spares_the_email_of_its_other_users() {
    let mut family = Family::new();
    family.opt_in("solo", ADA, 0);
    family.opt_in("solo", BOB, 0);
    for _ in 0..2 {
        let tokens = family.tokens("solo", ADA);
        let erase = ErasePerson { namespace: ns("solo"), tokens, ..family.0.erasure(&[]) };
        family.send(Body::ErasePerson(erase)).unwrap();
        assert_eq!([ADA, BOB, NUMBER].map(|who| family.denied(who)), ["solo", "", "solo"]);
        assert!(!family.allows("solo", BOB, SMS));
    }
    family.assert_reproducible();
}

#[test]
fn erased_crowd_does_not_join_its_next_users() {
    let mut family = Family::new();
    for n in 0..=limits::CROWD {
        assert!(family.link("solo", &format!("c{n} till@")));
    }
    let tokens = family.tokens("solo", "c0 till@");
    let erase = ErasePerson { namespace: ns("solo"), tokens, ..family.0.erasure(&[]) };
    family.send(Body::ErasePerson(erase)).unwrap();
    family.set(OptIn, "solo", &format!("ada till@ {NUMBER}"), SMS);
    family.set(OptOut, "solo", "bob till@", SMS);
    assert!(family.allows("solo", &format!("ada till@ {NUMBER}"), SMS));
}

#[test]
fn new_gpc_purpose_applies_to_earlier_signals_and_devices_at_once() {
    let mut family = Family::new();
    assert!(family.link("solo", "ada ada@") && family.link("solo", "bob d:tv"));
    family.signal("solo", "ada");
    family.signal("solo", "cy");
    family.set(OptIn, "solo", "cy", EMAIL);
    family.out("solo", "bob");
    let denied = |family: &Family| ["ada", "ada@", "d:tv", "cy"].map(|who| family.denied(who));
    assert_eq!(denied(&family), [""; 4]);
    let first = family.0.events.len();
    family.add_gpc_purpose(EMAIL);
    assert_eq!(denied(&family), ["solo", "solo", "solo", ""]);
    family.scan();
    for who in ["ada", "ada@", "d:tv"] {
        assert_eq!(family.notices(first, who), [EventKind::OptOut], "{who}");
    }
}

#[test]
fn new_linked_type_applies_at_once_in_both_directions() {
    let mut family = Family::new();
    assert!(family.link("solo", "ada@ card=7") && family.link("solo", "work@ card=7"));
    family.opt_in("solo", "work@", 0);
    family.out("solo", "ada@");
    assert_eq!(family.denied("work@"), "");
    for (types, expected, notice) in [
        ("email phone account card", "solo", EventKind::OptOut),
        ("email phone account", "", EventKind::Released),
    ] {
        let first = family.0.events.len();
        family.configure("solo", |settings| {
            settings.linked_types = types.split(' ').map(|name| name.parse().unwrap()).collect();
        });
        assert_eq!(family.denied("work@"), expected);
        family.scan();
        assert_eq!(family.notices(first, "work@"), [notice]);
    }
}

#[test]
fn new_consent_text_revives_linked_opt_out() {
    let text = |version: &str| Purpose { consent_text: version.to_owned(), ..purpose(EMAIL) };
    let mut family = Family::new();
    assert!(family.link("solo", "ada@ work@"));
    family.out("solo", "ada@");
    family.opt_in("solo", "ada@", 0);
    family.0.put(text("first")).unwrap();
    family.scan();
    assert_eq!(family.notices(0, "work@"), [EventKind::OptOut, EventKind::Released]);
    assert_eq!(family.denied("work@"), "");
    let first = family.0.events.len();
    family.0.put(text("second")).unwrap();
    assert_eq!(family.denied("work@"), "solo");
    family.scan();
    assert_eq!(family.notices(first, "work@"), [EventKind::OptOut]);
    family.assert_reproducible();
}

#[test]
fn alternate_spelling_is_the_same_account() {
    const SPELLING: &str = "gid://shopify/Customer/7000000000102";
    let mut family = Family::at_level(18);
    family.out("solo", SPELLING);
    family.upgrade();
    assert!(family.tokens("solo", SPELLING).iter().any(|one| one.role == TokenRole::Alternate));
    assert!(family.link("solo", &format!("{SPELLING} ada@")));
    assert_eq!(["7000000000102", "ada@"].map(|who| family.denied(who)), ["solo"; 2]);
    family.out("solo", "ada@");
    family.opt_in("solo", SPELLING, 0);
    assert_eq!(family.reason("solo", "ada@", EMAIL), Reason::DefaultAllow, "it is no household");
    assert_eq!(family.denied("7000000000102"), "");
}

#[test]
fn alias_shares_opt_outs_and_links_but_no_earlier_consent() {
    let mut family = Family::new();
    family.0.put(Purpose { default_deny: true, ..purpose("games") }).unwrap();
    family.out("solo", "patron=77");
    family.set(OptIn, "solo", "patron=77", "games");
    assert!(family.link("solo", "77 ada@"));
    family.configure("solo", |settings| {
        settings.types = TypeSettings::parse(&[], &["patron=account".to_owned()], &[]).unwrap();
    });
    assert_eq!(family.denied("77"), "solo");
    assert_eq!(family.reason("solo", "77", "games"), Reason::DefaultDeny);
    family.set(OptOut, "solo", "patron=77", "sale");
    assert_eq!([family.denied("ada@"), family.denied_for("ada@", "sale")], ["solo"; 2]);
    family.opt_in("solo", "77", 0);
    assert_eq!(["patron=77", "ada@"].map(|who| family.denied(who)), [""; 2]);
}

#[test]
fn anonymous_repeat_of_built_in_placeholder_is_recorded() {
    let mut family = Family::new();
    family.out("solo", "0 ada@");
    family.out("solo", "0");
    assert_eq!(family.denied("0 bob@"), "solo");
}

#[test]
fn retry_of_opt_out_with_exception_keeps_the_exception() {
    let mut family = Family::new();
    assert!(family.link("solo", ADA));
    let set = SetPreference { denied: names(&["*"]), ..family.request(OptIn, "solo", "ada ada@") };
    let reasons = |family: &Family| [EMAIL, SMS].map(|purpose| family.reason("solo", ADA, purpose));
    let reply = family.send(Body::SetPreference(set.clone()));
    assert_eq!(reasons(&family), [Reason::OptedIn, Reason::OptedOut]);
    let events = family.0.events.len();
    assert_eq!(family.send(Body::SetPreference(set.clone())), reply);
    assert_eq!(reasons(&family), [Reason::OptedIn, Reason::OptedOut]);
    assert_eq!(family.0.events.len(), events);

    family.out("solo", "ada@");
    family.send(Body::SetPreference(set)).unwrap();
    assert_eq!(reasons(&family), [Reason::OptedOut; 2], "a retry renews no opt-in");
}

#[test]
fn opt_in_event_allows_a_number_unless_its_last_digits_are_listed() {
    let mut family = Family::new();
    family.import("solo", "bob@", EMAIL);
    let (key, settings) = (TokenKey::new([7; 32]), family.0.state.token_settings(&ns("solo")));
    let tokens = settings.tokenizer(&key).tokens(&[super::family::identifier(NUMBER)]).unwrap();
    let digits = SubjectToken { role: TokenRole::Primary, ..tokens.last().unwrap().clone() };
    let mut allows_after = |change, tokens: &[SubjectToken], purpose| {
        let request = family.0.preference(change, &[], &[purpose]);
        let set = SetPreference { namespace: ns("solo"), tokens: tokens.to_vec(), ..request };
        family.send(Body::SetPreference(set)).unwrap();
        let event = family.0.events.iter().rfind(|event| event.derivation.is_none()).unwrap();
        event.decisions.iter().any(|(name, one)| name.as_str() == SMS && *one == Decision::Allow)
    };
    assert!(allows_after(OptIn, &tokens, SMS));
    allows_after(OptOut, &[digits], SMS);
    assert!(!allows_after(OptIn, &tokens, "marketing"));
}

#[test]
fn missing_consents_lists_purposes_that_only_the_old_address_has() {
    let mut family = Family::new();
    family.0.put(Purpose { default_deny: true, ..purpose(EMAIL) }).unwrap();
    family.set(OptIn, "solo", ADA, SMS);
    assert_eq!(family.missing_consents(ADA), []);
    family.opt_in("solo", "ada@", 0);
    let moved = "ada new@ +12025550102";
    assert!(family.link("solo", moved));
    assert_eq!(family.missing_consents(moved), names(&[EMAIL]), "texts need no consent");
    assert_eq!(family.missing_consents(ADA), []);
    family.out("solo", "new@");
    assert_eq!(family.missing_consents(moved), [], "the person has opted out");
    family.opt_in("solo", "new@", 0);
    assert_eq!(family.missing_consents(moved), []);
}

#[test]
fn parents_opt_out_of_the_same_day_does_not_replace_that_of_an_erased_address() {
    let mut family = Family::new();
    assert!(family.link("a", "ada ada@"));
    let expressed_at = Some(Millis(family.0.now));
    family.0.now += DAY;
    for (name, who) in [("a", "ada@"), ("co", "ada")] {
        let set = SetPreference { expressed_at, ..family.request(OptOut, name, who) };
        family.send(Body::SetPreference(set)).unwrap();
    }
    family.erase("a", "ada@", false).unwrap();
    family.opt_in("co", "ada", 0);
    assert_eq!(family.denied("ada"), "a");
}

#[test]
fn restore_to_before_an_unlink_tolerates_a_child_that_was_removed_since() {
    let mut family = Family::new();
    family.0.add_namespace("empty").unwrap();
    family.attach("empty", "solo");
    let link = LinkIdentifiers {
        request_id: family.0.next_request_id(),
        namespace: ns("solo"),
        tokens: family.tokens("solo", "ada ada@"),
        children: Vec::new(),
        region: None,
        may_allow: false,
    };
    family.send(Body::LinkIdentifiers(link)).unwrap();
    family.opt_in("solo", "ada", 0);
    let until = family.0.events.len();
    family.unlink("solo", "ada", false);
    family.attach("empty", "-");
    let remove = RemoveNamespace { request_id: family.0.next_request_id(), namespace: ns("empty") };
    family.send(Body::RemoveNamespace(remove)).unwrap();
    rewound(&family.0, until).unwrap();
}
