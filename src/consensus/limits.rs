//! Sizes, intervals and timeouts internal to this crate. Also re-exports the shared limits.

use std::time::Duration;

pub use refrain_base::limits::*;

/// Maximum number of services with their own series in the metric of checks per service.
pub const MAX_METERED_SERVICES: usize = 256;

// Request timeouts

/// Maximum time that a request for a stamp or checkpoint waits for the node's first signing key.
/// After that, the response omits the stamp or checkpoint.
pub const STAMP_KEY_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for a read on a node whose disk is stalled.
pub const STALLED_READ_TIMEOUT: Duration = Duration::from_millis(100);
/// Timeout for one `ReadIndex` round.
pub const READ_ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Time that the leader waits before hedging a leadership check. The leader first contacts only
/// enough voters for a quorum, and contacts the remaining voters after this delay.
pub const CONFIRM_HEDGE_DELAY: Duration = Duration::from_millis(5);
/// Maximum time that a write waits for a leadership transfer when the current leader cannot accept
/// writes.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// An alarm is raised when a certificate expires in less than this many milliseconds.
pub const CERTIFICATE_WARNING_MS: u64 = 14 * 24 * 60 * 60 * 1_000;

// Log, journal and snapshots

/// Maximum time for which the leader holds import rows that overtook earlier ones.
pub const IMPORT_GAP_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of writes that wait to be packed. A further write gets an entry of its own.
pub const MAX_WAITING_WRITES: usize = 4_096;
/// Minimum log size in bytes that justifies a snapshot. A restarting node replays a log of this
/// size in less than half a second.
pub const SNAPSHOT_MIN_LOG_BYTES: u64 = 1 << 20;
/// Duration of continuous writes that precedes an early snapshot, as a multiple of the time that
/// the last one took. A busy node therefore spends at most about 1% of its time on early ones.
pub const SNAPSHOT_COOLDOWN_FACTOR: u32 = 100;
/// Delay before retrying a snapshot that ran out of disk space despite passing the free space
/// check.
pub const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Age of an unfinished sync from which the disk counts as stalled.
pub const DISK_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Percentage of a capacity from which an alarm is raised.
pub const CAPACITY_ALARM_PERCENT: u64 = 85;

// Peer communication

/// Timeout for connecting to a peer.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum bytes of log entries per `AppendEntries` request, unless it contains only one entry.
pub const APPEND_BYTES: usize = 256 << 10;
/// Maximum number of log entries per `AppendEntries` request.
pub const APPEND_ENTRIES: u64 = 1_024;
/// Timeout for an `AppendEntries` request or a heartbeat, including the follower's disk write. It
/// is much longer than the heartbeat interval, because requests on a slow or long link would
/// otherwise time out on every retry. Keepalive pings detect a broken connection sooner.
pub const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that the leader delays an `AppendEntries` request that carries only the commit
/// index. Under load, the next entries carry the index instead.
pub const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(3);
/// Round-trip time from which requests to a member are pipelined. Closer members are served with
/// less CPU time by one large request after another.
pub const MIN_PIPELINED_ROUND_TRIP: Duration = Duration::from_millis(1);
/// Number of pipelined requests per round trip, not counting those without entries.
pub const REQUESTS_PER_ROUND_TRIP: u32 = 8;
/// Maximum number of pipelined requests in flight.
pub const MAX_PIPELINED_REQUESTS: usize = 32;
/// Minimum time for which a measured round trip counts toward the estimate.
pub const ROUND_TRIP_WINDOW: Duration = Duration::from_secs(60);
/// Timeout for the reply to a keepalive ping, after which the connection is closed.
pub const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Upper bound on the ping timeout of a dedicated connection over a slow link.
pub const MAX_PING_TIMEOUT: Duration = Duration::from_secs(54);
/// Size from which a Raft request counts as a large transfer, in bytes.
pub const BULK_BYTES: usize = 32 << 10;
/// Duration of a large transfer above which the link counts as slow. It exceeds the connect
/// timeout.
pub const SLOW_TRANSFER: Duration = Duration::from_millis(1_500);
/// Duration of a large transfer below which the link counts as fast again.
pub const FAST_TRANSFER: Duration = Duration::from_millis(100);
/// Maximum size of a message in a snapshot transfer, in bytes.
pub const SNAPSHOT_CHUNK_BYTES: usize = 128 << 10;
/// Time without progress after which a snapshot transfer starts over.
pub const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for a follower to install a snapshot after its last chunk was sent.
pub const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Time for which the leader keeps log entries for a follower after its last progress. It exceeds
/// the timeout of an append on a slow link.
pub const LOG_HOLD_TIMEOUT: Duration = Duration::from_secs(90);
/// Log size in bytes up to which the leader keeps entries for a follower. If twice the size of the
/// snapshot is larger, that size applies instead.
pub const LOG_HOLD_BYTES: u64 = 512 << 20;
/// Timeout for fetching one journal bundle from a peer.
pub const BACKFILL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a `Describe` request.
pub const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which a node polls the other members for their clocks and status.
pub const PEER_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum time that the leader's clock may be behind the median of the members' clocks, in
/// milliseconds. A leader that is further behind would reject valid request IDs as being from the
/// future, so it tries to transfer leadership.
pub const CLOCK_BEHIND_MS: u64 = 5_000;

