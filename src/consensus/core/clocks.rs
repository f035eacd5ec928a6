//! Clock skew detection, based on the median of the members' clocks.
//!
//! A leader stops proposing commands if its clock is far ahead of the median. The leader transfers
//! leadership if its clock is far from the median in either direction. Expiry checks use the
//! highest plausible estimate of the current time, so that a slow clock cannot delay an expiry.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use refrain_base::ignore_poison;
use refrain_domain::Millis;
use tokio::time::Instant;

use crate::limits::{CLOCK_BEHIND_MS, MAX_CLOCK_AHEAD_MS, MAX_ID_CLOCK_SKEW_MS};

/// This node's estimate of the members' clocks. Followers maintain it too, so that a new leader has
/// an estimate immediately.
#[derive(Default)]
pub struct Clocks(Mutex<Estimate>);

#[derive(Default)]
struct Estimate {
    median: Option<Median>,
    /// The latest time that most clocks have confirmed since the process started.
    confirmed: Option<Reading>,
}

/// The median of the members' clocks. An even number of clocks has two middle values.
#[derive(Clone, Copy)]
struct Median {
    /// The lower median, used to detect clock skew.
    lower: Reading,
    /// The upper median, used to evaluate expiry.
    upper: Reading,
}

/// A wall-clock time, and the monotonic instant at which it was read. Later times are extrapolated
/// with the monotonic clock, so they are unaffected by changes to the wall clock.
#[derive(Clone, Copy)]
struct Reading {
    time: Millis,
    at: Instant,
}

impl Reading {
    fn extrapolate(self, now: Instant) -> Millis {
        add_elapsed(self.time, now.saturating_duration_since(self.at))
    }
}

impl Clocks {
    /// Returns whether `now` is too far ahead of the median.
    ///
    /// The median advances with the monotonic clock, so a jump of the wall clock is detected
    /// immediately instead of at the next poll.
    pub fn is_ahead(&self, now: Millis) -> bool {
        self.lower().is_some_and(|median| too_far_ahead(now, median))
    }

    /// Returns whether `now` is so far behind the median of the members' clocks that this node
    /// should not be the leader.
    pub fn is_behind(&self, now: Millis) -> bool {
        self.lower().is_some_and(|median| too_far_behind(now, median))
    }

    /// Clamps `now` to within `MAX_ID_CLOCK_SKEW_MS` of the median.
    pub fn clamp_to_median(&self, now: Millis) -> Millis {
        let Some(Millis(median)) = self.lower() else {
            return now;
        };
        let earliest = median.saturating_sub(MAX_ID_CLOCK_SKEW_MS);
        let latest = median.saturating_add(MAX_ID_CLOCK_SKEW_MS);
        Millis(now.0.clamp(earliest, latest))
    }

    /// Returns the offset of `now` from the median in milliseconds, which is negative if `now` is
    /// behind.
    pub fn ahead_by(&self, now: Millis) -> Option<i64> {
        let Millis(median) = self.lower()?;
        let distance = i64::try_from(now.0.abs_diff(median)).unwrap_or(i64::MAX);
        Some(if now.0 < median { -distance } else { distance })
    }

    /// Returns the lower and the upper median. One wrong clock can neither advance the former nor
    /// delay the latter.
    pub fn bounds(&self) -> Option<(Millis, Millis)> {
        let (median, at) = (self.estimate().median?, Instant::now());
        Some((median.lower.extrapolate(at), median.upper.extrapolate(at)))
    }

    /// Returns `own`, or the median if most clocks contradict it.
    pub fn corrected(&self, own: Millis) -> Millis {
        match self.bounds() {
            Some((_, upper)) if too_far_ahead(own, upper) => upper,
            Some((lower, _)) if too_far_behind(own, lower) => lower,
            _ => own,
        }
    }

    fn lower(&self) -> Option<Millis> {
        let median = self.estimate().median;
        median.map(|median| median.lower.extrapolate(Instant::now()))
    }

