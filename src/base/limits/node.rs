//! Internal sizes, intervals and timeouts shared by several crates.
//!
//! Limits used by a single crate are in that crate's `limits.rs`.

use std::time::Duration;

// OIDC issuers

/// Maximum number of keys read from an issuer's JWK set.
pub const MAX_ISSUER_KEYS: usize = 64;
/// Maximum size of a response from an issuer, in bytes.
pub const MAX_ISSUER_RESPONSE_BYTES: u64 = 1 << 20;
/// Timeout of each request to an issuer.
pub const ISSUER_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between two fetches of an issuer's keys, regardless of how many unknown key IDs
/// are seen.
pub const MIN_ISSUER_FETCH_INTERVAL: Duration = Duration::from_secs(5);

// Backpressure

/// Retry delay suggested to callers that are rejected because of overload.
pub const OVERLOAD_RETRY_AFTER: Duration = Duration::from_secs(1);

// Connections

/// Idle time before a keep-alive ping is sent, and the timeout for its acknowledgment.
pub const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// HTTP/2 connection-level flow control window, in bytes. This is the maximum that the protocol
/// allows.
///
/// With this size, calls never compete for the connection window: the stream windows of 2,048 calls
/// ([`MAX_CALLS_PER_CONNECTION`](super::MAX_CALLS_PER_CONNECTION)) add up to only 128 MiB.
///
/// The large window also keeps `h2` from closing a connection that has many small unread frames.
/// Each buffered frame has about 256 bytes of overhead, so `h2` counts a penalty of `256 - length`
/// bytes for each frame shorter than 256 bytes. It closes the connection when the total penalty
/// exceeds half of the connection window.
///
/// The smallest check request is 21 bytes. A stream's window fills up after 3,121 such requests,
/// which incur a penalty of about 733,000 bytes. Closing the connection would therefore require
/// more than 1,464 full streams, but a node allows only 1,024
/// ([`MAX_LONG_LIVED_CALLS`](super::MAX_LONG_LIVED_CALLS)).
///
/// If 1,024 clients send requests and never read the responses, the node uses at most 1 GiB of
/// memory for them, including the read-ahead buffers ([`SHARED_READ_AHEAD_PAGES`]). One-byte frames
/// would use 17 MB per call, but no client library sends them.
pub const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// Number of pages in the node-wide pool for buffering incoming requests (128 MiB in total). Each
/// call also has one page of its own. When the pool is empty, the node applies backpressure to
/// senders.
pub const SHARED_READ_AHEAD_PAGES: usize = 2_048;

// Waiting for the cluster

/// Delay before retrying a call that found no leader.
pub const LEADER_RETRY_DELAY: Duration = Duration::from_millis(25);

// Log, journal and snapshots

/// Maximum size of an encoded event, in bytes. Entries in a tiled log have a 16-bit length prefix.
pub const MAX_LEAF_BYTES: usize = 65_535;
/// Maximum number of identifiers in one command that backfills identifier links from old events.
/// The limit ensures that the resulting event fits in one journal entry.
pub const MAX_BACKFILL_IDENTIFIERS: usize = 1_024;
/// Minimum of already snapshotted entries to keep in the log, so that a slightly lagging follower
/// can catch up without a snapshot transfer.
pub const RETAINED_LOG_ENTRIES: u64 = 512;
/// Maximum size of one journal read for a watcher, in bytes. A read always returns at least one
/// event.
pub const FEED_READ_BYTES: usize = 256 << 10;

// Communication between nodes

/// Maximum size of a message between nodes, in bytes. The receiver rejects larger messages.
pub const MAX_PEER_MESSAGE_BYTES: usize = 16 << 20;
/// Maximum difference between the timestamp in a node-generated ID and the median of the members'
/// clocks, in milliseconds.
pub const MAX_ID_CLOCK_SKEW_MS: u64 = 1_000;
/// Time for which an opt-in without a request ID can wait and still be dated by the log alone.
/// After a longer wait, the node also asks for the leader's time, to date it by its arrival.
pub const UNCAPPED_WAIT: Duration = Duration::from_millis(100);

// Background tasks

/// Number of spooled opt-outs to replay per batch. Each batch is removed from the spool file after
/// it has been replayed.
pub const SPOOL_REPLAY_BATCH_SIZE: usize = 1_024;

// Usage and overrides

/// Maximum number of (service, schema version) pairs tracked in the usage statistics.
///
/// When the table is full, a pair that has been idle for a day is evicted. If no pair has been idle
/// that long, the pair with the fewest checks is evicted.
pub const MAX_TRACKED_SERVICES: usize = 4_096;
/// Maximum number of entries in each list of a usage report. Further services are aggregated into a
/// single unnamed entry.
pub const MAX_USAGE_ENTRIES: usize = 256;

// Stamps

/// Retention period of a retired stamp key, in milliseconds. The key is still needed to verify the
/// stamps in processing reports. The period matches `MONITOR_RETENTION_HOURS`.
pub const STAMP_KEY_RETENTION_MS: u64 = MONITOR_RETENTION_HOURS * 60 * 60 * 1_000;

// Violations and anomalies

/// Maximum number of affected subjects that one command can include as samples, across all of its
/// violation events.
pub const MAX_VIOLATION_SAMPLES_PER_REPORT: usize = 256;
/// Maximum number of violation groups in one command. Violations are grouped by service and
/// purpose. Any remaining groups are sent in the next command.
pub const MAX_VIOLATIONS_PER_REPORT: usize = 64;
/// Maximum number of recent violation events indexed for listing. Older events are available only
/// by scanning the journal.
pub const MAX_LISTED_VIOLATIONS: usize = 10_000;
/// Maximum number of services that get their own compliance score. Further services are aggregated
/// into a single unnamed entry.
pub const MAX_MONITORED_SERVICES: usize = 256;
/// Retention period of the report and violation counts behind the compliance scores, in hours.
/// Covers the current week and the previous week.
pub const MONITOR_RETENTION_HOURS: u64 = 2 * 7 * 24;

// Evidence keys

/// Maximum number of wrapping keys that a node holds: the active key and those being rotated out.
pub const MAX_WRAPPING_KEYS: usize = 64;
