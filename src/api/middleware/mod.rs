//! What stands around every call: its span, the access check, a bound on how many there are, and the count of answers.

pub mod access;
mod counted;
pub mod deadline;
pub(crate) mod read_ahead;
mod timely;
pub mod traced;
mod until_outdated;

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
    FutureExt as _,
    future::{self, BoxFuture},
};
use refrain_admission::{Lasting, Unauthenticated};
use refrain_authority::Unavailable;
use refrain_config::Deadlines;
use refrain_telemetry::metrics::Meters;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until, timeout_at},
};
use tonic::{Code, Status, body::Body};
use tower::{Layer, Service, ServiceExt as _};
use tracing::Instrument as _;

use self::{
    access::{Access, Paced},
    deadline::Deadline,
    read_ahead::ReadAhead,
    timely::Timely,
    until_outdated::UntilOutdated,
};
use super::{
    ingress::{Through, is_probe},
    proxy,
    status::{Failure, Transport},
};
use crate::limits;

/// Changes wait for it, so it must not wait for their places, or for a turn.
const RENEWAL: &str = "/refrain.v1.GateService/RenewLease";

const WATCH: &str = "/refrain.v1.WatchService/Watch";

/// The console's export route, which stays open as long as the `Export` call.
pub const EXPORT_PATH: &str = "/console/audit/export";

/// The calls that stay open. They have a bound of their own, so that idle watchers never crowd out checks.
const LONG_LIVED: [&str; 8] = [
    WATCH,
    EXPORT_PATH,
    "/refrain.v1.MonitorService/ReportProcessing",
    "/refrain.v1.AuditService/Export",
    "/refrain.v1.BackupService/GetEvents",
    "/refrain.v1.BackupService/GetState",
    "/refrain.v1.GateService/GetGateSnapshot",
    "/refrain.v1.DecisionService/CheckStream",
];

/// The RPCs whose callers stream messages. How long these may be silent is bounded where they are read.
const STREAMED: [&str; 3] = [
    "/refrain.v1.DecisionService/CheckStream",
    "/refrain.v1.MonitorService/ReportProcessing",
    "/refrain.v1.PreferenceService/ImportOptOuts",
];

/// Marks a call that has waited for the keys of its token's issuer, which it does once.
#[derive(Clone)]
struct AskedIssuer;

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// Puts all of it around a service.
#[derive(Clone)]
pub struct Middleware(Arc<Shared>);

struct Shared {
    access: Access,
    deadlines: Deadlines,
    meters: Meters,
    /// Places for calls, and for those that stay open.
    calls: Arc<Semaphore>,
    long_lived: Arc<Semaphore>,
    renewals: Arc<Semaphore>,
    read_ahead: ReadAhead,
}

impl Middleware {
    /// At most `max_calls` are worked on at a time, without those that stay open.
    pub fn new(access: Access, max_calls: usize, deadlines: Deadlines, meters: Meters) -> Self {
        Self(Arc::new(Shared {
            access,
            deadlines,
            meters,
            calls: Arc::new(Semaphore::new(max_calls)),
            long_lived: Arc::new(Semaphore::new(limits::LONG_LIVED_CALLS)),
            renewals: Arc::new(Semaphore::new(2 * limits::GATES)),
            read_ahead: ReadAhead::new(),
        }))
    }
}

impl<S> Layer<S> for Middleware {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        let around = self.clone();
        Guarded { inner, around }
    }
}

/// A service with the middleware around it.
#[derive(Clone)]
pub struct Guarded<S> {
    inner: S,
    around: Middleware,
}

impl<S> Service<Request<Body>> for Guarded<S>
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
        proxy::http::set_visitor_apart(&mut request);
        let grpc = speaks_grpc(request.headers());
        let span = traced::begin(&request, grpc);
        if span.is_none() {
            return self.answer(request, grpc);
        }
        let answer = span.in_scope(|| self.answer(request, grpc));
        traced::end(span.clone(), grpc, answer)
            .instrument(span)
            .boxed()
    }
}

