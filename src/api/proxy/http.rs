//! The `/authorize/{rule}` endpoint for nginx's `auth_request`, Traefik's `forwardAuth` and Caddy's
//! `forward_auth`. Any 2xx status allows the request.

use axum::{
    Extension, Router,
    extract::{Path, State},
    http::{HeaderMap, Request, StatusCode, Uri, header},
    response::{AppendHeaders, IntoResponse as _, Response},
    routing::get,
};
use refrain_proto::v1::CheckRequest;

use super::{Decider, ProxiedRequest, authorize};
use crate::{Api, Call, middleware::access::is_proxy_header, rpcs::ApiRequest as _};

/// The headers of the end user's original request to the proxy.
#[derive(Clone)]
struct VisitorHeaders(HeaderMap);

/// Moves the end user's headers out of an `/authorize` request and into a request extension. A
/// proxy copies the end user's headers into its authorization request. These headers must not
/// influence how the node handles the request. For example, a gRPC content type would make the node
/// return errors with HTTP status 200, which the proxy would treat as permission to proceed.
pub fn isolate_visitor_headers<T>(request: &mut Request<T>) {
    if !request.uri().path().starts_with("/authorize") {
        return;
    }
    let mut visitor = std::mem::take(request.headers_mut());
    let own = request.headers_mut();
    own.extend(visitor.remove("refrain-authorization").map(|value| (header::AUTHORIZATION, value)));
    // Keep the headers that indicate forwarding, so that a forwarded request is never authenticated
    // as `local`. The three headers below are exceptions. Traefik and Caddy add them to describe
    // the original request, so they do not indicate that the authorization request was forwarded.
    let describes_original =
        |name: &str| matches!(name, "x-forwarded-uri" | "x-forwarded-method" | "x-forwarded-host");
    let proxy_headers = visitor
        .iter()
        .filter(|(name, _)| is_proxy_header(name.as_str()) && !describes_original(name.as_str()));
    own.extend(proxy_headers.map(|(name, value)| (name.clone(), value.clone())));
    request.extensions_mut().insert(VisitorHeaders(visitor));
}

pub fn routes(api: Api) -> Router {
    let handler = CheckRequest::POLICY.guard(get(handle_on_node));
    Router::new().route("/authorize/{rule}", handler).with_state(api)
}

async fn handle_on_node(
    State(api): State<Api>,
    call: Call,
    Path(rule): Path<String>,
    uri: Uri,
    Extension(VisitorHeaders(headers)): Extension<VisitorHeaders>,
) -> Response {
    handle(&(&api, call), &rule, &uri, &headers).await
}

/// Returns 200 to allow the request and 403 to deny it. By default, a node that cannot make a
/// decision also returns 403. If the query string of `uri` contains `unavailable=503`, the node
/// returns 503 instead, so that the proxy can try another node.
pub async fn handle(
    decider: &impl Decider,
    rule: &str,
    uri: &Uri,
    headers: &HeaderMap,
) -> Response {
    // Use the last value, which is the one that the proxy added. Any earlier value could have come
    // from the end user.
    let target = headers.get_all("x-forwarded-uri").iter().next_back();
    let target = target.and_then(|value| str::from_utf8(value.as_bytes()).ok());
    let request = ProxiedRequest { headers, target: target.unwrap_or_default() };
    match authorize(decider, rule, &request).await {
        Ok(approval) => {
            let headers = approval.headers().chain([("cache-control", "no-store")]);
            AppendHeaders(headers).into_response()
        }
        Err(denial) => {
            let mut options = uri.query().unwrap_or_default().split('&');
            let status = if denial.unavailable && options.any(|option| option == "unavailable=503")
            {
                StatusCode::SERVICE_UNAVAILABLE
            } else {
                StatusCode::FORBIDDEN
            };
            (status, denial.headers(), denial.body(status)).into_response()
        }
    }
}
