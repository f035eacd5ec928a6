//! Disk space checks for building and receiving snapshots. A shortage is logged once when it starts
//! and once when it ends.
//!
//! A node waits for space instead of attempting a build, because openraft treats a failed build as
//! fatal, and the build would fail again after every restart.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use refrain_base::ignore_poison;
use refrain_storage::space::DiskSpace;
use tokio::time::Instant;

use crate::limits::SNAPSHOT_RETRY_DELAY;

/// A snapshot operation that needs disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotOperation {
    /// Building a snapshot of the local state.
    Build,
    /// Receiving a snapshot from the leader.
    Receive,
}

/// Tracks whether snapshots fit on the disk while leaving a reserve for writes and for the next
/// startup.
pub struct SnapshotSpace {
    space: Arc<DiskSpace>,
    waiting: Mutex<[Option<Deferred>; 2]>,
}

/// A snapshot that was deferred for lack of disk space.
#[derive(Clone, Copy)]
struct Deferred {
    bytes: u64,
    /// Earliest time to retry.
    retry_at: Instant,
}

impl SnapshotSpace {
    pub fn new(space: Arc<DiskSpace>) -> Self {
        Self { space, waiting: Mutex::default() }
    }

    /// Returns whether a snapshot of about `bytes` bytes fits on the disk. If the snapshot does not
    /// fit, marks the operation as deferred until [`Self::done`] is called.
    pub fn admit(&self, operation: SnapshotOperation, bytes: u64) -> bool {
        let fits = self.space.fits(bytes);
        if !fits {
            self.wait(operation, bytes, Instant::now());
        }
        fits
    }

    /// Records that the disk filled up while a snapshot was being written. The retry is delayed by
    /// `SNAPSHOT_RETRY_DELAY`.
    pub fn record_disk_full(&self, operation: SnapshotOperation, bytes: u64) {
        self.wait(operation, bytes, Instant::now() + SNAPSHOT_RETRY_DELAY);
    }

    /// Fails if writing more snapshot data would use the space reserved for writes.
    pub fn check_growth(&self) -> io::Result<()> {
        if self.space.may_grow() {
            return Ok(());
        }
        let message = "the snapshot would use disk space reserved for writes";
        Err(io::Error::new(io::ErrorKind::StorageFull, message))
    }

    /// Records that the snapshot operation has completed.
    pub fn done(&self, operation: SnapshotOperation) {
        if self.waiting()[operation as usize].take().is_some() {
            tracing::info!("there is now enough disk space for {}", operation.describe().0);
        }
    }

    /// Returns whether `operation` is waiting for disk space.
    pub fn is_deferred(&self, operation: SnapshotOperation) -> bool {
        self.waiting()[operation as usize].is_some()
    }

    /// Returns whether a deferred `operation` can be retried. The retry delay must have passed, and
    /// the disk must now have enough space for the snapshot.
    pub fn can_retry(&self, operation: SnapshotOperation) -> bool {
        let waiting = self.waiting()[operation as usize];
        waiting.is_some_and(|deferred| {
            deferred.retry_at <= Instant::now() && self.space.fits(deferred.bytes)
        })
    }

    fn wait(&self, operation: SnapshotOperation, bytes: u64, retry_at: Instant) {
        let wait = Deferred { bytes, retry_at };
        let before = self.waiting()[operation as usize].replace(wait);
        if before.is_none() {
            let (operation, effect) = operation.describe();
            tracing::warn!(
                bytes,
                "not enough disk space for {operation}: free up some space. {effect}"
            );
        }
    }

    fn waiting(&self) -> MutexGuard<'_, [Option<Deferred>; 2]> {
        ignore_poison(self.waiting.lock())
    }
}

impl SnapshotOperation {
    /// Returns two log message fragments: the snapshot's description and the effect of deferring
    /// it.
    fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::Build => (
                "a snapshot of this node's state",
                "Until space is available, the node cannot take a snapshot and its log keeps \
                 growing",
            ),
            Self::Receive => (
                "the leader's snapshot",
                "Until space is available, the node keeps its current data but cannot serve \
                 requests",
            ),
        }
    }
}
