//! Backup storage in a local directory or an object store. Objects are written atomically.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use refrain_command::CommandError;
use refrain_storage::{data_dir::DataDir, files::Files as _};

use super::store::RemoteStore;

pub enum BackupLocation {
    /// A directory opened read-only. Nothing is written to it, not even a lock file.
    ReadOnlyDir(PathBuf),
    /// A directory that is locked for writing by this process.
    WritableDir(DataDir),
    Store(RemoteStore),
}

impl BackupLocation {
    pub fn open_for_write(location: &str) -> Result<Self, CommandError> {
        if is_url(location)? {
            return RemoteStore::at(location).map(Self::Store);
        }
        // `DataDir::open` empties this directory. Its own temporary files are numbered.
        let temporary = fs::read_dir(Path::new(location).join("aside"));
        let mut entries = temporary.into_iter().flatten().flatten();
        if let Some(entry) = entries.find(|entry| !is_numbered(entry)) {
            return Err(CommandError::usage(format!(
                "{} is in the backup's temporary directory; move it, or choose a new destination",
                entry.path().display()
            )));
        }
        let dir = DataDir::open(Path::new(location));
        let dir = dir.map_err(|error| CommandError::usage(error.to_string()))?;
        Ok(Self::WritableDir(dir))
    }

    pub fn open_for_read(location: &str) -> Result<Self, CommandError> {
        if is_url(location)? {
            return RemoteStore::at(location).map(Self::Store);
        }
        let path = PathBuf::from(location);
        // Check that the directory is readable. Otherwise, a mistyped path would later be reported
        // as a directory that contains no backup.
        fs::read_dir(&path).map_err(CommandError::file("read", &path))?;
        Ok(Self::ReadOnlyDir(path))
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, CommandError> {
        let path = match self {
            Self::Store(store) => return store.get(name).await,
            Self::ReadOnlyDir(path) => path.join(name),
            Self::WritableDir(dir) => dir.path().join(name),
        };
        unless_missing(fs::read(&path)).map_err(CommandError::file("read", &path))
    }

    /// Atomically creates or replaces an object, then reads it back to verify the write.
    pub async fn put(&self, name: &str, bytes: &[u8]) -> Result<(), CommandError> {
        match self {
            Self::Store(store) => store.put(name, bytes).await?,
            Self::WritableDir(dir) => {
                let written = dir.write_durably(Path::new(name), bytes);
                written.map_err(|error| {
                    CommandError::other(format!("cannot write the backup: {error}"))
                })?;
            }
            Self::ReadOnlyDir(path) => {
                let path = path.display();
                return Err(CommandError::other(format!("{path} was opened read-only")));
            }
        }
        if self.get(name).await?.as_deref() == Some(bytes) {
            return Ok(());
        }
        Err(CommandError::other(format!(
            "{name} does not match the data that was just written; the disk or object store is \
             faulty"
        )))
    }

    /// Returns the names and sizes of the objects under `dir`, possibly with unrelated files.
    pub async fn list(&self, dir: &str) -> Result<Vec<(String, u64)>, CommandError> {
        let root = match self {
            Self::Store(store) => return store.list(dir).await,
            Self::ReadOnlyDir(path) => path,
            Self::WritableDir(dir) => dir.path(),
        };
        let (mut objects, mut pending) = (Vec::new(), vec![dir.to_owned()]);
        while let Some(dir) = pending.pop() {
            let path = root.join(&dir);
            let entries =
                unless_missing(fs::read_dir(&path)).map_err(CommandError::file("read", &path))?;
            for entry in entries.into_iter().flatten() {
                let entry = entry.map_err(CommandError::file("read", &path))?;
                let name = format!("{dir}/{}", entry.file_name().to_string_lossy());
                match unless_missing(entry.metadata()).map_err(CommandError::file("read", &path))? {
                    Some(metadata) if !metadata.is_dir() => objects.push((name, metadata.len())),
                    Some(_) if is_numbered(&entry) => pending.push(name),
                    _ => {}
                }
            }
        }
        Ok(objects)
    }

    /// Deletes an object if it exists.
    pub async fn remove(&self, name: &str) -> Result<(), CommandError> {
        let path = match self {
            Self::Store(store) => return store.remove(name).await,
            Self::ReadOnlyDir(path) => {
                return Err(CommandError::other(format!(
                    "{} was opened read-only",
                    path.display()
                )));
            }
            Self::WritableDir(dir) => dir.path().join(name),
        };
        let remove = || {
            unless_missing(fs::remove_file(&path))?;
            let dir = path.parent().unwrap_or(&path);
            // Fsync the directory, so that a deleted segment cannot reappear after a power failure.
            // The segment may contain keys for erased evidence.
            unless_missing(fs::File::open(dir).and_then(|dir| dir.sync_all()))?;
            let is_nested = name.matches('/').count() > 1;
            if is_nested && fs::read_dir(dir)?.next().is_none() {
                fs::remove_dir(dir)?;
            }
            Ok(())
        };
        remove().map_err(CommandError::file("remove", &path))
    }
}

/// Distinguishes a URL from a directory, and rejects a mistyped URL such as `s3:/bucket`.
fn is_url(location: &str) -> Result<bool, CommandError> {
    if location.is_empty() {
        return Err(CommandError::usage("the backup location is empty"));
    }
    let (scheme, rest) = location.split_once(':').unwrap_or_default();
    let is_scheme = ["s3", "gs", "az"].contains(&scheme.to_ascii_lowercase().as_str())
        || rest.starts_with('/') && scheme.chars().all(char::is_alphanumeric);
    if is_scheme && !rest.starts_with("//") {
        return Err(CommandError::usage(format!(
            "the backup location is not a valid URL; start it with `{scheme}://`, or with `./` for \
             a local directory"
        )));
    }
    Ok(location.contains("://"))
}

fn is_numbered(entry: &fs::DirEntry) -> bool {
    entry.file_name().to_string_lossy().parse::<u64>().is_ok()
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
