//! Storage and wire format of tiles. A hash tile is a concatenation of hashes. An entry bundle is a
//! sequence of entries, each prefixed with its length as a big-endian `u16`.

use super::merkle::{Hash, leaf_hash};

/// Maximum size of an entry in bytes.
pub const MAX_ENTRY: usize = u16::MAX as usize;

/// Decodes a hash tile. Returns `None` unless it contains exactly `width` hashes.
pub fn hashes(bytes: &[u8], width: u16) -> Option<Vec<Hash>> {
    let (hashes, rest) = bytes.as_chunks::<32>();
    let exact = rest.is_empty() && hashes.len() == usize::from(width);
    exact.then(|| hashes.to_vec())
}

/// Decodes an entry bundle. Returns `None` unless it contains exactly `width` entries.
pub fn entries(bytes: &[u8], width: u16) -> Option<Vec<&[u8]>> {
    let mut entries = Vec::with_capacity(usize::from(width));
    let mut rest = bytes;
    for _ in 0..width {
        let (length, after) = rest.split_first_chunk::<2>()?;
        let length = usize::from(u16::from_be_bytes(*length));
        let (entry, after) = after.split_at_checked(length)?;
        entries.push(entry);
        rest = after;
    }
    rest.is_empty().then_some(entries)
}

/// Encodes entries as a bundle. No entry may be longer than [`MAX_ENTRY`].
pub fn bundle<'a>(entries: impl Iterator<Item = &'a [u8]> + Clone) -> Vec<u8> {
    let length = entries.clone().map(|entry| entry.len() + 2).sum();
    let mut bundle = Vec::with_capacity(length);
    for entry in entries {
        let length = u16::try_from(entry.len()).unwrap_or(u16::MAX);
        bundle.extend_from_slice(&length.to_be_bytes());
        bundle.extend_from_slice(entry);
    }
    bundle
}

/// Returns the marker that replaces a removed entry: a zero byte and the entry's leaf hash. No
/// encoded event starts with a zero byte.
pub fn marker(hash: &Hash) -> Vec<u8> {
    [&[0][..], hash].concat()
}

/// Returns whether an entry is the [`marker`] of a removed event.
pub fn is_marker(entry: &[u8]) -> bool {
    entry.len() == 33 && entry[0] == 0
}

/// Returns the leaf hash of an entry, which may be a [`marker`].
pub fn entry_hash(entry: &[u8]) -> Hash {
    match entry.last_chunk() {
        Some(hash) if is_marker(entry) => *hash,
        _ => leaf_hash(entry),
    }
}
