//! `refrain sync` with real nodes, a real Postgres server and a real Postfix.

mod mail_server;
mod mistakes;
mod postfix;
mod postgres;
mod providers;

use tempfile::TempDir;
use test_support::{Node, expect, token_key};

/// Runs a CLI command, given as space-separated arguments, and requires it to succeed.
fn cli(node: &Node, command: &str) -> String {
    let args: Vec<_> = command.split(' ').chain(["--timeout", "60s"]).collect();
    expect(&node.run(&args), 0)
}

async fn start_with_principals(dir: &TempDir, principals: &str) -> Node {
    let file = dir.path().join("refrain.toml");
    std::fs::write(&file, principals).unwrap();
    let args = ["--config", file.to_str().unwrap()];
    Node::start(&dir.path().join("node"), &token_key(dir.path()), &args).await
}
