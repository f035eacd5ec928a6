//! Statistics for reports.
//!
//! A background task folds the journal into daily aggregates, which are kept in memory and rebuilt
//! after a restart. A query counts the few events that the task has not reached yet, and then sums
//! the days of its period. Neither takes the lock on the replicated state.

mod index;
mod summary;
#[cfg(test)]
mod tests;
mod trace;

use std::sync::Arc;

use refrain_base::clock::DAY_MS;
use refrain_domain::{
    Detail, Event, EventKind, Millis, Namespace, PurposeName, Registry, Revision, Signal,
};
use refrain_proof::merkle::Hash;
use refrain_proto::v1::GetStatisticsResponse;
use refrain_storage::journal::Journal;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout_at},
};

use self::{
    index::Index,
    trace::{RevisionCache, Trace},
};
use super::{Feed, FeedError, events, export::select_event};
use crate::limits;

pub type SharedIndex = Arc<Mutex<Index>>;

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
    /// Keeps the aggregates up to date, using at most a tenth of one CPU. Never returns.
    pub async fn maintain_statistics(self) {
        loop {
            sleep(limits::STATISTICS_INTERVAL).await;
            let mut index = Arc::clone(&self.statistics).lock_owned().await;
            let (size, _) = self.head();
            // After a snapshot is installed, older events may be missing until they are fetched.
            while index.revision < size && index.revision + 1 >= self.earliest() {
                let started_at = Instant::now();
                let counted = self.read(move |journal| count_batch(journal, &mut index, size));
                // The cause of a failure has been logged, and queries report it.
                if counted.await.is_err() {
                    sleep(limits::STATISTICS_RETRY_DELAY).await;
                }
                sleep(started_at.elapsed() * limits::STATISTICS_PAUSE_FACTOR).await;
                index = Arc::clone(&self.statistics).lock_owned().await;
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
        let index = timeout_at(deadline, Arc::clone(&self.statistics).lock_owned()).await;
        let mut index = index.map_err(|_| FeedError::Deadline)?;
        self.read(move |journal| {
            let (size, root) = journal.head();
            if size.saturating_sub(index.revision) > limits::MAX_STATISTICS_LAG {
                return Err(FeedError::StatisticsNotReady {
                    percent: index.revision * 100 / size,
                });
            }
            while index.revision < size {
                if Instant::now() >= deadline {
                    return Err(FeedError::Deadline);
                }
                count_batch(journal, &mut index, size)?;
            }
            Ok((index.summarize(&query), root))
        })
        .await
    }
}

/// Counts the next batch of events, up to revision `to`.
fn count_batch(journal: &Journal, index: &mut Index, to: Revision) -> Result<(), FeedError> {
    let (mut reads, mut revisions) = (0, RevisionCache::new());
    for event in events(journal, index.revision + 1, to)? {
        if reads >= limits::TRACE_READS_PER_BATCH {
            break;
        }
        reads += trace_violations(journal, index, &mut revisions, &event)?;
        let terms = if event.kind == EventKind::OverrideBegan {
            select_event(journal, event.clone(), None)?.and_then(|(_, terms)| terms)
        } else {
            None
        };
        index.add(&event, terms);
    }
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
            reads: 0,
        };
        let requests = trace.requests(opt_out, sample.token.token, &found.purpose)?;
        reads += trace.reads;
        if requests.is_none() || trace.is_exhausted() {
            index.mark_untraced(opt_out);
        }
        for request in requests.iter().flatten() {
            index.mark_violated(request, &found.purpose);
        }
    }
    Ok(reads)
}
