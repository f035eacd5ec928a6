//! A node that cannot start safely fails with an explanatory error.

use std::process::{Command, Stdio};

use test_support::{Node, assert_contains, binary, expect, serve_args, token_key, write_key};

fn serve(args: &[String]) -> std::process::Output {
    Command::new(binary()).args(args).stdin(Stdio::null()).output().unwrap()
}

#[tokio::test]
async fn second_process_on_data_directory_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    let mut args = serve_args(&node.data, &token_key(dir.path()));
    args.extend(["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"].map(str::to_owned));
    let output = serve(&args);
    let message = expect(&output, 1);
    assert!(
        message.contains(&node.data.display().to_string()) && message.contains("in use"),
        "{message}"
    );
    assert!(node.is_running());
}

#[tokio::test]
async fn port_conflict_error_names_address() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    let other = dir.path().join("other");
    let mut args = serve_args(&other, &token_key(dir.path()));
    args.extend(["--listen", &node.client, "--peer-listen", "127.0.0.1:0"].map(str::to_owned));
    let output = serve(&args);
    let message = expect(&output, 1);
    assert!(message.contains(&node.client) && message.contains("in use"), "{message}");
}

#[tokio::test]
async fn damaged_log_error_includes_recovery_steps() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    for n in 0..20 {
        let id = format!("account:{n}");
        expect(&node.run(&["opt-out", "--id", &id, "--purpose", "analytics"]), 0);
    }
    node.kill();
    let db = node.data.join("log").join("db");
    // Truncate the log so that acknowledged writes are missing from it.
    std::fs::write(&db, "").unwrap();
    let mut args = serve_args(&node.data, &token_key(dir.path()));
    args.extend(["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"].map(str::to_owned));
    let message = expect(&serve(&args), 1);
    assert_contains(&message, &["cluster remove", "cluster add"]);
}

#[tokio::test]
async fn invalid_settings_exit_64_and_name_setting() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("node.toml");
    std::fs::write(&config, "lissten = \"127.0.0.1:1\"\n").unwrap();
    let output = serve(&["serve".to_owned(), "--config".to_owned(), config.display().to_string()]);
    let message = expect(&output, 64);
    assert_contains(&message, &["lissten", "node.toml", "listen"]);

    let output = serve(&["serve", "--listen", "0.0.0.0:7400"].map(str::to_owned));
    let message = expect(&output, 64);
    assert!(message.contains("--insecure"), "{message}");
}

#[tokio::test]
async fn node_with_wrong_token_key_does_not_serve() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    expect(&node.run(&["opt-out", "--email", "ada@example.com", "--purpose", "analytics"]), 0);
    write_key(&dir.path().join("token.key"), "77");
    node.restart().await;
    test_support::eventually("the node reports the token key mismatch", || async {
        let status = node.status().await?;
        let health = status.members.first()?.health.clone()?;
        (!health.ready && health.reason == "token_key_mismatch").then_some(())
    })
    .await;
    assert!(test_support::check(&node.client, "ada@example.com").await.is_err());
}
