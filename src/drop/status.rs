//! Computes when the next download is due, and which answers and imports are outstanding.

use std::{fmt::Write as _, io::Write as _, path::Path};

use refrain_base::clock::{Clock as _, SystemClock};
use refrain_command::Failure;

use super::{
    aside::Aside,
    folder::{history, unknown},
    history::{DAY_SECONDS, DAYS, History, Kept},
    rows::Rows,
};

/// What is owed.
pub struct Owed {
    /// The time of the last download, in seconds since 1970.
    pub last: Option<i64>,
    /// By when the next download is due, in seconds since 1970; 0 if there was none.
    pub due: i64,
    /// Lists that still need answers.
    pub answers: Vec<String>,
    /// Lists that are not imported yet.
    pub imports: Vec<String>,
    /// Lists on disk that are missing from the journal.
    pub unknown: Vec<String>,
    now: i64,
}

impl Owed {
    fn of(path: &Path, history: &History) -> Result<Self, Failure> {
        let last = history.last_access();
        let mut answers = Vec::new();
        for file in history.owed() {
            let place = path.join(file.to_string());
            // Nobody waits for answers about an empty list.
            if Rows::open(&place, &file.name)?.next().is_some() {
                answers.push(file.to_string());
            }
        }
        let into = history.last_into();
        let imports = history.lists().filter(|it| !history.is_imported(it, into));
        Ok(Self {
            last,
            due: last.map_or(0, |it| it + DAYS * DAY_SECONDS),
            answers,
            imports: imports.map(|it: Kept| it.to_string()).collect(),
            unknown: unknown(path, history).map_err(Failure::file("read", path))?,
            now: i64::try_from(SystemClock.now().0 / 1_000).unwrap_or(i64::MAX),
        })
    }

    /// Returns the whole days until the next download is due, negative if it is overdue.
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
                "When the agency's lists were last fetched.",
                self.last.unwrap_or_default(),
            ),
            (
                "due_timestamp_seconds",
                "By when they must be fetched again.",
                self.due,
            ),
            (
                "answers_owed",
                "Lists that the agency waits for answers about.",
                i64::try_from(self.answers.len()).unwrap_or(i64::MAX),
            ),
            (
                "lists_not_imported",
                "Lists whose people are not opted out yet.",
                i64::try_from(self.imports.len()).unwrap_or(i64::MAX),
            ),
        ] {
            let name = format!("refrain_drop_{name}");
            // A text takes whatever is written to it.
            let _ = writeln!(
                text,
                "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}"
            );
        }
        text
    }
}

/// Returns the outstanding work in the directory at `path` without locking it, and writes it to `metrics` in Prometheus text format.
pub fn status(path: &Path, metrics: Option<&Path>) -> Result<Owed, Failure> {
    let owed = Owed::of(path, &history(path)?)?;
    if let Some(file) = metrics {
        let written = Aside::create(file.to_owned()).and_then(|mut aside| {
            aside.file.write_all(owed.metrics().as_bytes())?;
            aside.finish()
        });
        written.map_err(Failure::file("write", file))?;
    }
    Ok(owed)
}
