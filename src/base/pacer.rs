//! Time slices for long loops on the async runtime.

use std::time::Duration;

use tokio::time::Instant;

/// Time for which a loop runs before it lets other tasks run.
pub const TIME_SLICE: Duration = Duration::from_millis(2);

/// Number of iterations per reading of the clock.
const STRIDE: u8 = 8;

/// Limits a loop to one [`TIME_SLICE`] at a time.
///
/// The pacer uses Tokio's clock, which does not advance while a simulated task runs, so simulations
/// stay deterministic.
pub struct Pacer {
    started_at: Instant,
    iterations: u8,
}

impl Pacer {
    pub fn start() -> Self {
        Self { started_at: Instant::now(), iterations: 0 }
    }

    /// Counts an iteration and returns whether the time slice has ended. The first iterations of a
    /// slice are never due, so a loop always makes progress.
    #[inline]
    fn is_due(&mut self) -> bool {
        self.iterations = (self.iterations + 1) % STRIDE;
        self.iterations == 0 && self.has_ended()
    }

    /// Returns whether the time slice has ended, for a loop whose iterations are long.
    pub fn has_ended(&self) -> bool {
        self.started_at.elapsed() >= TIME_SLICE
    }

    /// Counts an iteration, and yields to the runtime if the time slice has ended.
    pub async fn pace(&mut self) {
        if self.is_due() {
            tokio::task::yield_now().await;
            *self = Self::start();
        }
    }
}
