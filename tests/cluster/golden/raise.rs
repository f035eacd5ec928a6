//! A three-node cluster of an earlier release raises its own feature level.

use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use refrain::node::domain::{Body, Command, MIN_SERVED_LEVEL};
use refrain::node::storage::log::{Change, Done, Log, LogEnds, LogEntry, Position};
use refrain::node::storage::{memory::MemoryFiles, space::DiskSpace};
use refrain::proto::v1::{StatusRequest, cluster_service_client::ClusterServiceClient};
use refrain_proto::persisted::{LogPayload, log_payload::Kind};
use serde_json::json;
use test_support::{channel, eventually, http};

use super::fixture::{Fixture, decision, email, until_ready};
use super::in_process::{LocalNode, Uplink, World};

/// The last leader under the earlier release. Only its log has the opt-out of [`TAIL`].
const LEADER: usize = 0;
/// The node that has every acknowledged write.
const FOLLOWER: usize = 1;
/// The node that lacks half of the acknowledged opt-outs.
const STRAGGLER: usize = 2;

const TAIL: &str = "tail@example.com";

/// A log that isolates its node just before it appends the raise, so that no peer receives it.
struct RaiseTrap {
    log: Arc<dyn Log>,
    uplink: Uplink,
    /// The index of the raise.
    sprung: Arc<OnceLock<u64>>,
}

fn is_raise(entry: &LogEntry) -> bool {
    let Some(Kind::Command(bytes)) = LogPayload::decode(entry.payload.clone()).unwrap().kind else {
        return false;
    };
    let commands = Command::decode_entry(bytes).unwrap();
    commands.iter().any(|command| matches!(command.body, Body::RaiseFeatureLevel(_)))
}

impl Log for RaiseTrap {
    fn submit(&self, change: Change, done: Done) -> Result<(), (io::Error, Done)> {
        if let Change::Append(entries) = &change
            && let Some(raise) = entries.iter().find(|entry| is_raise(entry))
        {
            self.uplink.cut();
            self.sprung.get_or_init(|| raise.index);
        }
        self.log.submit(change, done)
    }

    fn ends(&self) -> LogEnds {
        self.log.ends()
    }

    fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<LogEntry>> {
        self.log.read(range, max_bytes)
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        self.log.term_at(index)
    }

    fn vote(&self) -> Option<Bytes> {
        self.log.vote()
    }

    fn save_committed(&self, committed: Option<Position>) {
        self.log.save_committed(committed);
    }

    fn committed(&self) -> Option<Position> {
        self.log.committed()
    }

    fn durable(&self) -> u64 {
        self.log.durable()
    }

    fn bytes(&self) -> u64 {
        self.log.bytes()
    }

    fn enable_ring(&self) {
        self.log.enable_ring();
    }
}

/// Verifies that the nodes stopped at different entries, and returns the uncommitted last one.
async fn assert_uneven(fixture: &Fixture, world: &World<'_>) -> Position {
    let revisions = [STRAGGLER, FOLLOWER, LEADER].map(|index| {
        let state = fixture.read_stopped(&format!("cluster/{index}")).state;
        assert_eq!(state.feature_level(), fixture.expected.feature_level);
        state.revision()
    });
    assert!(revisions.is_sorted_by(|a, b| a < b), "{revisions:?}");
    let straggler = world.open_member(STRAGGLER).await.log;
    let follower = world.open_member(FOLLOWER).await.log;
    let leader = world.open_member(LEADER).await.log;
    let tail = leader.ends().last.unwrap();
    assert!(leader.committed() < Some(tail) && follower.ends().last < Some(tail));
    // A node starts by applying its log up to the stored commit index, which the first release does
    // not store.
    if fixture.expected.feature_level > 1 {
        assert!(straggler.committed() < follower.committed());
    }
    tail
}

async fn start(world: &World<'_>, index: usize) -> LocalNode {
    world.start_member(index, world.open_member(index).await, Uplink::default()).await
}

