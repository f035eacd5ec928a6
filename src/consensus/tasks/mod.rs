//! Background tasks that run for the lifetime of a node. `spawn` also starts the tasks in `gates`,
//! `keys`, `packer`, `reads`, `reports` and `spool`.

mod backfill;
mod compaction;
mod cut_off;
pub mod failover;
mod handover;
mod health;
mod import_undo;
mod leader;
mod leader_changes;
mod minimum_level;
mod poll_results;
pub mod recovery;
pub mod removal;
mod status_log;
pub mod timer;

use std::sync::Arc;

use futures::FutureExt as _;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

use crate::keys::{erasure, maintenance, signing};
use crate::{
    core::{Core, read_queue::WaitingRead, write_queue::WaitingWrite},
    gates, packer, reads,
    reports::flush,
    spool,
};

/// Starts the tasks. They are boxed, so that they share one copy of Tokio's task code.
pub fn spawn(
    core: &Arc<Core>,
    reads: mpsc::Receiver<WaitingRead>,
    writes: mpsc::Receiver<WaitingWrite>,
    leader_changed: watch::Sender<()>,
) -> JoinSet<()> {
    JoinSet::from_iter([
        leader_changes::publish(core.clone(), leader_changed).boxed(),
        reads::serve(core.clone(), reads).boxed(),
        packer::run(core.clone(), writes).boxed(),
        health::watch(core.clone()).boxed(),
        cut_off::watch(core.clone()).boxed(),
        recovery::recover(core.clone()).boxed(),
        leader::run(core.clone()).boxed(),
        minimum_level::raise(core.clone()).boxed(),
        failover::run(core.clone()).boxed(),
        handover::hand_over_when_unfit(core.clone()).boxed(),
        compaction::compact(core.clone()).boxed(),
        compaction::backfill_journal(core.clone()).boxed(),
        signing::renew(core.clone(), |core| &core.stamp_keys).boxed(),
        signing::renew(core.clone(), |core| &core.journal_keys).boxed(),
        poll_results::save(core.clone()).boxed(),
        crate::status::log_alarms(core.clone()).boxed(),
        erasure::erase(core.clone()).boxed(),
        removal::run(core.clone()).boxed(),
        maintenance::maintain(core.clone()).boxed(),
        spool::replay::replay(core.clone()).boxed(),
        flush::report_usage(core.clone()).boxed(),
        flush::commit_violations(core.clone()).boxed(),
        flush::store_reports(core.clone()).boxed(),
        backfill::run(core.clone()).boxed(),
        import_undo::run(core.clone()).boxed(),
        gates::eviction::evict_silent(core.clone()).boxed(),
        status_log::run(core.clone()).boxed(),
    ])
}
