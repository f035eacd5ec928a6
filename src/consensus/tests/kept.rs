//! Opt-outs that a node takes without a majority are in force once there is one.

use refrain_domain::{Body, Decision, Principal, Proposal, PurposeName, SetPreference, Signal};
use tokio::time::timeout;

use super::cluster::{Node, PATIENCE, cluster, soon};
use super::erasure::opt_in;
use super::proposals::opt_out;
use crate::{Unavailable, WriteError};

/// What a link for these purposes asks for.
fn link(subject: u8, purposes: &[&str]) -> Proposal {
    let Body::SetPreference(set) = opt_out(subject).body else {
        panic!("no opt-out");
    };
    Proposal {
        principal: Principal::parse("link").unwrap(),
        body: Body::SetPreference(SetPreference {
            opt_out: purposes
                .iter()
                .map(|it| PurposeName::parse(it).unwrap())
                .collect(),
            signal: Signal::ListUnsubscribe,
            ..set
        }),
    }
}

async fn until_brought_in(node: &Node) {
    let mut count = node.consensus.kept_opt_outs();
    let emptied = timeout(PATIENCE, count.wait_for(|count| *count == 0));
    emptied.await.expect("they are never brought in").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_keeps_opt_outs_through_a_crash_and_brings_them_in() {
    let mut nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let last = nodes.pop().unwrap();
    let mut away = Vec::new();
    for node in nodes {
        away.push(node.stop().await);
    }
    let mut health = last.consensus.health();
    let alone = timeout(
        PATIENCE,
        health.wait_for(|it| !it.ready && it.takes_opt_outs),
    );
    alone.await.expect("it takes nothing").unwrap();
    last.consensus.keep(link(2, &["analytics"])).await.unwrap();

    // Started anew without a majority, it has applied nothing of its log, and knows the cluster's key all the same.
    let last = last.crash_and_restart(64 << 20).await;
    last.consensus.keep(link(3, &["analytics"])).await.unwrap();
    assert_eq!(*last.consensus.kept_opt_outs().borrow(), 2);
    let alarms = last.consensus.status(soon()).await.alarms;
    let told = alarms
        .iter()
        .any(|it| it.starts_with("2 OPT-OUTS ARE NOT IN FORCE"));
    assert!(told, "{alarms:?}");

    let mut back = Vec::new();
    for (peer, log, files) in away {
        back.push(Node::start_on(&peer, log, files, 7, 64 << 20).await);
    }
    until_brought_in(&last).await;
    for node in &back {
        node.ready().await;
        for subject in 1..=3 {
            assert_eq!(node.decide(subject).await, Ok(Decision::Deny), "{subject}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_committed_after_all_has_no_second_effect() {
    let node = cluster(1).await.remove(0);
    // As if the answer to it had been lost.
    let unsure = opt_out(1);
    node.consensus.write(unsure.clone(), soon()).await.unwrap();
    opt_in(&node, 1).await;
    let revision = *node.consensus.committed().borrow();
    node.consensus.keep(unsure).await.unwrap();
    until_brought_in(&node).await;
    assert_eq!(*node.consensus.committed().borrow(), revision);
    assert_eq!(node.decide(1).await, Ok(Decision::Allow));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_gone_is_left_out_and_holds_nobody_up() {
    let node = cluster(1).await.remove(0);
    let gone = link(1, &["no.such"]);
    let partly = link(2, &["service.legal", "analytics", "no.such"]);
    for kept in [gone, partly, link(3, &["analytics"])] {
        node.consensus.keep(kept).await.unwrap();
    }
    until_brought_in(&node).await;
    assert_eq!(node.decide(1).await, Ok(Decision::Allow));
    for subject in [2, 3] {
        assert_eq!(node.decide(subject).await, Ok(Decision::Deny), "{subject}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_nothing_that_it_could_never_bring_in() {
    let not_applied = |why| Err(WriteError::NotApplied { why });
    let waiting = Node::start(7).await;
    let refused = waiting.consensus.keep(opt_out(1)).await;
    assert_eq!(refused, not_applied(Unavailable::WaitingForCluster));
    assert!(!waiting.consensus.health().borrow().takes_opt_outs);

    let mut nodes = cluster(2).await;
    let (peer, log, files) = nodes.remove(1).stop().await;
    drop(nodes);
    // Its tokens would be nobody's.
    let other = Node::start_on(&peer, log, files, 8, 64 << 20).await;
    let refused = other.consensus.keep(opt_out(1)).await;
    assert_eq!(refused, not_applied(Unavailable::TokenKeyMismatch));
}
