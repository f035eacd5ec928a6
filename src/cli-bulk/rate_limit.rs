//! Retries of requests that the principal's rate limit rejects.

use std::time::Duration;

use refrain_client::Error;
use tokio::time::{Instant, sleep};

/// Maximum time for which one request waits for the principal's rate limit.
pub const RATE_LIMIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Waits until a rate-limited request may be retried. Returns `error` if it has another cause, or
/// if the wait would not end before `deadline`.
pub async fn wait_for_retry(error: Error, deadline: Instant) -> Result<(), Error> {
    let remaining = deadline.saturating_duration_since(Instant::now());
    match error.retry_after() {
        Some(delay) if error.reason() == "PRINCIPAL_LIMIT" && delay < remaining => {
            sleep(delay).await;
            Ok(())
        }
        _ => Err(error),
    }
}

/// Repeats a request for as long as the principal's rate limit rejects it, up to a timeout.
pub async fn within_rate_limit<T, F: Future<Output = Result<T, Error>>>(
    mut request: impl FnMut() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + RATE_LIMIT_TIMEOUT;
    loop {
        let error = match request().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        wait_for_retry(error, deadline).await?;
    }
}
