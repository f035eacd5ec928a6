//! Output targets: atomically created files, standard output and devices.

use std::{
    fs::{self, File},
    io,
    os::fd::AsFd as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use refrain_base::atomic_file::{AtomicFile, parent_dir, sync_dir};

use crate::CommandError;

pub struct Target {
    pub file: Arc<File>,
    /// Whether the target is standard output.
    pub is_pipe: bool,
    /// The temporary file, if the target is a regular file.
    destination: Option<AtomicFile>,
}

/// Returns whether `path` refers to standard input or output.
pub fn is_pipe(path: &Path) -> bool {
    let names = ["-", "/dev/stdin", "/dev/stdout"];
    names.iter().any(|name| path == Path::new(name))
}

impl Target {
    /// Opens an output target. A regular file is written to a temporary path until `finish` is
    /// called.
    ///
    /// The file is created with `mode`, plus read and write access for the owner. An existing file
    /// is an error unless `overwrite` is set.
    pub fn create(path: &Path, overwrite: bool, mode: u32) -> Result<Self, CommandError> {
        let unwritable = CommandError::file("write", path);
        if is_pipe(path) {
            let out = io::stdout().as_fd().try_clone_to_owned();
            return Ok(Self { is_pipe: true, ..Self::from_file(out.map_err(unwritable)?.into()) });
        }
        let existing = fs::metadata(path).ok();
        if let Some(existing) = &existing {
            if !existing.is_file() {
                // Write directly to a device or named pipe. If the path is a directory, `open`
                // fails with a clear error.
                let file = File::options().write(true).open(path);
                return Ok(Self::from_file(file.map_err(unwritable)?));
            }
            if !overwrite {
                let message = format!("{} already exists", path.display());
                return Err(CommandError::usage(message)
                    .advise("use --force to overwrite it, or choose another path"));
            }
        }
        let destination = canonical_path(path).map_err(&unwritable)?;
        // The directory may belong to another command, which removes its own temporary files.
        let output =
            AtomicFile::with_prefix(&destination, mode | 0o600, ".").map_err(&unwritable)?;
        Ok(Self {
            file: Arc::new(output.file.try_clone().map_err(unwritable)?),
            is_pipe: false,
            destination: Some(output),
        })
    }

    fn from_file(file: File) -> Self {
        Self { file: Arc::new(file), is_pipe: false, destination: None }
    }

    /// Returns the final path, if the target is a regular file.
    pub fn destination(&self) -> Option<&Path> {
        self.destination.as_ref().map(AtomicFile::path)
    }
}

/// Resolves symlinks in `path`. The file does not have to exist, but its parent directory must.
pub fn canonical_path(path: &Path) -> io::Result<PathBuf> {
    if let Ok(canonical_path) = path.canonicalize() {
        return Ok(canonical_path);
    }
    let dir = parent_dir(path).canonicalize()?;
    let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    Ok(dir.join(name))
}

/// Returns whether writing to `output` would overwrite `other`, also through a link. A device or a
/// pipe is never overwritten.
pub fn is_same_file(output: &Path, other: &Path) -> bool {
    match (output.metadata(), other.metadata()) {
        (Ok(one), Ok(other)) => {
            one.is_file() && (one.dev(), one.ino()) == (other.dev(), other.ino())
        }
        _ => canonical_path(output).is_ok_and(|path| canonical_path(other).ok() == Some(path)),
    }
}

/// Syncs the temporary files and renames them into place, in order. If a rename fails, the files
/// already renamed are removed.
pub fn finish(targets: Vec<Target>) -> Result<(), CommandError> {
    let files = targets.into_iter().filter_map(|target| target.destination);
    let mut files: Vec<AtomicFile> = files.collect();
    for output in &files {
        output.file.sync_all()?;
    }
    let mut renamed: Vec<&Path> = Vec::new();
    for output in &mut files {
        if let Err(error) = output.rename() {
            renamed.iter().try_for_each(fs::remove_file)?;
            return Err(CommandError::file("write", output.path())(error));
        }
        renamed.push(output.path());
    }
    Ok(renamed.into_iter().map(parent_dir).try_for_each(sync_dir)?)
}
