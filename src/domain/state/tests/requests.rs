//! Tests for request validation, idempotent retries and evidence storage.

use crate::{fixtures::*, limits, *};

#[test]
fn retry_returns_original_response() {
    let mut harness = StateHarness::at_level_2();
    let set = harness.preference(Change::OptOut, &[1], &["sale"]);
    let first = harness.send(Body::SetPreference(set.clone()));
    harness.opt_in(&[1], &["sale"]).unwrap();
    harness.now += 3 * DAY;
    let before = harness.state.hash();
    assert_eq!(harness.send(Body::SetPreference(set)), first);
    assert_eq!(harness.state.hash(), before);
    assert_eq!(
        harness.reason(&[1], "sale"),
        Reason::OptedIn,
        "a late retry must not override the opt-in"
    );
}

#[test]
fn retry_may_change_preconditions_and_ciphertext() {
    let mut harness = StateHarness::new();
    let mut set = harness.preference(Change::OptIn, &[1], &["sale"]);
    let first = harness.send(Body::SetPreference(set.clone()));
    set.min_revision = 1_000;
    set.schema_version = 1_000;
    if let Some(sealed) = &mut set.evidence {
        sealed.bytes = b"sealed with other random bytes".as_slice().into();
    }
    assert_eq!(harness.send(Body::SetPreference(set.clone())), first);
    set.evidence = Some(evidence("something else"));
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(set))), "REQUEST_ID_REUSED");
}

#[test]
fn reused_request_id_is_rejected() {
    let mut harness = StateHarness::at_level_2();
    harness.add_namespace("other").unwrap();
    let set = harness.preference(Change::OptOut, &[1], &["sale"]);
    harness.send(Body::SetPreference(set.clone())).unwrap();
    let changed = |change: &dyn Fn(&mut SetPreference)| {
        let mut other = set.clone();
        change(&mut other);
        Body::SetPreference(other)
    };
    let bodies = [
        changed(&|set| {
            set.namespace = Namespace::parse("other").unwrap();
        }),
        changed(&|set| {
            set.tokens = subjects(&[2]);
        }),
        changed(&|set| {
            set.tokens.push(subject(2));
        }),
        changed(&|set| {
            set_purposes(set, names(&["sharing"]));
        }),
        changed(&|set| {
            set.signal = Signal::Operator;
        }),
        changed(&|set| {
            set.opt_in = std::mem::take(&mut set.denied);
            set.evidence = Some(evidence("x"));
        }),
        changed(&|set| {
            set.opt_in = names(&["sharing"]);
            set.evidence = Some(evidence("x"));
        }),
        Body::PutPurpose(PutPurpose { request_id: set.request_id, purpose: purpose("new") }),
        Body::AddNamespace(AddNamespace {
            request_id: set.request_id,
            namespace: Namespace::parse("new").unwrap(),
        }),
    ];
    for body in bodies {
        assert_eq!(rejection_reason(&harness.send(body.clone())), "REQUEST_ID_REUSED", "{body:?}");
    }
    let mut command = harness.command(Body::SetPreference(set));
    command.principal = Principal::parse("somebody-else").unwrap();
    assert_eq!(rejection_reason(&harness.apply(&command)), "REQUEST_ID_REUSED");
}

#[test]
fn rejected_request_can_be_retried() {
    let mut harness = StateHarness::new();
    let mut set = harness.preference(Change::OptOut, &[1], &["later"]);
    let body = Body::SetPreference(set.clone());
    assert_eq!(rejection_reason(&harness.send(body.clone())), "PURPOSE_UNKNOWN");
    harness.put(purpose("later")).unwrap();
    assert!(preference_outcome(&harness.send(body)).2);
    set.request_id = harness.next_request_id();
    assert!(!preference_outcome(&harness.send(Body::SetPreference(set))).2);
}

#[test]
fn request_id_outside_window_is_rejected() {
    let mut harness = StateHarness::at_level_2();
    harness.state.requests.set_capacity(2);
    let first = harness.preference(Change::OptOut, &[1], &["sale"]);
    harness.send(Body::SetPreference(first.clone())).unwrap();
    harness.opt_out(&[2], &["sale"]).unwrap();
    harness.now += limits::IDEMPOTENCY_WINDOW_MS + harness.request_id_offset_ms;
    harness.opt_out(&[3], &["sale"]).unwrap();
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(first))), "REQUEST_ID_EXPIRED");
    let mut future = harness.preference(Change::OptOut, &[4], &["sale"]);
    future.request_id = request_id(harness.now + limits::MAX_REQUEST_ID_AHEAD_MS + 1, 0);
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(future))), "REQUEST_ID_INVALID");
}

