//! The journal: a permanent record of all events, stored as a Merkle log in the C2SP tlog-tiles
//! layout.
//!
//! The journal is derived from the Raft log. The state machine appends events as it applies log
//! entries. Events are grouped into bundles of 256. As soon as a bundle is full, its entries,
//! hashes and evidence are written to files. The files are synced in one batch before a snapshot is
//! published. The last, partial bundle exists only in memory and in the snapshot's
//! [`JournalFrontier`]. After a crash, the node replays the Raft log from the latest snapshot,
//! which rewrites lost files and verifies the surviving ones.
//!
//! Opening the journal verifies everything up to the latest snapshot's frontier. Damage is reported
//! and never silently repaired.
//!
//! A node that installs a snapshot from a peer fetches the older bundles afterward (backfill), so a
//! missing bundle is not always a sign of damage. The completion file lists the bundles that have
//! been stored, which distinguishes a lost bundle from one that was never fetched.
//!
//! One lock serializes appends and the insertion of backfilled bundles. Readers never wait for a
//! writer's disk I/O.

mod append;
mod bundle;
mod checksums;
mod completion;
mod error;
mod frontier;
mod mask;
mod open;
pub mod path;
mod ranges;
mod read;
mod recent;
mod removal;
mod serve;
mod transfer;
mod tree;

