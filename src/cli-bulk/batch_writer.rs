//! Combines the writes of concurrent rows into batches.

use futures::{StreamExt as _, stream};
use refrain_base::limits::MAX_BATCH_WRITES;
use refrain_cli_shared::CommandError;
use refrain_client::{Client, Error, Written};
use refrain_proto::v1::BatchWriteItem;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tonic::Code;

use crate::rate_limit::{RATE_LIMIT_TIMEOUT, wait_for_retry};

/// Maximum number of batches in flight. More would delay the checks of other callers.
const MAX_BATCHES: usize = 3;

/// Maximum number of concurrent calls for one batch, if the node is too old to accept it.
const MAX_SINGLE_CALLS: usize = 32;

/// The number of concurrent rows that keeps the batches full.
pub const CONCURRENT_ROWS: usize = (MAX_BATCHES + 2) * MAX_BATCH_WRITES;

type Waiting = (BatchWriteItem, oneshot::Sender<Result<Written, Error>>);

pub struct BatchWriter(mpsc::Sender<Waiting>);

impl BatchWriter {
    /// Starts a task that runs until the writer is dropped.
    pub fn new(client: Client) -> Self {
        let (sender, mut receiver) = mpsc::channel(CONCURRENT_ROWS);
        let batches = stream::poll_fn(move |context| receiver.poll_recv(context))
            .ready_chunks(MAX_BATCH_WRITES)
            .for_each_concurrent(MAX_BATCHES, move |batch| send(client.clone(), batch));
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

async fn send(client: Client, batch: Vec<Waiting>) {
    let (items, senders): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    let results = match client.batch_write(items.clone()).await {
        Ok(results) => results,
        Err(error) if error.code() == Code::Unimplemented => {
            let writes: Vec<_> = items.into_iter().map(|item| client.write_item(item)).collect();
            stream::iter(writes).buffered(MAX_SINGLE_CALLS).collect().await
        }
        Err(error) => vec![Err(error); items.len()],
    };
    for (sender, result) in senders.into_iter().zip(results) {
        // The command may have stopped.
        let _ = sender.send(result);
    }
}
