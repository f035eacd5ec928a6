//! Storage of list files in batches. Files that arrive together share a numbered directory.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
};

use refrain_base::atomic_file::{TEMP_PREFIX, sync_dir};
use refrain_command::CommandError;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::{
    history::{FileDigest, JournalEvent, StoredList},
    lists::FileName,
    rows::ListReader,
    work_dir::WorkDir,
};

/// Maximum size of one list in bytes, enough for about 100 million entries.
const LIST_BYTES_MAX: u64 = 8 << 30;

/// Maximum number of batch directories.
const BATCHES_MAX: u32 = 99_999;

pub struct Batch<'a> {
    dir: &'a WorkDir,
    /// Temporary directory that `finish` renames to the batch number.
    temp_dir: TempDir,
    files: Vec<FileDigest>,
    repeated: Vec<StoredList>,
}

/// The result of storing a batch.
pub struct StoredBatch {
    /// Name of the batch directory. Empty if the batch had no new files.
    pub batch: String,
    pub files: Vec<FileDigest>,
    /// Files that were skipped because an identical copy was already stored.
    pub repeated: Vec<StoredList>,
}

/// An error from adding a file to a batch.
pub enum StoreError {
    /// The source could not be read.
    Unreadable(io::Error),
    Failed(CommandError),
}

impl<'a> Batch<'a> {
    pub fn begin(dir: &'a WorkDir) -> Result<Self, CommandError> {
        let temp_dir = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o777))
            .prefix(TEMP_PREFIX)
            .tempdir_in(&dir.path);
        Ok(Self {
            dir,
            temp_dir: temp_dir.map_err(CommandError::file("create a directory in", &dir.path))?,
            files: Vec::new(),
            repeated: Vec::new(),
        })
    }

    /// Copies a file into the batch, unless a file with the same name and SHA-256 is already
    /// stored.
    pub fn add(&mut self, name: FileName, reader: impl Read) -> Result<(), StoreError> {
        let path = self.temp_dir.path().join(name.to_string());
        let failed = |error| StoreError::Failed(CommandError::file("keep", &path)(error));
        let mut file = File::create_new(&path).map_err(failed)?;
        let mut reader = reader.take(LIST_BYTES_MAX + 1);
        let (mut sha256, mut size) = (Sha256::new(), 0);
        let mut buffer = vec![0; 64 << 10];
        loop {
            let read = match reader.read(&mut buffer) {
                Ok(0) => break,
                Ok(read) => &buffer[..read],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(StoreError::Unreadable(error)),
            };
            size += read.len() as u64;
            sha256.update(read);
            file.write_all(read).map_err(failed)?;
        }
        if size > LIST_BYTES_MAX {
            let failure = CommandError::data(format!("{name} is larger than 8 GiB"));
            return Err(StoreError::Failed(failure));
        }
        file.sync_all().map_err(failed)?;
        let new = FileDigest { name, sha256: hex::encode(sha256.finalize()) };
        if let Some(existing) = self.dir.history.find(&new) {
            self.repeated.push(existing);
            return fs::remove_file(&path).map_err(failed);
        }
        self.files.push(new);
        Ok(())
    }

    /// Renames the batch's temporary directory to the lowest unused batch number, and syncs the
    /// rename. The batch is not committed until the caller records it in the journal.
    pub fn finish(self) -> Result<StoredBatch, CommandError> {
        let (files, repeated) = (self.files, self.repeated);
        if files.is_empty() {
            let batch = String::new();
            return Ok(StoredBatch { batch, files, repeated });
        }
        let parent = &self.dir.path;
        let mut names = (1..=BATCHES_MAX).map(|number| format!("{number:04}"));
        let batch = names.find(|name| self.dir.is_free(name)).ok_or_else(|| {
            CommandError::other(format!(
                "all batch numbers in {} are already in use",
                parent.display()
            ))
        })?;
        let path = parent.join(&batch);
        let renamed = sync_dir(self.temp_dir.path())
            .and_then(|()| fs::rename(self.temp_dir.path(), &path))
            .and_then(|()| sync_dir(parent));
        renamed.map_err(CommandError::file("create the directory", &path))?;
        // The directory has been renamed, so disable the cleanup on drop.
        let _ = self.temp_dir.keep();
        Ok(StoredBatch { batch, files, repeated })
    }
}

/// Stores list files given on the command line as a new batch.
pub fn store_local_files(dir: &mut WorkDir, files: &[PathBuf]) -> Result<(), CommandError> {
    if files.is_empty() {
        return Ok(());
    }
    let mut batch = Batch::begin(dir)?;
    for path in files {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = FileName::try_from(name.into_owned()).map_err(CommandError::data)?;
        let file = File::open(path).map_err(CommandError::file("read", path))?;
        // Validate the header first, so that a file that is not a DROP list is never stored.
        if ListReader::open(path, &name)?.has_invalid_header() {
            let message =
                format!("{} does not start with the header row of a DROP list", path.display());
            return Err(
                CommandError::data(message).advise("download the list from the agency again")
            );
        }
        batch.add(name, file).map_err(|error| match error {
            StoreError::Unreadable(error) => CommandError::file("read", path)(error),
            StoreError::Failed(failure) => failure,
        })?;
    }
    let stored = batch.finish()?;
    if stored.files.is_empty() {
        return Ok(());
    }
    let (batch, files) = (stored.batch, stored.files);
    dir.record(JournalEvent::Brought { batch, files })
}
