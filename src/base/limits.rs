//! Limits that are visible to callers and operators. Each limit documents the effect of exceeding
//! it.
//!
//! Internal limits are in `limits/node.rs`, or in the `limits.rs` of the crate that uses them.

mod node;

use std::time::Duration;

pub use self::node::*;

// Identifiers and names

/// Maximum size of a raw identifier before normalization, in bytes. Error: `IDENTIFIER_INVALID`.
pub const MAX_IDENTIFIER_BYTES: usize = 512;
/// Maximum length of an identifier type such as `email`, in bytes. Error: `IDENTIFIER_INVALID`.
pub const MAX_IDENTIFIER_TYPE_BYTES: usize = 32;
/// Maximum number of digits in a phone number (E.164). Error: `IDENTIFIER_INVALID`.
pub const MAX_PHONE_DIGITS: usize = 15;
/// Maximum number of identifiers for one subject in a request. Error: `TOO_MANY_IDENTIFIERS`.
pub const MAX_IDENTIFIERS: usize = 16;
/// Maximum number of linked subject tokens that a lookup returns for one person. Each identifier
/// can have several tokens.
pub const MAX_LINKED_TOKENS: usize = 64;
/// Maximum number of subject tokens for one subject in a request. An identifier has a token for
/// each of its spellings and for each alias of its type. Error: `IDENTIFIER_INVALID`.
pub const MAX_SUBJECT_TOKENS: usize = 96;
/// Maximum number of identifier types that a namespace can declare. Error:
/// `NAMESPACE_SETTINGS_INVALID`.
pub const MAX_DECLARED_TYPES: usize = 64;
/// Maximum number of group types in a namespace. Error: `NAMESPACE_SETTINGS_INVALID`.
pub const MAX_GROUP_TYPES: usize = 16;
/// Maximum number of type aliases in a namespace. Error: `NAMESPACE_SETTINGS_INVALID`.
pub const MAX_TYPE_ALIASES: usize = 16;
/// Maximum number of aliases for one identifier type. Error: `NAMESPACE_SETTINGS_INVALID`.
pub const MAX_ALIASES_PER_TYPE: usize = 4;
/// Maximum number of written identifier types that a namespace remembers by name. It remembers as
/// many by checksum. Further custom types count as unknown until they are declared.
pub const MAX_WRITTEN_TYPES: usize = 64;
/// Maximum number of identifier warnings in a response. The least serious ones are omitted.
pub const MAX_IDENTIFIER_WARNINGS: usize = 4;
/// Maximum number of distinct identifier mistakes that one call or lease renewal reports.
pub const MAX_MISTAKES_PER_CALL: usize = 64;
/// Maximum number of identifier mistakes that the cluster lists. Older ones are evicted.
pub const MAX_TRACKED_MISTAKES: usize = 1_024;
/// Maximum length of a namespace name, in bytes. Error: `NAMESPACE_INVALID`.
pub const MAX_NAMESPACE_BYTES: usize = 64;
/// Maximum length of a purpose's dotted name, in bytes. Error: `PURPOSE_INVALID`.
pub const MAX_PURPOSE_BYTES: usize = 128;
/// Maximum number of segments in a purpose's dotted name. Error: `PURPOSE_INVALID`.
pub const MAX_PURPOSE_SEGMENTS: usize = 8;
/// Maximum length of a purpose's description, in bytes. Error: `PURPOSE_INVALID`.
pub const MAX_DESCRIPTION_BYTES: usize = 1_024;
/// Maximum length of a principal name, in bytes. Error: `PRINCIPAL_INVALID`.
pub const MAX_PRINCIPAL_BYTES: usize = 128;
/// Maximum length of a service name, in bytes. Error: `SERVICE_INVALID`.
pub const MAX_SERVICE_BYTES: usize = 128;

// Requests

