//! Closed-loop and open-loop (constant-rate) load generators.

use std::{io, thread, time::Duration};

use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, sleep},
};

/// Delay after a failed call, which prevents a busy loop when a node rejects calls immediately.
const FAILURE_BACKOFF: Duration = Duration::from_millis(20);

/// Safety margin for Tokio's timer, which has millisecond resolution and can fire late.
const TIMER_SLACK: Duration = Duration::from_millis(3);

/// Runs a closed loop until `deadline`: each caller starts its next call when its previous call
/// completes.
///
/// `call` returns whether the call succeeded. This function returns after all calls have completed.
pub async fn closed_loop<C: Future<Output = bool> + Send + 'static>(
    callers: u32,
    deadline: Instant,
    call: impl Fn() -> C + Clone + Send + 'static,
) -> io::Result<()> {
    let mut tasks = JoinSet::new();
    for _ in 0..callers {
        let call = call.clone();
        tasks.spawn(async move {
            while Instant::now() < deadline {
                if !call().await {
                    sleep(FAILURE_BACKOFF).await;
                }
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done?;
    }
    Ok(())
}

/// Returns evenly spaced start times for `rate` calls per second.
pub fn schedule(
    rate: u32,
    started_at: Instant,
    deadline: Instant,
) -> impl Iterator<Item = Instant> {
    let due = move |number: u64| {
        started_at + Duration::from_nanos(number * 1_000_000_000 / u64::from(rate))
    };
    (0..).map(due).take_while(move |due| *due < deadline)
}

/// Runs an open loop: starts each call at its scheduled time, even if earlier calls are still in
/// flight.
///
/// To bound the backlog, a call that would exceed `max_in_flight` is passed to `skip` instead of
/// being started. Returns after all calls have completed.
pub async fn open_loop<C: Future<Output: Send> + Send + 'static>(
    schedule: impl Iterator<Item = Instant>,
    max_in_flight: u32,
    wait: impl AsyncFn(Instant),
    start: impl Fn(Instant) -> C,
    skip: impl Fn(Instant),
) -> io::Result<()> {
    let mut in_flight = JoinSet::new();
    for due in schedule {
        wait(due).await;
        while let Some(done) = in_flight.try_join_next() {
            done?;
        }
        if in_flight.len() < max_in_flight as usize {
            in_flight.spawn(start(due));
        } else {
            skip(due);
        }
    }
    while let Some(done) = in_flight.join_next().await {
        done?;
    }
    Ok(())
}

/// Waits until `due` with a precision of about 0.1 ms, so that timer delay is not measured as
/// cluster latency.
///
/// This function blocks the thread for the last few milliseconds of the wait. Do not call it on a
/// thread that sends requests.
pub async fn wait(due: Instant) {
    match due.saturating_duration_since(Instant::now()).checked_sub(TIMER_SLACK) {
        Some(remaining) => sleep(remaining).await,
        // Yield so that other futures can run before the `thread::sleep` below blocks the thread.
        None => yield_now().await,
    }
    thread::sleep(due.saturating_duration_since(Instant::now()));
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::time::sleep_until;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Runs an open loop at 100 calls per second for one second, with each call taking `latency`.
    ///
    /// Returns the times at which calls were started, the times at which calls were skipped, and
    /// the completion time. All times are in milliseconds since the start of the run.
    async fn run(max_in_flight: u32, latency: Duration) -> (Vec<u128>, Vec<u128>, u128) {
        let started_at = Instant::now();
        let (started, skipped) = (Arc::new(Mutex::new(Vec::new())), Mutex::new(Vec::new()));
        let since = move |at: Instant| (at - started_at).as_millis();
        let start = |due| {
            let started = Arc::clone(&started);
            async move {
                assert_eq!(since(due), since(Instant::now()));
                started.lock().unwrap().push(since(due));
                sleep(latency).await;
            }
        };
        let skip = |due| skipped.lock().unwrap().push(since(due));
        let due = schedule(100, started_at, started_at + 1_000 * MS);
        open_loop(due, max_in_flight, sleep_until, start, skip).await.unwrap();
        let started = started.lock().unwrap().clone();
        (started, skipped.into_inner().unwrap(), since(Instant::now()))
    }

    #[tokio::test(start_paused = true)]
    async fn open_loop_starts_calls_without_awaiting_responses() {
        let (started, skipped, ended) = run(100, 5_000 * MS).await;
        assert!(started.into_iter().eq((0..100).map(|number| number * 10)));
        assert!(skipped.is_empty(), "{skipped:?}");
        assert_eq!(ended, 5_990);
    }

    #[tokio::test(start_paused = true)]
    async fn open_loop_skips_calls_above_in_flight_limit() {
        let (started, skipped, _) = run(3, 95 * MS).await;
        assert_eq!(started[..6], [0, 10, 20, 100, 110, 120]);
        assert_eq!(skipped[..7], [30, 40, 50, 60, 70, 80, 90]);
        assert_eq!(started.len() + skipped.len(), 100);
    }

    #[test]
    fn schedule_with_fractional_interval_does_not_drift() {
        let started_at = Instant::now();
        let count_calls =
            |rate, time: Duration| schedule(rate, started_at, started_at + time).count();
        assert_eq!(count_calls(3, 1_000 * MS), 3);
        assert_eq!(count_calls(7, 60_000 * MS), 420);
        assert_eq!(count_calls(1_000_000, 10 * MS), 10_000);
    }

    #[tokio::test(start_paused = true)]
    async fn closed_loop_starts_next_call_after_response() {
        let started_at = Instant::now();
        let calls = Arc::new(Mutex::new(Vec::new()));
        let call = {
            let calls = Arc::clone(&calls);
            move || {
                let calls = Arc::clone(&calls);
                async move {
                    calls.lock().unwrap().push((Instant::now() - started_at).as_millis());
                    sleep(40 * MS).await;
                    true
                }
            }
        };
        closed_loop(2, started_at + 100 * MS, call).await.unwrap();
        assert_eq!(*calls.lock().unwrap(), [0, 0, 40, 40, 80, 80]);
    }
}
