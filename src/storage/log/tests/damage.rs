//! Corruption tests. A damaged, missing or truncated log must fail to open with a clear error,
//! while incomplete unacknowledged writes must be tolerated.

use std::fs;
use std::time::Duration;

use super::super::mark::MarkFile;
use super::super::record::{Packer, key};
use super::super::*;
use super::support::*;
use crate::open_error::{Cause, OpenError};

/// Creates a data directory whose log contains the acknowledged entries `0..count`.
fn populated_dir(count: u64) -> TestDir {
    let dir = TestDir::new();
    let log = dir.open_small();
    log.vote_sync(b"vote");
    for start in (0..count).step_by(10) {
        log.append_sync(entries(1, start..start + 10, 100));
    }
    drop(log);
    dir
}

/// Opens the sled database directly and runs `work` on its records tree.
fn with_raw_sled(dir: &TestDir, work: impl FnOnce(&sled::Tree)) {
    let db = sled::Config::new()
        .path(dir.path().join("log"))
        .segment_size(SMALL.segment)
        .flush_every_ms(None)
        .open()
        .unwrap();
    work(&db.open_tree("records").unwrap());
    db.flush().unwrap();
}

fn open_error(dir: &TestDir) -> OpenError {
    dir.try_open(&small()).err().expect("opening the log should fail")
}

#[track_caller]
fn assert_damaged(dir: &TestDir, expected: &str) {
    let error = open_error(dir);
    let text = error.to_string();
    assert!(error.damage().is_some(), "{text}");
    assert!(text.contains(expected), "expected {expected:?} in:\n{text}");
    assert!(text.contains("refrain cluster remove"), "{text}");
    assert!(text.contains(&dir.path().display().to_string()), "{text}");
}

/// Returns the offset of the last nonzero byte in sled's data file.
fn tail(dir: &TestDir) -> u64 {
    let bytes = fs::read(dir.path().join("log/db")).unwrap();
    let end = bytes.iter().rposition(|&byte| byte != 0).unwrap();
    end as u64
}

#[test]
fn tail_silently_dropped_by_sled_is_detected() {
    let dir = populated_dir(100);
    // Corrupt one message in sled's internal log. When sled finds the checksum mismatch, it
    // discards that message and all later ones.
    overwrite(&dir.path().join("log/db"), tail(&dir) - 20, &[0xee; 8]);
    remove_sled_snapshots(&dir);
    assert_damaged(&dir, "was previously synced to disk");
}

#[test]
fn log_must_reach_high_water_mark() {
    let dir = populated_dir(100);
    let end_before = |next: u64| {
        with_raw_sled(&dir, |records| {
            let doomed: Vec<_> = records.range(key(next, 0)..).keys().collect();
            for key in doomed {
                records.remove(key.unwrap()).unwrap();
            }
        });
    };
    let mark = fs::read(dir.path().join("log.mark")).unwrap();
    end_before(90);
    assert_damaged(&dir, "ends at entry 89, but entry 99 was previously synced to disk");
    end_before(0);
    assert_damaged(&dir, "is empty, but entry 99 was previously synced to disk");
    drop(dir);

    // Recovery keeps entries beyond the high-water mark, even though they may never have been
    // acknowledged.
    let dir = populated_dir(100);
    let log = dir.open_small();
    log.append_sync(entries(1, 100..110, 100));
    drop(log);
    fs::write(dir.path().join("log.mark"), mark).unwrap();
    assert_eq!(dir.open_small().ends().last, Some((1, 109)));
}

#[test]
fn incomplete_unacknowledged_large_entry_is_dropped() {
    let dir = populated_dir(20);
    let mut pieces = Vec::new();
    let large = entry(2, 20, 3000);
    let stored = Packer::new(SMALL.record, 0).push(&large, |record| {
        pieces.push(record);
        Ok::<_, ()>(())
    });
    stored.unwrap();
    assert!(pieces.len() > 3);
    pieces.pop();
    with_raw_sled(&dir, |records| {
        for piece in pieces {
            records.insert(piece.key, &piece.value[..]).unwrap();
        }
    });
    let log = dir.open_small();
    assert_eq!(log.ends().last, Some((1, 19)));
    log.append_sync(vec![entry(3, 20, 2000), entry(3, 21, 20)]);
    drop(log);
    assert_eq!(
        dir.open_small().read(20..30, 9999).unwrap(),
        [entry(3, 20, 2000), entry(3, 21, 20)]
    );
}

#[test]
fn damaged_record_fails_open() {
    let change = |records: &sled::Tree, change: fn(&mut Vec<u8>)| {
        let (key, value) = records.range(key(40, 0)..).next().unwrap().unwrap();
        let mut value = value.to_vec();
        change(&mut value);
        records.insert(key, value).unwrap();
    };
    let dir = populated_dir(100);
    with_raw_sled(&dir, |records| change(records, |value| value[60] ^= 1));
    assert_damaged(&dir, "checksum");
    let dir = populated_dir(100);
    with_raw_sled(&dir, |records| {
        change(records, |value| value.truncate(30));
    });
    assert_damaged(&dir, "truncated");
    let dir = populated_dir(100);
    with_raw_sled(&dir, |records| {
        records.insert(b"something else", b"of no use").unwrap();
    });
    assert_damaged(&dir, "malformed key");
}

#[test]
fn gap_in_log_fails_open() {
    for index in [0, 50] {
        let dir = populated_dir(100);
        with_raw_sled(&dir, |records| {
            let key = records.range(key(index, 0)..).next().unwrap().unwrap().0;
            records.remove(key).unwrap();
        });
        assert_damaged(&dir, "are missing");
    }
}

