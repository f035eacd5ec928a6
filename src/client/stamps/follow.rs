//! The background task for `LiveStamps`, which watches events and polls the cluster's revision.

use futures::{
    StreamExt as _,
    future::{BoxFuture, OptionFuture},
};
use refrain_proto::v1::{EventKind, ListPurposesResponse, ListStampKeysResponse, WatchRequest};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{
    floors::Floors,
    ledger::{Moment, WatchLost},
    reader,
    shared::Shared,
};
use crate::{Error, Seen, call::Backoff, settings::CallTimeouts};

/// Runs the watch indefinitely, and restarts it with backoff after a failure. All stamps are denied
/// until the watch is live again.
pub(super) async fn run(shared: &Shared) {
    let settings = &shared.options.client.0.settings;
    let mut backoff = Backoff::new(settings);
    loop {
        let WatchLost(reason) = match start(shared).await {
            Ok(()) => {
                backoff = Backoff::new(settings);
                follow(shared).await
            }
            Err(lost) => lost,
        };
        shared.update(|view| view.ledger.invalidate(reason));
        sleep(backoff.next()).await;
    }
}

/// The result of one poll: the stamp keys, the cluster's revision and, if requested, the registry.
struct PollResult {
    /// The time just before the request was sent. The response reflects all writes acknowledged by
    /// then.
    sent_at: Moment,
    keys: Result<ListStampKeysResponse, Error>,
    registry: Option<Result<ListPurposesResponse, Error>>,
}

async fn poll_cluster(shared: &Shared, with_registry: bool) -> PollResult {
    let sent_at = shared.now();
    let client = &shared.options.client;
    // A response is useless once it is older than `max_staleness`, so use that duration as the call
    // timeout. Give each attempt only a share of the timeout, to leave time for failover.
    let timeouts = CallTimeouts {
        call: shared.options.max_staleness,
        attempt: shared.options.max_staleness / client.0.endpoints.attempts_per_deadline(),
    };
    let keys = client.stamp_keys_with_timeouts(timeouts).await;
    let registry =
        if with_registry { Some(client.purposes_with_timeouts(timeouts).await) } else { None };
    PollResult { sent_at, keys, registry }
}

/// Stores the result of a poll and returns the cluster's revision. If the poll failed, the
/// previously fetched keys remain in use, and the time at which they were fetched is not updated.
fn apply_poll(shared: &Shared, result: PollResult) -> Result<u64, Error> {
    shared.update(|view| {
        match result.registry {
            Some(Ok(registry)) => view.floors = Ok(Floors::from_registry(registry)),
            Some(Err(error)) => view.floors = Err(error.to_string()),
            None => {}
        }
        let keys = result.keys?;
        let set = reader::key_set(&keys, view.ledger.time(result.sent_at));
        view.keys = set.map(Into::into).map_err(|error| error.to_string());
        Ok(keys.revision)
    })
}

/// Returns whether the poll was answered by a different cluster than the one being watched.
/// Revisions from different clusters cannot be compared.
fn is_different_cluster(shared: &Shared, result: &PollResult) -> bool {
    let view = shared.view();
    let watched = view.keys.as_ref().ok().map(|keys| keys.cluster_id());
    let responding = result.keys.as_ref().ok().map(|keys| &keys.cluster_id);
    watched.zip(responding).is_some_and(|(one, other)| one != *other)
}

/// Resets the ledger to start at the cluster's current revision.
async fn start(shared: &Shared) -> Result<(), WatchLost> {
    let result = poll_cluster(shared, true).await;
    let revision = apply_poll(shared, result).map_err(|error| WatchLost(error.to_string()))?;
    shared.update(|view| view.ledger.begin(revision));
    Ok(())
}

/// Processes events and polls the cluster until the watch fails or becomes inconsistent.
async fn follow(shared: &Shared) -> WatchLost {
    let mut feed = shared.options.client.watch(watch_request(shared));
    let mut ticker = interval(shared.options.heartbeat);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut in_flight: Option<BoxFuture<'_, PollResult>> = None;
    loop {
        tokio::select! {
            item = feed.next() => {
                let item = match item {
                    Some(Ok(item)) => item,
                    Some(Err(error)) => return WatchLost(error.to_string()),
                    None => return WatchLost("the watch ended".to_owned()),
                };
                let now = shared.now();
                if let Err(lost) = shared.update(|view| view.ledger.observe(&item, now)) {
                    return lost;
                }
                if changes_keys_or_floors(&item) {
                    ticker.reset_immediately();
                }
            }
            Some(result) = OptionFuture::from(in_flight.as_mut()) => {
                in_flight = None;
                if is_different_cluster(shared, &result) {
                    return WatchLost("the cluster ID has changed: the cluster was restored from a \
                         backup".to_owned());
                }
                let sent_at = result.sent_at;
                if let Ok(revision) = apply_poll(shared, result)
                    && let Err(lost) = shared.update(|view| view.ledger.confirm(sent_at, revision))
                {
                    return lost;
                }
            }
            _ = ticker.tick(), if in_flight.is_none() => {
                let (behind, floors_known) = {
                    let view = shared.view();
                    (view.ledger.is_behind(shared.now()), view.floors().is_ok())
                };
                in_flight = Some(Box::pin(poll_cluster(shared, !floors_known)));
                if behind {
                    // The watch is lagging, so its node may be partitioned from the cluster. Reopen
                    // the watch on the endpoint that is currently answering the polls.
                    feed = shared.options.client.watch(watch_request(shared));
                }
            }
        }
    }
}

/// Builds a request for all events after the last revision seen.
fn watch_request(shared: &Shared) -> WatchRequest {
    let options = &shared.options;
    WatchRequest {
        from_revision: shared.view().ledger.seen() + 1,
        namespaces: options.namespaces.iter().cloned().collect(),
        heartbeat_interval_ms: u32::try_from(options.heartbeat.as_millis()).unwrap_or(u32::MAX),
        ..WatchRequest::default()
    }
}

/// Returns whether a watch item changes the stamp keys or schema floors. Such a change requires an
/// immediate poll.
fn changes_keys_or_floors(item: &Seen) -> bool {
    let Seen::Event(event) = item else {
        return false;
    };
    matches!(event.kind(), EventKind::StampKey | EventKind::Purpose | EventKind::SchemaFloor)
}
