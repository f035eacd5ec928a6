//! Backfills state from the events before a feature level. The leader scans the journal once for
//! each of these levels, in batches:
//!
//! - Level 3: links between identifiers that appeared in the same event, and the revision at which
//!   each purpose received its current definition.
//! - Level 16: the identifier types that have been written.
//!
//! It also scans the journal after a change that can affect many decisions, to rewrite the notices.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use refrain_base::{Pacer, off_thread};
use refrain_domain::{
    BackfillLinks, BackfillTypes, Body, Cost, DatePurposes, Detail, Event, JournalScan, Proposal,
    Purpose, Revision, State, Token, TypeHistory, linkable_identifiers,
};
use refrain_proof::tiles::is_marker;
use refrain_storage::journal::Journal;

use super::timer::ticks;
use crate::{
    core::Core,
    limits::{
        FEED_READ_BYTES, MAX_BACKFILL_IDENTIFIERS, MAX_IDENTIFIERS, MAX_PURPOSES_PER_REQUEST,
        MAX_VISITED_TOKENS, TASK_INTERVAL, TYPE_BACKFILL_EVENTS,
    },
};

pub async fn run(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    let mut warned = false;
    loop {
        ticks.tick().await;
        let mut visited = Visited::default();
        while core.is_leader() {
            let links = core.with_state(State::link_backfill);
            let types = core.with_state(State::type_backfill);
            let family = core.with_state(State::family_backfill);
            let (subject, scan, scanned) = if !links.is_done() {
                ("identifier links", links, backfill_links(&core, links).await)
            } else if !types.is_done() {
                ("identifier types", types, backfill_types(&core, types).await)
            } else if !family.is_done() {
                ("notices", family, backfill_family(&core, family, &mut visited).await)
            } else {
                break;
            };
            match scanned {
                Ok(to) if to >= scan.scan_until => {
                    tracing::info!("finished backfilling {subject} from earlier events");
                }
                Ok(_) => {}
                // Retry on the next tick. This node's journal may still be incomplete, or
                // leadership may have changed.
                Err(error) => {
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!(why = %error, "cannot backfill {subject} from \
                             earlier events yet; retrying");
                    }
                    break;
                }
            }
        }
    }
}

/// Backfills one batch of events. Returns the last revision processed.
async fn backfill_types(core: &Core, scan: JournalScan) -> Result<Revision, String> {
    let journal = core.journal();
    let read = off_thread(move || read_types(&journal, scan)).await;
    let batch = read.map_err(|error| error.to_string())??;
    let to = batch.to;
    let done = core.propose(&Proposal::internal(Body::BackfillTypes(batch))).await;
    done.map(|_| to).map_err(|error| error.to_string())
}

fn read_types(journal: &Journal, scan: JournalScan) -> Result<BackfillTypes, String> {
    let (mut found, mut entries, after) = (BTreeMap::new(), 0, scan.scanned_to);
    let (mut to, until) = (after, scan.scan_until.min(after + TYPE_BACKFILL_EVENTS));
    while to < until && entries < MAX_BACKFILL_IDENTIFIERS {
        for (revision, event) in events(journal, to, until)? {
            to = revision;
            if let Some(event) = event
                && let Some(namespace) = &event.namespace
            {
                let history = found.entry(namespace.clone()).or_insert_with(|| {
                    entries += 1;
                    TypeHistory {
                        namespace: namespace.clone(),
                        written: Vec::new(),
                        has_left_parent: false,
                    }
                });
                entries -= history.written.len();
                history.add(&event);
                entries += history.written.len();
            }
            if entries >= MAX_BACKFILL_IDENTIFIERS {
                break;
            }
        }
    }
    let found = found.into_values().collect();
    Ok(BackfillTypes { after, to, found })
}

/// The tokens that the latest batches of a scan for notices have covered.
#[derive(Default)]
struct Visited {
    /// The position and end of the scan if those batches have been applied.
    scan: (Revision, Revision),
    tokens: BTreeSet<(u16, Token)>,
}

