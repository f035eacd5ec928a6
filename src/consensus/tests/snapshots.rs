//! Restarting from a snapshot.

use std::time::Duration;

use futures::future::join_all;
use refrain_domain::{AddNamespace, Body, Namespace};
use refrain_storage::{log::MemoryLog, memory::MemoryFiles};
use tokio::time::{Instant, sleep};

use super::cluster::{Node, TIMEOUT, default_deadline};
use super::proposals::{proposal, request_id};
use crate::limits::SNAPSHOT_MIN_LOG_BYTES;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_survives_restart_from_snapshot() {
    let mut node =
        Node::start_on("127.0.0.1:0", MemoryLog::new(), MemoryFiles::new(), 7, 4_096).await;
    node.consensus.init(default_deadline()).await.unwrap();
    node.ready().await;
    for round in 0..3 {
        for n in 0..200_u8 {
            let name = Namespace::parse(&format!("n{round}-{n}")).unwrap();
            let body = AddNamespace { request_id: request_id(), namespace: name };
            node.consensus
                .write(proposal(Body::AddNamespace(body)), default_deadline())
                .await
                .unwrap();
        }
        // Snapshots are built in the background, so wait for the first one before simulating a
        // crash.
        let started = Instant::now();
        while node.consensus.status(default_deadline()).await.members[0]
            .report
            .as_ref()
            .is_ok_and(|report| report.snapshot_bytes == 0)
        {
            assert!(started.elapsed() < TIMEOUT, "no snapshot was built");
            sleep(Duration::from_millis(20)).await;
        }
        node = node.crash_and_restart(4_096).await;
        node.ready().await;
        let count = node.consensus.with_state(|state| state.namespaces().count());
        assert_eq!(count, 1 + (round + 1) * 200);
    }
    let status = node.consensus.status(default_deadline()).await;
    let report = status.members[0].report.as_ref().unwrap();
    assert!(report.snapshot_bytes > 0, "no snapshot was built");
    assert_eq!(report.journal_events, report.revision);
    assert_eq!(report.revision, 601);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_before_shutdown_leaves_a_short_log() {
    let node = Node::start(7).await;
    node.consensus.init(default_deadline()).await.unwrap();
    node.ready().await;
    let replica = &node.consensus.replica;
    node.consensus.snapshot_before_shutdown(default_deadline()).await;
    assert_eq!(node.consensus.snapshots.position(), 0, "a short log needs no snapshot");
    while replica.applied_bytes() - replica.snapshot_mark() < SNAPSHOT_MIN_LOG_BYTES {
        for outcome in join_all((0..=u8::MAX).map(|subject| node.write(subject))).await {
            outcome.unwrap();
        }
    }
    node.consensus.snapshot_before_shutdown(default_deadline()).await;
    assert!(replica.applied_bytes() - replica.snapshot_mark() < SNAPSHOT_MIN_LOG_BYTES);
    assert!(node.consensus.snapshots.position() > 0);
}
