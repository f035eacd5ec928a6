//! The journal's Merkle frontier: a compact summary of the journal that is stored in snapshots. It
//! contains enough information to resume appending and to verify any single bundle.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use refrain_base::Revision;
use refrain_proof::{
    merkle::{Hash, empty_root},
    tiles::entry_hash,
};

use super::{
    mask::Removals,
    tree::{Tree, WIDTH, as_index},
};
use crate::envelope::Envelope;

const ENVELOPE: Envelope = Envelope { kind: b"RFJE\0\0", format: 1 };

/// The format of a frontier with removals.
const REMOVALS_ENVELOPE: Envelope = Envelope { format: 2, ..ENVELOPE };

/// A stored event: the Merkle leaf and its encrypted evidence, if any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub leaf: Bytes,
    pub evidence: Option<Bytes>,
}

impl Entry {
    pub(super) fn hashes(entries: &[Self]) -> Vec<Hash> {
        entries.iter().map(|entry| entry_hash(&entry.leaf)).collect()
    }
}

/// A summary of the journal at a given revision. The events in full bundles are omitted.
///
/// The summary contains the root hash of each full bundle (32 bytes per 256 events), the digests of
/// the bundles' evidence, and the events of the partial bundle. The upper levels of the Merkle tree
/// are derived from these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalFrontier {
    pub(super) root: Hash,
    pub(super) bundle_roots: Vec<Hash>,
    /// Evidence digests by bundle number. Bundles without evidence have no entry.
    pub(super) evidence: BTreeMap<u64, Hash>,
    pub(super) partial: Vec<Entry>,
    pub(super) removals: Removals,
}

impl Default for JournalFrontier {
    fn default() -> Self {
        Self {
            root: empty_root(),
            bundle_roots: Vec::new(),
            evidence: BTreeMap::new(),
            partial: Vec::new(),
            removals: Removals::default(),
        }
    }
}

impl JournalFrontier {
    /// Returns the number of events, which equals the revision of the last event.
    pub fn size(&self) -> Revision {
        self.bundle_roots.len() as u64 * WIDTH + self.partial.len() as u64
    }

    #[cfg(test)]
    pub fn root(&self) -> Hash {
        self.root
    }

    /// Returns the leaf hashes of the partial bundle.
    pub(super) fn tail(&self) -> Vec<Hash> {
        Entry::hashes(&self.partial)
    }

    /// Encodes the frontier deterministically. The caller must split the result into chunks to
    /// store it in a snapshot.
    ///
    /// The envelope contains the following fields, with all integers big-endian:
    ///
    /// - the number of events (u64), the Merkle root, and the root of each full bundle
    /// - the number of evidence digests (u64), then a bundle number (u64) and a digest for each
    /// - for each event in the partial bundle: the leaf's length (u16), the leaf, and an evidence
    ///   flag (u8); if the flag is 1, the length (u32) and bytes of the evidence follow
    /// - in format 2, the leaves whose removal is authorized
    pub fn encode(&self) -> Vec<u8> {
        let mut contents = Vec::new();
        contents.put_u64(self.size());
        contents.put_slice(&self.root);
        contents.put_slice(self.bundle_roots.as_flattened());
        contents.put_u64(self.evidence.len() as u64);
        for (bundle, digest) in &self.evidence {
            contents.put_u64(*bundle);
            contents.put_slice(digest);
        }
        for entry in &self.partial {
            contents.put_u16(u16::try_from(entry.leaf.len()).unwrap_or(u16::MAX));
            contents.put_slice(&entry.leaf);
            contents.put_u8(u8::from(entry.evidence.is_some()));
            if let Some(evidence) = &entry.evidence {
                contents.put_u32(u32::try_from(evidence.len()).unwrap_or(u32::MAX));
                contents.put_slice(evidence);
            }
        }
        if self.removals.is_empty() {
            return ENVELOPE.wrap(&contents);
        }
        self.removals.encode(&mut contents);
        REMOVALS_ENVELOPE.wrap(&contents)
    }

    /// Decodes a frontier and verifies it against its Merkle root. The caller should prefix any
    /// error message with the name of the source file.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let with_removals = REMOVALS_ENVELOPE.unwrap(bytes);
        let has_removals = with_removals.is_ok();
        let contents = with_removals.or_else(|_| ENVELOPE.unwrap(bytes));
        let mut contents = contents.map_err(|error| error.to_string())?;
        let frontier = take_frontier(&mut contents, has_removals)
            .ok_or("the journal's Merkle frontier is truncated or malformed")?;
        if contents.has_remaining() {
            return Err("unexpected trailing bytes after the journal's Merkle frontier".to_owned());
        }
        let tree = Tree::new(&frontier.bundle_roots);
        if tree.root(tree.bundles(), &frontier.tail()) != frontier.root {
            return Err(
                "the journal's Merkle frontier does not match the stored root hash".to_owned()
            );
        }
        Ok(frontier)
    }
}

/// Parses a frontier from the start of `input`. Lengths are checked against the remaining input
/// before allocating.
fn take_frontier(input: &mut &[u8], has_removals: bool) -> Option<JournalFrontier> {
    let size = input.try_get_u64().ok()?;
    let root = take_hash(input)?;
    let bundles = as_index(size / WIDTH);
    let (roots, rest) = input.split_at_checked(bundles.checked_mul(32)?)?;
    let (bundle_roots, _) = roots.as_chunks::<32>();
    *input = rest;

    let mut evidence = BTreeMap::new();
    for _ in 0..input.try_get_u64().ok()? {
        let bundle = input.try_get_u64().ok()?;
        let ascending = evidence.last_key_value().is_none_or(|(last, _)| *last < bundle);
        if !ascending || bundle >= size / WIDTH {
            return None;
        }
        evidence.insert(bundle, take_hash(input)?);
    }

    let mut partial = Vec::new();
    for _ in 0..size % WIDTH {
        let length = usize::from(input.try_get_u16().ok()?);
        let leaf = take_bytes(input, length)?;
        let evidence = match input.try_get_u8().ok()? {
            0 => None,
            1 => {
                let length = usize::try_from(input.try_get_u32().ok()?).ok()?;
                Some(take_bytes(input, length)?)
            }
            _ => return None,
        };
        partial.push(Entry { leaf, evidence });
    }
    let removals = if has_removals {
        Removals::take(input).filter(|removals| !removals.is_empty())?
    } else {
        Removals::default()
    };
    let leaves = partial.iter().map(|entry| &entry.leaf[..]);
    removals.mask(size / WIDTH).covers(leaves).then(|| JournalFrontier {
        root,
        bundle_roots: bundle_roots.to_vec(),
        evidence,
        partial,
        removals,
    })
}

fn take_hash(input: &mut &[u8]) -> Option<Hash> {
    let (hash, rest) = input.split_first_chunk::<32>()?;
    *input = rest;
    Some(*hash)
}

fn take_bytes(input: &mut &[u8], length: usize) -> Option<Bytes> {
    let (bytes, rest) = input.split_at_checked(length)?;
    *input = rest;
    Some(Bytes::copy_from_slice(bytes))
}
