//! Server streams that reconnect after an interruption, failing over to another endpoint if
//! necessary.

use std::time::Duration;

use prost::bytes::Bytes;
use refrain_proto::{Payload as _, Rpc};
use tokio::time::{Instant, sleep};
use tonic::{Code, Streaming};

use super::{
    Client,
    call::{Backoff, with_timeout},
    encoded::EncodedCall,
    error::{Attempts, Error, SideEffect},
};

/// The timeouts of a resumable stream.
#[derive(Clone, Copy)]
pub(super) struct StreamTimeouts {
    /// Timeout for each attempt to open the stream.
    pub(super) open: Duration,
    /// Maximum time between items before the stream is reopened.
    pub(super) idle: Duration,
    /// Maximum time from the first successful open to the first item. If `None`, the client's call
    /// deadline covers both opening the stream and receiving the first item.
    pub(super) first_item: Option<Duration>,
    /// Maximum time between items, across all reconnects, before the stream fails.
    pub(super) progress: Duration,
}

/// A server stream and its retry state.
pub(super) struct ResumableStream<'a> {
    client: &'a Client,
    effect: SideEffect,
    timeouts: StreamTimeouts,
    stream: Option<Streaming<Bytes>>,
    /// The index of the most recently used endpoint.
    endpoint_index: usize,
    attempts: Attempts,
    backoff: Backoff<'a>,
    /// The time at which retries stop. If the client has never connected to any endpoint, retries
    /// stop at `connect_deadline` if that is earlier.
    deadline: Instant,
    connect_deadline: Instant,
    /// The number of consecutive rejections that another endpoint might not repeat, such as
    /// `REVISION_COMPACTED`.
    rejections: usize,
}

impl<'a> ResumableStream<'a> {
    pub(super) fn new(client: &'a Client, effect: SideEffect, timeouts: StreamTimeouts) -> Self {
        let settings = &client.0.settings;
        let now = Instant::now();
        Self {
            client,
            effect,
            timeouts,
            stream: None,
            endpoint_index: 0,
            attempts: Attempts::new(effect),
            backoff: Backoff::new(settings),
            deadline: now + settings.timeouts.call,
            connect_deadline: now + settings.initial_connect_timeout,
            rejections: 0,
        }
    }

    /// Returns the next item, reconnecting as needed. `request` is sent on each reconnect, so the
    /// caller must update it to resume after the last item received.
    pub(super) async fn next<Q: Rpc>(&mut self, request: &Q) -> Result<Q::Response, Error> {
        if self.is_open() {
            // Time that the caller spent on the previous item does not count against the deadline.
            self.deadline = Instant::now() + self.timeouts.progress;
        }
        self.retry(request).await
    }

    /// Like [`Self::next`], but with an explicit deadline. Use this if some items are not progress.
    pub(super) async fn next_before<Q: Rpc>(
        &mut self,
        deadline: Instant,
        request: &Q,
    ) -> Result<Q::Response, Error> {
        if Instant::now() >= deadline {
            let error = Error::timed_out(self.timeouts.progress);
            self.attempts.record(self.client.0.endpoints.uri(self.endpoint_index), &error);
            return Err(self.attempts.failed(error));
        }
        self.deadline = deadline;
        self.retry(request).await
    }

    async fn retry<Q: Rpc>(&mut self, request: &Q) -> Result<Q::Response, Error> {
        loop {
            match self.attempt(request).await {
                Ok(item) => return Ok(item),
                Err(error) => sleep(self.retry_delay(&error)?).await,
            }
        }
    }

    /// Makes one attempt to read the next item, opening the stream first if necessary.
    pub(super) async fn attempt<Q: Rpc>(&mut self, request: &Q) -> Result<Q::Response, Error> {
        let remaining = |deadline: Instant| deadline.saturating_duration_since(Instant::now());
        let stream = if let Some(stream) = &mut self.stream {
            stream
        } else {
            let (endpoint_index, endpoint) = self.client.0.endpoints.preferred();
            self.endpoint_index = endpoint_index;
            let call = EncodedCall::new(request);
            let opened = call.open(endpoint);
            let opened =
                with_timeout(self.timeouts.open.min(remaining(self.deadline)), opened).await?;
            if let Some(first_item) = self.timeouts.first_item.take() {
                self.deadline = Instant::now() + first_item;
            }
            self.stream.insert(opened)
        };
        let item = with_timeout(self.timeouts.idle.min(remaining(self.deadline)), stream.message())
            .await?;
        let item = item.ok_or_else(|| Error::broken("the stream ended unexpectedly"))?;
        let item = Q::Response::from_bytes(&item).map_err(|status| Error::from_status(&status))?;
        self.backoff = Backoff::new(&self.client.0.settings);
        self.deadline = Instant::now() + self.timeouts.progress;
        self.rejections = 0;
        Ok(item)
    }

    pub(super) fn is_open(&self) -> bool {
        self.stream.is_some()
    }

    /// Fails over after an error. Returns the delay before the next attempt, or the final error if
    /// the stream should not be retried.
    pub(super) fn retry_delay(&mut self, error: &Error) -> Result<Duration, Error> {
        self.stream = None;
        let endpoints = &self.client.0.endpoints;
        self.attempts.record(endpoints.uri(self.endpoint_index), error);
        endpoints.fail_over(self.endpoint_index, None);
        // These errors depend on the node's local state, so try every endpoint before giving up.
        // Another node may retain older events or be further ahead.
        let may_differ = self.effect == SideEffect::Read
            && matches!(error.code(), Code::OutOfRange | Code::FailedPrecondition);
        self.rejections = if may_differ { self.rejections + 1 } else { 0 };
        let retryable =
            if may_differ { self.rejections < endpoints.len() } else { error.is_temporary() };
        let deadline = if endpoints.reached(!error.is_unreachable()) {
            self.deadline
        } else {
            self.deadline.min(self.connect_deadline)
        };
        let wait = self.backoff.next().max(error.retry_after().unwrap_or_default());
        if retryable && Instant::now() + wait < deadline {
            Ok(wait)
        } else {
            Err(self.attempts.failed(error.clone()))
        }
    }
}
