//! The imported rows behind each list entry or link that has several different ones.
//!
//! A row that changes nothing has no event, so the table is excluded from the state hash.

use std::sync::Arc;

use refrain_proto::persisted::UsageSection;

use super::{CompactMap, Records};
use crate::state::preferences::store::record::{ImportRange, Key, Selector};
use crate::{encoding::DecodeError, ids::Millis, state::snapshot::batches};

const ROW_BYTES: usize = 39;

/// The bit of a row's kind that marks a bounce.
const BOUNCE_FLAG: u8 = 0x80;

#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum ContributionKind {
    /// A row whose date applies to its entry.
    Dated = 1,
    /// A row whose date applies only if it is the first.
    Undated = 2,
    /// A row that links the token to the others in its ring that have the same `tag`.
    Link = 3,
}

/// A row, and the imports that contain it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contribution {
    pub kind: ContributionKind,
    /// The purpose of an entry, or the number of a link's row.
    pub tag: u16,
    pub is_bounce: bool,
    pub at: Millis,
    pub imports: ImportRange,
}

impl Contribution {
    pub fn is_link(&self) -> bool {
        self.kind == ContributionKind::Link
    }

    pub fn belongs_to(&self, entry: Selector) -> bool {
        !self.is_link() && self.tag == entry.purpose.0 && self.is_bounce == entry.is_bounce()
    }
}

impl Records {
    /// Returns a subject's rows in a list, oldest first.
    pub fn contributions(&self, key: &Key) -> &[Contribution] {
        let rows = self.shards[self.shard_of(key)].contributions.get(key);
        rows.map_or(&[], Vec::as_slice)
    }

    /// Returns the rows behind a list's entry.
    pub(crate) fn entry_rows(&self, key: &Key, selector: Selector) -> Vec<Contribution> {
        let Some(entry) = self.get(key).selected(selector).filter(|entry| entry.kind().is_entry())
        else {
            return Vec::new();
        };
        let mut rows = self.contributions(key).to_vec();
        rows.retain(|row| row.belongs_to(selector));
        if rows.is_empty() {
            rows.push(Contribution {
                kind: ContributionKind::Dated,
                tag: selector.purpose.0,
                is_bounce: selector.is_bounce(),
                at: entry.stated_at(),
                imports: entry.imports(),
            });
        }
        rows
    }

    pub(crate) fn set_entry_rows(&mut self, key: Key, selector: Selector, rows: &[Contribution]) {
        let stored = if rows.len() > 1 { rows } else { &[] };
        self.replace_contributions(key, |row| row.belongs_to(selector), stored.iter().copied());
        if let Some(imports) = rows.iter().map(|row| row.imports).reduce(ImportRange::union)
            && let Some(entry) = self.get(&key).selected(selector).copied()
            && entry.imports() != imports
        {
            self.put(key, entry.with_imports(imports));
        }
    }

    pub fn replace_contributions(
        &mut self,
        key: Key,
        is_old: impl Fn(&Contribution) -> bool,
        new: impl IntoIterator<Item = Contribution>,
    ) {
        let before = self.contributions(&key);
        let others = before.iter().filter(|row| !is_old(row)).copied();
        let mut rows: Vec<_> = others.chain(new).collect();
        if rows == before {
            return;
        }
        rows.shrink_to_fit();
        let shard = self.shard_mut(&key);
        shard.contribution_count += rows.len() as u64;
        let before = if rows.is_empty() {
            shard.contributions.remove(&key)
        } else {
            shard.contributions.insert(key, rows)
        };
        shard.contribution_count -= before.map_or(0, |rows| rows.len() as u64);
    }

    pub fn clear_contributions(&mut self) {
        let shards = Arc::make_mut(&mut self.shards).iter_mut();
        for shard in shards.filter(|shard| shard.contribution_count > 0) {
            let shard = Arc::make_mut(shard);
            (shard.contributions, shard.contribution_count) = (CompactMap::default(), 0);
        }
    }

    pub fn contribution_count(&self) -> u64 {
        self.shards.iter().map(|shard| shard.contribution_count).sum()
    }

    pub fn contribution_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let subjects = self.shards.iter().flat_map(|shard| shard.contributions.iter());
        let rows = subjects.flat_map(|(key, rows)| {
            rows.iter().map(move |row| {
                let numbers = [row.at.0, row.imports.0].map(u64::to_be_bytes);
                let key = key.to_bytes();
                let tag = row.tag.to_be_bytes();
                let kind = row.kind as u8 | if row.is_bounce { BOUNCE_FLAG } else { 0 };
                [&key[..], &[kind], &tag, numbers.as_flattened()].concat()
            })
        });
        batches(rows, Vec::len).map(|rows| UsageSection {
            contributions: rows.concat().into(),
            ..UsageSection::default()
        })
    }

    pub fn restore_contributions(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let restored = rows.chunks(ROW_BYTES).try_for_each(|row| {
            let (&[key @ .., kind, high, low], rest) = row.split_first_chunk::<23>()?;
            let (at, imports) = rest.split_first_chunk()?;
            let row = Contribution {
                kind: i32::from(kind & !BOUNCE_FLAG).try_into().ok()?,
                is_bounce: kind & BOUNCE_FLAG != 0,
                tag: u16::from_be_bytes([high, low]),
                at: Millis(u64::from_be_bytes(*at)),
                imports: ImportRange(u64::from_be_bytes(imports.try_into().ok()?)),
            };
            self.replace_contributions(Key::from_bytes(key), |_| false, [row]);
            Some(())
        });
        restored.ok_or(DecodeError::Damaged("an imported row is malformed"))
    }
}
