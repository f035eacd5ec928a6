//! Completes an evidence erasure by making old copies of the evidence's data key useless. This
//! requires a snapshot, a log purge and a new wrapping key.
//!
//! To rotate its wrapping key, a node generates a new secret and rewraps all of its data keys. It
//! then retires the old wrapping key, after which the state machine rejects anything wrapped with
//! that key. Finally, the node destroys the old secret, and the other nodes destroy their copies.
//! The leader performs the same steps on behalf of former and unreachable members.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use refrain_base::off_thread;
use refrain_domain::{
    Body, Revision, RewrapEvidence, RotateWrappingKey, Sealer, State, WRAPPING_RANDOM_BYTES,
    WrappingId,
};
use refrain_storage::{secrets::Secret, space::is_disk_full};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use super::secrets::{WrappingKey, new_secret};
use crate::{
    core::Core,
    limits::{
        ERASURE_INTERVAL, ERASURE_INTERVAL_PER_KEY_MS, MAX_WRAPPING_KEYS, REWRAP_TIMEOUT,
        TASK_INTERVAL,
    },
    status::pending_erasure,
    tasks::timer::ticks,
};

pub async fn erase(core: Arc<Core>) {
    // Until the node has caught up, its state can list destroyed keys and omit keys in use.
    if core.health().wait_for(|health| health.ready).await.is_err() {
        return;
    }
    // Poll on a timer to avoid waking up for every applied entry.
    let mut ticks = ticks(TASK_INTERVAL);
    let (mut snapshots, mut rotations) = (Throttle::default(), Throttle::default());
    let (mut adoptions, mut absence) = (Throttle::default(), Absence::default());
    let mut warned = false;
    loop {
        ticks.tick().await;
        if core.ensure_state_valid().is_err() {
            continue;
        }
        if !warned && core.lacks_own_key() {
            warned = true;
            tracing::error!(
                "this node's sealing key has changed, so the node cannot derive its wrapping key, \
                 which is needed to decrypt consent evidence and to rotate keys. Unless it can recover \
                 the key from another member, it rejects opt-ins. Restart the node with the \
                 previous sealing key."
            );
        }
        let pending = pending_erasure(&core).unwrap_or_default();
        let delay = batch_delay(
            core.with_state(State::evidence_key_count),
            core.parts.timing.erasure_period_ms,
        );
        (snapshots.delay, rotations.delay) = (delay, delay);
        let trigger = core.raft.trigger();
        // An early purge would force a follower that was briefly down to install a snapshot.
        let is_costly = delay > ERASURE_INTERVAL;
        let is_due = snapshots.due_for(
            pending.snapshot || is_costly && pending.purge,
            core.replica.stale_index(),
            |index| core.snapshots.position() >= index,
        );
        let triggered = if is_due && pending.snapshot {
            trigger.snapshot().await
        } else if pending.purge && !pending.snapshot && !is_costly {
            trigger.purge_log(core.replica.stale_index()).await
        } else if core.parts.log.ends().purged.map_or(0, |(_, index)| index) < snapshots.target
            && snapshots.attempted_at.is_none()
        {
            // Later erasures must not postpone the purge for the last batch.
            trigger.purge_log(snapshots.target).await
        } else {
            Ok(())
        };
        if triggered.is_err() {
            return;
        }
        absence.is_costly = is_costly;
        if retire_orphan(&core, &mut adoptions, &mut absence).await {
            adoptions = Throttle::default();
        }
        let has_rotated =
            |stale| core.wrapping_keys.all().iter().all(|(_, key)| key.since >= Some(stale));
        let stale = core.with_state(State::stale_evidence_keys);
        if (rotations.due_for(pending.rotation, stale, has_rotated) || own_key_is_retired(&core))
            && let Err(error) = rotate(&core).await
        {
            tracing::error!(%error, "cannot rotate the wrapping key because of a disk error; \
                evidence erasure on this node is incomplete");
            // A full disk is temporary, so keep retrying. Any other I/O error ends the task.
            if !is_disk_full(&error) {
                return;
            }
        }
    }
}

/// Returns the time for which erasures are batched, because each batch rewraps all `keys`.
fn batch_delay(keys: u64, erasure_period_ms: u64) -> Duration {
    Duration::from_millis(
        keys.saturating_mul(ERASURE_INTERVAL_PER_KEY_MS).min(erasure_period_ms / 2),
    )
}

/// Throttles a recurring job. The first run starts immediately. An unfinished run is retried after
/// `REWRAP_TIMEOUT`. After a run finishes, the next run waits for at least `ERASURE_INTERVAL`.
#[derive(Default)]
struct Throttle {
    attempted_at: Option<Instant>,
    finished_at: Option<Instant>,
    /// The time between runs, if it exceeds `ERASURE_INTERVAL`.
    delay: Duration,
    /// The position that the latest run has to reach.
    target: u64,
}

