//! openraft configuration.

use crate::limits::APPEND_ENTRIES;

/// Timeouts, intervals and compaction thresholds. Durations are in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// Interval between leader heartbeats.
    pub heartbeat_ms: u64,
    /// Minimum and maximum election timeout. Raft picks a random value in this range. Fast failover
    /// derives its timeout from the minimum and usually triggers an election sooner.
    pub election_timeout_ms: (u64, u64),
    /// Total size of applied commands, in bytes, that triggers an immediate snapshot. The effective
    /// threshold is the larger of this value and a quarter of the last snapshot's size.
    pub snapshot_log_bytes: u64,
    /// Minimum number of log entries retained when the log is purged after a snapshot.
    pub log_entries_kept: u64,
    /// Interval between usage reports.
    pub usage_report_ms: u64,
    /// Rotation interval of the stamp signing key, measured in log time.
    pub stamp_key_ms: u64,
    /// Time within which an erasure must be complete.
    pub erasure_period_ms: u64,
}

/// Builds and validates the openraft configuration from `timing`.
pub fn settings(timing: &Timing) -> Result<openraft::Config, openraft::ConfigError> {
    let (election_timeout_min, election_timeout_max) = timing.election_timeout_ms;
    openraft::Config {
        cluster_name: "refrain".to_owned(),
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min,
        election_timeout_max,
        // Without pre-vote, a node that rejoins after a partition has a higher term and deposes a
        // healthy leader.
        enable_pre_vote: Some(true),
        // Disable openraft's automatic snapshots. A background task triggers them instead, based on
        // the total size of the applied commands.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        // The same task purges the log, because openraft would purge the entries that follow a
        // snapshot in transit.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: APPEND_ENTRIES,
        // By default, a restarted leader starts an election at once, before it has verified that
        // its log is complete.
        enable_leader_restore: Some(false),
        // Make a leader that has lost its quorum pause its requests periodically. Otherwise, a
        // leader that can send but not receive would keep the followers from electing a new one.
        // The pause must cover three steps: the leader lease expires on the followers, the longest
        // election timeout passes, and the election completes.
        quorum_loss_probe_interval: Some(election_timeout_max.saturating_mul(3)),
        backoff: Some("100ms".to_owned()),
        // Allow a follower's log to become shorter, because the follower may have lost entries. A
        // follower that detects such a loss sends no acknowledgments until the leader has resent
        // the lost entries.
        allow_log_reversion: Some(true),
        // Each node enables elections once it has verified that its log is complete.
        enable_elect: false,
        ..openraft::Config::default()
    }
    .validate()
}
