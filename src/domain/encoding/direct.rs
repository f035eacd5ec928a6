//! Encoding of journal leaves and import rows without intermediate messages.
//!
//! The bytes are the same as those of `v1::Leaf` and `persisted::ImportRow`. Leaves are hashed into
//! the Merkle tree, so their encoding must never change.

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::{
    persisted,
    v1::{Leaf, leaf},
};

use super::{
    DecodeError, Stored, decode,
    wire::{Writer, read_fields},
};
use crate::{
    command::ImportRow,
    event::Event,
    ids::Millis,
    names::{IdentifierType, Namespace, Principal, PurposeName},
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
        decode::<Leaf, _>(bytes)
    }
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
        follows,
        region,
        valid_until,
        consent_text,
        from_parent,
        list,
        channel,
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
        });
    }
    leaf.optional(33, channel.map(|channel| channel as u64));
}

fn write_subject(subject: &SubjectToken, message: &mut Writer<'_>) {
    message.bytes(1, subject.identifier_type.as_str());
    message.bytes(2, subject.token.to_bytes());
    message.optional_bytes(3, subject.above);
    message.number(4, Stored::<u32>::store(&subject.role));
}

fn read_subject(message: &[u8]) -> Option<SubjectToken> {
    let (mut identifier_type, mut token, mut above, mut role) = ("", None, None, 0_u32);
    read_fields(message, |number, value| {
        match number {
            1 => identifier_type = value.text()?,
            2 => token = Some(value.bytes()?.try_into().ok()?),
            3 => above = Some(value.bytes()?.try_into().ok()?),
            4 => role = value.number()?,
            _ => {}
        }
        Some(())
    })?;
    Some(SubjectToken {
        identifier_type: IdentifierType::parse(identifier_type).ok()?,
        token: Token::from_bytes(token?),
        above,
        role: TokenRole::load(&role).ok()?,
    })
}

/// Appends a row as a `persisted::ImportRow`.
pub fn write_row(row: &ImportRow, buffer: &mut Vec<u8>) {
    let message = &mut Writer(buffer);
    let ImportRow::OptOut {
        tokens,
        purposes,
        expressed_at,
        children,
    } = row
    else {
        return message.number(3, true);
    };
    for token in tokens {
        message.nested(1, |subject| write_subject(token, subject));
    }
    for purpose in purposes {
        message.bytes(2, purpose.as_str());
    }
    message.optional(4, expressed_at.map(|at| at.0));
    for child in children {
        let child: persisted::Elsewhere = child.store();
        message.nested(5, |message| child.encode_raw(message.0));
    }
}

impl Stored<Bytes> for ImportRow {
    fn store(&self) -> Bytes {
        let mut buffer = Vec::with_capacity(64);
        write_row(self, &mut buffer);
        buffer.into()
    }

    fn load(message: &Bytes) -> Result<Self, DecodeError> {
        let (mut tokens, mut purposes) = (Vec::with_capacity(1), Vec::with_capacity(1));
        let (mut refused, mut expressed_at, mut children) = (false, None, Vec::new());
        let read = read_fields(message, |number, value| {
            match number {
                1 => tokens.push(read_subject(value.bytes()?)?),
                2 => purposes.push(PurposeName::parse(value.text()?).ok()?),
                3 => refused = value.number::<u64>()? != 0,
                4 => expressed_at = Some(Millis(value.number()?)),
                5 => children.push(decode::<persisted::Elsewhere, _>(value.bytes()?).ok()?),
                _ => {}
            }
            Some(())
        });
        read.ok_or(DecodeError::Damaged("ImportRow"))?;
        Ok(if refused {
            Self::Refused
        } else {
            Self::OptOut {
                tokens,
                purposes,
                expressed_at,
                children,
            }
        })
    }
}
