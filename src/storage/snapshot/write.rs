//! Writing snapshots of the local state.

use std::io::{self, Write};

use super::{
    Section, Snapshots,
    format::{Checksum, Kind, MAGIC, MAX_CHUNK},
    path,
};
use crate::files::FileWriter;

/// A streaming snapshot writer. Dropping it before [`SnapshotWriter::finish`] discards the file.
pub struct SnapshotWriter {
    snapshots: Snapshots,
    file: Box<dyn FileWriter>,
    checksum: Checksum,
    records: u64,
}

impl SnapshotWriter {
    pub(super) fn create(snapshots: Snapshots, position: u64, meta: &[u8]) -> io::Result<Self> {
        let mut file = snapshots.files.create(&path(position))?;
        file.write_all(&MAGIC)?;
        let mut writer = Self { snapshots, file, checksum: Checksum::default(), records: 0 };
        writer.put(Kind::Meta, meta)?;
        Ok(writer)
    }

    /// Appends a chunk of at most [`MAX_CHUNK`] bytes. Chunk boundaries are preserved when the
    /// snapshot is read.
    pub fn push(&mut self, section: Section, chunk: &[u8]) -> io::Result<()> {
        self.put(section.into(), chunk)
    }

    /// Syncs the snapshot, renames it into place, and removes older snapshots.
    pub fn finish(mut self) -> io::Result<()> {
        let records = self.records.to_be_bytes();
        self.put(Kind::End, &records)?;
        self.file.finish()?;
        self.snapshots.keep_newest()
    }

    fn put(&mut self, kind: Kind, body: &[u8]) -> io::Result<()> {
        if body.len() > MAX_CHUNK {
            let message =
                format!("chunk is {} bytes, which exceeds the limit of {MAX_CHUNK}", body.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        self.file.write_all(&self.checksum.header(kind, body))?;
        self.file.write_all(body)?;
        self.records += 1;
        Ok(())
    }
}
