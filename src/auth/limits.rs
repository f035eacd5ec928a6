//! Internal sizes, intervals and timeouts for this crate, along with the limits shared with other
//! crates.

use std::time::Duration;

pub use refrain_base::limits::*;

// OIDC issuers

/// Maximum time for which cached signing keys remain in use while their issuer is unreachable.
pub const ISSUER_KEYS_MAX_AGE: Duration = Duration::from_hours(24);

// Rate limiting

/// Maximum number of calls that the rate limiter queues per principal. A queued REST call counts
/// toward the server's concurrency limit, so an unbounded queue could starve other callers.
pub const MAX_THROTTLED_CALLS: u32 = 1_024;
