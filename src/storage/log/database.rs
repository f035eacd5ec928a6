//! A thin wrapper around sled that stores log records and adds the fsync that sled omits.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use refrain_telemetry::metrics::Timer;
use sled::IVec;

use super::assemble::{Assembler, decode};
use super::guard::catch_panic;
use super::record::{Header, Packer, Record, key};
use super::view::Page;
use super::{LogEntry, LogOptions, LogStep, Position, Probe, Sizes, damaged};
use crate::envelope::Envelope;

/// Name of the sled tree that stores the records.
const RECORDS_TREE: &str = "records";
/// Key of the last purged position in sled's default tree.
const PURGED_KEY: &str = "purged";
const PURGED: Envelope = Envelope { kind: b"RFPG", format: 1 };
/// Key of the ring's head at the last flush, in sled's default tree.
const RING_HEAD_KEY: &str = "ring_head";
const RING_HEAD: Envelope = Envelope { kind: b"RFRH", format: 1 };
/// Maximum total size of the records removed between two syncs, in bytes. Removals are limited
/// because sled rewrites about as much page data as is removed.
const MAX_REMOVED_BYTES: usize = 1 << 20;
/// Capacity of sled's page cache in bytes.
const CACHE_BYTES: u64 = 8 << 20;

/// A sled database with a separate descriptor for syncing its data file.
pub(super) struct Database {
    db: sled::Db,
    records: sled::Tree,
    /// sled's data file, opened separately so that `fdatasync` can be called on it. sled itself
    /// only calls `sync_file_range`, which neither flushes the drive's write cache nor persists the
    /// file's length.
    file: File,
    blobs: PathBuf,
    bytes: AtomicU64,
    sizes: Sizes,
    timer: Timer,
    probe: Probe,
}

