//! The checksummed record format of the Raft log. A record contains either a *run* (consecutive,
//! complete entries) or a *piece* (part of an entry that is too large for a single record).
//!
//! ```text
//! key   index of the first entry (8)  piece number (2)
//! value format (1)  kind (1)  piece (2)  pieces (2)  reserved (2)
//!       term of the last entry (8)  first index (8)  last index (8)  body length (4)
//!       CRC32C of the above and the body (4)
//!       body of a run: for each entry, term (8)  payload length (4)  payload
//!       body of a piece: part of the entry's payload
//! ```
//!
//! Integers are big-endian, so keys sort by index.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{LogEntry, Position, damaged};

/// The record format version.
const FORMAT: u8 = 1;
/// Record kind for a run of complete entries.
const RUN: u8 = 0;
/// Record kind for one piece of a large entry.
const PIECE: u8 = 1;
/// Size of the record header in bytes.
pub(super) const HEADER_BYTES: usize = 40;
/// Offset of the checksum in the record header.
const CRC_OFFSET: usize = 36;
/// Size of the term and length fields that precede each entry's payload in a record.
const ENTRY_HEADER_BYTES: usize = 12;

/// A record's key: the index of its first entry, followed by the piece number.
pub(super) type Key = [u8; 10];

/// Returns the key of the record that starts at entry `index`. If the entry is split across several
/// records, `piece` selects one of them. Otherwise, `piece` is 0.
pub(super) fn key(index: u64, piece: u16) -> Key {
    let mut key = [0; 10];
    key[..8].copy_from_slice(&index.to_be_bytes());
    key[8..].copy_from_slice(&piece.to_be_bytes());
    key
}

/// An encoded record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub key: Key,
    pub value: Bytes,
}

impl Record {
    /// Copies a key and value read from the database into a record.
    pub fn stored(key: &[u8], value: &[u8]) -> io::Result<Self> {
        let key = key.try_into();
        Ok(Self {
            key: key.map_err(|_| damaged("a record has a malformed key"))?,
            value: Bytes::copy_from_slice(value),
        })
    }

    /// Returns the position of the last entry that ends in this record. Returns `None` if the entry
    /// continues in the next record or the header is invalid.
    pub fn completes(&self) -> Option<Position> {
        Header::read(&self.value).ok()?.completes()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub kind: u8,
    pub piece: u16,
    pub pieces: u16,
    pub term: u64,
    pub first: u64,
    pub last: u64,
}

impl Header {
    /// Parses the header without verifying the checksum.
    pub fn read(value: &[u8]) -> io::Result<Self> {
        let Some(mut head) = value.get(..HEADER_BYTES) else {
            return Err(damaged("the record is truncated"));
        };
        let format = head.get_u8();
        if format != FORMAT {
            let reason = format!("unsupported record format version {format}");
            return Err(damaged(reason));
        }
        let (kind, piece, pieces, _) =
            (head.get_u8(), head.get_u16(), head.get_u16(), head.get_u16());
        Ok(Self {
            kind,
            piece,
            pieces,
            term: head.get_u64(),
            first: head.get_u64(),
            last: head.get_u64(),
        })
    }

    pub fn is_piece(&self) -> bool {
        self.kind == PIECE
    }

    /// Returns the position of the last entry that ends in this record. Returns `None` if the
    /// record contains only a piece of an entry that continues in the next record.
    pub fn completes(&self) -> Option<Position> {
        let is_last = !self.is_piece() || self.pieces.checked_sub(1) == Some(self.piece);
        is_last.then_some((self.term, self.last))
    }

    /// Writes this header and the checksum into `value`, which already contains the body, and
    /// returns the record.
    fn seal(&self, mut value: Vec<u8>) -> Record {
        let mut head = &mut value[..];
        head.put_u8(FORMAT);
        head.put_u8(self.kind);
        head.put_u16(self.piece);
        head.put_u16(self.pieces);
        head.put_u16(0);
        head.put_u64(self.term);
        head.put_u64(self.first);
        head.put_u64(self.last);
        reseal(&mut value);
        Record { key: key(self.first, self.piece), value: value.into() }
    }
}

/// Recomputes the body length and the checksum, leaving the other header fields unchanged.
pub(super) fn reseal(value: &mut [u8]) {
    let body = length(value.len() - HEADER_BYTES);
    value[32..36].copy_from_slice(&body.to_be_bytes());
    let crc = checksum(value);
    value[CRC_OFFSET..HEADER_BYTES].copy_from_slice(&crc.to_be_bytes());
}

fn checksum(value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&value[..CRC_OFFSET]), &value[HEADER_BYTES..])
}

