//! Verifies that all nodes have the same state hash and journal root at the same revision.
//!
//! Other clients may be writing concurrently, so two nodes are rarely at the same revision when
//! queried. The probe therefore polls repeatedly and compares each value with all values collected
//! from the other nodes. If a node never reports the same revision as another node, divergence
//! cannot be ruled out, and the step fails.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use refrain_client::Error;
use refrain_proof::{Checkpoint, KnownKey, VerifierKeys};
use tokio::time::sleep;

use super::{
    nodes::{ProbeNode, call_all},
    observations::Observations,
    results::StepResult,
};

/// Maximum number of polls per step. The timeout may end polling sooner.
const MAX_ATTEMPTS: usize = 200;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Polls until `settled` returns true. Returns false if the timeout or the attempt limit is reached
/// first.
async fn poll_until(timeout: Duration, mut settled: impl AsyncFnMut() -> bool) -> bool {
    let deadline = Instant::now() + timeout;
    for _ in 0..MAX_ATTEMPTS {
        if settled().await {
            return true;
        }
        if Instant::now() >= deadline {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

/// Verifies that all members have the same state hash at the same revision. Requests the cluster
/// status from each live node; each response includes the hashes of all members.
pub async fn compare_states(live_nodes: &[ProbeNode], timeout: Duration) -> StepResult {
    let mut step = StepResult::new("states");
    let mut observations = Observations::default();
    let mut failing = BTreeMap::new();
    let mut members = BTreeMap::new();
    let settled = poll_until(timeout, async || {
        failing.clear();
        members.clear();
        let responses =
            call_all(&mut step, live_nodes, async |node| node.client.cluster_status().await);
        for (node, status) in responses.await {
            let listed = match status {
                Ok(status) => status.members,
                Err(error) => {
                    failing.insert(&node.address, error);
                    continue;
                }
            };
            let serving = listed.into_iter().filter(|member| member.reachable);
            for member in serving.filter(|member| member.role != "none") {
                if !member.state_hash.is_empty() {
                    observations.record(&member.node_id, member.hash_revision, member.state_hash);
                }
                members.insert(member.node_id, member.client_address);
            }
        }
        let all: Vec<_> = members.keys().map(String::as_str).collect();
        let compared =
            failing.is_empty() && !all.is_empty() && observations.uncompared(&all).is_empty();
        compared || observations.difference().is_some()
    })
    .await;
    if let Some((revision, nodes)) = observations.difference() {
        let nodes = nodes.join(" and ");
        step.add_fault(format!("STATE DIFFERS at revision {revision}: {nodes}"));
    }
    if settled {
        return step;
    }
    for (address, error) in failing {
        step.add_fault(format!("status request to {address} failed: {error}"));
    }
    if members.is_empty() && step.is_ok() {
        step.add_fault("no node reports any cluster members");
    }
    let (reporting, silent): (Vec<&str>, Vec<&str>) = members
        .keys()
        .map(String::as_str)
        .partition(|node| observations.max_revision(node).is_some());
    for node in silent {
        step.add_fault(format!("{node} did not report a state hash"));
    }
    for node in observations.uncompared(&reporting) {
        step.add_fault(format!(
            "cannot compare the state of {node} ({}) with the other nodes: this node and the \
             others never reported a state hash at the same revision",
            members.get(node).map_or("", String::as_str)
        ));
    }
    step
}

/// Verifies that every node returns a signed checkpoint that covers revision `written`, and that
/// checkpoints with the same tree size have the same root hash.
pub async fn compare_journals(
    live_nodes: &[ProbeNode],
    written: u64,
    timeout: Duration,
) -> StepResult {
    let mut step = StepResult::new("journals");
    let mut observations = Observations::default();
    let mut errors = BTreeMap::new();
    let all: Vec<&str> = live_nodes.iter().map(|node| &*node.address).collect();
    let settled = poll_until(timeout, async || {
        for (node, checkpoint) in call_all(&mut step, live_nodes, checkpoint).await {
            match checkpoint {
                Ok(checkpoint) => observations.record(
                    &node.address,
                    checkpoint.size,
                    hex::encode(checkpoint.root),
                ),
                Err((true, error)) => {
                    errors.insert(&*node.address, error);
                }
                Err((false, error)) => {
                    step.add_fault(format!("{}: {error}", node.address));
                    return true;
                }
            }
        }
        let is_caught_up = |node: &&str| observations.max_revision(node) >= Some(written.max(1));
        let compared = all.iter().all(is_caught_up) && observations.uncompared(&all).is_empty();
        compared || observations.difference().is_some()
    })
    .await;
    if let Some((size, nodes)) = observations.difference() {
        let nodes = nodes.join(" and ");
        step.add_fault(format!(
            "JOURNAL DIFFERS: {nodes} signed different root hashes for the first {size} events"
        ));
    }
    if settled {
        return step;
    }
    let mut caught_up = Vec::new();
    for node in all {
        match observations.max_revision(node) {
            None => {
                let error = errors.get(node).map_or("", String::as_str);
                step.add_fault(format!("{node} returned no checkpoint: {error}"));
            }
            Some(size) if size < written => step.add_fault(format!(
                "the latest checkpoint from {node} covers only {size} events, so it does not \
                 include the acknowledged write at revision {written}"
            )),
            Some(_) => caught_up.push(node),
        }
    }
    for node in observations.uncompared(&caught_up) {
        step.add_fault(format!(
            "cannot compare the journal of {node} ({} events) with the other nodes' journals: \
             none of that node's checkpoints has the same tree size as a checkpoint from another \
             node",
            observations.max_revision(node).unwrap_or_default()
        ));
    }
    step
}

/// Fetches a node's checkpoint and verifies it with that node's own list of public keys.
///
/// The `bool` in the error is true if the failure may be temporary, for example because the node
/// has not created its signing key yet.
async fn checkpoint(node: &ProbeNode) -> Result<Checkpoint, (bool, String)> {
    let classify = |error: Error| (error.is_temporary(), error.to_string());
    let signed = node.client.checkpoint().await.map_err(classify)?;
    let listed = node.client.journal_keys().await.map_err(classify)?;
    let keys = listed.keys.iter().filter_map(|listed| {
        let retired_at = Some(listed.retired_at).filter(|at| *at != 0);
        let key = listed.verifier_key.parse().ok()?;
        Some(KnownKey { key, retired_at })
    });
    let verified = Checkpoint::verify(&signed, &VerifierKeys::new(keys));
    let (checkpoint, _) =
        verified.map_err(|error| (false, format!("invalid checkpoint: {error}")))?;
    Ok(checkpoint)
}
