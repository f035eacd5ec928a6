//! A single probe pass: sends an opt-out and then an opt-in for a synthetic person, each through a
//! different node, and verifies the results on all nodes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use refrain_client::{Error, Seen};
use refrain_domain::Namespace;
use refrain_proto::v1::{
    Decision, Evidence, SetOptInRequest, SetOptOutRequest, Signal, WatchRequest,
};
use tokio::time::timeout;

use super::{
    consistency, in_flight, invalid_requests,
    nodes::{ProbeNode, call_all, subject},
    results::{PassResult, StepResult, WriteResult},
};

/// Runs one pass of the probe. `number` is the pass's sequence number. It determines which nodes
/// receive the writes, so that successive passes rotate through all nodes.
pub async fn run_pass(nodes: &[ProbeNode], number: usize, time_limit: Duration) -> PassResult {
    let started_at = Instant::now();
    let mut pass = PassResult { nodes: nodes.len(), ..Default::default() };
    Box::pin(run_steps(&mut pass, nodes, number, time_limit)).await;
    pass.duration = started_at.elapsed();
    pass
}

async fn run_steps(
    pass: &mut PassResult,
    nodes: &[ProbeNode],
    number: usize,
    time_limit: Duration,
) {
    let live_nodes = members(pass, nodes).await;
    let Some(first) = live_nodes.first() else {
        // Report this failure as a separate step, so that a dedicated alert can match it. The other
        // alerts detect nodes that are down, but they do not fire if the probe cannot reach any
        // node at all.
        let mut step = StepResult::new("reach");
        step.add_fault("no node responded to the probe, so nothing was tested");
        pass.steps.push(step);
        return;
    };
    let purpose = match select_purpose(first).await {
        Ok(purpose) => purpose,
        Err(error) => {
            let mut step = StepResult::new("purpose");
            step.add_fault(error);
            pass.steps.push(step);
            return;
        }
    };
    let node_at = |offset: usize| &live_nodes[(number + offset) % live_nodes.len()];

    let mut step = StepResult::new("opt out");
    let opt_out_write = opt_out(node_at(0), &purpose);
    let opt_out_write = in_flight::check_during_write(
        &mut step,
        &live_nodes,
        &purpose,
        Decision::Deny,
        opt_out_write,
    );
    let opt_out_write = Box::pin(opt_out_write).await;
    pass.steps.push(step);
    // All remaining steps depend on the opt-out.
    let Some(opt_out_write) = opt_out_write else {
        return;
    };
    pass.events += u64::from(opt_out_write.changed);
    pass.steps.push(verify_reads(&live_nodes, &purpose, opt_out_write.revision).await);

    let mut step = StepResult::new("falsehoods");
    for node in &live_nodes {
        invalid_requests::send_all(&mut step, node, &purpose, time_limit).await;
    }
    pass.steps.push(step);

    let mut step = StepResult::new("opt in");
    let opt_in_write = Box::pin(opt_in(node_at(1), &purpose, opt_out_write.revision));
    let opt_in_write = in_flight::check_during_write(
        &mut step,
        &live_nodes,
        &purpose,
        Decision::Allow,
        opt_in_write,
    )
    .await;
    pass.steps.push(step);
    pass.events += u64::from(opt_in_write.as_ref().is_some_and(|write| write.changed));

    let revisions = opt_in_write.iter().map(|write| write.revision);
    let written = revisions.fold(opt_out_write.revision, u64::max);
    pass.steps.push(verify_watches(&live_nodes, &opt_out_write, opt_in_write, time_limit).await);
    pass.steps.push(consistency::compare_states(&live_nodes, time_limit).await);
    pass.steps.push(consistency::compare_journals(&live_nodes, written, time_limit).await);
}

/// Requests the cluster status from every node, and returns the nodes that respond. Failures and
/// alarms are recorded as faults.
async fn members(pass: &mut PassResult, nodes: &[ProbeNode]) -> Vec<ProbeNode> {
    let mut step = StepResult::new("members");
    pass.all_unavailable = true;
    let mut live_nodes = Vec::new();
    let mut alarms = BTreeMap::new();
    for (node, status) in
        call_all(&mut step, nodes, async |node| node.client.cluster_status().await).await
    {
        match status {
            Ok(status) => {
                pass.all_unavailable = false;
                live_nodes.push(node.clone());
                for alarm in status.alarms {
                    alarms.entry(alarm).or_insert(&node.address);
                }
            }
            Err(error) => {
                pass.all_unavailable &= error.is_unreachable() || error.is_temporary();
                step.add_fault(format!("status request to {} failed: {error}", node.address));
            }
        }
    }
    for (alarm, address) in alarms {
        step.add_fault(format!("{address} reports an alarm: {alarm}"));
    }
    pass.steps.push(step);
    live_nodes
}

/// Selects a purpose for the probe. Of the purposes that are non-essential and allowed by default,
/// returns the one whose name sorts first.
async fn select_purpose(node: &ProbeNode) -> Result<String, String> {
    let listed = node.client.purposes().await.map_err(|error| error.to_string())?;
    let mut candidates = listed.purposes.into_iter().filter(|purpose| !purpose.essential);
    let candidates = candidates.find(|purpose| purpose.default_deny != Some(true));
    candidates.map(|purpose| purpose.name).ok_or_else(|| {
        "the probe needs a non-essential purpose that is allowed by default, but none exists"
            .to_owned()
    })
}

