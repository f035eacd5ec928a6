//! Restores a backup into a data directory, from which a node starts as a new cluster.

use std::path::PathBuf;

use refrain_base::clock::{Millis, SystemEntropy};
use refrain_command::Failure;
use refrain_config::SecretSource;
use refrain_domain::{Event, EventKind, TokenKey};
use refrain_proto::v1::StoredEvent;
use refrain_server::{Restoring, StoredState};

use super::{
    error::damaged,
    kept::{Kept, Source},
};

#[derive(Debug)]
pub struct RestoreOptions {
    pub source: Source,
    /// The data directory to create.
    pub data: PathBuf,
    /// The file with the token key of the original cluster.
    pub token_key_file: PathBuf,
    /// The restore point. Of later events, only the restrictive parts are replayed.
    pub until: Option<Until>,
    /// Discards the events after the restore point, except for erasures.
    pub forget_later: bool,
}

/// The new cluster that a restore created.
#[derive(Debug)]
pub struct Restored {
    /// The last revision that was restored unchanged.
    pub until_revision: u64,
    pub revision: u64,
    pub cluster_id: String,
    pub node_id: String,
    /// The number of opt-outs replayed from after the restore point.
    pub kept_opt_outs: u64,
    /// The number of erasures replayed from after the restore point.
    pub kept_erasures: u64,
}

/// The last event that is restored as it was.
#[derive(Debug, Clone, Copy)]
pub enum Until {
    Revision(u64),
    Time(Millis),
}

impl Until {
    fn includes(self, event: &Event) -> bool {
        match self {
            Self::Revision(last) => event.revision <= last,
            Self::Time(last) => event.received_at <= last,
        }
    }

    /// Whether a whole state lies before it.
    fn includes_state(self, state: &StoredState) -> bool {
        match self {
            Self::Revision(last) => state.revision() <= last,
            Self::Time(last) => state.time() <= last,
        }
    }
}

/// A state that is made of the events of a backup, while they go into a data folder.
struct Rebuilt {
    restoring: Restoring,
    state: StoredState,
    /// The state that lies in the backup, where it is later than what is restored.
    later: Option<StoredState>,
    /// Whether nothing is kept of what came later.
    forgets: bool,
    /// The last revision that is the former cluster's; none before the first later event.
    until: Option<u64>,
    kept_opt_outs: u64,
    kept_erasures: u64,
}

/// Creates a data directory from a backup, without contacting a cluster.
pub async fn restore(options: &RestoreOptions) -> Result<Restored, Failure> {
    let kept = options.source.open().await?;
    options.check_token_key(&kept)?;
    let unusable = |error: anyhow::Error| Failure::usage(format!("{error:#}"));
    Restoring::check(&options.data).map_err(unusable)?;
    // First, so that a wrong key leaves no folder behind.
    let stored = kept.state().await?;
    let restoring = Restoring::begin(&options.data).map_err(unusable)?;
    let is_within = options
        .until
        .is_none_or(|until| until.includes_state(&stored));
    let (state, later) = if is_within {
        (stored, None)
    } else {
        (StoredState::default(), Some(stored))
    };
    let mut rebuilt = Rebuilt {
        restoring,
        state,
        later,
        forgets: options.forget_later,
        until: None,
        kept_opt_outs: 0,
        kept_erasures: 0,
    };
    let from = rebuilt.state.revision();
    let read = kept.events(|stored, event| {
        if options.until.is_none_or(|until| until.includes(&event)) {
            rebuilt.take(stored, &event, from)
        } else {
            rebuilt.take_later(event)
        }
    });
    read.await?;
    let until = rebuilt.end();
    if until == 0 {
        return Err(Failure::usage(
            "--until: the cluster was not created by then",
        ));
    }
    let founded = rebuilt
        .restoring
        .finish(rebuilt.state, until)
        .map_err(|error| failed(&error))?;
    Ok(Restored {
        until_revision: until,
        revision: founded.revision,
        cluster_id: founded.cluster_id,
        node_id: founded.node_id,
        kept_opt_outs: rebuilt.kept_opt_outs,
        kept_erasures: rebuilt.kept_erasures,
    })
}

impl RestoreOptions {
    fn check_token_key(&self, kept: &Kept) -> Result<(), Failure> {
        let key = SecretSource::File(self.token_key_file.clone()).resolve(&SystemEntropy);
        let key = key.map_err(|error| Failure::usage(error.to_string()))?;
        let fingerprint = TokenKey::new(*key.expose()).fingerprint();
        if hex::encode(fingerprint.0) == kept.manifest.key_fingerprint {
            return Ok(());
        }
        let path = self.token_key_file.display();
        Err(
            Failure::usage(format!("{path} is not the token key of this cluster")).advise(
                "with another key nobody's opt-out would be found again: give the one that its nodes had",
            ),
        )
    }
}

impl Rebuilt {
    /// Takes an event as it was; the state has all up to `from` already.
    fn take(&mut self, stored: &StoredEvent, event: &Event, from: u64) -> Result<(), Failure> {
        let evidence = Some(&stored.evidence[..]).filter(|it| !it.is_empty());
        let appended = self.restoring.append(&stored.leaf, evidence);
        appended.map_err(|error| failed(&error))?;
        if event.revision <= from {
            return Ok(());
        }
        let followed = self.state.follow(event);
        followed.map_err(|error| damaged(format!("revision {}: {error}", event.revision)))
    }

    /// Takes what counts of an event that came later.
    fn take_later(&mut self, event: Event) -> Result<(), Failure> {
        let until = self.end();
        // An erasure can't be taken back: the keys are destroyed.
        if self.forgets && event.kind != EventKind::EvidenceErased {
            return Ok(());
        }
        let revision = event.revision;
        let kept = self.state.keep(event, until).map_err(|error| {
            Failure::other(format!(
                "what came at revision {revision} can't be kept: {error}"
            ))
            .advise(
                "restore without --until, or with --forget-later if nobody refused anything since",
            )
        })?;
        for kept in kept {
            self.restoring
                .append(&kept.encode(), None)
                .map_err(|error| failed(&error))?;
            self.kept_opt_outs += u64::from(kept.kind == EventKind::OptOut);
            self.kept_erasures += u64::from(kept.kind == EventKind::EvidenceErased);
        }
        Ok(())
    }

    /// Ends what is restored as it was, and returns its last revision.
    fn end(&mut self) -> u64 {
        if let Some(later) = self.later.take() {
            self.state.complete_from(&later, self.forgets);
        }
        *self.until.get_or_insert(self.state.revision())
    }
}

fn failed(error: &anyhow::Error) -> Failure {
    Failure::other(format!("{error:#}"))
}
