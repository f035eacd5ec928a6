//! Watchers that follow the event feed across reconnects, and helpers that read a node's whole
//! journal.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use refrain::proto::v1::{MembershipAct, watch_response::Item};
use test_support::{
    invariants::history::{Filter, Journal, Node, Revision, WatchItem},
    workload::feed::{Feed, process_item},
};
use tokio::time::sleep;
use tonic::Status;

use crate::record::{Phase, SharedRecord};
use crate::world::channel;

/// Time without a message after which a stream is considered dead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Follows the feed from the first revision, reconnecting to random nodes, until it reaches the
/// run's final revision.
pub async fn watch(nodes: usize, filter: Filter, record: SharedRecord, mut random: StdRng) {
    while record.borrow().phase == Phase::Forming {
        sleep(Duration::from_millis(50)).await;
    }
    let watch = record.borrow_mut().watch(filter.clone());
    let mut from = 1;
    loop {
        let node = {
            let record = record.borrow();
            if record.phase >= Phase::Collecting && from > record.goal {
                break;
            }
            if record.phase == Phase::Done {
                return;
            }
            // During collection, connect only to current members, which must have every event.
            match record.phase {
                Phase::Collecting => record.members[random.random_range(0..record.members.len())],
                _ => random.random_range(0..nodes),
            }
        };
        if let Ok(stream) = Feed::open(channel(node), from, &filter, IDLE_TIMEOUT).await {
            let opened = WatchItem::Subscribed { node, from };
            record.borrow_mut().seen(watch, opened);
            follow(watch, &mut from, stream, &record, &mut random).await;
        }
        sleep(Duration::from_millis(random.random_range(10..200))).await;
    }
    let mut record = record.borrow_mut();
    record.history.watches[watch].reaches = record.goal;
}

async fn follow(
    watch: usize,
    from: &mut Revision,
    mut stream: Feed,
    record: &SharedRecord,
    random: &mut StdRng,
) {
    // Disconnect after a random number of items, to exercise resuming on another node.
    let mut left = random.random_range(20..400);
    while left > 0 {
        left -= 1;
        let item = stream.next().await;
        let mut record = record.borrow_mut();
        let step = process_item(item, from, &record.subjects, record.checked_up_to());
        if let Some(seen) = step.seen {
            record.seen(watch, seen);
        }
        if !step.keep_reading {
            return;
        }
    }
}

/// Reads a node's journal up to revision `goal` by watching from the first revision.
///
/// # Errors
/// Fails if the watch cannot be opened or ends early.
pub async fn journal(node: Node, goal: Revision, record: &SharedRecord) -> Result<Journal, Status> {
    let stream = Feed::open(channel(node), 1, &Filter::default(), IDLE_TIMEOUT).await?;
    let subjects = record.borrow().subjects.clone();
    stream.journal(node, goal, &subjects).await
}

/// Replays a node's membership events up to revision `goal`. Returns a map from each member's ID to
/// `true` if the member is a voter, or `false` otherwise.
///
/// # Errors
/// Fails if the watch cannot be opened or ends early.
pub async fn recorded_members(
    node: Node,
    goal: Revision,
) -> Result<BTreeMap<String, bool>, Status> {
    let mut stream = Feed::open(channel(node), 1, &Filter::default(), IDLE_TIMEOUT).await?;
    let mut members = BTreeMap::new();
    loop {
        let event = match stream.next().await? {
            Some(Item::Event(event)) => event,
            Some(Item::Heartbeat(beat)) if beat.revision >= goal => return Ok(members),
            Some(Item::Heartbeat(_)) => continue,
            Some(Item::Standing(_) | Item::Synced(_)) | None => {
                return Err(Status::unavailable("the stream ended"));
            }
        };
        let Some(change) = event.membership else {
            continue;
        };
        match change.act() {
            MembershipAct::Learner => members.insert(change.node_id, false),
            MembershipAct::Voter | MembershipAct::Founded => members.insert(change.node_id, true),
            MembershipAct::Removed | MembershipAct::RemovedByForce | MembershipAct::Unspecified => {
                members.remove(&change.node_id)
            }
        };
    }
}
