//! Finds the parts of the journal that an export must read.
//!
//! Event timestamps decrease only at a reset, so a binary search finds a time range. The export of
//! one person follows the history chains and the index of the statistics, and scans only where they
//! may be incomplete.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    iter,
    ops::Range,
};

use refrain_domain::{Detail, Event, Millis, Revision};
use refrain_storage::journal::Journal;
use tokio::time::Instant;

use super::{
    ExportFilter, Feed, FeedError, event, events, seek, statistics::mentions::Fingerprint,
};
use crate::limits;

/// The revisions that may match a filter.
#[derive(Default)]
pub struct Span {
    /// Sorted, disjoint and nonempty ranges.
    pub(crate) ranges: VecDeque<Range<Revision>>,
    /// The events in `ranges` that have already been read.
    pub(crate) events: BTreeMap<Revision, Event>,
    /// The revision at which a later export can continue.
    pub(crate) next: Revision,
}

impl Span {
    /// Returns the revision that follows the span, or 0 if the span is empty.
    pub fn end(&self) -> Revision {
        self.ranges.back().map_or(0, |range| range.end)
    }

    /// Splits off up to `limit` consecutive revisions at the end.
    pub fn pop_newest(&mut self, limit: u64) -> Option<Self> {
        let Range { start, end } = self.ranges.pop_back()?;
        let split = start.max(end.saturating_sub(limit));
        self.push(start..split);
        Some(Self {
            ranges: iter::once(split..end).collect(),
            events: self.events.split_off(&split),
            next: end,
        })
    }

    /// Appends the part of `range` that follows the span.
    fn push(&mut self, range: Range<Revision>) {
        let range = range.start.max(self.end())..range.end;
        if !range.is_empty() {
            self.ranges.push_back(range);
        }
    }

    /// Reads a person's events, following their chains backward from the `pending` revisions.
    /// Returns the ranges in which the chains may be incomplete.
    fn follow_chains(
        &mut self,
        journal: &Journal,
        filter: &ExportFilter,
        mut pending: BTreeSet<Revision>,
        within: &Range<Revision>,
    ) -> Result<Vec<Range<Revision>>, FeedError> {
        let (mut gaps, mut reads) = (Vec::new(), 0);
        while let Some(revision) = pending.pop_last().filter(|last| *last >= within.start) {
            reads += 1;
            let found = seek(journal, revision)?;
            // A device's chain breaks at an event that was removed with an erased person.
            let Some(event) = found.filter(|_| reads <= limits::MAX_EXPORT_CHAIN_EVENTS) else {
                gaps.push(within.start..revision + 1);
                break;
            };
            // An opt-out that a restore has replayed without effect is not part of a chain.
            if let Detail::Restored(restored) = &event.detail {
                gaps.push(restored.until + 1..revision);
            }
            let tokens = event.tokens.iter();
            let own = tokens.filter(|own| filter.includes_token(own.subject.token, revision));
            pending.extend(own.map(|own| own.previous));
            if within.contains(&revision) && filter.matches(journal, &event)? {
                self.events.insert(revision, event);
            }
        }
        Ok(gaps)
    }
}

impl Feed {
    /// Sets [`ExportFilter::misdated`].
    pub async fn with_misdated(&self, mut filter: ExportFilter) -> Result<ExportFilter, FeedError> {
        if filter.time_resets.is_empty() {
            return Ok(filter);
        }
        self.read(move |journal| {
            let mut start = 1;
            for &end in &filter.time_resets {
                if let Some(reset) = event(journal, end)?
                    && let Some(Millis(correct)) = reset.expressed_at
                {
                    let first = first_since(journal, start..end, Millis(correct + 1))?;
                    let overlaps = filter.overlaps(Millis(correct), reset.received_at);
                    filter.misdated.push((first..end, overlaps));
                }
                start = end;
            }
            Ok(filter)
        })
        .await
    }