#[test]
fn replaced_acknowledged_entry_fails_open() {
    let dir = populated_dir(20);
    with_raw_sled(&dir, |records| {
        let mut packer = Packer::new(SMALL.record, 0);
        for entry in entries(2, 10..20, 20) {
            packer.push(&entry, |_| Ok::<_, ()>(())).unwrap();
        }
        let record = packer.finish().unwrap();
        records.insert(record.key, &record.value[..]).unwrap();
    });
    // Acknowledged entries have been replaced by entries from a different term, so opening the log
    // must fail.
    let text = open_error(&dir).to_string();
    assert!(text.contains("term 2") || text.contains("twice"), "{text}");
}

#[test]
fn mark_tolerates_only_one_damaged_slot() {
    let dir = populated_dir(50);
    let path = dir.path().join("log.mark");
    for slot in [0, 4096] {
        overwrite(&path, slot, &[0x77; 52]);
        assert_eq!(dir.open_small().ends().last, Some((1, 49)));
    }
    overwrite(&path, 0, &[0x77; 52]);
    overwrite(&path, 4096, &[0x77; 52]);
    assert_damaged(&dir, "both copies of the high-water mark");
    fs::remove_file(&path).unwrap();
    assert_damaged(&dir, "log.mark is damaged: the file is missing");
}

#[test]
fn missing_files_fail_open() {
    let dir = populated_dir(20);
    fs::rename(dir.path().join("log"), dir.path().join("away")).unwrap();
    assert_damaged(&dir, "`db` file is missing");
    fs::rename(dir.path().join("away"), dir.path().join("log")).unwrap();
    fs::rename(dir.path().join("vote"), dir.path().join("away")).unwrap();
    assert_damaged(&dir, "vote is damaged: the vote file is missing");
    fs::rename(dir.path().join("away"), dir.path().join("vote")).unwrap();
    dir.open_small();

    // An empty directory is reported as damage if the node is known to have had a log.
    let dir = TestDir::new();
    let options = LogOptions { must_exist: true, ..small() };
    let error = dir.try_open(&options).err().unwrap();
    assert!(error.damage().is_some(), "{error}");
}

#[test]
fn interrupted_log_creation_is_restarted() {
    let dir = TestDir::new();
    drop(dir.open_small());
    MarkFile::create(&*dir.files(), &dir.path().join("log.mark")).unwrap();
    fs::write(dir.path().join("log/conf"), b"half a").unwrap();
    let log = dir.open_small();
    assert_eq!(log.ends(), LogEnds::default());
    log.vote_sync(b"vote");
    log.append_sync(entries(1, 0..3, 10));
    drop(log);
    assert_eq!(dir.open_small().all().len(), 3);
}

#[test]
fn incomplete_sled_snapshots_are_removed() {
    let dir = populated_dir(20);
    let path = dir.path().join("log/snap.00000000FFFFFFFF.generating");
    fs::write(&path, b"half").unwrap();
    assert_eq!(dir.open_small().ends().last, Some((1, 19)));
    assert!(!path.exists());
}

#[test]
fn locked_log_is_reported_as_in_use() {
    let dir = populated_dir(20);
    let copy = dir.copy();
    let db = sled::Config::new()
        .path(copy.path().join("log"))
        .segment_size(SMALL.segment)
        .flush_every_ms(None)
        .open()
        .unwrap();
    let error = copy.try_open_once(&small()).err().unwrap();
    assert!(matches!(error.cause(), Cause::InUse));
    drop(db);
    copy.open_small();
}

#[test]
fn hang_during_open_times_out() {
    let dir = populated_dir(20);
    let options = LogOptions {
        open_timeout: Duration::from_millis(50),
        probe: Probe(Some(Arc::new(|step| {
            if step == LogStep::Flushed {
                std::thread::sleep(Duration::from_millis(400));
            }
            Ok(())
        }))),
        ..small()
    };
    let error = dir.try_open(&options).err().unwrap();
    assert!(matches!(error.cause(), Cause::Hung(_)), "{error}");
    std::thread::sleep(Duration::from_millis(600));
}

#[test]
fn garbage_database_file_fails_open() {
    let dir = populated_dir(20);
    fs::write(dir.path().join("log/db"), vec![0x5a; 200_000]).unwrap();
    let error = open_error(&dir);
    assert!(error.damage().is_some(), "{error}");
}

#[test]
fn bit_flip_is_harmless_or_detected() {
    let dir = populated_dir(300);
    let original = dir.open_small().all();
    let db = fs::read(dir.path().join("log/db")).unwrap();
    let used = tail(&dir);
    let mut rng = SplitMix64(77);
    let mut failures = 0;
    for _ in 0..40 {
        let copy = dir.copy();
        let at = rng.next_below(used);
        let byte = db[usize::try_from(at).unwrap()] ^ (1 << rng.next_below(8));
        overwrite(&copy.path().join("log/db"), at, &[byte]);
        if rng.next_below(2) == 0 {
            remove_sled_snapshots(&copy);
        }
        match copy.try_open(&small()) {
            Ok(log) => assert_eq!(log.all(), original, "byte {at}"),
            Err(error) => {
                assert!(error.damage().is_some(), "byte {at}: {error}");
                failures += 1;
            }
        }
    }
    assert!((10..40).contains(&failures), "{failures} of 40 corrupted logs failed to open");
}
