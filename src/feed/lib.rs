//! Watches, subject histories, exports and statistics, all read from the journal.

mod erasure;
mod export;
mod filter;
mod follow;
mod history;
mod limits;
mod proofs;
mod snapshot;
mod span;
mod statistics;
mod stored;
#[cfg(test)]
mod tests;
mod violations;

use std::sync::Arc;

use bytes::Bytes;
use refrain_base::off_thread;
use refrain_domain::{Event, PreferenceEffect, Revision, StoredPreference};
use refrain_proof::tiles::is_marker;
use refrain_storage::journal::{Journal, JournalError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use self::{
    erasure::RemovalScan, export::ExportFilter, filter::Filter, history::Head, snapshot::current,
    statistics::StatisticsQuery, stored::Entry,
};

/// Read access to the journal, with notification of new events.
#[derive(Clone)]
pub struct Feed {
    journal: Arc<Journal>,
    /// The latest revision that this node has applied.
    committed: watch::Receiver<Revision>,
    /// Ends all streams when canceled.
    stop: CancellationToken,
    violation_subjects: violations::ViolationSubjects,
    statistics: statistics::SharedIndex,
}

/// An item of a watch stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// A preference that was in effect when the watch started.
    Preference(Box<(StoredPreference, PreferenceEffect)>),
    /// Marks the end of the initial preferences, which are complete as of this revision.
    Synced(Revision),
    Event(Box<Event>),
    /// Confirms that there are no further matching events up to this revision.
    Heartbeat(Revision),
}

/// The error returned when a feed read fails or a stream ends early.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    /// The requested revision is no longer available on this node.
    #[error(
        "revision {requested} is no longer available on this node: the earliest available revision \
         is {earliest}"
    )]
    Compacted { requested: Revision, earliest: Revision },
    #[error("this node is still counting its journal for statistics ({percent}% done)")]
    StatisticsNotReady { percent: u64 },
    #[error("the event was removed from the journal, because the person was erased")]
    Removed,
    #[error("the node is shutting down")]
    Stopping,
    #[error("the deadline was exceeded")]
    Deadline,
    /// The journal could not be read. The cause is in the node's log.
    #[error("the journal cannot be read")]
    Unreadable,
}

impl Feed {
    /// Creates a feed. Updates to `committed` wake the watchers, and `stop` ends their streams.
    pub fn new(
        journal: Arc<Journal>,
        committed: watch::Receiver<Revision>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            journal,
            committed,
            stop,
            violation_subjects: Arc::default(),
            statistics: Arc::default(),
        }
    }

    /// Returns the earliest revision from which this node has all events.
    pub fn earliest(&self) -> Revision {
        self.journal.earliest()
    }

    /// Reads some events of `from..=to`, and returns them with the revision that follows. Blocks.
    pub fn read_batch(
        &self,
        from: Revision,
        to: Revision,
    ) -> Result<(Vec<Event>, Revision), FeedError> {
        events(&self.journal, from, to).map(|batch| (batch.events, batch.next))
    }

    /// Runs a journal read on a blocking thread.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Journal) -> Result<T, FeedError> + Send + 'static,
    ) -> Result<T, FeedError> {
        let journal = Arc::clone(&self.journal);
        let result = off_thread(move || read(&journal)).await;
        result.unwrap_or_else(|error| {
            tracing::error!(%error, "journal read task failed");
            Err(FeedError::Unreadable)
        })
    }
}

/// Consecutive revisions of the journal.
struct Batch {
    /// The events that have not been removed.
    events: Vec<Event>,
    /// The revision that follows the batch.
    next: Revision,
}

/// Reads at least one revision, starting at `from` and ending no later than `to`.
fn events(journal: &Journal, from: Revision, to: Revision) -> Result<Batch, FeedError> {
    let leaves = journal.read(from, to, limits::FEED_READ_BYTES);
    let leaves = leaves.map_err(|error| feed_error(&error, from))?;
    let Some((last, _)) = leaves.last() else {
        tracing::error!(from, to, "journal returned no events for committed revisions");
        return Err(FeedError::Unreadable);
    };
    let decode = |(revision, leaf): &(Revision, Bytes)| {
        Event::decode(leaf).map_err(|error| {
            tracing::error!(%error, revision, "failed to decode journal event");
            FeedError::Unreadable
        })
    };
    let present = leaves.iter().filter(|(_, leaf)| !is_marker(leaf));
    let mut events = Vec::with_capacity(leaves.len());
    for leaf in present {
        events.push(decode(leaf)?);
    }
    Ok(Batch { events, next: last + 1 })
}

/// Reads one event, or returns `None` if it was removed.
fn event(journal: &Journal, revision: Revision) -> Result<Option<Event>, FeedError> {
    Ok(events(journal, revision, revision)?.events.pop())
}

/// Like [`event`], but faster if no other event of the bundle is needed.
fn seek(journal: &Journal, revision: Revision) -> Result<Option<Event>, FeedError> {
    match journal.seek(revision).map(|leaf| Event::decode(&leaf)) {
        Some(Ok(event)) => Ok(Some(event)),
        _ => event(journal, revision),
    }
}

fn feed_error(error: &JournalError, requested: Revision) -> FeedError {
    if let JournalError::Missing { earliest } = *error {
        return FeedError::Compacted { requested, earliest };
    }
    tracing::error!(%error, asked = requested, "failed to read the journal");
    FeedError::Unreadable
}
