//! Audit export: a filtered, resumable stream of events in revision order.

use std::ops::Range;

use futures::Stream;
use refrain_domain::{
    Detail, Event, EventId, EventKind, Millis, Namespace, OverrideTerms, Parent, ProposedChange,
    Revision, ServiceName, Token,
};
use refrain_storage::journal::Journal;

use super::{Feed, FeedError, event, events};
use crate::limits;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExportFilter {
    /// Include only events of this namespace, and events that attach a child to it or detach one.
    /// `None` includes all namespaces and cluster-wide events.
    pub namespace: Option<Namespace>,
    /// Include only events that refer to one of these subject tokens. If empty, events are not
    /// filtered by subject.
    pub tokens: Vec<Token>,
    /// The revisions at which some of `tokens` were erased. Earlier events do not match that token.
    pub erased: Vec<(Token, Revision)>,
    /// Include only events that involve this service. `None` means no restriction.
    pub service: Option<ServiceName>,
    /// Inclusive lower bound on the time at which an event was received.
    pub since: Millis,
    /// Exclusive upper bound on the time at which an event was received. `None` means no bound.
    pub until: Option<Millis>,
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
    /// Returns `true` if an event matches the `since`, namespace and token filters. `service` and
    /// `until` are checked separately.
    fn matches(&self, journal: &Journal, event: &Event) -> Result<bool, FeedError> {
        let named = |token: &Token| {
            let mut erased = self.erased.iter();
            event.subjects().any(|subject| subject.token == *token)
                && !erased.any(|(erased, at)| erased == token && event.revision < *at)
        };
        Ok(event.received_at >= self.since
            && (self.tokens.is_empty() || self.tokens.iter().any(named))
            && (self.namespace.is_none()
                || event.namespace == self.namespace
                || self.concerns_child(journal, event)?))
    }

    /// Returns `true` if the filter's namespace is the old or the new parent in a change of
    /// settings. Only the proposal records the old parent.
    fn concerns_child(&self, journal: &Journal, event: &Event) -> Result<bool, FeedError> {
        let names_parent = |event: &Event| {
            let old = event.basis.as_ref();
            let old = old.and_then(|basis| basis.stood.as_ref()?.parent());
            let mut parents = [event.new_parent(), old].into_iter().flatten();
            parents.any(|Parent(parent)| *parent == self.namespace)
        };
        let ends_proposal = matches!(
            event.kind,
            EventKind::NamespaceSettings | EventKind::ChangeWithdrawn
        );
        if names_parent(event) {
            return Ok(true);
        }
        let Some(change) = event.change_id.filter(|_| ends_proposal) else {
            return Ok(false);
        };
        let proposal = find_by_id(journal, change, event.revision)?;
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
    let proposal = find_by_id(journal, change, event.revision)?;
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
/// events.
fn find_by_id(
    journal: &Journal,
    id: EventId,
    before: Revision,
) -> Result<Option<Event>, FeedError> {
    let mut next = first_since(journal, 1, before, id.timestamp())?;
    for _ in 0..limits::MAX_READS_PER_EXPORT_BATCH {
        if next >= before {
            break;
        }
        let batch = events(journal, next, before)?;
        next = batch.next;
        if let Some(event) = batch.events.into_iter().find(|event| event.id == id) {
            return Ok(Some(event));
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
    /// Returns the range of revisions whose events were received within the filter's time bounds.
    /// The range ends no later than `to`.
    pub async fn span(
        &self,
        filter: &ExportFilter,
        to: Revision,
    ) -> Result<Range<Revision>, FeedError> {
        let ExportFilter { since, until, .. } = *filter;
        self.read(move |journal| {
            let end = until.map_or(Ok(to + 1), |until| first_since(journal, 1, to, until))?;
            Ok(first_since(journal, 1, to, since)?..end)
        })
        .await
    }

    /// Streams the matching events from revision `from` through `to` in batches. The last batch has
    /// `complete` set.
    pub fn export(
        &self,
        from: Revision,
        to: Revision,
        filter: ExportFilter,
    ) -> impl Stream<Item = Result<ExportBatch, FeedError>> + Send + use<> {
        let feed = self.clone();
        async_stream::try_stream! {
            let since = filter.since;
            let first = feed.read(move |journal| first_since(journal, from.max(1), to, since));
            let mut next = first.await?;
            loop {
                if feed.stop.is_cancelled() {
                    Err(FeedError::Stopping)?;
                }
                let batch_filter = filter.clone();
                let mut batch =
                    feed.read(move |journal| scan_batch(journal, next, to, &batch_filter)).await?;
                next = batch.next;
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

/// Returns the first revision in `from..=to` that was received at or after `since`, or `to + 1` if
/// there is none. Binary search works because log time is monotonic.
fn first_since(
    journal: &Journal,
    from: Revision,
    to: Revision,
    since: Millis,
) -> Result<Revision, FeedError> {
    let (mut low, mut high) = (from, to.saturating_add(1));
    if since == Millis::default() {
        return Ok(low);
    }
    while low < high {
        let middle = low + (high - low) / 2;
        match first_present(journal, middle..high)? {
            Some(event) if event.received_at < since => low = event.revision + 1,
            _ => high = middle,
        }
    }
    Ok(low)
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

/// Scans the journal for the next batch. Stops as soon as a read finds a matching event or the read
/// budget is exhausted.
fn scan_batch(
    journal: &Journal,
    mut next: Revision,
    to: Revision,
    filter: &ExportFilter,
) -> Result<ExportBatch, FeedError> {
    let mut matched = Vec::new();
    for _ in 0..limits::MAX_READS_PER_EXPORT_BATCH {
        if next > to {
            break;
        }
        let batch = events(journal, next, to)?;
        for event in batch.events {
            let until = filter.until;
            if until.is_some_and(|until| event.received_at >= until) {
                return Ok(ExportBatch {
                    events: matched,
                    next,
                    complete: true,
                });
            }
            next = event.revision + 1;
            if filter.matches(journal, &event)? {
                matched.extend(select_event(journal, event, filter.service.as_ref())?);
            }
        }
        next = batch.next;
        if !matched.is_empty() {
            break;
        }
    }
    Ok(ExportBatch {
        events: matched,
        next,
        complete: next > to,
    })
}
