//! Encoding of `persisted::Row` without intermediate messages.

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted::{self, row::Kind};

use super::{
    DecodeError, Stored, decode,
    direct::{read_region, read_request_id, read_subject, write_subject},
    wire::{Fields, Value, Writer, read_fields},
};
use crate::{
    Body, ImportRow, LinkIdentifiers, ListName, Millis, Namespace, OpaqueKey, PurposeName, Region,
    ReportSignal, SealedEvidence, SetPreference, Signal, SubjectToken, TokensByNamespace,
};

/// Appends the fields that every kind of row has.
fn write_common(
    row: &mut Writer<'_>,
    (tokens, children): (&[SubjectToken], &TokensByNamespace),
    purposes: &[PurposeName],
    expressed_at: Option<Millis>,
) {
    for token in tokens {
        row.nested(1, |subject| write_subject(token, subject));
    }
    for purpose in purposes {
        row.bytes(2, purpose.as_str());
    }
    row.optional(4, expressed_at.map(|at| at.0));
    for child in children {
        let child: persisted::Elsewhere = child.store();
        row.nested(5, |message| child.encode_raw(message.0));
    }
}

/// The fields that [`write_common`] appends.
#[derive(Default)]
struct Common {
    tokens: Vec<SubjectToken>,
    purposes: Vec<PurposeName>,
    expressed_at: Option<Millis>,
    children: TokensByNamespace,
}

impl Common {
    fn read(&mut self, number: u32, value: Value<'_>) -> Option<()> {
        match number {
            1 => self.tokens.push(read_subject(value)?),
            2 => self.purposes.push(value.name()?),
            4 => self.expressed_at = Some(Millis(value.number()?)),
            5 => self.children.push(decode::<persisted::Elsewhere, _>(value.bytes()?).ok()?),
            _ => {}
        }
        Some(())
    }
}

impl Stored<Bytes> for ImportRow {
    fn store(&self) -> Bytes {
        let mut buffer = Vec::with_capacity(64);
        write_import_row(self, &mut buffer);
        buffer.into()
    }

    fn load(message: &Bytes) -> Result<Self, DecodeError> {
        let (mut common, mut is_refused, mut is_bounce) = (Common::default(), false, false);
        let read = read_fields(message, |number, value| {
            match number {
                3 => is_refused = value.number::<u64>()? != 0,
                6 => is_bounce = value.number::<u64>()? != 0,
                _ => common.read(number, value)?,
            }
            Some(())
        });
        read.ok_or(DecodeError::Damaged("ImportRow"))?;
        let Common { tokens, purposes, expressed_at, children } = common;
        Ok(if is_refused {
            Self::Refused
        } else {
            Self::OptOut { tokens, purposes, expressed_at, children, is_bounce }
        })
    }
}

pub fn write_import_row(row: &ImportRow, buffer: &mut Vec<u8>) {
    let message = &mut Writer(buffer);
    let ImportRow::OptOut { tokens, purposes, expressed_at, children, is_bounce } = row else {
        return message.number(3, true);
    };
    write_common(message, (tokens, children), purposes, *expressed_at);
    message.number(6, *is_bounce);
}

/// Encodes an independent write. Returns `None` unless [`Body::can_share_entry`].
pub fn encode_write(body: &Body) -> Option<Bytes> {
    let mut buffer = Vec::with_capacity(96);
    let row = &mut Writer(&mut buffer);
    match body {
        Body::SetPreference(set) => write_preference(set, row),
        Body::LinkIdentifiers(link) => {
            let LinkIdentifiers { request_id, namespace: _, tokens, children, region, may_allow } =
                link;
            write_common(row, (tokens, children), &[], None);
            row.bytes(7, request_id.0);
            row.number(8, Kind::Link as u32);
            row.bytes(13, region.as_ref().map_or("", Region::as_str));
            row.number(14, *may_allow);
        }
        Body::ReportSignal(ReportSignal {
            request_id,
            namespace: _,
            tokens,
            signal,
            schema_version,
            service,
            children,
            opaque_key,
        }) => {
            write_common(row, (tokens, children), &[], None);
            row.bytes(7, request_id.0);
            row.number(8, Kind::Signal as u32);
            row.number(9, *signal as u32);
            row.bytes(11, service.as_str());
            row.number(12, *schema_version);
            row.optional_bytes(15, opaque_key.map(|key| key.0));
        }
        _ => return None,
    }
    Some(buffer.into())
}

