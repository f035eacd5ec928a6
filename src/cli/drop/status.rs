//! `refrain drop status`: by when the next download is due, and what else is owed, for people and for Prometheus.

use std::path::{Path, PathBuf};

use clap::Args;
use prost_types::Timestamp;
use refrain_drop::status;
use serde_json::json;

use crate::cli::program::{Bad, Ended, Good, Output, exit};

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// End with exit status 2 so many days before the next download is due
    #[arg(long, value_name = "DAYS", default_value_t = 10)]
    warn_days: u32,

    /// Write the same as metrics, for the textfile collector of Prometheus' node exporter
    #[arg(long, value_name = "FILE.prom")]
    metrics: Option<PathBuf>,
}

impl StatusArgs {
    pub fn run(self, path: &Path, output: &Output) -> Ended {
        let owed = status(path, self.metrics.as_deref())?;
        let (days, is_soon) = (owed.days_left(), owed.is_due_within(self.warn_days));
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
