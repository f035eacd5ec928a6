//! Regions that links store.

use super::defaults::denied_in;
use super::{ADA, EMAIL, Family, SMS, ns};
use crate::{fixtures::*, *};

impl Family {
    fn with_consent_in_eu() -> Self {
        let mut family = Self::new();
        family.0.put(denied_in("marketing", &["EU"])).unwrap();
        family
    }

    fn locate(&mut self, who: &str, region: &str, may_allow: bool) -> Reply {
        let link = LinkIdentifiers {
            request_id: self.0.next_request_id(),
            namespace: ns("solo"),
            tokens: self.tokens("solo", who),
            children: Vec::new(),
            region: Region::parse(region).ok(),
            may_allow,
        };
        self.send(Body::LinkIdentifiers(link))
    }
}

#[test]
fn recipient_needs_a_region_and_the_strictest_applies() {
    let mut family = Family::with_consent_in_eu();
    family.locate("ada ada@", "US", true).unwrap();
    let allows = |family: &Family| [EMAIL, SMS].map(|one| family.allows("solo", ADA, one));
    assert_eq!(allows(&family), [true, false]);
    family.locate("+12025550101", "DE", false).unwrap();
    assert_eq!(allows(&family), [false, false]);
    family.locate(ADA, "US", true).unwrap();
    assert_eq!(allows(&family), [true, true]);
    family.assert_reproducible();
}

#[test]
fn region_that_allows_is_rejected_with_its_link_unless_permitted() {
    let mut family = Family::with_consent_in_eu();
    let revision = family.0.state.revision();
    assert_eq!(rejection_reason(&family.locate("ada ada@", "US", false)), "REGION_ALLOWS");
    assert_eq!(family.0.state.revision(), revision);
    family.locate("ada ada@", "US", true).unwrap();
    let revision = family.0.state.revision();
    family.locate("ada ada@", "US", false).unwrap();
    assert_eq!(family.0.state.revision(), revision, "a repeat needs no permission and no event");
}

#[test]
fn region_event_is_in_the_history_with_its_decisions() {
    let mut family = Family::with_consent_in_eu();
    family.locate("ada@", "US", true).unwrap();
    let event = family.0.events.last().unwrap();
    assert_eq!(event.kind, EventKind::Region);
    assert_eq!(
        family.0.state.last_revision_of(&ns("solo"), &family.tokens("solo", "ada@")),
        event.revision
    );
    assert!(event.decisions.contains(&(name(EMAIL), Decision::Allow)), "{event:?}");
}

#[test]
fn namespace_with_only_a_region_is_not_removed() {
    let mut family = Family::new();
    family.locate("ada@", "US", false).unwrap();
    let remove = RemoveNamespace { request_id: family.0.next_request_id(), namespace: ns("solo") };
    assert_eq!(rejection_reason(&family.send(Body::RemoveNamespace(remove))), "STILL_IN_USE");
}

#[test]
fn region_in_a_link_needs_level_20() {
    let reply = Family::at_level(19).locate("ada ada@", "US", true);
    assert_eq!(rejection_reason(&reply), "FEATURE_LEVEL_NEEDED");
}
