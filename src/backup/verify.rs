//! `refrain backup verify`: proves a backup without a cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use refrain::proof::{Checkpoint, VerifierKeys};
use refrain_server::StoredState;
use serde_json::json;

use super::{damaged, kept::FromArgs};
use crate::cli::program::{Ended, Failure, Output, grouped};

#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    from: FromArgs,

    /// The keys of the cluster's nodes, as `refrain journal keys` printed them when you trusted the nodes: one of them must have signed the
    /// journal. Without it, the backup only has to fit together
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
}

impl VerifyArgs {
    /// The events must give the root that a node signed, and the state that lies beside them; that one must be readable too.
    pub async fn run(self, output: &Output) -> Ended {
        let kept = self.from.open().await?;
        drop(kept.state().await?);
        let at = kept.manifest.state.revision;
        let mut state = StoredState::default();
        let folded = kept.events(|_, event| {
            let folded = state.follow(&event);
            folded.map_err(|error| damaged(format!("revision {}: {error}", event.revision)))?;
            if event.revision == at {
                kept.confirm(&state)?;
            }
            Ok(())
        });
        folded.await?;
        let journal = &kept.manifest.journal;
        let keys = match &self.keys {
            Some(path) => trusted(path)?,
            None => state.journal_keys(),
        };
        signed(
            &keys,
            &journal.checkpoint,
            (journal.revision, &journal.root),
        )?;
        let (cluster, revision) = (&kept.manifest.cluster_id, journal.revision);
        let text = format!(
            "the backup of cluster {cluster} is whole up to revision {}",
            grouped(revision)
        );
        output.show(text, json!({ "cluster_id": cluster, "revision": revision }))
    }
}

fn trusted(path: &Path) -> Result<VerifierKeys, Failure> {
    let text = std::fs::read_to_string(path).map_err(Failure::file("read", path))?;
    VerifierKeys::read(&text).map_err(|(line, error)| {
        Failure::usage(format!("{}, line {line}: {error}", path.display()))
    })
}

fn signed(
    keys: &VerifierKeys,
    checkpoint: &str,
    (revision, root): (u64, &str),
) -> Result<(), Failure> {
    let read = Checkpoint::verify(checkpoint, keys);
    let (read, _) = read.map_err(|error| damaged(format!("its checkpoint: {error}")))?;
    if read.size == revision && hex::encode(read.root) == root {
        return Ok(());
    }
    Err(damaged("its checkpoint is of another journal"))
}
