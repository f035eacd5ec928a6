//! Statistics for reports.
//!
//! A background task folds the journal into daily aggregates, which are kept in memory and saved
//! periodically. A query counts the few events that the task has not reached yet, and then sums
//! the days of its period. Neither takes the lock on the replicated state.
//!
//! The task uses at most a tenth of one CPU. The aggregates are saved with the hash of the last
//! counted event, and include an index of the events that name a person outside their history.

mod file;
mod index;
pub mod mentions;
mod summary;
#[cfg(test)]
mod tests;
mod trace;

use std::sync::Arc;

use refrain_base::{clock::DAY_MS, off_thread};
use refrain_domain::{
    Detail, Event, EventKind, Millis, Namespace, PurposeName, Registry, Revision, Signal, Tally,
};
use refrain_proof::{merkle::Hash, tiles::entry_hash};
use refrain_proto::v1::GetStatisticsResponse;
use refrain_storage::{files::Files, journal::Journal};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout_at},
};

use self::{
    index::Index,
    trace::{RevisionCache, Trace},
};
use super::{Feed, FeedError, events, export::select_event, feed_error};
use crate::limits;

pub type SharedIndex = Arc<Mutex<Statistics>>;

/// The period and the filters of a query. See `v1::GetStatisticsRequest`.
pub struct StatisticsQuery {
    pub since: Millis,
    pub until: Millis,
    pub namespace: Option<Namespace>,
    pub purposes: Vec<PurposeName>,
    pub signal: Option<Signal>,
    /// Resolves renamed purposes and their ancestors.
    pub registry: Arc<Registry>,
}

impl Feed {
    /// Loads the saved aggregates, and then keeps them up to date, using at most a tenth of one
    /// CPU. Never returns.
    pub async fn maintain_statistics(self, files: Arc<dyn Files>) {
        let mut shared = Arc::clone(&self.statistics).lock_owned().await;
        let source = Arc::clone(&files);
        shared.loaded = off_thread(move || load(&*source)).await.unwrap_or_default();
        let mut saved =
            (shared.loaded.as_ref().map_or(0, |(index, _)| index.revision), Instant::now());
        drop(shared);
        loop {
            let mut shared = Arc::clone(&self.statistics).lock_owned().await;
            let (size, counted) = (self.journal.size(), shared.revision());
            let unsaved = counted.abs_diff(saved.0);
            let is_due = unsaved >= limits::STATISTICS_SAVE_EVENTS
                || unsaved > 0 && saved.1.elapsed() >= limits::STATISTICS_SAVE_INTERVAL;
            // After a snapshot is installed, older events may be missing until they are fetched.
            let can_count = counted < size && counted + 1 >= self.earliest();
            if !is_due && !can_count {
                drop(shared);
                sleep(limits::STATISTICS_INTERVAL).await;
                continue;
            }
            let (started_at, files) = (Instant::now(), Arc::clone(&files));
            let step = self.read(move |journal| {
                let index = shared.index(journal)?;
                if !is_due {
                    return count_batch(journal, index, size);
                }
                let encoded = index.encode(leaf_hash(journal, index.revision)?.unwrap_or_default());
                drop(shared);
                if let Err(error) = encoded.and_then(|body| file::ENVELOPE.save(&*files, file::FILE, &body)) {
                    tracing::warn!(%error, "cannot save the statistics; a restart will recount them");
                }
                Ok(())
            });
            // The cause of a failure has been logged, and queries report it.
            let failed = step.await.is_err();
            if is_due {
                saved = (counted, Instant::now());
            }
            sleep(started_at.elapsed() * limits::STATISTICS_PAUSE_FACTOR).await;
            if failed {
                sleep(limits::STATISTICS_RETRY_DELAY).await;
            } else if counted + limits::STATISTICS_BATCH_EVENTS >= size {
                sleep(limits::STATISTICS_INTERVAL).await;
            }
        }
    }

    /// Returns the statistics over all events that this node has, and the Merkle root of those
    /// events.
    pub async fn statistics(
        &self,
        query: StatisticsQuery,
        deadline: Instant,
    ) -> Result<(GetStatisticsResponse, Hash), FeedError> {
        self.with_index(deadline, move |index, _, root| Ok((index.summarize(&query), root))).await
    }

    /// Pairs each event with the tally of its request, which for a copied opt-out is the original.
    pub(crate) async fn tallies(
        &self,
        events: Vec<Event>,
        deadline: Instant,
    ) -> Result<Vec<(Event, Option<Tally>)>, FeedError> {
        self.with_index(deadline, move |index, journal, _| {
            // The original of a copy matters only if it was violated.
            let has_violated = index.days.values().any(|day| !day.violated.is_empty());
            let mut revisions = RevisionCache::new();
            let with_tally = |event: Event| {
                let mut trace = Trace {
                    journal,
                    ranges: &index.id_ranges,
                    revisions: &mut revisions,
                    until: event.revision,
                    expects_tallies: false,
                    reads: 0,
                };
                let request = if has_violated { trace.original(event.clone())? } else { None };
                let tally = index.tally_with_violations(request.as_ref().unwrap_or(&event));
                Ok((event, tally))
            };
            events.into_iter().map(with_tally).collect()
        })
        .await
    }