async fn opt_out(node: &ProbeNode, purpose: &str) -> Result<WriteResult, String> {
    let request = SetOptOutRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purposes: vec![purpose.to_owned()],
        signal: Signal::Probe.into(),
        ..Default::default()
    };
    let response = node.client.opt_out(request).await;
    let response = response.map_err(|error| write_error_message(node, "opt-out", &error))?;
    Ok(WriteResult {
        event_id: response.event_id,
        revision: response.revision,
        changed: response.changed,
    })
}

/// Opts the synthetic person back in. Passing the opt-out's revision as `if_last_revision` orders
/// the two writes without relying on clocks.
async fn opt_in(
    node: &ProbeNode,
    purpose: &str,
    last_revision: u64,
) -> Result<WriteResult, String> {
    let request = SetOptInRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purposes: vec![purpose.to_owned()],
        signal: Signal::Probe.into(),
        evidence: Some(Evidence { statement: "nobody: a probe".to_owned(), ..Default::default() }),
        if_last_revision: Some(last_revision),
        ..Default::default()
    };
    let response = node.client.opt_in(request).await;
    let response = response.map_err(|error| write_error_message(node, "opt-in", &error))?;
    Ok(WriteResult {
        event_id: response.event_id,
        revision: response.revision,
        changed: response.changed,
    })
}

fn write_error_message(node: &ProbeNode, operation: &str, error: &Error) -> String {
    let advice = if error.reason() == "NAMESPACE_UNKNOWN" {
        "; run `refrain probe --prepare` once"
    } else {
        ""
    };
    format!("{operation} through {} failed: {error}{advice}", node.address)
}

/// Verifies that the opt-out at revision `written` is immediately visible on every node.
async fn verify_reads(live_nodes: &[ProbeNode], purpose: &str, written: u64) -> StepResult {
    let mut step = StepResult::new("read");
    let responses =
        call_all(&mut step, live_nodes, async |node| in_flight::decision(node, purpose).await);
    for (ProbeNode { address, .. }, result) in responses.await {
        match result {
            Ok((Decision::Deny, revision)) if revision >= written => {}
            Ok((decision, revision)) => step.add_fault(format!(
                "{address} returned {} at revision {revision}, but the opt-out was acknowledged at \
                 revision {written}",
                decision.as_str_name()
            )),
            Err(error) => step.add_fault(format!("check on {address} failed: {error}")),
        }
    }
    step
}

/// Verifies that a watch on each node delivers both events exactly once and in order.
async fn verify_watches(
    live_nodes: &[ProbeNode],
    opt_out_write: &WriteResult,
    opt_in_write: Option<WriteResult>,
    time_limit: Duration,
) -> StepResult {
    let mut step = StepResult::new("watch");
    let Some(opt_in_write) = opt_in_write else {
        step.add_fault("cannot test watches because the probe's opt-in request failed");
        return step;
    };
    let (first, second) = (opt_out_write.revision, opt_in_write.revision);
    if first >= second {
        step.add_fault(format!(
            "revisions are out of order: the opt-out is at {first}, but the later opt-in is at \
             {second}"
        ));
        return step;
    }
    let expected = [&opt_out_write.event_id, &opt_in_write.event_id];
    let watched = call_all(&mut step, live_nodes, async |node| {
        timeout(time_limit, watch_event_ids(node, first, second)).await
    });
    for (ProbeNode { address, .. }, result) in watched.await {
        match result {
            Err(_) => step.add_fault(format!(
                "the watch on {address} timed out before delivering both the opt-out event and \
                 the opt-in event"
            )),
            Ok(Err(error)) => step.add_fault(format!("the watch on {address} failed: {error}")),
            Ok(Ok(result)) => {
                let probe_events = result.iter().filter(|id| expected.contains(id));
                if !probe_events.eq(expected) {
                    step.add_fault(format!(
                        "the watch on {address} did not deliver the opt-out and opt-in events \
                         exactly once and in order"
                    ));
                }
            }
        }
    }
    step
}

/// Watches the probe namespace on `node`, and returns the IDs of the events from revision `from`
/// through `to`.
async fn watch_event_ids(node: &ProbeNode, from: u64, to: u64) -> Result<Vec<String>, Error> {
    let request = WatchRequest {
        from_revision: from,
        namespaces: vec![Namespace::probe().to_string()],
        heartbeat_interval_ms: 1_000,
        ..Default::default()
    };
    let mut feed = node.client.watch(request);
    let mut ids = Vec::new();
    while let Some(item) = feed.next().await {
        match item? {
            Seen::Event(event) => {
                let last = event.revision >= to;
                ids.push(event.id);
                if last {
                    break;
                }
            }
            Seen::Heartbeat(beat) if beat.revision >= to => break,
            _ => {}
        }
    }
    Ok(ids)
}
