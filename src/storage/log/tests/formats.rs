//! Tests of the log's on-disk formats: golden bytes, round trips and corruption detection.

use super::super::assemble::Assembler;
use super::super::database::{decode_purged, encode_purged};
use super::super::mark::{MARK_FILE, Mark, MarkFile, TailCopy};
use super::super::record::{HEADER_BYTES, Packer, Record, decode};
use super::super::*;
use super::support::*;

/// Returns the named entry of `golden/log.hex`.
fn golden(name: &str) -> Vec<u8> {
    let line = include_str!("golden/log.hex")
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    hex::decode(line.unwrap()).unwrap()
}

fn pack(entries: &[LogEntry], limit: usize) -> Vec<Record> {
    let mut packer = Packer::new(limit, 0);
    let mut records = Vec::new();
    for entry in entries {
        let stored = packer.push(entry, |record| {
            records.push(record);
            Ok::<_, ()>(())
        });
        stored.unwrap();
    }
    records.extend(packer.finish());
    records
}

fn join(records: &[Record]) -> io::Result<Vec<LogEntry>> {
    let mut assembler = Assembler::default();
    let mut entries = Vec::new();
    for record in records {
        assembler.accept(record, &mut entries)?;
    }
    Ok(entries)
}

fn stored(record: &Record) -> Vec<u8> {
    [&record.key[..], &record.value].concat()
}

#[test]
fn records_match_golden_bytes() {
    let texts: [(u64, &[u8]); 3] = [(3, b"first"), (3, b""), (5, b"\xff\0third")];
    let mut entries: Vec<_> = (258..)
        .zip(texts)
        .map(|(index, (term, payload))| LogEntry { term, index, payload: payload.into() })
        .collect();
    entries.push(LogEntry {
        term: 5,
        index: 261,
        payload: (0..200u8).map(|byte| byte % 251).collect::<Vec<_>>().into(),
    });
    let records = pack(&entries, HEADER_BYTES + 84);
    assert_eq!(records.len(), 4);
    assert_eq!(stored(&records[0]), golden("run"));
    assert_eq!(stored(&records[1]), golden("piece0"));
    assert_eq!(stored(&records[3]), golden("piece2"));
    assert_eq!(
        records.iter().map(Record::completes).collect::<Vec<_>>(),
        [Some((5, 260)), None, None, Some((5, 261))]
    );
}

#[test]
fn entry_at_maximum_index_is_rejected() {
    let entry =
        |index, payload: &'static [u8]| LogEntry { term: 1, index, payload: payload.into() };
    for entries in [
        vec![entry(u64::MAX, b"a run")],
        vec![entry(u64::MAX - 1, b"a longer"), entry(u64::MAX, b"run")],
        vec![entry(u64::MAX, &[0; 200])],
    ] {
        assert!(join(&pack(&entries, HEADER_BYTES + 84)).is_err());
    }
    assert!(join(&pack(&[entry(u64::MAX - 1, b"")], HEADER_BYTES + 84)).is_ok());
}

#[test]
fn marks_match_golden_bytes() {
    let creating = Mark { creating: true, ..Mark::default() };
    assert_eq!(creating.encode_header(0), golden("slot0"));
    let mark = Mark { last: Some((5, 260)), committed: Some((5, 259)), ..Mark::default() };
    assert_eq!(mark.encode_header(9), golden("slot9"));
    assert_eq!(Mark::decode(&golden("slot0")), Ok(Some((0, creating))));
    assert_eq!(Mark::decode(&golden("slot9")), Ok(Some((9, mark))));
}

#[test]
fn purged_position_matches_golden_bytes() {
    assert_eq!(encode_purged((7, 300)), golden("purged"));
    assert_eq!(decode_purged(&golden("purged")).unwrap(), (7, 300));
    let mut damaged = golden("purged");
    damaged[10] ^= 1;
    assert!(decode_purged(&damaged).is_err());
}

#[test]
fn entries_of_any_size_round_trip() {
    let mut rng = SplitMix64(1);
    for round in 0..200 {
        let limit = 100 + usize::try_from(rng.next_below(400)).unwrap();
        let mut term = 1;
        let entries: Vec<_> = (round..round + 40)
            .map(|index| {
                term += rng.next_below(2);
                let max_length = if rng.next_below(8) == 0 { 2000 } else { 60 };
                let length = rng.next_below(max_length);
                entry(term, index, usize::try_from(length).unwrap())
            })
            .collect();
        let records = pack(&entries, limit);
        assert!(records.iter().all(|record| record.value.len() <= limit));
        assert!(records.windows(2).all(|pair| pair[0].key < pair[1].key));
        assert_eq!(join(&records).unwrap(), entries);
    }
}

#[test]
fn corrupted_record_byte_is_detected() {
    for entries in [entries(1, 5..8, 20), vec![entry(1, 5, 200)]] {
        let record = &pack(&entries, 150)[0];
        let assert_rejected = |key: &[u8], value: &[u8], expected: &str| {
            let error = decode(&Record::stored(key, value).unwrap()).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        };
        for offset in 0..record.value.len() {
            let mut value = record.value.to_vec();
            value[offset] ^= 0x40;
            assert_rejected(&record.key, &value, "checksum");
            assert_rejected(&record.key, &record.value[..offset], "");
        }
        let mut key = record.key;
        key[7] += 1;
        assert_rejected(&key, &record.value, "key");
    }
}

