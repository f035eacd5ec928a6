//! `refrain report`: submits a service's processing reports from a JSON Lines file.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read as _},
    path::{Path, PathBuf},
};

use clap::Args;
use refrain_base::clock;
use refrain_cli_client::{
    CallerArgs, CommandError, CommandResult, Session, exit, pluralize, short_enum_name,
};
use refrain_client::Outcome;
use refrain_proto::v1::{Identifier, Processing, ReportProcessingRequest, identifier::Form};
use serde::{Deserialize, Serialize};
use serde_json::json;

const BATCH: usize = 500;
const LINE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Args)]
pub struct ReportArgs {
    /// JSON Lines file of reports, or `-` for standard input
    ///
    /// Each line has the same format as an item of `reports` in POST /v1/{namespace}/processing.
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    caller: CallerArgs,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    identifiers: Vec<JsonIdentifier>,
    purpose: String,
    processed_at: String,
    #[serde(default)]
    decision_id: String,
    #[serde(default)]
    stamp: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonIdentifier {
    r#type: String,
    #[serde(default)]
    value: Option<String>,
    #[serde(default)]
    sha256: Option<String>,
    #[serde(default)]
    token: Option<String>,
}

impl JsonIdentifier {
    fn identifier(self) -> Result<Identifier, String> {
        let form = match (self.value, self.sha256, self.token) {
            (Some(value), None, None) => Form::Value(value),
            (None, Some(digits), None) => {
                let hash = hex::decode(digits);
                Form::Sha256(hash.map_err(|_| "`sha256` must be hexadecimal".to_owned())?)
            }
            (None, None, Some(token)) => Form::Token(token),
            _ => {
                return Err("an identifier must have exactly one of `value`, `sha256` and `token`"
                    .to_owned());
            }
        };
        Ok(Identifier { r#type: self.r#type, form: Some(form) })
    }
}

impl Line {
    fn read(text: &str) -> Result<Processing, String> {
        let line: Self = serde_json::from_str(text).map_err(|error| describe_json_error(&error))?;
        let at = clock::moment(&line.processed_at);
        let at = at.ok_or("`processed_at` must be a timestamp such as 2026-01-31T12:00:00Z")?;
        let identifiers = line.identifiers.into_iter().map(JsonIdentifier::identifier);
        Ok(Processing {
            identifiers: identifiers.collect::<Result<_, _>>()?,
            purpose: line.purpose,
            processed_at: Some(at),
            decision_id: line.decision_id,
            stamp: line.stamp,
        })
    }
}

/// Describes a parse error and its position. serde's own messages are not used because they can
/// quote identifiers from the input.
fn describe_json_error(error: &serde_json::Error) -> String {
    use serde_json::error::Category;
    let problem = match error.classify() {
        Category::Syntax => "invalid JSON",
        Category::Eof => "unexpected end of JSON",
        Category::Data => "a field is missing, unknown or of the wrong type",
        Category::Io => "cannot read the line",
    };
    format!("{problem} (at column {})", error.column())
}

/// Aggregated results for the whole file.
#[derive(Default, Serialize)]
struct Summary {
    judged: u64,
    violations: Vec<Violation>,
    refused: Vec<RejectedLine>,
}

#[derive(Serialize)]
struct Violation {
    line: u64,
    kind: &'static str,
    opt_out_event_id: String,
}

#[derive(Serialize)]
struct RejectedLine {
    line: u64,
    error: String,
}

impl ReportArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        if self.caller.service.is_empty() {
            return Err(CommandError::usage(
                "specify the service that processed the data with --service NAME",
            ));
        }
        let mut lines = open(&self.file)?;
        let mut summary = Summary::default();
        let (mut batch, mut line) = (Vec::new(), 0);
        while let Some(text) = next(&mut lines, &self.file)? {
            line += 1;
            if text.trim().is_empty() {
                continue;
            }
            match Line::read(&text) {
                Ok(report) => batch.push((line, report)),
                Err(error) => summary.refused.push(RejectedLine { line, error }),
            }
            if batch.len() == BATCH {
                self.send(std::mem::take(&mut batch), &mut summary, session).await?;
            }
        }
        if !batch.is_empty() {
            self.send(batch, &mut summary, session).await?;
        }
        session.output.show(summary.text(), json!(summary))?;
        Ok(if summary.refused.is_empty() { exit::OK } else { exit::DATA })
    }

