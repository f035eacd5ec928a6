//! Internal sizes, intervals and timeouts of this crate, and a re-export of the shared limits.

use std::time::Duration;

pub use refrain_base::limits::*;

// OIDC issuers

/// Maximum time a request waits for an OIDC issuer's signing keys to be fetched.
pub const ISSUER_KEYS_TIMEOUT: Duration = Duration::from_secs(5);

// Rate limiting

/// Maximum time that stream items are delayed by the caller's rate limit.
pub const STREAM_THROTTLE_TIMEOUT: Duration = Duration::from_secs(60);

// Connections

/// Idle timeout and header read timeout for HTTP/1.1 connections.
///
/// This exceeds the 60 s idle timeout of most load balancers. If the node closed the connection
/// first, any request that the load balancer had just sent on that connection would fail.
pub const HTTP1_IDLE: Duration = Duration::from_secs(75);
/// Age below which a cut-off node leaves a connection open.
pub const CONNECTION_MIN_AGE: Duration = Duration::from_secs(1);
/// Number of extra connections reserved for probes once the connection limit is reached. Each is
/// closed after `PROBE_CONNECTION_LIFETIME`.
pub const PROBE_CONNECTIONS: usize = 64;
pub const PROBE_CONNECTION_LIFETIME: Duration = Duration::from_secs(5);
/// HTTP/2 flow control window per stream (the protocol default). Data in the read-ahead buffer does
/// not count toward this window.
pub const STREAM_WINDOW_BYTES: u32 = 65_535;
/// Maximum size of a health check after decompression. Health checks need no authentication.
pub const MAX_HEALTH_REQUEST_BYTES: usize = 4 << 10;
/// Maximum HTTP/2 frame size (the protocol default).
pub const FRAME_BYTES: usize = 16 << 10;
/// Size of one page of the read-ahead buffer. A page is considered full when it no longer has room
/// for a frame of the maximum size. Every client-streaming call gets at least one page.
pub const READ_AHEAD_PAGE_BYTES: usize = 64 << 10;
/// Maximum number of read-ahead pages per call, after which backpressure applies. These pages hold
/// at least 3 MiB, which is about 20,000 checks of 150 bytes each.
pub const READ_AHEAD_PAGES: usize = 64;
/// Time subtracted from a call's deadline, so that the response arrives before the caller or the
/// transport times out. Capped at a tenth of the timeout.
pub const DEADLINE_MARGIN: Duration = Duration::from_millis(20);

// Proxies

/// Maximum number of candidate values for one field of a proxied request. Different backends may
/// parse the same field differently, and each possible result is a candidate. Candidates are
/// counted before invalid and duplicate identifiers are removed.
pub const FIELD_READINGS: usize = 64;

// Cluster timeouts

/// Maximum time a committed write waits for its receipt. On timeout, the response omits the
/// receipt.
pub const RECEIPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for finding the previous event that a watcher is allowed to see for a subject. Each
/// event refers to the revision of the subject's previous event, but a watcher whose grant covers
/// only some purposes may not have access to that event. On timeout, the previous revision is
/// reported as 0.
pub const EARLIER_EVENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time to wait for more import rows before the buffered rows are written as one command.
pub const IMPORT_LINGER: Duration = Duration::from_millis(100);

// Work on the runtime thread

/// Maximum size of a REST check or write that is handled on the runtime thread, in bytes.
pub const INLINE_JSON_BYTES: u64 = 16 << 10;
/// Maximum size of a gRPC batch check that is handled on the runtime thread, in bytes.
pub const INLINE_BATCH_BYTES: usize = 64 << 10;
/// Replaces [`INLINE_BATCH_BYTES`] while the principal has other batches in progress.
pub const INLINE_CONCURRENT_BATCH_BYTES: usize = 2 << 10;
/// Maximum number of queued checks from a stream that are evaluated on the runtime thread.
pub const INLINE_STREAM_CHECKS: usize = 64;
/// Maximum product of purposes and subject tokens that a preference query evaluates under the state
/// lock.
pub const VERDICTS_PER_LOCK: usize = 64;

// Journal search

/// Maximum number of events scanned for one page of search results.
pub const SEARCH_SCAN_EVENTS: u64 = 200_000;
/// Number of events that a search reads per batch.
pub const SEARCH_BATCH_EVENTS: u64 = 512;

// Statistics

/// Maximum time that a call waits for a new count of people.
pub const CENSUS_TIMEOUT: Duration = Duration::from_secs(1);
/// A count of people that takes less than this is repeated whenever the state has changed.
pub const CHEAP_CENSUS: Duration = Duration::from_millis(50);
/// Time for which any other count is reused, as a multiple of the time that it took.
pub const CENSUS_PAUSE_FACTOR: u32 = 99;
/// Time for which a count is reused if the state has not changed. Consents can expire meanwhile.
pub const CENSUS_MAX_AGE: Duration = Duration::from_secs(600);

// Violations and anomalies

/// Maximum number of processing reports evaluated per acquisition of the state lock.
pub const REPORTS_PER_LOCK: usize = 100;
/// Number of subject tokens after which no more reports are added to such a group.
pub const REPORT_TOKENS_PER_LOCK: usize = 64;
/// Length of the pause after evaluating reports, as a multiple of the evaluation time. The pause
/// leaves capacity for other requests.
pub const REPORT_PAUSE_FACTOR: u32 = 19;

// Batches of checks

/// Maximum size of a batch that is evaluated under the state lock. A larger batch is evaluated on a
/// clone of the state.
pub const CHECKS_PER_LOCK: usize = 128;
/// Number of identifiers that are evaluated in one step. A time slice ends only between steps.
pub const IDENTIFIERS_PER_GROUP: usize = 128;
/// Maximum size of a check that waits in a stream, in bytes. Every valid check is smaller.
pub const MAX_QUEUED_CHECK_BYTES: usize = 16 << 10;

/// Maximum age of the opt-ins that a reset of log time redates.
pub const MAX_REDATED_AGE_MS: u64 = 8 * 24 * 3_600_000;

/// Maximum time that one call searches the journal for opt-outs from before an alias.
pub const ALIAS_SCAN_TIME: Duration = Duration::from_secs(1);

/// Maximum age of an opt-out that a batch dates before its arrival, for a later item to revoke.
pub const MAX_BATCH_BACKDATING_MS: u64 = 60_000;
