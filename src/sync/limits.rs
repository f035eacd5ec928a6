//! Sizes, intervals and timeouts of the connectors.

use std::time::Duration;

/// Number of identifiers that a mirror processes between two looks at the event feed.
pub const STEP_IDENTIFIERS: usize = 8_000;
/// Maximum number of distinct identifier warnings that a mirror tracks.
pub const MAX_MIRROR_WARNINGS: usize = 32;
/// Maximum length of an identifier in bytes. The cluster rejects longer ones.
pub const MAX_IDENTIFIER_BYTES: usize = 512;
/// Interval at which a mirror renews its target's freshness.
pub const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// Heartbeat interval of a mirror's watch, in milliseconds.
pub const HEARTBEAT_MS: u32 = 100;
/// Time without progress after which a watch that is behind the cluster is reopened.
pub const STALLED_WATCH: Duration = Duration::from_secs(3);
/// Delay before a failed step is retried.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay before a failed run is started again.
pub const RUN_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Maximum wait for the next batch of an audience or a target.
pub const READ_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum duration of a database connection attempt or write.
pub const DATABASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which a table is polled for new rows.
pub const ROW_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which polled rows are read again, because transactions commit out of order.
pub const ROW_POLL_OVERLAP: Duration = Duration::from_secs(10);
/// Maximum interval between audits of a database's catalog.
pub const AUDIT_INTERVAL: Duration = Duration::from_secs(60);
/// Time that a run may spend on linking the identifiers of people who have not opted out.
pub const LINK_TIME: Duration = Duration::from_secs(10);
/// Number of concurrent calls that link identifiers.
pub const LINK_CONCURRENCY: usize = 64;
/// Maximum difference between the primary keys of a table with a row bitmap. Each statement reads
/// one bit per possible key.
pub const MAX_BITMAP_KEYS: i64 = 1 << 25;
/// Interval between a connector's reports to the cluster.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for the report that a connector sends when it stops.
pub const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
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
pub const MAX_WEBHOOK_CONNECTIONS: usize = 256;
/// Maximum time to record a webhook's events. Mailchimp waits for 10 seconds.
pub const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum time for the API lookup that a webhook needs.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time for an application's response to a forwarded message. Twilio waits as long.
pub const FORWARD_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum lifetime of a webhook connection, which carries one request.
pub const WEBHOOK_CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which the webhook listener reads its certificate again.
pub const CERTIFICATE_RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum duration of a write to a provider.
pub const PROVIDER_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a write without a response gives way to a new opt-out.
pub const SLOW_WRITE: Duration = Duration::from_secs(3);
/// Maximum wait for a page, or for the next part of a streamed response.
pub const PROVIDER_READ_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of attempts after which a read fails, or a batch of writes is split up.
pub const PROVIDER_ATTEMPTS: u32 = 5;
/// Maximum time to wait because of one rate limit response.
pub const MAX_PROVIDER_PAUSE: Duration = Duration::from_mins(15);
/// Time allowed for each request between reading a provider's records and replacing them. If they
/// take longer, the records are read again.
pub const READ_ALLOWANCE: Duration = Duration::from_millis(1_500);
/// Maximum size of a provider's response in bytes, unless it is streamed.
pub const MAX_PROVIDER_RESPONSE_BYTES: u64 = 32 << 20;
/// Maximum size of one row of a streamed response in bytes.
pub const MAX_ROW_BYTES: usize = 64 << 10;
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
/// Maximum number of likely opt-outs on a review list, and of unrecognized replies beside them.
pub const MAX_MESSAGES_TO_REVIEW: usize = 10_000;
/// Number of new opt-outs from lists up to which they get the priority of direct opt-outs.
pub const MAX_URGENT_LISTED: usize = 100;
/// Minimum interval between two saved checkpoints of a provider connector.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of unmapped scopes whose names are remembered.
pub const MAX_UNMAPPED_SCOPES: usize = 32;