#[test]
fn future_request_ids_cannot_block_writes_permanently() {
    let mut harness = StateHarness::at_level_2();
    harness.state.requests.set_capacity(3);
    let opt_out_at = |harness: &mut StateHarness, subject: u8, at: u64| {
        let mut set = harness.preference(Change::OptOut, &[subject], &["sale"]);
        set.request_id = request_id(at, u64::from(subject));
        set
    };
    // Fill the table with IDs whose timestamps are as far in the future as allowed.
    for subject in 1..=3 {
        let at = harness.now + limits::MAX_REQUEST_ID_AHEAD_MS;
        let set = opt_out_at(&mut harness, subject, at);
        harness.send(Body::SetPreference(set)).unwrap();
    }
    let made_at = harness.now;
    let honest = opt_out_at(&mut harness, 4, made_at);
    let send = |harness: &mut StateHarness| harness.send(Body::SetPreference(honest.clone()));
    // While the table is full, a new request must fail with a retryable error, not with
    // `REQUEST_ID_EXPIRED`. No existing entry may be evicted.
    let mut waited = 0;
    while harness.now < made_at + limits::IDEMPOTENCY_WINDOW_MS {
        assert_eq!(rejection_reason(&send(&mut harness)), "TOO_MANY_REQUESTS");
        harness.now += 1_000;
        waited += 1;
    }
    assert_eq!(waited, 15);
    // The ID of the request that we kept retrying is now older than the idempotency window, so the
    // request is rejected as expired. New requests are accepted only after the IDs in the table
    // have also aged out of that window.
    assert_eq!(rejection_reason(&send(&mut harness)), "REQUEST_ID_EXPIRED");
    let fresh = |harness: &mut StateHarness| harness.opt_out(&[5], &["sale"]);
    assert_eq!(rejection_reason(&fresh(&mut harness)), "TOO_MANY_REQUESTS");
    harness.now = made_at + limits::MAX_REQUEST_ID_AHEAD_MS + limits::IDEMPOTENCY_WINDOW_MS;
    fresh(&mut harness).unwrap();
}

#[test]
fn request_id_is_validated_against_log_time() {
    let mut harness = StateHarness::at_level_2();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let mut ahead = harness.preference(Change::OptOut, &[2], &["sale"]);
    ahead.request_id = request_id(harness.now + limits::MAX_REQUEST_ID_AHEAD_MS, 7);
    harness.now -= 60_000;
    harness.send(Body::SetPreference(ahead.clone())).unwrap();
    ahead.request_id = request_id(START + limits::MAX_REQUEST_ID_AHEAD_MS + 1, 7);
    let reply = harness.send(Body::SetPreference(ahead));
    assert_eq!(rejection_reason(&reply), "REQUEST_ID_INVALID");
    let advice = reply.unwrap_err().to_string();
    assert!(advice.contains("check the client and cluster clocks"), "{advice}");
}

#[test]
fn retried_repeat_returns_original_response() {
    let mut harness = StateHarness::at_level_2();
    harness.opt_out(&[1], &["sale"]).unwrap();
    let set = harness.preference(Change::OptOut, &[1], &["sale"]);
    let first = harness.send(Body::SetPreference(set.clone()));
    assert!(!preference_outcome(&first).2);
    harness.opt_in(&[1], &["sale"]).unwrap();
    assert_eq!(harness.send(Body::SetPreference(set)), first);
    assert_eq!(harness.reason(&[1], "sale"), Reason::OptedIn);
}

/// A mutation that makes a valid request invalid.
type Mutation<'a> = &'a dyn Fn(&mut SetPreference);

