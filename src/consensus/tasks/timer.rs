//! The timer of periodic tasks.

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

/// Returns an interval whose first tick is immediate. A missed tick delays the following ones
/// instead of causing a burst.
pub fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
