//! Tests of the order of writes and syncs, and of group commit.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::super::mark::MarkFile;
use super::super::*;
use super::support::*;

fn options_with_probe(steps: &StepRecorder) -> LogOptions {
    LogOptions { probe: steps.probe(), ..small() }
}

/// Appends three entries of the given length, and returns the storage steps taken before and after
/// the acknowledgment.
fn steps_of(length: usize) -> (Vec<LogStep>, Vec<LogStep>) {
    let dir = TestDir::new();
    let steps = StepRecorder::default();
    let log = dir.try_open(&options_with_probe(&steps)).unwrap();
    log.vote_sync(b"vote");
    steps.take();
    let (tx, rx) = std::sync::mpsc::channel();
    let seen = steps.clone();
    let done: Done = Box::new(move |result| {
        result.unwrap();
        tx.send(seen.take()).unwrap();
    });
    log.append(entries(1, 0..3, length), done).unwrap();
    let before = rx.recv_timeout(Duration::from_secs(30)).unwrap();
    log.save_committed(Some((1, 2)));
    std::thread::sleep(Duration::from_millis(50));
    (before, steps.take())
}

#[test]
fn small_batch_writes_mark_concurrently_with_records() {
    let (mut before, after) = steps_of(50);
    let position = |wanted| before.iter().position(|step| *step == wanted).unwrap();
    assert!(
        position(LogStep::MarkBegun) < position(LogStep::Synced),
        "the mark write must start before the record is synced: {before:?}"
    );
    before.retain(|step| !matches!(step, LogStep::MarkBegun | LogStep::MarkSynced));
    assert_eq!(before, [LogStep::Put, LogStep::Flushed, LogStep::Synced]);
    assert_eq!(after, [], "an idle log must not write");
}

#[test]
fn large_batch_writes_mark_after_records() {
    let (before, after) = steps_of(700);
    assert_eq!(
        before,
        [
            LogStep::Put,
            LogStep::Put,
            LogStep::Put,
            LogStep::Flushed,
            LogStep::Synced,
            LogStep::MarkBegun,
            LogStep::MarkSynced
        ]
    );
    assert_eq!(after, [], "an idle log must not write");
}

#[test]
fn append_is_acknowledged_only_after_mark() {
    let dir = TestDir::new();
    let log = dir.open();
    log.vote_sync(b"vote");
    for round in 0..20 {
        let path = dir.path().join("log.mark");
        let (done, mark) = std::sync::mpsc::channel();
        // Make every fourth batch too large to be backed up in the high-water mark file.
        let length = if round % 4 == 3 { 40_000 } else { 50 };
        log.append(
            entries(1, round * 5..round * 5 + 5, length),
            Box::new(move |result| {
                result.unwrap();
                let (_, marked) = MarkFile::open(&path).unwrap().unwrap();
                done.send(marked.end()).unwrap();
            }),
        )
        .unwrap();
        let marked = mark.recv_timeout(Duration::from_secs(30)).unwrap();
        assert_eq!(marked, Some((1, round * 5 + 4)));
    }
}

#[test]
fn queued_appends_are_packed_into_one_record() {
    let dir = TestDir::new();
    let gate = Arc::new(Mutex::new(()));
    let puts = Arc::new(AtomicUsize::new(0));
    let (held, count) = (Arc::clone(&gate), Arc::clone(&puts));
    let options = LogOptions {
        probe: Probe(Some(Arc::new(move |step| {
            if step == LogStep::Put {
                count.fetch_add(1, Ordering::SeqCst);
                drop(held.lock().unwrap());
            }
            Ok(())
        }))),
        ..LogOptions::default()
    };
    let log = dir.try_open(&options).unwrap();
    log.vote_sync(b"vote");
    let closed = gate.lock().unwrap();
    let mut waits = Vec::new();
    for index in 0..1000 {
        let (done, rx) = waiter();
        log.append(vec![entry(1, index, 100)], done).unwrap();
        waits.push(rx);
        if index == 0 {
            while puts.load(Ordering::SeqCst) == 0 {
                std::thread::yield_now();
            }
        }
    }
    drop(closed);
    for rx in waits {
        wait(&rx).unwrap();
    }
    assert_eq!(
        puts.load(Ordering::SeqCst),
        2,
        "expected one record for the first append and one for all queued appends"
    );
}
