//! Where people are, as far as changes of their preferences told.

use refrain_proto::persisted::UsageSection;
use sha2::{Digest as _, Sha256};

use super::super::State;
use super::super::hash::Row;
use super::super::registry::NamespaceId;
use super::super::snapshot::batches;
use super::record::Key;
use super::records::Records;
use crate::{encoding::DecodeError, region::Region, token::Token};

/// Bytes of a region's row.
const ROW_BYTES: usize = 26;

/// About how many bytes of a snapshot a region takes.
pub const REGION_ROW_BYTES: u64 = ROW_BYTES as u64;

/// Namespace (2), generation (2), token (16), region (6); numbers big-endian.
pub fn row(key: &Key, region: Region) -> [u8; ROW_BYTES] {
    let mut row = [0; ROW_BYTES];
    row[..2].copy_from_slice(&key.namespace().0.to_be_bytes());
    row[2..20].copy_from_slice(&key.token().to_bytes());
    row[20..].copy_from_slice(&region.to_bytes());
    row
}

pub fn from_row(row: &[u8; ROW_BYTES]) -> Option<(Key, Region)> {
    let (namespace, rest) = row.split_first_chunk::<2>()?;
    let (token, region) = rest.split_first_chunk::<18>()?;
    let namespace = NamespaceId(u16::from_be_bytes(*namespace));
    let region = std::str::from_utf8(region).ok()?;
    let region = Region::parse(region.trim_end_matches('\0')).ok()?;
    Some((Key::new(namespace, Token::from_bytes(*token)), region))
}

pub fn region_hash(key: &Key, region: Region) -> [u8; 32] {
    let mut hash = Sha256::new_with_prefix([Row::Region as u8]);
    hash.update(row(key, region));
    hash.finalize().into()
}

impl Records {
    pub fn region_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let rows = self.regions().map(|(key, region)| row(&key, region));
        batches(rows, |_| ROW_BYTES).map(|regions| UsageSection {
            regions: regions.into_flattened().into(),
            ..UsageSection::default()
        })
    }
}

impl State {
    /// Takes regions back. That none is missing, the state's hash confirms.
    pub fn restore_regions(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<ROW_BYTES>();
        for row in rows {
            let read = from_row(row).filter(|(key, _)| {
                self.namespaces.name(key.namespace()).is_some()
                    && self.records.region(key).is_none()
            });
            let (key, region) = read.ok_or(DecodeError::Damaged("a region that does not fit"))?;
            self.records.set_region(key, region);
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Damaged("a region is cut short"))
        }
    }
}
