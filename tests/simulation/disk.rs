//! A simulated disk with sync latency, I/O errors and limited space. A crash loses or tears
//! unsynced writes.

use std::collections::VecDeque;
use std::sync::{
    Arc, Mutex, MutexGuard, PoisonError,
    atomic::{AtomicBool, Ordering},
};
use std::{io, time::Duration};

use rand::{RngExt as _, rngs::StdRng};
use refrain::node::storage::log::MemoryLog;
use refrain::node::storage::memory::{CrashOutcome, MemoryFiles, Operation};

/// Maximum sync latency of a healthy disk.
const HEALTHY_SYNC_LATENCY: Duration = Duration::from_millis(4);

/// A node's disk. Clones share state.
#[derive(Clone)]
pub struct SimulatedDisk {
    /// The Raft log.
    pub log: MemoryLog,
    /// All other files.
    pub files: MemoryFiles,
    state: Arc<Mutex<SyncState>>,
}

struct SyncState {
    random: StdRng,
    /// Minimum and maximum sync latency.
    latency: (Duration, Duration),
    /// Scheduled syncs, each with its completion time and the number of pending log operations that
    /// it covers.
    due: VecDeque<(Duration, usize)>,
}

impl SimulatedDisk {
    /// Creates an empty disk that uses `random` for latencies and crash outcomes.
    pub fn new(random: StdRng) -> Self {
        let log = MemoryLog::new();
        log.hold();
        Self {
            log,
            files: MemoryFiles::new(),
            state: Arc::new(Mutex::new(SyncState {
                random,
                latency: (Duration::ZERO, HEALTHY_SYNC_LATENCY),
                due: VecDeque::new(),
            })),
        }
    }

    /// Copies the durable contents of the disk, as a backup would.
    pub fn copy(&self, random: StdRng) -> Self {
        let files = self.files.copy();
        files.crash();
        Self { log: self.log.copy(), files, ..Self::new(random) }
    }

    fn state(&self) -> MutexGuard<'_, SyncState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Schedules a sync for new log operations and completes the syncs that are due.
    pub fn advance(&self, now: Duration) {
        let ready = {
            let mut state = self.state();
            let known: usize = state.due.iter().map(|(_, count)| count).sum();
            let new = self.log.pending().saturating_sub(known);
            if new > 0 {
                let (min, max) = state.latency;
                let at = now + state.random.random_range(min..=max);
                // A single thread performs the syncs, so they complete in order.
                let at = state.due.back().map_or(at, |(last, _)| at.max(*last));
                state.due.push_back((at, new));
            }
            let mut ready = 0;
            while state.due.front().is_some_and(|(at, _)| *at <= now) {
                ready += state.due.pop_front().map_or(0, |(_, count)| count);
            }
            ready
        };
        self.log.settle(ready);
    }

    /// Sets the minimum and maximum sync latency.
    pub fn set_sync_latency(&self, latency: (Duration, Duration)) {
        self.state().latency = latency;
    }

    /// Restores the normal latency, and clears file errors and the space limit.
    pub fn heal(&self) {
        self.set_sync_latency((Duration::ZERO, HEALTHY_SYNC_LATENCY));
        self.files.heal();
        self.files.set_free_bytes(None);
    }

    /// Simulates a power loss. If `loses_all` is true, every unsynced write is lost. Otherwise,
    /// each unsynced write is randomly lost, kept or torn (partially written).
    pub fn crash(&self, loses_all: bool) {
        let mut state = self.state();
        state.due.clear();
        if loses_all {
            self.log.crash();
            self.files.crash();
            self.log.hold();
            return;
        }
        let reached = state.random.random_range(0..=self.log.pending());
        let torn = state.random.random_range(0..4);
        self.log.crash_within(reached, torn);
        self.log.hold();
        let random = &mut state.random;
        self.files.crash_with(|_| match random.random_range(0..4_u8) {
            0 => CrashOutcome::Kept,
            1 => CrashOutcome::Torn(random.random_range(0..2_000)),
            2 => CrashOutcome::Zeroed(random.random_range(0..2_000)),
            _ => CrashOutcome::Lost,
        });
    }

    /// Makes log operations fail until the next crash.
    pub fn fail_log(&self) {
        self.log.fail();
    }

    /// Makes the next file write or sync fail once.
    pub fn fail_files_once(&self) {
        let left = AtomicBool::new(true);
        self.files.fail(move |operation, _| {
            let hit = matches!(operation, Operation::Write | Operation::Sync);
            (hit && left.swap(false, Ordering::SeqCst)).then_some(io::ErrorKind::Other)
        });
    }

    /// Limits the free space to `left` bytes.
    pub fn fill(&self, left: u64) {
        self.files.set_free_bytes(Some(left));
    }
}
