//! State shared by all components of a node: its dependencies, the Raft handle, the replica, and
//! its view of the cluster.

pub mod clocks;
pub mod describe;
pub mod drift;
pub mod leader_contact;
pub mod peer_table;
pub mod read_queue;
pub mod usage;
pub mod write_queue;

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::{Raft, async_runtime::WatchReceiver as _};
use refrain_base::{
    clock::{Clock, Entropy},
    ignore_poison,
};
use refrain_domain::{
    Body, EventId, KeyFingerprint, MIN_SERVED_LEVEL, Millis, RequestId, Revision, SealingKey, State,
};
use refrain_net::{Connector, tls::certificate::Certificate};
use refrain_proto::peer::Setting;
use refrain_storage::{
    files::Files, identity::Identity, journal::Journal, log::Log, space::DiskSpace,
};
use refrain_telemetry::metrics::Meters;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use self::{
    clocks::Clocks, leader_contact::LeaderContact, peer_table::PeerTable, read_queue::ReadQueue,
    usage::Usage,
};
use super::errors::{Health, Unavailable};
use super::peers::{Peers, log_loss::LossDetector};
use super::raft::{
    replaced::ReplacedStore,
    replica::Replica,
    settings::Timing,
    snapshots::Snapshots,
    state_machine::StateMachine,
    syncs::Syncs,
    types::{LogId, Peer, Types, term_and_index},
};
use crate::gates::leases::Leases;
use crate::keys::keyring::Keyring;
use crate::keys::secrets::{SecretKeys, SigningKeys, WrappingKey};
use crate::reports::store::{ReportStore, Retention};
use crate::reports::violations::ViolationBuffer;
use crate::spool::Spool;
use crate::status::{backups::Backups, connectors::ConnectorTable, report_file::ReportFile};

/// Callback that returns the node's effective settings, which are compared across members to detect
/// drift.
pub type SettingsFn = Arc<dyn Fn() -> Vec<Setting> + Send + Sync>;

/// The dependencies and configuration that a node is started with.
pub struct Parts {
    pub log: Arc<dyn Log>,
    pub files: Arc<dyn Files>,
    pub space: Arc<DiskSpace>,
    /// Opens connections to the other nodes.
    pub connector: Connector,
    /// The TLS certificate presented to clients, if any.
    pub certificate: Option<Certificate>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// The node's identity at startup. See `Core::identity` for the current value.
    pub identity: Identity,
    /// This node's advertised peer and client addresses.
    pub advertised: Peer,
    /// The fingerprint of the token key.
    pub key_fingerprint: KeyFingerprint,
    /// The operator-supplied key that is combined with a local secret to derive the wrapping key.
    pub sealing_key: SealingKey,
    pub timing: Timing,
    pub meters: Meters,
    pub settings: SettingsFn,
    /// The value of `--accept-loss`: the node incarnation whose lost log entries the operator has
    /// agreed to abandon (see `peers::log_loss`), or the number of a loss of wrapping keys.
    pub accept_loss: Option<u64>,
    /// The name of a key that must differ from the token key before this node forms a cluster.
    pub shared_key: Option<&'static str>,
    pub report_retention: Retention,
}

