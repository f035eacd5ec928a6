//! Retries, failover and deadlines for unary calls.

use std::{future::Future, time::Duration};

use refrain_proto::{health::health_client::HealthClient, v1};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::{Request, Response, Status, client::Grpc};

use super::{
    Client, RESPONSE_BYTES_MAX,
    endpoints::{Channel, Endpoint},
    error::{Attempts, Effect, Error, Outcome},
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

/// A generated gRPC service client.
pub(super) trait Service {
    fn over(channel: Channel) -> Self;
}

macro_rules! services {
    ($($client:ty),* $(,)?) => {
        $(impl Service for $client {
            fn over(channel: Channel) -> Self {
                Self::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
            }
        })*
    };
}

services!(
    Grpc<Channel>,
    HealthClient<Channel>,
    v1::audit_service_client::AuditServiceClient<Channel>,
    v1::backup_service_client::BackupServiceClient<Channel>,
    v1::cluster_service_client::ClusterServiceClient<Channel>,
    v1::decision_service_client::DecisionServiceClient<Channel>,
    v1::gate_service_client::GateServiceClient<Channel>,
    v1::journal_service_client::JournalServiceClient<Channel>,
    v1::monitor_service_client::MonitorServiceClient<Channel>,
    v1::override_service_client::OverrideServiceClient<Channel>,
    v1::preference_service_client::PreferenceServiceClient<Channel>,
    v1::registry_service_client::RegistryServiceClient<Channel>,
    v1::stamp_service_client::StampServiceClient<Channel>,
    v1::sync_service_client::SyncServiceClient<Channel>,
    v1::watch_service_client::WatchServiceClient<Channel>,
);

impl Client {
    /// Sends `message`, retrying until the call succeeds, fails permanently or reaches the client's
    /// deadline.
    pub(super) async fn call<S: Service, M: Clone, T>(
        &self,
        effect: Effect,
        message: M,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let timeouts = self.0.settings.timeouts;
        self.call_with_timeouts(timeouts, effect, message, method)
            .await
    }

    /// Like [`Client::call`], but with explicit timeouts.
    pub(super) async fn call_with_timeouts<S: Service, M: Clone, T>(
        &self,
        timeouts: CallTimeouts,
        effect: Effect,
        message: M,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let settings = &self.0.settings;
        let endpoints = &self.0.endpoints;
        let started = Instant::now();
        let deadline = started + timeouts.call;
        let latest_start = deadline - MIN_ATTEMPT_TIME.min(timeouts.call / 4);
        let mut attempts = Attempts::new(effect);
        let mut backoff = Backoff::new(settings);
        // Each round of attempts tries every endpoint once, and any endpoint can request a delay
        // with `retry_after`. The next round must not start until the earliest of these delays has
        // expired.
        let mut earliest_retry: Option<Instant> = None;
        loop {
            let limit = timeouts.attempt.min(deadline - Instant::now());
            let (index, endpoint) = endpoints.preferred();
            let error = match attempt(endpoint, limit, &message, &method).await {
                Ok(response) => {
                    endpoints.reached(true);
                    return Ok(response);
                }
                Err(error) => error,
            };
            attempts.record(&endpoint.uri, &error);
            let reached = endpoints.reached(!error.is_unreachable());
            if !error.is_temporary() {
                return Err(attempts.failed(error));
            }
            endpoints.fail_over(index, error.metadata().get(LEADER_HINT).map(String::as_str));
            let is_last = attempts.count() >= settings.attempts_max;
            if is_last
                || (effect == Effect::NonIdempotentWrite && error.outcome() == Outcome::Unknown)
            {
                return Err(attempts.failed(error));
            }
            let retry_at = Instant::now() + error.retry_after().unwrap_or_default().min(WAIT_MAX);
            earliest_retry =
                Some(earliest_retry.map_or(retry_at, |earliest| earliest.min(retry_at)));
            // Back off only after every endpoint has been tried once.
            if attempts.count().is_multiple_of(endpoints.len()) {
                let next = Instant::now() + backoff.next();
                let next = earliest_retry
                    .take()
                    .map_or(next, |retry_at| retry_at.max(next));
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

    /// Sends `message` to the preferred endpoint, without retries or failover.
    pub(super) async fn call_once<S: Service, M: Clone, T>(
        &self,
        limit: Duration,
        effect: Effect,
        message: &M,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let (_, endpoint) = self.0.endpoints.preferred();
        let response = attempt(endpoint, limit, message, &method).await;
        response.map_err(|error| {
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
        let response = tower::ServiceExt::oneshot(endpoint.channel.clone(), request)
            .await
            .ok();
        // gRPC status 14 is `UNAVAILABLE`.
        if response.as_ref().is_none_or(|response| {
            response.status() == 503
                || response
                    .headers()
                    .get("grpc-status")
                    .is_some_and(|code| code == "14")
        }) {
            self.0.endpoints.fail_over(index, None);
        }
        Some(response?.map(tonic::body::Body::new))
    }

    /// Calls the first configured endpoint without failover, for requests that target one specific
    /// node. Only connection failures are retried.
    pub(super) async fn call_first<S: Service, M: Clone, T>(
        &self,
        effect: Effect,
        message: M,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let settings = &self.0.settings;
        let endpoint = self.0.endpoints.first();
        let started = Instant::now();
        let deadline = started + settings.timeouts.call;
        let connect_deadline = deadline.min(started + settings.initial_connect_timeout);
        let mut attempts = Attempts::new(effect);
        let mut backoff = Backoff::new(settings);
        loop {
            let limit = deadline - Instant::now();
            let error = match attempt(endpoint, limit, &message, &method).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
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

/// Sends `message` once, and propagates the timeout to the server.
async fn attempt<S: Service, M: Clone, T>(
    endpoint: &Endpoint,
    limit: Duration,
    message: &M,
    method: &impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
) -> Result<T, Error> {
    let mut request = Request::new(message.clone());
    request.set_timeout(limit);
    let mut service = S::over(endpoint.channel.clone());
    let response = with_timeout(limit, method(&mut service, request)).await?;
    Ok(response.into_inner())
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
        Self {
            settings,
            next: settings.backoff_min,
        }
    }

    pub(super) fn next(&mut self) -> Duration {
        let mut random = [0; 2];
        self.settings.entropy.fill(&mut random);
        let half = self.next / 2;
        self.next = (self.next * 2).min(self.settings.backoff_max);
        half + half * u32::from(u16::from_le_bytes(random)) / u32::from(u16::MAX)
    }
}
