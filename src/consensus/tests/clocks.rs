//! Clock skew tests. A leader whose clock is far ahead must not propose, and a slow or reset clock
//! must not extend an override.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use refrain_base::clock::{Clock, SystemClock};
use refrain_domain::{
    Approve, Body, ChangeKind, CommandOutcome, Decision, DecisionQuery, Millis, Namespace,
    OverrideTerms, Principal, Proposal, Propose, ProposedChange, PurposeName, Reason, Recorded,
    ServiceName,
};

use super::cluster::{Node, cluster, default_deadline, operator};
use super::proposals::{opt_out, request_id, token};
use crate::{Unavailable, WriteError};

/// The system clock plus an adjustable offset.
#[derive(Clone, Default)]
pub struct OffsetClock(Arc<AtomicU64>);

impl OffsetClock {
    pub fn set_ahead(&self, by: Duration) {
        self.0.store(by.as_millis().try_into().unwrap(), Ordering::SeqCst);
    }
}

impl Clock for OffsetClock {
    fn now(&self) -> Millis {
        Millis(SystemClock.now().0 + self.0.load(Ordering::SeqCst))
    }
}

const HOUR: Duration = Duration::from_secs(3_600);

fn leader_and_follower(nodes: &[Node]) -> (&Node, &Node) {
    let (leader, _) = nodes[0].consensus.leader().unwrap();
    let find_node = |is_leader: bool| {
        nodes.iter().find(|node| (node.consensus.node_id() == leader) == is_leader).unwrap()
    };
    (find_node(true), find_node(false))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_fast_clock_transfers_leadership() {
    let nodes = cluster(3).await;
    let (leader, follower) = leader_and_follower(&nodes);
    leader.consensus.poll_peers().await;
    leader.clock.set_ahead(HOUR);
    // The leader does not propose the write, because its clock is ahead. It transfers leadership
    // instead, and the new leader commits the write.
    let Ok(CommandOutcome::Preference(Recorded { received_at, .. })) = leader.write(1).await else {
        panic!("no other node took over as leader");
    };
    assert!(received_at < leader.clock.now(), "the timestamp came from the skewed clock");
    let log_time_limit = Millis(SystemClock.now().0 + 60_000);
    assert!(received_at < log_time_limit, "{received_at:?}");
    let (new, _) = follower.consensus.leader().unwrap();
    assert_ne!(new, leader.consensus.node_id());
    assert_eq!(leader.decide(1).await, Ok(Decision::Deny));
    let alarms = follower.consensus.status(default_deadline()).await.alarms;
    assert!(
        alarms.iter().any(|alarm| alarm.contains("3600 s ahead") || alarm.contains("3599 s ahead")),
        "{alarms:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_voter_with_fast_clock_rejects_writes_until_corrected() {
    let leader = Node::start(7).await;
    leader.consensus.init(default_deadline()).await.unwrap();
    leader.ready().await;
    // A single node has no other clocks to compare with, so the write succeeds.
    leader.clock.set_ahead(HOUR);
    leader.consensus.poll_peers().await;
    leader.write(1).await.unwrap();
    leader.clock.set_ahead(Duration::ZERO);

    let learner = Node::start(7).await;
    let mut adding = leader.consensus.add(learner.peer.clone(), true, operator());
    while let Some(step) = adding.next().await {
        step.unwrap();
    }
    leader.clock.set_ahead(Duration::from_secs(9));
    leader.consensus.poll_peers().await;
    leader.write(2).await.unwrap();
    leader.clock.set_ahead(Duration::from_secs(12));
    let result = leader.consensus.propose(&opt_out(3)).await;
    let why = Unavailable::ClockAhead;
    assert_eq!(result, Err(WriteError::NotApplied { cause: why }));
    // The write was not applied, and reads still work.
    assert_eq!(leader.decide(3).await, Ok(Decision::Allow));
    // A node that forwards a write to the leader keeps retrying until the leader's clock is
    // corrected or the caller's deadline passes.
    let correct_clock = async {
        assert!(leader.consensus.core.clocks.is_ahead(leader.clock.now()));
        leader.clock.set_ahead(Duration::ZERO);
    };
    let (written, ()) = tokio::join!(learner.write(3), correct_clock);
    written.unwrap();
    assert_eq!(leader.decide(3).await, Ok(Decision::Deny));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_uses_later_of_leader_and_local_clock() {
    let nodes = cluster(3).await;
    let (leader, follower) = leader_and_follower(&nodes);
    leader.clock.set_ahead(Duration::from_secs(8));
    let before = leader.clock.now();
    let at = follower.consensus.read(default_deadline()).await.unwrap();
    assert!(before <= at && at <= leader.clock.now(), "{at:?} is not the leader's time");

    follower.clock.set_ahead(HOUR);
    let before = follower.clock.now();
    let at = follower.consensus.read(default_deadline()).await.unwrap();
    assert!(before <= at && at <= follower.clock.now(), "{at:?} is not the follower's time");

    let before = leader.clock.now();
    let at = leader.consensus.read(default_deadline()).await.unwrap();
    assert!(before <= at && at <= leader.clock.now(), "{at:?} is not the leader's time");
}

async fn write(node: &Node, principal: &str, body: Body) -> CommandOutcome {
    let principal = Principal::parse(principal).unwrap();
    let proposal = Proposal { principal, body };
    node.consensus.write(proposal, default_deadline()).await.unwrap()
}

/// Opts subject 1 out of `analytics`, then overrides the opt-out for an hour.
async fn override_for_an_hour(node: &Node) {
    node.write(1).await.unwrap();
    let terms = OverrideTerms {
        namespace: Namespace::default_namespace(),
        purposes: vec![PurposeName::parse("analytics").unwrap()],
        services: vec![ServiceName::parse("shop").unwrap()],
        subject: None,
        reason: "A recall.".to_owned(),
        expires_at: Millis(SystemClock.now().0 + 3_600_000),
    };
    let propose = Propose {
        request_id: request_id(),
        change: ProposedChange::Override(terms),
        max_minutes: 60,
        credential: None,
        reason: String::new(),
    };
    let proposed = write(node, "ann", Body::Propose(propose)).await;
    let CommandOutcome::Registry { event_id, .. } = proposed else {
        panic!("not proposed: {proposed:?}");
    };
    let approve = Approve {
        request_id: request_id(),
        change_id: event_id.unwrap(),
        kind: ChangeKind::Override,
        max_minutes: Some(60),
        credential: None,
    };
    write(node, "bob", Body::Approve(approve)).await;
    assert_eq!(reason(node).await, Reason::Overridden);
}

/// Returns the decision reason for subject 1 and the service `shop`.
async fn reason(node: &Node) -> Reason {
    let at = node.consensus.read(default_deadline()).await.unwrap();
    let verdict = node.consensus.with_state(|state| {
        state.decide(&DecisionQuery {
            namespace: &Namespace::default_namespace(),
            tokens: &[token(1)],
            purpose: &PurposeName::parse("analytics").unwrap(),
            service: &ServiceName::parse("shop").unwrap(),
            schema_version: 0,
            min_revision: 0,
            at,
            region: None,
        })
    });
    verdict.unwrap().reason
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_leader_clock_does_not_extend_override() {
    let nodes = cluster(3).await;
    let (leader, _) = leader_and_follower(&nodes);
    override_for_an_hour(leader).await;
    // Advance all other clocks by three hours, which makes the leader's clock three hours slow.
    for node in &nodes {
        if node.consensus.node_id() != leader.consensus.node_id() {
            node.clock.set_ahead(3 * HOUR);
        }
    }
    leader.consensus.poll_peers().await;
    let (leader_id, _) = leader.consensus.leader().unwrap();
    assert_eq!(
        leader_id,
        leader.consensus.node_id(),
        "a node with a slow clock should remain leader"
    );
    for node in &nodes {
        assert_eq!(reason(node).await, Reason::OptedOut);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_of_two_clocks_expires_override() {
    let nodes = cluster(2).await;
    let (leader, follower) = leader_and_follower(&nodes);
    override_for_an_hour(leader).await;
    follower.clock.set_ahead(3 * HOUR);
    leader.consensus.poll_peers().await;
    assert_eq!(reason(leader).await, Reason::OptedOut);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clock_rollback_does_not_extend_override() {
    let node = Node::start(7).await;
    node.consensus.init(default_deadline()).await.unwrap();
    node.ready().await;
    override_for_an_hour(&node).await;
    // Let the override expire without any write, then set the clock back.
    node.clock.set_ahead(HOUR);
    assert_eq!(reason(&node).await, Reason::OptedOut);
    node.clock.set_ahead(Duration::ZERO);
    assert_eq!(reason(&node).await, Reason::OptedOut);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clock_rollback_across_restart_does_not_extend_override() {
    let node = Node::start(7).await;
    node.consensus.init(default_deadline()).await.unwrap();
    node.ready().await;
    override_for_an_hour(&node).await;
    // Advance the latest timestamp in the log by 50 minutes, then restart the node with its clock
    // reset to the original time.
    node.clock.set_ahead(Duration::from_mins(50));
    node.write(2).await.unwrap();
    assert_eq!(reason(&node).await, Reason::Overridden);
    let node = node.crash_and_restart(64 << 20).await;
    node.ready().await;
    assert_eq!(reason(&node).await, Reason::OptedOut);
    // The node trusts its clock again once the clock has passed the latest timestamp in the log.
    node.clock.set_ahead(Duration::from_secs(3_010));
    assert_eq!(reason(&node).await, Reason::Overridden);
}
