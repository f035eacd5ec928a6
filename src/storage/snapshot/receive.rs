//! Receiving snapshots from peers. A snapshot is fully verified before it can be published.

use std::io::{self, Write};

use super::{SnapshotReader, Snapshots, format::Parser, path};
use crate::files::FileWriter;

/// An incoming snapshot transfer. Dropping the receiver discards the partial file.
pub struct SnapshotReceiver {
    parser: Parser,
    received: ReceivedSnapshot,
}

impl SnapshotReceiver {
    pub(super) fn create(snapshots: Snapshots, position: u64) -> io::Result<Self> {
        Ok(Self {
            parser: Parser::default(),
            received: ReceivedSnapshot {
                file: snapshots.files.create(&path(position))?,
                snapshots,
                position,
            },
        })
    }

    /// Verifies and writes the next bytes of the snapshot file. `piece` may have any length.
    ///
    /// Fails with `InvalidData` as soon as corruption is detected. The receiver must then be
    /// dropped.
    pub fn push(&mut self, piece: &[u8]) -> io::Result<()> {
        self.parser.feed(piece);
        while self.parser.next().map_err(|reason| invalid(&reason))?.is_some() {}
        self.received.file.write_all(piece)
    }

    /// Completes the transfer. Fails with `InvalidData` if the pieces do not form a complete
    /// snapshot.
    pub fn finish(self) -> io::Result<ReceivedSnapshot> {
        self.parser.finish().map_err(|reason| invalid(&reason))?;
        Ok(self.received)
    }
}

fn invalid(reason: &str) -> io::Error {
    let reason = format!(
        "received an invalid snapshot from the peer: {reason}; the snapshot must be sent again"
    );
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// A fully received snapshot that has not been published yet. Dropping it discards the file.
pub struct ReceivedSnapshot {
    snapshots: Snapshots,
    position: u64,
    file: Box<dyn FileWriter>,
}

impl ReceivedSnapshot {
    /// Opens the snapshot for installation. The reader verifies the local copy again.
    pub fn read(&self) -> io::Result<SnapshotReader> {
        SnapshotReader::open(self.file.read_back()?, path(self.position))
    }

    /// Syncs the snapshot, renames it into place, and removes older snapshots.
    pub fn publish(self) -> io::Result<()> {
        self.file.finish()?;
        self.snapshots.keep_newest()
    }
}