impl Throttle {
    /// Like [`Self::due`], but a costly run ends when it has reached the position that was `latest`
    /// at its start. Otherwise, frequent erasures would keep it running.
    fn due_for(&mut self, pending: bool, latest: u64, reached: impl Fn(u64) -> bool) -> bool {
        let is_running = self.attempted_at.is_some();
        let has_ended = is_running && self.delay > ERASURE_INTERVAL && reached(self.target);
        let due = self.due(pending && !has_ended);
        if due && !is_running {
            self.target = latest;
        }
        due
    }

    fn due(&mut self, pending: bool) -> bool {
        if !pending {
            if self.attempted_at.take().is_some() {
                self.finished_at = Some(Instant::now());
            }
            return false;
        }
        let due = match (self.attempted_at, self.finished_at) {
            (Some(attempted_at), _) => attempted_at.elapsed() >= REWRAP_TIMEOUT,
            (None, Some(finished_at)) => finished_at.elapsed() >= ERASURE_INTERVAL.max(self.delay),
            (None, None) => true,
        };
        if due {
            self.attempted_at = Some(Instant::now());
        }
        due
    }
}

/// Keeps a member's restart from causing a costly rewrap of its keys.
#[derive(Default)]
struct Absence {
    since: Option<Instant>,
    is_costly: bool,
}

impl Absence {
    /// Returns the key of an absent member, once the leader should retire it.
    fn if_lasting<T>(&mut self, key: Option<T>) -> Option<T> {
        let since = self.since.unwrap_or_else(Instant::now);
        self.since = key.is_some().then_some(since);
        key.filter(|_| !self.is_costly || since.elapsed() >= ERASURE_INTERVAL)
    }
}

/// Replaces the wrapping key if it predates the last erasure, and then destroys the older keys.
///
/// Unfinished steps are left for the next attempt. Returns an error only if the disk fails.
async fn rotate(core: &Arc<Core>) -> io::Result<()> {
    if core.lacks_own_key() {
        return Ok(());
    }
    let (keys, parts) = (&core.wrapping_keys, &core.parts);
    let mut held = keys.all();
    let stale = core.with_state(State::stale_evidence_keys);
    let newest = held.last().and_then(|(_, key)| key.since);
    let outdated = newest.is_none_or(|since| since < stale) || own_key_is_retired(core);
    if outdated && held.len() < MAX_WRAPPING_KEYS {
        let secret = new_secret(&*parts.entropy);
        let key = WrappingKey {
            sealer: parts.sealing_key.sealer(core.node_id(), &secret),
            since: Some(stale),
        };
        held.push((secret, key));
        save_keys(core, held.clone()).await?;
    }
    let Some((in_use, older)) = held.split_last() else {
        return Ok(());
    };
    let older: Vec<Sealer> = older.iter().map(|(_, old)| old.sealer.clone()).collect();
    if retire(core, &older, in_use.1.since.unwrap_or(0)).await {
        save_keys(core, vec![in_use.clone()]).await?;
    }
    Ok(())
}

async fn save_keys(core: &Arc<Core>, keys: Vec<(Secret, WrappingKey)>) -> io::Result<()> {
    let core = Arc::clone(core);
    let save = move || core.wrapping_keys.replace(&*core.parts.files, keys);
    off_thread(save).await.flatten()
}

/// Retires one orphaned wrapping key, such as the key of a former member. Returns whether a key was
/// retired.
///
/// Any data keys that are still encrypted with the orphaned key must be rewrapped first. If there
/// are such data keys, only the leader or the node that created the orphaned key may retire it.
async fn retire_orphan(core: &Core, throttle: &mut Throttle, absence: &mut Absence) -> bool {
    let is_mine = |key: &Sealer| {
        core.is_leader()
            || key.id().node_id() == core.node_id()
            || !core.with_state(|state| state.wrapping_keys().contains_key(&key.id()))
    };
    match core.orphaned_keys().into_iter().find(is_mine) {
        Some(key) => throttle.due(true) && retire(core, &[key], 0).await,
        None => retire_for_absent_owner(core, throttle, absence).await,
    }
}

/// Retires one wrapping key that is due for rotation but belongs to an unreachable node. This
/// allows the other nodes to complete an erasure without that node.
async fn retire_for_absent_owner(
    core: &Core,
    throttle: &mut Throttle,
    absence: &mut Absence,
) -> bool {
    let copies = core.outdated_copies();
    if copies.is_empty() || !core.is_leader() {
        absence.since = None;
        return false;
    }
    if !throttle.due(true) {
        return false;
    }
    let replies = core.poll_peers().await;
    let is_absent = |key: &Sealer| {
        let mut replies = replies.iter();
        !replies.any(|node| node.node_id == key.id().node_id())
    };
    match absence.if_lasting(copies.into_iter().find(is_absent)) {
        Some(key) => retire(core, &[key], 0).await,
        None => false,
    }
}