fn length(bytes: usize) -> u32 {
    // The conversion cannot fail, because `append` limits payloads to far less than `u32::MAX`.
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// Verifies a record and returns its entries. If the record is one piece of a large entry, returns
/// that entry with only this piece of the payload.
pub(super) fn decode(record: &Record) -> io::Result<(Header, Vec<LogEntry>)> {
    let value = &record.value;
    let malformed = || damaged("the record is malformed");
    if value.len() < HEADER_BYTES {
        return Err(damaged("the record is truncated"));
    }
    if value[CRC_OFFSET..HEADER_BYTES] != checksum(value).to_be_bytes() {
        return Err(damaged("the record's checksum does not match its contents"));
    }
    let header = Header::read(value)?;
    let body = value.slice(HEADER_BYTES..);
    if value[32..36] != length(body.len()).to_be_bytes() {
        return Err(damaged("the record's length does not match its header"));
    }
    if record.key != key(header.first, header.piece) {
        return Err(damaged("the record's key does not match its header"));
    }
    let entries = match header.kind {
        RUN => decode_run(header.first, body),
        PIECE if header.piece < header.pieces && header.last < u64::MAX => {
            Some(vec![LogEntry { term: header.term, index: header.first, payload: body }])
        }
        _ => None,
    };
    let entries = entries.ok_or_else(malformed)?;
    match entries.last() {
        Some(last) if last.position() == (header.term, header.last) => Ok((header, entries)),
        _ => Err(malformed()),
    }
}

fn decode_run(mut index: u64, mut body: Bytes) -> Option<Vec<LogEntry>> {
    let mut entries = Vec::new();
    while body.has_remaining() {
        let (term, length) = (body.try_get_u64().ok()?, body.try_get_u32().ok()?);
        let length = usize::try_from(length).ok()?;
        if body.len() < length {
            return None;
        }
        entries.push(LogEntry { term, index, payload: body.split_to(length) });
        // Reject an entry at `u64::MAX`, so that callers can compute the next index without
        // overflow.
        index = index.checked_add(1)?;
    }
    Some(entries)
}

/// Packs consecutive entries into as few records as possible.
pub(super) struct Packer {
    limit: usize,
    /// Estimated number of bytes still to be packed. Used to preallocate the buffer.
    expected: usize,
    value: Vec<u8>,
    first: u64,
    last: Position,
}

impl Packer {
    /// Creates a packer for records of at most `limit` bytes. `expected` is a hint for the total
    /// size of the entries.
    pub fn new(limit: usize, expected: usize) -> Self {
        debug_assert!(limit > HEADER_BYTES + ENTRY_HEADER_BYTES);
        Self { limit, expected: expected + HEADER_BYTES, value: Vec::new(), first: 0, last: (0, 0) }
    }

    /// Adds the next entry, and calls `store` for each record that becomes full.
    pub fn push<E>(
        &mut self,
        entry: &LogEntry,
        mut store: impl FnMut(Record) -> Result<(), E>,
    ) -> Result<(), E> {
        let added = ENTRY_HEADER_BYTES + entry.payload.len();
        if self.value.len().max(HEADER_BYTES) + added > self.limit
            && let Some(full) = self.finish()
        {
            store(full)?;
        }
        if HEADER_BYTES + added > self.limit {
            return pieces(entry, self.limit).try_for_each(store);
        }
        if self.value.is_empty() {
            self.value.reserve(self.expected.min(self.limit));
            self.value.resize(HEADER_BYTES, 0);
            self.first = entry.index;
        }
        self.value.put_u64(entry.term);
        self.value.put_u32(length(entry.payload.len()));
        self.value.put_slice(&entry.payload);
        self.last = entry.position();
        Ok(())
    }

    /// Finishes and returns the partially filled record, if any.
    pub fn finish(&mut self) -> Option<Record> {
        if self.value.is_empty() {
            return None;
        }
        let header = Header {
            kind: RUN,
            piece: 0,
            pieces: 1,
            term: self.last.0,
            first: self.first,
            last: self.last.1,
        };
        let value = std::mem::take(&mut self.value);
        self.expected = self.expected.saturating_sub(value.len());
        Some(header.seal(value))
    }
}

/// Splits an entry that is too large for one record into pieces.
fn pieces(entry: &LogEntry, limit: usize) -> impl Iterator<Item = Record> {
    let parts = entry.payload.chunks(limit - HEADER_BYTES);
    let pieces = u16::try_from(parts.len()).unwrap_or(u16::MAX);
    (0..pieces).zip(parts).map(move |(piece, part)| {
        let header = Header {
            kind: PIECE,
            piece,
            pieces,
            term: entry.term,
            first: entry.index,
            last: entry.index,
        };
        header.seal([&[0; HEADER_BYTES], part].concat())
    })
}
