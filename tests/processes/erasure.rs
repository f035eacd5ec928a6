//! Tests that evidence and people are erased on all nodes, including a node that is down when the
//! erasure is requested.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use axum::Router;
use bytes::Bytes;
use http::{StatusCode, Uri};
use refrain::proto::v1::{
    GetReceiptRequest, journal_service_client::JournalServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use serde_json::Value;
use test_support::{
    Cluster, Node, assert_contains, builders::request_id, channel, eventually, expect, http::get,
    not_denied, opt_out_through, write_key,
};

pub const ADA: &str = "--email=ada@example.com";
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
        opt_in(&cluster, index, BEN, ["sale", "analytics", "sharing"][index]);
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
        assert_ne!(after[index], before[index], "node {index} still has its old wrapping key");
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
    let events: Vec<Value> =
        export.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let last = events.last().unwrap();
    assert_eq!(last["kind"], "EVIDENCE_ERASED", "{export}");
    assert_eq!(last["erased_evidence"]["revisions"][0].to_string(), revision);
    assert_ne!(events[0]["evidence_sha256"].as_str().unwrap(), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_after_erasure_reports_no_changed_sealing_key() {
    let mut cluster = Cluster::start(1, &[]).await;
    for person in [ADA, BEN] {
        opt_in(&cluster, 0, person, "sale");
    }
    run_ok(&cluster, 0, &["erase", ADA, "--yes"]);
    wait_for_erasure(&cluster).await;
    let node = &mut cluster.nodes[0];
    node.terminate().await;
    node.restart().await;
    node.until_ready().await;
    assert!(!node.log().contains("sealing key has changed"), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_with_wrong_sealing_key_after_erasure_keeps_evidence() {
    let mut cluster = Cluster::start(1, &[]).await;
    opt_in(&cluster, 0, ADA, "sale");
    run_ok(&cluster, 0, &["erase", ADA, "--yes"]);
    wait_for_erasure(&cluster).await;
    opt_in(&cluster, 0, BEN, "sale");
    let before = secrets(&cluster);

    let wrong = cluster.dir.path().join("wrong.key");
    write_key(&wrong, "7c");
    let node = &mut cluster.nodes[0];
    node.env = vec![("REFRAIN_SEALING_KEY_FILE".to_owned(), wrong.display().to_string())];
    node.restart().await;
    let has_warned = || async { node.log().contains("sealing key has changed").then_some(()) };
    eventually("the node reports the wrong key", has_warned).await;
    assert_contains(&expect(&node.run(&["doctor"]), 2), &["sealing key"]);
    assert_eq!(secrets(&cluster), before);
}

/// Byte strings from a leaf and from a command of Ada.
pub struct Traces {
    pub revision: u64,
    needles: [Vec<u8>; 2],
}

impl Traces {
    /// Records an opt-in for Ada.
    pub async fn record(node: &Node) -> Self {
        let id = request_id();
        let args = [
            "opt-in",
            ADA,
            "--purpose=analytics",
            "--evidence=yes",
            "--request-id",
            &id,
            "--output=json",
        ];
        let done: Value = serde_json::from_str(&expect(&node.run(&args), 0)).unwrap();
        let revision = done["revision"].as_u64().unwrap();
        let request = GetReceiptRequest { namespace: "default".to_owned(), revision };
        let receipt =
            JournalServiceClient::new(channel(&node.client).unwrap()).get_receipt(request).await;
        let leaf = receipt.unwrap().into_inner().receipt.unwrap().leaf;
        // The request ID, as the field of a command's row.
        let command = [b"\x3a\x10", &hex::decode(id.replace('-', "")).unwrap()[..]].concat();
        Self { revision, needles: [leaf, command] }
    }

    /// Returns the files that contain each trace.
    fn find(&self, dir: &Path) -> [Vec<PathBuf>; 2] {
        let mut found = [Vec::new(), Vec::new()];
        for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            // A temporary file may have been renamed.
            let bytes = std::fs::read(&path).unwrap_or_default();
            let below = if path.is_dir() { self.find(&path) } else { Default::default() };
            for ((found, needle), below) in found.iter_mut().zip(&self.needles).zip(below) {
                found.extend(below);
                let mut parts = bytes.windows(needle.len());
                found.extend(
                    parts.any(|part| part[0] == needle[0] && part == needle).then(|| path.clone()),
                );
            }
        }
        found
    }

    pub fn assert_absent(&self, node: &Node) {
        let found = self.find(&node.data).concat();
        assert!(found.is_empty(), "erased data remains in {found:?}");
    }
}

/// Waits until no member that responds has a pending erasure.
pub async fn wait_for_removal(node: &Node) {
    eventually("the removal is finished", || async {
        let status = node.status().await?;
        let mut steps = status.members.iter().filter_map(|member| member.pending_erasure);
        (status.pending_erasures == 0 && !steps.any(|steps| steps.removal)).then_some(())
    })
    .await;
}

/// Erases Ada, and waits for the removal.
pub async fn erase(node: &Node) {
    expect(&node.run(&["erase", ADA, "--yes"]), 0);
    wait_for_removal(node).await;
}

pub fn statistics(node: &Node) -> [Value; 4] {
    let all: Value =
        serde_json::from_str(&expect(&node.run(&["statistics", "--output=json"]), 0)).unwrap();
    ["total", "purposes", "sources", "erasures"].map(|field| all[field].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_person_leaves_every_file_of_every_node() {
    let mut cluster = Cluster::start(3, &["--erasure-period-minutes=0"]).await;
    let traces = Traces::record(&cluster.nodes[0]).await;
    let others: Vec<_> = (0..300).map(|number| format!("{number}@example.com")).collect();
    let mut client = PreferenceServiceClient::new(channel(&cluster.nodes[2].client).unwrap());
    for address in &others {
        opt_out_through(&mut client, address).await;
    }
    let [receipt_file, keys, checkpoint, confirmation] =
        ["receipt.json", "keys", "checkpoint", "erasure.html"]
            .map(|name| cluster.dir.path().join(name).display().to_string());
    receipt(&cluster, receipt_file.as_ref(), &traces.revision.to_string());
    std::fs::write(&checkpoint, run_ok(&cluster, 0, &["journal", "checkpoint"])).unwrap();
    cluster.nodes[2].until_ready().await;
    cluster.nodes[2].kill();
    assert!(traces.find(&cluster.nodes[2].data).iter().all(|files| !files.is_empty()));

    expect(&cluster.nodes[0].run(&["erase", ADA]), 64);
    let erased = run_ok(&cluster, 0, &["erase", ADA, "--yes", "--confirmation", &confirmation]);
    assert!(erased.contains(&confirmation), "{erased}");
    wait_for_removal(&cluster.nodes[0]).await;
    cluster.nodes[2].restart().await;
    cluster.nodes[2].until_ready().await;
    let new = cluster.spawn().await;
    run_ok(&cluster, 0, &["cluster", "add", &cluster.nodes[new].peer]);
    wait_for_erasure(&cluster).await;

    std::fs::write(&keys, run_ok(&cluster, 0, &["journal", "keys"])).unwrap();
    for file in [&receipt_file, &confirmation] {
        run_ok(&cluster, 0, &["verify", file, "--keys", &keys]);
    }
    let expected = statistics(&cluster.nodes[0]);
    assert_eq!((&expected[0]["opt_ins"], &expected[3]), (&1.into(), &1.into()));
    for node in &mut cluster.nodes {
        traces.assert_absent(node);
        node.restart().await;
        node.until_ready().await;
        assert_eq!(not_denied(node, &others).await, [""; 0]);
        assert_eq!(statistics(node), expected);
    }
    let keys_now = run_ok(&cluster, new, &["journal", "keys"]);
    std::fs::write(&keys, keys_now).unwrap();
    let args = [
        "verify",
        "--log",
        &cluster.nodes[new].client,
        "--keys",
        &keys,
        "--since",
        &checkpoint,
        "--all",
    ];
    assert_contains(&run_ok(&cluster, 0, &args), &["1 event of erased people"]);

    // The removal happens after the verifier has fetched its checkpoint. If the log then keeps
    // serving that checkpoint, nothing authorizes the removal.
    for (stale_responses, status) in [(1, 0), (2, 1)] {
        let earlier = std::fs::read_to_string(&checkpoint).unwrap();
        let url = delay_checkpoint(&cluster.nodes[new], earlier, stale_responses).await;
        let args = ["verify", "--log", &url, "--keys", &keys, "--all"];
        let printed = expect(&cluster.nodes[new].run(&args), status);
        assert_eq!(printed.contains("removed without authorization"), status == 1);
    }
}

/// Starts a proxy that answers the first `count` requests for the checkpoint with `earlier`.
async fn delay_checkpoint(node: &Node, earlier: String, count: usize) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (origin, requests) = (node.client.clone(), Arc::new(AtomicUsize::new(0)));
    let proxy = Router::new().fallback(async move |uri: Uri| {
        if uri.path() == "/checkpoint" && requests.fetch_add(1, Relaxed) < count {
            return (StatusCode::OK, Bytes::from(earlier));
        }
        let client = test_support::http_client();
        let response = client.get(format!("http://{origin}{uri}")).send().await.unwrap();
        (response.status(), response.bytes().await.unwrap())
    });
    tokio::spawn(axum::serve(listener, proxy).into_future());
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_removal_stays_pending_in_the_metrics() {
    let mut cluster = Cluster::start(1, &["--erasure-period-minutes=0"]).await;
    let node = &mut cluster.nodes[0];
    let traces = Traces::record(node).await;
    // The last step of a removal writes this file.
    let obstacle = node.data.join("removal");
    std::fs::create_dir(&obstacle).unwrap();
    expect(&node.run(&["erase", ADA, "--yes"]), 0);
    eventually("the removal fails", || async {
        let log = node.log();
        log.contains("cannot remove the events").then_some(())
    })
    .await;
    let page = get(&*node, "/metrics").await;
    page.assert_contains("refrain_removal_pending 1");

    std::fs::remove_dir(obstacle).unwrap();
    node.restart().await;
    node.until_ready().await;
    wait_for_removal(node).await;
    traces.assert_absent(node);
    let page = get(&*node, "/metrics").await;
    page.assert_contains("refrain_removal_pending 0");
}
