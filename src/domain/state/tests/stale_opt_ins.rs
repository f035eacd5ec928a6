//! Tests that a delayed or retried request never revokes an opt-out that is newer than the request.

use crate::{fixtures::*, *};

const MINUTE: u64 = 60_000;

/// A write that is applied while an opt-in is in flight.
type InterleavedWrite<'a> = &'a dyn Fn(&mut StateHarness);

/// Creates an opt-in to `sale`, applies `interleaved`, and returns the opt-in without sending it.
fn delayed_opt_in(harness: &mut StateHarness, interleaved: InterleavedWrite) -> SetPreference {
    harness.now += MINUTE;
    let set = harness.preference(Change::OptIn, &[1], &["sale"]);
    harness.now += 1_000;
    interleaved(harness);
    harness.now += 1_000;
    set
}

fn import(harness: &mut StateHarness) {
    let rows = vec![ImportRow::OptOut {
        tokens: subjects(&[1]),
        purposes: names(&["sale"]),
        expressed_at: None,
        children: Vec::new(),
        is_bounce: false,
    }];
    let import_id = harness.next_request_id();
    let chunk = ImportChunk {
        import_id,
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows,
        list: None,
        complete: None,
    };
    harness.send(Body::ImportChunk(chunk)).unwrap();
}

#[test]
fn delayed_opt_in_does_not_revoke_newer_opt_out() {
    let opt_out = |harness: &mut StateHarness| drop(harness.opt_out(&[1], &["sale"]).unwrap());
    let cases: [(&str, InterleavedWrite); 6] = [
        ("direct opt-out", &opt_out),
        ("opt-out of all purposes", &|harness| {
            drop(harness.opt_out(&[1], &["*"]).unwrap());
        }),
        ("with another identifier", &|harness| {
            drop(harness.opt_out(&[2, 1], &["sale"]).unwrap());
        }),
        ("combined with an opt-in", &|harness| {
            drop(harness.opt_out_and_in(&[1], &["sale"], &["analytics"]).unwrap());
        }),
        ("imported row", &import),
        ("a signal", &|harness| drop(harness.gpc(&[1]).unwrap())),
    ];
    for (case, interleaved) in cases {
        // Run each case twice: once with a first-time opt-out, and once with a repeated opt-out,
        // which emits no event.
        for before in [false, true] {
            let mut harness = StateHarness::new();
            if before {
                interleaved(&mut harness);
            }
            let set = delayed_opt_in(&mut harness, interleaved);
            let repeated_signal = before && case == "a signal";
            // The result must be the same after a snapshot round trip and when the request is
            // retried.
            harness.state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
            for _ in 0..2 {
                let reply = harness.send(Body::SetPreference(set.clone()));
                // A repeated browser signal is not a new opt-out, so it does not block the delayed
                // opt-in.
                if repeated_signal {
                    reply.unwrap();
                    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
                } else {
                    assert_eq!(rejection_reason(&reply), "OPTED_OUT_SINCE", "{case}, {before}");
                    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut, "{case}");
                }
            }
            harness.opt_in(&[1], &["sale"]).unwrap();
            assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn, "{case}");
        }
    }
}

#[test]
fn unrelated_opt_outs_do_not_block_opt_in() {
    let mut harness = StateHarness::new();
    let set = delayed_opt_in(&mut harness, &|harness| {
        harness.opt_out(&[1], &["marketing"]).unwrap();
        harness.opt_out(&[2], &["sale"]).unwrap();
        // The opt-out of `*` includes `sale`, but the following opt-in to `sale` takes precedence.
        // The opt-out therefore does not block the delayed opt-in.
        harness.opt_out(&[1], &["*"]).unwrap();
        harness.now += 1;
        harness.opt_in(&[1], &["sale"]).unwrap();
    });
    let other = SetPreference {
        request_id: set.request_id,
        ..harness.preference(Change::OptIn, &[1], &["sharing"])
    };
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(other))), "OPTED_OUT_SINCE");
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(harness.reason(&[1], "marketing"), Reason::OptedOut);
}

#[test]
fn conditional_opt_in_tolerates_clock_skew() {
    let mut harness = StateHarness::new();
    let (_, last, _) = preference_outcome(&harness.opt_out(&[1], &["sale"]));
    let mut seen = harness.preference(Change::OptIn, &[1], &["sale"]);
    seen.request_id = request_id(harness.now - MINUTE, 1);
    let unseen = harness.send(Body::SetPreference(seen.clone()));
    assert_eq!(rejection_reason(&unseen), "OPTED_OUT_SINCE");
    seen.if_last_revision = Some(last);
    let mut repeated = harness.clone();
    harness.send(Body::SetPreference(seen.clone())).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);

    // Repeating an opt-out does not change the subject's last revision, so `if_last_revision` still
    // matches. The stale opt-in must be rejected based on its timestamp.
    repeated.opt_out(&[1], &["sale"]).unwrap();
    let reply = repeated.send(Body::SetPreference(seen));
    assert_eq!(rejection_reason(&reply), "OPTED_OUT_SINCE");
    let mut later = repeated.preference(Change::OptIn, &[1], &["sale"]);
    later.if_last_revision = Some(last);
    repeated.send(Body::SetPreference(later)).unwrap();
}

