//! Has another leader elected soon after the last one is gone, where Raft's own timers would wait longer.
//!
//! By these, a voter gives no vote before the longest election timeout has passed since it last heard its leader, and stands for election
//! later still. A majority that hears nothing need not wait so long: each voter is asked how long it has heard nothing, as the pre-vote of
//! Raft asks (dissertation, section 9.6), and whoever then stands is elected as after a hand-over. If the leader's port refuses
//! connections, its process has ended, and two missed heartbeats are enough. A silent one gets the shortest election timeout, counted
//! from when its next heartbeat was due.

use std::{collections::BTreeSet, io::ErrorKind, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use openraft::{async_runtime::WatchReceiver as _, raft::TransferLeaderRequest};
use refrain_domain::State;
use tokio::time::timeout;

use super::ticks;
use crate::{
    core::Core,
    majority::{self, CONFIRMS_FROM_LEVEL},
    peers::network::Link,
    raft::types::Vote,
};

/// Looks all the time whether heartbeats are missing.
pub async fn succeed(core: Arc<Core>) {
    let timing = core.parts.timing;
    let heartbeat = Duration::from_millis(timing.heartbeat_ms);
    let shortest = Duration::from_millis(timing.election_timeout_ms.0);
    let mut ticks = ticks(heartbeat / 2);
    loop {
        ticks.tick().await;
        let silent = core.heard.silent_for();
        if silent < heartbeat * 2 {
            continue;
        }
        let Some((vote, address, turn)) = next_in_line(&core) else {
            continue;
        };
        // One after another, so that no two stand at once.
        let patience = if has_ended(&core, address, heartbeat).await {
            heartbeat * (2 + turn)
        } else {
            shortest + heartbeat * (1 + turn)
        };
        let gone = silent >= patience && would_be_elected(&core, vote, heartbeat * 2).await;
        // Asking took a while.
        if gone && core.heard.silent_for() >= silent {
            tracing::info!(
                silent_ms = silent.as_millis(),
                "the leader is gone: standing for election"
            );
            let request = TransferLeaderRequest::new(vote, core.node_id(), None);
            // What it comes to is seen by the next tick.
            let _ = core.raft.handle_transfer_leader(request).await;
        }
    }
}

/// The vote of the leader that this node follows, where that listens for peers, and how many other voters may succeed it before this one.
/// None if this one may not, or follows nobody.
fn next_in_line(core: &Core) -> Option<(Vote, String, u32)> {
    let own = core.node_id();
    let may = core.recall.may_vote(own, None).is_ok()
        && core.with_state(State::feature_level) >= CONFIRMS_FROM_LEVEL;
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let leader = metrics
        .current_leader
        .filter(|leader| may && *leader != own)?;
    let members = metrics.membership_config.membership();
    let address = members.get_node(&leader)?.peer_address.clone();
    let voters: Vec<u64> = members.voter_ids().filter(|id| *id != leader).collect();
    let before = voters.iter().filter(|id| **id < own).count();
    let turn = voters
        .contains(&own)
        .then(|| u32::try_from(before).ok())??;
    Some((metrics.vote, address, turn))
}

/// Whether nobody listens where the leader did.
async fn has_ended(core: &Core, address: String, within: Duration) -> bool {
    let connected = timeout(within, core.parts.connector.connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Whether a majority of the voters, this one among them, has heard nothing of a leader for so long, and has no later entry than this one.
async fn would_be_elected(core: &Core, vote: Vote, silent: Duration) -> bool {
    let Ok(voters) = majority::Voters::now(&core.raft).await else {
        return false;
    };
    let own = core.parts.log.ends().last.unwrap_or_default();
    let mut without = BTreeSet::from([core.node_id()]);
    let others = voters.others(core.node_id());
    let mut asked: FuturesUnordered<_> = others
        .map(|(id, peer)| {
            let link = Link::new(&core.peers, id, peer);
            async move { (id, link.hears_nothing(vote, silent).await) }
        })
        .collect();
    while !voters.is_majority(&without) {
        match asked.next().await {
            Some((id, Some(last))) if last <= own => without.insert(id),
            Some(_) => continue,
            None => return false,
        };
    }
    true
}
