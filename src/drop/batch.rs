//! Lists that come together, and get a numbered folder of their own.

use std::{
    fs::{self, File},
    io::{self, Read, Write as _},
    path::PathBuf,
};

use refrain_command::Failure;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::{
    aside::{new_folder, sync_folder},
    folder::Folder,
    history::{Filed, Kept, What},
    lists::FileName,
    rows::Rows,
};

/// The most bytes of one list: some 100 million entries.
const LIST_BYTES_MAX: u64 = 8 << 30;

/// The most numbered folders.
const FOLDERS_MAX: u32 = 99_999;

pub struct Batch<'a> {
    folder: &'a Folder,
    /// Gets its number at the end.
    unfinished: TempDir,
    files: Vec<Filed>,
    repeated: Vec<Kept>,
}

/// What became of the files of a batch.
pub struct Arrived {
    /// The folder of the new ones; empty if there are none.
    pub batch: String,
    pub files: Vec<Filed>,
    /// Those that were kept already.
    pub repeated: Vec<Kept>,
}

/// Why a file is not kept.
pub enum NotKept {
    /// It can't be read where it comes from.
    Unreadable(io::Error),
    Failed(Failure),
}

impl<'a> Batch<'a> {
    pub fn begin(folder: &'a Folder) -> Result<Self, Failure> {
        let unfinished = new_folder(&folder.path);
        Ok(Self {
            folder,
            unfinished: unfinished.map_err(Failure::file("make a folder in", &folder.path))?,
            files: Vec::new(),
            repeated: Vec::new(),
        })
    }

    /// Keeps a file, unless the same is kept already.
    pub fn add(&mut self, name: FileName, from: impl Read) -> Result<(), NotKept> {
        let path = self.unfinished.path().join(name.to_string());
        let failed = |error| NotKept::Failed(Failure::file("keep", &path)(error));
        let mut file = File::create_new(&path).map_err(failed)?;
        let mut from = from.take(LIST_BYTES_MAX + 1);
        let (mut sha256, mut size) = (Sha256::new(), 0);
        let mut piece = vec![0; 64 << 10];
        loop {
            let read = match from.read(&mut piece) {
                Ok(0) => break,
                Ok(read) => &piece[..read],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(NotKept::Unreadable(error)),
            };
            size += read.len() as u64;
            sha256.update(read);
            file.write_all(read).map_err(failed)?;
        }
        if size > LIST_BYTES_MAX {
            let failure = Failure::data(format!("{name} is larger than 8 GiB"));
            return Err(NotKept::Failed(failure));
        }
        file.sync_all().map_err(failed)?;
        let new = Filed {
            name,
            sha256: hex::encode(sha256.finalize()),
        };
        if let Some(kept) = self.folder.history.find(&new) {
            self.repeated.push(kept);
            return fs::remove_file(&path).map_err(failed);
        }
        self.files.push(new);
        Ok(())
    }

    /// Makes the files durable in the first folder whose number is free. They count when the journal names them.
    pub fn finish(self) -> Result<Arrived, Failure> {
        let (files, repeated) = (self.files, self.repeated);
        if files.is_empty() {
            let batch = String::new();
            return Ok(Arrived {
                batch,
                files,
                repeated,
            });
        }
        let within = &self.folder.path;
        let mut names = (1..=FOLDERS_MAX).map(|number| format!("{number:04}"));
        let batch = names.find(|it| self.folder.is_free(it)).ok_or_else(|| {
            Failure::other(format!("{} has no free number left", within.display()))
        })?;
        let path = within.join(&batch);
        let placed = sync_folder(self.unfinished.path())
            .and_then(|()| fs::rename(self.unfinished.path(), &path))
            .and_then(|()| sync_folder(within));
        placed.map_err(Failure::file("make the folder", &path))?;
        // It has another name now, under which nothing removes it.
        let _ = self.unfinished.keep();
        Ok(Arrived {
            batch,
            files,
            repeated,
        })
    }
}

/// Keeps lists that were given by hand.
pub fn bring(folder: &mut Folder, files: &[PathBuf]) -> Result<(), Failure> {
    if files.is_empty() {
        return Ok(());
    }
    let mut batch = Batch::begin(folder)?;
    for path in files {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = FileName::try_from(name.into_owned()).map_err(Failure::data)?;
        let file = File::open(path).map_err(Failure::file("read", path))?;
        // Refuses what is no list before it is kept.
        if Rows::open(path, &name)?.is_headless() {
            let message = format!("{} does not begin as the agency's lists", path.display());
            return Err(Failure::data(message).advise("get it from the agency again"));
        }
        batch.add(name, file).map_err(|why| match why {
            NotKept::Unreadable(error) => Failure::file("read", path)(error),
            NotKept::Failed(failure) => failure,
        })?;
    }
    let arrived = batch.finish()?;
    if arrived.files.is_empty() {
        return Ok(());
    }
    let (batch, files) = (arrived.batch, arrived.files);
    folder.note(What::Brought { batch, files })
}
