//! The write path: proposes a command if this node is the leader, and forwards it to the leader
//! otherwise.
//!
//! A write is reported as `NotApplied` only if it definitely had no effect.

use std::{slice, time::Duration};

use bytes::Bytes;
use futures::future::{BoxFuture, join};
use openraft::errors::{ClientWriteError, RaftError};
use refrain_domain::{
    Body, CommandOutcome, EncodedProposal, ImportChunk, PreferenceWrite, Proposal, RegisteredGate,
    Reply, decode_reply, pack, unpack,
};
use refrain_proto::peer::{ProposeRequest, propose_reply};
use refrain_telemetry::traces;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::Code;
use tracing::Instrument as _;

use super::core::{
    Core,
    write_queue::{AckLevel, Outcome},
};
use super::errors::{Unavailable, WriteError};
use super::peers::traced;
use super::raft::types::{EncodedCommand, LogId, Peer, term_and_index};
use crate::limits::{HANDOVER_TIMEOUT, IMPORT_GAP_TIMEOUT, LEADER_RETRY_DELAY};

impl Core {
    /// Commits and applies a proposal, and returns its outcome.
    ///
    /// Retries until the deadline. This is safe because every command is either idempotent or
    /// deduplicated by its request ID or sequence number.
    pub async fn write(
        &self,
        proposal: Proposal,
        deadline: Instant,
    ) -> Result<CommandOutcome, WriteError> {
        let Proposal { principal, body } = proposal;
        let encoded = self.with_state(|state| state.encode_writes(&principal, vec![body], None));
        let outcomes = self.write_until(AckLevel::Effective, &encoded[0], deadline).await;
        outcomes.into_iter().next().unwrap_or(Err(WriteError::unknown(Unavailable::LeaderLost)))
    }

    /// Like [`Self::write`], but returns the outcome of each of the proposal's writes.
    pub async fn write_until(
        &self,
        ack_level: AckLevel,
        proposal: &EncodedProposal,
        deadline: Instant,
    ) -> Vec<Outcome> {
        // Once an attempt has an unknown outcome, later failures must be reported as unknown too.
        let mut unknown_cause = None;
        let started_at = Instant::now();
        let error = loop {
            let attempt = self.try_write(ack_level, proposal, deadline);
            let error = match timeout_at(deadline, attempt).await {
                Ok(Ok(replies)) => {
                    let error = |rejection| {
                        unknown_cause.map_or(WriteError::Rejected(rejection), WriteError::unknown)
                    };
                    return replies.into_iter().map(|reply| reply.map_err(error)).collect();
                }
                Ok(Err(error)) => error,
                Err(_) => break WriteError::unknown(Unavailable::Deadline),
            };
            let retry = match &error {
                WriteError::Rejected(_) => false,
                WriteError::NotApplied { cause } => match cause {
                    Unavailable::NoQuorum
                    | Unavailable::LeaderLost
                    | Unavailable::Starting
                    | Unavailable::Replaying
                    // In these cases the leader will transfer leadership, so a retry can succeed.
                    | Unavailable::ClockAhead
                    | Unavailable::Recovering => true,
                    // The leader also tries to transfer leadership in these cases. There may be no
                    // eligible successor, so retry only for a limited time.
                    Unavailable::DiskNearlyFull | Unavailable::DiskStalled => {
                        started_at.elapsed() < HANDOVER_TIMEOUT
                    }
                    Unavailable::TokenKeyMismatch => {
                        self.ensure_state_valid().is_ok() && started_at.elapsed() < HANDOVER_TIMEOUT
                    }
                    _ => false,
                },
                WriteError::Unknown { cause } => {
                    unknown_cause = Some(*cause);
                    true
                }
            };
            if !retry || timeout_at(deadline, sleep(LEADER_RETRY_DELAY)).await.is_err() {
                break unknown_cause.map_or(error, WriteError::unknown);
            }
        };
        vec![Err(error); proposal.count()]
    }

