//! An event watch that survives connection and node failures.

use std::time::Duration;

use futures::stream::BoxStream;
use refrain_proto::v1::{
    Event, Heartbeat, Standing, WatchRequest, WatchResponse, watch_response::Item,
};
use tokio::time::sleep;
use tonic::Code;

use super::{
    Client,
    error::{Error, SideEffect, reason},
    settings::WAIT_MAX,
    stream::{ResumableStream, StreamTimeouts},
};
use crate::limits;

/// Number of heartbeat intervals without an item after which the watch reconnects. The timeout is
/// at least [`MIN_IDLE_TIMEOUT`].
const IDLE_HEARTBEATS: u32 = 3;
const MIN_IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// An item delivered by a watch.
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all items use the large `Event` variant, so \
    boxing would not save memory"
)]
#[derive(Debug, Clone, PartialEq)]
pub enum Seen {
    /// An event. Events are delivered exactly once, in revision order.
    Event(Event),
    /// A progress notification. All matching events up to its revision have been delivered.
    Heartbeat(Heartbeat),
    /// A preference from the initial snapshot. Only delivered if the request sets `snapshot`.
    Standing(Standing),
    /// Marks the end of the snapshot and contains the revision at which it was taken. The events
    /// after that revision follow.
    Synced(u64),
    /// The stream was interrupted and resumes automatically. No action is required unless
    /// `from_the_start` is set.
    Interrupted {
        /// A description of the error.
        why: String,
        /// Whether the interruption occurred during the snapshot, which now restarts from the
        /// beginning. If `true`, discard the snapshot items received so far.
        from_the_start: bool,
    },
}

impl Client {
    /// Watches the cluster's events.
    ///
    /// Once the watch is open, it reconnects indefinitely, to another endpoint if necessary, and
    /// resumes after the last revision received.
    ///
    /// # Errors
    ///
    /// The stream ends only on an error. It fails if no endpoint accepts the initial request within
    /// the deadline, or if the server returns a non-retryable error. `REVISION_COMPACTED` is
    /// returned only after every endpoint has reported it.
    pub fn watch(&self, mut request: WatchRequest) -> BoxStream<'static, Result<Seen, Error>> {
        self.set_service(&mut request.service, &mut request.schema_version);
        let client = self.clone();
        // With an explicit interval, the node starts with the position to resume from.
        if request.heartbeat_interval_ms == 0 {
            request.heartbeat_interval_ms = limits::DEFAULT_WATCH_HEARTBEAT_MS;
        }
        let heartbeat = Duration::from_millis(request.heartbeat_interval_ms.into());
        let timeouts = StreamTimeouts {
            open: self.0.settings.timeouts.attempt,
            idle: (heartbeat * IDLE_HEARTBEATS).max(MIN_IDLE_TIMEOUT),
            first_item: Some(WAIT_MAX),
            progress: WAIT_MAX,
        };
        Box::pin(async_stream::try_stream! {
            let mut feed = ResumableStream::new(&client, SideEffect::Read, timeouts);
            let mut position = Position { request, in_snapshot: false };
            let mut started = false;
            loop {
                let error = match feed
                    .attempt(&position.request)
                    .await
                {
                    Ok(WatchResponse { item: Some(item) }) => {
                        if let Some(seen) = position.advance(item) {
                            yield seen;
                        }
                        continue;
                    }
                    // Fail on an unrecognized item. It could be an event, so skipping it could lose
                    // data.
                    Ok(WatchResponse { item: None }) => Error::local(
                        Code::Unimplemented,
                        reason::ANSWER_INVALID,
                        "the watch delivered an item that this client does not support; upgrade \
                         the client",
                    ),
                    Err(error) => error,
                };
                started |= feed.is_open();
                let wait = feed.retry_delay(&error)?;
                if started {
                    yield Seen::Interrupted {
                        why: error.to_string(),
                        from_the_start: std::mem::take(&mut position.in_snapshot),
                    };
                }
                sleep(wait).await;
            }
        })
    }
}

/// The resume position of a watch.
struct Position {
    /// The request that resumes the watch after the last item received.
    request: WatchRequest,
    /// Whether a snapshot is in progress.
    in_snapshot: bool,
}

impl Position {
    /// Advances the position past `item`. Returns `None` for a duplicate event, and for the
    /// heartbeat that only provides the initial position.
    fn advance(&mut self, item: Item) -> Option<Seen> {
        match item {
            Item::Event(event) if event.revision < self.request.from_revision => None,
            Item::Event(event) => {
                self.advance_past(event.revision);
                Some(Seen::Event(event))
            }
            Item::Heartbeat(heartbeat) => {
                let is_initial = self.request.from_revision == 0 && !self.request.snapshot;
                if !self.request.snapshot {
                    self.advance_past(heartbeat.revision);
                }
                (!is_initial).then_some(Seen::Heartbeat(heartbeat))
            }
            Item::Standing(standing) => {
                self.in_snapshot = true;
                Some(Seen::Standing(standing))
            }
            Item::Synced(synced) => {
                self.in_snapshot = false;
                self.request.snapshot = false;
                self.advance_past(synced.revision);
                Some(Seen::Synced(synced.revision))
            }
        }
    }

    fn advance_past(&mut self, revision: u64) {
        self.request.from_revision = self.request.from_revision.max(revision + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn initial_heartbeat_sets_the_position_without_being_delivered() {
        let mut position = Position { request: WatchRequest::default(), in_snapshot: false };
        let initial = Heartbeat { revision: 7, sent_at: None };
        assert_eq!(position.advance(Item::Heartbeat(initial)), None);
        assert_eq!(position.request.from_revision, 8);
    }
}
