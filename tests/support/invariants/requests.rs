//! Groups write attempts into requests by ID, and determines which request produced each journal
//! event.
//!
//! An event is matched to its request through an acknowledgment that refers to the event, through
//! the request ID stored in the journal, or by process of elimination.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::fold::Fold;
use super::history::{
    Call, Change, Changes, Entry, History, Key, Operation, Outcome, Revision, Tick,
};

/// A write and all of its attempts, excluding those that definitely failed.
#[derive(Debug)]
pub struct Request<'a> {
    pub id: &'a str,
    pub changes: &'a Changes,
    pub attempts: Vec<&'a Operation>,
    /// The tick at which the first attempt began.
    pub begun: Tick,
    /// The tick at which the first acknowledgment arrived.
    pub ended: Option<Tick>,
    /// The acknowledged revision and event ID, and whether this request produced the event. `None`
    /// if no attempt was acknowledged.
    pub done: Option<(Revision, &'a str, bool)>,
}

/// The attribution of journal events to requests.
#[derive(Debug)]
pub struct Origins<'a> {
    /// All requests, ordered by start tick.
    pub requests: Vec<Request<'a>>,
    /// Maps each revision to the index of the request that produced it.
    pub producers: BTreeMap<Revision, usize>,
    /// Events that no request could have produced.
    pub orphans: Vec<&'a Entry>,
    /// Opt-outs that took effect more times than they were acknowledged.
    ///
    /// This can happen because a node resends a request whose outcome is unknown. If the opt-out
    /// was revoked in the meantime, the resent request applies it again.
    pub reapplied: Vec<&'a Operation>,
}

impl Request<'_> {
    /// Returns the acknowledged revision, if this request produced an event.
    pub fn own(&self) -> Option<Revision> {
        let (revision, _, changed) = self.done?;
        changed.then_some(revision)
    }
}

/// Returns a key that distinguishes separate applications of the same request. The key is the event
/// ID for an acknowledged opt-out, and an empty string for any other operation.
///
/// An opt-out request can be applied more than once. This happens if the opt-out is revoked and the
/// request is then resent.
pub fn effect(operation: &Operation) -> &str {
    match (&operation.call, &operation.outcome) {
        (Call::Set { changes, .. }, Outcome::Done { event_id, .. })
            if changes.values().all(|change| *change == Change::OptOut) =>
        {
            event_id
        }
        _ => "",
    }
}

/// Returns all requests that may have had an effect, ordered by start tick.
pub fn requests(history: &History) -> Vec<Request<'_>> {
    let mut by_id: BTreeMap<(&str, &Changes, &str), Request<'_>> = BTreeMap::new();
    for operation in &history.operations {
        let Call::Set { request_id, changes } = &operation.call else {
            continue;
        };
        if operation.outcome == Outcome::Failed {
            continue;
        }
        // If a request ID is reused with different changes, treat that as a separate request.
        let request =
            by_id.entry((request_id, changes, effect(operation))).or_insert_with(|| Request {
                id: request_id,
                changes,
                attempts: Vec::new(),
                begun: operation.begun,
                ended: None,
                done: None,
            });
        request.attempts.push(operation);
        request.begun = request.begun.min(operation.begun);
        if let Outcome::Done { revision, event_id, changed } = &operation.outcome
            && request.ended.is_none_or(|ended| operation.ended < Some(ended))
        {
            request.ended = operation.ended;
            request.done = Some((*revision, event_id, *changed));
        }
    }
    // An acknowledged write may in fact have been applied by an earlier attempt whose outcome is
    // unknown. Treat the request as having begun when that earlier attempt began.
    let uncertain =
        by_id.iter().filter(|((.., effect), request)| effect.is_empty() && request.done.is_none());
    let begun = uncertain.map(|((id, changes, _), request)| ((*id, *changes), request.begun));
    let begun: BTreeMap<(&str, &Changes), Tick> = begun.collect();
    for ((id, changes, effect), request) in &mut by_id {
        if !effect.is_empty()
            && let Some(first) = begun.get(&(*id, *changes))
        {
            request.begun = request.begun.min(*first);
        }
    }
    let mut requests: Vec<Request<'_>> = by_id.into_values().collect();
    requests.sort_by_key(|request| request.begun);
    requests
}

