//! What a consent is worth: where the person is, until when, to which text, and whether she has confirmed it.

use crate::{fixtures::*, *};

fn decided(driven: &Driven, n: u8, purpose: &str, region: &str) -> Decision {
    let question = Question {
        namespace: &Namespace::default_namespace(),
        tokens: &subjects(&[n]),
        purpose: &name(purpose),
        service: &ServiceName::none(),
        schema_version: 0,
        min_revision: 0,
        at: driven.state.log_time(),
        region: (!region.is_empty()).then(|| Region::parse(region).unwrap()),
    };
    driven.state.decide(&question).unwrap().decision
}

fn with_regions(text: &str, default_deny: bool, regions: &[(&str, bool)]) -> Purpose {
    let regions = regions.iter();
    Purpose {
        default_deny,
        regions: regions
            .map(|(it, deny)| (Region::parse(it).unwrap(), *deny))
            .collect(),
        ..purpose(text)
    }
}

fn opt_in(driven: &mut Driven, n: u8, change: impl FnOnce(&mut SetPreference)) -> Reply {
    let mut set = driven.preference(Change::OptIn, &[n], &["marketing.email"]);
    change(&mut set);
    driven.send(Body::SetPreference(set))
}

/// Lets the log's time go on.
fn wait(driven: &mut Driven, days: u64) {
    driven.now += days * DAY;
    driven.put(purpose(&format!("after_{days}"))).unwrap();
}

#[test]
fn a_default_may_depend_on_the_region_and_the_strictest_holds_where_it_is_unknown() {
    let mut driven = Driven::new();
    let put = with_regions(
        "marketing.email",
        false,
        &[("EU", true), ("DE-BY", false), ("US-CA", true)],
    );
    driven.put(put.clone()).unwrap();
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
        assert_eq!(
            decided(&driven, 1, "marketing.email", region),
            decision,
            "{region}"
        );
    }
    // Others are decided as before.
    assert_eq!(decided(&driven, 1, "sale", ""), Decision::Allow);
    // Somebody who knows nothing of regions changes the description.
    let reworded = Purpose {
        description: "News.".to_owned(),
        ..purpose("marketing.email")
    };
    driven.put(reworded).unwrap();
    assert_eq!(decided(&driven, 1, "marketing.email", "DE"), Decision::Deny);
    let open = with_regions("marketing.email", false, &[("EU", false), ("US-CA", true)]);
    assert_eq!(refused(&driven.put(open)), "WIDENS_ALLOW");
    assert_eq!(restored(&driven.state).hash(), driven.state.hash());
}

#[test]
fn a_change_records_the_region_and_the_stricter_of_two_counts() {
    let mut driven = Driven::new();
    let open = with_regions("marketing.email", true, &[("US", false)]);
    driven.put(open).unwrap();
    assert_eq!(decided(&driven, 2, "marketing.email", ""), Decision::Deny);
    let told = SetPreference {
        region: Some(Region::parse("US").unwrap()),
        ..driven.preference(Change::OptIn, &[1, 2], &["sale"])
    };
    driven.send(Body::SetPreference(told)).unwrap();
    for n in [1, 2] {
        assert_eq!(decided(&driven, n, "marketing.email", ""), Decision::Allow);
        assert_eq!(decided(&driven, n, "marketing.email", "DE"), Decision::Deny);
    }
    assert_eq!(restored(&driven.state).hash(), driven.state.hash());
}

#[test]
fn a_consent_that_has_ended_denies_until_the_person_is_asked_again() {
    let mut driven = Driven::new();
    opt_in(&mut driven, 1, |set| set.valid_for_days = 30).unwrap();
    wait(&mut driven, 29);
    let verdict = driven.verdict(&[1], "marketing.email");
    let ends = Millis(START + 30 * DAY);
    assert_eq!(
        (verdict.reason, verdict.holds_until),
        (Reason::OptedIn, Some(ends))
    );
    wait(&mut driven, 1);
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::ConsentEnded);
    let restored = restored(&driven.state);
    assert_eq!(restored.hash(), driven.state.hash());
    driven.state = restored;
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::ConsentEnded);
    opt_in(&mut driven, 1, |_| ()).unwrap();
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::OptedIn);
}

