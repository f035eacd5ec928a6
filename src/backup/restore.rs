//! Restores a backup into a data directory. A node started on that directory forms a new cluster.

use std::path::PathBuf;

use refrain_base::clock::{Clock as _, Entropy as _, Millis, SystemClock, SystemEntropy};
use refrain_command::CommandError;
use refrain_config::{Secret, SecretSource};
use refrain_domain::{Detail, Event, EventId, EventKind, Rejection, Rewind, State};
use refrain_formats::labels::rfc3339;
use refrain_proto::v1::StoredEvent;
use refrain_server::{RestoreWriter, StoredState};

use super::{
    error::damaged,
    reader::{BackupReader, BackupSource},
};

#[derive(Debug)]
pub struct RestoreOptions {
    pub source: BackupSource,
    /// Data directory to create.
    pub data: PathBuf,
    /// File that contains the original cluster's token key. Without one, the key in the backup is
    /// written to the data directory.
    pub token_key_file: Option<PathBuf>,
    /// Restore point. Only the restrictive parts of later events, such as opt-outs, are replayed.
    pub until: Option<RestorePoint>,
    /// Whether to discard all events after the restore point, except for erasures.
    pub forget_later: bool,
}

/// Summary of a restore and the new cluster that it created.
#[derive(Debug)]
pub struct RestoreSummary {
    /// Last revision that was restored unchanged.
    pub until_revision: u64,
    pub revision: u64,
    pub cluster_id: String,
    pub node_id: String,
    /// Number of opt-outs replayed from after the restore point.
    pub replayed_opt_outs: u64,
    /// Number of erasures of evidence or people that were replayed from after the restore point.
    pub replayed_erasures: u64,
    /// Number of opt-ins whose evidence cannot be decrypted because its key is missing from the
    /// backup. Excludes erased evidence.
    pub missing_keys: u64,
    /// Errors for the evidence key segments that could not be read.
    pub damaged_keys: Vec<CommandError>,
}

/// The point up to which events are restored unchanged (inclusive).
#[derive(Debug, Clone, Copy)]
pub enum RestorePoint {
    Revision(u64),
    Time(Millis),
}

impl RestorePoint {
    /// Returns the last revision to restore unchanged.
    async fn revision(self, reader: &BackupReader) -> Result<u64, CommandError> {
        let end = reader.manifest.journal.revision;
        let time = match self {
            Self::Revision(last) if last > end => {
                return Err(CommandError::usage(format!(
                    "--until specifies revision {last}, but the backup ends at revision {end}"
                ))
                .advise("write a date as YYYY-MM-DD, or omit --until to restore everything"));
            }
            Self::Revision(last) => return Ok(last),
            Self::Time(time) => time,
        };
        // Timestamps decrease at a reset of log time, so all events must be read.
        let mut last = u64::MAX;
        let read = reader.events(u64::MAX, |_, event| {
            match event {
                Some(event) if event.received_at > time => last = last.min(event.revision - 1),
                Some(_) => last = u64::MAX,
                None => {}
            }
            Ok(())
        });
        read.await?;
        Ok(last)
    }
}

/// Returns the base state, provided that revision `until` does not precede it.
fn check_reachable(until: u64, base: StoredState) -> Result<State, CommandError> {
    if base.0.revision() <= until {
        return Ok(base.0);
    }
    // Round up, so that the printed time is itself reachable.
    let time = Millis(base.0.log_time().0.next_multiple_of(1_000));
    Err(CommandError::usage(format!(
        "the restore point cannot be reached, because the backup lacks the events of erased \
             people; the earliest possible point is revision {} ({})",
        base.0.revision(),
        rfc3339(Some(&time.timestamp())),
    ))
    .advise("choose a later point with --until, or use an older backup"))
}

/// Rebuilds the state from a backup's events while writing them to a data directory.
struct StateRebuilder {
    restoring: RestoreWriter,
    /// State up to the restore point.
    state: State,
    /// The backup's state snapshot, if it is newer than the restore point.
    later: Option<State>,
    forget_later: bool,
    /// The revision of the restore point, and the state used to replay the events that follow it.
    /// `None` until the first such event is read.
    rewind: Option<(u64, Rewind)>,
    replayed_opt_outs: u64,
    replayed_erasures: u64,
    /// The time of the last replayed event, if it erased evidence.
    evidence_erased_at: Option<Millis>,
}

