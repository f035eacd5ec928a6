//! Output targets: atomically created files, standard output and devices.

use std::{
    fs::{self, File, Permissions},
    io,
    os::{fd::AsFd as _, unix::fs::PermissionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use tempfile::TempPath;

use crate::Failure;

pub struct Target {
    pub file: Arc<File>,
    /// Whether the target is standard output.
    pub is_pipe: bool,
    /// The temporary file and its final path, if the target is a regular file.
    destination: Option<(TempPath, PathBuf)>,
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
    pub fn create(path: &Path, overwrite: bool, mode: u32) -> Result<Self, Failure> {
        let unwritable = Failure::file("write", path);
        if is_pipe(path) {
            let out = io::stdout().as_fd().try_clone_to_owned();
            return Ok(Self {
                is_pipe: true,
                ..Self::from_file(out.map_err(unwritable)?.into())
            });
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
                return Err(Failure::usage(message)
                    .advise("use --force to overwrite it, or choose another path"));
            }
        }
        let destination = canonical_path(path).map_err(&unwritable)?;
        let dir = destination.parent().unwrap_or(Path::new("/"));
        let name = destination.file_name().unwrap_or_default();
        let file = tempfile::Builder::new()
            .prefix(&format!(".{}.", name.to_string_lossy()))
            .permissions(Permissions::from_mode(mode | 0o600))
            .tempfile_in(dir);
        let (file, temp_path) = file.map_err(unwritable)?.into_parts();
        Ok(Self {
            file: Arc::new(file),
            is_pipe: false,
            destination: Some((temp_path, destination)),
        })
    }

    fn from_file(file: File) -> Self {
        Self {
            file: Arc::new(file),
            is_pipe: false,
            destination: None,
        }
    }

    /// Returns the final path, if the target is a regular file.
    pub fn destination(&self) -> Option<&Path> {
        self.destination
            .as_ref()
            .map(|(_, destination)| destination.as_path())
    }
}

/// Resolves symlinks in `path`. The file does not have to exist, but its parent directory must.
pub fn canonical_path(path: &Path) -> io::Result<PathBuf> {
    if let Ok(canonical_path) = path.canonicalize() {
        return Ok(canonical_path);
    }
    let dir = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let dir = dir.unwrap_or(Path::new(".")).canonicalize()?;
    let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    Ok(dir.join(name))
}

/// Syncs the temporary files and renames them into place, in order. If a rename fails, the files
/// already renamed are removed.
pub fn finish(targets: Vec<Target>) -> Result<(), Failure> {
    let files = targets.iter().filter(|target| target.destination.is_some());
    for target in files {
        target.file.sync_all()?;
    }
    let mut persisted: Vec<PathBuf> = Vec::new();
    for (temp_path, destination) in targets.into_iter().filter_map(|target| target.destination) {
        if let Err(error) = temp_path.persist(&destination) {
            for path in persisted {
                fs::remove_file(path)?;
            }
            return Err(Failure::file("write", &destination)(error.error));
        }
        persisted.push(destination);
    }
    for dir in persisted.iter().filter_map(|path| path.parent()) {
        File::open(dir)?.sync_all()?;
    }
    Ok(())
}
