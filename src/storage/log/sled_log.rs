//! The caller-facing side of the durable Raft log.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;

use super::mark_writer::MarkWriter;
use super::open::open;
use super::queue::Shared;
use super::writer::Writer;
use super::{Change, Done, FatalHook, LOG_DIR, Log, LogEnds, LogEntry, LogOptions, Position};
use crate::{files::Files, open_error::OpenError};

/// A durable Raft log backed by sled. Dropping the log waits for all queued writes to complete.
pub struct SledLog {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl SledLog {
    /// Opens or creates the log in the data directory `dir`. `files` must refer to the same
    /// directory. `fatal` is called with the first storage error, after which the process must
    /// exit.
    pub fn open(
        files: Arc<dyn Files>,
        dir: &Path,
        options: &LogOptions,
        fatal: FatalHook,
    ) -> Result<Self, OpenError> {
        let opened = open(&*files, dir, options).map_err(|error| error.with_data_dir(dir))?;
        let io = |error| OpenError::io(LOG_DIR, error).with_data_dir(dir);
        let marks = MarkWriter::start(opened.mark_file, options.probe.clone()).map_err(io)?;
        let synced = opened.view.ends().last;
        let shared = Shared::new(Arc::new(opened.database), opened.committed, opened.view, fatal);
        let shared = Arc::new(shared);
        let mut writer = Writer::new(Arc::clone(&shared), files, dir, marks, options);
        writer.ring = opened.ring;
        writer.tail_copy = opened.tail_copy;
        writer.synced = synced;
        let thread = thread::Builder::new().name("refrain-storage".to_owned());
        Ok(Self { shared, thread: Some(thread.spawn(move || writer.run()).map_err(io)?) })
    }

    fn try_read(&self, range: &Range<u64>, max_bytes: usize) -> io::Result<Vec<LogEntry>> {
        loop {
            let (epoch, on_disk, recent) = {
                let state = self.shared.lock();
                state.check_usable()?;
                let (on_disk, recent) = state.view.read(range, max_bytes);
                (state.view.epoch, on_disk, recent)
            };
            if on_disk.is_empty() {
                return Ok(recent);
            }
            let read = self.shared.database().read(&on_disk, max_bytes);
            // Retry if the range was truncated or purged during the disk read.
            if self.shared.lock().view.is_read_valid(epoch, on_disk.start) {
                let mut page = read?;
                for entry in recent {
                    page.push(entry);
                }
                return Ok(page.entries);
            }
        }
    }
}

impl Log for SledLog {
    fn submit(&self, change: Change, done: Done) -> Result<(), (io::Error, Done)> {
        self.shared.submit(change, done)
    }

    fn ends(&self) -> LogEnds {
        self.shared.lock().view.ends()
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<LogEntry>> {
        self.try_read(&range, max_bytes).inspect_err(|error| {
            if self.shared.lock().check_usable().is_ok() {
                // Acknowledged data could not be read back. Fail the log permanently, even though a
                // retry might succeed.
                self.shared.fail(error);
            }
        })
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        self.shared.lock().view.term_at(index)
    }

    fn vote(&self) -> Option<Bytes> {
        self.shared.lock().view.vote.clone()
    }

    fn save_committed(&self, committed: Option<Position>) {
        self.shared.lock().view.committed = committed;
        self.shared.committed.write(committed);
    }

    fn committed(&self) -> Option<Position> {
        self.shared.lock().view.committed
    }

    fn durable(&self) -> u64 {
        self.shared.lock().view.durable()
    }

    fn bytes(&self) -> u64 {
        self.shared.database().bytes()
    }

    fn enable_ring(&self) {
        self.shared.request_ring();
    }
}

impl Drop for SledLog {
    fn drop(&mut self) {
        self.shared.close();
        if let Some(thread) = self.thread.take()
            // A callback may drop the log on the storage thread, which must not join itself.
            && thread.thread().id() != thread::current().id()
        {
            // Any panic on the storage thread has already been caught and reported.
            let _ = thread.join();
        }
    }
}
