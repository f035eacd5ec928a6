//! An in-memory Raft log for simulations. It uses no threads or disk, but still distinguishes
//! written from durable data.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use refrain_base::ignore_poison;

use super::view::View;
use super::{Change, Done, Log, LogEnds, LogEntry, Position};

/// An in-memory Raft log. Clones share the same log, so a test can keep a clone, call
/// [`crash`](Self::crash) on it, and pass it to the restarted node.
#[derive(Clone, Default)]
pub struct MemoryLog(Arc<Mutex<Inner>>);

struct Inner {
    /// The state visible to callers.
    current: View,
    /// The state that survives a crash.
    durable: View,
    /// Changes that are visible but not yet durable.
    pending: VecDeque<(Change, Done)>,
    /// Whether changes stay pending until the test explicitly makes them durable.
    held: bool,
    failed: bool,
}

impl Default for Inner {
    fn default() -> Self {
        Self {
            current: View::new(None, usize::MAX),
            durable: View::new(None, usize::MAX),
            pending: VecDeque::new(),
            held: false,
            failed: false,
        }
    }
}

impl Inner {
    fn check_usable(&self) -> io::Result<()> {
        if self.failed {
            return Err(io::Error::other("the log is unavailable after an earlier failure"));
        }
        Ok(())
    }

    /// Makes the oldest pending change durable and returns its callback. The caller must release
    /// the lock before invoking the callback.
    fn settle_one(&mut self) -> Option<Done> {
        let (change, done) = self.pending.pop_front()?;
        self.make_durable(change);
        Some(done)
    }

    fn make_durable(&mut self, change: Change) {
        let applied = self.durable.apply(&change);
        debug_assert!(
            applied.is_ok(),
            "a change that was validated on submission must apply cleanly to the durable log"
        );
        if let Change::Vote(vote) = change {
            self.durable.vote = Some(vote.clone());
            self.current.vote = Some(vote);
        }
    }

    /// Resets the visible state to the durable state, as a restart would.
    fn reopen(&mut self) {
        self.current = self.durable.clone();
        self.current.recover_committed(self.durable.committed);
    }
}

impl MemoryLog {
    /// Creates an empty log whose changes become durable immediately.
    pub fn new() -> Self {
        Self::default()
    }

    /// Keeps subsequent changes pending until [`settle`](Self::settle) or
    /// [`release`](Self::release) is called.
    pub fn hold(&self) {
        self.lock().held = true;
    }

    /// Returns the number of pending changes.
    pub fn pending(&self) -> usize {
        self.lock().pending.len()
    }

    /// Makes the `count` oldest pending changes durable and invokes their callbacks.
    pub fn settle(&self, count: usize) {
        for _ in 0..count {
            let Some(done) = self.lock().settle_one() else {
                break;
            };
            done(Ok(()));
        }
    }

    /// Makes all pending changes durable, and stops holding back future changes.
    pub fn release(&self) {
        self.lock().held = false;
        self.settle(usize::MAX);
    }

    /// Simulates a crash. Pending changes are lost, and their callbacks are never invoked.
    pub fn crash(&self) {
        self.crash_after(0);
    }

    /// Simulates a crash in which the `count` oldest pending changes reached the disk but were not
    /// acknowledged.
    pub fn crash_after(&self, count: usize) {
        self.crash_within(count, 0);
    }

    /// Like `crash_after`, but also simulates a torn write. If the next pending change is an
    /// append, only its first `entries` entries reach the disk.
    pub fn crash_within(&self, count: usize, entries: usize) {
        let mut inner = self.lock();
        for _ in 0..count {
            inner.settle_one();
        }
        let lost = std::mem::take(&mut inner.pending);
        if let Some((Change::Append(torn), _)) = lost.front() {
            let persisted = torn.iter().take(entries).cloned().collect();
            inner.make_durable(Change::Append(persisted));
        }
        inner.reopen();
        inner.held = false;
        inner.failed = false;
        drop(inner);
        drop(lost);
    }

    /// Returns an independent copy of the durable state, like a backup of the disk.
    #[must_use]
    pub fn copy(&self) -> Self {
        let mut copy = Inner { durable: self.lock().durable.clone(), ..Inner::default() };
        copy.reopen();
        Self(Arc::new(Mutex::new(copy)))
    }

    /// Simulates the disk silently losing the last `entries` entries. Call this only while no node
    /// is using the log.
    pub fn lose_last(&self, entries: u64) {
        let mut inner = self.lock();
        let last = inner.durable.ends().last;
        let left = last.and_then(|(_, index)| index.checked_sub(entries));
        inner.make_durable(Change::TruncateAfter(left));
        inner.reopen();
    }

    /// Simulates a disk failure. All pending and future operations fail until the next simulated
    /// crash.
    pub fn fail(&self) {
        let mut inner = self.lock();
        inner.failed = true;
        let pending = std::mem::take(&mut inner.pending);
        drop(inner);
        for (_, done) in pending {
            done(Err(io::Error::other("simulated disk failure")));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        ignore_poison(self.0.lock())
    }
}

impl Log for MemoryLog {
    fn submit(&self, change: Change, done: Done) -> Result<(), (io::Error, Done)> {
        let mut inner = self.lock();
        let applied = inner.check_usable().and_then(|()| inner.current.apply(&change));
        if let Err(error) = applied {
            return Err((error, done));
        }
        inner.pending.push_back((change, done));
        let held = inner.held;
        drop(inner);
        if !held {
            self.settle(usize::MAX);
        }
        Ok(())
    }

    fn ends(&self) -> LogEnds {
        self.lock().current.ends()
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<LogEntry>> {
        let inner = self.lock();
        inner.check_usable()?;
        let (_, entries) = inner.current.read(&range, max_bytes);
        Ok(entries)
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        self.lock().current.term_at(index)
    }

    fn vote(&self) -> Option<Bytes> {
        self.lock().current.vote.clone()
    }

    fn save_committed(&self, committed: Option<Position>) {
        let mut inner = self.lock();
        inner.current.committed = committed;
        inner.durable.committed = committed;
    }

    fn committed(&self) -> Option<Position> {
        self.lock().current.committed
    }

    fn durable(&self) -> u64 {
        let last = self.lock().durable.ends().last;
        last.map_or(0, |(_, index)| index)
    }

    fn bytes(&self) -> u64 {
        self.lock().current.recent_bytes() as u64
    }
}
