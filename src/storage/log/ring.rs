//! The write-ahead ring: a preallocated circular file that makes a small batch of entries durable
//! with one write and one `fdatasync`. The entries are moved to sled later, at a flush.
//!
//! ```text
//! frame   two copies of one log record, each padded to a whole number of 4096-byte blocks
//! sector  position of the frame (8)  length of the record (4)  part of the record (496)
//!         CRC32C of the above, seeded with the sector's index in the file (4)
//! ```
//!
//! Integers are big-endian. A position counts blocks and never decreases; the file offset is the
//! position modulo the size of the ring. The high-water mark stores the position at which recovery
//! starts.
//!
//! Every sector is valid from the moment the file is created, and a drive writes each sector
//! atomically. Recovery can therefore tell an interrupted write, which leaves sectors of an older
//! frame behind, from damage, which leaves invalid sectors. Only an interrupted write may end the
//! replay.
//!
//! An older copy of the file also looks like an interrupted write. The high-water mark and sled
//! therefore record a position that was durable, and the replay must reach that position.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use bytes::{Buf as _, BufMut as _};
use refrain_telemetry::metrics::Timer;

use super::direct::{self, AlignedBuffer, BLOCK};
use super::record::{self, Header, Packer, Record};
use super::{LogEntry, LogOptions, LogStep, Probe, damaged};
use crate::{data_dir::if_present, files::Files};

pub(super) const RING_FILE: &str = "log.ring";

const SECTOR: usize = 512;
const SECTORS_PER_BLOCK: usize = BLOCK / SECTOR;
const CRC_OFFSET: usize = SECTOR - 4;
/// Number of record bytes in a sector.
const DATA_BYTES: usize = CRC_OFFSET - 12;
/// The position of the first frame. The sectors of a new ring have position 0.
const FIRST_POSITION: u64 = 1;

pub(super) struct Ring {
    file: File,
    buffer: AlignedBuffer,
    /// Size of the file in bytes.
    size: usize,
    /// The position at which recovery starts.
    start: u64,
    /// The entries of all frames before this position are durable in sled.
    saved: u64,
    /// The position of the next frame.
    head: u64,
    timer: Timer,
    probe: Probe,
}

impl Ring {
    /// Durably creates an empty ring. It must not be written until both slots of the high-water
    /// mark refer to it.
    pub fn create(files: &dyn Files, dir: &Path, options: &LogOptions) -> io::Result<Self> {
        let mut bytes = vec![0; options.sizes.ring];
        for (index, sector) in bytes.chunks_mut(SECTOR).enumerate() {
            seal(sector, index);
        }
        files.write_durably(Path::new(RING_FILE), &bytes)?;
        Self::open(dir, FIRST_POSITION, options)
    }