impl Database {
    /// Opens or creates the database in `dir`. sled can panic or hang on damaged files, so call
    /// this inside `with_watchdog`.
    pub fn open(dir: &Path, options: &LogOptions) -> sled::Result<Self> {
        let sizes = options.sizes;
        let db = sled::Config::new()
            .path(dir)
            .segment_size(sizes.segment)
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None)
            .mode(sled::Mode::LowSpace)
            .open()?;
        let mut file = File::options();
        file.read(true).write(true);
        Ok(Self {
            records: db.open_tree(RECORDS_TREE)?,
            db,
            file: file.open(dir.join("db"))?,
            blobs: dir.join("blobs"),
            bytes: AtomicU64::new(0),
            sizes,
            timer: options.sync.clone(),
            probe: options.probe.clone(),
        })
    }

    /// Records that the database's directory was renamed to `dir`.
    pub fn moved_to(&mut self, dir: &Path) {
        self.blobs = dir.join("blobs");
    }

    /// Returns the total size of the live records in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Adds a record's size to the live byte count. Also called for each existing record when the
    /// log is opened.
    pub fn add_bytes(&self, value: &[u8]) {
        let bytes = value.len() as u64;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn subtract_bytes(&self, old: Option<IVec>) {
        let bytes = old.map_or(0, |old| old.len() as u64);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Iterates over all records in key order.
    pub fn scan(&self) -> sled::Iter {
        self.records.iter()
    }

    /// Returns the position of the last purged entry.
    pub fn purged(&self) -> io::Result<Option<Position>> {
        let found = self.db.get(PURGED_KEY)?;
        found.map(|bytes| decode_purged(&bytes)).transpose()
    }

    /// Stores the position of the last purged entry without syncing.
    pub fn put_purged(&self, purged: Position) -> io::Result<()> {
        let bytes = encode_purged(purged);
        catch_panic(|| Ok(self.db.insert(PURGED_KEY, bytes).map(drop)?))
    }

    /// Returns a position up to which the write-ahead ring was durable, if one was stored.
    pub fn ring_head(&self) -> io::Result<Option<u64>> {
        let Some(bytes) = self.db.get(RING_HEAD_KEY)? else {
            return Ok(None);
        };
        let head = RING_HEAD.unwrap(&bytes).ok().and_then(|body| body.try_into().ok());
        let head = head.ok_or_else(|| damaged("the ring position is malformed"))?;
        Ok(Some(u64::from_be_bytes(head)))
    }

    /// Stores the position up to which the write-ahead ring is durable, without syncing.
    pub fn put_ring_head(&self, head: u64) -> io::Result<()> {
        let bytes = RING_HEAD.wrap(&head.to_be_bytes());
        catch_panic(|| Ok(self.db.insert(RING_HEAD_KEY, bytes).map(drop)?))
    }

    /// Stores a record without syncing.
    pub fn put(&self, record: &Record) -> io::Result<()> {
        self.add_bytes(&record.value);
        let old = catch_panic(|| Ok(self.records.insert(record.key, &record.value[..])?))?;
        self.subtract_bytes(old);
        self.probe.at(LogStep::Put)
    }

    /// Makes all previous inserts and removals durable.
    pub fn sync(&self) -> io::Result<()> {
        self.sync_after(|| Ok(()))
    }

    /// Like `sync`, but calls `ready` between sled's flush and the `fdatasync`.
    pub fn sync_after(&self, ready: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let started = Instant::now();
        catch_panic(|| Ok(self.db.flush().map(drop)?))?;
        self.probe.at(LogStep::Flushed)?;
        self.check_no_blobs()?;
        ready()?;
        self.file.sync_data()?;
        self.timer.observe(started.elapsed());
        self.probe.at(LogStep::Synced)
    }

    /// Like `sync`, but also persists the file's metadata. Used when opening the log.
    pub fn sync_all(&self) -> io::Result<()> {
        self.sync()?;
        self.file.sync_all()
    }

    /// Fails if sled has stored a large value in a separate blob file. sled never syncs blob files,
    /// so writes must not be acknowledged while such a file exists. Records are small enough that
    /// this should never happen.
    pub fn check_no_blobs(&self) -> io::Result<()> {
        match fs::read_dir(&self.blobs)?.next() {
            None => Ok(()),
            Some(_) => Err(damaged(
                "cannot guarantee durability: sled created a blob file, and blob files are never \
                 synced to disk",
            )),
        }
    }

    /// Removes one batch of records that contain only entries before index `next`, and syncs the
    /// removal. Returns `true` if more such records may remain.
    pub fn purge_some(&self, next: u64) -> io::Result<bool> {
        self.remove_some(self.records.iter(), |header| header.last < next)
    }

    /// Removes all entries at or after index `next`. First deletes whole records, working backward
    /// from the end of the log. If the last remaining record still contains such entries, rewrites
    /// it without them.
    pub fn truncate_from(&self, next: u64) -> io::Result<()> {
        while self.remove_some(self.records.range(key(next, 0)..).rev(), |_| true)? {}
        let Some((stored, value)) = catch_panic(|| Ok(self.records.last()?))? else {
            return Ok(());
        };
        if Header::read(&value)?.last < next {
            return Ok(());
        }
        let (_, mut entries) = decode(&Record::stored(&stored, &value)?)?;
        entries.retain(|entry| entry.index < next);
        let mut packer = Packer::new(self.sizes.record, value.len());
        for entry in &entries {
            packer.push(entry, |record| self.put(&record))?;
        }
        if let Some(record) = packer.finish() {
            self.put(&record)?;
        }
        self.sync()
    }

    /// Removes records from the front of `records` while `should_remove` returns `true`, up to the
    /// per-sync limits, and then syncs. Returns `false` if no record was removed.
    fn remove_some(
        &self,
        mut records: impl Iterator<Item = sled::Result<(IVec, IVec)>>,
        should_remove: impl Fn(&Header) -> bool,
    ) -> io::Result<bool> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        while keys.len() < self.sizes.removals && bytes < MAX_REMOVED_BYTES.min(self.sizes.sync) {
            match catch_panic(|| Ok(records.next().transpose()?))? {
                Some((key, value)) if should_remove(&Header::read(&value)?) => {
                    bytes += value.len();
                    keys.push(key);
                }
                _ => break,
            }
        }
        for key in &keys {
            let old = catch_panic(|| Ok(self.records.remove(key)?))?;
            self.subtract_bytes(old);
            self.probe.at(LogStep::Removed)?;
        }
        if keys.is_empty() {
            return Ok(false);
        }
        self.sync()?;
        Ok(true)
    }

    /// Reads the entries in `range`, up to `max_bytes` of payload. The first entry is returned even
    /// if it exceeds the limit.
    pub fn read(&self, range: &Range<u64>, max_bytes: usize) -> io::Result<Page> {
        let mut page = Page::new(max_bytes);
        let mut next = range.start;
        let containing = catch_panic(|| {
            let upto = key(next, u16::MAX);
            Ok(self.records.range(..=upto).next_back().transpose()?)
        })?;
        // A large entry is split across several records (pieces) with the same index. Start at
        // piece 0 to read the whole entry.
        let begin = match containing {
            Some((_, value)) => key(Header::read(&value)?.first, 0),
            None => key(next, 0),
        };
        let mut records = self.records.range(begin..);
        let mut assembler = Assembler::default();
        let mut found: Vec<LogEntry> = Vec::new();
        while next < range.end {
            let Some((key, value)) = catch_panic(|| Ok(records.next().transpose()?))? else {
                return Err(damaged(format!("entry {next} is missing from the log")));
            };
            assembler.accept(&Record::stored(&key, &value)?, &mut found)?;
            for entry in found.drain(..) {
                if entry.index < next || next >= range.end {
                    continue;
                }
                if entry.index > next {
                    return Err(damaged(format!("the log has a gap starting at entry {next}")));
                }
                if !page.push(entry) {
                    return Ok(page);
                }
                next += 1;
            }
        }
        Ok(page)
    }
}

/// Encodes the term and the index as big-endian u64 values, wrapped in an envelope.
pub(super) fn encode_purged((term, index): Position) -> Vec<u8> {
    PURGED.wrap([term.to_be_bytes(), index.to_be_bytes()].as_flattened())
}

pub(super) fn decode_purged(bytes: &[u8]) -> io::Result<Position> {
    let malformed =
        |reason: String| damaged(format!("cannot decode the last purged log position: {reason}"));
    let body = PURGED.unwrap(bytes).map_err(|error| malformed(error.to_string()))?;
    match body.as_chunks() {
        (&[term, index], []) => Ok((u64::from_be_bytes(term), u64::from_be_bytes(index))),
        _ => Err(malformed("expected 16 bytes (a term and an index)".to_owned())),
    }
}
