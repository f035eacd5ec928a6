//! Linearizable reads with `ReadIndex` (Raft dissertation, section 6.4). One quorum round serves
//! all waiting reads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::RaftError;
use openraft::raft::linearizable_read::LinearizerOption;
use refrain_domain::Millis;
use refrain_proto::peer::ReadIndexRequest;
use refrain_telemetry::traces;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{Instrument as _, Span};

use super::core::{
    Core,
    read_queue::{ReadPoint, WaitingRead},
};
use super::errors::Unavailable;
use super::in_flight;
use super::peers::{cadence::Cadence, pipe::Pipe, traced};
use super::read_index::{LeaderState, QuorumCheck};
use crate::limits::{
    LEADER_RETRY_DELAY, MAX_PENDING_READS, READ_ROUND_TIMEOUT, STALLED_READ_TIMEOUT,
};

impl Core {
    /// Waits until the local state reflects every write that was acknowledged before this call.
    ///
    /// Returns the time to use for expiry checks. This is the latest of four values: the leader's
    /// time, this node's clock, the median of the members' clocks, and the last time that they
    /// confirmed. A clock that runs slow or is set back never delays an expiry.
    pub async fn read(&self, deadline: Instant) -> Result<Millis, Unavailable> {
        // A stalled node can serve reads until the cluster moves on without it, so try briefly.
        let stall = self.syncs.ensure_progress().err();
        let deadline =
            stall.map_or(deadline, |_| deadline.min(Instant::now() + STALLED_READ_TIMEOUT));
        let read = self.read_before(deadline).await;
        read.map_err(|cause| stall.unwrap_or(cause))
    }

    /// Returns the leader's time at an earlier `instant`. The result is never too early, and is too
    /// late by at most one `ReadIndex` round.
    pub async fn leader_time_at(
        &self,
        instant: Instant,
        deadline: Instant,
    ) -> Result<Millis, Unavailable> {
        loop {
            let ago_ms = u64::try_from(instant.elapsed().as_millis()).unwrap_or(u64::MAX);
            if let Ok(Ok(point)) = timeout_at(deadline, self.reads.next_point()).await {
                return Ok(Millis(point.leader_clock.0.saturating_sub(ago_ms)));
            }
            // Wait for the next leader.
            self.read(deadline).await?;
        }
    }

    /// Retries `ReadIndex` rounds until `deadline`, or until the node is cut off.
    async fn read_before(&self, deadline: Instant) -> Result<Millis, Unavailable> {
        let mut error = Unavailable::Deadline;
        loop {
            self.ensure_joined()?;
            self.ensure_not_cut_off()?;
            match timeout_at(deadline, self.reads.next_point()).await {
                Ok(Ok(point)) => {
                    // A node that the leader cannot reach never catches up.
                    tokio::select! {
                        biased;
                        applied = self.await_applied(point.index, deadline) => applied?,
                        cause = self.until_cut_off() => return Err(cause),
                    }
                    let now = self.now().min(Millis::MAX);
                    return Ok(self.clocks.evaluation_time(now).max(now).max(point.leader_clock));
                }
                // Retry, because a leader may become available before the deadline.
                Ok(Err(cause @ (Unavailable::NoQuorum | Unavailable::Recovering))) => {
                    // A node that was removed from the cluster also gets `NoQuorum`. Stop retrying
                    // once `tasks::health` has detected the removal.
                    if *self.health.borrow() == Err(Unavailable::Removed).into() {
                        return Err(Unavailable::Removed);
                    }
                    error = cause;
                }
                Ok(Err(other)) => return Err(other),
                Err(_) => return Err(error),
            }
            if timeout_at(deadline, sleep(LEADER_RETRY_DELAY)).await.is_err() {
                return Err(error);
            }
        }
    }

