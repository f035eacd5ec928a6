//! Log-loss detection: uses information kept by peers to detect that this node has lost log entries
//! that it had acknowledged.
//!
//! Raft assumes that acknowledged entries are never lost. If a node's disk is rolled back or
//! silently loses data, the node keeps voting with an incomplete log. A quorum that includes the
//! node could then lose committed writes.
//!
//! Each start of a node is a new *incarnation*. Every peer request carries the sender's
//! incarnation, along with the latest incarnation and applied index that the sender has seen for
//! the receiver. Every `AppendEntries` request also carries the last position that the receiver
//! acknowledged to that leader.
//!
//! If these values contradict the receiver's local state, the receiver stops voting and
//! acknowledging entries until it has recovered. See `tasks::recovery`.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};

use refrain_base::{clock::Entropy, ignore_poison};
use refrain_proto::peer;
use refrain_storage::{
    OpenError,
    files::Files,
    incarnations::{INCARNATIONS_FILE, Incarnation, IncarnationTable, PeerRecord},
    log::{Log, Position},
};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::raft::wire;
use crate::{
    errors::Unavailable,
    limits::PEER_RECORD_SAVE_INTERVAL,
    raft::{
        replica::Replica,
        types::{LogId, Peer, Vote},
    },
};

/// Tracks incarnations and acknowledged log positions to detect log loss. Clones share their state.
#[derive(Clone)]
pub struct LossDetector(Arc<Inner>);

struct Inner {
    files: Arc<dyn Files>,
    log: Arc<dyn Log>,
    replica: Arc<Replica>,
    entropy: Arc<dyn Entropy>,
    state: Mutex<DetectorState>,
    /// The `version` of the state that was last written to disk. This lock is held during the
    /// write. It is separate from `state` so that readers never wait for disk I/O.
    saved_version: Mutex<u64>,
    lost: watch::Sender<bool>,
}

struct DetectorState {
    incarnations: IncarnationTable,
    /// Incremented on every save.
    version: u64,
    saved_at: Instant,
    /// Whether this node has polled its peers since startup. The poll asks each peer for this
    /// node's last known incarnation and applied index.
    polled: bool,
    /// The ID and peer address of the last node that sent a `Describe` request. Recovery contacts
    /// that node if the local data was rolled back so far that the local membership contains no
    /// other nodes.
    last_caller: Option<(u64, String)>,
    /// The entry that the log must contain for recovery to be complete.
    recovery_target: Option<Position>,
    /// On the leader, the term and log position of each follower's latest acknowledgment.
    acknowledged: HashMap<u64, (u64, Position)>,
    /// The term of this node's latest candidacy, and the nodes that voted for it.
    votes: (u64, BTreeSet<u64>),
}

impl LossDetector {
    /// Starts and persists a new incarnation. `accept` is the value of `--accept-loss`. The
    /// operator sets this flag to an incarnation number to accept the loss of that incarnation's
    /// log entries.
    pub fn begin(
        files: Arc<dyn Files>,
        log: Arc<dyn Log>,
        replica: Arc<Replica>,
        entropy: Arc<dyn Entropy>,
        accept: Option<u64>,
    ) -> Result<Self, OpenError> {
        let mut incarnations = IncarnationTable::load(&*files)?;
        if incarnations.lost && accept == Some(incarnations.latest().number) {
            tracing::warn!(
                "log loss accepted with --accept-loss; this node will resume voting without \
                 recovering the lost entries"
            );
            incarnations.lost = false;
            incarnations.accepted = incarnations.latest().number + 1;
        }
        incarnations.begin(random_nonce(&*entropy));
        incarnations.save(&*files).map_err(|error| OpenError::io(INCARNATIONS_FILE, error))?;
        let state = DetectorState {
            version: 0,
            saved_at: Instant::now(),
            polled: false,
            last_caller: None,
            recovery_target: None,
            acknowledged: HashMap::new(),
            votes: Default::default(),
            incarnations,
        };
        Ok(Self(Arc::new(Inner {
            files,
            log,
            replica,
            entropy,
            lost: watch::Sender::new(state.incarnations.lost),
            state: Mutex::new(state),
            saved_version: Mutex::default(),
        })))
    }

