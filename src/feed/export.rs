//! Audit export: a filtered, resumable stream of events in revision order.

use std::ops::Range;

use futures::Stream;
use refrain_domain::{
    Detail, Event, EventId, EventKind, Millis, Namespace, OverrideTerms, Parent, ProposedChange,
    Revision, ServiceName, Token,
};
use refrain_storage::journal::Journal;

use super::{
    Batch, Feed, FeedError, events,
    span::{Span, first_since, monotonic_ranges},
};
use crate::limits;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExportFilter {
    /// Include only events of this namespace, and events that attach a child to it or detach one.
    /// `None` includes all namespaces and cluster-wide events.
    pub namespace: Option<Namespace>,
    /// Include only events that refer to one of these subject tokens. If empty, events are not
    /// filtered by subject.
    pub tokens: Vec<Token>,
    /// The latest revision of each of `tokens` in `namespace`. If empty, the journal is scanned.
    pub heads: Vec<Revision>,
    /// The revisions at which some of `tokens` were erased. Earlier events do not match that token.
    pub erased: Vec<(Token, Revision)>,
    /// Include only events that involve this service. `None` means no restriction.
    pub service: Option<ServiceName>,
    /// Inclusive lower bound on the time at which an event was received.
    pub since: Millis,
    /// Exclusive upper bound on the time at which an event was received. `None` means no bound.
    pub until: Option<Millis>,
    /// The revisions at which log time was reset, in order.
    pub time_resets: Vec<Revision>,
    /// The revisions with a wrong time, and whether their true time may be within the bounds.
    pub misdated: Vec<(Range<Revision>, bool)>,
}

/// One batch of an export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportBatch {
    /// The matching events in revision order. May be empty. An event that starts, revokes or ends
    /// an override is paired with the terms of that override.
    pub events: Vec<(Event, Option<OverrideTerms>)>,
    /// The revision to resume from. All earlier revisions have been scanned.
    pub next: Revision,
    /// Whether this is the last batch.
    pub complete: bool,
}

impl ExportFilter {
    /// Returns `true` if the filter has `token`, unless that was erased after `revision`.
    pub(crate) fn includes_token(&self, token: Token, revision: Revision) -> bool {
        let mut erased = self.erased.iter();
        self.tokens.contains(&token)
            && !erased.any(|(erased, at)| *erased == token && revision < *at)
    }

    /// Returns `true` if a time in `first..=last` is within the time bounds.
    pub(crate) fn overlaps(&self, first: Millis, last: Millis) -> bool {
        last >= self.since && self.until.is_none_or(|until| first < until)
    }

    /// Returns `true` if an event matches everything but `service`, which is checked separately.
    pub(crate) fn matches(&self, journal: &Journal, event: &Event) -> Result<bool, FeedError> {
        let is_included = |token| self.includes_token(token, event.revision);
        let misdated = self.misdated.iter().find(|(range, _)| range.contains(&event.revision));
        let is_in_bounds = self.overlaps(event.received_at, event.received_at);
        Ok(misdated.map_or(is_in_bounds, |(_, may_be)| *may_be)
            && (self.tokens.is_empty() || event.subjects().any(|own| is_included(own.token)))
            && (self.namespace.is_none()
                || event.namespace == self.namespace
                || self.concerns_child(journal, event)?))
    }

    /// Returns `true` if the filter's namespace is the old or the new parent in a change of
    /// settings. Only the proposal records the old parent.
    fn concerns_child(&self, journal: &Journal, event: &Event) -> Result<bool, FeedError> {
        let names_parent = |event: &Event| {
            let old = event.basis.as_ref().and_then(|basis| basis.previous.as_ref()?.parent());
            let mut parents = [event.new_parent(), old].into_iter().flatten();
            parents.any(|Parent(parent)| *parent == self.namespace)
        };
        let ends_proposal =
            matches!(event.kind, EventKind::NamespaceSettings | EventKind::ChangeWithdrawn);
        if names_parent(event) {
            return Ok(true);
        }
        let Some(change) = event.change_id.filter(|_| ends_proposal) else {
            return Ok(false);
        };
        let proposal = find_by_id(journal, change, event.revision, &self.time_resets)?;
        Ok(proposal.as_ref().is_some_and(names_parent))
    }
}

