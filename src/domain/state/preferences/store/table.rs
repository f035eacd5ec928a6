//! A compact copy-on-write map. There can be many millions of entries, and a standard hash table
//! leaves up to half of its memory empty.

use std::{cmp::Reverse, hash::BuildHasher as _, hint::black_box, iter, sync::Arc};

use hashbrown::{DefaultHashBuilder, HashTable};

use super::record::Key;
use crate::state::registry::NamespaceId;
use crate::token::Token;

/// The changes are merged once there is about one for this many sorted entries. Rounding to the
/// table's capacity makes it 11 to 23.
const ENTRIES_PER_CHANGE: usize = 20;

/// The same ratio while a clone, such as a snapshot in progress, shares the array. A merge then
/// cannot free the old array, so it doubles the map's memory.
const SHARED_ENTRIES_PER_CHANGE: usize = 5;

/// The number of changes below which a merge is not worthwhile.
const MIN_CHANGES: usize = 14;

/// The average number of sorted entries per directory bucket.
const ENTRIES_PER_BUCKET: usize = 2;

/// The size of a page of the sorted array. A merge frees the old pages, and because they all have
/// one size, the next merge reuses them. Whole arrays of growing sizes would fragment the heap.
const PAGE_BYTES: usize = 16 << 10;

/// The bits of a token's first 64 that select its shard. See `Records::shard_of`.
const SHARD_BITS: u64 = 0x03ff << 48;

/// A map that consists of a sorted array, which clones share, and a small table of changes.
#[derive(Debug, Clone)]
pub struct CompactMap<V> {
    sorted: Option<Arc<Sorted<V>>>,
    /// Entries that override the array. `None` marks a removal. Only the token is hashed, so that
    /// one probe finds the token's entries in all partitions.
    changes: HashTable<(Key, Option<V>)>,
    /// Randomly seeded to prevent hash flooding, since callers can supply arbitrary tokens.
    hasher: DefaultHashBuilder,
    len: usize,
}

#[derive(Debug, Clone)]
struct Sorted<V> {
    /// The entries. Every page but the last has `PAGE_ENTRIES` of them.
    pages: Vec<Vec<(Key, V)>>,
    /// The index of the first entry in each of a number of equal key ranges, and then the length.
    directory: Vec<u32>,
    /// Whether all keys are in one shard, so that their shard bits do not distinguish them.
    is_one_shard: bool,
}

impl<V> Default for CompactMap<V> {
    fn default() -> Self {
        Self {
            sorted: None,
            changes: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            len: 0,
        }
    }
}

