//! Startup with a vote or a log that is older than the node's other files.

use refrain_domain::{AddNamespace, Body, Namespace};
use refrain_net::Connector;
use refrain_storage::{
    log::{Log as _, MemoryLog},
    memory::MemoryFiles,
};
use tokio::time::timeout;

use super::cluster::{Node, TIMEOUT, cluster, default_deadline};
use super::proposals::{proposal, request_id};
use crate::StartError;

async fn start(log: MemoryLog, files: MemoryFiles) -> Result<Node, StartError> {
    Node::try_start("127.0.0.1:0", log, files, (7, 7), 64 << 20, Connector::tcp()).await
}

/// Commits enough events to complete a journal bundle.
async fn fill_bundle(node: &Node) {
    for n in 0..260 {
        let add = Body::AddNamespace(AddNamespace {
            request_id: request_id(),
            namespace: Namespace::parse(&format!("n{n}")).unwrap(),
        });
        let written = node.consensus.write(proposal(add), default_deadline());
        written.await.unwrap();
    }
}

/// Builds a snapshot of all applied entries, and waits until it is stored.
pub async fn snapshot(node: &Node) {
    let core = &node.consensus.core;
    let index = core.replica.progress().borrow().index;
    core.raft.trigger().snapshot().await.unwrap();
    let wait = core.raft.wait(Some(TIMEOUT));
    let built = wait.metrics(|now| now.snapshot.is_some_and(|id| id.index >= index), "snapshot");
    built.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vote_older_than_log_prevents_a_start() {
    let node = cluster(1).await.remove(0);
    let older = node.log.vote().unwrap();
    let node = node.crash_and_restart(64 << 20).await;
    node.ready().await;
    let (_, log, files) = node.stop().await;
    log.save_vote(older, Box::new(Result::unwrap));
    let error = start(log, files).await.err().unwrap().to_string();
    assert!(error.contains("vote is damaged"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_older_than_snapshot_prevents_a_start() {
    let node = cluster(1).await.remove(0);
    let older = node.log.copy();
    node.write(1).await.unwrap();
    snapshot(&node).await;
    let (_, _, files) = node.stop().await;
    let error = start(older, files).await.err().unwrap().to_string();
    assert!(error.contains("the snapshot includes entry"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_older_than_journal_stops_the_node() {
    let node = cluster(1).await.remove(0);
    let older = node.log.copy();
    fill_bundle(&node).await;
    node.consensus.journal().sync().unwrap();
    let node = node.crash_and_restart(64 << 20).await;
    node.ready().await;
    node.consensus.journal().sync().unwrap();
    let (_, _, files) = node.stop().await;
    let node = start(older, files).await.unwrap();
    let error = timeout(TIMEOUT, node.consensus.failed()).await.unwrap();
    assert!(error.contains("the journal contains events"), "{error}");
    assert!(!node.consensus.health().borrow().ready);
}
