//! A compact copy-on-write map. There can be many millions of entries, and a standard hash table
//! leaves up to half of its memory empty.

use std::{hash::BuildHasher as _, hint::black_box, sync::Arc};

use hashbrown::{DefaultHashBuilder, HashTable};

use super::record::Key;
use crate::token::Token;

/// The size of a page, which leaves room for its reference counts in an allocation of 2 KiB.
pub const PAGE_BYTES: usize = 2_032;

/// A map whose entries are stored densely, behind a hash table of their positions.
///
/// With `BY_TOKEN`, only the token is hashed, so one probe finds its entries in all partitions.
/// A lookup of one key then takes time in proportion to those entries.
#[derive(Debug, Clone)]
pub struct CompactMap<V, const BY_TOKEN: bool = true> {
    index: HashTable<u32>,
    /// Randomly seeded to prevent hash flooding, since callers can supply arbitrary tokens.
    hasher: DefaultHashBuilder,
    entries: Entries<V>,
}

/// A vector whose full pages are shared with its clones.
#[derive(Debug, Clone)]
struct Entries<V> {
    pages: Vec<Arc<[(Key, V)]>>,
    /// The entries after the last full page.
    tail: Vec<(Key, V)>,
}

impl<V, const BY_TOKEN: bool> Default for CompactMap<V, BY_TOKEN> {
    fn default() -> Self {
        Self {
            index: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            entries: Entries { pages: Vec::new(), tail: Vec::new() },
        }
    }
}

impl<V: Clone> CompactMap<V> {
    /// Returns a token's entries in all partitions, in arbitrary order. The cost depends only on
    /// the number of those entries.
    #[inline]
    pub fn of_token(&self, token: Token) -> impl Iterator<Item = (&Key, &V)> {
        let entries = self.index.iter_hash(self.hash_token(token)).map(|at| self.entries.get(*at));
        entries.filter(move |(key, _)| key.token() == token).map(|(key, value)| (key, value))
    }

    /// Loads the memory that a lookup of each token in its map will read. One lookup is a chain of
    /// cache misses, but the CPU overlaps the independent loads of these short loops.
    pub fn prefetch<'a>(lookups: impl Iterator<Item = (&'a Self, Token)>)
    where
        V: 'a,
    {
        let lookups = lookups.filter(|(map, _)| !map.index.is_empty());
        let lookups: Vec<_> = lookups.map(|(map, token)| (map, map.hash_token(token))).collect();
        for (map, hash) in &lookups {
            black_box(map.index.iter_hash(*hash));
        }
        let found = |(map, hash): (&'a Self, u64)| Some((map, *map.index.iter_hash(hash).next()?));
        let found: Vec<_> = lookups.into_iter().filter_map(found).collect();
        for (map, at) in found {
            black_box(map.entries.get(at).0.leading_bits());
        }
    }
}

impl<V: Clone, const BY_TOKEN: bool> CompactMap<V, BY_TOKEN> {
    pub fn len(&self) -> usize {
        self.index.len()
    }

    fn hash_token(&self, token: Token) -> u64 {
        self.hasher.hash_one(u128::from_ne_bytes(token.bytes))
    }

    fn hash(&self, key: &Key) -> u64 {
        if BY_TOKEN { self.hash_token(key.token()) } else { self.hasher.hash_one(key) }
    }

    fn position(&self, key: &Key) -> Option<u32> {
        if self.index.is_empty() {
            return None;
        }
        self.index.find(self.hash(key), |at| self.entries.get(*at).0 == *key).copied()
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        Some(&self.entries.get(self.position(key)?).1)
    }

    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        Some(&mut self.entries.get_mut(self.position(key)?).1)
    }

    /// Inserts a value and returns the previous value for the key.
    pub fn insert(&mut self, key: Key, value: V) -> Option<V> {
        if let Some(existing) = self.get_mut(&key) {
            return Some(std::mem::replace(existing, value));
        }
        self.reserve(1);
        self.entries.push((key, value));
        self.add_to_index(&key);
        None
    }

    /// Indexes the next entry. There must be room, so that no other entry is hashed again.
    fn add_to_index(&mut self, key: &Key) {
        let at = u32::try_from(self.index.len()).unwrap_or(u32::MAX);
        self.index.insert_unique(self.hash(key), at, |_| unreachable!("room was reserved"));
    }

    /// Makes room in the index. Rebuilding it reads the entries in order, which a rehash would not.
    pub fn reserve(&mut self, additional: usize) {
        let needed = self.len() + additional;
        if needed > self.index.capacity() {
            // The margin keeps alternating removals and insertions from rebuilding it every time.
            let mut index = HashTable::with_capacity(needed + self.len() / 8);
            for (at, (key, _)) in (0..).zip(self.entries.iter()) {
                index.insert_unique(self.hash(key), at, |_| unreachable!("there is room"));
            }
            self.index = index;
        }
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let at = self.position(key)?;
        self.index.find_entry(self.hash(key), |other| *other == at).ok()?.remove();
        let last = self.entries.pop()?;
        if last.0 == *key {
            return Some(last.1);
        }
        // The last entry takes the place of the removed one.
        let len = self.len();
        *self.index.find_mut(self.hash(&last.0), |other| *other as usize == len)? = at;
        Some(std::mem::replace(self.entries.get_mut(at), last).1)
    }

    /// Inserts entries. Returns `false` if a key was already present.
    pub fn insert_all(&mut self, mut entries: impl ExactSizeIterator<Item = (Key, V)>) -> bool {
        self.reserve(entries.len());
        entries.all(|(key, value)| self.insert(key, value).is_none())
    }

    /// Returns all entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &V)> {
        let mut sorted = Vec::with_capacity(self.len());
        sorted.extend(self.entries.iter().map(|entry| (entry.0.leading_bits(), entry)));
        // The entries from a snapshot are in order already, which a stable sort exploits.
        sorted.sort_by(|one, other| one.0.cmp(&other.0).then_with(|| one.1.0.cmp(&other.1.0)));
        sorted.into_iter().map(|(_, (key, value))| (key, value))
    }

    /// Returns all entries in an order that differs between nodes.
    pub fn unordered(&self) -> impl Iterator<Item = (&Key, &V)> {
        self.entries.iter().map(|(key, value)| (key, value))
    }

    /// Returns the memory used by the entries, in bytes.
    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        self.entries.pages.len() * (PAGE_BYTES + 32)
            + self.entries.tail.capacity() * size_of::<(Key, V)>()
            + self.index.allocation_size()
    }
}

