//! Combines the writes of concurrent rows into batches.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use refrain_base::{ignore_poison, limits::MAX_BATCH_WRITES};
use refrain_cli_client::CommandError;
use refrain_client::{Client, Error, Written};
use refrain_proto::v1::BatchWriteItem;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use crate::rate_limit::{RATE_LIMIT_TIMEOUT, wait_for_retry};

/// Maximum number of batches in flight. More would delay the checks of other callers.
const MAX_BATCHES: usize = 3;

/// The number of concurrent rows that keeps the batches full.
pub const CONCURRENT_ROWS: usize = (MAX_BATCHES + 2) * MAX_BATCH_WRITES;

/// The smallest size of a batch, and the step by which it changes.
const SIZE_STEP: usize = 10;

/// The time that a batch may spend behind other work. Checks wait about as long.
const TARGET_DELAY: Duration = Duration::from_millis(22);

/// Shrinks the batches while the cluster is saturated.
struct BatchSize {
    items: usize,
    /// The shortest duration of any batch, which is mostly the network's and the disks' latency.
    fastest: Duration,
}

impl BatchSize {
    fn new() -> Self {
        Self { items: SIZE_STEP, fastest: Duration::MAX }
    }

    fn record(&mut self, duration: Duration) {
        self.fastest = self.fastest.min(duration);
        let is_slow = duration > self.fastest + TARGET_DELAY;
        let items = if is_slow { self.items - SIZE_STEP } else { self.items + SIZE_STEP / 2 };
        self.items = items.clamp(SIZE_STEP, MAX_BATCH_WRITES);
    }
}

type Waiting = (BatchWriteItem, oneshot::Sender<Result<Written, Error>>);

pub struct BatchWriter(mpsc::Sender<Waiting>);

impl BatchWriter {
    /// Starts a task that runs until the writer is dropped.
    pub fn new(client: Client) -> Self {
        let (sender, mut receiver) = mpsc::channel(CONCURRENT_ROWS);
        let size = Arc::new(Mutex::new(BatchSize::new()));
        let next_size = Arc::clone(&size);
        let batches = stream::poll_fn(move |context| {
            let mut batch = Vec::new();
            let items = ignore_poison(next_size.lock()).items;
            receiver
                .poll_recv_many(context, &mut batch, items)
                .map(|count| (count > 0).then_some(batch))
        });
        let batches = batches.for_each_concurrent(MAX_BATCHES, move |batch| {
            send(client.clone(), batch, Arc::clone(&size))
        });
        tokio::spawn(batches);
        Self(sender)
    }

    /// Writes an item, and returns the cluster's result. Waits for the principal's rate limit.
    pub async fn write(
        &self,
        item: BatchWriteItem,
    ) -> Result<Result<Written, Error>, CommandError> {
        let stopped = || CommandError::other("the task that sends the rows has stopped");
        let deadline = Instant::now() + RATE_LIMIT_TIMEOUT;
        loop {
            let (sender, receiver) = oneshot::channel();
            self.0.send((item.clone(), sender)).await.map_err(|_| stopped())?;
            match receiver.await.map_err(|_| stopped())? {
                // The first item of a batch is never a duplicate, so each batch makes progress.
                Err(error) if error.reason() == "BATCH_DUPLICATE" => {}
                Err(error) => {
                    if let Err(error) = wait_for_retry(error, deadline).await {
                        return Ok(Err(error));
                    }
                }
                Ok(written) => return Ok(Ok(written)),
            }
        }
    }
}

async fn send(client: Client, batch: Vec<Waiting>, size: Arc<Mutex<BatchSize>>) {
    let (items, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    let started_at = Instant::now();
    let results = match client.batch_write(items).await {
        Ok(results) => {
            // A batch that wrote nothing did not wait for the log.
            if results.iter().any(Result::is_ok) {
                ignore_poison(size.lock()).record(started_at.elapsed());
            }
            results
        }
        Err(error) => vec![Err(error); senders.len()],
    };
    for (sender, result) in senders.into_iter().zip(results) {
        // The command may have stopped.
        let _ = sender.send(result);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_shrink_with_queueing_but_not_with_distance() {
        let mut size = BatchSize::new();
        let mut after = |millis| {
            (0..20).for_each(|_| size.record(Duration::from_millis(millis)));
            size.items
        };
        assert_eq!([80, 90, 150, 90].map(&mut after), [100, 100, 10, 100]);
    }
}
