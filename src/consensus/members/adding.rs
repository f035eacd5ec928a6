//! Adds a node in stages: invite it, let it catch up as a learner, and promote it to voter.

use std::sync::Arc;

use async_stream::try_stream;
use futures::{StreamExt as _, stream::BoxStream};
use refrain_domain::{NodeId, Principal};
use refrain_proto::peer::administer_request::Act;
use tokio::time::{Instant, sleep};

use super::changes::caught_up;
use crate::{
    core::Core,
    errors::AdminError,
    limits::{ADD_REPORT_INTERVAL, ADD_STALL_TIMEOUT, ADD_STEP_TIMEOUT, DESCRIBE_TIMEOUT},
    status::ClusterStatus,
};

/// A progress update for a node that is being added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddProgress {
    pub node_id: u64,
    pub stage: AddStage,
    /// The number of log entries by which the node is behind the leader.
    pub lag: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddStage {
    Invited,
    CatchingUp,
    Promoting,
    Done,
}

impl Core {
    /// Adds the node at a peer address to the cluster, and returns a stream of progress updates.
    ///
    /// The stream ends when the node becomes a voter. If `learner` is set, the node is not
    /// promoted, and the stream ends once the node has caught up. It fails with
    /// [`AdminError::NotCaughtUp`] if the node makes no progress for `ADD_STALL_TIMEOUT`.
    ///
    /// Dropping the stream does not undo completed steps, and calling `add` again resumes the
    /// operation. Each step is recorded as an event attributed to `principal`.
    pub fn add(
        self: &Arc<Self>,
        address: String,
        learner: bool,
        principal: Principal,
    ) -> BoxStream<'static, Result<AddProgress, AdminError>> {
        let core = self.clone();
        let step = || Instant::now() + ADD_STEP_TIMEOUT;
        let progress = try_stream! {
            let node_id = core.administer(Act::AddLearner(address), &principal, step()).await?;
            let progress = |stage, lag| AddProgress { node_id, stage, lag };
            yield progress(AddStage::Invited, 0);
            let (mut stall, mut stage) = (StallTimer::new(), AddStage::Invited);
            loop {
                let status = core.status(Instant::now() + DESCRIBE_TIMEOUT).await;
                // `None` if the node is currently unreachable.
                if let Some(node) = observe(&status, node_id) {
                    if node.caught_up && learner {
                        break;
                    }
                    let current = if node.caught_up {
                        AddStage::Promoting
                    } else {
                        AddStage::CatchingUp
                    };
                    // Clients treat an update as progress, so never repeat one without progress.
                    if stall.record(&node) || current != stage {
                        stage = current;
                        yield progress(stage, node.lag);
                    }
                    if node.caught_up {
                        // The node may have fallen behind again, because the cluster keeps
                        // accepting writes. In that case, keep waiting and retry the promotion.
                        match core.administer(Act::Promote(node_id), &principal, step()).await {
                            Err(AdminError::NotCaughtUp { .. }) => {}
                            promoted => {
                                promoted?;
                                break;
                            }
                        }
                    }
                }
                if stall.has_expired() {
                    Err(AdminError::NotCaughtUp { id: NodeId(node_id).to_string() })?;
                }
                sleep(ADD_REPORT_INTERVAL).await;
            }
            yield progress(AddStage::Done, 0);
        };
        progress.boxed()
    }
}

/// The state of a node that is being added.
#[derive(Debug, PartialEq, Eq)]
struct Observation {
    /// The lag in log entries.
    lag: u64,
    /// The result of the same test that the leader applies before a promotion.
    caught_up: bool,
    /// The number of events that the node has yet to apply or fetch.
    missing_events: u64,
    snapshot_bytes_received: u64,
}

fn observe(status: &ClusterStatus, node_id: u64) -> Option<Observation> {
    let reachable =
        || status.members.iter().filter_map(|member| Some((member, member.report.as_ref().ok()?)));
    let newest = reachable().map(|(_, report)| report.revision).max()?;
    let (member, report) = reachable().find(|(member, _)| member.node_id == node_id)?;
    Some(Observation {
        lag: member.applied_lag,
        caught_up: caught_up(report.revision, report.journal_events, newest),
        missing_events: newest.saturating_sub(report.journal_events),
        snapshot_bytes_received: report.snapshot_bytes_received,
    })
}

