//! An export: the events up to now that an auditor chose, in order, and where to go on after a break.

use std::ops::Range;

use futures::Stream;
use refrain_domain::{
    Detail, Event, EventId, EventKind, Millis, Namespace, OverrideTerms, ProposedChange, Revision,
    ServiceName, Token,
};
use refrain_storage::journal::Journal;

use super::{Feed, FeedEnd, event, events};
use crate::limits;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only this namespace's; none for all, and what concerns the whole cluster.
    pub namespace: Option<Namespace>,
    /// Only those that name one of these; empty for all.
    pub tokens: Vec<Token>,
    /// Only those of this service; none for all.
    pub service: Option<ServiceName>,
    /// Received from then on.
    pub since: Millis,
    /// Received before then; none up to now.
    pub until: Option<Millis>,
}

/// Some of the wanted events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// By revision; it may be none. What became of an override has the terms of that beside it.
    pub events: Vec<(Event, Option<OverrideTerms>)>,
    /// Everything before it has been looked at.
    pub next: Revision,
    /// Whether this is the last.
    pub complete: bool,
}

impl Selection {
    /// Whether an event is wanted, whichever service it is of and however late.
    fn takes(&self, event: &Event) -> bool {
        let named = |token: &Token| event.subjects().any(|it| it.token == *token);
        event.received_at >= self.since
            && (self.namespace.is_none() || event.namespace == self.namespace)
            && (self.tokens.is_empty() || self.tokens.iter().any(named))
    }
}

/// An event with the terms of the override that it is about, unless it isn't the service's: a change that it sent, an override for it from
/// its proposal to its end, a violation of it.
fn exported(
    journal: &Journal,
    event: Event,
    service: Option<&ServiceName>,
) -> Result<Option<(Event, Option<OverrideTerms>)>, FeedEnd> {
    let is_wanted = |event: &Event| service.is_none_or(|it| is_of(event, it));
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
    // Which services it is for stands in its proposal alone. Where that cannot be found, better too much than too little.
    let proposal = find(journal, change, event.revision)?;
    let is_wanted = is_wanted(&event) || proposal.as_ref().is_none_or(is_wanted);
    let mut terms = None;
    if let Some(Detail::Proposed(change)) = proposal.map(|it| it.detail)
        && let ProposedChange::Override(proposed) = *change
    {
        terms = Some(proposed);
    }
    Ok(is_wanted.then_some((event, terms)))
}

/// The event of an id, looked for from the time in the id on: it was received then, or a little later by the log's time.
fn find(journal: &Journal, id: EventId, before: Revision) -> Result<Option<Event>, FeedEnd> {
    let mut next = first_since(journal, 1, before, id.timestamp())?;
    for _ in 0..limits::EXPORT_READS {
        if next >= before {
            break;
        }
        for event in events(journal, next, before)? {
            if event.id == id {
                return Ok(Some(event));
            }
            next = event.revision + 1;
        }
    }
    Ok(None)
}

/// Whether an event itself names a service.
fn is_of(event: &Event, service: &ServiceName) -> bool {
    event.service == *service
        || match &event.detail {
            Detail::Violations(found) => found.service == *service,
            Detail::Lifted(services) => services.iter().any(|(of, _)| of == service),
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
    /// The revisions up to `to` that were received within the times of a selection.
    pub async fn span(
        &self,
        selection: &Selection,
        to: Revision,
    ) -> Result<Range<Revision>, FeedEnd> {
        let Selection { since, until, .. } = *selection;
        self.read(move |journal| {
            let end = until.map_or(Ok(to + 1), |it| first_since(journal, 1, to, it))?;
            Ok(first_since(journal, 1, to, since)?..end)
        })
        .await
    }

    /// The events from revision `from` to `to` that are wanted, in pieces; the last says that it is complete.
    pub fn export(
        &self,
        from: Revision,
        to: Revision,
        selection: Selection,
    ) -> impl Stream<Item = Result<Exported, FeedEnd>> + Send + use<> {
        let feed = self.clone();
        async_stream::try_stream! {
            let since = selection.since;
            let first = feed.read(move |journal| first_since(journal, from.max(1), to, since));
            let mut next = first.await?;
            loop {
                if feed.stop.is_cancelled() {
                    Err(FeedEnd::Stopping)?;
                }
                let chosen = selection.clone();
                let some = feed.read(move |journal| look_through(journal, next, to, &chosen)).await?;
                next = some.next;
                let complete = some.complete;
                yield some;
                if complete {
                    break;
                }
            }
        }
    }
}

/// The first revision from `from` on that was received at `since` or later: the log's time never goes back. `to + 1` if there is
/// none.
fn first_since(
    journal: &Journal,
    from: Revision,
    to: Revision,
    since: Millis,
) -> Result<Revision, FeedEnd> {
    let (mut low, mut high) = (from, to.saturating_add(1));
    if since == Millis::default() {
        return Ok(low);
    }
    while low < high {
        let middle = low + (high - low) / 2;
        if event(journal, middle)?.received_at < since {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// Looks through some of the journal: until something is found, or for as long as one answer may take.
fn look_through(
    journal: &Journal,
    mut next: Revision,
    to: Revision,
    selection: &Selection,
) -> Result<Exported, FeedEnd> {
    let mut wanted = Vec::new();
    for _ in 0..limits::EXPORT_READS {
        if next > to {
            break;
        }
        for event in events(journal, next, to)? {
            let until = selection.until;
            if until.is_some_and(|until| event.received_at >= until) {
                return Ok(Exported {
                    events: wanted,
                    next,
                    complete: true,
                });
            }
            next = event.revision + 1;
            if selection.takes(&event) {
                wanted.extend(exported(journal, event, selection.service.as_ref())?);
            }
        }
        if !wanted.is_empty() {
            break;
        }
    }
    Ok(Exported {
        events: wanted,
        next,
        complete: next > to,
    })
}
