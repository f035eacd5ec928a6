//! Log recovery at startup: opens sled under a watchdog, scans all records, and validates them
//! against the high-water mark.

use std::fs;
use std::io;
use std::path::Path;

use super::committed::{COMMITTED_FILE, CommittedFile};
use super::database::Database;
use super::guard::with_watchdog;
use super::mark::{MARK_FILE, Mark, MarkFile, TailCopy};
use super::record::{Packer, Record};
use super::ring::{RING_FILE, Ring};
use super::scan::Scan;
use super::view::View;
use super::{LOG_DIR, LogEntry, LogOptions, Position, rollback, scrub};
use crate::{
    data_dir::{if_present, sync},
    files::Files,
    identity::{self, VOTE_FILE},
    open_error::{Cause, OpenError},
};

/// Number of records read between two watchdog heartbeats.
const RECORDS_PER_HEARTBEAT: usize = 64;
/// Number of payload bytes verified between two watchdog heartbeats.
const BYTES_PER_HEARTBEAT: usize = 4 << 20;

/// A log that has been opened and verified.
pub(super) struct OpenedLog {
    pub database: Database,
    pub view: View,
    pub mark_file: MarkFile,
    pub tail_copy: TailCopy,
    pub ring: Option<Ring>,
    pub committed: CommittedFile,
}

/// Opens or creates the log in the data directory `dir`.
pub(super) fn open(
    files: &dyn Files,
    dir: &Path,
    options: &LogOptions,
) -> Result<OpenedLog, OpenError> {
    let vote = identity::load_vote(files)?;
    scrub::clean_up(dir).map_err(|error| OpenError::io(LOG_DIR, error))?;
    let log_dir = dir.join(LOG_DIR);
    let in_use = options.must_exist || vote.is_some();
    let (mut mark_file, stored_mark) = open_mark(files, dir, !in_use)?;
    let (is_new, mark_committed) = (stored_mark.creating, stored_mark.committed);
    if !is_new && !log_dir.join("db").exists() {
        return Err(OpenError::damaged(LOG_DIR, "the `db` file is missing"));
    }
    let ring = stored_mark.ring_start.map(|start| Ring::recover(dir, start, options));
    let ring = ring.transpose().map_err(|error| OpenError::io(RING_FILE, error))?;
    let (ring, ring_entries) = ring.unzip();
    // Recovery skips one position after the last frame.
    let replayed_to = ring.as_ref().map(|ring| ring.head() - 1);
    rollback::check_ring_and_mark(dir, replayed_to, &stored_mark)?;
    let (committed, hint) =
        CommittedFile::open(dir, is_new).map_err(|error| OpenError::io(COMMITTED_FILE, error))?;
    let (hint, last_committed) = (hint.committed, hint.last);
    let (database, mut scan) = {
        let (dir, options, voted) = (dir.to_owned(), options.clone(), vote.is_some());
        with_watchdog(LOG_DIR, options.open_timeout, move |heartbeat| {
            let (database, mut scan) = read_all(&dir, &options, heartbeat)?;
            let missing = scan.finish(&stored_mark.tail_copy);
            let io = |error| OpenError::io(LOG_DIR, error);
            let unsaved = scan.replay(ring_entries.unwrap_or_default()).map_err(io)?;
            check(&scan.view, stored_mark.end(), voted)?;
            rollback::check_ring_and_database(replayed_to, &database)?;
            rollback::check_committed(&scan.view, last_committed)?;
            let next = unsaved.first().map_or(scan.view.next(), |entry| entry.index);
            let scanned_bytes = database.bytes();
            finish_recovery(&dir, &database, next, &missing).map_err(io)?;
            save_replayed(&database, &unsaved, &mut scan.tail_copy, &options).map_err(io)?;
            if scan.leftovers || database.bytes() != scanned_bytes {
                purge_and_verify(&database, &scan.view, heartbeat).map_err(io)?;
            }
            Ok((database, scan))
        })?
    };
    // The commit index hint is stored in two files, and either may be stale after a power failure.
    // Use the later value.
    let hints = [hint, mark_committed].into_iter().flatten();
    scan.view.recover_committed(hints.max_by_key(|(_, index)| *index));
    let ends = scan.view.ends();
    committed.set_durable(ends.last);
    let mark = Mark {
        last: ends.last,
        committed: scan.view.committed,
        creating: false,
        ring_start: ring.as_ref().map(Ring::start),
        ring_blocks: 0,
        tail_copy: scan.tail_copy,
    };
    mark_file.share_sync(&dir.join(MARK_FILE), &log_dir.join("db"));
    // The ring restarts at a new position, which both slots must record.
    for _ in 0..=usize::from(ring.is_some()) {
        let written = mark_file.write(&mark, false);
        written.map_err(|error| OpenError::io(MARK_FILE, error))?;
    }
    scan.view.vote = vote;
    Ok(OpenedLog {
        database,
        view: scan.view,
        mark_file,
        tail_copy: mark.tail_copy,
        ring,
        committed,
    })
}

