//! The openraft network implementation, which sends Raft messages through the peer service.

use std::{fmt::Display, future::Future, sync::Arc, time::Duration};

use bytes::Bytes;

use futures::{
    Stream, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    OptionalSend,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use refrain_proto::peer::{LogPosition, RaftKind, RaftMessage, SnapshotChunk, SnapshotHeader};
use refrain_storage::{log::Position, snapshot::SnapshotPieces};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Status};

use super::{Peers, appends::AppendStream, bulk::BulkLink, cadence::Cadence, pipe::Pipe};
use crate::{
    limits::{
        BULK_BYTES, MAX_PEER_MESSAGE_BYTES, READ_ROUND_TIMEOUT, SNAPSHOT_CHUNK_BYTES,
        SNAPSHOT_INSTALL_TIMEOUT, SNAPSHOT_STALL_TIMEOUT,
    },
    raft::{
        snapshots::{SnapshotData, Snapshots},
        types::{Peer, Types, Vote},
    },
};

/// Creates a `PeerLink` for each member that openraft contacts.
pub struct Network {
    pub peers: Peers,
}

/// A Raft RPC client for one member.
pub struct PeerLink {
    pub(super) peers: Peers,
    pub(super) target: u64,
    pub(super) pipe: Pipe,
    bulk: BulkLink,
    pub(super) cadence: Cadence,
    pub(super) commit_request: Arc<Notify>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerLink;

    async fn new_client(&mut self, target: u64, node: &Peer) -> PeerLink {
        PeerLink::new(&self.peers, target, node)
    }
}

fn unreachable(error: impl Display) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error.to_string()))
}

fn network(error: impl Display) -> RPCError<Types> {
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
pub(super) async fn await_reply<A: DeserializeOwned>(
    time_limit: Duration,
    call: impl Future<Output = Result<Bytes, Status>>,
) -> Result<A, RPCError<Types>> {
    match timeout(time_limit, call).await {
        Err(_) => Err(network(format_args!("no response within {time_limit:?}"))),
        Ok(Err(status)) => Err(to_rpc_error(&status)),
        Ok(Ok(payload)) => postcard::from_bytes(&payload).map_err(network),
    }
}

/// Splits a snapshot into messages, and extends `deadline` whenever the connection accepts one.
///
/// A read error ends the stream early, which makes the receiver reject the incomplete snapshot.
fn snapshot_chunks(
    mut pieces: SnapshotPieces,
    deadline: watch::Sender<Instant>,
) -> impl Iterator<Item = SnapshotChunk> {
    let mut piece = Bytes::new();
    std::iter::from_fn(move || {
        if piece.is_empty() {
            deadline.send_replace(Instant::now() + SNAPSHOT_INSTALL_TIMEOUT);
            let next = pieces.next_piece().inspect_err(|error| {
                tracing::error!(%error, "cannot read the snapshot that is being sent");
            });
            piece = next.ok()??;
        }
        deadline.send_replace(Instant::now() + SNAPSHOT_STALL_TIMEOUT);
        let data = piece.split_to(piece.len().min(SNAPSHOT_CHUNK_BYTES));
        Some(SnapshotChunk {
            header: None,
            crc32c: crc32c::crc32c(&data),
            data,
        })
    })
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
        request: &impl Serialize,
        acknowledged: Option<LogPosition>,
    ) -> Result<RaftMessage, RPCError<Types>> {
        let payload = postcard::to_stdvec(request).map_err(network)?;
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

    pub(super) async fn call<Q: Serialize, A: DeserializeOwned>(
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
    async fn call_large<A: DeserializeOwned>(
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

impl RaftNetworkV2<Types> for PeerLink {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        self.append(&rpc, &option).await
    }

    fn stream_append<S>(
        &mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<
        '_,
        Result<BoxStream<'_, Result<StreamAppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let results = AppendStream::new(self, requests, option).results();
        Box::pin(async { Ok(results.boxed()) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let response: VoteResponse<Types> = self
            .call(RaftKind::Vote, &rpc, option.hard_ttl(), None)
            .await?;
        if response.vote_granted {
            let term = rpc.vote.leader_id.term;
            self.peers.loss_detector().record_vote(self.target, term);
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(RaftKind::PreVote, &rpc, option.hard_ttl(), None)
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let meta = postcard::to_stdvec(&(vote, &snapshot.meta)).map_err(network)?;
        let pieces = Snapshots::pieces(&snapshot.snapshot).map_err(network)?;
        let header = SnapshotChunk {
            header: Some(SnapshotHeader {
                envelope: self.peers.envelope(self.target),
                meta: meta.into(),
                length: pieces.length(),
            }),
            ..SnapshotChunk::default()
        };
        let (progress, deadline) = watch::channel(Instant::now() + SNAPSHOT_STALL_TIMEOUT);
        let chunks = std::iter::once(header).chain(snapshot_chunks(pieces, progress));
        let client = self.bulk.client(&self.peers, self.pipe.address());
        let mut client = client.map_err(network)?;
        let call = client.install_snapshot(stream::iter(chunks));
        let (holds, target) = (self.peers.log_holds(), self.target);
        let index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        let hold_until_stalled = async {
            while Instant::now() < *deadline.borrow() {
                holds.renew(target, index);
                sleep(Duration::from_secs(1)).await;
            }
        };
        let started = Instant::now();
        let reply = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            () = hold_until_stalled => Err(network("the snapshot transfer has stalled")),
            reply = call => reply.map_err(|status| to_rpc_error(&status)),
        };
        self.bulk.record(started.elapsed(), reply.is_ok());
        let reply = reply.inspect_err(|_| holds.release(target))?;
        Ok(postcard::from_bytes(&reply.into_inner().payload).map_err(network)?)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(RaftKind::TransferLeader, &req, option.hard_ttl(), None)
            .await
    }
}
