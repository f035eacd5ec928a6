//! The summary that `refrain scrub` prints when it finishes.

use refrain_cli_client::{
    Bad, CommandResult, Format, Good, Output, Paint, exit, group_digits, pluralize, print_stderr,
    rfc3339,
};
use refrain_lists::{UncheckedColumn, partition::Counts};
use serde_json::{Value, json};

use super::targets::ScrubOutputs;
use crate::import::report::RowReport;

pub struct ScrubSummary {
    text: String,
    json: Value,
}

impl ScrubSummary {
    pub fn new(
        counts: &Counts,
        report: &RowReport,
        unchecked: &[UncheckedColumn],
        targets: &ScrubOutputs,
        paint: Paint,
    ) -> Self {
        let (revision, time) = match &counts.oldest {
            Some((revision, time)) => (Some(revision), Some(rfc3339(Some(time)))),
            None => (None, None),
        };
        let columns = |is_third_party: bool| -> Vec<Value> {
            unchecked
                .iter()
                .filter(|column| column.is_third_party == is_third_party)
                .map(|column| json!({ "name": column.name, "flag": column.flag(column.kind) }))
                .collect()
        };
        let json = json!({
            "rows": counts.rows(),
            "allowed": counts.allowed,
            "denied": counts.denied,
            "suppressed": counts.suppressed,
            "new_ranges": counts.new_ranges,
            "unreadable_phones": counts.unreadable_phones,
            "refused": counts.rejected,
            "refusals": report.json(),
            "comments": counts.comments,
            "unchecked_columns": columns(false),
            "skipped_columns": columns(true),
            "revision": revision,
            "time": time,
        });
        let path_suffix = |target: Option<&refrain_command::target::Target>| {
            let destination = target.and_then(|target| target.destination());
            destination.map_or_else(String::new, |path| format!(": {}", path.display()))
        };
        let mut lines = vec![
            format!(
                "{} {} of {}{}",
                paint.text(Good, "allowed"),
                group_digits(counts.allowed),
                pluralize(counts.rows(), "row"),
                path_suffix(Some(&targets.allowed)),
            ),
            format!(
                "  denied {}{}",
                group_digits(counts.denied),
                path_suffix(targets.denied.as_ref())
            ),
        ];
        if counts.suppressed > 0 {
            let count = group_digits(counts.suppressed);
            lines.push(format!("    {count} only because of --suppress"));
        }
        let notes = [counts.new_range_note(), counts.unreadable_phone_note()];
        lines.extend(notes.iter().flatten().map(|note| format!("  {note}")));
        if let (Some(revision), Some(time)) = (revision, time) {
            lines.push(format!("  as of revision {}, {time}", group_digits(*revision)));
        }
        if counts.comments > 0 {
            lines.push(format!("  skipped {}", pluralize(counts.comments, "comment")));
        }
        if counts.rejected > 0 {
            let text = format!("rejected {}", pluralize(counts.rejected, "row"));
            lines.push(format!("{} (not written to either output file)", paint.text(Bad, text)));
            lines.push(report.text());
            lines.push(
                "fix the rejected rows and run the command again, or exclude a column with \
                 --column ignore=NAME"
                    .to_owned(),
            );
        }
        Self { text: lines.join("\n"), json }
    }

    /// Prints the summary to standard output, or to standard error if standard output is used for
    /// rows.
    pub fn show(self, output: &Output, rows_on_stdout: bool) -> CommandResult {
        if !rows_on_stdout {
            return output.show(self.text, self.json);
        }
        let text = match output.format {
            Format::Table => self.text,
            Format::Json => self.json.to_string(),
        };
        // Ignore failures to write to standard error, because the exit status still reports the
        // result.
        print_stderr(&text);
        Ok(exit::OK)
    }
}
