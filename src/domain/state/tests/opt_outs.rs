//! Tests that opt-outs apply even when the rest of a request is rejected, and that they cover
//! related purposes.

use crate::{fixtures::*, limits, *};

/// Unpacks the reply to a partially applied request. Returns the purposes whose opt-outs were
/// applied, and the reason that the rest of the request was rejected.
fn opted_out(reply: &Reply) -> (Vec<PurposeName>, &'static str) {
    match reply {
        Ok(CommandOutcome::OptOuts { purposes, refusal, .. }) => {
            (purposes.clone(), refusal.reason())
        }
        other => panic!("expected a partially applied request, got {other:?}"),
    }
}

type Mutation<'a> = &'a dyn Fn(&mut SetPreference);

#[test]
fn opt_out_applies_despite_partial_rejection() {
    let cases: [(&str, Mutation); 5] = [
        ("PURPOSE_UNKNOWN", &|set| set.denied.push(name("nosuch"))),
        ("PURPOSE_ESSENTIAL", &|set| {
            set.denied.push(name("service"));
        }),
        ("SCHEMA_UNKNOWN", &|set| set.schema_version = 99),
        ("REVISION_AHEAD", &|set| set.min_revision = 99),
        ("SUBJECT_CHANGED", &|set| set.if_last_revision = Some(99)),
    ];
    for (reason, mutate) in cases {
        let mut harness = StateHarness::new();
        let mut set = harness.preference(Change::OptIn, &[1], &["marketing"]);
        set.denied = names(&["sale"]);
        mutate(&mut set);
        let reply = harness.send(Body::SetPreference(set.clone()));
        assert_eq!(opted_out(&reply), (names(&["sale"]), reason));
        assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut, "{reason}");
        assert_eq!(harness.reason(&[1], "marketing"), Reason::DefaultAllow, "{reason}");
        // The corrected request can be resent under the same ID.
        set = SetPreference {
            denied: names(&["sale"]),
            schema_version: 0,
            min_revision: 0,
            if_last_revision: None,
            ..set
        };
        harness.send(Body::SetPreference(set)).unwrap();
        assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedIn, "{reason}");
    }
}

#[test]
fn opt_out_is_accepted_with_any_request_id() {
    let mut harness = StateHarness::new();
    harness.state.requests.set_capacity(1);
    let used = harness.next_request_id();
    let far = request_id(harness.now + limits::MAX_REQUEST_ID_AHEAD_MS + 1, 0);
    let old = request_id(START - DAY, 0);
    for (subject, request_id) in [(1, used), (2, used), (3, far), (4, old), (5, far)] {
        let set = SetPreference {
            request_id,
            ..harness.preference(Change::OptOut, &[subject], &["sale"])
        };
        assert!(preference_outcome(&harness.send(Body::SetPreference(set))).2, "{subject}");
        assert_eq!(harness.reason(&[subject], "sale"), Reason::OptedOut);
    }
    // An opt-in with a reused request ID is still rejected.
    let mut both = harness.preference(Change::OptIn, &[6], &["marketing"]);
    both.denied = names(&["sale"]);
    both.request_id = used;
    let reply = harness.send(Body::SetPreference(both));
    assert_eq!(opted_out(&reply), (names(&["sale"]), "REQUEST_ID_REUSED"));
}

#[test]
fn retried_opt_out_applies_again() {
    let mut harness = StateHarness::new();
    let set = harness.preference(Change::OptOut, &[1], &["sale"]);
    let first = harness.send(Body::SetPreference(set.clone()));
    assert_eq!(harness.send(Body::SetPreference(set.clone())), first);
    harness.now += 1_000;
    harness.opt_in(&[1], &["sale"]).unwrap();
    assert!(preference_outcome(&harness.send(Body::SetPreference(set.clone()))).2);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    harness.now += 3 * DAY;
    let before = harness.events.len();
    assert_eq!(harness.send(Body::SetPreference(set)), first);
    let kinds = harness.events[before..].iter().map(|event| event.kind);
    assert_eq!(kinds.collect::<Vec<_>>(), [EventKind::Repeated]);
}

#[test]
fn opt_in_revokes_only_opt_outs_before_expressed_at() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += DAY;
    let form = |harness: &mut StateHarness, expressed_at: Option<u64>| {
        let set = SetPreference {
            signal: Signal::Operator,
            expressed_at: expressed_at.map(Millis),
            ..harness.preference(Change::OptIn, &[1], &["sale"])
        };
        harness.send(Body::SetPreference(set))
    };
    assert_eq!(rejection_reason(&form(&mut harness, None)), "EXPRESSED_AT_REQUIRED");
    assert_eq!(rejection_reason(&form(&mut harness, Some(START - DAY))), "OPTED_OUT_SINCE");
    assert_eq!(rejection_reason(&form(&mut harness, Some(START))), "OPTED_OUT_SINCE");
    let ahead = harness.now + limits::MAX_REQUEST_ID_AHEAD_MS + 1;
    assert_eq!(rejection_reason(&form(&mut harness, Some(ahead))), "EXPRESSED_AT_INVALID");
    form(&mut harness, Some(START + 1)).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
    assert_eq!(harness.events.last().unwrap().expressed_at, Some(Millis(START + 1)));
    // `expressed_at` is not required if there is no opt-out to revoke.
    let set = SetPreference {
        signal: Signal::Operator,
        ..harness.preference(Change::OptIn, &[2], &["sale"])
    };
    harness.send(Body::SetPreference(set)).unwrap();
}

