//! JSON into messages of the contract, read strictly: nothing unknown, nothing twice, nothing required left out.
//!
//! What is read is written at once as the message's encoding, which its type then decodes: so it takes no more room than the
//! body, and parts of one message that come from the path, the query and the body are simply written one after the other.

use std::{fmt, mem};

use prost::encoding::{self, WireType};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use refrain_base::clock::moment;
use refrain_domain::Refusal;
use refrain_formats::json;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, MapAccess, SeqAccess, Unexpected, Visitor},
};

use super::{
    bodies::{is_required, may_be_null, member},
    complaint::one_of,
    proposed::Proposed,
    wishes::Wishes,
};

/// What was read so far.
#[derive(Default)]
pub(super) struct Read {
    /// The message's encoding.
    pub(super) encoded: Vec<u8>,
    /// The namespace of the path: that of every message in the body that has one and doesn't name it.
    pub(super) namespace: Option<String>,
    /// What is good JSON and refused all the same, with a reason of its own.
    pub(super) refused: Option<Refusal>,
}

impl Read {
    /// Appends a text, bytes or a message that is encoded already.
    pub(super) fn append(&mut self, field: &FieldDescriptor, content: &[u8]) {
        encoding::encode_key(field.number(), WireType::LengthDelimited, &mut self.encoded);
        encoding::encode_varint(content.len() as u64, &mut self.encoded);
        self.encoded.extend_from_slice(content);
    }

    fn refuse_identifier(&mut self, why: &'static str) {
        self.refused
            .get_or_insert(Refusal::IdentifierInvalid { why });
    }
}

/// Reads an object as a message, and appends its encoding.
pub(super) struct Object<'a> {
    pub(super) message: &'a MessageDescriptor,
    pub(super) read: &'a mut Read,
}

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, given: D) -> Result<(), D::Error> {
        given.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Self { message, read } = self;
        let fields: Vec<FieldDescriptor> = message.fields().collect();
        let known = || fields.iter().filter_map(|it| Some((member(it)?, it)));
        let mut given = Vec::new();
        let mut forms = 0;
        while let Some(name) = members.next_key::<String>()? {
            let Some((_, field)) = known().find(|(known, _)| *known == name) else {
                let names = one_of(known().map(|(name, _)| name));
                return Err(A::Error::custom(format!("unknown field, expected {names}")));
            };
            if given.contains(&name) {
                return Err(A::Error::custom(format!("duplicate field `{name}`")));
            }
            let is_set = members.next_value_seed(Member {
                field,
                is_alone: false,
                read,
            })?;
            forms += usize::from(is_set && field.containing_oneof().is_some());
            given.push(name);
        }
        let is_missing =
            |name: &str, it: &_| is_required(it) && !given.iter().any(|given| given == name);
        if let Some((name, _)) = known().find(|(name, it)| is_missing(name, it)) {
            return Err(A::Error::custom(format!("missing field `{name}`")));
        }
        if message.name() == "Identifier" && forms != 1 {
            read.refuse_identifier("it must have exactly one of `value`, `sha256` and `token`");
        }
        if let Some(namespace) = read.namespace.clone()
            && let Some(field) = message.get_field_by_name("namespace")
            && member(&field).is_none()
        {
            read.append(&field, namespace.as_bytes());
        }
        Ok(())
    }
}

/// Reads what a field holds, and appends its encoding; tells whether there was anything.
pub(super) struct Member<'a> {
    pub(super) field: &'a FieldDescriptor,
    /// Whether the value stands by itself, as an item of a list, a parameter or a whole body: then it is no list, and not `null`.
    pub(super) is_alone: bool,
    pub(super) read: &'a mut Read,
}

impl Member<'_> {
    fn is_list(&self) -> bool {
        self.field.is_list() && !self.is_alone
    }

    fn invalid<E: Error>(&self, text: &str) -> E {
        E::invalid_value(Unexpected::Str(text), self)
    }

    /// Reads a value that stands in a path, a query or a header.
    pub(super) fn read_text(self, text: &str) -> Result<(), serde::de::value::Error> {
        let invalid = Err(self.invalid(text));
        let read = match self.field.kind() {
            // A box that is ticked in a form says `on`.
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
        read.map(|_| ())
    }
}

