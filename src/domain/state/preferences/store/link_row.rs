//! The packed representation of a link between two identifiers, with its snapshot encoding and
//! hash.

use super::record::Key;
use crate::state::hash::RowTag;
use crate::state::registry::NamespaceId;
use crate::token::Token;

/// The size of an encoded link in bytes.
pub const LINK_BYTES: usize = 39;

/// The approximate size of a link in a snapshot, in bytes.
pub const LINK_ROW_BYTES: u64 = LINK_BYTES as u64;

/// An entry in the circular list of a person's identifiers. Contains the key of the next identifier
/// and the type code of the current one.
///
/// Packed into 17 unaligned bytes, because there can be many millions of links. All tokens of a
/// ring have the same key generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    next: [u8; 16],
    pub type_number: u8,
}

impl Link {
    pub fn to(next: &Key, type_number: u8) -> Self {
        Self { next: next.token().bytes, type_number }
    }

    /// Returns the key that follows `from`, under which this link is stored.
    pub fn next(&self, from: &Key) -> Key {
        Key::new(from.namespace(), Token { bytes: self.next, ..from.token() })
    }

    /// Encodes the link in big-endian order. The fields and their sizes in bytes are: this
    /// identifier's namespace (2), token key generation (2), token (16) and type (1), followed by
    /// the next identifier's token key generation (2) and token (16).
    pub fn row(&self, key: &Key) -> [u8; LINK_BYTES] {
        let token = key.token();
        let mut row = [0; LINK_BYTES];
        row[..2].copy_from_slice(&key.namespace().0.to_be_bytes());
        row[2..4].copy_from_slice(&token.generation.to_be_bytes());
        row[4..20].copy_from_slice(&token.bytes);
        row[20] = self.type_number;
        row[21..23].copy_from_slice(&token.generation.to_be_bytes());
        row[23..].copy_from_slice(&self.next);
        row
    }

    pub fn from_row(row: &[u8; LINK_BYTES]) -> (Key, Self) {
        let two = |at: usize| [row[at], row[at + 1]];
        let sixteen = |at: usize| {
            let mut bytes = [0; 16];
            bytes.copy_from_slice(&row[at..at + 16]);
            bytes
        };
        let token = Token { generation: u16::from_be_bytes(two(2)), bytes: sixteen(4) };
        let link = Self { next: sixteen(23), type_number: row[20] };
        let namespace = NamespaceId(u16::from_be_bytes(two(0)));
        (Key::new(namespace, token), link)
    }

    pub fn hash(&self, key: &Key) -> [u8; 32] {
        RowTag::Link.hash(&[&self.row(key)])
    }
}
