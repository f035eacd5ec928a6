//! The server side of the peer protocol, which only other nodes of the cluster may call.

use std::sync::{Arc, atomic::Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream::BoxStream};
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, TransferLeaderResponse};
use openraft::storage::Snapshot;
use refrain_base::off_thread;
use refrain_domain::{EncodedProposal, NodeId, Principal, encode_reply, pack, unpack};
use refrain_proto::{
    peer::{
        AdministerReply, AdministerRequest, DescribeReply, DescribeRequest, Envelope,
        FetchJournalReply, FetchJournalRequest, FetchWrappingKeysReply, FetchWrappingKeysRequest,
        GateStatusesReply, GateStatusesRequest, InviteRequest, LeaseRequest, LogPosition,
        OpenEvidenceReply, OpenEvidenceRequest, PipeReply, PipeRequest, ProposeReply,
        ProposeRequest, RaftKind, RaftMessage, RaftReply, ReadIndexReply, ReadIndexRequest,
        RecoverReply, RecoverRequest, ReportedReply, ReportedRequest, SnapshotChunk,
        StoreWrappingKeyReply, StoreWrappingKeyRequest, peer_server::Peer, pipe_reply,
        pipe_request, propose_reply,
    },
    v1::RenewLeaseResponse,
};
use refrain_storage::space::is_disk_full;
use refrain_telemetry::traces;
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataValue};
use tracing::Instrument as _;

use super::core::Core;
use super::core::write_queue::AckLevel;
use super::errors::{Unavailable, WriteError};
use super::keys::replication;
use super::members::{self, changes};
use super::peers::pipe;
use super::raft::snapshot_space::SnapshotOperation;
use super::raft::snapshots::SnapshotData;
use super::raft::types::{SnapshotMeta, Types, Vote};
use super::raft::wire::{self, AppendResponse, Wire};
use super::status;
use super::tasks::recovery;
use crate::limits::{DESCRIBE_TIMEOUT, MAX_PIPELINED_REQUESTS, SNAPSHOT_STALL_TIMEOUT};

/// The gRPC service that handles requests from other nodes.
pub struct PeerService(pub Arc<Core>);

impl PeerService {
    /// Checks that a request comes from this cluster and is addressed to this node, and runs
    /// log-loss detection. Returns the sender's ID.
    fn check(&self, envelope: Option<Envelope>) -> Result<u64, Status> {
        let reject = |message: String| Err(Status::failed_precondition(message));
        let Some(envelope) = envelope else {
            return reject("the peer request is missing its `envelope` field".to_owned());
        };
        let cluster = self.0.cluster_id();
        if !envelope.cluster_id.is_empty()
            && cluster.is_none_or(|own| envelope.cluster_id[..] != own[..])
        {
            *refrain_base::ignore_poison(self.0.foreign_call.lock()) =
                Some(tokio::time::Instant::now());
        }
        let Some(cluster) = cluster else {
            return reject(Unavailable::WaitingForCluster.reason().to_owned());
        };
        if envelope.cluster_id[..] != cluster[..] {
            return reject("this node belongs to another cluster".to_owned());
        }
        if envelope.to != self.0.node_id() {
            return reject(format!(
                "the request reached node {}, but was intended for node {}, which previously used \
                 this address",
                NodeId(self.0.node_id()),
                NodeId(envelope.to)
            ));
        }
        let observed =
            self.0.loss_detector.observe_peer(envelope.from, envelope.start, envelope.heard);
        observed.map_err(rejected)?;
        Ok(envelope.from)
    }

    /// Like `check`, but also requires the caller to be a member.
    ///
    /// Operators respond to a `Removed` error by wiping the node, so the error must never be wrong.
    /// It is returned only by a leader that has just confirmed its leadership with a quorum.
    async fn check_member(&self, envelope: Option<Envelope>) -> Result<u64, Status> {
        let from = self.check(envelope)?;
        if self.0.member_ids().contains(&from) {
            return Ok(from);
        }
        self.0.confirm_leadership().await.map_err(rejected)?;
        let metrics = self.0.raft.metrics();
        let committed = metrics.borrow_watched().committed_membership_config.clone();
        if committed.membership().get_node(&from).is_some() {
            return Ok(from);
        }
        Err(rejected(Unavailable::Removed))
    }