    /// Counts the events that the background task has not reached, and then calls `query` with the
    /// index, the journal and the Merkle root of all events.
    pub(crate) async fn with_index<T: Send + 'static>(
        &self,
        deadline: Instant,
        query: impl FnOnce(&Index, &Journal, Hash) -> Result<T, FeedError> + Send + 'static,
    ) -> Result<T, FeedError> {
        let shared = timeout_at(deadline, Arc::clone(&self.statistics).lock_owned()).await;
        let mut shared = shared.map_err(|_| FeedError::Deadline)?;
        self.read(move |journal| {
            let (index, (size, root)) = (shared.index(journal)?, journal.head());
            if size.saturating_sub(index.revision) > limits::MAX_STATISTICS_LAG {
                return Err(FeedError::StatisticsNotReady { percent: index.revision * 100 / size });
            }
            while index.revision < size {
                if Instant::now() >= deadline {
                    return Err(FeedError::Deadline);
                }
                count_batch(journal, index, size)?;
            }
            query(index, journal, root)
        })
        .await
    }
}

#[derive(Default)]
pub struct Statistics {
    index: Index,
    /// The saved index and the hash of its last event, until they have been compared with the
    /// journal. That has to wait, because a restarted node first replays its log.
    loaded: Option<(Index, Hash)>,
}

impl Statistics {
    fn revision(&self) -> Revision {
        self.loaded.as_ref().map_or(&self.index, |(index, _)| index).revision
    }

    /// Returns the index, which is the saved one if that matches the journal.
    fn index(&mut self, journal: &Journal) -> Result<&mut Index, FeedError> {
        if let Some((loaded, hash)) = &self.loaded {
            let matches = leaf_hash(journal, loaded.revision)? == Some(*hash);
            match self.loaded.take() {
                Some((loaded, _)) if matches => self.index = loaded,
                _ => tracing::warn!("the saved statistics do not match the journal; recounting"),
            }
        }
        Ok(&mut self.index)
    }
}

fn load(files: &dyn Files) -> Option<(Index, Hash)> {
    let body = file::ENVELOPE.load(files, file::FILE).transpose()?;
    let loaded = body.ok().and_then(|body| Index::decode(&body));
    if loaded.is_none() {
        tracing::warn!("the saved statistics are unreadable; recounting");
    }
    loaded
}

fn leaf_hash(journal: &Journal, revision: Revision) -> Result<Option<Hash>, FeedError> {
    let leaves =
        journal.read(revision, revision, 0).map_err(|error| feed_error(&error, revision))?;
    Ok(leaves.first().map(|(_, leaf)| entry_hash(leaf)))
}

/// Counts the next batch of events, up to revision `to`.
fn count_batch(journal: &Journal, index: &mut Index, to: Revision) -> Result<(), FeedError> {
    let (mut reads, mut revisions) = (0, RevisionCache::new());
    let batch = events(journal, index.revision + 1, to)?;
    for event in &batch.events {
        if reads >= limits::TRACE_READS_PER_BATCH {
            return Ok(());
        }
        index.skip_to(event.revision);
        reads += trace_violations(journal, index, &mut revisions, event)?;
        let terms = if event.kind == EventKind::OverrideBegan {
            let resets: Vec<_> = index.time_resets.keys().copied().collect();
            select_event(journal, event.clone(), None, &resets)?.and_then(|(_, terms)| terms)
        } else {
            None
        };
        index.add(event, terms.as_ref());
    }
    index.skip_to(batch.next);
    Ok(())
}

/// Marks the requests that a violation event violates. Returns the number of journal reads.
fn trace_violations(
    journal: &Journal,
    index: &mut Index,
    revisions: &mut RevisionCache,
    event: &Event,
) -> Result<usize, FeedError> {
    let Detail::Violations(found) = &event.detail else {
        return Ok(0);
    };
    let mut reads = 0;
    for sample in &found.samples {
        let Some(opt_out) = sample.opt_out else {
            continue;
        };
        let mut trace = Trace {
            journal,
            ranges: &index.id_ranges,
            revisions,
            until: event.revision,
            expects_tallies: !index.skipped.is_empty(),
            reads: 0,
        };
        let requests = trace.requests(opt_out, sample.token.token, &found.purpose)?;
        reads += trace.reads;
        if requests.is_none() || trace.is_exhausted() {
            index.mark_untraced(opt_out.timestamp().min(event.received_at));
        }
        for request in requests.iter().flatten() {
            index.mark_violated(request, &found.purpose);
        }
    }
    Ok(reads)
}