#[test]
fn missing_and_duplicate_records_are_detected() {
    let entries = [entries(1, 0..3, 90), vec![entry(1, 3, 400)], entries(1, 4..6, 90)].concat();
    let records = pack(&entries, 160);
    assert_eq!(join(&records).unwrap(), entries);
    for index in 1..records.len() - 1 {
        let mut remaining = records.clone();
        remaining.remove(index);
        assert!(join(&remaining).is_err(), "missing record {index} was not detected");
        let mut twice = records.clone();
        twice.insert(index, records[index].clone());
        assert!(join(&twice).is_err(), "duplicate record {index} was not detected");
    }
}

#[test]
fn corrupted_slot_byte_is_detected() {
    let slot = golden("slot9");
    for offset in 0..slot.len() {
        let mut damaged = slot.clone();
        damaged[offset] ^= 2;
        assert_eq!(Mark::decode(&damaged), Ok(None), "byte {offset}");
        assert_eq!(Mark::decode(&slot[..offset]), Ok(None));
    }
}

/// Creates a high-water mark at `index` that also contains a backup of the following entry.
fn mark_with_record(index: u64, length: usize) -> Mark {
    let records = pack(&[entry(1, index + 1, length)], 1 << 20);
    let mut tail_copy = TailCopy::default();
    assert!(tail_copy.push(&records, 1 << 20));
    Mark { last: Some((1, index)), tail_copy, ..Mark::default() }
}

fn without_tail_copy(mark: &Mark) -> Mark {
    Mark { tail_copy: TailCopy::default(), ..mark.clone() }
}

/// Creates a high-water mark file and returns it with its path.
fn new_mark(dir: &TestDir) -> (MarkFile, std::path::PathBuf) {
    let path = dir.path().join(MARK_FILE);
    let (file, created) = MarkFile::create(&*dir.files(), &path).unwrap();
    assert!(created.creating);
    (file, path)
}

#[test]
fn newest_valid_slot_is_used() {
    let dir = TestDir::new();
    assert!(MarkFile::open(&dir.path().join(MARK_FILE)).unwrap().is_none());
    let (mut file, path) = new_mark(&dir);
    let read = || MarkFile::open(&path).unwrap().unwrap().1;
    // Mix records that fit in the slot's first block with records that need the overflow area.
    let mark = |index| mark_with_record(index, if index % 3 == 0 { 30_000 } else { 30 });
    let write = |file: &mut MarkFile, index| file.write(&mark(index), false).unwrap();
    for index in 1..6 {
        write(&mut file, index);
        assert_eq!(read(), mark(index));
        assert_eq!(read().end(), Some((1, index + 1)));
    }
    // The file has two slots, which are written alternately. The first slot now contains mark 4,
    // and the second contains mark 5.
    let original = std::fs::read(&path).unwrap();
    overwrite(&path, 0, &[0; 64]);
    assert_eq!(read(), mark(5));
    std::fs::write(&path, &original).unwrap();
    overwrite(&path, 4096, &[0xff; 64]);
    assert_eq!(read(), mark(4));
    overwrite(&path, 10, &[0xff]);
    assert!(MarkFile::open(&path).unwrap_err().damage().is_some());
    // After reopening, the next write gets a higher sequence number than both existing slots.
    std::fs::write(&path, &original).unwrap();
    let (mut file, _) = MarkFile::open(&path).unwrap().unwrap();
    write(&mut file, 2);
    assert_eq!(read(), mark(2));
}

#[test]
fn damaged_tail_copy_leaves_slot_header_valid() {
    let dir = TestDir::new();
    let (mut file, path) = new_mark(&dir);
    let long = mark_with_record(7, 9000);
    file.write(&long, false).unwrap();
    let original = std::fs::read(&path).unwrap();
    // Corrupt each part of the tail copy (the copy of the newest log records) in turn: the length,
    // the checksum, the data in the first block, and the data in the overflow area.
    for at in [4096 + 53, 4096 + 57, 4096 + 70, 8192 + (64 << 10) + 100] {
        let byte = original[usize::try_from(at).unwrap()];
        overwrite(&path, at, &[byte ^ 4]);
        let (_, found) = MarkFile::open(&path).unwrap().unwrap();
        assert_eq!(found.end(), Some((1, 7)));
        assert_eq!(found, without_tail_copy(&long), "{at}");
        overwrite(&path, at, &[byte]);
    }
}

#[test]
fn header_from_older_version_invalidates_tail_copy() {
    let dir = TestDir::new();
    let (mut file, path) = new_mark(&dir);
    let short = mark_with_record(7, 30);
    file.write(&short, false).unwrap();
    file.write(&short, false).unwrap();
    // Simulate an older version, which writes only the 52-byte header to the other slot.
    let same = Mark { last: Some((1, 8)), ..without_tail_copy(&short) };
    overwrite(&path, 4096, &same.encode_header(3));
    assert_eq!(MarkFile::open(&path).unwrap().unwrap().1, same);

    // Older versions created a shorter file. Reopening must extend the file so that it can hold a
    // backup of the newest records.
    std::fs::write(&path, &std::fs::read(&path).unwrap()[..8192]).unwrap();
    let (mut file, found) = MarkFile::open(&path).unwrap().unwrap();
    assert_eq!(found, same);
    let long = mark_with_record(9, 30_000);
    file.write(&long, false).unwrap();
    assert_eq!(MarkFile::open(&path).unwrap().unwrap().1, long);
}
