//! The on-disk form of a full bundle: 256 events, their hashes (the level 0 tile) and their
//! evidence.

use std::path::PathBuf;

use bytes::{Buf, BufMut, Bytes};
use refrain_proof::{
    merkle::{Hash, perfect_root},
    tiles,
};
use sha2::{Digest, Sha256};

use super::{
    checksums::{self, Checksums},
    error::JournalError,
    frontier::Entry,
    mask::Mask,
    path,
};
use crate::{envelope::Envelope, files::Files};

/// Maximum size of a leaf in bytes.
pub const MAX_LEAF: usize = tiles::MAX_ENTRY;

/// Number of events in a full bundle.
const BUNDLE_SIZE: u16 = 256;

const EVIDENCE: Envelope = Envelope { kind: b"RFJV\0\0", format: 1 };

/// A full bundle with its leaf hashes and evidence.
#[derive(Debug)]
pub(super) struct Bundle {
    pub(super) number: u64,
    /// The encoded leaves. See [`tiles`] for the format.
    pub(super) entries: Bytes,
    /// The hash of each leaf.
    pub(super) hashes: Vec<Hash>,
    /// The encoded evidence. Empty if no event in the bundle has evidence.
    pub(super) evidence: Bytes,
}

impl Bundle {
    /// Builds a bundle from 256 events.
    pub(super) fn from_events<'a>(
        number: u64,
        events: impl Iterator<Item = &'a Entry> + Clone,
        hashes: Vec<Hash>,
    ) -> Self {
        Self {
            number,
            entries: tiles::bundle(events.clone().map(|event| &event.leaf[..])).into(),
            hashes,
            evidence: encode_evidence(events).into(),
        }
    }

    /// Builds a bundle from its encoded entries and evidence, and verifies both against the
    /// expected digests.
    pub(super) fn verify(
        number: u64,
        entries: Bytes,
        evidence: Bytes,
        expected: &BundleDigests,
    ) -> Result<Self, JournalError> {
        let bundle =
            Self { number, hashes: expected.hashes_of(number, &entries)?, entries, evidence };
        if bundle.evidence_digest() != expected.evidence {
            let path = path::evidence(number);
            return Err(JournalError::damaged(
                path,
                "the file does not match the digest recorded in the journal",
            ));
        }
        Ok(bundle)
    }

    /// Decodes the events and attaches their evidence. Returns `None` if the entries and the
    /// evidence are inconsistent.
    pub(super) fn events(&self) -> Option<Vec<Entry>> {
        let leaves = leaves(&self.entries)?.into_iter();
        let mut events: Vec<Entry> = leaves
            .map(|leaf| Entry { leaf: self.entries.slice_ref(leaf), evidence: None })
            .collect();
        let mut evidence = match &self.evidence[..] {
            [] => Bytes::new(),
            encoded => self.evidence.slice_ref(EVIDENCE.unwrap(encoded).ok()?),
        };
        while evidence.has_remaining() {
            let event = events.get_mut(usize::from(evidence.try_get_u16().ok()?))?;
            let length = usize::try_from(evidence.try_get_u32().ok()?).ok()?;
            if length > evidence.len() {
                return None;
            }
            event.evidence = Some(evidence.split_to(length));
        }
        Some(events)
    }

    /// Returns the SHA-256 digest of the encoded evidence, or `None` if the bundle has no evidence.
    pub(super) fn evidence_digest(&self) -> Option<Hash> {
        evidence_digest(&self.evidence)
    }

    /// Returns the checksum of the entries and hashes. `root` must be this bundle's Merkle root.
    pub(super) fn checksum(&self, root: &Hash) -> u32 {
        checksums::checksum(root, &self.entries, self.hashes.as_flattened())
    }

    /// Returns the path and contents of each of the bundle's files.
    pub(super) fn files(&self) -> impl Iterator<Item = (PathBuf, &[u8])> {
        let [entries, tile, evidence] = path::of_bundle(self.number);
        let evidence = (!self.evidence.is_empty()).then_some((evidence, &self.evidence[..]));
        [(entries, &self.entries[..]), (tile, self.hashes.as_flattened())]
            .into_iter()
            .chain(evidence)
    }
}

/// Splits an encoded bundle into leaves. Returns `None` unless the bundle contains exactly 256
/// leaves.
pub(super) fn leaves(entries: &[u8]) -> Option<Vec<&[u8]>> {
    tiles::entries(entries, BUNDLE_SIZE)
}

/// Returns the hash of each leaf in an encoded full bundle.
pub(super) fn leaf_hashes(entries: &[u8]) -> Option<Vec<Hash>> {
    Some(leaves(entries)?.into_iter().map(tiles::entry_hash).collect())
}