#[test]
fn delayed_opt_out_still_denies() {
    let mut harness = StateHarness::new();
    let late = harness.preference(Change::OptOut, &[1], &["sale"]);
    harness.now += MINUTE;
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.send(Body::SetPreference(late)).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn stale_opt_in_check_requires_feature_level_2() {
    let again = |harness: &mut StateHarness| drop(harness.opt_out(&[1], &["sale"]).unwrap());
    let mut harness = StateHarness::at_level(1);
    again(&mut harness);
    let set = delayed_opt_in(&mut harness, &again);
    let mut legacy = harness.clone();
    legacy.send(Body::SetPreference(set.clone())).unwrap();
    assert_eq!(legacy.reason(&[1], "sale"), Reason::OptedIn);

    // Repeated opt-outs were not tracked before the upgrade, so any existing opt-out may have been
    // repeated. An opt-in request that was created before the upgrade must therefore be rejected.
    let raise = RaiseFeatureLevel { level: 2 };
    harness.send(Body::RaiseFeatureLevel(raise)).unwrap();
    harness.state = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    let reply = harness.send(Body::SetPreference(set));
    assert_eq!(rejection_reason(&reply), "OPTED_OUT_SINCE");
    harness.now += 1;
    harness.opt_in(&[1], &["sale"]).unwrap();
}

#[test]
fn subject_override_is_rejected_after_newer_opt_out() {
    let marketing_override = |now: u64, number: Option<u8>| {
        ProposedChange::Override(OverrideTerms {
            subject: number.map(subject),
            ..terms(now, 30, &["marketing"])
        })
    };
    for scope in ["*", "marketing", "marketing.email"] {
        let mut harness = StateHarness::new();
        harness.opt_out(&[1], &["marketing.sms"]).unwrap();
        let early_id = harness.next_request_id();
        harness.now += 1_000;
        // The opt-out arrives between the proposal and the approval.
        let for_one =
            registry_event_id(&harness.propose("ann", marketing_override(harness.now, Some(1))));
        let for_all =
            registry_event_id(&harness.propose("ann", marketing_override(harness.now, None)));
        harness.now += 1_000;
        harness.opt_out(&[1], &[scope]).unwrap();
        harness.opt_out(&[2], &["marketing"]).unwrap();
        let reply = harness.approve("bob", for_one, ChangeKind::Override);
        assert_eq!(rejection_reason(&reply), "OPTED_OUT_SINCE", "{scope}");
        // The proposal is created before the opt-out but arrives after it.
        let propose = Body::Propose(Propose {
            request_id: early_id,
            change: marketing_override(harness.now, Some(1)),
            max_minutes: 60,
            credential: None,
            reason: String::new(),
        });
        let reply = harness.send_as("ann", propose);
        assert_eq!(rejection_reason(&reply), "OPTED_OUT_SINCE", "{scope}");
        assert_eq!(harness.reason(&[1], "marketing.email"), Reason::OptedOut);

        let reproposed =
            registry_event_id(&harness.propose("ann", marketing_override(harness.now, Some(2))));
        harness.now += 1;
        assert_eq!(
            rejection_reason(&harness.approve("bob", reproposed, ChangeKind::Override)),
            "OPTED_OUT_SINCE",
            "an opt-out with the same timestamp as the proposal may be newer"
        );
        let reproposed =
            registry_event_id(&harness.propose("ann", marketing_override(harness.now, Some(1))));
        registry_event_id(&harness.approve("bob", reproposed, ChangeKind::Override));
        assert_eq!(harness.reason(&[1], "marketing.email"), Reason::Overridden);
        registry_event_id(&harness.approve("bob", for_all, ChangeKind::Override));
        assert_eq!(harness.reason(&[2], "marketing"), Reason::Overridden);
    }
}

#[test]
fn delayed_opt_in_respects_also_denied_by() {
    let mut harness = StateHarness::new();
    let phone = Purpose { also_denied_by: names(&["marketing.sms"]), ..purpose("marketing.phone") };
    harness.put(phone).unwrap();
    let late = harness.preference(Change::OptIn, &[1], &["marketing.phone"]);
    harness.now += 1_000;
    harness.opt_out(&[1], &["marketing.sms"]).unwrap();
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(late))), "OPTED_OUT_SINCE");
}
