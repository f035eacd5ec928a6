//! The task behind live stamps: follows the events, and keeps asking the cluster for its revision.

use futures::{
    StreamExt as _,
    future::{BoxFuture, OptionFuture},
};
use refrain_proto::v1::{EventKind, ListPurposesResponse, ListStampKeysResponse, WatchRequest};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{
    floors::Floors,
    ledger::{Lost, Moment},
    reader,
    shared::Shared,
};
use crate::{Error, Seen, call::Backoff, settings::Limits};

/// Follows for ever. Whatever breaks is begun anew; until then nothing is a go-ahead.
pub(super) async fn run(shared: &Shared) {
    let settings = &shared.how.client.0.settings;
    let mut backoff = Backoff::new(settings);
    loop {
        let Lost(why) = match begin(shared).await {
            Ok(()) => {
                backoff = Backoff::new(settings);
                follow(shared).await
            }
            Err(lost) => lost,
        };
        shared.learn(|known| known.ledger.lose(why));
        sleep(backoff.next()).await;
    }
}

/// What the cluster answered: its keys with its revision, and the registry if that was asked for.
struct Answer {
    /// Taken before the question: changes that were acknowledged by then are in the answer.
    asked: Moment,
    keys: Result<ListStampKeysResponse, Error>,
    registry: Option<Result<ListPurposesResponse, Error>>,
}

async fn ask(shared: &Shared, with_registry: bool) -> Answer {
    let asked = shared.now();
    let client = &shared.how.client;
    // A later answer would be too old to be of use. Until then, each endpoint gets its turn.
    let limits = Limits {
        call: shared.how.bound,
        attempt: shared.how.bound / client.0.endpoints.turns(),
    };
    let keys = client.stamp_keys_within(limits).await;
    let registry = if with_registry {
        Some(client.purposes_within(limits).await)
    } else {
        None
    };
    Answer {
        asked,
        keys,
        registry,
    }
}

/// Takes in an answer, and returns the cluster's revision. Without an answer nothing changes, and what is known gets older.
fn learn(shared: &Shared, answer: Answer) -> Result<u64, Error> {
    shared.learn(|known| {
        match answer.registry {
            Some(Ok(registry)) => known.floors = Ok(Floors::of(registry)),
            Some(Err(error)) => known.floors = Err(error.to_string()),
            None => {}
        }
        let keys = answer.keys?;
        let set = reader::key_set(&keys, known.ledger.time(answer.asked));
        known.keys = set.map(Into::into).map_err(|error| error.to_string());
        Ok(keys.revision)
    })
}

/// Whether another cluster answers than the one that is watched: its revisions stand for other events.
fn is_of_another(shared: &Shared, answer: &Answer) -> bool {
    let known = shared.known();
    let watched = known.keys.as_ref().ok().map(|keys| keys.cluster_id());
    let answers = answer.keys.as_ref().ok().map(|keys| &keys.cluster_id);
    watched
        .zip(answers)
        .is_some_and(|(one, other)| one != *other)
}

/// Begins at the cluster's revision.
async fn begin(shared: &Shared) -> Result<(), Lost> {
    let answer = ask(shared, true).await;
    let revision = learn(shared, answer).map_err(|error| Lost(error.to_string()))?;
    shared.learn(|known| known.ledger.begin(revision));
    Ok(())
}

/// Follows until something is lost.
async fn follow(shared: &Shared) -> Lost {
    let mut feed = shared.how.client.watch(request(shared));
    let mut beats = interval(shared.how.heartbeat);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut asking: Option<BoxFuture<'_, Answer>> = None;
    loop {
        tokio::select! {
            seen = feed.next() => {
                let seen = match seen {
                    Some(Ok(seen)) => seen,
                    Some(Err(error)) => return Lost(error.to_string()),
                    None => return Lost("the watch ended".to_owned()),
                };
                let now = shared.now();
                if let Err(lost) = shared.learn(|known| known.ledger.observe(&seen, now)) {
                    return lost;
                }
                if changes_keys_or_floors(&seen) {
                    beats.reset_immediately();
                }
            }
            Some(answer) = OptionFuture::from(asking.as_mut()) => {
                asking = None;
                if is_of_another(shared, &answer) {
                    return Lost("another cluster answers: it was restored from a backup".to_owned());
                }
                let asked = answer.asked;
                if let Ok(revision) = learn(shared, answer)
                    && let Err(lost) = shared.learn(|known| known.ledger.confirm(asked, revision))
                {
                    return lost;
                }
            }
            _ = beats.tick(), if asking.is_none() => {
                let (behind, floors_known) = {
                    let known = shared.known();
                    (known.ledger.is_behind(shared.now()), known.floors().is_ok())
                };
                asking = Some(Box::pin(ask(shared, !floors_known)));
                if behind {
                    // The watched node may be cut off from the others. By now, the client prefers one that answers.
                    feed = shared.how.client.watch(request(shared));
                }
            }
        }
    }
}

/// A watch of everything after what was seen.
fn request(shared: &Shared) -> WatchRequest {
    let how = &shared.how;
    WatchRequest {
        from_revision: shared.known().ledger.seen() + 1,
        namespaces: how.namespaces.iter().cloned().collect(),
        heartbeat_interval_ms: u32::try_from(how.heartbeat.as_millis()).unwrap_or(u32::MAX),
        ..WatchRequest::default()
    }
}

/// Whether to ask the cluster at once.
fn changes_keys_or_floors(seen: &Seen) -> bool {
    let Seen::Event(event) = seen else {
        return false;
    };
    matches!(
        event.kind(),
        EventKind::StampKey | EventKind::Purpose | EventKind::SchemaFloor
    )
}
