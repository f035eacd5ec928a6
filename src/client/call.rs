//! Retries, failover and deadlines for unary calls.

use std::{future::Future, time::Duration};

use refrain_proto::{Payload, Rpc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

use super::{
    Client,
    encoded::EncodedCall,
    endpoints::Endpoint,
    error::{Attempts, Error, Outcome, SideEffect},
    settings::{CallTimeouts, Settings, WAIT_MAX},
};

/// Minimum remaining time required to start another attempt. For short deadlines, a quarter of the
/// call's total time is used instead.
///
/// An attempt with less time would probably time out. The caller would then not know whether the
/// call was applied, even if every earlier attempt had definitely failed.
const MIN_ATTEMPT_TIME: Duration = Duration::from_millis(250);

/// The `ErrorInfo` metadata key under which a node reports the leader's address.
const LEADER_HINT: &str = "leader_client_address";

/// The index of an endpoint, and the error of an attempt on it.
pub(super) type FailedAttempt = (usize, Error);

/// The time and the attempt that a check has already spent in a batch.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) started: Option<Instant>,
    pub(super) failed: Option<FailedAttempt>,
}

impl Client {
    /// Sends `request`, retrying until the call succeeds, fails permanently or reaches the client's
    /// deadline.
    pub(super) fn call<Q: Rpc>(
        &self,
        effect: SideEffect,
        request: Q,
    ) -> impl Future<Output = Result<Q::Response, Error>> {
        self.call_with_timeouts(self.0.settings.timeouts, effect, request)
    }

    /// Like [`Client::call`], but with explicit timeouts.
    pub(super) async fn call_with_timeouts<Q: Rpc>(
        &self,
        timeouts: CallTimeouts,
        effect: SideEffect,
        request: Q,
    ) -> Result<Q::Response, Error> {
        let (call, mut response) = (EncodedCall::new(&request), Q::Response::default());
        self.send(timeouts, effect, &call, &mut response).await?;
        Ok(response)
    }

