//! The Raft log: the trait that the consensus layer uses, a durable implementation, and an
//! in-memory implementation for simulations.
//!
//! [`SledLog`] stores the log in sled and adds the durability guarantees that sled lacks. A single
//! storage thread performs all writes in order, using group commit. It drains the queue, packs the
//! entries into records, flushes sled, syncs sled's data file through a separate descriptor, and
//! only then invokes the callbacks.
//!
//! In parallel, a second thread writes to a separate file. That file contains the position of the
//! last durable entry (the high-water mark) and a backup of the newest records. If sled discards
//! the end of the log, recovery restores the records from the backup or reports them as missing.
//! Any inconsistency found when opening the log prevents the node from starting.
//!
//! After [`Log::enable_ring`], a small batch is acknowledged from a write-ahead ring instead, which
//! stores it twice. Periodic flushes move the entries to sled as described above.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use refrain_telemetry::metrics::Timer;

mod assemble;
mod committed;
mod database;
mod direct;
#[cfg(any(test, feature = "test-util"))]
pub mod fuzz;
mod guard;
mod mark;
mod mark_writer;
mod memory;
mod open;
mod queue;
mod record;
mod ring;
mod rollback;
mod scan;
mod scrub;
mod sled_log;
mod view;
mod writer;

#[cfg(test)]
mod tests;

pub use memory::MemoryLog;
pub use sled_log::SledLog;

/// sled's directory, relative to the data directory.
const LOG_DIR: &str = "log";

/// The `(term, index)` of a log entry.
pub type Position = (u64, u64);

/// An entry in the Raft log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The entry's index. Indexes are contiguous and start at 0.
    pub index: u64,
    /// The entry's contents, encoded by the consensus layer.
    pub payload: Bytes,
}

impl LogEntry {
    pub fn position(&self) -> Position {
        (self.term, self.index)
    }

    /// Returns an upper bound for the size of the entry within a record.
    fn stored_bytes(&self) -> usize {
        self.payload.len() + 16
    }
}

/// The bounds of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogEnds {
    /// The last purged entry.
    pub purged: Option<Position>,
    /// The last entry, or the last purged entry if none remain. `None` if the log is empty and has
    /// never been purged.
    pub last: Option<Position>,
}

/// A write operation on the log.
#[derive(Debug, Clone)]
pub enum Change {
    Append(Vec<LogEntry>),
    TruncateAfter(Option<u64>),
    Purge(Position),
    Vote(Bytes),
    Scrub,
}

/// A callback that is invoked once, when an operation is durable or has failed. It runs on the
/// storage thread, so it must return quickly.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A callback that is invoked once, on the first storage error. The process must then exit, because
/// the state of the disk is unknown.
pub type FatalHook = Arc<dyn Fn(&io::Error) + Send + Sync>;

/// A node's Raft log and vote.
///
/// Changes to entries are visible in memory as soon as the call returns. All changes reach the disk
/// in call order, and `done` is invoked once a change is durable. After the first storage error,
/// every operation fails.
pub trait Log: Send + Sync + 'static {
    /// Submits a change. If it is rejected, the log is unchanged and `done` is returned along with
    /// the error.
    fn submit(&self, change: Change, done: Done) -> Result<(), (io::Error, Done)>;

    /// Appends entries, which must be contiguous and directly follow the last entry. They are
    /// readable as soon as this returns.
    ///
    /// Fails with `InvalidInput` for a gap or an oversized payload, with `QuotaExceeded` if the
    /// write queue is full, and with the original error's kind if the log has already failed. On
    /// error, nothing is appended and `done` is dropped.
    fn append(&self, entries: Vec<LogEntry>, done: Done) -> io::Result<()> {
        let submitted = self.submit(Change::Append(entries), done);
        submitted.map_err(|(error, _)| error)
    }

    /// Removes all entries after `index`, or all entries if `index` is `None`. The last purged
    /// position is not affected.
    fn truncate_after(&self, index: Option<u64>, done: Done) {
        submit_or_fail(self, Change::TruncateAfter(index), done);
    }

    /// Removes all entries up to and including `upto`. `upto` may be past the end of the log, in
    /// which case the next append must start right after `upto`.
    fn purge(&self, upto: Position, done: Done) {
        submit_or_fail(self, Change::Purge(upto), done);
    }

    /// Deletes every remaining copy of the purged and truncated entries from the log's files. Later
    /// writes wait while the other entries are copied.
    fn scrub(&self, done: Done) {
        submit_or_fail(self, Change::Scrub, done);
    }

    /// Saves the vote. It reaches the disk in call order relative to the other changes to the log.
    fn save_vote(&self, vote: Bytes, done: Done) {
        submit_or_fail(self, Change::Vote(vote), done);
    }

    /// Returns the bounds of the log, including entries that are not yet durable.
    fn ends(&self) -> LogEnds;

    /// Returns the entries in `range`, up to `max_bytes` of payload. The first entry is returned
    /// even if it exceeds the limit. Indexes that have been purged or are past the end of the log
    /// are skipped.
    ///
    /// Reading older entries requires disk I/O, so async callers should use a blocking thread. If
    /// the data on disk is damaged, the log enters a permanent failed state.
    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<LogEntry>>;

    /// Returns the term of the entry at `index`, or `None` if the log has no such entry. The term
    /// of the last purged entry is still available.
    fn term_at(&self, index: u64) -> Option<u64>;

    /// Returns the last durable vote.
    fn vote(&self) -> Option<Bytes>;

    /// Records the last entry known to be committed, without waiting for a sync. This is only a
    /// hint: it survives a process crash, and losing it in a power failure is harmless.
    fn save_committed(&self, committed: Option<Position>);

    /// Returns the position last passed to `save_committed`. After a restart, the position is
    /// clamped to the end of the log.
    fn committed(&self) -> Option<Position>;

    /// Returns the index of the last durable entry, or 0 if there is none.
    fn durable(&self) -> u64;

    /// Returns the total size of the live records in bytes, excluding database overhead.
    fn bytes(&self) -> u64;

    /// Permanently switches to the write-ahead ring, if the implementation has one.
    fn enable_ring(&self) {}
}

