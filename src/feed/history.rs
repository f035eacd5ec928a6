//! Subject history, read by following each subject token's chain of events backward through the
//! journal.

use std::collections::BTreeSet;

use refrain_domain::{Event, Revision, Token};
use refrain_storage::journal::Journal;
use tokio::time::Instant;

use super::{Feed, FeedError, event, seek};

/// The newest entry in a subject token's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    pub token: Token,
    /// The revision of the token's latest event, or 0 if it has none.
    pub revision: Revision,
}

/// One page of a history, newest event first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryPage {
    /// The events, without duplicates.
    pub events: Vec<Event>,
    /// The `before` cursor for the next page, or 0 if this is the last page.
    pub next_before: Revision,
}

impl Feed {
    /// Returns the newest `limit` events that involve any of the tokens and precede revision
    /// `before`. If `before` is 0, starts at the newest event.
    pub async fn history(
        &self,
        heads: Vec<Head>,
        before: Revision,
        limit: usize,
        deadline: Instant,
    ) -> Result<HistoryPage, FeedError> {
        self.read(move |journal| {
            let predicate = |event: &Event| before == 0 || event.revision < before;
            walk(journal, &heads, predicate, limit, deadline)
        })
        .await
    }

    /// Like [`Self::history`] from the newest event, but blocks.
    pub fn read_history(
        &self,
        heads: &[Head],
        limit: usize,
        deadline: Instant,
    ) -> Result<HistoryPage, FeedError> {
        walk(&self.journal, heads, |_| true, limit, deadline)
    }

    /// Returns the revision of the newest event that involves any of the tokens and satisfies
    /// `predicate`, or 0 if there is none.
    pub async fn newest(
        &self,
        heads: Vec<Head>,
        deadline: Instant,
        predicate: impl Fn(&Event) -> bool + Send + 'static,
    ) -> Result<Revision, FeedError> {
        self.read(move |journal| {
            let found = walk(journal, &heads, predicate, 1, deadline)?;
            Ok(found.events.first().map_or(0, |event| event.revision))
        })
        .await
    }

    /// Reads the events at the given revisions, in the same order. Skips removed events.
    pub async fn events(&self, revisions: Vec<Revision>) -> Result<Vec<Event>, FeedError> {
        self.read(move |journal| {
            let revisions = revisions.into_iter();
            revisions.filter_map(|revision| event(journal, revision).transpose()).collect()
        })
        .await
    }
}

fn walk(
    journal: &Journal,
    heads: &[Head],
    predicate: impl Fn(&Event) -> bool,
    limit: usize,
    deadline: Instant,
) -> Result<HistoryPage, FeedError> {
    // Use a set, because several tokens can lead to the same event.
    let mut pending: BTreeSet<Revision> = heads.iter().map(|head| head.revision).collect();
    pending.remove(&0);
    let (mut events, mut followed): (Vec<Event>, _) = (Vec::new(), heads.to_vec());
    while events.len() < limit {
        let Some(revision) = pending.pop_last() else {
            break;
        };
        if Instant::now() >= deadline {
            return Err(FeedError::Deadline);
        }
        // The person may have been erased since the heads were read.
        let Some(event) = seek(journal, revision)? else {
            continue;
        };
        // An earlier event that also names another token must not lead past an erasure.
        if event.is_erasure() && !event.from_parent {
            followed.retain(|head| event.subjects().all(|erased| erased.token != head.token));
        }
        let earlier = event
            .tokens
            .iter()
            .filter(|token| followed.iter().any(|head| head.token == token.subject.token))
            .map(|token| token.previous)
            // Follow only links to earlier revisions, so that a corrupt link cannot cause an
            // infinite loop.
            .filter(|previous| (1..revision).contains(previous));
        pending.extend(earlier);
        if predicate(&event) {
            events.push(event);
        }
    }
    let next_before = match events.last() {
        Some(last) if !pending.is_empty() => last.revision,
        _ => 0,
    };
    Ok(HistoryPage { events, next_before })
}
