//! The preference record table, split into 1,024 copy-on-write shards.

mod contributions;
mod devices;
mod gate_rows;
mod numbers;
mod prefetch;
mod set;
mod shard;
mod snapshot;
mod subject;
mod tie_table;
mod tied;
mod ties;

use std::{collections::BTreeMap, sync::Arc};

use self::shard::Shard;
use super::link_row::Link;
use super::record::{
    ImportRange, Key, Packed, Pointer, Selector, Statement, StatementKind, StoredMark,
};
use super::region_row::region_hash;
use super::table::CompactMap;
use crate::state::hash::Sum;
use crate::state::registry::NamespaceId;
use crate::{event::ListRef, ids::Millis, region::Region, registry::PurposeId, token::Token};

pub use contributions::{Contribution, ContributionKind};
pub use devices::Attached;
pub use gate_rows::GateRow;
pub use numbers::Number;
pub use set::StatementSet;
pub use snapshot::RecordPosition;
pub use subject::SubjectRecords;
pub use tied::{Consent, OwnedTied, Tie, Tied};

/// The number of shards. Must be a power of two.
const SHARDS: usize = 1_024;

/// The preference records, identifier links and regions of all subjects.
#[derive(Debug, Clone)]
pub struct Records {
    /// The array is shared too, because every large batch of checks clones the state.
    shards: Arc<[Arc<Shard>]>,
    /// The running sum of all row hashes. `None` for a table created with `Records::small`, which
    /// is not hashed.
    sum: Option<Sum>,
    counts: Arc<BTreeMap<(NamespaceId, PurposeId), Counts>>,
    /// The number of identifiers with a recorded region in each namespace.
    region_counts: Arc<BTreeMap<NamespaceId, u64>>,
    /// The number of active records and links in each partition, indexed by slot.
    occupancy: Arc<Vec<u64>>,
    /// If `Some`, collects the key of every subject that is modified.
    pub touched: Option<Vec<Key>>,
    /// While `touched` is `Some`, collects the key of every subject that is removed.
    pub removed: Vec<Key>,
}

/// Record counts for one namespace and purpose, in this order: opt-outs, opt-ins, signal opt-outs,
/// others (such as tombstones and unconfirmed opt-ins), and pointers.
pub type Counts = [u64; 5];

impl Default for Records {
    fn default() -> Self {
        Self { sum: Some(Sum::default()), ..Self::with_shards(SHARDS) }
    }
}

impl Records {
    /// Creates a single-shard table without a hash, for a small number of subjects.
    pub fn small() -> Self {
        Self::with_shards(1)
    }

    fn with_shards(count: usize) -> Self {
        Self {
            shards: (0..count).map(|_| Arc::default()).collect(),
            sum: None,
            counts: Arc::default(),
            region_counts: Arc::default(),
            occupancy: Arc::default(),
            touched: None,
            removed: Vec::new(),
        }
    }

    /// Returns the shard index of a subject. It must be the same on every node, because snapshots
    /// are written shard by shard.
    fn shard_of(&self, key: &Key) -> usize {
        key.prefix() % self.shards.len()
    }

    fn shard_mut(&mut self, key: &Key) -> &mut Shard {
        if let Some(touched) = &mut self.touched {
            touched.push(*key);
        }
        let shard = self.shard_of(key);
        Arc::make_mut(&mut Arc::make_mut(&mut self.shards)[shard])
    }

