//! The queue of reads that wait for the next `ReadIndex` round.

use refrain_domain::Millis;
use refrain_telemetry::traces;
use tokio::sync::{mpsc, oneshot};
use tracing::Span;

use crate::{errors::Unavailable, limits::MAX_PENDING_READS};

/// The result of a `ReadIndex` round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadPoint {
    /// The ID of the leader that confirmed the index.
    pub leader: u64,
    /// The log index that the local state must reach before the read is served.
    pub index: u64,
    /// The leader's current time, sampled during the round. Used for expiry checks.
    pub leader_clock: Millis,
}

/// A read that is waiting for the next round.
pub struct WaitingRead {
    pub reply: oneshot::Sender<Result<ReadPoint, Unavailable>>,
    /// The read's span, which is disabled if the request is not traced.
    pub span: Span,
}

/// The sending half of the read queue.
pub struct ReadQueue(mpsc::Sender<WaitingRead>);

impl ReadQueue {
    /// Creates the queue and the receiver that `reads::serve` consumes.
    pub fn new() -> (Self, mpsc::Receiver<WaitingRead>) {
        let (sender, receiver) = mpsc::channel(MAX_PENDING_READS);
        (Self(sender), receiver)
    }

    /// Enqueues a read and waits for the result of the next round.
    pub async fn next_point(&self) -> Result<ReadPoint, Unavailable> {
        let (sender, reply) = oneshot::channel();
        let read = WaitingRead { reply: sender, span: traces::current() };
        self.0.try_send(read).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Unavailable::Overloaded,
            mpsc::error::TrySendError::Closed(_) => Unavailable::Draining,
        })?;
        reply.await.unwrap_or(Err(Unavailable::Draining))
    }
}
