//! Atomic and durable creation of files, by writing under a temporary name and then renaming.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    path::{Path, PathBuf},
};

use tempfile::TempPath;

/// Name prefix of temporary files and directories.
pub const TEMP_PREFIX: &str = ".refrain-unfinished-";

/// The mode of an ordinary file, before the umask is applied.
pub const DEFAULT_MODE: u32 = 0o666;

/// A temporary file that `finish` moves to its final path, replacing any file there. Dropping it
/// earlier removes the temporary file.
pub struct AtomicFile {
    pub file: File,
    path: PathBuf,
    temp_path: Option<TempPath>,
}

impl AtomicFile {
    /// Creates the temporary file next to `path`, with `mode` minus the umask.
    pub fn create(path: &Path, mode: u32) -> io::Result<Self> {
        Self::with_prefix(path, mode, TEMP_PREFIX)
    }

    /// Like [`Self::create`], but with another prefix, which [`remove_temp_files`] does not match.
    pub fn with_prefix(path: &Path, mode: u32, prefix: &str) -> io::Result<Self> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // Truncate the name to stay within the length limit of the file system.
        let prefix = format!("{prefix}{name:.48}.");
        // Unlike `tempfile_in`, this does not add the temporary path to error messages.
        let create =
            |path: &Path| File::options().write(true).create_new(true).mode(mode).open(path);
        let temp_file =
            tempfile::Builder::new().prefix(&prefix).make_in(parent_dir(path), create)?;
        let (file, temp_path) = temp_file.into_parts();
        Ok(Self { file, path: path.to_owned(), temp_path: Some(temp_path) })
    }

    /// Returns the final path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Syncs the file, renames it, and syncs its directory.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.rename()?;
        match sync_dir(parent_dir(&self.path)) {
            // A write-only directory cannot be opened. Journaling file systems commit the rename
            // when the file is synced again.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => self.file.sync_all(),
            synced => synced,
        }
    }

    /// Renames the file without syncing, for a caller that finishes several files together. Call
    /// it only once, and instead of [`Self::finish`].
    pub fn rename(&mut self) -> io::Result<()> {
        let temp_path = self.temp_path.take().ok_or(io::ErrorKind::NotFound)?;
        Ok(temp_path.persist(&self.path)?)
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Creates or replaces the file at `path` with an [`AtomicFile`].
pub fn write(path: &Path, mode: u32, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = AtomicFile::create(path, mode)?;
    file.write_all(contents.as_ref())?;
    file.finish()
}

/// Like [`write()`], but follows symbolic links, and keeps the owner and mode of an existing file.
pub fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    let Ok(old) = fs::metadata(path) else {
        return write(path, DEFAULT_MODE, contents);
    };
    let mut output = AtomicFile::create(&fs::canonicalize(path)?, old.mode() & 0o777)?;
    // Only root can give a file away, and some file systems have no owners or modes. The file is
    // then no more accessible than the old one.
    let _ = fchown(&output.file, Some(old.uid()), Some(old.gid()));
    let _ = output.file.set_permissions(old.permissions());
    output.write_all(contents)?;
    output.finish()
}

/// Writes a command's output file: with [`replace`] if it is an ordinary file, and otherwise in
/// place. Examples are `/dev/stdout`, a pipe, a bind mount, and a file in a read-only directory.
pub fn overwrite(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    if ["/dev/stdout", "/dev/stderr", "/dev/fd"].iter().any(|name| path.starts_with(name)) {
        // Truncating would discard earlier output if the descriptor is redirected to a file.
        return File::options().append(true).open(path)?.write_all(contents.as_ref());
    }
    let is_ordinary = fs::symlink_metadata(path)
        .map_or(true, |old| old.is_file() && old.nlink() == 1 && !old.permissions().readonly());
    match is_ordinary.then(|| replace(path, contents.as_ref())) {
        Some(Err(error))
            if ![PermissionDenied, ReadOnlyFilesystem, ResourceBusy].contains(&error.kind()) =>
        {
            Err(error)
        }
        Some(Ok(())) => Ok(()),
        _ => fs::write(path, contents),
    }
}

/// Removes the temporary files and directories that a crash left in `dir`, for all final names that
/// start with `name`, which must be short. No other process may be writing them.
pub fn remove_temp_files(dir: &Path, name: &str) -> io::Result<()> {
    let prefix = format!("{TEMP_PREFIX}{name}");
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with(&prefix) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Makes the entries of a directory durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns the parent directory of `path`, or `.` for a bare file name.
pub fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn file_is_replaced_only_by_finish() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("n".repeat(255));
        write(&path, DEFAULT_MODE, "old").unwrap();
        let mut file = AtomicFile::create(&path, 0o600).unwrap();
        file.write_all(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn replace_keeps_links_and_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("file"), dir.path().join("link"));
        write(&path, 0o640, "old").unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let old = File::open(&path).unwrap();
        replace(&link, b"new").unwrap();
        assert_eq!(io::read_to_string(old).unwrap(), "old");
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert!(link.is_symlink());
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    }

    #[test]
    fn overwrite_appends_to_a_descriptor_path() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file));
        fs::write(&file, "old ").unwrap();
        overwrite(Path::new(&path), "new").unwrap();
        assert_eq!(io::read_to_string(file.as_file()).unwrap(), "old new");
    }

    #[test]
    fn abandoned_or_failed_write_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("directory");
        fs::create_dir(&path).unwrap();
        drop(AtomicFile::create(&path, DEFAULT_MODE).unwrap());
        write(&path, DEFAULT_MODE, "text").unwrap_err();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    }

    #[test]
    fn cleanup_removes_only_named_temp_files() {
        let dir = tempfile::tempdir().unwrap();
        let create = |name| AtomicFile::create(&dir.path().join(name), DEFAULT_MODE).unwrap();
        let (removed, kept) = (create("a"), create("b"));
        remove_temp_files(dir.path(), "a").unwrap();
        removed.finish().unwrap_err();
        kept.finish().unwrap();
        let foreign = AtomicFile::with_prefix(&dir.path().join("a"), DEFAULT_MODE, ".").unwrap();
        remove_temp_files(dir.path(), "").unwrap();
        foreign.finish().unwrap();
    }
}
