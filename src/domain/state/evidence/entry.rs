//! The packed in-memory form of an evidence key.

use std::ops::Deref;

use crate::{state::registry::NamespaceId, token::Token};

/// The wrapped key for one event's evidence, together with the event's subject.
#[derive(Debug, Clone)]
pub struct EvidenceKeyEntry {
    pub namespace: NamespaceId,
    pub tokens: Tokens,
    /// An index into the table's list of wrapping IDs.
    pub(super) under: u32,
    pub(super) nonce: [u8; 24],
    pub(super) wrapped: [u8; 48],
}

/// The tokens of an event. An address and an account need no allocation.
#[derive(Debug, Clone)]
pub enum Tokens {
    One([Token; 1]),
    Two([Token; 2]),
    Other(Box<[Token]>),
}

impl From<&[Token]> for Tokens {
    fn from(tokens: &[Token]) -> Self {
        match *tokens {
            [only] => Self::One([only]),
            [first, second] => Self::Two([first, second]),
            _ => Self::Other(tokens.into()),
        }
    }
}

impl Deref for Tokens {
    type Target = [Token];

    fn deref(&self) -> &[Token] {
        match self {
            Self::One(tokens) => tokens,
            Self::Two(tokens) => tokens,
            Self::Other(tokens) => tokens,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_and_revision_take_128_bytes() {
        assert_eq!(size_of::<(crate::Revision, EvidenceKeyEntry)>(), 128);
    }
}