// Membership changes and recovery

/// Time for which a request from another cluster shows that it is running. It spans several polls.
pub const FOREIGN_CALL_MEMORY: Duration = Duration::from_secs(10);
/// Timeout on the leader for each step of adding a node.
pub const ADD_STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Time without progress after which adding a node fails. It is shorter than the client's default
/// timeout, so that the caller receives the more specific error.
pub const ADD_STALL_TIMEOUT: Duration = Duration::from_secs(45);
/// Interval at which the progress of a node that is being added is polled.
pub const ADD_REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of revisions that a node may lag behind and still be considered caught up. Some
/// lag must be allowed, because the cluster keeps accepting writes.
pub const CAUGHT_UP_REVISIONS: u64 = 1_000;
/// Timeout for recording a membership change as an event. After a timeout, the leader records the
/// event later and attributes it to the cluster instead of the caller.
pub const MEMBERSHIP_RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that the cluster may stay in joint consensus before the leader completes the membership
/// change itself.
pub const JOINT_CONSENSUS_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which the leader records a membership change that has no event yet. The event is
/// attributed to the cluster instead of the original caller.
pub const UNRECORDED_CHANGE_DELAY: Duration = Duration::from_secs(5);
/// Interval at which a node persists the applied indexes of its peers.
pub const PEER_RECORD_SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for the leader to commit the entry that readmits a node after log loss.
pub const RECOVERY_STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that a node recovering from log loss waits to catch up with the leader before it restarts
/// the recovery. Most snapshot transfers finish within this time.
pub const RECOVERY_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

// Background tasks

/// Interval between health probes.
pub const HEALTH_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a health probe, after which the node is reported as unready.
pub const HEALTH_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of maximum election timeouts without a quorum after which a node rejects calls at once.
pub const CUT_OFF_ELECTION_TIMEOUTS: u32 = 3;
/// Interval at which a node without a quorum tries to reach one.
pub const CUT_OFF_PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// Default polling interval of background tasks.
pub const TASK_INTERVAL: Duration = Duration::from_millis(500);
/// Time after its start at which a node warns that the cluster has not raised its feature level.
pub const RAISE_WARNING_DELAY: Duration = Duration::from_secs(10);
/// Polling interval of two background tasks: one logs changes in leader and peer status, and the
/// other triggers log compaction.
pub const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which the leader retires the signing keys of nodes that have left the cluster.
pub const KEY_RETIREMENT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of spooled opt-outs that are replayed concurrently.
pub const SPOOL_REPLAY_CONCURRENCY: usize = 32;
/// Timeout for replaying a spooled opt-out, and the delay after a failed replay.
pub const SPOOL_REPLAY_TIMEOUT: Duration = Duration::from_secs(5);

