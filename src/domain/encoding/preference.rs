//! Encoding of a preference change as a `persisted::SetPreference`, without that message type.

use bytes::Bytes;
use refrain_proto::persisted;

use super::{
    DecodeError, Stored, decode,
    direct::{read_region, read_request_id, read_subject, write_subject},
    encode,
    wire::{Fields, Value, Writer},
};
use crate::{
    command::{Change, SetPreference},
    evidence::SealedEvidence,
    ids::{Millis, OpaqueKey},
    names::ListName,
    region::Region,
};

impl Stored<Bytes> for SetPreference {
    fn store(&self) -> Bytes {
        let mut buffer = Vec::with_capacity(128);
        write(self, &mut Writer(&mut buffer));
        buffer.into()
    }

    fn load(message: &Bytes) -> Result<Self, DecodeError> {
        read(message).ok_or(DecodeError::Damaged("SetPreference"))
    }
}

fn write(set: &SetPreference, message: &mut Writer<'_>) {
    // The stored format has one `purposes` list, and `change` specifies whether that list contains
    // opt-outs or opt-ins. If a request has both, its opt-ins are stored in `opt_in_purposes`.
    let (change, purposes, extra_opt_ins) = if set.denied.is_empty() {
        (Change::OptIn, &set.opt_in, &[][..])
    } else {
        (Change::OptOut, &set.denied, &set.opt_in[..])
    };
    let evidence = set.evidence.as_ref();
    message.bytes(1, set.request_id.0);
    message.bytes(2, set.namespace.as_str());
    for token in &set.tokens {
        message.nested(3, |subject| write_subject(token, subject));
    }
    for purpose in purposes {
        message.bytes(4, purpose.as_str());
    }
    message.number(5, change as u32);
    message.number(6, set.signal as u32);
    message.number(7, set.schema_version);
    message.number(8, set.min_revision);
    message.optional_bytes(9, evidence.map(|sealed| &sealed.bytes));
    message.optional_bytes(10, evidence.map(|sealed| sealed.digest));
    for purpose in extra_opt_ins {
        message.bytes(11, purpose.as_str());
    }
    message.optional(12, set.if_last_revision);
    message.bytes(13, set.service.as_str());
    if let Some(sealed) = evidence {
        message.encoded(14, &encode::<persisted::WrappedKey>(&sealed.key));
    }
    message.optional(15, set.expressed_at.map(|at| at.0));
    message.optional_bytes(16, set.region.as_ref().map(Region::as_str));
    message.number(17, set.valid_for_days);
    message.bytes(18, &set.consent_text);
    for child in &set.children {
        message.encoded(19, &encode::<persisted::Elsewhere>(child));
    }
    message.optional_bytes(20, set.list.as_ref().map(ListName::as_str));
    message.optional_bytes(21, set.opaque_key.map(|key| key.0));
    message.optional(22, set.channel.map(|channel| channel as u64));
}

fn read(message: &[u8]) -> Option<SetPreference> {
    let (mut tokens, mut purposes) = (Vec::with_capacity(1), Vec::with_capacity(1));
    let (mut extra_opt_ins, mut children) = (Vec::new(), Vec::new());
    let fields = Fields::<23>::read(message, |number, value| {
        match number {
            3 => tokens.push(read_subject(value)?),
            4 => purposes.push(value.name()?),
            11 => extra_opt_ins.push(value.name()?),
            19 => children.push(decode::<persisted::Elsewhere, _>(value.bytes()?).ok()?),
            _ => {}
        }
        Some(())
    })?;
    let (denied, opt_in) = match fields.varint(5).variant()? {
        Change::OptOut => (purposes, extra_opt_ins),
        Change::OptIn if extra_opt_ins.is_empty() => (extra_opt_ins, purposes),
        Change::OptIn => return None,
    };
    let evidence = match (fields.delimited(9).bytes()?, fields.unless_empty(10, Value::array)?) {
        ([], None) => None,
        (bytes, digest) => Some(SealedEvidence {
            digest: digest?,
            bytes: Bytes::copy_from_slice(bytes),
            key: decode::<persisted::WrappedKey, _>(fields.delimited(14).bytes()?).ok()?,
        }),
    };
    Some(SetPreference {
        request_id: read_request_id(fields.delimited(1))?,
        namespace: fields.delimited(2).name()?,
        tokens,
        denied,
        opt_in,
        signal: fields.varint(6).variant()?,
        schema_version: fields.varint(7).number()?,
        min_revision: fields.varint(8).number()?,
        evidence,
        if_last_revision: fields.optional(12, Value::number)?,
        service: fields.delimited(13).name()?,
        expressed_at: fields.optional(15, Value::number)?.map(Millis),
        region: fields.unless_empty(16, read_region)?,
        valid_for_days: fields.varint(17).number()?,
        consent_text: fields.delimited(18).text()?.to_owned(),
        children,
        list: fields.unless_empty(20, Value::name)?,
        opaque_key: fields.unless_empty(21, Value::array)?.map(OpaqueKey),
        channel: fields.optional(22, Value::variant)?,
    })
}
