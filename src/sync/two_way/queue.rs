//! The addresses on their way to a provider. Each set is a subset of the audience.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    rc::Rc,
};

use refrain_base::limits::MAX_BATCH_ITEMS;
use tokio::time::Instant;

use super::ledger::Digest;
use crate::limits::{MAX_URGENT_LISTED, PROVIDER_ATTEMPTS};

/// Changes from the event feed are compared before those that a run finds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Live,
    Run,
}

/// The kinds of writes, from the least to the most urgent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Another attempt for a contact that the provider did not have. The brake ignores these.
    Missing,
    /// An opt-out from before the last checkpoint.
    Backlog,
    /// A new opt-out from a list, such as an import or another provider.
    Listed,
    /// A new opt-out that was recorded for the person directly.
    Direct,
}

/// The position of a write in the queue. The greatest rank is written first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    pub class: Class,
    /// Unset after a failed write, so that the address cannot block the others.
    pub is_trusted: bool,
    /// The revision of the opt-out.
    pub since: u64,
}

#[derive(Default)]
pub struct Queue {
    /// The addresses to compare with the ledger, by priority.
    candidates: [BTreeSet<String>; 2],
    /// Whether a batch of candidates is being compared.
    pub is_comparing: bool,
    /// The addresses to suppress, in order, by address and counted by class.
    pending: BTreeSet<(Rank, Rc<str>)>,
    ranks: BTreeMap<Rc<str>, Rank>,
    counts: [usize; 4],
    /// The addresses of failed writes.
    suspects: BTreeSet<String>,
    /// The number of successful writes since the last failure. Batches of suspects start with one
    /// address and double with each success.
    successes: u32,
    /// The addresses that the provider rejected, which wait for a retry.
    rejected: BTreeSet<String>,
    /// The opted-out addresses that need no write until their slot changes.
    settled: BTreeMap<Box<str>, Digest>,
    /// The opted-out addresses for which the provider has no contact.
    pub missing: BTreeSet<String>,
    /// The addresses that are denied only because of an unmapped scope.
    pub withheld: BTreeSet<String>,
    /// The first address of the last batch that caused errors, and their number.
    errors: (String, u32),
    /// The reason that an address was last set aside.
    pub last_failure: String,
    busy_since: Option<Instant>,
    /// Whether the mirror has read the whole audience.
    pub is_complete: bool,
    /// The number of addresses that the mirror has reported before that.
    pub read: u64,
}

impl Queue {
    /// Returns the number of addresses that remain to be suppressed.
    pub fn len(&self) -> usize {
        self.pending(Class::Backlog) + self.rejected()
    }

    /// Returns the number of pending writes of this class or a more urgent one.
    pub fn pending(&self, lowest: Class) -> usize {
        self.counts[lowest as usize..].iter().sum()
    }

    pub fn rejected(&self) -> usize {
        self.rejected.len()
    }

    pub fn has_candidates(&self) -> bool {
        self.is_comparing || self.candidates.iter().any(|set| !set.is_empty())
    }

    pub fn is_idle(&self) -> bool {
        !self.has_candidates() && self.pending(Class::Backlog) == 0
    }

    /// Returns the time since which addresses have been waiting without interruption.
    pub fn busy_since(&self) -> Option<Instant> {
        self.busy_since.filter(|_| !self.is_idle())
    }

    pub fn add_candidate(&mut self, address: String, priority: Priority) {
        if self.is_idle() {
            self.busy_since = Some(Instant::now());
        }
        self.candidates[priority as usize].insert(address);
    }

    pub fn take_candidates(&mut self) -> Option<(Vec<String>, Priority)> {
        let mut priorities = [Priority::Live, Priority::Run].into_iter();
        let priority = priorities.find(|one| !self.candidates[*one as usize].is_empty())?;
        let batch = std::iter::from_fn(|| self.candidates[priority as usize].pop_first());
        Some((batch.take(MAX_BATCH_ITEMS).collect(), priority))
    }

