//! Spools opt-outs to disk while this node cannot commit them, and replays them when writes succeed
//! again.
//!
//! The spool is intended for opt-outs whose sender would not retry after a failure.

use std::io;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use openraft::EntryPayload;
use refrain_base::off_thread;
use refrain_domain::{
    Body, Command, KeyFingerprint, Millis, PreferenceWrite, Proposal, PurposeName, RejectionKind,
    ReportSignal, SetPreference, State,
};
use refrain_storage::log::Log;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::{
    core::Core,
    errors::{Unavailable, WriteError},
    limits::{
        APPEND_BYTES, MAX_ID_CLOCK_SKEW_MS, SPOOL_REPLAY_BATCH_SIZE, SPOOL_REPLAY_CONCURRENCY,
        SPOOL_REPLAY_TIMEOUT,
    },
    raft::types::{EncodedCommand, from_stored},
    spool::Spool,
};

/// The number of initial log entries that are searched for the cluster's `Create` command.
const FIRST_ENTRIES: u64 = 64;

impl Core {
    /// Durably spools an opt-out that could not be committed, to be replayed later.
    pub async fn spool_opt_out(&self, mut proposal: Proposal) -> Result<(), WriteError> {
        self.ensure_replayable().map_err(WriteError::not_applied)?;
        self.syncs.ensure_progress().map_err(WriteError::not_applied)?;
        if let Body::SetPreference(set) = &mut proposal.body {
            // A clock that is behind the log could date the opt-out before an earlier consent.
            // Without a time, the opt-out counts from its replay.
            let now = self.time_for_ids();
            let log_time = self.with_state(State::log_time);
            let is_plausible = now.0.saturating_add(MAX_ID_CLOCK_SKEW_MS) >= log_time.0;
            set.arrived_at = is_plausible.then(|| now.max(log_time).min(Millis::MAX));
        }
        let (spool, sync) = (self.spool.clone(), self.syncs.begin());
        let append = move || {
            let _sync = sync;
            spool.append(&proposal)
        };
        match off_thread(append).await.flatten() {
            Ok(true) => Ok(()),
            Ok(false) => Err(WriteError::not_applied(Unavailable::SpoolFull)),
            Err(error) => {
                tracing::error!(%error, "cannot write an opt-out to the spool file");
                Err(WriteError::unknown(Unavailable::StorageFailed))
            }
        }
    }

    /// Subscribes to the number of spooled opt-outs.
    pub fn spooled_count(&self) -> watch::Receiver<usize> {
        self.spool.count()
    }

    /// Returns whether this node can currently spool another opt-out.
    pub(crate) fn can_spool(&self) -> bool {
        self.ensure_replayable().is_ok() && !self.spool.is_full()
    }

    /// Checks that this node will eventually be able to replay a spooled opt-out. The node must be
    /// a cluster member and have the cluster's token key.
    fn ensure_replayable(&self) -> Result<(), Unavailable> {
        self.ensure_joined()?;
        if *self.health.borrow() == Err(Unavailable::Removed).into() {
            return Err(Unavailable::Removed);
        }
        // After a restart, the state machine may not have the token key's fingerprint yet, because
        // log entries are not applied until there is a quorum. In that case, use the fingerprint
        // from the `Create` command at the start of the log.
        match self.with_state(State::key_fingerprint).or(self.initial_key_fingerprint) {
            None => Err(Unavailable::Starting),
            Some(key) if key == self.parts.key_fingerprint => Ok(()),
            Some(_) => Err(Unavailable::TokenKeyMismatch),
        }
    }

    /// Replays a spooled opt-out. Returns true if the opt-out was committed or permanently
    /// rejected, and false if it must be retried.
    async fn replay_opt_out(&self, mut proposal: Proposal) -> bool {
        let Ok(cluster_time) = self.read(Instant::now() + SPOOL_REPLAY_TIMEOUT).await else {
            return false;
        };
        // If this node's clock is slow, the arrival time is too early by the same amount.
        if let Body::SetPreference(SetPreference { arrived_at: Some(at), .. }) = &mut proposal.body
        {
            let lag = cluster_time.0.saturating_sub(self.now().0);
            *at = Millis(at.0.saturating_add(lag)).min(cluster_time);
        }
        // The original write may have been committed even though this node got no response. If so,
        // do not replay the opt-out, because replaying it could undo a later opt-in.
        let is_committed = match proposal.body.preference_write() {
            Some(PreferenceWrite::Set(set)) => {
                self.with_state(|state| state.has_accepted(set.request_id))
            }
            Some(
                PreferenceWrite::Signal(_)
                | PreferenceWrite::Import(_)
                | PreferenceWrite::Append(_),
            )
            | None => false,
        };
        if is_committed {
            return true;
        }
        let rejection = match self.write_spooled(&proposal).await {
            Err(WriteError::Rejected(rejection)) => rejection,
            written => return written.is_ok(),
        };
        // The request may have been rejected because its ID, its schema version or one of its
        // purposes is outdated. The opt-out itself is still valid, so retry it as a new request.
        let rejection = match self.refresh_opt_out(&proposal) {
            None => rejection,
            Some(refreshed) => match self.write_spooled(&refreshed).await {
                Err(WriteError::Rejected(rejection)) if Spool::is_obsolete(rejection.reason()) => {
                    rejection
                }
                Err(WriteError::Rejected(rejection)) => {
                    tracing::warn!(
                        refusal = %rejection,
                        "a spooled opt-out was rejected; retrying"
                    );
                    return false;
                }
                written => return written.is_ok(),
            },
        };
        let (namespace, purposes) = match &proposal.body {
            Body::SetPreference(set) => (Some(&set.namespace), &set.denied[..]),
            Body::ReportSignal(report) => (Some(&report.namespace), &[][..]),
            _ => (None, &[][..]),
        };
        tracing::error!(
            namespace = namespace.map(ToString::to_string),
            purposes = purposes.iter().map(PurposeName::as_str).collect::<Vec<_>>().join(", "),
            %rejection,
            "a spooled opt-out was permanently rejected and has been dropped"
        );
        true
    }

