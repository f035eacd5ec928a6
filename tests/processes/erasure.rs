//! Tests that evidence is erased on all nodes, including a node that is down when the erasure is
//! requested.

use std::path::{Path, PathBuf};

use serde_json::Value;
use test_support::{Cluster, assert_contains, eventually, expect};

const ADA: &str = "--email=ada@example.com";
const BEN: &str = "--email=ben@example.com";

fn run_ok(cluster: &Cluster, index: usize, args: &[&str]) -> String {
    expect(&cluster.nodes[index].run(args), 0)
}

fn opt_in(cluster: &Cluster, index: usize, person: &str, purpose: &str) {
    let evidence = ["--evidence", "ticked the box"];
    let args = ["opt-in", person, "--purpose", purpose];
    run_ok(cluster, index, &[&args[..], &evidence].concat());
}

/// Waits until no member has a pending erasure.
async fn wait_for_erasure(cluster: &Cluster) {
    eventually("no erasure is pending", || async {
        let status = cluster.nodes[0].status().await?;
        let done = |member: &refrain::proto::v1::Member| {
            member.reachable && member.pending_erasure.is_none()
        };
        status.members.iter().all(done).then_some(())
    })
    .await;
}

fn secrets(cluster: &Cluster) -> Vec<Vec<u8>> {
    let path = |index: usize| -> PathBuf {
        let node = cluster.dir.path().join(format!("node{index}"));
        node.join("evidence_secrets")
    };
    let read = |index: usize| std::fs::read(path(index)).unwrap();
    (0..cluster.nodes.len()).map(read).collect()
}

fn receipt(cluster: &Cluster, to: &Path, revision: &str) {
    let to = to.to_str().unwrap();
    run_ok(cluster, 0, &["receipt", revision, "--out", to]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_reaches_all_nodes_and_keeps_proofs_valid() {
    let mut cluster = Cluster::start(3, &[]).await;
    for index in 0..3 {
        opt_in(
            &cluster,
            index,
            BEN,
            ["sale", "analytics", "sharing"][index],
        );
    }
    opt_in(&cluster, 1, ADA, "sale");
    let history = run_ok(&cluster, 0, &["history", ADA, "--output=json"]);
    let history: Value = serde_json::from_str(&history).unwrap();
    let revision = history["events"][0]["revision"].to_string();
    let file = cluster.dir.path().join("receipt.json");
    receipt(&cluster, &file, &revision);
    let keys = cluster.dir.path().join("keys");
    std::fs::write(&keys, run_ok(&cluster, 0, &["journal", "keys"])).unwrap();
    let before = secrets(&cluster);

    // Erase while one node is down. That node must complete the erasure after it restarts.
    cluster.nodes[2].kill();
    let erased = run_ok(&cluster, 1, &["evidence", "erase", ADA]);
    assert_contains(&erased, &["erased the consent evidence for 1 event"]);
    cluster.nodes[2].restart().await;
    cluster.nodes[2].until_ready().await;
    wait_for_erasure(&cluster).await;
    let after = secrets(&cluster);
    for index in 0..3 {
        assert_eq!(after[index].len(), before[index].len());
        assert_ne!(
            after[index], before[index],
            "node {index} still has its old wrapping key"
        );
    }
    let again = run_ok(&cluster, 2, &["evidence", "erase", ADA]);
    assert!(again.contains("no evidence to erase"), "{again}");

    // Erasing the evidence must not affect the opt-in itself. The opt-in's receipt and the journal
    // must also still verify.
    let check = ["check", ADA, "--purpose", "sale"];
    run_ok(&cluster, 2, &check);
    let (file, keys) = (file.to_str().unwrap(), keys.to_str().unwrap());
    run_ok(&cluster, 0, &["verify", file, "--keys", keys]);
    let address = cluster.nodes[0].client.clone();
    let args = ["verify", "--log", &address, "--keys", keys, "--all"];
    run_ok(&cluster, 0, &args);
    let export = run_ok(&cluster, 0, &["audit", "export", ADA]);
    let events: Vec<Value> = export
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .collect();
    let last = events.last().unwrap();
    assert_eq!(last["kind"], "EVIDENCE_ERASED", "{export}");
    assert_eq!(
        last["erased_evidence"]["revisions"][0].to_string(),
        revision
    );
    assert!(!events[0]["evidence_sha256"].as_str().unwrap().is_empty());
}