impl<S> Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send + 'static,
{
    fn answer(&mut self, mut request: Request<Body>, grpc: bool) -> ResponseFuture {
        let Middleware(around) = &self.around;
        let begun = Instant::now();
        // The other half is for the call itself.
        let patience = |headers: &HeaderMap| {
            begun + (Deadline::of(headers, around.deadlines).step() - begun) / 2
        };
        let through = request.extensions().get::<Through>();
        let refused = through.and_then(|through| through.refuses(request.uri().path()));
        let judged = match refused {
            Some(refused) => Err(refused),
            None => around.access.judge(&mut request, patience),
        };
        let turn = match judged {
            Ok(turn) => turn,
            Err(Failure::Unauthenticated(Unauthenticated::IssuerAway { issuer }))
                if request.extensions_mut().insert(AskedIssuer).is_none() =>
            {
                let patience = patience(request.headers()).min(begun + limits::ISSUER_PATIENCE);
                let (around, mut later) = (Arc::clone(around), self.clone());
                return async move {
                    let _ = timeout_at(patience, around.access.asked(&issuer)).await;
                    deadline::take_off(request.headers_mut(), begun.elapsed());
                    later.ready().await?.answer(request, grpc).await
                }
                .boxed();
            }
            Err(failure) => return around.refuse(&request, grpc, failure, begun),
        };
        // Nothing behind the access check needs the token, and what is not there cannot be logged.
        request.headers_mut().remove(header::AUTHORIZATION);
        let Some(turn) = turn else {
            return self.admit(request, grpc, begun);
        };
        // It takes nobody's place meanwhile.
        let mut later = self.clone();
        async move {
            sleep_until(turn).await;
            deadline::take_off(request.headers_mut(), begun.elapsed());
            later.ready().await?.admit(request, grpc, begun).await
        }
        .boxed()
    }

    /// Has a call worked on that may be made now.
    fn admit(&mut self, request: Request<Body>, grpc: bool, begun: Instant) -> ResponseFuture {
        let Middleware(around) = &self.around;
        let path = request.uri().path();
        if is_probe(path) {
            return self.inner.call(request).boxed();
        }
        let watches = path == WATCH || (path.starts_with("/v1/") && path.ends_with("/changes"));
        let long_lived = watches || LONG_LIVED.contains(&path);
        let places = if long_lived {
            &around.long_lived
        } else if path == RENEWAL {
            &around.renewals
        } else {
            &around.calls
        };
        let open = match request.extensions().get::<Paced>() {
            Some(Paced { pace, .. }) if watches => pace.open(Lasting::Watch),
            Some(Paced { pace, .. }) if long_lived => pace.open(Lasting::Stream),
            _ => Ok(None),
        };
        let open = match open {
            Ok(open) => open,
            Err(too_much) => return around.refuse(&request, grpc, too_much.into(), begun),
        };
        let Ok(place) = Arc::clone(places).try_acquire_owned() else {
            return around.refuse(&request, grpc, Unavailable::Overloaded.into(), begun);
        };
        // A path of REST holds tokens, and whatever a caller mistook for one: only the method is logged.
        let (method, call) = (request.method().clone(), grpc.then(|| path.to_owned()));
        let streamed = grpc && STREAMED.contains(&path);
        let mut outdated = if long_lived || streamed {
            around.access.outdated(&request)
        } else {
            future::pending().boxed()
        };
        // Routes of REST read their bodies in time themselves, and what stays open has a bound of its own.
        let request = if streamed {
            around.read_ahead.of(request)
        } else if grpc && !long_lived {
            let ends = Deadline::of(request.headers(), around.deadlines).step();
            request.map(|body| Body::new(Timely::new(body, ends)))
        } else {
            request
        };
        let answer = AssertUnwindSafe(self.inner.call(request)).catch_unwind();
        let around = Arc::clone(around);
        async move {
            let answer = tokio::select! {
                biased;
                answer = answer => answer,
                () = &mut outdated => {
                    outdated = future::pending().boxed();
                    let changed = Box::new(Transport::PrincipalChanged.into());
                    let partly = Failure::Partly(changed, "`GetImport` tells where to go on");
                    Ok(Ok(respond(partly, grpc)))
                }
            };
            let response = match answer {
                Ok(Ok(response)) => with_reason(response),
                // The panic hook has logged where; the message of the panic may hold a payload and goes nowhere.
                Err(_) => respond(Failure::Panicked, grpc),
            };
            counted::count(&around.meters, call.as_deref(), &response, begun);
            let status = response.headers().get("grpc-status");
            tracing::debug!(
                method = call.as_deref().unwrap_or(method.as_str()),
                http = response.status().as_u16(),
                status = status.map_or("0", |it| it.to_str().unwrap_or_default()),
                took_us = begun.elapsed().as_micros(),
                "answered"
            );
            if !long_lived {
                return Ok(response);
            }
            Ok(response
                .map(|body| Body::new(UntilOutdated::new(body, outdated, grpc, (place, open)))))
        }
        .boxed()
    }
}

