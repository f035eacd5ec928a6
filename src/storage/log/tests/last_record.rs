//! Tests that corrupt the log's files immediately after an append is acknowledged. After any single
//! corruption, the log must either contain every acknowledged entry or fail to open.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use super::super::*;
use super::support::*;

/// The contents of a data directory, keyed by relative path.
type Files = BTreeMap<String, Vec<u8>>;

/// The state of the disk at the moment an append is acknowledged.
struct AckedState {
    /// The number of acknowledged entries.
    entries: u64,
    /// The offsets in sled's data file that changed since the previous acknowledgment.
    changed: Vec<usize>,
    /// The files as they would be if the process were killed. Includes unsynced writes, which
    /// survive in the page cache.
    after_kill: Files,
    /// The files as they would be after a power failure. Includes only synced writes.
    after_power_loss: Files,
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Flipped(usize, u8),
    ZeroedFrom(usize),
    TruncatedAt(usize),
    Removed,
}

impl Damage {
    fn apply(self, files: &mut Files, name: &str) {
        let bytes = files.get_mut(name).unwrap();
        match self {
            Self::Flipped(at, bit) => bytes[at] ^= 1 << bit,
            Self::ZeroedFrom(at) => bytes[at..].fill(0),
            Self::TruncatedAt(at) => bytes.truncate(at),
            Self::Removed => drop(files.remove(name)),
        }
    }
}

const DB: &str = "log/db";
const MARK: &str = "log.mark";

fn read(root: &Path) -> Files {
    let dirs = [("", root.to_owned()), ("log/", root.join("log"))];
    let mut files = Files::new();
    for (prefix, dir) in dirs {
        for entry in fs::read_dir(dir).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            if entry.file_type().unwrap().is_file() && !name.ends_with(".generating") {
                files.insert(format!("{prefix}{name}"), fs::read(entry.path()).unwrap());
            }
        }
    }
    files
}

fn dir_with_files(files: &Files) -> TestDir {
    let dir = TestDir::new();
    fs::create_dir_all(dir.path().join("log/blobs")).unwrap();
    for (name, bytes) in files {
        fs::write(dir.path().join(name), bytes).unwrap();
    }
    dir
}

/// Appends a series of batches, and captures the state of the disk as each one is acknowledged.
/// Each element of `appends` lists the entry lengths for one batch.
fn acked_states(appends: &[&[usize]]) -> Vec<AckedState> {
    let dir = TestDir::new();
    let synced: Arc<Mutex<Files>> = Arc::default();
    let (root, into) = (dir.path(), Arc::clone(&synced));
    let mark_pending = AtomicBool::new(false);
    let options = LogOptions {
        probe: Probe(Some(Arc::new(move |step| {
            let names = match step {
                LogStep::MarkWritten => {
                    mark_pending.store(true, Ordering::SeqCst);
                    return Ok(());
                }
                LogStep::Synced if mark_pending.swap(false, Ordering::SeqCst) => &[DB, MARK][..],
                LogStep::Synced => &[DB],
                LogStep::MarkSynced => &[MARK],
                _ => return Ok(()),
            };
            for name in names {
                let bytes = fs::read(root.join(name)).unwrap();
                into.lock().unwrap().insert((*name).to_owned(), bytes);
            }
            Ok(())
        }))),
        ..small()
    };
    let log = dir.try_open(&options).unwrap();
    log.vote_sync(b"vote");
    // Write initial entries so that intact data precedes the damaged region.
    for start in (0..100).step_by(10) {
        log.append_sync(entries(1, start..start + 10, 100));
    }
    let (mut next, mut before) = (100, read(&dir.path()).remove(DB).unwrap());
    let mut acked_states = Vec::new();
    for lengths in appends {
        let appended = (next..).zip(*lengths).map(|(index, length)| entry(1, index, *length));
        let (tx, rx) = std::sync::mpsc::channel();
        let (root, synced) = (dir.path(), Arc::clone(&synced));
        let done: Done = Box::new(move |result| {
            result.unwrap();
            let after_kill = read(&root);
            let mut after_power_loss = after_kill.clone();
            after_power_loss.extend(synced.lock().unwrap().clone());
            tx.send((after_kill, after_power_loss)).unwrap();
        });
        log.append(appended.collect(), done).unwrap();
        let (after_kill, after_power_loss) =
            rx.recv_timeout(std::time::Duration::from_secs(30)).unwrap();
        next += lengths.len() as u64;
        before.resize(after_kill[DB].len(), 0);
        let pairs = before.iter().zip(&after_kill[DB]).enumerate();
        let changed = pairs.filter(|(_, (old, new))| old != new);
        acked_states.push(AckedState {
            entries: next,
            changed: changed.map(|(at, _)| at).collect(),
            after_kill: after_kill.clone(),
            after_power_loss,
        });
        before.clone_from(&after_kill[DB]);
    }
    acked_states
}

