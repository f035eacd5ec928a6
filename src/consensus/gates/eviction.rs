//! Evicts gates that have stopped renewing their leases, so that future leaders do not have to wait
//! for those gates.

use std::sync::Arc;
use std::time::Duration;

use refrain_domain::{Body, ChangeGates, NodeId};

use crate::{core::Core, tasks::timer::ticks};

/// The polling interval. A new leader must wait until the gate leases granted by the previous
/// leader have expired. In an idle cluster, this wait does not begin until the first poll after the
/// election.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub async fn evict_silent(core: Arc<Core>) {
    let mut ticks = ticks(POLL_INTERVAL);
    loop {
        ticks.tick().await;
        let Ok(term) = core.leader_term().await else {
            continue;
        };
        let due = core.with_leases(term, |leases, state, _, now| leases.due_evictions(state, now));
        if due == ChangeGates::default() {
            continue;
        }
        match core
            .write_internal(Body::ChangeGates(due.clone()), POLL_INTERVAL * 8)
            .await
        {
            Ok(_) => due.end.iter().for_each(
                |id| tracing::warn!(gate = %NodeId(*id), "evicting a gate that stopped renewing its lease"),
            ),
            Err(error) => tracing::debug!(%error, "cannot evict gates; retrying"),
        }
    }
}
