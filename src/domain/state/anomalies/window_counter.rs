//! Sliding-window counters with one-second resolution, bounded memory and deterministic eviction.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};
use std::sync::Arc;

use smallvec::SmallVec;

use crate::{names::Principal, state::registry::NamespaceId, token::Token};

/// A key by which occurrences are counted.
pub trait Key: Ord + Clone {
    /// Number of shards. Shards are copy-on-write, so modifying a cloned counter copies at most one
    /// shard.
    const SHARDS: usize;
    /// Maximum number of keys per shard. A full shard evicts the least recently counted key.
    const PER_SHARD: usize = 1_024;

    /// Returns the index of the shard that contains this key.
    fn shard(&self) -> usize;
}

/// A subject, identified by a namespace and a subject token.
pub type Subject = (NamespaceId, Token);

impl Key for Subject {
    const SHARDS: usize = 64;

    fn shard(&self) -> usize {
        usize::from(self.1.bytes[0]) % Self::SHARDS
    }
}

impl Key for Principal {
    const SHARDS: usize = 1;

    fn shard(&self) -> usize {
        0
    }
}

/// The digest of a request's contents.
impl Key for [u8; 16] {
    const SHARDS: usize = 16;

    fn shard(&self) -> usize {
        usize::from(self[0]) % Self::SHARDS
    }
}

/// A sharded map of sliding-window counters.
#[derive(Debug, Clone)]
pub struct WindowCounter<K>(Vec<Arc<Shard<K>>>);

#[derive(Debug, Clone)]
struct Shard<K> {
    by_key: BTreeMap<K, KeyCounts>,
    /// Keys ordered by the second in which they were last counted, for eviction.
    order: BTreeSet<(u64, K)>,
}

/// The counts of one key within the window.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// Pairs of Unix time in seconds and the count in that second, oldest first.
    pub seconds: SmallVec<(u64, u64), 1>,
    /// Unix time in seconds of the last counted occurrence.
    pub last: u64,
    /// End of the cooldown that starts when the threshold is reached. Occurrences before this time
    /// are ignored.
    pub quiet_until: u64,
}

impl<K> Default for Shard<K> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Key> Default for WindowCounter<K> {
    fn default() -> Self {
        Self((0..K::SHARDS).map(|_| Arc::default()).collect())
    }
}

impl<K: Key> WindowCounter<K> {
    /// Counts one occurrence of `key`. Returns the key's total for the current window if that total
    /// has reached `threshold`.
    ///
    /// Once a key reaches the threshold, it is ignored for the length of one window. A threshold of
    /// 0 disables counting.
    pub fn count(&mut self, key: &K, now: u64, window: u32, threshold: u32) -> Option<u64> {
        let window = u64::from(window);
        if threshold == 0 {
            return None;
        }
        let shard = Arc::make_mut(self.0.get_mut(key.shard())?);
        shard.evict_expired(now, window);
        let entry = match shard.by_key.entry(key.clone()) {
            Entry::Occupied(known) if now < known.get().quiet_until => return None,
            Entry::Occupied(known) => {
                shard.order.remove(&(known.get().last, key.clone()));
                known.into_mut()
            }
            Entry::Vacant(new) => new.insert(KeyCounts::default()),
        };
        shard.order.insert((now, key.clone()));
        entry.last = now;
        let threshold = entry.add(now, window, u64::from(threshold));
        while shard.by_key.len() > K::PER_SHARD {
            let Some((_, oldest)) = shard.order.pop_first() else {
                break;
            };
            shard.by_key.remove(&oldest);
        }
        threshold
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.0.iter().map(|shard| shard.by_key.len()).sum()
    }

    /// Iterates over all entries, ordered by shard and then by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &KeyCounts)> {
        self.0.iter().flat_map(|shard| &shard.by_key)
    }

    /// Inserts an entry from a snapshot. Returns `false` if the key is a duplicate.
    pub fn restore(&mut self, key: K, entry: KeyCounts) -> bool {
        let Some(shard) = self.0.get_mut(key.shard()) else {
            return false;
        };
        let shard = Arc::make_mut(shard);
        shard.order.insert((entry.last, key.clone()));
        shard.by_key.insert(key, entry).is_none()
    }
}

impl<K: Key> Shard<K> {
    /// Removes the keys that have no occurrences within the window.
    fn evict_expired(&mut self, now: u64, window: u64) {
        while let Some((last, key)) = self.order.first() {
            if last.saturating_add(window) > now {
                break;
            }
            self.by_key.remove(key);
            self.order.pop_first();
        }
    }
}

impl KeyCounts {
    fn add(&mut self, now: u64, window: u64, threshold: u64) -> Option<u64> {
        let is_expired = |(at, _): &&(u64, u64)| at.saturating_add(window) <= now;
        let expired = self.seconds.iter().take_while(is_expired).count();
        self.seconds.drain(..expired);
        match self.seconds.last_mut() {
            Some((at, count)) if *at == now => *count = count.saturating_add(1),
            _ => self.seconds.push((now, 1)),
        }
        let counts = self.seconds.iter().map(|(_, count)| *count);
        let sum = counts.fold(0, u64::saturating_add);
        if sum < threshold {
            return None;
        }
        self.seconds.clear();
        self.quiet_until = now.saturating_add(window);
        Some(sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threshold_is_reported_once_per_window() {
        let mut recent = WindowCounter::<[u8; 16]>::default();
        let mut count = |now| recent.count(&[1; 16], now, 10, 3);
        assert_eq!([100, 101, 110].map(&mut count), [None; 3], "the count at 100 has expired");
        assert_eq!(count(110), Some(3));
        assert_eq!([110, 115, 119].map(&mut count), [None; 3], "quiet");
        assert_eq!(
            [120, 121, 121].map(&mut count),
            [None, None, Some(3)],
            "counting resumes after the cooldown"
        );
    }

    #[test]
    fn zero_threshold_disables_counting() {
        let mut recent = WindowCounter::<[u8; 16]>::default();
        for now in 0..9 {
            assert_eq!(recent.count(&[1; 16], now, 10, 0), None);
        }
        assert_eq!(recent.len(), 0);
    }

    #[test]
    fn full_shard_evicts_least_recently_counted_key() {
        let mut recent = WindowCounter::<[u8; 16]>::default();
        let key = |n: usize| {
            let mut key = [0; 16];
            key[8..].copy_from_slice(&(n as u64).to_be_bytes());
            key
        };
        let full = <[u8; 16]>::PER_SHARD;
        for n in 0..full {
            recent.count(&key(n), 5, 10, 9);
        }
        recent.count(&key(0), 6, 10, 9);
        recent.count(&key(full), 6, 10, 9);
        assert_eq!(recent.len(), full);
        let contains = |n: usize| recent.iter().any(|(known, _)| *known == key(n));
        assert!(contains(0) && !contains(1) && contains(2) && contains(full));
        recent.count(&key(2), 15, 10, 9);
        assert_eq!(recent.len(), 3, "keys outside the window are evicted");
    }
}
