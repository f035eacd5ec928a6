//! A simulated wall clock with adjustable offset and drift.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use refrain::{clock::Clock, node::domain::Millis};

/// The start time of every simulation, 2026-01-01.
pub const START_MS: u64 = 1_767_225_600_000;

/// A simulated wall clock. Clones share state, which lets the fault injector adjust a node's clock.
#[derive(Clone)]
pub struct SimulatedClock(Arc<Mutex<ClockState>>);

/// A linear mapping from simulated time to the clock's reading.
#[derive(Clone, Copy)]
struct ClockState {
    /// The simulated time at which this mapping starts.
    since: Duration,
    /// The clock's reading at `since`.
    reading_ms: i64,
    /// Milliseconds that the clock advances per simulated second.
    rate_permille: i64,
}

impl Default for SimulatedClock {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(ClockState {
            since: Duration::ZERO,
            reading_ms: START_MS.cast_signed(),
            rate_permille: 1_000,
        })))
    }
}

impl ClockState {
    fn at(&self, now: Duration) -> i64 {
        let passed = now.saturating_sub(self.since).as_millis();
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        self.reading_ms + passed * self.rate_permille / 1_000
    }
}

impl SimulatedClock {
    /// Sets the clock's offset from the true time, and its rate.
    pub fn set(&self, now: Duration, offset_ms: i64, rate_permille: i64) {
        let accurate = ClockState {
            since: Duration::ZERO,
            reading_ms: START_MS.cast_signed(),
            rate_permille: 1_000,
        };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) =
            ClockState { since: now, reading_ms: accurate.at(now) + offset_ms, rate_permille };
    }
}

impl Clock for SimulatedClock {
    fn since_boot(&self) -> Duration {
        turmoil::sim_elapsed().unwrap_or_default()
    }

    fn now(&self) -> Millis {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        let state = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Millis(state.at(now).max(0).cast_unsigned())
    }
}

/// A gate's clock. Its offset and drift apply not only to wall-clock time but also to `since_boot`,
/// which the gate uses to measure its lease.
pub struct DriftingClock(pub SimulatedClock);

impl Clock for DriftingClock {
    fn now(&self) -> Millis {
        self.0.now()
    }

    fn since_boot(&self) -> Duration {
        Duration::from_millis(self.0.now().0)
    }
}
