//! The policy of an API call: its concurrency pool, streaming mode, placement and permissions.
//! [`crate::rpcs`] assigns one to each RPC.

use refrain_auth::Permission;

pub(crate) const GRPC_PREFIX: &str = "/refrain.v1.";

/// The middleware's rules for an API call.
///
/// REST routes and console pages use the name and the permissions. They are admitted before they
/// are routed, so their path determines their pool and placement.
#[derive(Debug, Clone, Copy)]
pub struct CallPolicy {
    /// The call's `Service/Method` name, used as its metric label.
    pub call: &'static str,
    /// The caller needs at least one of these permissions, in any scope.
    pub permissions: &'static [Permission],
    pub(crate) pool: PoolKind,
    pub(crate) streaming: Streaming,
    pub(crate) placement: Placement,
}

/// The concurrency limit that a call counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PoolKind {
    /// Ordinary calls, which release their permit when the response starts.
    Calls,
    /// Lease renewals, which are also exempt from rate limits. Writes can be waiting for a gate to
    /// renew its lease, so delaying a renewal would delay those writes.
    Renewals,
    /// Long-lived calls. They have a separate limit, so that idle streams cannot starve checks.
    Streams,
    /// Like `Streams`, but counted against the principal's limit on watches.
    Watches,
    /// Long-lived calls with a limit of their own, so that watchers cannot block backups and gates.
    Transfers,
}

impl PoolKind {
    /// Returns whether the response body holds the permit, runs in time slices, and ends when the
    /// caller's credentials become invalid.
    pub(crate) const fn is_long_lived(self) -> bool {
        matches!(self, Self::Streams | Self::Watches | Self::Transfers)
    }
}

/// The directions in which a call streams, and the queue in which it waits after a time slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Streaming {
    Unary,
    /// A request stream with a single response.
    Upload,
    /// Request and response streams. They are latency-sensitive, so each call has its own queue.
    Duplex,
    /// A response stream in the queue of watches and exports.
    Feed,
    /// A response stream in the queue of backups and gate snapshots.
    Transfer,
    /// A response stream of small progress messages, which needs no time slices. It is not
    /// long-lived, so that open streams cannot prevent an operator from repairing the cluster.
    Progress,
}

impl Streaming {
    /// Returns whether the client streams. The handler then enforces its own idle timeout.
    pub(crate) const fn has_request_stream(self) -> bool {
        matches!(self, Self::Upload | Self::Duplex)
    }
}

/// The thread that polls a call's handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    /// The runtime thread.
    Inline,
    /// A thread of the blocking pool.
    Offloaded,
}

/// The request of an RPC in the table of [`crate::rpcs`].
pub trait ApiRequest: refrain_proto::Rpc {
    const POLICY: CallPolicy;
}

impl CallPolicy {
    /// The policy of `GET /metrics`, which has no RPC.
    pub(crate) const METRICS: Self = Self {
        call: "metrics",
        permissions: &[Permission::Metrics],
        pool: PoolKind::Calls,
        streaming: Streaming::Unary,
        placement: Placement::Inline,
    };

    /// Returns whether the call's REST routes stream their response. They then use the call's pool
    /// and streaming mode. A REST route for a request stream accepts a single message.
    pub(crate) const fn is_long_lived_over_rest(&self) -> bool {
        self.pool.is_long_lived() && !self.streaming.has_request_stream()
    }

    pub(crate) const fn is_public(&self) -> bool {
        self.permissions.is_empty()
    }
}