    /// Returns the time for expiry checks that this node can pass on to others.
    ///
    /// A clock that is slow or has been set back never delays an expiry, because the result is at
    /// least the median and the last confirmed time. `clock` counts unless the median contradicts
    /// it. A time is remembered only if most clocks confirm it, and then until a restart.
    pub fn evaluation_time(&self, clock: Millis) -> Millis {
        let (mut estimate, at) = (self.estimate(), Instant::now());
        let (lower, upper) = estimate.median.map_or((clock, clock), |median| {
            (median.lower.extrapolate(at), median.upper.extrapolate(at))
        });
        let time = if too_far_ahead(clock, lower) { lower } else { clock.max(lower) };
        let last = estimate.confirmed.map(|last| last.extrapolate(at));
        // A new reading discards the fraction of a millisecond, so store one only if it is later.
        if last < Some(time) {
            estimate.confirmed = Some(Reading { time, at });
        }
        time.max(upper).max(last.unwrap_or_default()).min(Millis::MAX)
    }

    /// Returns the members' median time, or `own` if there is none.
    pub fn median_or(&self, own: Millis) -> Millis {
        self.lower().unwrap_or(own)
    }

    /// Returns the time that expiry checks use at least.
    pub fn confirmed(&self) -> Millis {
        self.estimate().confirmed.map_or(Millis(0), |last| last.extrapolate(Instant::now()))
    }

    /// Recomputes the median of the members' clocks, given this node's time (`own`) and the other
    /// members' times (`others`). Returns the median, or the lower of the two middle values if the
    /// number of clocks is even.
    pub fn update(&self, own: Millis, others: Vec<Millis>) -> Millis {
        let at = Instant::now();
        // If no other member responded, there is no reference to measure skew against.
        let alone = others.is_empty();
        let mut all = others;
        all.push(own);
        let (lower, upper) = median(all).unwrap_or((own, own));
        let reading = |time| Reading { time, at };
        let mut estimate = self.estimate();
        if !alone && estimate.median.is_none() {
            // Until now, nothing could contradict this node's clock.
            estimate.confirmed.take_if(|last| too_far_ahead(last.extrapolate(at), lower));
        }
        estimate.median =
            (!alone).then_some(Median { lower: reading(lower), upper: reading(upper) });
        lower
    }

    /// Returns whether a median is available. There is none until another member has responded.
    pub fn has_median(&self) -> bool {
        self.estimate().median.is_some()
    }

    fn estimate(&self) -> MutexGuard<'_, Estimate> {
        ignore_poison(self.0.lock())
    }
}

/// Adds `elapsed` to `clock`, saturating on overflow.
pub fn add_elapsed(clock: Millis, elapsed: Duration) -> Millis {
    let elapsed = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    Millis(clock.0.saturating_add(elapsed))
}

pub fn too_far_ahead(clock: Millis, median: Millis) -> bool {
    clock.0.saturating_sub(median.0) > MAX_CLOCK_AHEAD_MS
}

pub fn too_far_behind(clock: Millis, median: Millis) -> bool {
    median.0.saturating_sub(clock.0) > CLOCK_BEHIND_MS
}

