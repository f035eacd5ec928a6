//! Linearizability test: runs checks on every node during a write. A check that starts after the
//! write was acknowledged must not return the old decision.

use std::time::{Duration, Instant};

use futures::future::join_all;
use refrain_proto::v1::Decision;
use tokio_util::sync::CancellationToken;

use super::{
    nodes::{ProbeNode, check_request},
    results::{StepResult, WriteResult},
};
use crate::preferences::check::split_decision;

/// Number of checks sent to each node after the write was acknowledged.
const CHECKS_AFTER_ACK: usize = 5;

/// A decision and its revision, or an error message.
type CheckOutcome = Result<(Decision, u64), String>;

/// Performs `write` while continuously sending checks to every node. Every check that starts after
/// the acknowledgment must return `expected`.
pub async fn check_during_write(
    step: &mut StepResult,
    nodes: &[ProbeNode],
    purpose: &str,
    expected: Decision,
    write: impl Future<Output = Result<WriteResult, String>>,
) -> Option<WriteResult> {
    let acknowledged = CancellationToken::new();
    let tasks = nodes.iter().map(|node| {
        let acknowledged = acknowledged.clone();
        let (node, purpose) = (node.clone(), purpose.to_owned());
        tokio::spawn(async move { check_repeatedly(&node, &purpose, &acknowledged).await })
    });
    let tasks: Vec<_> = tasks.collect();
    let started_at = Instant::now();
    let write_result = write.await;
    let acknowledged_at = Instant::now();
    step.latencies.push(acknowledged_at - started_at);
    acknowledged.cancel();
    let per_node = join_all(tasks).await;
    let written = write_result.map_err(|error| step.add_fault(error)).ok()?;
    for (ProbeNode { address, .. }, checks) in nodes.iter().zip(per_node) {
        let Ok(checks) = checks else {
            step.add_fault(format!("the task that sends checks to {address} failed"));
            continue;
        };
        for (_, latency, outcome) in
            checks.into_iter().filter(|(started_at, ..)| *started_at >= acknowledged_at)
        {
            step.latencies.push(latency);
            match outcome {
                Ok((decision, revision))
                    if decision == expected && revision >= written.revision => {}
                Ok((decision, revision)) => step.add_fault(format!(
                    "stale read: {address} returned {} at revision {revision} for a check that \
                     started after the write at revision {} was acknowledged",
                    decision.as_str_name(),
                    written.revision
                )),
                Err(error) => step.add_fault(format!("check on {address} failed: {error}")),
            }
        }
    }
    Some(written)
}

/// Sends checks to `node` in a loop until shortly after the write is acknowledged. Returns the
/// start time, latency and result of each check.
async fn check_repeatedly(
    node: &ProbeNode,
    purpose: &str,
    acknowledged: &CancellationToken,
) -> Vec<(Instant, Duration, CheckOutcome)> {
    let mut checks = Vec::new();
    let mut remaining = None;
    while remaining != Some(0) {
        let started_at = Instant::now();
        let outcome = decision(node, purpose).await;
        checks.push((started_at, started_at.elapsed(), outcome));
        if let Some(remaining) = &mut remaining {
            *remaining -= 1;
        } else if acknowledged.is_cancelled() {
            remaining = Some(CHECKS_AFTER_ACK);
        }
        // Discard results while the write is still pending, to limit memory use. The probe
        // evaluates only the checks that start after the write is acknowledged.
        if remaining.is_none() && checks.len() > 64 {
            checks.clear();
        }
    }
    checks
}

pub async fn decision(node: &ProbeNode, purpose: &str) -> CheckOutcome {
    let (allowed, response) = split_decision(node.client.check(check_request(purpose)).await)
        .map_err(|error| error.to_string())?;
    let decision = if allowed { Decision::Allow } else { Decision::Deny };
    Ok((decision, response.revision))
}