/// Maximum size of a client message, in bytes. Error: `MESSAGE_TOO_LARGE`.
pub const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// Maximum total size of a request's headers, in bytes. The transport rejects larger requests.
pub const MAX_HEADER_BYTES: u32 = 16 << 10;
/// Maximum number of items in any repeated field, checked before memory is allocated for the items.
/// Individual RPCs enforce lower limits of their own. Error: `BATCH_TOO_LARGE`.
pub const MAX_REPEATED_FIELD_ITEMS: usize = 4_096;
/// Maximum total number of items in all repeated fields of a message. The largest import message
/// has about 81,000. Error: `BATCH_TOO_LARGE`.
pub const MAX_MESSAGE_ITEMS: usize = 100_000;
/// Maximum number of purposes in a request. Error: `TOO_MANY_PURPOSES`.
pub const MAX_PURPOSES_PER_REQUEST: usize = 64;
/// Maximum number of items in a batch check. Error: `BATCH_TOO_LARGE`.
pub const MAX_BATCH_ITEMS: usize = 1_000;
/// Maximum number of items in a batch write. Error: `BATCH_SIZE_INVALID`.
pub const MAX_BATCH_WRITES: usize = 1_000;
/// Maximum number of items of one principal's batch writes that a node processes at a time, so that
/// checks keep their latency. A batch counts as at most a quarter of this. Further batches wait
/// until their deadline. Error: `OVERLOADED`.
pub const MAX_CONCURRENT_BATCH_WRITES: usize = 400;
/// Maximum number of checks in flight on one stream. At the limit, the server stops reading until
/// it has sent a response.
pub const MAX_STREAM_IN_FLIGHT: usize = 1_024;
/// Maximum length of a correlation ID on a stream, in bytes. Error: `CORRELATION_ID_INVALID`.
pub const MAX_CORRELATION_ID_BYTES: usize = 64;
/// Maximum size of an encoded Raft proposal, in bytes. The proposal and its framing must fit in one
/// log record. Error: `COMMAND_TOO_LARGE`.
pub const MAX_PROPOSAL_BYTES: usize = 100 * 1_024;
/// Number of requests that the idempotency table keeps, whatever their age. A request fails with
/// `REQUEST_ID_EXPIRED` if its ID is older than [`IDEMPOTENCY_WINDOW_MS`] and the oldest entry.
pub const MAX_IDEMPOTENCY_ENTRIES: usize = 1 << 19;
/// Number of requests up to which the idempotency table grows from feature level 20, to keep each
/// for [`IDEMPOTENCY_WINDOW_MS`]. This permits about 280,000 writes per second. Error:
/// `TOO_MANY_REQUESTS`.
pub const MAX_RECENT_IDEMPOTENCY_ENTRIES: usize = 1 << 22;
/// Minimum time that an accepted request stays in the idempotency table, in milliseconds. A write
/// can be retried safely within this window. Elapsed time is measured using the timestamps in the
/// Raft log.
pub const IDEMPOTENCY_WINDOW_MS: u64 = 15_000;
/// Maximum time that a request ID's timestamp may be ahead of the latest timestamp in the Raft log,
/// in milliseconds. Error: `REQUEST_ID_INVALID`.
///
/// The limit allows only for clock skew. The idempotency table evicts the oldest IDs first, so
/// future-dated IDs would stay in the table and push out other entries.
pub const MAX_REQUEST_ID_AHEAD_MS: u64 = 10_000;
/// Maximum length of an idempotency key that is not a `UUIDv7`, in bytes. Error:
/// `REQUEST_ID_INVALID`.
pub const MAX_OPAQUE_KEY_BYTES: usize = 255;
/// Deduplication window, in milliseconds. A write that is repeated within this window and changes
/// nothing does not create a new event.
pub const REPEAT_WINDOW_MS: u64 = 24 * 60 * 60 * 1_000;

// Evidence

/// Maximum length of the statement in an opt-in's evidence, in bytes. Error: `EVIDENCE_INVALID`.
pub const MAX_EVIDENCE_STATEMENT_BYTES: usize = 4_096;
/// Maximum length of the IP address in an opt-in's evidence, in bytes. Error: `EVIDENCE_INVALID`.
pub const MAX_EVIDENCE_IP_ADDRESS_BYTES: usize = 64;
/// Maximum length of the user agent in an opt-in's evidence, in bytes. Error: `EVIDENCE_INVALID`.
pub const MAX_EVIDENCE_USER_AGENT_BYTES: usize = 1_024;
/// Maximum size of encrypted evidence, in bytes. This covers the evidence fields listed above, plus
/// framing, the wrapped data key, nonces and authentication tags.
pub const MAX_SEALED_EVIDENCE_BYTES: usize = 5_632;
/// Maximum number of stored evidence keys. At the limit, opt-ins fail with `EVIDENCE_FULL`;
/// opt-outs are unaffected.
pub const MAX_EVIDENCE_KEYS: u64 = 1 << 40;
/// Maximum number of events whose evidence can be erased in one request. The response reports how
/// many events still have evidence.
pub const MAX_ERASURES_PER_REQUEST: usize = 1_024;

