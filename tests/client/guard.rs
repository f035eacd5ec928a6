//! `GuardLayer` forwards a request only after a fresh ALLOW and propagates the inner service's
//! backpressure.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures::poll;
use http::{Request, Response, StatusCode};
use refrain::{
    client::{
        Allowed, Client, Denied,
        guard::{GuardLayer, status},
        reason,
    },
    proto::v1::CheckRequest,
};
use test_support::builders::{check_request, opt_out};
use tokio::sync::oneshot;
use tonic::Code;
use tower::{Layer as _, Service, ServiceExt as _, limit::ConcurrencyLimit};

use super::calls::{ADDRESS, PURPOSE};
use super::fake::{Fake, Fault, error_status};

/// A service that counts its calls and panics if it is called before `poll_ready`. Clones start out
/// not ready.
struct CountingService {
    calls: Arc<AtomicU32>,
    ready: bool,
}

impl CountingService {
    fn new() -> (Self, Arc<AtomicU32>) {
        let calls = Arc::default();
        let inner = Self { calls: Arc::clone(&calls), ready: false };
        (inner, calls)
    }
}

impl Clone for CountingService {
    fn clone(&self) -> Self {
        Self { calls: Arc::clone(&self.calls), ready: false }
    }
}

impl Service<Request<String>> for CountingService {
    type Response = Response<String>;
    type Error = Infallible;
    type Future = Ready<Result<Response<String>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.ready = true;
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<String>) -> Self::Future {
        assert!(std::mem::take(&mut self.ready), "called before it was ready");
        self.calls.fetch_add(1, Ordering::SeqCst);
        let allowed = request.extensions().get::<Allowed>();
        let decision_id =
            allowed.map_or("nothing".to_owned(), |allowed| allowed.answer().decision_id.clone());
        ready(Ok(Response::new(decision_id)))
    }
}

/// Builds a check for the email address in the request body, or returns `None` if the body is
/// empty.
fn extract_check(request: &Request<String>) -> Option<CheckRequest> {
    (!request.body().is_empty()).then(|| check_request(request.body(), PURPOSE))
}

fn request_for(address: &str) -> Request<String> {
    Request::new(address.to_owned())
}

type ExtractFn = fn(&Request<String>) -> Option<CheckRequest>;
type DeniedFn = fn(Denied) -> Response<String>;

fn layer(client: Client) -> GuardLayer<Request<String>, ExtractFn, DeniedFn> {
    GuardLayer::http(client, extract_check as ExtractFn)
}

#[tokio::test]
async fn allowed_request_reaches_service_with_decision() {
    let node = Fake::start();
    let (inner, calls) = CountingService::new();
    let mut guarded = layer(node.client()).layer(inner);
    for times in 1..=3 {
        let service = guarded.ready().await.unwrap();
        let response = service.call(request_for("ada@example.com")).await.unwrap();
        assert_eq!((response.status(), response.body().as_str()), (StatusCode::OK, "made-up"));
        assert_eq!(calls.load(Ordering::SeqCst), times);
    }
    assert_eq!(node.calls(), 3, "each request must trigger a new check");
}

