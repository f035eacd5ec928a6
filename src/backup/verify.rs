//! Offline verification of a backup.

use std::{collections::BTreeSet, path::Path};

use refrain_command::CommandError;
use refrain_domain::Evidence;
use refrain_proof::{Checkpoint, NoteInvalid, VerifierKeys};

use super::{error::damaged, reader::BackupSource};

/// Summary of a backup that passed verification.
#[derive(Debug)]
pub struct VerifiedBackup {
    pub cluster_id: String,
    pub revision: u64,
    /// Number of opt-ins whose evidence cannot be decrypted because its key is missing from the
    /// backup. Excludes erased evidence.
    pub missing_keys: u64,
    /// The number of those whose keys the cluster had already lost for good.
    pub abandoned_keys: u64,
    pub has_token_key: bool,
    /// Whether the token key is missing although the node generated it.
    pub lacks_token_key: bool,
}

/// Verifies a backup without contacting a cluster.
///
/// Checks that the stored state is readable, that replaying the events reproduces both the state
/// and the signed journal root, and that the evidence keys decrypt the evidence.
///
/// The journal checkpoint must be signed by one of the keys in `keys_file`. If `keys_file` is
/// `None`, the public keys recorded in the backup are used instead.
pub async fn verify(
    source: &BackupSource,
    keys_file: Option<&Path>,
) -> Result<VerifiedBackup, CommandError> {
    let (reader, latest) = source.open().await?;
    let abandoned: BTreeSet<_> = (latest.0.evidence_keys(0))
        .filter_map(|(revision, key)| latest.0.is_abandoned(key.under).then_some(revision))
        .collect();
    drop(latest);
    let has_token_key = reader.token_key()?.is_some();
    let state_revision = reader.manifest.state.revision;
    let mut state = reader.base().await?;
    let start = state.0.revision();
    let (keys, failures) = reader.evidence_keys().await?;
    if let Some(failure) = failures.into_iter().next() {
        return Err(failure);
    }
    let replayed = reader.events(start, |stored, event| {
        let Some(event) = event else {
            return Ok(());
        };
        if let Some(key) = keys.get(&event.revision) {
            let decrypted = Evidence::decrypt(&stored.evidence, key);
            decrypted.map_err(|_| {
                damaged(format!(
                    "cannot decrypt the evidence at revision {} with its stored key",
                    event.revision
                ))
            })?;
        }
        if event.revision <= start {
            return Ok(());
        }
        let replayed = state.0.fold_from_backup(&event);
        replayed.map_err(|error| damaged(format!("revision {}: {error}", event.revision)))?;
        if event.revision == state_revision {
            reader.verify_state(&state, &reader.manifest.state)?;
        }
        Ok(())
    });
    replayed.await?;
    let journal = &reader.manifest.journal;
    let with_evidence = state.0.evidence_keys(0).map(|(revision, _)| revision);
    let missing: BTreeSet<_> =
        with_evidence.filter(|revision| !keys.contains_key(revision)).collect();
    let keys = match keys_file {
        Some(path) => read_trusted_keys(path)?,
        None => state.journal_keys(),
    };
    let expected = (journal.revision, journal.root.as_str());
    let unknown_signer = Err(NoteInvalid::SignedByNobodyKnown.into());
    if let Some(path) = keys_file
        && Checkpoint::verify(&journal.checkpoint, &keys) == unknown_signer
    {
        verify_checkpoint(&state.journal_keys(), &journal.checkpoint, expected)?;
        return Err(CommandError::data(format!(
            "the backup of cluster {} is consistent, but its signing key is not in {}: either that \
             file is outdated or belongs to another cluster, or the backup is forged",
            reader.manifest.cluster_id,
            path.display()
        ))
        .advise(
            "new nodes and key rotations add keys; save the output of `refrain journal keys` from \
             a node that you trust to a new file, and retry with it. `refrain restore` does not \
             need these keys",
        ));
    }
    verify_checkpoint(&keys, &journal.checkpoint, expected)?;
    Ok(VerifiedBackup {
        cluster_id: reader.manifest.cluster_id,
        revision: journal.revision,
        missing_keys: missing.len() as u64,
        abandoned_keys: missing.intersection(&abandoned).count() as u64,
        has_token_key,
        lacks_token_key: reader.manifest.lacks_token_key,
    })
}

fn read_trusted_keys(path: &Path) -> Result<VerifierKeys, CommandError> {
    let text = std::fs::read_to_string(path).map_err(CommandError::file("read", path))?;
    VerifierKeys::read(&text).map_err(|(line, error)| {
        CommandError::usage(format!("{}, line {line}: {error}", path.display()))
    })
}

fn verify_checkpoint(
    keys: &VerifierKeys,
    checkpoint: &str,
    (revision, root): (u64, &str),
) -> Result<(), CommandError> {
    let verified = Checkpoint::verify(checkpoint, keys);
    let (verified, _) =
        verified.map_err(|error| damaged(format!("cannot verify the checkpoint: {error}")))?;
    if verified.size == revision && hex::encode(verified.root) == root {
        return Ok(());
    }
    Err(damaged("the checkpoint does not match the journal"))
}
