//! Sizes, intervals and timeouts used by this crate, including the shared limits.

use std::time::Duration;

pub use refrain_base::limits::*;

// Watches

/// Maximum number of preferences in one batch of a watch snapshot.
pub const SNAPSHOT_BATCH_ITEMS: usize = 256;
/// Maximum number of records scanned and purposes evaluated for one such batch.
pub const SNAPSHOT_BATCH_SCAN: usize = 16_384;

// Exports

/// Maximum number of events in one export batch, which the runtime thread formats in one step.
pub const MAX_EXPORT_BATCH_EVENTS: usize = 256;
/// Maximum number of journal reads for one export batch. If no event matches by then, an empty
/// batch is returned.
pub const MAX_READS_PER_EXPORT_BATCH: usize = 64;
/// Maximum number of a person's events that an export looks up. It scans for any older ones.
pub const MAX_EXPORT_CHAIN_EVENTS: usize = 1_024;
/// Time that the export of a person waits for the index before it scans the journal instead.
pub const EXPORT_INDEX_TIMEOUT: Duration = Duration::from_secs(1);

// Statistics

/// Interval at which the background task looks for new events.
pub const STATISTICS_INTERVAL: Duration = Duration::from_secs(2);
/// Backlog of events below which the background task waits for that interval after a batch.
pub const STATISTICS_BATCH_EVENTS: u64 = 256;
/// Number of newly counted events at which the aggregates are saved.
pub const STATISTICS_SAVE_EVENTS: u64 = 100_000;
/// Time after which they are saved with fewer new events.
pub const STATISTICS_SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Length of the pause after each batch of events, as a multiple of the time spent on it.
pub const STATISTICS_PAUSE_FACTOR: u32 = 9;
/// Time until an unreadable batch is read again.
pub const STATISTICS_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Maximum number of events that a query counts itself.
pub const MAX_STATISTICS_LAG: u64 = 200_000;
/// Number of journal reads for tracing violations after which a batch of events ends early.
pub const TRACE_READS_PER_BATCH: usize = 256;
/// Maximum number of journal reads for tracing one violation to the requests that it violates.
pub const MAX_TRACE_READS: usize = 256;
/// Number of cached event revisions at which the cache for tracing violations is cleared.
pub const MAX_TRACE_CACHE_EVENTS: usize = 65_536;

// Erasure

/// Maximum number of events that are read to count a person's events.
pub const MAX_COUNTED_EVENTS: usize = 10_000;
/// Maximum number of bundles without an erased token that one step of a scan skips.
pub const MAX_SKIPPED_BUNDLES: usize = 64;
/// Time limit for looking up the tallies of one batch of removed events.
pub const TALLY_TIMEOUT: Duration = Duration::from_secs(60);