/// Like [`backfill_types`], for the identifiers whose notices may be out of date.
async fn backfill_family(
    core: &Core,
    scan: JournalScan,
    visited: &mut Visited,
) -> Result<Revision, String> {
    let JournalScan { scanned_to: after, scan_until: spread_until } = scan;
    if visited.scan != (after, spread_until) || visited.tokens.len() > MAX_VISITED_TOKENS {
        visited.tokens.clear();
    }
    let journal = core.journal();
    let read = off_thread(move || events(&journal, after, spread_until)).await;
    let mut persons = BTreeMap::<_, Vec<_>>::new();
    let (mut identifiers, mut cost, mut pacer) = (0, Cost::default(), Pacer::start());
    let mut to = after;
    for (revision, event) in read.map_err(|error| error.to_string())?? {
        pacer.pace().await;
        if let Some(event) = event {
            if !cost.fits_entry() || identifiers + event.tokens.len() > MAX_BACKFILL_IDENTIFIERS {
                break;
            }
            let found =
                core.with_state(|state| state.tokens_to_spread(&event, &mut visited.tokens));
            if let Some((namespace, (tokens, work))) = event.namespace.zip(found) {
                identifiers += tokens.len();
                cost.work += work;
                persons.entry(namespace).or_default().push(tokens);
            }
        }
        to = revision;
    }
    visited.scan = (to, spread_until);
    let batch = BackfillLinks { after, to, persons: persons.into_iter().collect(), spread_until };
    let done = core.propose(&Proposal::internal(Body::BackfillLinks(batch))).await;
    done.map(|_| to).map_err(|error| error.to_string())
}

/// Reads at least one of the events that follow `after`. A removed event is `None`.
fn events(
    journal: &Journal,
    after: Revision,
    until: Revision,
) -> Result<Vec<(Revision, Option<Event>)>, String> {
    let leaves = journal.read(after + 1, until, FEED_READ_BYTES);
    let leaves = leaves.map_err(|error| error.to_string())?;
    if leaves.is_empty() {
        return Err(format!("the journal has no events after revision {after}"));
    }
    let events = leaves.into_iter().map(|(revision, leaf)| {
        let event = (!is_marker(&leaf)).then(|| Event::decode(&leaf));
        Ok((revision, event.transpose().map_err(|error| error.to_string())?))
    });
    events.collect()
}

/// Like [`backfill_types`], for feature level 3.
async fn backfill_links(core: &Core, scan: JournalScan) -> Result<Revision, String> {
    let journal = core.journal();
    let read = off_thread(move || read_links(&journal, scan.scanned_to, scan.scan_until)).await;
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
    let dated = dated
        .chunks(MAX_PURPOSES_PER_REQUEST)
        .map(|chunk| Body::DatePurposes(DatePurposes { purposes: chunk.to_vec() }));
    for body in dated.chain([Body::BackfillLinks(links)]) {
        let done = core.propose(&Proposal::internal(body)).await;
        done.map_err(|error| error.to_string())?;
    }
    Ok(to)
}

/// A purpose as defined by an event, with the event's revision.
type PurposeDefinition = (Purpose, Revision);

fn read_links(
    journal: &Journal,
    after: Revision,
    until: Revision,
) -> Result<(BackfillLinks, Vec<PurposeDefinition>), String> {
    let (mut persons, mut identifiers) = (BTreeMap::new(), 0);
    let mut purposes = Vec::new();
    let mut to = after;
    for (revision, event) in events(journal, after, until)? {
        if identifiers + MAX_IDENTIFIERS > MAX_BACKFILL_IDENTIFIERS {
            break;
        }
        to = revision;
        let Some(event) = event else { continue };
        if let Some((namespace, tokens)) = linkable_identifiers(&event) {
            identifiers += tokens.len();
            let of_namespace: &mut Vec<_> = persons.entry(namespace).or_default();
            of_namespace.push(tokens);
        }
        match event.detail {
            Detail::Created(create) => {
                purposes.extend(create.purposes.into_iter().map(|purpose| (purpose, revision)));
            }
            Detail::Purpose(purpose) => purposes.push((*purpose, revision)),
            _ => {}
        }
    }
    let links =
        BackfillLinks { after, to, persons: persons.into_iter().collect(), spread_until: 0 };
    Ok((links, purposes))
}
