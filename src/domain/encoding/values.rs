//! Encoding of scalar values (numbers, names, IDs and tokens) and of lists of them.

use bytes::Bytes;
use refrain_proto::v1::MembershipAct;
use uuid::Uuid;

use super::{DecodeError, Stored};
use crate::{
    anomaly::AnomalyKind,
    change::{ChangeKind, Credential, FamilyPurposes, Mark, Parent},
    command::{Change, Channel, Decision, Signal},
    event::{Derivation, EventKind},
    evidence::WrappingId,
    identifier_types::{MistakeKind, TypeLabel},
    ids::{EventId, Millis, OpaqueKey, RequestId},
    member::{MembershipChange, PeerAddress},
    monitor::ViolationKind,
    names::{IdentifierType, ListName, Namespace, Principal, PurposeName, ServiceName},
    region::Region,
    rejection::RejectionKind,
    token::{KeyFingerprint, Suffix, Token, TokenRole},
};

/// Implements `Stored` for types that need no conversion.
macro_rules! plain {
    ($($type:ty),*) => {$(
        impl Stored<$type> for $type {
            fn store(&self) -> $type {
                self.clone()
            }

            fn load(stored: &$type) -> Result<Self, DecodeError> {
                Ok(stored.clone())
            }
        }
    )*};
}

plain!(bool, u32, u64, String, Bytes);

/// Implements `Stored` for name types, which are stored as strings.
macro_rules! names {
    ($($name:ident),*) => {$(
        impl Stored<String> for $name {
            fn store(&self) -> String {
                self.to_string()
            }

            fn load(text: &String) -> Result<Self, DecodeError> {
                Self::parse(text).map_err(|_| DecodeError::Damaged(stringify!($name)))
            }
        }
    )*};
}

names!(IdentifierType, ListName, Namespace, Parent, Principal, PurposeName, ServiceName, TypeLabel);

impl Stored<String> for Region {
    fn store(&self) -> String {
        self.to_string()
    }

    fn load(text: &String) -> Result<Self, DecodeError> {
        Self::from_stored(text).ok_or(DecodeError::Damaged("Region"))
    }
}

impl Stored<String> for PeerAddress {
    fn store(&self) -> String {
        self.to_string()
    }

    fn load(text: &String) -> Result<Self, DecodeError> {
        Self::parse(text).ok_or(DecodeError::Damaged("PeerAddress"))
    }
}

/// Implements `Stored` for enums, which use the same numbers on disk and in the public API.
macro_rules! numbers {
    ($($name:ident),*) => {$(
        impl Stored<i32> for $name {
            fn store(&self) -> i32 {
                (*self).into()
            }

            fn load(number: &i32) -> Result<Self, DecodeError> {
                Self::try_from(*number).map_err(|_| DecodeError::Damaged(stringify!($name)))
            }
        }
    )*};
}

numbers!(
    AnomalyKind,
    Change,
    Channel,
    Decision,
    Derivation,
    EventKind,
    Mark,
    MistakeKind,
    RejectionKind,
    Signal,
    ViolationKind
);

impl<const N: usize> Stored<Bytes> for [u8; N] {
    fn store(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    fn load(bytes: &Bytes) -> Result<Self, DecodeError> {
        let wrong_length = |_| DecodeError::Damaged("byte field has the wrong length");
        bytes[..].try_into().map_err(wrong_length)
    }
}

/// Implements `Stored` for IDs and fingerprints that wrap 16 bytes.
macro_rules! sixteen_bytes {
    ($($name:ident),*) => {$(
        impl Stored<Bytes> for $name {
            fn store(&self) -> Bytes {
                self.0.store()
            }

            fn load(bytes: &Bytes) -> Result<Self, DecodeError> {
                Stored::load(bytes).map(Self)
            }
        }
    )*};
}

sixteen_bytes!(Credential, EventId, KeyFingerprint, OpaqueKey, WrappingId);

impl Stored<Bytes> for Uuid {
    fn store(&self) -> Bytes {
        self.as_bytes().store()
    }

    fn load(bytes: &Bytes) -> Result<Self, DecodeError> {
        Stored::load(bytes).map(Self::from_bytes)
    }
}

impl Stored<Bytes> for RequestId {
    fn store(&self) -> Bytes {
        self.0.store()
    }

    fn load(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::from_uuid(Stored::load(bytes)?).map_err(|_| DecodeError::Damaged("RequestId"))
    }
}

impl Stored<Bytes> for Token {
    fn store(&self) -> Bytes {
        self.to_bytes().store()
    }

    fn load(bytes: &Bytes) -> Result<Self, DecodeError> {
        Stored::load(bytes).map(Self::from_bytes)
    }
}

impl Stored<Bytes> for Suffix {
    fn store(&self) -> Bytes {
        let own = self.calling_code.to_be_bytes().into_iter().chain(self.token);
        own.chain(self.parent_token.into_iter().flatten()).collect()
    }

