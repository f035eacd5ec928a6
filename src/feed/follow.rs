//! Watch streams, which deliver every event exactly once and in order, with backpressure from the
//! watcher.

use std::time::Duration;

use futures::Stream;
use refrain_base::Pacer;
use refrain_domain::{Revision, State};
use tokio::time::Instant;

use super::{Feed, FeedError, Filter, Item, events};
use crate::limits;

/// The reason that an idle watch wakes up.
enum Wakeup {
    NewEvents,
    Heartbeat,
    Stop,
}

impl Feed {
    /// Streams all matching events starting at revision `from`, including future events. Emits a
    /// heartbeat whenever the stream has been idle for the `heartbeat` interval.
    ///
    /// At most one batch of events is buffered. If the watcher is slow, further events are read
    /// from the journal on demand.
    pub fn follow(
        &self,
        from: Revision,
        mut filter: Filter,
        heartbeat: Duration,
    ) -> impl Stream<Item = Result<Item, FeedError>> + Send + use<> {
        let feed = self.clone();
        async_stream::try_stream! {
            let mut committed = feed.committed.clone();
            let mut next = from.max(1);
            let mut pacer = Pacer::start();
            let mut heartbeat_at = Instant::now() + heartbeat;
            loop {
                if feed.stop.is_cancelled() {
                    Err(FeedError::Stopping)?;
                }
                let last = *committed.borrow_and_update();
                if next > last {
                    match wait(&feed, &mut committed, heartbeat_at).await {
                        Wakeup::NewEvents => {}
                        Wakeup::Stop => Err(FeedError::Stopping)?,
                        Wakeup::Heartbeat => {
                            yield Item::Heartbeat(next - 1);
                            heartbeat_at = Instant::now() + heartbeat;
                        }
                    }
                    continue;
                }
                let batch = feed.read(move |journal| events(journal, next, last)).await?;
                for event in batch.events {
                    next = event.revision + 1;
                    filter.track_renames(&event);
                    if filter.matches(&event) {
                        yield Item::Event(Box::new(event));
                        heartbeat_at = Instant::now() + heartbeat;
                    } else if Instant::now() >= heartbeat_at {
                        yield Item::Heartbeat(next - 1);
                        heartbeat_at = Instant::now() + heartbeat;
                    } else {
                        pacer.pace().await;
                    }
                }
                next = batch.next;
                if Instant::now() >= heartbeat_at {
                    yield Item::Heartbeat(next - 1);
                    heartbeat_at = Instant::now() + heartbeat;
                }
            }
        }
    }
}

async fn wait(
    feed: &Feed,
    committed: &mut tokio::sync::watch::Receiver<Revision>,
    heartbeat_at: Instant,
) -> Wakeup {
    tokio::select! {
        changed = committed.changed() =>
            if changed.is_ok() { Wakeup::NewEvents } else { Wakeup::Stop },
        () = tokio::time::sleep_until(heartbeat_at) => Wakeup::Heartbeat,
        () = feed.stop.cancelled() => Wakeup::Stop,
    }
}

/// Streams the current preferences in `state` that match the filter, followed by `Item::Synced`.
///
/// Each batch takes a bounded amount of work, so a batch can be empty. The stream never waits, so
/// poll it off the runtime thread.
pub fn current(state: State, filter: Filter) -> impl Stream<Item = Vec<Item>> + Send {
    async_stream::stream! {
        let mut records = state.active_records().peekable();
        while records.peek().is_some() {
            let scanned = records.by_ref().take(limits::SNAPSHOT_BATCH_SCAN);
            let matching = scanned.filter(|preference| filter.matches_preference(preference));
            let batch = matching.take(limits::SNAPSHOT_BATCH_ITEMS).map(Item::Preference).collect();
            yield batch;
        }
        yield vec![Item::Synced(state.revision())];
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use refrain_domain::fixtures::{StateHarness, names, purpose};

    use super::*;

    #[tokio::test]
    async fn snapshot_is_batched_even_if_nothing_matches() {
        let mut harness = StateHarness::new();
        let purposes: Vec<_> = (0..80).map(|number| format!("p{number}")).collect();
        let purposes: Vec<_> = purposes.iter().map(String::as_str).collect();
        for name in &purposes {
            harness.put(purpose(name)).unwrap();
        }
        for person in 0..=u8::MAX {
            for named in purposes.chunks(40) {
                harness.opt_out(&[person], named).unwrap();
            }
        }
        let batch_sizes = async |wanted: &[&str]| {
            let filter = Filter {
                purposes: names(wanted),
                ..Filter::default()
            };
            let batches = current(harness.state.clone(), filter);
            batches.map(|batch| batch.len()).collect::<Vec<_>>().await
        };
        assert_eq!(batch_sizes(&["sale"]).await, [0, 0, 1]);
        let mut full = vec![limits::SNAPSHOT_BATCH_ITEMS; 80];
        full.push(1);
        assert_eq!(batch_sizes(&[]).await, full);
    }
}
