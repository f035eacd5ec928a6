//! Membership changes and leadership transfer, as executed on the leader.
//!
//! Changes run one at a time. The Raft membership changes before the event is recorded, so a
//! rejected change is never recorded. Both steps continue if the caller disconnects. A change that
//! the state already reflects produces no event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use refrain_domain::{FEATURE_LEVEL, NodeId, Revision, State};
use refrain_proto::peer::{DescribeReply, InviteRequest};
use tokio::time::timeout;
use tonic::Status;

use super::recorded::MemberChange;
use crate::{
    core::Core,
    errors::{AdminError, Unavailable, WriteError},
    limits::{CAUGHT_UP_REVISIONS, DESCRIBE_TIMEOUT, MAX_MEMBERS},
    raft::types::Peer,
    status::has_key,
};

/// Returns the error that makes the caller retry the request on the current leader.
pub fn not_leader() -> AdminError {
    Unavailable::LeaderLost.into()
}

async fn change(
    core: &Core,
    change: ChangeMembers<u64, Peer>,
    retain: bool,
) -> Result<(), AdminError> {
    match core.raft.change_membership(change, retain).await {
        Ok(_) => Ok(()),
        // A new leader accepts changes once it has committed an entry.
        Err(RaftError::APIError(
            ClientWriteError::ForwardToLeader(_)
            | ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)),
        )) => Err(not_leader()),
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
            tracing::info!(why = %error, "Raft rejected a membership change");
            Err(AdminError::ChangeInProgress)
        }
        Err(RaftError::APIError(_)) => Err(WriteError::unknown(Unavailable::LeaderLost).into()),
        Err(RaftError::Fatal(_)) => Err(WriteError::unknown(Unavailable::StorageFailed).into()),
    }
}

/// Returns the log index of the current membership if it is a committed joint configuration (Raft
/// paper, section 6).
pub fn joint_config_index(core: &Core) -> Option<u64> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = &metrics.membership_config;
    let committed = metrics.committed_membership_config.log_id() == membership.log_id();
    let configs = membership.membership().get_joint_config().len();
    let at = membership.log_id().as_ref().map(|at| at.index);
    at.filter(|_| committed && configs > 1)
}

/// Leaves joint consensus, completing the pending membership change.
pub async fn leave_joint_consensus(core: &Core) -> Result<(), AdminError> {
    // An empty membership change is enough to leave joint consensus. Do not keep outgoing voters as
    // learners: Refrain never demotes a voter, so an outgoing voter is always being removed.
    let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
    change(core, no_change, false).await
}

/// Invites the node at a peer address and adds it as a learner. If the node is already a member,
/// records its current addresses.
pub async fn add_learner(core: &Core, address: &str) -> Result<MemberChange, AdminError> {
    let at = || address.to_owned();
    let client = core.peers.client(address);
    let mut client = client.map_err(|_| AdminError::AddressInvalid { address: at() })?;
    let unreachable = |status| AdminError::unreachable(address, &status);
    let node = core.describe_at(address, None).await.map_err(unreachable)?;
    let Some(cluster) = core.cluster_id() else {
        return Err(Unavailable::WaitingForCluster.into());
    };
    if !node.cluster_id.is_empty() && node.cluster_id[..] != cluster[..] {
        return Err(AdminError::OtherCluster { address: at() });
    }
    let key_fingerprint = core.parts.key_fingerprint.0;
    if node.key_fingerprint[..] != key_fingerprint[..] {
        return Err(AdminError::TokenKeyDiffers { address: at() });
    }
    let feature_level = core.with_state(State::feature_level);
    if node.feature_level < feature_level {
        return Err(AdminError::FeatureLevelTooLow {
            address: at(),
            known: node.feature_level,
            needed: feature_level,
        });
    }
    let members = core.members();
    let peer = Peer { peer_address: node.peer_address, client_address: node.client_address };
    for (id, other, _) in &members {
        if *id != node.node_id && other.peer_address == peer.peer_address {
            return Err(AdminError::AddressTaken { address: at(), id: format_id(*id) });
        }
    }
    if let Ok((registered, is_voter)) = find(core, node.node_id) {
        if registered != peer {
            move_member(core, node.node_id, &registered, &peer).await?;
        }
        return Ok(MemberChange::joined(node.node_id, peer, is_voter));
    }
    if members.len() >= MAX_MEMBERS {
        return Err(AdminError::TooManyMembers);
    }
    let invitation = InviteRequest {
        cluster_id: cluster.to_vec().into(),
        key_fingerprint: key_fingerprint.to_vec().into(),
        feature_level,
    };
    timeout(DESCRIBE_TIMEOUT, client.invite(invitation))
        .await
        .map_err(|_| unreachable(Status::deadline_exceeded("no response")))?
        .map_err(unreachable)?;
    let learner = BTreeMap::from([(node.node_id, peer.clone())]);
    change(core, ChangeMembers::AddNodes(learner), true).await?;
    Ok(MemberChange::joined(node.node_id, peer, false))
}

