//! The high-water mark file, which records how much of the log is durable. It also stores a backup
//! of the newest log records, called the tail copy.
//!
//! If the end of the log is damaged, sled silently discards it. The high-water mark reveals the
//! loss, and the records are restored from the tail copy. As a result, no data is lost if just one
//! of the two files is corrupted near its end.
//!
//! ```text
//! two slots, at offsets 0 and 4096; the valid slot with the highest sequence number wins
//! header     "RFMK" (4)  format (2)  flags (2)  sequence (8)
//!            last term (8)  last index (8)  committed term (8)  committed index (8)
//!            CRC32C of the above (4)
//! ring       format 2 only: start position (8)  CRC32C of the above (4)
//! tail copy  length of the records (4)  CRC32C of the above and the records (4)
//!            for each record: key (10)  value length (4)  value
//! flags      1: last is set, 2: committed is set, 4: the log is still being created
//!            the upper 12 bits: number of durable blocks in the ring, from its start position
//! ```
//!
//! Integers are big-endian. Writes alternate between the two slots, and a slot is overwritten only
//! after the other slot is durable. Data that does not fit in a slot's first 4096 bytes continues
//! in the slot's 64 KiB overflow area. The two overflow areas start at offset 8192.
//!
//! The header guarantees that the log was durable up to `last` when the slot was written, so the
//! log must never end before that entry. The tail copy is written concurrently with the log. After
//! a power failure, it may therefore contain records that the log does not.
//!
//! Format 2 marks a log that uses the [write-ahead ring](super::ring).
//!
//! Older versions of Refrain write only the header and may leave a stale tail copy behind it. The
//! stale copy is ignored, because its checksum covers the header and no longer matches.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::{Buf as _, BufMut as _};

use super::direct::{self, AlignedBuffer, BLOCK};
use super::record::{Key, Record};
use super::{LogStep, Position};
use crate::{
    data_dir::if_present,
    envelope::{Envelope, EnvelopeError},
    files::Files,
    open_error::{Cause, OpenError},
};

/// Name of the high-water mark file. The file is kept outside sled's directory so that it survives,
/// and reveals, the loss of that directory.
pub(super) const MARK_FILE: &str = "log.mark";

/// The magic string and format version of each header in the high-water mark file.
const ENVELOPE: Envelope = Envelope { kind: b"RFMK", format: 1 };
const RING_ENVELOPE: Envelope = Envelope { format: 2, ..ENVELOPE };
const SLOT_BYTES: usize = 52;
/// Size of the header and the ring position, in format 2.
const RING_SLOT_BYTES: usize = SLOT_BYTES + 12;
/// Maximum offset within a slot at which the copy of the newest log records begins.
const HEAD_BYTES: usize = RING_SLOT_BYTES + 8;
/// Number of record bytes that fit in a slot's first block.
const INLINE_BYTES: usize = BLOCK - HEAD_BYTES;
/// Size of each slot's overflow area in bytes.
const OVERFLOW_BYTES: usize = 64 << 10;
/// Maximum number of record bytes that a slot can store.
pub(super) const MAX_TAIL_COPY_BYTES: usize = INLINE_BYTES + OVERFLOW_BYTES;
const SLOTS: usize = 2;
const FILE_BYTES: usize = SLOTS * (BLOCK + OVERFLOW_BYTES);

const HAS_LAST: u16 = 1;
const HAS_COMMITTED: u16 = 2;
const CREATING: u16 = 4;
/// Offset of `Mark::ring_blocks` in the flags. Older versions ignore these bits and write zeros.
const RING_BLOCKS_SHIFT: u16 = 4;

