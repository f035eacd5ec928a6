//! Cluster administration: forming a cluster, adding and removing nodes, and transferring
//! leadership.
//!
//! Any node accepts these requests, but most must run on the leader. [`Core::administer`] routes a
//! request to the leader, where `administer_as_leader` executes it.

mod adding;
pub mod changes;
mod feature_level;
pub mod recorded;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Code;

pub use self::adding::{AddProgress, AddStage};
use refrain_domain::{Principal, Rejection};
use refrain_proto::peer::{
    AdministerRequest, RemoveNode, administer_reply::Outcome, administer_request::Act,
};

use self::{changes::not_leader, recorded::MemberChange};
use super::core::Core;
use super::errors::{AdminError, Unavailable, WriteError};
use super::raft::types::Peer;
use crate::limits::{ADD_STEP_TIMEOUT, LEADER_RETRY_DELAY, MEMBERSHIP_LOCK_TIMEOUT};

impl Core {
    /// Forms a single-node cluster. Returns the cluster ID and the node ID.
    pub async fn init(&self, deadline: Instant) -> Result<([u8; 16], u64), AdminError> {
        if self.cluster_id().is_some() {
            return Err(WriteError::Rejected(Rejection::ClusterAlreadyInitialised).into());
        }
        if self.is_expected_elsewhere() {
            return Err(AdminError::ClusterExists);
        }
        if let Some(key) = self.parts.shared_key {
            return Err(AdminError::KeyShared { key: key.to_owned() });
        }
        // Initialize the log before storing the cluster ID. A crash between the two steps then
        // leaves a log without a cluster ID. The next startup recognizes that state as an
        // interrupted `init` and repairs it.
        let own = BTreeMap::from([(self.node_id(), self.parts.advertised.clone())]);
        let formed = self.raft.initialize(own).await;
        formed.map_err(|_| unknown(Unavailable::StorageFailed))?;
        let assigned = self.assign_cluster_id();
        let cluster_id = assigned.map_err(|_| unknown(Unavailable::StorageFailed))?;
        // Wait until the cluster's `Create` command is applied.
        let mut committed = self.committed();
        let created = committed.wait_for(|revision| *revision > 0);
        match timeout_at(deadline, created).await {
            Ok(Ok(_)) => Ok((cluster_id, self.node_id())),
            Ok(Err(_)) | Err(_) => Err(unknown(Unavailable::Deadline)),
        }
    }

    /// Returns the cluster ID of the node at a peer address, which is empty if it has none.
    pub async fn probe_peer(&self, address: &str) -> Result<Vec<u8>, AdminError> {
        let invalid = |_| AdminError::AddressInvalid { address: address.to_owned() };
        self.peers.client(address).map_err(invalid)?;
        let node = self.describe_at(address, None).await;
        Ok(node.map_err(|status| AdminError::unreachable(address, &status))?.cluster_id.to_vec())
    }

    /// Removes a node from the cluster, and records the removal as an event attributed to
    /// `principal`.
    pub async fn remove(
        self: &Arc<Self>,
        node_id: u64,
        force: bool,
        principal: &Principal,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        // Fail early if there is no quorum, because even a forced membership change needs one.
        self.read(deadline).await?;
        let act = Act::Remove(RemoveNode { node_id, force });
        self.administer(act, principal, deadline).await.map(drop)
    }

    /// Transfers leadership to `to`, or by default to the most up-to-date voter. Returns the new
    /// leader.
    pub async fn transfer_leader(
        self: &Arc<Self>,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<u64, AdminError> {
        let act = Act::TransferLeader(to.unwrap_or(0));
        // A leadership transfer is not recorded as an event, so the principal is irrelevant.
        self.administer(act, &Principal::cluster(), deadline).await
    }

    /// Executes `act` on the leader on behalf of `principal`. Returns the affected node ID or the
    /// new feature level.
    ///
    /// Boxed, so that calling crates do not compile every membership change again.
    fn administer<'a>(
        self: &'a Arc<Self>,
        act: Act,
        principal: &'a Principal,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<u64, AdminError>> {
        Box::pin(async move {
            loop {
                self.ensure_joined()?;
                // A stalled node does not learn of a new leader.
                self.syncs.ensure_progress()?;
                self.ensure_not_cut_off()?;
                let result = async {
                    match self.leader() {
                        None => Err(not_leader()),
                        Some((leader, _)) if leader == self.node_id() => {
                            self.administer_as_leader(act.clone(), principal).await
                        }
                        Some((leader, peer)) => {
                            forward(self, leader, &peer, act.clone(), principal).await
                        }
                    }
                };
                let result = timeout_at(deadline, result).await;
                let result = result.unwrap_or_else(|_| Err(unknown(Unavailable::Deadline)));
                if result != Err(not_leader()) {
                    return result;
                }
                if timeout_at(deadline, sleep(LEADER_RETRY_DELAY)).await.is_err() {
                    return Err(Unavailable::NoQuorum.into());
                }
            }
        })
    }

