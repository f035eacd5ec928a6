//! The mapping from each failure to its status code, reason, outcome and suggested next step.

use refrain_auth::AuthenticationError;
use refrain_authority::{AdminError, Unavailable, WriteError};
use refrain_domain::{Rejection, RejectionKind};
use refrain_feed::FeedError;
use tonic::Code;

use super::{Failure, Transport};

/// Whether a failed call may have changed any state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The call was not applied and never will be.
    NotApplied,
    /// Only the call's opt-outs were recorded.
    OptOutsTaken,
    /// The call may have been applied, or may be applied later.
    Unknown,
}

impl Outcome {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotApplied => "not_applied",
            Self::OptOutsTaken => "opt_outs_taken",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatusRow {
    pub code: Code,
    pub reason: &'static str,
    pub outcome: Outcome,
    pub what_to_do: &'static str,
    /// Whether `what_to_do` is a retry instruction for API clients, which the console replaces.
    pub retry_advice: bool,
}

pub const CORRECT: &str = "correct the request, or it will be rejected again";
const RESOLVE: &str =
    "resolve the problem described in the message, or the request will be rejected again";
pub const RETRY: &str = "retry with the same request_id, on this node or another one";
const REPORT: &str = "this is a bug in Refrain; report it and include the node's log";

/// Declares an error enum together with its status mapping.
///
/// Each variant lists its reason and message, optionally followed by a gRPC code and advice. The
/// defaults are `InvalidArgument` and the advice to correct the request.
macro_rules! failures {
    ($(#[$attribute:meta])* pub enum $name:ident {
        $($failure:ident $(($inner:ty))? $({ $field:ident })?
            $reason:literal ($($message:tt)+) $($code:ident $what_to_do:expr)?;)+
    }) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
        pub enum $name {
            $(#[error($($message)+)] $failure $(($inner))? $({ $field: String })?,)+
        }

        impl $name {
            pub fn row(&self) -> $crate::status::table::StatusRow {
                use $crate::status::table::StatusRow;
                match self {
                    $(Self::$failure { .. } => {
                        let row = StatusRow::invalid($reason);
                        $(let row = StatusRow::new(tonic::Code::$code, row.reason, $what_to_do);)?
                        row
                    })+
                }
            }
        }
    };
}
pub(super) use failures;

/// Maps an error type that is declared elsewhere to a `StatusRow`. The match arms before the first
/// `;` delegate to another mapping. Each remaining arm lists a gRPC code, a reason and advice for
/// the caller, optionally followed by a method that modifies the row.
macro_rules! rows {
    ($failure:expr $(, $other:pat => $row:expr)*;
        $($pattern:pat => $code:ident $reason:expr, $what_to_do:expr $(, $modifier:ident)?;)+
    ) => {
        match $failure {
            $($other => $row,)*
            $($pattern => StatusRow::new(Code::$code, $reason, $what_to_do)$(.$modifier())?,)+
        }
    };
}

impl StatusRow {
    /// Creates the row for a failure that had no effect.
    pub fn new(code: Code, reason: &'static str, what_to_do: &'static str) -> Self {
        Self { code, reason, outcome: Outcome::NotApplied, what_to_do, retry_advice: false }
    }

    pub fn invalid(reason: &'static str) -> Self {
        Self::new(Code::InvalidArgument, reason, CORRECT)
    }

    fn unknown(code: Code, what_to_do: &'static str) -> Self {
        Self { outcome: Outcome::Unknown, ..Self::new(code, "OUTCOME_UNKNOWN", what_to_do) }
    }

    /// Marks the advice as a retry instruction.
    fn retry(self) -> Self {
        Self { retry_advice: true, ..self }
    }

    /// Returns whether `what_to_do` adds nothing to the error message.
    pub fn has_generic_advice(&self) -> bool {
        [CORRECT, RESOLVE].contains(&self.what_to_do)
    }

