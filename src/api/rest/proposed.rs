//! A proposed change of the registry, in a form of its own: it has each part as the route does that makes such a change alone.

use prost::{Message, Name};
use refrain_domain::Refusal;
use refrain_proto::descriptors;
use refrain_proto::v1::{self, pending_change::Change};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed as _, Error as _},
};

use super::read::{Object, Read};

/// Exactly one of these.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Proposed {
    Purpose(NamedMeaning),
    Floor(Whole<v1::SchemaFloor>),
    Settings(NamedSettings),
    Unlink(Whole<v1::UnlinkIdentifiers>),
    UndoImport(Whole<v1::UndoImport>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedMeaning {
    name: String,
    meaning: Whole<v1::Purpose>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedSettings {
    namespace: String,
    #[serde(default)]
    gpc_purposes: Vec<String>,
    #[serde(default)]
    linked_types: Vec<String>,
    ask_again_after_days: Option<u32>,
    #[serde(default)]
    parent: String,
    #[serde(default)]
    phone_country: String,
}

impl Proposed {
    /// The part of the request that it is, and why that is refused, if it is.
    pub(super) fn encoded(self) -> (Vec<u8>, Option<Refusal>) {
        let mut refused = None;
        let change = match self {
            Self::Purpose(NamedMeaning { name, meaning }) => Change::Purpose(v1::Purpose {
                name,
                ..meaning.message
            }),
            Self::Floor(floor) => Change::Floor(floor.message),
            Self::Unlink(unlink) => {
                refused = unlink.refused;
                Change::Unlink(unlink.message)
            }
            Self::UndoImport(undo) => Change::UndoImport(undo.message),
            Self::Settings(named) => Change::Settings(v1::NamespaceChange {
                namespace: named.namespace,
                settings: Some(v1::NamespaceSettings {
                    gpc_purposes: named.gpc_purposes,
                    linked_types: named.linked_types,
                    ask_again_after_days: named.ask_again_after_days,
                    parent: named.parent,
                    phone_country: named.phone_country,
                }),
            }),
        };
        let change = v1::PendingChange {
            change: Some(change),
        };
        let request = v1::ProposeChangeRequest {
            change: Some(change),
            ..v1::ProposeChangeRequest::default()
        };
        (request.encode_to_vec(), refused)
    }
}

/// A message as a body of its own would have it.
pub(super) struct Whole<M> {
    message: M,
    /// What is wrong with the identifiers in it.
    refused: Option<Refusal>,
}

impl<'de, M: Message + Name + Default> Deserialize<'de> for Whole<M> {
    fn deserialize<D: Deserializer<'de>>(given: D) -> Result<Self, D::Error> {
        let mut read = Read::default();
        let object = Object {
            message: &descriptors::descriptor::<M>(),
            read: &mut read,
        };
        object.deserialize(given)?;
        let message = M::decode(&*read.encoded).map_err(D::Error::custom)?;
        Ok(Self {
            message,
            refused: read.refused,
        })
    }
}
