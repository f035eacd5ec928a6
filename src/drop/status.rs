//! `refrain drop status`: by when the next download is due, and what else is owed, for people and for Prometheus.

use std::{
    fmt::Write as _,
    io::Write as _,
    path::{Path, PathBuf},
};

use clap::Args;
use prost_types::Timestamp;
use refrain::clock::{Clock as _, SystemClock};
use serde_json::json;

use super::{
    super::program::{Bad, Ended, Failure, Good, Output, exit},
    aside::Aside,
    folder::{history, unknown},
    history::{DAY_SECONDS, DAYS, History, Kept},
    rows::Rows,
};

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// End with exit status 2 so many days before the next download is due
    #[arg(long, value_name = "DAYS", default_value_t = 10)]
    warn_days: u32,

    /// Write the same as metrics, for the textfile collector of Prometheus' node exporter
    #[arg(long, value_name = "FILE.prom")]
    metrics: Option<PathBuf>,
}

/// What is owed.
struct Owed {
    last: Option<i64>,
    /// By when the next download is due, in seconds since 1970; 0 if there was none.
    due: i64,
    answers: Vec<String>,
    imports: Vec<String>,
    unknown: Vec<String>,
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
        })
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

impl StatusArgs {
    pub fn run(self, path: &Path, output: &Output) -> Ended {
        let owed = Owed::of(path, &history(path)?)?;
        if let Some(file) = &self.metrics {
            let written = Aside::create(file.clone()).and_then(|mut aside| {
                aside.file.write_all(owed.metrics().as_bytes())?;
                aside.finish()
            });
            written.map_err(Failure::file("write", file))?;
        }
        let now = i64::try_from(SystemClock.now().0 / 1_000).unwrap_or(i64::MAX);
        let days = (owed.due - now).div_euclid(DAY_SECONDS);
        let is_soon = owed.due - now <= i64::from(self.warn_days) * DAY_SECONDS;
        let day = |seconds| {
            let text = Timestamp { seconds, nanos: 0 }.to_string();
            text.split('T').next().unwrap_or_default().to_owned()
        };
        let tone = if is_soon { Bad } else { Good };
        let due = match owed.last {
            None => format!(
                "no list was ever downloaded into {}: the first download is due",
                path.display()
            ),
            Some(last) if days < 0 => {
                format!(
                    "overdue: the next download was due by {}; the last was on {}",
                    day(owed.due),
                    day(last)
                )
            }
            Some(last) => format!(
                "the next download is due by {}, in {days} days; the last was on {}",
                day(owed.due),
                day(last)
            ),
        };
        let mut lines = vec![output.paint.text(tone, due)];
        lines.extend(
            owed.answers
                .iter()
                .map(|it| format!("  answers are owed about {it}")),
        );
        lines.extend(
            owed.imports
                .iter()
                .map(|it| format!("  not imported: {it}")),
        );
        lines.extend(
            owed.unknown
                .iter()
                .map(|it| format!("  not in the journal: {it}; give it to `refrain drop import`")),
        );
        let json = json!({
            "last_download": owed.last.map(day),
            "due": owed.last.map(|_| day(owed.due)),
            "days_left": owed.last.map(|_| days),
            "is_due": is_soon,
            "answers_owed": owed.answers,
            "not_imported": owed.imports,
            "not_in_journal": owed.unknown,
        });
        output.show(lines.join("\n"), json)?;
        Ok(if is_soon { exit::ALARM } else { exit::OK })
    }
}
