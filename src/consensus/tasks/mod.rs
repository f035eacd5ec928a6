//! Background tasks that run for the lifetime of a node.

mod backfill;
mod compaction;
mod erasure;
pub mod failover;
mod gates;
mod handover;
mod health;
mod import_undo;
mod keyring;
mod leader;
mod log_ring;
pub mod peer_encryption;
pub mod recovery;
mod reports;
pub mod signing;
pub mod spool;
mod status_log;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::core::Core;

pub fn spawn(tasks: &mut JoinSet<()>, core: &Arc<Core>) {
    tasks.spawn(health::watch(core.clone()));
    tasks.spawn(recovery::recover(core.clone()));
    tasks.spawn(leader::run(core.clone()));
    tasks.spawn(failover::run(core.clone()));
    tasks.spawn(handover::hand_over_when_unfit(core.clone()));
    tasks.spawn(compaction::compact(core.clone()));
    tasks.spawn(compaction::backfill_journal(core.clone()));
    tasks.spawn(signing::renew(core.clone(), |core| &core.stamp_keys));
    tasks.spawn(signing::renew(core.clone(), |core| &core.journal_keys));
    tasks.spawn(peer_encryption::enforce(core.clone()));
    tasks.spawn(log_ring::enable(core.clone()));
    tasks.spawn(erasure::erase(core.clone()));
    tasks.spawn(keyring::maintain(core.clone()));
    tasks.spawn(spool::replay(core.clone()));
    tasks.spawn(reports::report_usage(core.clone()));
    tasks.spawn(reports::commit_violations(core.clone()));
    tasks.spawn(reports::store_reports(core.clone()));
    tasks.spawn(backfill::run(core.clone()));
    tasks.spawn(import_undo::run(core.clone()));
    tasks.spawn(gates::evict_silent(core.clone()));
    tasks.spawn(status_log::run(core.clone()));
}

/// Returns an interval whose first tick is immediate. A missed tick delays the following ones
/// instead of causing a burst.
fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
