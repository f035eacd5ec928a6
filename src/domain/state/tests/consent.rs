//! Tests for consent: regions, expiry, consent text versions and double opt-in.

use crate::{fixtures::*, *};

fn decided(harness: &StateHarness, n: u8, purpose: &str, region: &str) -> Decision {
    let query = DecisionQuery {
        namespace: &Namespace::default_namespace(),
        tokens: &subjects(&[n]),
        purpose: &name(purpose),
        service: &ServiceName::none(),
        schema_version: 0,
        min_revision: 0,
        at: harness.state.log_time(),
        region: (!region.is_empty()).then(|| Region::parse(region).unwrap()),
    };
    harness.state.decide(&query).unwrap().decision
}

fn with_regions(text: &str, default_deny: bool, regions: &[(&str, bool)]) -> Purpose {
    let regions = regions.iter();
    Purpose {
        default_deny,
        regions: regions.map(|(region, deny)| (Region::parse(region).unwrap(), *deny)).collect(),
        ..purpose(text)
    }
}

fn opt_in(harness: &mut StateHarness, n: u8, change: impl FnOnce(&mut SetPreference)) -> Reply {
    let mut set = harness.preference(Change::OptIn, &[n], &["marketing.email"]);
    change(&mut set);
    harness.send(Body::SetPreference(set))
}

/// Advances log time by `days`.
fn advance_days(harness: &mut StateHarness, days: u64) {
    harness.now += days * DAY;
    harness.put(purpose(&format!("after_{days}"))).unwrap();
}

#[test]
fn regional_default_is_strictest_when_region_is_unknown() {
    let mut harness = StateHarness::new();
    let put =
        with_regions("marketing.email", false, &[("EU", true), ("DE-BY", false), ("US-CA", true)]);
    harness.put(put.clone()).unwrap();
    for (region, decision) in [
        ("DE", Decision::Deny),
        ("DE-BY", Decision::Allow),
        ("EU", Decision::Deny),
        ("US", Decision::Deny),
        ("US-NY", Decision::Allow),
        ("US-CA", Decision::Deny),
        ("CH", Decision::Allow),
        ("", Decision::Deny),
    ] {
        assert_eq!(decided(&harness, 1, "marketing.email", region), decision, "{region}");
    }
    // Other purposes are unaffected.
    assert_eq!(decided(&harness, 1, "sale", ""), Decision::Allow);
    // An update that omits `regions` keeps the existing regional defaults.
    let reworded = Purpose { description: "News.".to_owned(), ..purpose("marketing.email") };
    harness.put(reworded).unwrap();
    assert_eq!(decided(&harness, 1, "marketing.email", "DE"), Decision::Deny);
    let open = with_regions("marketing.email", false, &[("EU", false), ("US-CA", true)]);
    assert_eq!(rejection_reason(&harness.put(open)), "WIDENS_ALLOW");
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn stricter_of_stored_and_requested_region_applies() {
    let mut harness = StateHarness::new();
    let open = with_regions("marketing.email", true, &[("US", false)]);
    harness.put(open).unwrap();
    assert_eq!(decided(&harness, 2, "marketing.email", ""), Decision::Deny);
    let opt_in_us = SetPreference {
        region: Some(Region::parse("US").unwrap()),
        ..harness.preference(Change::OptIn, &[1, 2], &["sale"])
    };
    harness.send(Body::SetPreference(opt_in_us)).unwrap();
    for n in [1, 2] {
        assert_eq!(decided(&harness, n, "marketing.email", ""), Decision::Allow);
        assert_eq!(decided(&harness, n, "marketing.email", "DE"), Decision::Deny);
    }
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn expired_consent_denies_until_renewed() {
    let mut harness = StateHarness::new();
    opt_in(&mut harness, 1, |set| set.valid_for_days = 30).unwrap();
    advance_days(&mut harness, 29);
    let verdict = harness.verdict(&[1], "marketing.email");
    let ends = Millis(START + 30 * DAY);
    assert_eq!((verdict.reason, verdict.holds_until), (Reason::OptedIn, Some(ends)));
    advance_days(&mut harness, 1);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::ConsentEnded);
    let restored = restored(&harness.state);
    assert_eq!(restored.hash(), harness.state.hash());
    harness.state = restored;
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::ConsentEnded);
    opt_in(&mut harness, 1, |_| ()).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
}