/// Detects a node that is not getting closer to the cluster. Activity alone is not progress: a node
/// can apply entries more slowly than they are written, or restart a transfer indefinitely.
struct StallTimer {
    progressed_at: Instant,
    /// The value at the time of the last progress, as is `lag`.
    missing_events: u64,
    lag: u64,
    /// The length of the longest snapshot transfer.
    snapshot_bytes: u64,
}

impl StallTimer {
    fn new() -> Self {
        Self {
            progressed_at: Instant::now(),
            missing_events: u64::MAX,
            snapshot_bytes: 0,
            lag: u64::MAX,
        }
    }

    /// Returns whether `node` has made progress, and restarts the timer if so.
    fn record(&mut self, node: &Observation) -> bool {
        let progressed = node.missing_events < self.missing_events
            || node.snapshot_bytes_received > self.snapshot_bytes
            // Some entries produce no event.
            || (node.missing_events == self.missing_events && node.lag < self.lag);
        if progressed {
            *self = Self {
                progressed_at: Instant::now(),
                missing_events: node.missing_events,
                snapshot_bytes: self.snapshot_bytes.max(node.snapshot_bytes_received),
                lag: node.lag,
            };
        }
        progressed
    }

    fn has_expired(&self) -> bool {
        self.progressed_at.elapsed() >= ADD_STALL_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use refrain_proto::peer::DescribeReply;

    use super::*;
    use crate::status::{Member, Role};

    fn member(node_id: u64, revision: u64, applied_lag: u64) -> Member {
        Member {
            node_id,
            role: Role::Voter,
            peer_address: String::new(),
            client_address: String::new(),
            applied_lag,
            unreplicated_evidence: 0,
            report: Ok(DescribeReply {
                revision,
                journal_events: revision,
                ..DescribeReply::default()
            }),
        }
    }

    #[test]
    fn catching_up_is_measured_in_revisions() {
        let status = |members| ClusterStatus {
            removals: refrain_domain::RemovalProgress::default(),
            cluster_id: None,
            answered_by: 1,
            leader: Some(1),
            term: 1,
            members,
            alarms: Vec::new(),
            feature_level: 1,
            waits_for_upgrade: Vec::new(),
            unreadable_evidence: 0,
        };
        let lag = |status, id| observe(status, id).map(|node| (node.lag, node.caught_up));
        let behind = status(vec![member(1, 90_000, 0), member(2, 40_000, 50)]);
        assert_eq!(lag(&behind, 2), Some((50, false)));
        let near = status(vec![member(1, 90_000, 0), member(2, 89_500, 500)]);
        assert_eq!(lag(&near, 2), Some((500, true)));
        assert_eq!(lag(&near, 3), None);
    }

    #[tokio::test(start_paused = true)]
    async fn timer_expires_unless_the_node_gets_closer() {
        let stalls = async |steps: [(u64, u64); 4]| {
            let mut timer = StallTimer::new();
            for (missing_events, snapshot_bytes_received) in steps {
                timer.record(&Observation {
                    lag: missing_events,
                    caught_up: false,
                    missing_events,
                    snapshot_bytes_received,
                });
                tokio::time::advance(ADD_STALL_TIMEOUT / 2).await;
            }
            timer.has_expired()
        };
        // A snapshot arrives while writes continue, and then the journal.
        assert!(!stalls([(50, 1), (60, 2), (70, 3), (65, 3)]).await);
        assert!(stalls([(50, 0); 4]).await);
        // The node is slower than the writes.
        assert!(stalls([(50, 0), (70, 0), (60, 0), (80, 0)]).await);
        // The transfer keeps starting over.
        assert!(stalls([(50, 9), (50, 1), (50, 5), (50, 9)]).await);
    }
}
