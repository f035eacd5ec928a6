//! Damage to the write-ahead ring while it holds the only copies of acknowledged entries.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::channel;

use bytes::Bytes;
use refrain::node::storage::log::{Log as _, LogEntry, SledLog};
use tempfile::TempDir;

use super::copy;
use super::last_record::{open, try_open, wait};

const BLOCK: usize = 4096;
const RING: &str = "node/log.ring";

fn entry(index: u64, length: usize) -> LogEntry {
    LogEntry { term: 1, index, payload: Bytes::from(vec![index.to_le_bytes()[0] | 1; length]) }
}

fn ring_log(dir: &TempDir) -> SledLog {
    let log = open(dir.path());
    log.enable_ring();
    wait(|done| log.save_vote(Bytes::from_static(b"vote"), done));
    log
}

fn append(log: &SledLog, indexes: Range<u64>, length: usize) {
    for index in indexes {
        wait(|done| log.append(vec![entry(index, length)], done).unwrap());
    }
}

/// Appends entries and returns the directory as a kill at the acknowledgment would leave it. The
/// callback runs on the storage thread, so no checkpoint can interfere with the copy.
fn append_and_kill(log: &SledLog, dir: &TempDir, entries: Vec<LogEntry>) -> TempDir {
    let (sender, receiver) = channel();
    let dir = dir.path().to_owned();
    let done = move |result: std::io::Result<()>| sender.send(result.map(|()| copy(&dir))).unwrap();
    log.append(entries, Box::new(done)).unwrap();
    receiver.recv().unwrap().unwrap()
}

/// Returns a copy of `killed` in which the given blocks of the ring are zeroed.
fn without_blocks(killed: &TempDir, blocks: Range<usize>) -> TempDir {
    let damaged = copy(&killed.path().join("node"));
    let mut ring = fs::read(damaged.path().join(RING)).unwrap();
    ring[blocks.start * BLOCK..blocks.end * BLOCK].fill(0);
    fs::write(damaged.path().join(RING), ring).unwrap();
    damaged
}

fn recovered(dir: &Path) -> Result<Vec<LogEntry>, String> {
    let log = try_open(&dir.join("node"))?;
    Ok(log.read(0..u64::MAX, usize::MAX).unwrap())
}

/// Returns a killed log with three entries. They occupy blocks 1 and 2, 3 and 4, and 5 to 8.
fn three_frames() -> (TempDir, Vec<LogEntry>) {
    let dir = tempfile::tempdir().unwrap();
    let log = ring_log(&dir);
    append(&log, 0..2, 100);
    let killed = append_and_kill(&log, &dir, vec![entry(2, 5_000)]);
    (killed, vec![entry(0, 100), entry(1, 100), entry(2, 5_000)])
}

#[test]
fn one_damaged_block_loses_nothing() {
    let (killed, entries) = three_frames();
    for block in 0..12 {
        let found = recovered(without_blocks(&killed, block..block + 1).path());
        let is_complete = found.as_ref() == Ok(&entries);
        assert!(is_complete, "entries were lost with block {block}");
    }
    let found = recovered(without_blocks(&killed, 5..7).path());
    assert!(found == Ok(entries), "the second copy was not used");
}

#[test]
fn losing_both_copies_prevents_a_start() {
    let (killed, _) = three_frames();
    for blocks in [3..5, 5..9, 5..1024, 0..1024] {
        let found = recovered(without_blocks(&killed, blocks.clone()).path());
        let is_rejected = found.is_err_and(|error| error.contains("log.ring is damaged"));
        assert!(is_rejected, "the log opened without blocks {blocks:?}");
    }
    fs::remove_file(killed.path().join(RING)).unwrap();
    let error = recovered(killed.path()).unwrap_err();
    assert!(error.contains("the file is missing"), "{error}");
}

#[test]
fn truncated_entries_are_not_replayed() {
    let dir = tempfile::tempdir().unwrap();
    let log = ring_log(&dir);
    append(&log, 0..20, 100);
    wait(|done| log.truncate_after(Some(15), done));
    let killed = append_and_kill(&log, &dir, Vec::new());
    let count = recovered(killed.path()).unwrap().len();
    assert_eq!(count, 16, "truncated entries reappeared");
}

#[test]
fn wraparound_overwrites_nothing_that_either_mark_slot_needs() {
    let dir = tempfile::tempdir().unwrap();
    let log = ring_log(&dir);
    // Each frame takes 5% of the ring.
    append(&log, 0..54, 100_000);
    let killed = append_and_kill(&log, &dir, vec![entry(54, 100_000)]);
    let entries: Vec<_> = (0..55).map(|index| entry(index, 100_000)).collect();
    for slot in [0, BLOCK] {
        let damaged = copy(&killed.path().join("node"));
        let path = damaged.path().join("node/log.mark");
        let mut mark = fs::read(&path).unwrap();
        mark[slot + 20] ^= 1;
        fs::write(&path, mark).unwrap();
        let is_complete = recovered(damaged.path()).as_ref() == Ok(&entries);
        assert!(is_complete, "entries were lost after a wraparound");
    }
}

#[test]
fn ring_repairs_the_newest_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let log = ring_log(&dir);
    let before = fs::read(dir.path().join("log/db")).unwrap();
    // This is too large for the backup in the high-water mark file.
    append(&log, 0..1, 100_000);
    // A truncation starts with a checkpoint. This one removes nothing.
    wait(|done| log.truncate_after(Some(0), done));
    let killed = append_and_kill(&log, &dir, Vec::new());
    fs::write(killed.path().join("node/log/db"), before).unwrap();
    let is_complete = recovered(killed.path()) == Ok(vec![entry(0, 100_000)]);
    assert!(is_complete, "checkpointed entries were lost");
}