    /// Subscribes to changes of `has_lost_log`.
    pub fn lost(&self) -> watch::Receiver<bool> {
        self.0.lost.subscribe()
    }

    /// Returns whether this node has lost part of its log and has not recovered yet.
    pub fn has_lost_log(&self) -> bool {
        *self.0.lost.borrow()
    }

    /// Returns this node's current incarnation.
    pub fn incarnation(&self) -> peer::Start {
        let state = self.state();
        peer::Start {
            accepted: state.incarnations.accepted,
            ..to_wire(state.incarnations.latest())
        }
    }

    /// Returns this node's record of a peer's incarnation and applied index.
    pub fn peer_record(&self, node_id: u64) -> Option<peer::Heard> {
        let state = self.state();
        state.incarnations.others.get(&node_id).map(|peer_record| peer::Heard {
            start: Some(to_wire(peer_record.start)),
            applied: peer_record.applied,
        })
    }

    /// Processes the log-loss detection fields in a peer's request or reply. `incarnation` is the
    /// peer's current incarnation. `record` is the latest incarnation and applied index that the
    /// peer has seen from this node. Fails with `Recovering` if the peer's incarnation is outdated,
    /// which means that the peer's data was rolled back.
    pub fn observe_peer(
        &self,
        from: u64,
        incarnation: Option<peer::Start>,
        record: Option<peer::Heard>,
    ) -> Result<(), Unavailable> {
        if let Some(record) = record {
            self.check_own_record(&record)?;
        }
        let Some(reported) = incarnation else {
            return Ok(());
        };
        let incarnation = from_wire(reported);
        let mut state = self.state();
        let previous = state.incarnations.others.get(&from).copied().unwrap_or_default();
        if previous.start == incarnation {
            return Ok(());
        }
        if incarnation.number <= previous.start.number {
            return Err(Unavailable::Recovering);
        }
        let mut record = PeerRecord { start: incarnation, ..previous };
        if reported.accepted > previous.start.number {
            record.applied = 0;
            state.acknowledged.remove(&from);
        }
        state.incarnations.others.insert(from, record);
        // Persist the peer's new incarnation before handling the request, so that this node never
        // forgets which incarnation it voted for.
        self.save(state)
    }

    /// Compares a peer's record of our incarnation and applied index with local state.
    fn check_own_record(&self, record: &peer::Heard) -> Result<(), Unavailable> {
        let incarnation = record.start.map_or_default(from_wire);
        let mut state = self.state();
        if !state.incarnations.knows(incarnation) {
            state.incarnations.adopt(incarnation);
            state.incarnations.begin(random_nonce(&*self.0.entropy));
            return self.mark_lost(
                state,
                "the data directory is out of date: a peer has seen a more recent run of this \
                 node than any run recorded in the directory",
            );
        }
        let is_relevant = incarnation.number >= state.incarnations.accepted;
        if is_relevant && !state.incarnations.lost && record.applied > self.last_index() {
            return self.mark_lost(
                state,
                "a peer reports that this node previously applied entries beyond the end of its \
                 current log",
            );
        }
        Ok(())
    }

    /// Returns whether the state that a peer last observed for this node is still relevant. The
    /// observation is obsolete if it predates a log loss that the operator accepted with
    /// `--accept-loss`.
    pub fn is_relevant(&self, record: Option<&peer::Heard>) -> bool {
        let incarnation = record.and_then(|record| record.start);
        incarnation.map_or(0, |incarnation| incarnation.number)
            >= self.state().incarnations.accepted
    }

    /// Checks that this node may accept an `AppendEntries` request.
    ///
    /// Fails if the local log no longer contains the position that this node last acknowledged to
    /// the leader. After a log loss, keeps failing until the leader has readmitted this node.
    pub fn check_append(
        &self,
        vote: &Vote,
        acknowledged: Option<peer::LogPosition>,
    ) -> Result<(), Unavailable> {
        let state = self.state();
        if let Some(at) = acknowledged
            && !state.incarnations.lost
            && !self.contains((at.term, at.index))
            && !self.has_later_term(vote)
        {
            self.mark_lost(
                state,
                "the leader reports that this node previously acknowledged an entry that is now \
                 missing from this node's log",
            )?;
            return Err(Unavailable::Recovering);
        }
        if state.incarnations.lost && state.recovery_target.is_none() {
            return Err(Unavailable::Recovering);
        }
        Ok(())
    }

