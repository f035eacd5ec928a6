//! Watch streams, which deliver every event exactly once and in order, with backpressure from the
//! watcher.

use std::{sync::Arc, time::Duration};

use futures::Stream;
use refrain_base::Pacer;
use refrain_domain::{Registry, Revision};
use tokio::time::Instant;

use super::{Feed, FeedError, Filter, Item, events};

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
    ///
    /// `current_registry` is called for each batch, so that the filter follows changes to
    /// `also_denied_by`.
    pub fn follow<R: Fn() -> Arc<Registry> + Send + 'static>(
        &self,
        from: Revision,
        mut filter: Filter,
        heartbeat: Duration,
        current_registry: R,
    ) -> impl Stream<Item = Result<Item, FeedError>> + Send + use<R> {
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
                let registry = current_registry();
                for event in batch.events {
                    next = event.revision + 1;
                    filter.track_renames(&event);
                    if filter.matches(&event, &registry) {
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
