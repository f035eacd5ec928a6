//! Restores the order of concurrent import steps. The cluster rejects a step that overtakes the
//! previous one.

use std::sync::atomic::{AtomicBool, Ordering};

use refrain_proto::v1::ImportOptOutsResponse;
use tokio::sync::watch;

use crate::Error;

pub struct StepOrder {
    /// The first row that is not known to be committed.
    committed: watch::Sender<u64>,
    /// Makes the next step wait for its turn. Otherwise, it would overtake the step that is being
    /// resent, and so would every later step.
    was_overtaken: AtomicBool,
}

impl StepOrder {
    pub fn new(next_row: u64) -> Self {
        Self {
            committed: watch::Sender::new(next_row),
            was_overtaken: AtomicBool::new(false),
        }
    }

    /// Records that all rows before `next_row` are committed.
    pub fn commit(&self, next_row: u64) {
        self.committed.send_replace(next_row);
    }

    /// Sends the step that begins at `first_row`. If the step arrives too early, sends it again
    /// after the previous step.
    pub async fn send<Q: Clone, F: Future<Output = Result<ImportOptOutsResponse, Error>>>(
        &self,
        first_row: u64,
        request: Q,
        send: impl Fn(Q) -> F,
    ) -> Result<ImportOptOutsResponse, Error> {
        let mut committed = self.committed.subscribe();
        let is_early = *committed.borrow() < first_row;
        if is_early && !self.was_overtaken.swap(false, Ordering::Relaxed) {
            match send(request.clone()).await {
                Err(error) if error.reason() == "IMPORT_GAP" => {
                    self.was_overtaken.store(true, Ordering::Relaxed);
                }
                response => return response,
            }
        }
        // This cannot fail, because `self` owns the sender.
        drop(committed.wait_for(|row| *row >= first_row).await);
        send(request).await
    }
}
