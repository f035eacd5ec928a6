//! Point-in-time node statistics for monitoring.

use openraft::async_runtime::WatchReceiver as _;
use refrain_domain::{Capacity, Millis, Revision, State, pending_levels};
use refrain_proto::v1::Connector;
use refrain_storage::space::ACCEPT_FROM;

use crate::{core::Core, errors::Health};

/// Point-in-time statistics of a node.
#[derive(Debug, Clone)]
pub struct NodeStats {
    pub node_id: u64,
    pub cluster_id: Option<[u8; 16]>,
    pub health: Health,
    pub is_leader: bool,
    pub leader_known: bool,
    pub term: u64,
    pub revision: Revision,
    pub applied_index: u64,
    pub last_index: u64,
    /// Number of voters known to this node. The voter and learner counts include the node itself.
    pub voters: usize,
    pub learners: usize,
    /// IDs of the other members, and whether each responded to the last poll.
    pub peers: Vec<(u64, bool)>,
    pub log_bytes: u64,
    pub snapshot_bytes: u64,
    /// Number of journal events that are readable on this node.
    pub journal_events: u64,
    /// Whether the node has yet to finish an authorized removal of erased people's events.
    pub removal_pending: bool,
    /// Free space on the disk that holds the data directory.
    pub disk_free_bytes: u64,
    /// Minimum free space required to accept writes.
    pub disk_reserve_bytes: u64,
    /// Offset of the local clock from the cluster median, positive if ahead. `None` if no other
    /// member has been polled.
    pub clock_ahead_ms: Option<i64>,
    /// Time by which expiry checks are ahead of the members' clocks.
    pub time_ahead_ms: u64,
    pub oldest_sync: std::time::Duration,
    pub capacities: Vec<Capacity>,
    /// Number of settings whose value on this node differs from the value on most members.
    pub drift: usize,
    pub feature_level: u32,
    /// Number of feature levels that this binary supports but the cluster has not enabled yet.
    pub waits_for_upgrade: usize,
    /// Number of committed entries in this node's log that the cluster later overwrote.
    pub replaced: u64,
    /// Number of spooled opt-outs awaiting replay.
    pub spooled_opt_outs: usize,
    /// Expiry time of the TLS certificate presented to clients.
    pub certificate_expires_at: Option<Millis>,
    /// Number of active overrides.
    pub overrides: usize,
    /// Number of subject tokens with a recorded preference.
    pub subjects: usize,
    /// Number of violations reported within the retention window, by kind.
    pub violations: [u64; 6],
    /// Total number of anomalies ever detected, by kind.
    pub anomalies: [u64; 6],
    /// The last report of each connector.
    pub connectors: Vec<Connector>,
    /// Each backup destination with the age of its last backup, in milliseconds.
    pub backups: Vec<(String, u64)>,
}

impl Core {
    pub(super) fn certificate_expires_at(&self) -> Option<Millis> {
        let certificate = self.parts.certificate.as_ref()?;
        Some(Millis(certificate.expires_at()))
    }

    pub fn stats(&self) -> NodeStats {
        let (term, last_index) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.last_log_index.unwrap_or(0))
        };
        let progress = *self.replica.progress().borrow();
        let members = self.members();
        let voters = members.iter().filter(|(.., is_voter)| *is_voter).count();
        let journal = self.replica.journal();
        let now = self.now();
        let (feature_level, overrides, subjects, violations, anomalies) =
            self.with_state(|state: &State| {
                (
                    state.feature_level(),
                    state.overrides().filter(|entry| entry.is_active(now)).count(),
                    state.subjects(),
                    state.violation_counts(),
                    state.anomaly_counts(),
                )
            });
        NodeStats {
            node_id: self.node_id(),
            cluster_id: self.cluster_id(),
            health: self.health.borrow().clone(),
            is_leader: self.is_leader(),
            leader_known: self.leader().is_some(),
            term,
            revision: progress.revision,
            applied_index: progress.index,
            last_index,
            voters,
            learners: members.len() - voters,
            peers: self.peer_table.reachability(),
            log_bytes: self.parts.log.bytes(),
            snapshot_bytes: self.snapshots.bytes(),
            journal_events: (journal.size() + 1).saturating_sub(journal.earliest()),
            removal_pending: self.pending_removal().is_some(),
            // Report no free space if the query fails.
            disk_free_bytes: self.parts.files.free_bytes().unwrap_or(0),
            disk_reserve_bytes: ACCEPT_FROM,
            clock_ahead_ms: self.clocks.ahead_by(now),
            time_ahead_ms: self.time_ahead_ms(),
            oldest_sync: self.syncs.oldest(),
            capacities: self
                .table_capacities()
                .into_iter()
                .chain(super::memory::usage("/".as_ref()))
                .collect(),
            drift: self.peer_table.drift(self.node_id(), &(self.parts.settings)()).len(),
            feature_level,
            waits_for_upgrade: pending_levels(feature_level).count(),
            replaced: self.replaced.count(),
            spooled_opt_outs: *self.spool.count().borrow(),
            certificate_expires_at: self.certificate_expires_at(),
            overrides,
            subjects,
            violations,
            anomalies,
            connectors: self.connectors.list(now),
            backups: self.backups.ages(now),
        }
    }
}
