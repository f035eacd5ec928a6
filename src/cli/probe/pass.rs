//! One pass: a made-up person opts out and in again through different nodes, and all nodes are checked.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use refrain::{
    client::{Error, Seen},
    proto::v1::{Decision, Evidence, SetOptInRequest, SetOptOutRequest, Signal, WatchRequest},
};
use refrain_domain::Namespace;
use tokio::time::timeout;

use super::{
    alike, falsehoods, in_flight,
    nodes::{Node, ask, subject},
    record::{Pass, Trial, Written},
};

/// Makes a pass. Its number decides which nodes are written to, so that each has its turn.
pub async fn make(nodes: &[Node], number: usize, patience: Duration) -> Pass {
    let begun = Instant::now();
    let mut pass = Pass {
        nodes: nodes.len(),
        ..Default::default()
    };
    Box::pin(run(&mut pass, nodes, number, patience)).await;
    pass.took = begun.elapsed();
    pass
}

async fn run(pass: &mut Pass, nodes: &[Node], number: usize, patience: Duration) {
    let up = members(pass, nodes).await;
    let Some(first) = up.first() else {
        // A node that is down has an alert of its own; a probe that is shut out by all has only this.
        let mut trial = Trial::new("reach");
        trial.fault("no node answers the probe, so nothing was tested");
        pass.trials.push(trial);
        return;
    };
    let purpose = match purpose(first).await {
        Ok(purpose) => purpose,
        Err(why) => {
            let mut trial = Trial::new("purpose");
            trial.fault(why);
            pass.trials.push(trial);
            return;
        }
    };
    let at = |turn: usize| &up[(number + turn) % up.len()];

    let mut trial = Trial::new("opt out");
    let out = opt_out(at(0), &purpose);
    let out = in_flight::through(&mut trial, &up, &purpose, Decision::Deny, out);
    let out = Box::pin(out).await;
    pass.trials.push(trial);
    // All that follows depends on it.
    let Some(out) = out else {
        return;
    };
    pass.events += u64::from(out.changed);
    pass.trials.push(read(&up, &purpose, out.revision).await);

    let mut trial = Trial::new("falsehoods");
    for node in &up {
        falsehoods::are_refused(&mut trial, node, &purpose, patience).await;
    }
    pass.trials.push(trial);

    let mut trial = Trial::new("opt in");
    let back = Box::pin(opt_in(at(1), &purpose, out.revision));
    let back = in_flight::through(&mut trial, &up, &purpose, Decision::Allow, back).await;
    pass.trials.push(trial);
    pass.events += u64::from(back.as_ref().is_some_and(|it| it.changed));

    let revisions = back.iter().map(|it| it.revision);
    let written = revisions.fold(out.revision, u64::max);
    pass.trials.push(watch(&up, &out, back, patience).await);
    pass.trials.push(alike::states(&up, patience).await);
    pass.trials
        .push(alike::journals(&up, written, patience).await);
}

/// The nodes that answer.
async fn members(pass: &mut Pass, nodes: &[Node]) -> Vec<Node> {
    let mut trial = Trial::new("members");
    pass.unanswered = true;
    let mut up = Vec::new();
    let mut alarms = BTreeMap::new();
    for (node, status) in ask(&mut trial, nodes, async |it| {
        it.client.cluster_status().await
    })
    .await
    {
        match status {
            Ok(status) => {
                pass.unanswered = false;
                up.push(node.clone());
                for alarm in status.alarms {
                    alarms.entry(alarm).or_insert(&node.address);
                }
            }
            Err(error) => {
                pass.unanswered &= error.is_unreachable() || error.is_temporary();
                trial.fault(format!("{} does not answer: {error}", node.address));
            }
        }
    }
    for (alarm, address) in alarms {
        trial.fault(format!("{address} raises an alarm: {alarm}"));
    }
    pass.trials.push(trial);
    up
}

/// A purpose that people without a record may be processed for: the first one, by name.
async fn purpose(node: &Node) -> Result<String, String> {
    let listed = node.client.purposes().await.map_err(|it| it.to_string())?;
    let mut fits = listed.purposes.into_iter().filter(|it| !it.essential);
    let fits = fits.find(|it| it.default_deny != Some(true));
    fits.map(|it| it.name)
        .ok_or_else(|| "no purpose is allowed to people without a record".to_owned())
}