/// Opens the high-water mark file. If the file is missing and `may_create` is set, creates it as
/// the first step in creating a new log.
///
/// If an earlier attempt to create the log was interrupted, the partial log is deleted. This is
/// safe because it was never used.
fn open_mark(
    files: &dyn Files,
    dir: &Path,
    may_create: bool,
) -> Result<(MarkFile, Mark), OpenError> {
    let path = dir.join(MARK_FILE);
    let log_dir = dir.join(LOG_DIR);
    let (file, mark) = match MarkFile::open(&path)? {
        Some(found) => found,
        None if !may_create || log_dir.join("db").exists() => {
            let reason = "the file is missing, but this data directory has been used before";
            return Err(OpenError::damaged(MARK_FILE, reason));
        }
        None => {
            let created = MarkFile::create(files, &path)?;
            let parent = dir.parent().map_or(Ok(()), sync);
            parent.map_err(|error| OpenError::io(MARK_FILE, error))?;
            created
        }
    };
    if mark.creating {
        if !may_create {
            let reason = "this node has been started before, but its Raft log is not fully \
                initialized";
            return Err(OpenError::damaged(LOG_DIR, reason));
        }
        let removed = if_present(fs::remove_dir_all(log_dir));
        removed.map_err(|error| OpenError::io(LOG_DIR, error))?;
    }
    Ok((file, mark))
}

/// Opens the database and scans every record. sled can panic or hang, so this must run under the
/// watchdog.
fn read_all(
    dir: &Path,
    options: &LogOptions,
    heartbeat: &dyn Fn(),
) -> Result<(Database, Scan), OpenError> {
    let io = |error| OpenError::io(LOG_DIR, error);
    let log_dir = dir.join(LOG_DIR);
    before_open(&log_dir).map_err(io)?;
    let database = Database::open(&log_dir, options).map_err(map_sled_error)?;
    heartbeat();
    database.check_no_blobs().map_err(|error| OpenError::damaged(LOG_DIR, error.to_string()))?;
    let mut scan = Scan::new(database.purged().map_err(io)?, options);
    for (count, item) in database.scan().enumerate() {
        let (key, value) = item.map_err(|error| io(error.into()))?;
        database.add_bytes(&value);
        if count % RECORDS_PER_HEARTBEAT == 0 {
            heartbeat();
        }
        let record = Record::stored(&key, &value).map_err(io)?;
        scan.push(&record).map_err(io)?;
    }
    Ok((database, scan))
}

/// Prepares sled's directory in case the previous process was killed. Removes incomplete sled
/// snapshots and syncs the data file.
///
/// The sync is needed because some of the data may exist only in the page cache, and sled is about
/// to write files that depend on that data.
fn before_open(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(entry.path())?;
        }
    }
    if_present(sync(&dir.join("db"))).map(drop)
}

