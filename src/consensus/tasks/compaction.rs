//! Size-based log compaction, and backfill of the journal after a snapshot is installed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use refrain_base::off_thread;
use refrain_domain::{NodeId, State};
use refrain_proto::peer::FetchJournalRequest;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::timer::ticks;
use crate::{
    core::Core,
    limits::{
        BACKFILL_TIMEOUT, LOG_HOLD_BYTES, SNAPSHOT_COOLDOWN_FACTOR, SNAPSHOT_MIN_LOG_BYTES,
        STATUS_POLL_INTERVAL, TASK_INTERVAL,
    },
    peers::bulk::BulkLink,
    raft::snapshot_space::SnapshotOperation,
};

/// Triggers snapshots and purges, which keep the log short and make restarts faster.
///
/// A snapshot is taken when the total size of the commands applied since the last snapshot reaches
/// a threshold. The threshold is `snapshot_log_bytes` or a quarter of the last snapshot's size,
/// whichever is larger. The threshold is capped at `SNAPSHOT_MIN_LOG_BYTES` when writes pause, or
/// once they have continued for the cooldown. A short burst of writes therefore causes one
/// snapshot, after it has ended.
///
/// If a snapshot was postponed for lack of disk space, it is taken once space is available.
pub async fn compact(core: Arc<Core>) {
    // Poll on a timer to avoid waking up for every applied entry.
    let mut ticks = ticks(STATUS_POLL_INTERVAL);
    let (mut last, mut position) = (0, core.snapshots.position());
    let mut cooldown = Cooldown::new(Instant::now());
    let mut recent = RecentEntries::default();
    loop {
        ticks.tick().await;
        let index = core.replica.progress().borrow().index;
        recent.record(index, core.replica.applied_bytes(), retained_bytes(&core));
        if let Some(index) = purge_target(&core, recent.after)
            && core.raft.trigger().purge_log(index).await.is_err()
        {
            return;
        }
        if core.snapshots.position() != position {
            position = core.snapshots.position();
            cooldown.record_snapshot(Instant::now());
            // Skip a tick to let Raft register the completed snapshot. Until then, Raft ignores
            // requests for another snapshot.
            continue;
        }
        let applied = core.replica.applied_bytes();
        let max_bytes = core.parts.timing.snapshot_log_bytes.max(core.snapshots.bytes() / 4);
        let threshold = if cooldown.poll(applied, Instant::now()) {
            max_bytes.min(SNAPSHOT_MIN_LOG_BYTES)
        } else {
            max_bytes
        };
        if applied - last >= threshold || core.snapshots.space().can_retry(SnapshotOperation::Build)
        {
            last = applied;
            cooldown.started_at = Some(Instant::now());
            if core.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }
}

impl Core {
    /// Takes a snapshot before a shutdown, so that the next start has little log to replay. Does
    /// nothing if the log is short, and stops waiting at `deadline`.
    pub async fn snapshot_before_shutdown(&self, deadline: Instant) {
        let bytes = self.with_state(State::snapshot_bytes);
        let log_bytes = self.replica.applied_bytes();
        let is_short = || log_bytes < self.replica.snapshot_mark() + SNAPSHOT_MIN_LOG_BYTES;
        let taken = async {
            // Raft ignores the trigger while an earlier snapshot is in progress.
            while !is_short()
                && self.snapshots.space().admit(SnapshotOperation::Build, bytes)
                && self.raft.trigger().snapshot().await.is_ok()
            {
                sleep(STATUS_POLL_INTERVAL).await;
            }
        };
        if timeout_at(deadline, taken).await.is_err() {
            tracing::info!("stopping before the snapshot is complete");
        }
    }
}

/// Decides when a snapshot may be taken early.
struct Cooldown {
    /// The start of the snapshot in progress.
    started_at: Option<Instant>,
    /// The duration of the last snapshot.
    took: Duration,
    /// The end of the last snapshot or of the last pause in writes, whichever is later.
    busy_since: Instant,
    applied_bytes: u64,
    last_write_at: Instant,
}

impl Cooldown {
    fn new(now: Instant) -> Self {
        Self {
            started_at: None,
            took: STATUS_POLL_INTERVAL,
            busy_since: now,
            applied_bytes: 0,
            last_write_at: now,
        }
    }

    fn record_snapshot(&mut self, now: Instant) {
        self.took = self.started_at.take().map_or(self.took, |start| now - start);
        self.busy_since = now;
    }

    /// Records the total size of the applied commands, and returns whether the cooldown is over.
    fn poll(&mut self, applied_bytes: u64, now: Instant) -> bool {
        if applied_bytes != self.applied_bytes {
            (self.applied_bytes, self.last_write_at) = (applied_bytes, now);
        }
        let is_idle = now - self.last_write_at > self.took;
        if is_idle {
            self.busy_since = now;
        }
        let has_elapsed = now - self.busy_since >= self.took * SNAPSHOT_COOLDOWN_FACTOR;
        self.started_at.is_none() && (is_idle || has_elapsed)
    }
}

/// Returns the size of the newest commands that are kept for members that are down.
fn retained_bytes(core: &Core) -> u64 {
    (core.parts.timing.snapshot_log_bytes / 4).max(core.snapshots.bytes() / 16)
}

/// Locates the newest entries that fit into a given size.
#[derive(Default)]
struct RecentEntries {
    /// The last index before those entries, or 0 if too few have been applied since startup.
    after: u64,
    /// The last index of each run of entries, and the applied bytes before the run.
    runs: VecDeque<(u64, u64)>,
    applied_bytes: u64,
}

impl RecentEntries {
    fn record(&mut self, index: u64, applied_bytes: u64, size: u64) {
        if applied_bytes - self.applied_bytes > size / 16 {
            self.runs.push_back((index, self.applied_bytes));
            self.applied_bytes = applied_bytes;
        }
        while let Some(&(last, start)) = self.runs.front()
            && applied_bytes - start > size
        {
            self.after = last;
            self.runs.pop_front();
        }
    }
}

/// Returns the index up to which the log should be purged, if a purge is due.
fn purge_target(core: &Core, recent_after: u64) -> Option<u64> {
    let kept = core.parts.timing.log_entries_kept;
    let first = core.parts.log.ends().purged.map_or(0, |(_, index)| index + 1);
    // Purge in batches, because each purge syncs the log.
    let is_due = |index: &u64| *index > 0 && index + 1 >= first.saturating_add(kept.max(1));
    let covered = core.snapshots.position().checked_sub(kept).filter(is_due)?;
    let members = core.member_ids();
    let held = core.peers.log_holds().purgeable(&members).filter(|_| core.is_leader());
    // The second condition bounds the log of a node that restarts often.
    let keeps_recent = members.len() > 1 && core.parts.log.bytes() / 8 < retained_bytes(core);
    let held = held.into_iter().chain(keeps_recent.then_some(recent_after)).min();
    match held {
        Some(held) if held < covered && may_hold_log(core) => Some(held).filter(is_due),
        _ => Some(covered),
    }
}

/// Returns whether the log is small enough to keep entries for a follower. The log must also leave
/// at least its own size free on the disk.
fn may_hold_log(core: &Core) -> bool {
    let limit = LOG_HOLD_BYTES.max(2 * core.snapshots.bytes());
    core.parts.log.bytes() < limit.min(core.parts.files.free_bytes().unwrap_or(0))
}

/// Fetches and verifies the journal bundles that are missing after a snapshot was installed.
pub async fn backfill_journal(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    loop {
        ticks.tick().await;
        let mut links = BTreeMap::new();
        while let Some(bundle) = core.replica.journal().missing_bundles(1).first().copied() {
            if !fetch(&core, bundle, &mut links).await {
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

async fn fetch(core: &Core, bundle: u64, links: &mut BTreeMap<u64, BulkLink>) -> bool {
    let leader = core.leader().map(|(leader, _)| leader);
    let mut others = core.other_members();
    // Try the leader first, because it is known to be up and has the most complete journal.
    others.sort_by_key(|(id, ..)| Some(*id) != leader);
    for (id, peer, _) in others {
        let link = links.entry(id).or_default();
        let client = if link.is_slow() {
            link.client(&core.peers, &peer.peer_address)
        } else {
            core.peers.client(&peer.peer_address)
        };
        let Ok(mut client) = client else {
            continue;
        };
        let request = FetchJournalRequest { envelope: core.peers.envelope(id), bundle };
        let (started, time_limit) = (Instant::now(), BACKFILL_TIMEOUT + link.extra_time());
        let reply = timeout(time_limit, client.fetch_journal(request)).await;
        link.record(started.elapsed(), matches!(reply, Ok(Ok(_))));
        let Ok(Ok(reply)) = reply else {
            continue;
        };
        let (reply, journal) = (reply.into_inner(), core.journal());
        match off_thread(move || journal.backfill(bundle, reply.entries, reply.evidence)).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => {
                tracing::warn!(
                    %error,
                    bundle,
                    from = %NodeId(id),
                    "rejected a journal bundle fetched from a peer"
                );
            }
            Err(error) => tracing::error!(%error, "journal backfill was interrupted"),
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_entries_are_measured_in_bytes() {
        let mut recent = RecentEntries::default();
        recent.record(10, 5_000, 1_000);
        for step in 1..=10 {
            recent.record(10 + step * 1_000, 5_000 + step * 100, 1_000);
        }
        assert_eq!(recent.after, 10, "many small entries fit");
        recent.record(10_011, 6_500, 1_000);
        assert_eq!(recent.after, 5_010);
    }

    #[test]
    fn cooldown_ends_after_a_pause_or_after_continuous_writes() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut cooldown = Cooldown::new(start);
        cooldown.started_at = Some(start);
        assert!(!cooldown.poll(0, at(2)), "a snapshot is in progress");
        cooldown.record_snapshot(at(2));
        assert!(cooldown.poll(0, at(100)));

        assert!(!cooldown.poll(1, at(101)), "idle time must not count");
        assert!(!cooldown.poll(1, at(103)));
        assert!(cooldown.poll(1, at(104)));

        let end = (105..400).find(|second| cooldown.poll(*second, at(*second)));
        assert_eq!(end, Some(104 + 2 * u64::from(SNAPSHOT_COOLDOWN_FACTOR)));
    }
}
