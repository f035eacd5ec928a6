//! HTTP status mapping. The HTTP status is normally derived from the gRPC code. Some error reasons
//! map to a more specific HTTP status.

use axum::http::StatusCode;
use tonic::Code;

use super::{Failure, table::StatusRow};

/// The transport-independent description of a failure that is returned to the caller.
pub struct FailureInfo {
    pub status: StatusCode,
    pub reason: &'static str,
    /// `not_applied`, `opt_outs_taken` or `unknown`.
    pub outcome: &'static str,
    pub what_to_do: &'static str,
    pub generic_advice: bool,
    pub retry_advice: bool,
    /// Machine-readable details with stable names.
    pub details: Vec<(&'static str, String)>,
}

impl Failure {
    pub fn info(&self) -> FailureInfo {
        let row = StatusRow::of(self);
        FailureInfo {
            status: http_status(row.code, row.reason),
            reason: row.reason,
            outcome: row.outcome.as_str(),
            what_to_do: row.what_to_do,
            generic_advice: row.has_generic_advice(),
            retry_advice: row.retry_advice,
            details: self.details(),
        }
    }
}

pub fn http_status(code: Code, reason: &str) -> StatusCode {
    match reason {
        "EVIDENCE_REQUIRED" | "EVIDENCE_INVALID" => StatusCode::UNPROCESSABLE_ENTITY,
        "SUBJECT_CHANGED" => StatusCode::PRECONDITION_FAILED,
        "METHOD_NOT_ALLOWED" => StatusCode::METHOD_NOT_ALLOWED,
        "MESSAGE_TOO_LARGE" => StatusCode::PAYLOAD_TOO_LARGE,
        "MESSAGE_SLOW" => StatusCode::REQUEST_TIMEOUT,
        "MEDIA_TYPE_UNKNOWN" | "ENCODING_UNKNOWN" => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        _ => status_for_code(code),
    }
}

fn status_for_code(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
        // Compacted revisions are permanently unavailable.
        Code::OutOfRange => StatusCode::GONE,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        // No failure maps to `Ok`. If one ever does, it must still be reported as an error.
        Code::Ok | Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}
