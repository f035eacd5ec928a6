//! Tests that a repeated opt-out is written to the journal when an opt-in could otherwise take
//! precedence over it.

use crate::{fixtures::*, limits, *};

fn repeats(harness: &StateHarness) -> usize {
    let kinds = harness.events.iter().map(|event| event.kind);
    kinds.filter(|kind| *kind == EventKind::Repeated).count()
}

fn repeat(harness: &mut StateHarness) {
    harness.now += 1_000;
    assert!(!preference_outcome(&harness.opt_out(&[1], &["sale"])).2);
}

#[test]
fn repeats_emit_at_most_one_event_per_opt_in() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    for opt_ins in 0..3 {
        (0..20).for_each(|_| repeat(&mut harness));
        assert_eq!(repeats(&harness), usize::from(opt_ins));
        harness.now += 1_000;
        harness.opt_in(&[2 + opt_ins], &["sale"]).unwrap();
    }
}

#[test]
fn backdated_opt_in_records_deferred_repeats_after_snapshot() {
    let mut harness = StateHarness::new();
    harness.opt_out(&[1], &["sale"]).unwrap();
    repeat(&mut harness);
    let repeated_at = harness.state.log_time;
    assert_eq!(repeats(&harness), 0);
    harness.state = restored(&harness.state);
    let set = SetPreference {
        expressed_at: Some(Millis(repeated_at.0 - 500)),
        ..harness.preference(Change::OptIn, &[2], &["sale"])
    };
    harness.send(Body::SetPreference(set)).unwrap();
    let event = harness.events.last().unwrap();
    assert_eq!(event.kind, EventKind::Repeated);
    assert_eq!(event.expressed_at, Some(repeated_at));
}

#[test]
fn full_table_records_oldest_deferred_repeat() {
    let mut harness = StateHarness::new();
    for number in 0..=limits::DEFERRED_REPEATS {
        assert_eq!(repeats(&harness), 0);
        let mut subject = subject(0);
        subject.token.bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
        for _ in 0..2 {
            harness.now += 1;
            let set = SetPreference {
                tokens: vec![subject.clone()],
                ..harness.preference(Change::OptOut, &[1], &["sale"])
            };
            harness.send(Body::SetPreference(set)).unwrap();
        }
    }
    assert_eq!(repeats(&harness), 1);
    let event = harness.events.last().unwrap();
    assert_eq!(event.tokens[0].subject.token.bytes[..8], [0; 8]);
}

#[test]
fn repeated_request_has_one_event_for_all_of_its_tokens() {
    let mut harness = StateHarness::new();
    let people = limits::DEFERRED_REPEATS;
    let send_all = |harness: &mut StateHarness| {
        harness.now += 1_000;
        for number in 0..people as u64 {
            let mut set = harness.preference(Change::OptOut, &[1, 2, 3], &["sale"]);
            for subject in &mut set.tokens {
                subject.token.bytes[8..].copy_from_slice(&number.to_be_bytes());
            }
            harness.send(Body::SetPreference(set)).unwrap();
        }
    };
    send_all(&mut harness);
    send_all(&mut harness);
    harness.state = restored(&harness.state);
    send_all(&mut harness);
    assert!((people..=2 * people).contains(&repeats(&harness)), "{}", repeats(&harness));
    let mut events = harness.events.iter().filter(|event| event.kind == EventKind::Repeated);
    assert!(events.all(|event| event.tokens.len() == 3));
}
