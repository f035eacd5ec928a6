//! A leader that cannot accept writes transfers leadership to a node that can.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use refrain_base::clock::Clock as _;
use refrain_domain::{AddNamespace, Body, Decision, Millis, Namespace, RequestId};

use super::cluster::{Node, cluster, default_deadline};
use super::disk_space::wait_for_health;
use super::proposals::proposal;
use crate::{AdminError, Unavailable, WriteError, peers::link::PeerLink};

/// Free space that is too low to accept writes.
const FULL: Option<u64> = Some(10 << 20);

fn current_leader(nodes: &[Node]) -> &Node {
    let (leader, _) = nodes[0].consensus.leader().unwrap();
    let mut nodes = nodes.iter();
    nodes.find(|node| node.consensus.node_id() == leader).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_continue_when_leader_disk_is_nearly_full() {
    let nodes = cluster(3).await;
    let full = current_leader(&nodes);
    full.files.set_free_bytes(FULL);
    wait_for_health(full, true, "disk_nearly_full").await;
    for subject in 0..30 {
        let via = &nodes[usize::from(subject) % 3];
        via.write(subject).await.unwrap();
        assert_eq!(full.decide(subject).await, Ok(Decision::Deny));
    }
    assert_ne!(current_leader(&nodes).consensus.node_id(), full.consensus.node_id());
    let alarms = nodes[0].consensus.status(default_deadline()).await.alarms;
    assert!(alarms.len() == 1 && alarms[0].contains("nearly full"), "{alarms:?}");
    full.files.set_free_bytes(None);
    wait_for_health(full, true, "ok").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn nearly_full_disks_reject_writes_but_serve_reads() {
    let nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    for node in &nodes {
        node.files.set_free_bytes(FULL);
        wait_for_health(node, true, "disk_nearly_full").await;
    }
    let why = Unavailable::DiskNearlyFull;
    for node in &nodes {
        assert_eq!(node.write(2).await, Err(WriteError::NotApplied { cause: why }));
        assert_eq!(node.decide(1).await, Ok(Decision::Deny));
        assert_eq!(node.decide(2).await, Ok(Decision::Allow));
    }
    nodes[1].files.set_free_bytes(None);
    tokio::time::timeout(Duration::from_secs(60), async {
        while nodes[0].write(2).await.is_err() {}
    })
    .await
    .expect("the node with free space did not take over");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_wrong_token_key_transfers_leadership() {
    let mut nodes = cluster(3).await;
    let wrong = nodes.pop().unwrap();
    let (address, log, files) = (wrong.peer.clone(), wrong.log.clone(), wrong.files.clone());
    drop(wrong);
    nodes[0].write(1).await.unwrap();
    let wrong = Node::start_on(&address, log, files, 8, 64 << 20).await;
    wait_for_health(&wrong, false, "token_key_mismatch").await;
    let id = wrong.consensus.node_id();
    // An explicit transfer makes the node leader despite its wrong token key.
    let transferred = nodes[0].consensus.transfer_leader(Some(id), default_deadline()).await;
    assert_eq!(transferred, Ok(id));
    for subject in 2..20 {
        let via = &nodes[usize::from(subject) % 2];
        via.write(subject).await.unwrap();
        assert_eq!(via.decide(subject).await, Ok(Decision::Deny));
    }
    assert_ne!(nodes[0].consensus.leader().unwrap().0, id);
    // This node has the wrong token key and would compute incorrect subject tokens, so writes sent
    // directly to it must fail.
    let why = Unavailable::TokenKeyMismatch;
    assert_eq!(wrong.write(1).await, Err(WriteError::NotApplied { cause: why }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_leader_clock_does_not_block_correct_clients() {
    let nodes = cluster(3).await;
    let behind = current_leader(&nodes);
    let minute = Duration::from_secs(60);
    let others =
        || nodes.iter().filter(|node| node.consensus.node_id() != behind.consensus.node_id());
    others().for_each(|node| node.clock.set_ahead(minute));
    // Use `AddNamespace`, because opt-outs are accepted regardless of the timestamp in their
    // request ID.
    let dated = |millis: Millis| {
        proposal(Body::AddNamespace(AddNamespace {
            request_id: RequestId::new(millis, [7; 10]),
            namespace: Namespace::parse("shop").unwrap(),
        }))
    };
    let good = others().next().unwrap();
    // The caller's clock agrees with the followers' clocks, and the leader's clock is a minute
    // behind.
    let accepted = async {
        loop {
            let proposal = dated(good.clock.now());
            match good.consensus.write(proposal, default_deadline()).await {
                Ok(_) => return,
                Err(error) => assert!(error.to_string().contains("ahead of the cluster's time")),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let accepted = tokio::time::timeout(Duration::from_secs(60), accepted).await;
    accepted.expect("writes from a caller with a correct clock are still rejected");
    // The slow leader uses the median, so it can accept the write before it steps down.
    let mut metrics = good.consensus.core.raft.metrics();
    let replaced = async {
        while good.consensus.leader().is_none_or(|(id, _)| id == behind.consensus.node_id()) {
            metrics.changed().await.unwrap();
        }
    };
    tokio::time::timeout(minute, replaced).await.unwrap();
    // When the node with the slow clock generates IDs, it corrects their timestamps to match the
    // other nodes' clocks.
    let near = behind.consensus.time_for_ids();
    assert!(near.0.abs_diff(good.clock.now().0) < 30_000, "{near:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_never_reports_itself_as_silent() {
    let nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let (leader, peer) = nodes[0].consensus.leader().unwrap();
    let follower = nodes.iter().find(|node| node.consensus.node_id() != leader);
    let core = &follower.unwrap().consensus.core;
    let vote = core.raft.metrics().borrow_watched().vote;
    let mut link = PeerLink::new(&core.peers, leader, &peer);
    assert!(link.confirm_leader(vote).await, "the leader should confirm its own vote");
    let last = link.probe_leader_silence(vote, Duration::from_millis(100)).await;
    assert_eq!(last, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_avoids_a_stopped_voter() {
    let mut nodes = cluster(3).await;
    let leader = current_leader(&nodes).consensus.clone();
    // Among equally current voters, the highest ID is the default successor.
    nodes.sort_by_key(|node| (!node.consensus.is_leader(), node.consensus.node_id()));
    let stopped = nodes.pop().unwrap();
    let stopped_id = stopped.consensus.node_id();
    stopped.stop().await;
    let term = || leader.raft.metrics().borrow_watched().current_term;
    let before = term();

    let named = leader.transfer_leader(Some(stopped_id), default_deadline()).await;
    assert!(matches!(named, Err(AdminError::Unreachable { .. })), "{named:?}");
    assert_eq!(term(), before);

    let chosen = leader.transfer_leader(None, default_deadline()).await;
    assert_eq!(chosen, Ok(nodes[1].consensus.node_id()));
}

/// A removal polls every remaining voter, including the leader that runs it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_described_itself_accepts_a_transfer() {
    let nodes = cluster(1).await;
    nodes[0].write(1).await.unwrap();
    let core = &nodes[0].consensus.core;
    let (id, peer, _) = core.members().remove(0);
    core.describe_member(id, &peer).await.unwrap();
    assert_eq!(core.loss_detector.ensure_can_vote(id, None), Ok(()));
}