/// The contents of one slot. The high-water mark file has two slots, which are written alternately.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Mark {
    /// The last entry that was durable when the slot was written.
    pub last: Option<Position>,
    /// The last entry known to be committed. This is only a hint.
    pub committed: Option<Position>,
    /// Whether the log was still being created when the slot was written. If so, the log has never
    /// been used.
    pub creating: bool,
    /// The position from which the write-ahead ring is replayed, if the log uses the ring.
    pub ring_start: Option<u64>,
    /// The number of blocks from `ring_start` that were durable when the slot was written.
    pub ring_blocks: u16,
    pub tail_copy: TailCopy,
}

impl Mark {
    /// Encodes only the slot's header, without the copy of the newest log records.
    pub fn encode_header(&self, sequence: u64) -> Vec<u8> {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let flags = flag(self.last.is_some(), HAS_LAST)
            | flag(self.committed.is_some(), HAS_COMMITTED)
            | flag(self.creating, CREATING)
            | (self.ring_blocks << RING_BLOCKS_SHIFT);
        let (last, committed) = (self.last.unwrap_or_default(), self.committed.unwrap_or_default());
        let mut body = Vec::with_capacity(SLOT_BYTES);
        body.put_u16(flags);
        for number in [sequence, last.0, last.1, committed.0, committed.1] {
            body.put_u64(number);
        }
        let Some(start) = self.ring_start else {
            return ENVELOPE.wrap(&body);
        };
        let mut header = RING_ENVELOPE.wrap(&body);
        header.put_u64(start);
        header.put_u32(crc32c::crc32c(&header));
        header
    }

    /// Encodes a slot into `buffer` and returns its length, padded to a whole number of blocks.
    fn encode(&self, sequence: u64, buffer: &mut [u8]) -> usize {
        let records = &self.tail_copy.0;
        // The length is at most `MAX_TAIL_COPY_BYTES`, so the conversion cannot fail.
        let length = u32::try_from(records.len()).unwrap_or(u32::MAX);
        let mut slot = self.encode_header(sequence);
        slot.put_u32(length);
        slot.put_u32(crc32c::crc32c_append(crc32c::crc32c(&slot), records));
        let end = slot.len() + records.len();
        buffer[..slot.len()].copy_from_slice(&slot);
        buffer[slot.len()..end].copy_from_slice(records);
        let blocks = end.next_multiple_of(BLOCK);
        buffer[end..blocks].fill(0);
        blocks
    }

    /// Decodes a slot into its sequence number and mark. Returns `None` if the header is damaged,
    /// and `Err` with the format version if that version is unsupported.
    pub fn decode(slot: &[u8]) -> Result<Option<(u64, Self)>, u16> {
        let Some(header) = slot.get(..SLOT_BYTES) else {
            return Ok(None);
        };
        let (mut body, ring_start) = match ENVELOPE.unwrap(header) {
            Ok(body) => (body, None),
            Err(EnvelopeError::Format(format)) if format == RING_ENVELOPE.format => {
                let (Ok(body), Some(start)) = (RING_ENVELOPE.unwrap(header), ring_start(slot))
                else {
                    return Ok(None);
                };
                (body, Some(start))
            }
            Err(EnvelopeError::Format(format)) => return Err(format),
            Err(_) => return Ok(None),
        };
        let header_bytes = ring_start.map_or(SLOT_BYTES, |_| RING_SLOT_BYTES);
        let flags = body.get_u16();
        let sequence = body.get_u64();
        let mut position = |flag| {
            let position = (body.get_u64(), body.get_u64());
            (flags & flag != 0).then_some(position)
        };
        let mark = Self {
            last: position(HAS_LAST),
            committed: position(HAS_COMMITTED),
            creating: flags & CREATING != 0,
            ring_start,
            ring_blocks: flags >> RING_BLOCKS_SHIFT,
            tail_copy: TailCopy::in_slot(slot, header_bytes).unwrap_or_default(),
        };
        Ok(Some((sequence, mark)))
    }