    /// Records that the local log is durable and matches the leader's log up to `last`. Completes
    /// recovery if that range includes the recovery target.
    pub fn record_durable(&self, last: u64) {
        let mut state = self.state();
        let recovered = state.recovery_target.is_some_and(|recovery_target| {
            recovery_target.1 <= last && self.contains(recovery_target)
        });
        if !recovered {
            return;
        }
        state.recovery_target = None;
        state.incarnations.lost = false;
        if self.save(state).is_ok() {
            tracing::info!("log recovered; voting resumed");
            self.0.lost.send_replace(false);
        } else {
            self.state().incarnations.lost = true;
        }
    }

    /// Checks that this node may vote for `candidate`, whose log ends at `last`.
    pub fn ensure_can_vote(&self, candidate: u64, last: Option<LogId>) -> Result<(), Unavailable> {
        let state = self.state();
        let record = state.incarnations.others.get(&candidate);
        let candidate_lost_log =
            record.is_some_and(|record| record.applied > last.map_or(0, |id| id.index));
        if state.incarnations.lost || candidate_lost_log {
            Err(Unavailable::Recovering)
        } else if state.polled {
            Ok(())
        } else {
            Err(Unavailable::Starting)
        }
    }

    /// Records that this node has asked all reachable peers for their last known record of this
    /// node's state. This node does not vote until the peers have been asked.
    pub fn mark_polled(&self) {
        self.state().polled = true;
    }

    /// Resumes accepting log entries. Recovery completes once the log contains `entry`.
    pub fn set_recovery_target(&self, entry: Position) {
        self.state().recovery_target = Some(entry);
    }

    /// Records the ID and peer address of a node that sent `Describe`.
    pub fn record_caller(&self, from: u64, peer_address: String) {
        if !peer_address.is_empty() {
            self.state().last_caller = Some((from, peer_address));
        }
    }

    /// Returns the node recorded by [`Self::record_caller`].
    pub fn last_caller(&self) -> Option<(u64, String)> {
        self.state().last_caller.clone()
    }

    /// Ends recovery if this node has never been in contact with a peer. In that case, there is no
    /// other node to recover the lost entries from.
    pub fn resume_if_alone(&self) {
        let mut state = self.state();
        if state.last_caller.is_some() || !state.incarnations.others.is_empty() {
            return;
        }
        state.incarnations.lost = false;
        if self.save(state).is_ok() {
            self.0.lost.send_replace(false);
        }
    }

    /// Records the log index that a peer has durably applied.
    pub fn record_applied(&self, node_id: u64, applied: u64) {
        let mut state = self.state();
        if let Some(record) = state.incarnations.others.get_mut(&node_id) {
            record.applied = record.applied.max(applied);
        }
    }

    /// Drops the records of former members and persists the remaining peer records. Runs at most
    /// once per `PEER_RECORD_SAVE_INTERVAL`, and may block on disk I/O.
    pub fn save_if_due(&self, members: &[(u64, Peer, bool)]) {
        let mut state = self.state();
        if state.saved_at.elapsed() < PEER_RECORD_SAVE_INTERVAL {
            return;
        }
        let is_member = |id: &u64| members.iter().any(|(member, ..)| member == id);
        state.incarnations.others.retain(|id, _| is_member(id));
        // On failure, the older records simply remain on disk. `save` has already logged the error.
        let _ = self.save(state);
    }

    /// Returns the log position that a follower has acknowledged to this leader in `term`.
    pub fn acknowledged(&self, node_id: u64, term: u64) -> Option<peer::LogPosition> {
        let state = self.state();
        let (_, (term, index)) =
            *state.acknowledged.get(&node_id).filter(|entry| entry.0 == term)?;
        Some(peer::LogPosition { term, index })
    }

    /// Records the log position that a follower has acknowledged to this leader.
    pub fn record_acknowledged(&self, node_id: u64, term: u64, position: Position) {
        let mut state = self.state();
        let latest = state.acknowledged.entry(node_id).or_insert((term, position));
        // Keep the maximum, because a delayed response from an earlier term may arrive after a
        // newer one.
        *latest = (*latest).max((term, position));
    }

