//! The in-memory state of the Raft log: its bounds, term boundaries and recent entries. It may be
//! ahead of the disk.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::{Change, LogEnds, LogEntry, MAX_PAYLOAD_BYTES, Position};

/// Maximum total size of the entries cached during recovery. The latest snapshot usually covers
/// the older ones, so they are rarely read.
const RECOVERED_BYTES: usize = 1 << 20;

/// Approximate memory overhead per entry in bytes, excluding the payload.
const ENTRY_OVERHEAD: usize = 64;

/// The log as readers see it, including changes that the storage thread has not written yet.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    ends: LogEnds,
    /// The `(first index, term)` of each term in the log, in strictly ascending index order.
    terms: Vec<(u64, u64)>,
    /// The index of the first entry, or of the next entry if the log is empty.
    first: u64,
    /// A contiguous suffix of the log. Always includes every entry that is not yet in sled.
    recent: VecDeque<LogEntry>,
    recent_bytes: usize,
    recent_limit: usize,
    /// All entries below this index are on disk.
    on_disk: u64,
    /// The first entry that is durable only in the ring, which reads do not use.
    pub ring_only: Option<u64>,
    /// A counter that is incremented on each truncation. Reads and syncs use it to detect that the
    /// log was truncated while they were in progress.
    pub epoch: u64,
    /// The last durable vote.
    pub vote: Option<Bytes>,
    pub committed: Option<Position>,
}

/// A list of entries with a limit on their total payload size.
#[derive(Debug)]
pub(super) struct Page {
    pub entries: Vec<LogEntry>,
    remaining: usize,
    is_full: bool,
}

impl Page {
    pub fn new(remaining: usize) -> Self {
        Self { entries: Vec::new(), remaining, is_full: false }
    }

    /// Adds an entry if it fits, and returns whether it was added. The first entry always fits.
    /// Once an entry has been rejected, all later entries are rejected too.
    pub fn push(&mut self, entry: LogEntry) -> bool {
        let length = entry.payload.len();
        self.is_full |= length > self.remaining && !self.entries.is_empty();
        if !self.is_full {
            self.remaining = self.remaining.saturating_sub(length);
            self.entries.push(entry);
        }
        !self.is_full
    }
}

impl View {
    /// Creates an empty view that starts after `purged` and caches up to `recent_limit` bytes of
    /// entries.
    pub fn new(purged: Option<Position>, recent_limit: usize) -> Self {
        let first = purged.map_or(0, |(_, index)| index + 1);
        Self {
            ends: LogEnds { purged, last: purged },
            first,
            on_disk: first,
            recent_limit,
            ..Self::default()
        }
    }

    /// Sets the commit index hint when the log is opened. The hint is clamped to the range from the
    /// last purged entry to the last entry.
    pub fn recover_committed(&mut self, committed: Option<Position>) {
        let index = |position: Option<Position>| position.map(|(_, index)| index);
        self.committed = if index(committed) > index(self.ends.last) {
            self.ends.last
        } else if index(committed) < index(self.ends.purged) {
            self.ends.purged
        } else {
            committed
        };
    }

    /// Adds an entry that was read from disk while opening the log.
    pub fn push_recovered(&mut self, entry: LogEntry) {
        self.on_disk = entry.index + 1;
        self.push(entry);
        self.evict(self.recent_limit.min(RECOVERED_BYTES));
    }

    pub fn ends(&self) -> LogEnds {
        self.ends
    }

    /// Returns the index of the last durable entry, or 0 if there is none.
    pub fn durable(&self) -> u64 {
        self.on_disk.saturating_sub(1)
    }

    /// Returns the index that follows the last entry.
    pub fn next(&self) -> u64 {
        self.ends.last.map_or(self.first, |(_, index)| index + 1)
    }

    /// Returns the approximate memory usage of the cached entries in bytes.
    pub fn recent_bytes(&self) -> usize {
        self.recent_bytes
    }

    pub fn term_at(&self, index: u64) -> Option<u64> {
        if index >= self.first && index < self.next() {
            let after = self.terms.partition_point(|&(start, _)| start <= index);
            let (_, term) = self.terms.get(after.checked_sub(1)?)?;
            return Some(*term);
        }
        let purged = self.ends.purged.filter(|(_, purged)| *purged == index);
        purged.map(|(term, _)| term)
    }

    /// Applies a change. Fails without modifying the view if an append is not contiguous or has an
    /// oversized payload.
    pub fn apply(&mut self, change: &Change) -> io::Result<()> {
        match change {
            Change::Append(entries) => self.append(entries)?,
            Change::TruncateAfter(index) => self.truncate_after(*index),
            Change::Purge(upto) => self.purge(*upto),
            // A vote becomes visible only once it is durable.
            Change::Vote(_) | Change::Scrub => {}
        }
        Ok(())
    }

