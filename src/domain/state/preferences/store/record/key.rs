//! The key under which a subject's records are stored.

use std::cmp::Ordering;

use crate::state::registry::NamespaceId;
use crate::token::Token;

/// The lookup key of a subject: a token within a namespace or list partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(Rust, packed)]
pub struct Key {
    pub(super) token: [u8; 16],
    pub(super) generation: u16,
    pub(super) namespace: u16,
}

impl Key {
    pub fn new(namespace: NamespaceId, token: Token) -> Self {
        Self { token: token.bytes, generation: token.generation, namespace: namespace.0 }
    }

    pub fn namespace(&self) -> NamespaceId {
        NamespaceId(self.namespace)
    }

    pub fn token(&self) -> Token {
        Token { generation: self.generation, bytes: self.token }
    }

    /// Encodes the big-endian namespace ID, followed by the token.
    pub fn to_bytes(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        bytes[..2].copy_from_slice(&self.namespace.to_be_bytes());
        bytes[2..].copy_from_slice(&self.token().to_bytes());
        bytes
    }

    pub fn from_bytes([high, low, token @ ..]: [u8; 20]) -> Self {
        Self::new(NamespaceId(u16::from_be_bytes([high, low])), Token::from_bytes(token))
    }

    /// Returns the first 16 bits of the token. Prefixes sort in the same order as keys. They are
    /// uniformly distributed, because tokens are the output of a keyed hash.
    pub fn prefix(&self) -> usize {
        usize::from(u16::from_be_bytes([self.token[0], self.token[1]]))
    }

    /// Returns the first 64 bits of the token, which sort in the same order as keys.
    pub fn leading_bits(&self) -> u64 {
        u64::from_be_bytes(self.token.first_chunk().copied().unwrap_or_default())
    }
}

impl Ord for Key {
    /// Compares the fields in order. The token is compared as an integer, which avoids `memcmp`.
    fn cmp(&self, other: &Self) -> Ordering {
        let fields = |key: &Self| (u128::from_be_bytes(key.token), key.generation, key.namespace);
        fields(self).cmp(&fields(other))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