// Imports

/// Maximum number of rows in one import message or command. Error: `IMPORT_CHUNK_TOO_LARGE`.
pub const MAX_IMPORT_CHUNK_ROWS: usize = 1_000;
/// Maximum encoded size of the rows in one import command, in bytes. Larger messages are split into
/// several commands.
pub const MAX_IMPORT_CHUNK_BYTES: usize = 96 * 1_024;
/// Maximum number of rejected rows listed in an import response. Further rejections are only
/// counted.
pub const MAX_IMPORT_REJECTIONS: usize = 1_000;
/// Maximum number of committed import batches that may be waiting for gates to apply them. At the
/// limit, the client pauses before sending another batch.
pub const MAX_PENDING_IMPORT_STEPS: usize = 256;
/// Time after which the server ends an import call if the client sends nothing.
pub const IMPORT_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of import IDs retained for retries.
///
/// IDs are kept for at least [`IMPORT_WINDOW_MS`]. If the table fills up within that window, new
/// imports fail with `TOO_MANY_REQUESTS`. An import fails with `REQUEST_ID_EXPIRED` if its ID is
/// older than both the window and the oldest retained ID.
pub const MAX_RETAINED_IMPORTS: usize = 10_000;
/// Maximum number of recent imports that `ListImports` returns for each imported list.
pub const MAX_LISTED_IMPORTS: usize = 5;
/// Maximum interval between a data broker's downloads of the deletion lists from California's DROP
/// platform, in days. The interval is set by law.
pub const DROP_CYCLE_DAYS: i64 = 30;
/// Maximum number of imported opt-out lists in a namespace. A list without entries or links does
/// not count. Error: `REGISTRY_FULL`.
pub const MAX_LISTS_PER_NAMESPACE: usize = 256;
/// Maximum number of imports tracked for each imported list. Further imports into the list cannot
/// be undone.
pub const MAX_IMPORTS_PER_LIST: u32 = (1 << 20) - 1;
/// Maximum number of identifiers that one command processes when an import is undone.
pub const MAX_UNDO_IDENTIFIERS: usize = 500;
/// Minimum time that an import ID is retained for retries, in milliseconds. Measured with the
/// timestamps in the Raft log.
pub const IMPORT_WINDOW_MS: u64 = 10 * 60 * 1_000;

// Access and registry

