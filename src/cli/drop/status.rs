//! `refrain drop status`: reports the next download deadline and any pending work, optionally as
//! Prometheus metrics.

use std::path::{Path, PathBuf};

use clap::Args;
use prost_types::Timestamp;
use refrain_cli_client::{Bad, CommandResult, Good, Output, exit};
use refrain_drop::status;
use serde_json::json;

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Exit with status 2 if the next download is due within this many days
    #[arg(long, value_name = "DAYS", default_value_t = 10)]
    warn_days: u32,

    /// Also write the status to this file, for the textfile collector of the Prometheus node
    /// exporter
    #[arg(long, value_name = "FILE.prom")]
    metrics: Option<PathBuf>,
}

impl StatusArgs {
    pub fn run(self, path: &Path, output: &Output) -> CommandResult {
        let pending = status(path, self.metrics.as_deref())?;
        let (days, is_due_soon) = (pending.days_left(), pending.is_due_within(self.warn_days));
        let day = |seconds| {
            let text = Timestamp { seconds, nanos: 0 }.to_string();
            text.split('T').next().unwrap_or_default().to_owned()
        };
        let tone = if is_due_soon { Bad } else { Good };
        let due = match pending.last {
            None => format!(
                "no lists have been downloaded into {} yet; the first download is due now",
                path.display()
            ),
            Some(last) if days < 0 => {
                format!(
                    "overdue: the next download was due by {}; the last download was on {}",
                    day(pending.due),
                    day(last)
                )
            }
            Some(last) => format!(
                "the next download is due by {}, in {days} days; the last download was on {}",
                day(pending.due),
                day(last)
            ),
        };
        let mut lines = vec![output.paint.text(tone, due)];
        lines.extend(pending.answers.iter().map(|list| format!("  not answered: {list}")));
        lines.extend(pending.imports.iter().map(|list| format!("  not imported: {list}")));
        lines.extend(pending.unknown.iter().map(|file| {
            format!(
                "  not recorded in journal.jsonl: {file}; pass this file to `refrain drop \
                     import`"
            )
        }));
        let json = json!({
            "last_download": pending.last.map(day),
            "due": pending.last.map(|_| day(pending.due)),
            "days_left": pending.last.map(|_| days),
            "is_due": is_due_soon,
            "answers_owed": pending.answers,
            "not_imported": pending.imports,
            "not_in_journal": pending.unknown,
        });
        output.show(lines.join("\n"), json)?;
        Ok(if is_due_soon { exit::ALARM } else { exit::OK })
    }
}
