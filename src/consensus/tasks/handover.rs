//! Transfers leadership to a healthy voter when the leader cannot accept writes because of a
//! problem with its disk, clock or token key.
//!
//! A node with such a problem still starts elections, for two reasons. Followers do not notice that
//! the leader is gone until an election starts, and reads need a leader too. If the faulty node
//! wins the election, it transfers leadership immediately.

use std::sync::Arc;

use refrain_domain::{NodeId, State};
use refrain_proto::peer::DescribeReply;
use refrain_storage::space::ACCEPT_FROM;
use tokio::time::Instant;

use super::timer::ticks;
use crate::{
    core::Core,
    errors::{AdminError, Health, Unavailable},
    limits::{CLOCK_BEHIND_MS, MAX_CLOCK_AHEAD_MS, PEER_POLL_INTERVAL, TASK_INTERVAL},
    members::changes,
};

/// Polls the other members periodically, and transfers leadership if this node is the leader and
/// has a fault. A new fault on the leader triggers an immediate poll.
pub async fn hand_over_when_unfit(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    let mut polled_at: Option<Instant> = None;
    let mut previous_fault = None;
    let (mut logged, mut last_error) = (None, None);
    loop {
        ticks.tick().await;
        let fault = fault(&core);
        log_fault(fault, &mut logged);
        let leader_fault = fault.filter(|_| core.is_leader());
        let polled_recently =
            polled_at.is_some_and(|polled_at| polled_at.elapsed() < PEER_POLL_INTERVAL);
        if polled_recently && (leader_fault.is_none() || leader_fault == previous_fault) {
            previous_fault = leader_fault;
            continue;
        }
        let others = core.poll_peers().await;
        polled_at = Some(Instant::now());
        // Check for a fault again, because the poll has updated the median of the members' clocks.
        previous_fault = self::fault(&core).filter(|_| core.is_leader());
        let transfer_error = match previous_fault {
            Some(_) => hand_over(&core, &others).await.err(),
            None => None,
        };
        if let Some(error) = transfer_error.as_ref().filter(|_| transfer_error != last_error) {
            tracing::warn!("cannot transfer leadership; retrying: {error}");
        }
        last_error = transfer_error;
    }
}

/// A reason why this node should not be the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// This node cannot accept writes.
    CannotWrite(Unavailable),
    /// This node's clock is so far behind that it would reject writes from callers with correct
    /// clocks.
    ClockBehind,
}

fn fault(core: &Core) -> Option<Fault> {
    if let Err(error) = core.ensure_can_lead() {
        return Some(Fault::CannotWrite(error));
    }
    let behind = core.clocks.is_behind(core.now());
    behind.then_some(Fault::ClockBehind)
}

/// Logs this node's fault if it has changed since the last call.
fn log_fault(fault: Option<Fault>, logged: &mut Option<Fault>) {
    if *logged == fault {
        return;
    }
    *logged = fault;
    match fault {
        None => tracing::info!("this node is eligible for leadership again"),
        // The log loss was already logged when it was detected.
        Some(Fault::CannotWrite(Unavailable::Recovering)) => {}
        Some(Fault::CannotWrite(Unavailable::ClockAhead)) => tracing::error!(
            "this node's clock is more than {MAX_CLOCK_AHEAD_MS} ms ahead of the cluster median: \
             the node will not propose writes until the clock is corrected"
        ),
        Some(Fault::CannotWrite(error)) => {
            tracing::error!("this node cannot accept writes as the leader: {error}");
        }
        Some(Fault::ClockBehind) => tracing::error!(
            "this node's clock is more than {CLOCK_BEHIND_MS} ms behind the cluster median: the \
             cluster will prefer another node as leader until the clock is corrected"
        ),
    }
}

async fn hand_over(core: &Core, others: &[DescribeReply]) -> Result<(), AdminError> {
    let cluster = core.with_state(State::key_fingerprint);
    // No node is ready until a leader has raised the feature level.
    let awaits_raise = core.unserved_level().is_some();
    let starting = Health::from(Err(Unavailable::Starting)).reason;
    let is_healthy = |node: &DescribeReply| {
        let key = cluster.is_none_or(|key| node.key_fingerprint[..] == key.0[..]);
        let is_up = node.ready || awaits_raise && node.health == starting;
        is_up && key && node.disk_free_bytes >= ACCEPT_FROM
    };
    let may_lead = |id| others.iter().any(|node| node.node_id == id && is_healthy(node));
    let to = changes::most_caught_up(core, may_lead).ok_or(AdminError::NoOtherVoter)?;
    let leader = changes::transfer(core, Some(to)).await?;
    tracing::warn!(
        to = %NodeId(leader),
        "transferred leadership to a healthy node"
    );
    Ok(())
}
