//! Creates and updates a backup. Data from the cluster is verified, encrypted and written to the
//! destination. Writing the manifest then commits the backup.

mod checks;
mod completeness;
mod repair;
mod reporter;

use std::{mem, time::Duration};

use futures::StreamExt as _;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::Client;
use refrain_command::{CommandError, exit};
use refrain_domain::Event;
use refrain_formats::labels::group_digits;
use refrain_proof::tiles::is_marker;
use refrain_proto::v1::{StateHead, StoredEvent};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use self::reporter::Reporter;
use super::{
    archive::{Archive, Index},
    encryption::Recipients,
    journal::JournalWriter,
    keys::EvidenceKeyWriter,
    location::BackupLocation,
    manifest::{ErasedInfo, JOURNAL, JournalInfo, Manifest, StateInfo, segment},
    state::StateWriter,
};

/// Interval at which `--follow` polls for new events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Default minimum time between two updates of a bucket, which may keep every version of an object.
const BUCKET_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which `--follow` backs up the state. The older the saved state, the longer a restore
/// takes.
const STATE_INTERVAL: Duration = Duration::from_hours(24);
/// Interval at which `--follow` checks for missing objects and retries a failed state backup.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);

/// Maximum number of further passes for evidence that is erased while its keys are exported.
const MAX_CATCH_UP_PASSES: usize = 3;

/// Location of a backup and the recipients that it is encrypted to.
pub struct Destination {
    location: BackupLocation,
    recipients: Recipients,
}

impl Destination {
    /// Opens a directory or an object store URL. A directory is created if necessary and locked.
    /// Each recipient is an `age1...` public key or a file of such keys.
    pub fn open(location: &str, recipients: &[String]) -> Result<Self, CommandError> {
        let recipients = Recipients::read(recipients)?;
        let location = BackupLocation::open_for_write(location)?;
        Ok(Self { location, recipients })
    }

    /// Returns the default minimum time between two updates of a continuous backup.
    pub fn default_interval(&self) -> Duration {
        match self.location {
            BackupLocation::Store(_) => BUCKET_INTERVAL,
            _ => POLL_INTERVAL,
        }
    }
}

/// A progress report from [`back_up`].
#[derive(Debug)]
pub enum Progress {
    /// The first pass is complete. Reported once.
    BackedUp {
        cluster_id: String,
        revision: u64,
        new_events: u64,
        /// Names of the missing or damaged objects that were rewritten.
        repaired: Vec<String>,
        /// The number of opt-ins whose evidence keys are missing.
        missing_keys: u64,
        /// The node's source of the token key, if the operator supplied it and the backup lacks it.
        supplied_token_key: Option<String>,
    },
    /// Events were removed before they were copied, so earlier revisions cannot be restored.
    EarliestRestorePoint(u64),
    /// The destination contains events of erased people. Reported once.
    HoldsErasedPeople,
    /// A continuous backup rewrote these missing or damaged objects.
    Repaired(Vec<String>),
    /// A continuous backup lacks a key, and keeps saving the events. Reported once, until the
    /// backup is complete again.
    Incomplete(CommandError),
    /// A temporary failure interrupted a continuous backup, which keeps retrying. Reported once per
    /// outage.
    Interrupted(CommandError),
    /// A continuous backup recovered from an outage.
    Resumed,
    /// The backup was not reported to the cluster, so its age metric keeps growing. Reported once
    /// per outage.
    NotReported(CommandError),
}

/// The settings of a continuous backup.
pub struct Follow {
    /// Minimum time between two updates.
    pub interval: Duration,
    /// Ends the backup, after a last update.
    pub stopped: oneshot::Receiver<()>,
}

/// Takes an incremental backup. With `follow`, keeps the backup up to date until it is shut down or
/// a permanent failure occurs.
///
/// An error from `report` stops the backup.
pub async fn back_up(
    client: &Client,
    destination: Destination,
    follow: Option<Follow>,
    report: impl FnMut(Progress) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let backup = BackupWriter::begin(client, destination).await?;
    backup.run(follow, report).await
}