impl<V: Clone> CompactMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        if let Some(change) = self.changed(key) {
            return change.as_ref();
        }
        let sorted = self.sorted.as_ref()?;
        Some(&sorted.entry(sorted.find(key)?).1)
    }

    /// Returns a token's entries in all partitions, in arbitrary order. The cost depends only on
    /// the number of those entries.
    pub fn of_token(&self, token: Token) -> impl Iterator<Item = (&Key, &V)> {
        let hash = if self.changes.is_empty() { 0 } else { self.hasher.hash_one(token) };
        let changed = self
            .changes
            .iter_hash(hash)
            .filter(move |(key, _)| key.token() == token)
            .filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let sorted = self.sorted.iter().flat_map(move |all| all.of_token(token));
        let unchanged = sorted.filter(|(key, _)| self.changed(key).is_none());
        changed.chain(unchanged.map(|(key, value)| (key, value)))
    }

    /// Loads the memory that a lookup of each key in its map will read. One lookup is a chain of
    /// cache misses, but the CPU overlaps the independent loads of these short loops.
    pub fn prefetch<'a>(lookups: impl Iterator<Item = (&'a Self, Key)>)
    where
        V: 'a,
    {
        let lookups: Vec<_> = lookups.filter(|(map, _)| map.len > 0).collect();
        let mut buckets = Vec::with_capacity(lookups.len());
        for (map, key) in &lookups {
            black_box(map.changes.iter_hash(map.hasher.hash_one(key.token())));
            buckets.extend(map.sorted.as_deref().map(|all| (all, all.bucket_of(key))));
        }
        for (all, index) in &mut buckets {
            *index = all.directory[*index] as usize;
        }
        for (all, index) in buckets {
            let page = all.pages.get(index / Sorted::<V>::PAGE_ENTRIES);
            let entries = page.and_then(|page| page.get(index % Sorted::<V>::PAGE_ENTRIES..));
            for (key, _) in entries.unwrap_or_default().iter().take(ENTRIES_PER_BUCKET + 1) {
                black_box(key.leading_bits());
            }
        }
    }

    fn changed(&self, key: &Key) -> Option<&Option<V>> {
        if self.changes.is_empty() {
            return None;
        }
        let hash = self.hasher.hash_one(key.token());
        Some(&self.changes.find(hash, |(found, _)| found == key)?.1)
    }

    /// Returns the entry that overrides the array for `key`, inserting a removal if there is none.
    fn change_mut(&mut self, key: Key) -> &mut Option<V> {
        let hash = |key: &Key| self.hasher.hash_one(key.token());
        let is_key = |(found, _): &(Key, _)| *found == key;
        let entry = self.changes.entry(hash(&key), is_key, |(key, _)| hash(key));
        &mut entry.or_insert((key, None)).into_mut().1
    }

    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        if self.changed(key).is_some() {
            // `change_mut` would grow a full table.
            let hash = self.hasher.hash_one(key.token());
            let (_, value) = self.changes.find_mut(hash, |(found, _)| found == key)?;
            return value.as_mut();
        }
        let at = self.sorted.as_ref()?.find(key)?;
        // If a clone shares the array, copy only this entry.
        if self.sorted.as_mut().and_then(Arc::get_mut).is_none() && !self.is_merge_due() {
            let value = self.sorted.as_ref()?.entry(at).1.clone();
            return Some(self.change_mut(*key).insert(value));
        }
        Some(&mut Arc::make_mut(self.sorted.as_mut()?).entry_mut(at).1)
    }

    /// Inserts a value and returns the previous value for the key.
    pub fn insert(&mut self, key: Key, value: V) -> Option<V> {
        if let Some(existing) = self.get_mut(&key) {
            return Some(std::mem::replace(existing, value));
        }
        self.len += 1;
        self.change(key, Some(value));
        None
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let removed = self.get(key)?.clone();
        self.len -= 1;
        self.change(*key, None);
        Some(removed)
    }

    /// Appends entries that are sorted and that follow all existing keys.
    pub fn extend(&mut self, entries: &[(Key, V)]) {
        if !entries.is_empty() {
            self.merge(entries);
        }
    }

    /// Inserts entries, in one step if [`Self::extend`] accepts them. Returns `false` if a key was
    /// already present.
    pub fn insert_all(&mut self, entries: &[(Key, V)]) -> bool {
        let last = self.sorted.as_ref().and_then(|sorted| sorted.pages.last()?.last());
        let keys = last.into_iter().chain(entries).map(|(key, _)| key);
        if self.changes.is_empty() && keys.is_sorted_by(|one, next| one < next) {
            self.extend(entries);
            return true;
        }
        entries.iter().all(|(key, value)| self.insert(*key, value.clone()).is_none())
    }

    /// Returns all entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &V)> {
        let mut changes: Vec<_> = self.changes.iter().collect();
        changes.sort_unstable_by_key(|(key, _)| Reverse(*key));
        let pages = self.sorted.as_ref().map_or(&[][..], |sorted| &sorted.pages);
        let mut sorted = pages.iter().flatten().peekable();
        iter::from_fn(move || {
            loop {
                let next_change = changes.last().map(|(key, _)| key);
                let precedes = |(key, _): &&(Key, V)| next_change.is_none_or(|next| key < next);
                if let Some((key, value)) = sorted.next_if(precedes) {
                    return Some((key, value));
                }
                let (key, change) = changes.pop()?;
                sorted.next_if(|(replaced, _)| replaced == key);
                if let Some(value) = change {
                    return Some((key, value));
                }
            }
        })
    }

    fn is_merge_due(&self) -> bool {
        let ratio = match &self.sorted {
            Some(sorted) if Arc::strong_count(sorted) > 1 => SHARED_ENTRIES_PER_CHANGE,
            _ => ENTRIES_PER_CHANGE,
        };
        // Merge when the table is full, at 7/8 of a power of two. All shards grow at the same
        // rate, so any other threshold makes all their tables double shortly before a merge.
        let capacity = (self.len / ratio).next_power_of_two() / 8 * 7;
        self.changes.len() >= MIN_CHANGES.max(capacity)
    }

    fn change(&mut self, key: Key, value: Option<V>) {
        *self.change_mut(key) = value;
        if self.is_merge_due() {
            self.merge(&[]);
        }
    }

    /// Replaces the array with one that includes the changes, followed by `appended`.
    fn merge(&mut self, appended: &[(Key, V)]) {
        self.len += appended.len();
        let mut changes: Vec<_> = std::mem::take(&mut self.changes).into_iter().collect();
        changes.sort_unstable_by_key(|(key, _)| Reverse(*key));
        let mut pages = Vec::with_capacity(self.len.div_ceil(Sorted::<V>::PAGE_ENTRIES));
        let mut append = |run: &[_]| Sorted::append(&mut pages, self.len, run);
        for page in self.sorted.iter().flat_map(|sorted| &sorted.pages) {
            let mut rest = &page[..];
            while let Some((next, _)) = changes.last()
                && let Some(at) = rest.iter().position(|(key, _)| key >= next)
                && let Some((key, value)) = changes.pop()
            {
                append(&rest[..at]);
                append(value.map(|value| (key, value)).as_slice());
                rest = &rest[at + usize::from(rest[at].0 == key)..];
            }
            append(rest);
        }
        while let Some((key, value)) = changes.pop() {
            append(value.map(|value| (key, value)).as_slice());
        }
        append(appended);
        self.sorted = Some(Arc::new(Sorted::new(pages, self.len)));
    }

    /// Returns the memory used by the entries, in bytes.
    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        let sorted = self.sorted.iter().map(|sorted| {
            let capacity: usize = sorted.pages.iter().map(Vec::capacity).sum();
            capacity * size_of::<(Key, V)>() + size_of_val(&*sorted.directory)
        });
        sorted.sum::<usize>() + self.changes.allocation_size()
    }
}

