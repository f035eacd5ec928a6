//! A table that takes what its entries take, because there are many millions of them: a hash table keeps up to half of its room free.

use std::hash::BuildHasher as _;
use std::iter;
use std::sync::Arc;

use hashbrown::DefaultHashBuilder;

use super::record::Key;

/// Entries of a slice, on average, before there are twice as many slices.
const FULL: usize = 32;

/// Entries by key, in slices that are copied when one of them changes. So a clone shares what isn't written to.
#[derive(Debug, Clone)]
pub struct Table<V> {
    /// A power of two; none while the table is empty.
    slices: Vec<Arc<[(Key, V)]>>,
    len: usize,
    /// Callers may name people by tokens that they have made up: no slice gets more than its share.
    hasher: DefaultHashBuilder,
}

impl<V> Default for Table<V> {
    fn default() -> Self {
        Self {
            slices: Vec::new(),
            len: 0,
            hasher: DefaultHashBuilder::default(),
        }
    }
}

impl<V: Clone> Table<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        let slice = self.slices.get(self.slice_of(key, self.slices.len()))?;
        let at = find(slice, key).ok()?;
        Some(&slice[at].1)
    }

    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        let slice = self.slice_of(key, self.slices.len());
        let slice = self.slices.get_mut(slice)?;
        let at = find(slice, key).ok()?;
        Some(&mut Arc::make_mut(slice)[at].1)
    }

    /// Sets what a key has, and returns what it had.
    pub fn insert(&mut self, key: Key, value: V) -> Option<V> {
        if self.slices.is_empty() {
            self.rebuild(Vec::new());
        }
        let slice = self.slice_of(&key, self.slices.len());
        let slice = &mut self.slices[slice];
        let at = match find(slice, &key) {
            Ok(at) => return Some(std::mem::replace(&mut Arc::make_mut(slice)[at].1, value)),
            Err(at) => at,
        };
        let (before, after) = slice.split_at(at);
        let before = before.iter().cloned().chain(iter::once((key, value)));
        *slice = before.chain(after.iter().cloned()).collect();
        self.len += 1;
        if self.len > self.slices.len() * FULL {
            self.rebuild(Vec::new());
        }
        None
    }

    /// Adds entries with new keys. Of many this is far cheaper than one after another.
    pub fn extend(&mut self, entries: Vec<(Key, V)>) {
        if !entries.is_empty() {
            self.rebuild(entries);
        }
    }

    /// Lays the slices out again, with room for all that is there and what is new.
    fn rebuild(&mut self, entries: Vec<(Key, V)>) {
        self.len += entries.len();
        let count = self.len.div_ceil(FULL).next_power_of_two();
        let count = count.max(self.slices.len());
        let mut slices: Vec<Vec<(Key, V)>> = Vec::new();
        slices.resize_with(count, || Vec::with_capacity(FULL));
        let standing = self.slices.iter().flat_map(|slice| slice.iter().cloned());
        for entry in standing.chain(entries) {
            slices[self.slice_of(&entry.0, count)].push(entry);
        }
        let sorted = slices.into_iter().map(|mut slice| {
            slice.sort_unstable_by_key(|(key, _)| *key);
            slice.into()
        });
        self.slices = sorted.collect();
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let slice = self.slice_of(key, self.slices.len());
        let slice = self.slices.get_mut(slice)?;
        let at = find(slice, key).ok()?;
        let removed = slice[at].1.clone();
        *slice = [&slice[..at], &slice[at + 1..]].concat().into();
        self.len -= 1;
        Some(removed)
    }

    /// All entries, in no order.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &V)> {
        let slices = self.slices.iter().flat_map(|slice| slice.iter());
        slices.map(|(key, value)| (key, value))
    }

    /// All entries, by key.
    pub fn sorted(&self) -> Vec<(Key, V)> {
        let mut sorted = self.slices.concat();
        sorted.sort_unstable_by_key(|(key, _)| *key);
        sorted
    }

    /// Which of so many slices a key belongs to.
    fn slice_of(&self, key: &Key, count: usize) -> usize {
        let hash = usize::try_from(self.hasher.hash_one(key) >> 32);
        hash.unwrap_or_default() & count.saturating_sub(1)
    }

    /// The bytes that its entries take.
    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        /// The two counts of an `Arc`.
        const HEAD: usize = 2 * size_of::<usize>();
        let entries = self.slices.iter().map(|it| HEAD + size_of_val(&**it));
        entries.sum::<usize>() + self.slices.capacity() * size_of::<Arc<[(Key, V)]>>()
    }
}

/// As a binary search, whose five steps each wait for memory. Tokens are spread evenly, so a key is some two entries from where it is expected.
fn find<V>(slice: &[(Key, V)], key: &Key) -> Result<usize, usize> {
    let mut at = (key.spread() * slice.len()) >> u16::BITS;
    while at > 0 && slice[at - 1].0 >= *key {
        at -= 1;
    }
    while slice.get(at).is_some_and(|(it, _)| it < key) {
        at += 1;
    }
    match slice.get(at) {
        Some((it, _)) if it == key => Ok(at),
        _ => Err(at),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::super::registry::NamespaceId;
    use super::*;
    use crate::token::Token;

    /// As somebody may make tokens up: they differ in a few bits.
    fn key(n: u32) -> Key {
        let (generation, bytes) = (1, u128::from(n).to_le_bytes());
        Key::new(NamespaceId(0), Token { generation, bytes })
    }

    proptest! {
        #[test]
        fn a_table_has_what_a_map_has(changes in prop::collection::vec((0u32..400, any::<bool>()), 0..1_500)) {
            let (mut table, mut map) = (Table::default(), BTreeMap::new());
            for (value, (n, inserts)) in changes.into_iter().enumerate() {
                let key = key(n);
                if inserts {
                    prop_assert_eq!(table.insert(key, value), map.insert(key, value));
                } else {
                    prop_assert_eq!(table.remove(&key), map.remove(&key));
                }
                prop_assert_eq!(table.len(), map.len());
                prop_assert_eq!(table.get(&key), map.get(&key));
            }
            prop_assert_eq!(table.iter().count(), map.len());
            prop_assert!(table.sorted().into_iter().eq(map));
        }
    }

    #[test]
    fn a_clone_stays_as_it_was() {
        let mut table = Table::default();
        for n in 0..200 {
            table.insert(key(n), n);
        }
        let clone = table.clone();
        table.insert(key(1_000), 0);
        table.remove(&key(3));
        *table.get_mut(&key(4)).unwrap() = 99;
        let kept = (0..200).all(|n| clone.get(&key(n)) == Some(&n));
        assert!(kept && clone.len() == 200);
    }

    #[test]
    fn little_is_kept_free_and_no_slice_is_long() {
        let mut table = Table::default();
        for n in 0..10_000 {
            table.insert(key(n), [0u8; 38]);
        }
        assert!(table.bytes() < 10_000 * 61, "{}", table.bytes());
        let longest = table.slices.iter().map(|slice| slice.len()).max();
        assert!(longest < Some(4 * FULL), "{longest:?}");
    }

    #[test]
    fn two_tables_order_their_keys_otherwise() {
        // What the tests of equal states rest on: tables are in another order on every node.
        let hash = |table: Table<()>| table.hasher.hash_one(key(1));
        assert_ne!(hash(Table::default()), hash(Table::default()));
    }
}
