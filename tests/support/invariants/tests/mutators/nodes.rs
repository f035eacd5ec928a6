//! Mutations of the nodes' journals, states and watch streams.

use super::super::history_builder::event;
use super::{acknowledged, choose, operations};
use crate::invariants::history::{Call, Change, Changes, History, Outcome, Revision, WatchItem};

/// Picks an acknowledged event and returns its index in the journals.
fn acknowledged_index(history: &History, pick: usize) -> Option<usize> {
    let position = choose(&operations(history, acknowledged), pick)?;
    let revision = history.operations[position].outcome.revision()?;
    usize::try_from(revision - 1).ok()
}

/// Renumbers the events of every journal consecutively from 1.
fn renumber(history: &mut History) {
    for journal in &mut history.journals {
        for (revision, entry) in (1..).zip(&mut journal.entries) {
            entry.revision = revision;
        }
    }
}

pub fn lost_on_all_nodes(history: &mut History, pick: usize) -> bool {
    let Some(position) = acknowledged_index(history, pick) else {
        return false;
    };
    for journal in &mut history.journals {
        journal.entries.remove(position);
    }
    renumber(history);
    true
}

pub fn lost_on_one_node(history: &mut History, pick: usize) -> bool {
    let Some(position) = acknowledged_index(history, pick) else {
        return false;
    };
    history.journals[pick % 3].entries.truncate(position);
    true
}

pub fn duplicated_on_one_node(history: &mut History, pick: usize) -> bool {
    let entries = &mut history.journals[pick % 3].entries;
    let Some(index) = pick.checked_rem(entries.len()) else {
        return false;
    };
    let copy = entries[index].clone();
    entries.insert(index, copy);
    renumber(history);
    true
}

/// Swaps two adjacent events consistently in all journals and responses. Only picks pairs in which
/// the second write began after a client observed the first, so the swap is detectable only as a
/// violation of real-time order.
pub fn swapped(history: &mut History, pick: usize) -> bool {
    let known_since = |revision: Revision| {
        let operations = history.operations.iter();
        let saw = operations.filter(|operation| operation.outcome.revision() == Some(revision));
        saw.filter_map(|operation| operation.ended).min()
    };
    let candidates = operations(history, |operation| {
        let attempts = history.operations.iter();
        let attempts = attempts.filter(|other| other.call == operation.call);
        let begun = attempts.map(|attempt| attempt.begun).min();
        let first = operation.outcome.revision().unwrap_or(0).saturating_sub(1);
        let since = known_since(first);
        acknowledged(operation) && first > 0 && since.is_some() && since < begun
    });
    let Some(position) = choose(&candidates, pick) else {
        return false;
    };
    let second = history.operations[position].outcome.revision().unwrap();
    let index = usize::try_from(second).unwrap() - 1;
    let ids = [index - 1, index].map(|at| history.journal()[at].event_id.clone());
    for journal in &mut history.journals {
        journal.entries.swap(index - 1, index);
    }
    renumber(history);
    for operation in &mut history.operations {
        if let Outcome::Done { revision, event_id, .. } = &mut operation.outcome {
            if *event_id == ids[1] {
                *revision = second - 1;
            } else if *event_id == ids[0] {
                *revision = second;
            }
        }
    }
    true
}

/// Returns the positions of the events in the first watcher's list of observed items.
fn events(history: &History) -> Vec<usize> {
    let seen = history.watches[0].seen.iter().enumerate();
    let events = seen.filter(|(_, seen)| matches!(seen, WatchItem::Event(_)));
    events.map(|(at, _)| at).collect()
}

pub fn event_missed(history: &mut History, pick: usize) -> bool {
    let Some(position) = choose(&events(history), pick) else {
        return false;
    };
    history.watches[0].seen.remove(position);
    true
}

pub fn event_repeated(history: &mut History, pick: usize) -> bool {
    let Some(position) = choose(&events(history), pick) else {
        return false;
    };
    let again = history.watches[0].seen[position].clone();
    history.watches[0].seen.insert(position, again);
    true
}

pub fn events_swapped(history: &mut History, pick: usize) -> bool {
    let candidates = events(history);
    let Some(index) = pick.checked_rem(candidates.len().saturating_sub(1)) else {
        return false;
    };
    let seen = &mut history.watches[0].seen;
    seen.swap(candidates[index], candidates[index + 1]);
    true
}

pub fn bookmark_ahead(history: &mut History, _: usize) -> bool {
    let last = history.journal().len() as Revision;
    history.watches[0].seen.push(WatchItem::Heartbeat(last + 1));
    true
}

/// Applies an opt-in twice.
///
/// Opt-outs are not candidates, because they may legitimately be applied twice. An opt-in is also
/// skipped if a call with an unknown outcome requested the same changes, because that call could
/// account for the duplicate event.
pub fn effect_twice(history: &mut History, pick: usize) -> bool {
    let sets =
        |call: &Call, to: &Changes| matches!(call, Call::Set { changes, .. } if changes == to);
    let candidates = operations(history, |operation| {
        let Call::Set { changes, .. } = &operation.call else {
            return false;
        };
        let unknown = operations(history, |other| other.outcome == Outcome::Unknown);
        let mut unknown = unknown.into_iter().map(|at| &history.operations[at]);
        let opts_in = changes.values().any(|change| *change == Change::OptIn);
        acknowledged(operation) && opts_in && !unknown.any(|other| sets(&other.call, changes))
    });
    let Some(position) = choose(&candidates, pick) else {
        return false;
    };
    let revision = history.journal().len() as Revision + 1;
    let again = event(revision, &history.operations[position].call);
    for journal in &mut history.journals {
        journal.entries.push(again.clone());
    }
    true
}

pub fn other_state(history: &mut History, pick: usize) -> bool {
    let Some(index) = pick.checked_rem(history.states.len()) else {
        return false;
    };
    history.states[index].hash = Some("another".to_owned());
    true
}

pub fn other_event(history: &mut History, pick: usize) -> bool {
    let entries = &mut history.journals[pick % 3].entries;
    let Some(index) = pick.checked_rem(entries.len()) else {
        return false;
    };
    "another".clone_into(&mut entries[index].event_id);
    true
}