#[test]
fn imported_row_applies_from_expressed_at() {
    let mut harness = StateHarness::new();
    let rows = |harness: &mut StateHarness, at: u64| {
        let import_id = harness.next_request_id();
        let row = ImportRow::OptOut {
            tokens: subjects(&[1]),
            purposes: names(&["sale"]),
            expressed_at: Some(Millis(at)),
            children: Vec::new(),
            is_bounce: false,
        };
        let chunk = ImportChunk {
            import_id,
            namespace: Namespace::default_namespace(),
            schema_version: 0,
            first_row: 0,
            rows: vec![row],
            list: None,
            complete: None,
        };
        match harness.send(Body::ImportChunk(chunk)) {
            Ok(CommandOutcome::Import { changed, .. }) => changed,
            other => panic!("{other:?}"),
        }
    };
    let old = START - 9 * DAY;
    assert_eq!(rows(&mut harness, old), 1);
    harness.now += 3 * DAY;
    assert_eq!(rows(&mut harness, old), 0, "an identical import changes nothing");
    // An operator enters an opt-in from a paper form. The form was signed after the date of the
    // imported opt-out, but before the import ran.
    let set = SetPreference {
        signal: Signal::Operator,
        expressed_at: Some(Millis(START - DAY)),
        ..harness.preference(Change::OptIn, &[1], &["sale"])
    };
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(rows(&mut harness, old), 0);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn, "the newer opt-in still applies");
    assert_eq!(rows(&mut harness, START), 1);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn child_opt_out_denies_parent_check() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["advertising.targeted"]).unwrap();
    let verdict = harness.verdict(&[1], "advertising");
    assert_eq!(verdict.reason, Reason::OptedOut);
    assert_eq!(verdict.refused_part, Some(name("advertising.targeted")));
    assert_eq!(harness.verdict(&[1], "advertising.targeted").refused_part, None);
    harness.put(Purpose { default_deny: true, ..purpose("advertising.video") }).unwrap();
    assert_eq!(
        harness.reason(&[2], "advertising"),
        Reason::DefaultAllow,
        "a child's default of deny is not an opt-out"
    );
    harness.now += 1;
    harness.opt_in(&[1], &["advertising"]).unwrap();
    assert_eq!(
        harness.reason(&[1], "advertising"),
        Reason::OptedOut,
        "a parent opt-in does not revoke a child opt-out"
    );
    harness.opt_in(&[1], &["advertising.targeted"]).unwrap();
    assert_eq!(harness.reason(&[1], "advertising"), Reason::OptedIn);
    let change = registry_event_id(
        &harness
            .propose("ann", ProposedChange::Override(terms(harness.now, 30, &["marketing.email"]))),
    );
    harness.approve("bob", change, ChangeKind::Override).unwrap();
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    assert_eq!(
        harness.reason(&[1], "marketing"),
        Reason::Overridden,
        "the child purpose is overridden"
    );
    harness.opt_out(&[1], &["marketing.sms"]).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
}

#[test]
fn also_denied_by_is_transitive() {
    let mut harness = StateHarness::new();
    let denied_by =
        |text: &str, others: &[&str]| Purpose { also_denied_by: names(others), ..purpose(text) };
    harness.opt_out(&[1], &["marketing"]).unwrap();
    harness.put(denied_by("offers", &["marketing.email"])).unwrap();
    harness.put(purpose("offers.post")).unwrap();
    harness.put(denied_by("leaflets", &["offers.post"])).unwrap();
    harness.put(purpose("paper")).unwrap();
    harness.put(denied_by("paper.leaflets", &["leaflets"])).unwrap();
    for purpose in ["offers", "offers.post", "leaflets", "paper.leaflets"] {
        let verdict = harness.verdict(&[1], purpose);
        assert_eq!((verdict.reason, verdict.refused_part), (Reason::OptedOut, None), "{purpose}");
        assert_eq!(harness.reason(&[2], purpose), Reason::DefaultAllow);
    }
    let parent = harness.verdict(&[1], "paper");
    assert_eq!(parent.refused_part, Some(name("paper.leaflets")));
    harness.now += 1;
    // A newer opt-in to the purpose itself takes precedence.
    harness.opt_in(&[1], &["offers"]).unwrap();
    assert_eq!(harness.reason(&[1], "offers"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "offers.post"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);
    harness.opt_out(&[1], &["marketing.email"]).unwrap();
    assert_eq!(harness.reason(&[1], "offers"), Reason::OptedOut);
}

#[test]
fn earlier_opt_in_excludes_new_default_deny_purpose() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1], &["marketing"]).unwrap();
    harness.put(purpose("marketing.post")).unwrap();
    let partners = || Purpose { default_deny: true, ..purpose("marketing.partners") };
    harness.put(partners()).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.post"), Reason::OptedIn);
    assert_eq!(harness.reason(&[1], "marketing.partners"), Reason::DefaultDeny);
    harness.now += 1;
    assert!(
        preference_outcome(&harness.opt_in(&[1], &["marketing"])).2,
        "repeating the opt-in gives new consent"
    );
    assert_eq!(harness.reason(&[1], "marketing.partners"), Reason::OptedIn);
    harness.put(Purpose { description: "Reworded.".to_owned(), ..partners() }).unwrap();
    assert_eq!(harness.reason(&[1], "marketing.partners"), Reason::OptedIn);
}
