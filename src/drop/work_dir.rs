//! The working directory, which permanently stores all lists, answer files and the journal.

use std::{
    fs::{self, DirBuilder, File, OpenOptions, TryLockError},
    io::{self, Read as _, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use refrain_base::atomic_file::remove_temp_files;
use refrain_base::clock::{Clock as _, Millis, SystemClock};
use refrain_command::CommandError;

use super::{
    history::{History, JournalEntry, JournalEvent, StoredList},
    lists::FileName,
};

const JOURNAL: &str = "journal.jsonl";

const ANSWERS: &str = "answers";

pub struct WorkDir {
    pub path: PathBuf,
    pub history: History,
    journal: File,
}

impl WorkDir {
    /// Opens the directory, creating it if necessary, and takes an exclusive lock on it.
    pub fn open(path: &Path) -> Result<Self, CommandError> {
        let failed = |error| CommandError::file("use the directory", path)(error);
        // Restrict access to the owner: hashed phone numbers are easy to brute-force, and answer
        // files reveal which people matched.
        let mut builder = DirBuilder::new();
        let created = builder.recursive(true).mode(0o700).create(path);
        created.map_err(failed)?;
        let mut options = OpenOptions::new();
        let options = options.create(true).read(true).append(true);
        let mut journal = options.open(path.join(JOURNAL)).map_err(failed)?;
        match journal.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let message =
                    format!("another `refrain drop` command is running in {}", path.display());
                return Err(CommandError::unavailable(message)
                    .advise("try again after that command has finished"));
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        let mut text = Vec::new();
        journal.read_to_end(&mut text).map_err(failed)?;
        let (history, valid_len) =
            History::read(&text).map_err(|reason| corrupt_journal(path, &reason))?;
        // Discard an incomplete last line left by a crash. That entry was never committed.
        journal.set_len(valid_len as u64).map_err(failed)?;
        if text[..valid_len].last().is_some_and(|byte| *byte != b'\n') {
            journal.write_all(b"\n").map_err(failed)?;
        }
        // Each file that an interrupted command left behind can occupy up to 16 GiB.
        remove_temp_files(path, "").map_err(failed)?;
        for batch in history.batches() {
            remove_temp_files(&path.join(batch).join(ANSWERS), "").map_err(failed)?;
        }
        Ok(Self { path: path.to_owned(), history, journal })
    }

    /// Appends an event to the journal and syncs it to disk, which commits the event.
    pub fn record(&mut self, event: JournalEvent) -> Result<(), CommandError> {
        self.record_at(SystemClock.now(), event)
    }

    /// Appends an event with an explicit timestamp to the journal and syncs it to disk.
    pub fn record_at(&mut self, at: Millis, event: JournalEvent) -> Result<(), CommandError> {
        let entry = JournalEntry::new(at, event);
        let mut line = serde_json::to_vec(&entry).map_err(io::Error::from)?;
        line.push(b'\n');
        let written = self.journal.write_all(&line).and_then(|()| self.journal.sync_data());
        written.map_err(CommandError::file("write to the journal in", &self.path))?;
        self.history.0.push(entry);
        Ok(())
    }

    pub fn list_path(&self, list: &StoredList) -> PathBuf {
        self.path.join(&list.batch).join(list.name.to_string())
    }

    /// Returns the path of the answer file called `name` for a list.
    pub fn answer_path(&self, list: &StoredList, name: &str) -> PathBuf {
        self.path.join(&list.batch).join(ANSWERS).join(name)
    }

    /// Returns whether a batch name is unused, both on disk and in the journal.
    pub fn is_free(&self, name: &str) -> bool {
        let found = self.path.join(name).symlink_metadata();
        let is_missing = found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        is_missing && !self.history.batches().contains(&name)
    }
}

fn corrupt_journal(path: &Path, reason: &str) -> CommandError {
    let journal = path.join(JOURNAL);
    CommandError::data(format!("cannot parse {}: {reason}", journal.display()))
        .advise("restore the journal from a backup, or fix the invalid line")
}

/// Reads the journal without taking the directory lock.
pub fn read_history(path: &Path) -> Result<History, CommandError> {
    let journal = path.join(JOURNAL);
    match fs::read(&journal) {
        Ok(text) => match History::read(&text) {
            Ok((read_history, _)) => Ok(read_history),
            Err(reason) => Err(corrupt_journal(path, &reason)),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(History::default()),
        Err(error) => Err(CommandError::file("read", &journal)(error)),
    }
}

/// Returns the list files that exist on disk but are missing from the journal. This can happen if
/// an older journal was restored from a backup.
pub fn untracked_lists(path: &Path, history: &History) -> io::Result<Vec<String>> {
    let mut untracked_lists = Vec::new();
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(untracked_lists),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let batch = entry.file_name().to_string_lossy().into_owned();
        let is_numbered = batch.len() >= 4 && batch.bytes().all(|byte| byte.is_ascii_digit());
        if !is_numbered || !entry.file_type()?.is_dir() {
            continue;
        }
        for file in fs::read_dir(entry.path())? {
            let name = file?.file_name().to_string_lossy().into_owned();
            let Ok(name) = FileName::try_from(name) else {
                continue;
            };
            if !history.lists().any(|stored| stored.name == name) {
                untracked_lists.push(format!("{batch}/{name}"));
            }
        }
    }
    untracked_lists.sort_unstable();
    Ok(untracked_lists)
}
