//! The `log_records` fuzz target, which exercises valid and corrupt log records and high-water mark
//! slots.

#![allow(clippy::expect_used, reason = "fuzz targets report failures by panicking")]

use super::{
    LogEntry,
    assemble::Assembler,
    mark::{Mark, TailCopy},
    record::{self, HEADER_BYTES, Packer, Record},
};

/// A record size limit small enough that entries of a few hundred bytes are split into pieces.
const RECORD_BYTES: usize = 128;

/// Runs one fuzz input. The first byte selects the scenario: decoding a raw record, assembling
/// records with valid checksums, decoding a high-water mark slot, or round-tripping entries.
pub fn log_records(data: &[u8]) {
    let Some((&kind, bytes)) = data.split_first() else {
        return;
    };
    match kind {
        0 => {
            if let Some((key, value)) = bytes.split_at_checked(10) {
                let _ = record::decode(
                    &Record::stored(key, value).expect("a 10-byte record key must be valid"),
                );
            }
        }
        1 => fuzz_assembler(bytes),
        2 => mark(bytes),
        _ => fuzz_packer(kind, bytes),
    }
}

/// Splits the input into length-prefixed (u16) records, repairs their checksums, and asserts that
/// the accepted entries are contiguous.
fn fuzz_assembler(mut bytes: &[u8]) {
    let mut assembler = Assembler::default();
    let mut entries = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk() {
        let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
        let (value, rest) = rest.split_at(length);
        bytes = rest;
        let mut value = value.to_vec();
        if value.len() < HEADER_BYTES {
            return;
        }
        record::reseal(&mut value);
        let Ok(header) = record::Header::read(&value) else {
            return;
        };
        let record = Record { key: record::key(header.first, header.piece), value: value.into() };
        if assembler.accept(&record, &mut entries).is_err() {
            return;
        }
    }
    let dense = entries.windows(2).all(|pair| pair[0].index.checked_add(1) == Some(pair[1].index));
    assert!(dense, "reassembled entries must have consecutive indexes");
    round_trip(&entries);
}

/// Builds log entries from the input, and checks that they survive encoding as records and
/// decoding. In the input, each payload is preceded by one byte that holds half of the payload's
/// length.
fn fuzz_packer(kind: u8, mut bytes: &[u8]) {
    let mut entries = Vec::new();
    while let Some((&length, rest)) = bytes.split_first() {
        let length = (usize::from(length) * 2).min(rest.len());
        let (payload, rest) = rest.split_at(length);
        bytes = rest;
        entries.push(LogEntry {
            term: u64::from(kind),
            index: entries.len() as u64,
            payload: payload.to_vec().into(),
        });
    }
    let records = round_trip(&entries);
    // A flipped bit must be detected at any offset.
    for Record { key, value } in records {
        let mut value = value.to_vec();
        let at = usize::from(kind) % value.len();
        value[at] ^= 1 << (kind % 8);
        let value = value.into();
        let read = record::decode(&Record { key, value });
        assert!(read.is_err(), "corruption at offset {at} was not detected");
    }
}

/// Packs entries into records, asserts that they decode to the same entries, and returns the
/// records.
fn round_trip(entries: &[LogEntry]) -> Vec<Record> {
    let mut records = Vec::new();
    let mut packer = Packer::new(RECORD_BYTES, 0);
    let mut store = |record| -> Result<(), ()> {
        records.push(record);
        Ok(())
    };
    for entry in entries {
        assert_eq!(packer.push(entry, &mut store), Ok(()));
    }
    records.extend(packer.finish());
    let mut assembler = Assembler::new(entries.first().map(|first| first.index));
    let mut decoded = Vec::new();
    for record in &records {
        assert!(record.value.len() <= RECORD_BYTES, "record exceeds the size limit");
        assembler.accept(record, &mut decoded).expect("records produced by the packer must decode");
    }
    assert_eq!(decoded, entries, "entries differ after encoding and decoding");
    records
}

fn mark(bytes: &[u8]) {
    let sealed = bytes
        .first_chunk::<48>()
        .map(|header| [&header[..], &crc32c::crc32c(header).to_be_bytes()].concat());
    for slot in [Some(bytes.to_vec()), sealed].into_iter().flatten() {
        if let Ok(Some((sequence, mark))) = Mark::decode(&slot) {
            let _ = mark.end();
            let again = Mark::decode(&mark.encode_header(sequence));
            let tail_copy = TailCopy::default();
            let ends = Mark { tail_copy, ..mark };
            assert_eq!(
                again,
                Ok(Some((sequence, ends))),
                "the high-water mark differs after encoding and decoding"
            );
        }
    }
    let tail_copy = TailCopy(bytes.to_vec());
    let records = tail_copy.records();
    let read: usize = records.map(|record| record.key.len() + record.value.len()).sum();
    assert!(read <= bytes.len(), "decoded records are larger than the input");
    let _ = Mark { tail_copy, ..Mark::default() }.end();
}
