//! A concurrency limit that no single principal can use up.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
};

use refrain_base::{ignore_poison, share::has_share};
use refrain_domain::Principal;

use super::caller::Caller;

/// A fixed number of slots, of which each principal can hold its [share](has_share).
#[derive(Debug, Clone)]
pub struct Pool(Arc<Mutex<Slots>>);

#[derive(Debug)]
struct Slots {
    capacity: usize,
    used: usize,
    /// The number of slots by principal. Callers that are not identified yet share the key `None`.
    held: HashMap<Option<Principal>, usize>,
}

/// A slot in a [`Pool`], released on drop.
#[derive(Debug)]
pub struct PoolSlot {
    pool: Pool,
    owner: Option<Principal>,
}

impl Pool {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Slots { capacity, used: 0, held: HashMap::new() })))
    }

    /// Acquires a slot. Returns `None` if the pool is full or the caller has used up its share. On
    /// a node without principals, a caller can use the whole pool.
    pub fn try_acquire(&self, caller: Option<&Caller>) -> Option<PoolSlot> {
        let owner = caller.map(|caller| caller.principal().clone());
        let is_limited = caller.is_none_or(Caller::is_authenticated);
        let mut slots = self.slots();
        let held = slots.held.get(&owner).filter(|_| is_limited);
        if !has_share(held.copied().unwrap_or(0), slots.used, slots.capacity) {
            return None;
        }
        slots.used += 1;
        *slots.held.entry(owner.clone()).or_default() += 1;
        let pool = self.clone();
        Some(PoolSlot { pool, owner })
    }

    fn slots(&self) -> MutexGuard<'_, Slots> {
        ignore_poison(self.0.lock())
    }
}

impl Drop for PoolSlot {
    fn drop(&mut self) {
        let mut slots = self.pool.slots();
        slots.used -= 1;
        match slots.held.get_mut(&self.owner) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(slots.held.remove(&self.owner)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PrincipalEntry, caller::AuthLevel};

    fn fill(pool: &Pool, name: &str, level: AuthLevel) -> Vec<PoolSlot> {
        let entry = PrincipalEntry::new(Principal::parse(name).unwrap(), Vec::new(), Vec::new());
        let caller = Caller::new(entry, level);
        std::iter::from_fn(|| pool.try_acquire(Some(&caller))).collect()
    }

    #[test]
    fn principal_leaves_slots_for_others_and_releases_its_own() {
        let pool = Pool::new(16);
        let shop = fill(&pool, "shop", AuthLevel::Authenticated);
        let bank = fill(&pool, "bank", AuthLevel::Authenticated);
        assert_eq!((shop.len(), bank.len()), (12, 3));
        drop((shop, bank));
        assert!(pool.slots().held.is_empty());
        assert_eq!(fill(&pool, "local", AuthLevel::AddressOnly).len(), 16);
    }
}
