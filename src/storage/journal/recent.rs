//! An in-memory cache of the most recent full bundles, so that live watches do not read from disk.

use std::collections::VecDeque;

use bytes::Bytes;

/// Maximum total size of the cached bundles in bytes.
const MAX_BYTES: usize = 16 << 20;

/// The most recent full bundles, ordered by bundle number.
#[derive(Debug, Default)]
pub(super) struct RecentBundles {
    bundles: VecDeque<(u64, Bytes)>,
    bytes: usize,
}

impl RecentBundles {
    /// Adds a newly filled bundle, and evicts the oldest bundles while the cache exceeds its size
    /// limit.
    pub(super) fn push(&mut self, number: u64, entries: Bytes) {
        self.bytes += entries.len();
        self.bundles.push_back((number, entries));
        while self.bytes > MAX_BYTES {
            let Some((_, oldest)) = self.bundles.pop_front() else {
                break;
            };
            self.bytes -= oldest.len();
        }
    }

    pub(super) fn get(&self, number: u64) -> Option<Bytes> {
        let at = self.bundles.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        self.bundles.get(at).map(|(_, entries)| entries.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_bundles_are_evicted_above_limit() {
        let mut recent = RecentBundles::default();
        let quarter = Bytes::from(vec![0; MAX_BYTES / 4]);
        for number in 0..6 {
            recent.push(number, quarter.clone());
        }
        assert_eq!(recent.get(1), None);
        assert_eq!(recent.get(2), Some(quarter.clone()));
        assert_eq!(recent.get(5), Some(quarter));
        recent.push(6, Bytes::from(vec![0; MAX_BYTES + 1]));
        assert_eq!((recent.get(5), recent.get(6), recent.bytes), (None, None, 0));
    }
}