    /// Records a vote that this node received as a candidate.
    pub fn record_vote(&self, node_id: u64, term: u64) {
        let mut state = self.state();
        if state.votes.0 < term {
            state.votes = (term, BTreeSet::new());
        }
        if state.votes.0 == term {
            state.votes.1.insert(node_id);
        }
    }

    /// Returns whether this node won the election for `term` without the vote of `node`.
    pub fn elected_without(&self, node: u64, term: u64) -> bool {
        let state = self.state();
        state.votes.0 != term || !state.votes.1.contains(&node)
    }

    fn mark_lost(
        &self,
        mut state: MutexGuard<'_, DetectorState>,
        reason: &str,
    ) -> Result<(), Unavailable> {
        state.incarnations.lost = true;
        state.recovery_target = None;
        self.0.lost.send_replace(true);
        tracing::error!(
            why = reason,
            start = state.incarnations.latest().number,
            "THIS NODE HAS LOST PART OF ITS LOG: voting is suspended until the missing entries are \
             recovered from peers"
        );
        self.save(state)
    }

    /// Persists the state, releasing the lock before writing to disk.
    fn save(&self, mut state: MutexGuard<'_, DetectorState>) -> Result<(), Unavailable> {
        state.saved_at = Instant::now();
        state.version += 1;
        let (incarnations, version) = (state.incarnations.clone(), state.version);
        drop(state);
        let mut saved_version = ignore_poison(self.0.saved_version.lock());
        if *saved_version >= version {
            // Another thread has already written a newer version that includes this update.
            return Ok(());
        }
        incarnations.save(&*self.0.files).map_err(|error| {
            tracing::error!(%error, "cannot persist the state used to detect log loss");
            Unavailable::StorageFailed
        })?;
        *saved_version = version;
        Ok(())
    }

    /// Returns the last log index that this node has in its log or in a snapshot.
    fn last_index(&self) -> u64 {
        let last = self.0.log.ends().last.map_or(0, |(_, index)| index);
        last.max(self.0.replica.progress().borrow().index)
    }

    /// Returns whether an entry is in the log, or its index has already been applied or purged.
    fn contains(&self, (term, index): Position) -> bool {
        let purged = self.0.log.ends().purged.map_or(0, |(_, index)| index);
        let applied = self.0.replica.progress().borrow().index;
        index <= purged.max(applied) || self.0.log.term_at(index) == Some(term)
    }

    /// Returns whether this node's term is later than the term of `vote`. If so, a missing entry
    /// does not imply log loss, because a newer leader may have truncated the log.
    fn has_later_term(&self, vote: &Vote) -> bool {
        self.term() > vote.leader_id.term
    }

    /// Returns the term of this node's stored vote, or 0 if there is none. Votes are persisted
    /// before they are sent, so no peer can have seen a later term from this node.
    fn term(&self) -> u64 {
        let vote = self.0.log.vote().and_then(|bytes| wire::from_json::<Vote>(&bytes).ok());
        vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// Returns the term to report when confirming a leader's `ReadIndex` request.
    ///
    /// Returns `None` if the stored term may be out of date. That is the case if this node has lost
    /// log entries, or if it has just started and has not yet polled its peers to check for such a
    /// loss.
    pub fn term_for_reads(&self) -> Option<u64> {
        let (polled, lost) = {
            let state = self.state();
            (state.polled, state.incarnations.lost)
        };
        (polled && !lost).then(|| self.term())
    }

    fn state(&self) -> MutexGuard<'_, DetectorState> {
        ignore_poison(self.0.state.lock())
    }
}

fn random_nonce(entropy: &dyn Entropy) -> u64 {
    let mut bytes = [0; 8];
    entropy.fill(&mut bytes);
    u64::from_be_bytes(bytes)
}

fn to_wire(incarnation: Incarnation) -> peer::Start {
    peer::Start { number: incarnation.number, mark: incarnation.mark, accepted: 0 }
}

fn from_wire(incarnation: peer::Start) -> Incarnation {
    Incarnation { number: incarnation.number, mark: incarnation.mark }
}