/// Maximum number of configured principals. Exceeding it is a configuration error.
pub const MAX_PRINCIPALS: usize = 1_024;
/// Maximum length of a client certificate name that identifies a principal, in bytes. Exceeding it
/// is a configuration error.
pub const MAX_CERTIFICATE_NAME_BYTES: usize = 2_048;
/// Maximum number of access tokens per principal. Multiple tokens are allowed to support rotation.
/// Exceeding the limit is a configuration error.
pub const MAX_TOKENS_PER_PRINCIPAL: usize = 8;
/// Maximum number of grants per principal. Exceeding it is a configuration error.
pub const MAX_GRANTS: usize = 64;
/// Maximum length of each list in a principal's configuration, such as the namespaces or purposes
/// of a grant. Exceeding it is a configuration error.
pub const MAX_GRANT_NAMES: usize = 64;
/// Maximum number of OIDC claims that a principal can require. Exceeding it is a configuration
/// error.
pub const MAX_CLAIMS: usize = 16;
/// Clock skew tolerated between a node and an OIDC issuer, in seconds.
pub const JWT_LEEWAY_SECONDS: u64 = 30;
/// Maximum number of registered purposes. Error: `REGISTRY_FULL`.
pub const MAX_PURPOSES: usize = 4_096;
/// Maximum number of former names of a renamed purpose. Error: `REGISTRY_FULL`.
pub const MAX_FORMER_NAMES: usize = 16;
/// Maximum number of names reported for one purpose. A purpose gains additional names when it or
/// one of its ancestors is renamed.
pub const MAX_NAMES_PER_PURPOSE: usize = 32;
/// Maximum number of entries in a purpose's `also_denied_by`. Error: `PURPOSE_INVALID`.
pub const MAX_ALSO_DENIED_BY: usize = 16;
/// Number of replaced consent texts that a purpose remembers.
pub const MAX_EARLIER_TEXTS: usize = 16;
/// Maximum size of the transitive closure of a purpose's `also_denied_by`. Error:
/// `TOO_MANY_DENYING`.
pub const MAX_ALSO_DENIED_BY_TRANSITIVE: usize = 64;
/// Maximum number of regional defaults per purpose. Error: `PURPOSE_INVALID`.
pub const MAX_PURPOSE_REGIONS: usize = 64;
/// Maximum length of the version label that identifies a consent text, in bytes. Error:
/// `PURPOSE_INVALID` or `CONSENT_INVALID`.
pub const MAX_CONSENT_TEXT_BYTES: usize = 64;
/// Maximum validity period of a consent, in days. Error: `CONSENT_INVALID`.
pub const MAX_CONSENT_DAYS: u32 = 36_500;
/// Default number of days after an opt-out before the person may be asked for consent again. The
/// value covers 12 months even in a leap year.
pub const DEFAULT_ASK_AGAIN_DAYS: u32 = 366;
/// Maximum value of a namespace's `ask_again_after_days` setting. Error:
/// `NAMESPACE_SETTINGS_INVALID`.
pub const MAX_ASK_AGAIN_DAYS: u32 = 3_660;
/// Maximum number of identifier types that can be configured in `linked_types`. The limit applies
/// to each namespace (error: `NAMESPACE_SETTINGS_INVALID`) and to all namespaces combined (error:
/// `REGISTRY_FULL`).
pub const MAX_LINKED_TYPES: usize = 64;
/// Maximum number of child namespaces per parent. An opt-out in the parent is recorded in every
/// child. Error: `REGISTRY_FULL`.
pub const MAX_CHILD_NAMESPACES: usize = 64;
/// Maximum number of registered namespaces. Error: `REGISTRY_FULL`.
pub const MAX_NAMESPACES: usize = 10_000;
/// Maximum number of slots in a cluster. Each namespace uses one slot, even after it is removed.
/// Each list uses one in its namespace, one in each child namespace and at most one in the parent.
/// A list without entries or links frees its slots. Error: `REGISTRY_FULL`.
pub const MAX_SLOTS: usize = 65_536;
/// Maximum number of purposes covered by a browser opt-out signal, such as Global Privacy Control.
/// Error: `TOO_MANY_PURPOSES`.
pub const MAX_SIGNAL_PURPOSES: usize = 16;
/// Maximum number of proposals awaiting approval. Error: `TOO_MANY_CHANGES`.
pub const MAX_PENDING_CHANGES: usize = 64;
/// Maximum number of ending opt-outs that are listed for a proposed unlink.
pub const MAX_PREVIEWED_OPT_OUTS: usize = 400;
/// Time after which an unapproved proposal expires, in milliseconds.
pub const PENDING_CHANGE_TTL_MS: u64 = 24 * 60 * 60 * 1_000;

// Overrides

/// Maximum number of purposes per override. Error: `OVERRIDE_INVALID`.
pub const MAX_OVERRIDE_PURPOSES: usize = 16;
/// Maximum number of services per override. Error: `OVERRIDE_INVALID`.
pub const MAX_OVERRIDE_SERVICES: usize = 16;
/// Maximum length of the reason that a caller gives when proposing an override, proposing another
/// change or reading evidence, in bytes. Error for overrides: `OVERRIDE_INVALID`.
pub const MAX_REASON_BYTES: usize = 1_024;
/// Upper bound of the `override_max_minutes` setting (30 days). An override that would last longer
/// fails with `OVERRIDE_EXPIRY_INVALID`.
pub const MAX_OVERRIDE_MINUTES: u32 = 30 * 24 * 60;
/// Maximum number of active overrides. An override that has ended counts toward the limit until its
/// usage totals have been collected. Error: `TOO_MANY_CHANGES`.
pub const MAX_OVERRIDES: usize = 64;

