//! Error types for unavailable nodes, failed writes and failed cluster administration.

use refrain_domain::Rejection;
use serde::{Deserialize, Serialize};
use tonic::Status;

/// Defines [`Unavailable`] from rows of variant name, stable reason code and error message.
macro_rules! unavailable {
    ($count:literal: $($name:ident = $reason:literal, $message:literal;)+) => {
        /// The reason why a node cannot serve a request right now.
        ///
        /// The request normally had no effect. If this error is wrapped in [`WriteError::Unknown`],
        /// the request may have been applied.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
        pub enum Unavailable {
            $(#[error($message)] $name,)+
        }

        impl Unavailable {
            pub const ALL: [Self; $count] = [$(Self::$name),+];

            /// Returns the stable reason code, such as `NO_QUORUM`.
            pub fn reason(self) -> &'static str {
                match self {
                    $(Self::$name => $reason,)+
                }
            }

            pub fn from_reason(reason: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|one| one.reason() == reason)
            }

            /// Parses the reason with which the presumed leader rejected a request. If that node
            /// has lost its data, this node is still a member, but has no leader.
            pub(crate) fn from_leader(reason: &str) -> Option<Self> {
                match Self::from_reason(reason)? {
                    Self::WaitingForCluster => Some(Self::NoQuorum),
                    cause => Some(cause),
                }
            }
        }
    };
}

unavailable! { 18:
    NoQuorum = "NO_QUORUM", "a majority of the voters is unreachable";
    Starting = "STARTING", "the node is starting";
    Replaying = "REPLAYING", "the node is still catching up on the log";
    Recovering = "RECOVERING", "the node has lost part of its log and is recovering it from its \
         peers";
    Draining = "DRAINING", "the node is shutting down";
    WaitingForCluster = "WAITING_FOR_CLUSTER",
        "the node is waiting to be added to a cluster";
    TokenKeyMismatch = "TOKEN_KEY_MISMATCH", "the node's token key does not match the cluster's token key";
    DiskNearlyFull = "DISK_NEARLY_FULL", "the node's disk is nearly full";
    ClockAhead = "CLOCK_AHEAD", "the leader's clock is too far ahead of the other members' clocks";
    Removed = "REMOVED", "the node was removed from the cluster";
    Deadline = "DEADLINE", "the deadline was exceeded";
    LeaderLost = "LEADER_LOST", "the leader changed or became unreachable";
    Overloaded = "OVERLOADED", "the node is overloaded";
    SpoolFull = "KEPT_FULL", "a majority of the voters is unreachable, and the opt-out spool is \
         full";
    EvidenceKeyUnavailable = "SEALER_AWAY", "no reachable node has the key to decrypt this \
        consent evidence";
    SealingKeyChanged = "SEALING_KEY_CHANGED", "the node cannot decrypt its earlier consent \
        evidence, so it accepts no new evidence";
    StorageFailed = "STORAGE_FAILED", "the node's storage has failed";
    DiskStalled = "DISK_STALLED", "the node's disk has stopped completing writes";
}

/// A node's readiness, with the reason if it is unready or degraded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Health {
    /// Whether the node can serve checks.
    pub ready: bool,
    /// `ok`, or a reason such as `no_quorum`. A ready node that is low on disk space reports
    /// `disk_nearly_full`.
    pub reason: String,
    /// Whether the node accepts opt-outs from unsubscribe links and browser signals. It can either
    /// commit them or spool them to disk for later.
    pub accepts_opt_outs: bool,
}

impl Health {
    /// Returns the health of a node that can serve checks but is otherwise impaired by `cause`.
    pub fn degraded(cause: Unavailable) -> Self {
        Self { ready: true, reason: cause.reason().to_ascii_lowercase(), accepts_opt_outs: true }
    }
}

impl From<Result<(), Unavailable>> for Health {
    fn from(result: Result<(), Unavailable>) -> Self {
        let reason = result.map_or_else(Unavailable::reason, |()| "OK");
        Self {
            ready: result.is_ok(),
            reason: reason.to_ascii_lowercase(),
            accepts_opt_outs: result.is_ok(),
        }
    }
}

