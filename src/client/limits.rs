//! Sizes, intervals and timeouts internal to this crate. Also re-exports the shared limits.

use std::time::Duration;

pub use refrain_base::limits::*;

// Access tokens

/// Interval at which the access token file is reloaded.
pub const TOKEN_RELOAD_INTERVAL: Duration = Duration::from_secs(60);

// Backups

/// Maximum number of times that a download of the state restarts from the beginning.
pub const MAX_STATE_RESTARTS: u32 = 10;

// Combined checks

/// Maximum number of checks in a batch. With several batches in flight, the client handles one
/// response while the node evaluates the next.
pub const MAX_COMBINED_CHECKS: usize = 128;
/// Maximum encoded size of a check that joins a batch. A full batch stays within the limits on a
/// message's size.
pub const MAX_COMBINED_CHECK_BYTES: usize = 1 << 10;
/// Maximum number of batches that wait to be sent. Further checks are sent alone.
pub const MAX_UNSENT_BATCHES: usize = 64;

// Stamps

/// Default heartbeat interval of the watch behind `LiveStamps`, in milliseconds.
pub const STAMP_HEARTBEAT_MS: u64 = 1_000;
/// Number of heartbeat intervals after which `LiveStamps` considers its view of the cluster stale
/// and denies all stamps.
pub const STAMP_HEARTBEATS: u32 = 3;
/// Upper bound on the staleness that `LiveStamps` tolerates, regardless of the heartbeat interval.
pub const STAMP_MAX_STALENESS: Duration = Duration::from_secs(5);
/// Default number of recent preference changes that `LiveStamps` retains, counted per subject
/// token. At the limit, the oldest change is evicted. A stamp that is older than an evicted change
/// is denied.
pub const STAMP_CHANGES: usize = 1 << 18;
/// Time for which `LiveStamps` retains a preference change. This slightly exceeds the maximum stamp
/// lifetime, so any stamp that a change invalidates expires before the change is dropped.
pub const STAMP_CHANGE_RETENTION: Duration = Duration::from_secs(MAX_STAMP_SECONDS + 120);
/// Maximum age of the cached stamp verification keys.
pub const STAMP_KEYS_MAX_AGE: Duration = Duration::from_secs(60);
/// Minimum interval between requests for the stamp verification keys.
pub const STAMP_KEYS_MIN_INTERVAL: Duration = Duration::from_secs(1);

// Warnings

/// Number of distinct identifier warnings after which a client reports only new reasons.
pub const MAX_DISTINCT_WARNINGS: usize = 256;
