//! Snapshot persistence. A snapshot consists of Raft metadata, the journal's Merkle frontier and
//! the state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fmt, io};

use refrain_base::ignore_poison;
use refrain_domain::{RestoreError, State};
use refrain_storage::{
    OpenError,
    files::Files,
    journal::JournalFrontier,
    snapshot::{
        MAX_CHUNK, ReceivedSnapshot, Section, SnapshotPieces, SnapshotReader, SnapshotReceiver,
        Snapshots as Folder,
    },
    space::DiskSpace,
};

use super::snapshot_space::{SnapshotOperation, SnapshotSpace};
use super::types::SnapshotMeta;
use super::wire;

/// Decoded contents of a snapshot.
#[derive(Default)]
pub struct SnapshotContent {
    /// Last included log ID and the membership at that point.
    pub meta: SnapshotMeta,
    /// Merkle frontier of the journal at the state's revision.
    pub frontier: JournalFrontier,
    pub state: State,
}

/// Snapshot handle passed to and from openraft.
pub enum SnapshotData {
    /// A snapshot in a node's snapshot directory, identified by its last included log index.
    Stored(Folder, u64),
    /// A snapshot received from the leader. It becomes the current snapshot when it is installed.
    Received(ReceivedSnapshot),
}

/// This node's snapshot store. The newest snapshot is the current one.
pub struct Snapshots {
    dir: Folder,
    /// Metadata and size in bytes of the current snapshot, or default values if there is none.
    current: Mutex<(SnapshotMeta, u64)>,
    space: SnapshotSpace,
    /// The bytes that have been received, and then decoded, of the latest snapshot from a leader.
    pub progress: AtomicU64,
}

fn position(meta: &SnapshotMeta) -> u64 {
    meta.last_log_id.map_or(0, |id| id.index)
}

// Takes its argument by value so that it can be passed to `map_err`.
#[allow(clippy::needless_pass_by_value)]
fn damaged(message: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.to_string())
}

impl Snapshots {
    /// Opens the snapshot directory and loads the newest snapshot, if any.
    pub fn open(
        files: Arc<dyn Files>,
        space: Arc<DiskSpace>,
    ) -> io::Result<(Self, SnapshotContent)> {
        Self::open_observed(files, space, |_, _| {})
    }

    /// Like [`Self::open`], but calls `on_frontier` before it loads the state, if there is a
    /// snapshot. The caller can then verify the journal at the same time.
    pub fn open_observed(
        files: Arc<dyn Files>,
        space: Arc<DiskSpace>,
        on_frontier: impl FnOnce(&SnapshotMeta, &JournalFrontier),
    ) -> io::Result<(Self, SnapshotContent)> {
        let dir = Folder::open(files)?;
        let snapshots = Self {
            dir,
            current: Mutex::default(),
            progress: AtomicU64::new(0),
            space: SnapshotSpace::new(space),
        };
        let Some(newest) = snapshots.dir.latest()? else {
            return Ok((snapshots, SnapshotContent::default()));
        };
        let content = read(snapshots.dir.read(newest)?, &AtomicU64::new(0), on_frontier)?;
        snapshots.set_current(&content.meta)?;
        Ok((snapshots, content))
    }

    /// Returns the tracker that checks whether snapshots fit on the disk.
    pub fn space(&self) -> &SnapshotSpace {
        &self.space
    }

    /// Writes a snapshot and makes it the current one.
    ///
    /// Fails with [`io::ErrorKind::StorageFull`] if the snapshot would use the disk space that is
    /// reserved for writes. On any error, the partial snapshot is removed and the previous one
    /// remains current.
    pub fn save(&self, content: &SnapshotContent) -> io::Result<SnapshotData> {
        let meta = wire::to_json(&content.meta)?.into_bytes();
        let mut writer = self.dir.create(position(&content.meta), &meta)?;
        for chunk in content.frontier.encode().chunks(MAX_CHUNK) {
            writer.push(Section::Journal, chunk)?;
        }
        for chunk in content.state.chunks() {
            self.space.check_growth()?;
            writer.push(Section::State, &chunk)?;
        }
        writer.finish()?;
        self.set_current(&content.meta)?;
        self.space.done(SnapshotOperation::Build);
        Ok(self.stored(&content.meta))
    }

    /// Starts receiving a snapshot from the leader.
    pub fn receive(&self, meta: &SnapshotMeta) -> io::Result<SnapshotReceiver> {
        self.dir.receive(position(meta))
    }

