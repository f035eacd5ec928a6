//! What a leader does for the cluster unasked: its first command, membership changes left half done or unrecorded, keys left behind.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use refrain_domain::{
    Body, Create, Member, NodeId, PeerAddress, Proposal, RecordMembership, State,
};
use tokio::time::{Instant, timeout};

use crate::{
    core::{Core, keys::Signed},
    errors::WriteError,
    limits::{
        DUTY_INTERVAL, HALF_DONE_FOR, LEFT_BEHIND_INTERVAL, MEMBERSHIP_RECORD_TIMEOUT,
        UNRECORDED_FOR,
    },
    members::{changes, recorded},
};

pub async fn lead(core: Arc<Core>) {
    let mut metrics = core.raft.server_metrics();
    let mut commands = Tries::default();
    let (mut half_done, mut unrecorded) = (Unchanged::default(), Unchanged::default());
    let mut next_record = Instant::now();
    let mut next_retirement = Instant::now() + LEFT_BEHIND_INTERVAL;
    loop {
        // Whoever asked for a change takes its second step too, unless the leader dies in between, or the time is up.
        let joint = changes::joint(&core).filter(|_| core.leads());
        if half_done.lasted(joint, HALF_DONE_FOR) {
            finish_change(&core).await;
        }
        if Instant::now() >= next_record {
            next_record = Instant::now() + DUTY_INTERVAL;
            if let Err(why) = record_missing(&core, &mut unrecorded).await {
                commands.note(Err(why));
            }
        }
        if core.leads() {
            if core.with_state(State::revision) == 0 && commands.due() {
                commands.note(create(&core).await);
            }
            if Instant::now() >= next_retirement {
                next_retirement = Instant::now() + LEFT_BEHIND_INTERVAL;
                let members = core.member_ids();
                for signed in [Signed::Stamps, Signed::Checkpoints] {
                    for retire in core.with_state(|it| signed.retire_left_behind(it, &members)) {
                        commands.note(propose(&core, retire).await);
                    }
                }
            }
        }
        if let Ok(Err(_)) = timeout(DUTY_INTERVAL, metrics.changed()).await {
            return;
        }
    }
}

/// What was found, look after look, and since when it has been the same.
struct Unchanged<T>(Option<(T, Instant)>);

impl<T> Default for Unchanged<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: PartialEq> Unchanged<T> {
    /// Whether this has now been found for so long. If so, it begins anew.
    fn lasted(&mut self, found: Option<T>, time: Duration) -> bool {
        let Some(found) = found else {
            self.0 = None;
            return false;
        };
        let since = match &self.0 {
            Some((before, since)) if *before == found => *since,
            _ => Instant::now(),
        };
        let lasted = since.elapsed() >= time;
        self.0 = (!lasted).then_some((found, since));
        lasted
    }
}

/// Finishes a change of the members whose second step nobody took.
async fn finish_change(core: &Core) {
    match timeout(HALF_DONE_FOR, changes::take_second_step(core)).await {
        Ok(Ok(())) => tracing::info!("finished a change of the members that was left half done"),
        Ok(Err(error)) => {
            tracing::warn!(%error, "a change of the members is still half done; trying again");
        }
        // It may still come about; if not, the next try is due in as long.
        Err(_) => tracing::warn!("a change of the members is still half done; trying again"),
    }
}

/// Tries to have a command of the cluster's own taken: at an interval, however often the metrics change, and with one
/// line in the log for each new reason why not.
#[derive(Default)]
struct Tries {
    next: Option<Instant>,
    why: Option<WriteError>,
}

impl Tries {
    fn due(&self) -> bool {
        self.next.is_none_or(|next| Instant::now() >= next)
    }

    /// Notes how a try ended. Returns whether that was news, and logged.
    fn note(&mut self, tried: Result<(), WriteError>) -> bool {
        self.next = Some(Instant::now() + DUTY_INTERVAL);
        let why = tried.err();
        let news = why != self.why && why.is_some();
        if let (true, Some(error)) = (news, &why) {
            tracing::warn!(%error, "a command of the cluster's own was not taken; trying again");
        }
        self.why = why;
        news
    }
}

