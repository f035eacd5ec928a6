//! Writes the high-water mark on a dedicated thread, in parallel with the storage thread, so that a
//! batch does not wait for two sequential fsyncs.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use super::mark::{Mark, MarkFile};
use super::{LogStep, Probe};

#[derive(Debug)]
pub(super) struct MarkWriter {
    requests: Option<SyncSender<(Mark, bool)>>,
    results: Receiver<io::Result<()>>,
    thread: Option<JoinHandle<()>>,
    busy: bool,
    shares_sync: bool,
}

impl MarkWriter {
    pub fn start(mut file: MarkFile, probe: Probe) -> io::Result<Self> {
        let shares_sync = file.shares_sync();
        let (requests, inbox) = sync_channel::<(Mark, bool)>(1);
        let (outbox, results) = sync_channel(1);
        let work = move || {
            for (mark, with_log_sync) in inbox {
                let written = probe
                    .at(LogStep::MarkBegun)
                    .and_then(|()| file.write(&mark, with_log_sync))
                    .and_then(|step| probe.at(step));
                if outbox.send(written).is_err() {
                    break;
                }
            }
        };
        let thread = thread::Builder::new().name("refrain-mark".to_owned());
        Ok(Self {
            requests: Some(requests),
            results,
            thread: Some(thread.spawn(work)?),
            busy: false,
            shares_sync,
        })
    }

    /// Waits for the previous write, then starts writing `mark` in the background. If
    /// `with_log_sync` is set, the caller must next call [`before_sync`](Self::before_sync) and
    /// then fsync the log.
    pub fn begin(&mut self, mark: Mark, with_log_sync: bool) -> io::Result<()> {
        self.wait()?;
        let requests = self.requests.as_ref();
        self.busy = requests.is_some_and(|requests| requests.send((mark, with_log_sync)).is_ok());
        if self.busy { Ok(()) } else { Err(thread_exited()) }
    }

    /// If the log's fsync also makes the high-water mark durable, waits for the pending write of
    /// the mark. That write must complete before the fsync starts, or the fsync would not cover it.
    pub fn before_sync(&mut self) -> io::Result<()> {
        if self.shares_sync { self.wait() } else { Ok(()) }
    }

    /// Waits for the pending write, if any, to complete.
    pub fn wait(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.busy) {
            return Ok(());
        }
        self.results.recv().unwrap_or_else(|_| Err(thread_exited()))
    }
}

impl Drop for MarkWriter {
    fn drop(&mut self) {
        drop(self.requests.take());
        if let Some(thread) = self.thread.take() {
            // Ignore the result. `join` fails only if the writer thread panicked, and the storage
            // thread has already detected such a panic through the closed channel.
            let _ = thread.join();
        }
    }
}

fn thread_exited() -> io::Error {
    io::Error::other("the high-water mark writer thread has exited")
}
