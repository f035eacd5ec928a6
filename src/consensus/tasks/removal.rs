//! Deletes the events of erased people from this node's files, once their removal is authorized.
//! See `docs/design/erasure.md`.
//!
//! 1. The node writes a snapshot, which makes the authorization durable, and purges the Raft log.
//! 2. It copies the remaining log to a new sled database, because sled keeps deleted records in its
//!    file. It also clears `log.ring` and the copy in `log.mark`. Writes wait during this step.
//! 3. It replaces each affected bundle of the journal atomically. It accepts a peer's markers only
//!    if their authorization is durable.
//! 4. It rewrites its processing reports and `replaced/` entries, and records completion in the
//!    file `removal`.
//!
//! Every step can be repeated, so a node that is interrupted starts over.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use refrain_base::off_thread;
use refrain_domain::{Body, Removal, RestateOptOuts, Revision, State};
use refrain_storage::{envelope::Envelope, files::Files};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use super::timer::ticks;
use crate::{
    Core, WriteError,
    limits::{
        REMOVAL_ERROR_DELAY, REMOVAL_PAUSE_FACTOR, REMOVAL_RETRY_DELAY, REMOVAL_TIMEOUT,
        TASK_INTERVAL,
    },
};

/// Stores the revision of the last authorization whose removal this node has finished.
const FILE: &str = "removal";
const ENVELOPE: Envelope = Envelope { kind: b"RFRM", format: 1 };

/// The number of bundles that are redacted between two pauses.
const BUNDLES_PER_STEP: usize = 16;

/// Returns the revision in [`FILE`]. Without a valid file, the node repeats the removal.
pub fn load_progress(files: &dyn Files) -> Revision {
    let body = ENVELOPE.load(files, FILE).unwrap_or_else(|error| {
        tracing::warn!(%error, "repeating the removal of erased events");
        None
    });
    body.and_then(|body| body.try_into().ok()).map_or(0, u64::from_be_bytes)
}

impl Core {
    /// Records the opt-outs of devices again, which must precede the removal of their events.
    pub async fn restate_opt_outs(&self, restate: RestateOptOuts) -> Result<(), WriteError> {
        let written = self.write_internal(Body::RestateOptOuts(restate), REMOVAL_TIMEOUT);
        written.await.map(drop)
    }

    /// Commits the authorization to remove events.
    pub async fn authorize_removal(&self, removal: Removal) -> Result<(), WriteError> {
        let written = self.write_internal(Body::RemoveEvents(removal), REMOVAL_TIMEOUT);
        written.await.map(drop)
    }

    /// Returns the revision of the last authorization, unless this node has finished its removal.
    pub fn pending_removal(&self) -> Option<Revision> {
        let authorized = self.with_state(State::removal_progress).completed_at;
        (authorized > self.removed_through.load(Ordering::Relaxed)).then_some(authorized)
    }
}

pub async fn run(core: Arc<Core>) {
    let (mut ticks, mut scrubbed) = (ticks(TASK_INTERVAL), 0);
    loop {
        ticks.tick().await;
        let journal = core.replica.journal();
        let result = if core.ensure_state_valid().is_err() {
            Ok(())
        } else if let Some(authorized) = core.pending_removal() {
            remove(&core, authorized, &mut scrubbed).await
        } else if journal.earliest() > 1 && !journal.removals_are_durable() {
            // The backfill accepts a peer's markers only after a snapshot has authorized them.
            snapshot(&core).await.map(drop)
        } else {
            Ok(())
        };
        if let Err(error) = result {
            tracing::error!(%error, "cannot remove the events of erased people; retrying");
            sleep(REMOVAL_ERROR_DELAY).await;
        }
    }
}

/// Finishes a removal. `scrubbed` is the last authorization for which the log has been rewritten.
async fn remove(core: &Arc<Core>, authorized: Revision, scrubbed: &mut Revision) -> io::Result<()> {
    if *scrubbed < authorized {
        scrub_log(core).await?;
        *scrubbed = authorized;
    }
    // A snapshot becomes current shortly before the journal learns of it.
    while core.journal().durable_size() < authorized {
        sleep(TASK_INTERVAL).await;
    }
    // One damaged file must not keep erased data in the others.
    let mut result = Ok(());
    for bundles in core.journal().bundles_with_removals().chunks(BUNDLES_PER_STEP) {
        let (journal, bundles, started_at) = (core.journal(), bundles.to_vec(), Instant::now());
        let redact =
            move || bundles.iter().map(|bundle| journal.redact_bundle(*bundle)).collect::<Vec<_>>();
        for redacted in off_thread(redact).await? {
            result = result.and(redacted.map_err(io::Error::from));
        }
        sleep(started_at.elapsed() * REMOVAL_PAUSE_FACTOR).await;
    }
    let result = result.and(core.write_reports().await);
    let (node, erased) = (Arc::clone(core), core.with_state(State::erased_subjects));
    let finish = move || {
        node.replica.journal().save_checksums();
        let reports = node.report_store.remove_erased(&erased, node.now());
        result.and(reports).and(node.replaced.remove_erased(&erased))?;
        ENVELOPE.save(&*node.parts.files, FILE, &authorized.to_be_bytes())
    };
    off_thread(finish).await??;
    core.removed_through.store(authorized, Ordering::Relaxed);
    tracing::info!(revision = authorized, "removed the events of erased people");
    Ok(())
}

/// Deletes all applied commands from the log's files.
async fn scrub_log(core: &Core) -> io::Result<()> {
    let (index, log) = (snapshot(core).await?, &core.parts.log);
    while log.ends().purged.is_none_or(|(_, purged)| purged < index) {
        core.raft.trigger().purge_log(index).await.map_err(io::Error::other)?;
        sleep(TASK_INTERVAL).await;
    }
    let (done, scrubbed) = oneshot::channel();
    // The receiver is dropped only at shutdown.
    log.scrub(Box::new(|result| drop(done.send(result))));
    scrubbed.await.map_err(io::Error::other)?
}

/// Waits for a snapshot of everything that has been applied, and returns the last applied index.
async fn snapshot(core: &Core) -> io::Result<u64> {
    // A removal has an entry of its own, whose index is published under the state lock.
    let index = core.with_state(|_| core.replica.progress().borrow().index);
    let mut attempted_at = None::<Instant>;
    while core.snapshots.position() < index {
        // Raft ignores the request while it builds another snapshot, and so does a full disk.
        if attempted_at.is_none_or(|at| at.elapsed() >= REMOVAL_RETRY_DELAY) {
            attempted_at = Some(Instant::now());
            core.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        }
        sleep(TASK_INTERVAL).await;
    }
    Ok(index)
}
