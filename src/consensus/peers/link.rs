//! Sends Raft RPCs to one member, and maps their failures to openraft's errors.

use std::{fmt::Display, sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::errors::{NetworkError, RPCError, Unreachable};
use refrain_proto::peer::{LogPosition, RaftKind, RaftMessage};
use refrain_storage::log::Position;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tonic::{Code, Status};

use super::{Peers, bulk::BulkLink, cadence::Cadence, pipe::Pipe};
use crate::{
    limits::{BULK_BYTES, MAX_PEER_MESSAGE_BYTES, READ_ROUND_TIMEOUT},
    raft::{
        types::{Peer, Types, Vote},
        wire::{self, Wire},
    },
};

/// A Raft RPC client for one member.
pub struct PeerLink {
    pub(super) peers: Peers,
    pub(super) target: u64,
    pub(super) pipe: Pipe,
    pub(super) bulk: BulkLink,
    pub(super) cadence: Cadence,
    pub(super) commit_request: Arc<Notify>,
}

impl PeerLink {
    pub fn new(peers: &Peers, target: u64, node: &Peer) -> Self {
        Self {
            peers: peers.clone(),
            target,
            pipe: Pipe::new(peers, &node.peer_address),
            bulk: BulkLink::default(),
            cadence: Cadence::new(),
            commit_request: peers.commit_request(target),
        }
    }

    pub fn address(&self) -> &str {
        self.pipe.address()
    }

    /// Returns whether the member confirms the leader identified by `vote`. A member confirms a
    /// leader as long as it has not voted in a later term.
    pub async fn confirm_leader(&mut self, vote: Vote) -> bool {
        let loss_detector = self.peers.loss_detector();
        let acknowledged = loss_detector.acknowledged(self.target, vote.leader_id.term);
        let response = self.call(RaftKind::Confirm, &vote, READ_ROUND_TIMEOUT, acknowledged);
        response.await.unwrap_or(false)
    }

    /// Asks the member whether it has lost contact with the leader identified by `vote`.
    ///
    /// Returns the member's last log position if the member follows that leader and has not heard
    /// from it for at least `silent`. Otherwise, returns `None`.
    pub async fn probe_leader_silence(&mut self, vote: Vote, silent: Duration) -> Option<Position> {
        let request = (vote, silent);
        let response = self.call(RaftKind::Silent, &request, silent, None);
        response.await.ok()?
    }

    pub(super) fn message(
        &self,
        kind: RaftKind,
        request: &impl Wire,
        acknowledged: Option<LogPosition>,
    ) -> Result<RaftMessage, RPCError<Types>> {
        let payload = wire::to_postcard(request).map_err(network)?;
        if payload.len() > MAX_PEER_MESSAGE_BYTES {
            return Err(network("message too large"));
        }
        let Some(envelope) = self.peers.envelope(self.target) else {
            return Err(unreachable("this node has not joined a cluster yet"));
        };
        Ok(RaftMessage {
            envelope: Some(envelope),
            kind: kind.into(),
            payload: payload.into(),
            acknowledged,
        })
    }

    pub(super) async fn call<Q: Wire, A: Wire>(
        &mut self,
        kind: RaftKind,
        request: &Q,
        time_limit: Duration,
        acknowledged: Option<LogPosition>,
    ) -> Result<A, RPCError<Types>> {
        let message = self.message(kind, request, acknowledged)?;
        if message.payload.len() >= BULK_BYTES {
            return Box::pin(self.call_large(message, time_limit)).await;
        }
        if matches!(kind, RaftKind::Append | RaftKind::Confirm) {
            return await_reply(time_limit, self.pipe.raft(message)).await;
        }
        self.peers.count_exchange();
        let mut client = self.pipe.client().map_err(unreachable)?;
        let call = Box::pin(async { Ok(client.raft(message).await?.into_inner().payload) });
        await_reply(time_limit, call).await
    }

    /// Sends a large append, on a dedicated connection if the link is slow.
    async fn call_large<A: Wire>(
        &mut self,
        message: RaftMessage,
        time_limit: Duration,
    ) -> Result<A, RPCError<Types>> {
        let started = Instant::now();
        let reply = if self.bulk.is_slow() {
            self.peers.count_exchange();
            let client = self.bulk.client(&self.peers, self.pipe.address());
            let mut client = client.map_err(unreachable)?;
            let call = async { Ok(client.raft(message).await?.into_inner().payload) };
            await_reply(time_limit + self.bulk.extra_time(), call).await
        } else {
            await_reply(time_limit, self.pipe.raft(message)).await
        };
        self.bulk.record(started.elapsed(), reply.is_ok());
        reply
    }
}

fn unreachable(error: impl Display) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error.to_string()))
}

pub(super) fn network(error: impl Display) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(error.to_string()))
}

/// Maps a gRPC status to an openraft error. openraft backs off after `Unreachable`, but retries
/// immediately after a network error.
pub(super) fn to_rpc_error(status: &Status) -> RPCError<Types> {
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition => unreachable(status),
        _ => network(status),
    }
}

/// Waits for the reply to a Raft RPC and decodes it.
pub(super) async fn await_reply<A: Wire>(
    time_limit: Duration,
    call: impl Future<Output = Result<Bytes, Status>>,
) -> Result<A, RPCError<Types>> {
    match timeout(time_limit, call).await {
        Err(_) => Err(network(format_args!("no response within {time_limit:?}"))),
        Ok(Err(status)) => Err(to_rpc_error(&status)),
        Ok(Ok(payload)) => wire::from_postcard(&payload).map_err(network),
    }
}