/// Rewraps every data key that is wrapped with one of the `old` keys, using this node's newest
/// wrapping key. Then retires the `old` keys. Returns false if a retry is needed.
async fn retire(core: &Core, old: &[Sealer], since: u64) -> bool {
    let Ok(new) = core.sealer(Instant::now() + REWRAP_TIMEOUT).await else {
        return false;
    };
    let mut abandoned = Vec::new();
    for old in old {
        match rewrap_all(core, old, &new).await {
            Some(damaged) => abandoned.extend(damaged),
            None => return false,
        }
    }
    abandoned.sort_unstable();
    let retired: Vec<WrappingId> = old.iter().map(Sealer::id).collect();
    let rotate =
        RotateWrappingKey { node_id: core.node_id(), since, retired: retired.clone(), abandoned };
    write(core, Body::RotateWrappingKey(rotate)).await && wait_until_retired(core, &retired).await
}

/// Returns whether the cluster has already retired this node's newest wrapping key. This happens
/// when the data directory is rolled back to an older copy.
fn own_key_is_retired(core: &Core) -> bool {
    let own = core.own_key();
    own.is_some_and(|key| core.with_state(|state| state.is_retired(key.id())))
}

/// Waits, with a timeout, until the local state shows all keys in `retired` as retired. The wait is
/// needed because a follower can receive the response to a write before it has applied the
/// corresponding entry.
async fn wait_until_retired(core: &Core, retired: &[WrappingId]) -> bool {
    let mut progress = core.replica.progress();
    let all = |state: &State| retired.iter().all(|id| state.is_retired(*id));
    let seen = async {
        while !core.with_state(all) {
            if progress.changed().await.is_err() {
                return false;
            }
        }
        true
    };
    timeout(REWRAP_TIMEOUT, seen).await.unwrap_or(false)
}

/// Rewraps every evidence key from `old` to `new`. Returns the revisions whose keys are damaged, or
/// `None` if a retry is needed.
async fn rewrap_all(core: &Core, old: &Sealer, new: &Sealer) -> Option<Vec<Revision>> {
    let (mut damaged, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        let (found, rest) =
            core.with_loaded_state(|state| state.evidence_keys_wrapped_by(old.id(), from)).ok()?;
        next = rest;
        // A batch without matching keys writes nothing, so the loop would not otherwise yield.
        tokio::task::yield_now().await;
        let mut keys = Vec::new();
        for (revision, key) in found {
            let mut random = Zeroizing::new([0; WRAPPING_RANDOM_BYTES]);
            core.parts.entropy.fill(&mut *random);
            match old.rewrap(&key, new, &random) {
                Ok(rewrapped) => keys.push((revision, rewrapped)),
                Err(error) => {
                    tracing::error!(
                        %error,
                        revision,
                        "an evidence key is damaged and can no longer be decrypted"
                    );
                    damaged.push(revision);
                }
            }
        }
        let rewrap = RewrapEvidence { from: old.id(), keys };
        if !rewrap.keys.is_empty() && !write(core, Body::RewrapEvidence(rewrap)).await {
            return None;
        }
    }
    Some(damaged)
}

async fn write(core: &Core, body: Body) -> bool {
    let written = core.write_internal(body, REWRAP_TIMEOUT).await;
    if let Err(error) = &written {
        tracing::warn!(%error, "cannot rewrap evidence keys; retrying");
    }
    written.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn costly_runs_are_batched_within_the_erasure_period() {
        let day = Duration::from_hours(24);
        let mut throttle =
            Throttle { delay: batch_delay(10_000_000, 2 * 86_400_000), ..Throttle::default() };
        assert!(throttle.due_for(true, 1, |_| false));
        // Another erasure arrives during the run.
        for wait in [REWRAP_TIMEOUT, day / 2] {
            tokio::time::advance(wait).await;
            assert!(!throttle.due_for(true, 2, |target| target == 1));
        }
        tokio::time::advance(day / 2).await;
        assert!(throttle.due_for(true, 2, |target| target == 1));
    }

    #[tokio::test(start_paused = true)]
    async fn costly_rewrap_waits_for_a_lasting_absence() {
        let mut absence = Absence { since: None, is_costly: true };
        for key in [Some(1), None, Some(1)] {
            assert_eq!(absence.if_lasting(key), None);
            tokio::time::advance(ERASURE_INTERVAL).await;
        }
        assert_eq!(absence.if_lasting(Some(1)), Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn throttle_runs_immediately_then_waits() {
        let mut throttle = Throttle::default();
        assert!(!throttle.due(false));
        assert!(throttle.due(true));
        // While the job is still pending, it is retried only after the timeout.
        assert!(!throttle.due(true));
        tokio::time::advance(REWRAP_TIMEOUT).await;
        assert!(throttle.due(true));
        assert!(!throttle.due(false));
        assert!(!throttle.due(true));
        tokio::time::advance(ERASURE_INTERVAL).await;
        assert!(throttle.due(true));
    }
}
