//! Selects the calls that run off the runtime thread.
//!
//! Switching threads costs more than a check or a write, so those calls stay on the runtime thread.
//! Calls whose cost grows with their input, their response or the registry are moved.

use std::convert::Infallible;

use axum::{
    body::HttpBody as _,
    http::{Method, Request, Response},
};
use http_body_util::BodyExt as _;
use tonic::body::Body;

use super::{
    access,
    policy::{CallPolicy, Placement},
};
use crate::limits;

/// Returns whether the handler of a request runs off the runtime thread.
pub fn is_offloaded(request: &Request<Body>, policy: Option<&CallPolicy>) -> bool {
    if let Some(policy) = policy {
        return policy.placement == Placement::Offloaded;
    }
    let path = request.uri().path();
    if path.starts_with("/v1/") {
        let is_check_or_write = matches!(*request.method(), Method::PATCH | Method::DELETE)
            || matches!(
                path.rsplit('/').next(),
                Some("check" | "batch-check" | "signals" | "verify")
            );
        let bytes = request.body().size_hint().upper();
        return !is_check_or_write || bytes.is_none_or(|bytes| bytes > limits::INLINE_JSON_BYTES);
    }
    ["/admin/", "/console", "/docs", "/openapi.json", "/u/"]
        .iter()
        .any(|prefix| path.starts_with(prefix))
}

/// Returns the name under which an offloaded request queues: its principal, or its group of public
/// routes. A principal's name contains no spaces.
pub fn owner(request: &Request<Body>) -> &str {
    match access::caller_of(request) {
        Some(caller) => caller.principal().as_str(),
        None if request.uri().path().starts_with("/u/") => "preference center",
        None => "console and docs",
    }
}

/// Encodes a unary gRPC response, which tonic otherwise encodes on the runtime thread when the body
/// is sent.
pub async fn encode(response: Response<Body>) -> Result<Response<Body>, Infallible> {
    let (head, body) = response.into_parts();
    if body.is_end_stream() {
        return Ok(Response::from_parts(head, body));
    }
    Ok(match body.collect().await {
        Ok(encoded) => Response::from_parts(head, Body::new(encoded)),
        Err(status) => status.into_http(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_checks_writes_and_probes_stay_on_the_runtime() {
        for (method, path, bytes, expected) in [
            ("POST", "/refrain.v1.DecisionService/Check", 100, false),
            ("POST", "/refrain.v1.PreferenceService/ListEvents", 9, true),
            ("POST", "/v1/default/batch-check", 100, false),
            ("POST", "/v1/default/batch-check", 100_000, true),
            ("PATCH", "/v1/default/preferences", 100, false),
            ("POST", "/v1/check/preferences:query", 100, true),
            ("GET", "/console/person", 0, true),
            ("GET", "/livez", 0, false),
        ] {
            let request = Request::builder().method(method).uri(path);
            let request = request.body(Body::new(" ".repeat(bytes))).unwrap();
            let policy = crate::rpcs::policy(path);
            assert_eq!(is_offloaded(&request, policy), expected, "{method} {path}");
        }
    }
}
