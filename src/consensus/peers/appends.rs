//! Sends log entries to one member: one request at a time, or pipelined if the member is distant.

use std::{collections::VecDeque, mem, pin::pin};

use futures::{Stream, StreamExt as _, stream::Fuse};
use openraft::{
    EntryPayload,
    errors::RPCError,
    raft::{AppendEntriesRequest, AppendResult},
};
use refrain_proto::peer::{LogPosition, RaftKind};
use tokio::time::{Instant, sleep};

use super::{
    link::{PeerLink, await_reply, network, to_rpc_error},
    pipe::OpenStream,
};
use crate::{
    limits::{APPEND_TIMEOUT, BULK_BYTES, COMMIT_NOTICE_DELAY},
    raft::{
        types::{LogId, Types, term_and_index},
        wire::AppendResponse,
    },
};

type Request = AppendEntriesRequest<Types>;
type Response = AppendResponse;

/// The properties of a request that are needed to process its response.
struct Sent {
    at: Instant,
    term: u64,
    previous: Option<LogId>,
    last_entry: Option<LogId>,
    bytes: usize,
}

impl Sent {
    fn new(request: &Request) -> Self {
        Self {
            at: Instant::now(),
            term: request.vote.leader_id.term,
            previous: request.prev_log_id,
            last_entry: request.entries.last().map(|entry| entry.log_id),
            bytes: command_bytes(request),
        }
    }

    fn last(&self) -> Option<LogId> {
        self.last_entry.or(self.previous)
    }
}

fn command_bytes(request: &Request) -> usize {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    sizes.sum()
}

impl PeerLink {
    /// Sends one request and waits for its response.
    pub(super) async fn append(&mut self, request: &Request) -> Result<Response, RPCError<Types>> {
        let (sent, acknowledged) = (Sent::new(request), self.acknowledged(request));
        let response = self.call(RaftKind::Append, request, APPEND_TIMEOUT, acknowledged).await;
        self.record_response(&sent, &response);
        response
    }

    /// Returns the position that the follower last acknowledged. Each request carries it, so that
    /// the follower can detect whether it has lost those entries.
    fn acknowledged(&self, request: &Request) -> Option<LogPosition> {
        let term = request.vote.leader_id.term;
        self.peers.loss_detector().acknowledged(self.target, term)
    }

    fn record_response(&mut self, sent: &Sent, response: &Result<Response, RPCError<Types>>) {
        // A small request carries the end of the log, so the follower is not behind.
        let is_behind = sent.bytes >= BULK_BYTES;
        match (response, sent.last_entry) {
            (Ok(response), Some(last)) if is_behind && response.is_success() => {
                self.peers.log_holds().renew(self.target, last.index);
            }
            (Ok(_) | Err(RPCError::Unreachable(_)), Some(_)) => {
                self.peers.log_holds().release(self.target);
            }
            // Requests also time out on a slow link. If that continues, the hold expires.
            _ => {}
        }
        if response.as_ref().is_ok_and(Response::is_success)
            && let Some(last) = sent.last()
        {
            let loss_detector = self.peers.loss_detector();
            loss_detector.record_acknowledged(self.target, sent.term, term_and_index(&last));
            self.cadence.record_round_trip(sent.at.elapsed());
        }
    }

    /// Delays a request that carries only the commit index. Returns the request to send, which
    /// is a later one if `requests` yields any in the meantime.
    ///
    /// Skipping a request is safe, because the next one starts at the same entry and carries a
    /// commit index that is at least as high.
    async fn coalesce(
        &self,
        mut request: Request,
        requests: &mut (impl Stream<Item = Request> + Unpin),
    ) -> Request {
        let mut delay = pin!(sleep(COMMIT_NOTICE_DELAY));
        while request.entries.is_empty() {
            tokio::select! {
                biased;
                next = requests.next() => match next {
                    Some(next) => request = next,
                    None => break,
                },
                () = self.commit_request.notified() => break,
                () = &mut delay => break,
            }
        }
        request
    }
}

/// One of openraft's replication streams.
pub struct AppendStream<'a, S> {
    link: &'a mut PeerLink,
    requests: Fuse<S>,
    is_first: bool,
    /// Whether requests were discarded, so that the stream must end after the current one.
    is_broken: bool,
    /// The link's open stream while requests are pipelined. Dropping it discards their replies.
    pipeline: Option<OpenStream>,
    in_flight: VecDeque<Sent>,
    /// A large request, which is sent alone after the pipeline has drained.
    deferred: Option<Request>,
}

