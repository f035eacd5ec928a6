//! A node that cannot serve a call returns an error before the caller's deadline, instead of
//! letting the call time out.

use std::fmt::Debug;
use std::time::Duration;

use refrain::proto::v1::Decision;
use test_support::{
    invariants::history::{Change, Outcome},
    workload::calls,
};
use tokio::time::Instant;
use tonic::{Status, transport::Channel};

use super::harness::{
    SimControl, TIMEOUT, find_leader, id, opt_out, others, partition, reconnect, run_scenario,
    wait_for_decision,
};
use crate::operator::form;
use crate::world::{channel, name};

const DEADLINE: Duration = Duration::from_millis(400);

/// The outcome of a call.
#[derive(Debug, PartialEq, Eq)]
enum CallResult {
    /// The call succeeded.
    Success(String),
    /// The node returned an error with this reason.
    Rejected(String),
    /// The connection failed or broke before the node responded.
    Broken,
    /// The caller's deadline expired.
    GaveUp,
}

async fn classify<T: Debug>(call: impl Future<Output = Result<T, Status>>) -> CallResult {
    let started = Instant::now();
    match call.await {
        Ok(response) => CallResult::Success(format!("{response:?}")),
        Err(status) if calls::is_from_node(&status) && started.elapsed() <= DEADLINE => {
            CallResult::Rejected(calls::reason(&status))
        }
        Err(_) if started.elapsed() < DEADLINE => CallResult::Broken,
        Err(_) => CallResult::GaveUp,
    }
}

fn purposes() -> [String; 1] {
    ["analytics".to_owned()]
}

/// Sends one call of each kind concurrently.
async fn send_all_calls(to: &Channel) -> [CallResult; 5] {
    let subject = ["s1".to_owned()];
    let checks = [(subject.to_vec(), "analytics".to_owned())];
    let change = |change, subject: &'static str| {
        let to = to.clone();
        async move { calls::set(to, DEADLINE, &id(subject), change, subject, &purposes()).await }
    };
    let batch = async {
        let outcomes = calls::batch_check(to.clone(), DEADLINE, &checks).await?;
        match &outcomes[..] {
            [Outcome::Unknown] => Err(Status::internal("the batch item has no result")),
            _ => Ok(outcomes),
        }
    };
    let check = calls::check(to.clone(), DEADLINE, &subject, "analytics");
    let preferences = calls::preferences(to.clone(), DEADLINE, "s1");
    tokio::join!(
        classify(Box::pin(check)),
        classify(Box::pin(batch)),
        classify(Box::pin(preferences)),
        classify(Box::pin(change(Change::OptOut, "s1"))),
        classify(Box::pin(change(Change::OptIn, "s2"))),
    )
    .into()
}

/// Makes the latency between the client and the nodes negligible, so that any delay is caused by
/// the node.
async fn minimize_latency(control: &SimControl) {
    control
        .with_sim(|sim, hosts| {
            for host in hosts {
                let max = Duration::from_millis(1);
                sim.set_link_max_message_latency("story", name(host.node), max);
            }
        })
        .await;
}

#[test]
fn calls_without_quorum_fail_before_deadline() {
    run_scenario(171, 3, None, |control| async move {
        form(3).await;
        minimize_latency(&control).await;
        let open: Vec<_> = (0..3).map(channel).collect();
        for node in &open {
            send_all_calls(node).await;
        }
        for node in 0..3 {
            partition(node, others(node));
        }
        for round in 0..10 {
            for (node, open) in open.iter().enumerate() {
                for (call, result) in send_all_calls(open).await.into_iter().enumerate() {
                    let rejected = matches!(result, CallResult::Rejected(_));
                    assert!(rejected, "round {round}, node {node}, call {call}: {result:?}");
                }
            }
        }
    });
}

#[test]
fn starting_node_rejects_calls_before_deadline() {
    run_scenario(172, 3, None, |control| async move {
        form(3).await;
        minimize_latency(&control).await;
        let starting = others(find_leader(0).await)[0];
        control.crash(starting).await;
        partition(starting, others(starting));
        control.restart(starting).await;
        let mut rejected = 0;
        for _ in 0..10 {
            for result in send_all_calls(&channel(starting)).await {
                // Connections fail until the node is listening.
                assert!(
                    matches!(result, CallResult::Rejected(_) | CallResult::Broken),
                    "{result:?}"
                );
                rejected += usize::from(matches!(result, CallResult::Rejected(_)));
            }
        }
        assert!(rejected > 0, "the starting node never rejected a call");
        control.slow_disk(starting, Duration::from_secs(2)).await;
        for subject in 3..43 {
            opt_out(others(starting)[0], &format!("s{subject}")).await;
        }
        reconnect(starting, others(starting));
        // The node can receive the whole backlog at once. It falls behind again with a write that
        // arrives during a sync, so write until a call has seen it catching up.
        let (open, started) = (channel(starting), Instant::now());
        for subject in 43.. {
            assert!(started.elapsed() < TIMEOUT, "no call was rejected with REPLAYING");
            opt_out(others(starting)[0], &format!("s{subject}")).await;
            let outcomes = send_all_calls(&open).await;
            assert!(!outcomes.contains(&CallResult::GaveUp), "{outcomes:?}");
            if outcomes[0] == CallResult::Rejected("REPLAYING".to_owned()) {
                break;
            }
        }
        assert_eq!(wait_for_decision(starting, "s3").await, Decision::Deny);
    });
}

#[test]
fn hung_or_failed_disk_does_not_block_callers() {
    run_scenario(173, 3, None, |control| async move {
        form(3).await;
        minimize_latency(&control).await;
        let initial_leader = find_leader(0).await;
        let open = channel(initial_leader);
        send_all_calls(&open).await;
        let hour = Duration::from_secs(3_600);
        for node in 0..3 {
            control.slow_disk(node, hour).await;
        }
        for _ in 0..5 {
            let outcomes = send_all_calls(&open).await;
            assert!(!outcomes.contains(&CallResult::GaveUp), "{outcomes:?}");
            let changes = outcomes[3..].iter();
            for result in changes {
                assert!(matches!(result, CallResult::Rejected(_)), "{result:?}");
            }
        }
        // Now make the disk fail. The node exits and closes its connections, so no call may
        // succeed.
        control
            .with_sim(move |_, hosts| {
                hosts[initial_leader].may_exit = true;
                hosts[initial_leader].machine().disk.fail_log();
            })
            .await;
        for _ in 0..5 {
            for result in send_all_calls(&open).await {
                assert!(!matches!(result, CallResult::Success(_)), "{result:?}");
            }
        }
    });
}