/// Replaces a member's addresses, unless that would cut it off or let two processes share its vote.
async fn move_member(core: &Core, id: u64, from: &Peer, to: &Peer) -> Result<(), AdminError> {
    let unreachable = |status| AdminError::unreachable(&to.peer_address, &status);
    let (old, new) = tokio::join!(
        core.describe_at(&from.peer_address, None),
        core.describe_at(&to.peer_address, None)
    );
    if !core.is_from(id, &new.map_err(unreachable)?) {
        return Err(unreachable(Status::not_found("another node uses this address")));
    }
    // One process can be reachable at both addresses.
    if old.is_ok_and(|old| core.is_from(id, &old) && old.peer_address != to.peer_address) {
        let address = from.peer_address.clone();
        return Err(AdminError::NodeDuplicated { id: format_id(id), address });
    }
    change(core, ChangeMembers::SetNodes(BTreeMap::from([(id, to.clone())])), true).await
}

/// Joins the inviting cluster. Runs on the node that is being added.
pub fn accept_invitation(core: &Core, invitation: &InviteRequest) -> Result<(), Status> {
    let Ok(cluster) = <[u8; 16]>::try_from(&invitation.cluster_id[..]) else {
        return Err(Status::invalid_argument("a cluster ID must be 16 bytes"));
    };
    let message = match core.cluster_id() {
        Some(own) if own == cluster => return Ok(()),
        Some(_) => "the node belongs to another cluster",
        None if invitation.key_fingerprint[..] != core.parts.key_fingerprint.0[..] => {
            "the node's token key does not match the cluster's token key"
        }
        None if invitation.feature_level > FEATURE_LEVEL => {
            "the node's version is too old for the cluster's feature level"
        }
        None => {
            return core.join_cluster(cluster).map_err(|e| Status::internal(e.to_string()));
        }
    };
    Err(Status::failed_precondition(message))
}

fn find(core: &Core, id: u64) -> Result<(Peer, bool), AdminError> {
    let mut members = core.members().into_iter();
    let found = members.find(|(member, ..)| *member == id);
    let (_, peer, is_voter) = found.ok_or_else(|| AdminError::NodeUnknown { id: format_id(id) })?;
    Ok((peer, is_voter))
}

fn format_id(id: u64) -> String {
    NodeId(id).to_string()
}

/// Returns whether the reply is from member `id` and shows that its state and journal have caught
/// up.
fn is_up_to_date(core: &Core, id: u64, node: &DescribeReply) -> bool {
    let revision = core.with_state(State::revision);
    core.is_from(id, node) && caught_up(node.revision, node.journal_events, revision)
}

/// Returns whether `node` is missing any in-use wrapping key that the local node has.
fn lacks_keys(core: &Core, node: &DescribeReply) -> bool {
    core.with_state(|state| {
        let mut held = core.held_keys().into_iter().map(|key| key.id());
        held.any(|key| state.wrapping_keys().contains_key(&key) && !has_key(node, key))
    })
}

/// Returns whether a node has caught up. Its `revision` must be within `CAUGHT_UP_REVISIONS` of
/// `newest`, and its journal must contain every event up to `revision`.
pub fn caught_up(revision: Revision, journal_events: u64, newest: Revision) -> bool {
    let journal_complete = revision > 0 && journal_events >= revision;
    journal_complete && revision.saturating_add(CAUGHT_UP_REVISIONS) >= newest
}

/// Promotes a learner to voter once it has caught up.
pub async fn promote(core: &Core, id: u64) -> Result<MemberChange, AdminError> {
    let (peer, is_voter) = find(core, id)?;
    if is_voter {
        return Ok(MemberChange::joined(id, peer, true));
    }
    let result = core.describe_member(id, &peer).await;
    let node = result.map_err(|status| AdminError::unreachable(&peer.peer_address, &status))?;
    if !is_up_to_date(core, id, &node) || lacks_keys(core, &node) {
        return Err(AdminError::NotCaughtUp { id: format_id(id) });
    }
    change(core, ChangeMembers::AddVoterIds([id].into()), true).await?;
    Ok(MemberChange::joined(id, peer, true))
}

