//! The on-disk implementation of `Files`, and the lock that prevents two processes from sharing a
//! data directory.

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use super::files::{FileWriter, Files, check_path, with_path};

/// Directory for temporary files that have not been renamed into place yet. Cleared when the data
/// directory is opened.
const TEMP_DIR: &str = "aside";

/// The lock file. It contains the PID of the process that holds the lock.
const LOCK: &str = "lock";

/// Number of bytes written to a streamed file between syncs. Without these intermediate syncs, a
/// large snapshot would accumulate dirty pages and stall the Raft log's fsync.
const SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// Mode of ordinary files, before the umask is applied.
const DEFAULT_MODE: u32 = 0o666;
/// Mode of files that contain secrets.
const SECRET_MODE: u32 = 0o600;

/// A node's data directory. Holds an exclusive lock on the directory until dropped.
#[derive(Debug)]
pub struct DataDir {
    root: PathBuf,
    /// The lock is released when this file is closed, even if the process is killed.
    _lock: File,
    next_temp_id: AtomicU64,
}

#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    #[error(
        "data directory {} is in use by {}; stop that process or use a different data directory",
        .dir.display(),
        .pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
    )]
    InUse {
        dir: PathBuf,
        /// The PID of the lock holder, if it could be read from the lock file.
        pid: Option<u32>,
    },
    #[error("cannot use data directory {}: {source}; check that the directory exists on a mounted \
         disk and is writable by this user", .dir.display())]
    Io { dir: PathBuf, source: io::Error },
}

impl DataDir {
    /// Opens and locks a data directory, creating it with mode 0700 if it does not exist.
    pub fn open(root: &Path) -> Result<Self, DataDirError> {
        let io_error = |source| DataDirError::Io { dir: root.to_owned(), source };
        let lock_error = |error| io_error(with_path(Path::new(LOCK))(error));
        create_root(root).map_err(io_error)?;
        let path = root.join(LOCK);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let mut lock = options.open(&path).map_err(lock_error)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let pid = fs::read_to_string(&path).ok();
                return Err(DataDirError::InUse {
                    dir: root.to_owned(),
                    pid: pid.and_then(|text| text.trim().parse().ok()),
                });
            }
            Err(TryLockError::Error(error)) => return Err(io_error(error)),
        }
        lock.set_len(0)
            .and_then(|()| writeln!(lock, "{}", std::process::id()))
            .map_err(lock_error)?;
        clear_dir(&root.join(TEMP_DIR)).map_err(io_error)?;
        Ok(Self { root: root.to_owned(), _lock: lock, next_temp_id: AtomicU64::default() })
    }

    /// Returns the directory's path, for components such as sled that manage their own files.
    pub fn path(&self) -> &Path {
        &self.root
    }

    fn create_temp(&self, path: &Path, mode: u32) -> io::Result<TempFile> {
        check_path(path)?;
        let number = self.next_temp_id.fetch_add(1, Ordering::Relaxed);
        let temp_path = self.root.join(TEMP_DIR).join(number.to_string());
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(mode);
        Ok(TempFile {
            root: self.root.clone(),
            path: path.to_owned(),
            file: options.open(&temp_path).map_err(with_path(path))?,
            temp_path,
            unsynced: 0,
        })
    }

    fn replace_durably(&self, path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
        let mut file = Box::new(self.create_temp(path, mode)?);
        file.write_all(bytes)?;
        file.finish()
    }
}

