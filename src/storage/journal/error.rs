//! Journal errors.

use std::{io, path::PathBuf};

use refrain_base::Revision;

use crate::open_error::DamagedFile;

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// A file failed verification against the journal's Merkle root. The node must not serve its
    /// contents.
    #[error(transparent)]
    Damaged(#[from] DamagedFile),
    /// The local journal is intact but differs from the cluster's. The node must shut down.
    #[error(
        "this node's journal has diverged from the cluster's journal: {}: {reason}. Keep the data \
         directory. If the other nodes are healthy, stop this node, run `refrain cluster bring-in` \
         on the directory and move it elsewhere. Then run `refrain cluster remove`, start the node \
         with --join, and add the node back to the cluster. If this is the only node, run `refrain \
         restore` into a new directory instead, and then `refrain cluster bring-in` on the old one",
        .file.display()
    )]
    Diverged { file: PathBuf, reason: String },
    /// The requested events have not been backfilled from peers yet.
    #[error(
        "events before revision {earliest} are not available yet; they are still being fetched \
         from other nodes"
    )]
    Missing { earliest: Revision },
    /// The request was invalid, and the journal is unchanged.
    #[error("the journal rejected the request: {0}")]
    Rejected(String),
    #[error("journal I/O error: {0}")]
    Io(#[from] io::Error),
    /// The journal rejects all writes until it is reopened.
    #[error("the journal stopped after an earlier error: {0}")]
    Stopped(String),
}

impl JournalError {
    pub(super) fn damaged(file: impl Into<PathBuf>, reason: impl Into<String>) -> Self {
        let (file, reason) = (file.into(), reason.into());
        DamagedFile { file, reason }.into()
    }

    pub(super) fn diverged(file: impl Into<PathBuf>, reason: impl Into<String>) -> Self {
        let (file, reason) = (file.into(), reason.into());
        Self::Diverged { file, reason }
    }
}

impl From<JournalError> for io::Error {
    fn from(error: JournalError) -> Self {
        match error {
            JournalError::Io(error) => error,
            JournalError::Damaged(damaged) => damaged.into(),
            JournalError::Diverged { .. } => Self::new(io::ErrorKind::InvalidData, error),
            JournalError::Rejected(_) => Self::new(io::ErrorKind::InvalidInput, error),
            JournalError::Missing { .. } | JournalError::Stopped(_) => Self::other(error),
        }
    }
}
