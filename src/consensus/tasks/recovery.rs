//! Recovery of a node that has lost part of its log.
//!
//! Until the node has recovered, it neither votes nor acknowledges entries. Recovery has three
//! steps:
//!
//! - The node asks the leader to readmit it. The leader must have been elected without this node's
//!   vote. This condition guarantees that the leader has every acknowledged entry.
//! - The leader commits a new entry without this node. The commit proves that a quorum of the other
//!   voters recognizes the leader. From then on, votes and acknowledgments that the node sent
//!   before the loss cannot affect the cluster.
//! - The node accepts entries again. Recovery is complete once its log contains the new entry.
//!
//! See `peers::log_loss`.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use refrain_domain::{Body, NodeId, Proposal, RaiseFeatureLevel, State};
use refrain_proto::peer::RecoverRequest;
use refrain_storage::log::Position;
use tokio::time::{sleep, timeout};

use crate::{
    core::Core,
    errors::{Unavailable, WriteError},
    limits::{RECOVERY_CATCH_UP_TIMEOUT, RECOVERY_STEP_TIMEOUT, TASK_INTERVAL},
    members::changes,
    raft::types::term_and_index,
};

/// Runs recovery whenever this node has lost acknowledged entries. Elections are disabled on this
/// node during recovery, and at startup until the log-loss check has run.
pub async fn recover(core: Arc<Core>) {
    // It is safe to continue if the poll times out. Every vote request includes the last state of
    // this node that the sender has seen. If a peer responds too slowly now, log loss can still be
    // detected when that peer asks for a vote.
    let poll_timeout = Duration::from_millis(core.parts.timing.election_timeout_ms.1);
    let _ = timeout(poll_timeout, core.poll_peers()).await;
    core.loss_detector.mark_polled();
    if core.member_ids() == [core.node_id()] {
        // The data may be a copy from before the cluster had other members. There is then no peer
        // to poll, so give a running leader time to contact this node before it elects itself.
        let heartbeats = Duration::from_millis(2 * core.parts.timing.heartbeat_ms);
        sleep(heartbeats.min(TASK_INTERVAL)).await;
    }
    let mut lost = core.loss_detector.lost();
    loop {
        let has_lost = *lost.borrow_and_update();
        core.raft.runtime_config().elect(!has_lost);
        if has_lost {
            catch_up(&core).await;
        } else if lost.changed().await.is_err() {
            return;
        }
    }
}

async fn catch_up(core: &Core) {
    let members = core.members().into_iter().map(|(id, peer, _)| (id, peer.peer_address));
    let mut others: Vec<_> = members.chain(core.loss_detector.last_caller()).collect();
    others.retain(|(id, _)| *id != core.node_id());
    if others.is_empty() {
        core.loss_detector.resume_if_alone();
    }
    for (id, address) in others {
        let Ok(mut client) = core.peers.client(&address) else {
            continue;
        };
        let envelope = core.peers.envelope(id);
        let request = client.recover(RecoverRequest { envelope });
        let Ok(Ok(reply)) = timeout(RECOVERY_STEP_TIMEOUT, request).await else {
            continue;
        };
        let Some(entry) = reply.into_inner().committed else {
            continue;
        };
        tracing::info!(
            leader = %NodeId(id),
            upto = entry.index,
            "recovering lost log entries from the leader"
        );
        core.loss_detector.set_recovery_target((entry.term, entry.index));
        let mut lost = core.loss_detector.lost();
        let recovered = lost.wait_for(|lost| !lost);
        // After a timeout, the caller starts over because the leader may have changed.
        let _ = timeout(RECOVERY_CATCH_UP_TIMEOUT, recovered).await.map(|result| result.map(drop));
        return;
    }
    sleep(TASK_INTERVAL).await;
}

/// Commits an entry with a quorum that excludes `node`. Returns the entry's position, which `node`
/// must reach to complete its recovery. Runs on the leader.
pub async fn readmit(core: &Core, node: u64) -> Result<Position, Unavailable> {
    if !core.is_leader() {
        return Err(Unavailable::LeaderLost);
    }
    let term = core.raft.metrics().borrow_watched().current_term;
    if !core.loss_detector.elected_without(node, term) {
        // The recovering node may have lost log entries and then voted for this leader. If so, the
        // election does not guarantee that this leader has every acknowledged entry, so force a new
        // election.
        tracing::warn!(node = %NodeId(node), "this leader's election relied on a vote from a node \
            that lost part of its log; transferring leadership to force a new election");
        let to = changes::choose_successor(core, |id| id != node).await.ok();
        let transferred = changes::transfer(core, Some(to.ok_or(Unavailable::NoQuorum)?)).await;
        if let Err(error) = transferred {
            tracing::warn!(%error, "cannot transfer leadership");
        }
        return Err(Unavailable::LeaderLost);
    }
    // Raising the feature level to its current value is a no-op that every version understands.
    let level = core.with_state(State::feature_level).max(1);
    let noop = Proposal::internal(Body::RaiseFeatureLevel(RaiseFeatureLevel { level }));
    let committed = core.commit(&[noop.into()]).await;
    committed.map(|(entry, _)| term_and_index(&entry)).map_err(|error| match error {
        WriteError::NotApplied { cause } => cause,
        WriteError::Unknown { .. } | WriteError::Rejected(_) => Unavailable::LeaderLost,
    })
}