struct BackupWriter<'a> {
    client: &'a Client,
    archive: Archive,
    /// The last manifest that was read from the destination or successfully written to it.
    existing: Option<Manifest>,
    /// Manifest of the most recent write attempt. If that write failed, this manifest may or may
    /// not be at the destination.
    attempted: Option<Manifest>,
    journal: JournalWriter,
    keys: EvidenceKeyWriter,
    /// See [`Manifest::token_key`].
    token_key: Option<String>,
    token_key_error: Option<refrain_client::Error>,
    /// Whether the index must be saved before the next manifest is written.
    save_index: bool,
    /// Whether the next pass must verify the journal and repair the closed segments, even if there
    /// are no new events.
    needs_repair: bool,
    /// See [`Manifest::base`].
    base: Option<StateInfo>,
    /// Whether a marker has been received since the export of `base`.
    needs_base: bool,
    erased: ErasedInfo,
    /// Missing or damaged objects that have not been reported yet.
    damaged: Vec<String>,
}

impl<'a> BackupWriter<'a> {
    /// Opens the destination, and resumes from the existing backup if there is one.
    async fn begin(client: &'a Client, destination: Destination) -> Result<Self, CommandError> {
        let Destination { location, recipients } = destination;
        let existing = Manifest::read(&location).await?;
        let previous = existing.as_ref().map(|existing| &existing.recipients);
        if previous.is_some_and(|previous| !previous.is_empty() && *previous != recipients.names())
        {
            return Err(CommandError::rejected(
                "the existing backup was encrypted for other recipients (public keys); an \
                 incremental backup must use the same recipients so that one private key can \
                 decrypt the entire backup",
            )
            .advise("use the same --recipient values, or choose a new destination"));
        }
        // Ignore the index if there is no manifest, because the objects may belong to another
        // cluster.
        let (journal, index) = match &existing {
            Some(Manifest { journal, .. }) => {
                let mut index = Index::read(&location).await?;
                if index.revision < journal.revision {
                    index.objects.extend(journal.tail.clone());
                }
                (JournalWriter::after(journal.full, journal.tree()?), index)
            }
            None => (JournalWriter::default(), Index::create(&location).await?),
        };
        Ok(Self {
            client,
            archive: Archive::new(location, recipients, index),
            base: existing.as_ref().and_then(|existing| existing.base.clone()),
            needs_base: false,
            token_key: existing.as_ref().and_then(|existing| existing.token_key.clone()),
            token_key_error: None,
            erased: existing.as_ref().map_or_default(|existing| existing.journal.erased),
            existing,
            attempted: None,
            journal,
            keys: EvidenceKeyWriter::default(),
            save_index: false,
            needs_repair: false,
            damaged: Vec::new(),
        })
    }

