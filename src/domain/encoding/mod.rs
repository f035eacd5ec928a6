//! Protobuf encoding of commands, replies, events and snapshot sections, used on disk and between
//! nodes.

mod command;
mod direct;
mod fields;
mod preference;
mod reply;
pub(crate) mod row;
mod values;
pub mod wire;

use prost::Message;

/// An error that occurred while decoding stored bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The command's kind or feature level is unknown to this binary. The node must stop.
    #[error("unknown command written by a newer version of Refrain; upgrade this node")]
    UnknownCommand,
    /// The bytes are malformed or contain an invalid value.
    #[error("damaged: {0}")]
    Damaged(&'static str),
}

impl From<prost::DecodeError> for DecodeError {
    fn from(_: prost::DecodeError) -> Self {
        Self::Damaged("invalid protobuf message")
    }
}

/// Conversion between a domain value and its stored form `M`, which is a protobuf message or field.
///
/// `load` must validate all invariants of the domain type.
pub(crate) trait Stored<M>: Sized {
    fn store(&self) -> M;
    fn load(stored: &M) -> Result<Self, DecodeError>;
}

/// Encodes a value as the message `M`.
pub(crate) fn encode<M: Message>(value: &impl Stored<M>) -> Vec<u8> {
    value.store().encode_to_vec()
}

/// Decodes bytes that were produced by [`encode`].
pub(crate) fn decode<M: Message + Default, T: Stored<M>>(bytes: &[u8]) -> Result<T, DecodeError> {
    T::load(&M::decode(bytes)?)
}

/// Implements `Stored` for structs by converting each field to and from a protobuf message.
///
/// If a field has a different name in the message, list it after `;` as `field = message_field`. If
/// a field is missing from old messages, give its default value in the `else` block. Message fields
/// that are not listed are left empty. Every field of the struct must be listed, or `load` does not
/// compile.
macro_rules! messages {
    ($($type:ty = $message:path {
        $($same:ident),* $(; $($field:ident = $stored:ident),*)?
    } $(else { $added:ident: $default:expr })?)*) => {$(
        impl Stored<$message> for $type {
            #[allow(clippy::needless_update, reason = "the protobuf message may have fields that \
                are not listed in the macro invocation")]
            fn store(&self) -> $message {
                $message {
                    $($same: self.$same.store(),)*
                    $($($stored: self.$field.store(),)*)?
                    $($added: self.$added.store(),)?
                    ..Default::default()
                }
            }

            fn load(stored: &$message) -> Result<Self, DecodeError> {
                Ok(Self {
                    $($same: Stored::load(&stored.$same)?,)*
                    $($($field: Stored::load(&stored.$stored)?,)*)?
                    $($added: Option::load(&stored.$added)?.unwrap_or_else(|| $default),)?
                })
            }
        }

        required!($type = $message);
    )*};
}

/// Implements `Stored` for values that are stored as the only field of a message.
macro_rules! wrapped {
    ($($type:ty = $message:path { $field:ident })*) => {$(
        impl Stored<$message> for $type {
            fn store(&self) -> $message {
                $message {
                    $field: self.store(),
                }
            }

            fn load(stored: &$message) -> Result<Self, DecodeError> {
                Self::load(&stored.$field)
            }
        }

        required!($type = $message);
    )*};
}

/// Implements `Stored` for pairs that are stored as two fields of a message.
macro_rules! pairs {
    ($(($first:ty, $second:ty) = $message:path { $one:ident, $other:ident })*) => {$(
        impl Stored<$message> for ($first, $second) {
            #[allow(clippy::needless_update, reason = "the protobuf message may have additional \
                fields")]
            fn store(&self) -> $message {
                $message {
                    $one: self.0.store(),
                    $other: self.1.store(),
                    ..Default::default()
                }
            }

            fn load(stored: &$message) -> Result<Self, DecodeError> {
                Ok((Stored::load(&stored.$one)?, Stored::load(&stored.$other)?))
            }
        }
    )*};
}

/// Implements `Stored` for an enum that maps to a `oneof` with the same variant names.
///
/// The invocation may end with `or Variant`, in which case an unset `oneof` represents that
/// variant. Without this clause, loading an unset `oneof` fails, because the stored value must be a
/// variant that this binary does not recognize.
macro_rules! one_of {
    ($type:ident = $kind:ident { $($variant:ident),* $(,)? } $(or $none:ident)?) => {
        impl Stored<Option<$kind>> for $type {
            fn store(&self) -> Option<$kind> {
                match self {
                    $(Self::$variant(value) => Some($kind::$variant(value.store())),)*
                    $(Self::$none => None,)?
                }
            }

            fn load(stored: &Option<$kind>) -> Result<Self, DecodeError> {
                match stored {
                    $(Some($kind::$variant(value)) => Stored::load(value).map(Self::$variant),)*
                    $(None => Ok(Self::$none),)?
                    #[allow(
                        unreachable_patterns,
                        reason = "when the macro is invoked with an `or` variant, the macro \
                            generates an earlier `None` arm, which makes this arm unreachable"
                    )]
                    None => Err(DecodeError::UnknownCommand),
                }
            }
        }
    };
}

/// Implements `Stored` for a required message field, so that loading fails if the field is absent.
macro_rules! required {
    ($type:ty = $message:path) => {
        impl Stored<Option<$message>> for $type {
            fn store(&self) -> Option<$message> {
                Some(self.store())
            }

            fn load(stored: &Option<$message>) -> Result<Self, DecodeError> {
                let missing = DecodeError::Damaged(concat!("missing ", stringify!($type)));
                Self::load(stored.as_ref().ok_or(missing)?)
            }
        }
    };
}

use {messages, one_of, pairs, required, wrapped};
