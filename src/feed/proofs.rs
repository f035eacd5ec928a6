//! Journal access for verifiers: tiles, entry bundles and inclusion proofs.
//!
//! A receipt is built on demand. Its event, inclusion proof and root hash are all read from one
//! version of the journal.

use bytes::Bytes;
use refrain_domain::Revision;
use refrain_proof::{merkle::Hash, path::Resource, tiles::is_marker};
use refrain_storage::journal::Journal;
use tokio::time::{Instant, timeout_at};

use super::{Feed, FeedError, feed_error};

/// An event with its inclusion proof in the Merkle tree of a given size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProvenEvent {
    /// The encoded event as stored in the journal.
    pub leaf: Bytes,
    pub revision: Revision,
    /// The inclusion proof, ordered from leaf to root.
    pub proof: Vec<Hash>,
    /// The number of events in the tree.
    pub size: Revision,
    pub root: Hash,
}

impl Feed {
    /// Returns the number of events on this node and their Merkle root.
    pub fn head(&self) -> (Revision, Hash) {
        self.journal.head()
    }

    /// Returns a tile or entry bundle, or `None` if it does not exist. A bundle may contain
    /// markers.
    pub async fn resource(&self, resource: Resource) -> Result<Option<Bytes>, FeedError> {
        self.read(move |journal| {
            let read = journal.resource(&resource);
            read.map_err(|error| feed_error(&error, resource.number.saturating_mul(256) + 1))
        })
        .await
    }

    /// Waits until the event at `revision` has been applied, and returns the event with its
    /// inclusion proof in this node's current tree.
    pub async fn prove(
        &self,
        revision: Revision,
        deadline: Instant,
    ) -> Result<ProvenEvent, FeedError> {
        let mut committed = self.committed.clone();
        let applied = committed.wait_for(|reached| *reached >= revision);
        match timeout_at(deadline, applied).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err(FeedError::Stopping),
            Err(_) => return Err(FeedError::Deadline),
        }
        self.read(move |journal| prove(journal, revision)).await
    }
}

fn prove(journal: &Journal, revision: Revision) -> Result<ProvenEvent, FeedError> {
    let (size, root) = journal.head();
    let read = journal.read(revision, revision, 0);
    let read = read.and_then(|leaves| Ok((leaves, journal.prove(revision, size)?)));
    let (mut leaves, proof) = read.map_err(|error| feed_error(&error, revision))?;
    let (Some((_, leaf)), Some(proof)) = (leaves.pop(), proof) else {
        tracing::error!(
            revision,
            size,
            "cannot find the event or inclusion proof for a committed revision in the journal"
        );
        return Err(FeedError::Unreadable);
    };
    if is_marker(&leaf) {
        return Err(FeedError::Removed);
    }
    Ok(ProvenEvent { leaf, revision, proof, size, root })
}
