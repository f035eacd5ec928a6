//! Assembly of a protobuf request from the path, query, headers and body of an HTTP request.

use prost::Name;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use refrain_proto::Rpc;
use serde::Deserialize as _;
use serde::de::{DeserializeSeed as _, Error as _, value::Error};

use super::{
    super::status::{Failure, Transport},
    parse_error,
    proposed_change::ChangeBody,
    transcode::{FieldSeed, MessageBuffer, MessageSeed},
};

/// A partially built request message.
pub(super) struct MessageBuilder {
    pub(super) message: MessageDescriptor,
    pub(super) buffer: MessageBuffer,
    /// The nested message that dotted parameters such as `identifiers.token` write to: its field
    /// descriptor and the contents built so far.
    inner: Option<(FieldDescriptor, MessageBuffer)>,
}

impl MessageBuilder {
    pub(super) fn new(message: MessageDescriptor) -> Self {
        Self { message, buffer: MessageBuffer::default(), inner: None }
    }

    /// Sets a field from a path, query or header value. A dotted name refers to a field of a nested
    /// message.
    pub(super) fn set_field(&mut self, name: &str, text: &str) -> Result<(), Error> {
        let find = |message: &MessageDescriptor, name| {
            let field = message.get_field_by_name(name);
            field.ok_or_else(|| Error::custom("no such field"))
        };
        let (field, buffer) = match name.split_once('.') {
            None => (find(&self.message, name)?, &mut self.buffer),
            Some((outer, name)) => {
                let outer = find(&self.message, outer)?;
                let Kind::Message(message) = outer.kind() else {
                    return Err(Error::custom(
                        "in a field path such as `a.b`, the first component must name a field of \
                         message type",
                    ));
                };
                let (_, buffer) = self.inner.get_or_insert((outer, MessageBuffer::default()));
                (find(&message, name)?, buffer)
            }
        };
        let seed = FieldSeed { field: &field, single_value: true, buffer };
        seed.read_text(text)
    }

    /// Parses a JSON body into the field named `part`, or into the whole message if `part` is `*`.
    pub(super) fn read_body(&mut self, part: &str, text: &[u8]) -> Result<(), Transport> {
        let mut json = serde_json::Deserializer::from_slice(text);
        let result = match self.message.get_field_by_name(part) {
            None => {
                let seed = MessageSeed { message: &self.message, buffer: &mut self.buffer };
                seed.deserialize(&mut json)
            }
            Some(_) if (self.message.name(), part) == ("ProposeChangeRequest", "change") => {
                ChangeBody::deserialize(&mut json).map(|change| change.encode(&mut self.buffer))
            }
            Some(field) => {
                let seed =
                    FieldSeed { field: &field, single_value: true, buffer: &mut self.buffer };
                seed.deserialize(&mut json).map(|_| ())
            }
        };
        let error = result.and_then(|()| json.end()).err().map(|one| parse_error::describe(&one));
        let why = match self.buffer.batch_item {
            Some(item) => {
                let why = self.buffer.rejection.as_ref().map(ToString::to_string).or(error);
                why.map(|why| format!("item {item}: {why}; no item was applied"))
            }
            None => error,
        };
        why.map_or(Ok(()), |why| Err(Transport::MessageInvalid { why }))
    }

    pub(super) fn into_message<Q: Rpc + Name>(self) -> Result<Q, Failure> {
        let encoded = self.into_bytes()?;
        if refrain_proto::exceeds_item_limits::<Q>(&encoded) {
            return Err(Transport::TooManyItems.into());
        }
        Q::from_bytes(&encoded).map_err(|_| Failure::Panicked)
    }

    pub(super) fn into_bytes(mut self) -> Result<Vec<u8>, Failure> {
        if let Some(rejection) = self.buffer.rejection {
            return Err(rejection.into());
        }
        if let Some((field, inner)) = &self.inner {
            self.buffer.append(field, &inner.encoded);
        }
        Ok(self.buffer.encoded)
    }
}
