//! Per-principal limits on call rate, item rate, and concurrent streams and watches.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use refrain_base::ignore_poison;
use refrain_domain::Principal;
use tokio::time::Instant;

use crate::limits;

/// A principal's quota on each node. `None` means unlimited.
///
/// The `Debug` output is hashed into the principals fingerprint, so renaming this type or its
/// fields changes the fingerprint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Allowance {
    pub calls_per_second: Option<u32>,
    /// Maximum rate of items: checks in batches and streams, import rows and processing reports.
    pub items_per_second: Option<u32>,
    /// Maximum number of concurrent streams, excluding watches.
    pub streams: Option<u32>,
    pub watches: Option<u32>,
}

/// The error returned when a principal exceeds one of its limits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{principal}` has reached its limit of {limit} {unit} on this node; retry in {} ms",
    .retry_after.as_millis()
)]
pub struct RateLimitExceeded {
    pub principal: Principal,
    /// The unit of the limit, such as "open streams".
    pub unit: &'static str,
    pub limit: u32,
    /// Suggested delay before a retry.
    pub retry_after: Duration,
}

/// A principal's current usage on this node.
#[derive(Debug, Default)]
pub(super) struct PrincipalUsage {
    calls: Gcra,
    items: Gcra,
    streams: Arc<AtomicU32>,
    watches: Arc<AtomicU32>,
}

/// Enforces a principal's [`Allowance`].
#[derive(Debug, Clone)]
pub struct RateLimiter {
    principal: Principal,
    allowance: Allowance,
    usage: Arc<PrincipalUsage>,
}

/// The kind of a long-lived call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamKind {
    Stream,
    Watch,
}

/// A slot for an open stream or watch, released on drop.
#[derive(Debug)]
pub struct StreamSlot(Arc<AtomicU32>);

impl Drop for StreamSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl RateLimiter {
    pub(super) fn new(
        principal: Principal,
        allowance: Allowance,
        usage: Arc<PrincipalUsage>,
    ) -> Self {
        Self { principal, allowance, usage }
    }

    /// Reserves capacity for one call and returns the time at which it may start. Fails if that
    /// time is after `deadline`.
    pub fn call(&self, deadline: Instant) -> Result<Instant, RateLimitExceeded> {
        let (calls, limit) = (&self.usage.calls, self.allowance.calls_per_second);
        // Queued calls start `1 / limit` seconds apart. Capping the wait therefore caps the queue
        // at `MAX_THROTTLED_CALLS` calls.
        let max_wait =
            Duration::from_secs(limits::MAX_THROTTLED_CALLS.into()) / limit.unwrap_or(1).max(1);
        let deadline = deadline.min(Instant::now() + max_wait);
        self.schedule(calls, limit, 1, deadline, "calls per second")
    }

    /// Reserves capacity for `count` items and returns the time at which they may be processed.
    /// Fails if that time is after `deadline`.
    pub fn items(&self, count: usize, deadline: Instant) -> Result<Instant, RateLimitExceeded> {
        let (items, limit) = (&self.usage.items, self.allowance.items_per_second);
        self.schedule(items, limit, count, deadline, "items per second")
    }

    fn schedule(
        &self,
        gcra: &Gcra,
        limit: Option<u32>,
        count: usize,
        deadline: Instant,
        unit: &'static str,
    ) -> Result<Instant, RateLimitExceeded> {
        let Some(limit) = limit else {
            return Ok(Instant::now());
        };
        let schedule = gcra.reserve(count, limit, deadline);
        schedule.map_err(|wait| self.exceeded(unit, limit, wait))
    }

    /// Acquires a slot for a stream or watch. Returns `None` if the principal has no such limit.
    pub fn open(&self, kind: StreamKind) -> Result<Option<StreamSlot>, RateLimitExceeded> {
        let (open, limit, unit) = match kind {
            StreamKind::Stream => (&self.usage.streams, self.allowance.streams, "open streams"),
            StreamKind::Watch => (&self.usage.watches, self.allowance.watches, "open watches"),
        };
        let Some(limit) = limit else {
            return Ok(None);
        };
        // Increment and compare in one atomic step, so that two concurrent callers cannot both
        // acquire the last slot.
        let slot = StreamSlot(Arc::clone(open));
        if open.fetch_add(1, Relaxed) < limit {
            Ok(Some(slot))
        } else {
            Err(self.exceeded(unit, limit, limits::OVERLOAD_RETRY_AFTER))
        }
    }

