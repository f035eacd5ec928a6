//! Defaults that follow the parent, and the consents that cover topics.

use super::EMAIL;
use crate::{fixtures::*, *};

const NEWS: &str = "marketing.email.news";

fn regions(entries: &[(&str, bool)]) -> Vec<(Region, bool)> {
    entries.iter().map(|(code, denies)| (Region::parse(code).unwrap(), *denies)).collect()
}

/// Returns a purpose that is allowed by default, except in some regions.
pub(super) fn denied_in(text: &str, codes: &[&str]) -> Purpose {
    let entries: Vec<_> = codes.iter().map(|code| (*code, true)).collect();
    Purpose { regions: regions(&entries), ..purpose(text) }
}

fn follower(text: &str, own: &[(&str, bool)]) -> Purpose {
    let origin = DefaultOrigin { follows_parent: true, ..DefaultOrigin::default() };
    Purpose { origin, regions: regions(own), ..purpose(text) }
}

/// Returns the regions among a few in which a purpose denies by default.
fn denying(state: &State, text: &str) -> String {
    let purpose = state.registry().get(&name(text)).unwrap();
    let mut codes = vec!["DE", "CA", "CA-QC", "US"];
    codes.retain(|code| purpose.denies(Region::parse(code).ok()));
    codes.join(" ")
}

#[test]
fn descendants_follow_parent_outside_their_own_regions() {
    let mut cluster = StateHarness::new();
    cluster.put(follower(EMAIL, &[("CA", true)])).unwrap();
    cluster.put(follower(NEWS, &[])).unwrap();
    cluster.put(purpose("marketing.sms")).unwrap();
    let first = cluster.events.len();
    let regions = regions(&[("EU", true), ("CA-QC", false)]);
    cluster.put(Purpose { regions, ..purpose("marketing") }).unwrap();
    let all = [EMAIL, NEWS, "marketing.phone", "marketing.sms"];
    assert_eq!(
        all.map(|one| denying(&cluster.state, one)),
        ["DE CA CA-QC", "DE CA CA-QC", "DE", ""]
    );
    let changed: Vec<_> =
        cluster.events[first..].iter().flat_map(|one| one.purposes.clone()).collect();
    assert_eq!(changed, names(&["marketing", EMAIL, "marketing.phone", NEWS]));
    assert_eq!(restored(&cluster.state).hash(), cluster.state.hash());
}

#[test]
fn approved_default_reaches_followers() {
    let mut cluster = StateHarness::new();
    cluster.put(Purpose { default_deny: true, ..purpose("marketing") }).unwrap();
    let id =
        registry_event_id(&cluster.propose("ada", ProposedChange::Purpose(purpose("marketing"))));
    assert_eq!(cluster.reason(&[1], EMAIL), Reason::DefaultDeny);
    cluster.approve("grace", id, ChangeKind::Registry).unwrap();
    assert_eq!(cluster.reason(&[1], EMAIL), Reason::DefaultAllow);
}

#[test]
fn removing_own_default_needs_approval_only_if_it_allows() {
    let mut cluster = StateHarness::new();
    cluster.put(denied_in("marketing", &["EU"])).unwrap();
    cluster.put(denied_in(NEWS, &["EU"])).unwrap();
    cluster.put(follower(NEWS, &[])).unwrap();
    cluster.put(follower(NEWS, &[("CA", true)])).unwrap();
    assert_eq!(rejection_reason(&cluster.put(follower(NEWS, &[]))), "WIDENS_ALLOW");
    // The defaults would stay the same, but earlier consents to email would start to count.
    cluster.put(denied_in("marketing", &["EU", "CA"])).unwrap();
    assert_eq!(rejection_reason(&cluster.put(follower(NEWS, &[]))), "WIDENS_ALLOW");
}

#[test]
fn following_needs_a_parent_with_a_default_and_level_20() {
    for text in ["partners", "service.survey"] {
        let reply = StateHarness::new().put(follower(text, &[]));
        assert_eq!(rejection_reason(&reply), "PURPOSE_INVALID", "{text}");
    }
    let reply = StateHarness::at_level(19).put(follower(NEWS, &[]));
    assert_eq!(rejection_reason(&reply), "FEATURE_LEVEL_NEEDED");
}

#[test]
fn earlier_consent_covers_only_topics_and_built_in_followers() {
    let text = Purpose { consent_text: "v1".to_owned(), ..follower(NEWS, &[]) };
    for (added, expected) in [
        (follower(NEWS, &[]), Reason::OptedIn),
        (denied_in(NEWS, &["EU"]), Reason::OptedIn),
        (denied_in(NEWS, &["EU", "CA"]), Reason::DefaultDeny),
        (text, Reason::DefaultDeny),
        (follower("marketing.partners", &[]), Reason::DefaultDeny),
        (follower(EMAIL, &[]), Reason::OptedIn),
        (follower(EMAIL, &[("CA", true)]), Reason::DefaultDeny),
    ] {
        let mut cluster = StateHarness::new();
        cluster.opt_in(&[1], &["marketing"]).unwrap();
        cluster.put(denied_in("marketing", &["EU"])).unwrap();
        cluster.put(added.clone()).unwrap();
        assert_eq!(cluster.reason(&[1], added.name.as_str()), expected, "{added:?}");
    }
}

