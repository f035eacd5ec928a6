//! Sliding-window counters with one-second resolution, bounded memory and deterministic eviction.
//!
//! Most keys occur only once. From feature level 20, a first occurrence goes into a fixed
//! set-associative array, and the key gets a counter with its second.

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

    /// Returns the index of the key's set in the shard's array, if keys are uniformly distributed.
    fn set(&self) -> Option<u8>;
}

/// The number of first occurrences in a set.
const WAYS: usize = 4;

/// First occurrences with their Unix time in seconds, oldest first.
type Set<K> = SmallVec<(K, u64), WAYS>;

/// The rules for counting.
#[derive(Clone, Copy)]
pub struct Rule {
    /// Unix time in seconds.
    pub now: u64,
    pub window_s: u32,
    /// 0 disables counting.
    pub threshold: u32,
    pub uses_array: bool,
}

/// A subject, identified by a namespace and a subject token.
pub type Subject = (NamespaceId, Token);

impl Key for Subject {
    const SHARDS: usize = 64;

    fn shard(&self) -> usize {
        usize::from(self.1.bytes[0]) % Self::SHARDS
    }

    fn set(&self) -> Option<u8> {
        Some(self.1.bytes[1])
    }
}

impl Key for Principal {
    const SHARDS: usize = 1;

    fn shard(&self) -> usize {
        0
    }

    fn set(&self) -> Option<u8> {
        None
    }
}

/// The digest of a request's contents.
impl Key for [u8; 16] {
    const SHARDS: usize = 16;

    fn shard(&self) -> usize {
        usize::from(self[0]) % Self::SHARDS
    }

    fn set(&self) -> Option<u8> {
        Some(self[1])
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
    /// The array of first occurrences, which is empty until it is used.
    first: Vec<Set<K>>,
    /// The time and window of the array's last sweep, which a second sweep would not change.
    swept: (u64, u64),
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
        Self { by_key: BTreeMap::new(), order: BTreeSet::new(), first: Vec::new(), swept: (0, 0) }
    }
}

impl<K: Key> Default for WindowCounter<K> {
    fn default() -> Self {
        Self((0..K::SHARDS).map(|_| Arc::default()).collect())
    }
}

impl<K: Key> WindowCounter<K> {
    /// Counts one occurrence of `key`. Returns the key's total for the current window if that total
    /// has reached the threshold. The key is then ignored for the length of one window.
    pub fn count(&mut self, key: &K, rule: Rule) -> Option<u64> {
        let Rule { now, window_s, threshold, uses_array } = rule;
        let window = u64::from(window_s);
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
            Entry::Vacant(new) => {
                let mut counts = KeyCounts::default();
                if uses_array
                    && threshold > 1
                    && let Some(set) = set_of(&mut shard.first, key)
                {
                    let first =
                        set.iter().position(|(known, _)| known == key).map(|at| set.remove(at).1);
                    let Some(first) = first else {
                        if set.len() == WAYS {
                            set.remove(0);
                        }
                        set.push((key.clone(), now));
                        return None;
                    };
                    counts.seconds.push((first, 1));
                }
                new.insert(counts)
            }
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
        self.iter().count() + self.first_occurrences().count()
    }

    /// Iterates over all entries, ordered by shard and then by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &KeyCounts)> {
        self.0.iter().flat_map(|shard| &shard.by_key)
    }

    /// Iterates over the array, in the order that [`Self::restore_first`] expects.
    pub fn first_occurrences(&self) -> impl Iterator<Item = &(K, u64)> {
        self.0.iter().flat_map(|shard| &shard.first).flatten()
    }

    /// Inserts a first occurrence from a snapshot. Returns `false` if it does not fit.
    pub fn restore_first(&mut self, key: K, at: u64) -> bool {
        let shard = self.0.get_mut(key.shard()).map(Arc::make_mut);
        let set = shard.and_then(|shard| set_of(&mut shard.first, &key));
        let set = set.filter(|set| set.len() < WAYS && set.iter().all(|(known, _)| *known != key));
        set.map(|set| set.push((key, at))).is_some()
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

fn set_of<'a, K: Key>(array: &'a mut Vec<Set<K>>, key: &K) -> Option<&'a mut Set<K>> {
    let index = usize::from(key.set()?);
    array.resize(1 << u8::BITS, Set::new());
    array.get_mut(index)
}

impl<K: Key> Shard<K> {
    /// Removes the keys that have no occurrences within the window.
    fn evict_expired(&mut self, now: u64, window: u64) {
        if std::mem::replace(&mut self.swept, (now, window)) != (now, window) {
            for set in &mut self.first {
                set.retain(|(_, at)| at.saturating_add(window) > now);
            }
        }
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

    fn rule(now: u64, threshold: u32, uses_array: bool) -> Rule {
        Rule { now, window_s: 10, threshold, uses_array }
    }

    /// Returns a key in the first set of the first shard.
    fn key(n: usize) -> [u8; 16] {
        (n as u128).to_be_bytes()
    }

    #[test]
    fn threshold_is_reported_once_per_window() {
        for uses_array in [false, true] {
            let mut recent = WindowCounter::<[u8; 16]>::default();
            let mut count = |now| recent.count(&[1; 16], rule(now, 3, uses_array));
            assert_eq!([80, 100, 101, 110].map(&mut count), [None; 4], "80 and 100 have expired");
            assert_eq!(count(110), Some(3));
            assert_eq!([110, 115, 119].map(&mut count), [None; 3], "quiet");
            assert_eq!(
                [120, 121, 121].map(&mut count),
                [None, None, Some(3)],
                "counting resumes after the cooldown"
            );
        }
    }

    #[test]
    fn zero_threshold_disables_counting() {
        let mut recent = WindowCounter::<[u8; 16]>::default();
        for now in 0..9 {
            assert_eq!(recent.count(&[1; 16], rule(now, 0, true)), None);
        }
        assert_eq!(recent.len(), 0);
    }

    #[test]
    fn full_shard_evicts_least_recently_counted_key() {
        let mut recent = WindowCounter::<[u8; 16]>::default();
        let full = <[u8; 16]>::PER_SHARD;
        for n in 0..full {
            recent.count(&key(n), rule(5, 9, false));
        }
        recent.count(&key(0), rule(6, 9, false));
        recent.count(&key(full), rule(6, 9, false));
        assert_eq!(recent.len(), full);
        let contains = |n: usize| recent.iter().any(|(known, _)| *known == key(n));
        assert!(contains(0) && !contains(1) && contains(2) && contains(full));
        recent.count(&key(2), rule(15, 9, false));
        assert_eq!(recent.len(), 3, "keys outside the window are evicted");
    }

    #[test]
    fn new_keys_do_not_evict_a_repeated_key() {
        let mut recent = WindowCounter::<[u8; 16]>::default();
        for n in [0].into_iter().chain(0..5_000) {
            assert_eq!(recent.count(&key(n), rule(5, 3, true)), None);
        }
        assert_eq!(recent.len(), 1 + WAYS);
        assert_eq!(recent.count(&key(0), rule(6, 3, true)), Some(3));
        recent.count(&[16; 16], rule(16, 3, true));
        assert_eq!(recent.len(), 1, "first occurrences expire too");
    }
}
