//! How purposes lie in the tree, and which changes of them widen ALLOW or are refused.

use super::*;
use crate::purpose::default_purposes;

fn named(name: &str) -> Purpose {
    Purpose {
        name: PurposeName::parse(name).unwrap(),
        description: String::new(),
        default_deny: false,
        essential: false,
        schema_version: 0,
        also_denied_by: Vec::new(),
        since: 0,
        since_at: Millis(0),
        former_names: Vec::new(),
        removed: false,
        regions: Vec::new(),
        consent_text: String::new(),
        consent_since: 0,
    }
}

fn shipped() -> Registry {
    let mut registry = Registry::default();
    for purpose in default_purposes() {
        registry.put(purpose).unwrap();
    }
    registry.restore_schema_version(1);
    registry
}

fn reason(registry: &Registry, put: &Purpose) -> &'static str {
    registry.plan(put, (0, Millis(0))).unwrap_err().reason()
}

#[test]
fn paths_lead_to_the_root() {
    let registry = shipped();
    let id = |name: &str| registry.id(&PurposeName::parse(name).unwrap()).unwrap();
    let path: Vec<_> = registry.path(id("marketing.email")).collect();
    assert_eq!(
        path,
        [id("marketing.email"), id("marketing"), PurposeId::ROOT]
    );
    assert_eq!(registry.path(PurposeId::ROOT).count(), 1);
    assert!(registry.is_below(id("marketing.email"), id("marketing")));
    assert!(registry.is_below(id("marketing"), PurposeId::ROOT));
    assert!(!registry.is_below(id("marketing"), id("marketing")));
    assert!(!registry.is_below(PurposeId::ROOT, PurposeId::ROOT));
}

#[test]
fn listed_by_name() {
    let registry = shipped();
    let names: Vec<_> = registry.purposes().map(|p| p.name.clone()).collect();
    assert!(names.is_sorted());
    assert_eq!(names.len(), default_purposes().len());
}

#[test]
fn a_new_purpose_raises_the_version_and_needs_its_parent() {
    let mut registry = shipped();
    assert_eq!(reason(&registry, &named("a.b")), "PARENT_UNKNOWN");
    let planned = registry
        .plan(&named("a"), (0, Millis(0)))
        .unwrap()
        .unwrap()
        .purpose;
    assert_eq!(planned.schema_version, 2);
    registry.put(planned).unwrap();
    assert_eq!(registry.schema_version(), 2);
    assert_eq!(registry.plan(&named("a"), (0, Millis(0))).unwrap(), None);
    assert!(
        registry
            .plan(&named("a.b"), (0, Millis(0)))
            .unwrap()
            .is_some()
    );
}

#[test]
fn a_description_is_no_change_of_meaning() {
    let registry = shipped();
    let mut put = named("sale");
    put.description = "reworded".to_owned();
    let version = |put: &Purpose| {
        let plan = registry.plan(put, (0, Millis(0))).unwrap().unwrap();
        plan.purpose.schema_version
    };
    assert_eq!(version(&put), 0);
    put.default_deny = true;
    assert_eq!(version(&put), 2);
}

#[test]
fn what_widens_allow_is_told() {
    let registry = shipped();
    let widens = |put: &Purpose| registry.plan(put, (0, Millis(0))).unwrap().unwrap().widens;
    let mut essential = named("sale");
    essential.essential = true;
    assert!(widens(&essential));
    essential.name = PurposeName::parse("service.more").unwrap();
    assert!(widens(&essential));
    assert!(widens(&named("ai_training")));
    let mut narrower = named("sale");
    narrower.default_deny = true;
    assert!(!widens(&narrower));
    assert!(!widens(&named("service.legal")));
    assert!(!widens(&named("games")));
    // Beneath what denies by default, near or far.
    let mut registry = registry.clone();
    let mut put = |name: &str, default_deny| {
        let purpose = Purpose {
            default_deny,
            ..named(name)
        };
        let plan = registry.plan(&purpose, (0, Millis(0))).unwrap().unwrap();
        registry.put(plan.purpose).unwrap();
        plan.widens
    };
    assert!(put("ai_training.images", false));
    assert!(put("ai_training.images.faces", false));
    assert!(!put("ai_training.text", true));
    assert!(!put("sale.deny", true));
    assert!(!put("sale.allow", false));
}

#[test]
fn essential_only_beneath_essential() {
    let registry = shipped();
    let mut put = named("marketing.legal");
    put.essential = true;
    assert_eq!(reason(&registry, &put), "ESSENTIAL_MISPLACED");
    put.name = PurposeName::parse("service.more").unwrap();
    assert!(registry.plan(&put, (0, Millis(0))).unwrap().is_some());
    put.name = PurposeName::parse("more").unwrap();
    assert!(registry.plan(&put, (0, Millis(0))).unwrap().is_some());
    assert_eq!(reason(&registry, &named("service")), "ESSENTIAL_MISPLACED");
}