    /// Writes an internal command under the cluster principal.
    pub(super) fn write_internal(
        &self,
        body: Body,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<CommandOutcome, WriteError>> {
        Box::pin(async move {
            let deadline = Instant::now() + timeout;
            self.write(Proposal::internal(body), deadline).await
        })
    }

    async fn try_write(
        &self,
        ack_level: AckLevel,
        proposal: &EncodedProposal,
        deadline: Instant,
    ) -> Result<Vec<Reply>, WriteError> {
        self.ensure_joined().map_err(WriteError::not_applied)?;
        // This node derived the subject tokens with its own token key. If that key is wrong, the
        // opt-out would be stored under tokens that no check uses, so fail the write.
        self.ensure_state_valid().map_err(WriteError::not_applied)?;
        if let Some(replies) = self.try_packed(ack_level, proposal, deadline).await {
            return replies;
        }
        self.send_to_leader(ack_level, slice::from_ref(proposal)).await
    }

    /// Commits proposals in one log entry, and returns one reply for each of their writes.
    pub(super) async fn send_to_leader(
        &self,
        ack_level: AckLevel,
        proposals: &[EncodedProposal],
    ) -> Result<Vec<Reply>, WriteError> {
        let remote = |leader, peer: &Peer| {
            (leader != self.node_id()).then(|| (leader, peer.peer_address.clone()))
        };
        match self.with_leader(remote) {
            None => Err(WriteError::not_applied(Unavailable::NoQuorum)),
            Some(None) => self.propose_until(ack_level, proposals).await,
            Some(Some((leader, address))) => {
                let response = self.forward(ack_level, leader, &address, proposals);
                let response =
                    self.unless_leader_changes(leader, self.handover_grace(), response).await;
                response.unwrap_or(Err(WriteError::unknown(Unavailable::LeaderLost)))
            }
        }
    }

    /// Returns how long to keep waiting for a forwarded write after the leader has changed. The
    /// former leader may still be waiting for gates to apply the write.
    ///
    /// Waiting is better than retrying. If the retry were rejected, the outcome of the first
    /// attempt would remain unknown.
    fn handover_grace(&self) -> Duration {
        let lease = self.with_state(|state| state.gates().map(RegisteredGate::lease).max());
        Duration::from_millis(self.parts.timing.heartbeat_ms) + lease.unwrap_or_default()
    }

    /// Commits a proposal and returns its outcome. Runs on the leader.
    pub(super) async fn propose(&self, proposal: &Proposal) -> Result<CommandOutcome, WriteError> {
        let mut replies =
            self.propose_until(AckLevel::Effective, &[proposal.clone().into()]).await?;
        replies.swap_remove(0).map_err(WriteError::Rejected)
    }

    /// Like [`Self::send_to_leader`], but runs on the leader.
    pub(super) async fn propose_until(
        &self,
        ack_level: AckLevel,
        proposals: &[EncodedProposal],
    ) -> Result<Vec<Reply>, WriteError> {
        let chunk = proposals.iter().find_map(|one| match one.body().preference_write()? {
            PreferenceWrite::Import(chunk) => Some(chunk),
            PreferenceWrite::Set(_) | PreferenceWrite::Signal(_) | PreferenceWrite::Append(_) => {
                None
            }
        });
        let (entry, replies) = match chunk {
            Some(chunk) => Box::pin(self.commit_in_order(chunk, proposals)).await?,
            None => self.commit(proposals).await?,
        };
        // Gates follow any node, so every node must learn of the commit now.
        if self.with_state(|state| state.gates().next().is_some()) {
            self.peers.announce_commit();
        }
        // Wait for the gates even if the command was a duplicate or was rejected. An earlier
        // attempt at the same write may have been applied, and the gates may not have received it
        // yet.
        if ack_level == AckLevel::Effective
            && proposals.iter().any(|one| one.body().waits_for_gates())
        {
            self.await_gates(term_and_index(&entry)).await;
        }
        if ack_level == AckLevel::Committed && chunk.is_some() {
            self.await_backlogged(term_and_index(&entry)).await;
        }
        Ok(replies)
    }

    /// Commits a chunk after the rows that precede it, if they arrive soon. Several chunks of an
    /// import are in flight, and the state machine rejects one that overtakes another.
    async fn commit_in_order(
        &self,
        chunk: &ImportChunk,
        proposals: &[EncodedProposal],
    ) -> Result<(LogId, Vec<Reply>), WriteError> {
        let (mut applied, mut proposed) = (self.replica.progress(), self.proposed_rows.subscribe());
        let (id, deadline) = (chunk.import_id, Instant::now() + IMPORT_GAP_TIMEOUT);
        let next_row = || self.with_state(|state| state.import_next_row(&chunk.namespace, &id));
        while next_row() < chunk.first_row && *proposed.borrow() != Some((id, chunk.first_row)) {
            tokio::select! {
                biased;
                () = sleep_until(deadline) => break,
                Ok(()) = proposed.changed() => {}
                Ok(()) = applied.changed() => {}
            }
        }
        let end = chunk.first_row.saturating_add(chunk.rows.len() as u64);
        // `join` polls in order, so this chunk normally reaches Raft before the next one.
        let release = async { self.proposed_rows.send_replace(Some((id, end))) };
        join(self.commit(proposals), release).await.0
    }

    /// Assigns each command its timestamp and event ID, and commits them. Returns the log ID and
    /// the state machine's replies. Runs on the leader.
    pub(super) async fn commit(
        &self,
        proposals: &[EncodedProposal],
    ) -> Result<(LogId, Vec<Reply>), WriteError> {
        // A leader that has just started must compare its clock before that becomes log time.
        if !self.clocks.has_median() && self.has_other_voters() {
            Box::pin(self.poll_peers()).await;
        }
        if let Some(first) = proposals.first() {
            self.ensure_can_propose(first.body()).map_err(WriteError::not_applied)?;
        }
        let started_at = Instant::now();
        let mut now = self.now();
        if self.clocks.is_behind(now) {
            // One slow clock must not make log time appear to be ahead.
            now = self.clocks.median_or(now);
        }
        let commands =
            proposals.iter().flat_map(|one| one.commands(now, || self.new_event_id(now)));
        let written = self
            .raft
            .client_write(EncodedCommand(pack(commands.collect())))
            .instrument(traces::step("consensus.commit"))
            .await;
        match written {
            Ok(written) => {
                let elapsed = started_at.elapsed();
                for _ in &written.data {
                    self.parts.meters.commit.observe(elapsed);
                }
                Ok((written.log_id, written.data))
            }
            // Only `ForwardToLeader` guarantees that the command never entered the log. Match it
            // directly instead of converting the error: `LogEntryDiscarded` converts to the same
            // type, but a discarded entry may still be committed.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => {
                Err(WriteError::not_applied(Unavailable::LeaderLost))
            }
            Err(RaftError::APIError(_)) => Err(WriteError::unknown(Unavailable::LeaderLost)),
            Err(RaftError::Fatal(_)) => Err(WriteError::unknown(Unavailable::StorageFailed)),
        }
    }

