//! State shared between the log's callers and the storage thread: the in-memory view and the queue
//! of pending writes.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use refrain_base::ignore_poison;

use super::committed::CommittedFile;
use super::database::Database;
use super::view::View;
use super::{Change, Done, FatalHook, LogEntry, MAX_QUEUED_BYTES, Position};

pub(super) struct Shared {
    /// Replaced by a scrub.
    database: Mutex<Arc<Database>>,
    pub committed: CommittedFile,
    fatal: FatalHook,
    state: Mutex<State>,
    wake: Condvar,
}

#[derive(Default)]
pub(super) struct State {
    pub view: View,
    queue: VecDeque<Op>,
    /// Total size of the queued entries in bytes.
    queued_bytes: usize,
    /// Whether the storage thread should switch to the write-ahead ring before the next write.
    pub wants_ring: bool,
    closed: bool,
    failed: Option<(io::ErrorKind, String)>,
}

/// A change that is queued for the storage thread.
pub(super) struct Op {
    pub change: Change,
    /// The last position in the log after this change.
    pub end: Option<Position>,
    /// The number of truncations so far, including this change. Used to detect a later truncation.
    pub epoch: u64,
    pub done: Done,
}

/// The storage thread's next action.
pub(super) enum Next {
    /// A batch of changes to write. Empty if only background work remains.
    Ops(VecDeque<Op>),
    Closed,
    /// A read detected damage, so no further writes are allowed.
    Failed,
}

impl Change {
    /// Returns the approximate encoded size of the change's entries in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Append(entries) => entries.iter().map(LogEntry::stored_bytes).sum(),
            Self::TruncateAfter(_) | Self::Purge(_) | Self::Vote(_) | Self::Scrub => 0,
        }
    }
}

impl Shared {
    pub fn new(
        database: Arc<Database>,
        committed: CommittedFile,
        view: View,
        fatal: FatalHook,
    ) -> Self {
        Self {
            database: Mutex::new(database),
            committed,
            fatal,
            state: Mutex::new(State { view, ..State::default() }),
            wake: Condvar::new(),
        }
    }

    pub fn database(&self) -> Arc<Database> {
        Arc::clone(&*ignore_poison(self.database.lock()))
    }

    /// Returns the previous database, which is slow to close.
    pub fn replace_database(&self, database: Database) -> Arc<Database> {
        let mut current = ignore_poison(self.database.lock());
        std::mem::replace(&mut current, Arc::new(database))
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        ignore_poison(self.state.lock())
    }

    /// Applies a change in memory and queues it for the storage thread.
    pub fn submit(&self, change: Change, done: Done) -> Result<(), (io::Error, Done)> {
        let mut state = self.lock();
        let change = match state.apply(change) {
            Ok(change) => change,
            Err(error) => return Err((error, done)),
        };
        let (end, epoch) = (state.view.ends().last, state.view.epoch);
        state.queue.push_back(Op { change, end, epoch, done });
        drop(state);
        self.wake.notify_one();
        Ok(())
    }

    /// Signals the storage thread to drain the queue and exit.
    pub fn close(&self) {
        self.lock().closed = true;
        self.wake.notify_one();
    }

    pub fn request_ring(&self) {
        self.lock().wants_ring = true;
        self.wake.notify_one();
    }

    /// Blocks until the storage thread has work. `background` is the time at which its next
    /// background task is due.
    pub fn next(&self, background: Option<Instant>) -> Next {
        let mut state = self.lock();
        loop {
            if state.failed.is_some() {
                return Next::Failed;
            }
            if state.queue.is_empty() && state.closed {
                return Next::Closed;
            }
            let timeout = background.map(|due| due.saturating_duration_since(Instant::now()));
            if timeout == Some(Duration::ZERO) || state.wants_ring || !state.queue.is_empty() {
                state.queued_bytes = 0;
                return Next::Ops(std::mem::take(&mut state.queue));
            }
            state = if let Some(timeout) = timeout {
                let woken = self.wake.wait_timeout(state, timeout);
                ignore_poison(woken).0
            } else {
                let woken = self.wake.wait(state);
                ignore_poison(woken)
            };
        }
    }

    /// Marks the log as failed. All queued changes fail, and future operations are rejected.
    pub fn fail(&self, error: &io::Error) {
        // Deliberately leak a database handle. Nothing may be written after a failed sync, but sled
        // would flush when its last handle is dropped.
        std::mem::forget(self.database());
        let (is_first, queue) = {
            let mut state = self.lock();
            let is_first = state.failed.is_none();
            state.closed = true;
            state.failed.get_or_insert_with(|| (error.kind(), error.to_string()));
            (is_first, std::mem::take(&mut state.queue))
        };
        if is_first {
            tracing::error!(%error, "a Raft log operation failed");
            (self.fatal)(error);
        }
        for op in queue {
            (op.done)(Err(io::Error::new(error.kind(), error.to_string())));
        }
    }
}

impl State {
    /// Returns an error if the log is closed or has failed.
    pub fn check_usable(&self) -> io::Result<()> {
        match &self.failed {
            None if self.closed => Err(io::Error::other("the log is closed")),
            None => Ok(()),
            Some((kind, text)) => {
                let message = format!("the log is unavailable after an earlier failure: {text}");
                Err(io::Error::new(*kind, message))
            }
        }
    }

    /// Applies a change to the in-memory view and returns the change to write to disk.
    fn apply(&mut self, change: Change) -> io::Result<Change> {
        self.check_usable()?;
        let bytes = change.bytes();
        let full = self.queued_bytes > 0 && self.queued_bytes + bytes > MAX_QUEUED_BYTES;
        if full && matches!(change, Change::Append(_)) {
            let message = "the log's write queue is full";
            return Err(io::Error::new(io::ErrorKind::QuotaExceeded, message));
        }
        let purged = self.view.ends().purged;
        self.view.apply(&change)?;
        self.queued_bytes += bytes;
        if matches!(change, Change::Purge(_)) && self.view.ends().purged == purged {
            // The entries are already purged. Queue a no-op so that the callback still runs after
            // all earlier changes.
            return Ok(Change::Append(Vec::new()));
        }
        Ok(change)
    }
}
