//! Background cleanup after an import is undone. The leader scans the journal in batches to find
//! the subjects that the import affected, and removes their imported records.

use std::sync::Arc;

use refrain_base::off_thread;
use refrain_domain::{
    Body, CleanUpUndone, Derivation, Event, ListName, Namespace, Proposal, Revision, State,
    SubjectToken,
};
use refrain_proof::tiles::is_marker;
use refrain_storage::journal::Journal;

use super::timer::ticks;
use crate::{
    core::Core,
    limits::{FEED_READ_BYTES, MAX_UNDO_IDENTIFIERS, MAX_UNDO_LINKS, MAX_UNDO_WORK, TASK_INTERVAL},
};

pub async fn run(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    let mut warned = false;
    loop {
        ticks.tick().await;
        while core.is_leader()
            && let Some(next) = core.with_state(State::undo_progress).into_iter().next()
        {
            match revert_batch(&core, next).await {
                Ok(()) => warned = false,
                // Retry on the next tick. This node's journal may still be incomplete, or
                // leadership may have changed.
                Err(error) => {
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!(
                            why = %error,
                            "cannot finish undoing an import yet; retrying"
                        );
                    }
                    break;
                }
            }
        }
    }
}

/// Reads one batch of the journal, and proposes the `CleanUpUndone` commands for it.
async fn revert_batch(
    core: &Core,
    (namespace, list, after, until): (Namespace, ListName, Revision, Revision),
) -> Result<(), String> {
    let journal = core.journal();
    let wanted = (namespace.clone(), list.clone());
    let read = off_thread(move || read(&journal, &wanted, after, until)).await;
    let (to, mut rest) = read.map_err(|error| error.to_string())??;
    loop {
        let count = core.with_state(|state| fitting(state, &rest));
        let tokens = rest.drain(..count).collect();
        let proposal = Proposal::internal(Body::CleanUpUndone(CleanUpUndone {
            namespace: namespace.clone(),
            list: list.clone(),
            tokens,
            after,
            // Only the last part advances the scan. Repeating the others changes nothing.
            to: if rest.is_empty() { to } else { after },
        }));
        let done = core.propose(&proposal).await;
        done.map_err(|error| error.to_string())?;
        if rest.is_empty() {
            return Ok(());
        }
    }
}

/// Returns how many of the tokens fit in one command, given the links that it has to visit.
fn fitting(state: &State, tokens: &[SubjectToken]) -> usize {
    let mut links = 0;
    let last = tokens.iter().position(|subject| {
        links += state.link_count(subject.token);
        links >= MAX_UNDO_LINKS
    });
    last.map_or(tokens.len(), |last| last + 1)
}

/// Scans the journal for rows that were imported into the list, and collects as many subject tokens
/// as fit in one command. Returns the last revision read and the tokens.
fn read(
    journal: &Journal,
    (namespace, list): &(Namespace, ListName),
    after: Revision,
    until: Revision,
) -> Result<(Revision, Vec<SubjectToken>), String> {
    let (mut to, mut tokens, mut work) = (after, Vec::new(), 0);
    while to < until {
        let leaves = journal.read(to + 1, until, FEED_READ_BYTES);
        let leaves = leaves.map_err(|error| error.to_string())?;
        if leaves.is_empty() {
            return Err(format!("the journal has no events after revision {to}"));
        }
        for (revision, leaf) in leaves {
            if is_marker(&leaf) {
                to = revision;
                continue;
            }
            let event = Event::decode(&leaf).map_err(|error| error.to_string())?;
            let named = event.named_tokens().count();
            if tokens.len() + named > MAX_UNDO_IDENTIFIERS || work >= MAX_UNDO_WORK {
                return Ok((to, tokens));
            }
            let of_list = event.list.as_ref().is_some_and(|source| source.name == *list);
            // A restated entry replaces a row that an erasure has removed.
            let is_row = event.follows.is_none() || event.derivation == Some(Derivation::Restated);
            if of_list && is_row && event.namespace.as_ref() == Some(namespace) {
                tokens.extend(event.named_tokens().cloned());
                work += named * (named + event.purposes.len());
            }
            to = revision;
        }
    }
    Ok((to, tokens))
}