    /// Waits until this node has applied the log up to `index`.
    pub(super) async fn await_applied(
        &self,
        index: u64,
        deadline: Instant,
    ) -> Result<(), Unavailable> {
        let mut progress = self.replica.progress();
        let reached = progress.wait_for(|progress| progress.index >= index);
        // Drop the guard returned by `wait_for` immediately to avoid a deadlock. The guard holds
        // the channel's lock. `apply` acquires the state lock and then the channel's lock, so
        // reading the state while holding the guard would reverse that order.
        let reached = timeout_at(deadline, reached).await.map(|reached| reached.map(drop));
        match reached {
            Ok(Ok(())) => self.ensure_state_valid(),
            Ok(Err(_)) => Err(Unavailable::Draining),
            Err(_) => Err(Unavailable::Replaying),
        }
    }

    /// Runs a `ReadIndex` round, and fails unless a quorum confirms that this node is the leader.
    pub(super) async fn confirm_leadership(&self) -> Result<ReadPoint, Unavailable> {
        let point = self.reads.next_point().await?;
        if point.leader == self.node_id() { Ok(point) } else { Err(Unavailable::NoQuorum) }
    }

    /// Returns a read index for a follower. Runs on the leader.
    ///
    /// `term` is the follower's term at the time of the request, or `None` if that term cannot be
    /// trusted. If `term` is not higher than the leader's term, the request counts as the
    /// follower's confirmation that this node is still the leader. If the leader and the follower
    /// together form a quorum, the `ReadIndex` round is skipped.
    pub(super) async fn read_point_for(
        &self,
        follower: u64,
        term: Option<u64>,
    ) -> Result<ReadPoint, Unavailable> {
        if let Some(term) = term
            && !self.loss_detector.has_lost_log()
            && let Some(leadership) = LeaderState::current(&self.raft).await?
            && term <= leadership.term()
            && leadership.voters.is_quorum(&BTreeSet::from([self.node_id(), follower]))
        {
            return Ok(self.read_point_at(leadership.committed).await);
        }
        self.confirm_leadership().await
    }

    /// Confirms leadership with a quorum, and returns the read index and the leader's time.
    async fn confirm_read_index(&self, quorum: &mut QuorumCheck) -> Result<ReadPoint, Unavailable> {
        // A leader that has lost log entries must not serve reads. Its followers may be unaware of
        // the loss and would still confirm its leadership.
        if self.loss_detector.has_lost_log() {
            return Err(Unavailable::Recovering);
        }
        let index = match LeaderState::current(&self.raft).await? {
            Some(leadership) if quorum.confirm(&leadership).await => leadership.committed,
            Some(_) => return Err(Unavailable::NoQuorum),
            None => self.confirm_by_heartbeats().await?,
        };
        Ok(self.read_point_at(index).await)
    }

    /// Confirms leadership with openraft's heartbeats, and returns the read index.
    ///
    /// This is the fallback when the leader has not yet committed an entry in its term. The index
    /// is that of the term's first entry, and readers wait until it is applied.
    async fn confirm_by_heartbeats(&self) -> Result<u64, Unavailable> {
        // Set the maximum age to zero, so that openraft counts only acknowledgments of heartbeats
        // sent after this call. This disables lease-based reads.
        let fresh =
            LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(READ_ROUND_TIMEOUT);
        match self.raft.get_read_linearizer(fresh).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().log_id().index),
            Err(RaftError::APIError(_)) => Err(Unavailable::NoQuorum),
            Err(RaftError::Fatal(_)) => Err(Unavailable::StorageFailed),
        }
    }

    /// Combines a read index with the leader's current time, which readers use for expiry checks.
    async fn read_point_at(&self, index: u64) -> ReadPoint {
        // A leader that has just started has not computed the median of the members' clocks yet, so
        // poll the members first.
        if !self.clocks.has_median() && !self.other_members().is_empty() {
            self.poll_peers().await;
        }
        ReadPoint {
            leader: self.node_id(),
            index,
            leader_clock: self.clocks.evaluation_time(self.now()),
        }
    }
}

