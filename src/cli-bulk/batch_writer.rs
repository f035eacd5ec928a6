//! Writes the rows of a load in batches.

use refrain_client::{Client, Error, Written};
use refrain_proto::v1::BatchWriteItem;
use tokio::time::Instant;

use crate::rate_limit::{RATE_LIMIT_TIMEOUT, wait_for_retry};

/// The number of rows in a batch. A node splits a larger one, so that would save little.
pub const BATCH_ROWS: usize = 100;

/// The number of batches in flight. A node works on four of a principal's batches at a time.
pub const CONCURRENT_BATCHES: usize = 4;

/// Writes one item for each row, and returns their results. Sends an item again if it has to wait
/// for the principal's rate limit.
pub async fn write_batch<T>(
    client: &Client,
    rows: &[T],
    item: impl Fn(&T) -> BatchWriteItem,
) -> Vec<Result<Written, Error>> {
    let send = |items: Vec<_>| async move {
        let count = items.len();
        client.batch_write(items).await.unwrap_or_else(|error| vec![Err(error); count])
    };
    let mut deadline = Instant::now() + RATE_LIMIT_TIMEOUT;
    let mut results = send(rows.iter().map(&item).collect()).await;
    loop {
        let errors =
            results.iter().enumerate().filter_map(|(at, one)| Some((at, one.as_ref().err()?)));
        let (again, errors): (Vec<_>, Vec<_>) =
            errors.filter(|(_, error)| error.reason() == "PRINCIPAL_LIMIT").unzip();
        match errors.first() {
            Some(&error) if wait_for_retry(error.clone(), deadline).await.is_ok() => {}
            Some(_) | None => return results,
        }
        let retried = send(again.iter().map(|at| item(&rows[*at])).collect()).await;
        if retried.iter().any(Result::is_ok) {
            deadline = Instant::now() + RATE_LIMIT_TIMEOUT;
        }
        again.into_iter().zip(retried).for_each(|(at, result)| results[at] = result);
    }
}