// Signed links, web pages, stamps and receipts

/// Maximum number of identifiers in a signed link. Error: `LINK_TOO_LARGE`.
pub const MAX_LINK_IDENTIFIERS: usize = 4;
/// Maximum number of purposes in a signed link. Error: `LINK_TOO_LARGE`.
pub const MAX_LINK_PURPOSES: usize = 8;
/// Maximum length of a signed link, in bytes, excluding the path prefix. Email header lines are
/// limited to 998 characters, and this value leaves room for the header name and the host. Error:
/// `LINK_TOO_LARGE`.
pub const MAX_LINK_BYTES: usize = 896;
/// Maximum size of a request body sent to the preference center, in bytes; enough for one small
/// form. Error: `MESSAGE_TOO_LARGE`.
pub const MAX_LINK_BODY_BYTES: usize = 16 << 10;
/// Default lifetime of a preference center link, in minutes.
pub const DEFAULT_PAGE_LINK_MINUTES: u32 = 30;
/// Maximum lifetime of a preference center link, in minutes. Error: `MINUTES_INVALID`.
pub const MAX_PAGE_LINK_MINUTES: u32 = 24 * 60;
/// Maximum size of a logo, in bytes, chosen to keep a page under 100 kB. Exceeding it is a
/// configuration error.
pub const MAX_LOGO_BYTES: usize = 48 << 10;
/// Minimum interval between a node's requests to the mailer for the same recipient.
pub const MAILER_COOLDOWN: Duration = Duration::from_mins(5);
/// Maximum number of distinct recipients that a node may ask the mailer to contact within
/// [`MAILER_COOLDOWN`]. At the limit, visitors are asked to try again later.
pub const MAX_MAILER_RECIPIENTS: usize = 10_000;
/// Maximum number of concurrent mailer requests per node. At the limit, visitors are asked to try
/// again later.
pub const MAX_CONCURRENT_MAILER_REQUESTS: usize = 16;
/// Timeout of a request to the mailer.
pub const MAILER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of opt-outs per minute that a node accepts from public forms. The rate is limited
/// because each opt-out is stored in the journal permanently. At the limit, visitors are asked to
/// try again later.
pub const MAX_FORM_OPT_OUTS_PER_MINUTE: u32 = 300;
/// Maximum number of receipts that a node verifies concurrently on its public verification page. At
/// the limit, visitors are asked to try again later.
pub const MAX_CONCURRENT_VERIFICATIONS: usize = 32;
/// Maximum number of server-sent event streams that a node keeps open for browsers running
/// `refrain.js`. At the limit, a new stream is closed after its first event, and the browser
/// reconnects after [`EVENT_SOURCE_RETRY`].
pub const MAX_SITE_STREAMS: usize = 2_048;
/// Maximum size of a list uploaded to the console, in bytes. Error: `MESSAGE_TOO_LARGE`.
pub const MAX_UPLOAD_BYTES: usize = 32 << 20;
/// Maximum size of all parts of an uploaded archive or workbook after unpacking, in bytes. Larger
/// files are rejected.
pub const MAX_UNPACKED_UPLOAD_BYTES: usize = 128 << 20;
/// Maximum size of all parts of an archive or workbook after the CLI unpacks it, in bytes. The data
/// is streamed or written to temporary files. Larger files are rejected.
pub const MAX_UNPACKED_LIST_BYTES: u64 = 16 << 30;
/// Maximum unpacked size of the parts of a workbook that are loaded into memory, such as its shared
/// strings, in bytes. Larger files are rejected.
pub const MAX_WORKBOOK_MEMORY_BYTES: u64 = 256 << 20;
/// Maximum growth of a workbook or JSON list in its conversion to rows, as a factor. It applies
/// after the first 32 MiB of rows. Sparser or more repetitive files are rejected.
pub const MAX_LIST_EXPANSION: u64 = 64;
/// Maximum number of columns in a list, equal to the limit of a worksheet. Wider lists are
/// rejected.
pub const MAX_LIST_COLUMNS: usize = 16_384;
/// Maximum size of an import mapping, in bytes. Larger mappings are rejected.
pub const MAX_MAPPING_BYTES: usize = 1 << 20;
/// Maximum number of typed columns in an import mapping, including detected ones. The same limit
/// applies to its conditions and to its rules. Larger mappings are rejected.
pub const MAX_MAPPING_ENTRIES: usize = 1_024;
/// Time after which an upload or its result is aborted if no data is transferred.
pub const UPLOAD_IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Total time that the console spends reading an uploaded list before it rejects the list. An
/// import that has begun to write is exempt.
pub const UPLOAD_READ_TIMEOUT: Duration = Duration::from_mins(2);
/// Timeout for receiving an upload. Sending the result back to the client has a separate timeout of
/// the same length.
pub const UPLOAD_TIMEOUT: Duration = Duration::from_mins(5);
/// Maximum number of uploads that a node's console processes concurrently. Error: `OVERLOADED`.
pub const MAX_CONCURRENT_UPLOADS: usize = 3;
/// Maximum number of concurrent uploads of one principal to a node. Error: `OVERLOADED`.
pub const MAX_UPLOADS_PER_PRINCIPAL: usize = 2;
/// Lifetime of a console session, in milliseconds; long enough for a working day.
pub const SESSION_TTL_MS: u64 = 12 * 60 * 60 * 1_000;
/// Time allowed for completing an SSO login at the identity provider, in milliseconds.
pub const SSO_LOGIN_TTL_MS: u64 = 10 * 60 * 1_000;
/// Maximum number of SSO redirects and callbacks that a node handles concurrently.
pub const MAX_CONCURRENT_SSO_LOGINS: usize = 16;
/// Maximum length of one session cookie value, in bytes. Browsers allow 4,096 bytes including the
/// name. A longer session is compressed and split across cookies.
pub const MAX_SESSION_COOKIE_BYTES: usize = 3_900;
/// Maximum size of a console form submission, in bytes. Error: `MESSAGE_TOO_LARGE`.
pub const MAX_FORM_BYTES: usize = 64 << 10;
/// Delay before a browser's `EventSource` reconnects after a temporary server error or overload.
pub const EVENT_SOURCE_RETRY: Duration = Duration::from_secs(5);
/// Maximum size of the error body forwarded to an `EventSource`, in bytes.
pub const MAX_PROBLEM_BYTES: usize = 16 << 10;
/// Maximum size of a stamp, in bytes. Error: `STAMP_INVALID`.
pub const MAX_STAMP_BYTES: usize = 8_192;
/// Maximum lifetime of a stamp, in seconds. Error: `STAMP_INVALID`.
pub const MAX_STAMP_SECONDS: u64 = 15 * 60;
/// Maximum number of seconds by which a stamp's issue time may be ahead of the current time. This
/// allows for clock skew. Error: `STAMP_INVALID`.
pub const MAX_STAMP_AHEAD_SECONDS: u64 = 60;
/// Maximum length of a decision ID, in bytes.
pub const MAX_DECISION_ID_BYTES: usize = 256;
/// Maximum number of public keys for verifying stamps, including retired keys. Registering another
/// key fails with `STAMP_KEY_INVALID`. Verifiers also reject a key set that exceeds this limit.
pub const MAX_STAMP_KEYS: usize = 256;
/// Maximum rotation interval of a node's stamp signing key, in days.
pub const MAX_STAMP_KEY_DAYS: u64 = 365;
/// Maximum size of a JWK set, in bytes. Larger input is rejected.
pub const MAX_JWK_SET_BYTES: usize = 1 << 20;
/// Maximum number of public checkpoint keys, including all retired keys. Error:
/// `JOURNAL_KEY_INVALID`.
pub const MAX_JOURNAL_KEYS: usize = 1_024;
/// Maximum size of a signed checkpoint, in bytes; enough for its own signature and dozens of
/// witness signatures. Larger input is rejected.
pub const MAX_CHECKPOINT_BYTES: usize = 64 << 10;
/// Maximum size of a JSON receipt, in bytes; enough for the largest event and its proof. Larger
/// input is rejected.
pub const MAX_RECEIPT_BYTES: usize = 512 * 1_024;

