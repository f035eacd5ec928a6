//! `refrain migrate`: loads another system's consents, and compares its decisions with Refrain's.

mod compare;
mod consents;
mod findings;
mod loader;
mod lookup;
mod report;
mod revocations;

use std::{cell::Cell, future::ready, io, mem, path::PathBuf, pin::pin, sync::Arc, time::Duration};

use clap::{Args, Subcommand};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::{ProgressBar, ProgressDrawTarget};
use refrain_cli_client::{
    CallerArgs, CommandError, CommandFuture, PhoneCountry, Session, list_failure, open_list,
    shutdown_signal,
};
use refrain_lists::{
    Input, Mapping, TableError,
    migration::{Row, Rows},
};
use refrain_proto::v1::CheckRequest;
use tokio::{
    sync::{Semaphore, mpsc},
    task::spawn_blocking,
    time::sleep,
};

use self::{
    findings::{Finding, Findings, Outcome},
    lookup::{Checked, Lookup},
};
use crate::{
    batch_writer::{BATCH_ROWS, CONCURRENT_BATCHES},
    level,
    mapping::{MappingArgs, RowArgs, require_one_purpose, set_purposes},
};

/// Maximum time to wait for the requests in flight after a signal.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of concurrent reads of a person's preferences.
const MAX_READS: usize = 128;

/// The number of identifiers at which a batch is full, even if it has few rows.
const BATCH_IDENTIFIERS: usize = 400;

/// The result of one row.
type Handled = Result<Finding, CommandError>;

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
    #[arg(long, value_name = "PURPOSE", required_unless_present = "mapping")]
    purpose: Option<String>,

    /// Write the reported rows and their reasons to this CSV file, or `-` for standard output
    /// [default: print line numbers and reasons to standard error]
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    rows: RowArgs,

    #[command(flatten)]
    mapping: MappingArgs,
}

impl ExportArgs {
    fn failure(&self, error: &TableError) -> CommandError {
        list_failure("migrate", &self.file, error)
    }

    /// Returns the mapping from the file and the flags, except for the flags that select rows.
    fn load_mapping(&self) -> Result<Mapping, CommandError> {
        self.mapping.check_outputs(&self.file, self.report.as_deref().as_slice())?;
        let mut mapping = self.mapping.load()?;
        if let Some(purpose) = &self.purpose {
            set_purposes(&mut mapping, vec![purpose.clone()])?;
        }
        require_one_purpose(mapping)
    }

    /// Opens the export, and completes `mapping` with the namespace's phone country.
    async fn open(
        &self,
        mapping: &mut Mapping,
        region: &str,
        session: &Session,
    ) -> Result<(Input, Job<'_>), CommandError> {
        let opened = open_list(&self.file, "reading");
        let (input, bar) = opened.map_err(CommandError::file("read", &self.file))?;
        level::require_level_19(&session.client).await?;
        if mapping.region.is_none() {
            let country = PhoneCountry::read(&session.client, session).await;
            mapping.region = country.require_response()?.announce(&session.output);
            mapping.is_region_implied = true;
        }
        let template = CheckRequest {
            purpose: mapping.purposes.concat(),
            service: self.caller.service.clone(),
            schema_version: self.caller.schema_version,
            region: region.to_owned(),
            ..CheckRequest::default()
        };
        let reads = Arc::new(Semaphore::new(MAX_READS));
        let lookup = Lookup { client: session.client.clone(), template, reads };
        Ok((input, Job { args: self, lookup, bar }))
    }
}

struct Job<'a> {
    args: &'a ExportArgs,
    lookup: Lookup,
    bar: ProgressBar,
}