async fn opt_out(node: &Node, purpose: &str) -> Result<Written, String> {
    let request = SetOptOutRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purposes: vec![purpose.to_owned()],
        signal: Signal::Probe.into(),
        ..Default::default()
    };
    let done = node.client.opt_out(request).await;
    let done = done.map_err(|error| unmade(node, "opt-out", &error))?;
    Ok(Written {
        event_id: done.event_id,
        revision: done.revision,
        changed: done.changed,
    })
}

/// Names the revision of the opt-out, so that no clock decides whether this comes after it.
async fn opt_in(node: &Node, purpose: &str, seen: u64) -> Result<Written, String> {
    let request = SetOptInRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purposes: vec![purpose.to_owned()],
        signal: Signal::Probe.into(),
        evidence: Some(Evidence {
            statement: "nobody: a probe".to_owned(),
            ..Default::default()
        }),
        if_last_revision: Some(seen),
        ..Default::default()
    };
    let done = node.client.opt_in(request).await;
    let done = done.map_err(|error| unmade(node, "opt-in", &error))?;
    Ok(Written {
        event_id: done.event_id,
        revision: done.revision,
        changed: done.changed,
    })
}

fn unmade(node: &Node, what: &str, error: &Error) -> String {
    let advice = if error.reason() == "NAMESPACE_UNKNOWN" {
        "; run `refrain probe --prepare` once"
    } else {
        ""
    };
    format!("{} took no {what}: {error}{advice}", node.address)
}

/// A change through one node is read at once through all others.
async fn read(up: &[Node], purpose: &str, written: u64) -> Trial {
    let mut trial = Trial::new("read");
    let asked = ask(&mut trial, up, async |it| {
        in_flight::decision(it, purpose).await
    });
    for (Node { address, .. }, answer) in asked.await {
        match answer {
            Ok((Decision::Deny, reached)) if reached >= written => {}
            Ok((decision, reached)) => trial.fault(format!(
                "{address} says {} as of revision {reached}: the opt-out is at {written}",
                decision.as_str_name()
            )),
            Err(why) => trial.fault(format!("{address} has no answer: {why}")),
        }
    }
    trial
}

/// Each node's watch brings both changes once and in order.
async fn watch(up: &[Node], out: &Written, back: Option<Written>, patience: Duration) -> Trial {
    let mut trial = Trial::new("watch");
    let Some(back) = back else {
        trial.fault("nothing was written that could be watched");
        return trial;
    };
    let (first, second) = (out.revision, back.revision);
    if first >= second {
        trial.fault(format!(
            "the opt-out is at revision {first}, and the opt-in that followed at {second}"
        ));
        return trial;
    }
    let wanted = [&out.event_id, &back.event_id];
    let watched = ask(&mut trial, up, async |it| {
        timeout(patience, follow(it, first, second)).await
    });
    for (Node { address, .. }, seen) in watched.await {
        match seen {
            Err(_) => trial.fault(format!(
                "the watch of {address} did not bring what was written in time"
            )),
            Ok(Err(error)) => trial.fault(format!("the watch of {address} ended: {error}")),
            Ok(Ok(seen)) => {
                let ours = seen.iter().filter(|id| wanted.contains(id));
                if !ours.eq(wanted) {
                    trial.fault(format!(
                        "the watch of {address} did not bring both changes once and in order"
                    ));
                }
            }
        }
    }
    trial
}

/// The events of the namespace between two revisions, as a node's watch brings them.
async fn follow(node: &Node, from: u64, to: u64) -> Result<Vec<String>, Error> {
    let request = WatchRequest {
        from_revision: from,
        namespaces: vec![Namespace::probe().to_string()],
        heartbeat_interval_ms: 1_000,
        ..Default::default()
    };
    let mut feed = node.client.watch(request);
    let mut ids = Vec::new();
    while let Some(seen) = feed.next().await {
        match seen? {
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
