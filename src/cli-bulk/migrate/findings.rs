//! Counts the outcome of each row, and reports the rows that need attention.

use std::{
    collections::BTreeMap,
    io::{self, Write as _},
    mem,
    path::Path,
    sync::Arc,
};

use indicatif::ProgressBar;
use refrain_cli_shared::{CommandError, Format, Output, group_digits, pluralize, print_stderr};
use refrain_cli_support::target::{Target, finish, is_pipe, is_same_file};
use refrain_lists::csv_line;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::ExportArgs;

const ADDED_COLUMNS: [&str; 4] =
    ["refrain_line", "refrain_result", "refrain_reason", "refrain_detail"];

const BUFFER_BYTES: usize = 1 << 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Recorded,
    Resubscribed,
    Unchanged,
    Superseded,
    Same,
    Allowed,
    Denied,
    Changed,
    Unidentified,
    Skipped,
    Rejected,
}

impl Outcome {
    /// Returns the name in reports and JSON, and its meaning.
    fn labels(self) -> (&'static str, &'static str) {
        match self {
            Self::Recorded => ("recorded", "new consents"),
            Self::Resubscribed => ("resubscribed", "new consents that follow an opt-out"),
            Self::Unchanged => ("unchanged", "Refrain has this consent or a newer one"),
            Self::Superseded => ("superseded", "a later opt-out stays in effect"),
            Self::Same => ("same", "both systems agree"),
            Self::Allowed => ("allowed", "opted out in the export, but Refrain allows"),
            Self::Denied => ("denied", "not opted out in the export, but Refrain denies"),
            Self::Changed => ("changed", "the person chose again after the export"),
            Self::Unidentified => ("unidentified", "the row has no identifier"),
            Self::Skipped => ("skipped", "excluded by --only-if"),
            Self::Rejected => ("rejected", "the row is invalid or ambiguous"),
        }
    }

    pub fn because(self, reason: &str, detail: impl Into<String>) -> Finding {
        Finding(self, Some((reason.to_owned(), detail.into())))
    }
}

/// The outcome of a row. The row is reported if it has a reason code and an explanation.
pub struct Finding(Outcome, Option<(String, String)>);

impl Finding {
    /// Replaces the reason code and the explanation.
    pub fn with_cause(self, reason: &str, detail: &str) -> Self {
        self.0.because(reason, detail)
    }
}

impl From<Outcome> for Finding {
    fn from(outcome: Outcome) -> Self {
        Self(outcome, None)
    }
}

pub struct Findings {
    pub rows: u64,
    pub unused_identifiers: u64,
    counts: BTreeMap<Outcome, u64>,
    reasons: BTreeMap<(Outcome, String), u64>,
    report: Option<Target>,
    buffer: String,
    /// Whether each input column is copied. The columns of an earlier report are replaced.
    is_copied: Vec<bool>,
    format: Format,
}

impl Findings {
    pub fn create(
        args: &ExportArgs,
        header: &[String],
        format: Format,
    ) -> Result<Self, CommandError> {
        let input = if is_pipe(&args.file) { Path::new("/dev/stdin") } else { &args.file };
        let report = args.report.as_deref();
        if report.is_some_and(|path| !is_pipe(path) && is_same_file(path, input)) {
            return Err(CommandError::usage("--report would overwrite the input"));
        }
        let report = report.map(|path| Target::create(path, true, 0o600));
        let is_copied = |name: &&str| !ADDED_COLUMNS.contains(name);
        let names = || header.iter().map(String::as_str);
        Ok(Self {
            rows: 0,
            unused_identifiers: 0,
            counts: BTreeMap::new(),
            reasons: BTreeMap::new(),
            report: report.transpose()?,
            buffer: csv_line(names().filter(is_copied).chain(ADDED_COLUMNS)),
            is_copied: names().map(|name| is_copied(&name)).collect(),
            format,
        })
    }

    pub async fn add(
        &mut self,
        line: u64,
        mut cells: Vec<String>,
        Finding(outcome, cause): &Finding,
        bar: &ProgressBar,
    ) -> Result<(), CommandError> {
        self.rows += 1;
        *self.counts.entry(*outcome).or_default() += 1;
        if self.rows.is_multiple_of(100) {
            bar.set_message(pluralize(self.rows, "row"));
        }
        let Some((reason, detail)) = cause else {
            return Ok(());
        };
        *self.reasons.entry((*outcome, reason.clone())).or_default() += 1;
        let result = outcome.labels().0;
        if self.report.is_none() {
            let text = match self.format {
                Format::Table => format!("line {line}: {result}: {detail} ({reason})"),
                Format::Json => {
                    json!({ "line": line, "result": result, "reason": reason, "detail": detail })
                        .to_string()
                }
            };
            bar.suspend(|| print_stderr(&text));
            return Ok(());
        }
        // Extra cells go last, so that the row is still rejected if the report is loaded as it is.
        let width = self.is_copied.len();
        cells.resize(cells.len().max(width), String::new());
        let extra = cells[width..].iter().map(String::as_str);
        let copied = cells.iter().zip(&self.is_copied).filter(|cell| *cell.1);
        let added = [&*line.to_string(), result, reason, detail];
        let cells = copied.map(|cell| cell.0.as_str()).chain(added).chain(extra);
        self.buffer.push_str(&csv_line(cells));
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), CommandError> {
        let Some(report) = &self.report else {
            return Ok(());
        };
        let (file, text) = (Arc::clone(&report.file), mem::take(&mut self.buffer));
        let written = spawn_blocking(move || (&*file).write_all(text.as_bytes())).await;
        let written = written.map_err(io::Error::from)?;
        written.map_err(|error| CommandError::other(format!("cannot write the report: {error}")))
    }

    pub fn count(&self, outcome: Outcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or_default()
    }

    /// Completes the report, and prints the counts of `outcomes` below `title` or added to `json`.
    /// Fails if no row had anything to process.
    pub async fn finish(
        &mut self,
        (title, mut json): (&str, Value),
        outcomes: &[Outcome],
        output: &Output,
    ) -> Result<(), CommandError> {
        self.flush().await?;
        let is_stdout_used = self.report.as_ref().is_some_and(|report| report.is_pipe);
        finish(self.report.take().into_iter().collect())?;
        let mut lines = vec![format!("{title} {}", pluralize(self.rows, "row"))];
        json["rows"] = self.rows.into();
        json["unused_identifiers"] = self.unused_identifiers.into();
        json["reasons"] = json!({});
        for outcome in outcomes.iter().chain(&[Outcome::Skipped, Outcome::Rejected]) {
            let ((name, meaning), count) = (outcome.labels(), self.count(*outcome));
            json[name] = count.into();
            if count > 0 {
                lines.push(format!("{:>10} {name}: {meaning}", group_digits(count)));
            }
            for ((_, reason), count) in self.reasons.iter().filter(|one| one.0.0 == *outcome) {
                json["reasons"][name][reason] = (*count).into();
                lines.push(format!("{:>20} {reason}", group_digits(*count)));
            }
        }
        if self.unused_identifiers > 0 {
            lines.push(format!(
                "left out an unreadable address or number of another channel in {}",
                pluralize(self.unused_identifiers, "row")
            ));
        }
        let text = match self.format {
            Format::Table => lines.join("\n"),
            Format::Json => json.to_string(),
        };
        if is_stdout_used {
            print_stderr(&text);
        } else {
            output.line(text)?;
        }
        if self.rows == self.count(Outcome::Skipped) + self.count(Outcome::Unidentified) {
            return Err(CommandError::data("the input has no selected row with an identifier"));
        }
        Ok(())
    }
}
