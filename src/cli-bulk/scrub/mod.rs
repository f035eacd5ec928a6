//! `refrain scrub`: splits a list into allowed and denied rows for a given purpose.

mod batch;
mod summary;
mod targets;

use std::{
    io::{self, IsTerminal as _},
    os::unix::fs::MetadataExt as _,
    path::PathBuf,
    pin::pin,
    time::Duration,
};

use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::{ProgressBar, ProgressDrawTarget};
use refrain_cli_client::{
    CallerArgs, CommandError, CommandFuture, CommandResult, Format, Output, Session, exit,
    group_digits, list_failure, open_list, pluralize, shutdown_signal,
};
use refrain_command::target::is_pipe;
use refrain_lists::{
    Mapping, ScrubReader, SuppressionList, TableError, UncheckedColumn,
    partition::{Counts, PartitionedRows, ROWS_PER_BATCH, WrongType},
};
use refrain_proto::v1::CheckRequest;

pub(crate) use self::targets::sibling_path;
use self::{batch::Reader, summary::ScrubSummary, targets::ScrubOutputs};
use super::{import::report::RowReport, mapping::MappingArgs, rate_limit::RATE_LIMIT_TIMEOUT};

/// Maximum number of concurrent batch checks.
const MAX_IN_FLIGHT: usize = 4;

const ABOUT: &str = "Filter a list, keeping only the people whose data may be used for a given \
    purpose\n\nRun this command each time you use a list, for example before an email campaign. \
    The command accepts the same formats as `refrain import`. Allowed rows are copied byte for \
    byte to FILE.allowed.csv. Denied rows are written to FILE.denied.csv, with the reason in two \
    extra columns. All identifiers in a row are checked together, and the strictest decision \
    applies. Columns that clearly describe someone else, such as an account owner, are skipped. \
    For an email purpose, an unreadable phone number is only counted.\n\n\
    A row that cannot be parsed is rejected as invalid. If a row contains an invalid \
    identifier, the remaining identifiers are still checked. If that check returns DENY, the row \
    is denied; otherwise, the row is rejected as invalid. Rejected rows are reported but are not \
    written to either file. If any row is rejected, the exit status is 65.\n\nThe output files \
    are created only after every row has been checked. JSON Lines data on standard input is \
    processed as it arrives, so the command can filter a stream.";

#[derive(Debug, Args)]
#[command(
    about = "Filter a list down to the people whose data may be used",
    long_about = ABOUT
)]
pub struct ScrubArgs {
    /// List to scrub, or `-` for standard input
    #[arg(value_name = "FILE.csv")]
    file: PathBuf,

    /// Purpose that the list will be used for, such as marketing.email
    #[arg(long, value_name = "PURPOSE", required_unless_present = "mapping")]
    purpose: Option<String>,

    /// Also deny the people in this suppression file; may be repeated
    ///
    /// The file has one entry per line: an email address, a phone number, a whole domain
    /// (`@example.com`), or an MD5 or SHA-256 hash. It is applied locally and is not stored.
    #[arg(long, value_name = "FILE")]
    suppress: Vec<PathBuf>,

    /// Output file for allowed rows, or `-` for standard output [default: FILE.allowed.csv, or
    /// standard output when reading standard input]
    #[arg(long, value_name = "FILE")]
    allowed: Option<PathBuf>,

    /// Output file for denied rows and their reasons, or `-` for standard output [default:
    /// FILE.denied.csv, or none when reading standard input]
    #[arg(long, value_name = "FILE")]
    denied: Option<PathBuf>,

    /// Write all rejected rows to this CSV file, with the columns line, reason and message
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// Overwrite existing output files
    #[arg(long)]
    force: bool,

    /// Region of all people in the list: EU, a country such as DE, or a subdivision such as US-CA
    ///
    /// Works like `refrain check --region`. Without this flag, each person's recorded region is
    /// used. A purpose's default decision can vary by region; if a person has no recorded region,
    /// the strictest default applies.
    #[arg(long, value_name = "REGION", default_value = "")]
    people_in: String,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    mapping: MappingArgs,
}

