//! Detects pauses of the whole process, for example by SIGSTOP or swapping.
//!
//! A request that is sent during a pause waits in a socket buffer, and looks new when it is read.

use std::sync::Mutex;
use std::time::Duration;
use std::{io, thread};

use tokio::time::Instant;

use crate::ignore_poison;

const TICK: Duration = Duration::from_millis(50);
/// The shortest gap between two ticks that counts as a pause.
const MIN_PAUSE: Duration = Duration::from_millis(200);
/// The time that a resumed process needs to read the requests that have waited.
const CATCH_UP: Duration = Duration::from_millis(250);

static TICKS: Mutex<Option<Ticks>> = Mutex::new(None);

struct Ticks {
    last: Instant,
    /// The last tick before the most recent pause.
    paused_at: Instant,
    /// The end of the most recent pause, plus [`CATCH_UP`].
    caught_up_at: Instant,
}

impl Ticks {
    fn new(now: Instant) -> Self {
        Self { last: now, paused_at: now, caught_up_at: now }
    }

    fn tick(&mut self, now: Instant) {
        if now.duration_since(self.last) >= MIN_PAUSE {
            self.paused_at = self.earliest_arrival(self.last);
            self.caught_up_at = now + CATCH_UP;
        }
        self.last = now;
    }

    fn earliest_arrival(&self, read_at: Instant) -> Instant {
        if read_at < self.caught_up_at { read_at.min(self.paused_at) } else { read_at }
    }
}

/// Starts the thread that detects pauses. It runs until the process exits.
pub fn watch() -> io::Result<()> {
    let run = || {
        loop {
            let mut ticks = ignore_poison(TICKS.lock());
            let now = Instant::now();
            ticks.get_or_insert_with(|| Ticks::new(now)).tick(now);
            drop(ticks);
            thread::sleep(TICK);
        }
    };
    thread::Builder::new().name("pauses".to_owned()).spawn(run).map(drop)
}

/// Returns the earliest time at which a request that was read at `read_at` can have arrived. That
/// is `read_at`, unless a pause had just ended and [`watch`] has been called.
pub fn earliest_arrival(read_at: Instant) -> Instant {
    ignore_poison(TICKS.lock()).as_mut().map_or(read_at, |ticks| {
        // After a pause, this thread can run before the watching one.
        ticks.tick(Instant::now());
        ticks.earliest_arrival(read_at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_read_after_pause_dates_from_its_start() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut ticks = Ticks::new(start);
        ticks.tick(at(100));
        assert_eq!(ticks.earliest_arrival(at(120)), at(120));
        ticks.tick(at(1_000));
        assert_eq!(ticks.earliest_arrival(at(90)), at(90));
        assert_eq!(ticks.earliest_arrival(at(1_010)), at(100));
        // A second pause begins before the process has caught up.
        ticks.tick(at(2_000));
        assert_eq!(ticks.earliest_arrival(at(2_010)), at(100));
        assert_eq!(ticks.earliest_arrival(at(2_300)), at(2_300));
    }
}
