//! `refrain identifiers link --file`: links the identifiers in each row of a list.

use std::{
    io,
    path::{Path, PathBuf},
};

use clap::Args;
use futures::{StreamExt as _, stream};
use refrain::{client::Error, proto::v1::LinkIdentifiersRequest};
use refrain_lists::{Line, Question, Remark, Table, TableError};
use serde_json::json;

use super::{
    mapping::read_file,
    rows::{Read, spawn_reader},
};
use crate::cli::shared::{
    CommandResult, Failure, PhoneCountry, Session, TableArgs, exit, list_failure, open_list,
    pluralize,
};

const CONCURRENCY: usize = 16;

#[derive(Debug, Args)]
#[command(mut_group("TableArgs", |group| group.requires("file").conflicts_with("SubjectArgs")))]
pub struct LinkFileArgs {
    /// Link the identifiers in each row of a list, or `-` for standard input
    ///
    /// Accepts the formats of `refrain import`, with one person per row. Each row that is not
    /// completely linked is reported, and the exit status is then 65. It is safe to run the command
    /// again. Account IDs are read only with `--column account=NAME`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["SubjectArgs", "request_id"])]
    pub file: Option<PathBuf>,

    /// Read the columns from a mapping file of `refrain import`; flags override its entries
    #[arg(
        long,
        value_name = "FILE",
        requires = "file",
        conflicts_with = "SubjectArgs"
    )]
    mapping: Option<PathBuf>,

    #[command(flatten)]
    table: TableArgs,
}

impl LinkFileArgs {
    pub async fn run(&self, path: &Path, session: &Session) -> CommandResult {
        let output = &session.output;
        let failure = |error| list_failure("identifiers link", path, &error);
        let from_file = self.mapping.as_deref().map(read_file).transpose()?;
        let mut mapping = self.table.apply(from_file.unwrap_or_default());
        // The reader requires a purpose, which is never sent.
        (mapping.all_rows, mapping.purposes) = (true, vec!["link".to_owned()]);
        let (input, _) = open_list(path, "linking").map_err(Failure::file("read", path))?;
        if mapping.region.is_none() {
            let country = PhoneCountry::read(&session.client, session).await;
            mapping.region = country.require_response()?.announce(output);
            mapping.is_region_implied = true;
        }
        let table = Table::open(input, &mapping).map_err(failure)?;
        for note in table.notes() {
            output.note(note);
        }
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
        let mut results = lines.map(|line| link(line, session)).buffered(CONCURRENCY);
        let (mut linked, mut problems) = (0, 0);
        while let Some(result) = results.next().await {
            let (line, is_linked, messages) = result.map_err(|error| {
                Failure::from(error).advise("it is safe to send the whole file again")
            })?;
            linked += u64::from(is_linked);
            for message in messages {
                problems += 1;
                output.note(format_args!("line {line}: {message}"));
            }
        }
        drop(results);
        let text = format!(
            "linked {}; {}",
            pluralize(linked, "row"),
            pluralize(problems, "problem")
        );
        output.show(text, json!({ "linked": linked, "problems": problems }))?;
        if let Some(TableError::Ambiguous(questions)) = &mut end {
            questions.retain(|question| {
                !matches!(
                    question,
                    Question::DateOrder { .. } | Question::Dates { .. }
                )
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

/// Sends one line. Returns its number, whether it was linked, and its problems.
async fn link(line: Line, session: &Session) -> Result<(u64, bool, Vec<String>), Error> {
    let (number, identifiers, remarks) = match line {
        Line::Row(number, row, remarks) => (number, row.identifiers, remarks),
        Line::Remark(number, remark) => (number, Vec::new(), vec![remark]),
        Line::Rejected(row) => return Ok((row.line, false, vec![row.message])),
    };
    let problems = remarks.into_iter().filter_map(|remark| match remark {
        Remark::Comment | Remark::NewRange | Remark::UnusableTime(_) => None,
        Remark::NotOptedOut | Remark::Held => Some("the mapping skips the row"),
        Remark::Unlinked => Some("skipped a possible placeholder or an uncertain phone number"),
        Remark::UnusableIdentifier(reason) | Remark::MissedIdentifier(reason) => Some(reason),
    });
    let mut problems: Vec<_> = problems.map(String::from).collect();
    if identifiers.len() == 1 && problems.is_empty() {
        problems.push("the row has only one identifier; map others with --column".to_owned());
    } else if identifiers.len() > 1 {
        let request = LinkIdentifiersRequest {
            identifiers,
            ..Default::default()
        };
        match session.client.link_identifiers(request).await {
            Ok(response) => {
                if response.joined_accounts {
                    session
                        .output
                        .note(format_args!("warning: line {number} joined two accounts"));
                }
                return Ok((number, true, problems));
            }
            Err(error) if error.code() == tonic::Code::InvalidArgument => {
                problems.push(format!("{} ({})", error.message(), error.reason()));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((number, false, problems))
}
