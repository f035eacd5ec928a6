//! Encoding of journal leaves without intermediate messages.
//!
//! The bytes are the same as those of `v1::Leaf`. Leaves are hashed into the Merkle tree, so their
//! encoding must never change.

use bytes::Bytes;
use refrain_proto::v1::{Leaf, leaf};
use uuid::Uuid;

use super::{
    DecodeError, Stored, decode,
    wire::{Fields, Value, Writer},
};
use crate::{
    event::{Detail, Event, EventToken, ListRef},
    ids::{EventId, Millis, RequestId},
    names::{Namespace, Principal},
    region::Region,
    token::{SubjectToken, Token, TokenRole},
};

impl Event {
    /// Encodes the event as a journal leaf of at most 65,535 bytes. The encoding is identical on
    /// every node and must never change.
    pub fn encode(&self) -> Vec<u8> {
        let mut leaf = Vec::new();
        self.encode_into(&mut leaf);
        leaf
    }

    /// Like [`Self::encode`], but replaces the contents of `leaf`.
    pub fn encode_into(&self, leaf: &mut Vec<u8>) {
        leaf.clear();
        write_leaf(self, leaf);
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        read_leaf(bytes).map_or_else(|| decode::<Leaf, _>(bytes), Ok)
    }
}

/// Decodes a `Leaf`. Returns `None` if it is invalid or has a detail, which is rare.
fn read_leaf(bytes: &[u8]) -> Option<Event> {
    let (mut tokens, mut purposes, mut decisions) = (Vec::new(), Vec::new(), Vec::new());
    let fields = Fields::<39>::read(bytes, |number, value| {
        match number {
            5 => {
                let token = Fields::<3>::of(value)?;
                tokens.push(EventToken {
                    subject: read_subject(token.delimited(1))?,
                    previous: token.varint(2).number()?,
                });
            }
            6 => purposes.push(value.name()?),
            29 => {
                let decided = Fields::<3>::of(value)?;
                decisions.push((decided.delimited(1).name()?, decided.varint(2).variant()?));
            }
            // The fields of the `detail` oneof, and any later field.
            11..=19 | 30 | 35..=37 | 39.. => return None,
            _ => {}
        }
        Some(())
    })?;
    let event_id = |value: Value<'_>| Some(EventId(Uuid::from_bytes(value.array()?)));
    let list = |value| {
        let list = Fields::<5>::of(value)?;
        Some(ListRef {
            name: list.delimited(1).name()?,
            import_id: list.unless_empty(2, read_request_id)?,
            number: list.varint(3).number()?,
            is_bounce: list.varint(4).number::<u64>()? != 0,
        })
    };
    Some(Event {
        id: event_id(fields.delimited(1))?,
        revision: fields.varint(2).number()?,
        kind: fields.varint(3).variant()?,
        namespace: fields.unless_empty(4, Value::name)?,
        tokens,
        purposes,
        signal: fields.varint(7).variant()?,
        principal: fields.delimited(8).name()?,
        received_at: Millis(fields.varint(9).number()?),
        evidence_sha256: fields.unless_empty(10, Value::array)?,
        detail: Detail::None,
        change_id: fields.unless_empty(20, event_id)?,
        proposed_by: fields.unless_empty(21, Value::name)?,
        basis: fields.optional(22, |basis| decode::<leaf::Basis, _>(basis.bytes()?).ok())?,
        service: fields.delimited(23).name()?,
        expressed_at: fields.optional(24, Value::number)?.map(Millis),
        is_backdated: fields.varint(38).number::<u64>()? != 0,
        follows: fields.unless_empty(25, event_id)?,
        region: fields.unless_empty(26, read_region)?,
        valid_until: fields.optional(27, Value::number)?.map(Millis),
        consent_text: fields.delimited(28).text()?.to_owned(),
        decisions,
        from_parent: fields.varint(31).number::<u64>()? != 0,
        list: fields.optional(32, list)?,
        channel: fields.optional(33, Value::variant)?,
        derivation: fields.optional(34, Value::variant)?,
    })
}

