//! A backup and restore round trip. `tests/processes` has the slower backup tests.

use std::process::Command;

use axum::http::{HeaderMap, Method, StatusCode, Uri};
use refrain::{proof::JournalSigner, proto::v1::Decision};
use test_support::{Node, assert_contains, binary, check, expect, refrain};

#[tokio::test]
async fn restored_node_makes_same_decisions() {
    let dir = tempfile::tempdir().unwrap();
    let [backup, key, token_key, restored] = ["backup", "backup.key", "token.key", "restored"]
        .map(|name| dir.path().join(name).display().to_string());
    let recipient = expect(&refrain("", &["backup", "key", &key]), 0);

    let mut node = Node::start_single(&dir).await;
    // The first opt-out is in the full backup, and the second one in an incremental backup.
    for address in ["ada@example.com", "grace@example.com"] {
        expect(&node.run(&["opt-out", "--email", address, "--purpose=analytics"]), 0);
        expect(&node.run(&["backup", &backup, "--recipient", recipient.trim()]), 0);
    }
    node.kill();
    std::fs::remove_dir_all(&node.data).unwrap();

    let restore = ["restore", &backup, "--data", &restored];
    let keys = ["--key", &key, "--token-key-file", &token_key];
    assert_contains(
        &expect(&refrain("", &[restore, keys].concat()), 0),
        &["opt-outs and erasures that the backup lacks", "refrain cluster bring-in"],
    );
    let node = Node::start(restored.as_ref(), token_key.as_ref(), &[]).await;
    node.until_ready().await;
    for (address, decision) in [
        ("ada@example.com", Decision::Deny),
        ("grace@example.com", Decision::Deny),
        ("mary@example.com", Decision::Allow),
    ] {
        assert_eq!(check(&node.client, address).await.unwrap(), decision, "{address}");
    }
}

#[tokio::test]
async fn unknown_signing_key_is_not_reported_as_damage() {
    let dir = tempfile::tempdir().unwrap();
    let [backup, key, keys, receipt] = ["backup", "backup.key", "keys", "receipt.json"]
        .map(|name| dir.path().join(name).display().to_string());
    let recipient = expect(&refrain("", &["backup", "key", &key]), 0);
    let node = Node::start_single(&dir).await;
    let opt_out = ["opt-out", "--id=account:1", "--all", "--receipt", &receipt];
    expect(&node.run(&opt_out), 0);
    expect(&node.run(&["backup", &backup, "--recipient", recipient.trim()]), 0);
    let other = JournalSigner::new("refrain/ab", &[1; 32]).verifier_key();
    std::fs::write(&keys, other.to_string()).unwrap();
    for (command, status) in
        [(&["backup", "verify", &backup, "--key", &key][..], 65), (&["verify", &receipt], 1)]
    {
        let output = refrain("", &[command, &["--keys", &keys]].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{error}");
        assert!(error.contains("outdated") && !error.contains("damaged"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s3_upload_has_checksum_unless_disabled() {
    let bucket = |method: Method, uri: Uri, headers: HeaderMap| async move {
        match method {
            Method::GET if uri.query().is_some() => (StatusCode::OK, "<ListBucketResult/>"),
            Method::GET => (StatusCode::NOT_FOUND, ""),
            _ if headers.contains_key("x-amz-checksum-sha256") => {
                (StatusCode::BAD_REQUEST, "with checksum")
            }
            _ => (StatusCode::BAD_REQUEST, "without checksum"),
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(bucket)).into_future());
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("backup.key").display().to_string();
    let recipient = expect(&refrain("", &["backup", "key", &key]), 0);
    let node = Node::start_single(&dir).await;
    for (setting, expected) in [(None, "with checksum"), (Some("none"), "without checksum")] {
        let output = Command::new(binary())
            .args(["backup", "s3://backups/a", "--recipient", recipient.trim()])
            .env_clear()
            .env("REFRAIN_ENDPOINT", format!("http://{}", node.client))
            .env("AWS_ENDPOINT_URL", &url)
            .env("AWS_ALLOW_HTTP", "true")
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test")
            .envs(setting.map(|value| ("AWS_CHECKSUM_ALGORITHM", value)))
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(expected), "{error}");
    }
}
