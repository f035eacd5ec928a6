//! Errors as problem details (RFC 9457), derived from the same table as gRPC statuses.

use std::collections::BTreeMap;

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde::Serialize;

use super::super::{
    status::{Failure, FailureInfo},
    trace::ErrorReason,
};
use crate::limits::OVERLOAD_RETRY_AFTER;

const PROBLEM_JSON: &str = "application/problem+json";

/// The body of a REST error response. If a check returns an error, the caller must treat it as a
/// denial.
#[derive(Debug, Serialize)]
pub(super) struct Problem {
    /// `urn:refrain:` followed by the reason.
    r#type: String,
    /// The reason in human-readable form.
    title: String,
    /// The HTTP status.
    status: u16,
    /// The error message. Never contains an identifier.
    detail: String,
    /// The stable error reason, the same as in gRPC's `google.rpc.ErrorInfo`.
    reason: &'static str,
    /// The effect of the request:
    ///
    /// - `not_applied`: the request was not applied and never will be.
    /// - `opt_outs_taken`: only the opt-outs in the request were recorded.
    /// - `unknown`: the request may have been applied. Retry it with the same `Idempotency-Key`.
    outcome: &'static str,
    /// Always `deny`, for every kind of call. A script that tests for `decision == "deny"` then
    /// treats an error as a denial.
    decision: &'static str,
    /// The suggested next step.
    what_to_do: &'static str,
    /// Machine-readable details with stable names, such as `earliest_revision` or
    /// `schema_version_needed`.
    #[serde(flatten)]
    details: BTreeMap<&'static str, String>,
}

impl Problem {
    pub(super) fn of(failure: &Failure) -> Self {
        let FailureInfo { status, reason, outcome, what_to_do, details, .. } = failure.info();
        Self {
            r#type: format!("urn:refrain:{reason}"),
            title: title(reason),
            status: status.as_u16(),
            detail: failure.to_string(),
            reason,
            outcome,
            decision: "deny",
            what_to_do,
            details: details.into_iter().collect(),
        }
    }
}

/// Converts a reason such as `PURPOSE_UNKNOWN` to a title such as `Purpose unknown`.
fn title(reason: &str) -> String {
    let (first, rest) = reason.split_at(1);
    format!("{first}{}", rest.to_lowercase().replace('_', " "))
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let problem = Problem::of(&self);
        let status = StatusCode::from_u16(problem.status).unwrap_or_default();
        // Serialization cannot fail, because the problem contains only strings and a number.
        let text = serde_json::to_vec(&problem).unwrap_or_default();
        let headers = [(header::CONTENT_TYPE, PROBLEM_JSON), (header::CACHE_CONTROL, "no-store")];
        let mut response = (status, headers, text).into_response();
        response.extensions_mut().insert(ErrorReason(problem.reason));
        let extra_header = match status {
            StatusCode::UNAUTHORIZED => {
                Some((header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")))
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                let wait = self.retry_after().unwrap_or(OVERLOAD_RETRY_AFTER);
                // Round up to whole seconds, with a minimum of one.
                let seconds = wait.as_millis().div_ceil(1_000).max(1);
                let seconds = u64::try_from(seconds).unwrap_or(u64::MAX);
                Some((header::RETRY_AFTER, seconds.into()))
            }
            _ => None,
        };
        response.headers_mut().extend(extra_header);
        response
    }
}
