//! Event and request IDs (`UUIDv7`) and their timestamps.

use std::fmt;

use sha2::{Digest as _, Sha256};
use uuid::{Builder, Uuid};

use super::{limits, names::Principal, rejection::Rejection, token::TokenKey};
pub use refrain_base::{NodeId, Revision, clock::Millis};

/// The ID of an event, a `UUIDv7`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventId(pub Uuid);

/// The ID of a request or an import, a `UUIDv7` chosen by the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub Uuid);

/// A keyed hash of a principal's name and an idempotency key. Used when the caller's key is not a
/// `UUIDv7`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpaqueKey(pub [u8; 16]);

impl OpaqueKey {
    /// Hashes an idempotency key of 1 to 255 printable ASCII characters.
    pub fn new(token_key: &TokenKey, principal: &Principal, key: &str) -> Result<Self, Rejection> {
        let printable = key.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if !printable || !(1..=limits::MAX_OPAQUE_KEY_BYTES).contains(&key.len()) {
            return Err(Rejection::RequestIdInvalid {
                why: "an idempotency key must be 1 to 255 printable ASCII characters",
            });
        }
        let parts = [principal.as_str().as_bytes(), key.as_bytes()];
        Ok(Self(token_key.mac(&parts)))
    }
}

impl EventId {
    /// Creates an ID from a timestamp and 10 random bytes.
    pub fn new(at: Millis, random: [u8; 10]) -> Self {
        Self(Builder::from_unix_timestamp_millis(at.0, &random).into_uuid())
    }

    /// Derives an ID for an additional event produced by the same command. `ordinal` distinguishes
    /// those events from each other. The result is deterministic and has the same timestamp as
    /// `self`.
    #[must_use]
    pub fn derive(self, ordinal: u64) -> Self {
        let digest = Sha256::new_with_prefix(self.0).chain_update(ordinal.to_be_bytes()).finalize();
        let mut random = [0; 10];
        random.copy_from_slice(&digest[..10]);
        Self::new(self.timestamp(), random)
    }

    pub fn timestamp(self) -> Millis {
        timestamp(self.0)
    }
}

impl RequestId {
    /// Creates an ID from a timestamp and 10 random bytes.
    pub fn new(at: Millis, random: [u8; 10]) -> Self {
        Self(EventId::new(at, random).0)
    }

    /// Returns the ID for a second command of the same request.
    #[must_use]
    pub fn follow_up(self) -> Self {
        Self(EventId(self.0).derive(0).0)
    }

    /// Parses a `UUIDv7` in any standard text format.
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let uuid = Uuid::try_parse(text)
            .map_err(|_| Rejection::RequestIdInvalid { why: "not a valid UUID" })?;
        Self::from_uuid(uuid)
    }

    /// Returns whether an idempotency key should be treated as a `UUIDv7`.
    ///
    /// One in 64 random strings of 32 hex digits happens to parse as a `UUIDv7`. To avoid false
    /// matches, a key without hyphens must also have a timestamp within a year of `now`.
    pub fn is_uuid_v7(key: &str, now: Millis) -> bool {
        const YEAR_MS: u64 = 366 * 24 * 60 * 60 * 1_000;
        Self::parse(key)
            .is_ok_and(|id| key.len() != 32 || id.timestamp().0.abs_diff(now.0) <= YEAR_MS)
    }

    /// Wraps a UUID, rejecting any version other than 7.
    pub fn from_uuid(uuid: Uuid) -> Result<Self, Rejection> {
        if uuid.get_version_num() == 7 && uuid.get_variant() == uuid::Variant::RFC4122 {
            Ok(Self(uuid))
        } else {
            Err(Rejection::RequestIdInvalid { why: "the UUID must be version 7" })
        }
    }

    pub fn timestamp(self) -> Millis {
        timestamp(self.0)
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.hyphenated().fmt(f)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.hyphenated().fmt(f)
    }
}

fn timestamp(uuid: Uuid) -> Millis {
    // The first 48 bits of a UUIDv7 are the Unix time in milliseconds.
    Millis(uuid.as_u64_pair().0 >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_id_must_be_uuid_v7() {
        let id = RequestId::new(Millis(1_700_000_000_123), [7; 10]);
        assert_eq!(id.timestamp(), Millis(1_700_000_000_123));
        assert_eq!(RequestId::parse(&id.to_string()).unwrap(), id);
        assert!(RequestId::parse("").is_err());
        assert!(RequestId::parse("67e55044-10b1-426f-9247-bb680e5fe0c8").is_err());
    }

    #[test]
    fn random_hex_key_is_not_treated_as_uuid() {
        let now = Millis(1_700_000_000_123);
        let id = RequestId::new(now, [7; 10]).0;
        assert!(RequestId::is_uuid_v7(&id.simple().to_string(), now));
        assert!(RequestId::is_uuid_v7(&id.to_string(), Millis(0)));
        let random = "9f86d081884c7d659a2feaa0c55ad015";
        assert!(RequestId::parse(random).is_ok() && !RequestId::is_uuid_v7(random, now));
    }

    #[test]
    fn derived_ids_keep_time_and_version() {
        let cause = EventId::new(Millis(1_700_000_000_123), [1; 10]);
        let first = cause.derive(0);
        assert_ne!(first, cause.derive(1));
        assert_eq!(first, cause.derive(0));
        assert_eq!(first.timestamp(), cause.timestamp());
        assert_eq!(first.0.get_version_num(), 7);
        assert_eq!(first.0.get_variant(), uuid::Variant::RFC4122);
    }
}