    /// Sends an encoded call, with retries.
    pub(super) fn send<'a>(
        &'a self,
        timeouts: CallTimeouts,
        effect: SideEffect,
        call: &'a EncodedCall,
        response: &'a mut dyn Payload,
    ) -> impl Future<Output = Result<(), Error>> {
        self.resume(Progress::default(), timeouts, effect, call, response)
    }

    /// Runs the retry loop, which is not generic so that all RPCs share its code.
    pub(super) async fn resume(
        &self,
        mut progress: Progress,
        timeouts: CallTimeouts,
        effect: SideEffect,
        call: &EncodedCall,
        response: &mut dyn Payload,
    ) -> Result<(), Error> {
        let settings = &self.0.settings;
        let endpoints = &self.0.endpoints;
        let started = progress.started.unwrap_or_else(Instant::now);
        let deadline = started + timeouts.call;
        let latest_start = deadline - MIN_ATTEMPT_TIME.min(timeouts.call / 4);
        let mut attempts = Attempts::new(effect);
        let mut backoff = Backoff::new(settings);
        // Each round of attempts tries every endpoint once, and any endpoint can request a delay
        // with `retry_after`. The next round must not start until the earliest of these delays has
        // expired.
        let mut earliest_retry: Option<Instant> = None;
        loop {
            let (index, error) = if let Some(failed) = progress.failed.take() {
                failed
            } else {
                let limit = timeouts.attempt.min(deadline - Instant::now());
                let (index, endpoint) = endpoints.preferred();
                // A healthy node may delay a write, or a call that has its own timeouts.
                let is_quick = effect == SideEffect::Read && timeouts == settings.timeouts;
                let guard = is_quick.then(|| endpoints.start_attempt(index));
                let result = attempt(endpoint, limit, call, response).await;
                if let Some(guard) = guard {
                    guard.finish();
                }
                let Err(error) = result else {
                    endpoints.reached(true);
                    return Ok(());
                };
                (index, error)
            };
            attempts.record(endpoints.uri(index), &error);
            let reached = endpoints.reached(!error.is_unreachable());
            if !error.is_temporary() {
                return Err(attempts.failed(error));
            }
            endpoints.fail_over(index, error.metadata().get(LEADER_HINT).map(String::as_str));
            let is_last = attempts.count() >= settings.attempts_max;
            if is_last
                || (effect == SideEffect::NonIdempotentWrite && error.outcome() == Outcome::Unknown)
            {
                return Err(attempts.failed(error));
            }
            let retry_at = Instant::now() + error.retry_after().unwrap_or_default().min(WAIT_MAX);
            earliest_retry =
                Some(earliest_retry.map_or(retry_at, |earliest| earliest.min(retry_at)));
            // Back off only after every endpoint has been tried once.
            if attempts.count().is_multiple_of(endpoints.len()) {
                let next = Instant::now() + backoff.next();
                let next = earliest_retry.take().map_or(next, |retry_at| retry_at.max(next));
                if next >= latest_start
                    || !(reached || next < started + settings.initial_connect_timeout)
                {
                    return Err(attempts.failed(error));
                }
                sleep_until(next).await;
            }
            if Instant::now() >= latest_start {
                return Err(attempts.failed(error));
            }
        }
    }

    /// Sends `call` to the preferred endpoint, without retries or failover.
    pub(super) async fn send_once(
        &self,
        limit: Duration,
        effect: SideEffect,
        call: &EncodedCall,
        response: &mut dyn Payload,
    ) -> Result<(), Error> {
        let (_, endpoint) = self.0.endpoints.preferred();
        let result = attempt(endpoint, limit, call, response).await;
        result.map_err(|error| {
            let mut attempts = Attempts::new(effect);
            attempts.record(&endpoint.uri, &error);
            attempts.failed(error)
        })
    }

    /// Forwards an HTTP request unchanged, without retries.
    ///
    /// Returns `None` if no response arrives. In that case, the client switches to another node for
    /// subsequent requests.
    #[cfg(feature = "sidecar")]
    #[doc(hidden)]
    pub async fn pass_on(
        &self,
        request: http::Request<tonic::body::Body>,
    ) -> Option<http::Response<tonic::body::Body>> {
        let (index, endpoint) = self.0.endpoints.preferred();
        let response = tower::ServiceExt::oneshot(endpoint.channel.clone(), request).await.ok();
        // gRPC status 14 is `UNAVAILABLE`.
        if response.as_ref().is_none_or(|response| {
            response.status() == 503
                || response.headers().get("grpc-status").is_some_and(|code| code == "14")
        }) {
            self.0.endpoints.fail_over(index, None);
        }
        Some(response?.map(tonic::body::Body::new))
    }

    /// Calls the first configured endpoint without failover, for requests that target one specific
    /// node. Only connection failures are retried.
    pub(super) async fn call_first<Q: Rpc>(
        &self,
        effect: SideEffect,
        request: Q,
    ) -> Result<Q::Response, Error> {
        let (call, mut response) = (EncodedCall::new(&request), Q::Response::default());
        let settings = &self.0.settings;
        let endpoint = self.0.endpoints.first();
        let started = Instant::now();
        let deadline = started + settings.timeouts.call;
        let connect_deadline = deadline.min(started + settings.initial_connect_timeout);
        let mut attempts = Attempts::new(effect);
        let mut backoff = Backoff::new(settings);
        loop {
            let limit = deadline - Instant::now();
            let Err(error) = attempt(endpoint, limit, &call, &mut response).await else {
                return Ok(response);
            };
            attempts.record(&endpoint.uri, &error);
            let wait = backoff.next();
            if !error.is_unreachable() || Instant::now() + wait >= connect_deadline {
                return Err(attempts.failed(error));
            }
            sleep(wait).await;
        }
    }
}

/// Sends `call` once, and decodes the reply into `response`.
pub(super) async fn attempt(
    endpoint: &Endpoint,
    limit: Duration,
    call: &EncodedCall,
    response: &mut dyn Payload,
) -> Result<(), Error> {
    let encoded = with_timeout(limit, call.exchange(endpoint, limit)).await?;
    response.read(&encoded).map_err(|status| Error::from_status(&status))
}

/// Awaits a response or the next stream item with a timeout.
pub(super) async fn with_timeout<T>(
    limit: Duration,
    response: impl Future<Output = Result<T, Status>>,
) -> Result<T, Error> {
    match timeout(limit, response).await {
        Ok(response) => response.map_err(|status| Error::from_status(&status)),
        Err(_) => Err(Error::timed_out(limit)),
    }
}

/// Exponential backoff. Jitter shortens each delay by up to half, so that clients do not retry in
/// lockstep.
pub(super) struct Backoff<'a> {
    settings: &'a Settings,
    next: Duration,
}

impl<'a> Backoff<'a> {
    pub(super) fn new(settings: &'a Settings) -> Self {
        Self { settings, next: settings.backoff_min }
    }

    pub(super) fn next(&mut self) -> Duration {
        let mut random = [0; 2];
        self.settings.entropy.fill(&mut random);
        let half = self.next / 2;
        self.next = (self.next * 2).min(self.settings.backoff_max);
        half + half * u32::from(u16::from_le_bytes(random)) / u32::from(u16::MAX)
    }
}
