//! Storage errors that prevent a node from starting, with recovery instructions for the operator.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use refrain_base::NodeId;

/// An error that prevents a node from starting on its data directory. The `Display` output is a
/// complete message for the operator.
#[derive(Debug)]
pub struct OpenError {
    cause: Cause,
    /// The affected file or directory. If `data_dir` is set, the path is relative to it.
    path: PathBuf,
    data_dir: Option<PathBuf>,
    node_id: Option<u64>,
}

#[derive(Debug)]
pub enum Cause {
    /// The stored data is corrupt. The string describes the inconsistency.
    Damaged(String),
    /// Opening the storage made no progress for this long, either because the disk is stuck or
    /// because sled hung on damaged data.
    Hung(Duration),
    InUse,
    DiskFull(io::Error),
    /// The data was written by a newer version of Refrain. Contains the data's format version.
    NewerFormat(u16),
    Io(io::Error),
}

/// An error for a corrupt file in the data directory.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} is damaged: {reason}. Keep the data directory. If the other nodes are healthy, stop this \
     node, run `refrain cluster bring-in` on the directory and move it elsewhere. Then run \
     `refrain cluster remove`, start the node with --join, and add the node back to the cluster. \
     If this is the only node, run `refrain restore` into a new directory instead, and then run \
     `refrain cluster bring-in` on the old one",
    .file.display()
)]
pub struct DamagedFile {
    /// The file's path, relative to the data directory.
    pub file: PathBuf,
    pub reason: String,
}

impl From<DamagedFile> for io::Error {
    fn from(damaged: DamagedFile) -> Self {
        Self::new(io::ErrorKind::InvalidData, damaged)
    }
}

impl OpenError {
    pub fn new(path: impl Into<PathBuf>, cause: Cause) -> Self {
        Self { cause, path: path.into(), data_dir: None, node_id: None }
    }

    pub fn damaged(path: impl Into<PathBuf>, reason: impl Into<String>) -> Self {
        Self::new(path, Cause::Damaged(reason.into()))
    }

