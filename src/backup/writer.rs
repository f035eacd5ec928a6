//! Creates and updates a backup. Data from the cluster is verified, encrypted and written to the
//! destination. Writing the manifest then commits the backup.

use std::{collections::BTreeSet, mem, time::Duration};

use futures::StreamExt as _;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_cli_support::{Failure, exit};
use refrain_client::Client;
use refrain_domain::Event;
use refrain_formats::labels::group_digits;
use refrain_proof::{Checkpoint, KnownKey, VerifierKeys, tiles::is_marker};
use refrain_proto::v1::{StateHead, StoredEvent};
use tokio::time::{Instant, sleep};

use super::{
    archive::{Archive, Index},
    encryption::Recipients,
    journal::JournalWriter,
    keys::{EvidenceKeyWriter, MissingKeys},
    location::BackupLocation,
    manifest::{JOURNAL, JournalInfo, Manifest, STATES, StateInfo, segment},
    state::StateWriter,
};

/// Interval at which `--follow` polls for new events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which `--follow` backs up the state. The older the saved state, the longer a restore
/// takes.
const STATE_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// Interval at which `--follow` checks for missing objects and retries a failed state backup.
const CHECK_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Location of a backup and the recipients that it is encrypted to.
pub struct Destination {
    location: BackupLocation,
    recipients: Recipients,
}

impl Destination {
    /// Opens a directory or an object store URL. A directory is created if necessary and locked.
    /// Each recipient is an `age1...` public key or a file of such keys.
    pub fn open(location: &str, recipients: &[String]) -> Result<Self, Failure> {
        let recipients = Recipients::read(recipients)?;
        let location = BackupLocation::open_for_write(location)?;
        Ok(Self {
            location,
            recipients,
        })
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
        missing_keys: Option<MissingKeys>,
    },
    /// Events were removed before they were copied, so earlier revisions cannot be restored.
    EarliestRestorePoint(u64),
    /// A continuous backup rewrote these missing or damaged objects.
    Repaired(Vec<String>),
    /// A continuous backup could not export some evidence keys. Reported when keys first go
    /// missing, and again if the cause changes.
    KeysMissing(MissingKeys),
    /// A temporary failure interrupted a continuous backup, which keeps retrying. Reported once per
    /// outage.
    Interrupted(Failure),
    /// A continuous backup recovered from an outage.
    Resumed,
}

/// Takes an incremental backup. With `follow`, keeps the backup up to date until a permanent
/// failure occurs.
///
/// An error from `report` stops the backup.
pub async fn back_up(
    client: &Client,
    destination: Destination,
    follow: bool,
    report: impl FnMut(Progress) -> Result<(), Failure>,
) -> Result<(), Failure> {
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
    /// Whether the index must be saved before the next manifest is written.
    save_index: bool,
    /// Whether the next pass must verify the journal and repair the closed segments, even if there
    /// are no new events.
    needs_repair: bool,
    /// See [`Manifest::base`].
    base: Option<StateInfo>,
    /// Whether a marker has been received since the export of `base`.
    needs_base: bool,
    /// Missing or damaged objects that have not been reported yet.
    damaged: Vec<String>,
}

