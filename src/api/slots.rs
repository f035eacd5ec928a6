//! Concurrency limits that no single principal can exhaust.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use refrain_admission::Caller;
use refrain_domain::Principal;

use crate::limits::PRINCIPAL_SHARE_PERCENT;

/// A pool of slots. A principal can occupy at most [`PRINCIPAL_SHARE_PERCENT`] of the slots that
/// the other principals leave free, rounded up.
#[derive(Clone)]
pub struct Slots(Arc<Mutex<Pool>>);

struct Pool {
    free: usize,
    /// Occupied slots by principal. Requests without credentials share the key `None`.
    occupied: BTreeMap<Option<Principal>, usize>,
}

/// An occupied slot, which is released on drop.
pub struct Slot {
    slots: Slots,
    owner: Option<Principal>,
}

impl Slots {
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Pool {
            free: capacity,
            occupied: BTreeMap::new(),
        })))
    }

    /// Occupies a slot. Returns `None` if the pool or the caller's share of it is exhausted.
    pub fn acquire(&self, caller: Option<&Caller>) -> Option<Slot> {
        // On a node without principals, all clients have the same identity.
        let is_exempt = caller.is_some_and(|caller| !caller.is_authenticated());
        let percent = if is_exempt {
            100
        } else {
            PRINCIPAL_SHARE_PERCENT
        };
        self.acquire_within(caller.map(Caller::principal).cloned(), percent)
    }

    fn acquire_within(&self, owner: Option<Principal>, percent: usize) -> Option<Slot> {
        let mut pool = self.pool();
        let own = pool.occupied.get(&owner).copied().unwrap_or(0);
        if own * 100 >= (own + pool.free) * percent {
            return None;
        }
        pool.free -= 1;
        pool.occupied.insert(owner.clone(), own + 1);
        let slots = self.clone();
        Some(Slot { slots, owner })
    }

    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut pool = self.slots.pool();
        pool.free += 1;
        match pool.occupied.get_mut(&self.owner) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(pool.occupied.remove(&self.owner)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    fn fill(slots: &Slots, name: &str) -> Vec<Slot> {
        let owner = Principal::parse(name).ok();
        iter::from_fn(|| slots.acquire_within(owner.clone(), PRINCIPAL_SHARE_PERCENT)).collect()
    }

    #[test]
    fn each_principal_leaves_slots_for_the_next() {
        let slots = Slots::new(64);
        let occupied = ["a", "b", "c", "d", "e"].map(|name| fill(&slots, name));
        assert_eq!(occupied.each_ref().map(Vec::len), [48, 12, 3, 1, 0]);
        drop(occupied);
        assert!(slots.pool().occupied.is_empty());
        assert_eq!(fill(&slots, "e").len(), 48);
    }
}