/// Appends an event as a `Leaf`.
fn write_leaf(event: &Event, buffer: &mut Vec<u8>) {
    // Destructured so that a new field does not compile until it is written.
    let Event {
        id,
        revision,
        kind,
        namespace,
        tokens,
        purposes,
        signal,
        principal,
        received_at,
        evidence_sha256,
        detail,
        change_id,
        proposed_by,
        basis,
        service,
        expressed_at,
        is_backdated,
        follows,
        region,
        valid_until,
        consent_text,
        from_parent,
        list,
        channel,
        derivation,
        decisions,
    } = event;
    let leaf = &mut Writer(buffer);
    leaf.bytes(1, id.0);
    leaf.number(2, *revision);
    leaf.number(3, *kind as u32);
    leaf.bytes(4, namespace.as_ref().map_or("", Namespace::as_str));
    for token in tokens {
        leaf.nested(5, |message| {
            message.nested(1, |subject| write_subject(&token.subject, subject));
            message.number(2, token.previous);
        });
    }
    for purpose in purposes {
        leaf.bytes(6, purpose.as_str());
    }
    leaf.number(7, *signal as u32);
    leaf.bytes(8, principal.as_str());
    leaf.number(9, received_at.0);
    leaf.optional_bytes(10, *evidence_sha256);
    // prost writes a `oneof` at the position of its lowest field number.
    if let Some(detail) = Stored::<Option<leaf::Detail>>::store(detail) {
        detail.encode(leaf.0);
    }
    leaf.optional_bytes(20, change_id.map(|id| id.0));
    leaf.bytes(21, proposed_by.as_ref().map_or("", Principal::as_str));
    if let Some(basis) = basis {
        leaf.encoded(22, &super::encode::<leaf::Basis>(basis));
    }
    leaf.bytes(23, service.as_str());
    leaf.optional(24, expressed_at.map(|at| at.0));
    leaf.optional_bytes(25, follows.map(|id| id.0));
    leaf.bytes(26, region.as_ref().map_or("", Region::as_str));
    leaf.optional(27, valid_until.map(|at| at.0));
    leaf.bytes(28, consent_text);
    for (purpose, decision) in decisions {
        leaf.nested(29, |decided| {
            decided.bytes(1, purpose.as_str());
            decided.number(2, *decision as u32);
        });
    }
    leaf.number(31, *from_parent);
    if let Some(list) = list {
        leaf.nested(32, |message| {
            message.bytes(1, list.name.as_str());
            message.optional_bytes(2, list.import_id.map(|id| id.0));
            message.number(3, list.number);
            message.number(4, list.is_bounce);
        });
    }
    leaf.optional(33, channel.map(|channel| channel as u64));
    leaf.optional(34, derivation.map(|derivation| derivation as u64));
    leaf.number(38, *is_backdated);
}

pub(super) fn write_subject(subject: &SubjectToken, message: &mut Writer<'_>) {
    message.bytes(1, subject.identifier_type.as_str());
    message.bytes(2, subject.token.to_bytes());
    message.optional_bytes(3, subject.parent_token);
    message.number(4, Stored::<u32>::store(&subject.role));
    if let Some(suffix) = &subject.suffix {
        message.bytes(5, Stored::<Bytes>::store(suffix));
    }
}

pub(super) fn read_subject(message: Value<'_>) -> Option<SubjectToken> {
    let fields = Fields::<6>::of(message)?;
    Some(SubjectToken {
        identifier_type: fields.delimited(1).name()?,
        token: Token::from_bytes(fields.delimited(2).array()?),
        parent_token: fields.unless_empty(3, Value::array)?,
        suffix: fields
            .unless_empty(5, |value| Stored::load(&Bytes::copy_from_slice(value.bytes()?)).ok())?,
        role: TokenRole::load(&fields.varint(4).number::<u32>()?).ok()?,
    })
}

pub(super) fn read_request_id(value: Value<'_>) -> Option<RequestId> {
    RequestId::from_uuid(Uuid::from_bytes(value.array()?)).ok()
}

pub(super) fn read_region(value: Value<'_>) -> Option<Region> {
    Region::from_stored(value.text()?)
}
