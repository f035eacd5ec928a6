//! Check requests that borrow their fields from a decoded or an encoded message.

use std::{ops::Range, ptr};

use refrain_domain::{
    FormRef, IdentifierRef, Revision,
    wire::{Value, read_fields},
};
use refrain_proto::v1::CheckRequest;

use crate::limits;

/// Estimated size of an encoded check in bytes, used to preallocate.
const ITEM_BYTES: usize = 40;

/// The fields of a [`CheckRequest`], except for its identifiers.
#[derive(Debug, Clone, Copy, Default)]
pub struct CheckFields<'a> {
    pub namespace: &'a str,
    pub purpose: &'a str,
    pub schema_version: u32,
    pub min_revision: Revision,
    pub service: &'a str,
    pub want_stamp: bool,
    pub region: &'a str,
    pub gpc: bool,
}

/// Compares two fields, most of which are empty. On AVX-512, `memcmp` takes a slow path for the
/// dangling pointer of an empty string.
fn same(one: &str, other: &str) -> bool {
    ptr::eq(one, other) || (one.is_empty() && other.is_empty()) || one == other
}

impl PartialEq for CheckFields<'_> {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            namespace,
            purpose,
            schema_version,
            min_revision,
            service,
            want_stamp,
            region,
            gpc,
        } = *self;
        same(namespace, other.namespace)
            && same(purpose, other.purpose)
            && same(service, other.service)
            && same(region, other.region)
            && (schema_version, min_revision, want_stamp, gpc)
                == (other.schema_version, other.min_revision, other.want_stamp, other.gpc)
    }
}

impl<'a> From<&'a CheckRequest> for CheckFields<'a> {
    fn from(request: &'a CheckRequest) -> Self {
        // Destructured so that a new field does not compile until it is handled in this module.
        let CheckRequest {
            namespace,
            identifiers: _,
            purpose,
            schema_version,
            min_revision,
            service,
            want_stamp,
            region,
            gpc,
        } = request;
        Self {
            namespace,
            purpose,
            schema_version: *schema_version,
            min_revision: *min_revision,
            service,
            want_stamp: *want_stamp,
            region,
            gpc: *gpc,
        }
    }
}

/// An encoded request that is overwritten when dropped. `Zeroizing` would write one byte at a time,
/// and would also overwrite the spare capacity of the transport's buffer.
pub struct Wiped(pub Vec<u8>);

impl Drop for Wiped {
    fn drop(&mut self) {
        self.0.fill(0);
        // Keeps the compiler from removing the writes to memory that is about to be freed.
        std::hint::black_box(&self.0);
    }
}

/// The fields of a check, and the range of its identifiers in the batch.
pub type Item<'a> = (CheckFields<'a>, Range<usize>);

/// A decoded `BatchCheckRequest`.
pub struct BatchRef<'a> {
    items: Vec<Item<'a>>,
    identifiers: Vec<IdentifierRef<'a>>,
}

impl<'a> BatchRef<'a> {
    pub fn of(requests: &'a [CheckRequest]) -> Self {
        let mut identifiers = Vec::with_capacity(requests.len());
        let items = requests.iter().map(|request| {
            // One identifier over the limit is enough for the check to be rejected.
            let named = request.identifiers.iter().take(limits::MAX_IDENTIFIERS + 1);
            let first = identifiers.len();
            identifiers.extend(named.map(IdentifierRef::from));
            (request.into(), first..identifiers.len())
        });
        let items = items.collect();
        Self { items, identifiers }
    }

    /// Returns `None` if the request is malformed, has unknown fields or exceeds a limit.
    pub fn decode(request: &'a [u8]) -> Option<Self> {
        let expected = (request.len() / ITEM_BYTES).min(limits::MAX_BATCH_ITEMS);
        let mut batch =
            Self { items: Vec::with_capacity(expected), identifiers: Vec::with_capacity(expected) };
        read_fields(request, |number, item| {
            (number == 1 && batch.items.len() < limits::MAX_BATCH_ITEMS).then_some(())?;
            batch.push(item.bytes()?)
        })?;
        Some(batch)
    }

