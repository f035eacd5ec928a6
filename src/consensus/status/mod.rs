//! Node and cluster status reporting.

mod alarms;
pub mod backups;
mod conditions;
pub mod connectors;
mod evidence;
mod memory;
pub mod report_file;
pub mod saved_reports;
mod stats;

use std::sync::atomic::Ordering;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

pub use self::{
    alarms::{CONFIG_REJECTED, FORMS_INCOMPLETE},
    conditions::{log_alarms, two_clusters},
    evidence::has_key,
    stats::NodeStats,
};
use refrain_domain::{FEATURE_LEVEL, NodeId, RemovalProgress, State, pending_levels};
use refrain_proto::peer::{DescribeReply, PendingErasure, StateHash};

use super::core::Core;
use super::raft::types::Peer;

/// Cluster status as seen by one node.
#[derive(Debug, Clone, PartialEq)]
pub struct ClusterStatus {
    /// `None` if the node has not joined a cluster yet.
    pub cluster_id: Option<[u8; 16]>,
    pub answered_by: u64,
    pub leader: Option<u64>,
    pub term: u64,
    /// Members, sorted by node ID.
    pub members: Vec<Member>,
    /// Cluster-wide alarms, most severe first.
    pub alarms: Vec<String>,
    /// The active feature level.
    pub feature_level: u32,
    /// The feature levels that the responding node supports but the cluster has not enabled.
    pub waits_for_upgrade: Vec<String>,
    /// The number of opt-ins whose evidence no member can decrypt.
    pub unreadable_evidence: u64,
    pub removals: RemovalProgress,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    pub node_id: u64,
    pub role: Role,
    pub peer_address: String,
    pub client_address: String,
    /// Number of log entries that the member has not applied yet.
    pub applied_lag: u64,
    /// The number of opt-ins whose evidence depends on this member: no other reachable member can
    /// decrypt it.
    pub unreplicated_evidence: u64,
    /// The member's status report, or the reason why it could not be fetched.
    pub report: Result<DescribeReply, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Voter,
    /// Replicates the log but does not vote.
    Learner,
    /// Not a member yet. The node is waiting to be added to a cluster.
    None,
}

