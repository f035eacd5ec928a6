//! Background tasks that run for the lifetime of a node. `spawn` also starts the tasks in `gates`,
//! `keys`, `reports` and `spool`.

mod backfill;
mod compaction;
pub mod failover;
mod handover;
mod health;
mod import_undo;
mod leader;
mod log_ring;
pub mod peer_encryption;
pub mod recovery;
pub mod removal;
mod status_log;
pub mod timer;

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::keys::{erasure, maintenance, signing};
use crate::{core::Core, gates, reports::flush, spool};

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
    tasks.spawn(removal::run(core.clone()));
    tasks.spawn(maintenance::maintain(core.clone()));
    tasks.spawn(spool::replay::replay(core.clone()));
    tasks.spawn(flush::report_usage(core.clone()));
    tasks.spawn(flush::commit_violations(core.clone()));
    tasks.spawn(flush::store_reports(core.clone()));
    tasks.spawn(backfill::run(core.clone()));
    tasks.spawn(import_undo::run(core.clone()));
    tasks.spawn(gates::eviction::evict_silent(core.clone()));
    tasks.spawn(status_log::run(core.clone()));
}