/// Removes a member. If the member is the current leader, leadership is transferred first.
pub async fn remove(core: &Arc<Core>, id: u64, force: bool) -> Result<MemberChange, AdminError> {
    let (peer, is_voter) = find(core, id)?;
    let removal = MemberChange::removed(id, peer, is_voter, force);
    // Fetch any missing wrapping keys first. The departing member may have the only copy, and it
    // cannot be contacted after its removal.
    core.fetch_keys().await.map_err(|error| {
        tracing::error!(%error, "cannot store a wrapping key fetched from a peer");
        Unavailable::StorageFailed
    })?;
    if !is_voter {
        change(core, ChangeMembers::RemoveNodes([id].into()), false).await?;
        return Ok(removal);
    }
    let mut remaining = core.members();
    remaining.retain(|(member, _, is_voter)| *is_voter && *member != id);
    if remaining.is_empty() {
        return Err(AdminError::LastVoter);
    }
    if !force {
        // A majority of the remaining voters must have an up-to-date journal. Treat an unreachable
        // voter as out of date.
        let checks = remaining.iter().map(|(id, peer, _)| async {
            let node = core.describe_member(*id, peer).await;
            node.is_ok_and(|node| is_up_to_date(core, *id, &node))
        });
        let complete = join_all(checks).await.into_iter().filter(|complete| *complete).count();
        if complete * 2 <= remaining.len() {
            return Err(AdminError::JournalAtRisk);
        }
    }
    if id == core.node_id() {
        // The caller retries on the new leader, which performs the removal.
        transfer(core, None).await?;
        return Err(not_leader());
    }
    change(core, ChangeMembers::RemoveVoters([id].into()), false).await?;
    Ok(removal)
}

/// Transfers leadership to `to`, or by default to the most up-to-date voter. Returns the new
/// leader.
pub async fn transfer(core: &Core, to: Option<u64>) -> Result<u64, AdminError> {
    if to == Some(core.node_id()) {
        core.confirm_leadership().await.map_err(|_| not_leader())?;
        return Ok(core.node_id());
    }
    if let Some(id) = to
        && !find(core, id)?.1
    {
        return Err(AdminError::NotAVoter { id: format_id(id) });
    }
    let target = choose_successor(core, |id| to.is_none_or(|to| to == id)).await?;
    if !core.is_leader() {
        return Err(not_leader());
    }
    let mut metrics = core.raft.metrics();
    let result = core.raft.trigger().transfer_leader(target).await;
    result.map_err(|_| Unavailable::StorageFailed)?;
    let transfer_timeout = Duration::from_millis(core.parts.timing.election_timeout_ms.1 * 3);
    let new_leader = async {
        loop {
            let leader = metrics.borrow_watched().current_leader;
            if let Some(leader) = leader.filter(|leader| *leader != core.node_id()) {
                return Some(leader);
            }
            metrics.changed().await.ok()?;
        }
    };
    let new_leader = timeout(transfer_timeout, new_leader).await.ok().flatten();
    new_leader.ok_or_else(|| AdminError::TransferFailed { id: format_id(target) })
}

/// Returns the most up-to-date `eligible` voter that responds. A transfer to a voter that is down
/// would stop writes until an election.
pub async fn choose_successor(
    core: &Core,
    eligible: impl Fn(u64) -> bool,
) -> Result<u64, AdminError> {
    let mut voters = core.other_members();
    voters.retain(|(id, _, is_voter)| *is_voter && eligible(*id));
    let mut probes = FuturesUnordered::new();
    for (id, peer, _) in &voters {
        probes.push(async move {
            let status = match core.describe_member(*id, peer).await {
                Ok(node) if node.health == "disk_stalled" => {
                    return Err(AdminError::TransferFailed { id: format_id(*id) });
                }
                Ok(node) if core.is_from(*id, &node) => return Ok(*id),
                Ok(_) => Status::not_found("another node uses this address"),
                Err(status) => status,
            };
            Err(AdminError::unreachable(&peer.peer_address, &status))
        });
    }
    let (mut responding, mut error) = (Vec::new(), AdminError::NoOtherVoter);
    let mut wait = Duration::MAX;
    while let Ok(Some(probe)) = timeout(wait, probes.next()).await {
        match probe {
            Ok(id) => {
                responding.push(id);
                // Each probe has a timeout, but a paused voter must not delay a shutdown that long.
                wait = Duration::from_millis(core.parts.timing.heartbeat_ms);
            }
            Err(unreachable) => error = unreachable,
        }
    }
    most_caught_up(core, |id| responding.contains(&id)).ok_or(error)
}

/// Returns the voter with the highest match index among the other voters that are `eligible`.
pub fn most_caught_up(core: &Core, eligible: impl Fn(u64) -> bool) -> Option<u64> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let matched = |id: &u64| {
        let replication = metrics.replication.as_ref()?;
        Some(replication.get(id)?.as_ref()?.index)
    };
    let voters = metrics.membership_config.membership().voter_ids();
    voters.filter(|id| *id != core.node_id() && eligible(*id)).max_by_key(matched)
}