// Watching and reading events

/// Maximum number of affected purposes for which an event includes the resulting decision.
pub const MAX_DECISIONS_PER_EVENT: usize = 64;
/// Maximum number of events in one page of a subject's history. Error: `PAGE_SIZE_INVALID`.
pub const MAX_EVENTS_PER_PAGE: usize = 1_000;
/// Default number of events in one page of a subject's history.
pub const DEFAULT_EVENTS_PER_PAGE: usize = 100;
/// Minimum heartbeat interval of a watch, in milliseconds. Error: `HEARTBEAT_INVALID`.
pub const MIN_WATCH_HEARTBEAT_MS: u32 = 100;
/// Maximum heartbeat interval of a watch, in milliseconds. Error: `HEARTBEAT_INVALID`.
pub const MAX_WATCH_HEARTBEAT_MS: u32 = 60_000;
/// Default heartbeat interval of a watch, in milliseconds.
pub const DEFAULT_WATCH_HEARTBEAT_MS: u32 = 5_000;
/// Maximum number of namespaces in a watch filter. The same limit applies to purposes. Error:
/// `TOO_MANY_FILTERS`.
pub const MAX_WATCH_FILTERS: usize = 64;
/// Maximum number of concurrent snapshot reads per node. Watches, backups and gates each have this
/// many. Each read can keep an entire old state in memory. Error: `TOO_MANY_SNAPSHOTS`.
pub const MAX_CONCURRENT_SNAPSHOT_READS: usize = 6;
/// Time after which the server ends a snapshot read if the client accepts no more data. Error:
/// `READER_IDLE`.
pub const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent audit exports per node. Error: `OVERLOADED`.
pub const MAX_CONCURRENT_EXPORTS: usize = 256;