/// Runs `ReadIndex` rounds while reads are waiting. If the members are distant, rounds overlap.
///
/// A read that arrives during a round waits for the next round. The current round's read index
/// could miss writes that were acknowledged after the round began.
pub async fn serve(core: Arc<Core>, mut waiting: mpsc::Receiver<WaitingRead>) {
    let (mut rounds, mut idle) = (Vec::new(), Vec::new());
    let mut cadence = Cadence::new();
    loop {
        let (in_flight, mut batch) = (rounds.len(), Vec::new());
        let next = async {
            cadence.ready(in_flight).await;
            waiting.recv_many(&mut batch, MAX_PENDING_READS).await
        };
        tokio::select! {
            biased;
            Some((lane, took)) = in_flight::next(&mut rounds) => {
                idle.push(lane);
                if let Some(took) = took {
                    cadence.record_round_trip(took);
                }
            }
            count = next => {
                if count == 0 {
                    return;
                }
                cadence.record_request();
                let lane = idle.pop().unwrap_or_else(|| Lane::new(&core));
                rounds.push(Box::pin(lane.serve(&core, batch)));
            }
        }
    }
}

/// The streams that one round at a time uses, so that it sees only replies to its own requests.
struct Lane {
    quorum: QuorumCheck,
    to_leader: Option<Pipe>,
}

impl Lane {
    fn new(core: &Core) -> Box<Self> {
        Box::new(Self {
            quorum: QuorumCheck::new(core.peers.clone(), core.node_id()),
            to_leader: None,
        })
    }

    /// Runs a round for `batch`. Returns the lane, and the duration if another member replied.
    async fn serve(
        mut self: Box<Self>,
        core: &Core,
        batch: Vec<WaitingRead>,
    ) -> (Box<Self>, Option<Duration>) {
        let started_at = Instant::now();
        let round = round(core, &mut self.quorum, &mut self.to_leader);
        let result = match timeout(READ_ROUND_TIMEOUT, round.instrument(round_span(&batch))).await {
            Ok(result) => {
                core.parts.meters.read_round.observe(started_at.elapsed());
                result
            }
            Err(_) => Err(Unavailable::NoQuorum),
        };
        for read in batch {
            // The reader may have timed out and dropped the receiver.
            let _ = read.reply.send(result);
        }
        let is_remote =
            |point: ReadPoint| point.leader != core.node_id() || self.quorum.has_peers();
        let took = result.is_ok_and(is_remote).then(|| started_at.elapsed());
        (self, took)
    }
}

/// Creates the span for a round. It is a child of the first traced read in the batch, and the other
/// traced reads link to it.
fn round_span(reads: &[WaitingRead]) -> Span {
    let mut traced = reads.iter().filter(|read| !read.span.is_none());
    let Some(first) = traced.next() else {
        return Span::none();
    };
    let round = traces::child_step(&first.span, "consensus.read_round");
    for other in traced {
        other.span.follows_from(&round);
    }
    round
}

async fn round(
    core: &Core,
    quorum: &mut QuorumCheck,
    to_leader: &mut Option<Pipe>,
) -> Result<ReadPoint, Unavailable> {
    let Some((leader, peer)) = core.leader() else {
        return Err(Unavailable::NoQuorum);
    };
    if leader == core.node_id() {
        return core.confirm_read_index(quorum).await;
    }
    let envelope = core.peers.envelope(leader);
    to_leader.take_if(|pipe| pipe.address() != peer.peer_address);
    let pipe = to_leader.get_or_insert_with(|| Pipe::new(&core.peers, &peer.peer_address));
    let term = core.loss_detector.term_for_reads();
    let (request, span) = traced(ReadIndexRequest { envelope, term }, "ReadIndex");
    let call = async {
        if span.is_none() {
            return pipe.read_index(request.into_inner()).await;
        }
        // Only a unary call has headers for the trace context.
        core.peers.count_exchange();
        Ok(Box::pin(pipe.client()?.read_index(request)).await?.into_inner())
    };
    let call = call.instrument(span.clone());
    match core.unless_leader_changes(leader, Duration::ZERO, call).await {
        Some(Ok(reply)) => Ok(ReadPoint {
            leader,
            index: reply.index,
            leader_clock: Millis(reply.leader_clock_ms).min(Millis::MAX),
        }),
        failed => {
            traces::fail(&span);
            let error = failed.and_then(|result| Unavailable::from_leader(result.err()?.message()));
            Err(error.unwrap_or(Unavailable::NoQuorum))
        }
    }
}