impl<'de> DeserializeSeed<'de> for Member<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, given: D) -> Result<bool, D::Error> {
        let own = match (self.field.parent_message().name(), self.field.name()) {
            ("SetPreferencesRequest", "opt_out") => Wishes::deserialize(given)?.encoded(),
            ("ProposeChangeRequest", "change") => {
                let (proposed, refused) = Proposed::deserialize(given)?.encoded();
                self.read.refused = self.read.refused.take().or(refused);
                proposed
            }
            _ => return given.deserialize_any(self),
        };
        self.read.encoded.extend(own);
        Ok(true)
    }
}

impl<'de> Visitor<'de> for Member<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.field.kind() {
            _ if self.is_list() => "a sequence",
            Kind::Bool => "a boolean",
            Kind::Uint32 => "u32",
            Kind::Uint64 => "u64",
            Kind::Enum(of) => {
                let words = json::words(&of);
                return f.write_str(&one_of(words.iter().map(|(_, word)| word.as_str())));
            }
            Kind::Message(of) if json::is_time(&of) => {
                "a time as RFC 3339 writes it, such as 2026-01-31T12:00:00Z"
            }
            Kind::Message(_) => "an object",
            _ => "a string",
        })
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        if may_be_null(self.field) && !self.is_alone {
            return Ok(false);
        }
        Err(E::invalid_type(Unexpected::Unit, &self))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        if self.is_list() || self.field.kind() != Kind::Bool {
            return Err(E::invalid_type(Unexpected::Bool(value), &self));
        }
        encoding::bool::encode(self.field.number(), &value, &mut self.read.encoded);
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
        // Both kinds are encoded alike.
        encoding::uint64::encode(self.field.number(), &value, &mut self.read.encoded);
        Ok(true)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<bool, E> {
        let number = self.field.number();
        match self.field.kind() {
            _ if self.is_list() => return Err(self.invalid(text)),
            Kind::String => self.read.append(self.field, text.as_bytes()),
            Kind::Bytes => {
                if let Ok(bytes) = hex::decode(text) {
                    self.read.append(self.field, &bytes);
                } else {
                    let why = "a SHA-256 is written in 64 hexadecimal digits";
                    self.read.refuse_identifier(why);
                }
            }
            Kind::Enum(of) => {
                let words = json::words(&of);
                let Some((value, _)) = words.iter().find(|(_, word)| word == text) else {
                    return Err(self.invalid(text));
                };
                encoding::int32::encode(number, value, &mut self.read.encoded);
            }
            Kind::Message(of) if json::is_time(&of) => {
                let Some(time) = moment(text) else {
                    return Err(self.invalid(text));
                };
                encoding::message::encode(number, &time, &mut self.read.encoded);
            }
            _ => return Err(self.invalid(text)),
        }
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<bool, A::Error> {
        let kind = self.field.kind();
        let message = kind.as_message().filter(|it| !json::is_time(it));
        let Some(message) = message.filter(|_| !self.is_list()) else {
            return Err(A::Error::invalid_type(Unexpected::Map, &self));
        };
        let before = mem::take(&mut self.read.encoded);
        let object = Object {
            message,
            read: &mut *self.read,
        };
        object.visit_map(members)?;
        let inner = mem::replace(&mut self.read.encoded, before);
        self.read.append(self.field, &inner);
        Ok(true)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        if !self.is_list() {
            return Err(A::Error::invalid_type(Unexpected::Seq, &self));
        }
        let mut is_empty = true;
        while items
            .next_element_seed(Member {
                field: self.field,
                is_alone: true,
                read: &mut *self.read,
            })?
            .is_some()
        {
            is_empty = false;
        }
        // Who means to name somebody and names nobody is not to be taken for one who left it out.
        if is_empty && !is_required(self.field) && self.field.name() != "also_denied_by" {
            self.read.refused.get_or_insert(match self.field.name() {
                "identifiers" => Refusal::IdentifiersRequired,
                _ => Refusal::PurposesRequired,
            });
        }
        Ok(true)
    }
}
