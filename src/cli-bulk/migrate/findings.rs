//! Counts the outcome of each row, and reports the rows that need attention.

use std::{collections::BTreeMap, path::Path};

use indicatif::ProgressBar;
use refrain_cli_client::{CommandError, Format, Output, group_digits, pluralize, print_stderr};
use serde_json::{Value, json};

use super::report::Report;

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
            Self::Allowed => ("allowed", "opted out in the export, but not in Refrain"),
            Self::Denied => ("denied", "not opted out in the export, but Refrain denies"),
            Self::Changed => ("changed", "the person chose again after the export"),
            Self::Unidentified => ("unidentified", "the row has no identifier"),
            Self::Skipped => ("skipped", "excluded by a filter, or about another purpose"),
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
    rows: u64,
    /// Number of rows in which an identifier was ignored.
    unused_identifiers: u64,
    counts: BTreeMap<Outcome, u64>,
    reasons: BTreeMap<(Outcome, String), u64>,
    header: Vec<String>,
    report: Option<Report>,
    format: Format,
}

impl Findings {
    pub fn create(
        report: Option<&Path>,
        header: &[String],
        makes_changes: bool,
        format: Format,
    ) -> Result<Self, CommandError> {
        Ok(Self {
            rows: 0,
            unused_identifiers: 0,
            counts: BTreeMap::new(),
            reasons: BTreeMap::new(),
            header: header.to_vec(),
            report: report.map(|path| Report::create(path, header, makes_changes)).transpose()?,
            format,
        })
    }

    /// Adds a row. `ignored` are the columns of the identifiers that were left out of it.
    pub async fn add(
        &mut self,
        line: u64,
        cells: Vec<String>,
        ignored: &[usize],
        finding: Finding,
        bar: &ProgressBar,
    ) -> Result<(), CommandError> {
        let is_judged = !matches!(finding.0, Outcome::Skipped | Outcome::Rejected);
        let was_unconfirmed =
            is_judged && self.report().is_some_and(|report| report.settle(line, &cells));
        let Finding(outcome, mut cause) = match finding {
            Finding(Outcome::Unchanged, _) if was_unconfirmed => Outcome::Recorded.because(
                "EARLIER_RUN",
                "an interrupted run probably recorded it; see that run's revoked opt-outs",
            ),
            other => other,
        };
        self.rows += 1;
        self.unused_identifiers += u64::from(!ignored.is_empty());
        *self.counts.entry(outcome).or_default() += 1;
        if self.rows.is_multiple_of(100) {
            bar.set_message(pluralize(self.rows, "row"));
        }
        let is_change =
            cause.is_some() && matches!(outcome, Outcome::Recorded | Outcome::Resubscribed);
        if let Some((reason, _)) = &cause {
            *self.reasons.entry((outcome, reason.clone())).or_default() += 1;
        }
        // A whole column may be ignored, so only a report lists these rows.
        for column in ignored.iter().filter(|_| self.report.is_some()) {
            let note = format!("ignored the identifier in `{}`", self.header[*column]);
            cause = Some(match cause {
                Some((reason, detail)) => (reason, format!("{detail}; {note}")),
                None => ("IDENTIFIER_IGNORED".to_owned(), note),
            });
        }
        let Some((reason, detail)) = &cause else {
            return Ok(());
        };
        let result = outcome.labels().0;
        if let Some(report) = &mut self.report {
            return report.add(cells, [&line.to_string(), result, reason, detail], is_change).await;
        }
        let text = match self.format {
            Format::Table => format!("line {line}: {result}: {detail} ({reason})"),
            Format::Json => {
                json!({ "line": line, "result": result, "reason": reason, "detail": detail })
                    .to_string()
            }
        };
        bar.suspend(|| print_stderr(&text));
        Ok(())
    }

    pub fn report(&mut self) -> Option<&mut Report> {
        self.report.as_mut()
    }

    /// Saves the report of a load that `failure` has stopped, and returns the failure.
    pub async fn abandon(&mut self, failure: CommandError) -> CommandError {
        let failure = failure.advise(format!("stopped after {}", pluralize(self.rows, "row")));
        let Some(report) = self.report.take() else {
            return failure;
        };
        match report.abandon().await {
            Ok(()) => failure,
            Err(error) => failure.advise(error.text()),
        }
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
        let is_stdout_used = self.report.as_ref().is_some_and(Report::is_stdout);
        if let Some(report) = self.report.take() {
            report.finish().await?;
        }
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
                "ignored a placeholder or another channel's identifier in {}; --report lists \
                 them, and --column TYPE=NAME includes a column",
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