#[test]
fn a_consent_counts_for_the_text_that_was_shown() {
    let mut driven = Driven::new();
    let text = |version: &str| Purpose {
        consent_text: version.to_owned(),
        ..purpose("marketing.email")
    };
    opt_in(&mut driven, 1, |_| ()).unwrap();
    driven.opt_in(&[2], &["marketing"]).unwrap();
    driven.put(text("2026-01")).unwrap();
    assert_eq!(
        driven.reason(&[1], "marketing.email"),
        Reason::OptedIn,
        "it is the first"
    );
    assert_eq!(
        refused(&opt_in(&mut driven, 3, |_| ())),
        "CONSENT_TEXT_DIFFERS"
    );
    driven.put(text("2026-02")).unwrap();
    for n in [1, 2] {
        assert_eq!(driven.reason(&[n], "marketing.email"), Reason::ConsentEnded);
    }
    assert_eq!(driven.reason(&[3], "marketing.email"), Reason::DefaultAllow);
    let old = opt_in(&mut driven, 1, |set| {
        set.consent_text = "2026-01".to_owned();
    });
    assert_eq!(refused(&old), "CONSENT_TEXT_DIFFERS");
    opt_in(&mut driven, 1, |set| {
        set.consent_text = "2026-02".to_owned();
    })
    .unwrap();
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::OptedIn);
    assert_eq!(restored(&driven.state).hash(), driven.state.hash());
}

fn unconfirmed(driven: &mut Driven, numbers: &[u8]) -> SetPreference {
    SetPreference {
        signal: Signal::Unconfirmed,
        evidence: Some(evidence("typed an address")),
        ..driven.preference(Change::OptOut, numbers, &["marketing.email"])
    }
}

#[test]
fn an_opt_in_that_waits_denies_who_has_said_nothing_and_nobody_else() {
    let mut driven = Driven::new();
    driven.opt_in(&[2], &["marketing"]).unwrap();
    driven.opt_out(&[3], &["marketing.email"]).unwrap();
    for n in [1, 2, 3] {
        // Somebody types an address that is linked to nothing by that.
        let set = unconfirmed(&mut driven, &[n, 9]);
        driven.send(Body::SetPreference(set)).unwrap();
    }
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::Unconfirmed);
    assert_eq!(driven.reason(&[2], "marketing.email"), Reason::OptedIn);
    assert_eq!(driven.reason(&[3], "marketing.email"), Reason::OptedOut);
    driven.opt_out(&[1], &["sale"]).unwrap();
    assert_eq!(driven.reason(&[9], "sale"), Reason::DefaultAllow);
    assert_eq!(restored(&driven.state).hash(), driven.state.hash());
}

#[test]
fn a_confirmation_lifts_nothing_that_the_person_has_refused_since() {
    let mut driven = Driven::new();
    let asked = unconfirmed(&mut driven, &[1]);
    let confirmed = |driven: &mut Driven| SetPreference {
        expressed_at: Some(asked.request_id.timestamp()),
        ..driven.preference(Change::OptIn, &[1], &["marketing.email"])
    };
    driven.send(Body::SetPreference(asked.clone())).unwrap();
    driven.now += 1_000;
    let set = confirmed(&mut driven);
    driven.send(Body::SetPreference(set)).unwrap();
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::OptedIn);
    driven.now += 1_000;
    driven.opt_out(&[1], &["marketing.email"]).unwrap();
    driven.now += 1_000;
    let again = confirmed(&mut driven);
    assert_eq!(
        refused(&driven.send(Body::SetPreference(again))),
        "OPTED_OUT_SINCE"
    );
}

#[test]
fn an_old_form_revives_no_later_consent_and_is_none_to_what_came_since() {
    let mut driven = Driven::new();
    opt_in(&mut driven, 1, |set| set.valid_for_days = 1).unwrap();
    wait(&mut driven, 2);
    let form = |driven: &mut Driven, n: u8, purpose: &str| SetPreference {
        expressed_at: Some(Millis(START - 30 * DAY)),
        ..driven.preference(Change::OptIn, &[n], &[purpose])
    };
    let set = form(&mut driven, 1, "marketing.email");
    assert!(!told(&driven.send(Body::SetPreference(set))).2);
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::ConsentEnded);
    let post = Purpose {
        default_deny: true,
        ..purpose("marketing.post")
    };
    driven.put(post).unwrap();
    let set = form(&mut driven, 2, "marketing");
    driven.send(Body::SetPreference(set)).unwrap();
    assert_eq!(driven.reason(&[2], "marketing"), Reason::OptedIn);
    assert_eq!(driven.reason(&[2], "marketing.post"), Reason::DefaultDeny);
}

