//! Recovery from disk: restarts, snapshots, and a follower that has fallen behind the purged log.

use std::time::Instant;

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use test_support::{Cluster, Node, TEST_TIMEOUT, channel, eventually, not_denied, opt_out_through};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_killing_all_nodes() {
    let mut cluster = Cluster::start(3, &[]).await;
    let mut client = PreferenceServiceClient::new(channel(&cluster.nodes[0].client).unwrap());
    let subjects: Vec<String> = (0..100).map(|n| format!("k{n}@example.com")).collect();
    for subject in &subjects {
        opt_out_through(&mut client, subject).await;
    }
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.restart().await;
    }
    for node in &cluster.nodes {
        node.until_ready().await;
        let wrong = not_denied(node, &subjects).await;
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn lagging_follower_catches_up_from_snapshot() {
    // Use a low threshold so that a few hundred writes trigger several snapshots and purge the log.
    let mut cluster = Cluster::start(3, &["--snapshot-log-bytes", "65536"]).await;
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    cluster.nodes[lagging].kill();
    let client = PreferenceServiceClient::new(channel(&cluster.nodes[leader].client).unwrap());
    // The follower needs a snapshot only if the leader has purged the log entries that the follower
    // missed. One purge is enough, but a slow disk can delay it. Write at least 3,000 events, and
    // keep writing until the leader's log has shrunk.
    let mut subjects: Vec<String> = Vec::new();
    let (mut longest, mut purged) = (0, false);
    let started = Instant::now();
    loop {
        let next = subjects.len()..subjects.len() + 50;
        subjects.extend(next.map(|n| format!("b{n}@example.com")));
        // Concurrent writes share a log entry, and a purge needs many entries.
        for few in subjects[subjects.len() - 50..].chunks(3) {
            futures::future::join_all(few.iter().map(|subject| {
                let mut client = client.clone();
                async move { opt_out_through(&mut client, subject).await }
            }))
            .await;
        }
        let status = cluster.nodes[leader].status().await.unwrap();
        let id = &cluster.nodes[leader].id;
        let own = status.members.iter().find(|member| member.node_id == *id);
        let bytes = own.unwrap().log_bytes;
        purged |= bytes < longest;
        if purged && subjects.len() >= 3_000 {
            break;
        }
        longest = longest.max(bytes);
        assert!(started.elapsed() < TEST_TIMEOUT, "the log was never purged: {own:?}");
    }

    cluster.nodes[lagging].restart().await;
    cluster.nodes[lagging].until_ready().await;
    let wrong = not_denied(&cluster.nodes[lagging], &subjects).await;
    assert!(
        wrong.is_empty(),
        "{} opted-out subjects are not denied, for example {:?}",
        wrong.len(),
        wrong.first()
    );
    // The follower backfills its journal from its peers.
    let id = cluster.nodes[lagging].id.clone();
    eventually("the journal is complete", || async {
        let status = cluster.nodes[lagging].status().await?;
        let member = status.members.iter().find(|member| member.node_id == id)?.clone();
        (status.alarms.is_empty()
            && member.journal_events == member.revision
            && member.revision > 3_000)
            .then_some(())
    })
    .await;
    assert!(
        cluster.nodes[lagging].log().contains("installed a snapshot"),
        "{}",
        cluster.nodes[lagging].log()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_keeps_writes_after_kill() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    let mut client = PreferenceServiceClient::new(channel(&node.client).unwrap());
    let subjects: Vec<String> = (0..20).map(|n| format!("o{n}@example.com")).collect();
    for subject in &subjects {
        opt_out_through(&mut client, subject).await;
    }
    node.restart().await;
    node.until_ready().await;
    assert_eq!(not_denied(&node, &subjects).await, [""; 0]);
    assert!(node.is_running());
}
