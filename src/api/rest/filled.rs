//! The message of a call, as the parts of a request fill it.

use prost::{Message, Name};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde::de::{DeserializeSeed as _, Error as _, value::Error};

use super::{
    super::status::{Failure, Transport},
    complaint,
    read::{Member, Object, Read},
};

/// A message that is being filled.
pub(super) struct Filled {
    pub(super) message: MessageDescriptor,
    pub(super) read: Read,
    /// The field that parameters such as `identifiers.token` fill, and what was read of it.
    inner: Option<(FieldDescriptor, Read)>,
}

impl Filled {
    pub(super) fn new(message: MessageDescriptor) -> Self {
        Self {
            message,
            read: Read::default(),
            inner: None,
        }
    }

    /// Fills a field with what stands in a path, a query or a header. With a dot in its name it is a field of a field.
    pub(super) fn fill(&mut self, name: &str, text: &str) -> Result<(), Error> {
        let find = |message: &MessageDescriptor, name| {
            let field = message.get_field_by_name(name);
            field.ok_or_else(|| Error::custom("there is no such field"))
        };
        let (field, read) = match name.split_once('.') {
            None => (find(&self.message, name)?, &mut self.read),
            Some((outer, name)) => {
                let outer = find(&self.message, outer)?;
                let Kind::Message(message) = outer.kind() else {
                    return Err(Error::custom("it has no fields"));
                };
                let (_, read) = self.inner.get_or_insert((outer, Read::default()));
                (find(&message, name)?, read)
            }
        };
        let member = Member {
            field: &field,
            is_alone: true,
            read,
        };
        member.read_text(text)
    }

    /// Fills the whole message with a body, `*`, or the field of this name.
    pub(super) fn read_body(&mut self, part: &str, text: &[u8]) -> Result<(), Transport> {
        let mut json = serde_json::Deserializer::from_slice(text);
        let read = match self.message.get_field_by_name(part) {
            None => {
                let object = Object {
                    message: &self.message,
                    read: &mut self.read,
                };
                object.deserialize(&mut json)
            }
            Some(field) => {
                let member = Member {
                    field: &field,
                    is_alone: true,
                    read: &mut self.read,
                };
                member.deserialize(&mut json).map(|_| ())
            }
        };
        let read = read.and_then(|()| json.end());
        read.map_err(|error| Transport::MessageInvalid {
            why: complaint::of_body(&error),
        })
    }

    pub(super) fn into_message<Q: Message + Name + Default>(mut self) -> Result<Q, Failure> {
        if let Some(refusal) = self.read.refused {
            return Err(refusal.into());
        }
        if let Some((field, inner)) = &self.inner {
            self.read.append(field, &inner.encoded);
        }
        if refrain_proto::is_overfull::<Q>(&self.read.encoded) {
            return Err(Transport::TooManyItems.into());
        }
        Q::decode(&*self.read.encoded).map_err(|_| Failure::Panicked)
    }
}
