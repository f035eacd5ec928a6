//! `refrain identifiers link --file`: links the identifiers in each row of a list.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use clap::{Arg, ArgGroup, Args, builder::Resettable};
use futures::{StreamExt as _, stream};
use refrain_cli_client::{
    CommandError, CommandFuture, CommandResult, Output, PhoneCountry, Session, TableArgs, exit,
    list_failure, open_list, pluralize, warn,
};
use refrain_client::{Client, Error, Written};
use refrain_domain::{Region, escaped};
use refrain_lists::{
    Line, Mapping, Remark, Table, TableError, columns::is_placeholder, parse_region, shell_word,
};
use refrain_proto::v1::{BatchWriteItem, Identifier, LinkIdentifiersRequest, identifier::Form};
use serde_json::{Value, json};

use super::{
    groups,
    joins::AccountJoins,
    rows::{Read, spawn_reader},
};
use crate::{
    batch_writer::{BATCH_ROWS, BatchOrder, CONCURRENT_BATCHES, write_batch},
    level,
    mapping::read_file,
};

/// Maximum number of notes of each kind in the JSON summary.
const MAX_JSON_NOTES: usize = 100;

const INVALID_REGION: &str = "unknown region; use a code such as DE, US-CA or EU";

#[derive(Debug, Args)]
#[command(mut_group("TableArgs", require_file), mut_arg("region", accept_any_region))]
pub struct LinkFileArgs {
    /// Link the identifiers in each row of a list, or `-` for standard input
    ///
    /// Accepts the formats of `refrain import`, with one person per row. Each row with a
    /// problem is reported, and the exit status is then 65. So it is if more than a tenth of the
    /// identifiers are left out as placeholders. An old file restores links that were removed
    /// since. Account IDs are read only with `--column account=NAME`. JSON output has the first 100
    /// `notes` of each kind, and counts the others in `omitted_notes`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["SubjectArgs", "request_id"])]
    pub file: Option<PathBuf>,

    /// Read the columns from a mapping file of `refrain import`; flags override its entries
    #[arg(long, value_name = "FILE", requires = "file", conflicts_with = "SubjectArgs")]
    mapping: Option<PathBuf>,

    /// Column with the region to store for each row, as a code such as DE or US-CA, or as the
    /// country's English name
    ///
    /// A row with a region needs only one identifier. An empty cell stores nothing.
    #[arg(long, value_name = "NAME", requires = "file", conflicts_with = "SubjectArgs")]
    region_column: Option<String>,

    /// Show the columns, the unusable rows and the accounts that share an address in the file,
    /// and link nothing
    #[arg(long, requires = "file", conflicts_with = "SubjectArgs")]
    dry_run: bool,

    #[command(flatten)]
    table: TableArgs,
}

/// Restricts the flags of a list to `--file`, except for `--region`.
fn require_file(group: ArgGroup) -> ArgGroup {
    let others: Vec<_> = group.get_args().filter(|id| *id != "region").cloned().collect();
    group.arg(Resettable::Reset).args(others).requires("file").conflicts_with("SubjectArgs")
}

fn accept_any_region(arg: Arg) -> Arg {
    let help = "Region to store for the identifiers, such as DE or US-CA; one identifier is then \
                enough. With --file, it is only the country of phone numbers without a country \
                code; see --region-column";
    let parse = |text: &str| Region::parse(text).or(Err(INVALID_REGION));
    arg.value_name("REGION").value_parser(parse).help(help)
}

/// Explains why a link can require the `opt_in` permission.
pub fn link_failure(error: Error) -> CommandError {
    if error.code() == tonic::Code::PermissionDenied && error.message().contains("opt_in") {
        let advice = "storing a region that turns a default DENY into an ALLOW requires `opt_in`";
        return CommandError::from(error).advise(advice);
    }
    error.into()
}

impl LinkFileArgs {
    /// Returns the region to store for a link without `--file`.
    pub fn region(&self) -> Option<Region> {
        self.table.region
    }

