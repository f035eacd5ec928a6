//! Shared fixtures for the Raft log tests.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::super::*;
use crate::{data_dir::DataDir, files::Files, open_error::OpenError, tests::open_when_unlocked};

/// Size limits about 1/100 of the production values, so that a few entries fill a segment.
pub const SMALL: Sizes = Sizes {
    segment: 64 << 10,
    record: 800,
    sync: 8 << 10,
    removals: 20,
    tail_copy: 1200,
    ring: 256 << 10,
};

/// A temporary data directory that is deleted when dropped.
pub struct TestDir {
    dir: tempfile::TempDir,
}

impl TestDir {
    pub fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap() }
    }

    pub fn path(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub fn files(&self) -> Arc<dyn Files> {
        Arc::new(DataDir::open(&self.path()).unwrap())
    }

    pub fn try_open(&self, options: &LogOptions) -> Result<SledLog, OpenError> {
        open_when_unlocked(|| self.try_open_once(options))
    }

    pub fn try_open_once(&self, options: &LogOptions) -> Result<SledLog, OpenError> {
        SledLog::open(self.files(), &self.path(), options, panic_on_fatal())
    }

    pub fn open(&self) -> SledLog {
        self.try_open(&LogOptions::default()).unwrap()
    }

    pub fn open_small(&self) -> SledLog {
        self.try_open(&small()).unwrap()
    }

    /// Copies the directory. The commit hint and the high-water mark are copied first so that
    /// they are never ahead of the copied log.
    pub fn copy(&self) -> Self {
        let copy = Self::new();
        let (from, to) = (self.path(), copy.path());
        std::fs::create_dir_all(to.join("log/blobs")).unwrap();
        for name in ["log.committed", "log.mark", "log.ring", "vote", "identity"] {
            if from.join(name).exists() {
                std::fs::copy(from.join(name), to.join(name)).unwrap();
            }
        }
        for entry in std::fs::read_dir(from.join("log")).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_file() {
                std::fs::copy(entry.path(), to.join("log").join(entry.file_name())).unwrap();
            }
        }
        copy
    }
}

/// Returns options with [`SMALL`] sizes and a small cache, so that reads go to disk.
pub fn small() -> LogOptions {
    LogOptions { sizes: SMALL, recent_bytes: 4 << 10, ..LogOptions::default() }
}

pub fn panic_on_fatal() -> FatalHook {
    Arc::new(|error| panic!("the log failed: {error}"))
}

/// Creates an entry whose payload starts with its term and index and is padded to `length` bytes.
pub fn entry(term: u64, index: u64, length: usize) -> LogEntry {
    let mut payload = format!("{term}.{index}.").into_bytes();
    let mut next = (index * 31 + term).to_le_bytes()[0];
    payload.resize_with(length.max(payload.len()), || {
        next = next.wrapping_mul(13).wrapping_add(7);
        next
    });
    LogEntry { term, index, payload: payload.into() }
}

pub fn entries(term: u64, indexes: std::ops::Range<u64>, length: usize) -> Vec<LogEntry> {
    indexes.map(|index| entry(term, index, length)).collect()
}

/// Returns a completion callback and a receiver for its result.
pub fn waiter() -> (Done, Receiver<io::Result<()>>) {
    let (tx, rx) = channel();
    (Box::new(move |result| tx.send(result).unwrap()), rx)
}

pub fn wait(rx: &Receiver<io::Result<()>>) -> io::Result<()> {
    rx.recv_timeout(Duration::from_secs(30)).expect("timed out waiting for the callback")
}

/// Blocking wrappers around the log's methods. Each write waits until it is durable.
pub trait BlockingLog: Log {
    fn append_sync(&self, entries: Vec<LogEntry>) {
        let (done, rx) = waiter();
        self.append(entries, done).unwrap();
        wait(&rx).unwrap();
    }