#[test]
fn consent_is_bound_to_text_version() {
    let mut harness = StateHarness::new();
    let text =
        |version: &str| Purpose { consent_text: version.to_owned(), ..purpose("marketing.email") };
    opt_in(&mut harness, 1, |_| ()).unwrap();
    harness.opt_in(&[2], &["marketing"]).unwrap();
    harness.put(text("2026-01")).unwrap();
    assert_eq!(
        harness.reason(&[1], "marketing.email"),
        Reason::OptedIn,
        "setting the first consent text keeps existing consent valid"
    );
    assert_eq!(rejection_reason(&opt_in(&mut harness, 3, |_| ())), "CONSENT_TEXT_DIFFERS");
    harness.put(text("2026-02")).unwrap();
    for n in [1, 2] {
        assert_eq!(harness.reason(&[n], "marketing.email"), Reason::ConsentEnded);
    }
    assert_eq!(harness.reason(&[3], "marketing.email"), Reason::DefaultAllow);
    let old = opt_in(&mut harness, 1, |set| {
        set.consent_text = "2026-01".to_owned();
    });
    assert_eq!(rejection_reason(&old), "CONSENT_TEXT_DIFFERS");
    opt_in(&mut harness, 1, |set| {
        set.consent_text = "2026-02".to_owned();
    })
    .unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

fn unconfirmed(harness: &mut StateHarness, numbers: &[u8]) -> SetPreference {
    SetPreference {
        signal: Signal::Unconfirmed,
        evidence: Some(evidence("typed an address")),
        ..harness.preference(Change::OptOut, numbers, &["marketing.email"])
    }
}

#[test]
fn suspended_opt_out_does_not_hide_unconfirmed_opt_in() {
    let mut harness = StateHarness::new();
    let request = unconfirmed(&mut harness, &[1]);
    harness.send(Body::SetPreference(request)).unwrap();
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.opt_out(&[2], &["marketing"]).unwrap();
    let change = ProposedChange::Override(terms(harness.now, 30, &["marketing"]));
    let id = registry_event_id(&harness.propose("ann", change));
    harness.approve("bob", id, ChangeKind::Override).unwrap();
    assert_eq!(harness.reason(&[2], "marketing.email"), Reason::Overridden);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::Unconfirmed);
}

#[test]
fn unconfirmed_opt_in_denies_only_without_prior_preference() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[2], &["marketing"]).unwrap();
    harness.opt_out(&[3], &["marketing.email"]).unwrap();
    for n in [1, 2, 3] {
        // An unconfirmed opt-in must not link the identifiers in the request.
        let set = unconfirmed(&mut harness, &[n, 9]);
        harness.send(Body::SetPreference(set)).unwrap();
    }
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::Unconfirmed);
    assert_eq!(harness.reason(&[2], "marketing.email"), Reason::OptedIn);
    assert_eq!(harness.reason(&[3], "marketing.email"), Reason::OptedOut);
    harness.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(harness.reason(&[9], "sale"), Reason::DefaultAllow);
    assert_eq!(restored(&harness.state).hash(), harness.state.hash());
}

#[test]
fn confirmation_does_not_revoke_later_opt_out() {
    let mut harness = StateHarness::new();
    let sign_up = unconfirmed(&mut harness, &[1]);
    let confirmed = |harness: &mut StateHarness| SetPreference {
        expressed_at: Some(sign_up.request_id.timestamp()),
        ..harness.preference(Change::OptIn, &[1], &["marketing.email"])
    };
    harness.send(Body::SetPreference(sign_up.clone())).unwrap();
    harness.now += 1_000;
    let set = confirmed(&mut harness);
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
    harness.now += 1_000;
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    harness.now += 1_000;
    let again = confirmed(&mut harness);
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(again))), "OPTED_OUT_SINCE");
}

#[test]
fn backdated_opt_in_skips_later_consents_and_purposes() {
    let mut harness = StateHarness::new();
    opt_in(&mut harness, 1, |set| set.valid_for_days = 1).unwrap();
    advance_days(&mut harness, 2);
    let form = |harness: &mut StateHarness, n: u8, purpose: &str| SetPreference {
        expressed_at: Some(Millis(START - 30 * DAY)),
        ..harness.preference(Change::OptIn, &[n], &[purpose])
    };
    let set = form(&mut harness, 1, "marketing.email");
    assert!(!preference_outcome(&harness.send(Body::SetPreference(set))).2);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::ConsentEnded);
    let post = Purpose { default_deny: true, ..purpose("marketing.post") };
    harness.put(post).unwrap();
    let set = form(&mut harness, 2, "marketing");
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(harness.reason(&[2], "marketing"), Reason::OptedIn);
    assert_eq!(harness.reason(&[2], "marketing.post"), Reason::DefaultDeny);
}

#[test]
fn parent_opt_in_does_not_satisfy_consent_text() {
    let mut harness = StateHarness::new();
    let post = Purpose {
        default_deny: true,
        consent_text: "2026-01".to_owned(),
        ..purpose("marketing.post")
    };
    harness.put(post).unwrap();
    harness.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.post"), Reason::DefaultDeny);
}

#[test]
fn opt_out_region_never_relaxes_default() {
    let mut harness = StateHarness::new();
    harness.put(with_regions("marketing.email", false, &[("EU", true)])).unwrap();
    for (n, region, decision) in [(1, "US", Decision::Deny), (2, "DE", Decision::Deny)] {
        let out = SetPreference {
            region: Some(Region::parse(region).unwrap()),
            ..harness.preference(Change::OptOut, &[n], &["sale"])
        };
        harness.send(Body::SetPreference(out)).unwrap();
        assert_eq!(decided(&harness, n, "marketing.email", ""), decision, "{region}");
    }
    assert_eq!(harness.events.last().unwrap().region, Some(Region::parse("DE").unwrap()));
}

