//! Commands for erasing evidence (crypto-shredding).
//!
//! Erasure destroys the evidence's data key. The wrapping key is then rotated, so that old copies
//! of the wrapped data key cannot be decrypted either.

use super::evidence::{WrappedKey, WrappingId};
use super::ids::{RequestId, Revision};
use super::names::Namespace;
use super::rejection::Rejection;
use super::token::SubjectToken;
use super::validate::fits;
use crate::limits;

/// Destroys the data keys of a subject's evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EraseEvidence {
    pub request_id: RequestId,
    pub namespace: Namespace,
    /// The subject: 1 to 16 distinct tokens. Evidence is erased for every event that references any
    /// of them.
    pub tokens: Vec<SubjectToken>,
}

/// The payload of an erasure event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasedEvidence {
    pub tokens: Vec<SubjectToken>,
    /// The revisions of the events whose evidence was erased, in ascending order. Contains between
    /// 1 and 1,024 entries.
    pub revisions: Vec<Revision>,
}

/// Stores data keys that were rewrapped with a new wrapping key. A data key is skipped if it was
/// erased or rewrapped again before this command is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RewrapEvidence {
    /// The previous wrapping key.
    pub from: WrappingId,
    /// Up to 256 rewrapped keys, each with the revision of its event.
    pub keys: Vec<(Revision, WrappedKey)>,
}

/// A command that records that a node has generated a new wrapping key and is about to destroy its
/// old ones. Once the command is applied, the old keys are retired, and the cluster rejects any
/// data key that is wrapped with one of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotateWrappingKey {
    pub node_id: u64,
    /// The value of the `State::stale_evidence_keys` counter when the new wrapping key was
    /// generated. The counter increases whenever a command erases a data key but a copy of that key
    /// remains in the Raft log.
    pub since: u64,
    /// The wrapping keys to retire, at most 64.
    pub retired: Vec<WrappingId>,
    /// The revisions of the data keys that are being abandoned because they could not be unwrapped.
    /// Contains at most 256 revisions, in ascending order. The command has no effect if any other
    /// data key is still wrapped with a key in `retired`.
    pub abandoned: Vec<Revision>,
}

impl RewrapEvidence {
    pub(super) fn validate(&self) -> Result<(), Rejection> {
        fits(self.keys.len() <= limits::REWRAPPED_KEYS)
    }
}

impl RotateWrappingKey {
    pub(super) fn validate(&self) -> Result<(), Rejection> {
        fits(
            self.retired.len() <= limits::MAX_WRAPPING_KEYS
                && self.abandoned.len() <= limits::REWRAPPED_KEYS
                && self.abandoned.is_sorted_by(|a, b| a < b),
        )
    }
}
