//! Middleware for all requests: tracing, access control, concurrency limits and metrics.

pub mod access;
mod body_deadline;
pub mod deadline;
mod long_lived;
mod metrics;
mod placement;
pub(crate) mod policy;
pub(crate) mod read_ahead;
pub mod trace;

use std::{
    convert::Infallible,
    panic::AssertUnwindSafe,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    http::{HeaderMap, Request, Response, header},
    response::IntoResponse as _,
};
use futures::{
    FutureExt as _, TryFutureExt as _,
    future::{self, BoxFuture, Either},
};
use refrain_auth::{AuthenticationError, Permission, Pool, StreamKind};
use refrain_authority::Unavailable;
use refrain_config::Deadlines;
use refrain_telemetry::metrics::Meters;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Code, Status, body::Body};
use tower::{Layer, Service, ServiceExt as _};
use tracing::Instrument as _;

use self::{
    access::{AccessControl, CallerLimits},
    body_deadline::DeadlineBody,
    deadline::{Arrival, Deadline},
    long_lived::{LongLivedBody, StreamQueue},
    policy::{CallPolicy, PoolKind, Streaming},
    read_ahead::ReadAhead,
};
use super::{
    ingress::{Ingress, is_probe},
    offload::Offloads,
    proxy, rpcs,
    status::{Failure, Transport},
};
use crate::limits;

/// The console's export route, whose response stays open for the duration of the `Export` call.
pub const EXPORT_PATH: &str = "/console/audit/export";

/// Marks a request that has already waited for its OIDC issuer's keys, so that it waits only once.
#[derive(Clone)]
struct WaitedForIssuer;

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The layer that wraps a service in all middleware.
#[derive(Clone)]
pub struct Middleware(Arc<Shared>);

struct Shared {
    access: AccessControl,
    deadlines: Deadlines,
    meters: Meters,
    /// Concurrency limit for calls other than long-lived calls and lease renewals.
    calls: Pool,
    long_lived: Pool,
    transfers: Pool,
    renewals: Pool,
    /// The queue of watches and exports.
    feed_queue: StreamQueue,
    transfer_queue: StreamQueue,
    offloads: Offloads,
    read_ahead: ReadAhead,
}

impl Middleware {
    /// Creates the layer. `max_calls` limits concurrent calls, not counting long-lived ones.
    pub fn new(
        access: AccessControl,
        max_calls: usize,
        deadlines: Deadlines,
        meters: Meters,
    ) -> Self {
        Self(Arc::new(Shared {
            access,
            deadlines,
            meters,
            calls: Pool::new(max_calls),
            long_lived: Pool::new(limits::MAX_LONG_LIVED_CALLS),
            transfers: Pool::new(limits::MAX_TRANSFER_STREAMS),
            renewals: Pool::new(2 * limits::MAX_GATES),
            feed_queue: StreamQueue::default(),
            transfer_queue: StreamQueue::default(),
            offloads: Offloads::default(),
            read_ahead: ReadAhead::new(),
        }))
    }
}

impl<S> Layer<S> for Middleware {
    type Service = MiddlewareService<S>;

    fn layer(&self, inner: S) -> MiddlewareService<S> {
        let middleware = self.clone();
        MiddlewareService { inner, middleware }
    }
}

/// A service wrapped in the middleware.
#[derive(Clone)]
pub struct MiddlewareService<S> {
    inner: S,
    middleware: Middleware,
}

impl<S> Service<Request<Body>> for MiddlewareService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> ResponseFuture {
        proxy::http::isolate_visitor_headers(&mut request);
        let grpc = is_grpc(request.headers());
        let policy = rpcs::policy(request.uri().path());
        let span = trace::begin(&request, grpc, policy);
        if span.is_none() {
            return self.handle(request, grpc, policy);
        }
        let response = span.in_scope(|| self.handle(request, grpc, policy));
        trace::end(span.clone(), grpc, response).instrument(span).boxed()
    }
}

