//! Raises a cluster from old data to [`MIN_SERVED_LEVEL`]. No node serves requests until then.
//!
//! The raise is a log entry, so every node applies the entries before it with the old rules, and
//! those after it with the new rules. Converting each data directory on its own would switch the
//! rules at different indexes, and the nodes' journals would diverge.

use std::sync::Arc;

use futures::future::join_all;
use refrain_domain::{Body, MIN_SERVED_LEVEL, NodeId, Proposal, RaiseFeatureLevel, State};
use tokio::time::Instant;

use super::timer::ticks;
use crate::{
    core::Core,
    errors::AdminError,
    limits::{RAISE_WARNING_DELAY, TASK_INTERVAL},
    members::changes,
};

pub async fn raise(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    let mut warn_at = Some(Instant::now() + RAISE_WARNING_DELAY);
    let mut last_error = None;
    while core.with_state(State::feature_level) < MIN_SERVED_LEVEL {
        ticks.tick().await;
        if core.unserved_level().is_some() && core.is_leader() {
            let error = try_raise(&core).await.err().map(|error| error.to_string());
            if error.is_some() && error != last_error {
                tracing::warn!(error, "cannot raise the feature level; retrying");
            }
            last_error = error;
        }
        if let Some(alarm) = core.unserved_level_alarm()
            && warn_at.take_if(|at| Instant::now() >= *at).is_some()
        {
            tracing::warn!("{alarm}");
        }
    }
}

/// Commits the raise, unless a running member could not apply it. Runs on the leader.
///
/// Unreachable members are ignored, or one dead node would block the cluster.
async fn try_raise(core: &Core) -> Result<(), AdminError> {
    let members = core.other_members();
    let replies = join_all(members.iter().map(|(id, peer, _)| core.describe_member(*id, peer)));
    for ((id, peer, is_voter), reply) in members.iter().zip(replies.await) {
        let Ok(node) = reply else {
            continue;
        };
        if node.feature_level >= MIN_SERVED_LEVEL || !core.is_from(*id, &node) {
            continue;
        }
        if *is_voter {
            // This node accepts no writes, but the outdated members serve if one of them leads.
            tracing::warn!(node = %NodeId(*id), "transferring leadership to an outdated member");
            changes::transfer(core, Some(*id)).await?;
        }
        return Err(AdminError::FeatureLevelTooLow {
            address: peer.peer_address.clone(),
            known: node.feature_level,
            needed: MIN_SERVED_LEVEL,
        });
    }
    // Later levels are raised by the operator, so that an upgrade can be rolled back.
    let level = MIN_SERVED_LEVEL;
    core.propose(&Proposal::internal(Body::RaiseFeatureLevel(RaiseFeatureLevel { level }))).await?;
    tracing::info!(level, "raised the cluster's feature level");
    Ok(())
}