    /// Writes a spooled opt-out. A rejection caused by a capacity limit is temporary, so it is
    /// converted to `Overloaded`.
    async fn write_spooled(&self, proposal: &Proposal) -> Result<(), WriteError> {
        let written = self.write(proposal.clone(), Instant::now() + SPOOL_REPLAY_TIMEOUT);
        match written.await {
            Err(WriteError::Rejected(rejection))
                if rejection.kind() == RejectionKind::Exhausted =>
            {
                Err(WriteError::not_applied(Unavailable::Overloaded))
            }
            written => written.map(drop),
        }
    }

    /// Rebuilds the opt-out as a new request, dropping any purposes that are no longer valid.
    /// Returns `None` if no valid purpose remains.
    fn refresh_opt_out(&self, proposal: &Proposal) -> Option<Proposal> {
        let body = match proposal.body.preference_write()? {
            PreferenceWrite::Set(set) => {
                let valid_purposes = |state: &State| {
                    let is_valid =
                        |name: &&PurposeName| state.preferable(std::slice::from_ref(*name)).is_ok();
                    set.denied.iter().filter(is_valid).cloned().collect()
                };
                Body::SetPreference(SetPreference {
                    request_id: self.new_request_id(),
                    denied: self.with_state(valid_purposes),
                    schema_version: 0,
                    ..set.clone()
                })
            }
            PreferenceWrite::Signal(report) => Body::ReportSignal(ReportSignal {
                request_id: self.new_request_id(),
                schema_version: 0,
                ..report.clone()
            }),
            PreferenceWrite::Import(_) | PreferenceWrite::Append(_) => return None,
        };
        let refreshed = Proposal { body, ..proposal.clone() };
        refreshed.validate().is_ok().then_some(refreshed)
    }
}

/// Replays the spool whenever it is not empty and this node is ready.
pub async fn replay(core: Arc<Core>) {
    let (mut count, mut health) = (core.spool.count(), core.health());
    loop {
        let has_pending = count.wait_for(|count| *count > 0).await.is_ok();
        if !has_pending || health.wait_for(|health| health.ready).await.is_err() {
            return;
        }
        match replay_batch(&core).await {
            Ok(0) => {}
            Ok(left) => {
                tracing::debug!(left, "some spooled opt-outs could not be replayed yet");
                sleep(SPOOL_REPLAY_TIMEOUT).await;
            }
            Err(error) => {
                tracing::error!(%error, "cannot remove replayed opt-outs from the spool file");
                sleep(SPOOL_REPLAY_TIMEOUT).await;
            }
        }
    }
}

/// Replays one batch, and returns the number of its opt-outs that remain in the spool.
async fn replay_batch(core: &Core) -> io::Result<usize> {
    let spool = core.spool.clone();
    let next = off_thread(move || spool.next_batch(SPOOL_REPLAY_BATCH_SIZE)).await?;
    let attempts = stream::iter(next).map(|proposal| core.replay_opt_out(proposal));
    let settled: Vec<bool> = attempts.buffered(SPOOL_REPLAY_CONCURRENCY).collect().await;
    let left = settled.iter().filter(|settled| !**settled).count();
    if settled.contains(&true) {
        let brought_in = settled.len() - left;
        tracing::info!(brought_in, "replayed spooled opt-outs");
    }
    let spool = core.spool.clone();
    off_thread(move || spool.settle(&settled)).await.flatten()?;
    Ok(left)
}

/// Returns the fingerprint of the token key that the cluster was created with, if the log still
/// contains the `Create` command.
pub fn initial_key_fingerprint(log: &dyn Log) -> io::Result<Option<KeyFingerprint>> {
    for entry in log.read(0..FIRST_ENTRIES, APPEND_BYTES)? {
        if let EntryPayload::Normal(EncodedCommand(bytes)) = from_stored(entry)?.payload
            && let Ok(Command { body: Body::Create(create), .. }) = Command::decode(&bytes)
        {
            return Ok(Some(create.key_fingerprint));
        }
    }
    Ok(None)
}