impl Job<'_> {
    /// Checks each identifier of each row, and passes batches of statements with their decisions to
    /// `handle`. Adds the results to `findings` in input order, and returns the reader at its end.
    ///
    /// After an error or a signal, the rows in flight are still added, because they may have
    /// changed the cluster.
    async fn process<R: Rows, F>(
        &self,
        reader: R,
        mut findings: Option<&mut Findings>,
        handle: impl Fn(Vec<(R::Statement, Vec<Checked>)>) -> F + Clone + Send + 'static,
    ) -> Result<R, CommandError>
    where
        F: Future<Output = Vec<Handled>> + Send + 'static,
    {
        let (stopped, is_stopping) = (shutdown_signal()?, Cell::new(false));
        self.bar.reset();
        self.bar.set_draw_target(ProgressDrawTarget::stderr());
        let (sender, mut batches) = mpsc::channel(1);
        let reader = spawn_blocking(move || read(reader, &sender));
        // Requests run in their own tasks, because a full buffer is not polled.
        let results = stream::poll_fn(move |context| batches.poll_recv(context))
            .take_while(|_| ready(!is_stopping.get()))
            .map(|rows| joined(process_batch(self.lookup.clone(), rows, handle.clone())))
            .buffered(CONCURRENT_BATCHES + 1)
            .map_ok(|rows| stream::iter(rows).map(Ok::<_, CommandError>))
            .try_flatten();
        let interrupted = || CommandError::other("interrupted");
        let all = async {
            let (mut results, mut failure) = (pin!(results), None);
            while let Some(result) = results.next().await {
                match (result, &mut findings) {
                    (Ok((row, Ok(finding))), Some(findings)) => {
                        findings.add(row.line, row.cells, &row.ignored, finding, &self.bar).await?;
                    }
                    (Ok((.., Ok(_))), None) => {}
                    (Ok((row, Err(error))), findings) => {
                        if error.is_outcome_unknown()
                            && let Some(report) = findings.as_mut().and_then(|all| all.report())
                        {
                            report.add_unconfirmed(row.line, row.cells).await?;
                        }
                        failure.get_or_insert(error);
                    }
                    (Err(error), _) => {
                        failure.get_or_insert(error);
                    }
                }
                is_stopping.set(is_stopping.get() || failure.is_some());
            }
            if is_stopping.get() {
                return Err(failure.unwrap_or_else(interrupted));
            }
            let read = reader.await.map_err(io::Error::from)?;
            read.map_err(|error| self.args.failure(&error))
        };
        let abandon = async {
            stopped.await;
            is_stopping.set(true);
            sleep(DRAIN_TIMEOUT).await;
        };
        let result = tokio::select! {
            result = all => result,
            () = abandon => Err(interrupted()),
        };
        self.bar.finish_and_clear();
        result.map_err(|failure| failure.advise("it is safe to run the command again"))
    }
}

/// Checks the rows of a batch, and passes the valid ones that have a statement to `handle`.
async fn process_batch<T, F: Future<Output = Vec<Handled>>>(
    lookup: Lookup,
    rows: Vec<Row<T>>,
    handle: impl Fn(Vec<(T, Vec<Checked>)>) -> F,
) -> Result<Vec<(Row<T>, Handled)>, CommandError> {
    let (mut statements, mut decided) = (Vec::with_capacity(rows.len()), Vec::new());
    for (mut row, checked) in lookup.check(rows).await? {
        let finding = match (mem::replace(&mut row.statement, Ok(None)), checked) {
            (Ok(Some(statement)), Ok(checked)) => {
                statements.push((statement, checked));
                None
            }
            (Ok(None), _) => Some(Outcome::Skipped.into()),
            (Err((reason, message)), _) => Some(Outcome::Rejected.because(reason, message)),
            (_, Err(finding)) => Some(finding),
        };
        decided.push((row, finding));
    }
    let mut handled = handle(statements).await.into_iter();
    let complete =
        |(row, finding): (_, Option<_>)| Some((row, finding.map(Ok).or_else(|| handled.next())?));
    let results: Option<_> = decided.into_iter().map(complete).collect();
    results.ok_or_else(|| CommandError::other("a row has no result"))
}

/// Starts a request in its own task.
fn joined<T: Send + 'static, E: Into<CommandError> + Send + 'static>(
    request: impl Future<Output = Result<T, E>> + Send + 'static,
) -> impl Future<Output = Result<T, CommandError>> {
    let task = tokio::spawn(request);
    async { task.await.map_err(io::Error::from)?.map_err(Into::into) }
}

/// Sends the rows in batches, until the input ends or the receiver is dropped.
fn read<R: Rows>(
    mut reader: R,
    sender: &mpsc::Sender<Vec<Row<R::Statement>>>,
) -> Result<R, TableError> {
    loop {
        let (mut batch, mut size) = (Vec::new(), 0);
        while size < BATCH_IDENTIFIERS
            && batch.len() < BATCH_ROWS
            && let Some(row) = reader.next()?
        {
            size += row.identifiers.len();
            batch.push(row);
        }
        if batch.is_empty() || sender.blocking_send(batch).is_err() {
            return Ok(reader);
        }
    }
}