/// The state shared by a node's request handlers and background tasks.
pub struct Core {
    pub(super) parts: Parts,
    pub(super) raft: Raft<Types, StateMachine>,
    pub(super) replica: Arc<Replica>,
    pub(super) snapshots: Arc<Snapshots>,
    /// The revision of the last authorization whose removal this node has finished.
    pub(super) removed_through: std::sync::atomic::AtomicU64,
    pub(super) peers: Peers,
    pub(super) loss_detector: LossDetector,
    pub(super) replaced: ReplacedStore,
    pub(super) spool: Arc<Spool>,
    /// The fingerprint of the token key that the cluster was created with, if the log still
    /// contains the `Create` command.
    pub(super) initial_key_fingerprint: Option<KeyFingerprint>,
    /// Set to an error message if the leader's log conflicts with entries that this node has
    /// already applied. The node must then stop.
    pub(super) log_conflict: watch::Sender<Option<&'static str>>,
    pub(super) reads: ReadQueue,
    pub(super) waiting_writes: tokio::sync::mpsc::Sender<write_queue::WaitingWrite>,
    /// Canceled at shutdown, to end the streams that peers keep open.
    pub(super) stopped: CancellationToken,
    /// Updated only while the state lock is held.
    pub(super) leases: watch::Sender<Leases>,
    pub(super) leader_contact: LeaderContact,
    /// Notified when the leader changes, and closed when Raft stops.
    pub(super) leader_changes: watch::Receiver<()>,
    pub(super) clocks: Clocks,
    pub(super) syncs: Syncs,
    /// The import of the last proposed chunk, and the row that follows that chunk.
    pub(super) proposed_rows: watch::Sender<Option<(RequestId, u64)>>,
    /// Notified after each poll of the members.
    pub(super) polled: tokio::sync::Notify,
    /// The time of the last request from a cluster that this node does not belong to.
    pub(super) foreign_call: Mutex<Option<Instant>>,
    pub(super) peer_table: PeerTable,
    pub(super) connectors: ConnectorTable,
    pub(super) connector_file: ReportFile,
    pub(super) backups: Backups,
    pub(super) health: watch::Sender<Health>,
    /// See `tasks::cut_off`.
    pub(super) cut_off: watch::Sender<bool>,
    pub(super) usage: Usage,
    pub(super) violations: ViolationBuffer,
    pub(super) report_store: Arc<ReportStore>,
    pub(super) report_lookups: Arc<tokio::sync::Semaphore>,
    pub(super) stamp_keys: SigningKeys,
    pub(super) journal_keys: SigningKeys,
    pub(super) wrapping_keys: SecretKeys<WrappingKey>,
    pub(super) keyring: Keyring,
    /// Locked while the node's identity file is being updated.
    pub(super) identity: Mutex<Identity>,
    /// Serializes membership changes. Held until the change has been recorded as an event.
    pub(super) membership: tokio::sync::Mutex<()>,
}