impl Shared {
    fn refuse<T>(
        &self,
        request: &Request<T>,
        grpc: bool,
        failure: Failure,
        begun: Instant,
    ) -> ResponseFuture {
        let response = respond(failure, grpc);
        let call = grpc.then(|| request.uri().path());
        counted::count(&self.meters, call, &response, begun);
        future::ready(Ok(response)).boxed()
    }
}

/// Whether a call came by gRPC, and is to be answered so.
pub fn speaks_grpc(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// A failure in the codec of the caller.
pub fn respond(failure: Failure, grpc: bool) -> Response<Body> {
    if grpc {
        Status::from(failure).into_http()
    } else {
        failure.into_response().map(Body::new)
    }
}

/// Gives a status that tonic made a reason of ours.
fn with_reason(response: Response<Body>) -> Response<Body> {
    let headers = response.headers();
    if !headers.contains_key("grpc-status") || headers.contains_key("grpc-status-details-bin") {
        return response;
    }
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => respond(Transport::of(&status).into(), true),
        _ => response,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http_body_util::BodyExt as _;
    use tonic::Code;
    use tonic_types::StatusExt as _;
    use tower::{ServiceExt as _, service_fn};

    use super::*;

    const DEADLINES: Deadlines = Deadlines {
        default: Duration::from_secs(5),
        max: Duration::from_secs(60),
    };

    /// Anybody may call, one at a time.
    fn guarded<S>(service: S) -> Guarded<S> {
        let access = Access::new(Arc::default(), true);
        Middleware::new(access, 1, DEADLINES, Meters::default()).layer(service)
    }

    async fn through<F>(handler: impl Fn() -> F + Clone + Send + 'static, path: &str) -> Status
    where
        F: Future<Output = Status> + Send + 'static,
    {
        let service = service_fn(move |_: Request<Body>| {
            let answer = handler();
            async move { Ok::<_, Infallible>(answer.await.into_http()) }
        });
        let request = Request::builder()
            .uri(path)
            .header(header::CONTENT_TYPE, "application/grpc")
            .body(Body::empty())
            .expect("request");
        let guarded = guarded(service);
        let response = guarded.oneshot(request).await.expect("infallible");
        Status::from_header_map(response.headers()).expect("status")
    }

    #[tokio::test]
    async fn a_panic_becomes_a_status_with_an_unknown_outcome() {
        let status = through(
            || async { panic!("lovelace@example.com") },
            "/refrain.v1.DecisionService/Check",
        )
        .await;
        assert_eq!(status.code(), Code::Internal);
        let info = status.get_details_error_info().expect("info");
        assert_eq!(
            info.metadata.get("outcome").map(String::as_str),
            Some("unknown")
        );
        assert!(!format!("{status:?}").contains("lovelace"));
    }

    #[tokio::test]
    async fn statuses_of_tonic_get_a_reason_and_others_stay_as_they_are() {
        let bare = || async { Status::out_of_range("decoded message length too large") };
        let status = through(bare, "/refrain.v1.DecisionService/Check").await;
        let info = status.get_details_error_info().expect("info");
        assert_eq!(
            (status.code(), info.reason.as_str()),
            (Code::InvalidArgument, "MESSAGE_TOO_LARGE")
        );

        let ours = || async { Failure::from(Unavailable::NoQuorum).into() };
        let status = through(ours, "/refrain.v1.DecisionService/Check").await;
        let info = status.get_details_error_info().expect("info");
        assert_eq!(
            (status.code(), info.reason.as_str()),
            (Code::Unavailable, "NO_QUORUM")
        );

        let other = || async { Status::not_found("service not registered") };
        let status = through(other, "/grpc.health.v1.Health/Check").await;
        assert_eq!((status.code(), status.details().len()), (Code::NotFound, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_does_not_arrive_in_time_frees_its_place() {
        let read = service_fn(|request: Request<Body>| async {
            let read = request.into_body().collect().await;
            let status = read.expect_err("it never ends");
            Ok::<_, Infallible>(status.into_http())
        });
        let guarded = guarded(read);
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
            let call = guarded
                .clone()
                .oneshot(request.body(body).expect("request"));
            let response = tokio::time::timeout(Duration::from_secs(61), call).await;
            let response = response.expect("in time").expect("infallible");
            let status = Status::from_header_map(response.headers()).expect("status");
            let info = status.get_details_error_info().expect("info");
            assert_eq!(
                (status.code(), info.reason.as_str()),
                (Code::DeadlineExceeded, "MESSAGE_SLOW")
            );
        }
    }
}
