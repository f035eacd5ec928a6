//! Files and folders that are written aside, and come to their places whole or not at all.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use tempfile::{NamedTempFile, TempDir};

/// How the names of what isn't finished begin.
const UNFINISHED: &str = ".refrain-unfinished-";

/// A file that is written aside.
pub struct Aside {
    path: PathBuf,
    pub file: io::BufWriter<NamedTempFile>,
}

impl Aside {
    pub fn create(path: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(beside(&path))?;
        let mut builder = tempfile::Builder::new();
        // As any new file, less what the process masks: others read the metrics.
        let builder = builder.permissions(Permissions::from_mode(0o666));
        let file = builder.prefix(UNFINISHED).tempfile_in(beside(&path))?;
        let file = io::BufWriter::new(file);
        Ok(Self { path, file })
    }

    pub fn finish(self) -> io::Result<()> {
        let file = self.file.into_inner()?;
        file.as_file().sync_all()?;
        file.persist(&self.path)?;
        sync_folder(beside(&self.path))
    }
}

/// A new folder in this one, for what gets its name later.
pub fn new_folder(within: &Path) -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    let builder = builder.permissions(Permissions::from_mode(0o777));
    builder.prefix(UNFINISHED).tempdir_in(within)
}

/// Removes what interrupted commands have left in a folder, up to 16 GiB each. No other command may be at work there.
pub fn clear(path: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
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

pub fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// The folder that a file is in.
fn beside(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    }
}