    pub fn of(failure: &Failure) -> Self {
        match failure {
            Failure::Rejected(rejection) => rejection_row(rejection),
            Failure::Input(input) => input.row(),
            Failure::Transport(Transport::Broken) => {
                Self::unknown(Code::Unavailable, RETRY).retry()
            }
            Failure::Transport(transport) => transport.row(),
            Failure::Unavailable(cause) => unavailable(*cause),
            Failure::Unknown(cause) => Self::unknown(unavailable(*cause).code, RETRY).retry(),
            Failure::Feed(end) => feed(end),
            Failure::Admin(error) => admin_row(error),
            Failure::OptOutsTaken(partial) => Self {
                outcome: Outcome::OptOutsTaken,
                what_to_do: "fix the error and resend the request; the opt-outs that were already \
                    recorded remain in effect",
                retry_advice: false,
                ..Self::of(&partial.failure)
            },
            Failure::Partial(failure, _) => Self { outcome: Outcome::Unknown, ..Self::of(failure) },
            Failure::Panicked => {
                Self { reason: "INTERNAL", ..Self::unknown(Code::Internal, REPORT) }
            }
            Failure::Unauthenticated(AuthenticationError::IssuerUnavailable { .. }) => Self::new(
                Code::Unavailable,
                "ISSUER_AWAY",
                "try again shortly; if the error persists, check the node's log and verify that \
                 the node can reach the OIDC issuer",
            ),
            Failure::Unauthenticated(_) => Self::new(
                Code::Unauthenticated,
                "UNAUTHENTICATED",
                "send a valid access token as `authorization: Bearer TOKEN`. If the node has no \
                 principals (users or services) configured, connect from localhost, as root or as \
                 the node's user",
            ),
            Failure::Denied(_) => Self::new(
                Code::PermissionDenied,
                "PERMISSION_DENIED",
                "ask the cluster's operators to grant the missing permission",
            ),
            Failure::LimitExceeded(_) => Self::new(
                Code::ResourceExhausted,
                "PRINCIPAL_LIMIT",
                "wait for the delay given in the response and try again, or ask the cluster's \
                 operators to raise the limit",
            ),
            Failure::TooManySnapshots => Self::new(
                Code::ResourceExhausted,
                "TOO_MANY_SNAPSHOTS",
                "wait for another snapshot read to finish, or use another node",
            ),
            Failure::JournalKeyMissing => Self::new(
                Code::Unavailable,
                "JOURNAL_KEY_MISSING",
                "try again shortly, or use another node",
            ),
        }
    }
}

fn rejection_row(rejection: &Rejection) -> StatusRow {
    let reason = rejection.reason();
    if reason == "SETTINGS_CHANGED" {
        return StatusRow::new(Code::Unavailable, reason, RETRY).retry();
    }
    // `STATE_INCONSISTENT` is the only rejection that indicates a bug. Match on the reason code,
    // because the enum variant is lost when another node relays the rejection.
    if reason == "STATE_INCONSISTENT" {
        return StatusRow::new(Code::Internal, reason, REPORT);
    }
    rows! { rejection.kind();
        RejectionKind::Invalid => InvalidArgument reason, CORRECT;
        RejectionKind::NotFound => NotFound reason, "check the name or ID for typos; purposes and \
            namespaces must be registered before use";
        RejectionKind::AlreadyExists => AlreadyExists reason,
            "use a new request_id for each distinct request";
        RejectionKind::Precondition => FailedPrecondition reason, RESOLVE;
        RejectionKind::OutOfRange => OutOfRange reason,
            "resume from earliest_revision, or start from a snapshot";
        RejectionKind::Exhausted => ResourceExhausted reason,
            "wait and retry with the same request_id", retry;
    }
}

fn unavailable(cause: Unavailable) -> StatusRow {
    let reason = cause.reason();
    rows! { cause;
        Unavailable::NoQuorum => Unavailable reason,
            "retry on another node; if all nodes return this error, bring a majority of the \
             voters back online", retry;
        Unavailable::Starting
        | Unavailable::Replaying
        | Unavailable::Recovering
        | Unavailable::Draining
        | Unavailable::LeaderLost => Unavailable reason, RETRY, retry;
        Unavailable::StorageFailed | Unavailable::DiskStalled => Unavailable reason,
            "use another node, and check this node's log and disk";
        Unavailable::WaitingForCluster => Unavailable reason,
            "use another node, or add this one with `refrain cluster add`";
        Unavailable::TokenKeyMismatch => Unavailable reason,
            "send requests to another node, and restart the node that returned this error with \
             the cluster's token key";
        Unavailable::DiskNearlyFull => Unavailable reason,
            "send requests to another node, and free up disk space on the node that returned this \
             error";
        Unavailable::ClockAhead => Unavailable reason,
            "correct the leader's clock and retry with the same request_id; the leader also tries \
             to transfer leadership to another node", retry;
        Unavailable::Removed => Unavailable reason, "use another node; this node has been removed \
             from the cluster";
        Unavailable::Deadline => DeadlineExceeded reason,
            "retry with the same request_id and a longer deadline", retry;
        Unavailable::EvidenceKeyUnavailable => Unavailable reason,
            "start any nodes that are down and retry; run `refrain cluster status` to check \
             whether any encryption keys for consent evidence have been lost", retry;
        Unavailable::SealingKeyChanged => Unavailable reason,
            "use another node, and restart this one with its original sealing key; `refrain \
             cluster status` shows how to continue without that key";
        Unavailable::SpoolFull => Unavailable reason,
            "retry on another node; this node will replay its spooled opt-outs when quorum is \
             restored", retry;
        Unavailable::Overloaded => ResourceExhausted reason,
            "wait and retry with the same request_id, or use another node", retry;
    }
}

fn feed(end: &FeedError) -> StatusRow {
    rows! { end,
        FeedError::Compacted { .. } =>
            rejection_row(&Rejection::RevisionCompacted { asked: 0, earliest: 0 }),
        FeedError::Deadline => unavailable(Unavailable::Deadline);
        FeedError::Stopping => Unavailable Unavailable::Draining.reason(),
            "resume on another node, starting after the last revision received";
        FeedError::StatisticsNotReady { .. } => Unavailable "STATISTICS_NOT_READY",
            "wait until the node has caught up, or use another node";
        FeedError::Removed => NotFound "EVENT_REMOVED",
            "none; a receipt that was issued before the removal still verifies";
        FeedError::Unreadable => DataLoss "JOURNAL_UNREADABLE",
            "use another node, and check this node's log";
    }
}

fn write_row(error: &WriteError) -> StatusRow {
    match error {
        WriteError::Rejected(rejection) => rejection_row(rejection),
        WriteError::NotApplied { cause } => unavailable(*cause),
        WriteError::Unknown { cause } => StatusRow::unknown(
            unavailable(*cause).code,
            "check `refrain cluster status`, and try again if the change was not applied",
        ),
    }
}

fn admin_row(error: &AdminError) -> StatusRow {
    rows! { error, AdminError::Write(error) => write_row(error);
        AdminError::NodeUnknown { .. } => NotFound "NODE_UNKNOWN", CORRECT;
        AdminError::NodeAmbiguous { .. } => InvalidArgument "NODE_AMBIGUOUS", CORRECT;
        AdminError::AddressInvalid { .. } => InvalidArgument "ADDRESS_INVALID", CORRECT;
        AdminError::Unreachable { .. } => Unavailable "NODE_UNREACHABLE",
            "start the node or correct the address, then try again";
        AdminError::OtherCluster { .. } => FailedPrecondition "OTHER_CLUSTER",
            "find out which cluster has your data before you change either";
        AdminError::ClusterExists => FailedPrecondition "CLUSTER_EXISTS",
            "add the node to the running cluster with `refrain cluster add`";
        AdminError::KeyShared { .. } => FailedPrecondition "KEY_SHARED",
            "give the nodes separate token, peer and link keys";
        AdminError::TokenKeyDiffers { .. } => FailedPrecondition "TOKEN_KEY_MISMATCH",
            "start the node with the cluster's token key";
        AdminError::FeatureLevelTooLow { .. } => FailedPrecondition "FEATURE_LEVEL_TOO_LOW",
            "upgrade Refrain on the node first";
        AdminError::JournalAtRisk => FailedPrecondition "JOURNAL_AT_RISK",
            "wait until more voters have a complete copy of the journal, or force the removal and \
             risk losing journal events";
        AdminError::LastVoter => FailedPrecondition "LAST_VOTER", "add another voter first";
        AdminError::NotAVoter { .. } => FailedPrecondition "NOT_A_VOTER", "specify a voting member";
        AdminError::NotCaughtUp { .. } => FailedPrecondition "NOT_CAUGHT_UP",
            "wait for the node to catch up, then run `refrain cluster add` again";
        AdminError::AddressTaken { .. } => FailedPrecondition "ADDRESS_TAKEN",
            "remove the old member, whose data directory was wiped, and then add the node again";
        AdminError::NodeDuplicated { .. } => FailedPrecondition "NODE_DUPLICATED",
            "stop the node that runs on a copied data directory";
        AdminError::NoOtherVoter => FailedPrecondition "NO_OTHER_VOTER", "add another voter first";
        AdminError::TransferFailed { .. } => Aborted "TRANSFER_FAILED",
            "check `refrain cluster status` and try again";
        AdminError::TooManyMembers => FailedPrecondition "TOO_MANY_MEMBERS",
            "remove a member first";
        AdminError::ChangeInProgress => Aborted "CHANGE_IN_PROGRESS",
            "try again after the current membership change completes";
    }
}