    /// Reads the entries of all frames from position `start`.
    ///
    /// The returned ring starts after those frames and after any interrupted write. Before writing
    /// to it, the caller must save the entries and overwrite both slots of the high-water mark.
    pub fn recover(
        dir: &Path,
        start: u64,
        options: &LogOptions,
    ) -> io::Result<(Self, Vec<LogEntry>)> {
        let bytes = match fs::read(dir.join(RING_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damaged("the file is missing"));
            }
            read => read?,
        };
        if bytes.len() != options.sizes.ring {
            return Err(damaged("the file has the wrong size"));
        }
        let sectors = bytes.chunks(SECTOR).enumerate();
        let sectors: Vec<_> = sectors.map(|(index, bytes)| parse(bytes, index)).collect();
        let (mut position, mut entries) = (start, Vec::new());
        while let Some(value) = read_frame(&sectors, position)? {
            position += frame_blocks(value.len()) as u64;
            let key = record::key(Header::read(&value)?.first, 0);
            let value = value.into();
            entries.extend(record::decode(&Record { key, value })?.1);
        }
        // A frame is written only after the previous one is durable.
        if sectors.iter().flatten().any(|later| later.frame > position) {
            return Err(damaged("a batch that precedes other batches is missing"));
        }
        Ok((Self::open(dir, position + 1, options)?, entries))
    }

    /// Returns whether the data directory contains a ring to which a frame has been written.
    pub fn was_written(dir: &Path) -> io::Result<bool> {
        let bytes = if_present(fs::read(dir.join(RING_FILE)))?.unwrap_or_default();
        let sectors = bytes.as_chunks::<SECTOR>().0.iter().enumerate();
        let mut sectors = sectors.filter_map(|(index, bytes)| parse(bytes, index));
        Ok(sectors.any(|sector| sector.frame >= FIRST_POSITION))
    }

    fn open(dir: &Path, head: u64, options: &LogOptions) -> io::Result<Self> {
        let (path, size) = (dir.join(RING_FILE), options.sizes.ring);
        let file = direct::open(&path, &path);
        Ok(Self {
            file: file.map_or_else(|| File::options().write(true).open(&path), Ok)?,
            buffer: AlignedBuffer::new(size / 8),
            size,
            start: head,
            saved: head,
            head,
            timer: options.sync.clone(),
            probe: options.probe.clone(),
        })
    }

    /// Returns the position to store in the high-water mark.
    pub fn start(&self) -> u64 {
        self.start
    }

    /// Returns the position of the next frame. All earlier frames are durable.
    pub fn head(&self) -> u64 {
        self.head
    }

    /// Returns the number of durable blocks from [`Self::start`].
    pub fn blocks(&self) -> u16 {
        // They fill at most half of the ring, so the conversion cannot fail.
        u16::try_from(self.head - self.start).unwrap_or_default()
    }

    /// Returns whether a batch of approximately `bytes` bytes is small enough for the ring.
    pub fn accepts(&self, bytes: usize) -> bool {
        bytes <= self.size / 32
    }

    /// Returns whether a batch of approximately `bytes` bytes can be written before the next
    /// flush.
    ///
    /// The frames between two flushes may fill a quarter of the ring. Recovery from the older
    /// slot of the high-water mark reads three such spans, which must not be overwritten.
    pub fn has_room(&self, bytes: usize) -> bool {
        let blocks = frame_blocks(bytes + record::HEADER_BYTES) as u64;
        self.head + blocks - self.saved <= (self.size / BLOCK / 4) as u64
    }

    /// Makes consecutive entries durable. The ring must accept them and have room for them.
    pub fn write(&mut self, entries: &[LogEntry], bytes: usize) -> io::Result<()> {
        let started = Instant::now();
        let mut packer = Packer::new(usize::MAX, bytes);
        for entry in entries {
            packer.push(entry, |_| Err(io::Error::other("the batch was split")))?;
        }
        let Some(Record { value, .. }) = packer.finish() else {
            return Ok(());
        };
        let length = u32::try_from(value.len()).map_err(io::Error::other)?;
        let blocks = frame_blocks(value.len());
        let first = first_sector(self.head, self.size / SECTOR);
        let frame = &mut self.buffer.as_mut_slice()[..blocks * BLOCK];
        frame.fill(0);
        let sectors_per_copy = blocks / 2 * SECTORS_PER_BLOCK;
        for (number, sector) in frame.chunks_mut(SECTOR).enumerate() {
            let mut rest = &mut sector[..];
            rest.put_u64(self.head);
            rest.put_u32(length);
            let part = value.chunks(DATA_BYTES).nth(number % sectors_per_copy);
            rest.put_slice(part.unwrap_or_default());
            seal(sector, (first + number) % (self.size / SECTOR));
        }
        let offset = first * SECTOR;
        let (before_end, wrapped) = frame.split_at(frame.len().min(self.size - offset));
        self.file.write_all_at(before_end, offset as u64)?;
        self.file.write_all_at(wrapped, 0)?;
        self.probe.at(LogStep::RingWritten)?;
        self.file.sync_data()?;
        self.head += blocks as u64;
        self.timer.observe(started.elapsed());
        self.probe.at(LogStep::RingSynced)
    }

    /// Durably overwrites all frames. Both slots of the high-water mark must start at the head.
    pub fn clear(&mut self) -> io::Result<()> {
        let chunk = self.buffer.as_mut_slice();
        for offset in (0..self.size).step_by(chunk.len()) {
            chunk.fill(0);
            for (number, sector) in chunk.chunks_mut(SECTOR).enumerate() {
                // This position still reveals a high-water mark that was rolled back.
                (&mut sector[..]).put_u64(self.head - 1);
                seal(sector, offset / SECTOR + number);
            }
            self.file.write_all_at(chunk, offset as u64)?;
            self.probe.at(LogStep::RingWritten)?;
        }
        self.file.sync_data()?;
        self.probe.at(LogStep::RingSynced)
    }

    /// Records that sled has synced the entries of all frames.
    pub fn finish_flush(&mut self) {
        self.saved = self.head;
    }

    /// Excludes the flushed frames from recovery, once the high-water mark is next written.
    pub fn release(&mut self) {
        self.start = self.saved;
    }
}

