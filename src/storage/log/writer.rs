//! The storage thread. It drains the queue, writes the changes in order, syncs them as a group, and
//! only then invokes their callbacks.
//!
//! Flushing sled wakes its thread pool and costs more than the sync itself, so a batch of up to 128
//! KiB is acknowledged from the ring. A flush moves the entries to sled after 100 ms or a quarter
//! of the ring, and before a large batch, a truncation, a purge or a shutdown.

use std::collections::VecDeque;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::guard::panic_message;
use super::mark::{MARK_FILE, Mark, MarkFile, TailCopy};
use super::mark_writer::MarkWriter;
use super::queue::{Next, Op, Shared};
use super::record::{Packer, Record};
use super::ring::{RING_FILE, Ring};
use super::{Change, Done, LOG_DIR, LogEntry, LogOptions, Position, scrub};
use crate::{files::Files, identity, space::is_disk_full};

/// Maximum time for which an entry is stored only in the ring.
const FLUSH_DELAY: Duration = Duration::from_millis(100);

/// A callback to invoke once the log is durable up to a given entry.
struct PendingAck {
    /// The log index that must be durable before the callback runs. If `None`, the callback runs as
    /// soon as all earlier callbacks have run.
    upto: Option<u64>,
    epoch: u64,
    done: Done,
}

/// State owned by the storage thread.
pub(super) struct Writer {
    shared: Arc<Shared>,
    files: Arc<dyn Files>,
    dir: PathBuf,
    marks: MarkWriter,
    options: LogOptions,
    pub ring: Option<Ring>,
    /// Entries that are durable in the ring but not yet in sled.
    unsaved: Vec<LogEntry>,
    /// The time by which `unsaved` must be moved to sled.
    flush_due: Option<Instant>,
    /// A backup of the newest records, which is written to the high-water mark file.
    pub tail_copy: TailCopy,
    /// The last entry that is durable in sled.
    pub synced: Option<Position>,
    /// The index below which purged records still have to be deleted from disk, or `None` if there
    /// are no such records.
    purging: Option<u64>,
    /// Records to write with the next sync.
    batch: Vec<Record>,
    ops: VecDeque<Op>,
    pending: VecDeque<PendingAck>,
}

impl Writer {
    pub fn new(
        shared: Arc<Shared>,
        files: Arc<dyn Files>,
        dir: &Path,
        marks: MarkWriter,
        options: &LogOptions,
    ) -> Self {
        Self {
            shared,
            files,
            dir: dir.to_owned(),
            marks,
            options: options.clone(),
            ring: None,
            unsaved: Vec::new(),
            flush_due: None,
            tail_copy: TailCopy::default(),
            synced: None,
            purging: None,
            batch: Vec::new(),
            ops: VecDeque::new(),
            pending: VecDeque::new(),
        }
    }

    /// Processes changes until the log is closed or fails.
    pub fn run(mut self) {
        let served = panic::catch_unwind(AssertUnwindSafe(|| self.serve()));
        let result = served.unwrap_or_else(|panic| {
            let message = panic_message(&*panic);
            let description = format!("the storage thread panicked: {message}");
            Err(io::Error::other(description))
        });
        if let Err(error) = result {
            self.shared.fail(&error);
            let pending = self.pending.into_iter().map(|pending| pending.done);
            for done in pending.chain(self.ops.into_iter().map(|op| op.done)) {
                done(Err(io::Error::new(error.kind(), error.to_string())));
            }
        }
    }

    fn serve(&mut self) -> io::Result<()> {
        loop {
            let background = self.purging.map(|_| Instant::now());
            match self.shared.next(background.or(self.flush_due)) {
                Next::Ops(ops) => {
                    self.ops = ops;
                    self.create_ring_if_wanted()?;
                    self.process_ops()?;
                    if self.flush_due.is_some_and(|due| due <= Instant::now()) {
                        self.flush_ring()?;
                    }
                    self.purge_some()?;
                }
                Next::Closed => return self.flush_ring().and_then(|()| self.write_mark()),
                Next::Failed => return Ok(()),
            }
        }
    }

    fn create_ring_if_wanted(&mut self) -> io::Result<()> {
        if !std::mem::take(&mut self.shared.lock().wants_ring) || self.ring.is_some() {
            return Ok(());
        }
        match Ring::create(&*self.files, &self.dir, &self.options) {
            Ok(ring) => self.ring = Some(ring),
            Err(error) if is_disk_full(&error) => {
                tracing::warn!(%error, "failed to create {RING_FILE}; writes remain durable but \
                     are slower until the node restarts");
                return Ok(());
            }
            Err(error) => return Err(error),
        }
        self.write_both_marks()
    }