    /// Returns the records of a subject, which may be empty.
    pub fn get(&self, key: &Key) -> SubjectRecords<'_> {
        self.shards[self.shard_of(key)].get(key)
    }

    /// Returns a token's records in each partition that has any, in arbitrary order.
    pub fn of_token(
        &self,
        token: Token,
    ) -> impl Iterator<Item = (NamespaceId, SubjectRecords<'_>)> {
        let shard = self.token_shard(token);
        let entries = shard.first.of_token(token);
        let pairs = (shard.pairs.len() > 0)
            .then(|| shard.pairs.of_token(token))
            .into_iter()
            .flatten()
            .map(|(key, pair)| (key.namespace(), SubjectRecords::new(pair)));
        entries.map(|(key, first)| (key.namespace(), shard.records(key, first))).chain(pairs)
    }

    /// Returns the partitions in which a token is linked, in arbitrary order.
    pub fn linked_in(&self, token: Token) -> impl Iterator<Item = NamespaceId> {
        let links = self.token_shard(token).links.of_token(token);
        links.map(|(key, _)| key.namespace())
    }

    /// Returns the key that follows a token in each of its rings, in arbitrary order.
    pub fn successors(&self, token: Token) -> impl Iterator<Item = Key> {
        let links = self.token_shard(token).links.of_token(token);
        links.map(|(key, link)| link.next(key))
    }

    fn token_shard(&self, token: Token) -> &Shard {
        &self.shards[self.shard_of(&Key::new(NamespaceId(0), token))]
    }

    /// Inserts a statement, replacing any existing one with the same selector.
    pub fn put(&mut self, key: Key, statement: Statement) {
        self.put_packed(key, Packed::Statement(statement));
    }

    /// Inserts a pointer, replacing any existing one of the same kind.
    pub fn put_pointer(&mut self, key: Key, pointer: Pointer) {
        self.put_packed(key, Packed::Pointer(pointer));
    }

    pub fn put_mark(&mut self, key: Key, mark: StoredMark) {
        self.put_packed(key, Packed::Mark(mark));
    }

    fn put_packed(&mut self, key: Key, record: Packed) {
        let shard = self.shard_mut(&key);
        let before = shard.put(key, record);
        shard.extra_count += u64::from(record.extra() > 0);
        shard.extra_count -= u64::from(before.is_some_and(|before| before.extra() > 0));
        self.update_totals(key, record, before);
    }

    /// Deletes all records of a subject, including tombstones, and its region.
    pub fn remove(&mut self, key: Key) {
        self.replace_contributions(key, |_| true, []);
        let records: Vec<Packed> = self.get(&key).packed().copied().collect();
        let shard = self.shard_mut(&key);
        shard.first.remove(&key);
        shard.pairs.remove(&key);
        shard.more.remove(&key);
        shard.records -= records.len() as u64;
        shard.extra_count -= records.iter().filter(|record| record.extra() > 0).count() as u64;
        let region = shard.regions.remove(&key);
        for record in &records {
            let counts = Arc::make_mut(&mut self.counts);
            let count_key = (key.namespace(), record.purpose());
            let count = counts.entry(count_key).or_default();
            count[count_index(record)] -= 1;
            // A snapshot restores no empty counts.
            if *count == Counts::default() {
                counts.remove(&count_key);
            }
            self.update_occupancy(key.namespace(), record.active().is_some(), false);
            self.sum.iter_mut().for_each(|sum| sum.sub(record.hash(&key)));
        }
        if let Some(region) = region {
            *Arc::make_mut(&mut self.region_counts).entry(key.namespace()).or_default() -= 1;
            self.sum.iter_mut().for_each(|sum| sum.sub(region_hash(&key, region)));
        }
        if self.touched.is_some() {
            self.removed.push(key);
        }
    }

    /// Updates the counts and the hash sum after `record` has replaced `before`.
    fn update_totals(&mut self, key: Key, record: Packed, before: Option<Packed>) {
        let count_key = (key.namespace(), record.purpose());
        let counts = Arc::make_mut(&mut self.counts).entry(count_key).or_default();
        counts[count_index(&record)] += 1;
        if let Some(before) = &before {
            counts[count_index(before)] -= 1;
        }
        let was_active = before.as_ref().and_then(Packed::active).is_some();
        self.update_occupancy(key.namespace(), was_active, record.active().is_some());
        if let Some(sum) = &mut self.sum {
            sum.add(record.hash(&key));
            if let Some(before) = &before {
                sum.sub(before.hash(&key));
            }
        }
    }

    fn update_occupancy(&mut self, partition: NamespaceId, was_used: bool, is_used: bool) {
        let occupancy = Arc::make_mut(&mut self.occupancy);
        let index = usize::from(partition.0);
        if index >= occupancy.len() {
            occupancy.resize(index + 1, 0);
        }
        occupancy[index] += u64::from(is_used);
        occupancy[index] -= u64::from(was_used);
    }

    /// Returns whether a partition has any active record, link or attached device.
    pub fn is_occupied(&self, partition: NamespaceId) -> bool {
        let count = self.occupancy.get(usize::from(partition.0));
        count.is_some_and(|count| *count > 0)
    }

    /// Records that the subject repeated their opt-out of a purpose at time `at`. Returns `false`
    /// if there is no such opt-out.
    pub fn repeat(&mut self, key: &Key, purpose: PurposeId, at: Millis) -> bool {
        let latest = self.get(key).repeatable(purpose).map(Statement::selector);
        self.repeat_selected(key, latest.unwrap_or(Selector::stated(purpose)), at)
    }

    /// Like [`Self::repeat`], for an opt-out in any layer.
    pub fn repeat_selected(&mut self, key: &Key, selector: Selector, at: Millis) -> bool {
        let shard = self.shard_mut(key);
        let Some(Packed::Statement(record)) = shard.find_mut(key, selector.into()) else {
            return false;
        };
        if record.opts_in() {
            return false;
        }
        let first = record.repeated_at() == Millis(0);
        *record = record.with_repeat(at.max(record.repeated_at()));
        shard.extra_count += u64::from(first);
        true
    }

    /// Records that the import of `row` also contains a subject that is already on the list. This
    /// extends the range of import numbers that is stored in the subject's record.
    pub fn add_import(&mut self, key: &Key, purpose: PurposeId, row: &ListRef) {
        let existing = self.get(key).at(purpose).copied();
        if let Some(before) =
            existing.filter(|record| record.opts_out() && !record.kind().is_linked())
        {
            let record = before.imported_by(row, Some(&before));
            if record != before {
                self.put(*key, record);
            }
        }
    }

    /// Applies `Packed::redated` to all records.
    pub fn reset_time(&mut self, now: Millis, last_correct: Millis) {
        for index in 0..self.shards.len() {
            let before = Arc::clone(&self.shards[index]);
            for (key, records) in before.subjects() {
                for record in records.packed() {
                    let redated = record.redated(now, last_correct);
                    if redated != *record {
                        self.put_packed(*key, redated);
                    }
                }
            }
            for (key, _) in before.tied.iter() {
                self.update_tied(key, |tied| {
                    for consent in &mut tied.consents {
                        consent.record = consent.record.redated(now, last_correct);
                    }
                });
            }
            for (key, rows) in before.contributions.iter() {
                let rows = rows.iter().map(|row| Contribution { at: row.at.min(now), ..*row });
                self.replace_contributions(*key, |_| true, rows);
            }
        }
    }

    /// Drops all rows, but keeps their hash.
    pub fn unload(&mut self) {
        self.shards = Self::small().shards;
    }

    /// Returns the key of every subject that has a record or a tombstone.
    pub fn keys(&self) -> impl Iterator<Item = Key> + '_ {
        (0..).map_while(|shard| self.keys_in_shard(shard)).flatten()
    }

    /// Returns the sorted keys of a shard's subjects, or `None` after the last shard.
    pub fn keys_in_shard(&self, shard: u32) -> Option<Vec<Key>> {
        let subjects = self.shards.get(shard as usize)?.subjects();
        let mut keys: Vec<_> = subjects.map(|(key, _)| *key).collect();
        keys.sort_unstable();
        Some(keys)
    }

    /// Returns all active statements, ordered by shard, key and selector.
    pub fn iter(&self) -> impl Iterator<Item = (Key, Statement)> + '_ {
        self.select(|_| true).filter_map(|(key, record)| Some((key, *record.active()?)))
    }

    /// Like [`Self::iter`], with the notices that another identifier's choice allows a purpose.
    pub fn iter_with_lifted(&self) -> impl Iterator<Item = (Key, Statement)> + '_ {
        self.select(|_| true).filter_map(|(key, record)| match record {
            Packed::Statement(one) if one.is_lifted() => Some((key, one)),
            _ => Some((key, *record.active()?)),
        })
    }

    /// Returns the opt-outs that have a [`Statement::repeated_at`], including entries of lists.
    pub fn repeated(&self) -> impl Iterator<Item = (Key, Statement)> + '_ {
        let with_extra = self.select(|record| record.extra() > 0);
        let statements = with_extra.filter_map(|(key, record)| Some((key, *record.active()?)));
        statements.filter(|(_, statement)| !statement.opts_in())
    }

    /// Returns the `wanted` records, ordered by shard, key and slot.
    fn select(&self, wanted: fn(&Packed) -> bool) -> impl Iterator<Item = (Key, Packed)> + '_ {
        self.shards.iter().flat_map(move |shard| {
            let mut selected = Vec::new();
            for (key, records) in shard.subjects() {
                let records = records.packed().filter(|record| wanted(record));
                selected.extend(records.map(|record| (*key, *record)));
            }
            selected.sort_by_key(|(key, record)| (*key, record.slot()));
            selected
        })
    }

    /// Returns the record counts for each namespace and purpose that has any records.
    pub fn counts(&self) -> impl Iterator<Item = (NamespaceId, PurposeId, Counts)> + '_ {
        self.counts.iter().map(|((namespace, purpose), counts)| (*namespace, *purpose, *counts))
    }

    /// Returns the number of subjects that have a record.
    pub fn subjects(&self) -> usize {
        self.shards.iter().map(|shard| shard.first.len() + shard.pairs.len()).sum()
    }

    pub fn len(&self) -> u64 {
        self.shards.iter().map(|shard| shard.records).sum()
    }

    /// Returns the number of records whose `extra` field is set.
    pub fn extra_count(&self) -> u64 {
        self.shards.iter().map(|shard| shard.extra_count).sum()
    }

    /// Returns the sum of all row hashes.
    pub fn sum(&self) -> Sum {
        self.sum.unwrap_or_default()
    }

    pub fn link(&self, key: &Key) -> Option<&Link> {
        self.shards[self.shard_of(key)].links.get(key)
    }

    /// Sets or clears an identifier's pointer to the next identifier in its ring.
    pub fn set_link(&mut self, key: Key, link: Option<Link>) {
        if link.is_none() {
            self.replace_contributions(key, Contribution::is_link, []);
        }
        let shard = self.shard_mut(&key);
        let before = if let Some(link) = link {
            shard.links.insert(key, link)
        } else {
            shard.link_imports.remove(&key);
            shard.links.remove(&key)
        };
        self.update_occupancy(key.namespace(), before.is_some(), link.is_some());
        if let Some(sum) = &mut self.sum {
            if let Some(link) = &link {
                sum.add(link.hash(&key));
            }
            if let Some(before) = &before {
                sum.sub(before.hash(&key));
            }
        }
    }

    /// Returns the imports that linked an identifier in a list partition.
    pub fn link_imports(&self, key: &Key) -> Option<ImportRange> {
        let ranges = &self.shards[self.shard_of(key)].link_imports;
        ranges.get(key).copied()
    }

    pub fn set_link_imports(&mut self, key: Key, range: ImportRange) {
        self.shard_mut(&key).link_imports.insert(key, range);
    }

    /// Returns the import ranges of all links, ordered by shard and key.
    pub fn all_link_imports(&self) -> impl Iterator<Item = (Key, ImportRange)> + '_ {
        self.shards.iter().flat_map(|shard| copied(&shard.link_imports))
    }

    /// Returns all links, ordered by shard and key.
    pub fn links(&self) -> impl Iterator<Item = (Key, Link)> + '_ {
        self.shards.iter().flat_map(|shard| copied(&shard.links))
    }

    /// Returns the subject's region, if one was recorded.
    pub fn region(&self, key: &Key) -> Option<Region> {
        let shard = &self.shards[self.shard_of(key)];
        shard.regions.get(key).copied()
    }

    pub fn set_region(&mut self, key: Key, region: Region) {
        let before = self.shard_mut(&key).regions.insert(key, region);
        if before.is_none() {
            let region_counts = Arc::make_mut(&mut self.region_counts);
            *region_counts.entry(key.namespace()).or_default() += 1;
        }
        if let Some(sum) = &mut self.sum {
            sum.add(region_hash(&key, region));
            if let Some(before) = before {
                sum.sub(region_hash(&key, before));
            }
        }
    }

    pub fn regions_len(&self) -> u64 {
        self.region_counts.values().sum()
    }

    pub fn regions_in(&self, namespace: NamespaceId) -> u64 {
        self.region_counts.get(&namespace).copied().unwrap_or_default()
    }

    /// Returns all regions, ordered by shard and key.
    pub fn regions(&self) -> impl Iterator<Item = (Key, Region)> + '_ {
        self.shards.iter().flat_map(|shard| copied(&shard.regions))
    }

    /// Returns the memory used by records and by links, in bytes, excluding the small fixed
    /// overhead of each table.
    #[cfg(test)]
    pub fn bytes(&self) -> (usize, usize) {
        let record_bytes = |shard: &Arc<Shard>| {
            let more = shard.more.iter().map(|(_, more)| more.capacity()).sum::<usize>()
                * size_of::<Packed>();
            shard.first.bytes() + shard.pairs.bytes() + shard.more.bytes() + more
        };
        let links = |shard: &Arc<Shard>| {
            let ends = shard.devices.iter().map(|(_, ends)| size_of_val(&**ends)).sum::<usize>();
            shard.links.bytes()
                + shard.numbers.bytes()
                + shard.devices.bytes()
                + ends
                + shard.tied.bytes()
        };
        let shards = || self.shards.iter();
        (shards().map(record_bytes).sum(), shards().map(links).sum())
    }
}

