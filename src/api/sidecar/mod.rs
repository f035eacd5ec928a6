//! A sidecar that serves the node API in front of a gate. It handles checks and proxy authorization
//! itself, and forwards other requests to the cluster unchanged.

mod checks;

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{
    Router,
    extract::{Path, Request, State},
    http::{self, HeaderMap, StatusCode, header},
    response::IntoResponse,
    routing::{get, post},
};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::BoxStream};
use refrain_client::{Client, gate::Gate};
use refrain_config::proxies::Rules;
use refrain_net::{Connection, Door};
use refrain_proto::{
    envoy::authorization_server::AuthorizationServer,
    v1::decision_service_server::DecisionServiceServer,
};
use refrain_telemetry::metrics::MetricsPage;
use tokio::time::Instant;
use tonic::{body::Body, codec::CompressionEncoding::Gzip, service::Routes};
use tower::{Service as _, service_fn};

use super::{
    connections,
    ingress::Ingress,
    lifetime::Lifetimes,
    middleware::{error_response, is_grpc},
    proxy::{self, Decider as _},
    rest,
    status::{Failure, Transport},
};
use crate::limits;

/// Timeout for reading the body of a check request.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Sidecar {
    gate: Gate,
    /// The client for forwarded requests. It has no credentials, because callers supply their own.
    cluster: Client,
    proxies: Rules,
    log: fn(&str),
    /// Number of checks decided by the gate. `forwarded_checks` counts those sent to the cluster.
    local_checks: AtomicU64,
    forwarded_checks: AtomicU64,
}

type Shared = State<Arc<Sidecar>>;

impl Sidecar {
    pub fn new(gate: Gate, cluster: Client, proxies: Rules, log: fn(&str)) -> Self {
        Self {
            gate,
            cluster,
            proxies,
            log,
            local_checks: AtomicU64::new(0),
            forwarded_checks: AtomicU64::new(0),
        }
    }

    /// Serves until `stop` resolves and all in-flight calls have completed.
    ///
    /// The signature uses boxed types instead of generics. The server code is then compiled in this
    /// crate, as one codegen unit, instead of being instantiated in the CLI crate.
    pub fn serve(
        self,
        incoming: BoxStream<'static, io::Result<Connection>>,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        let sidecar = Arc::new(self);
        let mut decisions = DecisionServiceServer::new(checks::Decisions(Arc::clone(&sidecar)))
            .accept_compressed(Gzip)
            .max_decoding_message_size(limits::MAX_MESSAGE_BYTES);
        let envoy = AuthorizationServer::from_arc(Arc::clone(&sidecar));
        let mut routes = Routes::from(
            Router::new()
                .route("/v1/{namespace}/check", post(check))
                .route("/v1/{namespace}/batch-check", post(batch_check))
                .route("/authorize/{rule}", get(authorize))
                .route_service("/envoy.service.auth.v3.Authorization/Check", envoy)
                .route("/livez", get("ok\n"))
                .route("/readyz", get(ready))
                .route("/metrics", get(metrics))
                .fallback(forward)
                .with_state(sidecar),
        );
        let service = service_fn(move |request: http::Request<Body>| {
            if request.uri().path().starts_with("/refrain.v1.DecisionService/") {
                decisions.call(request)
            } else {
                routes.call(request).boxed()
            }
        });
        let incoming = Door::for_clients(None, true).let_in(incoming);
        let incoming = incoming.map(|connection| (connection, Ingress::Clients));
        connections::serve(incoming, service, Lifetimes::unlimited(), stop).boxed()
    }
}

async fn check(State(sidecar): Shared, request: Request) -> Result<impl IntoResponse, Failure> {
    Ok(rest::message_response(
        &sidecar.decide(rest::read_posted(request, Instant::now() + BODY_TIMEOUT).await?).await?,
    ))
}

async fn batch_check(
    State(sidecar): Shared,
    request: Request,
) -> Result<impl IntoResponse, Failure> {
    Ok(rest::batch_response(
        &sidecar
            .decide_batch(rest::read_posted(request, Instant::now() + BODY_TIMEOUT).await?)
            .await?,
    ))
}

async fn authorize(
    State(sidecar): Shared,
    Path(rule): Path<String>,
    uri: http::Uri,
    headers: HeaderMap,
) -> impl IntoResponse {
    proxy::http::handle(&*sidecar, &rule, &uri, &headers).await
}

async fn ready(State(sidecar): Shared) -> impl IntoResponse {
    match sidecar.gate.lease() {
        Ok(_) => (StatusCode::OK, "ok\n".to_owned()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("no lease: {error}\n")),
    }
}

async fn metrics(State(sidecar): Shared) -> impl IntoResponse {
    let mut page = MetricsPage::with_prefix("refrain_gate");
    page.gauge(
        "lease_seconds",
        "Seconds until the gate's lease expires and the gate can no longer answer checks locally",
        sidecar.gate.lease().unwrap_or_default().as_secs_f64(),
    );
    page.counters(
        "checks",
        "Number of checks handled. The `by` label is `gate` for checks answered locally and \
         `cluster` for forwarded checks",
        "by",
        &[
            ("gate", sidecar.local_checks.load(Relaxed)),
            ("cluster", sidecar.forwarded_checks.load(Relaxed)),
        ],
    );
    ([(header::CONTENT_TYPE, MetricsPage::MEDIA_TYPE)], page.text().unwrap_or_default())
}

async fn forward(State(sidecar): Shared, mut request: Request) -> http::Response<Body> {
    let (grpc, path) = (is_grpc(request.headers()), request.uri().path());
    // Do not forward console requests or gate registrations. The console validates the `Host`
    // header, which is not preserved when a request is forwarded. A gate registration returns the
    // token key, so it requires end-to-end TLS.
    if path == "/" || path.starts_with("/console") || path.ends_with("/RegisterGate") {
        return error_response(Transport::RouteUnknown.into(), grpc);
    }
    request.headers_mut().remove(header::HOST);
    let response = sidecar.cluster.pass_on(request.map(Body::new)).await;
    response.unwrap_or_else(|| error_response(Transport::Broken.into(), grpc))
}
