//! Verifies that test clusters contain nodes with each Tokio runtime.

use refrain::proto::v1::decision_service_client::DecisionServiceClient;
use test_support::{Cluster, Node, Runtime, builders::check_request, channel, eventually, skip};

const CHECKS: u64 = 100;

/// Returns the number of context switches of the node's main thread.
fn context_switches(node: &Node) -> u64 {
    let pid = node.pid().unwrap().as_raw_nonzero();
    let status = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/status")).unwrap();
    status
        .lines()
        .filter_map(|line| line.split_once("ctxt_switches:"))
        .map(|(_, count)| count.trim().parse::<u64>().unwrap())
        .sum()
}

/// Detects a node's runtime. The main thread wakes for each call in the current-thread runtime, and
/// stays parked in the multi-thread runtime.
async fn observed_runtime(node: &Node) -> Runtime {
    let client = DecisionServiceClient::new(channel(&node.client).unwrap());
    let before = context_switches(node);
    for _ in 0..CHECKS {
        eventually("the check succeeds", || {
            let mut client = client.clone();
            let request = check_request("ada@example.com", "analytics");
            async move { client.check(request).await.ok() }
        })
        .await;
    }
    if context_switches(node) - before > CHECKS / 2 {
        Runtime::CurrentThread
    } else {
        Runtime::MultiThread
    }
}

#[tokio::test]
async fn cluster_nodes_use_different_runtimes() {
    let expected = [0, 1].map(Runtime::mixed);
    if expected.contains(&Runtime::Automatic) {
        skip("taskset", "mixed runtimes need taskset and a debug build");
        return;
    }
    assert_ne!(expected[0], expected[1]);
    let cluster = Cluster::start(2, &[]).await;
    for (node, runtime) in cluster.nodes.iter().zip(expected) {
        assert_eq!(observed_runtime(node).await, runtime);
    }
}
