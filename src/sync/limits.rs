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

/// Maximum size of a webhook request's body in bytes.
pub const MAX_WEBHOOK_BYTES: usize = 2 << 20;
/// Maximum number of webhook connections that are served at once. Further ones wait.
pub const MAX_WEBHOOK_CONNECTIONS: usize = 128;
/// Maximum time to record a webhook's events. Mailchimp waits for 10 seconds.
pub const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum lifetime of a webhook connection, which carries one request.
pub const WEBHOOK_CONNECTION_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which the webhook listener reads its certificate again.
pub const CERTIFICATE_RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum duration of a request to a provider.
pub const PROVIDER_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of attempts after which a read fails, or a batch of writes is split up.
pub const PROVIDER_ATTEMPTS: u32 = 5;
/// Maximum time to wait because of one rate limit response.
pub const MAX_PROVIDER_PAUSE: Duration = Duration::from_secs(900);
/// Time allowed for each request between reading a provider's records and replacing them. If they
/// take longer, the records are read again.
pub const READ_ALLOWANCE: Duration = Duration::from_millis(1_500);
/// Maximum size of a provider's response in bytes. Some listings have no paging.
pub const MAX_PROVIDER_RESPONSE_BYTES: u64 = 256 << 20;
/// Maximum number of pages in one listing.
pub const MAX_PAGES: usize = 1_000_000;
/// Maximum number of rows in one listing.
pub const MAX_POLLED_ROWS: usize = 10_000_000;
/// Lag above which a provider connector is unhealthy.
pub const PROVIDER_MAX_LAG: Duration = Duration::from_secs(300);
/// Number of addresses that a run may suppress without confirmation, however small the audience.
pub const MIN_UNCONFIRMED_WRITES: u64 = 10;
/// Time for which a nonce or a lifted suppression is remembered, in milliseconds.
pub const NONCE_LIFETIME_MS: u64 = 6 * 86_400_000;
/// Number of message IDs that are remembered.
pub const MAX_MESSAGE_IDS: usize = 1_000_000;
/// Maximum number of text messages on a connector's review list.
pub const MAX_MESSAGES_TO_REVIEW: usize = 10_000;
