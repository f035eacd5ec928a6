//! Strict transcoding from JSON to protobuf, which rejects unknown, duplicate and missing required
//! fields.
//!
//! Values are written directly in protobuf wire format and decoded afterward. This uses no more
//! memory than the body itself, and fields from the path, query and body can simply be
//! concatenated.

use std::{fmt, mem};

use prost::{
    Message as _,
    encoding::{self, WireType},
};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use refrain_base::clock::moment;
use refrain_domain::Rejection;
use refrain_formats::json;
use refrain_proto::v1::Identifier;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, MapAccess, SeqAccess, Unexpected, Visitor},
};

use super::{
    body_fields::{is_required, json_name, may_be_null},
    parse_error::one_of,
    preference_map::PreferenceMap,
};

/// The output of transcoding so far.
#[derive(Default)]
pub(super) struct MessageBuffer {
    /// The message in protobuf wire format.
    pub(super) encoded: Vec<u8>,
    /// The namespace from the URL path. It is copied into every message that has a `namespace`
    /// field, unless that field is part of the message's JSON form and so comes from the request
    /// body.
    pub(super) namespace: Option<String>,
    /// The first validation error found in syntactically valid JSON. It is stored separately so
    /// that the caller receives its specific error reason instead of a generic parse error.
    pub(super) rejection: Option<Rejection>,
    /// The position, counted from 1, of the item of a batch write that is being read or is invalid.
    pub(super) batch_item: Option<usize>,
}

impl MessageBuffer {
    /// Appends a length-delimited field: a string, bytes or an encoded message.
    pub(super) fn append(&mut self, field: &FieldDescriptor, content: &[u8]) {
        encoding::encode_key(field.number(), WireType::LengthDelimited, &mut self.encoded);
        encoding::encode_varint(content.len() as u64, &mut self.encoded);
        self.encoded.extend_from_slice(content);
    }

    fn reject_identifier(&mut self, reason: &'static str) {
        self.rejection.get_or_insert(Rejection::IdentifierInvalid { why: reason });
    }

    /// Makes the rejection, if any, name the identifier at `index`, which is encoded from `start`.
    fn locate_rejection(&mut self, index: usize, start: usize) {
        if let Some(rejection) = &mut self.rejection {
            let mut field = &self.encoded[start..];
            let identifier = encoding::decode_key(&mut field)
                .and_then(|_| Identifier::decode_length_delimited(field));
            *rejection = rejection.at_identifier(index, &identifier.unwrap_or_default().r#type);
        }
    }
}

/// Deserializes a JSON object as a message and appends its encoding.
pub(super) struct MessageSeed<'a> {
    pub(super) message: &'a MessageDescriptor,
    pub(super) buffer: &'a mut MessageBuffer,
}

impl<'de> DeserializeSeed<'de> for MessageSeed<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for MessageSeed<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Self { message, buffer } = self;
        let fields: Vec<FieldDescriptor> = message.fields().collect();
        let known = || fields.iter().filter_map(|field| Some((json_name(field)?, field)));
        let mut seen = Vec::new();
        let mut oneof_count = 0;
        while let Some(name) = members.next_key::<String>()? {
            let Some((_, field)) = known().find(|(known, _)| *known == name) else {
                let names = one_of(known().map(|(name, _)| name));
                return Err(A::Error::custom(format!("unknown field, expected {names}")));
            };
            if seen.contains(&name) {
                return Err(A::Error::custom(format!("duplicate field `{name}`")));
            }
            let is_set =
                members.next_value_seed(FieldSeed { field, single_value: false, buffer })?;
            oneof_count += usize::from(is_set && field.containing_oneof().is_some());
            seen.push(name);
        }
        let is_missing =
            |name: &str, field: &_| is_required(field) && !seen.iter().any(|seen| seen == name);
        if let Some((name, _)) = known().find(|(name, field)| is_missing(name, field)) {
            return Err(A::Error::custom(format!("missing field `{name}`")));
        }
        // The handler of a batch write rejects an empty identifier, and fails only its item.
        let may_be_empty = oneof_count == 0 && buffer.batch_item.is_some();
        if message.name() == "Identifier" && oneof_count != 1 && !may_be_empty {
            buffer.reject_identifier("exactly one of `value`, `sha256` and `token` must be set");
        }
        if let Some(namespace) = buffer.namespace.clone()
            && let Some(field) = message.get_field_by_name("namespace")
            && json_name(&field).is_none()
        {
            buffer.append(&field, namespace.as_bytes());
        }
        Ok(())
    }
}

/// Deserializes a field's value and appends its encoding. Yields `false` if the value was `null`.
pub(super) struct FieldSeed<'a> {
    pub(super) field: &'a FieldDescriptor,
    /// Whether exactly one value is expected, so that a JSON array or `null` is an error. This is
    /// the case for a list item, a parameter and the top-level body.
    pub(super) single_value: bool,
    pub(super) buffer: &'a mut MessageBuffer,
}

