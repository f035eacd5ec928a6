//! Internal sizes, intervals and timeouts. Also re-exports the shared limits.

use std::time::Duration;

pub use refrain_base::limits::*;

// Configuration

/// Polling interval for the configuration file. A change is applied once two consecutive polls see
/// the same content.
pub const CONFIG_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum length, in characters, of the configuration error reported to other nodes.
pub const CONFIG_ERROR_CHARS: usize = 1_000;

// OIDC issuers

/// Lower and upper bounds on the refresh interval for an issuer's keys, regardless of its cache
/// headers.
pub const ISSUER_KEYS_TTL: (Duration, Duration) = (Duration::from_mins(5), Duration::from_hours(1));

// Cluster membership

/// Time for which a new node that other machines can reach waits before it forms a cluster. If it
/// is a member that lost its data, its cluster contacts it meanwhile.
pub const BOOTSTRAP_DELAY: Duration = Duration::from_secs(4);

/// Timeout for forming a single-node cluster on first start.
pub const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(60);

// Shutdown

/// Time for closing the storage after the drain, after which the process exits with a failure.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

// Runtime stalls

/// Interval of the timer that detects stalls. A stall is underestimated by up to this much.
pub const STALL_PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// Minimum time for which the longest stall is reported.
pub const STALL_WINDOW: Duration = Duration::from_secs(60);
/// Minimum length of a stall that counts toward the total stall time.
pub const LONG_STALL: Duration = Duration::from_millis(250);

// Logging and tracing

/// Capacity of the log queue. Lines that do not fit are dropped and counted.
pub const LOG_QUEUE_CAPACITY: usize = 8_192;
/// Timeout for flushing the log at process exit.
pub const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Capacity of the span export queue. Spans that do not fit are dropped and counted.
pub const SPAN_QUEUE_CAPACITY: usize = 8_192;
/// Maximum number of spans per export request.
pub const SPANS_PER_EXPORT: usize = 512;
/// Time to wait for more spans before exporting a partial batch.
pub const SPAN_LINGER: Duration = Duration::from_millis(200);
/// Timeout for connecting to the trace collector.
pub const COLLECTOR_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for one export request. On timeout, the batch is dropped.
pub const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed export request.
pub const EXPORT_PAUSE: Duration = Duration::from_secs(1);
/// Minimum interval between warnings about dropped spans.
pub const SPANS_LOST_INTERVAL: Duration = Duration::from_secs(60);
/// Timeout for exporting the remaining spans at process exit. Unsent spans are dropped.
pub const SPANS_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

// Erasure

/// Interval at which the leader checks whether a removal is due.
pub const REMOVAL_INTERVAL: Duration = Duration::from_secs(1);
/// Time until a failed scan starts over.
pub const REMOVAL_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Length of the pause after each batch of a scan, as a multiple of the time spent on it.
pub const REMOVAL_SCAN_PAUSE_FACTOR: u32 = 2;
