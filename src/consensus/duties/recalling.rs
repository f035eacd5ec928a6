//! Brings in what only the journal knows of the time before feature level 3: what was named together, and since when purposes mean what
//! they mean.
//!
//! Whoever leads reads it once, a piece at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use refrain_domain::{
    Body, DatePurposes, Detail, Event, Proposal, Purpose, RecallLinks, Revision, State,
    named_together,
};
use refrain_storage::{journal::Journal, off_thread};

use super::ticks;
use crate::{
    core::Core,
    limits::{
        DUTY_INTERVAL, FEED_READ_BYTES, IDENTIFIERS, PURPOSES_PER_REQUEST, RECALLED_IDENTIFIERS,
    },
};

pub async fn recall(core: Arc<Core>) {
    let mut ticks = ticks(DUTY_INTERVAL);
    let mut told = false;
    loop {
        ticks.tick().await;
        while core.leads() {
            let recalled = core.with_state(State::recalled);
            if recalled.to >= recalled.until {
                break;
            }
            match go_on(&core, recalled.to, recalled.until).await {
                Ok(to) if to >= recalled.until => {
                    tracing::info!("what earlier events named together is linked");
                }
                Ok(_) => {}
                // The journal may still be fetched from the others, or another node leads by now.
                Err(why) => {
                    if !std::mem::replace(&mut told, true) {
                        tracing::warn!(%why, "cannot link yet what earlier events named together; trying again");
                    }
                    break;
                }
            }
        }
    }
}

/// Reads some more events and has them linked. Returns how far it came.
async fn go_on(core: &Core, after: Revision, until: Revision) -> Result<Revision, String> {
    let journal = core.journal();
    let read = off_thread(move || read(&journal, after, until)).await;
    let (recall, purposes) = read.map_err(|error| error.to_string())??;
    let to = recall.to;
    // The first event with the meaning that a purpose has now is the one that gave it.
    let current = |(purpose, at): Purposes| {
        let same = core.with_state(|state| {
            let known = state.registry().get(&purpose.name);
            known.is_some_and(|it| it.schema_version == purpose.schema_version && it.since == 0)
        });
        same.then_some((purpose.name, at))
    };
    let dated: Vec<_> = purposes.into_iter().filter_map(current).collect();
    let dated = dated.chunks(PURPOSES_PER_REQUEST).map(|some| {
        Body::DatePurposes(DatePurposes {
            purposes: some.to_vec(),
        })
    });
    for body in dated.chain([Body::RecallLinks(recall)]) {
        let done = core.propose(&Proposal::by_cluster(body)).await;
        done.map_err(|error| error.to_string())?;
    }
    Ok(to)
}

/// A purpose as an event put it, and the event's revision.
type Purposes = (Purpose, Revision);

fn read(
    journal: &Journal,
    after: Revision,
    until: Revision,
) -> Result<(RecallLinks, Vec<Purposes>), String> {
    let leaves = journal.read(after + 1, until, FEED_READ_BYTES);
    let leaves = leaves.map_err(|error| error.to_string())?;
    let (mut persons, mut identifiers) = (BTreeMap::new(), 0);
    let mut purposes = Vec::new();
    let mut to = after;
    for (revision, leaf) in leaves {
        if identifiers + IDENTIFIERS > RECALLED_IDENTIFIERS {
            break;
        }
        let event = Event::decode(&leaf).map_err(|error| error.to_string())?;
        if let Some((namespace, tokens)) = named_together(&event) {
            identifiers += tokens.len();
            let of_namespace: &mut Vec<_> = persons.entry(namespace).or_default();
            of_namespace.push(tokens);
        }
        match event.detail {
            Detail::Created(create) => {
                purposes.extend(create.purposes.into_iter().map(|it| (it, revision)));
            }
            Detail::Purpose(purpose) => purposes.push((*purpose, revision)),
            _ => {}
        }
        to = revision;
    }
    if to == after {
        return Err(format!("the journal holds nothing after revision {after}"));
    }
    let recall = RecallLinks {
        after,
        to,
        persons: persons.into_iter().collect(),
    };
    Ok((recall, purposes))
}