/// Starts the former leader, whose longer log wins the election. Kills it once it has stored the
/// raise, and returns the raise's index.
async fn kill_leader_during_raise(world: &World<'_>) -> u64 {
    let mut disk = world.open_member(LEADER).await;
    let log = Arc::clone(&disk.log);
    let uplink = Uplink::default();
    let sprung = Arc::new(OnceLock::new());
    disk.log =
        Arc::new(RaiseTrap { log: disk.log, uplink: uplink.clone(), sprung: Arc::clone(&sprung) });
    let _leader = world.start_member(LEADER, disk, uplink).await;
    let raise = eventually("the leader has stored the raise", || async {
        sprung.get().copied().filter(|raise| log.durable() >= *raise)
    })
    .await;
    assert!(log.committed().is_none_or(|(_, index)| index < raise));
    raise
}

/// Waits until all members have the same state and journal, and have shared their evidence keys.
/// Returns the feature level.
async fn until_converged(node: &LocalNode) -> u32 {
    let status = eventually("the members agree", || async {
        let mut client = ClusterServiceClient::new(channel(&node.client)?);
        let status = client.status(StatusRequest {}).await.ok()?.into_inner();
        let first = status.members.first()?;
        let agrees = status.members.iter().all(|member| {
            member.reachable
                && member.unreplicated_evidence == 0
                && member.hash_revision == first.revision
                && member.state_hash == first.state_hash
                && member.journal_root == first.journal_root
        });
        agrees.then_some(status)
    })
    .await;
    assert_eq!(status.members.len(), 3);
    assert_ne!(status.members[0].state_hash, "");
    status.feature_level
}

async fn assert_denied(node: &LocalNode, people: &[String]) {
    for person in people {
        let decided = eventually("a decision", || decision(&node.client, person, "analytics"));
        assert_eq!(decided.await, "deny", "{person}");
    }
}

async fn upgrade(fixture: Fixture) {
    let world = World::new(&fixture);
    let (tail_term, tail) = assert_uneven(&fixture, &world).await;
    let mut opted_out = fixture.expected.cluster.opted_out.clone();

    let disk = world.open_member(FOLLOWER).await;
    let log = Arc::clone(&disk.log);
    let follower = world.start_member(FOLLOWER, disk, Uplink::default()).await;
    if fixture.expected.feature_level < MIN_SERVED_LEVEL {
        let raise = kill_leader_during_raise(&world).await;
        assert!(raise > tail && log.term_at(raise).is_none());
    }
    // The next leader commits every entry that it has.
    if log.term_at(tail) == Some(tail_term) {
        opted_out.push(TAIL.to_owned());
    }

    // The other two nodes repeat the raise while the former leader is down.
    let straggler = start(&world, STRAGGLER).await;
    assert_denied(&straggler, &opted_out).await;
    let body =
        json!({ "identifiers": email("new@example.com"), "preferences": { "analytics": "out" } });
    eventually("an opt-out is committed", || async {
        let response = http::json(&*straggler.client, "PATCH", "/v1/default/preferences", &body);
        (response.await.json()["committed"] == true).then_some(())
    })
    .await;
    opted_out.push("new@example.com".to_owned());

    let leader = start(&world, LEADER).await;
    until_ready(&leader.client).await;
    let level = until_converged(&leader).await;
    assert_eq!(level, fixture.expected.feature_level.max(MIN_SERVED_LEVEL));
    for node in [&leader, &follower, &straggler] {
        assert_denied(node, &opted_out).await;
    }

    // Before level 9, only the node that received a consent could decrypt its evidence.
    drop(straggler);
    for node in [&leader, &follower] {
        for consent in &fixture.expected.cluster.consents {
            eventually("the evidence is readable", || async {
                consent.is_readable(&node.client).await.then_some(())
            })
            .await;
        }
    }
}

#[tokio::test]
async fn cluster_raises_itself_despite_uneven_logs_and_killed_leader() {
    stream::iter(Fixture::all()).for_each_concurrent(3, upgrade).await;
}

#[tokio::test]
async fn leader_with_full_disk_lets_another_node_raise() {
    let fixture = Fixture::unpack("d311e2d");
    let world = World::new(&fixture);
    let full = MemoryFiles::default();
    full.set_free_bytes(Some(1 << 20));
    let mut disk = world.open_member(LEADER).await;
    disk.space = Arc::new(DiskSpace::new(Arc::new(full), None));
    // Only this node can win the election, because its log is longer.
    let _leader = world.start_member(LEADER, disk, Uplink::default()).await;
    let follower = start(&world, FOLLOWER).await;
    assert_denied(&follower, &fixture.expected.cluster.opted_out).await;
}