use std::{
    collections::BTreeMap,
    mem,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use self::{
    bundle::BundleDigests,
    checksums::Checksums,
    mask::Removals,
    ranges::RangeSet,
    recent::RecentBundles,
    tree::{Tree, WIDTH, bundles_under},
};
pub use self::{
    bundle::MAX_LEAF,
    error::JournalError,
    frontier::{Entry, JournalFrontier},
};
use refrain_base::{Revision, ignore_poison};
use refrain_proof::merkle::Hash;

use super::files::Files;

/// A node's append-only Merkle log of events.
pub struct Journal {
    files: Arc<dyn Files>,
    /// Serializes writers. Held while writing files and updating `view` to match.
    writing: Mutex<()>,
    /// Ensures that only one sync runs at a time. Contains the set of bundles that are currently
    /// recorded on disk as complete.
    syncing: Mutex<RangeSet>,
    /// Held while the file of an older bundle is backfilled or redacted.
    replacing: Mutex<()>,
    view: RwLock<View>,
}

/// Maximum number of damaged files that a node reports.
const MAX_DAMAGED_FILES: usize = 16;

/// The journal's in-memory state.
struct View {
    tree: Tree,
    /// The events of the trailing partial bundle (fewer than 256).
    partial: Vec<Entry>,
    /// The leaf hashes of the first events in `partial`. The others are hashed once they fill a
    /// group, or on demand.
    hashed: Vec<Hash>,
    /// Evidence digests by bundle number. Bundles without evidence have no entry.
    evidence: BTreeMap<u64, Hash>,
    /// The full bundles whose files have been written.
    complete: RangeSet,
    checksums: Checksums,
    removals: Removals,
    /// The size and the removals of the latest durable snapshot.
    durable: (Revision, Removals),
    /// Files written since the last sync.
    unsynced: Vec<PathBuf>,
    recent: RecentBundles,
    /// The error that stopped the journal. Once set, all writes are rejected.
    stopped: Option<String>,
    /// The files that reads have found damaged, up to [`MAX_DAMAGED_FILES`].
    damaged: Vec<PathBuf>,
}

impl View {
    fn size(&self) -> Revision {
        self.tree.bundles() * WIDTH + self.partial.len() as u64
    }

    fn root(&self) -> Hash {
        self.tree.root(self.tree.bundles(), &self.tail())
    }

    /// Returns the leaf hashes of the events in `partial`.
    fn tail(&self) -> Vec<Hash> {
        [&self.hashed[..], &Entry::hashes(self.unhashed())].concat()
    }

    fn unhashed(&self) -> &[Entry] {
        &self.partial[self.hashed.len()..]
    }

    fn frontier(&self) -> JournalFrontier {
        JournalFrontier {
            root: self.root(),
            bundle_roots: self.tree.bundle_roots().to_vec(),
            evidence: self.evidence.clone(),
            partial: self.partial.clone(),
            removals: self.removals.clone(),
        }
    }

    /// Returns the expected digests of a full bundle, or `None` if the tree has no such bundle.
    fn expected(&self, bundle: u64) -> Option<BundleDigests> {
        Some(BundleDigests {
            root: self.tree.bundle_root(bundle)?,
            evidence: self.evidence.get(&bundle).copied(),
            removed: self.removals.mask(bundle),
        })
    }

    /// Like `expected`, but returns an error if the bundle has not been backfilled from a peer yet.
    fn on_disk(&self, bundle: u64) -> Result<Option<BundleDigests>, JournalError> {
        match self.expected(bundle) {
            Some(_) if !self.complete.contains(bundle) => {
                Err(JournalError::Missing { earliest: self.earliest() })
            }
            expected => Ok(expected),
        }
    }

    fn earliest(&self) -> Revision {
        let gap = self.complete.gaps_below(self.tree.bundles()).next();
        gap.map_or(1, |bundle| (bundle + 1) * WIDTH + 1)
    }

    fn check_running(&self) -> Result<(), JournalError> {
        match &self.stopped {
            None => Ok(()),
            Some(reason) => Err(JournalError::Stopped(reason.clone())),
        }
    }

    /// Marks a bundle as complete and queues its files for the next sync. The files must already be
    /// written and verified.
    fn mark_complete(&mut self, bundle: u64, checksum: u32) {
        self.complete.insert(bundle);
        self.checksums.set(bundle, checksum);
        let [entries, tile, evidence] = path::of_bundle(bundle);
        self.unsynced.extend([entries, tile]);
        if self.evidence.contains_key(&bundle) {
            self.unsynced.push(evidence);
        }
    }

    /// Returns the path and contents of each complete tile above `bundle` in the Merkle tree. A
    /// tile is complete when all the bundles beneath it are stored locally.
    ///
    /// The completion file lists the stored bundles. A tile must be written to disk before the last
    /// of its bundles is added to that file.
    fn tiles_above(&self, bundle: u64) -> Vec<(PathBuf, Vec<u8>)> {
        let mut tiles = Vec::new();
        let mut number = bundle;
        for level in 1.. {
            number /= WIDTH;
            let (start, end) = bundles_under(level, number);
            let Some(tile) = self.tree.tile(level, number) else {
                break;
            };
            if !self.complete.contains_range(start, end) {
                break;
            }
            tiles.push((path::tile(level, number), tile.as_flattened().to_vec()));
        }
        tiles
    }
}

impl Journal {
    /// Returns the number of events, which equals the revision of the last event.
    pub fn size(&self) -> Revision {
        self.view().size()
    }

    /// Computes the Merkle root of all events.
    pub fn root(&self) -> Hash {
        self.view().root()
    }

    /// Returns the number of events and their Merkle root, read atomically.
    pub fn head(&self) -> (Revision, Hash) {
        let view = self.view();
        (view.size(), view.root())
    }

    /// Returns the current frontier without syncing.
    ///
    /// When building a snapshot, capture the frontier and the state at the same revision. Then call
    /// [`Journal::sync`] and wait for it to complete before publishing the snapshot.
    pub fn frontier(&self) -> JournalFrontier {
        self.view().frontier()
    }

    /// Returns the earliest revision from which the journal can be read to the end without gaps.
    ///
    /// This is normally 1, but is higher while the node is backfilling bundles after installing a
    /// snapshot. If the last full bundle is missing, the result may be past the end of the journal.
    pub fn earliest(&self) -> Revision {
        self.view().earliest()
    }

    /// Makes all appended and backfilled full bundles durable, and returns the frontier as of the
    /// start of the sync. The partial bundle is not written to disk; it is part of the returned
    /// frontier.
    ///
    /// Appends and reads can run concurrently with a sync. An error stops the journal, because a
    /// failed fsync must not be retried.
    pub fn sync(&self) -> Result<JournalFrontier, JournalError> {
        let mut recorded = lock(&self.syncing);
        let (frontier, unsynced, complete) = {
            // Take the write lock so that no bundle is half written. Otherwise, the completion file
            // could list a bundle before all of its files exist.
            let _writing = lock(&self.writing);
            let frontier = self.view().frontier();
            let mut view = self.view_mut();
            view.check_running()?;
            (frontier, mem::take(&mut view.unsynced), view.complete.clone())
        };
        let synced = self.files.sync(&unsynced).and_then(|()| {
            if *recorded != complete {
                let checksums = self.view().checksums.clone();
                checksums.save(&*self.files);
                completion::save(&*self.files, &complete)?;
                *recorded = complete;
            }
            Ok(())
        });
        synced.map_err(|error| self.stop(error))?;
        Ok(frontier)
    }

    /// Writes any ancestor tiles that became complete when `bundle` was added. The caller must hold
    /// the `writing` lock.
    fn write_tiles_above(&self, bundle: u64) -> Result<(), JournalError> {
        let tiles = self.view().tiles_above(bundle);
        for (path, tile) in tiles {
            let written = self.files.write(&path, &tile);
            written.map_err(|error| self.stop(error))?;
            self.view_mut().unsynced.push(path);
        }
        Ok(())
    }

    /// Returns the first files that reads have found damaged since the journal was opened.
    pub fn damaged_files(&self) -> Vec<PathBuf> {
        self.view().damaged.clone()
    }

    /// Passes on the result of reading a local file, and records any damage. The caller must not
    /// hold the view's lock.
    fn note_damage<T>(&self, read: Result<T, JournalError>) -> Result<T, JournalError> {
        if let Err(JournalError::Damaged(damaged)) = &read {
            let files = &mut self.view_mut().damaged;
            if files.len() < MAX_DAMAGED_FILES && !files.contains(&damaged.file) {
                files.push(damaged.file.clone());
            }
        }
        read
    }

    /// Stops the journal after an error that may have left memory and disk inconsistent.
    fn stop(&self, error: impl Into<JournalError>) -> JournalError {
        let error = error.into();
        let mut view = self.view_mut();
        view.stopped.get_or_insert_with(|| error.to_string());
        error
    }

    fn view(&self) -> RwLockReadGuard<'_, View> {
        ignore_poison(self.view.read())
    }

    fn view_mut(&self) -> RwLockWriteGuard<'_, View> {
        ignore_poison(self.view.write())
    }
}

/// Locks `mutex`, ignoring poisoning. Reopening the journal repairs any partial update left by a
/// panic.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

#[cfg(test)]
mod tests;
