//! `refrain migrate`: loads another system's consents, and compares its decisions with Refrain's.

mod compare;
mod consents;
mod findings;
mod lookup;

use std::{io, path::PathBuf, pin::pin};

use clap::{Args, Subcommand};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::{ProgressBar, ProgressDrawTarget};
use refrain_cli_shared::{
    CallerArgs, CommandError, CommandFuture, PhoneCountry, Session, TableArgs, list_failure,
    open_list, pluralize, shutdown_signal,
};
use refrain_client::Error;
use refrain_lists::{
    Mapping, TableError,
    migration::{Columns, Export, Row},
    parse_condition,
};
use refrain_proto::v1::CheckRequest;
use tokio::{sync::mpsc, task::spawn_blocking};

use self::{
    findings::{Finding, Findings, Outcome},
    lookup::{Checked, Lookup},
};

/// Maximum number of rows whose requests are in flight.
const CONCURRENCY: usize = 128;

/// The number of rows or identifiers at which a batch is full.
const BATCH_SIZE: usize = 400;

#[derive(Debug, Subcommand)]
pub enum MigrateCommand {
    Consents(consents::ConsentsArgs),
    Compare(compare::CompareArgs),
}

impl MigrateCommand {
    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        match self {
            Self::Consents(args) => Box::pin(args.run(session)),
            Self::Compare(args) => Box::pin(args.run(session)),
        }
    }
}

#[derive(Debug, Args)]
struct ExportArgs {
    /// Export to read, in any format of `refrain import`, or `-` for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Purpose that the rows concern, such as marketing.email
    #[arg(long, value_name = "PURPOSE")]
    purpose: String,

    /// Skip the rows that do not have one of these values in a column; may be repeated
    ///
    /// An empty value matches a blank cell, and `*` matches any other.
    #[arg(long, value_name = "COLUMN=VALUES", value_parser = parse_condition)]
    only_if: Vec<(String, Vec<String>)>,

    /// Write the reported rows and their reasons to this CSV file, or `-` for standard output
    /// [default: print line numbers and reasons to standard error]
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// Dotted path of the array of people in a JSON document [default: detected]
    #[arg(long, value_name = "PATH")]
    json_path: Option<String>,

    #[command(flatten)]
    table: TableArgs,

    #[command(flatten)]
    caller: CallerArgs,
}

impl ExportArgs {
    fn failure(&self, error: &TableError) -> CommandError {
        list_failure("migrate", &self.file, error)
    }

    async fn open(
        &self,
        mapping: Mapping,
        session: &Session,
    ) -> Result<(Export, ProgressBar), CommandError> {
        let mut mapping = self.table.apply(mapping);
        mapping.purposes = vec![self.purpose.clone()];
        mapping.json_path.clone_from(&self.json_path);
        for (column, values) in self.only_if.clone() {
            mapping.only_if.entry(column).or_default().extend(values);
        }
        let opened = open_list(&self.file, "reading");
        let (input, bar) = opened.map_err(CommandError::file("read", &self.file))?;
        if mapping.region.is_none() {
            let country = PhoneCountry::read(&session.client, session).await;
            mapping.region = country.require_response()?.announce(&session.output);
            mapping.is_region_implied = true;
        }
        let export = Export::open(input, mapping).map_err(|error| self.failure(&error))?;
        Ok((export, bar))
    }

    fn lookup(&self, region: &str, session: &Session) -> Lookup {
        Lookup {
            client: session.client.clone(),
            template: CheckRequest {
                purpose: self.purpose.clone(),
                service: self.caller.service.clone(),
                schema_version: self.caller.schema_version,
                region: region.to_owned(),
                ..CheckRequest::default()
            },
        }
    }

    /// Checks each identifier of each row, and passes the decisions and the row's statement to
    /// `handle`. Reports the findings in input order.
    async fn process<C: Columns, F>(
        &self,
        (export, bar): (Export, ProgressBar),
        columns: C,
        lookup: &Lookup,
        session: &Session,
        handle: impl Fn(C::Statement, Vec<Checked>) -> F,
    ) -> Result<Findings, CommandError>
    where
        F: Future<Output = Result<Finding, Error>> + Send + 'static,
    {
        for note in export.notes(&columns) {
            session.output.note(note);
        }
        let stopped = shutdown_signal()?;
        let mut findings = Findings::create(self, export.header(), session.output.format)?;
        bar.set_draw_target(ProgressDrawTarget::stderr());
        let (sender, mut batches) = mpsc::channel(1);
        let reader = spawn_blocking(move || read(export, &columns, &sender));
        // Requests run in their own tasks, because a full buffer is not polled.
        let rows = stream::poll_fn(move |context| batches.poll_recv(context))
            .map(|rows| joined(lookup.clone().check(rows)))
            .buffered(2)
            .map_ok(|rows| stream::iter(rows).map(Ok::<_, CommandError>))
            .try_flatten();
        let results = rows.map_ok(|(row, checked)| {
            let request = match (row.statement, checked) {
                (Ok(Some(statement)), Ok(checked)) => Ok(joined(handle(statement, checked))),
                (Ok(None), _) => Err(Outcome::Skipped.into()),
                (Err((reason, message)), _) => Err(Outcome::Rejected.because(reason, message)),
                (_, Err(finding)) => Err(finding),
            };
            async move {
                let finding = match request {
                    Ok(request) => request.await?,
                    Err(finding) => finding,
                };
                Ok((row.line, row.cells, row.has_unused_identifier, finding))
            }
        });
        let all = async {
            let mut results = pin!(results.try_buffered(CONCURRENCY));
            while let Some((line, cells, has_unused, finding)) = results.try_next().await? {
                findings.unused_identifiers += u64::from(has_unused);
                findings.add(line, cells, &finding, &bar).await?;
            }
            let read = reader.await.map_err(io::Error::from)?;
            read.map_err(|error| self.failure(&error.into()))
        };
        let result = tokio::select! {
            result = all => result,
            () = stopped => Err(CommandError::other("interrupted")),
        };
        bar.finish_and_clear();
        match result {
            Ok(()) => Ok(findings),
            Err(failure) => Err(failure.advise(format!(
                "stopped after {}; it is safe to run the command again",
                pluralize(findings.rows, "row")
            ))),
        }
    }
}

/// Starts a request in its own task.
fn joined<T: Send + 'static>(
    request: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> impl Future<Output = Result<T, CommandError>> {
    let task = tokio::spawn(request);
    async { Ok(task.await.map_err(io::Error::from)??) }
}

/// Sends the rows in batches, until the input ends or the receiver is dropped.
fn read<C: Columns>(
    mut export: Export,
    columns: &C,
    sender: &mpsc::Sender<Vec<Row<C::Statement>>>,
) -> io::Result<()> {
    loop {
        let (mut batch, mut size) = (Vec::new(), 0);
        while size < BATCH_SIZE
            && let Some(row) = export.next(columns)?
        {
            size += row.identifiers.len().max(1);
            batch.push(row);
        }
        if batch.is_empty() || sender.blocking_send(batch).is_err() {
            return Ok(());
        }
    }
}
