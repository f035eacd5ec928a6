//! The JSON form of a proposed registry change. Each kind of change uses the same JSON as the
//! endpoint that applies that change without approval.

use prost::{Message, Name};
use refrain_domain::Rejection;
use refrain_proto::descriptors;
use refrain_proto::v1::{self, pending_change::Change};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed as _, Error as _},
};

use super::transcode::{MessageBuffer, MessageSeed};

/// A proposed change. The body must contain exactly one variant.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChangeBody {
    Purpose(NamedPurpose),
    Floor(NestedBody<v1::SchemaFloor>),
    Settings(NamedSettings),
    Unlink(NestedBody<v1::UnlinkIdentifiers>),
    UnlinkWithOptions(NestedBody<v1::UnlinkWithOptions>),
    Mark(NestedBody<v1::MarkIdentifiers>),
    UndoImport(NestedBody<v1::UndoImport>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedPurpose {
    name: String,
    meaning: NestedBody<v1::Purpose>,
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
    #[serde(default)]
    identifier_types: Vec<String>,
    #[serde(default)]
    type_aliases: Vec<String>,
    #[serde(default)]
    group_types: Vec<String>,
    #[serde(default)]
    family_purposes: Vec<String>,
    devices_inherit: Option<bool>,
}

impl ChangeBody {
    /// Appends the change to a partial `ProposeChangeRequest`, along with the validation error
    /// found during parsing, if any.
    pub(super) fn encode(self, buffer: &mut MessageBuffer) {
        let change = match self {
            Self::Purpose(NamedPurpose { name, meaning }) => {
                Change::Purpose(v1::Purpose { name, ..meaning.message })
            }
            Self::Floor(floor) => Change::Floor(floor.message),
            Self::Unlink(unlink) => {
                buffer.rejection = buffer.rejection.take().or(unlink.rejection);
                Change::Unlink(unlink.message)
            }
            Self::UnlinkWithOptions(unlink) => {
                buffer.rejection = buffer.rejection.take().or(unlink.rejection);
                Change::UnlinkWithOptions(unlink.message)
            }
            Self::Mark(marked) => {
                buffer.rejection = buffer.rejection.take().or(marked.rejection);
                Change::Mark(marked.message)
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
                    identifier_types: named.identifier_types,
                    type_aliases: named.type_aliases,
                    group_types: named.group_types,
                    family_purposes: named.family_purposes,
                    devices_inherit: named.devices_inherit,
                }),
            }),
        };
        let change = v1::PendingChange { change: Some(change) };
        let request = v1::ProposeChangeRequest {
            change: Some(change),
            ..v1::ProposeChangeRequest::default()
        };
        buffer.encoded.extend(request.encode_to_vec());
    }
}

/// A nested message, parsed by the same rules as a top-level request body.
pub(super) struct NestedBody<M> {
    message: M,
    /// The validation error for the message's identifiers, if any.
    rejection: Option<Rejection>,
}

impl<'de, M: Message + Name + Default> Deserialize<'de> for NestedBody<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut buffer = MessageBuffer::default();
        let seed = MessageSeed { message: &descriptors::descriptor::<M>(), buffer: &mut buffer };
        seed.deserialize(deserializer)?;
        let message = M::decode(&*buffer.encoded).map_err(D::Error::custom)?;
        Ok(Self { message, rejection: buffer.rejection })
    }
}
