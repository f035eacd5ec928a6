//! `refrain identifiers link --file`: links the identifiers in each row of a list.

use std::{
    io,
    path::{Path, PathBuf},
};

use clap::Args;
use futures::{StreamExt as _, stream};
use refrain_cli_shared::{
    CommandError, CommandFuture, CommandResult, PhoneCountry, Session, TableArgs, exit,
    list_failure, open_list, pluralize,
};
use refrain_client::Written;
use refrain_lists::{Line, Mapping, Question, Remark, Table, TableError};
use refrain_proto::v1::{BatchWriteItem, LinkIdentifiersRequest, identifier::Form};
use serde_json::json;

use super::{
    joins::AccountJoins,
    rows::{Read, spawn_reader},
};
use crate::{
    batch_writer::{BatchWriter, CONCURRENT_ROWS},
    mapping::read_file,
};

#[derive(Debug, Args)]
#[command(mut_group("TableArgs", |group| group.requires("file").conflicts_with("SubjectArgs")))]
pub struct LinkFileArgs {
    /// Link the identifiers in each row of a list, or `-` for standard input
    ///
    /// Accepts the formats of `refrain import`, with one person per row. Each row with a
    /// problem is reported, and the exit status is then 65. An old file restores links that were
    /// removed since. Account IDs are read only with `--column account=NAME`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["SubjectArgs", "request_id"])]
    pub file: Option<PathBuf>,

    /// Read the columns from a mapping file of `refrain import`; flags override its entries
    #[arg(long, value_name = "FILE", requires = "file", conflicts_with = "SubjectArgs")]
    mapping: Option<PathBuf>,

    /// Show the columns, the unusable rows and the accounts that share an identifier in the file,
    /// and link nothing
    #[arg(long, requires = "file", conflicts_with = "SubjectArgs")]
    dry_run: bool,

    #[command(flatten)]
    table: TableArgs,
}

impl LinkFileArgs {
    pub fn run<'a>(&'a self, path: &'a Path, session: &'a Session) -> CommandFuture<'a> {
        Box::pin(self.execute(path, session))
    }

    async fn execute(&self, path: &Path, session: &Session) -> CommandResult {
        let output = &session.output;
        let failure = |error| list_failure("identifiers link", path, &error);
        let from_file = self.mapping.as_deref().map(read_file).transpose()?;
        let mut mapping = self.table.apply(from_file.unwrap_or_default());
        // The reader requires a purpose, which is never sent.
        (mapping.all_rows, mapping.purposes) = (true, vec!["link".to_owned()]);
        let (input, _) = open_list(path, "linking").map_err(CommandError::file("read", path))?;
        if mapping.region.is_none() {
            let country = PhoneCountry::read(&session.client, session).await;
            mapping.region = country.require_response()?.announce(output);
            mapping.is_region_implied = true;
        }
        let table = Table::open(input, &mapping).map_err(failure)?;
        for note in table.notes() {
            output.note(note);
        }
        refuse_recipients(table.mapping(), &mapping)?;
        let mut receiver = spawn_reader(table);
        let mut end = Some(TableError::Unreadable(io::ErrorKind::UnexpectedEof.into()));
        let lines = stream::poll_fn(|context| {
            receiver.poll_recv(context).map(|read| match read? {
                Read::Line(line, _) => Some(line),
                Read::End(error, _) => {
                    end = error;
                    None
                }
            })
        });
        let (mut joins, mut joined) = (AccountJoins::default(), 0);
        let lines = lines.inspect(|line| {
            if self.dry_run
                && let Line::Row(number, row, _) = line
                && let Some(earlier) = joins.add(*number, &row.identifiers)
            {
                joined += 1;
                output.note(format_args!(
                    "warning: line {number} may join another account with that of line {earlier}; \
                     remove an address or number that different people share"
                ));
            }
        });
        let writer = BatchWriter::new(session.client.clone());
        let mut results =
            lines.map(|line| link(line, self.dry_run, &writer, session)).buffered(CONCURRENT_ROWS);
        let (mut linked, mut single, mut problems, mut previous) = (0, 0, 0, None);
        while let Some(result) = results.next().await {
            let (line, is_linked, messages) =
                result.map_err(|error| error.advise("it is safe to send the whole file again"))?;
            // The reader repeats a line for each value that it sets aside.
            match (is_linked, messages.is_empty()) {
                _ if previous.replace(line) == Some(line) => {}
                (_, false) => problems += 1,
                (Some(true), _) => linked += 1,
                (Some(false), _) => single += 1,
                (None, _) => {}
            }
            for message in messages {
                output.note(format_args!("line {line}: {message}"));
            }
        }
        drop(results);
        if joins.is_full() {
            output.note("the file is too large to find all accounts that share an identifier");
        }
        let mut text = format!(
            "{} {}; {single} with nothing to link; {problems} with problems",
            if self.dry_run { "would link" } else { "linked" },
            pluralize(linked, "row"),
        );
        let mut counts = json!({ "linked": linked, "nothing_to_link": single, "problems": problems, "dry_run": self.dry_run });
        if self.dry_run {
            counts["joined_accounts"] = joined.into();
        }
        if joined > 0 {
            text = format!("{text}; {joined} may join two accounts");
        }
        output.show(text, counts)?;
        if linked == 0 && single > 0 {
            output.note("a link needs two identifiers; map other columns with --column");
        }
        if let Some(TableError::Ambiguous(questions)) = &mut end {
            questions.retain(|question| {
                !matches!(question, Question::DateOrder { .. } | Question::Dates { .. })
            });
            if questions.is_empty() {
                end = None;
            }
        }
        match end {
            Some(error) => Err(failure(error)),
            None if linked == 0 || problems > 0 => Ok(exit::DATA),
            None => Ok(exit::OK),
        }
    }
}

