//! Health check that repeatedly performs a linearizable read, as a client would.

use std::sync::Arc;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use refrain_proto::peer::ReadIndexRequest;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    core::Core,
    errors::{Health, Unavailable},
    limits::{HEALTH_INTERVAL, HEALTH_PROBE_TIMEOUT},
    raft::snapshot_space::SnapshotOperation,
};

/// Updates the node's health periodically, and immediately when the leader changes.
pub async fn watch(core: Arc<Core>) {
    let (metrics, mut leader_changes) = (core.raft.server_metrics(), core.leader_changes.clone());
    let space = core.snapshots.space();
    loop {
        let health = match probe(&core).await {
            Ok(()) => {
                // The node has caught up. If it had deferred receiving a snapshot for lack of disk
                // space, that snapshot is no longer needed.
                space.done(SnapshotOperation::Receive);
                if space.is_deferred(SnapshotOperation::Build) || !core.parts.space.enough_space() {
                    Health::degraded(Unavailable::DiskNearlyFull)
                } else {
                    Ok(()).into()
                }
            }
            Err(cause) => {
                let cause = match cause {
                    // The node cannot catch up because the leader's snapshot does not fit on disk.
                    Unavailable::Replaying | Unavailable::NoQuorum
                        if space.is_deferred(SnapshotOperation::Receive) =>
                    {
                        Unavailable::DiskNearlyFull
                    }
                    cause => cause,
                };
                Health {
                    accepts_opt_outs: !matches!(
                        cause,
                        Unavailable::Removed | Unavailable::DiskStalled
                    ) && core.can_spool(),
                    ..Err(cause).into()
                }
            }
        };
        let ready = health.ready;
        core.health.send_if_modified(|current| {
            let changed = *current != health;
            if changed {
                *current = health;
            }
            changed
        });
        let leader = metrics.borrow_watched().current_leader;
        // Probe more often while the node is not ready.
        let interval = if ready { HEALTH_INTERVAL } else { HEALTH_INTERVAL / 10 };
        let _ = timeout(interval, async {
            while leader_changes.changed().await.is_ok() {
                if metrics.borrow_watched().current_leader != leader {
                    return;
                }
            }
            // The channel is closed because the node is shutting down.
            sleep(interval).await;
        })
        .await;
    }
}

async fn probe(core: &Core) -> Result<(), Unavailable> {
    if core.raft.metrics().borrow_watched().running_state.is_err() {
        return Err(Unavailable::StorageFailed);
    }
    core.syncs.ensure_progress()?;
    let mut lost = core.loss_detector.lost();
    let read = async {
        // A cut-off node rejects the read at once, so wait here instead of probing in a tight loop.
        let mut cut_off = core.cut_off();
        if timeout(HEALTH_PROBE_TIMEOUT, cut_off.wait_for(|is_cut_off| !is_cut_off)).await.is_err()
        {
            return Err(Unavailable::NoQuorum);
        }
        core.read(Instant::now() + HEALTH_PROBE_TIMEOUT).await
    };
    let read = tokio::select! {
        read = read => read,
        _ = lost.wait_for(|lost| *lost) => return Err(Unavailable::Recovering),
    };
    match read {
        // A removed node receives no messages, so it has to ask its former peers whether it was
        // removed.
        Err(Unavailable::NoQuorum) if was_removed(core).await => Err(Unavailable::Removed),
        done => done.map(drop),
    }
}

/// Returns whether this node has been removed from the cluster. The answer must come from a leader
/// that has confirmed its leadership with a quorum.
async fn was_removed(core: &Core) -> bool {
    let others = core.other_members();
    let request = others.iter().map(|(id, peer, _)| async {
        let mut client = core.peers.client(&peer.peer_address).ok()?;
        let envelope = core.peers.envelope(*id);
        let request = client.read_index(ReadIndexRequest { envelope, term: None });
        let status = timeout(HEALTH_PROBE_TIMEOUT, request).await.ok()?.err()?;
        Unavailable::from_reason(status.message())
    });
    join_all(request).await.contains(&Some(Unavailable::Removed))
}
