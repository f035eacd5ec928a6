//! Property tests for the ledger, which tracks the changes that a watch has observed. However
//! commits and event deliveries are interleaved, a stamp must be denied once a change that
//! invalidates it is older than the staleness limit.

use std::time::Duration;

use proptest::prelude::*;

use super::{TestClock, event, heartbeat, interrupted, ledger, token};
use crate::stamps::ledger::{Ledger, LedgerOptions};

/// A simulated step in the cluster or the network.
#[derive(Debug, Clone)]
enum Step {
    /// The cluster commits an event of the given kind for the given subjects.
    Commit(i32, Vec<u8>),
    /// The watch delivers the next event, if there is one.
    Deliver,
    /// The watched node, which may be partitioned, sends a heartbeat.
    Heartbeat,
    /// The client sends a poll, unless one is in flight.
    SendPoll,
    /// The client receives the response to its poll. If the flag is `true`, the response contains
    /// the current revision. Otherwise, it contains the revision at the time the poll was sent.
    ReceivePoll(bool),
    /// The watch is interrupted.
    Interrupt,
    /// The watch restarts at the current revision.
    Restart,
    /// Time advances by this many milliseconds.
    Wait(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let commit =
        (prop_oneof![8 => 2..=3_i32, 2 => 0..=26_i32], proptest::collection::vec(0..4_u8, 0..3));
    let step = prop_oneof![
        4 => commit.prop_map(|(kind, tokens)| Step::Commit(kind, tokens)),
        6 => Just(Step::Deliver),
        3 => Just(Step::Heartbeat),
        4 => Just(Step::SendPoll),
        4 => any::<bool>().prop_map(Step::ReceivePoll),
        1 => Just(Step::Interrupt),
        1 => Just(Step::Restart),
        4 => (0..1_500_u64).prop_map(Step::Wait),
    ];
    proptest::collection::vec(step, 1..120)
}

/// A committed event in the model.
struct CommittedEvent {
    at: u64,
    kind: i32,
    tokens: Vec<u8>,
}

impl CommittedEvent {
    /// Returns whether the event can change decisions for subject `number`. Derived from the API
    /// specification, independently of the ledger.
    fn affects(&self, number: u8) -> bool {
        let for_all = match self.kind {
            2 | 3 | 7 | 24 => self.tokens.is_empty(),
            5 | 10..=23 | 26 => false,
            _ => true,
        };
        for_all || self.tokens.contains(&number)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn stamp_is_never_accepted_after_known_change(
        steps in steps(),
        remembered in 1..8_usize,
    ) {
        let time = TestClock::new();
        let mut ledger = Ledger::new(LedgerOptions { capacity: remembered, ..options() });
        let mut committed: Vec<CommittedEvent> = Vec::new();
        let (mut now, mut delivered, mut poll) = (0, 0_usize, None);
        for step in &steps {
            match step {
                Step::Commit(kind, tokens) => committed.push(CommittedEvent {
                    at: now,
                    kind: *kind,
                    tokens: tokens.clone(),
                }),
                Step::Deliver => if let Some(next) = committed.get(delivered) {
                    delivered += 1;
                    let next = event(delivered as u64, next.kind, &next.tokens);
                    prop_assert!(ledger.observe(&next, time.at(now)).is_ok());
                },
                Step::Heartbeat => {
                    let beat = heartbeat(delivered as u64);
                    prop_assert!(ledger.observe(&beat, time.at(now)).is_ok());
                }
                Step::SendPoll => poll = poll.or(Some((now, committed.len()))),
                Step::ReceivePoll(as_of_now) => if let Some((sent_at, then)) = poll.take() {
                    let revision = if *as_of_now { committed.len() } else { then };
                    prop_assert!(ledger.confirm(time.at(sent_at), revision as u64).is_ok());
                },
                Step::Interrupt => {
                    prop_assert!(ledger.observe(&interrupted(), time.at(now)).is_ok());
                }
                Step::Restart => {
                    poll = None;
                    delivered = committed.len();
                    ledger.begin(delivered as u64);
                }
                Step::Wait(millis) => now += millis,
            }
            for number in 0..4 {
                for revision in 0..=committed.len() as u64 {
                    let result = ledger.check(revision, &[token(number)], time.at(now));
                    let Ok(age) = result else { continue };
                    prop_assert!(age <= options().max_staleness);
                    let known_until = now - u64::try_from(age.as_millis()).unwrap();
                    let since = committed.iter().zip(1..).filter(|(_, at)| *at > revision);
                    for (change, at) in since {
                        let late: bool = change.at >= known_until && at > delivered as u64;
                        prop_assert!(
                            late || !change.affects(number),
                            "stamp from revision {revision} for subject {number} was accepted at \
                             {now} ms despite the change at revision {at}"
                        );
                    }
                }
            }
        }
    }
}

fn options() -> LedgerOptions {
    LedgerOptions { max_staleness: Duration::from_secs(3), capacity: 0, dense: true }
}

/// With a healthy watch, stamps for unchanged subjects are always accepted.
#[test]
fn stamps_for_unchanged_subjects_are_accepted() {
    let time = TestClock::new();
    let mut ledger = ledger(true);
    ledger.begin(0);
    for second in 1..100_u64 {
        let now = time.at(second * 1_000);
        ledger.observe(&event(second, 2, &[9]), now).unwrap();
        ledger.confirm(now, second).unwrap();
        for revision in 0..=second {
            let result = ledger.check(revision, &[token(1)], now);
            assert!(result.is_ok(), "{revision} at {second}: {result:?}");
        }
    }
}
