//! Housekeeping tasks that run on the leader:
//!
//! - Commit the cluster's `Create` command.
//! - Complete interrupted membership changes, and record their events.
//! - Retire the signing keys of former members.

use std::sync::Arc;
use std::time::Duration;

use refrain_domain::{
    Body, Create, Member, NodeId, PeerAddress, Proposal, RecordMembership, State,
};
use tokio::time::{Instant, timeout};

use crate::{
    core::Core,
    errors::WriteError,
    keys::secrets::SigningKind,
    limits::{
        JOINT_CONSENSUS_TIMEOUT, KEY_RETIREMENT_INTERVAL, MEMBERSHIP_RECORD_TIMEOUT, TASK_INTERVAL,
        UNRECORDED_CHANGE_DELAY,
    },
    members::{changes, recorded},
};

pub async fn run(core: Arc<Core>) {
    let mut leader_changes = core.leader_changes.clone();
    let mut retries = RetryState::default();
    let (mut stuck_joint, mut unrecorded) = (Debounce::default(), Debounce::default());
    let mut next_record = Instant::now();
    let mut next_retirement = Instant::now() + KEY_RETIREMENT_INTERVAL;
    loop {
        // Older versions use joint consensus for every change of the voters. If such a leader
        // stopped before it left the joint configuration, finish the change here.
        let joint = changes::joint_config_index(&core).filter(|_| core.is_leader());
        if stuck_joint.stayed_stable(joint, JOINT_CONSENSUS_TIMEOUT) {
            finish_change(&core).await;
        }
        if Instant::now() >= next_record {
            next_record = Instant::now() + TASK_INTERVAL;
            if let Err(error) = record_missing(&core, &mut unrecorded).await {
                retries.record(Err(error));
            }
        }
        if core.is_leader() {
            if core.with_state(State::revision) == 0 && retries.due() {
                retries.record(create(&core).await);
            }
            if Instant::now() >= next_retirement {
                next_retirement = Instant::now() + KEY_RETIREMENT_INTERVAL;
                let members = core.member_ids();
                for kind in [SigningKind::Stamps, SigningKind::Checkpoints] {
                    for retire in
                        core.with_state(|state| kind.retire_former_members(state, &members))
                    {
                        retries.record(propose(&core, retire).await);
                    }
                }
            }
        }
        if let Ok(Err(_)) = timeout(TASK_INTERVAL, leader_changes.changed()).await {
            return;
        }
    }
}

/// Tracks how long a polled value has stayed the same.
struct Debounce<T>(Option<(T, Instant)>);

impl<T> Default for Debounce<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: PartialEq> Debounce<T> {
    /// Returns `true`, and resets the timer, if every call for at least `time` has passed the same
    /// `Some` value as `found`.
    fn stayed_stable(&mut self, found: Option<T>, time: Duration) -> bool {
        let Some(found) = found else {
            self.0 = None;
            return false;
        };
        let since = match &self.0 {
            Some((before, since)) if *before == found => *since,
            _ => Instant::now(),
        };
        let stayed_stable = since.elapsed() >= time;
        self.0 = (!stayed_stable).then_some((found, since));
        stayed_stable
    }
}

/// Completes a membership change that is stuck in joint consensus.
async fn finish_change(core: &Core) {
    match timeout(JOINT_CONSENSUS_TIMEOUT, changes::leave_joint_consensus(core)).await {
        Ok(Ok(())) => tracing::info!("completed an interrupted membership change"),
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot complete an interrupted membership change; retrying");
        }
        // The change may still commit. If not, it is retried after another
        // `JOINT_CONSENSUS_TIMEOUT`.
        Err(_) => tracing::warn!("timed out completing an interrupted membership change; retrying"),
    }
}

/// Retry state for internal commands. Limits the retry rate regardless of how often the Raft
/// metrics change, and avoids logging the same error repeatedly.
#[derive(Default)]
struct RetryState {
    next: Option<Instant>,
    last_error: Option<WriteError>,
}

impl RetryState {
    fn due(&self) -> bool {
        self.next.is_none_or(|next| Instant::now() >= next)
    }

    /// Records the result of an attempt. Returns whether it was a new error and was therefore
    /// logged.
    fn record(&mut self, result: Result<(), WriteError>) -> bool {
        self.next = Some(Instant::now() + TASK_INTERVAL);
        let error = result.err();
        let is_new = error != self.last_error && error.is_some();
        if let (true, Some(error)) = (is_new, &error) {
            tracing::warn!(%error, "cannot commit an internal command; retrying");
        }
        self.last_error = error;
        is_new
    }
}