#[test]
fn which_take_preferences() {
    let registry = shipped();
    let of = |name| registry.preferable(&PurposeName::parse(name).unwrap());
    assert_eq!(of("*").unwrap(), PurposeId::ROOT);
    assert!(of("marketing").is_ok());
    assert_eq!(
        of("service.legal").unwrap_err().reason(),
        "PURPOSE_ESSENTIAL"
    );
    assert_eq!(of("nothing").unwrap_err().reason(), "PURPOSE_UNKNOWN");
}

fn beside(name: &str, others: &[&str]) -> Purpose {
    let others = others.iter().map(|name| PurposeName::parse(name).unwrap());
    Purpose {
        also_denied_by: others.collect(),
        ..named(name)
    }
}

/// Puts purposes one after the other.
fn with(purposes: &[Purpose]) -> Registry {
    let mut registry = shipped();
    for purpose in purposes {
        if let Some(plan) = registry.plan(purpose, (0, Millis(0))).unwrap() {
            registry.put(plan.purpose).unwrap();
        }
    }
    registry
}

fn others(registry: &Registry, name: &str) -> Vec<String> {
    let id = registry.id(&PurposeName::parse(name).unwrap()).unwrap();
    let others = registry.also_denied_by(id).iter();
    let names = others.map(|id| registry.name(*id).unwrap().to_string());
    names.collect()
}

#[test]
fn opt_outs_of_others_deny_a_purpose_and_what_lies_beneath_it() {
    assert_eq!(shipped().relations().count(), 0);
    let registry = with(&[
        beside("marketing.phone", &["marketing.sms"]),
        beside("marketing.sms", &["marketing.phone"]),
        named("marketing.phone.surveys"),
        beside("profiling", &["marketing.phone.surveys", "sale"]),
        // Its own path denies it already.
        beside("sale", &["sharing"]),
        beside("sharing", &["sale"]),
    ]);
    for (purpose, expected) in [
        ("marketing.phone", &["marketing.sms"][..]),
        ("marketing.sms", &["marketing.phone"]),
        ("marketing.phone.surveys", &["marketing.sms"]),
        ("sale", &["sharing"]),
        ("marketing", &[]),
        (
            "profiling",
            &[
                "sale",
                "sharing",
                "marketing.sms",
                "marketing.phone",
                "marketing.phone.surveys",
            ],
        ),
    ] {
        let found = others(&registry, purpose);
        assert_eq!(found, expected, "{purpose}");
    }
    let related = registry.relations().count();
    assert_eq!(related, 6);
}

#[test]
fn what_has_become_essential_denies_nothing_else() {
    let mut registry = with(&[beside("analytics", &["sale"]), beside("sale", &["sharing"])]);
    assert_eq!(others(&registry, "analytics"), ["sale", "sharing"]);
    let mut essential = named("sale");
    essential.essential = true;
    registry.put(essential).unwrap();
    assert_eq!(others(&registry, "analytics"), [""; 0]);
    // It may stay named, and cannot be named anew.
    let mut reworded = beside("analytics", &["sale"]);
    reworded.description = "Reworded.".to_owned();
    assert!(
        !registry
            .plan(&reworded, (0, Millis(0)))
            .unwrap()
            .unwrap()
            .widens
    );
    assert_eq!(
        reason(&registry, &beside("sharing", &["sale"])),
        "PURPOSE_ESSENTIAL"
    );
    assert_eq!(
        reason(&registry, &beside("sharing", &["nothing"])),
        "PURPOSE_UNKNOWN"
    );
}

#[test]
fn one_purpose_less_that_denies_widens_allow_and_one_more_does_not() {
    let registry = with(&[beside("analytics", &["sale", "sharing"])]);
    let plan = |others: &[&str]| {
        registry
            .plan(&beside("analytics", others), (7, Millis(0)))
            .unwrap()
    };
    assert_eq!(plan(&["sharing", "sale"]).map(|it| it.widens), None);
    let more = plan(&["sale", "sharing", "marketing"]).unwrap();
    assert!(!more.widens);
    // Nobody's yes means anything else by it.
    assert_eq!((more.purpose.schema_version, more.purpose.since), (0, 0));
    assert!(plan(&["sale", "marketing"]).unwrap().widens);
    assert!(plan(&[]).unwrap().widens);
}

#[test]
fn only_so_many_others_can_deny_a_purpose() {
    let mut registry = shipped();
    let mut put = |name: String, others: Vec<String>| {
        let others: Vec<&str> = others.iter().map(String::as_str).collect();
        let plan = registry.plan(&beside(&name, &others), (0, Millis(0)))?;
        registry.put(plan.unwrap().purpose).map(drop)
    };
    put("p0".to_owned(), vec![]).unwrap();
    for n in 1..=limits::ALSO_DENIED_BY_IN_ALL {
        put(format!("p{n}"), vec![format!("p{}", n - 1)]).unwrap();
    }
    let last = limits::ALSO_DENIED_BY_IN_ALL;
    let refused = put("more".to_owned(), vec![format!("p{last}")]).unwrap_err();
    assert_eq!(refused.reason(), "TOO_MANY_DENYING");
}