/// A sector with a valid checksum.
struct Sector<'a> {
    frame: u64,
    length: usize,
    data: &'a [u8],
}

fn checksum(sector: &[u8], index: usize) -> [u8; 4] {
    // The seed is never 0, so that a zeroed sector is invalid.
    let seed = u32::try_from(index + 1).unwrap_or(u32::MAX);
    crc32c::crc32c_append(seed, &sector[..CRC_OFFSET]).to_be_bytes()
}

fn seal(sector: &mut [u8], index: usize) {
    let crc = checksum(sector, index);
    sector[CRC_OFFSET..].copy_from_slice(&crc);
}

fn parse(sector: &[u8], index: usize) -> Option<Sector<'_>> {
    let (mut data, crc) = sector.split_at(CRC_OFFSET);
    (crc == checksum(sector, index)).then(|| Sector {
        frame: data.get_u64(),
        length: data.get_u32() as usize,
        data,
    })
}

/// Returns the number of blocks in the frame for a record of `length` bytes.
fn frame_blocks(length: usize) -> usize {
    2 * length.div_ceil(DATA_BYTES * SECTORS_PER_BLOCK).max(1)
}

/// Returns the index of the sector at `position`, in a ring of `sectors` sectors.
fn first_sector(position: u64, sectors: usize) -> usize {
    let block = position % (sectors / SECTORS_PER_BLOCK) as u64;
    usize::try_from(block).unwrap_or_default() * SECTORS_PER_BLOCK
}

/// Returns the record in the frame at `position`, or `None` if that frame was not completely
/// written.
fn read_frame(sectors: &[Option<Sector<'_>>], position: u64) -> io::Result<Option<Vec<u8>>> {
    let first = first_sector(position, sectors.len());
    let sector = |number: usize| sectors[(first + number) % sectors.len()].as_ref();
    let current = |number: usize| sector(number).filter(|sector| sector.frame == position);
    let shortest = frame_blocks(0) * SECTORS_PER_BLOCK;
    let length = (0..sectors.len()).find_map(current).map(|sector| sector.length);
    let extent = length.map_or(shortest, |length| frame_blocks(length) * SECTORS_PER_BLOCK);
    let extent = extent.min(sectors.len());
    if let Some(length) = length {
        let parts = (0..length.div_ceil(DATA_BYTES).min(extent))
            .map(|part| Some(current(part).or_else(|| current(extent / 2 + part))?.data));
        if let Some(parts) = parts.collect::<Option<Vec<_>>>() {
            let mut value = parts.concat();
            value.truncate(length);
            return Ok(Some(value));
        }
    }
    if (0..extent).filter_map(sector).any(|old| old.frame < position) {
        Ok(None)
    } else {
        Err(damaged("both copies of a batch are invalid"))
    }
}