    fn truncate_sync(&self, after: Option<u64>) {
        let (done, rx) = waiter();
        self.truncate_after(after, done);
        wait(&rx).unwrap();
    }

    fn purge_sync(&self, upto: Position) {
        let (done, rx) = waiter();
        self.purge(upto, done);
        wait(&rx).unwrap();
    }

    fn vote_sync(&self, vote: &'static [u8]) {
        let (done, rx) = waiter();
        self.save_vote(Bytes::from_static(vote), done);
        wait(&rx).unwrap();
    }

    fn all(&self) -> Vec<LogEntry> {
        self.read(0..u64::MAX, usize::MAX).unwrap()
    }
}

impl<T: Log> BlockingLog for T {}

/// A naive reference model of the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    pub purged: Option<Position>,
    pub entries: Vec<LogEntry>,
    pub vote: Option<Bytes>,
}

impl Model {
    pub fn of(log: &dyn Log) -> Self {
        Self {
            purged: log.ends().purged,
            entries: log.read(0..u64::MAX, usize::MAX).unwrap(),
            vote: log.vote(),
        }
    }

    pub fn last(&self) -> Option<Position> {
        self.entries.last().map(LogEntry::position).or(self.purged)
    }

    pub fn next(&self) -> u64 {
        self.last().map_or(0, |(_, index)| index + 1)
    }

    pub fn term(&self) -> u64 {
        self.last().map_or(1, |(term, _)| term)
    }

    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Append(entries) => self.entries.extend(entries.iter().cloned()),
            Change::TruncateAfter(after) => {
                self.entries.retain(|entry| Some(entry.index) <= *after);
            }
            Change::Purge(upto) => {
                self.entries.retain(|entry| entry.index > upto.1);
                self.purged = Some(*upto);
            }
            Change::Vote(vote) => self.vote = Some(vote.clone()),
            Change::Scrub => {}
        }
    }
}

/// Overwrites part of a file, starting at offset `at`.
pub fn overwrite(path: &Path, at: u64, bytes: &[u8]) {
    use std::os::unix::fs::FileExt as _;
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(bytes, at).unwrap();
}

/// Records the steps of the write path, and can inject a failure at a chosen step.
#[derive(Clone, Default)]
pub struct StepRecorder(Arc<StepRecorderInner>);

#[derive(Default)]
struct StepRecorderInner {
    seen: Mutex<Vec<LogStep>>,
    fail: Mutex<Option<LogStep>>,
    failed: AtomicUsize,
}

impl StepRecorder {
    pub fn probe(&self) -> Probe {
        let inner = Arc::clone(&self.0);
        Probe(Some(Arc::new(move |step| {
            // Treat the `MarkWritten` step as `MarkSynced`. The log performs one or the other
            // depending on the file system, and the tests must pass in both cases.
            let step = if step == LogStep::MarkWritten { LogStep::MarkSynced } else { step };
            inner.seen.lock().unwrap().push(step);
            if *inner.fail.lock().unwrap() == Some(step) {
                inner.failed.fetch_add(1, Ordering::SeqCst);
                return Err(io::Error::other("injected disk failure"));
            }
            Ok(())
        })))
    }

    pub fn take(&self) -> Vec<LogStep> {
        std::mem::take(&mut self.0.seen.lock().unwrap())
    }

    pub fn fail_at(&self, step: LogStep) {
        *self.0.fail.lock().unwrap() = Some(step);
    }
}

/// Removes sled's internal snapshots, which forces it to replay its entire log when opened.
pub fn remove_sled_snapshots(dir: &TestDir) {
    for file in std::fs::read_dir(dir.path().join("log")).unwrap() {
        let file = file.unwrap();
        if file.file_name().to_string_lossy().starts_with("snap.") {
            std::fs::remove_file(file.path()).unwrap();
        }
    }
}

/// A small deterministic random number generator.
pub struct SplitMix64(pub u64);

impl SplitMix64 {
    pub fn next_below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }
}