#[tokio::test]
async fn denial_or_error_skips_inner_service() {
    let node = Fake::start();
    let (inner, calls) = CountingService::new();
    let client =
        Fake::client_builder(&[&node]).deadline(Duration::from_millis(100)).build().unwrap();
    let guard = layer(client).layer(inner);

    node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    let denied = guard.clone().oneshot(request_for("ada@example.com")).await.unwrap();
    assert_eq!(denied.status(), StatusCode::FORBIDDEN);

    for code in [
        Code::InvalidArgument,
        Code::NotFound,
        Code::FailedPrecondition,
        Code::PermissionDenied,
        Code::Unauthenticated,
        Code::Internal,
        Code::Unimplemented,
    ] {
        node.fail([Fault::Reject(error_status(code, "MADE_UP", "not_applied"))]);
        let denied = guard.clone().oneshot(request_for("grace@example.com")).await.unwrap();
        assert_eq!(denied.status(), StatusCode::SERVICE_UNAVAILABLE, "{code:?}");
    }
    for decision in [0, 3, -1] {
        node.model().decision = Some(decision);
        let denied = guard.clone().oneshot(request_for("grace@example.com")).await.unwrap();
        assert_eq!(denied.status(), StatusCode::SERVICE_UNAVAILABLE, "{decision}");
    }
    node.model().decision = None;

    node.fail([Fault::Hang]);
    let denied = guard.clone().oneshot(request_for("grace@example.com")).await.unwrap();
    assert_eq!(denied.status(), StatusCode::SERVICE_UNAVAILABLE);

    node.kill();
    let denied = guard.oneshot(request_for("grace@example.com")).await.unwrap();
    assert_eq!(denied.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(calls.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn request_without_identifier_passes_only_if_configured() {
    let node = Fake::start();
    let (inner, calls) = CountingService::new();
    let guard = layer(node.client());
    let denied = guard.layer(inner.clone()).oneshot(request_for("")).await.unwrap();
    assert_eq!(denied.status(), StatusCode::FORBIDDEN);
    assert_eq!((calls.load(Ordering::SeqCst), node.calls()), (0, 0));

    let open = guard.clone().let_others_pass().layer(inner.clone());
    let response = open.clone().oneshot(request_for("")).await.unwrap();
    assert_eq!(response.body(), "nothing");
    // Requests that do identify a person are still checked.
    node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();
    let denied = open.oneshot(request_for("ada@example.com")).await.unwrap();
    assert_eq!(denied.status(), StatusCode::FORBIDDEN);
    assert_eq!(calls.load(Ordering::SeqCst), 1);

    let with_reason = guard.denied(|denied| {
        let reason = denied.error().map(|error| error.reason().to_owned());
        let mut response = Response::new(reason.unwrap_or_default());
        *response.status_mut() = status(&denied);
        response
    });
    let rejection = with_reason.layer(inner).oneshot(request_for("")).await.unwrap();
    assert_eq!(rejection.body(), reason::NOBODY_NAMED);
}

#[tokio::test]
async fn canceled_request_skips_inner_service() {
    let node = Fake::start();
    let (inner, calls) = CountingService::new();
    node.fail([Fault::Hang]);
    let mut in_flight = layer(node.client()).layer(inner).oneshot(request_for("ada@example.com"));
    while node.calls() == 0 {
        assert!(poll!(Pin::new(&mut in_flight)).is_pending());
        tokio::task::yield_now().await;
    }
    drop(in_flight);
    assert_eq!(calls.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn backpressure_propagates_and_denial_releases_permit() {
    let node = Fake::start();
    let (inner, calls) = CountingService::new();
    let mut guarded = layer(node.client()).layer(ConcurrencyLimit::new(inner, 1));
    node.client().opt_out(opt_out(ADDRESS, PURPOSE)).await.unwrap();

    let first = guarded.ready().await.unwrap().call(request_for("ada@example.com"));
    // The first request holds the only concurrency permit while its check is in flight.
    let mut second = Box::pin(guarded.ready());
    assert!(poll!(&mut second).is_pending());
    let (done, waiting) = oneshot::channel();
    let other = tokio::spawn(async move {
        let denied = first.await.unwrap();
        done.send(()).unwrap();
        denied
    });
    let service = second.await.unwrap();
    waiting.await.unwrap();
    assert_eq!(other.await.unwrap().status(), StatusCode::FORBIDDEN);
    let response = service.call(request_for("grace@example.com")).await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(calls.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn guard_supports_non_http_requests() {
    let node = Fake::start();
    let guard = GuardLayer::new(
        node.client(),
        |address: &String| Some(check_request(address, PURPOSE)),
        |denied: Denied| Err(denied.answer().is_some()),
    )
    .hand_over(|address, allowed| address.push_str(&allowed.answer().decision_id));
    let echo = tower::service_fn(async |address: String| Ok::<_, Infallible>(Ok(address)));
    let mut echo = guard.layer(echo);
    let service = echo.ready().await.unwrap();
    assert_eq!(service.call("ada ".to_owned()).await, Ok(Ok("ada made-up".to_owned())));
    node.model().decision = Some(1);
    let service = echo.ready().await.unwrap();
    assert_eq!(service.call("ada".to_owned()).await, Ok(Err(true)));
}
