//! Records membership changes as events.
//!
//! A change is normally recorded right after it completes, and attributed to the principal that
//! requested it. If that step fails, the leader records the change later and attributes it to the
//! cluster itself.

use openraft::async_runtime::WatchReceiver as _;
use refrain_domain::{
    Body, Member, MembershipChange, NodeId, PeerAddress, Principal, Proposal, RecordMembership,
};
use tokio::time::Instant;

use crate::{core::Core, limits::MEMBERSHIP_RECORD_TIMEOUT, raft::types::Peer};

/// A completed membership change.
pub struct MemberChange {
    pub node_id: u64,
    peer: Peer,
    /// The member's role before it was removed. `None` for other changes.
    previous: Option<MembershipChange>,
    outcome: MembershipChange,
}

impl MemberChange {
    /// Creates the change for a node that has become a voter or a learner.
    pub fn joined(node_id: u64, peer: Peer, voter: bool) -> Self {
        Self { node_id, peer, previous: None, outcome: role_of(voter) }
    }

    /// Describes the removal of a voter or a learner.
    pub fn removed(node_id: u64, peer: Peer, voter: bool, forced: bool) -> Self {
        Self {
            node_id,
            peer,
            previous: Some(role_of(voter)),
            outcome: MembershipChange::Removed { forced },
        }
    }

    fn record(&self, change: MembershipChange) -> RecordMembership {
        RecordMembership {
            node_id: self.node_id,
            peer_address: PeerAddress::sanitize(&self.peer.peer_address),
            change,
        }
    }
}

fn role_of(voter: bool) -> MembershipChange {
    if voter { MembershipChange::Voter } else { MembershipChange::Learner }
}

/// Records a completed membership change as an event.
///
/// If recording fails, the membership change stays in effect. The leader records it later, but
/// attributes it to the cluster instead of `principal`.
pub async fn record(core: &Core, change: &MemberChange, principal: Principal) {
    let deadline = Instant::now() + MEMBERSHIP_RECORD_TIMEOUT;
    // The state machine can record a removal only for a member whose addition it has recorded. If
    // that event is missing, record it first.
    let known = core.with_state(|state| state.member(change.node_id).is_some());
    let missed = change.previous.filter(|_| !known);
    let missed = missed.map(|role| (change.record(role), Principal::cluster()));
    let records = missed.into_iter().chain([(change.record(change.outcome), principal)]);
    for (record, principal) in records {
        let proposal = Proposal { principal, body: Body::RecordMembership(record) };
        if let Err(error) = core.write(proposal, deadline).await {
            tracing::warn!(%error, node = %NodeId(change.node_id), "cannot record a membership \
                change in the journal yet; the leader will record the change later");
            return;
        }
    }
}

/// Compares the member list in the replicated state with Raft's membership, and returns the
/// commands that record the differences. Returns an empty list while a membership change is in
/// progress.
pub fn missing(core: &Core) -> Vec<RecordMembership> {
    let members: Vec<Member> = {
        let metrics = core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        let membership = stored.membership();
        let settled = metrics.committed_membership_config.log_id() == stored.log_id()
            && membership.get_joint_config().len() == 1;
        if !settled {
            return Vec::new();
        }
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(id, peer)| Member {
            node_id: *id,
            peer_address: PeerAddress::sanitize(&peer.peer_address),
            voter: voters.contains(id),
        });
        members.collect()
    };
    core.with_state(|state| {
        // Nothing can be recorded before the cluster's `Create` command is applied.
        if state.revision() == 0 {
            return Vec::new();
        }
        let is_member = |id: u64| members.iter().any(|member| member.node_id == id);
        let removed = state.members().filter(|member| !is_member(member.node_id));
        let removed = removed.map(|member| (member, MembershipChange::Removed { forced: false }));
        let differs = |member: &&Member| state.member(member.node_id) != Some(*member);
        let changed = members.iter().filter(differs).map(|member| (member, role_of(member.voter)));
        let record = |(member, change): (&Member, MembershipChange)| RecordMembership {
            node_id: member.node_id,
            peer_address: member.peer_address.clone(),
            change,
        };
        removed.chain(changed).map(record).collect()
    })
}