#[test]
fn nested_region_does_not_hide_relaxed_default() {
    let mut harness = StateHarness::new();
    harness.put(with_regions("marketing.email", false, &[("EU", true)])).unwrap();
    let open = with_regions("marketing.email", false, &[("EU", false), ("DE", true)]);
    assert_eq!(rejection_reason(&harness.put(open)), "WIDENS_ALLOW");
}

#[test]
fn event_records_decision_per_purpose() {
    let mut harness = StateHarness::new();
    let last_decisions = |harness: &StateHarness| -> Vec<(String, Decision)> {
        let event = harness.events.last().unwrap();
        let decisions = event.decisions.iter();
        decisions.map(|(purpose, decision)| (purpose.to_string(), *decision)).collect()
    };
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    let denied = |text: &str| (text.to_owned(), Decision::Deny);
    let allowed = |text: &str| (text.to_owned(), Decision::Allow);
    assert_eq!(last_decisions(&harness), [denied("marketing.email"), denied("marketing")]);
    harness.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(
        last_decisions(&harness),
        [
            denied("marketing"),
            denied("marketing.email"),
            allowed("marketing.sms"),
            allowed("marketing.phone"),
        ]
    );
}

#[test]
fn preferences_include_ask_again_time() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    let ask_again_at = |harness: &StateHarness| {
        let query = DecisionQuery {
            namespace: &Namespace::default_namespace(),
            tokens: &subjects(&[1]),
            purpose: &PurposeName::root(),
            service: &ServiceName::none(),
            schema_version: 0,
            min_revision: 0,
            at: harness.state.log_time(),
            region: None,
        };
        let preferences = harness.state.preferences(&query).unwrap();
        preferences.ask_again_at
    };
    let year = Millis(START + 366 * DAY);
    let both = ["marketing", "marketing.email"].map(|text| (name(text), year));
    assert_eq!(ask_again_at(&harness), both.into());
    advance_days(&mut harness, 366);
    assert_eq!(ask_again_at(&harness), [].into());
}

#[test]
fn parent_consent_outlives_expired_child_consent() {
    let mut harness = StateHarness::new();
    opt_in(&mut harness, 1, |set| set.valid_for_days = 30).unwrap();
    harness.opt_in(&[1], &["marketing"]).unwrap();
    advance_days(&mut harness, 31);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedIn);
}

#[test]
fn repeated_sign_up_emits_no_event() {
    let mut harness = StateHarness::new();
    harness
        .put(Purpose { consent_text: "2026-01".to_owned(), ..purpose("marketing.email") })
        .unwrap();
    let mut sign_up = || {
        let set =
            SetPreference { consent_text: "2026-01".to_owned(), ..unconfirmed(&mut harness, &[1]) };
        preference_outcome(&harness.send(Body::SetPreference(set)))
    };
    let first = sign_up();
    assert_eq!(sign_up(), (first.0, first.1, false));
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::Unconfirmed);
}

#[test]
fn eu_includes_territories_with_their_own_codes_from_level_20() {
    for (level, expected) in [(19, Decision::Allow), (20, Decision::Deny)] {
        let mut harness = StateHarness::at_level(level);
        harness.put(with_regions("analytics", false, &[("EU", true)])).unwrap();
        for region in ["AX", "GF", "GP", "MF", "MQ", "RE", "YT"] {
            assert_eq!(decided(&harness, 1, "analytics", region), expected, "{level} {region}");
        }
        // These belong to member states, but not to the EU.
        for region in ["GL", "NC", "AW", "BL"] {
            assert_eq!(decided(&harness, 1, "analytics", region), Decision::Allow, "{region}");
        }
        let exempted =
            harness.put(with_regions("analytics", false, &[("EU", true), ("RE", false)]));
        assert_eq!(exempted.is_err(), level == 20, "only a change that allows needs approval");
    }
}

#[test]
fn event_lists_a_purpose_that_a_descendant_of_its_opt_out_denies() {
    for (level, expected) in [(19, None), (20, Some(Decision::Deny))] {
        let mut harness = StateHarness::at_level(level);
        let also_denied_by = names(&["marketing.sms"]);
        harness.put(Purpose { also_denied_by, ..purpose("personalization") }).unwrap();
        let listed = |harness: &StateHarness| {
            let mut decisions = harness.events.last().unwrap().decisions.iter();
            decisions.find(|(of, _)| *of == name("personalization")).map(|(_, decision)| *decision)
        };
        harness.opt_out(&[1], &["marketing"]).unwrap();
        assert_eq!(listed(&harness), expected);
        harness.now += DAY;
        harness.opt_in(&[1], &["marketing"]).unwrap();
        assert_eq!(listed(&harness), expected.map(|_| Decision::Allow));
    }
}
