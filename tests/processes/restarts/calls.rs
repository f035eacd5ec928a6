//! A constant-rate load generator that expects every call to succeed. For measurements,
//! `CALLS=10` multiplies the rate by ten and removes the limit on concurrent calls.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use test_support::eventually;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

/// Interval between calls of one kind. A call does not wait for the previous one to complete.
const PAUSE: Duration = Duration::from_millis(10);
/// Number of additional calls that must succeed after each restart.
const CALLS_PER_STEP: usize = 50;

#[derive(Default)]
pub struct Calls {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    max_in_flight: Option<usize>,
}

#[derive(Default)]
struct Shared {
    done: AtomicUsize,
    failed: Mutex<Vec<String>>,
    stop: AtomicBool,
}

impl Calls {
    /// Limits the concurrent calls of each kind, so that the load cannot saturate a slow machine.
    /// A measurement that sets `CALLS` has no limit.
    pub fn bounded(max_in_flight: usize) -> Self {
        if std::env::var_os("CALLS").is_some() {
            return Self::default();
        }
        Self { max_in_flight: Some(max_in_flight), ..Self::default() }
    }

    /// Invokes `call` with increasing sequence numbers until `end` is called.
    pub fn start<F>(&mut self, call: impl Fn(usize) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let shared = Arc::clone(&self.shared);
        let per_tick = std::env::var("CALLS").map_or(1, |calls| calls.parse().unwrap());
        let max_in_flight = self.max_in_flight;
        self.tasks.spawn(async move {
            let mut in_flight = JoinSet::new();
            let mut ticks = interval(PAUSE);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            for number in 0.. {
                if number % per_tick == 0 {
                    ticks.tick().await;
                }
                if shared.stop.load(Ordering::Relaxed) {
                    break;
                }
                let (shared, call) = (Arc::clone(&shared), call(number));
                in_flight.spawn(async move {
                    match call.await {
                        Ok(()) => drop(shared.done.fetch_add(1, Ordering::Relaxed)),
                        Err(error) => shared.failed.lock().unwrap().push(error),
                    }
                });
                while in_flight.try_join_next().is_some() {}
                if Some(in_flight.len()) == max_in_flight {
                    in_flight.join_next().await.unwrap().unwrap();
                }
            }
            in_flight.join_all().await;
        });
    }

    /// Waits until another batch of calls has succeeded.
    pub async fn wait_for_progress(&self) {
        let before = self.shared.done.load(Ordering::Relaxed);
        eventually("more calls succeed", || async {
            let now = self.shared.done.load(Ordering::Relaxed);
            (now > before + CALLS_PER_STEP).then_some(())
        })
        .await;
    }

    /// Stops the load and asserts that no call failed.
    pub async fn end(self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        let failed = self.shared.failed.lock().unwrap();
        let done = self.shared.done.load(Ordering::Relaxed);
        println!("{done} calls, {} failed", failed.len());
        assert!(failed.is_empty(), "{failed:?}");
    }
}
