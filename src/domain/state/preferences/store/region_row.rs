//! The snapshot encoding and hash of a subject's region.

use super::record::Key;
use crate::region::Region;
use crate::state::hash::RowTag;

/// The size of an encoded region row in bytes.
pub const ROW_BYTES: usize = 26;

/// The approximate size of a region in a snapshot, in bytes.
pub const REGION_ROW_BYTES: u64 = ROW_BYTES as u64;

/// Encodes a row with big-endian integers. The fields and their sizes in bytes are: namespace (2),
/// generation (2), token (16), region (6).
pub fn row(key: &Key, region: Region) -> [u8; ROW_BYTES] {
    let mut row = [0; ROW_BYTES];
    row[..20].copy_from_slice(&key.to_bytes());
    row[20..].copy_from_slice(&region.to_bytes());
    row
}

pub fn from_row(row: &[u8; ROW_BYTES]) -> Option<(Key, Region)> {
    let (key, region) = row.split_first_chunk()?;
    let region = std::str::from_utf8(region).ok()?;
    let region = Region::from_stored(region.trim_end_matches('\0'))?;
    Some((Key::from_bytes(*key), region))
}

pub fn region_hash(key: &Key, region: Region) -> [u8; 32] {
    RowTag::Region.hash(&[&row(key, region)])
}