impl Core {
    pub fn node_id(&self) -> u64 {
        self.parts.identity.node_id
    }

    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.peers.cluster_id()
    }

    /// Returns the connectors' reports, and the current time to use with them.
    pub fn connectors(&self) -> (&ConnectorTable, Millis) {
        (&self.connectors, self.now())
    }

    pub(super) fn now(&self) -> Millis {
        self.parts.clock.now()
    }

    /// Calls `f` with the current leader. Returns `None` if the leader is unknown or is not in this
    /// node's membership list.
    pub(super) fn with_leader<T>(&self, f: impl FnOnce(u64, &Peer) -> T) -> Option<T> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let peer = metrics.membership_config.membership().get_node(&leader)?;
        Some(f(leader, peer))
    }

    pub(super) fn leader(&self) -> Option<(u64, Peer)> {
        self.with_leader(|leader, peer| (leader, peer.clone()))
    }

    /// Awaits `response` from `leader`. If another node becomes the leader first, waits up to
    /// `grace` longer and then returns `None`.
    ///
    /// Without this limit, a request to an unresponsive former leader would hang for seconds, until
    /// the connection times out.
    pub(super) fn unless_leader_changes<T>(
        &self,
        leader: u64,
        grace: Duration,
        response: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        // Box the large peer RPC future so that it does not inflate the caller's future. The leader
        // handles requests locally and never pays for this allocation.
        let response = Box::pin(response);
        let replaced = async move {
            let (metrics, mut changes) = (self.raft.server_metrics(), self.leader_changes.clone());
            while metrics.borrow_watched().current_leader.is_none_or(|current| current == leader) {
                changes.changed().await.ok()?;
            }
            sleep(grace).await;
            Some(())
        };
        async {
            tokio::select! {
                biased;
                response = response => Some(response),
                Some(()) = replaced => None,
            }
        }
    }

    pub fn is_leader(&self) -> bool {
        self.with_leader(|leader, _| leader) == Some(self.node_id())
    }

    /// Returns the ID, addresses and voter flag of each known member, sorted by ID.
    pub(super) fn members(&self) -> Vec<(u64, Peer, bool)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let mut members: Vec<_> =
            membership.nodes().map(|(id, peer)| (*id, peer.clone(), voters.contains(id))).collect();
        members.sort_by_key(|(id, ..)| *id);
        members
    }

    /// Like [`Self::members`], but excludes this node.
    pub(super) fn other_members(&self) -> Vec<(u64, Peer, bool)> {
        let mut members = self.members();
        members.retain(|(id, ..)| *id != self.node_id());
        members
    }

    pub(super) fn has_other_voters(&self) -> bool {
        let metrics = self.raft.server_metrics();
        metrics.borrow_watched().membership_config.voter_ids().any(|id| id != self.node_id())
    }

    /// Returns whether another running cluster has a member at this node's address.
    pub(super) fn is_expected_elsewhere(&self) -> bool {
        ignore_poison(self.foreign_call.lock())
            .is_some_and(|at| at.elapsed() < crate::limits::FOREIGN_CALL_MEMORY)
    }

    pub fn member_ids(&self) -> Vec<u64> {
        self.members().into_iter().map(|(id, ..)| id).collect()
    }

    /// Calls `f` with the local state, which may be stale. For a linearizable read, call
    /// [`Self::read`] first.
    ///
    /// `f` must return quickly, because the state machine cannot apply entries while `f` runs.
    pub fn with_state<T>(&self, f: impl FnOnce(&State) -> T) -> T {
        self.replica.with_state(f)
    }

    /// Like [`Self::with_state`], but fails while a snapshot is being installed. Every query about
    /// people or their evidence must use this.
    pub fn with_loaded_state<T>(&self, f: impl FnOnce(&State) -> T) -> Result<T, Unavailable> {
        self.with_state(|state| (!state.is_unloaded()).then(|| f(state)))
            .ok_or(Unavailable::Replaying)
    }

    pub fn journal(&self) -> Arc<Journal> {
        self.replica.journal().clone()
    }

    /// Subscribes to the latest revision that this node has applied.
    pub fn committed(&self) -> watch::Receiver<Revision> {
        self.replica.committed()
    }

    pub fn health(&self) -> watch::Receiver<Health> {
        self.health.subscribe()
    }

    /// Subscribes to whether this node has been without a quorum for longer than an election takes.
    pub fn cut_off(&self) -> watch::Receiver<bool> {
        self.cut_off.subscribe()
    }

    pub fn ensure_not_cut_off(&self) -> Result<(), Unavailable> {
        if *self.cut_off.borrow() { Err(self.cut_off_cause()) } else { Ok(()) }
    }

    /// Waits until this node is cut off, and returns the error for its calls.
    pub async fn until_cut_off(&self) -> Unavailable {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.cut_off().wait_for(|is_cut_off| *is_cut_off).await;
        self.cut_off_cause()
    }

    fn cut_off_cause(&self) -> Unavailable {
        if *self.health.borrow() == Err(Unavailable::Removed).into() {
            Unavailable::Removed
        } else if self.loss_detector.has_lost_log() {
            Unavailable::Recovering
        } else {
            Unavailable::NoQuorum
        }
    }

    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    /// Fails if the node does not belong to a cluster yet and therefore cannot serve requests.
    pub fn ensure_joined(&self) -> Result<(), Unavailable> {
        match self.cluster_id() {
            Some(_) => Ok(()),
            None => Err(Unavailable::WaitingForCluster),
        }
    }

    /// Returns the feature level if the cluster exists but is below [`MIN_SERVED_LEVEL`], according
    /// to the local state. See `tasks::minimum_level`.
    pub(super) fn unserved_level(&self) -> Option<u32> {
        let level = self.with_state(State::feature_level);
        (1..MIN_SERVED_LEVEL).contains(&level).then_some(level)
    }

    /// Fails if the local state is poisoned, is uninitialized, was created with a different token
    /// key, or is below [`MIN_SERVED_LEVEL`].
    ///
    /// Call this again after [`Self::with_state`]. The state machine may have panicked partway
    /// through an entry while the reader was waiting for the lock.
    pub fn ensure_state_valid(&self) -> Result<(), Unavailable> {
        if self.replica.poisoned() {
            return Err(Unavailable::StorageFailed);
        }
        match self.with_loaded_state(|state| (state.key_fingerprint(), state.feature_level()))? {
            (Some(fingerprint), _) if fingerprint != self.parts.key_fingerprint => {
                Err(Unavailable::TokenKeyMismatch)
            }
            (Some(_), MIN_SERVED_LEVEL..) => Ok(()),
            _ => Err(Unavailable::Starting),
        }
    }

    /// Checks that this node, as the leader, may append `body` to the log.
    pub(super) fn ensure_can_propose(&self, body: &Body) -> Result<(), Unavailable> {
        self.ensure_joined()?;
        match (self.ensure_state_valid(), body) {
            // These two commands make the state valid.
            (Ok(()), _) | (Err(Unavailable::Starting), Body::Create(_)) => {}
            (Err(Unavailable::Starting), Body::RaiseFeatureLevel(_))
                if self.unserved_level().is_some() => {}
            (Err(error), _) => return Err(error),
        }
        self.ensure_can_lead()
    }

    /// Checks that this node could accept writes as the leader. A leader that fails this check
    /// transfers leadership; see `tasks::handover`.
    pub(super) fn ensure_can_lead(&self) -> Result<(), Unavailable> {
        if self.ensure_state_valid() == Err(Unavailable::TokenKeyMismatch) {
            return Err(Unavailable::TokenKeyMismatch);
        }
        if self.loss_detector.has_lost_log() {
            return Err(Unavailable::Recovering);
        }
        self.syncs.ensure_progress()?;
        if !self.parts.space.enough_space() {
            return Err(Unavailable::DiskNearlyFull);
        }
        if self.clocks.is_ahead(self.now()) {
            return Err(Unavailable::ClockAhead);
        }
        Ok(())
    }

    /// Generates an ID for an event that the leader received at `now`.
    pub(super) fn new_event_id(&self, now: Millis) -> EventId {
        let mut random = [0; 10];
        self.parts.entropy.fill(&mut random);
        EventId::new(now, random)
    }

    /// Generates an ID for a request that originates on this node.
    pub(super) fn new_request_id(&self) -> RequestId {
        let mut random = [0; 10];
        self.parts.entropy.fill(&mut random);
        RequestId::new(self.time_for_ids(), random)
    }

    /// Returns the timestamp to use in generated IDs. This is the local time, clamped to within a
    /// second of the median of the members' clocks, so that any leader will accept the IDs.
    pub fn time_for_ids(&self) -> Millis {
        self.clocks.clamp_to_median(self.now())
    }

    /// Returns whether the leader's entry `id` conflicts with an entry that this node has already
    /// applied. If so, also signals this node to stop.
    ///
    /// Raft never changes committed entries. A conflict therefore means that one of the nodes had
    /// its data rolled back, and cast a vote before the rollback was detected.
    ///
    /// To recover, this node must restart from its snapshot. If the snapshot itself contains the
    /// conflicting entry, the node must be added again with an empty data directory.
    pub(super) fn conflicts_with_applied(&self, id: &LogId) -> bool {
        let (term, index) = term_and_index(id);
        if index > self.replica.progress().borrow().index {
            return false;
        }
        let log = &self.parts.log;
        let differs = match (log.term_at(index), log.ends().purged) {
            (Some(own), _) => own != term,
            // The entry at `index` has been purged. Terms never decrease along a log, so the
            // entry's term cannot be higher than that of the last purged entry.
            (None, Some((purged, last))) => index < last && term > purged,
            (None, None) => false,
        };
        if differs {
            let message = if index <= self.snapshots.position() {
                "this node's snapshot contains writes that conflict with the leader's log. Stop \
                 the node and run `refrain cluster bring-in` on its data directory. That command \
                 sends the opt-outs that the cluster lacks. \
                 Then add the node again with a new data directory. Keep the old directory, \
                 because it contains the only copy of the conflicting writes"
            } else {
                "this node has applied writes that conflict with the leader's log: restart the \
                 node, then run `refrain cluster replaced` to list the affected opt-outs"
            };
            self.log_conflict.send_replace(Some(message));
        }
        differs
    }

    /// Generates and stores the ID of a cluster that this node has just formed.
    pub(super) fn assign_cluster_id(&self) -> io::Result<[u8; 16]> {
        let mut cluster_id = [0; 16];
        self.parts.entropy.fill(&mut cluster_id);
        self.join_cluster(cluster_id)?;
        Ok(cluster_id)
    }

    /// Stores the cluster ID, writing it to disk before updating memory. Fails if the node already
    /// belongs to a different cluster.
    pub(super) fn join_cluster(&self, cluster_id: [u8; 16]) -> io::Result<()> {
        let mut identity = ignore_poison(self.identity.lock());
        if identity.cluster_id.is_some_and(|own| own != cluster_id) {
            return Err(io::Error::other("the node belongs to another cluster"));
        }
        let joined = Identity { cluster_id: Some(cluster_id), ..*identity };
        joined.save(self.parts.files.as_ref())?;
        *identity = joined;
        self.peers.set_cluster_id(cluster_id);
        *ignore_poison(self.foreign_call.lock()) = None;
        Ok(())
    }
}
