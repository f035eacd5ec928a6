//! Sizes, intervals and timeouts of the connectors.

use std::time::Duration;

/// Number of identifiers that a mirror processes between two looks at the event feed.
pub const STEP_IDENTIFIERS: usize = 8_000;
/// Maximum length of an identifier in bytes. The cluster rejects longer ones.
pub const MAX_IDENTIFIER_BYTES: usize = 512;
/// Interval at which a mirror renews its target's freshness.
pub const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// Heartbeat interval of a mirror's watch, in milliseconds.
pub const HEARTBEAT_MS: u32 = 100;
/// Time without progress after which a watch that is behind the cluster is reopened.
pub const STALLED_WATCH: Duration = Duration::from_secs(3);
/// Time for which a run waits for the cluster before it releases its read.
pub const STALLED_RUN: Duration = Duration::from_secs(30);
/// Delay before a failed step is retried.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay before a failed run is started again.
pub const RUN_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Maximum wait for the next batch of an audience or a target.
pub const READ_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum duration of a database connection attempt or write.
pub const DATABASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between a connector's reports to the cluster.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between progress messages during a run.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum size of a Postfix policy request in bytes.
pub const MAX_POLICY_REQUEST_BYTES: u64 = 16 << 10;
/// Maximum time to receive the rest of a policy request or to send its response.
pub const POLICY_IO_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without contact to the cluster after which the policy service is unhealthy.
pub const POLICY_MAX_LAG: Duration = Duration::from_secs(30);
