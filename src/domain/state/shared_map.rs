//! A sorted map stored in copy-on-write chunks. Cloning is cheap, and a write copies at most one
//! chunk.

use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of entries per chunk.
const CHUNK_LEN: usize = 256;

type Chunk<K, V> = VecDeque<(K, V)>;

/// A sorted map, optimized for inserting keys in increasing order. Such inserts append to the last
/// chunk, so the earlier chunks stay full.
#[derive(Debug, Clone)]
pub struct SharedMap<K, V> {
    /// Invariant: no chunk is empty.
    chunks: VecDeque<Arc<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), len: 0 }
    }
}

impl<K: Ord + Copy, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: K) -> Option<&V> {
        let (chunk, at) = self.locate(key);
        let (_, value) = &self.chunks.get(chunk)?[at.ok()?];
        Some(value)
    }

    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        let (chunk, at) = self.locate(key);
        let at = at.ok()?;
        let (_, value) = &mut Arc::make_mut(self.chunks.get_mut(chunk)?)[at];
        Some(value)
    }

    pub fn first_key(&self) -> Option<K> {
        Some(self.chunks.front()?.front()?.0)
    }

    pub fn last_key(&self) -> Option<K> {
        Some(self.chunks.back()?.back()?.0)
    }

    /// Returns the entries with keys at or after `from`, in key order.
    pub fn range(&self, from: K) -> impl Iterator<Item = (K, &V)> {
        let (chunk, _) = self.locate(from);
        self.chunks
            .iter()
            .skip(chunk)
            .flat_map(|chunk| &**chunk)
            .skip_while(move |(key, _)| *key < from)
            .map(|(key, value)| (*key, value))
    }

    /// Returns all entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.chunks.iter().flat_map(|chunk| &**chunk).map(|(key, value)| (*key, value))
    }

    pub fn insert(&mut self, key: K, value: V) {
        let (chunk, at) = self.locate(key);
        match (self.chunks.get_mut(chunk), at) {
            (Some(entries), Ok(at)) => Arc::make_mut(entries)[at].1 = value,
            // Split first, because one more entry would double the chunk's capacity.
            (Some(entries), Err(_)) if entries.len() == CHUNK_LEN => {
                let mut upper = Arc::make_mut(entries).split_off(CHUNK_LEN / 2);
                upper.reserve_exact(CHUNK_LEN - upper.len());
                self.chunks.insert(chunk + 1, Arc::new(upper));
                self.insert(key, value);
            }
            (Some(entries), Err(at)) => {
                Arc::make_mut(entries).insert(at, (key, value));
                self.len += 1;
            }
            (None, _) => {
                self.chunks.push_back(Arc::new([(key, value)].into()));
                self.len += 1;
            }
        }
    }

    /// Removes the first entry and returns its key.
    pub fn pop_first(&mut self) -> Option<K> {
        let entries = Arc::make_mut(self.chunks.front_mut()?);
        let (key, _) = entries.pop_front()?;
        if entries.is_empty() {
            self.chunks.pop_front();
        }
        self.len -= 1;
        Some(key)
    }

    pub fn remove(&mut self, key: K) -> Option<V> {
        let (chunk, at) = self.locate(key);
        let at = at.ok()?;
        let entries = Arc::make_mut(self.chunks.get_mut(chunk)?);
        let (_, value) = entries.remove(at)?;
        if entries.is_empty() {
            self.chunks.remove(chunk);
        }
        self.len -= 1;
        Some(value)
    }

    /// Returns the index of the chunk in which `key` belongs, and the result of a binary search for
    /// `key` in that chunk. If the last chunk is full and `key` is greater than every existing key,
    /// the index refers to a new chunk.
    fn locate(&self, key: K) -> (usize, Result<usize, usize>) {
        let begins_after =
            |chunk: &Arc<Chunk<K, V>>| chunk.front().is_some_and(|entry| entry.0 > key);
        // Most new keys are larger than all existing ones, so try the last chunk first.
        let chunk = match self.chunks.back() {
            Some(last) if begins_after(last) => {
                self.chunks.partition_point(|chunk| !begins_after(chunk)).saturating_sub(1)
            }
            _ => self.chunks.len().saturating_sub(1),
        };
        let Some(entries) = self.chunks.get(chunk) else {
            return (chunk, Err(0));
        };
        let at = match entries.back() {
            Some((last, _)) if *last < key => Err(entries.len()),
            _ => entries.binary_search_by_key(&key, |(key, _)| *key),
        };
        if at == Err(CHUNK_LEN) && chunk + 1 == self.chunks.len() {
            (chunk + 1, Err(0))
        } else {
            (chunk, at)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[test]
    fn no_chunk_outgrows_its_limit() {
        let mut map = SharedMap::default();
        for n in 0..10_000u32 {
            map.insert(n.wrapping_mul(0x9e37_79b9), ());
        }
        assert!(map.chunks.iter().all(|chunk| chunk.capacity() <= CHUNK_LEN));
    }

    proptest! {
        #![proptest_config(crate::tests::properties::cases(256))]

        #[test]
        fn behaves_like_btree_map(
            steps in proptest::collection::vec((0u16..2_000, 0u8..8), 0..3_000),
        ) {
            let (mut shared, mut map) = (SharedMap::default(), BTreeMap::new());
            let frozen = (shared.clone(), map.clone());
            let mut clones = vec![frozen];
            for (number, (key, op)) in steps.into_iter().enumerate() {
                match op {
                    0 => prop_assert_eq!(shared.remove(key), map.remove(&key)),
                    1 => prop_assert_eq!(
                        shared.get_mut(key).map(|value| *value += 1),
                        map.get_mut(&key).map(|value| *value += 1)
                    ),
                    2 => prop_assert!(
                        shared.range(key).eq(map.range(key..).map(|(key, value)| (*key, value)))
                    ),
                    3 => prop_assert_eq!(shared.pop_first(), map.pop_first().map(|(key, _)| key)),
                    _ => {
                        shared.insert(key, number);
                        map.insert(key, number);
                    }
                }
                prop_assert_eq!(shared.get(key), map.get(&key));
                prop_assert_eq!(shared.len(), map.len());
                prop_assert_eq!(shared.first_key(), map.keys().next().copied());
                prop_assert_eq!(shared.last_key(), map.keys().next_back().copied());
                if number % 500 == 0 {
                    clones.push((shared.clone(), map.clone()));
                }
            }
            for (shared, map) in clones {
                prop_assert!(shared.iter().eq(map.iter().map(|(key, value)| (*key, value))));
            }
        }
    }
}
