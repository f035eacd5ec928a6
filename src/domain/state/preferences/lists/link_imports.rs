//! Tracks which imports created each identifier link in an imported list. A link is removed when
//! all of those imports have been undone.

use refrain_proto::persisted::UsageSection;

use crate::state::State;
use crate::state::preferences::store::record::{ImportRange, Key};
use crate::state::preferences::store::records::Records;
use crate::state::registry::NamespaceId;
use crate::state::snapshot::batches;
use crate::{
    encoding::DecodeError,
    event::Event,
    token::{SubjectToken, Token},
};

/// The size in bytes of a snapshot row that stores the range of imports that created an identifier
/// link.
const ROW_BYTES: usize = 28;

impl State {
    /// Records that import `number` contributed to the links between `tokens` in a list's
    /// partition.
    pub fn add_link_import(
        &mut self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
        number: u32,
    ) {
        let linked: Vec<Key> = tokens
            .iter()
            .filter_map(|subject| self.namespaces.identifier(partition, subject))
            .map(|identifier| identifier.key)
            .collect();
        if linked.len() < 2 {
            return;
        }
        for key in &linked {
            if self.records.link(key).is_some() {
                let range = ImportRange::including(self.records.link_imports(key), number);
                self.records.set_link_imports(*key, range);
            }
        }
    }

    /// Calls [`Self::add_link_import`] if an import caused the event that linked `tokens`.
    pub fn fold_link_import(
        &mut self,
        event: &Event,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) {
        if let Some(list) = &event.list {
            self.add_link_import(partition, tokens, list.number);
        }
    }

    /// Restores, from a snapshot, the range of imports that contributed to each identifier link.
    /// The links themselves must be restored first.
    pub fn restore_link_imports(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<ROW_BYTES>();
        for row in rows {
            let read = from_row(row).filter(|(key, _)| self.records.link(key).is_some());
            let (key, range) = read.ok_or(DecodeError::Damaged(
                "the snapshot contains import data for an identifier link that does not exist",
            ))?;
            self.records.set_link_imports(key, range);
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Damaged("a row of import data for an identifier link is truncated"))
        }
    }
}

impl Records {
    pub fn link_import_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let rows = self.all_link_imports().map(|(key, range)| row(&key, range));
        batches(rows, |_| ROW_BYTES).map(|rows| UsageSection {
            named_links: rows.into_flattened().into(),
            ..UsageSection::default()
        })
    }
}

/// Encodes a row in big-endian order. The fields and their sizes in bytes are: namespace (2),
/// generation (2), token (16), import range (8).
fn row(key: &Key, range: ImportRange) -> [u8; ROW_BYTES] {
    let mut row = [0; ROW_BYTES];
    row[..2].copy_from_slice(&key.namespace().0.to_be_bytes());
    row[2..20].copy_from_slice(&key.token().to_bytes());
    row[20..].copy_from_slice(&range.0.to_be_bytes());
    row
}

fn from_row(row: &[u8; ROW_BYTES]) -> Option<(Key, ImportRange)> {
    let (namespace, rest) = row.split_first_chunk::<2>()?;
    let (token, numbers) = rest.split_first_chunk::<18>()?;
    let namespace = NamespaceId(u16::from_be_bytes(*namespace));
    let numbers = u64::from_be_bytes(numbers.try_into().ok()?);
    Some((Key::new(namespace, Token::from_bytes(*token)), ImportRange(numbers)))
}