impl<V: Clone> Entries<V> {
    const PAGE_ENTRIES: usize = PAGE_BYTES / size_of::<(Key, V)>();

    #[inline]
    fn get(&self, at: u32) -> &(Key, V) {
        let page = self.pages.get(at as usize / Self::PAGE_ENTRIES);
        &page.map_or(&self.tail[..], |page| page)[at as usize % Self::PAGE_ENTRIES]
    }

    fn get_mut(&mut self, at: u32) -> &mut (Key, V) {
        let page = self.pages.get_mut(at as usize / Self::PAGE_ENTRIES);
        &mut page.map_or(&mut self.tail[..], Arc::make_mut)[at as usize % Self::PAGE_ENTRIES]
    }

    fn push(&mut self, entry: (Key, V)) {
        if self.tail.len() == Self::PAGE_ENTRIES {
            self.pages.push(self.tail.drain(..).collect());
        } else if self.tail.len() == self.tail.capacity() {
            let len = self.tail.len();
            self.tail.reserve_exact((3 * len).clamp(1, Self::PAGE_ENTRIES - len));
        }
        self.tail.push(entry);
    }

    fn pop(&mut self) -> Option<(Key, V)> {
        if self.tail.is_empty() {
            self.tail.extend_from_slice(&self.pages.pop()?);
        }
        self.tail.pop()
    }

    fn iter(&self) -> impl Iterator<Item = &(Key, V)> {
        self.pages.iter().flat_map(|page| &**page).chain(&self.tail)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::state::registry::NamespaceId;

    /// Returns a key whose token is uniform, or has the same leading bits as all others.
    fn spread_key(n: u32, spread: u8) -> Key {
        let uniform = u128::from(u64::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64;
        let (generation, bytes) = (1, [uniform, n.into()][usize::from(spread)].to_be_bytes());
        Key::new(NamespaceId(0), Token { generation, bytes })
    }

    proptest! {
        #[test]
        fn behaves_like_btree_map(
            changes in prop::collection::vec((0u32..150, 0..3u16, 0..20u8), 0..1_500),
            spread in 0..2u8,
        ) {
            let (mut table, mut map) = (<CompactMap<_>>::default(), BTreeMap::new());
            let mut clones = (table.clone(), map.clone());
            for (value, (n, partition, action)) in changes.into_iter().enumerate() {
                // Large values make the entries span many pages.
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
                let other = spread_key(n, (spread + 1) % 2);
                prop_assert_eq!(table.get(&other), map.get(&other));
            }
            prop_assert!(table.iter().eq(&map));
            prop_assert!(clones.0.iter().eq(&clones.1), "a clone must not change");
        }
    }

    #[test]
    fn insert_all_detects_duplicates() {
        let entries = |all: &'static [u32]| all.iter().map(|n| (spread_key(*n, 1), *n));
        let mut table = <CompactMap<_>>::default();
        for batch in [&[2, 4][..], &[5, 7], &[6, 1], &[8]] {
            assert!(table.insert_all(entries(batch)));
        }
        assert!(table.iter().map(|(_, n)| *n).eq([1, 2, 4, 5, 6, 7, 8]));
        assert!(!table.insert_all(entries(&[8])));
        assert!(!<CompactMap<_>>::default().insert_all(entries(&[3, 3])));
    }

    #[test]
    fn clone_shares_the_pages_that_have_not_changed() {
        let mut table = <CompactMap<_>>::default();
        table.insert_all((0..10_000).map(|n| (spread_key(n, 0), n)));
        let snapshot = table.clone();
        table.insert_all((10_000..20_000).map(|n| (spread_key(n, 0), n)));
        table.insert(spread_key(7, 0), 0);
        let copied = snapshot.entries.pages.iter().filter(|page| Arc::strong_count(page) == 1);
        assert_eq!(copied.count(), 1);
    }

    #[test]
    fn memory_overhead_is_bounded_at_every_size() {
        let mut table = <CompactMap<_>>::default();
        for n in 0..20_000 {
            table.insert(spread_key(n, 0), [0u8; 38]);
            assert!(table.bytes() < table.len() * (58 + 13) + PAGE_BYTES + 64, "{n}");
        }
    }

    #[test]
    fn churn_does_not_grow_the_index() {
        let mut table = <CompactMap<_>>::default();
        for n in 0..50_000 {
            table.insert(spread_key(n, 0), n);
            table.remove(&spread_key(n.wrapping_sub(1_000), 0));
        }
        assert!(table.len() == 1_000 && table.index.capacity() < 2_000);
    }
}