    /// Returns the revisions in `from..=to` that may match the filter.
    pub async fn span(
        &self,
        from: Revision,
        to: Revision,
        filter: &ExportFilter,
    ) -> Result<Span, FeedError> {
        let (starts, filter) = (self.chain_starts(filter).await, filter.clone());
        self.read(move |journal| {
            let (mut span, all) = (Span::default(), from.max(1)..to + 1);
            let gaps = match starts {
                Some(starts) => span.follow_chains(journal, &filter, starts, &all)?,
                None => vec![all.clone()],
            };
            let mut ranges: Vec<_> = span.events.keys().map(|at| *at..at + 1).collect();
            for gap in gaps {
                let gap = gap.start.max(all.start)..gap.end.min(all.end);
                let misdated = filter
                    .misdated
                    .iter()
                    .filter(|(_, overlaps)| *overlaps)
                    .map(|(part, _)| part.start.max(gap.start)..part.end.min(gap.end));
                ranges.extend(misdated.filter(|part| !part.is_empty()));
                for part in monotonic_ranges(gap, &filter.time_resets) {
                    let first = |at| first_since(journal, part.clone(), at);
                    ranges.push(first(filter.since)?..filter.until.map_or(Ok(part.end), first)?);
                }
            }
            ranges.sort_by_key(|range| range.start);
            let end = ranges.iter().map(|range| range.end).max();
            span.next = filter.until.map_or(all.end, |_| end.unwrap_or(all.start));
            for range in ranges {
                span.push(range);
            }
            Ok(span)
        })
        .await
    }

    /// Returns the revisions that lead to all events of the filter's person. Returns `None` if the
    /// journal must be scanned, because there is no person or the index is incomplete.
    async fn chain_starts(&self, filter: &ExportFilter) -> Option<BTreeSet<Revision>> {
        if filter.heads.is_empty() {
            return None;
        }
        let keys = filter.tokens.iter().copied().map(Fingerprint::from);
        let keys: Vec<_> = keys.chain([Fingerprint::RESTORE]).collect();
        let deadline = Instant::now() + limits::EXPORT_INDEX_TIMEOUT;
        let found = self.with_index(deadline, move |index, _, _| Ok(index.mentions.find(&keys)));
        let found = found.await.ok()?;
        Some(found.iter().chain(&filter.heads).copied().collect())
    }

    /// Returns the time of the last event up to revision `to` that was received before `at`,
    /// ignoring removed events. `resets` lists the revisions at which log time was reset.
    pub async fn last_time_before(
        &self,
        to: Revision,
        resets: Vec<Revision>,
        at: Millis,
    ) -> Result<Option<Millis>, FeedError> {
        self.read(move |journal| {
            for range in monotonic_ranges(1..to.saturating_add(1), &resets) {
                if let Some(last) = last_before(journal, range, at)? {
                    return Ok(Some(last.received_at));
                }
            }
            Ok(None)
        })
        .await
    }
}

/// Splits a range at the resets of log time. Returns the newest part first.
pub fn monotonic_ranges(
    Range { start, mut end }: Range<Revision>,
    resets: &[Revision],
) -> impl Iterator<Item = Range<Revision>> {
    resets.iter().rev().chain(&[0]).filter_map(move |reset| {
        let part = start.max(*reset)..end;
        end = end.min(*reset);
        (!part.is_empty()).then_some(part)
    })
}

/// Returns the revision that follows the events of a monotonic range that precede `since`.
pub fn first_since(
    journal: &Journal,
    range: Range<Revision>,
    since: Millis,
) -> Result<Revision, FeedError> {
    let start = range.start;
    Ok(last_before(journal, range, since)?.map_or(start, |last| last.revision + 1))
}

/// Finds the last event of a monotonic range that was received before `at`, by binary search.
fn last_before(
    journal: &Journal,
    Range { mut start, mut end }: Range<Revision>,
    at: Millis,
) -> Result<Option<Event>, FeedError> {
    let mut last = None;
    while start < end && at > Millis(0) {
        let middle = start.midpoint(end);
        match first_present(journal, middle..end)? {
            Some(event) if event.received_at < at => {
                (start, last) = (event.revision + 1, Some(event));
            }
            _ => end = middle,
        }
    }
    Ok(last)
}

/// Returns the first event in a range that was not removed.
fn first_present(journal: &Journal, range: Range<Revision>) -> Result<Option<Event>, FeedError> {
    let (mut found, mut next) = (event(journal, range.start)?, range.start + 1);
    while found.is_none() && next < range.end {
        let batch = events(journal, next, range.end - 1)?;
        (found, next) = (batch.events.into_iter().next(), batch.next);
    }
    Ok(found)
}