fn copied<V: Copy>(map: &CompactMap<V>) -> impl Iterator<Item = (Key, V)> {
    map.iter().map(|(key, value)| (*key, *value))
}

/// Returns the index in [`Counts`] for a record's kind.
fn count_index(record: &Packed) -> usize {
    let Packed::Statement(statement) = record else {
        return 4;
    };
    match statement.kind() {
        StatementKind::OptOut
        | StatementKind::LinkedOptOut
        | StatementKind::Inherited
        | StatementKind::InheritedPart
        | StatementKind::Erasure => 0,
        StatementKind::OptIn | StatementKind::OptInUntil => 1,
        StatementKind::SignalOptOut
        | StatementKind::LinkedSignal
        | StatementKind::InheritedSignal => 2,
        _ => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::{EventId, Revision},
        token::Token,
    };

    fn key(n: u8) -> Key {
        let token = Token { generation: 1, bytes: [n; 16] };
        Key::new(NamespaceId(0), token)
    }

    fn record(purpose: u16, revision: Revision) -> Packed {
        let id = EventId::new(Millis(0), [0; 10]);
        let kind = StatementKind::OptOut;
        Packed::Statement(Statement::new(PurposeId(purpose), kind, id, revision, Millis(0)))
    }

    #[test]
    fn first_record_is_inline_and_put_replaces_it() {
        assert_eq!(size_of::<(Key, shard::FirstRecord)>(), 58);
        let mut shard = Shard::default();
        assert_eq!(shard.put(key(1), record(1, 1)), None);
        assert_eq!(shard.put(key(1), record(1, 2)), Some(record(1, 1)));
        assert_eq!(shard.put(key(1), record(2, 3)), None);
        assert_eq!(shard.put(key(1), record(3, 4)), None);
        assert_eq!(shard.put(key(1), record(2, 5)), Some(record(2, 3)));
        assert_eq!((shard.first.len(), shard.records), (1, 3));
        let records = shard.records(&key(1), shard.first.get(&key(1)).unwrap());
        assert_eq!(records.at(PurposeId(2)), record(2, 5).active());
        assert_eq!(records.last_revision(), 5);
    }

    #[test]
    fn extend_in_batches_restores_all_records() {
        let mut records = Records::small();
        for (n, purposes) in [(1, 1), (2, 3), (3, 2), (4, 1)] {
            for purpose in 0..purposes {
                records.put_packed(key(n), record(purpose, 1));
            }
        }
        let all: Vec<_> = records.select(|_| true).collect();
        for batch_size in 1..all.len() {
            let mut restored = Records::small();
            for batch in all.chunks(batch_size) {
                restored.extend(batch);
            }
            assert!(restored.select(|_| true).eq(all.iter().copied()), "batch size {batch_size}");
            assert_eq!((restored.subjects(), restored.len()), (4, 7));
            assert!(restored.counts().eq(records.counts()));
        }
    }

    #[test]
    fn counts_follow_current_record_kind() {
        let mut records = Records::small();
        let id = EventId::new(Millis(0), [0; 10]);
        let mut put = |n, purpose, kind| {
            let record = Statement::new(PurposeId(purpose), kind, id, 1, Millis(0));
            records.put(key(n), record);
        };
        put(1, 7, StatementKind::OptOut);
        put(2, 7, StatementKind::OptOut);
        put(2, 7, StatementKind::SignalOptOut);
        put(2, 7, StatementKind::OptIn);
        put(1, 8, StatementKind::OptIn);
        put(2, 8, StatementKind::LinkedOptOut);
        put(3, 8, StatementKind::LinkedOptOut);
        put(3, 8, StatementKind::Released);
        let counted: Vec<_> = records.counts().collect();
        let at = |purpose, counts| (NamespaceId(0), PurposeId(purpose), counts);
        assert_eq!(counted, [at(7, [1, 1, 1, 0, 0]), at(8, [1, 1, 0, 1, 0])]);
    }
}
