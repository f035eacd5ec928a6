//! When a snapshot does not fit on the disk, the node keeps its data, reports the problem, and
//! recovers once space is freed.

use std::io;
use std::path::Path;
use std::time::Duration;

use refrain_domain::{AddNamespace, Body, Namespace};
use refrain_storage::{
    log::MemoryLog,
    memory::{MemoryFiles, Operation},
};

use super::cluster::{Node, TIMEOUT, default_deadline, operator};
use super::proposals::{proposal, request_id};
use crate::Health;

/// Free space that is enough for writes but below the reserve required for a snapshot.
const LOW_FREE_BYTES: u64 = 80 << 20;

/// Snapshot threshold in command bytes, set low so that snapshots are frequent.
const SNAPSHOT_LOG_BYTES: u64 = 4_096;

async fn start(files: &MemoryFiles) -> Node {
    let log = MemoryLog::new();
    Node::start_on("127.0.0.1:0", log, files.clone(), 7, SNAPSHOT_LOG_BYTES).await
}

async fn start_cluster(files: &MemoryFiles) -> Node {
    let node = start(files).await;
    node.consensus.init(default_deadline()).await.unwrap();
    node.ready().await;
    node
}

async fn write(node: &Node, names: std::ops::Range<u32>) {
    for n in names {
        let body = AddNamespace {
            request_id: request_id(),
            namespace: Namespace::parse(&format!("n{n}")).unwrap(),
        };
        let body = proposal(Body::AddNamespace(body));
        node.consensus.write(body, default_deadline()).await.unwrap();
    }
}

fn snapshots(files: &MemoryFiles) -> usize {
    let is_snapshot = |path: &&std::path::PathBuf| path.starts_with("snapshots");
    files.paths().iter().filter(is_snapshot).count()
}

async fn wait_for_snapshot(files: &MemoryFiles) {
    let made = async {
        while snapshots(files) == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let made = tokio::time::timeout(TIMEOUT, made).await;
    made.expect("no snapshot was built");
}

pub async fn wait_for_health(node: &Node, ready: bool, reason: &str) {
    let mut health = node.consensus.health();
    let reached = |health: &Health| health.ready == ready && health.reason == reason;
    let reached = tokio::time::timeout(TIMEOUT, health.wait_for(reached)).await;
    let last = node.consensus.health().borrow().clone();
    reached.unwrap_or_else(|_| panic!("{last:?}")).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_keeps_serving_while_snapshot_waits_for_space() {
    let files = MemoryFiles::new();
    files.set_free_bytes(Some(LOW_FREE_BYTES));
    let mut node = start_cluster(&files).await;
    let mut names = 0;
    for _ in 0..2 {
        write(&node, names..names + 200).await;
        names += 200;
        wait_for_health(&node, true, "disk_nearly_full").await;
        let alarms = node.consensus.status(default_deadline()).await.alarms;
        assert!(alarms.iter().any(|alarm| alarm.contains("nearly full")), "{alarms:?}");
        assert_eq!(snapshots(&files), 0);
        node = node.crash_and_restart(SNAPSHOT_LOG_BYTES).await;
        node.ready().await;
        let namespaces = |state: &refrain_domain::State| state.namespaces().count();
        let count = node.consensus.with_state(namespaces);
        assert_eq!(count, 1 + names as usize);
    }
    // Freeing space triggers the snapshot without any further writes.
    wait_for_health(&node, true, "disk_nearly_full").await;
    files.set_free_bytes(None);
    wait_for_snapshot(&files).await;
    wait_for_health(&node, true, "ok").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_full_during_snapshot_does_not_stop_node() {
    let files = MemoryFiles::new();
    files.fail(|operation, path: &Path| {
        let full = operation == Operation::Write && path.starts_with("snapshots");
        full.then_some(io::ErrorKind::StorageFull)
    });
    let node = start_cluster(&files).await;
    write(&node, 0..200).await;
    wait_for_health(&node, true, "disk_nearly_full").await;
    write(&node, 200..400).await;
    files.heal();
    wait_for_snapshot(&files).await;
    wait_for_health(&node, true, "ok").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_without_space_for_snapshot_keeps_its_state() {
    let (leader_files, follower_files) = (MemoryFiles::new(), MemoryFiles::new());
    let leader = start_cluster(&leader_files).await;
    let follower = start(&follower_files).await;
    let mut adding = leader.consensus.add(follower.peer.clone(), true, operator());
    while let Some(step) = futures::StreamExt::next(&mut adding).await {
        step.unwrap();
    }
    follower.ready().await;
    write(&leader, 0..5).await;
    follower.consensus.read(default_deadline()).await.unwrap();

    // Stop the follower and write until the leader purges entries that the follower still needs.
    let (address, log) = (follower.peer.clone(), follower.log.clone());
    drop(follower);
    write(&leader, 5..1_500).await;
    let purged = async {
        while refrain_storage::log::Log::ends(&leader.log).purged.is_none() {
            write(&leader, 0..0).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let purged = tokio::time::timeout(TIMEOUT, purged).await;
    purged.expect("the log was not purged");

    follower_files.set_free_bytes(Some(LOW_FREE_BYTES));
    let mut follower =
        Node::start_on(&address, log, follower_files.clone(), 7, SNAPSHOT_LOG_BYTES).await;
    for _ in 0..2 {
        wait_for_health(&follower, false, "disk_nearly_full").await;
        let namespaces = |state: &refrain_domain::State| state.namespaces().count();
        assert_eq!(follower.consensus.with_state(namespaces), 6);
        follower = follower.crash_and_restart(SNAPSHOT_LOG_BYTES).await;
    }
    follower_files.set_free_bytes(None);
    wait_for_health(&follower, true, "ok").await;
    let namespaces = |state: &refrain_domain::State| state.namespaces().count();
    assert_eq!(follower.consensus.with_state(namespaces), 1_501);
}