    pub fn add_pending(&mut self, address: &str, class: Class, since: u64) {
        self.rejected.remove(address);
        self.withheld.remove(address);
        // An address keeps its place when a full run finds it again.
        let class = self.unqueue(address).map_or(class, |rank| rank.class.max(class));
        let rank = Rank { class, is_trusted: !self.suspects.contains(address), since };
        let address = Rc::from(address);
        self.pending.insert((rank, Rc::clone(&address)));
        self.ranks.insert(address, rank);
        self.counts[class as usize] += 1;
    }

    fn unqueue(&mut self, address: &str) -> Option<Rank> {
        let (address, rank) = self.ranks.remove_entry(address)?;
        self.pending.remove(&(rank, address));
        self.counts[rank.class as usize] -= 1;
        Some(rank)
    }

    /// Returns the rank of the next write.
    pub fn first(&self) -> Option<Rank> {
        self.pending.last().map(|(rank, _)| *rank)
    }

    /// Returns whether a write should overtake other requests to the provider.
    pub fn is_urgent(&self, rank: Rank) -> bool {
        let is_few = self.counts[Class::Listed as usize] <= MAX_URGENT_LISTED;
        rank.is_trusted && (rank.class == Class::Direct || rank.class == Class::Listed && is_few)
    }

    /// Returns the next addresses to write, which are of one class. They stay in the queue.
    pub fn next_batch(&self, size: usize) -> Vec<String> {
        let Some(first) = self.first() else {
            return Vec::new();
        };
        let size = if first.is_trusted { size } else { size.min(1 << self.successes.min(10)) };
        let is_alike =
            |rank: Rank| (rank.class, rank.is_trusted) == (first.class, first.is_trusted);
        let batch = self.pending.iter().rev().take_while(|(rank, _)| is_alike(*rank));
        batch.take(size).map(|(_, address)| address.to_string()).collect()
    }

    /// Removes an address that needs no write.
    pub fn remove(&mut self, address: &str) {
        self.unqueue(address);
        self.settled.remove(address);
        for set in [&mut self.suspects, &mut self.rejected, &mut self.missing, &mut self.withheld] {
            set.remove(address);
        }
    }

    pub fn note_success(&mut self) {
        self.successes = self.successes.saturating_add(1);
    }

    /// Records a failed write. A batch is split up, and a single address is set aside.
    pub fn fail(&mut self, batch: &[String], reason: String) {
        for address in batch {
            let Some(rank) = self.unqueue(address) else {
                continue;
            };
            self.suspects.insert(address.clone());
            if batch.len() == 1 {
                self.rejected.insert(address.clone());
            } else {
                self.add_pending(address, rank.class, rank.since);
            }
        }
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

    /// Notes that an opted-out address needs no write until its slot changes.
    pub fn settle(&mut self, slot: Digest, address: &str) {
        self.remove(address);
        self.settled.insert(address.into(), slot);
    }

    /// Queues the opted-out addresses whose suppression has ended.
    pub fn lifted(&mut self, slots: &HashSet<Digest>) {
        let lifted = self.settled.iter().filter(|(_, slot)| slots.contains(slot));
        for address in lifted.map(|(address, _)| address.to_string()).collect::<Vec<_>>() {
            self.remove(&address);
            self.add_candidate(address, Priority::Live);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_opt_out_of_the_most_urgent_class_is_written_first() {
        let mut queue = Queue::default();
        for (address, class, since) in [
            ("imported", Class::Listed, 9),
            ("old", Class::Backlog, 1),
            ("newest", Class::Direct, 8),
            ("new", Class::Direct, 7),
            ("absent", Class::Missing, 2),
        ] {
            queue.add_pending(address, class, since);
        }
        assert_eq!((queue.next_batch(9), queue.len()), (vec!["newest".into(), "new".into()], 4));
        queue.fail(&queue.next_batch(9), String::new());
        queue.add_pending("later", Class::Direct, 3);
        let order = std::iter::from_fn(|| {
            let batch = queue.next_batch(9).concat();
            queue.remove(&batch);
            Some(batch).filter(|address| !address.is_empty())
        });
        assert_eq!(order.collect::<Vec<_>>().join(" "), "later newest new imported old absent");
    }
}