/// Builds this node's status report.
pub fn describe(core: &Core) -> DescribeReply {
    let (cluster_id, metrics) = (core.cluster_id(), core.raft.metrics());
    let (last_index, term) = {
        let metrics = metrics.borrow_watched();
        (metrics.last_log_index.unwrap_or(0), metrics.current_term)
    };
    // Read the index in its own statement, so that the watch guard is dropped immediately. Holding
    // the guard would block the state machine.
    let applied_index = core.replica.progress().borrow().index;
    let health = core.health.borrow().clone();
    let journal = core.replica.journal();
    // Read the revision, state hash and journal root under one lock so that they are consistent.
    let (revision, hashes, journal_root) = core.with_state(|state| {
        let mut hashes: Vec<_> = state.hash_points().collect();
        hashes.push((state.revision(), state.hash()));
        (state.revision(), hashes, journal.root())
    });
    let hashes = hashes
        .into_iter()
        .map(|(revision, hash)| StateHash { revision, hash: hash.to_vec().into() })
        .collect();
    DescribeReply {
        node_id: core.node_id(),
        cluster_id: cluster_id.map_or_else(Vec::new, Vec::from).into(),
        peer_address: core.parts.advertised.peer_address.clone(),
        client_address: core.parts.advertised.client_address.clone(),
        ready: health.ready,
        health: health.reason,
        revision,
        applied_index,
        last_index,
        log_bytes: core.parts.log.bytes(),
        snapshot_bytes: core.snapshots.bytes(),
        snapshot_bytes_received: core.snapshots.progress.load(Ordering::Relaxed),
        journal_events: (journal.size() + 1).saturating_sub(journal.earliest()),
        hashes,
        journal_root: journal_root.to_vec().into(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        // Report no free space if the query fails.
        disk_free_bytes: core.parts.files.free_bytes().unwrap_or(0),
        key_fingerprint: core.parts.key_fingerprint.0.to_vec().into(),
        feature_level: FEATURE_LEVEL,
        term,
        clock_ms: core.now().0,
        settings: (core.parts.settings)(),
        pending_erasure: reported_erasure(core),
        removed_through: core.removed_through.load(Ordering::Relaxed),
        evidence_stale: core.with_state(State::stale_evidence_keys),
        start: Some(core.loss_detector.incarnation()),
        heard: None,
        alarms: core.node_alarms(),
        recovering: core.loss_detector.has_lost_log(),
        replaced: core.replaced.count(),
        kept_opt_outs: *core.spool.count().borrow() as u64,
        spool_damaged: core.spool.is_damaged(),
        damaged_journal_files: journal
            .damaged_files()
            .iter()
            .map(|file| file.display().to_string())
            .collect(),
        certificate_expires_ms: core.certificate_expires_at().map_or(0, |expiry| expiry.0),
        // Raft may apply an entry once a quorum has flushed it to disk, even if this node has not.
        // Report only the entries that this node has both applied and flushed.
        durable_index: applied_index.min(core.parts.log.durable()),
        connectors: core.connectors.export(core.now()),
        backups: core.backups.export(core.now()),
        wrapping_keys: core.held_keys().iter().map(|key| key.id().0.to_vec().into()).collect(),
    }
}

/// Returns the cleanup steps that this node has yet to perform after an evidence erasure, or `None`
/// if there are none.
pub fn pending_erasure(core: &Core) -> Option<PendingErasure> {
    let stale = core.replica.stale_index();
    let purged = core.parts.log.ends().purged.map_or(0, |(_, index)| index);
    let rotate = |state: &State| state.must_rotate(core.node_id());
    let pending = PendingErasure {
        snapshot: core.snapshots.position() < stale,
        purge: purged < stale,
        rotation: core.with_state(rotate) || core.wrapping_keys.all().len() > 1,
        removal: false,
    };
    (pending != PendingErasure::default()).then_some(pending)
}

/// Like [`pending_erasure`], but also reports a pending key rotation if this node stores a copy of
/// another node's wrapping key and that copy might still decrypt erased evidence.
fn reported_erasure(core: &Core) -> Option<PendingErasure> {
    let mut pending = pending_erasure(core);
    let has_copies = || !core.orphaned_keys().is_empty() || !core.outdated_copies().is_empty();
    if core.with_state(State::stale_evidence_keys) > 0 && has_copies() {
        pending.get_or_insert_default().rotation = true;
    }
    pending
}

impl Core {
    /// Collects a status report from every member and compares the reports to derive alarms.
    pub async fn status(&self, deadline: Instant) -> ClusterStatus {
        let members = self.members();
        let responses = join_all(members.iter().map(|(id, peer, _)| async {
            if *id == self.node_id() {
                return Ok(describe(self));
            }
            let result = timeout_at(deadline, self.describe_member(*id, peer)).await;
            result
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("the status request timed out")))
        }))
        .await;
        let known: Vec<&DescribeReply> = members
            .iter()
            .zip(&responses)
            .filter_map(|((id, ..), response)| Some((*id, response.as_ref().ok()?)))
            .filter_map(|(id, node)| self.is_from(id, node).then_some(node))
            .collect();
        let leader = self.leader().map(|(leader, _)| leader);
        let voters = members.iter().filter(|(.., is_voter)| *is_voter);
        let voters: Vec<u64> = voters.map(|(id, ..)| *id).collect();
        let is_silent = |((.., is_voter), response): &(&(u64, Peer, bool), &Result<_, Status>)| {
            *is_voter && response.is_err()
        };
        let silent = members.iter().zip(&responses).filter(is_silent).count();
        let quorum = alarms::lost_quorum(&voters, &known, silent).filter(|_| !voters.is_empty());
        let has_quorum = quorum.is_none();
        let no_leader = "no leader is known: the cluster cannot serve requests until a majority of \
            voters is up";
        let is_leaderless = leader.is_none() && self.cluster_id().is_some();
        let quorum = quorum.or_else(|| is_leaderless.then(|| no_leader.to_owned()));
        let mut alarms = alarms::alarms(quorum, &known);
        alarms.extend(self.state_alarms());
        let term = known.iter().map(|node| node.term).max().unwrap_or(0);
        // A stalled node does not learn of a new leader.
        let own_term = self.raft.metrics().borrow_watched().current_term;
        let leader = leader.filter(|_| own_term >= term || self.syncs.ensure_progress().is_ok());
        let last_index = known.iter().map(|node| node.last_index).max().unwrap_or(0);
        let stale = known.iter().map(|node| node.evidence_stale).max();
        let own_stale = self.with_state(State::stale_evidence_keys);
        let stale = stale.unwrap_or(0).max(own_stale);
        let removals = self.with_state(State::removal_progress);
        let mut reports = Vec::new();
        for ((id, peer, is_voter), response) in members.into_iter().zip(responses) {
            // A node that is cut off or has moved still answers its clients.
            let advice = if response.is_err() {
                format!("; if it is running, check its status at {}", peer.client_address)
            } else {
                String::new()
            };
            let report = match response {
                Ok(node) if node.node_id == id => {
                    Ok(with_pending_removal(with_pending_erasure(node, stale), removals))
                }
                Ok(node) if !node.cluster_id.is_empty() && !self.is_from(node.node_id, &node) => {
                    Err(two_clusters("the node at this address belongs to another cluster"))
                }
                // Membership changes need a quorum.
                Ok(_) if !has_quorum => Err("a different node uses this address".to_owned()),
                Ok(node) => Err(format!(
                    "a different node ({}) is running at this member's address; if the original \
                     node is permanently gone, run `refrain cluster remove {}` and then `refrain \
                     cluster add {}`",
                    NodeId(node.node_id),
                    NodeId(id),
                    peer.peer_address
                )),
                Err(status) => Err(status.message().to_owned()),
            };
            if let Err(error) = &report {
                alarms.push(format!(
                    "{} ({}) is unreachable: {error}{advice}",
                    NodeId(id),
                    peer.peer_address
                ));
            }
            let role = if is_voter { Role::Voter } else { Role::Learner };
            reports.push(member(id, role, peer, report, last_index));
        }
        if reports.is_empty() {
            let own = describe(self);
            alarms.extend(own.alarms.clone());
            let (peer, last_index) = (self.parts.advertised.clone(), own.last_index);
            reports.push(member(own.node_id, Role::None, peer, Ok(own), last_index));
        }
        let feature_level = self.with_state(State::feature_level);
        ClusterStatus {
            unreadable_evidence: self
                .with_state(|state| evidence::assess(state, &mut reports, &mut alarms)),
            removals,
            cluster_id: self.cluster_id(),
            answered_by: self.node_id(),
            leader,
            term,
            waits_for_upgrade: pending_levels(feature_level)
                .map(|level| format!("the rules of feature level {level}; see the changelog"))
                .collect(),
            feature_level,
            members: reports,
            alarms,
        }
    }
}

