//! Detects that this node has lost its quorum for longer than an election takes. Calls then fail at
//! once, so that their retries have time to reach another node.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep, timeout};

use super::timer::ticks;
use crate::{
    core::Core,
    errors::Unavailable,
    limits::{CUT_OFF_ELECTION_TIMEOUTS, CUT_OFF_PROBE_INTERVAL, HEALTH_INTERVAL},
};

pub async fn watch(core: Arc<Core>) {
    let election_timeout = Duration::from_millis(core.parts.timing.election_timeout_ms.1);
    // A node that is waiting to be added must serve as soon as it is a member.
    while core.ensure_joined().is_err() {
        sleep(HEALTH_INTERVAL).await;
    }
    loop {
        let since = Instant::now();
        sleep(HEALTH_INTERVAL).await;
        let mut connected = pin!(until_connected(&core, since));
        if timeout(election_timeout * CUT_OFF_ELECTION_TIMEOUTS, &mut connected).await.is_err() {
            tracing::warn!("cut off from the quorum; rejecting calls and closing connections");
            core.cut_off.send_replace(true);
            connected.await;
            core.cut_off.send_replace(false);
            tracing::info!("reached the quorum again");
        }
    }
}

/// Waits until a quorum confirms a leader whose log has reached this node after `since`. A node
/// that the leader cannot reach may still obtain read indexes, but never catches up with them.
async fn until_connected(core: &Core, since: Instant) {
    let probe = async || {
        let has_log = core.is_leader() || core.leader_contact.elapsed() <= since.elapsed();
        has_log && core.reads.next_point().await != Err(Unavailable::NoQuorum)
    };
    // Probes overlap, because one round can wait for its timeout while later ones succeed.
    let mut probes = FuturesUnordered::new();
    let mut ticks = ticks(CUT_OFF_PROBE_INTERVAL);
    loop {
        tokio::select! {
            biased;
            Some(is_connected) = probes.next() => if is_connected {
                return;
            },
            _ = ticks.tick() => probes.push(probe()),
        }
    }
}
