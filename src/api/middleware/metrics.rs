//! Request metrics, labeled by transport, API call and status.

use axum::http::Response;
use refrain_telemetry::metrics::{Call, Meters};
use tokio::time::Instant;
use tonic::Code;

use super::access::{CallName, CallPolicy};

/// The call label for requests that are not API calls, such as documentation, link pages and
/// unknown paths.
const OTHER: &str = "other";

/// Records the status and latency of a response.
pub fn record<B>(
    meters: &Meters,
    grpc: bool,
    policy: Option<&CallPolicy>,
    response: &Response<B>,
    started: Instant,
) {
    let (transport, call, code) = if grpc {
        let call = policy.map_or(OTHER, |policy| policy.call);
        let status = response.headers().get("grpc-status");
        let code = status.map_or(Code::Ok, |status| Code::from_bytes(status.as_bytes()));
        ("grpc", call, code_name(code).into())
    } else {
        let call = response.extensions().get::<CallName>();
        let call = call.map_or(OTHER, |CallName(call)| call);
        ("http", call, response.status().as_str().to_owned().into())
    };
    let call = Call { transport, call: call.to_owned(), code };
    meters.record_call(call, started.elapsed());
}

/// Returns the canonical name of a gRPC status code.
fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
