//! The leader's task that authorizes the removal of erased people's events.

use std::{sync::Arc, time::Duration};

use refrain_base::clock::Clock;
use refrain_consensus::Consensus;
use refrain_domain::State;
use refrain_feed::{Feed, RemovalScan};
use tokio::time::{Instant, sleep};

use crate::limits::{REMOVAL_INTERVAL, REMOVAL_RETRY_DELAY, REMOVAL_SCAN_PAUSE_FACTOR};

/// Starts a scan once an erasure has been pending for half of `period`. That collects many erasures
/// into one scan, and leaves the other half for the removal.
pub async fn run(consensus: Consensus, feed: Feed, clock: Arc<dyn Clock>, period: Duration) {
    loop {
        sleep(REMOVAL_INTERVAL).await;
        let progress = consensus.with_state(State::removal_progress);
        let waited = Duration::from_millis(clock.now().0.saturating_sub(progress.pending_since.0));
        if progress.pending() > 0
            && waited >= period / 2
            && consensus.is_leader()
            && let Err(error) = scan(&consensus, &feed).await
        {
            tracing::warn!(%error, "cannot authorize the removal of erased events yet; retrying");
            sleep(REMOVAL_RETRY_DELAY).await;
        }
    }
}

async fn scan(consensus: &Consensus, feed: &Feed) -> anyhow::Result<()> {
    let mut scan = consensus.with_loaded_state(RemovalScan::new)?;
    while !scan.is_finished() && consensus.is_leader() {
        let started_at = Instant::now();
        let (restatements, removals) = scan.step(feed).await?;
        sleep(started_at.elapsed() * REMOVAL_SCAN_PAUSE_FACTOR).await;
        for restate in restatements {
            consensus.restate_opt_outs(restate).await?;
            // An undo that has already begun finds the device only through the earlier events.
            while consensus.with_state(|state| !state.undo_progress().is_empty()) {
                sleep(REMOVAL_INTERVAL).await;
            }
        }
        for removal in removals {
            consensus.authorize_removal(removal).await?;
        }
    }
    Ok(())
}
