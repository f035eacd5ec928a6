//! The record format of snapshot files.

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Maximum size of a record body in bytes. Prevents a corrupt length field from exhausting memory.
pub const MAX_CHUNK: usize = 2 << 20;

/// The first bytes of a snapshot file: the magic string and the format version.
pub(super) const MAGIC: [u8; 8] = *b"RFSN\0\0\0\x01";

/// Size of a record header in bytes.
const HEADER_BYTES: usize = 9;

/// The part of a snapshot that a chunk belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    /// The journal's Merkle frontier.
    Journal,
    /// The state machine's state.
    State,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Record {
    Meta(Bytes),
    Chunk(Section, Bytes),
    End,
}

/// The on-disk type tag of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    Meta = 1,
    Journal = 2,
    State = 3,
    End = 4,
}

impl From<Section> for Kind {
    fn from(section: Section) -> Self {
        match section {
            Section::Journal => Self::Journal,
            Section::State => Self::State,
        }
    }
}

/// The running CRC32C of a snapshot file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Checksum(u32);

impl Default for Checksum {
    fn default() -> Self {
        Self(crc32c::crc32c(&MAGIC))
    }
}

impl Checksum {
    /// Adds a record to the running checksum and returns the record's encoded header.
    pub(super) fn header(&mut self, kind: Kind, body: &[u8]) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        let mut fields = &mut header[..];
        fields.put_u8(kind as u8);
        // The length is at most `MAX_CHUNK`, so the conversion cannot fail.
        fields.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
        self.0 = crc32c::crc32c_append(self.0, &header[..5]);
        self.0 = crc32c::crc32c_append(self.0, body);
        header[5..].copy_from_slice(&self.0.to_be_bytes());
        header
    }
}

/// An incremental parser for snapshot files. Errors are descriptions of the damage.
#[derive(Debug, Default)]
pub(super) struct Parser {
    buffer: BytesMut,
    /// The running checksum, or `None` until the magic bytes have been read.
    checksum: Option<Checksum>,
    records: u64,
    ended: bool,
}

impl Parser {
    /// Buffers the next bytes of the file. Call [`Parser::next`] until it returns `None` before
    /// feeding more.
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next record, or `None` if more input is needed.
    pub(super) fn next(&mut self) -> Result<Option<Record>, String> {
        if self.ended && !self.buffer.is_empty() {
            return Err("the snapshot has trailing bytes after the end record".to_owned());
        }
        let mut checksum = match self.checksum {
            Some(checksum) => checksum,
            None if self.buffer.len() < MAGIC.len() => return Ok(None),
            None if self.buffer.starts_with(&MAGIC) => {
                self.buffer.advance(MAGIC.len());
                *self.checksum.insert(Checksum::default())
            }
            None => {
                return Err(
                    "the file is not a snapshot, or uses an unsupported format version".into()
                );
            }
        };
        let Some(mut header) = self.buffer.get(..HEADER_BYTES) else {
            return Ok(None);
        };
        let kind = match header.get_u8() {
            1 => Kind::Meta,
            2 => Kind::Journal,
            3 => Kind::State,
            4 => Kind::End,
            _ => return Err(self.record_error("has an unknown type")),
        };
        let length = usize::try_from(header.get_u32()).unwrap_or(usize::MAX);
        if length > MAX_CHUNK {
            return Err(self.record_error("exceeds the maximum record size"));
        }
        let Some(body) = self.buffer.get(HEADER_BYTES..HEADER_BYTES + length) else {
            return Ok(None);
        };
        if checksum.header(kind, body) != self.buffer[..HEADER_BYTES] {
            return Err(self.record_error("does not match its checksum"));
        }
        if (kind == Kind::Meta) != (self.records == 0) {
            return Err(self.record_error("is out of order"));
        }
        self.buffer.advance(HEADER_BYTES);
        let body = self.buffer.split_to(length).freeze();
        let record = match kind {
            Kind::Meta => Record::Meta(body),
            Kind::Journal => Record::Chunk(Section::Journal, body),
            Kind::State => Record::Chunk(Section::State, body),
            Kind::End if body[..] != self.records.to_be_bytes() => {
                return Err(self.record_error("has an incorrect record count"));
            }
            Kind::End => {
                self.ended = true;
                Record::End
            }
        };
        self.records += 1;
        self.checksum = Some(checksum);
        Ok(Some(record))
    }

    /// Checks that the input was exactly one complete snapshot file.
    pub(super) fn finish(&self) -> Result<(), String> {
        if self.ended && self.buffer.is_empty() {
            return Ok(());
        }
        Err(format!("the snapshot is truncated after record {}", self.records))
    }

    fn record_error(&self, problem: &str) -> String {
        format!("record {} {problem}", self.records + 1)
    }
}