/// Records an event for each membership change that does not have one yet. The request that made a
/// change normally records the event, so this function first waits for `UNRECORDED_CHANGE_DELAY`.
async fn record_missing(
    core: &Core,
    unrecorded: &mut Debounce<Vec<RecordMembership>>,
) -> Result<(), WriteError> {
    // If the lock is held, a membership change is in progress, and the request that started the
    // change will record its event.
    let guard = core.membership.try_lock();
    let found = match &guard {
        Ok(_) if core.is_leader() => recorded::missing(core),
        Ok(_) | Err(_) => Vec::new(),
    };
    if !unrecorded
        .stayed_stable(Some(found).filter(|records| !records.is_empty()), UNRECORDED_CHANGE_DELAY)
    {
        return Ok(());
    }
    // Perform a linearizable read first, to bring the local state up to date. The missing
    // membership event may already be committed but not yet applied on this node.
    if core.read(Instant::now() + TASK_INTERVAL).await.is_err() {
        return Ok(());
    }
    for record in recorded::missing(core) {
        let node = NodeId(record.node_id);
        let proposal = Proposal::internal(Body::RecordMembership(record));
        match timeout(MEMBERSHIP_RECORD_TIMEOUT, core.propose(&proposal)).await {
            Ok(Ok(_)) => {
                tracing::info!(%node, "recorded a membership change in the journal; the principal \
                    that requested the change is unknown");
            }
            Ok(Err(error)) => return Err(error),
            // The event may still be committed. Otherwise, this task retries after another
            // `UNRECORDED_CHANGE_DELAY`.
            Err(_) => return Ok(()),
        }
    }
    Ok(())
}

async fn propose(core: &Core, body: Body) -> Result<(), WriteError> {
    match core.propose(&Proposal::internal(body)).await {
        // A rejection means that an earlier leader has already committed the same change.
        Ok(_) | Err(WriteError::Rejected(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn create(core: &Core) -> Result<(), WriteError> {
    let Some(cluster_id) = core.cluster_id() else {
        return Ok(());
    };
    // The log may already contain a `Create` command that this new leader has not applied yet. A
    // linearizable read waits for the blank entry of the current term, which ensures that all older
    // entries are applied.
    let caught_up = core.read(Instant::now() + TASK_INTERVAL).await;
    if caught_up.is_err() && core.with_state(State::revision) > 0 {
        return Ok(());
    }
    // This node must be the cluster's founding member, because no other node can become the leader
    // before the cluster is created.
    let mut members = core.members().into_iter();
    let founder = members.find(|(id, ..)| *id == core.node_id());
    let create = Create {
        founder: founder.map(|(node_id, peer, voter)| Member {
            node_id,
            peer_address: PeerAddress::sanitize(&peer.peer_address),
            voter,
        }),
        ..Create::new(cluster_id, core.parts.key_fingerprint)
    };
    propose(core, Body::Create(create)).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors::Unavailable;

    #[tokio::test(start_paused = true)]
    async fn failed_command_is_throttled_and_logged_once() {
        let failed = |cause| Err(WriteError::NotApplied { cause });
        let mut retries = RetryState::default();
        assert!(retries.due());
        assert!(retries.record(failed(Unavailable::DiskNearlyFull)));
        for _ in 0..3 {
            assert!(!retries.due());
            tokio::time::advance(TASK_INTERVAL).await;
            assert!(retries.due());
            assert!(!retries.record(failed(Unavailable::DiskNearlyFull)));
        }
        assert!(retries.record(failed(Unavailable::NoQuorum)));
        assert!(!retries.record(Ok(())));
        assert!(retries.record(failed(Unavailable::NoQuorum)));
    }

    #[tokio::test(start_paused = true)]
    async fn debounce_fires_after_value_is_stable() {
        let mut found = Debounce::default();
        let mut stayed_stable = |value| found.stayed_stable(value, UNRECORDED_CHANGE_DELAY);
        let almost = UNRECORDED_CHANGE_DELAY.checked_sub(TASK_INTERVAL).unwrap();
        assert!(!stayed_stable(Some(1)));
        tokio::time::advance(almost).await;
        assert!(!stayed_stable(Some(1)));
        // A different value, or a poll without a value, resets the timer.
        assert!(!stayed_stable(Some(2)));
        tokio::time::advance(almost).await;
        assert!(!stayed_stable(Some(2)));
        assert!(!stayed_stable(None));
        tokio::time::advance(UNRECORDED_CHANGE_DELAY).await;
        assert!(!stayed_stable(Some(2)));
        tokio::time::advance(UNRECORDED_CHANGE_DELAY).await;
        assert!(stayed_stable(Some(2)));
    }
}
