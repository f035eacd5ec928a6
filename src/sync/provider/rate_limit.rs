//! The rate limit that the connectors of one provider account share.

use std::{
    cell::Cell,
    time::{Duration, SystemTime},
};

use http::HeaderMap;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, sleep_until},
};

use super::event::now;
use crate::limits::MAX_PROVIDER_PAUSE;

/// Number of urgent requests after which another request gets a turn. A write may need two.
const URGENT_STREAK: u8 = 2;

/// Grants turns in order of arrival. Urgent requests overtake the others, but cannot starve them.
#[derive(Default)]
pub struct RateLimiter {
    next_turn: Cell<Option<Instant>>,
    /// The queues of ordinary and of urgent requests.
    queues: [Mutex<()>; 2],
    streak: Cell<u8>,
    /// The end of the last pause that the provider requested, in milliseconds since the Unix epoch.
    paused_until: Cell<u64>,
}

impl RateLimiter {
    /// Waits for a turn, and delays the next one by `interval`.
    pub async fn wait(&self, is_urgent: bool, interval: Duration) {
        let _first = self.queues[usize::from(is_urgent)].lock().await;
        loop {
            while let Some(turn) = self.next_turn.get().filter(|at| *at > Instant::now()) {
                sleep_until(turn).await;
            }
            let is_alone = self.queues[usize::from(!is_urgent)].try_lock().is_ok();
            if is_alone || is_urgent == (self.streak.get() < URGENT_STREAK) {
                break;
            }
            sleep(Duration::from_millis(1)).await;
        }
        let streak = self.streak.get().saturating_add(1);
        self.streak.set(if is_urgent { streak } else { 0 });
        self.delay(interval);
    }

    /// Delays the next turn until at least `duration` from now.
    pub fn delay(&self, duration: Duration) {
        let until = Instant::now() + duration.min(MAX_PROVIDER_PAUSE);
        self.next_turn.set(self.next_turn.get().max(Some(until)));
    }

    /// Pauses until a time in milliseconds since the Unix epoch.
    pub fn pause_until(&self, time: u64) {
        let pause = Duration::from_millis(time.saturating_sub(now())).min(MAX_PROVIDER_PAUSE);
        self.delay(pause);
        // A restart takes longer than a short pause.
        if pause.as_secs() > 1 {
            let until = time.min(now() + MAX_PROVIDER_PAUSE.as_secs() * 1_000);
            self.paused_until.set(until.max(self.paused_until.get()));
        }
    }

    pub fn paused_until(&self) -> u64 {
        self.paused_until.get()
    }
}

/// Returns the time until which a response asks its client to wait, or 0.
pub fn requested_pause(status: u16, headers: &HeaderMap, now: u64) -> u64 {
    let header = |name| headers.get(name)?.to_str().ok();
    let number = |name| header(name)?.parse::<u64>().ok();
    let delay =
        number("retry-after").map(|seconds| now.saturating_add(seconds.saturating_mul(1_000)));
    let date = || {
        let date = httpdate::parse_http_date(header("retry-after")?).ok()?;
        Some(date.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs() * 1_000)
    };
    let is_exhausted = status == 429 || number("x-ratelimit-remaining") == Some(0);
    let reset = number("x-ratelimit-reset").filter(|_| is_exhausted);
    // Providers send either seconds or milliseconds since the epoch.
    let reset = reset.map(|time| if time < 1 << 37 { time * 1_000 } else { time });
    let default = if status == 429 { now + 1_000 } else { 0 };
    delay.or_else(date).or(reset).unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn urgent_requests_get_two_of_three_turns() {
        let (limiter, order) = (RateLimiter::default(), RefCell::new(String::new()));
        let (limiter, turns) = (&limiter, &order);
        let take_turn = |name| async move {
            limiter.wait(name == 'U', Duration::ZERO).await;
            turns.borrow_mut().push(name);
        };
        // The first poll of `join_all` queues all requests before any turn is due.
        limiter.delay(Duration::from_millis(200));
        futures::future::join_all("abUUUUU".chars().map(take_turn)).await;
        assert_eq!(order.take(), "UUaUUbU");
    }

    #[test]
    fn pause_is_read_from_seconds_dates_and_reset_times() {
        let now = 1_796_119_200_000;
        for (status, name, value, delay) in [
            (503, "retry-after", "7", 7_000),
            (429, "retry-after", "Tue, 01 Dec 2026 10:01:00 GMT", 60_000),
            (429, "x-ratelimit-reset", "1796119230", 30_000),
            (429, "retry-after", "soon", 1_000),
            (200, "x-ratelimit-reset", "1796119230", 0),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            let until = requested_pause(status, &headers, now);
            assert_eq!(until.saturating_sub(now), delay, "{value}");
        }
    }
}
