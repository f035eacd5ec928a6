//! Internal limits and intervals of this crate, plus a re-export of the shared limits.

pub use refrain_base::limits::*;

// Log, journal and snapshots

/// Maximum number of purposes at cluster creation. The creation event must fit in one journal leaf.
pub const PURPOSES_AT_CREATION: usize = 48;
/// Maximum number of namespaces at cluster creation. The creation event must fit in one journal
/// leaf.
pub const NAMESPACES_AT_CREATION: usize = 16;
/// The state hash is saved once per this many revisions, for comparison between nodes.
pub const HASH_POINT_INTERVAL: u64 = 1_024;
/// Number of state hashes retained for comparison between nodes.
pub const HASH_POINTS: usize = 64;
/// Maximum size of a snapshot chunk in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
/// Maximum number of repeated opt-outs that can be waiting to be recorded in the journal. If the
/// limit is exceeded, the event for the oldest waiting opt-out is written immediately.
pub const DEFERRED_REPEATS: usize = 1_024;
/// Time after which a repeated opt-in is recorded in a namespace that has lists, in milliseconds.
/// An earlier repetition is treated as a double click.
pub const CONSENT_RENEWAL_MS: u64 = 1_000;
/// Maximum `State::work` of the rows in one log entry. A check waits for the entries before it, so
/// this keeps each to a few milliseconds.
pub const ENTRY_WORK: usize = 4_096;
/// Maximum number of records that a command applied on the runtime thread copies to child
/// namespaces. Exceeds [`ENTRY_WORK`], so that ordinary imports stay below it.
pub const INLINE_CHILD_RECORDS: usize = 8_192;
/// Maximum number of links, summed over all lists, of a person whose writes are applied on the
/// runtime thread.
pub const INLINE_LINKS: usize = 1_024;

// Membership and recovery

/// Maximum stored length of a member's address in bytes: a 253-byte host name, a port and some
/// slack. Longer addresses are truncated.
pub const MEMBER_ADDRESS_BYTES: usize = 300;

// Usage and overrides

/// Grace period after an override ends, in milliseconds, during which nodes can still report how
/// often the override was used. The `OverrideEnded` event is written after this period.
pub const OVERRIDE_REPORT_GRACE_MS: u64 = 150_000;
/// Number of ended overrides to retain. They are needed to evaluate processing reports that arrive
/// after an override has ended.
pub const OVERRIDES_ENDED: usize = 256;
/// How long a service is considered active after its last call, in milliseconds. A dry run of a
/// schema floor change lists the active services.
pub const SERVICE_SEEN_MS: u64 = 24 * 60 * 60 * 1_000;
/// Maximum number of nodes whose last usage report is tracked. When the table is full, adding a
/// node evicts the node with the smallest ID.
pub const USAGE_REPORTERS: usize = 1_024;

// Stamps

/// Milliseconds for which stamps signed by a retired key are still accepted: the stamp lifetime
/// plus a margin for clock skew.
pub const STAMP_KEY_OVERLAP_MS: u64 = 20 * 60 * 1_000;
/// Maximum number of expired stamp keys retained. The oldest is evicted first.
pub const STAMP_KEYS_KEPT: usize = 256;

// Violations and anomalies

/// Maximum number of subjects listed in one violation event.
pub const VIOLATION_SAMPLES: usize = 64;
/// Maximum number of subjects listed in one violation event before feature level 7, when events
/// contained only a sample.
pub const LEGACY_VIOLATION_SAMPLES: usize = 4;
/// Maximum number of stored evidence keys below feature level 18.
pub const MAX_LEGACY_EVIDENCE_KEYS: u64 = 1 << 24;
/// Number of recent anomaly events that can be listed.
pub const ANOMALIES_LISTED: usize = 10_000;
/// An import is considered finished after this many milliseconds without a new row.
pub const IMPORT_IDLE_MS: u64 = 10 * 60 * 1_000;
/// A shorter idle timeout for imports, in milliseconds. When a caller starts a new import, any of
/// its earlier imports that have been idle for this long are considered finished. Applies from
/// feature level 7 onward.
pub const IMPORT_IDLE_BEFORE_NEXT_MS: u64 = 5_000;
/// Maximum number of concurrent imports whose sizes are tracked for anomaly detection. When the
/// limit is exceeded, the oldest import is considered finished.
pub const IMPORTS_MEASURED: usize = 64;
/// Maximum number of (caller, namespace) pairs for which the size of the last import is stored.
/// Anomaly detection compares the next import with that size.
pub const IMPORTERS_MEASURED: usize = 1_024;

// Evidence keys

/// Maximum number of data keys rewrapped by one command.
pub const REWRAPPED_KEYS: usize = 256;
/// Maximum number of data keys to scan while holding the state lock. Applies when searching for the
/// keys wrapped with a given wrapping key.
pub const KEY_SCAN_BATCH: usize = 16_384;
/// Number of destroyed wrapping keys to track, so that a delayed write that uses such a key can be
/// rejected.
pub const RETIRED_WRAPPING_KEYS: usize = 1_024;
/// Maximum number of nodes whose last wrapping key rotation is tracked.
pub const ROTATIONS: usize = 1_024;

/// The number of tokens at which a search of a family's links stops, per token that it starts from.
/// Only links from before a namespace joined its family can exceed `MAX_LINKED_TOKENS`.
pub const MAX_SEARCHED_TOKENS: usize = 512;

/// The maximum number of phone numbers that inherit the opt-outs of one ten-digit hash.
pub const MAX_NUMBERS_PER_SUFFIX: u16 = 32;

/// The maximum number of device tokens that are attached to one identifier. An advertising ID has
/// three tokens.
pub const MAX_DEVICE_TOKENS: usize = 96;

/// The maximum number of identifiers to which one device is attached.
pub const MAX_DEVICE_OWNERS: usize = 32;

/// The maximum number of different rows that are kept for undoing one list entry or link.
pub const MAX_CONTRIBUTIONS: usize = 8;

/// Maximum difference between the operator's clock and the leader's for a reset of log time.
pub const MAX_RESET_SKEW_MS: u64 = 60_000;
/// Time for which opt-ins from a fast clock stay in doubt after the clocks have reached log time.
/// It covers the delay of a weekly import.
pub const SKEW_DOUBT_MS: u64 = 8 * 24 * 3_600_000;

/// The largest number of accounts at an address, or addresses of an account, that is not a crowd.
pub const CROWD: usize = 4;

/// The maximum number of a token's links in one namespace or list: 32 users with an account and an
/// address each.
pub const MAX_TIES: usize = 64;

/// The maximum number of opt-ins whose authors are stored for one token.
pub const MAX_AUTHORED_CONSENTS: usize = 256;

/// The number of tokens at which the search for a check stops. The check then denies.
pub const MAX_GATHERED_TOKENS: usize = 4_096;

/// An opt-out's time within this many milliseconds of its arrival counts as the arrival.
pub const SLOW_CLOCK_MS: u64 = 60_000;

/// The work after which a batch of the conversion to feature level 20 ends, in tokens visited.
pub const CONVERSION_WORK: usize = 100_000;

/// The work of following the links of one token with copies, in the same unit.
pub const CONVERSION_WORK_PER_COPY: usize = 100;