impl<S> MiddlewareService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send + 'static,
{
    fn handle(
        &mut self,
        mut request: Request<Body>,
        grpc: bool,
        policy: Option<&'static CallPolicy>,
    ) -> ResponseFuture {
        let Middleware(shared) = &self.middleware;
        let started = Instant::now();
        // The arrival dates an opt-in. Checks skip it to avoid an allocation.
        if policy.is_none_or(|policy| policy.permissions != [Permission::Check]) {
            request.extensions_mut().get_or_insert(Arrival(started));
        }
        // Wait for at most half of the timeout, which leaves the other half for the call itself.
        let wait_deadline = |headers: &HeaderMap| {
            started + (Deadline::of(headers, shared.deadlines).step() - started) / 2
        };
        let ingress = request.extensions().get::<Ingress>();
        let ingress_error =
            ingress.and_then(|ingress| ingress.error_for_path(request.uri().path()));
        let checked = match ingress_error {
            Some(ingress_error) => Err(ingress_error),
            None => shared.access.check(&mut request, policy, wait_deadline),
        };
        let ready_at = match checked {
            Ok(ready_at) => ready_at,
            Err(Failure::Unauthenticated(AuthenticationError::IssuerUnavailable { issuer }))
                if request.extensions_mut().insert(WaitedForIssuer).is_none() =>
            {
                let wait_deadline =
                    wait_deadline(request.headers()).min(started + limits::ISSUER_KEYS_TIMEOUT);
                let (shared, mut service) = (Arc::clone(shared), self.clone());
                return async move {
                    let _ = timeout_at(wait_deadline, shared.access.wait_for_issuer_keys(&issuer))
                        .await;
                    deadline::subtract_elapsed(request.headers_mut(), started.elapsed());
                    service.ready().await?.handle(request, grpc, policy).await
                }
                .boxed();
            }
            Err(failure) => return shared.reject(grpc, policy, failure, started),
        };
        // Handlers do not need the access token. Remove it so that it cannot be logged by accident.
        request.headers_mut().remove(header::AUTHORIZATION);
        let Some(ready_at) = ready_at else {
            return self.admit(request, grpc, policy, started);
        };
        // Wait for the rate limiter before acquiring a concurrency permit, so that a throttled call
        // does not block others.
        let mut service = self.clone();
        async move {
            sleep_until(ready_at).await;
            deadline::subtract_elapsed(request.headers_mut(), started.elapsed());
            service.ready().await?.admit(request, grpc, policy, started).await
        }
        .boxed()
    }