// Permits

/// Lifetime of a permit, measured from the time that the client sent the permit's last successful
/// check. The lifetime is longer than a renewal interval and a failover combined, so that permits
/// survive a leader change.
pub const PERMIT_TTL: Duration = Duration::from_secs(3);
/// Maximum interval between permit renewals.
pub const MAX_PERMIT_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between permit renewals.
pub const MIN_PERMIT_RENEWAL_INTERVAL: Duration = Duration::from_millis(50);

// Statistics

/// Maximum number of daily aggregates that a node keeps in memory. Each takes about 100 bytes. The
/// oldest days are discarded first.
pub const MAX_STATISTICS_ENTRIES: usize = 2_000_000;
/// Maximum number of imports in a statistics response. The same limit applies to overrides and to
/// groups of violations.
pub const MAX_STATISTICS_ROWS: usize = 500;

// Processing reports

/// Maximum number of processing reports in a batch.
pub const MAX_REPORTS_PER_BATCH: usize = 1_000;
/// Memory budget for processing reports that are waiting to be written to disk, in bytes. If the
/// disk cannot keep up, further reports are still evaluated but are not stored.
pub const MAX_UNWRITTEN_REPORT_BYTES: usize = 16 << 20;
/// Maximum number of processing reports in a person's dossier. The same limit applies to events.
pub const MAX_DOSSIER_ENTRIES: usize = 500;
/// Maximum number of reports listed for one person. The same limit applies to violations.
pub const MAX_LISTED_REPORTS: usize = 50;
/// Maximum time that the timestamp in a processing report may be ahead of the cluster's clock, in
/// milliseconds. Reports dated further in the future are rejected.
pub const MAX_PROCESSED_AHEAD_MS: u64 = 60_000;
/// Grace period after an opt-out is received, in milliseconds. Processing the person's data during
/// this period is not a violation. The period allows for clock skew and for ALLOW responses that
/// were still in flight.
pub const VIOLATION_GRACE_MS: u64 = 5_000;
/// Maximum number of events read from a subject's history to evaluate a processing report, or to
/// find the periods in which the subject was opted out. Error: `HISTORY_TOO_LONG`.
pub const MAX_EVALUATED_EVENTS: usize = 1_000;
/// Maximum number of records that those events may set, if the periods are requested. Error:
/// `HISTORY_TOO_LONG`.
pub const MAX_AUDITED_RECORDS: usize = 5_000;
/// Maximum number of uncommitted violation groups that a node buffers. Violations are grouped by
/// service and purpose. Error: `OVERLOADED`.
pub const MAX_PENDING_VIOLATION_GROUPS: usize = 4_096;
/// Maximum number of report batches waiting for their violations to be committed. Error:
/// `OVERLOADED`.
pub const MAX_PENDING_REPORT_BATCHES: usize = 1_024;