impl<'a> BackupWriter<'a> {
    /// Opens the destination, and resumes from the existing backup if there is one.
    async fn begin(client: &'a Client, destination: Destination) -> Result<Self, Failure> {
        let Destination {
            location,
            recipients,
        } = destination;
        let existing = Manifest::read(&location).await?;
        let previous = existing.as_ref().map(|existing| &existing.recipients);
        if previous.is_some_and(|previous| !previous.is_empty() && *previous != recipients.names())
        {
            return Err(Failure::rejected(
                "the existing backup was encrypted for other recipients (public keys); an \
                 incremental backup must use the same recipients so that one private key can \
                 decrypt the entire backup",
            )
            .advise("use the same --recipient values, or choose a new destination"));
        }
        // Ignore the index if there is no manifest, because the objects may belong to another
        // cluster.
        let (journal, index) = match &existing {
            Some(existing) => (
                JournalWriter::after(existing.journal.full, existing.journal.tree()?),
                Index::read(&location).await?,
            ),
            None => Default::default(),
        };
        Ok(Self {
            client,
            archive: Archive::new(location, recipients, index),
            base: existing.as_ref().and_then(|existing| existing.base.clone()),
            needs_base: false,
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
        follow: bool,
        mut report: impl FnMut(Progress) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let before = self.backed_up_revision();
        let mut base = self.base.as_ref().map(|base| base.revision);
        self.check(true).await?;
        let (head, mut state) = self.state().await?;
        self.pass(&head, &mut state).await?;
        let revision = self.journal.revision;
        report(Progress::BackedUp {
            cluster_id: hex::encode(&head.cluster_id),
            revision,
            new_events: revision.saturating_sub(before),
            repaired: mem::take(&mut self.damaged),
            missing_keys: self.keys.missing.clone(),
        })?;
        let mut report_base =
            |backup: &Self, report: &mut dyn FnMut(Progress) -> Result<(), Failure>| {
                let revision = backup.base.as_ref().map(|base| base.revision);
                let changed = revision.filter(|_| mem::replace(&mut base, revision) != revision);
                changed.map_or(Ok(()), |revision| {
                    report(Progress::EarliestRestorePoint(revision))
                })
            };
        report_base(&self, &mut report)?;
        if !follow {
            return Ok(());
        }
        let (mut next_state, mut next_check) = (
            Instant::now() + STATE_INTERVAL,
            Instant::now() + CHECK_INTERVAL,
        );
        let mut interrupted = false;
        let mut reported = self.keys.missing.as_ref().map(|missing| missing.advice);
        loop {
            sleep(POLL_INTERVAL).await;
            let result = async {
                if Instant::now() >= next_check {
                    next_check = Instant::now() + CHECK_INTERVAL;
                    let state_is_due = Instant::now() >= next_state;
                    self.check(state_is_due).await?;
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
                    report_base(&self, &mut report)?;
                    let missing = self.keys.missing.clone();
                    let before = mem::replace(
                        &mut reported,
                        missing.as_ref().map(|missing| missing.advice),
                    );
                    if let Some(missing) = missing.filter(|_| reported != before) {
                        report(Progress::KeysMissing(missing))?;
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

    /// Finds missing and damaged objects, so that the next pass rewrites them.
    async fn check(&mut self, verify_hashes: bool) -> Result<(), Failure> {
        // The saved index can be stale, because `--follow` merges and deletes small segments
        // without saving the index. A missing small segment therefore counts as damage only if the
        // index is up to date.
        let current =
            self.attempted.is_some() || self.archive.index.revision == self.backed_up_revision();
        let full = self.journal.closed_revision;
        for (name, object) in self.archive.check(verify_hashes).await? {
            if current
                || name.starts_with(STATES)
                || name.starts_with(JOURNAL) && object.last <= full
            {
                self.damaged.push(name);
            }
        }
        self.needs_base |= self.base.as_ref().is_some_and(|base| !self.has_state(base));
        (self.needs_repair, self.save_index, self.keys.outdated) = (true, true, true);
        Ok(())
    }

    fn has_state(&self, state: &StateInfo) -> bool {
        state
            .names()
            .all(|name| self.archive.index.objects.contains_key(&name))
    }

    /// Backs up the latest state, unless the destination already has an intact copy.
    async fn state(&mut self) -> Result<(StateHead, StateInfo), Failure> {
        let mut parts = self.client.stored_state();
        let mut writer: Option<StateWriter> = None;
        while let Some(part) = parts.next().await {
            let part = part?;
            if let Some(head) = part.head {
                self.check_same_cluster(&head)?;
                let existing = self
                    .existing
                    .as_ref()
                    .map(|existing| existing.state.clone());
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
                return Err(Failure::other(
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
        Err(Failure::other(
            "the stream ended before the node had sent the complete state snapshot",
        ))
    }

    /// Fails if the destination contains the backup of a different cluster.
    fn check_same_cluster(&self, head: &StateHead) -> Result<(), Failure> {
        match &self.existing {
            Some(existing) if existing.cluster_id != hex::encode(&head.cluster_id) => {
                let message = format!(
                    "the destination contains another cluster's backup (cluster ID {})",
                    existing.cluster_id
                );
                Err(Failure::rejected(message).advise(
                    "choose a new destination; a restored cluster has a new ID and needs its own \
                     backup",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Backs up the new events and their evidence keys, writes the manifest, and deletes obsolete
    /// objects.
    async fn pass(&mut self, head: &StateHead, state: &mut StateInfo) -> Result<(), Failure> {
        self.pass_once(head, state).await?;
        // A repair needs a base before it writes markers, and afterward if more events were
        // removed.
        while self.needs_base {
            self.pass_once(head, state).await?;
        }
        Ok(())
    }

    async fn pass_once(&mut self, head: &StateHead, state: &mut StateInfo) -> Result<(), Failure> {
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
            exported = (self.keys)
                .sync(self.client, &mut self.archive, revision, self.needs_repair)
                .await;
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
    async fn receive(&mut self, state: &StateInfo) -> Result<String, Failure> {
        let mut signed_checkpoint = String::new();
        let mut batches = self.client.stored_events(self.journal.revision + 1);
        while let Some(batch) = batches.next().await {
            let batch = batch?;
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
            return Err(Failure::rejected(format!(
                "the cluster has lost events: the cluster is at revision {}, but the existing \
                 backup is at revision {}",
                group_digits(self.journal.revision),
                group_digits(self.backed_up_revision())
            ))
            .advise("keep the existing backup, and choose a new destination"));
        }
        self.close_full_segment().await?;
        Ok(signed_checkpoint)
    }

    async fn close_full_segment(&mut self) -> Result<(), Failure> {
        if self.journal.is_full() && self.journal.revision >= self.backed_up_revision() {
            self.journal.close(&mut self.archive).await?;
            self.save_index = true;
        }
        Ok(())
    }

    /// Updates the evidence key bookkeeping for the next event.
    fn track_evidence(&mut self, stored: &StoredEvent, state: &StateInfo) -> Result<(), Failure> {
        let revision = self.journal.revision + 1;
        if is_marker(&stored.leaf) {
            self.needs_base |= revision > self.backed_up_revision();
            return Ok(());
        }
        let event = Event::decode(&stored.leaf).map_err(|error| {
            Failure::other(format!(
                "cannot decode the event at revision {revision}: {error}"
            ))
            .advise("run the backup with the same version of refrain as the nodes")
        })?;
        if revision > self.backed_up_revision() {
            self.save_index |= self.keys.observe(&event, &mut self.archive);
        }
        if revision > state.revision {
            self.keys.update_live(&event);
        }
        Ok(())
    }

    /// Fails if another process has changed the manifest.
    ///
    /// Directories are protected by a lock, but object stores are not. A second backup process
    /// could therefore overwrite or delete objects that this process relies on.
    async fn check_sole_writer(&self) -> Result<(), Failure> {
        let found = Manifest::read(&self.archive.location).await?;
        if found == self.existing || found.is_some() && found == self.attempted {
            return Ok(());
        }
        Err(
            Failure::rejected("another backup process is writing to this destination")
                .advise("run only one backup at a time, or choose a different destination"),
        )
    }

    async fn write_manifest(
        &mut self,
        head: &StateHead,
        state: &StateInfo,
        checkpoint: String,
    ) -> Result<(), Failure> {
        let journal = JournalInfo {
            revision: self.journal.revision,
            root: hex::encode(self.journal.tree.root()),
            checkpoint,
            full: self.journal.closed_revision,
            peaks: self
                .journal
                .closed_tree
                .hashes()
                .iter()
                .map(hex::encode)
                .collect(),
        };
        let ids = (
            hex::encode(&head.cluster_id),
            hex::encode(&head.key_fingerprint),
        );
        let (recipients, now) = (self.archive.recipients.names(), SystemClock.now().0);
        let manifest = Manifest::new(
            ids,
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

    /// Rewrites any full journal segments that are missing, damaged or absent from the index.
    ///
    /// The caller must first verify that the backed-up journal is a prefix of the cluster's
    /// journal. Returns false if the repair has to wait for a new base state.
    async fn repair(&mut self, has_new_base: bool) -> Result<bool, Failure> {
        let full = self.journal.closed_revision;
        let chain = self.archive.chain(JOURNAL, 1);
        if chain.last().map_or(0, |(_, object)| object.last) >= full {
            return Ok(true);
        }
        let mut journal = JournalWriter::default();
        let mut batches = self.client.stored_events(1);
        while journal.revision < full
            && let Some(batch) = batches.next().await
        {
            for event in batch?.events {
                if journal.revision < full {
                    self.needs_base |= is_marker(&event.leaf);
                    if self.needs_base && !has_new_base {
                        return Ok(false);
                    }
                    journal.push(event);
                    if journal.is_full() || journal.revision == full {
                        journal.close(&mut self.archive).await?;
                    }
                }
            }
        }
        if journal.tree.hashes() == self.journal.closed_tree.hashes() {
            return Ok(true);
        }
        // The Merkle hashes do not match, so the rewritten segments contain the wrong events.
        // Remove all journal segments from the index, so that later runs do not treat them as
        // intact.
        self.archive
            .index
            .objects
            .retain(|name, _| !name.starts_with(JOURNAL));
        Err(Failure::other(
            "cannot repair the backup: the events received from the node do not match the backup's \
             journal",
        )
        .advise("run the backup again with --endpoint set to another node"))
    }

    /// Deletes older state snapshots and any segments that have been merged into others.
    async fn sweep(&mut self, state: &StateInfo) -> Result<(), Failure> {
        let chain = self.archive.chain(JOURNAL, 1);
        if chain
            .last()
            .is_some_and(|(_, object)| object.last >= self.journal.revision)
        {
            let names = chain.iter().map(|(first, _)| segment(JOURNAL, *first));
            self.archive.sweep(JOURNAL, &names.collect()).await?;
        }
        self.archive
            .sweep(
                STATES,
                &[state]
                    .into_iter()
                    .chain(&self.base)
                    .flat_map(StateInfo::names)
                    .collect::<BTreeSet<_>>(),
            )
            .await
    }

    /// Returns the last revision in the destination's manifest, or 0 if there is no manifest.
    fn backed_up_revision(&self) -> u64 {
        self.existing
            .as_ref()
            .map_or(0, |existing| existing.journal.revision)
    }

    /// Verifies that the cluster's journal extends the journal in the backup, by comparing Merkle
    /// roots at the manifest's revision. This must run before any existing segment is overwritten.
    fn check_append_only(&self) -> Result<(), Failure> {
        match &self.existing {
            Some(existing)
                if existing.journal.revision == self.journal.revision
                    && existing.journal.root != hex::encode(self.journal.tree.root()) =>
            {
                Err(Failure::rejected(format!(
                    "the cluster's journal and the backup's journal differ at or before revision \
                     {}; one of the two journals has been modified",
                    group_digits(self.journal.revision)
                ))
                .advise("keep the existing backup for investigation, and choose a new destination"))
            }
            _ => Ok(()),
        }
    }

    /// Verifies that the checkpoint is signed by a node and matches the received events.
    async fn verify(&self, signed_checkpoint: &str) -> Result<(), Failure> {
        let listed = self.client.journal_keys().await?.keys;
        let keys = listed.iter().filter_map(|listed| {
            let retired_at = Some(listed.retired_at).filter(|at| *at > 0);
            let key = listed.verifier_key.parse().ok()?;
            Some(KnownKey { key, retired_at })
        });
        let verified = Checkpoint::verify(signed_checkpoint, &VerifierKeys::new(keys));
        let (checkpoint, _) = verified.map_err(|error| {
            Failure::other(format!("cannot verify the node's checkpoint: {error}"))
        })?;
        let received = (self.journal.revision, self.journal.tree.root());
        if (checkpoint.size, checkpoint.root) != received {
            return Err(Failure::other(
                "the events received from the node do not match the Merkle root in the node's \
                 signed checkpoint",
            ));
        }
        Ok(())
    }
}