impl Files for DataDir {
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        check_path(path)?;
        if_present(fs::read(self.root.join(path))).map_err(with_path(path))
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut file = self.create_temp(path, DEFAULT_MODE)?;
        file.file.write_all(bytes).map_err(with_path(path))?;
        file.rename_into_place()
    }

    fn write_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.replace_durably(path, bytes, DEFAULT_MODE)
    }

    fn append_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        check_path(path)?;
        let append = || {
            let mut file = OpenOptions::new().append(true).open(self.root.join(path))?;
            file.write_all(bytes)?;
            file.sync_data()
        };
        append().map_err(with_path(path))
    }

    fn write_secret(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        // Keep the old file open so that it can be overwritten after the rename has unlinked it.
        let previous = OpenOptions::new().write(true).open(self.root.join(path));
        let previous = if_present(previous).map_err(with_path(path))?;
        self.replace_durably(path, bytes, SECRET_MODE)?;
        previous.map_or(Ok(()), overwrite_with_zeros).map_err(with_path(path))
    }

    fn sync(&self, paths: &[PathBuf]) -> io::Result<()> {
        let mut dirs = BTreeSet::new();
        for path in paths {
            check_path(path)?;
            sync(&self.root.join(path)).map_err(with_path(path))?;
            dirs.extend(path.ancestors().skip(1));
        }
        sync_dirs(&self.root, dirs)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn FileWriter>> {
        Ok(Box::new(self.create_temp(path, DEFAULT_MODE)?))
    }

    fn open(&self, path: &Path) -> io::Result<Option<Box<dyn Read + Send>>> {
        check_path(path)?;
        let file = if_present(File::open(self.root.join(path))).map_err(with_path(path))?;
        Ok(file.map(|file| Box::new(file) as Box<dyn Read + Send>))
    }

    fn size(&self, path: &Path) -> io::Result<Option<u64>> {
        check_path(path)?;
        let metadata = if_present(fs::metadata(self.root.join(path))).map_err(with_path(path))?;
        Ok(metadata.map(|metadata| metadata.len()))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        check_path(dir)?;
        let list = || -> io::Result<Vec<String>> {
            let mut names = Vec::new();
            let entries = if_present(fs::read_dir(self.root.join(dir)))?;
            for entry in entries.into_iter().flatten() {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    // Skip names that are not UTF-8, since Refrain never creates such files.
                    names.extend(entry.file_name().into_string());
                }
            }
            names.sort_unstable();
            Ok(names)
        };
        list().map_err(with_path(dir))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        check_path(path)?;
        let removed = if_present(fs::remove_file(self.root.join(path)));
        removed.map(|_| ()).map_err(with_path(path))
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(&self.root)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }
}

/// A temporary file that is renamed to its final path once it is complete.
struct TempFile {
    root: PathBuf,
    path: PathBuf,
    temp_path: PathBuf,
    file: File,
    unsynced: u64,
}

impl TempFile {
    /// Renames the file to its final path, creating any missing parent directories.
    fn rename_into_place(&self) -> io::Result<()> {
        let to = self.root.join(&self.path);
        let renamed = match fs::rename(&self.temp_path, &to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.temp_path.exists() => {
                fs::create_dir_all(to.parent().unwrap_or(&self.root))
                    .and_then(|()| fs::rename(&self.temp_path, &to))
            }
            done => done,
        };
        renamed.map_err(with_path(&self.path))
    }
}

impl Write for TempFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes).map_err(with_path(&self.path))?;
        self.unsynced += written as u64;
        if self.unsynced >= SYNC_INTERVAL_BYTES {
            self.file.sync_data().map_err(with_path(&self.path))?;
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl FileWriter for TempFile {
    fn read_back(&self) -> io::Result<Box<dyn Read + Send>> {
        let file = File::open(&self.temp_path).map_err(with_path(&self.path))?;
        Ok(Box::new(file))
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        self.file.sync_all().map_err(with_path(&self.path))?;
        self.rename_into_place()?;
        // Sync every ancestor directory, because any of them may have just been created for this
        // file.
        sync_dirs(&self.root, self.path.ancestors().skip(1).collect())
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        // Best-effort cleanup. The temporary file no longer exists after a successful rename, and
        // any leftovers are deleted the next time the data directory is opened.
        let _ = fs::remove_file(&self.temp_path);
    }
}

/// Creates the data directory and any missing ancestors, and syncs the new directory entries.
fn create_root(root: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        root.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(root)?;
    missing.into_iter().filter_map(Path::parent).try_for_each(sync)
}

/// Overwrites a file with zeros. Flash storage and copy-on-write file systems may still retain the
/// old contents.
fn overwrite_with_zeros(mut file: File) -> io::Result<()> {
    let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    file.write_all(&vec![0; length])?;
    file.sync_all()
}

/// Creates a directory if it does not exist, and deletes all files in it.
fn clear_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    for entry in fs::read_dir(dir)? {
        fs::remove_file(entry?.path())?;
    }
    Ok(())
}

/// Syncs the given directories, whose paths are relative to `root`.
fn sync_dirs(root: &Path, dirs: BTreeSet<&Path>) -> io::Result<()> {
    let mut dirs = dirs.into_iter();
    dirs.try_for_each(|dir| sync(&root.join(dir)).map_err(with_path(dir)))
}

/// Calls fsync on a file or directory. An empty path refers to the current directory.
pub(super) fn sync(path: &Path) -> io::Result<()> {
    let is_current_dir = path.as_os_str().is_empty();
    File::open(if is_current_dir { Path::new(".") } else { path })?.sync_all()
}

/// Maps a `NotFound` error to `None`.
pub(super) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests;
