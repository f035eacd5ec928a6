//! Tests for the purpose tree and the validation of purpose changes.

use super::*;
use crate::purpose::default_purposes;
use crate::region::Atlas;

fn new_purpose(name: &str) -> Purpose {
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
        earlier_texts: Vec::new(),
        origin: crate::DefaultOrigin::default(),
        deciding_type: None,
    }
}

fn built_in_registry() -> Registry {
    let mut registry = Registry::default();
    for purpose in default_purposes() {
        registry.put(purpose).unwrap();
    }
    registry.restore_schema_version(1);
    registry
}

fn reason(registry: &Registry, put: &Purpose) -> &'static str {
    registry.plan(put, (0, Millis(0)), Atlas::Current).unwrap_err().reason()
}

#[test]
fn path_ends_at_root() {
    let registry = built_in_registry();
    let id = |name: &str| registry.id(&PurposeName::parse(name).unwrap()).unwrap();
    let path: Vec<_> = registry.path(id("marketing.email")).collect();
    assert_eq!(path, [id("marketing.email"), id("marketing"), PurposeId::ROOT]);
    assert_eq!(registry.path(PurposeId::ROOT).count(), 1);
    assert!(registry.is_descendant(id("marketing.email"), id("marketing")));
    assert!(registry.is_descendant(id("marketing"), PurposeId::ROOT));
    assert!(!registry.is_descendant(id("marketing"), id("marketing")));
    assert!(!registry.is_descendant(PurposeId::ROOT, PurposeId::ROOT));
}

#[test]
fn purposes_are_sorted_by_name() {
    let registry = built_in_registry();
    let names: Vec<_> = registry.purposes().map(|p| p.name.clone()).collect();
    assert!(names.is_sorted());
    assert_eq!(names.len(), default_purposes().len());
}

#[test]
fn new_purpose_bumps_version_and_requires_parent() {
    let mut registry = built_in_registry();
    assert_eq!(reason(&registry, &new_purpose("a.b")), "PARENT_UNKNOWN");
    let planned =
        registry.plan(&new_purpose("a"), (0, Millis(0)), Atlas::Current).unwrap().unwrap().purpose;
    assert_eq!(planned.schema_version, 2);
    registry.put(planned).unwrap();
    assert_eq!(registry.schema_version(), 2);
    assert_eq!(registry.plan(&new_purpose("a"), (0, Millis(0)), Atlas::Current).unwrap(), None);
    assert!(registry.plan(&new_purpose("a.b"), (0, Millis(0)), Atlas::Current).unwrap().is_some());
}

#[test]
fn description_change_keeps_schema_version() {
    let registry = built_in_registry();
    let mut put = new_purpose("sale");
    put.description = "reworded".to_owned();
    let version = |put: &Purpose| {
        let plan = registry.plan(put, (0, Millis(0)), Atlas::Current).unwrap().unwrap();
        plan.purpose.schema_version
    };
    assert_eq!(version(&put), 0);
    put.default_deny = true;
    assert_eq!(version(&put), 2);
}