/// Creates a data directory from a backup, without contacting a cluster.
pub async fn restore(options: &RestoreOptions) -> Result<RestoreSummary, CommandError> {
    let usage_error = |error: anyhow::Error| CommandError::usage(format!("{error:#}"));
    RestoreWriter::check(&options.data).map_err(usage_error)?;
    let (reader, stored) = options.source.open().await?;
    let token_key = options.token_key_to_store(&reader)?;
    let until = match options.until {
        Some(point) => point.revision(&reader).await?,
        None => u64::MAX,
    };
    let (state, later) = if stored.0.revision() <= until {
        (stored.0, None)
    } else {
        (check_reachable(until, reader.base().await?)?, Some(stored.0))
    };
    let restoring = RestoreWriter::begin(&options.data).map_err(usage_error)?;
    let snapshot_revision = state.revision();
    let mut rebuilder = StateRebuilder {
        restoring,
        state,
        later,
        forget_later: options.forget_later,
        rewind: None,
        replayed_opt_outs: 0,
        replayed_erasures: 0,
        evidence_erased_at: None,
    };
    let read = reader.events(snapshot_revision, |stored, event| match event {
        Some(event) if event.revision > until => rebuilder.replay_later_event(event),
        event => rebuilder.restore_event(stored, event.as_ref(), snapshot_revision),
    });
    read.await?;
    let (until, rewind) = rebuilder.take_rewind()?;
    let mut random = [0; 10];
    SystemEntropy.fill(&mut random);
    let finished = rewind.finish(EventId::new(SystemClock.now(), random));
    let (state, events) =
        finished.map_err(|error| replay_error("the events after the restore point", &error))?;
    rebuilder.append(events)?;
    // Damaged key segments are not fatal. Some consent evidence becomes unreadable, but the
    // opt-outs must still be restored.
    let (keys, damaged_keys) = reader.evidence_keys().await?;
    let cluster = rebuilder.restoring.finish(state, until, &keys, token_key.as_ref());
    let cluster = cluster.map_err(|error| restore_error(&error))?;
    Ok(RestoreSummary {
        until_revision: until,
        revision: cluster.revision,
        cluster_id: cluster.cluster_id,
        node_id: cluster.node_id,
        replayed_opt_outs: rebuilder.replayed_opt_outs,
        replayed_erasures: rebuilder.replayed_erasures,
        missing_keys: cluster.missing_keys,
        damaged_keys,
    })
}

impl RestoreOptions {
    /// Returns the backup's token key, or `None` if the operator has supplied the right one.
    fn token_key_to_store(&self, reader: &BackupReader) -> Result<Option<Secret>, CommandError> {
        let Some(path) = &self.token_key_file else {
            let missing = || {
                CommandError::usage("the backup does not contain the token key")
                    .advise("set --token-key-file to the key that the original nodes used")
            };
            return reader.token_key()?.ok_or_else(missing).map(Some);
        };
        let key = SecretSource::File(path.clone()).resolve(&SystemEntropy);
        if reader.is_token_key(&key.map_err(|error| CommandError::usage(error.to_string()))?) {
            return Ok(None);
        }
        let path = path.display();
        Err(CommandError::usage(format!(
            "{path} is not the token key of the cluster that was backed \
                 up"
        ))
        .advise(
            "set --token-key-file to the key that the original nodes used; with a different key, \
             checks would not find any of the restored opt-outs",
        ))
    }
}

impl StateRebuilder {
    /// Appends an event unchanged, and applies it to the state if its revision is after
    /// `snapshot_revision`.
    fn restore_event(
        &mut self,
        stored: &StoredEvent,
        event: Option<&Event>,
        snapshot_revision: u64,
    ) -> Result<(), CommandError> {
        let evidence = Some(&stored.evidence[..]).filter(|evidence| !evidence.is_empty());
        let appended = self.restoring.append(&stored.leaf, evidence);
        appended.map_err(|error| restore_error(&error))?;
        if let Some(Detail::Removal(removal)) = event.map(|event| &event.detail) {
            self.restoring.authorize_removal(&removal.revisions);
        }
        let Some(event) = event.filter(|event| event.revision > snapshot_revision) else {
            return Ok(());
        };
        let followed = self.state.fold_from_backup(event);
        followed.map_err(|error| damaged(format!("revision {}: {error}", event.revision)))
    }

    /// Replays an event from after the restore point, keeping only the changes that restrict
    /// processing, such as opt-outs.
    fn replay_later_event(&mut self, event: Event) -> Result<(), CommandError> {
        let (until, mut rewind) = self.take_rewind()?;
        let description = format!("the event at revision {}", event.revision);
        let events = rewind.replay(event).map_err(|error| replay_error(&description, &error))?;
        self.rewind = Some((until, rewind));
        self.append(events)
    }

    fn append(&mut self, events: Vec<Event>) -> Result<(), CommandError> {
        for event in events {
            let appended = self.restoring.append(&event.encode(), None);
            appended.map_err(|error| restore_error(&error))?;
            self.replayed_opt_outs +=
                u64::from(event.kind == EventKind::OptOut && !event.is_erasure());
            // An erasure can start with several events for the evidence.
            let is_evidence = event.kind == EventKind::EvidenceErased;
            let is_person = matches!(&event.detail, Detail::Erasure(erasure) if erasure.is_first);
            let continues = self.evidence_erased_at == Some(event.received_at);
            self.replayed_erasures += u64::from((is_evidence || is_person) && !continues);
            self.evidence_erased_at = is_evidence.then_some(event.received_at);
        }
        Ok(())
    }

    /// Takes the restore point's revision and the replay state out of `self.rewind`. If the field
    /// is `None`, as it is on the first call, creates both from the state restored so far.
    fn take_rewind(&mut self) -> Result<(u64, Rewind), CommandError> {
        if let Some(rewind) = self.rewind.take() {
            return Ok(rewind);
        }
        let mut state = std::mem::take(&mut self.state);
        if state.revision() == 0 {
            return Err(CommandError::usage(
                "--until specifies a point before the cluster was created",
            ));
        }
        if let Some(later) = self.later.take() {
            state.complete_from(&later, self.forget_later);
        }
        Ok((state.revision(), Rewind::new(state, self.forget_later)))
    }
}

fn replay_error(description: &str, error: &Rejection) -> CommandError {
    CommandError::other(format!(
        "cannot reapply the opt-outs and other restrictive changes from {description}: {error}"
    ))
    .advise(
        "choose a later restore point with --until, or omit --until. If no one opted out after \
         the restore point, you can pass --forget-later to discard the changes made after that \
         point",
    )
}

fn restore_error(error: &anyhow::Error) -> CommandError {
    CommandError::other(format!("{error:#}"))
}