    /// Runs an authorized call, subject to the concurrency limits.
    fn admit(
        &mut self,
        request: Request<Body>,
        grpc: bool,
        policy: Option<&'static CallPolicy>,
        started: Instant,
    ) -> ResponseFuture {
        let Middleware(shared) = &self.middleware;
        let path = request.uri().path();
        if is_probe(path) {
            return self.inner.call(request).boxed();
        }
        let (pool, streaming) = match policy {
            Some(policy) => (policy.pool, policy.streaming),
            None => classify_route(path),
        };
        let long_lived = pool.is_long_lived();
        let stream_permit = match request.extensions().get::<CallerLimits>() {
            Some(caller) if pool == PoolKind::Watches => {
                caller.rate_limiter.open(StreamKind::Watch)
            }
            Some(caller) if long_lived => caller.rate_limiter.open(StreamKind::Stream),
            _ => Ok(None),
        };
        let stream_permit = match stream_permit {
            Ok(stream_permit) => stream_permit,
            Err(exceeded) => return shared.reject(grpc, policy, exceeded.into(), started),
        };
        let Some(permit) = shared.pool(pool).try_acquire(access::caller_of(&request)) else {
            return shared.reject(grpc, policy, Unavailable::Overloaded.into(), started);
        };
        // Log only the HTTP method for REST, because the path may contain subject tokens or raw
        // identifiers sent by mistake.
        let (method, call) = (request.method().clone(), grpc.then(|| path.to_owned()));
        let offload = placement::is_offloaded(&request, policy)
            .then(|| shared.offloads.of(placement::owner(&request)));
        let streamed = grpc && streaming.has_request_stream();
        let mut invalidated = if long_lived || streamed {
            shared.access.caller_invalidated(&request)
        } else {
            future::pending().boxed()
        };
        // Only unary gRPC calls need a deadline for reading the request body. REST routes set their
        // own deadline. Long-lived calls have a separate concurrency limit, so a stalled long-lived
        // call cannot block other kinds of calls.
        let request = if streamed {
            shared.read_ahead.wrap(request)
        } else if grpc && !long_lived {
            let body_deadline = Deadline::of(request.headers(), shared.deadlines).step();
            request.map(|body| Body::new(DeadlineBody::new(body, body_deadline)))
        } else {
            request
        };
        let result = self.inner.call(request);
        let result = if let Some(offload) = offload {
            // The content type is not enough: any route can receive a request with that of gRPC.
            let is_unary = !long_lived && grpc && policy.is_some();
            let result =
                if is_unary { result.and_then(placement::encode).boxed() } else { result.boxed() };
            let panicked = move |_| Ok(error_response(Failure::Panicked, grpc));
            Either::Left(offload.run(result).unwrap_or_else(panicked).boxed())
        } else {
            Either::Right(result)
        };
        let result = AssertUnwindSafe(result).catch_unwind();
        let shared = Arc::clone(shared);
        async move {
            let result = tokio::select! {
                biased;
                result = result => result,
                () = &mut invalidated => {
                    invalidated = future::pending().boxed();
                    let changed = Box::new(Transport::PrincipalChanged.into());
                    let failure = Failure::Partial(
                        changed,
                        "call `GetImport` to find the row to resume from",
                    );
                    Ok(Ok(error_response(failure, grpc)))
                }
            };
            let response = match result {
                Ok(Ok(response)) => with_reason(response),
                // The panic hook has logged the location. Discard the panic message, which may
                // contain request data.
                Err(_) => error_response(Failure::Panicked, grpc),
            };
            metrics::record(&shared.meters, grpc, policy, &response, started);
            let status = response.headers().get("grpc-status");
            tracing::debug!(
                method = call.as_deref().unwrap_or(method.as_str()),
                http = response.status().as_u16(),
                status = status.map_or("0", |value| value.to_str().unwrap_or_default()),
                took_us = started.elapsed().as_micros(),
                "answered"
            );
            if !long_lived {
                return Ok(response);
            }
            let queue = shared.stream_queue(streaming, grpc);
            let permits = (permit, stream_permit);
            let wrap = |body| LongLivedBody::new(body, invalidated, grpc, queue, permits);
            Ok(response.map(wrap).map(Body::new))
        }
        .boxed()
    }
}

impl Shared {
    fn pool(&self, kind: PoolKind) -> &Pool {
        match kind {
            PoolKind::Calls => &self.calls,
            PoolKind::Renewals => &self.renewals,
            PoolKind::Streams | PoolKind::Watches => &self.long_lived,
            PoolKind::Transfers => &self.transfers,
        }
    }

    fn stream_queue(&self, streaming: Streaming, grpc: bool) -> StreamQueue {
        match streaming {
            Streaming::Duplex if grpc => StreamQueue::default(),
            Streaming::Transfer => self.transfer_queue.clone(),
            _ => self.feed_queue.clone(),
        }
    }

    fn reject(
        &self,
        grpc: bool,
        policy: Option<&CallPolicy>,
        failure: Failure,
        started: Instant,
    ) -> ResponseFuture {
        let response = error_response(failure, grpc);
        metrics::record(&self.meters, grpc, policy, &response, started);
        future::ready(Ok(response)).boxed()
    }
}

/// Returns the pool and streaming mode for a path that is not the gRPC path of an RPC.
fn classify_route(path: &str) -> (PoolKind, Streaming) {
    if let Some(policy) = rpcs::streaming_route(path) {
        (policy.pool, policy.streaming)
    } else if path == EXPORT_PATH {
        (PoolKind::Streams, Streaming::Feed)
    } else {
        (PoolKind::Calls, Streaming::Unary)
    }
}

/// Returns whether the request's content type is gRPC.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Converts a failure to a gRPC status or a REST problem response.
pub fn error_response(failure: Failure, grpc: bool) -> Response<Body> {
    if grpc { Status::from(failure).into_http() } else { failure.into_response().map(Body::new) }
}

