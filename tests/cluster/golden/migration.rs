//! Evidence written before feature level 9 can be decrypted by only one node. Checks that the CLI
//! warns about this and that the evidence is still readable after the upgrade.

use std::process::{Command, Output};

use serde_json::Value;
use test_support::{Node, binary, expect};

use super::{ADA, archive, start_from_fixture};

fn run(node: &Node, line: &str) -> Output {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).env("REFRAIN_TOKEN", ADA);
    command.env("REFRAIN_ENDPOINT", &node.client);
    command.output().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn level_8_evidence_is_reported_and_stays_readable() {
    let (_copy, node, _) = start_from_fixture(&archive::root().join("0.1.0-level-8")).await;
    let warning = format!("only node {} can decrypt the consent evidence for", node.id);
    let status = String::from_utf8(run(&node, "cluster status").stdout).unwrap();
    assert!(status.contains(&warning), "{status}");
    // The removal fails because this node is the last voter, but the command must still print the
    // warning about evidence that only this node can decrypt.
    let removal = run(&node, &format!("cluster remove {}", node.id));
    let stderr = String::from_utf8_lossy(&removal.stderr);
    assert!(stderr.contains(&warning), "{stderr}");

    expect(&run(&node, "cluster upgrade"), 0);
    let history = run(&node, "history --email ida@example.com -ojson");
    let history: Value = serde_json::from_slice(&history.stdout).unwrap();
    let mut events = history["events"].as_array().unwrap().iter();
    let has_evidence = |event: &&Value| event["evidence_sha256"].as_str() > Some("");
    let revision = &events.find(has_evidence).unwrap()["revision"];
    let line = format!("evidence show {revision} --email ida@example.com --reason audit");
    assert!(expect(&run(&node, &line), 0).contains("ticked the box"));
}
