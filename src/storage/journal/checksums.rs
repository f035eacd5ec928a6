//! The checksum file, which speeds up startup. It holds a CRC32C of each bundle that this node has
//! written or verified, because computing a CRC is much cheaper than hashing every event.
//!
//! The file is only a cache. A bundle without a matching checksum is verified against the Merkle
//! root, so the file may be missing, damaged or outdated. Events that are read are always
//! verified against the Merkle root.

use std::path::Path;

use refrain_proof::merkle::Hash;

use super::{path::CHECKSUM_FILE, tree::as_index};
use crate::{envelope::Envelope, files::Files};

const ENVELOPE: Envelope = Envelope { kind: b"RFJK\0\0", format: 1 };

/// The checksum that stands for an unknown value. It never matches.
const UNKNOWN: u32 = 0;

/// Checksums by bundle number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Checksums(Vec<u32>);

impl Checksums {
    /// Loads the checksums. A missing, unreadable or damaged file yields none.
    pub(super) fn load(files: &dyn Files) -> Self {
        let bytes = files.read(Path::new(CHECKSUM_FILE)).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the journal's checksums; hashing every event");
            None
        });
        let bytes = bytes.unwrap_or_default();
        let (checksums, _) = ENVELOPE.unwrap(&bytes).unwrap_or_default().as_chunks();
        Self(checksums.iter().copied().map(u32::from_be_bytes).collect())
    }

    /// Saves one big-endian u32 per bundle, wrapped in an envelope. A failure only slows down the
    /// next startup.
    pub(super) fn save(&self, files: &dyn Files) {
        let checksums = self.0.iter().flat_map(|checksum| checksum.to_be_bytes());
        let bytes = ENVELOPE.wrap(&checksums.collect::<Vec<_>>());
        if let Err(error) = files.write_durably(Path::new(CHECKSUM_FILE), &bytes) {
            tracing::warn!(%error, "cannot save the journal's checksums");
        }
    }

    pub(super) fn matches(&self, bundle: u64, checksum: u32) -> bool {
        checksum != UNKNOWN && self.0.get(as_index(bundle)) == Some(&checksum)
    }

    pub(super) fn set(&mut self, bundle: u64, checksum: u32) {
        let index = as_index(bundle);
        if self.0.len() <= index {
            self.0.resize(index + 1, UNKNOWN);
        }
        self.0[index] = checksum;
    }
}

/// Computes the checksum of a bundle's entries and hash tile. It includes the bundle's expected
/// root, so that a checksum from a different history does not match.
pub(super) fn checksum(root: &Hash, entries: &[u8], tile: &[u8]) -> u32 {
    let length = (entries.len() as u64).to_be_bytes();
    [root, &length[..], entries, tile].into_iter().fold(0, crc32c::crc32c_append)
}
