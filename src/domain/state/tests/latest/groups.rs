//! The declaration of group types, and the spellings of groups.

use super::super::family::identifier;
use super::{EMAIL, Family, ns};
use crate::Change::{OptIn, OptOut};
use crate::{fixtures::*, *};

const ACME: &str = "workspace=acme";

fn types(aliases: &[&str], groups: &[&str]) -> TypeSettings {
    let strings = |all: &[&str]| all.iter().map(ToString::to_string).collect::<Vec<_>>();
    TypeSettings::parse(&[], &strings(aliases), &strings(groups)).unwrap()
}

impl Family {
    fn declare(&mut self, name: &str, groups: &[&str]) {
        self.configure(name, |settings| settings.types = types(&[], groups));
        self.scan();
    }

    /// Returns the tokens of a check, which keep the groups.
    fn checked(&self, name: &str, who: &str) -> Vec<SubjectToken> {
        let (key, settings) = (TokenKey::new([7; 32]), self.0.state.token_settings(&ns(name)));
        let identifiers: Vec<_> = who.split(' ').map(identifier).collect();
        settings.tokenizer(&key).tokens(&identifiers).unwrap()
    }

    fn check(&self, name: &str, who: &str, purpose: &str) -> Reason {
        decide(&self.0.state, name, &self.checked(name, who), purpose).unwrap().reason
    }

    fn widens(&self, name: &str, edit: impl Fn(&mut NamespaceSettings)) -> bool {
        let mut settings = unchanged_settings(ns(name));
        edit(&mut settings);
        self.0.state.widens(&ProposedChange::Settings(settings)).unwrap()
    }
}

#[test]
fn declaration_keeps_opt_out_that_a_member_has_revoked() {
    let mut family = Family::new();
    family.out("solo", ACME);
    family.opt_in("solo", "ada workspace=acme", 0);
    family.out("solo", "cleo workspace=globex");
    family.opt_in("solo", "cleo workspace=globex", 0);
    assert_eq!(family.check("solo", "bob workspace=acme", EMAIL), Reason::OptedIn);
    family.declare("solo", &["workspace"]);
    assert_eq!(family.check("solo", "ada workspace=acme", EMAIL), Reason::OptedOut);
    assert_eq!(family.check("solo", "ada", EMAIL), Reason::OptedIn);
    assert_eq!(family.check("solo", "dan workspace=globex", EMAIL), Reason::DefaultAllow);
    family.opt_in("solo", ACME, 0);
    assert_eq!(family.check("solo", "bob workspace=acme", EMAIL), Reason::DefaultAllow);
    family.assert_reproducible();
}

#[test]
fn every_change_of_the_group_types_needs_approval() {
    let mut family = Family::new();
    assert!(family.widens("co", |new| new.types = types(&[], &["workspace"])));
    family.declare("co", &["workspace"]);
    assert!(!family.widens("co", |new| new.types = types(&[], &["workspace"])));
    assert!(family.widens("co", |new| new.types = types(&[], &["none"])));
    assert!(family.widens("a", |new| new.types = types(&["member=workspace"], &[])));
    assert!(family.widens("solo", |new| new.parent = Some(Parent::parse("co").unwrap())));
    assert!(types(&[], &["account"]).validate().is_err());
}

#[test]
fn parents_group_vetoes_in_a_child() {
    let mut family = Family::new();
    family.declare("co", &["workspace"]);
    family.set(OptIn, "a", "ada workspace=acme", "profiling");
    assert_eq!(family.check("a", "ada workspace=acme", "profiling"), Reason::OptedIn);
    family.set(OptOut, "co", ACME, "profiling");
    family.set(OptIn, "a", "ada workspace=acme", "profiling");
    assert_eq!(family.check("a", "ada workspace=acme", "profiling"), Reason::OptedOut);
}

#[test]
fn write_from_before_the_declaration_leaves_a_numbered_group_unchanged() {
    let mut family = Family::new();
    let mut set = family.request(OptOut, "solo", "workspace=0042 ada");
    // An unsubscribe link stores no roles.
    set.tokens.iter_mut().for_each(|one| one.role = TokenRole::Primary);
    family.declare("solo", &["workspace"]);
    family.send(Body::SetPreference(set)).unwrap();
    assert_eq!(family.check("solo", "ada", EMAIL), Reason::OptedOut);
    for who in ["bob workspace=0042", "bob workspace=042", "bob workspace=42"] {
        assert_eq!(family.check("solo", who, EMAIL), Reason::DefaultAllow, "{who}");
    }
}

#[test]
fn placeholders_neither_change_a_group_nor_need_its_consent() {
    let mut family = Family::new();
    family.declare("solo", &["workspace"]);
    family.out("solo", "null workspace=acme");
    family.out("solo", "d:00000000-0000-0000-0000-000000000000 workspace=acme");
    assert_eq!(family.check("solo", "bob workspace=acme", EMAIL), Reason::DefaultAllow);
    family.set(OptIn, "solo", "ada workspace=none", "profiling");
    assert_eq!(family.check("solo", "ada workspace=none", "profiling"), Reason::OptedIn);
}

#[test]
fn opt_in_cannot_name_two_groups() {
    let mut family = Family::new();
    family.declare("solo", &["workspace", "org"]);
    family.out("solo", "workspace=acme org=holding");
    assert_eq!(family.check("solo", "bob org=holding", EMAIL), Reason::OptedOut);
    let set = family.request(OptIn, "solo", "workspace=acme org=holding");
    assert_eq!(rejection_reason(&family.send(Body::SetPreference(set))), "IDENTIFIER_INVALID");
}

#[test]
fn child_cannot_have_a_group_that_its_parent_lacks() {
    let mut family = Family::new();
    family.declare("solo", &["workspace"]);
    let declared =
        NamespaceSettings { types: types(&[], &["workspace"]), ..unchanged_settings(ns("a")) };
    let joined =
        NamespaceSettings { parent: Parent::parse("co").ok(), ..unchanged_settings(ns("solo")) };
    for settings in [declared, joined] {
        let reply = family.0.propose("ada", ProposedChange::Settings(settings));
        assert_eq!(rejection_reason(&reply), "NAMESPACE_SETTINGS_INVALID");
    }
}

#[test]
fn restore_to_before_a_declaration_fails() {
    let mut family = Family::new();
    let until = family.0.events.len();
    family.declare("solo", &["workspace"]);
    assert_eq!(rewound(&family.0, until).err().unwrap().reason(), "NAMESPACE_SETTINGS_INVALID");
}
