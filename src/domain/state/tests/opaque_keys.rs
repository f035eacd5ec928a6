//! Tests for retries of requests whose idempotency key contains no timestamp.

use crate::{fixtures::*, *};

fn keyed(harness: &mut StateHarness, change: Change, key: u8) -> SetPreference {
    SetPreference {
        opaque_key: Some(OpaqueKey([key; 16])),
        ..harness.preference(change, &[1], &["sale"])
    }
}

/// Sends an attempt with a new request ID, as a node would.
fn attempt(harness: &mut StateHarness, set: &SetPreference) -> Reply {
    harness.now += 1_000;
    let request_id = harness.next_request_id();
    harness.send(Body::SetPreference(SetPreference { request_id, ..set.clone() }))
}

fn evict_all(harness: &mut StateHarness) {
    harness.now += 1_000;
    let now = RequestId::new(Millis(harness.now), [0; 10]);
    harness.state.requests.evict_through(now);
    harness.opt_out(&[9], &["analytics"]).unwrap();
}

#[test]
fn retried_opt_in_gets_first_response_after_snapshot() {
    let mut harness = StateHarness::new();
    let set = keyed(&mut harness, Change::OptIn, 1);
    let first = attempt(&mut harness, &set);
    assert!(preference_outcome(&first).2);
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.state = restored(&harness.state);
    assert_eq!(attempt(&mut harness, &set), first);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn reused_key_rejects_opt_in_but_not_opt_out() {
    let mut harness = StateHarness::new();
    let set = keyed(&mut harness, Change::OptIn, 1);
    attempt(&mut harness, &set).unwrap();
    let other = SetPreference { tokens: subjects(&[2]), ..set };
    assert_eq!(rejection_reason(&attempt(&mut harness, &other)), "REQUEST_ID_REUSED");
    let opt_out = keyed(&mut harness, Change::OptOut, 1);
    attempt(&mut harness, &opt_out).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn undated_opt_in_revokes_no_opt_out_after_eviction() {
    let mut harness = StateHarness::new();
    let set = keyed(&mut harness, Change::OptIn, 1);
    attempt(&mut harness, &set).unwrap();
    harness.opt_out(&[1], &["sale"]).unwrap();
    evict_all(&mut harness);
    assert_eq!(harness.state.opaque_keys.request(OpaqueKey([1; 16])), None);
    let retry = attempt(&mut harness, &set);
    assert_eq!(rejection_reason(&retry), "EXPRESSED_AT_REQUIRED");
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
}

#[test]
fn dated_opt_in_revokes_only_earlier_opt_outs() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += 1_000;
    let set = SetPreference {
        expressed_at: Some(Millis(harness.now)),
        ..keyed(&mut harness, Change::OptIn, 1)
    };
    attempt(&mut harness, &set).unwrap();
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
    harness.opt_out(&[1], &["sale"]).unwrap();
    evict_all(&mut harness);
    assert_eq!(rejection_reason(&attempt(&mut harness, &set)), "OPTED_OUT_SINCE");
}

#[test]
fn delayed_opt_in_does_not_revoke_repeated_opt_out() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now += 1_000;
    let set = SetPreference {
        expressed_at: Some(Millis(harness.now)),
        ..keyed(&mut harness, Change::OptIn, 1)
    };
    let repeat = keyed(&mut harness, Change::OptOut, 2);
    assert!(!preference_outcome(&attempt(&mut harness, &repeat)).2);
    assert_eq!(rejection_reason(&attempt(&mut harness, &set)), "OPTED_OUT_SINCE");
}

#[test]
fn retried_opt_out_denies_again_before_and_after_eviction() {
    let mut harness = StateHarness::new();
    let set = keyed(&mut harness, Change::OptOut, 1);
    let first = attempt(&mut harness, &set);
    assert_eq!(attempt(&mut harness, &set), first);
    for evicted in [false, true] {
        harness.now += 1_000;
        harness.opt_in(&[1], &["sale"]).unwrap();
        if evicted {
            evict_all(&mut harness);
        }
        assert!(preference_outcome(&attempt(&mut harness, &set)).2);
        assert_eq!(harness.reason(&[1], "sale"), Reason::OptedOut);
    }
}
