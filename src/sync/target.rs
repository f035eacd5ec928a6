//! The interface between a mirror and the system that stores its decisions.

use std::time::SystemTime;

use anyhow::Result;
use futures::stream::LocalBoxStream;
use refrain_domain::Placeholder;
use refrain_proto::v1::Reason;

use crate::limits::MAX_IDENTIFIER_BYTES;

/// The prefix of the type of a group that appears beside a person. Its entry is allowed unless the
/// group vetoes, whereas the entry of a group alone also depends on the default.
pub(crate) const VETO_PREFIX: &str = "group:";

/// A stream of batches. An error ends the stream.
pub type Batches<T> = LocalBoxStream<'static, Result<Vec<T>>>;

/// An identifier, spelled exactly as in the audience. It has no `Debug` implementation, so that it
/// cannot reach a log by accident.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Key {
    pub kind: String,
    pub value: String,
}

impl Key {
    /// Returns whether the key can be checked and written to a target.
    pub(crate) fn is_storable(&self) -> bool {
        (1..=MAX_IDENTIFIER_BYTES).contains(&self.value.len()) && !self.value.contains('\0')
    }
}

/// Returns whether a type is neither built in nor a hash.
pub(crate) fn is_custom(kind: &str) -> bool {
    !matches!(kind, "email" | "phone" | "account" | "device" | "ctv")
        && refrain_domain::hashed_type(kind).is_none()
}

/// Removes the all-zero ID from a row that has a real identifier. The cluster cannot do that,
/// because it checks each identifier of an audience separately.
pub(crate) fn remove_ignored_zeros(row: &mut Vec<Key>) {
    if row.iter().any(|key| Placeholder::of(&key.value).is_none()) {
        row.retain(|key| Placeholder::of(&key.value) != Some(Placeholder::Zeros));
    }
}

/// The decision for one identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    pub allowed: bool,
    /// Unspecified if the identifier is invalid.
    pub reason: Reason,
}

impl Outcome {
    const INVALID: &str = "IDENTIFIER_INVALID";

    pub fn is_invalid(self) -> bool {
        self.reason == Reason::Unspecified
    }

    /// Returns the name of the reason, such as `OPTED_OUT`.
    pub fn reason_name(self) -> &'static str {
        if self.is_invalid() {
            return Self::INVALID;
        }
        self.reason.as_str_name().trim_start_matches("REASON_")
    }

    pub(crate) fn parse(allowed: bool, reason: &str) -> Option<Self> {
        let reason = match reason {
            Self::INVALID => Reason::Unspecified,
            name => Reason::from_str_name(&format!("REASON_{name}"))?,
        };
        Some(Self { allowed, reason })
    }
}

/// A target's entry for one identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stored {
    Absent,
    /// The entry may exist with any content, so it must be overwritten or deleted.
    Unknown,
    Is(Outcome),
}

/// A difference between a target and the cluster.
pub struct Change {
    pub key: Key,
    pub before: Stored,
    /// The new decision, or `None` if the identifier has left the audience.
    pub after: Option<Outcome>,
}

/// An open connection to a target. After any error, the mirror discards it and starts over.
pub(crate) trait Target {
    /// Reads all entries. The stream must not block the other methods.
    fn scan(&self) -> Batches<(Key, Stored)>;

    /// Applies changes, at most one per key.
    async fn write(&mut self, changes: &[Change]) -> Result<()>;

    /// Notes that every identifier of the last audience that was read has an entry.
    async fn finish_run(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns the advice that ends the warning about invalid identifiers in the audience.
    fn invalid_advice(&self) -> String;

    /// Reads the clock against which the target measures freshness.
    async fn now(&mut self) -> Result<SystemTime>;

    /// Records that the entries reflect every change that the cluster acknowledged before `as_of`.
    async fn renew(&mut self, as_of: SystemTime, revision: u64) -> Result<()>;
}
