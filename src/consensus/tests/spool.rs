//! Opt-outs that are spooled without a quorum are replayed once the quorum returns.

use refrain_domain::{Body, Decision, Principal, Proposal, PurposeName, SetPreference, Signal};
use tokio::time::timeout;

use super::cluster::{Node, TIMEOUT, cluster, default_deadline};
use super::erasure::opt_in;
use super::proposals::opt_out;
use crate::{Unavailable, WriteError};

/// Returns the proposal that an unsubscribe link for `purposes` would submit.
fn link(subject: u8, purposes: &[&str]) -> Proposal {
    let Body::SetPreference(set) = opt_out(subject).body else {
        panic!("expected a SetPreference proposal");
    };
    Proposal {
        principal: Principal::parse("link").unwrap(),
        body: Body::SetPreference(SetPreference {
            denied: purposes.iter().map(|name| PurposeName::parse(name).unwrap()).collect(),
            signal: Signal::ListUnsubscribe,
            ..set
        }),
    }
}

async fn wait_for_replay(node: &Node) {
    let mut count = node.consensus.spooled_count();
    let emptied = timeout(TIMEOUT, count.wait_for(|count| *count == 0));
    emptied.await.expect("spooled opt-outs were not replayed").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spooled_opt_outs_survive_crash_and_are_replayed() {
    let mut nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let last = nodes.pop().unwrap();
    let mut stopped = Vec::new();
    for node in nodes {
        stopped.push(node.stop().await);
    }
    let mut health = last.consensus.health();
    let alone =
        timeout(TIMEOUT, health.wait_for(|health| !health.ready && health.accepts_opt_outs));
    alone.await.expect("node did not start spooling opt-outs").unwrap();
    last.consensus.spool_opt_out(link(2, &["analytics"])).await.unwrap();

    // After a restart without a quorum, the node cannot apply its log. It can still spool opt-outs,
    // because it reads the cluster's token key fingerprint directly from the log.
    let last = last.crash_and_restart(64 << 20).await;
    last.consensus.spool_opt_out(link(3, &["analytics"])).await.unwrap();
    assert_eq!(*last.consensus.spooled_count().borrow(), 2);
    let alarms = last.consensus.status(default_deadline()).await.alarms;
    let has_alarm = alarms.iter().any(|alarm| alarm.starts_with("2 OPT-OUTS ARE NOT IN EFFECT"));
    assert!(has_alarm, "{alarms:?}");

    let mut restarted = Vec::new();
    for (peer, log, files) in stopped {
        restarted.push(Node::start_on(&peer, log, files, 7, 64 << 20).await);
    }
    wait_for_replay(&last).await;
    for node in &restarted {
        node.ready().await;
        for subject in 1..=3 {
            assert_eq!(node.decide(subject).await, Ok(Decision::Deny), "{subject}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_keeps_opt_in_given_meanwhile() {
    let mut nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let last = nodes.pop().unwrap();
    let mut stopped = Vec::new();
    for node in nodes {
        stopped.push(node.stop().await);
    }
    let mut health = last.consensus.health();
    let alone =
        timeout(TIMEOUT, health.wait_for(|health| !health.ready && health.accepts_opt_outs));
    alone.await.expect("node did not start spooling opt-outs").unwrap();
    for subject in [2, 3] {
        last.consensus.spool_opt_out(opt_out(subject)).await.unwrap();
    }
    let (last_peer, last_log, last_files) = last.stop().await;

    let mut restarted = Vec::new();
    for (peer, log, files) in stopped {
        restarted.push(Node::start_on(&peer, log, files, 7, 64 << 20).await);
    }
    restarted[0].ready().await;
    opt_in(&restarted[0], 2).await;
    let last = Node::start_on(&last_peer, last_log, last_files, 7, 64 << 20).await;
    wait_for_replay(&last).await;
    assert_eq!(last.decide(2).await, Ok(Decision::Allow));
    assert_eq!(last.decide(3).await, Ok(Decision::Deny));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaying_committed_opt_out_has_no_effect() {
    let node = cluster(1).await.remove(0);
    // Simulate a write that was committed but whose response was lost.
    let proposal = opt_out(1);
    node.consensus.write(proposal.clone(), default_deadline()).await.unwrap();
    opt_in(&node, 1).await;
    let revision = *node.consensus.committed().borrow();
    node.consensus.spool_opt_out(proposal).await.unwrap();
    wait_for_replay(&node).await;
    assert_eq!(*node.consensus.committed().borrow(), revision);
    assert_eq!(node.decide(1).await, Ok(Decision::Allow));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replay_skips_unknown_purposes_without_blocking() {
    let node = cluster(1).await.remove(0);
    let all_unknown = link(1, &["no.such"]);
    let partly_unknown = link(2, &["service.legal", "analytics", "no.such"]);
    for proposal in [all_unknown, partly_unknown, link(3, &["analytics"])] {
        node.consensus.spool_opt_out(proposal).await.unwrap();
    }
    wait_for_replay(&node).await;
    assert_eq!(node.decide(1).await, Ok(Decision::Allow));
    for subject in [2, 3] {
        assert_eq!(node.decide(subject).await, Ok(Decision::Deny), "{subject}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spooling_requires_cluster_and_matching_token_key() {
    let not_applied = |why| Err(WriteError::NotApplied { cause: why });
    let waiting = Node::start(7).await;
    let result = waiting.consensus.spool_opt_out(opt_out(1)).await;
    assert_eq!(result, not_applied(Unavailable::WaitingForCluster));
    assert!(!waiting.consensus.health().borrow().accepts_opt_outs);

    let mut nodes = cluster(2).await;
    let (peer, log, files) = nodes.remove(1).stop().await;
    drop(nodes);
    // With the wrong token key, the node would compute subject tokens that match no one.
    let other = Node::start_on(&peer, log, files, 8, 64 << 20).await;
    let result = other.consensus.spool_opt_out(opt_out(1)).await;
    assert_eq!(result, not_applied(Unavailable::TokenKeyMismatch));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_disk_spools_nothing() {
    let nodes = cluster(1).await;
    let consensus = &nodes[0].consensus;
    let mut health = consensus.health();
    health.wait_for(|health| health.accepts_opt_outs).await.unwrap();
    let _sync = consensus.core.syncs.begin();
    health.wait_for(|health| !health.accepts_opt_outs).await.unwrap();
    let cause = Unavailable::DiskStalled;
    assert_eq!(consensus.spool_opt_out(opt_out(1)).await, Err(WriteError::NotApplied { cause }));
}
