//! Tests for quorum loss and for interrupted membership changes.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, RaftMetrics};
use tokio::time::{Instant, timeout};

use super::cluster::{TIMEOUT, cluster, operator};
use crate::{
    errors::{AdminError, Unavailable},
    raft::types::Types,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn removal_without_quorum_fails_and_raises_alarm() {
    let mut nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let (leader, _) = nodes[0].consensus.leader().unwrap();
    let at = nodes.iter().position(|node| node.consensus.node_id() == leader);
    let last = nodes.swap_remove(at.unwrap());
    let stopped_id = nodes[0].consensus.node_id();
    drop(nodes);
    for force in [false, true] {
        let deadline = Instant::now() + Duration::from_secs(4);
        let result = last.consensus.remove(stopped_id, force, &operator(), deadline).await;
        let expected = AdminError::from(Unavailable::NoQuorum);
        assert_eq!(result, Err(expected), "forced: {force}");
    }
    let status = last.consensus.status(Instant::now() + Duration::from_secs(5));
    let alarms = status.await.alarms;
    let has_alarm = alarms
        .iter()
        .any(|alarm| alarm.starts_with("NO QUORUM") || alarm.starts_with("no leader is known"));
    assert!(has_alarm, "{alarms:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_removal_is_completed() {
    let nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let (leader, _) = nodes[0].consensus.leader().unwrap();
    let is_leader = |node: &&super::cluster::Node| node.consensus.node_id() == leader;
    let core = &nodes.iter().find(is_leader).unwrap().consensus.core;
    // Removing a single voter needs no joint configuration, unless an older version leads.
    let followers = nodes.iter().filter(|node| !is_leader(node));
    let removed: BTreeSet<_> = followers.map(|node| node.consensus.node_id()).collect();
    // Watches the effective membership, which changes before the entry is committed.
    let until = |joint: bool| async move {
        let mut metrics = core.raft.metrics();
        let config_count = |metrics: &RaftMetrics<Types>| {
            let membership = metrics.membership_config.membership();
            membership.get_joint_config().len()
        };
        while (config_count(&metrics.borrow_watched()) > 1) != joint {
            metrics.changed().await.unwrap();
        }
    };
    let removal = ChangeMembers::RemoveVoters(removed);
    // Cancel the request once the joint configuration is in effect, as if the caller had
    // disconnected.
    tokio::select! {
        biased;
        () = until(true) => {}
        done = core.raft.change_membership(removal, false) => panic!("the removal finished before \
             it could be interrupted: {done:?}"),
    }
    let ended = timeout(TIMEOUT, until(false)).await;
    ended.expect("the cluster did not leave the joint configuration");
    let remaining: Vec<u64> = core.members().into_iter().map(|(id, ..)| id).collect();
    assert_eq!(remaining, [leader]);
}