impl FieldSeed<'_> {
    fn is_list(&self) -> bool {
        self.field.is_list() && !self.single_value
    }

    fn invalid<E: Error>(&self, text: &str) -> E {
        E::invalid_value(Unexpected::Str(text), self)
    }

    /// Parses a value from a path, query or header.
    pub(super) fn read_text(self, text: &str) -> Result<(), serde::de::value::Error> {
        let invalid = Err(self.invalid(text));
        let result = match self.field.kind() {
            // HTML forms submit a checked checkbox as `on`.
            Kind::Bool => match text {
                "true" | "on" => self.visit_bool(true),
                "false" => self.visit_bool(false),
                _ => invalid,
            },
            Kind::Uint32 | Kind::Uint64 => {
                text.parse().map_or(invalid, |value| self.visit_u64(value))
            }
            _ => self.visit_str(text),
        };
        result.map(|_| ())
    }
}

impl<'de> DeserializeSeed<'de> for FieldSeed<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        if (self.field.parent_message().name(), self.field.name())
            != ("SetPreferencesRequest", "opt_out")
        {
            return deserializer.deserialize_any(self);
        }
        let encoded = PreferenceMap::deserialize(deserializer)?.encode();
        self.buffer.encoded.extend(encoded);
        Ok(true)
    }
}

impl<'de> Visitor<'de> for FieldSeed<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.field.kind() {
            _ if self.is_list() => "a sequence",
            Kind::Bool => "a boolean",
            Kind::Uint32 => "u32",
            Kind::Uint64 => "u64",
            Kind::Enum(of) => {
                let names = json::enum_value_names(&of);
                return f.write_str(&one_of(names.iter().map(|(_, word)| word.as_str())));
            }
            Kind::Message(of) if json::is_time(&of) => {
                "an RFC 3339 timestamp, such as 2026-01-31T12:00:00Z"
            }
            Kind::Message(_) => "an object",
            _ => "a string",
        })
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        if may_be_null(self.field) && !self.single_value {
            return Ok(false);
        }
        Err(E::invalid_type(Unexpected::Unit, &self))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        if self.is_list() || self.field.kind() != Kind::Bool {
            return Err(E::invalid_type(Unexpected::Bool(value), &self));
        }
        encoding::bool::encode(self.field.number(), &value, &mut self.buffer.encoded);
        Ok(true)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<bool, E> {
        let fits = match self.field.kind() {
            Kind::Uint32 => u32::try_from(value).is_ok(),
            Kind::Uint64 => true,
            _ => false,
        };
        if self.is_list() || !fits {
            return Err(E::invalid_type(Unexpected::Unsigned(value), &self));
        }
        // This also handles `uint32` fields, which have the same wire format as `uint64`.
        encoding::uint64::encode(self.field.number(), &value, &mut self.buffer.encoded);
        Ok(true)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<bool, E> {
        let number = self.field.number();
        match self.field.kind() {
            _ if self.is_list() => return Err(self.invalid(text)),
            Kind::String => self.buffer.append(self.field, text.as_bytes()),
            Kind::Bytes => {
                if let Ok(bytes) = hex::decode(text) {
                    self.buffer.append(self.field, &bytes);
                } else {
                    let reason = "`sha256` must be 64 hex digits";
                    self.buffer.reject_identifier(reason);
                }
            }
            Kind::Enum(of) => {
                let names = json::enum_value_names(&of);
                let Some((value, _)) = names.iter().find(|(_, word)| word == text) else {
                    return Err(self.invalid(text));
                };
                encoding::int32::encode(number, value, &mut self.buffer.encoded);
            }
            Kind::Message(of) if json::is_time(&of) => {
                let Some(time) = moment(text) else {
                    return Err(self.invalid(text));
                };
                encoding::message::encode(number, &time, &mut self.buffer.encoded);
            }
            _ => return Err(self.invalid(text)),
        }
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<bool, A::Error> {
        let kind = self.field.kind();
        let message = kind.as_message().filter(|message| !json::is_time(message));
        let Some(message) = message.filter(|_| !self.is_list()) else {
            return Err(A::Error::invalid_type(Unexpected::Map, &self));
        };
        let before = mem::take(&mut self.buffer.encoded);
        let seed = MessageSeed { message, buffer: &mut *self.buffer };
        seed.visit_map(members)?;
        let inner = mem::replace(&mut self.buffer.encoded, before);
        self.buffer.append(self.field, &inner);
        Ok(true)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        if !self.is_list() {
            return Err(A::Error::invalid_type(Unexpected::Seq, &self));
        }
        let is_batch_write = self.field.full_name() == "refrain.v1.BatchWriteRequest.items";
        let mut count = 0;
        loop {
            let (start, was_valid) = (self.buffer.encoded.len(), self.buffer.rejection.is_none());
            if is_batch_write && was_valid {
                self.buffer.batch_item = Some(count + 1);
            }
            let item =
                FieldSeed { field: self.field, single_value: true, buffer: &mut *self.buffer };
            if items.next_element_seed(item)?.is_none() {
                break;
            }
            if was_valid && self.field.name() == "identifiers" {
                self.buffer.locate_rejection(count, start);
            }
            count += 1;
        }
        if is_batch_write && self.buffer.rejection.is_none() {
            self.buffer.batch_item = None;
        }
        // Reject an optional list that is present but empty. Protobuf would encode it in the same
        // way as an omitted list, and omitting the list has a different meaning.
        if count == 0 && !is_required(self.field) && self.field.name() != "also_denied_by" {
            self.buffer.rejection.get_or_insert(match self.field.name() {
                "identifiers" => Rejection::IdentifiersRequired,
                _ => Rejection::PurposesRequired,
            });
        }
        Ok(true)
    }
}
