//! Limits the number of concurrent uploads, in total and for each principal.

use std::sync::{Arc, Mutex, Weak};

use refrain_base::{
    ignore_poison,
    limits::{MAX_CONCURRENT_UPLOADS, MAX_UPLOADS_PER_PRINCIPAL},
};

const _: () = assert!(MAX_UPLOADS_PER_PRINCIPAL < MAX_CONCURRENT_UPLOADS);

/// An occupied slot, with the name of its principal. It is free once every clone is dropped.
pub type Slot = Arc<str>;

#[derive(Default)]
pub struct UploadSlots(Mutex<Vec<Weak<str>>>);

impl UploadSlots {
    /// Returns `None` if the node or `principal` has reached its limit.
    pub fn acquire(&self, principal: &str) -> Option<Slot> {
        let mut slots = ignore_poison(self.0.lock());
        slots.retain(|slot| slot.strong_count() > 0);
        let owners = slots.iter().filter_map(Weak::upgrade);
        let own = owners.filter(|owner| **owner == *principal).count();
        (slots.len() < MAX_CONCURRENT_UPLOADS && own < MAX_UPLOADS_PER_PRINCIPAL).then(|| {
            let slot = Slot::from(principal);
            slots.push(Arc::downgrade(&slot));
            slot
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_principal_cannot_occupy_every_slot() {
        let slots = UploadSlots::default();
        let own: Vec<Slot> = std::iter::from_fn(|| slots.acquire("ida")).collect();
        let others: Vec<Slot> = std::iter::from_fn(|| slots.acquire("ole")).collect();
        assert_eq!(own.len(), MAX_UPLOADS_PER_PRINCIPAL);
        assert_eq!(own.len() + others.len(), MAX_CONCURRENT_UPLOADS);
        drop(own);
        assert!(slots.acquire("ida").is_some());
    }
}
