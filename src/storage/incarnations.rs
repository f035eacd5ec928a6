//! Tracks the incarnations of this node and the last known incarnation of each peer. An incarnation
//! is one run of a node, from process start to exit. The data is stored in a small file that is
//! replaced atomically and synced.
//!
//! Incarnations reveal when a data directory has been restored from an older copy: the peers
//! remember recent incarnations of the node that are missing from the copy.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

use super::envelope::Envelope;
use super::files::Files;
use super::open_error::OpenError;

pub const INCARNATIONS_FILE: &str = "starts";
/// The body is a postcard-encoded [`IncarnationTable`].
const ENVELOPE: Envelope = Envelope { kind: b"RFST", format: 1 };
/// Maximum number of this node's own incarnations (process runs) to keep. A peer's report cannot be
/// verified if it refers to an incarnation that is no longer kept.
const MAX_OWN_INCARNATIONS: usize = 256;

/// One run of a node, from process start to exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Incarnation {
    /// The sequence number, starting at 1.
    pub number: u64,
    /// A random nonce that distinguishes incarnations with the same number. Numbers can repeat if
    /// the node is started from an older copy of the data directory.
    pub mark: u64,
}

/// The last known state of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PeerRecord {
    /// The peer's latest incarnation.
    pub start: Incarnation,
    /// The last log index that the peer is known to have applied and made durable. The peer's log
    /// must never end before this index.
    pub applied: u64,
}

/// The persisted incarnations of this node and its peers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct IncarnationTable {
    /// This node's incarnations, oldest first.
    pub own: Vec<Incarnation>,
    /// The last known state of each peer, by node ID.
    pub others: BTreeMap<u64, PeerRecord>,
    /// Whether this node has lost acknowledged log entries and has not recovered them yet.
    pub lost: bool,
    /// The number of the incarnation that was started with `--accept-loss`, or 0 if there is none.
    /// Log-loss detection ignores the applied indexes that peers recorded for earlier incarnations.
    pub accepted: u64,
}

impl IncarnationTable {
    /// Loads the table, or returns an empty table if the file does not exist.
    ///
    /// A damaged file may have recorded a log loss. To be safe, it is loaded as an empty table with
    /// `lost` set.
    pub fn load(files: &dyn Files) -> Result<Self, OpenError> {
        let read = ENVELOPE.load(files, INCARNATIONS_FILE).and_then(|body| {
            body.map_or_else(|| Ok(Self::default()), |body| postcard::from_bytes(&body)).map_err(
                |_| OpenError::damaged(INCARNATIONS_FILE, "the file contents are malformed"),
            )
        });
        if let Err(error) = &read
            && let Some(reason) = error.damage()
        {
            let file = INCARNATIONS_FILE;
            tracing::error!(
                file,
                what = reason,
                "the file used to detect lost Raft log entries is damaged; as a precaution, this \
                 node assumes that acknowledged entries are missing from its log"
            );
            return Ok(Self { lost: true, ..Self::default() });
        }
        read
    }

    /// Durably saves the table.
    pub fn save(&self, files: &dyn Files) -> io::Result<()> {
        let body = postcard::to_vec(self).map_err(io::Error::other)?;
        ENVELOPE.save(files, INCARNATIONS_FILE, &body)
    }

    /// Returns this node's latest incarnation.
    pub fn latest(&self) -> Incarnation {
        self.own.last().copied().unwrap_or_default()
    }

    /// Adds a new incarnation with the next sequence number, and drops the oldest ones beyond the
    /// limit.
    pub fn begin(&mut self, mark: u64) {
        let number = self.latest().number + 1;
        self.own.push(Incarnation { number, mark });
        let excess = self.own.len().saturating_sub(MAX_OWN_INCARNATIONS);
        self.own.drain(..excess);
    }

    /// Returns whether `incarnation`, as reported by a peer, is in this data directory's history.
    /// Also returns `true` if the incarnation is older than the retained history and therefore
    /// cannot be verified.
    pub fn knows(&self, incarnation: Incarnation) -> bool {
        let first = self.own.first().map_or(0, |own| own.number);
        incarnation.number < first || self.own.contains(&incarnation)
    }

    /// Adds an incarnation that ran on another copy of this data directory, so that the next
    /// incarnation gets a higher number.
    pub fn adopt(&mut self, incarnation: Incarnation) {
        self.own.push(incarnation);
        self.own.sort_by_key(|own| own.number);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{memory::MemoryFiles, open_error::Cause};

    fn sample_table() -> IncarnationTable {
        let mut table = IncarnationTable::default();
        table.begin(0x0a);
        table.begin(0x0b);
        let record = PeerRecord { start: Incarnation { number: 7, mark: 0x0c }, applied: 300 };
        table.others.insert(0xff, record);
        table
    }

    #[test]
    fn table_round_trips_and_damage_counts_as_loss() {
        let files = MemoryFiles::new();
        assert_eq!(IncarnationTable::load(&files).unwrap(), IncarnationTable::default());
        sample_table().save(&files).unwrap();
        assert_eq!(IncarnationTable::load(&files).unwrap(), sample_table());
        let original = files.read(Path::new(INCARNATIONS_FILE)).unwrap().unwrap();
        for offset in 0..original.len() {
            let mut damaged = original.clone();
            damaged[offset] ^= 1;
            files.write(Path::new(INCARNATIONS_FILE), &damaged).unwrap();
            assert!(IncarnationTable::load(&files).unwrap().lost, "byte {offset}");
        }
        let newer = Envelope { format: 2, ..ENVELOPE };
        let newer = newer.wrap(&[]);
        files.write(Path::new(INCARNATIONS_FILE), &newer).unwrap();
        let error = IncarnationTable::load(&files).unwrap_err();
        assert!(matches!(error.cause(), Cause::NewerFormat(2)));
    }

    #[test]
    fn incarnation_from_another_copy_is_unknown_until_adopted() {
        let mut table = sample_table();
        assert!(table.knows(Incarnation::default()) && table.knows(table.latest()));
        let other = Incarnation { number: 2, mark: 0x0d };
        assert!(!table.knows(other));
        table.adopt(other);
        table.begin(0x0e);
        assert!(table.knows(other) && table.latest().number == 3);
    }

    #[test]
    fn incarnations_older_than_history_count_as_known() {
        let mut table = IncarnationTable::default();
        (0..1_000).for_each(|mark| table.begin(mark));
        assert_eq!(table.own.len(), MAX_OWN_INCARNATIONS);
        let old = Incarnation { number: 5, mark: 99 };
        assert!(table.knows(old));
        assert!(!table.knows(Incarnation { number: 999, mark: 99 }));
    }

    /// The on-disk encoding is stable. Changing these bytes requires a new format version.
    #[test]
    fn encoding_matches_golden_bytes() {
        let files = MemoryFiles::new();
        sample_table().save(&files).unwrap();
        let bytes = files.read(Path::new(INCARNATIONS_FILE)).unwrap().unwrap();
        assert_eq!(hex::encode(&bytes[..bytes.len() - 4]), GOLDEN);
    }

    const GOLDEN: &str = "52465354000102010a020b01ff01070cac020000";
}
