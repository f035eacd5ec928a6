//! Where rows go: files that appear when all is written, or not at all; standard output; devices.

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
    /// Whether it is standard output.
    pub is_pipe: bool,
    /// Under which name it is written, and where it is to appear.
    place: Option<(TempPath, PathBuf)>,
}

/// Whether a path stands for standard input or output.
pub fn is_pipe(path: &Path) -> bool {
    let names = ["-", "/dev/stdin", "/dev/stdout"];
    names.iter().any(|it| path == Path::new(it))
}

impl Target {
    /// Begins a file that those may read who may read the list, by its `mode`.
    pub fn begin(path: &Path, replaces: bool, mode: u32) -> Result<Self, Failure> {
        let unwritable = Failure::file("write", path);
        if is_pipe(path) {
            let out = io::stdout().as_fd().try_clone_to_owned();
            return Ok(Self {
                is_pipe: true,
                ..Self::of(out.map_err(unwritable)?.into())
            });
        }
        let there = fs::metadata(path).ok();
        if let Some(there) = &there {
            if !there.is_file() {
                // A device, or a pipe with a name; a folder says that it is one.
                let file = File::options().write(true).open(path);
                return Ok(Self::of(file.map_err(unwritable)?));
            }
            if !replaces {
                let message = format!("{} is there already", path.display());
                return Err(
                    Failure::usage(message).advise("replace it with --force, or name another file")
                );
            }
        }
        let place = place(path).map_err(&unwritable)?;
        let folder = place.parent().unwrap_or(Path::new("/"));
        let name = place.file_name().unwrap_or_default();
        let file = tempfile::Builder::new()
            .prefix(&format!(".{}.", name.to_string_lossy()))
            .permissions(Permissions::from_mode(mode | 0o600))
            .tempfile_in(folder);
        let (file, written) = file.map_err(unwritable)?.into_parts();
        Ok(Self {
            file: Arc::new(file),
            is_pipe: false,
            place: Some((written, place)),
        })
    }

    fn of(file: File) -> Self {
        Self {
            file: Arc::new(file),
            is_pipe: false,
            place: None,
        }
    }

    /// Where it is to appear, if it is a file.
    pub fn place(&self) -> Option<&Path> {
        self.place.as_ref().map(|(_, place)| place.as_path())
    }
}

/// The path of a file without links, whether it is there or not.
pub fn place(path: &Path) -> io::Result<PathBuf> {
    if let Ok(place) = path.canonicalize() {
        return Ok(place);
    }
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new(".")).canonicalize()?;
    let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
    Ok(folder.join(name))
}

/// Has all files appear, the last one last; if one can't, none of those before stays.
pub fn finish(targets: Vec<Target>) -> Result<(), Failure> {
    let files = targets.iter().filter(|it| it.place.is_some());
    for target in files {
        target.file.sync_all()?;
    }
    let mut appeared: Vec<PathBuf> = Vec::new();
    for (written, place) in targets.into_iter().filter_map(|it| it.place) {
        if let Err(error) = written.persist(&place) {
            for path in appeared {
                fs::remove_file(path)?;
            }
            return Err(Failure::file("write", &place)(error.error));
        }
        appeared.push(place);
    }
    for folder in appeared.iter().filter_map(|it| it.parent()) {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}
