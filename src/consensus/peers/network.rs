//! The openraft network implementation, which sends Raft messages through the peer service.

use std::time::Duration;

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    OptionalSend,
    errors::{RPCError, ReplicationClosed, StreamingError},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use refrain_proto::peer::{RaftKind, SnapshotChunk, SnapshotHeader};
use refrain_storage::snapshot::SnapshotPieces;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    Peers,
    appends::AppendStream,
    link::{PeerLink, network, to_rpc_error},
};
use crate::{
    limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_INSTALL_TIMEOUT, SNAPSHOT_STALL_TIMEOUT},
    raft::{
        snapshots::{SnapshotData, Snapshots},
        types::{Peer, Types, Vote},
        wire,
    },
};

/// Creates a `PeerLink` for each member that openraft contacts.
pub struct Network {
    pub peers: Peers,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerLink;

    async fn new_client(&mut self, target: u64, node: &Peer) -> PeerLink {
        PeerLink::new(&self.peers, target, node)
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
        Some(SnapshotChunk { header: None, crc32c: crc32c::crc32c(&data), data })
    })
}

impl RaftNetworkV2<Types> for PeerLink {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let response = self.append(&rpc).await?;
        response.into_result(rpc.prev_log_id, rpc.last_log_id()).map_err(network)
    }

    fn stream_append<S>(
        &mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<
        '_,
        Result<BoxStream<'_, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let results = AppendStream::new(self, requests).results();
        Box::pin(async { Ok(results.boxed()) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let response: VoteResponse<Types> = self
            .call(RaftKind::Vote, &wire::VoteRequest::new(&rpc), option.hard_ttl(), None)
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
        self.call(RaftKind::PreVote, &wire::VoteRequest::new(&rpc), option.hard_ttl(), None).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let meta = wire::to_postcard(&(vote, snapshot.meta.clone())).map_err(network)?;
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
        let mut client = self.bulk.client(&self.peers, self.pipe.address()).map_err(network)?;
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
        Ok(wire::from_postcard(&reply.into_inner().payload).map_err(network)?)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(RaftKind::TransferLeader, &req, option.hard_ttl(), None).await
    }
}