impl<'a, S: Stream<Item = Request> + Unpin + 'a> AppendStream<'a, S> {
    pub fn new(link: &'a mut PeerLink, requests: S) -> Self {
        Self {
            link,
            requests: requests.fuse(),
            is_first: true,
            is_broken: false,
            pipeline: None,
            in_flight: VecDeque::new(),
            deferred: None,
        }
    }

    /// Yields the result of each request in order, until one fails.
    pub fn results(
        mut self,
    ) -> impl Stream<Item = Result<AppendResult<Types>, RPCError<Types>>> + 'a {
        async_stream::try_stream! {
            while let Some((sent, response)) = self.next_response().await? {
                let result = response.into_result(sent.previous, sent.last()).map_err(network)?;
                let is_complete = result.as_ref().is_ok_and(|matched| *matched == sent.last());
                yield result;
                if !is_complete {
                    break;
                }
            }
        }
    }

    async fn next_response(&mut self) -> Result<Option<(Sent, Response)>, RPCError<Types>> {
        if self.in_flight.is_empty() {
            // Each heartbeat is a stream of its own, so heartbeats are never delayed.
            let is_first = mem::take(&mut self.is_first);
            let Some(mut request) = self.next_request().await else {
                return Ok(None);
            };
            if !is_first && request.entries.is_empty() {
                request = self.link.coalesce(request, &mut self.requests).await;
            }
            let is_heartbeat = is_first && request.entries.is_empty();
            if !is_heartbeat
                && command_bytes(&request) < BULK_BYTES
                && self.link.cadence.interval().is_some()
            {
                self.pipeline = self.link.pipe.idle.take();
            }
            if self.pipeline.is_some() {
                let started_at = Instant::now();
                let response = match self.send(&request) {
                    Ok(()) => self.next_pipelined_response().await,
                    Err(error) => Err(error),
                };
                if response.is_ok() || started_at.elapsed() >= APPEND_TIMEOUT {
                    return response;
                }
                // The stream may have broken while it was idle, so repeat the request on a new one.
                // openraft repeats any later requests in its next replication stream.
                (self.pipeline, self.deferred, self.is_broken) = (None, None, true);
                self.in_flight.clear();
            }
            let response = self.link.append(&request).await?;
            return Ok(Some((Sent::new(&request), response)));
        }
        self.next_pipelined_response().await
    }

    async fn next_request(&mut self) -> Option<Request> {
        match self.deferred.take() {
            None if !self.is_broken => self.requests.next().await,
            deferred => deferred,
        }
    }

    fn send(&mut self, request: &Request) -> Result<(), RPCError<Types>> {
        let acknowledged = self.link.acknowledged(request);
        let message = self.link.message(RaftKind::Append, request, acknowledged)?;
        if let Some(pipeline) = &self.pipeline {
            let sent = pipeline.send_raft(message);
            sent.map_err(|status| to_rpc_error(&status))?;
        }
        self.link.peers.count_exchange();
        // A request that carries only the commit index must not delay the next entries.
        if !request.entries.is_empty() {
            self.link.cadence.record_request();
        }
        self.in_flight.push_back(Sent::new(request));
        Ok(())
    }

    /// Waits for the oldest request's response, and sends more requests meanwhile.
    async fn next_pipelined_response(
        &mut self,
    ) -> Result<Option<(Sent, Response)>, RPCError<Types>> {
        while let (Some(pipeline), Some(oldest)) = (&mut self.pipeline, self.in_flight.front()) {
            // Even a request without entries can wait for the disk sync of an earlier one.
            let time_limit = APPEND_TIMEOUT.saturating_sub(oldest.at.elapsed());
            // On a slow link, more data would delay the heartbeats that share the connection.
            let bytes: usize = self.in_flight.iter().map(|sent| sent.bytes).sum();
            let has_room = bytes < BULK_BYTES && self.deferred.is_none();
            let next = async {
                self.link.cadence.ready(self.in_flight.len()).await;
                self.requests.next().await
            };
            tokio::select! {
                biased;
                response = await_reply(time_limit, pipeline.raft_reply()) => {
                    return self.complete(response);
                }
                Some(request) = next, if has_room => {
                    if command_bytes(&request) < BULK_BYTES {
                        self.send(&request)?;
                    } else {
                        self.deferred = Some(request);
                    }
                }
            }
        }
        Ok(None)
    }

    fn complete(
        &mut self,
        response: Result<Response, RPCError<Types>>,
    ) -> Result<Option<(Sent, Response)>, RPCError<Types>> {
        let Some(sent) = self.in_flight.pop_front() else {
            return Ok(None);
        };
        self.link.record_response(&sent, &response);
        let response = response?;
        if self.in_flight.is_empty() {
            self.link.pipe.idle = self.pipeline.take();
        }
        Ok(Some((sent, response)))
    }
}
