//! A backup and restore round trip. `tests/processes` has the slower backup tests.

use refrain::proto::v1::Decision;
use test_support::{Node, check, expect, refrain};

#[tokio::test]
async fn restored_node_makes_same_decisions() {
    let dir = tempfile::tempdir().unwrap();
    let [backup, key, token_key, restored] = ["backup", "backup.key", "token.key", "restored"]
        .map(|name| dir.path().join(name).display().to_string());
    let recipient = expect(&refrain("", &["backup", "key", &key]), 0);

    let mut node = Node::start_single(&dir).await;
    // The first opt-out is in the full backup, and the second one in an incremental backup.
    for address in ["ada@example.com", "grace@example.com"] {
        expect(
            &node.run(&["opt-out", "--email", address, "--purpose=analytics"]),
            0,
        );
        expect(
            &node.run(&["backup", &backup, "--recipient", recipient.trim()]),
            0,
        );
    }
    node.kill();
    std::fs::remove_dir_all(&node.data).unwrap();

    let restore = ["restore", &backup, "--data", &restored];
    let keys = ["--key", &key, "--token-key-file", &token_key];
    expect(&refrain("", &[restore, keys].concat()), 0);
    let node = Node::start(restored.as_ref(), token_key.as_ref(), &[]).await;
    node.until_ready().await;
    for (address, decision) in [
        ("ada@example.com", Decision::Deny),
        ("grace@example.com", Decision::Deny),
        ("mary@example.com", Decision::Allow),
    ] {
        assert_eq!(
            check(&node.client, address).await.unwrap(),
            decision,
            "{address}"
        );
    }
}