    async fn handle_raft(&self, mut message: RaftMessage) -> Result<RaftReply, Status> {
        let (raft, loss_detector) = (&self.0.raft, &self.0.loss_detector);
        let envelope = message.envelope.take();
        let record = envelope.as_ref().and_then(|envelope| envelope.heard.as_ref());
        let acknowledged = message.acknowledged.filter(|_| loss_detector.is_relevant(record));
        let from = self.check(envelope)?;
        match message.kind() {
            RaftKind::Append => {
                let append: AppendEntriesRequest<Types> = decode(&message.payload)?;
                loss_detector.check_append(&append.vote, acknowledged).map_err(rejected)?;
                // Do not reset the leader contact timer for a message from an earlier term. Raft
                // rejects such a message below.
                let term = raft.metrics().borrow_watched().current_term;
                if append.vote.leader_id.term >= term {
                    self.0.leader_contact.touch();
                }
                let entries = append.entries.iter().map(|entry| entry.log_id);
                let mut entries = append.prev_log_id.into_iter().chain(entries);
                if append.vote.leader_id.term >= term
                    && entries.any(|id| self.0.conflicts_with_applied(&id))
                {
                    return Err(rejected(Unavailable::StorageFailed));
                }
                let last = append.entries.last().map(|entry| entry.log_id);
                let last = last.or(append.prev_log_id).map_or(0, |id| id.index);
                // Do not await anything before this call. Pipelined appends would overtake each
                // other, and the resulting conflict would make the leader probe the log again.
                let result = raft.append_entries(append).await.map_err(fatal)?;
                let response = AppendResponse::new(&result);
                if response.is_success() {
                    loss_detector.record_durable(last);
                }
                reply(&response)
            }
            kind @ (RaftKind::Vote | RaftKind::PreVote) => {
                let request: wire::VoteRequest = decode(&message.payload)?;
                let own = raft.with_raft_state(|state| *state.vote_ref()).await;
                let request = request.into_request(own.map_err(fatal)?).map_err(undecodable)?;
                let allowed = loss_detector.ensure_can_vote(from, request.last_log_id);
                allowed.map_err(rejected)?;
                let response = match kind {
                    RaftKind::PreVote => raft.pre_vote(request).await,
                    _ => raft.vote(request).await,
                };
                reply(&response.map_err(fatal)?)
            }
            RaftKind::TransferLeader => {
                // A leadership transfer makes this node start an election and vote for itself, so
                // the node must be allowed to vote.
                loss_detector.ensure_can_vote(self.0.node_id(), None).map_err(rejected)?;
                let response: TransferLeaderResponse<_> =
                    raft.handle_transfer_leader(decode(&message.payload)?).await.map_err(fatal)?;
                reply(&response)
            }
            RaftKind::Confirm => {
                let vote: Vote = decode(&message.payload)?;
                loss_detector.check_append(&vote, acknowledged).map_err(rejected)?;
                let own = loss_detector.term_for_reads();
                reply(&own.is_some_and(|term| term <= vote.leader_id.term))
            }
            RaftKind::Silent => {
                let (leader, silent): (Vote, Duration) = decode(&message.payload)?;
                // Only a follower may report loss of contact with the leader. The leader does not
                // receive heartbeats, so without this check it would report that it had lost
                // contact with itself.
                let follows = raft.metrics().borrow_watched().vote == leader && !self.0.is_leader();
                let lost_contact = follows && self.0.leader_contact.elapsed() >= silent;
                let last = self.0.parts.log.ends().last.unwrap_or_default();
                reply(&lost_contact.then_some(last))
            }
            RaftKind::Unspecified => {
                Err(Status::invalid_argument("the Raft message kind is unspecified"))
            }
        }
    }