    fn process_ops(&mut self) -> io::Result<()> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while let Some(op) = self.ops.front() {
            // Flush before queuing the callback. Otherwise, the callback would run before the
            // truncation or purge is durable.
            if matches!(op.change, Change::TruncateAfter(_) | Change::Purge(_) | Change::Scrub) {
                self.flush_ring()?;
            }
            let Some(op) = self.ops.pop_front() else {
                break;
            };
            let (end, epoch, done) = (op.end, op.epoch, op.done);
            let upto = match &op.change {
                Change::Append(entries) => entries.last().map(|entry| entry.index),
                _ => None,
            };
            self.pending.push_back(PendingAck { upto, epoch, done });
            bytes += op.change.bytes();
            match op.change {
                Change::Append(appended) => {
                    entries.extend(appended);
                    // Consecutive appends are written together.
                    let next = self.ops.front().map(|op| &op.change);
                    if matches!(next, Some(Change::Append(_))) {
                        continue;
                    }
                    self.append(std::mem::take(&mut entries), std::mem::take(&mut bytes))?;
                }
                Change::TruncateAfter(_) => self.truncate(end)?,
                Change::Purge(upto) => {
                    self.shared.database().put_purged(upto)?;
                    self.shared.database().sync()?;
                    if self.synced.is_none_or(|(_, last)| last < upto.1) {
                        // The purge extends past the end of the log, so advance the high-water mark
                        // to the purged position.
                        self.synced = Some(upto);
                        self.tail_copy = TailCopy::default();
                        self.write_mark()?;
                    }
                    self.purging = Some(upto.1 + 1);
                }
                Change::Vote(vote) => {
                    identity::save_vote(&*self.files, &vote)?;
                    self.shared.lock().view.vote = Some(vote);
                }
                Change::Scrub => {
                    if let Err(error) = self.scrub()?
                        && let Some(ack) = self.pending.pop_back()
                    {
                        (ack.done)(Err(error));
                    }
                }
            }
            self.acknowledge();
        }
        Ok(())
    }

    /// Makes entries of approximately `bytes` bytes durable, in the ring if possible.
    fn append(&mut self, entries: Vec<LogEntry>, bytes: usize) -> io::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let fits = |ring: &Ring| ring.accepts(bytes) && ring.has_room(bytes);
        if !self.ring.as_ref().is_some_and(fits) {
            self.flush_ring()?;
        }
        let Some(ring) = self.ring.as_mut().filter(|ring| fits(ring)) else {
            return self.save(&entries, self.options.sizes.record);
        };
        ring.write(&entries, bytes)?;
        if self.unsaved.is_empty() {
            self.shared.lock().view.ring_only = entries.first().map(|entry| entry.index);
            self.flush_due = Some(Instant::now() + FLUSH_DELAY);
        }
        self.unsaved.extend(entries);
        Ok(())
    }

    /// Moves the entries that are stored only in the ring to sled.
    fn flush_ring(&mut self) -> io::Result<()> {
        if self.flush_due.take().is_none() {
            return Ok(());
        }
        // Release only the previous flush's frames. Recovery needs the newer ones if this
        // flush is interrupted or the end of sled's data file is damaged.
        self.ring.iter_mut().for_each(Ring::release);
        if let Some(ring) = &self.ring {
            self.shared.database().put_ring_head(ring.head())?;
        }
        let entries = std::mem::take(&mut self.unsaved);
        self.save(&entries, self.options.sizes.flush_record())?;
        self.ring.iter_mut().for_each(Ring::finish_flush);
        self.shared.lock().view.ring_only = None;
        Ok(())
    }

    /// Makes entries durable in sled, in records of at most `record_bytes` bytes.
    fn save(&mut self, entries: &[LogEntry], record_bytes: usize) -> io::Result<()> {
        let expected = entries.iter().map(LogEntry::stored_bytes).sum();
        let mut packer = Packer::new(record_bytes, expected);
        for entry in entries {
            packer.push(entry, |record| self.put(record))?;
        }
        packer.finish().map_or(Ok(()), |record| self.put(record))?;
        self.write_batch()
    }

    fn put(&mut self, record: Record) -> io::Result<()> {
        let bytes: usize = self.batch.iter().map(|record| record.value.len()).sum();
        if bytes > 0 && bytes + record.value.len() > self.options.sizes.sync {
            self.write_batch()?;
        }
        self.batch.push(record);
        Ok(())
    }

    /// Makes the batch and the high-water mark durable, then invokes the callbacks of the completed
    /// operations.
    fn write_batch(&mut self) -> io::Result<()> {
        let records = std::mem::take(&mut self.batch);
        if !records.is_empty() {
            let completes = records.iter().rev().find_map(Record::completes);
            // If the batch is small enough, copy it to the high-water mark file concurrently with
            // the log write. Otherwise, sync the log first, and then write only the log's last
            // position to the high-water mark file.
            let copied = self.tail_copy.push(&records, self.options.sizes.tail_copy);
            if copied {
                self.begin_mark(true)?;
            }
            for record in &records {
                self.shared.database().put(record)?;
            }
            let ready = || self.marks.before_sync();
            self.shared.database().sync_after(ready)?;
            self.synced = completes.or(self.synced);
            if !copied {
                self.begin_mark(false)?;
            }
            self.marks.wait()?;
        }
        self.acknowledge();
        Ok(())
    }

    fn acknowledge(&mut self) {
        let durable = self.unsaved.last().map(LogEntry::position).or(self.synced);
        self.shared.committed.set_durable(durable);
        let synced = durable.map(|(_, index)| index);
        let ready = self.pending.iter().take_while(|ack| ack.upto <= synced).count();
        let ready: Vec<PendingAck> = self.pending.drain(..ready).collect();
        {
            let mut state = self.shared.lock();
            for pending in &ready {
                if let Some(upto) = pending.upto {
                    state.view.mark_synced(pending.epoch, upto);
                }
            }
        }
        for pending in ready {
            (pending.done)(Ok(()));
        }
    }

    /// Starts writing the high-water mark in the background. Set `with_log_sync` if the caller is
    /// about to sync the log.
    fn begin_mark(&mut self, with_log_sync: bool) -> io::Result<()> {
        let mark = Mark {
            last: self.synced,
            committed: self.shared.lock().view.committed,
            creating: false,
            ring_start: self.ring.as_ref().map(Ring::start),
            ring_blocks: self.ring.as_ref().map_or(0, Ring::blocks),
            tail_copy: self.tail_copy.clone(),
        };
        self.marks.begin(mark, with_log_sync)
    }

    fn write_mark(&mut self) -> io::Result<()> {
        self.begin_mark(false)?;
        self.marks.wait()
    }

    /// Overwrites both slots of the high-water mark file. Recovery uses the older slot if the newer
    /// one is damaged.
    fn write_both_marks(&mut self) -> io::Result<()> {
        self.write_mark()?;
        self.write_mark()
    }

    /// Removes the entries after `end`, which conflict with the leader's log. Lowers the high-water
    /// mark first, so that the mark is never ahead of the log.
    fn truncate(&mut self, end: Option<Position>) -> io::Result<()> {
        let next = end.map_or(0, |(_, index)| index + 1);
        if self.synced.is_none_or(|(_, last)| last < next) {
            return Ok(());
        }
        self.shared.committed.lower(end)?;
        self.synced = end;
        self.tail_copy = TailCopy::default();
        // Recovery must not restore the truncated entries from the ring.
        self.ring.iter_mut().for_each(Ring::release);
        self.write_both_marks()?;
        self.shared.database().truncate_from(next)
    }

    /// Rewrites the log's files, which must contain no entry that is only in the ring. The inner
    /// error means that the disk is full and the log is unchanged.
    fn scrub(&mut self) -> io::Result<io::Result<()>> {
        let (source, head) = (self.shared.database(), self.ring.as_ref().map(Ring::head));
        let copied = scrub::copy(&self.dir, &source, self.synced, head, &self.options);
        let (mut copy, tail_copy) = match copied {
            Err(error) if is_disk_full(&error) => {
                return scrub::clean_up(&self.dir).map(|()| Err(error));
            }
            copied => copied?,
        };
        // Recovery must need neither the ring nor the tail copy, whose records have the boundaries
        // of the old database.
        self.tail_copy = TailCopy::default();
        self.ring.iter_mut().for_each(Ring::release);
        self.write_both_marks()?;
        MarkFile::clear_overflow(&self.dir.join(MARK_FILE))?;
        self.ring.iter_mut().try_for_each(Ring::clear)?;
        scrub::swap(&self.dir, &self.options)?;
        copy.moved_to(&self.dir.join(LOG_DIR));
        drop((source, self.shared.replace_database(copy)));
        (self.tail_copy, self.purging) = (tail_copy, None);
        self.write_mark()?;
        scrub::clean_up(&self.dir).map(Ok)
    }

    fn purge_some(&mut self) -> io::Result<()> {
        if let Some(next) = self.purging
            && !self.shared.database().purge_some(next)?
        {
            self.purging = None;
        }
        Ok(())
    }
}