impl ScrubArgs {
    /// Does what must precede every possible failure, including one to connect.
    pub fn prepare(&self) -> Result<(), CommandError> {
        // A workbook or an archive is scrubbed into a CSV file.
        let is_converted =
            self.file.extension().is_some_and(|name| name == "xlsx" || name == "zip");
        self.remove_previous(is_converted.then_some("csv"))
    }

    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        Box::pin(self.execute(session))
    }

    async fn execute(mut self, session: &Session) -> CommandResult {
        let output = &session.output;
        let read_failure = CommandError::file("read", &self.file);
        let (input, bar) = open_list(&self.file, "scrubbing").map_err(&read_failure)?;
        // Output files are created only next to a regular file.
        let metadata = bar.length().map(|_| self.file.metadata()).transpose();
        let mode = metadata.map_err(&read_failure)?.map(|metadata| metadata.mode());
        let mapping = self.mapping.load_to_check(self.purpose.as_ref(), session).await?;
        self.purpose = mapping.purposes.first().cloned();
        let mut people = ScrubReader::open(input, &mapping)
            .map_err(|error| list_failure("scrub", &self.file, &error))?;
        self.remove_previous(people.extension())?;
        for note in people.notes() {
            output.note(note);
        }
        let saved = people.saved_mapping.take();
        if saved.is_none() && self.mapping.save_mapping.is_some() {
            return Err(CommandError::usage("a scrub cannot save the mapping of JSON")
                .advise("save it with `refrain import --dry-run`, which reads all fields first"));
        }
        let suppressed = self.read_suppression_files(&mapping, session)?;
        // Install the signal handler first, so that an interrupt does not leave temporary files
        // behind.
        let stopped = shutdown_signal()?;
        let targets = self.targets(people.extension(), mode)?;
        // Hide the progress bar if rows are printed to the terminal, because the bar would be
        // interleaved with the rows.
        if !(targets.has_stdout() && io::stdout().is_terminal()) {
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        let mut report = RowReport::with_file(targets.report()?)?;
        let mut counts = Counts::default();
        let reader = Reader {
            people,
            suppressed,
            is_stream: mode.is_none(),
            on_unchecked: Box::new(unchecked_printer(output.format, bar.clone())),
        };
        let sorted = tokio::select! {
            sorted = self.scrub_rows(
                session, reader, &targets, &mut report, &mut counts, &bar
            ) => sorted,
            () = stopped => Err(CommandError::other("interrupted")),
        };
        bar.finish_and_clear();
        let status = if counts.rejected == 0 { exit::OK } else { exit::DATA };
        let unchecked = match sorted {
            Ok(Some(unchecked)) => unchecked,
            Ok(None) if !targets.has_file() => return Ok(status),
            Ok(None) => {
                let message = "standard output was closed before all rows were written";
                return Err(targets.explain_incomplete(CommandError::other(message)));
            }
            Err(failure) => return Err(targets.explain_incomplete(failure)),
        };
        report.finish()?;
        let summary = ScrubSummary::new(&counts, &report, &unchecked, &targets, output.paint);
        let rows_on_stdout = targets.has_stdout();
        targets.finish()?;
        summary.show(output, rows_on_stdout)?;
        saved.iter().try_for_each(|saved| self.mapping.save(saved))?;
        Ok(status)
    }

    fn read_suppression_files(
        &self,
        mapping: &Mapping,
        session: &Session,
    ) -> Result<Option<SuppressionList>, CommandError> {
        let mut list = None;
        for path in &self.suppress {
            if is_pipe(path) && is_pipe(&self.file) {
                return Err(CommandError::usage("only one list can be read from standard input"));
            }
            let (input, _) =
                open_list(path, "reading").map_err(CommandError::file("read", path))?;
            let list: &mut SuppressionList = list.get_or_insert_default();
            let entries = list.read(input, mapping.region).map_err(|error| match error {
                TableError::Ambiguous(_) => {
                    CommandError::data(format!("{}: {error}", path.display()))
                        .advise("save each list as a file of its own")
                }
                error => list_failure("scrub", path, &error),
            })?;
            let (lines, path) = (pluralize(entries, "line"), path.display());
            session.output.note(format_args!("suppressing {lines} of {path}"));
        }
        Ok(list)
    }

    fn input_name(&self) -> String {
        if is_pipe(&self.file) {
            "standard input".to_owned()
        } else {
            self.file.display().to_string()
        }
    }

    /// Checks all rows and writes them in input order. Returns the unchecked columns, or `None` if
    /// the output pipe was closed.
    async fn scrub_rows(
        &self,
        session: &Session,
        mut reader: Reader,
        targets: &ScrubOutputs,
        report: &mut RowReport,
        counts: &mut Counts,
        bar: &ProgressBar,
    ) -> Result<Option<Vec<UncheckedColumn>>, CommandError> {
        let template = CheckRequest {
            purpose: self.purpose.clone().unwrap_or_default(),
            service: self.caller.service.clone(),
            schema_version: self.caller.schema_version,
            region: self.people_in.clone(),
            ..CheckRequest::default()
        };
        let form = reader.people.row_format();
        let is_stream = reader.is_stream;
        let preamble = reader.people.preamble();
        let empty = session.client.batch_from_template(template);
        let (mut batches, reader) = reader.spawn(preamble.rows, empty);
        let header = PartitionedRows {
            allowed: preamble.original,
            denied: preamble.with_added_columns,
            ..PartitionedRows::default()
        };
        let batches = stream::poll_fn(|context| batches.poll_recv(context));
        // A delayed batch holds back later ones that are already decided. The reader of a pipe
        // would mistake those decisions for current ones.
        let max_delay = match targets.allowed.destination() {
            Some(_) => RATE_LIMIT_TIMEOUT,
            None => Duration::ZERO,
        };
        // Run each batch in its own task. Otherwise, a slow write of earlier results would stall
        // the in-flight checks and could make them time out.
        let sorted =
            batches.map(|batch| tokio::spawn(batch.check(session.client.clone(), form, max_delay)));
        let mut sorted = pin!(sorted.buffered(MAX_IN_FLIGHT));
        let mut next = header;
        loop {
            counts.add(&next.counts);
            // The first batch of a stream can be a single row, which says little about a column.
            if !is_stream || counts.rows() >= ROWS_PER_BATCH as u64 {
                self.check_type(counts.address_column())?;
            }
            for (rejected, _) in std::mem::take(&mut next.rejected) {
                report.add(rejected);
            }
            match targets.write(next).await {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(None),
                written => written.map_err(|error| {
                    CommandError::other(format!("cannot write the rows: {error}"))
                })?,
            }
            bar.set_message(format!("{} rows", group_digits(counts.rows())));
            let Some(batch) = sorted.next().await else {
                break;
            };
            next = batch.map_err(io::Error::from)??;
            self.check_type(next.wrong_type.take())?;
        }
        self.check_type(counts.address_column())?;
        let read_result = reader.await.map_err(io::Error::from)?;
        read_result.map(Some).map_err(|error| {
            CommandError::data(format!("cannot read the rest of {}: {error}", self.input_name()))
        })
    }

    fn check_type(&self, mistake: Option<WrongType>) -> Result<(), CommandError> {
        let Some(mistake) = mistake else {
            return Ok(());
        };
        Err(CommandError::data(format!("{}: {mistake}", self.input_name()))
            .advise(
                "if the type is correct, declare it with `refrain namespace configure \
                 --identifier-types`, along with every other type in use",
            )
            .advise(match mistake {
                WrongType::NotEmail { .. } => "otherwise, read the column with --column email=NAME",
                WrongType::Undeclared { .. } => {
                    "otherwise, give the column a declared type with --column TYPE=NAME; --column \
                     ignore=NAME skips the column, but also its opt-outs"
                }
            }))
    }
}

pub(crate) fn unchecked_printer(format: Format, bar: ProgressBar) -> impl Fn(&UncheckedColumn) {
    move |column| {
        if column.is_in_notes {
            return;
        }
        let (check, ignore) = (column.flag(column.kind), column.flag("ignore"));
        let text = if column.is_third_party {
            format!("{column}; if it has recipients, pass {check}")
        } else {
            format!(
                "warning: {column}\n  pass {check} (or your own type) to check them, or {ignore} \
                 to skip the column"
            )
        };
        bar.suspend(|| Output::new(format).note(text));
    }
}