    async fn handle_piped(self, request: Result<PipeRequest, Status>) -> Result<PipeReply, Status> {
        let reply = match request?.request {
            Some(pipe_request::Request::Raft(message)) => {
                pipe_reply::Reply::Raft(self.handle_raft(message).await?)
            }
            Some(pipe_request::Request::ReadIndex(request)) => {
                pipe_reply::Reply::ReadIndex(self.handle_read_index(request).await?)
            }
            None => return Err(Status::unimplemented("unknown request")),
        };
        Ok(PipeReply { reply: Some(reply) })
    }

    async fn handle_read_index(&self, request: ReadIndexRequest) -> Result<ReadIndexReply, Status> {
        let from = self.check_member(request.envelope).await?;
        let point = self.0.read_point_for(from, request.term).await.map_err(rejected)?;
        // The follower is about to wait until it has applied this index.
        self.0.peers.commit_request(from).notify_one();
        Ok(ReadIndexReply { index: point.index, leader_clock_ms: point.leader_clock.0 })
    }
}

/// Returns the status for a request that was rejected without any effect. The sender backs off and
/// retries.
fn rejected(cause: Unavailable) -> Status {
    Status::failed_precondition(cause.reason())
}

fn decode<T: Wire>(payload: &[u8]) -> Result<T, Status> {
    wire::from_postcard(payload).map_err(undecodable)
}

fn undecodable(error: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!(
        "cannot decode the message; the sender may be running an incompatible version: {error}"
    ))
}

fn reply<T: Wire>(value: &T) -> Result<RaftReply, Status> {
    let payload = wire::to_postcard(value).map_err(|e| Status::internal(e.to_string()))?;
    Ok(RaftReply { payload: payload.into() })
}