    fn append(&mut self, entries: &[LogEntry]) -> io::Result<()> {
        let first = match (self.ends.last, entries.first()) {
            (None, Some(first)) => first.index,
            _ => self.next(),
        };
        for (expected, LogEntry { index, payload, .. }) in (first..).zip(entries) {
            let length = payload.len();
            let message = if *index != expected {
                format!("cannot append entry {index}: expected index {expected}")
            } else if length > MAX_PAYLOAD_BYTES {
                format!(
                    "entry {index} is {length} bytes, which exceeds the limit of \
                     {MAX_PAYLOAD_BYTES}"
                )
            } else {
                continue;
            };
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        if self.ends.last.is_none() {
            self.first = first;
            self.on_disk = first;
        }
        entries.iter().cloned().for_each(|entry| self.push(entry));
        self.evict(self.recent_limit);
        Ok(())
    }

    fn push(&mut self, entry: LogEntry) {
        let (term, index) = entry.position();
        self.ends.last = Some((term, index));
        if self.terms.last().is_none_or(|&(_, last)| last != term) {
            self.terms.push((index, term));
        }
        self.recent_bytes += entry.payload.len() + ENTRY_OVERHEAD;
        self.recent.push_back(entry);
    }

    fn truncate_after(&mut self, index: Option<u64>) {
        let next = index.map_or(0, |index| index + 1).max(self.first);
        if next >= self.next() {
            return;
        }
        self.epoch += 1;
        let keep = self.recent.partition_point(|entry| entry.index < next);
        self.drop_recent(keep..self.recent.len());
        self.on_disk = self.on_disk.min(next);
        self.ends.last = if next == self.first {
            self.ends.purged
        } else {
            self.term_at(next - 1).map(|term| (term, next - 1))
        };
        self.terms.retain(|&(start, _)| start < next);
        if self.ends.last.is_none() {
            self.first = 0;
            self.on_disk = 0;
        }
    }

    fn purge(&mut self, upto: Position) {
        let next = upto.1 + 1;
        if self.ends.purged.is_some_and(|(_, index)| index >= upto.1) {
            return;
        }
        if self.next() <= next {
            self.ends.last = Some(upto);
        }
        let count = self.recent.partition_point(|entry| entry.index < next);
        self.drop_recent(0..count);
        let terms = self.terms.partition_point(|&(start, _)| start <= next);
        self.terms.drain(..terms.saturating_sub(1));
        self.on_disk = self.on_disk.max(next);
        self.ends.purged = Some(upto);
        self.first = self.first.max(next);
    }

    /// Records that all entries up to `last` are on disk. `epoch` is the truncation counter at the
    /// time that the write was submitted. If the log has been truncated since then, this call has
    /// no effect.
    pub fn mark_synced(&mut self, epoch: u64, last: u64) {
        if epoch == self.epoch && last < self.next() {
            self.on_disk = self.on_disk.max(last + 1);
            self.evict(self.recent_limit);
        }
    }

    /// Splits a read of `range` into two parts: the indexes that must be read from disk, and the
    /// cached entries that follow them. The cached entries are limited to `max_bytes`, but the
    /// first one is always included.
    pub fn read(&self, range: &Range<u64>, max_bytes: usize) -> (Range<u64>, Vec<LogEntry>) {
        let start = range.start.max(self.first);
        let end = range.end.min(self.next());
        let in_memory = self.recent.front().map_or(self.next(), |entry| entry.index);
        let skipped = usize::try_from(start.saturating_sub(in_memory)).unwrap_or(usize::MAX);
        let mut page = Page::new(max_bytes);
        for entry in self.recent.range(skipped.min(self.recent.len())..) {
            if entry.index >= end || !page.push(entry.clone()) {
                break;
            }
        }
        (start..in_memory.min(end), page.entries)
    }

    /// Returns `false` if a truncation or purge may have invalidated a disk read. `start` is the
    /// first index read, and `epoch` is the truncation counter at the time that the read began.
    pub fn is_read_valid(&self, epoch: u64, start: u64) -> bool {
        epoch == self.epoch && start >= self.first
    }

    fn evict(&mut self, limit: usize) {
        let mut remaining = self.recent_bytes;
        let in_database = self.on_disk.min(self.ring_only.unwrap_or(u64::MAX));
        let old = self.recent.iter().take_while(|entry| {
            let is_old = remaining > limit && entry.index < in_database;
            remaining -= if is_old { size(entry) } else { 0 };
            is_old
        });
        let old = old.count();
        self.drop_recent(0..old);
    }

    fn drop_recent(&mut self, range: Range<usize>) {
        let freed: usize = self.recent.drain(range).map(|entry| size(&entry)).sum();
        self.recent_bytes -= freed;
    }
}

fn size(entry: &LogEntry) -> usize {
    entry.payload.len() + ENTRY_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_caches_only_the_newest_entries() {
        let mut view = View::new(None, usize::MAX);
        let payload = Bytes::from(vec![0; RECOVERED_BYTES / 3]);
        for index in 0..10 {
            let (term, payload) = (1, payload.clone());
            view.push_recovered(LogEntry { term, index, payload });
        }
        let (on_disk, cached) = view.read(&(0..10), usize::MAX);
        assert_eq!((on_disk, cached.len()), (0..8, 2));
    }

    #[test]
    fn term_lookup_survives_truncation_and_purge() {
        let mut view = View::new(None, usize::MAX);
        let entries = [(1, 3), (1, 4), (2, 5), (4, 6), (4, 7)];
        let entries = entries.map(|(term, index)| LogEntry { term, index, payload: Bytes::new() });
        assert_eq!(view.term_at(3), None);
        view.apply(&Change::Append(entries.to_vec())).unwrap();
        assert_eq!(view.terms.len(), 3);
        let terms = [2, 3, 4, 5, 6, 7, 8].map(|at| view.term_at(at));
        let expected = [None, Some(1), Some(1), Some(2), Some(4), Some(4), None];
        assert_eq!(terms, expected);
        view.purge((1, 3));
        assert_eq!([3, 4].map(|at| view.term_at(at)), [Some(1); 2]);
        view.purge((2, 5));
        assert_eq!([4, 5, 6].map(|at| view.term_at(at)), [None, Some(2), Some(4)]);
        view.truncate_after(Some(6));
        assert_eq!([6, 7].map(|at| view.term_at(at)), [Some(4), None]);
        view.truncate_after(Some(5));
        assert_eq!([5, 6].map(|at| view.term_at(at)), [Some(2), None]);
    }
}