#[test]
fn invalid_preferences_leave_state_unchanged() {
    let mut harness = StateHarness::at_level_2();
    let many: Vec<_> = (0..65).map(|n| name(&format!("p{n}"))).collect();
    let cases: [(&str, Mutation); 12] = [
        ("IDENTIFIERS_REQUIRED", &|set| {
            set.tokens.clear();
        }),
        ("TOO_MANY_IDENTIFIERS", &|set| {
            set.tokens = (0..17).map(subject).collect();
        }),
        ("DUPLICATE_IDENTIFIER", &|set| {
            set.tokens = subjects(&[1, 2, 1]);
        }),
        ("PURPOSES_REQUIRED", &|set| {
            set_purposes(set, Vec::new());
        }),
        ("TOO_MANY_PURPOSES", &|set| {
            set_purposes(set, many.clone());
        }),
        ("DUPLICATE_PURPOSE", &|set| {
            set_purposes(set, names(&["sale", "sale"]));
        }),
        ("PURPOSE_UNKNOWN", &|set| {
            set_purposes(set, names(&["sale", "nothing"]));
        }),
        ("PURPOSE_ESSENTIAL", &|set| {
            set_purposes(set, names(&["service"]));
        }),
        ("NAMESPACE_UNKNOWN", &|set| {
            set.namespace = Namespace::parse("x").unwrap();
        }),
        ("SCHEMA_UNKNOWN", &|set| {
            set.schema_version = 2;
        }),
        ("REVISION_AHEAD", &|set| {
            set.min_revision = 2;
        }),
        ("SIGNAL_INVALID", &|set| {
            set.signal = Signal::Import;
        }),
    ];
    for (reason, change) in cases {
        for kind in [Change::OptOut, Change::OptIn] {
            let before = harness.state.hash();
            let mut set = harness.preference(kind, &[1], &["sale"]);
            change(&mut set);
            assert_eq!(rejection_reason(&harness.send(Body::SetPreference(set))), reason);
            assert_eq!(harness.state.hash(), before);
        }
    }
    assert_eq!(harness.state.revision(), 1);
}

#[test]
fn opt_in_requires_evidence_and_explicit_signal() {
    let mut harness = StateHarness::new();
    let mut set = harness.preference(Change::OptIn, &[1], &["sale"]);
    set.evidence = None;
    assert_eq!(
        rejection_reason(&harness.send(Body::SetPreference(set.clone()))),
        "EVIDENCE_REQUIRED"
    );
    set.denied = std::mem::take(&mut set.opt_in);
    set.evidence = Some(evidence("x"));
    assert_eq!(
        rejection_reason(&harness.send(Body::SetPreference(set.clone()))),
        "EVIDENCE_INVALID"
    );
    set.opt_in = std::mem::take(&mut set.denied);
    for signal in [Signal::Gpc, Signal::ListUnsubscribe, Signal::Import] {
        set.signal = signal;
        assert_eq!(
            rejection_reason(&harness.send(Body::SetPreference(set.clone()))),
            "SIGNAL_INVALID"
        );
    }
    if let Some(sealed) = &mut set.evidence {
        sealed.bytes = vec![0; limits::MAX_SEALED_EVIDENCE_BYTES + 1].into();
    }
    set.signal = Signal::User;
    assert_eq!(rejection_reason(&harness.send(Body::SetPreference(set))), "EVIDENCE_INVALID");
}

#[test]
fn evidence_is_stored_outside_event() {
    let mut harness = StateHarness::new();
    let set = harness.preference(Change::OptIn, &[1], &["sale"]);
    let sealed = set.evidence.clone().unwrap();
    let command = harness.command(Body::SetPreference(set));
    let applied = harness.state.apply(&command);
    let [(event, Some(stored))] = applied.events.as_slice() else {
        panic!("expected one event with evidence");
    };
    assert_eq!(*stored, sealed);
    assert_eq!(event.evidence_sha256, Some(sealed.sha256()));
    let leaf = event.encode();
    assert!(!leaf.windows(16).any(|part| sealed.bytes.windows(16).any(|w| w == part)));
}

#[test]
fn log_time_is_monotonic() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    harness.now -= 10_000;
    let reply = harness.opt_out(&[2], &["sale"]);
    assert!(matches!(
        reply,
        Ok(CommandOutcome::Preference(Recorded { received_at: Millis(START), .. }))
    ));
    assert_eq!(harness.state.log_time(), Millis(START));
    harness.now = u64::MAX - harness.request_id_offset_ms;
    harness.opt_out(&[3], &["sale"]).unwrap();
    assert_eq!(harness.state.log_time(), Millis::MAX);
}