// Usage and overrides

/// Maximum number of (override, service) pairs that a node counts between usage reports.
///
/// The limit is twice the number of pairs that can be active at once. Between two reports, every
/// override may end and be replaced by a new one, and both need counters. Counters that do not fit
/// in one report are split across several.
pub const USAGE_OVERRIDE_ENTRIES: usize = 2 * MAX_OVERRIDES * MAX_OVERRIDE_SERVICES;
/// Maximum number of events that one command of the scan for identifier types covers.
pub const TYPE_BACKFILL_EVENTS: u64 = 100_000;
/// Number of visited tokens at which the scan for notices forgets them.
pub const MAX_VISITED_TOKENS: usize = 65_536;
/// Timeout for committing a usage report. A report that times out is retried later.
pub const USAGE_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

// Stamps

/// Timeout for registering a stamp or checkpoint key, and the delay after a failed attempt.
pub const STAMP_KEY_RETRY_DELAY: Duration = Duration::from_secs(5);

// Violations and anomalies

/// Time for which a node buffers and merges violations before committing them.
pub const VIOLATION_FLUSH_INTERVAL: Duration = Duration::from_secs(1);

// Evidence keys

/// Minimum interval between the snapshots and key rotations that complete an evidence erasure. The
/// first erasure is processed immediately, and later erasures are batched until the interval has
/// passed.
pub const ERASURE_INTERVAL: Duration = Duration::from_mins(10);
/// Interval between key rotations for each stored evidence key, up to half the erasure period.
pub const ERASURE_INTERVAL_PER_KEY_MS: u64 = 1_000;
/// Timeout for a command that rewraps evidence keys, and the delay after a failed attempt.
pub const REWRAP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of wrapping key copies that a node stores.
pub const KEYRING_KEYS: usize = 4 * MAX_MEMBERS;
/// Delay before a node requests the same missing wrapping keys again.
pub const KEY_FETCH_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of evidence keys per page of an export.
pub const EXPORTED_KEYS: usize = 4_096;
/// Period during which a single audit event covers a principal's exports of evidence keys, in
/// milliseconds. An export after this period records a new event.
pub const EXPORT_RECORD_MS: u64 = 60 * 60 * 1_000;

// Connectors

/// Time for which a node remembers that a connector was removed, in milliseconds.
pub const CONNECTOR_TOMBSTONE_MS: u64 = 24 * 3_600_000;
/// Time without a report after which a running connector counts as stopped. It allows for a
/// failover of the connector's client, and for copying the report between members.
pub const CONNECTOR_SILENCE_MS: u64 = 20_000;

// Backups

/// Maximum number of destinations for which a node remembers the last backup.
pub const MAX_BACKUP_DESTINATIONS: usize = 16;

// Stored processing reports

/// Interval at which queued processing reports are written to disk.
pub const REPORT_FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Size at which a file of processing reports is closed.
pub const REPORT_SEGMENT_BYTES: u64 = 1 << 20;
/// Free disk space that processing reports never use. It exceeds the threshold at which writes are
/// rejected.
pub const REPORT_DISK_RESERVE: u64 = 256 << 20;
/// Maximum number of concurrent lookups in the stored processing reports.
pub const MAX_REPORT_LOOKUPS: usize = 2;

/// Work after which a command that undoes an import is complete, in records removed plus pairs of
/// tokens unlinked. A command is applied without yielding.
pub const MAX_UNDO_WORK: usize = 1_024;

/// Maximum number of links that a command visits to undo an import. A person's links are stored
/// once per list.
pub const MAX_UNDO_LINKS: usize = 4_096;

// Erasure

/// Time limit for committing one authorization to remove events.
pub const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Time until a removal is repeated after an error.
pub const REMOVAL_ERROR_DELAY: Duration = Duration::from_secs(60);
/// Time until a removal asks for its snapshot again.
pub const REMOVAL_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Length of the pause after redacting some bundles, as a multiple of the time spent on them.
pub const REMOVAL_PAUSE_FACTOR: u32 = 1;