    /// Creates an error from an I/O error, classifying it so that the message can give suitable
    /// advice. If `error` wraps a [`DamagedFile`], the path of the damaged file is reported instead
    /// of `path`.
    pub fn io(path: impl Into<PathBuf>, error: io::Error) -> Self {
        let cause = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Cause::DiskFull(error),
            io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => {
                return match error.downcast::<DamagedFile>() {
                    Ok(DamagedFile { file, reason }) => Self::damaged(file, reason),
                    Err(error) => Self::damaged(path, error.to_string()),
                };
            }
            _ => Cause::Io(error),
        };
        Self::new(path, cause)
    }

    /// Sets the data directory to show in the message, unless one is already set.
    #[must_use]
    pub fn with_data_dir(mut self, data_dir: &Path) -> Self {
        self.data_dir.get_or_insert_with(|| data_dir.to_owned());
        self
    }

    /// Sets the node ID to show in the recovery steps, unless one is already set.
    #[must_use]
    pub fn with_node_id(mut self, node_id: u64) -> Self {
        self.node_id.get_or_insert(node_id);
        self
    }

    pub fn cause(&self) -> &Cause {
        &self.cause
    }

    /// Returns a description of the damage if the data is corrupt, or `None` for any other error. A
    /// restart cannot fix corrupt data.
    pub fn damage(&self) -> Option<&str> {
        match &self.cause {
            Cause::Damaged(reason) => Some(reason),
            _ => None,
        }
    }

    /// Returns the file and the cause, without advice for starting the node.
    pub fn summary(&self) -> String {
        let cause = match &self.cause {
            Cause::Damaged(reason) => format!("it is damaged: {reason}"),
            Cause::Hung(timeout) => format!("no progress for {} s", timeout.as_secs()),
            Cause::InUse => "it is in use by another process".to_owned(),
            Cause::NewerFormat(format) => format!("format {format} needs a newer refrain"),
            Cause::DiskFull(error) | Cause::Io(error) => error.to_string(),
        };
        let path = self.data_dir.clone().unwrap_or_default().join(&self.path);
        format!("cannot read {}: {cause}", path.display())
    }

    /// Returns instructions that the operator can follow to recover a node with damaged data.
    fn recovery_steps(&self) -> String {
        let data_dir = self.data_dir.as_ref().map_or_else(
            || "the data directory".to_owned(),
            |data_dir| data_dir.display().to_string(),
        );
        let id =
            self.node_id.map_or_else(|| "<old node ID>".to_owned(), |id| NodeId(id).to_string());
        format!(
            "Acknowledged writes may be missing, so this node must not rejoin the cluster with \
             its current data.\nIf the other nodes are healthy, replace this node with a new, \
             empty node:\n  1. keep this node stopped\n  2. on this host, run `refrain cluster \
             bring-in {data_dir}` with --endpoint set to a healthy node. The command finds any \
             opt-outs that are stored only on this node and sends them to the cluster\n  3. move \
             {data_dir} to another location; delete the moved directory only if step 2 exited \
             with status 0\n  4. on a healthy node, run `refrain cluster remove {id}`\n  5. start \
             this node with --join; the node will generate a new ID. Without --join, the node \
             would form a separate, empty cluster. That cluster would have no record of existing \
             opt-outs and would wrongly allow processing\n  6. on a healthy node, run `refrain \
             cluster add` with this node's address\nIf no other node has the data, keep \
             {data_dir}. Restore a backup into a new directory with `refrain restore`. If the \
             file is in journal/tile or journal/evidence and the restored directory has \
             it, copy that file into {data_dir} and start this node again. Otherwise, run step 2 \
             with --endpoint set to the restored node. That recovers the readable opt-outs, but \
             loses the writes of other kinds that followed the backup. Without a backup, start a \
             node in a new directory with the same token key, and run step 2 before clients use it."
        )
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data_dir = self.data_dir.as_deref().unwrap_or(Path::new(""));
        let path = data_dir.join(&self.path);
        let path = path.display();
        f.write_str("refusing to start: ")?;
        match &self.cause {
            Cause::Damaged(reason) => {
                write!(f, "{path} is damaged: {reason}.\n{}", self.recovery_steps())
            }
            Cause::Hung(timeout) => write!(
                f,
                "timed out opening {path}: no progress for {} s. Check the disk and restart the \
                 node. If the problem persists, the data is damaged.\n{}",
                timeout.as_secs(),
                self.recovery_steps()
            ),
            Cause::InUse => write!(
                f,
                "{path} is in use by another process. Stop that process or use a different data \
                 directory."
            ),
            Cause::DiskFull(error) => write!(
                f,
                "not enough disk space to open {path}: {error}. The data is not damaged. Free some \
                 space and restart the node."
            ),
            Cause::NewerFormat(format) => write!(
                f,
                "{path} has format version {format}, which this version of refrain does not \
                 support. The data is not damaged. Run the version of refrain that wrote the data, \
                 or a newer version."
            ),
            Cause::Io(error) => write!(
                f,
                "cannot open {path}: {error}. Check the permissions, the mount and the disk, then \
                 restart the node. Leave the contents of the data directory unchanged."
            ),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.cause {
            Cause::DiskFull(error) | Cause::Io(error) => Some(error),
            Cause::Damaged(_) | Cause::Hung(_) | Cause::InUse | Cause::NewerFormat(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_message_lists_path_and_recovery_steps() {
        let text = OpenError::damaged("vote", "the checksum does not match the contents")
            .with_data_dir(Path::new("/data"))
            .with_node_id(0x2a)
            .to_string();
        let mut rest = &text[..];
        for part in [
            "/data/vote is damaged: the checksum",
            "stopped",
            "refrain cluster bring-in /data",
            "move /data to another location",
            "refrain cluster remove 000000000000002a",
            "start this node with --join",
            "refrain cluster add",
            "copy that file into /data",
            "loses the writes",
        ] {
            let (_, after) = rest
                .split_once(part)
                .unwrap_or_else(|| panic!("{part:?} is missing or out of order in:\n{text}"));
            rest = after;
        }
    }

    #[test]
    fn non_damage_errors_never_suggest_deleting_data() {
        for error in [
            OpenError::new("log", Cause::InUse),
            OpenError::new("log", Cause::NewerFormat(9)),
            OpenError::io("log", io::Error::from(io::ErrorKind::StorageFull)),
            OpenError::io("log", io::Error::from(io::ErrorKind::PermissionDenied)),
        ] {
            let text = error.to_string();
            assert!(error.damage().is_none(), "{text}");
            assert!(!text.contains("delete"), "{text}");
            assert!(text.starts_with("refusing to start"), "{text}");
        }
    }

    #[test]
    fn damaged_file_is_reported_once() {
        let damaged = DamagedFile {
            file: PathBuf::from("journal/mark"),
            reason: "it is malformed".to_owned(),
        };
        let error = OpenError::io("somewhere", damaged.into()).with_data_dir(Path::new("/data"));
        let text = error.to_string();
        assert!(
            text.starts_with(
                "refusing to start: /data/journal/mark is damaged: it is malformed.\n"
            ),
            "{text}"
        );
        assert_eq!(text.matches("damaged").count(), 1, "{text}");
    }

    #[test]
    fn unexpected_eof_is_reported_as_damage() {
        assert!(
            OpenError::io("log", io::Error::from(io::ErrorKind::UnexpectedEof)).damage().is_some()
        );
    }
}
