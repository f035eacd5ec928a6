//! Writing the record table to a snapshot, and restoring it.

use std::sync::Arc;

use bytes::Bytes;
use refrain_proto::persisted::UsageSection;

use super::{CompactMap, Records, Shard};
use crate::encoding::DecodeError;
use crate::state::preferences::store::link_row::{LINK_ROW_BYTES, Link};
use crate::state::preferences::store::record::{Key, Packed, REPEAT_BYTES, ROW_BYTES, Slot};
use crate::state::preferences::store::region_row::REGION_ROW_BYTES;
use crate::state::{State, snapshot::batches};

/// The position of a record in snapshot order: shard, subject, slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPosition(usize, Key, Slot);

impl Records {
    pub fn sections(&self) -> impl Iterator<Item = Bytes> + '_ {
        let rows = self.select(|_| true).map(|(key, record)| record.row(&key));
        batches(rows, |_| ROW_BYTES).map(|rows| rows.into_flattened().into())
    }

    /// Returns the snapshot sections that store when opt-outs were last repeated and when opt-ins
    /// expire. The iterator is empty if there are no such timestamps.
    pub fn repeat_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let with_extra = self.select(|record| record.extra() > 0);
        let rows = with_extra.map(|(key, record)| record.repeat_row(&key));
        batches(rows, |_| REPEAT_BYTES).map(|repeats| UsageSection {
            repeats: repeats.into_flattened().into(),
            ..UsageSection::default()
        })
    }

    pub fn restore_repeats(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<REPEAT_BYTES>();
        let mut repeats = rows.iter().map(Packed::from_repeat_row);
        let all_restored = repeats.all(|row| {
            let Some((key, selector, at)) = row else {
                return false;
            };
            if self.repeat_selected(&key, selector, at) {
                return true;
            }
            let existing = self.get(&key).selected(selector).copied();
            let Some(expiring) = existing.filter(|record| record.valid_until().is_some()) else {
                return false;
            };
            self.put(key, expiring.with_expiry(Some(at)));
            true
        });
        if all_restored && rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Damaged(
                "a row for a repeated opt-out is malformed or has no matching preference record",
            ))
        }
    }

    /// Estimates the size of this table in a snapshot, in bytes.
    pub fn snapshot_bytes(&self) -> u64 {
        let rows = self.len().saturating_mul(ROW_BYTES as u64);
        let links = self
            .shards
            .iter()
            .map(|shard| {
                (shard.links.len() + shard.numbers.len()) as u64
                    + shard.contribution_count
                    + shard.attachment_count
            })
            .sum::<u64>();
        rows.saturating_add(self.extra_count().saturating_mul(REPEAT_BYTES as u64))
            .saturating_add(links.saturating_mul(LINK_ROW_BYTES))
            .saturating_add(self.shards.iter().map(|shard| shard.tied_bytes).sum())
            .saturating_add(self.regions_len().saturating_mul(REGION_ROW_BYTES))
    }

    /// Inserts rows from a snapshot into one map of their shards. Returns `false` for a duplicate.
    pub(super) fn insert_all<V: Clone>(
        &mut self,
        rows: Vec<(Key, V)>,
        map: fn(&mut Shard) -> &mut CompactMap<V>,
    ) -> bool {
        let runs = rows.chunk_by(|one, next| self.shard_of(&one.0) == self.shard_of(&next.0));
        let runs: Vec<_> = runs.map(|run| (run[0].0, run.len())).collect();
        let mut rows = rows.into_iter();
        runs.iter().all(|(key, len)| map(self.shard_mut(key)).insert_all(rows.by_ref().take(*len)))
    }

    /// Inserts links from a snapshot. Returns `false` for a duplicate.
    pub fn insert_links(&mut self, links: &[(Key, Link)]) -> bool {
        for (key, link) in links {
            self.update_occupancy(key.namespace(), false, true);
            self.sum.iter_mut().for_each(|sum| sum.add(link.hash(key)));
        }
        self.insert_all(links.to_vec(), |shard| &mut shard.links)
    }

    /// Appends sorted records. They must come after all existing records in the order of
    /// [`Self::select`].
    pub(super) fn extend(&mut self, records: &[(Key, Packed)]) {
        let mut rest = records;
        while let Some((key, _)) = rest.first() {
            let shard = self.shard_of(key);
            let end = rest.partition_point(|(key, _)| self.shard_of(key) == shard);
            let (in_shard, others) = rest.split_at(end);
            Arc::make_mut(&mut Arc::make_mut(&mut self.shards)[shard]).extend(in_shard);
            rest = others;
        }
        for (key, record) in records {
            self.update_totals(*key, *record, None);
        }
    }
}

impl State {
    /// Restores records from a snapshot. They must be in snapshot order, and `last` tracks
    /// the position of the previous record.
    pub(crate) fn restore_records(
        &mut self,
        rows: &[u8],
        last: &mut Option<RecordPosition>,
    ) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<ROW_BYTES>();
        if !rest.is_empty() {
            return Err(DecodeError::Damaged("a preference record is truncated"));
        }
        let mut read = Vec::with_capacity(rows.len());
        for row in rows {
            let (key, record) = Packed::from_row(row)
                .ok_or(DecodeError::Damaged("a preference record is malformed"))?;
            let position = Some(RecordPosition(self.records.shard_of(&key), key, record.slot()));
            let known = self.registry.name(record.purpose()).is_some()
                && self.namespaces.name(key.namespace()).is_some()
                && record.unpack().revision() <= self.revision;
            if !known || position <= *last {
                return Err(DecodeError::Damaged(
                    "a preference record is out of order or has an unknown purpose, namespace or \
                     revision",
                ));
            }
            *last = position;
            read.push((key, record));
        }
        self.records.extend(&read);
        Ok(())
    }
}
