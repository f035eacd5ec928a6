//! Leadership transfers between the previous release and the current build.

use std::time::{Duration, Instant};

use test_support::{Cluster, binary, eventually, expect};

use super::previous;
use crate::restarts::start_client_load;

/// Election timeouts far above `TRANSFER_TIMEOUT`, so that an election cannot hide a failed
/// transfer.
const SLOW_ELECTIONS: [&str; 2] =
    ["--election-timeout-min-ms=20000", "--election-timeout-max-ms=30000"];
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until every node reports the node at `index` as the leader, and returns their terms.
async fn terms_under_leader(cluster: &Cluster, index: usize) -> Vec<u64> {
    let mut terms = Vec::new();
    for node in &cluster.nodes {
        let term = eventually("the node reports the expected leader", || async {
            let status = node.status().await?;
            (status.leader_id == cluster.nodes[index].id).then_some(status.term)
        })
        .await;
        terms.push(term);
    }
    terms
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn transfers_between_versions_fail_no_call() {
    // With two voters of each version, every candidate needs a vote from the other version.
    let mut cluster = Cluster::start_as(&previous(), 2, &SLOW_ELECTIONS).await;
    cluster.program = binary().into();
    for _ in 0..2 {
        let index = cluster.spawn().await;
        let node = &cluster.nodes[index];
        expect(&cluster.nodes[0].run(&["cluster", "add", &node.peer]), 0);
        node.until_ready().await;
    }
    let calls = start_client_load(&cluster).await;
    calls.wait_for_progress().await;
    let first_term = terms_under_leader(&cluster, 0).await[0];

    // Nodes 0 and 1 run the previous release. This order covers each mixed pair in both directions.
    for (target, term) in [2, 1, 3, 0, 3, 1, 2, 0].into_iter().zip(first_term + 1..) {
        let node = &cluster.nodes[target];
        let started = Instant::now();
        expect(&node.run(&["cluster", "transfer-leader", &node.id]), 0);
        let terms = terms_under_leader(&cluster, target).await;
        let elapsed = started.elapsed();
        assert_eq!(terms, [term; 4], "the transfer to node {target}");
        assert!(elapsed < TRANSFER_TIMEOUT, "the transfer to node {target} took {elapsed:?}");
        calls.wait_for_progress().await;
    }
    calls.end().await;
}