/// Encodes the evidence of a bundle's events in an envelope. Each item consists of the event's
/// index in the bundle (u16), a length (u32) and the evidence bytes. Returns an empty vector if no
/// event has evidence.
fn encode_evidence<'a>(events: impl Iterator<Item = &'a Entry>) -> Vec<u8> {
    let mut contents = Vec::new();
    for (index, event) in (0..).zip(events) {
        if let Some(evidence) = &event.evidence {
            contents.put_u16(index);
            // The length always fits, because a command cannot carry 4 GiB of evidence.
            contents.put_u32(u32::try_from(evidence.len()).unwrap_or(u32::MAX));
            contents.put_slice(evidence);
        }
    }
    if contents.is_empty() {
        return contents;
    }
    EVIDENCE.wrap(&contents)
}

fn evidence_digest(evidence: &[u8]) -> Option<Hash> {
    (!evidence.is_empty()).then(|| Sha256::digest(evidence).into())
}

/// Returns whether an evidence file passes its checksum.
pub(super) fn evidence_is_intact(evidence: &[u8]) -> bool {
    EVIDENCE.unwrap(evidence).is_ok()
}

/// Reads a required file. A missing file is reported as damage.
pub(super) fn read(files: &dyn Files, path: PathBuf) -> Result<Bytes, JournalError> {
    match files.read(&path)? {
        Some(bytes) => Ok(bytes.into()),
        None => Err(JournalError::damaged(path, "the file is missing")),
    }
}

/// The expected hashes of a bundle's files, taken from the journal's Merkle frontier.
#[derive(Debug, Clone, Copy)]
pub(super) struct BundleDigests {
    pub(super) root: Hash,
    /// The digest of the bundle's evidence, or `None` if it has no evidence.
    pub(super) evidence: Option<Hash>,
    /// The leaves that may have been replaced by markers.
    pub(super) removed: Mask,
}

impl BundleDigests {
    pub(super) fn hashes_of(&self, number: u64, entries: &[u8]) -> Result<Vec<Hash>, JournalError> {
        if leaves(entries).is_some_and(|leaves| !self.removed.covers(leaves)) {
            let reason = "an event was removed without authorization";
            return Err(JournalError::damaged(path::entries(number), reason));
        }
        self.verify_hashes(path::entries(number), leaf_hashes(entries))
    }

    /// Verifies that the leaf hashes produce the bundle's Merkle root. `path` is the file that the
    /// hashes came from.
    fn verify_hashes(
        &self,
        path: PathBuf,
        hashes: Option<Vec<Hash>>,
    ) -> Result<Vec<Hash>, JournalError> {
        hashes.filter(|hashes| perfect_root(hashes) == self.root).ok_or_else(|| {
            JournalError::damaged(path, "the file contents do not match the journal's Merkle root")
        })
    }

    /// Reads and verifies a bundle's entries.
    pub(super) fn read_entries(
        &self,
        files: &dyn Files,
        number: u64,
    ) -> Result<Bytes, JournalError> {
        let entries = read(files, path::entries(number))?;
        self.hashes_of(number, &entries)?;
        Ok(entries)
    }

    /// Reads and verifies a bundle's leaf hashes.
    pub(super) fn read_hashes(
        &self,
        files: &dyn Files,
        number: u64,
    ) -> Result<Vec<Hash>, JournalError> {
        let path = path::tile(0, number);
        let tile = read(files, path.clone())?;
        self.verify_hashes(path, tiles::hashes(&tile, BUNDLE_SIZE))
    }

    /// Reads and verifies a bundle's entries and evidence.
    pub(super) fn read(&self, files: &dyn Files, number: u64) -> Result<Bundle, JournalError> {
        let entries = read(files, path::entries(number))?;
        Bundle::verify(number, entries, self.read_evidence(files, number)?, self)
    }

    fn read_evidence(&self, files: &dyn Files, number: u64) -> Result<Bytes, JournalError> {
        match self.evidence {
            Some(_) => read(files, path::evidence(number)),
            None => Ok(Bytes::new()),
        }
    }

    /// Verifies all files of a bundle and returns their checksum. The events are hashed only if
    /// the checksum is not in `known`.
    pub(super) fn check(
        &self,
        files: &dyn Files,
        number: u64,
        known: &Checksums,
    ) -> Result<u32, JournalError> {
        let entries = read(files, path::entries(number))?;
        let tile = read(files, path::tile(0, number))?;
        let evidence = self.read_evidence(files, number)?;
        let checksum = checksums::checksum(&self.root, &entries, &tile);
        if (known.matches(number, checksum) && evidence_digest(&evidence) == self.evidence)
            || tile == Bundle::verify(number, entries, evidence, self)?.hashes.as_flattened()
        {
            return Ok(checksum);
        }
        let reason = "the hashes in the file do not match the corresponding journal entries";
        Err(JournalError::damaged(path::tile(0, number), reason))
    }
}
