//! Endpoints that use their own response formats. They serve the journal (its checkpoint, keys and
//! tiles), the stamp keys, metrics, and the Global Privacy Control declaration.

use axum::{
    Router,
    extract::{FromRequestParts, Path, State, rejection::PathRejection},
    http::{HeaderMap, header, request::Parts},
    response::{IntoResponse as _, Response},
    routing::get,
};
use refrain_proto::v1::GetReceiptRequest;
use refrain_telemetry::metrics::MetricsPage;
use serde_json::{Value, json};

use super::responses::Json;
use crate::{
    Api, Call,
    access::CallPolicy,
    middleware::policy::ApiRequest as _,
    status::{Failure, Transport},
};

const TEXT: &str = "text/plain; charset=utf-8";
const NO_STORE: &str = "no-store";

/// The date on which Refrain's support for Global Privacy Control last changed.
const GPC_LAST_UPDATE: &str = "2026-12-30";

pub(super) fn routes() -> Router<Api> {
    let tiles = GetReceiptRequest::POLICY;
    let metrics = CallPolicy::METRICS;
    Router::new()
        .route("/checkpoint", get(checkpoint))
        .route("/journal/keys", get(journal_keys))
        .route("/.well-known/jwks.json", get(stamp_keys))
        .route("/.well-known/gpc.json", get(gpc_support))
        .route("/tile/{*path}", tiles.guard(get(tile)))
        .route("/metrics", metrics.guard(get(metrics_page)))
}

fn response_with_type(
    media_type: &str,
    cache_control: &str,
    body: impl Into<axum::body::Body>,
) -> Response {
    let headers = [(header::CONTENT_TYPE, media_type), (header::CACHE_CONTROL, cache_control)];
    (headers, body.into()).into_response()
}

/// Extracts the call context on routes that require authentication.
impl FromRequestParts<Api> for Call {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Failure> {
        api.call(&parts.headers, &parts.extensions)
    }
}

async fn checkpoint(State(api): State<Api>, headers: HeaderMap) -> Result<Response, Failure> {
    let deadline = api.deadline(&headers);
    Ok(response_with_type(TEXT, NO_STORE, api.checkpoint(&deadline).await?))
}

async fn journal_keys(State(api): State<Api>, headers: HeaderMap) -> Result<Response, Failure> {
    let deadline = api.deadline(&headers);
    Ok(response_with_type(TEXT, NO_STORE, api.journal_keys_text(&deadline).await?))
}

async fn stamp_keys(State(api): State<Api>, headers: HeaderMap) -> Result<Response, Failure> {
    let deadline = api.deadline(&headers);
    let keys = api.key_set(&deadline).await?.to_json();
    // The key set is safe to cache. If a stamp uses a key that is missing from the cached set, the
    // verifier either rejects the stamp or fetches the set again.
    Ok(response_with_type("application/jwk-set+json", "public, max-age=60", keys))
}

async fn gpc_support(State(api): State<Api>) -> Result<Json<Value>, Failure> {
    let pages = api.parts().pages.current();
    let is_honored = || {
        !pages.sites.is_empty()
            || api.authority().with_local_state(refrain_domain::State::has_signals)
    };
    if !pages.gpc_json.unwrap_or_else(is_honored) {
        return Err(Transport::RouteUnknown.into());
    }
    Ok(Json(json!({ "gpc": true, "lastUpdate": GPC_LAST_UPDATE })))
}

async fn tile(
    State(api): State<Api>,
    call: Call,
    path: Result<Path<String>, PathRejection>,
) -> Result<Response, Failure> {
    let Path(path) = path.map_err(|_| Transport::PathInvalid)?;
    let (resource, bytes) = api.tile(&call, &format!("tile/{path}")).await?;
    let cache_control = if resource.is_full() && !path.starts_with("redacted/") {
        // A full tile never changes, so it can be cached indefinitely. Use `private` because
        // reading a tile requires a permission.
        "private, max-age=31536000, immutable"
    } else {
        "private, max-age=60"
    };
    Ok(response_with_type("application/octet-stream", cache_control, bytes))
}

/// Serves Prometheus metrics from local state, without contacting other nodes.
async fn metrics_page(State(api): State<Api>, call: Call) -> Result<Response, Failure> {
    Ok(response_with_type(MetricsPage::MEDIA_TYPE, NO_STORE, api.metrics(&call)?))
}
