//! Traces a violation to the opt-out requests that it violates.
//!
//! A violation names only the newest opt-out in effect, by event ID. That event may be a copy for a
//! linked identifier or a child namespace, and it may repeat earlier requests. The requests are
//! read from the journal, because keeping each in memory would cost far more than the aggregates.

use std::collections::HashMap;

use refrain_domain::{Change, Event, EventId, Millis, PurposeName, Revision, Token};
use refrain_storage::journal::Journal;

use crate::{
    Batch, FeedError, event, events,
    limits::{MAX_TRACE_CACHE_EVENTS, MAX_TRACE_READS},
};

/// The number of events per block, which matches the journal's bundles.
const BLOCK_EVENTS: u64 = 256;

/// The earliest and the latest timestamp in the event IDs of each block. The timestamps are not
/// sorted, because they come from the leaders' clocks.
#[derive(Default)]
pub struct IdRanges(pub Vec<(Millis, Millis)>);

impl IdRanges {
    /// Adds the next event. A block whose events were all removed has an empty range.
    pub fn add(&mut self, event: &Event) {
        let block = usize::try_from((event.revision - 1) / BLOCK_EVENTS).unwrap_or(usize::MAX);
        if self.0.len() <= block {
            self.0.resize(block + 1, (Millis::MAX, Millis(0)));
        }
        let (at, (first, last)) = (event.id.timestamp(), &mut self.0[block]);
        (*first, *last) = (at.min(*first), at.max(*last));
    }

    /// Returns the first revision of each block that may contain the event.
    fn candidates(&self, id: EventId) -> impl Iterator<Item = Revision> {
        let at = id.timestamp();
        let blocks = (0..).zip(&self.0);
        let blocks = blocks.filter(move |(_, (first, last))| (*first..=*last).contains(&at));
        blocks.map(|(block, _)| block * BLOCK_EVENTS + 1)
    }
}

/// The revisions of the events that earlier searches have read. Without this cache, every sample of
/// a violation would decode a whole block to find one event.
pub type RevisionCache = HashMap<EventId, Revision>;

/// The search for one person's violated requests.
pub struct Trace<'a> {
    pub journal: &'a Journal,
    pub ranges: &'a IdRanges,
    pub revisions: &'a mut RevisionCache,
    /// The revision of the violation event.
    pub until: Revision,
    /// Whether tallies of removed requests follow, which say whether those requests were violated.
    pub expects_tallies: bool,
    /// The number of journal reads so far.
    pub reads: usize,
}

/// Returns whether one purpose is the same as the other or contains it.
pub fn overlaps(one: &PurposeName, other: &PurposeName) -> bool {
    one.is_within(other) || other.is_within(one)
}

impl Trace<'_> {
    /// Returns the original event of `opt_out`, followed by those of the person's earlier opt-outs
    /// of `purpose` since their last opt-in. Returns `None` if the former cannot be found.
    pub fn requests(
        &mut self,
        opt_out: EventId,
        token: Token,
        purpose: &PurposeName,
    ) -> Result<Option<Vec<Event>>, FeedError> {
        let Some(newest) = self.find(opt_out)? else {
            return Ok(self.expects_tallies.then(Vec::new));
        };
        // The opt-out may be stored under another of the person's tokens.
        let mut tokens = newest.tokens.iter().map(|entry| entry.subject.token);
        let token = tokens.clone().find(|own| *own == token).or(tokens.next());
        let previous = |event: &Event| {
            let mut tokens = event.tokens.iter();
            let entry = tokens.find(|entry| Some(entry.subject.token) == token);
            entry.map_or(0, |entry| entry.previous)
        };
        let mut revision = previous(&newest);
        let mut requests = Vec::from_iter(self.original(newest)?);
        if requests.is_empty() && !self.expects_tallies {
            return Ok(None);
        }
        while revision > 0
            && let Some(event) = self.read(revision)?
        {
            revision = previous(&event);
            let changes = event.changes();
            let has = |wanted| {
                let mut changes = changes.iter();
                changes.any(|(name, change)| *change == wanted && overlaps(name, purpose))
            };
            let (has_opt_out, has_opt_in) = (has(Change::OptOut), has(Change::OptIn));
            if has_opt_out {
                requests.extend(self.original(event)?);
            }
            if has_opt_in {
                break;
            }
        }
        Ok(Some(requests))
    }

    /// Returns whether the limit on reads was reached, so that requests may be missing.
    pub fn is_exhausted(&self) -> bool {
        self.reads >= MAX_TRACE_READS
    }

    /// Follows a copied opt-out back to its source.
    pub fn original(&mut self, mut event: Event) -> Result<Option<Event>, FeedError> {
        while let Some(source) = event.follows {
            match self.find(source)? {
                Some(source) => event = source,
                None => return Ok(None),
            }
        }
        Ok(Some(event))
    }

    fn find(&mut self, id: EventId) -> Result<Option<Event>, FeedError> {
        if let Some(&revision) = self.revisions.get(&id) {
            return self.read(revision);
        }
        let ranges = self.ranges;
        for mut next in ranges.candidates(id) {
            let last = self.until.min(next + BLOCK_EVENTS - 1);
            while next <= last {
                if self.is_exhausted() {
                    return Ok(None);
                }
                self.reads += 1;
                let Batch { events, next: following } = events(self.journal, next, last)?;
                next = following;
                if self.revisions.len() >= MAX_TRACE_CACHE_EVENTS {
                    self.revisions.clear();
                }
                for event in &events {
                    self.revisions.entry(event.id).or_insert(event.revision);
                }
                if let Some(event) = events.into_iter().find(|event| event.id == id) {
                    return Ok(Some(event));
                }
            }
        }
        Ok(None)
    }

    /// Reads an event. Returns `None` if it was removed or the limit on reads is reached.
    fn read(&mut self, revision: Revision) -> Result<Option<Event>, FeedError> {
        if self.is_exhausted() {
            return Ok(None);
        }
        self.reads += 1;
        event(self.journal, revision)
    }
}
