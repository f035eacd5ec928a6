//! Watch clients that resume after broken streams, and a reader for a node's whole journal.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use test_support::{
    invariants::history::{Filter, Journal, Node, Revision, WatchItem},
    workload::feed::{Feed, process_item},
};
use tokio::time::sleep;
use tonic::Status;

use crate::record::{Phase, SharedRecord};

/// Idle time after which a stream is considered dead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

async fn open(
    node: Node,
    from: Revision,
    filter: &Filter,
    record: &SharedRecord,
) -> Result<Feed, Status> {
    let address = record.lock().addresses[node].clone();
    let channel = address.and_then(|address| test_support::channel(&address));
    let channel = channel.ok_or_else(|| Status::unavailable("the node is down"))?;
    Feed::open(channel, from, filter, IDLE_TIMEOUT).await
}

/// Watches from revision 1, reconnecting to random nodes, until it reaches the run's final
/// revision.
pub async fn watch(filter: Filter, record: SharedRecord, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let nodes = record.lock().addresses.len();
    let watch = record.lock().watch(filter.clone());
    let mut from = 1;
    loop {
        let node = {
            let record = record.lock();
            if record.phase >= Phase::Collecting && from > record.goal {
                break;
            }
            // At the end of the run, connect only to current members, because only they are
            // required to have every event.
            match record.phase {
                Phase::Collecting => *record.members.choose(&mut random).unwrap(),
                Phase::Faults | Phase::Healing => random.random_range(0..nodes),
            }
        };
        if let Ok(stream) = open(node, from, &filter, &record).await {
            record.lock().seen(watch, WatchItem::Subscribed { node, from });
            let max_items = random.random_range(20..400);
            follow(watch, &mut from, stream, &record, max_items).await;
        }
        sleep(Duration::from_millis(random.random_range(10..200))).await;
    }
    let mut record = record.lock();
    record.history.watches[watch].reaches = record.goal;
}

/// Reads at most `max_items` items from one stream. The limit makes watchers disconnect and resume
/// on other nodes.
async fn follow(
    watch: usize,
    from: &mut Revision,
    mut stream: Feed,
    record: &SharedRecord,
    max_items: usize,
) {
    for _ in 0..max_items {
        let item = stream.next().await;
        let mut record = record.lock();
        let update = process_item(item, from, &record.subjects, record.last_checked_revision());
        if let Some(seen) = update.seen {
            record.seen(watch, seen);
        }
        if !update.keep_reading {
            return;
        }
    }
}

/// Reads a node's journal up to `goal` by watching from revision 1.
///
/// # Errors
/// Fails if the node is down or the stream fails.
pub async fn journal(node: Node, goal: Revision, record: &SharedRecord) -> Result<Journal, Status> {
    let stream = open(node, 1, &Filter::default(), record).await?;
    let subjects = record.lock().subjects.clone();
    stream.journal(node, goal, &subjects).await
}