impl<V: Clone> Sorted<V> {
    const PAGE_ENTRIES: usize = PAGE_BYTES / size_of::<(Key, V)>();

    /// Appends `run` to `pages`. `len` is the final entry count, which sizes the last page.
    fn append(pages: &mut Vec<Vec<(Key, V)>>, len: usize, mut run: &[(Key, V)]) {
        while !run.is_empty() {
            if let Some(page) = pages.last_mut().filter(|page| page.len() < Self::PAGE_ENTRIES) {
                let count = run.len().min(Self::PAGE_ENTRIES - page.len());
                page.extend_from_slice(&run[..count]);
                run = &run[count..];
            } else {
                let remaining = len - pages.len() * Self::PAGE_ENTRIES;
                pages.push(Vec::with_capacity(remaining.min(Self::PAGE_ENTRIES)));
            }
        }
    }

    /// Builds the directory for pages with `len` sorted entries.
    fn new(pages: Vec<Vec<(Key, V)>>, len: usize) -> Self {
        let mut shards = pages.iter().flatten().map(|(key, _)| key.leading_bits() & SHARD_BITS);
        let first_shard = shards.next();
        let mut sorted = Self {
            directory: vec![0; len / ENTRIES_PER_BUCKET + 2],
            is_one_shard: shards.all(|shard| Some(shard) == first_shard),
            pages: Vec::new(),
        };
        for (key, _) in pages.iter().flatten() {
            let bucket = sorted.bucket_of(key);
            sorted.directory[bucket + 1] += 1;
        }
        for bucket in 1..sorted.directory.len() {
            sorted.directory[bucket] += sorted.directory[bucket - 1];
        }
        Self { pages, ..sorted }
    }

    fn entry(&self, index: usize) -> &(Key, V) {
        &self.pages[index / Self::PAGE_ENTRIES][index % Self::PAGE_ENTRIES]
    }

    fn entry_mut(&mut self, index: usize) -> &mut (Key, V) {
        &mut self.pages[index / Self::PAGE_ENTRIES][index % Self::PAGE_ENTRIES]
    }

    /// Interpolates a key's bucket. Tokens are uniformly distributed, so buckets are small.
    fn bucket_of(&self, key: &Key) -> usize {
        let mut bits = key.leading_bits();
        if self.is_one_shard {
            let width = SHARD_BITS.count_ones();
            let low = (1 << SHARD_BITS.trailing_zeros()) - 1;
            bits = (bits & !SHARD_BITS & !low) | ((bits & low) << width);
        }
        let buckets = (self.directory.len() - 1) as u64;
        usize::try_from(((bits >> 32) * buckets) >> 32).unwrap_or_default()
    }