    /// Executes `act` on this node, which must be the leader. Any membership change is recorded as
    /// an event attributed to `principal`.
    pub(super) async fn administer_as_leader(
        self: &Arc<Self>,
        act: Act,
        principal: &Principal,
    ) -> Result<u64, AdminError> {
        if !self.is_leader() {
            return Err(not_leader());
        }
        let (core, principal) = (self.clone(), principal.clone());
        let change: BoxFuture<'static, Result<MemberChange, AdminError>> = match act {
            Act::TransferLeader(to) => {
                return changes::transfer(self, (to != 0).then_some(to)).await;
            }
            Act::Upgrade(_) => return Ok(feature_level::raise(self, &principal).await?.into()),
            Act::AddLearner(address) => {
                async move { changes::add_learner(&core, &address).await }.boxed()
            }
            Act::Promote(id) => async move { changes::promote(&core, id).await }.boxed(),
            Act::Remove(RemoveNode { node_id, force }) => {
                async move { changes::remove(&core, node_id, force).await }.boxed()
            }
        };
        // Spawn a task so that the change is recorded even if the caller cancels the request.
        let core = self.clone();
        let task = tokio::spawn(async move {
            let guard = timeout(MEMBERSHIP_LOCK_TIMEOUT, core.membership.lock()).await;
            let _guard = guard.map_err(|_| AdminError::ChangeInProgress)?;
            if !core.is_leader() {
                return Err(not_leader());
            }
            let changed = timeout(ADD_STEP_TIMEOUT, change).await;
            let changed = changed.unwrap_or_else(|_| Err(unknown(Unavailable::Deadline)))?;
            recorded::record(&core, &changed, principal).await;
            Ok(changed.node_id)
        });
        // Joining the task fails only if the node is shutting down.
        task.await.unwrap_or_else(|_| Err(unknown(Unavailable::LeaderLost)))
    }
}

async fn forward(
    core: &Core,
    leader: u64,
    peer: &Peer,
    act: Act,
    principal: &Principal,
) -> Result<u64, AdminError> {
    let mut client = core.peers.client(&peer.peer_address).map_err(|_| not_leader())?;
    let request = AdministerRequest {
        envelope: core.peers.envelope(leader),
        act: Some(act),
        principal: principal.to_string(),
    };
    match client.administer(request).await {
        Ok(reply) => from_wire(reply.into_inner().outcome),
        // The peer service rejected the request before executing it.
        Err(status) if status.code() == Code::FailedPrecondition => {
            match Unavailable::from_leader(status.message()) {
                Some(cause) => Err(cause.into()),
                None => Err(not_leader()),
            }
        }
        Err(_) => Err(unknown(Unavailable::LeaderLost)),
    }
}

fn unknown(cause: Unavailable) -> AdminError {
    WriteError::unknown(cause).into()
}

/// Encodes the result of an administration request for the peer protocol.
pub fn to_wire(result: Result<u64, AdminError>) -> Outcome {
    match result {
        Ok(node_id) => Outcome::NodeId(node_id),
        Err(AdminError::Write(WriteError::NotApplied { cause })) => {
            Outcome::NotApplied(cause.reason().to_owned())
        }
        Err(AdminError::Write(WriteError::Unknown { cause })) => {
            Outcome::Unknown(cause.reason().to_owned())
        }
        Err(error) => match serde_json::to_vec(&error) {
            Ok(bytes) => Outcome::Refused(bytes.into()),
            Err(_) => Outcome::Unknown(Unavailable::LeaderLost.reason().to_owned()),
        },
    }
}

fn from_wire(outcome: Option<Outcome>) -> Result<u64, AdminError> {
    let parse_cause =
        |reason: &str| Unavailable::from_reason(reason).unwrap_or(Unavailable::LeaderLost);
    match outcome {
        Some(Outcome::NodeId(node_id)) => Ok(node_id),
        Some(Outcome::NotApplied(reason)) => Err(parse_cause(&reason).into()),
        Some(Outcome::Unknown(reason)) => Err(unknown(parse_cause(&reason))),
        Some(Outcome::Refused(bytes)) => match serde_json::from_slice(&bytes) {
            Ok(error) => Err(error),
            Err(_) => Err(unknown(Unavailable::LeaderLost)),
        },
        None => Err(unknown(Unavailable::LeaderLost)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_by_wiped_leader_means_no_quorum() {
        let causes = ["WAITING_FOR_CLUSTER", "REMOVED"].map(Unavailable::from_leader);
        assert_eq!(causes, [Unavailable::NoQuorum, Unavailable::Removed].map(Some));
    }

    #[test]
    fn admin_result_round_trips_through_wire_format() {
        let results = [
            Ok(7),
            Err(not_leader()),
            Err(unknown(Unavailable::Deadline)),
            Err(AdminError::LastVoter),
            Err(AdminError::NodeUnknown { id: "0a".to_owned() }),
            Err(AdminError::FeatureLevelTooLow { address: "x:1".to_owned(), known: 1, needed: 2 }),
        ];
        for result in results {
            assert_eq!(from_wire(Some(to_wire(result.clone()))), result);
        }
    }
}
