//! A sorted copy-on-write map for many millions of entries.

use std::{collections::BTreeMap, sync::Arc};

use super::shared_map::SharedMap;

/// One [`SharedMap`] for each value of a key's bits above `LOW_BITS`. Every large batch of checks
/// clones the state, and a clone of this map visits only the shards instead of every chunk.
#[derive(Debug, Clone)]
pub struct ShardedMap<V, const LOW_BITS: u32> {
    /// Invariant: no shard is empty.
    shards: BTreeMap<u64, Arc<SharedMap<u64, V>>>,
}

impl<V, const LOW_BITS: u32> Default for ShardedMap<V, LOW_BITS> {
    fn default() -> Self {
        Self { shards: BTreeMap::new() }
    }
}

impl<V: Clone, const LOW_BITS: u32> ShardedMap<V, LOW_BITS> {
    pub fn get(&self, key: u64) -> Option<&V> {
        self.shards.get(&(key >> LOW_BITS))?.get(key)
    }

    pub fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        Arc::make_mut(self.shards.get_mut(&(key >> LOW_BITS))?).get_mut(key)
    }

    pub fn last_key(&self) -> Option<u64> {
        self.shards.values().next_back()?.last_key()
    }

    /// Returns the entries with keys at or after `from`, in key order.
    pub fn range(&self, from: u64) -> impl Iterator<Item = (u64, &V)> {
        self.shards.range(from >> LOW_BITS..).flat_map(move |(_, shard)| shard.range(from))
    }

    pub fn insert(&mut self, key: u64, value: V) {
        Arc::make_mut(self.shards.entry(key >> LOW_BITS).or_default()).insert(key, value);
    }

    pub fn remove(&mut self, key: u64) -> Option<V> {
        let shard = Arc::make_mut(self.shards.get_mut(&(key >> LOW_BITS))?);
        let value = shard.remove(key);
        if shard.len() == 0 {
            self.shards.remove(&(key >> LOW_BITS));
        }
        value
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_btree_map(steps in prop::collection::vec((0u64..40, 0u8..4), 0..300)) {
            let (mut sharded, mut map) = (ShardedMap::<usize, 2>::default(), BTreeMap::new());
            for (number, (key, action)) in steps.into_iter().enumerate() {
                let (clone, earlier) = (sharded.clone(), map.clone());
                match action {
                    0 | 1 => prop_assert_eq!(sharded.remove(key), map.remove(&key)),
                    2 => prop_assert_eq!(
                        sharded.get_mut(key).map(|value| *value += 1),
                        map.get_mut(&key).map(|value| *value += 1)
                    ),
                    _ => {
                        sharded.insert(key, number);
                        map.insert(key, number);
                    }
                }
                prop_assert_eq!(clone.get(key), earlier.get(&key));
                prop_assert_eq!(sharded.last_key(), map.keys().next_back().copied());
                prop_assert!(sharded.range(key).eq(map.range(key..).map(|(at, one)| (*at, one))));
            }
        }
    }
}