#[test]
fn a_text_is_not_consented_to_from_above() {
    let mut driven = Driven::new();
    let post = Purpose {
        default_deny: true,
        consent_text: "2026-01".to_owned(),
        ..purpose("marketing.post")
    };
    driven.put(post).unwrap();
    driven.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(driven.reason(&[1], "marketing.post"), Reason::DefaultDeny);
}

#[test]
fn no_opt_out_opens_anything_by_the_region_that_it_tells() {
    let mut driven = Driven::new();
    driven
        .put(with_regions("marketing.email", false, &[("EU", true)]))
        .unwrap();
    for (n, region, decision) in [(1, "US", Decision::Deny), (2, "DE", Decision::Deny)] {
        let out = SetPreference {
            region: Some(Region::parse(region).unwrap()),
            ..driven.preference(Change::OptOut, &[n], &["sale"])
        };
        driven.send(Body::SetPreference(out)).unwrap();
        assert_eq!(
            decided(&driven, n, "marketing.email", ""),
            decision,
            "{region}"
        );
    }
    assert_eq!(
        driven.events.last().unwrap().region,
        Some(Region::parse("DE").unwrap())
    );
}

#[test]
fn a_region_inside_another_hides_nothing_that_is_opened_around_it() {
    let mut driven = Driven::new();
    driven
        .put(with_regions("marketing.email", false, &[("EU", true)]))
        .unwrap();
    let open = with_regions("marketing.email", false, &[("EU", false), ("DE", true)]);
    assert_eq!(refused(&driven.put(open)), "WIDENS_ALLOW");
}

#[test]
fn an_event_tells_how_it_leaves_each_purpose() {
    let mut driven = Driven::new();
    let told = |driven: &Driven| -> Vec<(String, Decision)> {
        let event = driven.events.last().unwrap();
        let decisions = event.decisions.iter();
        decisions
            .map(|(purpose, it)| (purpose.to_string(), *it))
            .collect()
    };
    driven.opt_out(&[1], &["marketing.email"]).unwrap();
    let denied = |text: &str| (text.to_owned(), Decision::Deny);
    let allowed = |text: &str| (text.to_owned(), Decision::Allow);
    assert_eq!(
        told(&driven),
        [denied("marketing.email"), denied("marketing")]
    );
    driven.opt_in(&[1], &["marketing"]).unwrap();
    assert_eq!(
        told(&driven),
        [
            denied("marketing"),
            denied("marketing.email"),
            allowed("marketing.sms"),
            allowed("marketing.phone"),
        ]
    );
}

#[test]
fn preferences_say_when_a_person_may_be_asked_again() {
    let mut driven = Driven::new();
    driven.opt_out(&[1], &["marketing.email"]).unwrap();
    let ask_again_at = |driven: &Driven| {
        let question = Question {
            namespace: &Namespace::default_namespace(),
            tokens: &subjects(&[1]),
            purpose: &PurposeName::root(),
            service: &ServiceName::none(),
            schema_version: 0,
            min_revision: 0,
            at: driven.state.log_time(),
            region: None,
        };
        let preferences = driven.state.preferences(&question).unwrap();
        preferences.ask_again_at
    };
    let year = Millis(START + 366 * DAY);
    let both = ["marketing", "marketing.email"].map(|text| (name(text), year));
    assert_eq!(ask_again_at(&driven), both.into());
    wait(&mut driven, 366);
    assert_eq!(ask_again_at(&driven), [].into());
}

#[test]
fn a_newer_consent_to_more_outlives_one_that_has_ended() {
    let mut driven = Driven::new();
    opt_in(&mut driven, 1, |set| set.valid_for_days = 30).unwrap();
    driven.opt_in(&[1], &["marketing"]).unwrap();
    wait(&mut driven, 31);
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::OptedIn);
}

#[test]
fn signing_up_again_makes_no_event_about_nobody() {
    let mut driven = Driven::new();
    driven
        .put(Purpose {
            consent_text: "2026-01".to_owned(),
            ..purpose("marketing.email")
        })
        .unwrap();
    let mut sign_up = || {
        let set = SetPreference {
            consent_text: "2026-01".to_owned(),
            ..unconfirmed(&mut driven, &[1])
        };
        told(&driven.send(Body::SetPreference(set)))
    };
    let first = sign_up();
    assert_eq!(sign_up(), (first.0, first.1, false));
    assert_eq!(driven.reason(&[1], "marketing.email"), Reason::Unconfirmed);
}
