//! Logging of anomalies.

use test_support::{Node, expect};

#[tokio::test]
async fn restarted_node_logs_only_new_anomalies() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    let settings = ["anomalies", "settings", "--subject-changes", "2"];
    expect(&node.run(&settings), 0);
    let changes_twice = |node: &Node, address| {
        for purpose in ["sale", "analytics"] {
            let opt_out = ["opt-out", "--email", address, "--purpose", purpose];
            expect(&node.run(&opt_out), 0);
        }
        node.log().matches("anomaly detected").count()
    };
    assert_eq!(changes_twice(&node, "ada@example.com"), 1);
    node.restart().await;
    node.until_ready().await;
    assert_eq!(changes_twice(&node, "bob@example.com"), 2);
}
