//! Fixtures for the stamp ledger tests.

mod kinds;
mod ledger;
mod properties;

use std::time::Duration;

use refrain_base::clock::Millis;
use refrain_proto::v1::{Event, EventKind, EventToken, Heartbeat};
use tokio::time::Instant;

use super::NoGoAhead;
use super::ledger::{Ledger, LedgerOptions, Moment};
use crate::Seen;

const MAX_STALENESS: Duration = Duration::from_secs(3);
const CAPACITY: usize = 100;

/// An arbitrary wall-clock start time in milliseconds.
const START_MS: u64 = 1_800_000_000_000;

/// A test clock that maps offsets from the start of the test to consistent monotonic and wall-clock
/// times.
#[derive(Clone, Copy)]
struct TestClock(Instant);

impl TestClock {
    fn new() -> Self {
        Self(Instant::now())
    }

    fn at(self, millis: u64) -> Moment {
        Moment {
            monotonic: self.0 + Duration::from_millis(millis),
            wall: Millis(START_MS + millis),
        }
    }
}

fn ledger(dense: bool) -> Ledger {
    Ledger::new(LedgerOptions { max_staleness: MAX_STALENESS, capacity: CAPACITY, dense })
}

fn token(number: u8) -> String {
    format!("1:{}", hex::encode([number; 16]))
}

fn event(revision: u64, kind: i32, tokens: &[u8]) -> Seen {
    let tokens = tokens.iter().map(|&number| EventToken {
        r#type: "email".to_owned(),
        token: token(number),
        previous_revision: 0,
    });
    Seen::Event(Event { revision, kind, tokens: tokens.collect(), ..Event::default() })
}

fn opt_out(revision: u64, number: u8) -> Seen {
    event(revision, EventKind::OptOut.into(), &[number])
}

fn heartbeat(revision: u64) -> Seen {
    Seen::Heartbeat(Heartbeat { revision, sent_at: None })
}

fn interrupted() -> Seen {
    Seen::Interrupted { why: "simulated failure".to_owned(), from_the_start: false }
}

/// Returns a ledger whose watch started at revision 10 and is live at 0 ms.
fn live(time: TestClock) -> Ledger {
    let mut ledger = ledger(true);
    ledger.begin(10);
    ledger.observe(&heartbeat(10), time.at(0)).unwrap();
    ledger.confirm(time.at(0), 10).unwrap();
    ledger
}

fn check(ledger: &Ledger, revision: u64, number: u8, now: Moment) -> Result<Duration, NoGoAhead> {
    ledger.check(revision, &[token(number)], now)
}