/// Opens a damaged log. Returns `true` if the log recovers all acknowledged entries, or `false` if
/// opening it fails with a damage error. Panics on any other outcome.
fn recovers(state: &AckedState, files: &Files, lengths: &[&[usize]], context: &str) -> bool {
    let dir = dir_with_files(files);
    match dir.try_open(&small()) {
        Err(error) => {
            assert!(error.damage().is_some(), "{context}: {error}");
            false
        }
        Ok(log) => {
            let lengths = lengths.iter().flat_map(|lengths| lengths.iter().copied());
            let appended = (100..state.entries).zip(lengths);
            let appended = appended.map(|(index, length)| entry(1, index, length));
            let expected: Vec<_> = entries(1, 0..100, 100).into_iter().chain(appended).collect();
            let found = log.all();
            assert!(
                found == expected,
                "{context}: {} entries were acknowledged, but {} were recovered",
                expected.len(),
                found.len()
            );
            true
        }
    }
}

/// Entry lengths for each batch. The batches cover four cases: a single entry, several entries in
/// one record, several entries in multiple records, and one entry split across many records. The
/// last two are too large to be backed up in the high-water mark file.
const APPENDS: [&[usize]; 7] = [&[90], &[90], &[60; 5], &[90; 20], &[90], &[9000], &[90]];

#[test]
fn single_corruption_never_silently_loses_acknowledged_entries() {
    let mut rng = SplitMix64(5);
    let mut random_below = |below: usize| usize::try_from(rng.next_below(below as u64)).unwrap();
    for (number, state) in acked_states(&APPENDS).iter().enumerate() {
        for (after, files) in
            [("kill", &state.after_kill), ("power failure", &state.after_power_loss)]
        {
            let mut corruptions = Vec::new();
            for _ in 0..6 {
                let at = state.changed[random_below(state.changed.len())];
                let bit = u8::try_from(random_below(8)).unwrap();
                corruptions.push((DB, Damage::Flipped(at, bit)));
            }
            let first = state.changed[0];
            corruptions.push((DB, Damage::ZeroedFrom(first)));
            corruptions.push((DB, Damage::TruncatedAt(first)));
            let written: Vec<usize> =
                (0..files[MARK].len()).filter(|&at| files[MARK][at] != 0).collect();
            for _ in 0..4 {
                let at = written[random_below(written.len())];
                corruptions.push((MARK, Damage::Flipped(at, 3)));
            }
            let half = files[MARK].len() / 2;
            corruptions.push((MARK, Damage::ZeroedFrom(random_below(half))));
            corruptions.push((MARK, Damage::TruncatedAt(half)));
            corruptions.push((MARK, Damage::Removed));
            for (name, damage) in corruptions {
                let mut damaged = files.clone();
                damage.apply(&mut damaged, name);
                let context = format!("append {number}, after a {after}, {name} {damage:?}");
                let recovered = recovers(state, &damaged, &APPENDS, &context);
                let has_copy = APPENDS[number].iter().sum::<usize>() < SMALL.tail_copy;
                if has_copy && matches!(damage, Damage::Flipped(..)) {
                    assert!(
                        recovered,
                        "{context}: open failed although the records are stored twice"
                    );
                }
            }
        }
    }
}

