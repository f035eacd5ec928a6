//! Tests of both log implementations in the absence of faults.

use std::collections::HashMap;

use super::super::*;
use super::support::*;

/// Runs a test against the in-memory log, and against the sled log with both production and small
/// size limits.
fn for_each_log(test: impl Fn(&dyn Log)) {
    test(&MemoryLog::new());
    let dir = TestDir::new();
    test(&dir.open());
    let dir = TestDir::new();
    test(&dir.open_small());
}

fn put(log: &dyn Log, entries: Vec<LogEntry>) {
    let (done, ack) = waiter();
    log.append(entries, done).unwrap();
    wait(&ack).unwrap();
}

fn truncate(log: &dyn Log, after: Option<u64>) {
    let (done, ack) = waiter();
    log.truncate_after(after, done);
    wait(&ack).unwrap();
}

fn purge(log: &dyn Log, upto: Position) {
    let (done, ack) = waiter();
    log.purge(upto, done);
    wait(&ack).unwrap();
}

fn indexes(log: &dyn Log, range: std::ops::Range<u64>, max_bytes: usize) -> Vec<u64> {
    let entries = log.read(range, max_bytes).unwrap();
    entries.iter().map(|entry| entry.index).collect()
}

#[test]
fn new_log_is_empty() {
    for_each_log(|log| {
        assert_eq!(log.ends(), LogEnds::default());
        assert_eq!(log.read(0..10, 100).unwrap(), []);
        assert_eq!((log.vote(), log.committed(), log.term_at(0)), (None, None, None));
        assert_eq!(log.bytes(), 0);
    });
}

#[test]
fn appended_entries_are_readable_immediately() {
    for_each_log(|log| {
        let (done, ack) = waiter();
        log.append(entries(1, 0..50, 100), done).unwrap();
        assert_eq!(log.read(0..100, usize::MAX).unwrap(), entries(1, 0..50, 100));
        assert_eq!(log.ends().last, Some((1, 49)));
        wait(&ack).unwrap();
    });
}

#[test]
fn read_respects_byte_limit_after_first_entry() {
    for_each_log(|log| {
        put(log, entries(1, 0..20, 100));
        assert_eq!(indexes(log, 3..20, 1), [3]);
        assert_eq!(indexes(log, 3..20, 199), [3]);
        assert_eq!(indexes(log, 3..20, 200), [3, 4]);
        assert_eq!(indexes(log, 18..99, 1000), [18, 19]);
        assert_eq!(indexes(log, 5..5, 100), [0u64; 0]);
        #[allow(clippy::reversed_empty_ranges)]
        {
            assert_eq!(indexes(log, 7..5, 100), [0u64; 0]);
        }
    });
}

#[test]
fn non_contiguous_append_is_rejected() {
    for_each_log(|log| {
        put(log, entries(1, 0..3, 10));
        for wrong in
            [vec![entry(1, 4, 10)], vec![entry(1, 2, 10)], vec![entry(1, 3, 10), entry(1, 5, 10)]]
        {
            let error = log.append(wrong, Box::new(|_| unreachable!())).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        }
        assert_eq!(log.ends().last, Some((1, 2)));
        put(log, entries(1, 3..4, 10));
    });
}

#[test]
fn conflicting_suffix_is_replaced() {
    for_each_log(|log| {
        put(log, entries(1, 0..30, 100));
        put(log, entries(2, 30..40, 100));
        truncate(log, Some(12));
        assert_eq!(log.ends().last, Some((1, 12)));
        assert_eq!((log.term_at(12), log.term_at(13)), (Some(1), None));
        put(log, entries(3, 13..50, 100));
        let mut expected = entries(1, 0..13, 100);
        expected.extend(entries(3, 13..50, 100));
        assert_eq!(log.read(0..99, usize::MAX).unwrap(), expected);
        truncate(log, None);
        assert_eq!(log.ends(), LogEnds::default());
        put(log, entries(4, 0..2, 100));
        assert_eq!(indexes(log, 0..9, 1000), [0, 1]);
    });
}

#[test]
fn purge_removes_entries_and_records_position() {
    for_each_log(|log| {
        put(log, entries(1, 0..30, 100));
        put(log, entries(2, 30..60, 100));
        purge(log, (1, 14));
        assert_eq!(log.ends(), LogEnds { purged: Some((1, 14)), last: Some((2, 59)) });
        assert_eq!(indexes(log, 0..18, usize::MAX), [15, 16, 17]);
        assert_eq!((log.term_at(13), log.term_at(14), log.term_at(15)), (None, Some(1), Some(1)));
        // Purging to an earlier index is a no-op. Truncating below the purged index removes all
        // remaining entries.
        purge(log, (1, 3));
        assert_eq!(log.ends().purged, Some((1, 14)));
        truncate(log, Some(2));
        assert_eq!(log.ends().last, Some((1, 14)));
        put(log, entries(3, 15..17, 100));
        assert_eq!(indexes(log, 0..99, usize::MAX), [15, 16]);
    });
}

#[test]
fn purge_past_end_advances_log() {
    for_each_log(|log| {
        put(log, entries(1, 0..10, 100));
        purge(log, (4, 99));
        assert_eq!(log.ends(), LogEnds { purged: Some((4, 99)), last: Some((4, 99)) });
        put(log, entries(4, 100..103, 100));
        assert_eq!(indexes(log, 0..999, usize::MAX), [100, 101, 102]);
    });
}

