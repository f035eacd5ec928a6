//! A sorted map in shared pieces: a clone costs little, and a write copies one piece at most.

use std::collections::VecDeque;
use std::sync::Arc;

/// Entries of one piece.
const PIECE: usize = 256;

type Piece<K, V> = VecDeque<(K, V)>;

/// The map. Made for keys that grow: those are appended, and pieces stay full.
#[derive(Debug, Clone)]
pub struct SharedMap<K, V> {
    /// None is empty.
    pieces: VecDeque<Arc<Piece<K, V>>>,
    len: usize,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self {
            pieces: VecDeque::new(),
            len: 0,
        }
    }
}

impl<K: Ord + Copy, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: K) -> Option<&V> {
        let (piece, at) = self.place(key);
        let (_, value) = &self.pieces.get(piece)?[at.ok()?];
        Some(value)
    }

    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        let (piece, at) = self.place(key);
        let at = at.ok()?;
        let (_, value) = &mut Arc::make_mut(self.pieces.get_mut(piece)?)[at];
        Some(value)
    }

    pub fn first_key(&self) -> Option<K> {
        Some(self.pieces.front()?.front()?.0)
    }

    pub fn last_key(&self) -> Option<K> {
        Some(self.pieces.back()?.back()?.0)
    }

    /// All entries from a key on, by key.
    pub fn range(&self, from: K) -> impl Iterator<Item = (K, &V)> {
        let (piece, _) = self.place(from);
        let entries = self.pieces.iter().skip(piece).flat_map(|piece| &**piece);
        entries
            .skip_while(move |(key, _)| *key < from)
            .map(|(key, value)| (*key, value))
    }

    /// All entries, by key.
    pub fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        let entries = self.pieces.iter().flat_map(|piece| &**piece);
        entries.map(|(key, value)| (*key, value))
    }

    pub fn insert(&mut self, key: K, value: V) {
        let (piece, at) = self.place(key);
        match (self.pieces.get_mut(piece), at) {
            (Some(entries), Ok(at)) => Arc::make_mut(entries)[at].1 = value,
            (Some(entries), Err(at)) => {
                let entries = Arc::make_mut(entries);
                entries.insert(at, (key, value));
                if entries.len() > PIECE {
                    let upper = entries.split_off(PIECE / 2);
                    self.pieces.insert(piece + 1, Arc::new(upper));
                }
                self.len += 1;
            }
            (None, _) => {
                self.pieces.push_back(Arc::new([(key, value)].into()));
                self.len += 1;
            }
        }
    }

    pub fn remove(&mut self, key: K) -> Option<V> {
        let (piece, at) = self.place(key);
        let at = at.ok()?;
        let entries = Arc::make_mut(self.pieces.get_mut(piece)?);
        let (_, value) = entries.remove(at)?;
        if entries.is_empty() {
            self.pieces.remove(piece);
        }
        self.len -= 1;
        Some(value)
    }

    /// The piece in which a key belongs, and where it is in it, or would be. Past the end of a full last piece, that is a new one.
    fn place(&self, key: K) -> (usize, Result<usize, usize>) {
        let begins_after = |piece: &Arc<Piece<K, V>>| piece.front().is_some_and(|it| it.0 > key);
        // Nearly every new key is past all others: look there first.
        let piece = match self.pieces.back() {
            Some(last) if begins_after(last) => self
                .pieces
                .partition_point(|piece| !begins_after(piece))
                .saturating_sub(1),
            _ => self.pieces.len().saturating_sub(1),
        };
        let Some(entries) = self.pieces.get(piece) else {
            return (piece, Err(0));
        };
        let at = match entries.back() {
            Some((last, _)) if *last < key => Err(entries.len()),
            _ => entries.binary_search_by_key(&key, |(key, _)| *key),
        };
        if at == Err(PIECE) && piece + 1 == self.pieces.len() {
            (piece + 1, Err(0))
        } else {
            (piece, at)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #![proptest_config(crate::properties::cases(256))]

        #[test]
        fn behaves_like_a_sorted_map(
            steps in proptest::collection::vec((0u16..2_000, 0u8..8), 0..3_000),
        ) {
            let (mut shared, mut map) = (SharedMap::default(), BTreeMap::new());
            let frozen = (shared.clone(), map.clone());
            let mut clones = vec![frozen];
            for (number, (key, act)) in steps.into_iter().enumerate() {
                match act {
                    0 => prop_assert_eq!(shared.remove(key), map.remove(&key)),
                    1 => prop_assert_eq!(shared.get_mut(key).map(|it| *it += 1), map.get_mut(&key).map(|it| *it += 1)),
                    2 => prop_assert!(shared.range(key).eq(map.range(key..).map(|(key, value)| (*key, value)))),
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