    async fn run(
        mut self,
        follow: Option<Follow>,
        mut report: impl FnMut(Progress) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let before = self.backed_up_revision();
        let mut base = self.base.as_ref().map(|base| base.revision);
        self.check(true).await?;
        let (head, mut state) = self.state().await?;
        self.fetch_token_key(&head).await?;
        self.pass(&head, &mut state).await?;
        let revision = self.journal.revision;
        report(Progress::BackedUp {
            cluster_id: hex::encode(&head.cluster_id),
            revision,
            new_events: revision.saturating_sub(before),
            repaired: mem::take(&mut self.damaged),
            missing_keys: self.keys.missing.as_ref().map_or(0, |missing| missing.count),
            supplied_token_key: (self.token_key.is_none() && self.token_key_error.is_none())
                .then(|| head.token_key_source.clone()),
        })?;
        let mut warned = false;
        let mut report_erasures =
            |backup: &Self, report: &mut dyn FnMut(Progress) -> Result<(), CommandError>| {
                if backup.erased.holds_people() && !mem::replace(&mut warned, true) {
                    report(Progress::HoldsErasedPeople)?;
                }
                let revision = backup.base.as_ref().map(|base| base.revision);
                let changed = revision.filter(|_| mem::replace(&mut base, revision) != revision);
                changed.map_or(Ok(()), |revision| report(Progress::EarliestRestorePoint(revision)))
            };
        report_erasures(&self, &mut report)?;
        let mut success = Reporter::default();
        let mut is_complete = true;
        let Some(Follow { interval, mut stopped }) = follow else {
            self.check_complete()?;
            return success.report(&self).await.map_or(Ok(()), report);
        };
        self.report_outcome(&mut success, &mut is_complete).await.map_or(Ok(()), &mut report)?;
        let (mut next_state, mut next_check) =
            (Instant::now() + STATE_INTERVAL, Instant::now() + CHECK_INTERVAL);
        let mut interrupted = false;
        // After a failed check, passes can succeed although objects are missing.
        let mut is_checked = true;
        let mut polled = revision;
        loop {
            let has_updated = mem::replace(&mut polled, self.journal.revision) != polled;
            let pause = if has_updated { interval } else { POLL_INTERVAL };
            if timeout(pause, &mut stopped).await.is_ok() {
                let passed = self.pass(&head, &mut state).await;
                passed.map_err(|error| error.advise("the latest writes may be missing"))?;
                return self.check_complete();
            }
            let result = async {
                if Instant::now() >= next_check {
                    next_check = Instant::now() + CHECK_INTERVAL;
                    let state_is_due = Instant::now() >= next_state;
                    is_checked = false;
                    self.check(state_is_due).await?;
                    is_checked = true;
                    self.fetch_token_key(&head).await?;
                    if state_is_due || !self.has_state(&state) {
                        (_, state) = self.state().await?;
                        next_state = Instant::now() + STATE_INTERVAL;
                    }
                }
                self.pass(&head, &mut state).await
            };
            match result.await {
                Ok(()) => {
                    if mem::take(&mut interrupted) {
                        report(Progress::Resumed)?;
                    }
                    if !self.damaged.is_empty() && self.has_state(&state) {
                        report(Progress::Repaired(mem::take(&mut self.damaged)))?;
                    }
                    report_erasures(&self, &mut report)?;
                    if is_checked && self.has_state(&state) {
                        let progress = self.report_outcome(&mut success, &mut is_complete).await;
                        progress.map_or(Ok(()), &mut report)?;
                    }
                }
                Err(failure) if [exit::UNAVAILABLE, exit::TEMPORARY].contains(&failure.status) => {
                    if !mem::replace(&mut interrupted, true) {
                        report(Progress::Interrupted(failure))?;
                    }
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Reports a complete backup to the cluster. An incomplete one must let the age metric grow.
    async fn report_outcome(
        &self,
        success: &mut Reporter,
        is_complete: &mut bool,
    ) -> Option<Progress> {
        let checked = self.check_complete();
        let was_complete = mem::replace(is_complete, checked.is_ok());
        match checked {
            Ok(()) => success.report(self).await,
            Err(failure) => was_complete.then_some(Progress::Incomplete(failure)),
        }
    }

    fn has_state(&self, state: &StateInfo) -> bool {
        state.names().all(|name| self.archive.index.objects.contains_key(&name))
    }

    /// Backs up the latest state, unless the destination already has an intact copy.
    async fn state(&mut self) -> Result<(StateHead, StateInfo), CommandError> {
        let mut parts = self.client.stored_state();
        let mut writer: Option<StateWriter> = None;
        while let Some(part) = parts.next().await {
            let part = part?;
            if let Some(head) = part.head {
                self.check_same_cluster(&hex::encode(&head.cluster_id))?;
                self.check_same_history(&head)?;
                let existing = self.existing.as_ref().map(|existing| existing.state.clone());
                if let Some(existing) = existing.filter(|existing| {
                    existing.hash == hex::encode(&head.hash) && self.has_state(existing)
                }) {
                    self.keys.live = existing.evidence;
                    return Ok((head, existing));
                }
                writer = Some(StateWriter::begin(head)?);
                continue;
            }
            let Some(mut state) = writer.take() else {
                return Err(CommandError::other(
                    "the node sent state data before the state header",
                ));
            };
            if part.complete {
                let (head, state) = state.finish(&mut self.archive).await?;
                self.keys.live = state.evidence;
                return Ok((head, state));
            }
            state.push(part.chunk, &mut self.archive).await?;
            writer = Some(state);
        }
        Err(CommandError::other(
            "the stream ended before the node had sent the complete state snapshot",
        ))
    }

    /// Backs up the new events and their evidence keys, writes the manifest, and deletes obsolete
    /// objects.
    async fn pass(&mut self, head: &StateHead, state: &mut StateInfo) -> Result<(), CommandError> {
        self.pass_once(head, state).await?;
        for _ in 0..MAX_CATCH_UP_PASSES {
            if mem::take(&mut self.keys.is_ahead) {
                self.pass_once(head, state).await?;
            }
        }
        // A repair needs a base before it writes markers, and afterward if more events were
        // removed.
        while self.needs_base {
            self.pass_once(head, state).await?;
        }
        Ok(())
    }

    async fn pass_once(
        &mut self,
        head: &StateHead,
        state: &mut StateInfo,
    ) -> Result<(), CommandError> {
        let mut signed_checkpoint = self.receive(state).await?;
        // A state that is exported after a marker was received follows that marker's authorization.
        let has_new_base = self.needs_base;
        while self.needs_base {
            (_, *state) = self.state().await?;
            (self.base, self.needs_base) = (Some(state.clone()), false);
            signed_checkpoint = self.receive(state).await?;
        }
        let revision = self.journal.revision;
        let unchanged = |existing: &Manifest| {
            (&existing.state, &existing.base) == (state, &self.base)
                && existing.journal.revision == revision
                && existing.token_key == self.token_key
                && existing.lacks_token_key == self.token_key_error.is_some()
        };
        let unchanged = self.existing.as_ref().is_some_and(unchanged);
        if unchanged && !self.needs_repair && !self.keys.outdated {
            return Ok(());
        }
        self.verify(&signed_checkpoint).await?;
        self.check_sole_writer().await?;
        self.journal.flush(&mut self.archive).await?;
        // A failed key export must not delay the backup of opt-outs, so continue and return the
        // error at the end of the pass. No erasure is lost, because the index records which
        // segments still contain keys for erased evidence.
        let mut exported = Ok(());
        if self.keys.outdated {
            exported =
                self.keys.sync(self.client, &mut self.archive, revision, self.needs_repair).await;
        }
        if self.save_index {
            self.archive.save_index(revision).await?;
        }
        if !unchanged {
            self.write_manifest(head, state, signed_checkpoint).await?;
        }
        if self.needs_repair && !self.repair(has_new_base).await? {
            return Ok(());
        }
        self.sweep(state).await?;
        if self.save_index {
            self.archive.save_index(revision).await?;
        }
        (self.needs_repair, self.save_index) = (false, exported.is_err() && self.save_index);
        exported.map_err(|failure| {
            failure.advise("all events were backed up, but some evidence keys were not")
        })
    }

    /// Receives new events, and writes a segment whenever enough events have accumulated to fill
    /// one. Returns the signed checkpoint that covers the events.
    async fn receive(&mut self, state: &StateInfo) -> Result<String, CommandError> {
        let mut signed_checkpoint = String::new();
        let mut batches = self.client.stored_events(self.journal.revision + 1);
        while let Some(batch) = batches.next().await {
            // A restored cluster may have taken over the endpoint. If it has fewer events, it sends
            // no checkpoint to identify it.
            if matches!(&batch, Err(error) if error.reason() == "REVISION_AHEAD")
                && let Some(Ok(part)) = self.client.stored_state().next().await
                && let Some(head) = part.head
            {
                self.check_same_cluster(&hex::encode(head.cluster_id))?;
            }
            let batch = batch?;
            let origin = batch.checkpoint.lines().next().unwrap_or_default();
            if let Some(cluster_id) = origin.strip_prefix("refrain/") {
                self.check_same_cluster(cluster_id)?;
            }
            for event in batch.events {
                // An earlier attempt may have failed to write a full segment.
                self.close_full_segment().await?;
                self.track_evidence(&event, state)?;
                self.journal.push(event);
                self.check_append_only()?;
                // Never overwrite backed-up events with markers, which the current manifest has no
                // base for.
                let revision = self.journal.revision;
                if revision == self.backed_up_revision() && self.journal.has_markers() {
                    self.journal = JournalWriter::after(revision, self.journal.tree.clone());
                }
            }
            signed_checkpoint = batch.checkpoint;
        }
        if self.journal.revision < self.backed_up_revision() {
            return Err(CommandError::rejected(format!(
                "the cluster has lost events: the cluster is at revision {}, but the existing \
                 backup is at revision {}",
                group_digits(self.journal.revision),
                group_digits(self.backed_up_revision())
            ))
            .advise(checks::RESTORE));
        }
        self.close_full_segment().await?;
        Ok(signed_checkpoint)
    }

    async fn close_full_segment(&mut self) -> Result<(), CommandError> {
        if self.journal.is_full() && self.journal.revision >= self.backed_up_revision() {
            self.journal.close(&mut self.archive).await?;
            self.save_index = true;
        }
        Ok(())
    }

    /// Updates the evidence key bookkeeping for the next event.
    fn track_evidence(
        &mut self,
        stored: &StoredEvent,
        state: &StateInfo,
    ) -> Result<(), CommandError> {
        let revision = self.journal.revision + 1;
        if is_marker(&stored.leaf) {
            self.needs_base |= revision > self.backed_up_revision();
            return Ok(());
        }
        let event = Event::decode(&stored.leaf).map_err(|error| {
            CommandError::other(format!("cannot decode the event at revision {revision}: {error}"))
                .advise("run the backup with the same version of refrain as the nodes")
        })?;
        if revision > self.backed_up_revision() {
            self.erased.observe(&event, self.backed_up_revision());
            self.save_index |= self.keys.observe(&event, &mut self.archive);
        }
        if revision > state.revision {
            self.keys.update_live(&event);
        }
        Ok(())
    }

    async fn write_manifest(
        &mut self,
        head: &StateHead,
        state: &StateInfo,
        checkpoint: String,
    ) -> Result<(), CommandError> {
        let tail = self.archive.chain(JOURNAL, self.journal.closed_revision + 1);
        let tail = tail.into_iter().map(|(first, object)| (segment(JOURNAL, first), object));
        let journal = JournalInfo {
            tail: tail.collect(),
            erased: self.erased,
            revision: self.journal.revision,
            root: hex::encode(self.journal.tree.root()),
            checkpoint,
            full: self.journal.closed_revision,
            peaks: self.journal.closed_tree.hashes().iter().map(hex::encode).collect(),
        };
        let ids = (hex::encode(&head.cluster_id), hex::encode(&head.key_fingerprint));
        let (recipients, now) = (self.archive.recipients.names(), SystemClock.now().0);
        let manifest = Manifest::new(
            ids,
            (self.token_key.clone(), self.token_key_error.is_some()),
            recipients,
            now,
            (state.clone(), self.base.clone()),
            journal,
        );
        self.attempted = Some(manifest.clone());
        manifest.write(&self.archive.location).await?;
        self.existing = Some(manifest);
        Ok(())
    }

    /// Returns the last revision in the destination's manifest, or 0 if there is no manifest.
    fn backed_up_revision(&self) -> u64 {
        self.existing.as_ref().map_or(0, |existing| existing.journal.revision)
    }
}