/// Converts an error status that tonic generated itself into a status with a Refrain error reason.
fn with_reason(response: Response<Body>) -> Response<Body> {
    let headers = response.headers();
    if !headers.contains_key("grpc-status") || headers.contains_key("grpc-status-details-bin") {
        return response;
    }
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => {
            error_response(Transport::of(&status).into(), true)
        }
        _ => response,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http_body_util::BodyExt as _;
    use tonic::Code;
    use tonic_types::StatusExt as _;
    use tower::service_fn;

    use super::*;

    const DEADLINES: Deadlines =
        Deadlines { default: Duration::from_secs(5), max: Duration::from_secs(60) };

    /// Wraps `service` in middleware that accepts any caller and allows one concurrent call.
    fn with_middleware<S>(service: S) -> MiddlewareService<S> {
        let access = AccessControl::new(Arc::default(), true);
        Middleware::new(access, 1, DEADLINES, Meters::default()).layer(service)
    }

    async fn call_with_middleware<F>(
        handler: impl Fn() -> F + Clone + Send + 'static,
        path: &str,
    ) -> Status
    where
        F: Future<Output = Status> + Send + 'static,
    {
        let service = service_fn(move |_: Request<Body>| {
            let status = handler();
            async move { Ok::<_, Infallible>(status.await.into_http()) }
        });
        let request = Request::builder()
            .uri(path)
            .header(header::CONTENT_TYPE, "application/grpc")
            .body(Body::empty())
            .expect("request");
        let wrapped = with_middleware(service);
        let response = wrapped.oneshot(request).await.expect("infallible");
        Status::from_header_map(response.headers()).expect("status")
    }

    #[tokio::test]
    async fn panic_becomes_status_with_unknown_outcome() {
        let status = call_with_middleware(
            || async { panic!("lovelace@example.com") },
            "/refrain.v1.DecisionService/Check",
        )
        .await;
        assert_eq!(status.code(), Code::Internal);
        let info = status.get_details_error_info().expect("info");
        assert_eq!(info.metadata.get("outcome").map(String::as_str), Some("unknown"));
        assert!(!format!("{status:?}").contains("lovelace"));
    }

    #[tokio::test]
    async fn only_tonic_statuses_are_given_a_reason() {
        let bare = || async { Status::out_of_range("decoded message length too large") };
        let status = call_with_middleware(bare, "/refrain.v1.DecisionService/Check").await;
        let info = status.get_details_error_info().expect("info");
        assert_eq!(
            (status.code(), info.reason.as_str()),
            (Code::InvalidArgument, "MESSAGE_TOO_LARGE")
        );

        let with_details = || async { Failure::from(Unavailable::NoQuorum).into() };
        let status = call_with_middleware(with_details, "/refrain.v1.DecisionService/Check").await;
        let info = status.get_details_error_info().expect("info");
        assert_eq!((status.code(), info.reason.as_str()), (Code::Unavailable, "NO_QUORUM"));

        let other = || async { Status::not_found("service not registered") };
        let status = call_with_middleware(other, "/grpc.health.v1.Health/Check").await;
        assert_eq!((status.code(), status.details().len()), (Code::NotFound, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_body_times_out_and_releases_permit() {
        let read = service_fn(|request: Request<Body>| async {
            let read = request.into_body().collect().await;
            let status = read.expect_err("body should time out");
            Ok::<_, Infallible>(status.into_http())
        });
        let service = with_middleware(read);
        for timeout in [None, Some("2S"), Some("99999999H")] {
            let request = Request::builder()
                .uri("/refrain.v1.DecisionService/Check")
                .header(header::CONTENT_TYPE, "application/grpc");
            let request = match timeout {
                Some(timeout) => request.header("grpc-timeout", timeout),
                None => request,
            };
            let frames = futures::stream::pending::<Result<bytes::Bytes, Infallible>>();
            let body = Body::new(axum::body::Body::from_stream(frames));
            let call = service.clone().oneshot(request.body(body).expect("request"));
            let response = tokio::time::timeout(Duration::from_secs(61), call).await;
            let response = response.expect("response before the timeout").expect("infallible");
            let status = Status::from_header_map(response.headers()).expect("status");
            let info = status.get_details_error_info().expect("info");
            assert_eq!(
                (status.code(), info.reason.as_str()),
                (Code::DeadlineExceeded, "MESSAGE_SLOW")
            );
        }
    }
}
