//! A leader that can reach only a minority of the nodes commits nothing, even if all reachable
//! followers have synced the entry.

use std::time::Duration;

use refrain::proto::v1::Decision;
use test_support::invariants::history::Change;
use tokio::time::sleep;

use super::harness::{
    TIMEOUT, check, find_leader, id, leader_term, opt_out, partition, reconnect, run_scenario, set,
    wait_for_decision,
};
use crate::operator::{form, wait_until};

/// Partitions the leader and `followers` other nodes from the rest of the cluster, and asserts that
/// all requests to that side fail.
fn partition_leader_with_minority(seed: u64, nodes: usize, followers: usize) {
    run_scenario(seed, nodes, None, move |_| async move {
        form(nodes).await;
        let old = find_leader(0).await;
        let minority: Vec<_> = (0..=followers).map(|n| (old + n) % nodes).collect();
        let rest: Vec<_> = (0..nodes).filter(|node| !minority.contains(node)).collect();
        for node in &minority {
            partition(*node, rest.iter().copied());
        }
        for (n, node) in minority.iter().enumerate() {
            let subject = format!("lonely{n}");
            let done = set(*node, &id(&subject), Change::OptOut, &subject).await;
            assert!(done.is_err(), "node {node} acknowledged a write without a quorum: {done:?}");
            let result = check(*node, &subject).await;
            assert!(result.is_err(), "node {node} served a check without a quorum: {result:?}");
        }
        let majority = rest.len() * 2 > nodes;
        if majority {
            let new = wait_until("the majority elects a leader", TIMEOUT, || async {
                for node in &rest {
                    if leader_term(*node).await.is_some() {
                        return Some(*node);
                    }
                }
                None
            })
            .await;
            opt_out(new, "s1").await;
        } else {
            // In an even split, the other half has no quorum either.
            let done = set(rest[0], &id("rest"), Change::OptOut, "s1").await;
            assert!(done.is_err(), "half of the cluster acknowledged a write: {done:?}");
        }
        for node in &minority {
            reconnect(*node, rest.iter().copied());
        }
        let decision = wait_for_decision(rest[0], "s1").await;
        if majority {
            assert_eq!(decision, Decision::Deny);
        }
        sleep(Duration::from_secs(3)).await;
        for subject in ["s1", "lonely0"] {
            let first = check(rest[0], subject).await.unwrap();
            for node in 0..nodes {
                assert_eq!(check(node, subject).await.unwrap(), first, "{subject}");
            }
        }
    });
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn two_of_five_nodes_cannot_commit() {
    partition_leader_with_minority(131, 5, 1);
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn two_of_four_nodes_cannot_commit() {
    partition_leader_with_minority(132, 4, 1);
}
