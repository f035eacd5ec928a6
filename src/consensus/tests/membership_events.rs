//! Each membership change is recorded exactly once and attributed to the principal that requested
//! it. If the leader fails to record a change at the time, the change is recorded later and
//! attributed to the cluster itself.

use std::time::Duration;

use futures::StreamExt as _;
use refrain_domain::{Detail, Event, MembershipChange, Principal};
use tokio::time::Instant;

use super::cluster::{Node, TIMEOUT, add, cluster, default_deadline, operator};
use crate::{errors::AdminError, members::changes};

/// Waits until the node's journal has at least `count` membership events, and returns the
/// principal, node ID and outcome of each.
async fn recorded(node: &Node, count: usize) -> Vec<(String, u64, MembershipChange)> {
    let mut committed = node.consensus.committed();
    let journal = node.consensus.core.replica.journal().clone();
    let recorded = async {
        loop {
            let reached = *committed.borrow_and_update();
            let leaves = journal.read(1, reached, 1 << 20).unwrap();
            let events = leaves.iter().map(|(_, leaf)| Event::decode(leaf).unwrap());
            let recorded = events.filter_map(|event| match event.detail {
                Detail::Membership(done) => {
                    Some((event.principal.to_string(), done.node_id, done.change))
                }
                _ => None,
            });
            let recorded: Vec<_> = recorded.collect();
            if recorded.len() >= count {
                return recorded;
            }
            committed.changed().await.unwrap();
        }
    };
    let recorded = tokio::time::timeout(TIMEOUT, recorded).await;
    recorded.expect("timed out waiting for membership events")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_change_is_recorded_once_with_principal() {
    let nodes = cluster(3).await;
    let id = |at: usize| nodes[at].consensus.node_id();
    let olga = |at, change| ("olga".to_owned(), id(at), change);
    // Adding an existing member again, through a follower, records no new event.
    let leader = nodes[0].consensus.leader().unwrap().0;
    let follower = nodes.iter().position(|node| node.consensus.node_id() != leader).unwrap();
    add(&nodes[follower], &nodes[2]).await.unwrap();
    let before = [
        olga(1, MembershipChange::Learner),
        olga(1, MembershipChange::Voter),
        olga(2, MembershipChange::Learner),
        olga(2, MembershipChange::Voter),
    ];
    assert_eq!(recorded(&nodes[0], 4).await, before);

    // Rejected changes record no events.
    let principal = operator();
    let unknown_node = nodes[0].consensus.remove(77, true, &principal, default_deadline());
    assert!(matches!(unknown_node.await, Err(AdminError::NodeUnknown { .. })));
    let result = add(&nodes[0], &Node::start(8).await).await;
    assert!(matches!(result, Err(AdminError::TokenKeyDiffers { .. })));
    assert_eq!(recorded(&nodes[0], 4).await, before);

    // A different principal asks the leader to remove the leader's own node from the cluster. The
    // next leader carries out the removal.
    let leader = nodes[0].consensus.leader().unwrap().0;
    let gone = nodes.iter().position(|node| node.consensus.node_id() == leader).unwrap();
    let eve = Principal::parse("eve").unwrap();
    let request = nodes[gone].consensus.remove(id(gone), false, &eve, default_deadline());
    request.await.unwrap();
    let stays = (gone + 1) % 3;
    let removed = MembershipChange::Removed { forced: false };
    let mut all = before.to_vec();
    all.push(("eve".to_owned(), id(gone), removed));
    assert_eq!(recorded(&nodes[stays], 5).await, all);
    let again = nodes[stays].consensus.remove(id(gone), false, &eve, default_deadline());
    assert!(matches!(again.await, Err(AdminError::NodeUnknown { .. })));
    assert_eq!(recorded(&nodes[stays], 5).await, all);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_change_is_recorded_after_caller_disconnects() {
    let first = &cluster(1).await[0];
    let second = Node::start(7).await;
    let mut adding = first.consensus.add(second.peer.clone(), true, operator());
    let request = tokio::time::timeout(Duration::from_millis(1), adding.next()).await;
    drop((request, adding));
    let expected = ("olga".to_owned(), second.consensus.node_id(), MembershipChange::Learner);
    assert_eq!(recorded(first, 1).await, [expected]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unrecorded_membership_change_is_attributed_to_cluster() {
    let first = &cluster(1).await[0];
    let second = Node::start(7).await;
    let core = &first.consensus.core;
    // Simulate a leader that crashes after changing the membership but before recording the event.
    let done = changes::add_learner(core, &second.peer).await.unwrap();
    let started = Instant::now();
    let event_by = |by: &str, change| (by.to_owned(), done.node_id, change);
    assert_eq!(recorded(first, 1).await, [event_by("cluster", MembershipChange::Learner)]);
    assert!(
        started.elapsed() > Duration::from_secs(4),
        "the cluster recorded the change before the grace period ended"
    );

    // If a node is removed before the event for its addition has been recorded, both the addition
    // and the removal are still recorded.
    first.consensus.remove(done.node_id, true, &operator(), default_deadline()).await.unwrap();
    changes::add_learner(core, &second.peer).await.unwrap();
    let eve = Principal::parse("eve").unwrap();
    first.consensus.remove(done.node_id, false, &eve, default_deadline()).await.unwrap();
    let all = [
        event_by("cluster", MembershipChange::Learner),
        event_by("olga", MembershipChange::Removed { forced: true }),
        event_by("cluster", MembershipChange::Learner),
        event_by("eve", MembershipChange::Removed { forced: false }),
    ];
    assert_eq!(recorded(first, 4).await, all);
}