/// Returns the lower and the upper median, which are equal for an odd number of clocks.
pub fn median(mut clocks: Vec<Millis>) -> Option<(Millis, Millis)> {
    clocks.sort_unstable();
    let lower = clocks.get(clocks.len().checked_sub(1)? / 2)?;
    Some((*lower, *clocks.get(clocks.len() / 2)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clocks(times: &[u64]) -> Vec<Millis> {
        times.iter().copied().map(Millis).collect()
    }

    #[test]
    fn median_returns_lower_and_upper_middle_values() {
        let both = |lower, upper| Some((Millis(lower), Millis(upper)));
        assert_eq!(median(clocks(&[])), None);
        assert_eq!(median(clocks(&[7])), both(7, 7));
        assert_eq!(median(clocks(&[9, 1])), both(1, 9));
        assert_eq!(median(clocks(&[9, 1, 5])), both(5, 5));
        assert_eq!(median(clocks(&[9, 1, 5, 3])), both(3, 5));
    }

    #[test]
    fn clock_may_be_ten_seconds_ahead() {
        let median = Millis(100_000);
        assert!(!too_far_ahead(Millis(110_000), median));
        assert!(too_far_ahead(Millis(110_001), median));
        assert!(!too_far_ahead(Millis(0), median));
    }

    fn median_of(lower: u64, upper: u64) -> Median {
        let at = Instant::now();
        let reading = |time| Reading { time: Millis(time), at };
        Median { lower: reading(lower), upper: reading(upper) }
    }

    #[tokio::test(start_paused = true)]
    async fn evaluation_time_is_monotonic() {
        let clocks = Clocks::default();
        assert_eq!(clocks.evaluation_time(Millis(1_000)), Millis(1_000));
        // The wall clock stops and is then set back.
        for _ in 0..4 {
            tokio::time::advance(Duration::from_micros(500)).await;
            clocks.evaluation_time(Millis(1_000));
        }
        assert_eq!(clocks.evaluation_time(Millis(0)), Millis(1_002));
        // If the median of the members' clocks is ahead of the local clock, the evaluation time
        // jumps to the median. The evaluation time does not move backward when the median is
        // cleared.
        clocks.estimate().median = Some(median_of(5_000, 5_000));
        assert_eq!(clocks.evaluation_time(Millis(2_000)), Millis(5_000));
        tokio::time::advance(Duration::from_secs(1)).await;
        clocks.estimate().median = None;
        assert_eq!(clocks.evaluation_time(Millis(2_000)), Millis(6_000));
        assert_eq!(clocks.evaluation_time(Millis(7_000)), Millis(7_000));
        assert_eq!(clocks.evaluation_time(Millis(u64::MAX)), Millis::MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn one_fast_clock_is_not_remembered() {
        let (right, fast) = (Millis(1_000), Millis(900_000));
        let node = Clocks::default();
        node.evaluation_time(fast);
        node.update(fast, vec![right, right]);
        assert_eq!(node.evaluation_time(fast), right);
        // With two clocks, either may be right.
        node.update(right, vec![fast]);
        assert_eq!(node.evaluation_time(right), fast);
        node.update(right, vec![right]);
        assert_eq!(node.evaluation_time(right), right);
    }

    #[tokio::test(start_paused = true)]
    async fn clock_is_corrected_only_by_majority() {
        let (node, right) = (Clocks::default(), Millis(500_000));
        for wrong in [Millis(1), Millis(900_000)] {
            node.update(wrong, vec![right, right]);
            assert_eq!(node.corrected(wrong), right);
            node.update(right, vec![wrong]);
            assert_eq!(node.corrected(right), right);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn median_advances_between_polls() {
        let clocks = Clocks::default();
        assert!(!clocks.is_ahead(Millis(u64::MAX)), "no median is known yet");
        clocks.estimate().median = Some(median_of(50_000, 50_000));
        assert!(clocks.is_ahead(Millis(60_001)));
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        assert!(!clocks.is_ahead(Millis(61_000)));
        assert!(clocks.is_ahead(Millis(61_001)));
    }

    #[tokio::test(start_paused = true)]
    async fn local_time_is_clamped_to_median() {
        let clocks = Clocks::default();
        assert_eq!(clocks.clamp_to_median(Millis(7)), Millis(7));
        assert!(!clocks.is_behind(Millis(0)), "no median is known yet");
        clocks.estimate().median = Some(median_of(50_000, 50_000));
        assert_eq!(clocks.clamp_to_median(Millis(50_900)), Millis(50_900));
        assert_eq!(clocks.clamp_to_median(Millis(90_000)), Millis(51_000));
        assert_eq!(clocks.clamp_to_median(Millis(3)), Millis(49_000));
        assert!(!clocks.is_behind(Millis(45_000)));
        assert!(clocks.is_behind(Millis(44_999)));
    }
}
