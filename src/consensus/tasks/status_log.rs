//! Logs leader changes, and peers that stop or resume responding. Each transition is logged once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use refrain_domain::NodeId;
use tokio::time::Instant;

use super::timer::ticks;
use crate::{core::Core, limits::STATUS_POLL_INTERVAL};

pub async fn run(core: Arc<Core>) {
    let timeout = Duration::from_millis(core.parts.timing.election_timeout_ms.1);
    let metrics = core.raft.metrics();
    let mut ticks = ticks(STATUS_POLL_INTERVAL);
    let mut leader = None;
    let mut peers = PeerLiveness::default();
    loop {
        ticks.tick().await;
        let (current_leader, ages) = {
            let metrics = metrics.borrow_watched();
            // Only the leader has heartbeat times for its peers.
            let ages = metrics.heartbeat.iter().flatten().filter(|(id, _)| **id != core.node_id());
            let ages = ages.map(|(id, at)| (*id, at.as_ref().map(|at| at.elapsed())));
            (metrics.current_leader, ages.collect::<BTreeMap<_, _>>())
        };
        if current_leader != leader {
            leader = current_leader;
            match current_leader {
                Some(id) if id == core.node_id() => tracing::info!("this node is now the leader"),
                Some(id) => tracing::info!(leader = %NodeId(id), "another node is now the leader"),
                None => tracing::warn!("no leader is known"),
            }
        }
        for (id, silent) in peers.changes(&ages, timeout) {
            let node = NodeId(id).to_string();
            if silent {
                tracing::warn!(node, "a peer has stopped responding");
            } else {
                tracing::info!(node, "a peer is responding again");
            }
        }
    }
}

/// For each peer, the time it was first seen and whether it is currently unresponsive.
#[derive(Default)]
struct PeerLiveness(BTreeMap<u64, (Instant, bool)>);

impl PeerLiveness {
    /// Returns the peers that have stopped (`true`) or resumed (`false`) responding since the last
    /// call.
    ///
    /// `ages` contains the time since each peer's last response, or `None` if it has never
    /// responded.
    fn changes(
        &mut self,
        ages: &BTreeMap<u64, Option<Duration>>,
        timeout: Duration,
    ) -> Vec<(u64, bool)> {
        self.0.retain(|id, _| ages.contains_key(id));
        let mut changes = Vec::new();
        for (&id, &ago) in ages {
            let (first_seen, was_silent) =
                self.0.entry(id).or_insert_with(|| (Instant::now(), false));
            let silent = ago.unwrap_or_else(|| first_seen.elapsed()) > timeout;
            if silent != *was_silent {
                *was_silent = silent;
                changes.push((id, silent));
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn each_peer_transition_is_reported_once() {
        let mut peers = PeerLiveness::default();
        let mut after = |ago: &[(u64, Option<u64>)]| {
            let ages = ago.iter().map(|(id, ms)| (*id, ms.map(Duration::from_millis)));
            peers.changes(&ages.collect(), TIMEOUT)
        };
        assert_eq!(after(&[(1, Some(10)), (2, None)]), []);
        tokio::time::advance(TIMEOUT * 2).await;
        // Peer 2 has never responded and has timed out. Peer 3 is new and has not timed out yet.
        assert_eq!(after(&[(1, Some(10)), (2, None), (3, None)]), [(2, true)]);
        assert_eq!(after(&[(1, Some(10)), (2, None), (3, Some(0))]), []);
        assert_eq!(after(&[(1, Some(1_001)), (2, Some(5))]), [(1, true), (2, false)]);
        assert_eq!(after(&[(1, Some(1_201)), (2, Some(5))]), []);
        // After losing leadership, this node has no heartbeat times.
        assert_eq!(after(&[]), []);
        assert_eq!(after(&[(1, Some(3))]), []);
    }
}