    fn load(bytes: &Bytes) -> Result<Self, DecodeError> {
        let read = || {
            let (code, rest) = bytes.split_first_chunk()?;
            let (token, parent_token) = rest.split_first_chunk()?;
            Some(Self {
                calling_code: u16::from_be_bytes(*code),
                token: *token,
                parent_token: (!parent_token.is_empty())
                    .then(|| parent_token.try_into())
                    .transpose()
                    .ok()?,
            })
        };
        read().ok_or(DecodeError::Damaged("Suffix"))
    }
}

impl Stored<u64> for Millis {
    fn store(&self) -> u64 {
        self.0
    }

    fn load(millis: &u64) -> Result<Self, DecodeError> {
        Ok(Self(*millis))
    }
}

/// Stored as `true` for an override and `false` for a registry change.
impl Stored<bool> for ChangeKind {
    fn store(&self) -> bool {
        *self == Self::Override
    }

    fn load(is_override: &bool) -> Result<Self, DecodeError> {
        Ok(if *is_override { Self::Override } else { Self::Registry })
    }
}

/// The `Ambiguous` role never appears in events. A change for a phone number is never stored
/// under the additional token that is derived from the number's last digits.
impl Stored<u32> for TokenRole {
    fn store(&self) -> u32 {
        match self {
            Self::Primary => 0,
            // A write stores an alias token as an alternate.
            Self::Alternate | Self::Alias => 1,
            Self::Ambiguous => 2,
        }
    }

    fn load(role: &u32) -> Result<Self, DecodeError> {
        match role {
            0 => Ok(Self::Primary),
            1 => Ok(Self::Alternate),
            2 => Ok(Self::Ambiguous),
            _ => Err(DecodeError::Damaged("unknown subject token role")),
        }
    }
}

impl Stored<i32> for MembershipChange {
    fn store(&self) -> i32 {
        MembershipAct::from(*self).into()
    }

    fn load(act: &i32) -> Result<Self, DecodeError> {
        match MembershipAct::try_from(*act) {
            Ok(MembershipAct::Learner) => Ok(Self::Learner),
            Ok(MembershipAct::Voter) => Ok(Self::Voter),
            Ok(MembershipAct::Removed) => Ok(Self::Removed { forced: false }),
            Ok(MembershipAct::RemovedByForce) => Ok(Self::Removed { forced: true }),
            Ok(MembershipAct::Unspecified | MembershipAct::Founded) | Err(_) => {
                Err(DecodeError::Damaged("MembershipAct"))
            }
        }
    }
}

impl Stored<Vec<String>> for FamilyPurposes {
    fn store(&self) -> Vec<String> {
        self.entries()
    }

    fn load(stored: &Vec<String>) -> Result<Self, DecodeError> {
        Self::parse(stored).or(Err(DecodeError::Damaged("FamilyPurposes")))
    }
}

impl<T: Stored<M>, M> Stored<Vec<M>> for Vec<T> {
    fn store(&self) -> Vec<M> {
        self.iter().map(T::store).collect()
    }

    fn load(stored: &Vec<M>) -> Result<Self, DecodeError> {
        stored.iter().map(T::load).collect()
    }
}

impl<T: Stored<M>, M> Stored<M> for Box<T> {
    fn store(&self) -> M {
        (**self).store()
    }

    fn load(stored: &M) -> Result<Self, DecodeError> {
        T::load(stored).map(Self::new)
    }
}

impl<T: Stored<M>, M> Stored<Option<M>> for Option<T> {
    fn store(&self) -> Option<M> {
        self.as_ref().map(T::store)
    }

    fn load(stored: &Option<M>) -> Result<Self, DecodeError> {
        stored.as_ref().map(T::load).transpose()
    }
}

/// Implements `Stored` for optional values, storing `None` as an empty string or empty bytes.
macro_rules! empty_if_none {
    ($($type:ty),*) => {$(
        impl<T: Stored<$type>> Stored<$type> for Option<T> {
            fn store(&self) -> $type {
                self.as_ref().map(T::store).unwrap_or_default()
            }

            fn load(stored: &$type) -> Result<Self, DecodeError> {
                (!stored.is_empty()).then(|| T::load(stored)).transpose()
            }
        }
    )*};
}

empty_if_none!(String, Bytes);

impl From<MembershipChange> for MembershipAct {
    fn from(change: MembershipChange) -> Self {
        match change {
            MembershipChange::Learner => Self::Learner,
            MembershipChange::Voter => Self::Voter,
            MembershipChange::Removed { forced: false } => Self::Removed,
            MembershipChange::Removed { forced: true } => Self::RemovedByForce,
        }
    }
}
