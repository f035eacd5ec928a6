//! Writes the chunks of an import in the background, up to two at a time.
//!
//! The state machine rejects a chunk that overtakes its predecessor. Such a chunk is sent again.

use std::{collections::VecDeque, ops::Range};

use futures::future::BoxFuture;
use refrain_domain::ImportChunk;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use crate::status::Failure;

/// Maximum number of chunks in flight. The cluster applies one while it replicates the next.
const DEPTH: usize = 2;

type Write<T> = Box<dyn Fn(ImportChunk) -> BoxFuture<'static, Result<T, Failure>> + Send + Sync>;

pub struct Pipeline<T> {
    write: Write<T>,
    pending: VecDeque<Pending<T>>,
    /// Whether a chunk has been written. Only then is a failure reported as partial, which covers
    /// the unknown outcome of a second chunk.
    has_written: bool,
    /// Whether a chunk has overtaken another. Later chunks are then written one at a time.
    was_reordered: bool,
}

struct Pending<T> {
    rows: Range<u64>,
    outcome: AbortOnDropHandle<Result<T, Failure>>,
    /// A copy of the chunk, if it was sent before its predecessor had finished.
    copy: Option<ImportChunk>,
}

impl<T: Send + 'static> Pipeline<T> {
    pub fn new(write: Write<T>) -> Self {
        Self {
            write,
            pending: VecDeque::new(),
            has_written: false,
            was_reordered: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns whether `chunk` can be pushed without first calling [`Self::pop`].
    pub fn has_room_for(&self, chunk: &ImportChunk) -> bool {
        self.pending.back().is_none_or(|last| {
            self.has_written
                && !self.was_reordered
                && self.pending.len() < DEPTH
                && last.rows.end == chunk.first_row
        })
    }

    /// Starts a write in its own task, so that it makes progress while more rows are received.
    pub fn push(&mut self, chunk: ImportChunk) {
        let rows = chunk.first_row..chunk.first_row + chunk.rows.len() as u64;
        let copy = (!self.is_empty()).then(|| chunk.clone());
        let write = (self.write)(chunk).in_current_span();
        self.pending.push_back(Pending {
            rows,
            outcome: AbortOnDropHandle::new(tokio::spawn(write)),
            copy,
        });
    }

    /// Waits for the oldest write, and returns its rows and its outcome. After a failure, the
    /// remaining writes are abandoned.
    pub async fn pop(&mut self) -> Result<Option<(Range<u64>, T)>, Failure> {
        let Some(pending) = self.pending.pop_front() else {
            return Ok(None);
        };
        let outcome = pending.outcome.await.unwrap_or(Err(Failure::Panicked));
        let outcome = match (outcome, pending.copy) {
            (Err(Failure::Rejected(rejection)), Some(chunk))
                if rejection.reason() == "IMPORT_GAP" =>
            {
                self.was_reordered = true;
                (self.write)(chunk).await
            }
            (outcome, _) => outcome,
        };
        let outcome = outcome.inspect_err(|_| self.pending.clear())?;
        self.has_written = true;
        Ok(Some((pending.rows, outcome)))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{Arc, Mutex},
        time::Duration,
    };

    use refrain_authority::Unavailable;
    use refrain_domain::{ImportRow, Millis, Namespace, Rejection, RequestId};

    use super::*;

    /// Writes one-row chunks to a fake cluster, which delays or fails the given rows. Returns the
    /// reported rows or the failure, and the order in which the chunks arrived.
    async fn import(
        rows: &[u64],
        delayed: u64,
        failing: u64,
    ) -> (Result<Vec<u64>, Failure>, Vec<u64>) {
        let cluster = Arc::new(Mutex::new((0, Vec::new())));
        let shared = Arc::clone(&cluster);
        let mut pipeline = Pipeline::new(Box::new(move |ImportChunk { first_row, .. }| {
            let cluster = Arc::clone(&shared);
            Box::pin(async move {
                let delay = if first_row == delayed { 10 } else { 1 };
                tokio::time::sleep(Duration::from_millis(delay)).await;
                let (next_row, arrived) = &mut *cluster.lock().unwrap();
                arrived.push(first_row);
                if first_row == failing {
                    return Err(Unavailable::NoQuorum.into());
                } else if first_row > *next_row {
                    let next_row = *next_row;
                    return Err(Rejection::ImportGap {
                        first_row,
                        next_row,
                    }
                    .into());
                }
                *next_row = first_row + 1;
                Ok(())
            })
        }));
        let mut reported = Vec::new();
        let run = async {
            for &first_row in rows {
                let chunk = ImportChunk {
                    import_id: RequestId::new(Millis(0), [0; 10]),
                    namespace: Namespace::default_namespace(),
                    schema_version: 0,
                    first_row,
                    rows: vec![ImportRow::Refused],
                    list: None,
                };
                while !pipeline.has_room_for(&chunk) {
                    reported.extend(pipeline.pop().await?.unwrap().0);
                }
                pipeline.push(chunk);
            }
            while let Some((rows, ())) = pipeline.pop().await? {
                reported.extend(rows);
            }
            Ok(())
        };
        let result: Result<(), Failure> = run.await;
        assert!(pipeline.is_empty());
        let arrived = cluster.lock().unwrap().1.clone();
        (result.map(|()| reported), arrived)
    }

    #[tokio::test(start_paused = true)]
    async fn overtaking_chunks_are_resent_and_end_pipelining() {
        let (reported, arrived) = import(&[0, 1, 2, 3, 4, 5], 1, u64::MAX).await;
        assert_eq!(reported.unwrap(), [0, 1, 2, 3, 4, 5]);
        assert_eq!(arrived[..3], [0, 2, 1]);
        assert_eq!(arrived[arrived.len() - 3..], [3, 4, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn failure_is_not_hidden_by_the_gap_that_it_causes() {
        let (reported, _) = import(&[0, 1, 2, 3], 1, 1).await;
        assert!(matches!(reported, Err(Failure::Unavailable(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn gap_in_the_input_is_reported() {
        let (reported, arrived) = import(&[0, 1, 3], 1, u64::MAX).await;
        assert_eq!(reported.unwrap_err().info().reason, "IMPORT_GAP");
        assert_eq!(arrived, [0, 1, 3]);
    }
}