    /// Returns the position of the last log entry that this slot records as durable. The entry may
    /// exist only in the slot's copy of the newest records, and not in the log itself.
    pub fn end(&self) -> Option<Position> {
        let records = self.tail_copy.records();
        let ends = records.filter_map(|record| record.completes());
        ends.last().or(self.last)
    }
}

/// Returns the ring position in a format 2 slot, or `None` if it is damaged.
fn ring_start(slot: &[u8]) -> Option<u64> {
    let (covered, crc) = slot.get(..RING_SLOT_BYTES)?.split_last_chunk()?;
    let start = u64::from_be_bytes(*covered.last_chunk()?);
    (crc32c::crc32c(covered).to_be_bytes() == *crc).then_some(start)
}

/// An encoded copy of the newest log records, used to restore them if the end of the log is
/// damaged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TailCopy(pub Vec<u8>);

/// Size of the key and length that precede each copied record's value.
const RECORD_HEAD_BYTES: usize = size_of::<Key>() + 4;

impl TailCopy {
    /// Extracts the copied log records from an encoded slot. Returns `None` if their checksum does
    /// not match.
    fn in_slot(slot: &[u8], header_bytes: usize) -> Option<Self> {
        let (head, rest) = slot.split_at_checked(header_bytes + 4)?;
        let (crc, rest) = rest.split_first_chunk::<4>()?;
        let length = u32::from_be_bytes(*head.last_chunk()?);
        let records = rest.get(..usize::try_from(length).ok()?)?;
        let found = crc32c::crc32c_append(crc32c::crc32c(head), records);
        (found.to_be_bytes() == *crc).then(|| Self(records.to_vec()))
    }

    /// Appends `records` to the tail copy. If their total size exceeds `max_bytes`, clears the tail
    /// copy instead and returns `false`.
    ///
    /// Evicts the oldest records as needed so that the tail copy fits in the first block of its
    /// slot in the high-water mark file. That block is always written, so keeping older records in
    /// it costs no extra I/O. The new records are never evicted.
    pub fn push(&mut self, records: &[Record], max_bytes: usize) -> bool {
        let sizes = records.iter().map(|record| RECORD_HEAD_BYTES + record.value.len());
        let bytes: usize = sizes.sum();
        if bytes > max_bytes {
            self.0.clear();
            return false;
        }
        let excess = (self.0.len() + bytes).saturating_sub(INLINE_BYTES);
        let mut evicted = 0;
        for record in self.records() {
            if evicted >= excess {
                break;
            }
            evicted += RECORD_HEAD_BYTES + record.value.len();
        }
        self.0.drain(..evicted);
        for Record { key, value } in records {
            self.0.put_slice(key);
            // Records are far smaller than `u32::MAX`, so the conversion cannot fail.
            self.0.put_u32(u32::try_from(value.len()).unwrap_or(u32::MAX));
            self.0.put_slice(value);
        }
        true
    }

    pub fn records(&self) -> impl Iterator<Item = Record> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (key, after) = rest.split_at_checked(size_of::<Key>())?;
            let (length, after) = after.split_first_chunk()?;
            let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
            let (value, after) = after.split_at_checked(length)?;
            rest = after;
            Record::stored(key, value).ok()
        })
    }
}

/// Returns the file offsets of a slot's first block and of its overflow area.
fn slot_offsets(slot: usize) -> (usize, usize) {
    (slot * BLOCK, SLOTS * BLOCK + slot * OVERFLOW_BYTES)
}

#[derive(Debug)]
pub(super) struct MarkFile {
    file: File,
    /// An `O_DIRECT` handle, if available. Writes through it become durable with the log's next
    /// fsync.
    direct: Option<File>,
    buffer: AlignedBuffer,
    sequence: u64,
}