// Opt-outs spooled while a node cannot commit

/// Maximum number of spooled opt-outs per node. Error: `KEPT_FULL`.
pub const MAX_SPOOLED_OPT_OUTS: usize = 1 << 16;
/// Maximum encoded size of the spooled opt-outs, in bytes. Rewriting the spool file temporarily
/// needs space for a second copy, so the limit is half of the node's free disk space reserve.
/// Error: `KEPT_FULL`.
pub const MAX_SPOOL_BYTES: usize = 32 << 20;

// Members

/// Maximum number of cluster members, including learners. Adding another member fails with
/// `TOO_MANY_MEMBERS`. The state machine rejects a larger member list with `REGISTRY_FULL`.
pub const MAX_MEMBERS: usize = 256;
/// Maximum time that a membership change waits for the previous one to finish. Error:
/// `CHANGE_IN_PROGRESS`.
pub const MEMBERSHIP_LOCK_TIMEOUT: Duration = Duration::from_secs(5);

// Node load

/// Maximum number of client connections per node. Connections beyond the limit can be used only for
/// health probes, and all other calls fail with `OVERLOADED`.
pub const MAX_CLIENT_CONNECTIONS: usize = 10_000;
/// Maximum number of concurrent calls per connection. Further calls wait.
pub const MAX_CALLS_PER_CONNECTION: u32 = 2_048;
/// Maximum number of open watches and check streams per node. They do not count toward `max_calls`,
/// so idle streams cannot crowd out checks. Error: `OVERLOADED`.
pub const MAX_LONG_LIVED_CALLS: usize = 1_024;
/// Maximum number of open backup and gate snapshot streams per node. They do not count toward
/// [`MAX_LONG_LIVED_CALLS`], so watches cannot crowd them out. Error: `OVERLOADED`.
pub const MAX_TRANSFER_STREAMS: usize = 64;
/// Maximum number of reads waiting for a quorum check on one node. Error: `OVERLOADED`.
pub const MAX_PENDING_READS: usize = 65_536;
/// Maximum time by which the leader's clock may be ahead of the median of the members' clocks, in
/// milliseconds. Beyond this limit, the leader stops proposing commands. Error: `CLOCK_AHEAD`.
pub const MAX_CLOCK_AHEAD_MS: u64 = 10_000;

// Gates

/// Maximum number of registered gates. Error: `REGISTRY_FULL`.
pub const MAX_GATES: usize = 1_024;
/// Default duration of a gate lease, in milliseconds.
pub const DEFAULT_LEASE_MS: u32 = 2_000;
/// Allowed durations of a gate lease, in milliseconds. Error: `GATE_REFUSED`.
pub const LEASE_MS_RANGE: std::ops::RangeInclusive<u32> = 200..=30_000;
/// Maximum number of calling services that a gate reports in one lease renewal. Further services
/// are omitted from the output of `refrain services`.
pub const MAX_GATE_SERVICES: usize = 64;

// Erasure

/// Maximum size of the entries in one event that authorizes the removal of other events.
pub const MAX_REMOVAL_BYTES: usize = 60_000;

// Connectors

/// Maximum number of connectors whose reports a node holds. Error: `TOO_MANY_CONNECTORS`.
pub const MAX_CONNECTORS: usize = 1_024;
/// Maximum number of connectors of one principal. Error: `TOO_MANY_CONNECTORS`.
pub const MAX_CONNECTORS_PER_PRINCIPAL: usize = 128;
/// Maximum length of the error in a connector's report, in bytes. Longer errors are truncated.
pub const MAX_CONNECTOR_ERROR_BYTES: usize = 512;
/// Maximum number of reasons for skipped items in a connector's report. Further ones are dropped.
pub const MAX_SKIP_REASONS: usize = 8;
/// Maximum length of the message for skipped items, in bytes. Longer messages are truncated.
pub const MAX_SKIP_MESSAGE_BYTES: usize = 224;