    /// Reads and verifies an entire snapshot, then ensures that it is the current snapshot.
    pub fn adopt(&self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<SnapshotContent> {
        let received = match data {
            SnapshotData::Received(received) => received,
            SnapshotData::Stored(dir, position) => {
                let mut pieces = dir.pieces(position)?;
                let mut receiver = self.receive(meta)?;
                while let Some(piece) = pieces.next_piece()? {
                    receiver.push(&piece)?;
                }
                receiver.finish()?
            }
        };
        let content = read(received.read()?, &self.progress, |_, _| {})?;
        if content.meta != *meta {
            return Err(damaged(
                "the snapshot's metadata does not match the metadata sent by the leader",
            ));
        }
        received.publish()?;
        self.set_current(meta)?;
        self.space.done(SnapshotOperation::Receive);
        Ok(content)
    }

    fn stored(&self, meta: &SnapshotMeta) -> SnapshotData {
        SnapshotData::Stored(self.dir.clone(), position(meta))
    }

    /// Returns the current snapshot. If there is none yet, the metadata is empty.
    pub fn current(&self) -> (SnapshotMeta, SnapshotData) {
        let (meta, _) = self.lock_current().clone();
        let data = self.stored(&meta);
        (meta, data)
    }

    /// Returns the last log index included in the current snapshot, or 0 if there is none.
    pub fn position(&self) -> u64 {
        position(&self.lock_current().0)
    }

    /// Returns the size of the current snapshot in bytes, or 0 if there is none.
    pub fn bytes(&self) -> u64 {
        self.lock_current().1
    }

    fn lock_current(&self) -> MutexGuard<'_, (SnapshotMeta, u64)> {
        ignore_poison(self.current.lock())
    }

    /// Returns the raw pieces of a stored snapshot, for sending to a peer.
    pub fn pieces(data: &SnapshotData) -> io::Result<SnapshotPieces> {
        match data {
            SnapshotData::Stored(dir, position) => dir.pieces(*position),
            SnapshotData::Received(_) => {
                Err(damaged("cannot forward a received snapshot that has not been installed yet"))
            }
        }
    }

    fn set_current(&self, meta: &SnapshotMeta) -> io::Result<()> {
        let bytes = self.dir.size(position(meta))?.unwrap_or(0);
        let mut current = self.lock_current();
        // Never replace a newer snapshot. If one was installed while this snapshot was being built,
        // this snapshot has already been deleted from disk.
        if position(&current.0) <= position(meta) {
            *current = (meta.clone(), bytes);
        }
        Ok(())
    }
}

/// Reads and verifies an entire snapshot.
fn read(
    mut reader: SnapshotReader,
    progress: &AtomicU64,
    on_frontier: impl FnOnce(&SnapshotMeta, &JournalFrontier),
) -> io::Result<SnapshotContent> {
    let meta: SnapshotMeta = wire::from_json(reader.meta()).map_err(damaged)?;
    let mut frontier = Vec::new();
    let first = loop {
        match reader.next_chunk()? {
            Some((Section::Journal, chunk)) => frontier.extend_from_slice(&chunk),
            other => break other,
        }
    };
    let frontier = JournalFrontier::decode(&frontier).map_err(damaged)?;
    on_frontier(&meta, &frontier);
    // Build the state incrementally, so that only one chunk is in memory at a time.
    let rest = std::iter::from_fn(|| reader.next_chunk().transpose());
    let chunks = first.map(Ok).into_iter().chain(rest).map(|chunk| match chunk {
        Ok((Section::State, chunk)) => {
            progress.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            Ok(chunk.to_vec())
        }
        Ok((Section::Journal, _)) => {
            Err(damaged("the snapshot has a journal section after a state section"))
        }
        Err(error) => Err(error),
    });
    let state = State::from_chunks(chunks).map_err(|error| match error {
        RestoreError::Source(error) => error,
        other => damaged(other),
    })?;
    if state.revision() != frontier.size() {
        return Err(damaged(
            "the snapshot's state revision does not match the size of its journal Merkle tree",
        ));
    }
    Ok(SnapshotContent { meta, frontier, state })
}

/// Checks that the snapshot covers every purged log entry. Without this check, the node could start
/// with a state that is missing some of those entries.
pub fn check_covers(purged: Option<u64>, covered: Option<u64>) -> Result<(), OpenError> {
    match purged {
        Some(purged) if covered.is_none_or(|covered| covered < purged) => {
            let message =
                format!("the log was purged up to {purged}, but no snapshot covers that index");
            Err(OpenError::damaged("snapshots", message))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purged_log_requires_covering_snapshot() {
        assert!(check_covers(None, None).is_ok());
        assert!(check_covers(Some(9), Some(9)).is_ok());
        assert!(check_covers(Some(9), Some(8)).is_err());
        let error = check_covers(Some(9), None).unwrap_err();
        assert!(error.to_string().contains("purged up to 9"), "{error}");
    }
}