/// Validates the recovered log against the high-water mark and the vote.
fn check(view: &View, durable: Option<Position>, voted: bool) -> Result<(), OpenError> {
    let last = view.ends().last;
    if let Some((term, index)) = durable {
        let end = match last {
            None => "is empty".to_owned(),
            Some((_, end)) => format!("ends at entry {end}"),
        };
        if last.is_none_or(|(_, end)| end < index) {
            let reason = format!("the log {end}, but entry {index} was previously synced to disk");
            return Err(OpenError::damaged(LOG_DIR, reason));
        }
        // Skip the term check if the entry has been purged, in which case `term_at` returns `None`.
        if let Some(found) = view.term_at(index)
            && found != term
        {
            let reason = format!(
                "entry {index} has term {found}, but the high-water mark records term {term}"
            );
            return Err(OpenError::damaged(LOG_DIR, reason));
        }
    }
    // A node always saves a vote before it accepts an entry from an elected leader, so a log with
    // such entries must have a vote. Term 0 is exempt because it contains only the initial
    // membership entry.
    if !voted && last.is_some_and(|(term, _)| term > 0) {
        let reason = "the vote file is missing, although the log contains entries from an elected \
            leader; a node always saves a vote before accepting such entries";
        return Err(OpenError::damaged(VOTE_FILE, reason));
    }
    Ok(())
}

/// Completes recovery in three steps:
///
/// - Restores the `missing` records, which survived only in the high-water mark file.
/// - Removes the entries from index `next`, such as one that was only partially written.
/// - Syncs the log, because a killed process can leave entries that are readable but not yet
///   durable.
fn finish_recovery(
    dir: &Path,
    database: &Database,
    next: u64,
    missing: &[Record],
) -> io::Result<()> {
    if !missing.is_empty() {
        tracing::warn!(
            records = missing.len(),
            "the newest log records were missing from the database and have been restored from \
             {MARK_FILE}. This is normal after a power failure; otherwise, it means that the disk \
             has lost data"
        );
    }
    missing.iter().try_for_each(|record| database.put(record))?;
    database.truncate_from(next)?;
    database.sync_all()?;
    let log_dir = dir.join(LOG_DIR);
    sync(&log_dir.join("conf"))?;
    sync(&log_dir)?;
    sync(dir)
}

/// Writes the entries that were recovered from the write-ahead ring to the database.
fn save_replayed(
    database: &Database,
    entries: &[LogEntry],
    tail_copy: &mut TailCopy,
    options: &LogOptions,
) -> io::Result<()> {
    let mut save = |record: Record| {
        database.put(&record)?;
        tail_copy.push(&[record], options.sizes.tail_copy);
        database.sync()
    };
    let mut packer = Packer::new(options.sizes.flush_record(), 0);
    for entry in entries {
        packer.push(entry, &mut save)?;
    }
    packer.finish().map_or(Ok(()), save)
}

/// Finishes an interrupted purge, and then reads every entry back.
///
/// Damage can make sled forget part of a page split or merge. The tree still passes the scan, but
/// the writes of recovery can then make entries unreachable.
fn purge_and_verify(database: &Database, view: &View, heartbeat: &dyn Fn()) -> io::Result<()> {
    let mut next = view.ends().purged.map_or(0, |(_, index)| index + 1);
    while database.purge_some(next)? {
        heartbeat();
    }
    while next < view.next() {
        let page = database.read(&(next..view.next()), BYTES_PER_HEARTBEAT)?;
        next += page.entries.len() as u64;
        heartbeat();
    }
    Ok(())
}

fn map_sled_error(error: sled::Error) -> OpenError {
    match error {
        sled::Error::Io(error) if error.to_string().contains("could not acquire lock") => {
            OpenError::new(LOG_DIR, Cause::InUse)
        }
        sled::Error::Io(error) => OpenError::io(LOG_DIR, error),
        error => {
            let reason = format!("sled failed to open the database: {error}");
            OpenError::damaged(LOG_DIR, reason)
        }
    }
}
