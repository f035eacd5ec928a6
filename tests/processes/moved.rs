//! Nodes that restart with their data on another address.

use refrain::proto::v1::decision_service_client::DecisionServiceClient;
use test_support::{
    Cluster, Node, TEST_TIMEOUT, assert_contains, builders::check_request, channel, eventually,
    expect, workload::calls::reason,
};

async fn until_healthy(node: &Node) -> String {
    eventually("the cluster has no alarm", || async {
        let output = node.run(&["cluster", "status"]);
        output.status.success().then(|| expect(&output, 0))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_client_address_appears_in_the_status() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.nodes[1].client = "127.0.0.1:0".to_owned();
    cluster.nodes[1].restart().await;
    cluster.nodes[1].until_ready().await;
    assert_contains(&until_healthy(&cluster.nodes[0]).await, &[&cluster.nodes[1].client]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_peer_address_is_reported_with_the_command_that_records_it() {
    let mut cluster = Cluster::start(3, &[]).await;
    let old = std::mem::replace(&mut cluster.nodes[2].peer, "127.0.0.1:0".to_owned());
    cluster.nodes[2].restart().await;
    let (member, moved) = (&cluster.nodes[0], &cluster.nodes[2]);
    // The node can reach the leader, but receives no log from it.
    expect(&member.run(&["opt-out", "--email=ada@example.com", "--purpose=sale"]), 0);
    let mut request = tonic::Request::new(check_request("ada@example.com", "sale"));
    request.set_timeout(TEST_TIMEOUT);
    let mut client = DecisionServiceClient::new(channel(&moved.client).unwrap());
    assert_eq!(reason(&client.check(request).await.unwrap_err()), "NO_QUORUM");

    let status = expect(&member.run(&["cluster", "status"]), 2);
    assert_contains(&status, &[&format!("check its status at {}", moved.client)]);
    let command = format!("`refrain cluster add {}`", moved.peer);
    let report = expect(&moved.run(&["doctor", "--timeout=2s"]), 2);
    assert_contains(&report, &[&old, &command]);
    assert!(!report.contains("wait until") && !report.contains("restore"), "{report}");
    eventually("the log has the command", || async {
        moved.log().contains(&command).then_some(())
    })
    .await;

    assert_contains(&expect(&member.run(&["cluster", "add", &moved.peer]), 0), &["recorded"]);
    moved.until_ready().await;
    assert_contains(&until_healthy(moved).await, &[&moved.peer]);
    // The node is still a voter.
    cluster.nodes[1].kill();
    cluster.nodes[2].until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_a_running_node_cannot_take_its_place() {
    let mut cluster = Cluster::start(3, &[]).await;
    let dir = cluster.dir.path().to_owned();
    cluster.nodes[2].kill();
    let mut copy = std::process::Command::new("cp");
    assert!(copy.arg("-a").args([dir.join("node2"), dir.join("copy")]).status().unwrap().success());
    cluster.nodes[2].restart().await;
    let copy = Node::start(&dir.join("copy"), &dir.join("token.key"), &[]).await;
    let output = cluster.nodes[0].run(&["cluster", "add", &copy.peer]);
    assert_contains(&expect(&output, 77), &["NODE_DUPLICATED", &cluster.nodes[2].peer]);
}
