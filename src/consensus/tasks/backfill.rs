//! Backfills state from events that were recorded before feature level 3. Two things are
//! backfilled: links between identifiers that appeared in the same event, and the revision at which
//! each purpose received its current definition.
//!
//! The leader scans the journal once, in batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use refrain_base::off_thread;
use refrain_domain::{
    BackfillLinks, Body, DatePurposes, Detail, Event, Proposal, Purpose, Revision, State,
    linkable_identifiers,
};
use refrain_proof::tiles::is_marker;
use refrain_storage::journal::Journal;

use super::timer::ticks;
use crate::{
    core::Core,
    limits::{
        FEED_READ_BYTES, MAX_BACKFILL_IDENTIFIERS, MAX_IDENTIFIERS, MAX_PURPOSES_PER_REQUEST,
        TASK_INTERVAL,
    },
};

pub async fn run(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    let mut warned = false;
    loop {
        ticks.tick().await;
        while core.is_leader() {
            let progress = core.with_state(State::link_backfill);
            if progress.scanned_to >= progress.scan_until {
                break;
            }
            match backfill_batch(&core, progress.scanned_to, progress.scan_until).await {
                Ok(to) if to >= progress.scan_until => {
                    tracing::info!("finished backfilling identifier links from earlier events");
                }
                Ok(_) => {}
                // Retry on the next tick. This node's journal may still be incomplete, or
                // leadership may have changed.
                Err(error) => {
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!(why = %error, "cannot backfill identifier links from \
                             earlier events yet; retrying");
                    }
                    break;
                }
            }
        }
    }
}

/// Backfills one batch of events. Returns the last revision processed.
async fn backfill_batch(core: &Core, after: Revision, until: Revision) -> Result<Revision, String> {
    let journal = core.journal();
    let read = off_thread(move || read(&journal, after, until)).await;
    let (links, purposes) = read.map_err(|error| error.to_string())??;
    let to = links.to;
    // Find the revision at which each purpose received its current definition. That is the revision
    // of the first event that contains the purpose's current schema version.
    let current = |(purpose, at): PurposeDefinition| {
        let same = core.with_state(|state| {
            let known = state.registry().get(&purpose.name);
            known.is_some_and(|current| {
                current.schema_version == purpose.schema_version && current.since == 0
            })
        });
        same.then_some((purpose.name, at))
    };
    let dated: Vec<_> = purposes.into_iter().filter_map(current).collect();
    let dated = dated.chunks(MAX_PURPOSES_PER_REQUEST).map(|chunk| {
        Body::DatePurposes(DatePurposes {
            purposes: chunk.to_vec(),
        })
    });
    for body in dated.chain([Body::BackfillLinks(links)]) {
        let done = core.propose(&Proposal::internal(body)).await;
        done.map_err(|error| error.to_string())?;
    }
    Ok(to)
}

/// A purpose as defined by an event, with the event's revision.
type PurposeDefinition = (Purpose, Revision);

fn read(
    journal: &Journal,
    after: Revision,
    until: Revision,
) -> Result<(BackfillLinks, Vec<PurposeDefinition>), String> {
    let leaves = journal.read(after + 1, until, FEED_READ_BYTES);
    let leaves = leaves.map_err(|error| error.to_string())?;
    let (mut persons, mut identifiers) = (BTreeMap::new(), 0);
    let mut purposes = Vec::new();
    let mut to = after;
    for (revision, leaf) in leaves {
        if identifiers + MAX_IDENTIFIERS > MAX_BACKFILL_IDENTIFIERS {
            break;
        }
        if is_marker(&leaf) {
            to = revision;
            continue;
        }
        let event = Event::decode(&leaf).map_err(|error| error.to_string())?;
        if let Some((namespace, tokens)) = linkable_identifiers(&event) {
            identifiers += tokens.len();
            let of_namespace: &mut Vec<_> = persons.entry(namespace).or_default();
            of_namespace.push(tokens);
        }
        match event.detail {
            Detail::Created(create) => {
                purposes.extend(
                    create
                        .purposes
                        .into_iter()
                        .map(|purpose| (purpose, revision)),
                );
            }
            Detail::Purpose(purpose) => purposes.push((*purpose, revision)),
            _ => {}
        }
        to = revision;
    }
    if to == after {
        return Err(format!("the journal has no events after revision {after}"));
    }
    let links = BackfillLinks {
        after,
        to,
        persons: persons.into_iter().collect(),
    };
    Ok((links, purposes))
}
