//! `refrain restore`: makes a data folder of a backup, from which a node starts as a new cluster.

use std::path::PathBuf;

use clap::Args;
use refrain::{
    clock::{Millis, SystemEntropy},
    proto::v1::StoredEvent,
};
use refrain_config::SecretSource;
use refrain_domain::{Event, EventKind, TokenKey};
use refrain_server::{Restoring, StoredState};
use serde_json::json;

use super::{
    damaged,
    kept::{FromArgs, Kept},
};
use crate::cli::program::{Ended, Failure, Output, counted, exit, grouped, revision, time};

/// Makes a data folder of a backup, from which `refrain serve` starts a new cluster of one node
///
/// Works offline. The cluster is another one to the outside: its journal has a new name and new keys, stamps of the former one end, and so
/// do overrides and proposed changes. The former nodes must never start again: empty their data folders, and add them as new nodes.
#[derive(Debug, Args)]
#[command(after_help = exit::HELP)]
pub struct RestoreArgs {
    #[command(flatten)]
    from: FromArgs,

    /// The data folder to make; nothing is written over
    #[arg(long, value_name = "FOLDER")]
    data: PathBuf,

    /// The file with the former cluster's token key, which is in no backup
    #[arg(long, value_name = "FILE")]
    token_key_file: PathBuf,

    /// Go back to this revision, or to how it was then: 2026-01-31T12:00:00Z, 2026-01-31, or how long ago, such as 90m. Of what came later,
    /// all that denies is kept, and nothing that allows
    #[arg(long, value_name = "TIME|REVISION", value_parser = until)]
    until: Option<Until>,

    /// Keep nothing of what came later: whoever opted out since is processed again
    #[arg(long, requires = "until")]
    forget_later: bool,
}

/// The last event that is restored as it was.
#[derive(Debug, Clone, Copy)]
enum Until {
    Revision(u64),
    Time(Millis),
}

fn until(text: &str) -> Result<Until, String> {
    if let Ok(at) = revision(text) {
        return Ok(Until::Revision(at));
    }
    let at = time::since(text)?;
    let seconds = u64::try_from(at.seconds).map_err(|_| "that is too long ago".to_owned())?;
    let millis = u64::try_from(at.nanos / 1_000_000).unwrap_or(0);
    Ok(Until::Time(Millis(seconds.saturating_mul(1_000) + millis)))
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

impl RestoreArgs {
    pub async fn run(self, output: &Output) -> Ended {
        let kept = self.from.open().await?;
        self.check_token_key(&kept)?;
        let unusable = |error: anyhow::Error| Failure::usage(format!("{error:#}"));
        Restoring::check(&self.data).map_err(unusable)?;
        // First, so that a wrong key leaves no folder behind.
        let stored = kept.state().await?;
        let restoring = Restoring::begin(&self.data).map_err(unusable)?;
        let is_within = self.until.is_none_or(|until| until.includes_state(&stored));
        let (state, later) = if is_within {
            (stored, None)
        } else {
            (StoredState::default(), Some(stored))
        };
        let mut rebuilt = Rebuilt {
            restoring,
            state,
            later,
            forgets: self.forget_later,
            until: None,
            kept_opt_outs: 0,
            kept_erasures: 0,
        };
        let from = rebuilt.state.revision();
        let read = kept.events(|stored, event| {
            if self.until.is_none_or(|until| until.includes(&event)) {
                rebuilt.take(stored, &event, from)
            } else {
                rebuilt.take_later(event)
            }
        });
        read.await?;
        self.finish(rebuilt, output)
    }

    fn finish(&self, mut rebuilt: Rebuilt, output: &Output) -> Ended {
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
        let (opt_outs, erasures) = (rebuilt.kept_opt_outs, rebuilt.kept_erasures);
        let (data, key) = (self.data.display(), self.token_key_file.display());
        let kept = match self.until {
            Some(_) => format!(
                "kept of what came later: {}, {}\n",
                counted(opt_outs, "opt-out"),
                counted(erasures, "erasure")
            ),
            None => String::new(),
        };
        let text = format!(
            "restored up to revision {}, as cluster {}\n\
             {kept}\
             start it: refrain serve --data {data} --token-key-file {key}\n\
             then add other nodes, and begin a backup of the new cluster",
            grouped(until),
            founded.cluster_id
        );
        let json = json!({
            "until_revision": until,
            "revision": founded.revision,
            "cluster_id": founded.cluster_id,
            "node_id": founded.node_id,
            "kept_opt_outs": opt_outs,
            "kept_erasures": erasures,
        });
        output.show(text, json)
    }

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