/// Creates a log with 20 entries, each small enough to be backed up in the high-water mark file.
fn twenty_entry_log(dir: &TestDir) -> SledLog {
    let log = dir.open_small();
    log.vote_sync(b"vote");
    for index in 0..20 {
        log.append_sync(vec![entry(1, index, 60)]);
    }
    log
}

#[test]
fn damaged_slot_does_not_restore_truncated_entries() {
    let dir = TestDir::new();
    let log = twenty_entry_log(&dir);
    log.truncate_sync(Some(15));
    let after_kill = dir.copy();
    drop(log);
    for dir in [after_kill, dir] {
        for slot in [0, 4096] {
            let copy = dir.copy();
            overwrite(&copy.path().join(MARK), slot, &[0x77; 52]);
            let log = copy.open_small();
            assert_eq!(log.all(), entries(1, 0..16, 60), "slot at {slot}");
        }
    }
}

#[test]
fn damaged_slot_does_not_restore_purged_entries() {
    let dir = TestDir::new();
    let log = twenty_entry_log(&dir);
    log.purge_sync((2, 30));
    let after_kill = dir.copy();
    drop(log);
    for dir in [after_kill, dir] {
        for slot in [0, 4096] {
            let copy = dir.copy();
            overwrite(&copy.path().join(MARK), slot, &[0x77; 52]);
            let log = copy.open_small();
            assert_eq!((log.ends().last, log.all()), (Some((2, 30)), vec![]));
            log.append_sync(vec![entry(2, 31, 60)]);
            drop(log);
            assert_eq!(copy.open_small().all(), [entry(2, 31, 60)]);
        }
    }
}

#[test]
fn tail_copy_restores_log_after_clean_restarts() {
    let dir = TestDir::new();
    drop(twenty_entry_log(&dir));
    for restarts in 0..3 {
        let copy = dir.copy();
        let db = copy.path().join(DB);
        let bytes = fs::read(&db).unwrap();
        let end = bytes.iter().rposition(|&byte| byte != 0).unwrap();
        overwrite(&db, end as u64 - 20, &[0xee; 8]);
        remove_sled_snapshots(&copy);
        let log = copy.open_small();
        assert_eq!(log.all(), entries(1, 0..20, 60), "{restarts} restarts");
        // The recovered log must accept new writes.
        log.append_sync(vec![entry(1, 20, 60)]);
        drop(log);
        assert_eq!(copy.open_small().all(), entries(1, 0..21, 60));
        drop(dir.open_small());
    }
}

#[test]
fn commit_hint_survives_kill_and_tolerates_damage() {
    let dir = TestDir::new();
    let log = twenty_entry_log(&dir);
    log.save_committed(Some((1, 17)));
    let after_kill = dir.copy();
    let hint = after_kill.path().join("log.committed");
    let whole = fs::read(&hint).unwrap();
    assert_eq!(after_kill.open_small().committed(), Some((1, 17)));
    for bytes in [&whole[..30], &[0x5a; 52], &[]] {
        fs::write(&hint, bytes).unwrap();
        // With the hint file damaged, the commit index is recovered from the high-water mark file.
        assert_eq!(after_kill.open_small().committed(), Some((1, 17)));
    }
    log.save_committed(Some((1, 40)));
    assert_eq!(
        dir.copy().open_small().committed(),
        Some((1, 19)),
        "the hint must be clamped to the end of the log"
    );
    drop(log);

    // A new log ignores the hint left by a previous log in the same directory.
    let new = TestDir::new();
    fs::create_dir_all(new.path()).unwrap();
    fs::write(new.path().join("log.committed"), whole).unwrap();
    assert_eq!(twenty_entry_log(&new).committed(), None);
    assert_eq!(new.open_small().committed(), None);
}