fn fatal(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

#[tonic::async_trait]
impl Peer for PeerService {
    type PipeStream = BoxStream<'static, Result<PipeReply, Status>>;

    async fn raft(&self, request: Request<RaftMessage>) -> Result<Response<RaftReply>, Status> {
        self.handle_raft(request.into_inner()).await.map(Response::new)
    }

    async fn pipe(
        &self,
        request: Request<Streaming<PipeRequest>>,
    ) -> Result<Response<Self::PipeStream>, Status> {
        let core = self.0.clone();
        let handle = move |request| Self(core.clone()).handle_piped(request);
        // Handle requests concurrently, so that pipelined appends share a disk sync.
        let replies = request.into_inner().map(handle).buffered(MAX_PIPELINED_REQUESTS);
        let stopped = self.0.stopped.clone().cancelled_owned();
        let mut response = Response::new(replies.take_until(stopped).boxed());
        response.metadata_mut().insert(pipe::CONCURRENT, MetadataValue::from_static("true"));
        Ok(response)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<RaftReply>, Status> {
        let mut chunks = request.into_inner();
        let Some(Ok(SnapshotChunk { header: Some(header), .. })) = chunks.next().await else {
            return Err(Status::invalid_argument("a snapshot stream must begin with a header"));
        };
        self.check(header.envelope)?;
        let (vote, meta): (Vote, SnapshotMeta) = decode(&header.meta)?;
        let admitted = self.0.loss_detector.check_append(&vote, None);
        admitted.map_err(rejected)?;
        let space = self.0.snapshots.space();
        if !space.admit(SnapshotOperation::Receive, header.length) {
            return Err(rejected(Unavailable::DiskNearlyFull));
        }
        let failed = |error: std::io::Error| {
            if is_disk_full(&error) {
                space.record_disk_full(SnapshotOperation::Receive, header.length);
                return rejected(Unavailable::DiskNearlyFull);
            }
            Status::data_loss(error.to_string())
        };
        let mut receiver = self.0.snapshots.receive(&meta).map_err(failed)?;
        let stalled = |_| Status::deadline_exceeded("the snapshot transfer has stalled");
        let mut total_bytes = 0;
        while let Some(chunk) =
            timeout(SNAPSHOT_STALL_TIMEOUT, chunks.next()).await.map_err(stalled)?
        {
            let chunk = chunk?;
            total_bytes += chunk.data.len() as u64;
            self.0.snapshots.progress.store(total_bytes, Ordering::Relaxed);
            if crc32c::crc32c(&chunk.data) != chunk.crc32c {
                return Err(Status::data_loss("a snapshot chunk failed its checksum"));
            }
            space.check_growth().map_err(failed)?;
            let push = move || receiver.push(&chunk.data).map(|()| receiver);
            receiver = off_thread(push).await.flatten().map_err(failed)?;
        }
        let snapshot_file = off_thread(|| receiver.finish()).await.flatten().map_err(failed)?;
        let snapshot = SnapshotData::Received(snapshot_file);
        // If the log conflicts with the snapshot, openraft discards every entry that it does not
        // know to be committed. After a restart, that includes committed ones, which would count as
        // overwritten. An empty append discards only the entries from the conflict on.
        let probe = AppendEntriesRequest {
            vote,
            prev_log_id: meta.last_log_id,
            entries: Vec::new(),
            leader_commit: None,
        };
        let _conflict = self.0.raft.append_entries(probe).await.map_err(fatal)?;
        // openraft panics on a snapshot that violates the Raft protocol. This risk is acceptable
        // because the sender is a trusted cluster member.
        let response = self.0.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        reply(&response.map_err(fatal)?).map(Response::new)
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeReply>, Status> {
        let span = traces::peer_server_span(request.metadata().as_ref(), "Propose");
        let request = request.into_inner();
        let from = self.check_member(request.envelope).await?;
        let proposals: Vec<_> = unpack(request.proposal)
            .and_then(|all| all.into_iter().map(EncodedProposal::decode).collect())
            .map_err(|e| Status::failed_precondition(e.to_string()))?;
        let until = AckLevel::requested(request.return_at_commit);
        let outcome = match self.0.propose_until(until, &proposals).instrument(span).await {
            Ok(replies) => {
                propose_reply::Outcome::Reply(pack(replies.iter().map(encode_reply).collect()))
            }
            Err(WriteError::Rejected(rejection)) => {
                let count = proposals.iter().map(EncodedProposal::count).sum();
                let replies = vec![encode_reply(&Err(rejection)); count];
                propose_reply::Outcome::Reply(pack(replies))
            }
            Err(WriteError::NotApplied { cause }) => {
                propose_reply::Outcome::NotApplied(cause.reason().to_owned())
            }
            Err(WriteError::Unknown { cause }) => {
                propose_reply::Outcome::Unknown(cause.reason().to_owned())
            }
        };
        // The follower may need to apply the write before it responds.
        self.0.peers.commit_request(from).notify_one();
        Ok(Response::new(ProposeReply { outcome: Some(outcome) }))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexReply>, Status> {
        let span = traces::peer_server_span(request.metadata().as_ref(), "ReadIndex");
        let reply = self.handle_read_index(request.into_inner()).instrument(span);
        reply.await.map(Response::new)
    }

    async fn renew_lease(
        &self,
        request: Request<LeaseRequest>,
    ) -> Result<Response<RenewLeaseResponse>, Status> {
        let LeaseRequest { envelope, principal, request } = request.into_inner();
        self.check_member(envelope).await?;
        self.0
            .renew_lease_as_leader(&principal, &request.unwrap_or_default())
            .await
            .map(Response::new)
            .map_err(rejected)
    }

    async fn gate_statuses(
        &self,
        request: Request<GateStatusesRequest>,
    ) -> Result<Response<GateStatusesReply>, Status> {
        self.check_member(request.into_inner().envelope).await?;
        let gates = self.0.local_gate_statuses().await.map_err(rejected)?;
        Ok(Response::new(GateStatusesReply { gates }))
    }

    async fn describe(
        &self,
        request: Request<DescribeRequest>,
    ) -> Result<Response<DescribeReply>, Status> {
        let DescribeRequest { envelope, peer_address } = request.into_inner();
        let record =
            envelope.as_ref().map(|envelope| self.0.loss_detector.peer_record(envelope.from));
        // Reply even if the envelope fails validation. A caller that has lost data needs this reply
        // to detect the loss.
        if let Ok(from) = self.check(envelope) {
            self.0.loss_detector.record_caller(from, peer_address);
        }
        Ok(Response::new(DescribeReply { heard: record.flatten(), ..status::describe(&self.0) }))
    }

    async fn invite(
        &self,
        request: Request<InviteRequest>,
    ) -> Result<Response<DescribeReply>, Status> {
        changes::accept_invitation(&self.0, &request.into_inner())?;
        Ok(Response::new(status::describe(&self.0)))
    }

    async fn fetch_journal(
        &self,
        request: Request<FetchJournalRequest>,
    ) -> Result<Response<FetchJournalReply>, Status> {
        let request = request.into_inner();
        self.check_member(request.envelope).await?;
        let journal = self.0.journal();
        let bundle = off_thread(move || journal.bundle(request.bundle))
            .await
            .map_err(|e| Status::internal(e.to_string()))?;
        match bundle {
            Ok((entries, evidence)) => Ok(Response::new(FetchJournalReply { entries, evidence })),
            Err(error) => Err(Status::not_found(error.to_string())),
        }
    }

    async fn administer(
        &self,
        request: Request<AdministerRequest>,
    ) -> Result<Response<AdministerReply>, Status> {
        let request = request.into_inner();
        self.check_member(request.envelope).await?;
        let Some(act) = request.act else {
            return Err(Status::invalid_argument("the admin request does not specify an action"));
        };
        // If the request has no valid principal, attribute the action to the cluster itself.
        let principal =
            Principal::parse(&request.principal).unwrap_or_else(|_| Principal::cluster());
        let result = self.0.administer_as_leader(act, &principal).await;
        Ok(Response::new(AdministerReply { outcome: Some(members::to_wire(result)) }))
    }

    async fn open_evidence(
        &self,
        request: Request<OpenEvidenceRequest>,
    ) -> Result<Response<OpenEvidenceReply>, Status> {
        let OpenEvidenceRequest { envelope, read_at } = request.into_inner();
        self.check_member(envelope).await?;
        let deadline = Instant::now() + DESCRIBE_TIMEOUT;
        let opened = self.0.open_own_evidence(read_at, deadline).await;
        let evidence = opened.map_err(rejected)?;
        let evidence = evidence.map(|evidence| evidence.encode().to_vec().into());
        Ok(Response::new(OpenEvidenceReply { evidence }))
    }

    async fn store_wrapping_key(
        &self,
        request: Request<StoreWrappingKeyRequest>,
    ) -> Result<Response<StoreWrappingKeyReply>, Status> {
        let StoreWrappingKeyRequest { envelope, key } = request.into_inner();
        self.check_member(envelope).await?;
        let key = key.as_ref().and_then(replication::from_wire);
        let key = key.ok_or_else(|| Status::invalid_argument("a wrapping key must be 32 bytes"))?;
        self.0.store_key(key).await.map_err(|error| {
            tracing::error!(%error, "cannot store a wrapping key received from a peer");
            rejected(Unavailable::StorageFailed)
        })?;
        Ok(Response::new(StoreWrappingKeyReply {}))
    }

    async fn fetch_wrapping_keys(
        &self,
        request: Request<FetchWrappingKeysRequest>,
    ) -> Result<Response<FetchWrappingKeysReply>, Status> {
        let FetchWrappingKeysRequest { envelope, ids } = request.into_inner();
        self.check_member(envelope).await?;
        let mut keys = self.0.held_keys();
        keys.retain(|key| ids.iter().any(|id| id[..] == key.id().0));
        let keys = keys.iter().map(replication::to_wire).collect();
        Ok(Response::new(FetchWrappingKeysReply { keys }))
    }

    async fn reported(
        &self,
        request: Request<ReportedRequest>,
    ) -> Result<Response<ReportedReply>, Status> {
        let mut request = request.into_inner();
        self.check_member(request.envelope.take()).await?;
        let found = self.0.find_local_reports(request).await;
        found.map(Response::new).ok_or_else(|| rejected(Unavailable::Draining))
    }

    async fn recover(
        &self,
        request: Request<RecoverRequest>,
    ) -> Result<Response<RecoverReply>, Status> {
        let from = self.check_member(request.into_inner().envelope).await?;
        let committed = recovery::readmit(&self.0, from).await;
        let (term, index) = committed.map_err(rejected)?;
        Ok(Response::new(RecoverReply { committed: Some(LogPosition { term, index }) }))
    }
}
