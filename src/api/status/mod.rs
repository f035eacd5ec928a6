//! API errors and their mapping to gRPC and HTTP statuses.

mod http;
pub mod input;
mod table;
#[cfg(test)]
mod tests;
mod transport;

use std::{collections::HashMap, time::Duration};

use refrain_auth::{AuthenticationError, PermissionDenied, RateLimitExceeded};
use refrain_authority::{AccessError, AdminError, Unavailable, WriteError};
use refrain_domain::{PurposeName, Recorded, Rejection};
use refrain_feed::FeedError;
use refrain_proto::v1::{BatchWriteError, Decision, ItemError};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use self::table::StatusRow;
use crate::limits::OVERLOAD_RETRY_AFTER;

pub use self::{
    http::{FailureInfo, http_status},
    input::Input,
    transport::Transport,
};

/// The `domain` of every `google.rpc.ErrorInfo` that Refrain returns.
const DOMAIN: &str = "refrain";

/// The error of a failed API call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Rejected(#[from] Rejection),
    #[error("{0}")]
    Input(#[from] Input),
    #[error("{0}")]
    Unauthenticated(#[from] AuthenticationError),
    #[error("{0}")]
    Denied(#[from] PermissionDenied),
    #[error("{0}")]
    LimitExceeded(#[from] RateLimitExceeded),
    /// The node cannot serve the request. The request had no effect.
    #[error("{0}")]
    Unavailable(#[from] Unavailable),
    /// The outcome is unknown: the write may have been applied.
    #[error("{0}; the change may have been applied")]
    Unknown(Unavailable),
    #[error("{0}")]
    Feed(#[from] FeedError),
    #[error("{0}")]
    Admin(#[from] AdminError),
    #[error("{0}")]
    Transport(#[from] Transport),
    #[error("too many concurrent snapshot reads on this node")]
    TooManySnapshots,
    #[error(
        "this node's checkpoint signing key is not registered yet; registration is automatic, so \
         try again shortly"
    )]
    JournalKeyMissing,
    /// The request failed, but its opt-outs were recorded.
    #[error("{0}")]
    OptOutsTaken(Box<OptOutsTaken>),
    /// A multi-step call failed after some steps had completed.
    #[error("{0}; the call partially succeeded: {1}")]
    Partial(Box<Failure>, &'static str),
    #[error("the call failed with an internal error")]
    Panicked,
}

/// Details of a failed request whose opt-outs were still recorded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{failure}; only the opt-outs for {} were recorded{}", .purposes.join(", "), scope(.identifiers))]
pub struct OptOutsTaken {
    pub failure: Failure,
    event_id: String,
    revision: u64,
    purposes: Vec<String>,
    /// The positions of the identifiers that were recorded, or none if all of them were.
    identifiers: Vec<u32>,
}

fn join(positions: &[u32], separator: &str) -> String {
    positions.iter().map(u32::to_string).collect::<Vec<_>>().join(separator)
}

fn scope(positions: &[u32]) -> String {
    if positions.is_empty() {
        return String::new();
    }
    let positions = join(positions, ", ");
    format!(
        ", and only for the identifiers at these positions, counted from 1: {positions}; correct \
         the others if necessary, and send them in another request"
    )
}

impl OptOutsTaken {
    pub fn wrap(failure: Failure, recorded: &Recorded, purposes: &[PurposeName]) -> Failure {
        Self::wrap_some(failure, recorded, purposes, &[], 0)
    }

    /// Like [`Self::wrap`], if only the identifiers at `positions` out of `total` were recorded.
    pub fn wrap_some(
        failure: Failure,
        recorded: &Recorded,
        purposes: &[PurposeName],
        positions: &[usize],
        total: usize,
    ) -> Failure {
        let listed = positions.iter().filter(|_| positions.len() < total);
        Failure::OptOutsTaken(Box::new(Self {
            identifiers: listed.filter_map(|position| u32::try_from(*position).ok()).collect(),
            failure,
            event_id: recorded.event_id.to_string(),
            revision: recorded.revision,
            purposes: purposes.iter().map(PurposeName::to_string).collect(),
        }))
    }
}

impl Failure {
    /// Returns machine-readable details with stable names.
    pub fn details(&self) -> Vec<(&'static str, String)> {
        if let Self::OptOutsTaken(partial) = self {
            let mut details = partial.failure.details();
            details.extend([
                ("opted_out", partial.purposes.join(",")),
                ("event_id", partial.event_id.clone()),
                ("revision", partial.revision.to_string()),
            ]);
            if !partial.identifiers.is_empty() {
                details.push(("recorded_identifiers", join(&partial.identifiers, ",")));
            }
            return details;
        }
        self.detail().into_iter().collect()
    }

    /// Returns how long the caller should wait before retrying after a rate limit or overload
    /// error.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::LimitExceeded(exceeded) => Some(exceeded.retry_after),
            Self::Partial(failure, _) => failure.retry_after(),
            Self::OptOutsTaken(partial) => partial.failure.retry_after(),
            _ => {
                let exhausted = StatusRow::of(self).code == Code::ResourceExhausted;
                exhausted.then_some(OVERLOAD_RETRY_AFTER)
            }
        }
    }

    /// Returns the purpose or namespace that is not registered.
    fn unknown_name(&self) -> Option<&str> {
        match self {
            Self::Partial(failure, _) => failure.unknown_name(),
            Self::OptOutsTaken(partial) => partial.failure.unknown_name(),
            Self::Rejected(
                Rejection::PurposeUnknown { purpose: name }
                | Rejection::NamespaceUnknown { namespace: name },
            ) => Some(name),
            // The peer protocol relays a rejection without its fields.
            Self::Rejected(Rejection::Relayed {
                reason: "PURPOSE_UNKNOWN" | "NAMESPACE_UNKNOWN",
                message,
                ..
            }) => message.split('`').nth(1),
            _ => None,
        }
    }

    /// Returns the identifier type that the namespace does not declare, unless the rejection omits
    /// the name because it could be an identifier.
    fn undeclared_type(&self) -> Option<&str> {
        match self {
            Self::Partial(failure, _) => failure.undeclared_type(),
            Self::OptOutsTaken(partial) => partial.failure.undeclared_type(),
            Self::Rejected(Rejection::IdentifierTypeUndeclared { which, .. }) => {
                which.split('`').nth(1)
            }
            _ => None,
        }
    }

    fn detail(&self) -> Option<(&'static str, String)> {
        match self {
            Self::Unknown(cause)
            | Self::Admin(AdminError::Write(WriteError::Unknown { cause })) => {
                Some(("why", cause.reason().to_owned()))
            }
            Self::Partial(failure, _) => failure.detail(),
            Self::Feed(FeedError::Compacted { earliest, .. })
            | Self::Rejected(Rejection::RevisionCompacted { earliest, .. }) => {
                Some(("earliest_revision", earliest.to_string()))
            }
            Self::Rejected(Rejection::SchemaTooOld { needed, .. }) => {
                Some(("schema_version_needed", needed.to_string()))
            }
            _ => None,
        }
    }
}

impl From<AccessError> for Failure {
    fn from(error: AccessError) -> Self {
        match error {
            AccessError::Denied(denied) => Self::Denied(denied),
            AccessError::Rejected(rejection) => Self::Rejected(rejection),
            AccessError::Unavailable(cause) => Self::Unavailable(cause),
            AccessError::Unknown(cause) => Self::Unknown(cause),
        }
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        AccessError::from(error).into()
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let row = StatusRow::of(&failure);
        let metadata = [
            ("outcome", row.outcome.as_str().to_owned()),
            ("what_to_do", row.what_to_do.to_owned()),
            ("generic_advice", row.has_generic_advice().to_string()),
        ];
        let name = failure.unknown_name().map(|name| ("unknown_name", name.to_owned()));
        let undeclared = failure.undeclared_type().map(|name| ("undeclared_type", name.to_owned()));
        let metadata: HashMap<String, String> = metadata
            .into_iter()
            .chain(name)
            .chain(undeclared)
            .chain(failure.details())
            .map(|(key, value)| (key.to_owned(), value))
            .collect();
        let mut details = ErrorDetails::with_error_info(row.reason, DOMAIN, metadata);
        if let Some(wait) = failure.retry_after() {
            details.set_retry_info(Some(wait));
        }
        Status::with_error_details(row.code, failure.to_string(), details)
    }
}

impl From<Failure> for ItemError {
    fn from(failure: Failure) -> Self {
        let row = StatusRow::of(&failure);
        Self {
            code: row.code.into(),
            reason: row.reason.to_owned(),
            message: failure.to_string(),
            decision: Decision::Deny.into(),
        }
    }
}

impl From<Failure> for BatchWriteError {
    fn from(failure: Failure) -> Self {
        let row = StatusRow::of(&failure);
        let mut error = Self {
            code: row.code.into(),
            reason: row.reason.to_owned(),
            message: failure.to_string(),
            outcome: row.outcome.as_str().to_owned(),
            retry_after_ms: failure
                .retry_after()
                .map_or(0, |wait| u32::try_from(wait.as_millis()).unwrap_or(u32::MAX)),
            ..Self::default()
        };
        if let Failure::OptOutsTaken(partial) = failure {
            error.event_id = partial.event_id;
            error.revision = partial.revision;
            error.opted_out = partial.purposes;
            error.recorded_identifiers = partial.identifiers;
        }
        error
    }
}
