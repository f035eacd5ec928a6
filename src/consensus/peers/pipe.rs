//! A persistent stream to one member, for the requests that every read and write makes.
//!
//! A unary call costs HTTP/2 headers, trailers and a task on each side. On a stream, a request is
//! one message. Replies arrive in the order of the requests, so they need no IDs. Each caller
//! has its own pipe, so a leadership check never waits behind log entries.

use bytes::Bytes;
use refrain_proto::peer::{
    PipeReply, PipeRequest, RaftMessage, ReadIndexReply, ReadIndexRequest, pipe_reply, pipe_request,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::{Client, Peers};
use crate::limits::MAX_PIPELINED_REQUESTS;

/// Response metadata of a member that handles a stream's requests concurrently. A leader at
/// `854bb6ff` pipelines its appends only if it receives this.
pub const CONCURRENT: &str = "refrain-concurrent-requests";

pub struct Pipe {
    peers: Peers,
    address: String,
    /// The stream, while it is open and idle. A call takes it and puts it back after the reply, so
    /// a canceled call closes the stream instead of leaving its reply to the next call.
    pub(super) idle: Option<OpenStream>,
}

pub(super) struct OpenStream {
    requests: mpsc::Sender<PipeRequest>,
    // The mutex is never locked. It only makes the type `Sync`, which openraft requires.
    replies: tokio::sync::Mutex<Streaming<PipeReply>>,
}

impl Pipe {
    pub fn new(peers: &Peers, address: &str) -> Self {
        Self { peers: peers.clone(), address: address.to_owned(), idle: None }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sends a Raft request, and returns the payload of the reply.
    pub async fn raft(&mut self, message: RaftMessage) -> Result<Bytes, Status> {
        match self.exchange(pipe_request::Request::Raft(message)).await? {
            pipe_reply::Reply::Raft(reply) => Ok(reply.payload),
            pipe_reply::Reply::ReadIndex(_) => Err(mismatch()),
        }
    }

    pub async fn read_index(
        &mut self,
        request: ReadIndexRequest,
    ) -> Result<ReadIndexReply, Status> {
        match self.exchange(pipe_request::Request::ReadIndex(request)).await? {
            pipe_reply::Reply::ReadIndex(reply) => Ok(reply),
            pipe_reply::Reply::Raft(_) => Err(mismatch()),
        }
    }

    pub fn client(&self) -> Result<Client, Status> {
        let client = self.peers.client(&self.address);
        client.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Sends a request on the stream.
    async fn exchange(
        &mut self,
        request: pipe_request::Request,
    ) -> Result<pipe_reply::Reply, Status> {
        self.peers.count_exchange();
        let request = PipeRequest { request: Some(request) };
        if let Some(mut stream) = self.idle.take()
            && stream.requests.try_send(request.clone()).is_ok()
        {
            match stream.reply().await {
                Ok(reply) => {
                    self.idle = Some(stream);
                    return Ok(reply);
                }
                Err(status) if status.code() == Code::FailedPrecondition => return Err(status),
                // The stream may have broken while it was idle. Every request is idempotent, so
                // repeat it on a new stream.
                Err(_) => {}
            }
        }
        Box::pin(self.open(request)).await
    }

    async fn open(&mut self, first: PipeRequest) -> Result<pipe_reply::Reply, Status> {
        let (requests, outbox) = mpsc::channel(MAX_PIPELINED_REQUESTS);
        requests.try_send(first).map_err(|_| closed())?;
        let response = self.client()?.pipe(ReceiverStream::new(outbox)).await?;
        let mut stream = OpenStream { requests, replies: response.into_inner().into() };
        let reply = stream.reply().await?;
        self.idle = Some(stream);
        Ok(reply)
    }
}

impl OpenStream {
    /// Sends a Raft request without waiting for its reply.
    pub fn send_raft(&self, message: RaftMessage) -> Result<(), Status> {
        let request = Some(pipe_request::Request::Raft(message));
        self.requests.try_send(PipeRequest { request }).map_err(|_| closed())
    }

    /// Returns the payload of the next reply. This method is cancel safe.
    pub async fn raft_reply(&mut self) -> Result<Bytes, Status> {
        match self.reply().await? {
            pipe_reply::Reply::Raft(reply) => Ok(reply.payload),
            pipe_reply::Reply::ReadIndex(_) => Err(mismatch()),
        }
    }

    async fn reply(&mut self) -> Result<pipe_reply::Reply, Status> {
        let reply = self.replies.get_mut().message().await?;
        reply.ok_or_else(closed)?.reply.ok_or_else(mismatch)
    }
}

fn closed() -> Status {
    Status::unavailable("the member closed the stream")
}

fn mismatch() -> Status {
    Status::internal("the member's reply does not match the request")
}
