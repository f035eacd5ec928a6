//! The result of a check, and the validation of the response that it comes from.

use std::fmt;

use refrain_proto::v1::{BatchCheckItem, CheckResponse, Decision, batch_check_item};

use super::error::{Error, Outcome};

/// A decision that permits processing.
///
/// An `Allowed` has only two sources: an ALLOW response from the cluster, or a local decision by a
/// gate with a valid lease. The client never creates one from a cached response, an error, a
/// timeout or an unrecognized decision value.
#[derive(Clone)]
pub struct Allowed(Box<CheckResponse>);

impl Allowed {
    /// Returns the full response.
    pub fn answer(&self) -> &CheckResponse {
        &self.0
    }

    /// Consumes `self` and returns the full response.
    pub fn into_answer(self) -> CheckResponse {
        *self.0
    }
}

/// The result of a check that does not permit processing.
#[derive(Debug, Clone)]
pub struct Denied {
    /// The DENY decision, or the error that prevented a decision.
    pub cause: Cause,
}

/// The cause of a denial.
#[derive(Clone)]
pub enum Cause {
    /// The cluster returned DENY.
    Decided(Box<CheckResponse>),
    /// The check failed with an error, so no decision was made. Checks fail closed, so the error is
    /// treated as a denial.
    Unanswered(Error),
}

impl fmt::Debug for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Allowed").field(&RedactedResponse(&self.0)).finish()
    }
}

impl fmt::Debug for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decided(response) => {
                f.debug_tuple("Decided").field(&RedactedResponse(response)).finish()
            }
            Self::Unanswered(error) => f.debug_tuple("Unanswered").field(error).finish(),
        }
    }
}

/// Formats a response with the stamp omitted, because the stamp contains subject tokens.
struct RedactedResponse<'a>(&'a CheckResponse);

impl fmt::Debug for RedactedResponse<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CheckResponse")
            .field("decision", &self.0.decision())
            .field("reason", &self.0.reason())
            .field("revision", &self.0.revision)
            .finish_non_exhaustive()
    }
}

impl Denied {
    /// Returns the error, if the check failed without a decision.
    pub fn error(&self) -> Option<&Error> {
        match &self.cause {
            Cause::Decided(_) => None,
            Cause::Unanswered(error) => Some(error),
        }
    }

    /// Returns the response, if the cluster made a decision.
    pub fn answer(&self) -> Option<&CheckResponse> {
        match &self.cause {
            Cause::Decided(answer) => Some(answer),
            Cause::Unanswered(_) => None,
        }
    }
}

impl From<Error> for Denied {
    fn from(error: Error) -> Self {
        Self { cause: Cause::Unanswered(error) }
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Cause::Decided(response) => write!(
                f,
                "denied at revision {}: {}",
                response.revision,
                response.reason().as_str_name()
            ),
            Cause::Unanswered(error) => {
                write!(f, "denied because no decision is available: {error}")
            }
        }
    }
}

impl std::error::Error for Denied {}

pub(super) fn evaluate_item(item: BatchCheckItem, min_revision: u64) -> Result<Allowed, Denied> {
    match item.result {
        Some(batch_check_item::Result::Ok(response)) => evaluate_response(response, min_revision),
        failed => Err(item_error(failed).into()),
    }
}

/// Returns the error of a batch item that has no response.
pub(super) fn item_error(result: Option<batch_check_item::Result>) -> Error {
    match result {
        Some(batch_check_item::Result::Error(error)) => Error::from_item(error),
        _ => protocol_error("a batch item has no result"),
    }
}

/// Validates a response and converts it to a result. This is the only function that constructs
/// `Allowed`.
pub(super) fn evaluate_response(
    response: CheckResponse,
    min_revision: u64,
) -> Result<Allowed, Denied> {
    let response = Box::new(response);
    if is_allowed(&response, min_revision)? {
        Ok(Allowed(response))
    } else {
        let cause = Cause::Decided(response);
        Err(Denied { cause })
    }
}

/// Validates a response, and returns whether it is an ALLOW.
pub(super) fn is_allowed(response: &CheckResponse, min_revision: u64) -> Result<bool, Error> {
    if response.revision < min_revision {
        return Err(protocol_error(&format!(
            "the response is at revision {}, older than the requested minimum of {min_revision}",
            response.revision
        )));
    }
    match response.decision() {
        Decision::Allow => Ok(true),
        Decision::Deny => Ok(false),
        Decision::Unspecified => Err(protocol_error("the response contains no decision")),
    }
}

pub(super) fn miscounted() -> Error {
    protocol_error("the number of results does not match the number of checks")
}

pub(super) fn protocol_error(message: &str) -> Error {
    Error::invalid_response(Outcome::NotApplied, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_stamp() {
        let response = CheckResponse {
            revision: 4_711,
            stamp: "header.claims.signature".to_owned(),
            ..CheckResponse::default()
        };
        let allowed = Allowed(Box::new(response.clone()));
        let denied = Denied { cause: Cause::Decided(Box::new(response)) };
        for printed in [format!("{allowed:?}"), format!("{denied:?}")] {
            assert!(printed.contains("revision: 4711"), "{printed}");
            assert!(!printed.contains("claims"), "{printed}");
        }
    }
}
