//! An index that finds the highest revision known before a given tick in O(log n).

use super::history::{Revision, Tick};

/// Revisions indexed by the tick at which they became known, each with its source.
#[derive(Debug)]
pub struct RevisionIndex<T> {
    /// The running maximum of the revisions, sorted by tick.
    highest: Vec<(Tick, Revision, T)>,
}

impl<T: Copy> RevisionIndex<T> {
    /// Builds the index from entries in any order.
    pub fn new(entries: impl IntoIterator<Item = (Tick, Revision, T)>) -> Self {
        let mut highest: Vec<(Tick, Revision, T)> = entries.into_iter().collect();
        highest.sort_by_key(|(tick, ..)| *tick);
        for at in 1..highest.len() {
            let (_, before, source) = highest[at - 1];
            if before > highest[at].1 {
                (highest[at].1, highest[at].2) = (before, source);
            }
        }
        Self { highest }
    }

    /// Returns the highest revision known before `tick`, and its source.
    pub fn before(&self, tick: Tick) -> Option<(Revision, T)> {
        let count = self.highest.partition_point(|(at, ..)| *at < tick);
        let (_, revision, source) = self.highest[..count].last()?;
        Some((*revision, *source))
    }
}