    /// Returns the entries of the directory bucket of `key` that do not precede `key`, with their
    /// indexes. The search bisects, because callers can choose tokens with the same bucket.
    fn starting_at(&self, key: &Key) -> impl Iterator<Item = (usize, &(Key, V))> + use<'_, V> {
        let bucket = self.bucket_of(key);
        let [mut start, bucket_end] =
            [bucket, bucket + 1].map(|bucket| self.directory[bucket] as usize);
        let mut end = bucket_end;
        while start < end {
            let middle = start.midpoint(end);
            if self.entry(middle).0 < *key {
                start = middle + 1;
            } else {
                end = middle;
            }
        }
        (start..bucket_end).map(|index| (index, self.entry(index)))
    }

    fn find(&self, key: &Key) -> Option<usize> {
        let (index, (found, _)) = self.starting_at(key).next()?;
        (found == key).then_some(index)
    }

    /// Returns the entries of a token. They are adjacent, because keys sort by token first.
    fn of_token(&self, token: Token) -> impl Iterator<Item = &(Key, V)> {
        let entries = self.starting_at(&Key::new(NamespaceId(0), token)).map(|(_, entry)| entry);
        entries.take_while(move |(key, _)| key.token() == token)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Returns a key whose token is spread over all shards, over one shard, or adversarial.
    fn spread_key(n: u32, spread: u8) -> Key {
        let bits = u64::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let bits = [bits, bits & !SHARD_BITS, u64::from(n)][usize::from(spread)];
        let (generation, bytes) = (1, (u128::from(bits) << 64).to_be_bytes());
        Key::new(NamespaceId(0), Token { generation, bytes })
    }

    proptest! {
        #[test]
        fn behaves_like_btree_map(
            changes in prop::collection::vec((0u32..150, 0..3u16, 0..20u8), 0..1_500),
            spread in 0..3u8,
        ) {
            let (mut table, mut map) = (CompactMap::default(), BTreeMap::new());
            let mut clones = (table.clone(), map.clone());
            for (value, (n, partition, action)) in changes.into_iter().enumerate() {
                // Large values make the array span many pages.
                let (token, value) = (spread_key(n, spread).token(), [value; 64]);
                let key = Key::new(NamespaceId(partition), token);
                match action {
                    0 => clones = (table.clone(), map.clone()),
                    1..8 => prop_assert_eq!(table.remove(&key), map.remove(&key)),
                    _ => prop_assert_eq!(table.insert(key, value), map.insert(key, value)),
                }
                prop_assert_eq!(table.len(), map.len());
                prop_assert_eq!(table.get(&key), map.get(&key));
                let mut of_token: Vec<_> = table.of_token(token).collect();
                of_token.sort_unstable();
                let partitions = Key::new(NamespaceId(0), token)..Key::new(NamespaceId(3), token);
                prop_assert!(of_token.into_iter().eq(map.range(partitions)));
                let other = spread_key(n, (spread + 1) % 3);
                prop_assert_eq!(table.get(&other), map.get(&other));
            }
            prop_assert!(table.iter().eq(&map));
            prop_assert!(clones.0.iter().eq(&clones.1), "a clone must not change");
        }
    }

    #[test]
    fn insert_all_accepts_any_order_and_detects_duplicates() {
        let entries = |all: &[u32]| all.iter().map(|n| (spread_key(*n, 2), *n)).collect::<Vec<_>>();
        let mut table = CompactMap::default();
        for batch in [&[2, 4][..], &[5, 7], &[6, 1], &[8]] {
            assert!(table.insert_all(&entries(batch)));
        }
        assert!(table.iter().map(|(_, n)| *n).eq([1, 2, 4, 5, 6, 7, 8]));
        assert!(!table.insert_all(&entries(&[8])));
        assert!(!CompactMap::default().insert_all(&entries(&[3, 3])));
    }

    #[test]
    fn shared_array_is_not_replaced_by_a_few_changes() {
        let mut table = CompactMap::default();
        for n in 0..1_000 {
            table.insert(spread_key(n, 1), n);
        }
        let snapshot = table.clone();
        for n in 1_000..1_150 {
            table.insert(spread_key(n, 1), n);
        }
        assert_eq!(Arc::strong_count(snapshot.sorted.as_ref().unwrap()), 2);
        drop(snapshot);
        table.insert(spread_key(1_150, 1), 0);
        assert!(table.changes.is_empty());
    }

    #[test]
    fn changes_stay_small_at_every_size() {
        let mut table = CompactMap::default();
        for n in 0..10_000 {
            table.insert(spread_key(n, 1), ());
            assert!(table.changes.capacity() <= MIN_CHANGES.max(table.len() / 11));
        }
        let _snapshot = table.clone();
        for n in (0..10_000).chain(0..10) {
            table.insert(spread_key(n, 1), ());
            assert!(table.changes.capacity() <= table.len() / 3);
        }
    }

    #[test]
    fn memory_overhead_and_bucket_length_are_bounded() {
        let mut table = CompactMap::default();
        for n in 0..10_000 {
            table.insert(spread_key(n, 1), [0u8; 38]);
        }
        assert!(table.bytes() < 10_000 * 65, "{}", table.bytes());
        let buckets = table.sorted.as_ref().unwrap().directory.windows(2);
        assert!(buckets.map(|bucket| bucket[1] - bucket[0]).all(|length| length < 16));
    }
}