#[test]
fn consent_survives_a_stricter_default_of_its_purpose() {
    let mut cluster = StateHarness::new();
    cluster.put(follower("analytics.product", &[])).unwrap();
    cluster.opt_in(&[1], &["analytics", EMAIL]).unwrap();
    cluster.now += 1_000;
    cluster.opt_in(&[1], &["marketing"]).unwrap();
    cluster.put(denied_in("analytics", &["EU"])).unwrap();
    cluster.put(denied_in(EMAIL, &["EU"])).unwrap();
    assert_eq!(
        ["analytics.product", EMAIL].map(|one| cluster.reason(&[1], one)),
        [Reason::OptedIn; 2]
    );
}

#[test]
fn own_default_ends_earlier_consents_only_where_it_is_stricter() {
    let mut cluster = StateHarness::new();
    cluster.put(follower(NEWS, &[])).unwrap();
    for (number, region) in [(1, "DE"), (2, "CA")] {
        let set = cluster.preference(Change::OptIn, &[number], &["marketing"]);
        cluster
            .send(Body::SetPreference(SetPreference { region: Region::parse(region).ok(), ..set }))
            .unwrap();
    }
    cluster.put(denied_in("marketing", &["EU"])).unwrap();
    cluster.put(follower(NEWS, &[("CA", true)])).unwrap();
    cluster.put(follower("marketing.phone", &[("CA", true)])).unwrap();
    cluster.put(purpose("marketing.sms")).unwrap();
    let reasons = |number| {
        [NEWS, "marketing.phone", "marketing.sms"].map(|one| cluster.reason(&[number], one))
    };
    assert_eq!(reasons(1), [Reason::OptedIn; 3]);
    assert_eq!(reasons(2), [Reason::DefaultDeny, Reason::DefaultDeny, Reason::OptedIn]);
}

fn cluster_before_raise() -> StateHarness {
    let mut cluster = StateHarness::at_level(19);
    cluster.opt_in(&[1], &[EMAIL]).unwrap();
    cluster.put(denied_in(EMAIL, &["EU"])).unwrap();
    cluster.put(denied_in(NEWS, &["EU"])).unwrap();
    cluster.put(denied_in("marketing.email.partners", &["EU", "CA"])).unwrap();
    cluster.put(denied_in("marketing", &["CA"])).unwrap();
    cluster
}

fn raise(cluster: &mut StateHarness) {
    cluster.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 20 })).unwrap();
    assert_eq!(cluster.state.feature_level(), 20);
}

#[test]
fn raise_makes_unchanged_children_follow_and_covers_topics() {
    let mut cluster = cluster_before_raise();
    assert_eq!(cluster.reason(&[1], NEWS), Reason::DefaultDeny);
    raise(&mut cluster);
    assert_eq!(
        [EMAIL, "marketing.sms"].map(|one| denying(&cluster.state, one)),
        ["DE", "CA CA-QC"]
    );
    assert_eq!(cluster.reason(&[1], NEWS), Reason::OptedIn);
    assert_eq!(cluster.reason(&[1], "marketing.email.partners"), Reason::DefaultDeny);
}

#[test]
fn restore_across_the_raise_keeps_children_following() {
    let mut cluster = cluster_before_raise();
    let until = cluster.events.len();
    raise(&mut cluster);
    cluster.put(denied_in("marketing", &["CA", "US"])).unwrap();
    let (state, _) = rewound(&cluster, until).unwrap();
    assert_eq!(denying(&state, "marketing.sms"), "CA CA-QC US");
    for text in ["marketing.sms", "advertising.targeted"] {
        assert!(state.registry().get(&name(text)).unwrap().only_follows(), "{text}");
    }
}

#[test]
fn restore_keeps_a_topic_that_became_stricter_uncovered() {
    let mut cluster = StateHarness::new();
    cluster.put(follower(NEWS, &[])).unwrap();
    cluster.opt_in(&[1], &[EMAIL]).unwrap();
    let until = cluster.events.len();
    cluster.put(follower(NEWS, &[("EU", true)])).unwrap();
    let (state, _) = rewound(&cluster, until).unwrap();
    assert_eq!(
        decide(&state, "default", &subjects(&[1]), NEWS).unwrap().reason,
        Reason::DefaultDeny
    );
}
