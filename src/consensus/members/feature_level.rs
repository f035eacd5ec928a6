//! Raises the feature level once every member supports the new level. The feature level determines
//! which rules the state machine applies.
//!
//! An operator triggers this step. Until then, an upgrade can be rolled back one node at a time.

use std::sync::Arc;

use refrain_domain::{Body, FEATURE_LEVEL, Principal, Proposal, RaiseFeatureLevel, State};
use refrain_proto::peer::administer_request::Act;
use tokio::time::Instant;

use crate::{core::Core, errors::AdminError};

impl Core {
    /// Raises the feature level to the highest level that this binary supports, and returns the new
    /// level.
    ///
    /// Afterward, no member can be downgraded to a version that does not support that level.
    pub async fn upgrade(
        self: &Arc<Self>,
        principal: &Principal,
        deadline: Instant,
    ) -> Result<u32, AdminError> {
        // Verify first that all members support this binary's highest feature level. The leader
        // performs the same check, but if it runs an older version, it checks for a lower level.
        check_members(self).await?;
        let level = self.administer(Act::Upgrade(true), principal, deadline);
        Ok(u32::try_from(level.await?).unwrap_or(u32::MAX))
    }
}

/// Checks that every member supports this binary's highest feature level. An unreachable member
/// fails the check because it may be outdated.
async fn check_members(core: &Core) -> Result<(), AdminError> {
    for (id, peer, _) in core.other_members() {
        let address = peer.peer_address.clone();
        let reply = core.describe_member(id, &peer).await;
        let node = reply.map_err(|status| AdminError::unreachable(&address, &status))?;
        if node.feature_level < FEATURE_LEVEL {
            return Err(AdminError::FeatureLevelTooLow {
                address,
                known: node.feature_level,
                needed: FEATURE_LEVEL,
            });
        }
    }
    Ok(())
}

/// Raises the feature level to the highest level that this binary supports, and returns the new
/// level. Runs on the leader.
///
/// If the level needs a conversion, each command converts one batch, and the last one raises the
/// level. The progress is replicated, so a later call continues an interrupted one.
pub async fn raise(core: &Core, principal: &Principal) -> Result<u32, AdminError> {
    check_members(core).await?;
    let level = FEATURE_LEVEL;
    let raise = Proposal {
        principal: principal.clone(),
        body: Body::RaiseFeatureLevel(RaiseFeatureLevel { level }),
    };
    loop {
        core.propose(&raise).await?;
        if core.with_state(State::feature_level) >= level {
            return Ok(level);
        }
    }
}
