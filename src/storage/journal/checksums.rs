//! The checksum file, which speeds up startup. It holds a CRC32C of each bundle that this node has
//! written or verified, because computing a CRC is much cheaper than hashing every event.
//!
//! The file is only a cache. A bundle without a matching checksum is verified against the Merkle
//! root, so the file may be missing, damaged or outdated. Reads always use the Merkle root.

use std::{io, path::Path};

use super::{bundle::BundleDigests, path::CHECKSUM_FILE, tree::as_index};
use crate::{envelope::Envelope, files::Files};

const ENVELOPE: Envelope = Envelope {
    kind: b"RFJK\0\0",
    format: 1,
};

/// The checksum that stands for an unknown value. It never matches.
const UNKNOWN: u32 = 0;

/// Checksums by bundle number.
#[derive(Debug, Default)]
pub(super) struct Checksums(Vec<u32>);

impl Checksums {
    /// Loads the checksums. A missing or damaged file yields none.
    pub(super) fn load(files: &dyn Files) -> io::Result<Self> {
        let bytes = files.read(Path::new(CHECKSUM_FILE))?.unwrap_or_default();
        let (checksums, _) = ENVELOPE.unwrap(&bytes).unwrap_or_default().as_chunks();
        Ok(Self(
            checksums.iter().copied().map(u32::from_be_bytes).collect(),
        ))
    }

    /// Encodes one big-endian u32 per bundle, wrapped in an envelope.
    pub(super) fn encode(&self) -> Vec<u8> {
        let checksums = self.0.iter().flat_map(|checksum| checksum.to_be_bytes());
        ENVELOPE.wrap(&checksums.collect::<Vec<_>>())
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

/// Computes the checksum of a bundle's entries, hash tile and evidence. It includes the expected
/// digests, so that a checksum from a different history does not match.
pub(super) fn checksum(expected: &BundleDigests, files: [&[u8]; 3]) -> u32 {
    let digests = [expected.root, expected.evidence.unwrap_or_default()];
    let start = crc32c::crc32c(digests.as_flattened());
    files.into_iter().fold(start, |crc, file| {
        let crc = crc32c::crc32c_append(crc, &(file.len() as u64).to_be_bytes());
        crc32c::crc32c_append(crc, file)
    })
}