/// The error returned by a write.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The state machine rejected the write, so it had no effect.
    #[error("{0}")]
    Rejected(#[from] Rejection),
    /// The write was never proposed, so it had no effect.
    #[error("{cause}")]
    NotApplied { cause: Unavailable },
    /// The outcome is unknown: the write may have been applied, or may still be applied later.
    #[error("{cause}; the change may or may not have been applied")]
    Unknown { cause: Unavailable },
}

impl WriteError {
    pub(super) fn not_applied(cause: Unavailable) -> Self {
        Self::NotApplied { cause }
    }

    pub(super) fn unknown(cause: Unavailable) -> Self {
        Self::Unknown { cause }
    }
}

/// The error returned by a cluster administration request. A rejected request has no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AdminError {
    /// An underlying write failed. This variant has its own encoding in the peer protocol.
    #[error("{0}")]
    #[serde(skip)]
    Write(#[from] WriteError),
    #[error("no member has the ID `{id}`: see `refrain cluster status`")]
    NodeUnknown { id: String },
    #[error("the ID prefix `{id}` matches several members: specify more digits")]
    NodeAmbiguous { id: String },
    #[error(
        "the address `{address}` is not of the form `host:port`: specify the node's peer address"
    )]
    AddressInvalid { address: String },
    #[error(
        "the node at {address} is unreachable ({why}): check that it is running and that this is \
         its peer address"
    )]
    Unreachable { address: String, why: String },
    #[error(
        "the node at {address} belongs to another cluster, which may be the one with your data: \
         compare `refrain cluster status` on both nodes, and follow \"Two clusters\" in the \
         operations guide"
    )]
    OtherCluster { address: String },
    #[error(
        "the node at {address} has a different token key: restart the node with the cluster's \
         token key"
    )]
    TokenKeyDiffers { address: String },
    #[error(
        "the node at {address} supports feature level {known}, but level {needed} is required: \
         upgrade that node first, as the upgrade guide describes for your feature level"
    )]
    FeatureLevelTooLow { address: String, known: u32, needed: u32 },
    #[error(
        "removing this node would leave no majority of voters with a complete copy of the \
         journal: wait for the remaining voters to fetch the journal, or use --force and risk \
         losing journal events"
    )]
    JournalAtRisk,
    #[error("cannot remove the last voter: add another voter first")]
    LastVoter,
    #[error("the member `{id}` is not a voter: leadership can only be transferred to a voter")]
    NotAVoter { id: String },
    /// The learner is too far behind. Promoting it could stall the cluster.
    #[error(
        "the node `{id}` is not catching up and remains a learner: check it with `refrain cluster \
         status`, then run `refrain cluster add` again or remove the node"
    )]
    NotCaughtUp { id: String },
    #[error(
        "the address {address} is registered to member `{id}`, but a different node is now \
         running at that address; if the member's data directory was wiped, run `refrain cluster \
         remove {id}` first"
    )]
    AddressTaken { address: String, id: String },
    #[error(
        "the member `{id}` is still running at {address}, so this node uses a copy of its data \
         directory: stop the copy, and add a node with an empty data directory"
    )]
    NodeDuplicated { id: String, address: String },
    #[error("there is no other voter to transfer leadership to")]
    NoOtherVoter,
    #[error(
        "leadership was not transferred to `{id}`: check that the node is running and has caught \
         up, and that its disk is not stalled"
    )]
    TransferFailed { id: String },
    #[error("the cluster already has the maximum of 256 members: remove one first")]
    TooManyMembers,
    #[error("another membership change is in progress: wait for it to finish")]
    ChangeInProgress,
    #[error(
        "a running cluster has a member at this node's address, and a new cluster would allow \
         everyone: run `refrain cluster status` against one of the other nodes"
    )]
    ClusterExists,
    #[error(
        "a new cluster needs a {key} key that differs from its token key: create one with `openssl \
         rand -hex 32`, set `{key}_key_file` on every node, and restart the nodes"
    )]
    KeyShared { key: String },
}

impl AdminError {
    pub(super) fn unreachable(address: &str, status: &Status) -> Self {
        Self::Unreachable { address: address.to_owned(), why: status.message().to_owned() }
    }
}

impl From<Unavailable> for AdminError {
    fn from(cause: Unavailable) -> Self {
        Self::Write(WriteError::not_applied(cause))
    }
}
