//! A bounded idempotency table, used for both request IDs and import IDs.

use super::shared_map::SharedMap;
use crate::{
    ids::{Millis, RequestId},
    limits,
    rejection::Rejection,
};

/// Maximum number of entries that one command evicts, so that a table shrinks without a stall.
const MAX_EVICTIONS: usize = 4_096;

/// A value stored in an idempotency table.
pub trait Entry: Clone {
    /// The number of entries that are kept whatever their age.
    const CAPACITY: usize;
    /// The factor by which a table that may grow exceeds its capacity at most.
    const GROWTH: usize = 1;
    /// The minimum retention time in milliseconds. If the table is full and no entry is old enough
    /// to evict, new IDs are rejected.
    const WINDOW_MS: u64;
}

/// A bounded map from time-ordered IDs to entries. When it is full, the smallest ID is evicted.
#[derive(Debug, Clone)]
pub struct IdempotencyTable<E> {
    entries: SharedMap<RequestId, E>,
    capacity: usize,
    /// The largest ID that has been evicted.
    floor: Option<RequestId>,
}

impl<E: Entry> Default for IdempotencyTable<E> {
    fn default() -> Self {
        Self { entries: SharedMap::default(), capacity: E::CAPACITY, floor: None }
    }
}

impl<E: Entry> IdempotencyTable<E> {
    pub fn get(&self, id: RequestId) -> Option<&E> {
        self.entries.get(id)
    }

    /// Checks that a new ID can be inserted. The ID must not be too old or too far ahead of `now`,
    /// the latest timestamp in the log. If the table is full, it must have an entry that is old
    /// enough to evict, or room to grow.
    pub fn check_new(&self, id: RequestId, now: Millis, may_grow: bool) -> Result<(), Rejection> {
        if Some(id) <= self.floor {
            return Err(Rejection::RequestIdExpired);
        }
        if id.timestamp().0 > now.0.saturating_add(limits::MAX_REQUEST_ID_AHEAD_MS) {
            return Err(Rejection::RequestIdInvalid {
                why: "the timestamp in the ID is more than 10 seconds ahead of the cluster's time \
                     (check the client and cluster clocks, or omit the ID)",
            });
        }
        if self.entries.len() < self.capacity {
            return Ok(());
        }
        let Some(smallest) = self.entries.first_key() else {
            return Ok(());
        };
        // The table is full, so an insert evicts the smallest ID. If the new ID is smaller than all
        // stored IDs, the new ID is the one evicted.
        let evicted = smallest.min(id);
        if Self::is_recent(evicted, now) {
            (may_grow && self.entries.len() < self.capacity * E::GROWTH)
                .ok_or(Rejection::TooManyRequests)
        } else if id == evicted {
            Err(Rejection::RequestIdExpired)
        } else {
            Ok(())
        }
    }

    fn is_recent(id: RequestId, now: Millis) -> bool {
        id.timestamp().0.saturating_add(E::WINDOW_MS) > now.0
    }

    /// Inserts an entry, evicting the smallest ID if the table cannot grow.
    pub fn insert(&mut self, id: RequestId, entry: E) {
        self.entries.insert(id, entry);
        while self.entries.len() > self.capacity * E::GROWTH {
            self.floor = self.floor.max(self.entries.pop_first());
        }
    }

    /// Evicts old entries while the table exceeds its capacity.
    pub fn shrink(&mut self, now: Millis) {
        for _ in 0..self.entries.len().saturating_sub(self.capacity).min(MAX_EVICTIONS) {
            if self.entries.first_key().is_some_and(|first| Self::is_recent(first, now)) {
                return;
            }
            self.floor = self.floor.max(self.entries.pop_first());
        }
    }

    /// Evicts all IDs up to and including `last`.
    pub fn evict_through(&mut self, last: RequestId) {
        while self.entries.first_key().is_some_and(|first| first <= last) {
            self.entries.pop_first();
        }
        self.floor = self.floor.max(Some(last));
    }

    /// Forgets the IDs that [`Self::check_new`] rejects as too far ahead of `now`, if they would
    /// leave too little room. Otherwise, they must still stop retries once their time has come.
    pub fn reset_time(&mut self, now: Millis) {
        let is_ahead = |id: &RequestId| {
            id.timestamp().0 > now.0.saturating_add(limits::MAX_REQUEST_ID_AHEAD_MS)
        };
        let ahead = self.iter().filter(|(id, _)| is_ahead(id)).count();
        if ahead <= self.capacity / 2 && !self.floor.as_ref().is_some_and(is_ahead) {
            return;
        }
        while let Some(last) = self.entries.last_key().filter(is_ahead) {
            self.entries.remove(last);
        }
        if self.floor.as_ref().is_some_and(is_ahead) {
            self.floor = Some(RequestId::new(now, [0; 10]));
        }
    }

    /// Returns the largest ID that has been evicted.
    pub fn floor(&self) -> Option<RequestId> {
        self.floor
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns all entries in ID order.
    pub fn iter(&self) -> impl Iterator<Item = (RequestId, &E)> {
        self.entries.iter()
    }

    /// Restores the largest evicted ID from a snapshot.
    pub fn restore_floor(&mut self, floor: Option<RequestId>) {
        self.floor = floor;
    }

    /// Appends an entry from a snapshot. Returns `false` if it is out of order.
    pub fn restore(&mut self, id: RequestId, entry: E) -> bool {
        let in_order = self.entries.last_key().max(self.floor) < Some(id);
        if in_order {
            self.insert(id, entry);
        }
        in_order
    }

    #[cfg(test)]
    pub fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }
}
