//! Replaces sled's directory with a copy of the live entries. sled keeps deleted records in its
//! file until it happens to reuse their space.
//!
//! The copy is complete and durable before the first of two renames. Startup finishes an
//! interrupted swap, or discards a copy whose swap has not begun.

use std::{fs, io, path::Path};

use super::{
    LOG_DIR, LogOptions, LogStep, Position,
    database::Database,
    guard::catch_panic,
    mark::TailCopy,
    record::{Packer, Record},
};
use crate::data_dir::{if_present, sync};

const NEW_DIR: &str = "log.new";
const OLD_DIR: &str = "log.old";

/// Durably copies the entries up to `last` that are not purged. Also returns a backup of the newest
/// records.
pub(super) fn copy(
    dir: &Path,
    source: &Database,
    last: Option<Position>,
    ring_head: Option<u64>,
    options: &LogOptions,
) -> io::Result<(Database, TailCopy)> {
    let path = dir.join(NEW_DIR);
    fs::create_dir(&path)?;
    let copy = catch_panic(|| Ok(Database::open(&path, options)?))?;
    let purged = source.purged()?;
    purged.map_or(Ok(()), |purged| copy.put_purged(purged))?;
    ring_head.map_or(Ok(()), |head| copy.put_ring_head(head))?;
    let mut tail_copy = TailCopy::default();
    let mut put = |record: Record| {
        copy.put(&record)?;
        tail_copy.push(&[record], options.sizes.tail_copy);
        Ok::<_, io::Error>(())
    };
    let [mut next, end] = [purged, last].map(|position| position.map_or(0, |(_, index)| index + 1));
    while next < end {
        let entries = source.read(&(next..end), options.sizes.sync)?.entries;
        next += entries.len() as u64;
        let mut packer = Packer::new(options.sizes.flush_record(), 0);
        for entry in &entries {
            packer.push(entry, &mut put)?;
        }
        packer.finish().map_or(Ok(()), &mut put)?;
        copy.sync()?;
    }
    copy.sync_all()?;
    for path in [&path.join("conf"), &path, dir] {
        sync(path)?;
    }
    Ok((copy, tail_copy))
}

/// Puts the copy in the place of the log.
pub(super) fn swap(dir: &Path, options: &LogOptions) -> io::Result<()> {
    for (from, to) in [(LOG_DIR, OLD_DIR), (NEW_DIR, LOG_DIR)] {
        fs::rename(dir.join(from), dir.join(to))?;
        sync(dir)?;
        options.probe.at(LogStep::Renamed)?;
    }
    Ok(())
}

/// Finishes an interrupted swap, and deletes the directories that are left over.
pub(super) fn clean_up(dir: &Path) -> io::Result<()> {
    let [log, new, old] = [LOG_DIR, NEW_DIR, OLD_DIR].map(|name| dir.join(name));
    if !log.try_exists()? {
        // Without the old directory, the log was lost and the copy may be incomplete.
        if !(old.try_exists()? && new.try_exists()?) {
            return Ok(());
        }
        fs::rename(&new, &log)?;
    }
    for leftover in [old, new] {
        if leftover.try_exists()? {
            sync(dir)?;
            if_present(fs::remove_dir_all(leftover))?;
            sync(dir)?;
        }
    }
    Ok(())
}