#[test]
fn plan_flags_changes_that_allow_more() {
    let registry = built_in_registry();
    let widens =
        |put: &Purpose| registry.plan(put, (0, Millis(0)), Atlas::Current).unwrap().unwrap().widens;
    let mut essential = new_purpose("sale");
    essential.essential = true;
    assert!(widens(&essential));
    essential.name = PurposeName::parse("service.more").unwrap();
    assert!(widens(&essential));
    assert!(widens(&new_purpose("ai_training")));
    let mut narrower = new_purpose("sale");
    narrower.default_deny = true;
    assert!(!widens(&narrower));
    assert!(!widens(&new_purpose("service.legal")));
    assert!(!widens(&new_purpose("games")));
    // A default-allow purpose under any default-deny ancestor requires approval.
    let mut registry = registry.clone();
    let mut put = |name: &str, default_deny| {
        let purpose = Purpose { default_deny, ..new_purpose(name) };
        let plan = registry.plan(&purpose, (0, Millis(0)), Atlas::Current).unwrap().unwrap();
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
fn essential_purpose_requires_essential_parent() {
    let registry = built_in_registry();
    let mut put = new_purpose("marketing.legal");
    put.essential = true;
    assert_eq!(reason(&registry, &put), "ESSENTIAL_MISPLACED");
    put.name = PurposeName::parse("service.more").unwrap();
    assert!(registry.plan(&put, (0, Millis(0)), Atlas::Current).unwrap().is_some());
    put.name = PurposeName::parse("more").unwrap();
    assert!(registry.plan(&put, (0, Millis(0)), Atlas::Current).unwrap().is_some());
    assert_eq!(reason(&registry, &new_purpose("service")), "ESSENTIAL_MISPLACED");
}

#[test]
fn essential_and_unknown_purposes_reject_preferences() {
    let registry = built_in_registry();
    let resolve = |name| registry.resolve_for_preference(&PurposeName::parse(name).unwrap());
    assert_eq!(resolve("*").unwrap(), PurposeId::ROOT);
    assert!(resolve("marketing").is_ok());
    assert_eq!(resolve("service.legal").unwrap_err().reason(), "PURPOSE_ESSENTIAL");
    assert_eq!(resolve("nothing").unwrap_err().reason(), "PURPOSE_UNKNOWN");
}

fn denied_by(name: &str, others: &[&str]) -> Purpose {
    let others = others.iter().map(|name| PurposeName::parse(name).unwrap());
    Purpose { also_denied_by: others.collect(), ..new_purpose(name) }
}

/// Returns the built-in registry with `purposes` applied in order.
fn registry_with(purposes: &[Purpose]) -> Registry {
    let mut registry = built_in_registry();
    for purpose in purposes {
        if let Some(plan) = registry.plan(purpose, (0, Millis(0)), Atlas::Current).unwrap() {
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
fn also_denied_by_is_transitive_and_inherited() {
    assert_eq!(built_in_registry().relations().count(), 0);
    let registry = registry_with(&[
        denied_by("marketing.phone", &["marketing.sms"]),
        denied_by("marketing.sms", &["marketing.phone"]),
        new_purpose("marketing.phone.surveys"),
        denied_by("profiling", &["marketing.phone.surveys", "sale"]),
        // This creates a cycle. A purpose must still not appear in its own transitive closure.
        denied_by("sale", &["sharing"]),
        denied_by("sharing", &["sale"]),
    ]);
    for (purpose, expected) in [
        ("marketing.phone", &["marketing.sms"][..]),
        ("marketing.sms", &["marketing.phone"]),
        ("marketing.phone.surveys", &["marketing.sms"]),
        ("sale", &["sharing"]),
        ("marketing", &[]),
        (
            "profiling",
            &["sale", "sharing", "marketing.sms", "marketing.phone", "marketing.phone.surveys"],
        ),
    ] {
        let found = others(&registry, purpose);
        assert_eq!(found, expected, "{purpose}");
    }
    let related = registry.relations().count();
    assert_eq!(related, 6);
}

#[test]
fn essential_purpose_is_dropped_from_closure() {
    let mut registry =
        registry_with(&[denied_by("analytics", &["sale"]), denied_by("sale", &["sharing"])]);
    assert_eq!(others(&registry, "analytics"), ["sale", "sharing"]);
    let mut essential = new_purpose("sale");
    essential.essential = true;
    registry.put(essential).unwrap();
    assert_eq!(others(&registry, "analytics"), [""; 0]);
    // An existing reference to an essential purpose remains valid, but a new one is rejected.
    let mut reworded = denied_by("analytics", &["sale"]);
    reworded.description = "Reworded.".to_owned();
    assert!(!registry.plan(&reworded, (0, Millis(0)), Atlas::Current).unwrap().unwrap().widens);
    assert_eq!(reason(&registry, &denied_by("sharing", &["sale"])), "PURPOSE_ESSENTIAL");
    assert_eq!(reason(&registry, &denied_by("sharing", &["nothing"])), "PURPOSE_UNKNOWN");
}

#[test]
fn only_removing_also_denied_by_entry_widens() {
    let registry = registry_with(&[denied_by("analytics", &["sale", "sharing"])]);
    let plan = |others: &[&str]| {
        registry.plan(&denied_by("analytics", others), (7, Millis(0)), Atlas::Current).unwrap()
    };
    assert_eq!(plan(&["sharing", "sale"]).map(|plan| plan.widens), None);
    let more = plan(&["sale", "sharing", "marketing"]).unwrap();
    assert!(!more.widens);
    // Adding an entry to `also_denied_by` does not change the meaning of existing opt-ins, so the
    // schema version is unchanged.
    assert_eq!((more.purpose.schema_version, more.purpose.since), (0, 0));
    assert!(plan(&["sale", "marketing"]).unwrap().widens);
    assert!(plan(&[]).unwrap().widens);
}

#[test]
fn also_denied_by_closure_is_limited() {
    let mut registry = built_in_registry();
    let mut put = |name: String, others: Vec<String>| {
        let others: Vec<&str> = others.iter().map(String::as_str).collect();
        let plan = registry.plan(&denied_by(&name, &others), (0, Millis(0)), Atlas::Current)?;
        registry.put(plan.unwrap().purpose).map(drop)
    };
    put("p0".to_owned(), vec![]).unwrap();
    for n in 1..=limits::MAX_ALSO_DENIED_BY_TRANSITIVE {
        put(format!("p{n}"), vec![format!("p{}", n - 1)]).unwrap();
    }
    let last = limits::MAX_ALSO_DENIED_BY_TRANSITIVE;
    let rejection = put("more".to_owned(), vec![format!("p{last}")]).unwrap_err();
    assert_eq!(rejection.reason(), "TOO_MANY_DENYING");
}