/// Records what was done with members and nobody has recorded, once that has been so for long enough that nobody can be about to.
async fn record_missing(
    core: &Core,
    unrecorded: &mut Unchanged<Vec<RecordMembership>>,
) -> Result<(), WriteError> {
    // Whoever changes a member at this moment records it.
    let turn = core.membership.try_lock();
    let found = match &turn {
        Ok(_) if core.leads() => recorded::missing(core),
        Ok(_) | Err(_) => Vec::new(),
    };
    if !unrecorded.lasted(Some(found).filter(|it| !it.is_empty()), UNRECORDED_FOR) {
        return Ok(());
    }
    // What was recorded may not have been applied here yet.
    if core.read(Instant::now() + DUTY_INTERVAL).await.is_err() {
        return Ok(());
    }
    for record in recorded::missing(core) {
        let node = NodeId(record.node_id);
        let proposal = Proposal::by_cluster(Body::RecordMembership(record));
        match timeout(MEMBERSHIP_RECORD_TIMEOUT, core.propose(&proposal)).await {
            Ok(Ok(_)) => {
                tracing::info!(%node, "recorded what was done with a member; who asked for it is not known");
            }
            Ok(Err(error)) => return Err(error),
            // It may still come about; if not, the next try is due in as long.
            Err(_) => return Ok(()),
        }
    }
    Ok(())
}

async fn propose(core: &Core, body: Body) -> Result<(), WriteError> {
    match core.propose(&Proposal::by_cluster(body)).await {
        // A refusal says that another leader did it before.
        Ok(_) | Err(WriteError::Refused(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn create(core: &Core) -> Result<(), WriteError> {
    let Some(cluster_id) = core.cluster_id() else {
        return Ok(());
    };
    // A leader with an older log has applied all of it before it knows that nothing was created: the blank entry of
    // its own term comes last.
    let caught_up = core.read(Instant::now() + DUTY_INTERVAL).await;
    if caught_up.is_err() && core.with_state(State::revision) > 0 {
        return Ok(());
    }
    // Nobody else leads before there is anything to catch up with.
    let mut members = core.members().into_iter();
    let founder = members.find(|(id, ..)| *id == core.node_id());
    let create = Create {
        founder: founder.map(|(node_id, peer, voter)| Member {
            node_id,
            peer_address: PeerAddress::of(&peer.peer_address),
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
    async fn a_command_that_is_not_taken_is_tried_at_an_interval_and_told_once() {
        let failed = |why| Err(WriteError::NotApplied { why });
        let mut tries = Tries::default();
        assert!(tries.due());
        assert!(tries.note(failed(Unavailable::DiskNearlyFull)));
        for _ in 0..3 {
            assert!(!tries.due());
            tokio::time::advance(DUTY_INTERVAL).await;
            assert!(tries.due());
            assert!(!tries.note(failed(Unavailable::DiskNearlyFull)));
        }
        assert!(tries.note(failed(Unavailable::NoQuorum)));
        assert!(!tries.note(Ok(())));
        assert!(tries.note(failed(Unavailable::NoQuorum)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_finding_lasts_once_it_was_unchanged_for_the_whole_time() {
        let mut found = Unchanged::default();
        let mut lasted = |it| found.lasted(it, UNRECORDED_FOR);
        let almost = UNRECORDED_FOR.checked_sub(DUTY_INTERVAL).unwrap();
        assert!(!lasted(Some(1)));
        tokio::time::advance(almost).await;
        assert!(!lasted(Some(1)));
        // Something else, or nothing for a moment: it begins anew.
        assert!(!lasted(Some(2)));
        tokio::time::advance(almost).await;
        assert!(!lasted(Some(2)));
        assert!(!lasted(None));
        tokio::time::advance(UNRECORDED_FOR).await;
        assert!(!lasted(Some(2)));
        tokio::time::advance(UNRECORDED_FOR).await;
        assert!(lasted(Some(2)));
    }
}
