//! Readiness and liveness checks over gRPC and HTTP.

use axum::{
    Router,
    extract::State,
    http::{Response, StatusCode, header},
    response::IntoResponse,
    routing::get,
};
use refrain_authority::{Health, Unavailable};
use refrain_proto::v1::cluster_service_server::ClusterServiceServer;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body, server::NamedService as _};
use tonic_health::{ServingStatus, server::HealthReporter};

use super::Api;

/// Health services that always report `SERVING`, regardless of cluster state.
///
/// `live` reports only that the process is running. This prevents an orchestrator from restarting a
/// node that has merely lost quorum. `ClusterService` must stay reachable so that operators can
/// repair the cluster.
const ALWAYS_SERVING: [&str; 2] = ["live", ClusterServiceServer::<Api>::NAME];

/// Name of the health service that reports `SERVING` while the node accepts opt-outs from
/// unsubscribe links and browser signals. This does not require a quorum, because the node can
/// queue these opt-outs on disk until quorum is restored.
const LINKS: &str = "links";

/// Returns the service names that a health check can query. The empty name means the whole node.
fn service_names() -> impl Iterator<Item = &'static str> {
    ["", "live", LINKS].into_iter().chain(refrain_proto::SERVICES)
}

/// The node's readiness. It mirrors the health of the consensus layer, except that a draining node
/// is never ready.
#[derive(Clone)]
pub(super) struct Readiness {
    pub(super) consensus: watch::Receiver<Health>,
    /// Number of spooled opt-outs.
    pub(super) spooled: watch::Receiver<usize>,
    pub(super) drain: CancellationToken,
}

impl Readiness {
    fn current(&self) -> Health {
        if self.drain.is_cancelled() {
            let reason = "draining".to_owned();
            return Health { ready: false, reason, accepts_opt_outs: false };
        }
        self.consensus.borrow().clone()
    }

    fn probe_response(&self, ready: bool) -> impl IntoResponse + use<> {
        let mut body = json!({ "ready": ready, "reason": self.current().reason });
        let spooled = *self.spooled.borrow();
        if spooled > 0 {
            body["opt_outs_not_in_force"] = spooled.into();
        }
        let code = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        json_response(code, &body)
    }
}

/// Publishes readiness changes to the gRPC health service.
pub(super) struct HealthPublisher {
    pub(super) readiness: Readiness,
    pub(super) reporter: HealthReporter,
}

impl HealthPublisher {
    /// Publishes and returns the current health.
    pub(super) async fn publish(&mut self) -> Health {
        self.readiness.consensus.mark_unchanged();
        let health = self.readiness.current();
        for name in service_names() {
            let serving = match name {
                LINKS => health.accepts_opt_outs,
                name => health.ready || ALWAYS_SERVING.contains(&name),
            };
            let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
            self.reporter.set_service_status(name, status).await;
        }
        health
    }

    /// Publishes every health change until the node stops, then closes any open health watch
    /// streams, which would otherwise delay shutdown.
    pub(super) async fn run(mut self, stopping: CancellationToken) {
        let mut last_reason = String::new();
        loop {
            let Health { ready, reason, .. } = self.publish().await;
            if last_reason != reason {
                tracing::info!(ready, reason, "health");
                if reason == Unavailable::TokenKeyMismatch.reason().to_ascii_lowercase() {
                    tracing::error!(
                        "this node cannot serve requests because it has the wrong token key; \
                         restart the node with the cluster's token key (token_key_file or \
                         REFRAIN_TOKEN_KEY)"
                    );
                }
                last_reason = reason;
            }
            let drain = self.readiness.drain.clone();
            let draining = drain.is_cancelled();
            tokio::select! {
                changed = self.readiness.consensus.changed() => if changed.is_err() {
                    break;
                },
                () = drain.cancelled(), if !draining => {}
                () = stopping.cancelled() => break,
            }
        }
        // The node can begin draining and stop at the same moment. Publish once more, so that
        // watchers receive `NOT_SERVING` before their streams end.
        self.publish().await;
        stopping.cancelled().await;
        for name in service_names() {
            self.reporter.clear_service_status(name).await;
        }
    }
}

/// Returns the routes of the HTTP liveness and readiness probes.
pub(super) fn probes(readiness: Readiness) -> Router {
    Router::new()
        .route(
            "/livez",
            get(|| async {
                json_response(StatusCode::OK, &json!({ "ready": true, "reason": "ok" }))
            }),
        )
        .route("/readyz", get(readyz).post(grpc_readyz))
        .route("/readyz/links", get(links_readyz))
        .with_state(readiness)
}

async fn readyz(State(readiness): State<Readiness>) -> impl IntoResponse {
    let ready = readiness.current().ready;
    readiness.probe_response(ready)
}

/// Reports readiness as a gRPC status, for load balancers that only check the status code, such as
/// AWS load balancers.
async fn grpc_readyz(State(readiness): State<Readiness>) -> Response<Body> {
    let Health { ready, reason, .. } = readiness.current();
    let status = if ready { Status::ok(reason) } else { Status::unavailable(reason) };
    status.into_http()
}

/// Reports whether the node accepts opt-outs from unsubscribe links and browser signals. If the
/// node can only queue them on disk, the `reason` field of the response explains why it cannot
/// commit them.
async fn links_readyz(State(readiness): State<Readiness>) -> impl IntoResponse {
    let ready = readiness.current().accepts_opt_outs;
    readiness.probe_response(ready)
}

fn json_response(code: StatusCode, body: &Value) -> impl IntoResponse + use<> {
    let json = [(header::CONTENT_TYPE, "application/json")];
    (code, json, body.to_string())
}
