//! The checks that must pass before a backup is changed.

use refrain_command::CommandError;
use refrain_formats::labels::group_digits;
use refrain_proof::{Checkpoint, KnownKey, VerifierKeys};
use refrain_proto::v1::StateHead;

use super::BackupWriter;
use crate::manifest::Manifest;

/// The advice for a cluster whose history is not the one in the backup.
pub(super) const RESTORE: &str = "if a disk was rolled back, the cluster may allow people who have \
    opted out: stop it, restore this backup, and run `refrain cluster bring-in` with a node's \
    directory";

fn diverged(revision: u64) -> CommandError {
    CommandError::rejected(format!(
        "the cluster's journal and the backup's journal differ at or before revision {}; one of \
         the two journals has been modified",
        group_digits(revision)
    ))
    .advise(RESTORE)
}

impl BackupWriter<'_> {
    /// Fails if a state would overwrite a different one of the same revision. The journals are
    /// compared only after the state has been written.
    pub(super) fn check_same_history(&self, head: &StateHead) -> Result<(), CommandError> {
        let mut states = self.existing.iter().map(|existing| &existing.state).chain(&self.base);
        let hash = hex::encode(&head.hash);
        let differs = states.any(|state| state.revision == head.revision && state.hash != hash);
        (!differs).ok_or_else(|| diverged(head.revision))
    }

    /// Fails if the destination contains the backup of a different cluster.
    pub(super) fn check_same_cluster(&self, cluster_id: &str) -> Result<(), CommandError> {
        match &self.existing {
            Some(existing) if existing.cluster_id != cluster_id => {
                let message = format!(
                    "the destination contains another cluster's backup (cluster ID {}); the \
                     endpoint now belongs to cluster {cluster_id}",
                    existing.cluster_id
                );
                Err(CommandError::rejected(message).advise(
                    "if the node has lost its data, it now allows everyone: stop it, and run \
                     `refrain restore`. If it was restored, it has a new ID, so choose a new \
                     destination",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Fails if another process has changed the manifest.
    ///
    /// Directories are protected by a lock, but object stores are not. A second backup process
    /// could therefore overwrite or delete objects that this process relies on.
    pub(super) async fn check_sole_writer(&self) -> Result<(), CommandError> {
        let found = Manifest::read(&self.archive.location).await?;
        if found == self.existing || found.is_some() && found == self.attempted {
            return Ok(());
        }
        Err(CommandError::rejected("another backup process is writing to this destination")
            .advise("run only one backup at a time, or choose a different destination"))
    }

    /// Verifies that the cluster's journal extends the journal in the backup, by comparing Merkle
    /// roots at the manifest's revision. This must run before any existing segment is overwritten.
    pub(super) fn check_append_only(&self) -> Result<(), CommandError> {
        match &self.existing {
            Some(existing)
                if existing.journal.revision == self.journal.revision
                    && existing.journal.root != hex::encode(self.journal.tree.root()) =>
            {
                Err(diverged(self.journal.revision))
            }
            _ => Ok(()),
        }
    }

    /// Verifies that the checkpoint is signed by a node and matches the received events.
    pub(super) async fn verify(&self, signed_checkpoint: &str) -> Result<(), CommandError> {
        let listed = self.client.journal_keys().await?.keys;
        let keys = listed.iter().filter_map(|listed| {
            let retired_at = Some(listed.retired_at).filter(|at| *at > 0);
            let key = listed.verifier_key.parse().ok()?;
            Some(KnownKey { key, retired_at })
        });
        let verified = Checkpoint::verify(signed_checkpoint, &VerifierKeys::new(keys));
        let (checkpoint, _) = verified.map_err(|error| {
            CommandError::other(format!("cannot verify the node's checkpoint: {error}"))
        })?;
        let received = (self.journal.revision, self.journal.tree.root());
        if (checkpoint.size, checkpoint.root) != received {
            return Err(CommandError::other(
                "the events received from the node do not match the Merkle root in the node's \
                 signed checkpoint",
            ));
        }
        Ok(())
    }
}
