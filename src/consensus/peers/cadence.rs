//! Decides when a request may be sent while earlier ones are still in flight.
//!
//! Work that waits for the previous request costs up to two round trips. Over a long distance,
//! several requests per round trip reduce that wait to a fraction.

use std::{future::pending, time::Duration};

use tokio::time::{Instant, sleep_until};

use crate::limits::{
    MAX_PIPELINED_REQUESTS, MIN_PIPELINED_ROUND_TRIP, REQUESTS_PER_ROUND_TRIP, ROUND_TRIP_WINDOW,
};

pub struct Cadence {
    /// The shortest round trip in the previous and in the current window. An average would grow
    /// with the load. Under continuous writes, even the minimum includes a disk sync.
    shortest: [Option<Duration>; 2],
    window_started_at: Instant,
    sent_at: Instant,
}

impl Cadence {
    pub fn new() -> Self {
        Self { shortest: [None; 2], window_started_at: Instant::now(), sent_at: Instant::now() }
    }

    pub fn record_request(&mut self) {
        self.sent_at = Instant::now();
    }

    pub fn record_round_trip(&mut self, took: Duration) {
        if self.window_started_at.elapsed() >= ROUND_TRIP_WINDOW {
            self.shortest = [self.shortest[1], None];
            self.window_started_at = Instant::now();
        }
        self.shortest[1] = Some(self.shortest[1].map_or(took, |known| known.min(took)));
    }

    /// Returns the minimum time between requests, or `None` if they are sent one at a time.
    pub fn interval(&self) -> Option<Duration> {
        let round_trip = self.shortest.into_iter().flatten().min()?;
        (round_trip >= MIN_PIPELINED_ROUND_TRIP).then(|| round_trip / REQUESTS_PER_ROUND_TRIP)
    }

    /// Waits until the next request may be sent. Never completes if that requires a response.
    pub async fn ready(&self, in_flight: usize) {
        match self.interval() {
            _ if in_flight == 0 => {}
            Some(interval) if in_flight < MAX_PIPELINED_REQUESTS => {
                // Even a timer that is already due can wait for the next millisecond.
                if self.sent_at.elapsed() < interval {
                    sleep_until(self.sent_at + interval).await;
                }
            }
            _ => pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, timeout};

    use super::*;

    async fn wait_ms(cadence: &mut Cadence, in_flight: usize) -> Option<u128> {
        cadence.record_request();
        let ready = timeout(Duration::from_secs(1), cadence.ready(in_flight)).await;
        ready.ok().map(|()| cadence.sent_at.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn only_distant_members_get_several_requests() {
        let mut cadence = Cadence::new();
        assert_eq!(wait_ms(&mut cadence, 0).await, Some(0));
        assert_eq!(wait_ms(&mut cadence, 1).await, None);
        cadence.record_round_trip(Duration::from_millis(80));
        assert_eq!(wait_ms(&mut cadence, 1).await, Some(10));
        assert_eq!(wait_ms(&mut cadence, MAX_PIPELINED_REQUESTS).await, None);
        cadence.record_round_trip(Duration::from_micros(200));
        // Slow responses count only after the fast one has left both windows.
        for expected in [None, None, Some(5)] {
            cadence.record_round_trip(Duration::from_millis(40));
            assert_eq!(wait_ms(&mut cadence, 1).await, expected);
            advance(ROUND_TRIP_WINDOW).await;
        }
    }
}
