//! Waiting for a condition, with a timeout.

use std::time::{Duration, Instant};

/// Upper bound for any wait in a test. It detects hangs and is not a performance requirement.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `poll` returns `Some`. Panics with `description` after `TEST_TIMEOUT`.
pub async fn eventually<T, F: Future<Output = Option<T>>>(
    description: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = poll().await {
            return value;
        }
        assert!(started.elapsed() < TEST_TIMEOUT, "timed out waiting for condition: {description}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