/// Fails for a recipient's column that was detected rather than chosen.
fn refuse_recipients(resolved: &Mapping, chosen: &Mapping) -> Result<(), CommandError> {
    for (name, kind) in &resolved.columns {
        if kind != "ignore"
            && ["shipping", "recipient"].iter().any(|word| name.to_lowercase().contains(word))
            && !chosen.columns.keys().any(|one| one.eq_ignore_ascii_case(name))
        {
            let message = format!("nothing was linked: `{name}` may name the recipient of a gift");
            return Err(CommandError::data(message).advise(format!(
                "pass --column 'ignore={name}', or --column '{kind}={name}' if it is the customer's"
            )));
        }
    }
    Ok(())
}

/// Sends one line. Returns its number, whether it was linked (if it is a row), and its problems.
async fn link(
    line: Line,
    dry_run: bool,
    writer: &BatchWriter,
    session: &Session,
) -> Result<(u64, Option<bool>, Vec<String>), CommandError> {
    let (number, mut identifiers, remarks) = match line {
        Line::Row(number, row, remarks) => (number, row.identifiers, remarks),
        Line::Remark(number, remark) => (number, Vec::new(), vec![remark]),
        Line::Rejected(row) => return Ok((row.line, None, vec![row.message])),
    };
    let mut is_integer = false;
    for identifier in &mut identifiers {
        if identifier.r#type != "phone"
            && let Some(Form::Value(value)) = &mut identifier.form
        {
            // pandas exports 77 as `77.0`. The reader also repeats the line with only `77`.
            let digits = value.strip_suffix(".0").or(value.strip_suffix(".00"));
            let digits = digits.unwrap_or(value.as_str()).to_owned();
            is_integer = digits.parse::<std::num::NonZeroU64>().is_ok();
            if is_integer {
                *value = digits;
            }
        }
    }
    let is_linked = (!identifiers.is_empty()).then_some(false);
    let problems = remarks.into_iter().filter_map(|remark| match remark {
        Remark::Bounce
        | Remark::Comment
        | Remark::Contradicted
        | Remark::NewRange
        | Remark::UnusableTime(_) => None,
        Remark::NotOptedOut | Remark::Held | Remark::Superseded => {
            Some("the mapping skips the row")
        }
        Remark::UnusableIdentifier(reason) if reason.contains("is a placeholder") => None,
        Remark::Unlinked if is_integer => None,
        Remark::Unlinked => Some("skipped a possible placeholder or an uncertain phone number"),
        Remark::UnusableIdentifier(reason) | Remark::MissedIdentifier(reason) => Some(reason),
    });
    let mut problems: Vec<_> = problems.map(String::from).collect();
    if identifiers.len() > 1 {
        if dry_run {
            return Ok((number, Some(true), problems));
        }
        let request = Some(LinkIdentifiersRequest { identifiers, ..Default::default() });
        match writer.write(BatchWriteItem { link: request, ..Default::default() }).await? {
            Ok(written) => {
                if matches!(written, Written::Link(response) if response.joined_accounts) {
                    session.output.note(format_args!(
                        "warning: line {number} joined two accounts; to separate them, run \
                         `refrain identifiers unlink --together` with one person's identifiers"
                    ));
                }
                return Ok((number, Some(true), problems));
            }
            Err(error) if error.code() == tonic::Code::InvalidArgument => {
                problems.push(format!("{} ({})", error.message(), error.reason()));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok((number, is_linked, problems))
}
