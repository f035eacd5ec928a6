//! `refrain drop answer`: matches the data broker's records against the DROP deletion lists and
//! writes the response files.

use std::path::{Path, PathBuf};

use clap::Args;
use refrain_cli_client::{CommandResult, Output, exit, pluralize};
use refrain_command::target::is_pipe;
use refrain_drop::{AnswerOptions, AnswerOutcome, AnswerOutput, RowErrors, Status};
use serde_json::json;

use super::tables::TablesArgs;

const ABOUT: &str = "Match your records against the deletion lists and write the answer \
    files\n\nCompares your consumer records with each DROP deletion list that you have not \
    answered yet. An answer file reports a status for each entry in the list: 2 (exempted), 3 \
    (deleted), 4 (opted out) or 5 (not found). Status 4 is used when several of your consumers \
    share the entry's identifier.\n\nFirst, run this command with --matches to list the matching \
    records. Then run it again with --matched or --status-column to report how you handled those \
    records. No answer files are written until every matching record has a status.\n\nColumns are \
    detected by their header names. If a column is not detected, map it with --column.";

#[derive(Debug, Args)]
#[command(about = "Match your records against the deletion lists and write the answer files", long_about = ABOUT)]
pub struct AnswerArgs {
    #[command(flatten)]
    tables: TablesArgs,

    /// Status to report for records that match an entry in a deletion list: `deleted` or `exempted`
    #[arg(long, value_name = "STATUS", value_parser = Status::parse)]
    matched: Option<Status>,

    /// Instead of generating responses, write a report to this file; the report lists your records
    /// that match a DROP list and the action required for each (deletion or opt-out)
    #[arg(long, value_name = "FILE.csv", conflicts_with_all = ["matched", "status_column"])]
    matches: Option<PathBuf>,

    /// Overwrite the --matches file if it already exists
    #[arg(long, requires = "matches")]
    force: bool,

    /// Regenerate the responses for the most recent download, for example after DROP reported
    /// errors in an upload
    #[arg(long, conflicts_with = "amend")]
    again: bool,

    /// Recheck your records against all deletion lists that you have already responded to, and
    /// write out any changed responses; upload those responses with `refrain drop amend`
    #[arg(long)]
    amend: bool,
}

impl AnswerArgs {
    pub fn run(self, path: &Path, output: &Output) -> CommandResult {
        let is_piped = self.matches.as_deref().is_some_and(is_pipe);
        let options = AnswerOptions {
            tables: self.tables.into(),
            matched: self.matched,
            matches: self.matches,
            force: self.force,
            again: self.again,
            amend: self.amend,
        };
        let AnswerOutcome { written, canceled_errors: cancelled, list_errors: unread } =
            options.run(path, &|text| output.note(text))?;
        match written {
            AnswerOutput::Matches { count, has_lists } => {
                show_matches(count, has_lists, is_piped, output)?
            }
            AnswerOutput::Answers(files) => {
                show_answers(files, self.amend, unread.count(), output)?
            }
        };
        print_unreadable_rows(
            &cancelled,
            output,
            "in the `Removed` lists could not be read; these lists contain canceled deletion \
             requests, so some cancellations may have been missed",
        );
        print_unreadable_rows(
            &unread,
            output,
            "could not be read and will be omitted from the answer files; download the list from \
             the agency again and pass it to `refrain drop import`",
        );
        Ok(if unread.count() == 0 { exit::OK } else { exit::DATA })
    }
}

fn show_matches(count: u64, has_lists: bool, is_piped: bool, output: &Output) -> CommandResult {
    let text = match count {
        0 if !has_lists => {
            "no deletion lists are waiting for answers; use --again to match your records against \
             the most recently downloaded lists"
                .to_owned()
        }
        0 => "no matching records\n  next: to write the answer files, run `refrain drop answer` \
            again with the same record files but without --matches"
            .to_owned(),
        _ => format!(
            "wrote {}\n  next: perform the action that the file lists for each record, then run \
             `refrain drop answer --matched deleted` with the same input records",
            pluralize(count, "matching record")
        ),
    };
    if is_piped {
        output.note(text);
        return Ok(exit::OK);
    }
    output.show(text, json!({ "matches": count }))
}

fn show_answers(
    files: Vec<(PathBuf, u64)>,
    amend: bool,
    unread: u64,
    output: &Output,
) -> CommandResult {
    let (mut lines, mut files_json) = (Vec::new(), Vec::new());
    for (path, count) in files {
        let answers = pluralize(count, "answer");
        lines.push(format!("wrote {answers} to {}", path.display()));
        files_json.push(json!({ "file": path, "answers": count }));
    }
    let next = match (lines.is_empty(), amend) {
        (true, _) if unread > 0 => "no answer files were written",
        (true, true) => "no answers have changed",
        (true, false) => "no deletion lists are waiting for answers",
        (false, true) => "  next: refrain drop amend",
        (false, false) => "  next: refrain drop upload",
    };
    lines.push(next.to_owned());
    output.show(lines.join("\n"), json!({ "files": files_json, "unread": unread }))
}

/// Prints a note about unreadable rows, if there are any. The note consists of the row count, the
/// text in `effect` and the details of each row. `effect` describes the problem and its
/// consequence.
fn print_unreadable_rows(rows: &RowErrors, output: &Output, effect: &str) {
    if rows.count() > 0 {
        let count = pluralize(rows.count(), "row");
        output.note(format_args!("{count} {effect}:{}", rows.lines()));
    }
}