fn submit_or_fail(log: &(impl Log + ?Sized), change: Change, done: Done) {
    if let Err((error, done)) = log.submit(change, done) {
        done(Err(error));
    }
}

/// Options for opening a [`SledLog`].
#[derive(Clone)]
pub struct LogOptions {
    /// Whether to report a missing log as damage instead of creating a new one. Set if the data
    /// directory already contains a node identity.
    pub must_exist: bool,
    /// Maximum size in bytes of the in-memory cache of recent entries.
    pub recent_bytes: usize,
    /// Maximum time that opening the log may go without making progress before it is considered
    /// hung.
    pub open_timeout: Duration,
    /// Records the latency of making each batch durable.
    pub sync: Timer,
    pub(crate) sizes: Sizes,
    pub(crate) probe: Probe,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            must_exist: false,
            recent_bytes: 16 << 20,
            open_timeout: Duration::from_secs(60),
            sync: Timer::default(),
            sizes: Sizes::PRODUCTION,
            probe: Probe::default(),
        }
    }
}

/// Size limits for the log, which tests scale down. Two properties of sled constrain the values:
///
/// - sled is guaranteed to recover a consistent prefix of its log only if less than one segment is
///   written between syncs.
/// - sled stores any page larger than a quarter of a segment in a blob file, which it never syncs.
///   A leaf page holds up to 17 records and is rewritten in full, so 17 records must fit in less
///   than a quarter of a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sizes {
    /// sled's segment size in bytes.
    pub segment: usize,
    /// Maximum record size in bytes.
    pub record: usize,
    /// Maximum number of record bytes written between two syncs.
    pub sync: usize,
    /// Maximum number of keys removed between two syncs.
    pub removals: usize,
    /// Maximum size in bytes of a batch that is backed up in the high-water mark file. Larger
    /// batches are written only to sled.
    pub tail_copy: usize,
    /// Size of the write-ahead ring in bytes, a power of two of at least 256 KiB.
    pub ring: usize,
}

impl Sizes {
    /// The limits used outside tests. The segment and ring sizes are part of the on-disk format.
    pub const PRODUCTION: Self = Self {
        segment: 8 << 20,
        record: 120 << 10,
        sync: 1 << 20,
        removals: 500,
        tail_copy: mark::MAX_TAIL_COPY_BYTES,
        ring: 4 << 20,
    };

    /// Returns the maximum size of a record that is moved from the ring to sled. Such a record fits
    /// in the high-water mark file, which backs it up after a restart.
    fn flush_record(&self) -> usize {
        self.record.min(self.tail_copy / 2)
    }
}

/// Maximum number of bytes queued for the storage thread. Consensus limits in-flight writes to far
/// less than this.
const MAX_QUEUED_BYTES: usize = 512 << 20;

/// Maximum payload size of an entry in bytes.
const MAX_PAYLOAD_BYTES: usize = 64 << 20;

/// A step in the log's write path, as reported to a `Probe`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum LogStep {
    /// A record was inserted into sled.
    Put,
    /// sled flushed its buffers to its data file.
    Flushed,
    /// sled's data file was synced.
    Synced,
    /// The high-water mark is about to be written.
    MarkBegun,
    /// The high-water mark was written to the drive. It becomes durable with the next sync of
    /// sled's data file.
    MarkWritten,
    MarkSynced,
    /// A batch was written to the ring, but is not durable yet.
    RingWritten,
    RingSynced,
    /// A record was removed.
    Removed,
    /// One of the two directories of a scrub was renamed.
    Renamed,
}

/// A test hook that can observe, delay or fail each step of the write path.
#[derive(Clone, Default)]
pub(crate) struct Probe(pub Option<Arc<dyn Fn(LogStep) -> io::Result<()> + Send + Sync>>);

impl Probe {
    fn at(&self, step: LogStep) -> io::Result<()> {
        self.0.as_ref().map_or(Ok(()), |probe| probe(step))
    }
}

/// Creates an `InvalidData` error for corrupt stored data.
fn damaged(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}
