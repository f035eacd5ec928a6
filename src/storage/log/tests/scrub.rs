//! Deleting purged entries from the log's files.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use super::support::{BlockingLog as _, Model, TestDir, entries, entry, small, wait, waiter};
use crate::log::{Log, LogEntry, LogOptions, LogStep, Probe, SledLog};

const SECRET: &[u8] = b"a command of an erased person";

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn files_with_secret(dir: &TestDir) -> Vec<String> {
    let has_secret =
        |path: &PathBuf| fs::read(path).unwrap().windows(SECRET.len()).any(|bytes| bytes == SECRET);
    let found = files(&dir.path()).into_iter().filter(has_secret);
    let mut names: Vec<_> =
        found.map(|path| path.file_name().unwrap().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Writes entries up to index 19 and purges the first ten, which contain the secret.
fn fill(log: &SledLog) {
    log.vote_sync(b"vote");
    log.enable_ring();
    let secret = |index| LogEntry { payload: SECRET.repeat(10).into(), ..entry(1, index, 0) };
    log.append_sync((0..10).map(secret).chain(entries(1, 10..20, 30)).collect());
    log.purge_sync((1, 9));
}

fn scrub(log: &SledLog) {
    let (done, result) = waiter();
    log.scrub(done);
    wait(&result).unwrap();
}

#[test]
fn scrub_deletes_purged_entries_from_every_file() {
    let dir = TestDir::new();
    let log = dir.open();
    fill(&log);
    let secret = LogEntry { payload: SECRET.repeat(500).into(), ..entry(1, 20, 0) };
    log.append_sync(vec![secret, entry(1, 21, 30)]);
    log.purge_sync((1, 20));
    assert_eq!(files_with_secret(&dir), ["db", "log.mark", "log.ring"]);
    for round in 0..3 {
        scrub(&log);
        assert_eq!(files_with_secret(&dir), [""; 0]);
        log.append_sync(entries(1, 22 + round..23 + round, 30));
    }
    let expected = Model::of(&log);
    drop(log);
    assert_eq!(Model::of(&dir.open()), expected);
}

#[test]
fn crash_at_any_step_of_a_scrub_loses_no_entry() {
    let dir = TestDir::new();
    let copies = Arc::new(Mutex::new(None::<Vec<(LogStep, TestDir)>>));
    let (root, taken) = (dir.path(), Arc::clone(&copies));
    let probe = move |step| {
        if let Some(copies) = &mut *taken.lock().unwrap() {
            let copy = TestDir::new();
            for from in files(&root) {
                let to = copy.path().join(from.strip_prefix(&root).unwrap());
                fs::create_dir_all(to.parent().unwrap()).unwrap();
                fs::copy(from, to).unwrap();
            }
            copies.push((step, copy));
        }
        Ok(())
    };
    let log = dir.try_open(&LogOptions { probe: Probe(Some(Arc::new(probe))), ..small() }).unwrap();
    fill(&log);
    // The first scrub ends the background work of the purge.
    scrub(&log);
    log.append_sync(entries(2, 20..30, 900));
    log.append_sync(entries(2, 30..33, 30));
    let expected = Model::of(&log);
    *copies.lock().unwrap() = Some(Vec::new());
    scrub(&log);
    let copies = copies.lock().unwrap().take().unwrap();
    assert_eq!(copies.iter().filter(|(step, _)| *step == LogStep::Renamed).count(), 2);
    for (step, copy) in copies {
        let log = copy.open_small();
        assert_eq!(Model::of(&log), expected, "after {step:?}");
        assert!(!copy.path().join("log.old").exists() && !copy.path().join("log.new").exists());
    }
}