#[test]
fn log_state_survives_restart() {
    for options in [LogOptions::default(), small()] {
        let dir = TestDir::new();
        let mut expected = Vec::new();
        {
            let log = dir.try_open(&options).unwrap();
            log.vote_sync(b"vote of term 2");
            for start in (0..400).step_by(40) {
                log.append_sync(entries(1, start..start + 40, 60));
            }
            log.append_sync(entries(2, 400..410, 2000));
            log.purge_sync((1, 33));
            log.save_committed(Some((1, 300)));
            expected.extend(entries(1, 34..400, 60));
            expected.extend(entries(2, 400..410, 2000));
            assert_eq!(log.all(), expected);
        }
        for _ in 0..2 {
            let log = dir.try_open(&options).unwrap();
            assert_eq!(log.ends(), LogEnds { purged: Some((1, 33)), last: Some((2, 409)) });
            assert_eq!(log.all(), expected);
            assert_eq!(log.vote().unwrap(), "vote of term 2");
            assert_eq!(log.committed(), Some((1, 300)));
            assert_eq!((log.term_at(34), log.term_at(400)), (Some(1), Some(2)));
        }
    }
}

#[test]
fn large_entry_is_split_across_records() {
    let dir = TestDir::new();
    let sizes = [1, 119 << 10, (120 << 10) - 52, (120 << 10) - 51, 1 << 20, 3 << 20, 17];
    let large: Vec<_> = (0..).zip(sizes).map(|(index, size)| entry(1, index, size)).collect();
    {
        let log = dir.open();
        log.vote_sync(b"vote");
        log.append_sync(large.clone());
    }
    let log = dir.try_open(&LogOptions { recent_bytes: 0, ..LogOptions::default() }).unwrap();
    assert_eq!(log.all(), large);
    assert_eq!(log.read(4..6, 10).unwrap(), large[4..5]);
    log.truncate_sync(Some(4));
    assert_eq!(log.all(), large[..5]);
    log.purge_sync((1, 4));
    assert_eq!(log.all(), []);
}

#[test]
fn byte_count_tracks_live_records() {
    let dir = TestDir::new();
    let log = dir.open();
    log.vote_sync(b"vote");
    log.append_sync(entries(1, 0..100, 1000));
    let full = log.bytes();
    assert!((100_000..110_000).contains(&full), "{full}");
    log.truncate_sync(Some(49));
    let half = log.bytes();
    assert!((50_000..55_000).contains(&half), "{half}");
    log.purge_sync((1, 49));
    let mut waits = 0;
    while log.bytes() > 0 {
        std::thread::sleep(std::time::Duration::from_millis(5));
        waits += 1;
        assert!(waits < 1000, "timed out waiting for the purge to finish");
    }
    drop(log);
    assert_eq!(dir.open().bytes(), 0);
}

#[test]
fn pipelined_appends_are_acknowledged_in_order() {
    let dir = TestDir::new();
    let log = Arc::new(dir.open());
    let (tx, rx) = std::sync::mpsc::channel();
    log.vote_sync(b"vote");
    let count = 2000;
    for index in 0..count {
        let tx = tx.clone();
        let weak_log = Arc::downgrade(&log);
        log.append(
            vec![entry(1, index, 150)],
            Box::new(move |result| {
                result.unwrap();
                let readable =
                    weak_log.upgrade().map(|log| log.read(index..index + 1, 1).unwrap().len());
                tx.send((index, readable)).unwrap();
            }),
        )
        .unwrap();
    }
    for index in 0..count {
        let (rx, readable) = rx.recv_timeout(std::time::Duration::from_secs(30)).unwrap();
        assert_eq!(rx, index);
        assert_eq!(readable, Some(1));
    }
    drop(log);
    assert_eq!(dir.open().all(), entries(1, 0..count, 150));
}

#[test]
fn concurrent_readers_see_contiguous_consistent_entries() {
    let dir = TestDir::new();
    let log = Arc::new(dir.open_small());
    log.vote_sync(b"vote");
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let readers: Vec<_> = (0..3)
        .map(|seed| {
            let (log, stop) = (Arc::clone(&log), Arc::clone(&stop));
            std::thread::spawn(move || {
                let mut rng = SplitMix64(seed);
                let mut reads = 0;
                while !stop.load(std::sync::atomic::Ordering::SeqCst) {
                    let Some((_, last)) = log.ends().last else {
                        continue;
                    };
                    let start = rng.next_below(last + 1);
                    let got = log.read(start..start + 200, 20_000).unwrap();
                    let mut terms = HashMap::new();
                    for (at, found) in got.iter().enumerate() {
                        assert_eq!(found.index, got[0].index + at as u64);
                        assert_eq!(*found, entry(found.term, found.index, found.payload.len()));
                        terms.insert(found.term, found.index);
                    }
                    assert!(got.windows(2).all(|pair| pair[0].term <= pair[1].term));
                    reads += 1;
                }
                assert!(reads > 10);
            })
        })
        .collect();
    let mut rng = SplitMix64(9);
    let (mut next, mut purged) = (0, 0);
    for term in 1..120 {
        for _ in 0..5 {
            let count = 1 + rng.next_below(30);
            log.append_sync(entries(term, next..next + count, 90));
            next += count;
        }
        let keep = next - rng.next_below(60.min(next - purged));
        log.truncate_sync(Some(keep - 1));
        next = keep;
        if term % 10 == 0 {
            purged = next / 2;
            log.purge_sync((log.term_at(purged).unwrap(), purged));
        }
    }
    stop.store(true, std::sync::atomic::Ordering::SeqCst);
    for reader in readers {
        reader.join().unwrap();
    }
}
