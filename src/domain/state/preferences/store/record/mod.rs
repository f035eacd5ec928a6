//! The types of records that are stored under a token. Only `store` sees their packed form.

mod companions;
mod import_range;
mod key;
mod kind;
mod packed;
mod pointer;
mod statement;

use crate::{Millis, Revision};

pub use companions::Companions;
pub use import_range::ImportRange;
pub use key::Key;
pub use kind::{Layer, StatementKind};
pub(super) use packed::{Packed, REPEAT_BYTES, ROW_BYTES, Slot};
pub use pointer::{Pointer, PointerKind, StoredMark};
pub use statement::{Selector, Statement};

/// One of the records of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record<'a> {
    Statement(&'a Statement),
    /// A double opt-in in [`Layer::Pending`], which affects no decision.
    Pending(&'a Statement),
    Tombstone(Tombstone<'a>),
    Pointer(&'a Pointer),
    Mark(&'a StoredMark),
}

impl Record<'_> {
    /// Returns the revision of the event that wrote the record, or 0 for a pointer or a mark.
    pub fn revision(self) -> Revision {
        match self {
            Self::Statement(one) | Self::Pending(one) | Self::Tombstone(Tombstone(one)) => {
                one.revision()
            }
            Self::Pointer(_) | Self::Mark(_) => 0,
        }
    }
}

/// The trace of an opt-out that was removed, for example by unlinking. It preserves the revision of
/// the subject's latest event, which is needed to read the subject's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tombstone<'a>(&'a Statement);

impl<'a> Tombstone<'a> {
    /// Returns the notice that another identifier's choice allows the purpose, if it is one.
    pub fn lifted(self) -> Option<&'a Statement> {
        self.0.is_lifted().then_some(self.0)
    }

    /// Returns the opt-out that a newer one had outranked when it arrived, if it is one.
    pub fn outranked(self) -> Option<&'a Statement> {
        (self.0.kind == StatementKind::Outranked).then_some(self.0)
    }

    pub fn layer(self) -> Layer {
        self.0.layer()
    }

    pub fn repeated_at(self) -> Millis {
        self.0.repeated_at()
    }
}

/// A 48-bit integer, which is enough for a `UUIDv7` timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct U48([u8; 6]);

impl U48 {
    pub(super) fn new(value: u64) -> Self {
        let [_, _, bytes @ ..] = value.to_be_bytes();
        Self(bytes)
    }

    pub(super) fn get(self) -> u64 {
        let mut bytes = [0; 8];
        bytes[2..].copy_from_slice(&self.0);
        u64::from_be_bytes(bytes)
    }
}