/// Attributes each journal event that sets a preference to the request that produced it.
pub fn origins(history: &History) -> Origins<'_> {
    let mut requests = requests(history);
    let journal = history.journal();
    let first_observed = first_observed(history);
    let mut producers = BTreeMap::new();
    let mut orphans = Vec::new();

    let mut by_event: BTreeMap<&str, usize> = BTreeMap::new();
    let mut by_request: BTreeMap<(&str, &Changes), usize> = BTreeMap::new();
    let mut open: BTreeMap<&Changes, VecDeque<usize>> = BTreeMap::new();
    for (at, request) in requests.iter().enumerate() {
        by_request.insert((request.id, request.changes), at);
        match request.done {
            Some((_, event_id, true)) => {
                by_event.insert(event_id, at);
            }
            Some((.., false)) => {}
            None => open.entry(request.changes).or_default().push_back(at),
        }
    }
    // Handle the events whose request is already known first, so that they cannot be matched to the
    // wrong request below.
    let mut attributed = BTreeSet::new();
    for entry in journal {
        let named = entry.request_id.as_deref();
        let named = named.and_then(|id| by_request.get(&(id, &entry.changes)));
        let known = named.or_else(|| by_event.get(entry.event_id.as_str()));
        if let Some(at) = known.filter(|at| !attributed.contains(*at)) {
            producers.insert(entry.revision, *at);
            attributed.insert(*at);
        }
    }
    // Match the remaining events in order. Among unacknowledged requests with the same changes, the
    // earliest request gets the earliest event.
    let mut reapplied = Vec::new();
    let mut fold = Fold::default();
    for entry in journal {
        let in_effect = |(key, change): (&Key, &Change)| fold.in_effect(key, *change);
        let in_effect = entry.changes.iter().all(in_effect);
        let recorded =
            |(key, change): (&Key, &Change)| fold.at(key).is_some_and(|record| record.0 == *change);
        let rewritten = entry.rewritten && entry.changes.iter().all(recorded);
        fold.apply(entry);
        if entry.changes.is_empty() || rewritten || producers.contains_key(&entry.revision) {
            continue;
        }
        let deadline = first_observed(entry.revision);
        let mut producer = None;
        if entry.request_id.is_none()
            && let Some(waiting) = open.get_mut(&entry.changes)
        {
            while waiting.front().is_some_and(|at| attributed.contains(at)) {
                waiting.pop_front();
            }
            let first = waiting.front().copied();
            producer = first.filter(|at| requests[*at].begun < deadline);
        }
        match producer {
            Some(at) => {
                producers.insert(entry.revision, at);
                attributed.insert(at);
            }
            None => match sent_again(history, entry, deadline).filter(|_| !in_effect) {
                Some(operation) => {
                    producers.insert(entry.revision, requests.len());
                    requests.push(Request {
                        id: "",
                        changes: &entry.changes,
                        attempts: vec![operation],
                        begun: operation.begun,
                        ended: None,
                        done: None,
                    });
                    reapplied.push(operation);
                }
                None => orphans.push(entry),
            },
        }
    }
    Origins { requests, producers, orphans, reapplied }
}

/// Returns the first opt-out call that could have produced `entry` by being applied a second time.
fn sent_again<'a>(history: &'a History, entry: &Entry, deadline: Tick) -> Option<&'a Operation> {
    let mut calls = history.operations.iter();
    calls.find(|operation| {
        let (Call::Set { request_id, changes }, true) =
            (&operation.call, operation.begun < deadline)
        else {
            return false;
        };
        *changes == entry.changes
            && changes.values().all(|change| *change == Change::OptOut)
            && entry.request_id.as_ref().is_none_or(|id| id == request_id)
            && operation.outcome != Outcome::Failed
    })
}

/// Returns a function that maps a revision to the first tick at which any client observed that
/// revision or a higher one.
///
/// The request that produced the revision must have begun before this tick.
fn first_observed(history: &History) -> impl Fn(Revision) -> Tick + use<> {
    let mut seen: BTreeMap<Revision, Tick> = BTreeMap::new();
    for operation in &history.operations {
        if let (Some(revision), Some(ended)) = (operation.outcome.revision(), operation.ended) {
            let first = seen.entry(revision).or_insert(ended);
            *first = ended.min(*first);
        }
    }
    // Observing a revision implies that all earlier revisions exist.
    let mut first = Tick::MAX;
    for at in seen.values_mut().rev() {
        first = first.min(*at);
        *at = first;
    }
    move |revision| {
        let later = seen.range(revision..).next();
        later.map_or(Tick::MAX, |(_, tick)| *tick)
    }
}