/// Marks all cleanup steps as pending if the node has not applied the latest erasure. Such a node
/// is unaware of the erasure, so its own report omits those steps.
fn with_pending_erasure(node: DescribeReply, stale: u64) -> DescribeReply {
    if node.evidence_stale >= stale {
        return node;
    }
    let pending_erasure =
        Some(PendingErasure { snapshot: true, purge: true, rotation: true, removal: false });
    DescribeReply { pending_erasure, ..node }
}

/// Marks the removal as pending if the node has not finished the latest one.
fn with_pending_removal(mut node: DescribeReply, removals: RemovalProgress) -> DescribeReply {
    if node.removed_through < removals.completed_at {
        node.pending_erasure.get_or_insert_default().removal = true;
    }
    node
}

fn member(
    node_id: u64,
    role: Role,
    peer: Peer,
    report: Result<DescribeReply, String>,
    last_index: u64,
) -> Member {
    let applied = report.as_ref().map_or(last_index, |node| node.applied_index);
    // The membership keeps the client address with which the node was added.
    let client_address =
        report.as_ref().map_or(peer.client_address, |node| node.client_address.clone());
    Member {
        node_id,
        role,
        peer_address: peer.peer_address,
        client_address,
        applied_lag: last_index.saturating_sub(applied),
        unreplicated_evidence: 0,
        report,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unapplied_erasure_marks_all_steps_pending() {
        let node = |evidence_stale| DescribeReply { evidence_stale, ..DescribeReply::default() };
        let pending = |node, stale| with_pending_erasure(node, stale).pending_erasure;
        assert_eq!(pending(node(0), 0), None);
        let all = pending(node(0), 1).unwrap();
        assert!(all.snapshot && all.purge && all.rotation);
        assert_eq!(pending(node(1), 1), None);
    }
}
