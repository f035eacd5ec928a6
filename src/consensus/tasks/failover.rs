//! Fast failover: elects a new leader sooner than Raft's own timers would.
//!
//! With Raft's timers, a voter rejects vote requests for the maximum election timeout after its
//! last contact with the leader. The voter waits even longer before starting an election. These
//! delays are unnecessary if a quorum has lost contact with the leader. As in Raft's pre-vote
//! (dissertation, section 9.6), a candidate first asks the other voters whether they have lost
//! contact too. The candidate then starts an election immediately, as it would after a leadership
//! transfer.
//!
//! If connecting to the leader fails with `ConnectionRefused`, the leader's process has exited, so
//! failover starts after two missed heartbeats. If the leader is merely unresponsive, failover
//! starts one minimum election timeout after the first missed heartbeat was due.

use std::{collections::BTreeSet, io::ErrorKind, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft::{async_runtime::WatchReceiver as _, raft::TransferLeaderRequest};
use tokio::time::timeout;

use super::timer::ticks;
use crate::{core::Core, peers::link::PeerLink, raft::types::Vote, read_index};

/// Watches for missed heartbeats, and starts an election once the leader appears to be gone.
pub async fn run(core: Arc<Core>) {
    let timing = core.parts.timing;
    let heartbeat = Duration::from_millis(timing.heartbeat_ms);
    let min_election_timeout = Duration::from_millis(timing.election_timeout_ms.0);
    let mut ticks = ticks(heartbeat / 2);
    loop {
        ticks.tick().await;
        let silent = core.leader_contact.elapsed();
        if silent < heartbeat * 2 {
            continue;
        }
        let Some((vote, address, rank)) = failover_rank(&core) else {
            continue;
        };
        // Stagger the voters by rank to avoid a split vote.
        let threshold = if leader_exited(&core, address, heartbeat).await {
            heartbeat * (2 + rank)
        } else {
            min_election_timeout + heartbeat * (1 + rank)
        };
        let gone = silent >= threshold && would_be_elected(&core, vote, heartbeat * 2).await;
        // A heartbeat may have arrived while the other voters were being polled.
        if gone && core.leader_contact.elapsed() >= silent {
            tracing::info!(
                silent_ms = silent.as_millis(),
                "lost contact with the leader; starting an election"
            );
            let request = TransferLeaderRequest::new(vote, core.node_id(), None);
            // The next iteration observes the outcome.
            let _ = core.raft.handle_transfer_leader(request).await;
        }
    }
}

/// Returns the current leader's vote and peer address, and the number of voters ahead of this node
/// in the failover order.
///
/// Returns `None` if this node is not a follower or is not allowed to start an election.
fn failover_rank(core: &Core) -> Option<(Vote, String, u32)> {
    let own = core.node_id();
    let eligible = core.loss_detector.ensure_can_vote(own, None).is_ok();
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let leader = metrics.current_leader.filter(|leader| eligible && *leader != own)?;
    let members = metrics.membership_config.membership();
    let address = members.get_node(&leader)?.peer_address.clone();
    let voters: Vec<u64> = members.voter_ids().filter(|id| *id != leader).collect();
    let before = voters.iter().filter(|id| **id < own).count();
    let rank = voters.contains(&own).then(|| u32::try_from(before).ok())??;
    Some((metrics.vote, address, rank))
}

/// Returns whether nothing is listening on the leader's peer address.
async fn leader_exited(core: &Core, address: String, connect_timeout: Duration) -> bool {
    let connected = timeout(connect_timeout, core.parts.connector.connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns whether a quorum, including this node, would vote for this node. A voter is counted if
/// it has not heard from the leader for `silent` and its log is no newer than this node's log.
async fn would_be_elected(core: &Core, vote: Vote, silent: Duration) -> bool {
    let Ok(voters) = read_index::Voters::current(&core.raft).await else {
        return false;
    };
    let own = core.parts.log.ends().last.unwrap_or_default();
    let mut supporters = BTreeSet::from([core.node_id()]);
    let others = voters.others(core.node_id());
    let mut requests: FuturesUnordered<_> = others
        .map(|(id, peer)| {
            let mut link = PeerLink::new(&core.peers, id, peer);
            async move { (id, link.probe_leader_silence(vote, silent).await) }
        })
        .collect();
    while !voters.is_quorum(&supporters) {
        match requests.next().await {
            Some((id, Some(last))) if last <= own => supporters.insert(id),
            Some(_) => continue,
            None => return false,
        };
    }
    true
}
