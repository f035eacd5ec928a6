//! Distinguishes a new data directory from one whose identity file was lost.

use std::path::Path;

use anyhow::Context as _;
use refrain_consensus::spool::SPOOL_FILE;
use refrain_storage::{OpenError, files::Files, identity::IDENTITY_FILE};

/// Marker file that is created when a node first starts and removed once the node's identity is
/// saved. Without it, an interrupted first start would look like a directory that has lost its
/// identity file.
const MARKER: &str = "first-start";

/// Marker file that exists while a backup is being restored into the directory.
const RESTORING: &str = "restoring";

/// Files that are written only after the node's identity has been saved.
const HISTORY: [&str; 5] = ["vote", "journal", "snapshots", "starts", "log.ring"];
/// Files that are written during the first start, before the node's identity is saved.
const LOG: [&str; 2] = ["log", "log.mark"];
/// Files that may be left behind if an operator only partially wipes a data directory. Of these,
/// the cluster needs only the spool file.
const LEFTOVERS: [&str; 8] = [
    "sealing.key",
    "token.key",
    "ballast",
    "evidence_secrets",
    "stamp_secrets",
    "journal_secrets",
    "encrypted_peers",
    // Opt-outs that are waiting to be replicated. They are replayed once the node is added to a
    // cluster.
    SPOOL_FILE,
];

/// Writes the first-start marker to a directory that has no identity file. Fails if a node has used
/// the directory before.
///
/// Also fails if the directory contains files left over from an incomplete wipe, unless `join` is
/// set. Joining is safe because the node waits to be added to an existing cluster, and so cannot
/// accidentally form a new, empty cluster.
pub(super) fn begin(files: &dyn Files, dir: &Path, join: bool) -> anyhow::Result<()> {
    let exists = |name: &&str| dir.join(name).exists();
    if exists(&RESTORING) {
        anyhow::bail!(
            "refusing to start: a restore into {} was interrupted. Empty the directory and run \
             `refrain restore` again",
            dir.display()
        );
    }
    let interrupted = exists(&MARKER);
    let history = HISTORY.iter().find(|name| exists(name));
    let log = LOG.iter().find(|name| !interrupted && exists(name));
    if let Some(file) = history.or(log) {
        let reason = format!(
            "the file is missing, but the data directory has been used before (it \
                contains `{file}`)"
        );
        return Err(OpenError::damaged(IDENTITY_FILE, reason).with_data_dir(dir).into());
    }
    if interrupted {
        return Ok(());
    }
    let leftovers: Vec<&str> = LEFTOVERS.into_iter().filter(|name| exists(name)).collect();
    if !join && !leftovers.is_empty() {
        anyhow::bail!(
            "refusing to start: {} has no node identity but contains files from a previous node \
             ({}). Without --join, this node would form a new, empty cluster that ignores all \
             existing opt-outs.\n  To rejoin the existing cluster: start this node with --join, \
             and run `refrain cluster add` on a healthy node.\n  To form a new, empty cluster \
             anyway: use a different data directory. To reuse an existing key, pass the key file \
             with --token-key-file or --sealing-key-file.\n  If this was the only node: run \
             `refrain restore` into a new directory.\nKeep the listed files, because backups are \
             useless without the token key. If they include {SPOOL_FILE} and this node does not \
             rejoin, run `refrain cluster bring-in` on this directory.",
            dir.display(),
            leftovers.join(", ")
        );
    }
    files
        .write_durably(Path::new(MARKER), b"")
        .with_context(|| format!("cannot initialize the data directory {}", dir.display()))
}

/// Marks a new directory as the target of a restore. Nodes cannot start from the directory until
/// the restore has saved an identity.
pub(super) fn begin_restoring(files: &dyn Files) -> anyhow::Result<()> {
    let marked = files.write_durably(Path::new(RESTORING), b"");
    marked.context("cannot initialize the data directory")
}

/// Removes the marker files. Call this after the identity has been saved.
pub(super) fn end(files: &dyn Files) -> std::io::Result<()> {
    files.remove(Path::new(MARKER))?;
    files.remove(Path::new(RESTORING))
}

#[cfg(test)]
mod tests {
    use refrain_base::clock::SystemEntropy;

    use super::*;
    use crate::disk::Disk;

    /// Runs the storage part of node startup on `dir`, and returns the error message if it fails.
    fn start(dir: &Path, join: bool) -> Result<(), String> {
        let disk = Disk::open(dir, join, &SystemEntropy).map_err(|error| format!("{error:#}"))?;
        disk.persist_identity().map_err(|error| format!("{error:#}"))?;
        Ok(())
    }

    #[test]
    fn lost_identity_is_rejected_with_or_without_join() {
        let dir = tempfile::tempdir().unwrap();
        start(dir.path(), false).unwrap();
        start(dir.path(), false).unwrap();
        std::fs::remove_file(dir.path().join("identity")).unwrap();
        for join in [false, true] {
            let message = start(dir.path(), join).unwrap_err();
            assert!(
                message.contains("identity is damaged: the file is missing")
                    && message.contains("--join"),
                "{message}"
            );
        }
    }

    #[test]
    fn any_file_from_previous_node_is_detected() {
        for name in HISTORY.into_iter().chain(LOG) {
            for interrupted in [false, true] {
                let dir = tempfile::tempdir().unwrap();
                std::fs::write(dir.path().join(name), "").unwrap();
                if interrupted {
                    std::fs::write(dir.path().join(MARKER), "").unwrap();
                }
                let files = refrain_storage::data_dir::DataDir::open(dir.path()).unwrap();
                let result = begin(&files, dir.path(), true);
                let expected = interrupted && LOG.contains(&name);
                assert_eq!(result.is_ok(), expected, "{name}, interrupted: {interrupted}");
            }
        }
    }

    #[test]
    fn leftovers_from_wipe_require_join() {
        for name in LEFTOVERS {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join(name), "").unwrap();
            let message = start(dir.path(), false).unwrap_err();
            assert!(message.contains(name) && message.contains("--join"), "{message}");
            assert!(!dir.path().join("identity").exists());
            start(dir.path(), true).unwrap();
        }
    }

    #[test]
    fn interrupted_first_start_is_resumed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path(), false, &SystemEntropy).unwrap();
        std::fs::write(dir.path().join("sealing.key"), "").unwrap();
        drop(disk);
        start(dir.path(), false).unwrap();
        assert!(!dir.path().join(MARKER).exists());
    }
}
