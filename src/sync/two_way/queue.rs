//! The addresses on their way to a provider. Each set is a subset of the audience.

use std::collections::{BTreeSet, HashMap, HashSet};

use refrain_base::limits::MAX_BATCH_ITEMS;
use tokio::time::Instant;

use super::ledger::Digest;
use crate::limits::PROVIDER_ATTEMPTS;

/// Changes from the event feed go ahead of those that a run finds.
#[derive(Clone, Copy)]
pub enum Priority {
    Live,
    Run,
}

#[derive(Default)]
pub struct Queue {
    /// The addresses to compare with the ledger, by priority.
    candidates: [BTreeSet<String>; 2],
    /// The addresses to suppress, by priority.
    pending: [BTreeSet<String>; 2],
    /// The addresses of failed writes. They are sent last, so that they cannot block the others.
    suspects: BTreeSet<String>,
    /// The number of successful writes since the last failure. Batches of suspects start with one
    /// address and double with each success.
    successes: u32,
    /// The addresses that the provider rejected, which wait for a retry.
    rejected: BTreeSet<String>,
    /// The opted-out addresses that the provider suppresses.
    suppressed: HashMap<String, Digest>,
    /// The first address of the last batch that caused errors, and their number.
    errors: (String, u32),
    /// The reason that an address was last set aside.
    pub last_failure: String,
    busy_since: Option<Instant>,
    /// Whether the mirror has read the whole audience.
    pub is_complete: bool,
}

impl Queue {
    /// Returns the number of addresses that remain to be suppressed.
    pub fn len(&self) -> usize {
        self.pending() + self.rejected()
    }

    pub fn pending(&self) -> usize {
        self.pending.iter().map(BTreeSet::len).sum()
    }

    pub fn rejected(&self) -> usize {
        self.rejected.len()
    }

    /// Returns the time since which addresses have been waiting without interruption.
    pub fn busy_since(&self) -> Option<Instant> {
        self.busy_since
    }

    pub fn mark_idle(&mut self) {
        self.busy_since = None;
    }

    pub fn add_candidate(&mut self, address: String, priority: Priority) {
        self.busy_since.get_or_insert_with(Instant::now);
        self.candidates[priority as usize].insert(address);
    }

    pub fn take_candidates(&mut self) -> Option<(Vec<String>, Priority)> {
        let mut priorities = [Priority::Live, Priority::Run].into_iter();
        let priority = priorities.find(|one| !self.candidates[*one as usize].is_empty())?;
        let batch = std::iter::from_fn(|| self.candidates[priority as usize].pop_first());
        Some((batch.take(MAX_BATCH_ITEMS).collect(), priority))
    }

    pub fn add_pending(&mut self, address: String, priority: Priority) {
        self.rejected.remove(&address);
        if !self.pending.iter().any(|set| set.contains(&address)) {
            self.pending[priority as usize].insert(address);
        }
    }

    /// Returns the next addresses to write. They stay in the queue.
    pub fn next_batch(&self, size: usize) -> Vec<String> {
        let pending = || self.pending.iter().flatten();
        let batch = pending().filter(|address| !self.suspects.contains(*address));
        let batch: Vec<_> = batch.take(size).cloned().collect();
        if batch.is_empty() {
            let size = size.min(1 << self.successes.min(10));
            return pending().take(size).cloned().collect();
        }
        batch
    }

    /// Removes an address that needs no write.
    pub fn remove(&mut self, address: &str) {
        self.suppressed.remove(address);
        for set in (self.pending.iter_mut()).chain([&mut self.suspects, &mut self.rejected]) {
            set.remove(address);
        }
    }

    pub fn note_success(&mut self) {
        self.successes = self.successes.saturating_add(1);
    }

    /// Records a failed write. A batch is split up, and a single address is set aside.
    pub fn fail(&mut self, batch: &[String], reason: String) {
        if let [address] = batch {
            self.remove(address);
            self.rejected.insert(address.clone());
        }
        self.suspects.extend(batch.iter().cloned());
        (self.successes, self.last_failure) = (0, reason);
    }

    /// Counts an error that may be temporary. A batch that keeps causing them has failed.
    pub fn note_error(&mut self, batch: &[String], error: &anyhow::Error) {
        let first = batch.first().cloned().unwrap_or_default();
        let (previous, count) = std::mem::take(&mut self.errors);
        let count = if previous == first { count + 1 } else { 1 };
        if count < PROVIDER_ATTEMPTS {
            self.errors = (first, count);
        } else {
            self.fail(batch, format!("{error:#}"));
        }
    }

    pub fn retry_rejected(&mut self) {
        for address in self.rejected.clone() {
            self.add_candidate(address, Priority::Run);
        }
    }

    /// Notes that an opted-out address is suppressed through a slot.
    pub fn set_suppressed(&mut self, slot: Digest, address: String) {
        self.remove(&address);
        self.suppressed.insert(address, slot);
    }

    /// Queues the opted-out addresses whose suppression has ended.
    pub fn lifted(&mut self, slots: &HashSet<Digest>) {
        let lifted = self.suppressed.extract_if(|_, slot| slots.contains(slot));
        for (address, _) in lifted.collect::<Vec<_>>() {
            self.add_candidate(address, Priority::Live);
        }
    }
}