    fn push(&mut self, item: &'a [u8]) -> Option<()> {
        let (mut fields, first) = (CheckFields::default(), self.identifiers.len());
        let previous = self.items.last().map_or(fields, |item| item.0);
        read_fields(item, |number, value| {
            match number {
                1 => fields.namespace = text(value, previous.namespace)?,
                2 if self.identifiers.len() - first < limits::MAX_IDENTIFIERS => {
                    self.identifiers.push(identifier(value.bytes()?)?);
                }
                3 => fields.purpose = text(value, previous.purpose)?,
                4 => fields.schema_version = value.number()?,
                5 => fields.min_revision = value.number()?,
                6 => fields.service = text(value, previous.service)?,
                7 => fields.want_stamp = value.number::<u64>()? != 0,
                8 => fields.region = value.text()?,
                9 => fields.gpc = value.number::<u64>()? != 0,
                _ => return None,
            }
            Some(())
        })?;
        self.items.push((fields, first..self.identifiers.len()));
        Some(())
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn identifiers(&self, item: &Item<'a>) -> &[IdentifierRef<'a>] {
        &self.identifiers[item.1.clone()]
    }

    /// Returns the next items from `start` that are evaluated in one step. They have the same
    /// namespace. The group is empty only at the end of the batch.
    pub fn group(&self, start: usize) -> &[Item<'a>] {
        let items = &self.items[start..];
        let is_in_group = |(fields, identifiers): &&Item<'a>| {
            same(fields.namespace, items[0].0.namespace)
                && identifiers.start - items[0].1.start < limits::IDENTIFIERS_PER_GROUP
        };
        let candidates = items.iter().take(limits::IDENTIFIERS_PER_GROUP);
        &items[..candidates.take_while(is_in_group).count()]
    }
}

/// Reads a string. Comparing it with its likely value is cheaper than validating it.
#[inline]
fn text<'a>(value: Value<'a>, likely: &'a str) -> Option<&'a str> {
    if value.bytes()? == likely.as_bytes() { Some(likely) } else { value.text() }
}

fn identifier(message: &[u8]) -> Option<IdentifierRef<'_>> {
    let mut identifier = IdentifierRef::default();
    read_fields(message, |number, value| {
        match number {
            1 => identifier.r#type = text(value, "email")?,
            2 => identifier.form = Some(FormRef::Value(value.text()?)),
            3 => identifier.form = Some(FormRef::Sha256(value.bytes()?)),
            4 => identifier.form = Some(FormRef::Token(value.text()?)),
            _ => return None,
        }
        Some(())
    })?;
    Some(identifier)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*, sample::Index};
    use prost::Message as _;
    use refrain_proto::v1::{BatchCheckRequest, Identifier, identifier::Form};

    use super::*;

    fn requests() -> impl Strategy<Value = CheckRequest> {
        let form = prop_oneof![
            ".{0,4}".prop_map(Form::Value),
            vec(any::<u8>(), 0..4).prop_map(Form::Sha256),
            ".{0,4}".prop_map(Form::Token),
        ];
        let identifier = (".{0,2}", option::of(form));
        let identifier = identifier.prop_map(|(r#type, form)| Identifier { r#type, form });
        let texts = [".{0,2}"; 4];
        (texts, vec(identifier, 0..3), any::<(u32, u64, bool, bool)>()).prop_map(
            |([namespace, purpose, service, region], identifiers, numbers)| CheckRequest {
                namespace,
                identifiers,
                purpose,
                schema_version: numbers.0,
                min_revision: numbers.1,
                service,
                want_stamp: numbers.2,
                region,
                gpc: numbers.3,
            },
        )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1_024))]

        #[test]
        fn borrowed_decoding_matches_the_generated_decoder(
            items in vec(requests(), 1..4),
            damage in vec(any::<(Index, u8)>(), 0..2),
        ) {
            let mut encoded = BatchCheckRequest { items }.encode_to_vec();
            for (at, byte) in &damage {
                let at = at.index(encoded.len());
                encoded[at] = byte % 0x48;
            }
            let Some(batch) = BatchRef::decode(&encoded) else {
                prop_assert!(!damage.is_empty(), "a valid request must not need the fallback");
                return Ok(());
            };
            let expected = BatchCheckRequest::decode(&encoded[..]).unwrap().items;
            prop_assert_eq!(batch.len(), expected.len());
            for (item, expected) in batch.items.iter().zip(&expected) {
                prop_assert_eq!(item.0, expected.into());
                let expected = expected.identifiers.iter().map(IdentifierRef::from);
                prop_assert!(batch.identifiers(item).iter().copied().eq(expected));
            }
        }
    }

    #[test]
    fn oversized_requests_are_left_to_the_generated_decoder() {
        let decodes = |items, identifiers| {
            let item = CheckRequest {
                identifiers: vec![Identifier::default(); identifiers],
                ..CheckRequest::default()
            };
            let items = vec![item; items];
            BatchRef::decode(&BatchCheckRequest { items }.encode_to_vec()).is_some()
        };
        assert!(decodes(limits::MAX_BATCH_ITEMS, limits::MAX_IDENTIFIERS));
        assert!(!decodes(limits::MAX_BATCH_ITEMS + 1, 1));
        assert!(!decodes(1, limits::MAX_IDENTIFIERS + 1));
    }
}