fn write_preference(set: &SetPreference, row: &mut Writer<'_>) {
    let SetPreference {
        request_id,
        namespace: _,
        tokens,
        denied,
        opt_in,
        signal,
        schema_version,
        min_revision,
        if_last_revision,
        expressed_at,
        arrived_at,
        evidence,
        service,
        region,
        valid_for_days,
        consent_text,
        children,
        list,
        opaque_key,
        channel,
    } = set;
    write_common(row, (tokens, children), denied, *expressed_at);
    row.bytes(7, request_id.0);
    row.number(9, *signal as u32);
    for purpose in opt_in {
        row.bytes(10, purpose.as_str());
    }
    row.bytes(11, service.as_str());
    row.number(12, *schema_version);
    row.bytes(13, region.as_ref().map_or("", Region::as_str));
    row.optional_bytes(15, opaque_key.map(|key| key.0));
    row.number(16, *min_revision);
    row.optional(17, *if_last_revision);
    row.optional(18, arrived_at.map(|at| at.0));
    row.number(19, *valid_for_days);
    row.bytes(20, consent_text);
    row.bytes(21, list.as_ref().map_or("", ListName::as_str));
    row.optional(22, channel.map(|channel| channel as u64));
    if let Some(SealedEvidence { digest, bytes, key }) = evidence {
        row.bytes(23, bytes);
        row.bytes(24, digest);
        let key: persisted::WrappedKey = key.store();
        row.nested(25, |message| key.encode_raw(message.0));
    }
}

/// Decodes the result of [`encode_write`].
pub fn decode_write(namespace: Namespace, row: &Bytes) -> Option<Body> {
    let (mut common, mut opt_in) = (Common::default(), Vec::new());
    let fields = Fields::<26>::read(row, |number, value| {
        match number {
            10 => opt_in.push(value.name()?),
            26.. => return None,
            _ => common.read(number, value)?,
        }
        Some(())
    })?;
    let Common { tokens, purposes, expressed_at, children } = common;
    let request_id = read_request_id(fields.delimited(7))?;
    let signal = || fields.varint(9).variant::<Signal>();
    let service = fields.delimited(11).name()?;
    let schema_version = fields.varint(12).number()?;
    let region = fields.unless_empty(13, read_region)?;
    let opaque_key = fields.unless_empty(15, Value::array)?.map(OpaqueKey);
    let evidence = |key: Value<'_>| {
        Some(SealedEvidence {
            bytes: row.slice_ref(fields.delimited(23).bytes()?),
            digest: fields.delimited(24).array()?,
            key: Stored::load(&persisted::WrappedKey::decode(row.slice_ref(key.bytes()?)).ok()?)
                .ok()?,
        })
    };
    Some(match fields.varint(8).variant()? {
        Kind::Preference => Body::SetPreference(SetPreference {
            request_id,
            namespace,
            tokens,
            denied: purposes,
            opt_in,
            signal: signal()?,
            schema_version,
            min_revision: fields.varint(16).number()?,
            if_last_revision: fields.optional(17, Value::number)?,
            expressed_at,
            arrived_at: fields.optional(18, Value::number)?.map(Millis),
            evidence: fields.optional(25, evidence)?,
            service,
            region,
            valid_for_days: fields.varint(19).number()?,
            consent_text: fields.delimited(20).text()?.to_owned(),
            children,
            list: fields.unless_empty(21, Value::name)?,
            opaque_key,
            channel: fields.optional(22, Value::variant)?,
        }),
        Kind::Link => {
            let may_allow = fields.varint(14).number::<u64>()? != 0;
            let link =
                LinkIdentifiers { request_id, namespace, tokens, children, region, may_allow };
            Body::LinkIdentifiers(link)
        }
        Kind::Signal => Body::ReportSignal(ReportSignal {
            request_id,
            namespace,
            tokens,
            signal: signal()?,
            schema_version,
            service,
            children,
            opaque_key,
        }),
    })
}