/// Returns the event if it matches the service filter. If the event refers to an override, also
/// returns the terms of that override.
///
/// An event matches if it records a write or a violation by the service, or if it refers to an
/// override that covers the service.
pub(super) fn select_event(
    journal: &Journal,
    event: Event,
    service: Option<&ServiceName>,
    time_resets: &[Revision],
) -> Result<Option<(Event, Option<OverrideTerms>)>, FeedError> {
    let is_wanted =
        |event: &Event| service.is_none_or(|service| references_service(event, service));
    let change = event.change_id.filter(|_| {
        matches!(
            event.kind,
            EventKind::OverrideBegan
                | EventKind::OverrideRevoked
                | EventKind::OverrideEnded
                | EventKind::ChangeWithdrawn
        )
    });
    let Some(change) = change else {
        return Ok(is_wanted(&event).then_some((event, None)));
    };
    // The services that an override covers are listed only in its proposal event. If the proposal
    // cannot be found, include the event to be safe.
    let proposal = find_by_id(journal, change, event.revision, time_resets)?;
    let is_wanted = is_wanted(&event) || proposal.as_ref().is_none_or(is_wanted);
    let mut terms = None;
    if let Some(Detail::Proposed(change)) = proposal.map(|proposal| proposal.detail)
        && let ProposedChange::Override(proposed) = *change
    {
        terms = Some(proposed);
    }
    Ok(is_wanted.then_some((event, terms)))
}

/// Finds an event by ID. The ID contains a timestamp, and the event was logged at that time or
/// shortly afterward. The search therefore starts at that timestamp and scans a limited number of
/// events, in each period between resets of log time.
fn find_by_id(
    journal: &Journal,
    id: EventId,
    before: Revision,
    time_resets: &[Revision],
) -> Result<Option<Event>, FeedError> {
    for range in monotonic_ranges(1..before, time_resets) {
        let mut next = first_since(journal, range.clone(), id.timestamp())?;
        for _ in 0..limits::MAX_READS_PER_EXPORT_BATCH {
            if next >= range.end {
                break;
            }
            let batch = events(journal, next, range.end - 1)?;
            next = batch.next;
            if let Some(event) = batch.events.into_iter().find(|event| event.id == id) {
                return Ok(Some(event));
            }
        }
    }
    Ok(None)
}

/// Returns `true` if the event directly references `service`.
fn references_service(event: &Event, service: &ServiceName) -> bool {
    event.service == *service
        || match &event.detail {
            Detail::Violations(found) => found.service == *service,
            Detail::Lifted(services) => services.iter().any(|(name, _)| name == service),
            Detail::Proposed(change) => match &**change {
                ProposedChange::Override(terms) => terms.services.contains(service),
                ProposedChange::Purpose(_)
                | ProposedChange::SchemaFloor(_)
                | ProposedChange::Settings(_)
                | ProposedChange::Unlink(_)
                | ProposedChange::UndoImport(_) => false,
            },
            _ => false,
        }
}

impl Feed {
    /// Streams the matching events of a span in batches. The last batch has `complete` set.
    pub fn export(
        &self,
        mut span: Span,
        filter: ExportFilter,
    ) -> impl Stream<Item = Result<ExportBatch, FeedError>> + Send + use<> {
        let feed = self.clone();
        async_stream::try_stream! {
            loop {
                if feed.stop.is_cancelled() {
                    Err(FeedError::Stopping)?;
                }
                let filter = filter.clone();
                let read = feed.read(move |journal| scan_batch(journal, span, &filter));
                let (mut batch, rest) = read.await?;
                span = rest;
                let complete = batch.complete;
                while let Some((first, _)) = batch.events.get(limits::MAX_EXPORT_BATCH_EVENTS) {
                    let next = first.revision;
                    let events = batch.events.drain(..limits::MAX_EXPORT_BATCH_EVENTS).collect();
                    yield ExportBatch { events, next, complete: false };
                }
                yield batch;
                if complete {
                    break;
                }
            }
        }
    }
}

/// Returns the next batch and the rest of the span. Stops as soon as a read finds a matching event
/// or the read budget is exhausted.
fn scan_batch(
    journal: &Journal,
    mut span: Span,
    filter: &ExportFilter,
) -> Result<(ExportBatch, Span), FeedError> {
    let (mut matched, service) = (Vec::new(), filter.service.as_ref());
    for _ in 0..limits::MAX_READS_PER_EXPORT_BATCH {
        let Some(range) = span.ranges.pop_front() else {
            break;
        };
        let batch = match span.events.remove(&range.start) {
            Some(event) => Batch { events: vec![event], next: range.start + 1 },
            None => events(journal, range.start, range.end - 1)?,
        };
        if batch.next < range.end {
            span.ranges.push_front(batch.next..range.end);
        }
        for event in batch.events {
            if filter.matches(journal, &event)? {
                matched.extend(select_event(journal, event, service, &filter.time_resets)?);
            }
        }
        let next = span.ranges.front();
        let is_read = next.is_some_and(|range| span.events.contains_key(&range.start));
        if !matched.is_empty() && !is_read {
            break;
        }
    }
    let batch = ExportBatch {
        events: matched,
        next: span.ranges.front().map_or(span.next, |range| range.start),
        complete: span.ranges.is_empty(),
    };
    Ok((batch, span))
}