    pub fn run<'a>(&'a self, path: &'a Path, session: &'a Session) -> CommandFuture<'a> {
        Box::pin(self.execute(path, session))
    }

    async fn execute(&self, path: &Path, session: &Session) -> CommandResult {
        let output = &session.output;
        let failure = |error| list_failure("identifiers link", path, &error);
        if self.table.region.is_some_and(|region| !region.is_country()) {
            return Err(CommandError::usage("with --file, --region must be a country such as US")
                .advise("it applies to phone numbers; to store regions, pass --region-column"));
        }
        let from_file = self.mapping.as_deref().map(read_file).transpose()?;
        let mut mapping = self.table.apply(from_file.unwrap_or_default());
        // The reader requires a purpose, which is never sent.
        (mapping.all_rows, mapping.purposes) = (true, vec!["link".to_owned()]);
        let (input, _) = open_list(path, "linking").map_err(CommandError::file("read", path))?;
        if !self.dry_run {
            level::require_level_19(&session.client).await?;
        }
        if mapping.region.is_none() {
            let country = PhoneCountry::read(&session.client, session).await;
            mapping.region = country.require_response()?.announce(output);
            mapping.is_region_implied = true;
        }
        let table = Table::open(input, &mapping).map_err(failure)?;
        let column = self.find_region_column(&table, output)?;
        refuse_recipients(table.mapping(), &mapping)?;
        let types = groups::type_rules(table.mapping(), session).await?;
        for kind in table.mapping().columns.values().filter(|kind| types.is_group(kind)) {
            output.note(format_args!("`{kind}` is a group type, so its column is not linked"));
        }
        let mut receiver =
            spawn_reader(table, move |table| read_region(table.cells().get(column?)?.trim()));
        let mut end = Some(TableError::Unreadable(io::ErrorKind::UnexpectedEof.into()));
        let lines = stream::poll_fn(|context| {
            receiver.poll_recv(context).map(|read| match read? {
                Read::Line(line, region) => Some((line, region)),
                Read::End(error, _) => {
                    end = error;
                    None
                }
            })
        });
        let mut joins = AccountJoins::default();
        let rows = lines.map(|(mut line, region)| {
            let mut earlier = None;
            if let Line::Row(number, row, _) = &mut line {
                row.identifiers.retain(|one| !types.is_group(&one.r#type));
                if self.dry_run {
                    earlier = joins.add(*number, &row.identifiers);
                }
            }
            let join = earlier.map(|earlier| {
                format!(
                    "may join another account with that of line {earlier}; remove an address that \
                     different people share"
                )
            });
            LineResult { join, ..plan(line, region) }
        });
        let mut order = BatchOrder::default();
        let batches = rows.ready_chunks(BATCH_ROWS).map(|rows| {
            let client = (!self.dry_run).then(|| session.client.clone());
            let unsent = rows.iter().filter_map(|row| row.unsent.as_ref());
            let turn = order.enter(unsent.flat_map(|(identifiers, _)| identifiers));
            // A task keeps running while the results before its own are printed.
            tokio::spawn(async move {
                let _done = turn.await;
                link(rows, client).await
            })
        });
        let mut batches = batches.buffered(CONCURRENT_BATCHES);
        let mut summary = Summary::default();
        while let Some(results) = batches.next().await {
            for result in results.map_err(io::Error::from)? {
                let result = result.map_err(|error| summary.failure(error))?;
                summary.add(result, output);
            }
        }
        drop(batches);
        if joins.is_full() {
            output.note("the file is too large to find all accounts that share an identifier");
        }
        summary.show(self.dry_run, output)?;
        if let Some(TableError::Ambiguous(questions)) = &mut end {
            questions.retain(|question| !question.is_about_details());
            if questions.is_empty() {
                end = None;
            }
        }
        match end {
            Some(error) => Err(failure(error)),
            None if summary.linked + summary.regions == 0 || summary.problems > 0 => Ok(exit::DATA),
            None if summary.left_out * 10 > summary.left_out + summary.identifiers => {
                Err(CommandError::data("more than a tenth of the identifiers were left out")
                    .advise("check the columns; if the values are placeholders, empty their cells"))
            }
            None => Ok(exit::OK),
        }
    }

    /// Prints how the columns are read, and returns the index of `--region-column`.
    fn find_region_column(
        &self,
        table: &Table,
        output: &Output,
    ) -> Result<Option<usize>, CommandError> {
        let header = table.header();
        let Some(name) = &self.region_column else {
            table.notes().iter().for_each(|note| output.note(note));
            let unread =
                || header.iter().filter(|name| !table.mapping().columns.contains_key(*name));
            // Beside a country, `region` has states, whose codes can be those of countries.
            let country = unread().find(|name| name.to_lowercase().contains("country"));
            let name = country
                .or_else(|| unread().find(|name| name.trim().eq_ignore_ascii_case("region")));
            if let Some(name) = name {
                let flag = format!("--region-column {}", shell_word(name));
                warn(
                    output.format,
                    &format!("no region is stored; to store each row's, pass {flag}"),
                );
            } else if self.table.region.is_some() {
                output.note("no region is stored; with --file, --region applies to phone numbers");
            }
            return Ok(None);
        };
        let index = header.iter().position(|one| one.trim().eq_ignore_ascii_case(name));
        let missing = || CommandError::data(format!("the file has no column `{}`", escaped(name)));
        let index = index.ok_or_else(|| missing().advise("correct --region-column"))?;
        let name = escaped(&header[index]);
        for note in table.notes() {
            let Some(ignored) = note.strip_prefix("ignored columns: ") else {
                output.note(note);
                continue;
            };
            let others: Vec<_> = ignored.split(", ").filter(|other| *other != name).collect();
            if !others.is_empty() {
                output.note(format_args!("ignored columns: {}", others.join(", ")));
            }
        }
        output.note(format_args!("reading the region from `{name}`"));
        Ok(Some(index))
    }
}

/// Parses a cell of `--region-column`. Returns `None` for a missing value.
fn read_region(cell: &str) -> Option<Result<Region, &'static str>> {
    if cell.eq_ignore_ascii_case("NA") {
        return Some(Err("`NA` may be a missing value; leave the cell empty, or write Namibia"));
    }
    (!is_placeholder(cell)).then(|| parse_region(cell).ok_or(INVALID_REGION))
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

/// The result of one line.
#[derive(Default)]
struct LineResult {
    line: u64,
    /// Whether the line was linked, if it is a row.
    is_linked: Option<bool>,
    identifiers: u64,
    has_stored_region: bool,
    problems: Vec<String>,
    /// The reasons for the identifiers that were left out because other people may share them.
    left_out: Vec<&'static str>,
    /// A warning that the line joins two accounts.
    join: Option<String>,
    /// The identifiers and the region that are still to be sent.
    unsent: Option<(Vec<Identifier>, Option<Region>)>,
}

#[derive(Default)]
struct Summary {
    linked: u64,
    single: u64,
    regions: u64,
    problems: u64,
    /// The number of identifiers that were not left out.
    identifiers: u64,
    left_out: u64,
    joined: u64,
    previous_line: Option<u64>,
    /// The first notes, for JSON output.
    notes: Vec<Value>,
    notes_by_kind: BTreeMap<&'static str, usize>,
}

impl Summary {
    fn add(&mut self, result: LineResult, output: &Output) {
        let LineResult {
            line,
            is_linked,
            identifiers,
            has_stored_region,
            problems,
            left_out,
            join,
            unsent: _,
        } = result;
        // The reader repeats a line for each value that it sets aside.
        match (is_linked, problems.is_empty()) {
            _ if self.previous_line.replace(line) == Some(line) => {}
            (_, false) => self.problems += 1,
            (Some(true), _) => self.linked += 1,
            (Some(false), _) => self.single += 1,
            (None, _) => {}
        }
        self.regions += u64::from(has_stored_region);
        self.identifiers += identifiers;
        self.left_out += left_out.len() as u64;
        self.joined += u64::from(join.is_some());
        for message in &problems {
            self.note("problem", line, message, output);
        }
        for message in left_out {
            self.note("left_out", line, message, output);
        }
        if let Some(message) = &join {
            self.note("join", line, message, output);
        }
    }

    /// Returns the error that stops the load, with its progress.
    fn failure(&self, error: Error) -> CommandError {
        let done = self.previous_line.map(|line| format!("the rows up to line {line} are done; "));
        link_failure(error).advise(format!(
            "{}some later rows may have been applied, and it is safe to send the whole file again",
            done.unwrap_or_default()
        ))
    }

    fn note(&mut self, kind: &'static str, line: u64, message: &str, output: &Output) {
        if kind == "join" {
            output.note(format_args!("warning: line {line} {message}"));
        } else {
            output.note(format_args!("line {line}: {message}"));
        }
        let count = self.notes_by_kind.entry(kind).or_default();
        *count += 1;
        if *count <= MAX_JSON_NOTES {
            self.notes.push(json!({ "kind": kind, "line": line, "message": message }));
        }
    }

    fn show(&self, dry_run: bool, output: &Output) -> CommandResult {
        let Self { linked, single, regions, problems, left_out, joined, ref notes, .. } = *self;
        let (link, join) = if dry_run { ("would link", "may join") } else { ("linked", "joined") };
        let mut text = format!(
            "{link} {}; {single} with nothing to link; {problems} with problems",
            pluralize(linked, "row"),
        );
        if regions > 0 {
            let store = if dry_run { "would store" } else { "stored" };
            text = format!("{text}; {store} the region of {}", pluralize(regions, "row"));
        }
        if left_out > 0 {
            text = format!("{text}; {} left out", pluralize(left_out, "identifier"));
        }
        if joined > 0 {
            text = format!("{text}; {joined} {join} two accounts");
        }
        let counts = json!({
            "linked": linked,
            "nothing_to_link": single,
            "stored_regions": regions,
            "problems": problems,
            "left_out": left_out,
            "joined_accounts": joined,
            "notes": notes,
            "omitted_notes": self.notes_by_kind.values().sum::<usize>() - notes.len(),
            "dry_run": dry_run,
        });
        let status = output.show(text, counts)?;
        if linked + regions == 0 && single > 0 {
            output.note("a link needs two identifiers; map other columns with --column");
        }
        Ok(status)
    }
}

/// Returns the result of a line, assuming that the cluster accepts it.
fn plan(line: Line, region: Option<Result<Region, &str>>) -> LineResult {
    let (number, mut identifiers, remarks) = match line {
        Line::Row(number, row, remarks) => (number, row.identifiers, remarks),
        Line::Remark(number, remark) => (number, Vec::new(), vec![remark]),
        Line::Rejected(row) => {
            let problems = vec![row.message];
            return LineResult { line: row.line, problems, ..LineResult::default() };
        }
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
    let mut result = LineResult { line: number, is_linked, ..LineResult::default() };
    if !remarks.contains(&Remark::Unlinked) {
        result.identifiers = identifiers.len() as u64;
    }
    let region = match region {
        // The identifier of a repeated line may be somebody else's.
        _ if identifiers.is_empty() || Remark::is_repeat(&remarks) => None,
        Some(Err(message)) => {
            result.problems.push(message.to_owned());
            None
        }
        region => region.and_then(Result::ok),
    };
    for remark in remarks {
        match remark {
            Remark::Bounce
            | Remark::Comment
            | Remark::Contradicted
            | Remark::ExtraChannel
            | Remark::NewRange
            | Remark::UnusableTime(_) => {}
            Remark::NotOptedOut | Remark::Held | Remark::Superseded => {
                result.problems.push("the mapping skips the row".to_owned());
            }
            Remark::UnusableIdentifier(reason) if reason.contains("is a placeholder") => {
                result.left_out.push("left out a placeholder");
            }
            // The value of a group type has been removed from the row.
            Remark::Unlinked if is_integer || identifiers.is_empty() => {}
            Remark::Unlinked => result.left_out.push(
                "left out a possible placeholder or an uncertain phone number; if no other \
                 customer has it, link it without --file",
            ),
            Remark::UnusableIdentifier(reason) | Remark::MissedIdentifier(reason) => {
                result.problems.push(reason.to_owned());
            }
        }
    }
    if identifiers.len() > 1 || region.is_some() {
        result.is_linked = Some(identifiers.len() > 1);
        result.has_stored_region = region.is_some();
        result.unsent = Some((identifiers, region));
    }
    result
}

/// Sends some lines, and corrects their results. A dry run has no `client`.
async fn link(lines: Vec<LineResult>, client: Option<Client>) -> Vec<Result<LineResult, Error>> {
    let Some(client) = client else {
        return lines.into_iter().map(Ok).collect();
    };
    let unsent: Vec<_> = lines.iter().filter_map(|line| line.unsent.as_ref()).collect();
    let written = write_batch(&client, &unsent, |(identifiers, region)| {
        let region = region.map_or_default(|region| region.to_string());
        let link = LinkIdentifiersRequest {
            identifiers: identifiers.clone(),
            region,
            ..Default::default()
        };
        BatchWriteItem { link: Some(link), ..Default::default() }
    });
    let mut written = written.await.into_iter();
    let correct = |mut line: LineResult| {
        match line.unsent.take().and_then(|_| written.next()) {
            Some(Ok(Written::Link(response))) if response.joined_accounts => {
                let message = "joined two accounts; to separate them, run `refrain identifiers \
                               unlink --together` with one person's identifiers";
                line.join = Some(message.to_owned());
            }
            Some(Err(error)) if error.code() == tonic::Code::InvalidArgument => {
                (line.is_linked, line.has_stored_region) = (Some(false), false);
                line.problems.push(format!("{} ({})", error.message(), error.reason()));
            }
            Some(Err(error)) => return Err(error),
            Some(Ok(_)) | None => {}
        }
        Ok(line)
    };
    lines.into_iter().map(correct).collect()
}