    /// Sends a batch of reports, each paired with its line number.
    async fn send(
        &self,
        batch: Vec<(u64, Processing)>,
        summary: &mut Summary,
        session: &Session,
    ) -> Result<(), CommandError> {
        let (numbers, reports): (Vec<u64>, Vec<Processing>) = batch.into_iter().unzip();
        let request = ReportProcessingRequest {
            namespace: String::new(),
            service: self.caller.service.clone(),
            schema_version: self.caller.schema_version,
            reports,
        };
        let response = session.client.report_processing(request).await;
        let response = response.map_err(|error| {
            let first = numbers.first().copied().unwrap_or_default();
            let duplicate_warning = match error.outcome() {
                Outcome::NotApplied => "",
                Outcome::Unknown => {
                    "; any resubmitted lines that were already evaluated will be counted twice"
                }
            };
            CommandError::from(error).advise(format!(
                "all lines before line {first} were evaluated; resubmit the file from that \
                 line{duplicate_warning}"
            ))
        })?;
        let line = |index: u32| {
            let index = usize::try_from(index).unwrap_or(usize::MAX);
            numbers.get(index).copied().unwrap_or_default()
        };
        summary.judged += u64::from(response.judged);
        let violations = response.violations.into_iter().map(|violation| Violation {
            line: line(violation.index),
            kind: short_enum_name(violation.kind().as_str_name(), "VIOLATION_KIND_"),
            opt_out_event_id: violation.opt_out_event_id,
        });
        summary.violations.extend(violations);
        let rejected = response.refused.into_iter().map(|rejection| {
            let error = rejection.error.unwrap_or_default();
            RejectedLine {
                line: line(rejection.index),
                error: format!("{} ({})", error.message, error.reason),
            }
        });
        summary.refused.extend(rejected);
        Ok(())
    }
}

fn open(path: &Path) -> Result<Box<dyn BufRead>, CommandError> {
    if path.as_os_str() == "-" {
        return Ok(Box::new(BufReader::new(io::stdin())));
    }
    let file = File::open(path).map_err(CommandError::file("read", path))?;
    Ok(Box::new(BufReader::new(file)))
}

fn next(lines: &mut dyn BufRead, path: &Path) -> Result<Option<String>, CommandError> {
    let display_path = path.display();
    let mut text = String::new();
    let read = lines.take(LINE_BYTES_MAX).read_line(&mut text);
    let read =
        read.map_err(|error| CommandError::data(format!("cannot read {display_path}: {error}")))?;
    if read as u64 == LINE_BYTES_MAX && !text.ends_with('\n') {
        return Err(CommandError::data(format!(
            "{display_path} is not a valid report file: a line exceeds {} KiB",
            LINE_BYTES_MAX >> 10
        )));
    }
    Ok((read > 0).then_some(text))
}

impl Summary {
    fn text(&self) -> String {
        let mut lines = vec![format!(
            "evaluated {}: {}; rejected {}",
            pluralize(self.judged, "report"),
            pluralize(self.violations.len() as u64, "violation"),
            pluralize(self.refused.len() as u64, "line")
        )];
        lines.extend(self.violations.iter().map(|violation| {
            let against = match violation.opt_out_event_id.as_str() {
                "" => String::new(),
                id => format!(", violates opt-out {id}"),
            };
            format!("  line {}: {}{against}", violation.line, violation.kind)
        }));
        let rejected = self.refused.iter();
        lines.extend(rejected.map(|rejection| {
            format!("  line {} was rejected: {}", rejection.line, rejection.error)
        }));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_line_errors_give_reason_without_identifiers() {
        let good = r#"{"identifiers":[{"type":"email","value":"ada@example.com"}],"purpose":"sale","processed_at":"2026-01-31T12:00:00Z","decision_id":"x"}"#;
        let report = Line::read(good).unwrap();
        assert_eq!((report.purpose.as_str(), report.decision_id.as_str()), ("sale", "x"));
        for (bad, expected) in [
            ("{", "unexpected end"),
            (r#"{"identifiers":[],"purpose":"sale"}"#, "missing"),
            (r#"{"identifiers":[],"purpose":"sale","processed_at":"now"}"#, "must be a timestamp"),
            (
                r#"{"identifiers":[{"type":"email"}],"purpose":"sale","processed_at":"2026-01-31T12:00:00Z"}"#,
                "exactly one",
            ),
            (
                r#"{"identifiers":[],"purpose":"sale","processed_at":"2026-01-31T12:00:00Z","stmap":""}"#,
                "unknown",
            ),
            (
                r#"{"identifiers":"ada@example.com","purpose":"sale","processed_at":"2026-01-31T12:00:00Z"}"#,
                "column 32",
            ),
            (r#"{"ada@example.com":1}"#, "unknown"),
        ] {
            let message = Line::read(bad).unwrap_err();
            assert!(message.contains(expected), "{bad}: {message}");
            assert!(!message.contains("ada"), "{message}");
        }
    }
}