    fn exceeded(&self, unit: &'static str, limit: u32, retry_after: Duration) -> RateLimitExceeded {
        RateLimitExceeded { principal: self.principal.clone(), unit, limit, retry_after }
    }
}

/// GCRA rate limiter with a one-second burst. Stores the theoretical arrival time.
///
/// Unlike the limiters in the `governor` crate, this limiter reserves capacity for each waiting
/// caller, so callers are served in arrival order.
#[derive(Debug, Default)]
struct Gcra(Mutex<Option<Instant>>);

impl Gcra {
    /// Reserves `count` units and returns the time at which the caller may proceed. If that time is
    /// after `deadline`, reserves nothing and returns the required wait as the error.
    fn reserve(
        &self,
        count: usize,
        per_second: u32,
        deadline: Instant,
    ) -> Result<Instant, Duration> {
        const SECOND: Duration = Duration::from_secs(1);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let cost = SECOND.mul_f64(f64::from(count) / f64::from(per_second.max(1)));
        let mut busy_until = ignore_poison(self.0.lock());
        let now = Instant::now();
        let start = busy_until.map_or(now, |busy_until| busy_until.max(now));
        // When computing the wait, cap the request's cost at the burst size of one second. A
        // request that exceeds the burst size then waits only for earlier reservations.
        let wait = (start - now + cost.min(SECOND)).saturating_sub(SECOND);
        if now + wait > deadline.max(now) {
            return Err(wait);
        }
        *busy_until = Some(start + cost);
        Ok(now + wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limiter(allowance: Allowance) -> RateLimiter {
        RateLimiter::new(Principal::parse("mailer").unwrap(), allowance, Arc::default())
    }

    /// Converts the result of a reservation to a delay in milliseconds. `Ok` contains the delay
    /// until the call may proceed, and `Err` contains the delay until the caller may retry.
    fn delay_ms(result: Result<Instant, RateLimitExceeded>) -> Result<u128, u128> {
        let millis = |wait: Duration| wait.as_micros().div_ceil(1_000);
        result
            .map(|result| millis(result - Instant::now()))
            .map_err(|error| millis(error.retry_after))
    }

    #[tokio::test(start_paused = true)]
    async fn calls_beyond_burst_are_queued_or_rejected() {
        let limiter = limiter(Allowance { calls_per_second: Some(10), ..Allowance::default() });
        let now = Instant::now();
        for _ in 0..10 {
            assert_eq!(delay_ms(limiter.call(now)), Ok(0));
        }
        assert_eq!(delay_ms(limiter.call(now)), Err(100));
        // Each waiting call reserves its own start time.
        let deadline = now + Duration::from_millis(300);
        for result in [Ok(100), Ok(200), Ok(300), Err(400)] {
            assert_eq!(delay_ms(limiter.call(deadline)), result);
        }
        tokio::time::advance(Duration::from_millis(300)).await;
        assert_eq!(delay_ms(limiter.call(now)), Err(100));
        tokio::time::advance(Duration::from_millis(100)).await;
        assert_eq!(delay_ms(limiter.call(now)), Ok(0));
        assert_eq!(delay_ms(limiter.call(now)), Err(100));
    }

    #[tokio::test(start_paused = true)]
    async fn oversized_batch_passes_and_delays_later_items() {
        let limiter = limiter(Allowance { items_per_second: Some(100), ..Allowance::default() });
        let now = Instant::now();
        assert_eq!(delay_ms(limiter.items(1_000, now)), Ok(0));
        assert_eq!(delay_ms(limiter.items(1, now)), Err(9_010));
        let deadline = now + Duration::from_secs(60);
        assert_eq!(delay_ms(limiter.items(1_000, deadline)), Ok(10_000));
        // The call rate is limited independently of the item rate.
        assert_eq!(delay_ms(limiter.call(now)), Ok(0));
    }

    #[tokio::test]
    async fn dropped_slot_is_released() {
        let limiter = limiter(Allowance { watches: Some(2), ..Allowance::default() });
        let one = limiter.open(StreamKind::Watch).unwrap();
        let two = limiter.open(StreamKind::Watch).unwrap();
        assert!(one.is_some() && two.is_some());
        for _ in 0..3 {
            assert!(limiter.open(StreamKind::Watch).is_err());
        }
        drop(one);
        let again = limiter.open(StreamKind::Watch).unwrap();
        let error = limiter.open(StreamKind::Watch).unwrap_err();
        assert_eq!((error.limit, error.unit), (2, "open watches"));
        assert!(limiter.open(StreamKind::Stream).unwrap().is_none());
        drop((two, again));
    }
}
