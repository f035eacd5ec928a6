//! Computes when the next download is due, and which answers and imports are outstanding.

use std::{fmt::Write as _, fs, path::Path};

use refrain_base::atomic_file::{self, DEFAULT_MODE, parent_dir};
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_command::CommandError;

use super::{
    history::{DAY_SECONDS, DOWNLOAD_INTERVAL_DAYS, History, StoredList},
    rows::ListReader,
    work_dir::{read_history, untracked_lists},
};

/// The next download deadline and the outstanding work.
pub struct PendingWork {
    /// The time of the last download, in seconds since the Unix epoch.
    pub last: Option<i64>,
    /// The deadline for the next download, in seconds since the Unix epoch. Zero if nothing has
    /// been downloaded yet.
    pub due: i64,
    /// Lists that still need answers.
    pub answers: Vec<String>,
    /// Lists that are not imported yet.
    pub imports: Vec<String>,
    /// Lists on disk that are missing from the journal.
    pub unknown: Vec<String>,
    now: i64,
}

impl PendingWork {
    fn load(path: &Path, history: &History) -> Result<Self, CommandError> {
        let last = history.last_access();
        let mut answers = Vec::new();
        for file in history.unanswered() {
            let list_path = path.join(file.to_string());
            // The agency does not expect answers for an empty list.
            if ListReader::open(&list_path, &file.name)?.next().is_some() {
                answers.push(file.to_string());
            }
        }
        let destination = history.last_destination();
        let imports = history.lists().filter(|file| !history.is_imported(file, destination));
        Ok(Self {
            last,
            due: last.map_or(0, |seconds| seconds + DOWNLOAD_INTERVAL_DAYS * DAY_SECONDS),
            answers,
            imports: imports.map(|file: StoredList| file.to_string()).collect(),
            unknown: untracked_lists(path, history).map_err(CommandError::file("read", path))?,
            now: i64::try_from(SystemClock.now().0 / 1_000).unwrap_or(i64::MAX),
        })
    }

    /// Returns the number of whole days until the next download is due. The result is negative if
    /// the download is overdue.
    pub fn days_left(&self) -> i64 {
        (self.due - self.now).div_euclid(DAY_SECONDS)
    }

    pub fn is_due_within(&self, days: u32) -> bool {
        self.due - self.now <= i64::from(days) * DAY_SECONDS
    }

    fn metrics(&self) -> String {
        let mut text = String::new();
        for (name, help, value) in [
            (
                "last_download_timestamp_seconds",
                "Time of the last DROP list download.",
                self.last.unwrap_or_default(),
            ),
            ("due_timestamp_seconds", "Deadline for the next DROP list download.", self.due),
            (
                "answers_owed",
                "Number of DROP lists whose answers have not been submitted to the agency yet.",
                i64::try_from(self.answers.len()).unwrap_or(i64::MAX),
            ),
            (
                "lists_not_imported",
                "Number of DROP lists that have not been imported yet.",
                i64::try_from(self.imports.len()).unwrap_or(i64::MAX),
            ),
        ] {
            let name = format!("refrain_drop_{name}");
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}");
        }
        text
    }
}

/// Returns the outstanding work in the directory at `path`, without locking the directory. If
/// `metrics` is set, also writes the result to that file in the Prometheus text format.
pub fn status(path: &Path, metrics: Option<&Path>) -> Result<PendingWork, CommandError> {
    let pending = PendingWork::load(path, &read_history(path)?)?;
    if let Some(file) = metrics {
        // Other users, such as a metrics collector, must be able to read the file.
        fs::create_dir_all(parent_dir(file))
            .and_then(|()| atomic_file::write(file, DEFAULT_MODE, pending.metrics()))
            .map_err(CommandError::file("write", file))?;
    }
    Ok(pending)
}
