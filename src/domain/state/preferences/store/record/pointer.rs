//! The records that have no event and no purpose: pointers and marks.

use super::U48;
use crate::state::registry::NamespaceId;
use crate::{Mark, Revision, Token};

/// The meaning of a pointer, encoded as the first byte of its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum PointerKind {
    // See `people::pointers`.
    ParentToken = 35,
    ChildToken = 36,
    SuffixToken = 37,
    // See `people::connectors`.
    ConnectsFrom = 41,
    ConnectsTo = 42,
}

/// A reference from one token to another of the same key generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pointer {
    pub kind: PointerKind,
    pub(super) to: [u8; 16],
    /// The namespace for which the pointer is valid.
    pub(super) within: U48,
}

impl Pointer {
    pub fn new(kind: PointerKind, to: Token, within: NamespaceId) -> Self {
        Self { kind, to: to.bytes, within: U48::new(within.0.into()) }
    }

    /// Returns the target of a pointer that is stored under `from`, if it is valid `within`.
    pub fn target(&self, from: Token, within: NamespaceId) -> Option<Token> {
        (self.within.get() == u64::from(within.0)).then_some(Token { bytes: self.to, ..from })
    }

    /// Returns whether the target is one of the two identifiers that a token has connected.
    pub fn is_connector(&self) -> bool {
        matches!(self.kind, PointerKind::ConnectsFrom | PointerKind::ConnectsTo)
    }
}

/// The low bits of a [`StoredMark`], which contain the mark.
const MARK_BITS: u32 = 2;

/// The mark that staff have given a token. See `people::marks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredMark(pub(super) U48);

impl StoredMark {
    pub fn new(mark: Mark, shared_until: Revision) -> Self {
        Self(U48::new(shared_until << MARK_BITS | mark as u64))
    }

    pub fn mark(self) -> Mark {
        let number = i32::try_from(self.0.get() & ((1 << MARK_BITS) - 1)).ok();
        number.and_then(|number| Mark::try_from(number).ok()).unwrap_or(Mark::Personal)
    }

    /// Returns the revision at which the token stopped being shared or reused, or 0.
    pub fn shared_until(self) -> Revision {
        self.0.get() >> MARK_BITS
    }
}