    /// Boxed to keep the future of a write on the leader small.
    fn forward<'a>(
        &'a self,
        ack_level: AckLevel,
        leader: u64,
        address: &'a str,
        proposals: &'a [EncodedProposal],
    ) -> BoxFuture<'a, Result<Vec<Reply>, WriteError>> {
        Box::pin(async move {
            let not_sent = |_| WriteError::not_applied(Unavailable::NoQuorum);
            let mut client = self.peers.client(address).map_err(not_sent)?;
            let request = ProposeRequest {
                envelope: self.peers.envelope(leader),
                proposal: pack(proposals.iter().flat_map(EncodedProposal::messages).collect()),
                return_at_commit: ack_level == AckLevel::Committed,
            };
            self.peers.count_exchange();
            let (request, span) = traced(request, "Propose");
            let result = client.propose(request).instrument(span.clone()).await;
            if result.is_err() {
                traces::fail(&span);
            }
            let reply = match result {
                Ok(reply) => reply.into_inner(),
                // `FailedPrecondition` always comes from the leader's peer service, before the
                // command is proposed, so the write had no effect. Any other status could come from
                // a broken connection, which leaves the outcome unknown.
                Err(status) if status.code() == Code::FailedPrecondition => {
                    let cause = Unavailable::from_leader(status.message()).unwrap_or_else(|| {
                        tracing::warn!(
                            why = status.message(),
                            "the leader rejected a forwarded write"
                        );
                        Unavailable::NoQuorum
                    });
                    return Err(WriteError::not_applied(cause));
                }
                Err(_) => return Err(WriteError::unknown(Unavailable::LeaderLost)),
            };
            match reply.outcome {
                Some(propose_reply::Outcome::Reply(replies)) => {
                    decode_replies(replies, proposals.iter().map(EncodedProposal::count).sum())
                }
                Some(propose_reply::Outcome::NotApplied(reason)) => {
                    let cause = Unavailable::from_reason(&reason);
                    Err(WriteError::not_applied(cause.unwrap_or(Unavailable::NoQuorum)))
                }
                Some(propose_reply::Outcome::Unknown(reason)) => {
                    let cause = Unavailable::from_reason(&reason);
                    Err(WriteError::unknown(cause.unwrap_or(Unavailable::LeaderLost)))
                }
                None => Err(WriteError::unknown(Unavailable::LeaderLost)),
            }
        })
    }
}

fn decode_replies(packed: Bytes, count: usize) -> Result<Vec<Reply>, WriteError> {
    let replies: Result<Vec<_>, _> =
        unpack(packed).and_then(|all| all.iter().map(|reply| decode_reply(reply)).collect());
    match replies {
        Ok(replies) if replies.len() == count => return Ok(replies),
        Ok(_) => tracing::error!("the leader returned the wrong number of replies"),
        Err(error) => tracing::error!(%error, "cannot decode the leader's replies"),
    }
    Err(WriteError::unknown(Unavailable::LeaderLost))
}
