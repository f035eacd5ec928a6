//! Request tracing. Each span starts before authentication and ends after the last byte of the
//! response.
//!
//! gRPC spans are named after the service and method, and REST spans after the HTTP method and
//! route template. The raw path is never used, because it contains caller input. Spans record the
//! response status but no request content.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
};

use axum::{
    extract::{MatchedPath, Request as AxumRequest},
    http::{HeaderMap, Method, Request, Response},
};
use http_body::{Frame, SizeHint};
use refrain_telemetry::traces;
use tonic::{Code, Status, body::Body};
use tonic_types::StatusExt as _;
use tracing::Span;

use super::{
    ResponseFuture,
    access::{CallName, CallPolicy},
};

/// The OpenTelemetry placeholder for an unknown service or method.
const OTHER: &str = "_OTHER";

/// Response extension with the error reason of a failed REST call.
#[derive(Debug, Clone, Copy)]
pub struct ErrorReason(pub &'static str);

/// Starts the span for a request. Returns a disabled span if tracing is off or the request is a
/// probe or metrics scrape.
pub fn begin(request: &Request<Body>, grpc: bool, policy: Option<&CallPolicy>) -> Span {
    if !traces::enabled() || crate::ingress::is_probe(request.uri().path()) {
        return Span::none();
    }
    if !grpc {
        let method = method_label(request.method());
        let span = traces::call_span(request.headers(), method);
        traces::record(&span, "http.request.method", method);
        return span;
    }
    let call = policy.map(|policy| policy.call);
    let (service, method) = call.and_then(|name| name.split_once('/')).unzip();
    let service = service.map(|service| format!("refrain.v1.{service}"));
    let (service, method) = (service.as_deref().unwrap_or(OTHER), method.unwrap_or(OTHER));
    let span = traces::call_span(request.headers(), &format!("{service}/{method}"));
    traces::record_rpc(&span, service, method);
    span
}

/// Records the response status in the span, and keeps the span open until the response body ends.
pub async fn end(
    span: Span,
    grpc: bool,
    pending: ResponseFuture,
) -> Result<Response<Body>, Infallible> {
    let response = pending.await?;
    if grpc {
        record_grpc_status(&span, response.headers());
    } else {
        record_http_status(&span, &response);
    }
    Ok(response.map(|body| Body::new(TracedBody { body, span, grpc })))
}

/// Returns the name of a standard HTTP method. Any other method maps to `_OTHER`, because callers
/// can send arbitrary method names.
fn method_label(method: &Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "HEAD" => "HEAD",
        "POST" => "POST",
        "PUT" => "PUT",
        "PATCH" => "PATCH",
        "DELETE" => "DELETE",
        "OPTIONS" => "OPTIONS",
        _ => OTHER,
    }
}

/// Sets the name of a REST request's span to the matched route.
pub fn name_route(request: AxumRequest) -> AxumRequest {
    let span = traces::current();
    if !span.is_none()
        && let Some(route) = request.extensions().get::<MatchedPath>()
    {
        let (method, route) = (method_label(request.method()), route.as_str());
        traces::rename(&span, format!("{method} {route}"));
        traces::record(&span, "http.route", route);
    }
    request
}

/// Records the gRPC status from headers or trailers, if present.
fn record_grpc_status(span: &Span, headers: &HeaderMap) {
    let Some(status) = Status::from_header_map(headers) else {
        return;
    };
    let code = status.code();
    traces::record_number(span, "rpc.grpc.status_code", i64::from(i32::from(code)));
    if let Some(info) = status.get_details_error_info() {
        traces::record(span, "refrain.reason", &info.reason);
    }
    // OpenTelemetry's conventions mark a server span as failed only for server errors, not for
    // client errors.
    if matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    ) {
        traces::fail(span);
    }
}

fn record_http_status(span: &Span, response: &Response<Body>) {
    let status = response.status();
    traces::record_number(span, "http.response.status_code", i64::from(status.as_u16()));
    if let Some(CallName(call)) = response.extensions().get() {
        traces::record(span, "refrain.call", call);
    }
    if let Some(ErrorReason(reason)) = response.extensions().get() {
        traces::record(span, "refrain.reason", reason);
    }
    if status.is_server_error() {
        traces::fail(span);
    }
}

/// A response body that keeps the request's span open.
struct TracedBody {
    body: Body,
    span: Span,
    grpc: bool,
}

impl http_body::Body for TracedBody {
    type Data = <Body as http_body::Body>::Data;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Status>>> {
        let span = self.span.clone();
        // Streaming handlers run while the body is polled, so enter the span.
        let polled = span.in_scope(|| Pin::new(&mut self.body).poll_frame(cx));
        match &polled {
            Poll::Ready(Some(Ok(frame))) if self.grpc => {
                if let Some(trailers) = frame.trailers_ref() {
                    record_grpc_status(&self.span, trailers);
                }
            }
            Poll::Ready(Some(Err(_))) => traces::fail(&self.span),
            _ => {}
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
