//! The port on which a call arrived, and the paths that each port serves.

use refrain_authority::Unavailable;

use crate::status::{Failure, Transport};

/// The port or connection pool on which a request arrived. This determines which paths the request
/// can access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ingress {
    /// The client port.
    Clients,
    /// An extra connection on the client port, reserved for health probes. Reserved connections are
    /// used only after the normal connection limit has been reached.
    Reserve,
    /// The port for the public pages.
    Public,
}

impl Ingress {
    /// Returns an error if `path` is not served on this ingress.
    pub fn error_for_path(self, path: &str) -> Option<Failure> {
        match self {
            Self::Reserve if !is_probe(path) => Some(Unavailable::Overloaded.into()),
            Self::Public if !PUBLIC_PREFIXES.iter().any(|prefix| path.starts_with(prefix)) => {
                Some(Transport::RouteUnknown.into())
            }
            Self::Clients | Self::Reserve | Self::Public => None,
        }
    }
}

/// Path prefixes served on the public port: link pages and well-known documents such as the Global
/// Privacy Control declaration.
const PUBLIC_PREFIXES: [&str; 2] = ["/u/", "/.well-known/"];

/// Path prefixes that are exempt from the concurrency limit, tracing and status rewriting.
///
/// Health probes and metrics scrapes must succeed even under overload. The standard gRPC health and
/// reflection services define their own status codes, which must not be rewritten.
const PROBE_PREFIXES: [&str; 4] = ["/livez", "/readyz", "/metrics", "/grpc."];

/// Returns whether `path` is a probe or metrics endpoint, which must stay reachable under overload.
pub fn is_probe(path: &str) -> bool {
    PROBE_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
}