impl MarkFile {
    /// Durably creates the high-water mark file for a log that is about to be created.
    pub fn create(files: &dyn Files, path: &Path) -> Result<(Self, Mark), OpenError> {
        let mark = Mark { creating: true, ..Mark::default() };
        let mut bytes = vec![0; FILE_BYTES];
        mark.encode(0, &mut bytes);
        let written = files.write_durably(Path::new(MARK_FILE), &bytes);
        written.map_err(|error| OpenError::io(MARK_FILE, error))?;
        Self::open(path)?.ok_or_else(|| OpenError::damaged(MARK_FILE, "the file is missing"))
    }

    /// Opens the file and reads the newest valid slot. Returns `None` if the file does not exist.
    pub fn open(path: &Path) -> Result<Option<(Self, Mark)>, OpenError> {
        let io = |error| OpenError::io(path, error);
        let file = if_present(OpenOptions::new().read(true).write(true).open(path));
        let Some(mut file) = file.map_err(io)? else {
            return Ok(None);
        };
        let mut bytes = Vec::with_capacity(FILE_BYTES);
        file.read_to_end(&mut bytes).map_err(io)?;
        let length = bytes.len();
        bytes.resize(length.max(FILE_BYTES), 0);
        let mut best: Option<(u64, Mark)> = None;
        for slot in 0..SLOTS {
            let (first, overflow) = slot_offsets(slot);
            let slot = [&bytes[first..first + BLOCK], &bytes[overflow..overflow + OVERFLOW_BYTES]]
                .concat();
            let found = Mark::decode(&slot)
                .map_err(|format| OpenError::new(path, Cause::NewerFormat(format)))?;
            if found.as_ref().map(|candidate| candidate.0) > best.as_ref().map(|current| current.0)
            {
                best = found;
            }
        }
        let Some((sequence, mark)) = best else {
            return Err(OpenError::damaged(path, "both copies of the high-water mark are invalid"));
        };
        if length < FILE_BYTES {
            // Older versions created a shorter file without overflow areas. Extend it now, so that
            // later in-place writes do not require a metadata sync.
            file.write_all(&bytes[length..]).and_then(|()| file.sync_all()).map_err(io)?;
        }
        let file = Self {
            file,
            direct: None,
            buffer: AlignedBuffer::new(BLOCK + OVERFLOW_BYTES),
            sequence,
        };
        Ok(Some((file, mark)))
    }

    /// Switches to direct I/O (`O_DIRECT`) if possible, so that a single fsync makes both the log
    /// and the high-water mark durable. `path` is the path of the high-water mark file, and `log`
    /// is the path of sled's data file.
    pub fn share_sync(&mut self, path: &Path, log: &Path) {
        self.direct = direct::open(path, log);
    }

    /// Durably zeroes both overflow areas. Neither slot may use its area.
    pub fn clear_overflow(path: &Path) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        file.write_all_at(&vec![0; SLOTS * OVERFLOW_BYTES], slot_offsets(0).1 as u64)?;
        file.sync_data()
    }

    pub fn shares_sync(&self) -> bool {
        self.direct.is_some()
    }

    /// Writes `mark` to the next slot. The returned `LogStep` indicates whether the slot was synced
    /// or only written.
    ///
    /// Set `with_log_sync` if the log is about to be synced. If this file uses direct I/O, the
    /// log's fsync also makes the slot durable, so this method skips its own fsync.
    pub fn write(&mut self, mark: &Mark, with_log_sync: bool) -> io::Result<LogStep> {
        self.sequence += 1;
        let (first, overflow) = slot_offsets(usize::from(self.sequence % 2 == 1));
        let buffer = self.buffer.as_mut_slice();
        let length = mark.encode(self.sequence, buffer);
        let (block, rest) = buffer[..length].split_at(BLOCK);
        let file = self.direct.as_ref().unwrap_or(&self.file);
        file.write_all_at(block, first as u64)?;
        file.write_all_at(rest, overflow as u64)?;
        if with_log_sync && self.direct.is_some() {
            return Ok(LogStep::MarkWritten);
        }
        self.file.sync_data()?;
        Ok(LogStep::MarkSynced)
    }
}
