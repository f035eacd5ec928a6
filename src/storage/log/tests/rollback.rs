//! Tests that replace some of the log's files with older copies. The log must either contain every
//! committed entry or fail to open.

use std::fs;
use std::sync::mpsc::channel;

use super::super::*;
use super::support::*;

const FILES: [&str; 4] = ["log", "log.mark", "log.ring", "log.committed"];

/// Appends and commits the next entry, and returns the directory as a kill would then leave it.
fn commit_and_kill(log: &SledLog, dir: &TestDir, length: usize) -> TestDir {
    let index = log.ends().last.map_or(0, |(_, index)| index + 1);
    let ((paused, is_paused), (resume, resumed)) = (channel(), channel::<()>());
    // The callback blocks the storage thread, so that no flush interferes with the copy.
    let done = move |result| {
        paused.send(result).unwrap();
        resumed.recv().unwrap();
    };
    let appended = log.append(vec![entry(1, index, length)], Box::new(done));
    appended.unwrap();
    wait(&is_paused).unwrap();
    log.save_committed(Some((1, index)));
    let killed = dir.copy();
    resume.send(()).unwrap();
    killed
}

/// Moves the ring's entries to sled with a truncation that removes nothing.
fn flush_ring(log: &SledLog) {
    log.truncate_sync(log.ends().last.map(|(_, index)| index));
}

fn with_older(current: &TestDir, older: &TestDir, names: &[&str]) -> TestDir {
    let (mixed, older) = (current.copy(), older.copy());
    for name in names {
        let (from, to) = (older.path().join(name), mixed.path().join(name));
        fs::rename(&to, older.path().join(format!("{name}.current"))).unwrap();
        if from.exists() {
            fs::rename(from, to).unwrap();
        }
    }
    mixed
}

/// Returns copies of a log at five points in time. Each has one more entry than the previous one.
fn history() -> Vec<TestDir> {
    let dir = TestDir::new();
    let log = dir.open_small();
    log.vote_sync(b"vote");
    let mut copies = vec![commit_and_kill(&log, &dir, 50)];
    log.enable_ring();
    copies.push(commit_and_kill(&log, &dir, 50));
    flush_ring(&log);
    // This entry is too large for the ring.
    copies.push(commit_and_kill(&log, &dir, 10_000));
    copies.push(commit_and_kill(&log, &dir, 50));
    copies.push(commit_and_kill(&log, &dir, 50));
    copies
}

#[test]
fn older_files_never_lose_committed_entries_silently() {
    let copies = history();
    for (last, current) in copies.iter().enumerate().skip(1) {
        for (age, older) in copies[..last].iter().enumerate() {
            // Every subset of the files, except for the commit hint.
            for subset in 0..8 {
                let names = (0..3).filter(|bit| (subset >> bit) & 1 == 1);
                let names: Vec<_> = names.map(|bit| FILES[bit]).collect();
                let context = format!("{names:?} of copy {age} in copy {last}");
                match with_older(current, older, &names).try_open(&small()) {
                    Ok(log) => assert_eq!(log.all().len(), last + 1, "{context}"),
                    Err(error) => {
                        assert!(
                            error.damage().is_some() && !names.is_empty(),
                            "{context}: {error}"
                        );
                    }
                }
            }
        }
    }
}

/// A power failure can lose every update of the commit hint.
#[test]
fn older_commit_hint_is_harmless() {
    let copies = history();
    for older in &copies {
        let mixed = with_older(&copies[4], older, &["log.committed"]);
        assert_eq!(mixed.open_small().all().len(), 5);
    }
}

#[test]
fn older_ring_is_detected_without_the_commit_hint() {
    let dir = TestDir::new();
    let log = dir.open_small();
    log.vote_sync(b"vote");
    let without_ring = commit_and_kill(&log, &dir, 50);
    log.enable_ring();
    let older = commit_and_kill(&log, &dir, 50);
    commit_and_kill(&log, &dir, 50);
    flush_ring(&log);
    let current = commit_and_kill(&log, &dir, 50);
    for (older, names, outdated) in [
        (&older, &["log.ring"][..], "log.ring"),
        (&older, &["log.ring", "log"], "log.ring"),
        (&older, &["log.ring", "log.mark"], "log.ring"),
        (&without_ring, &["log.mark", "log"], "log.mark"),
        (&without_ring, &["log.mark", "log.ring"], "log.mark"),
    ] {
        let mixed = with_older(&current, older, &[names, &["log.committed"]].concat());
        let error = mixed.try_open(&small()).err().map(|e| e.to_string());
        let expected = format!("{outdated} is damaged: the file is older");
        let is_detected = error.as_ref().is_some_and(|text| text.contains(&expected));
        assert!(is_detected, "{names:?}: {error:?}");
    }
}

#[test]
fn commit_index_ahead_of_the_disk_is_not_a_rollback() {
    let dir = TestDir::new();
    let log = dir.open_small();
    log.vote_sync(b"vote");
    log.append_sync(entries(1, 0..10, 50));
    // A quorum of other nodes can commit an entry before this node has synced it.
    log.save_committed(Some((1, 20)));
    assert_eq!(dir.copy().open_small().all().len(), 10);
    // After a log loss on other nodes, a leader can overwrite committed entries.
    log.truncate_sync(Some(4));
    assert_eq!(dir.copy().open_small().all().len(), 5);
}
