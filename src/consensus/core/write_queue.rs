//! The writes that wait to share a log entry. `packer` sends them.

use refrain_domain::{CommandOutcome, EncodedProposal, Reply};
use tokio::{sync::oneshot, time::Instant};
use tracing::Span;

use crate::errors::WriteError;

/// The point at which a write is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AckLevel {
    /// The write is committed, so the decisions of every node reflect it.
    Committed,
    /// The write is committed, and the decisions of every gate reflect it too.
    Effective,
}

impl AckLevel {
    pub fn requested(return_at_commit: bool) -> Self {
        if return_at_commit { Self::Committed } else { Self::Effective }
    }
}

pub type Outcome = Result<CommandOutcome, WriteError>;

pub struct WaitingWrite {
    pub proposal: EncodedProposal,
    pub ack_level: AckLevel,
    pub deadline: Instant,
    pub span: Span,
    /// Receives `None` if the write is alone in its pack. The caller then sends it.
    pub replies: oneshot::Sender<Option<Result<Vec<Reply>, WriteError>>>,
}
