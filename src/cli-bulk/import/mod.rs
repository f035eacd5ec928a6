//! `refrain import`: imports a suppression list as opt-outs.

mod complete;
mod dry_run;
pub(crate) mod groups;
mod joins;
pub mod links;
mod plan;
pub mod report;
mod resume;
pub mod rows;
mod summary;
pub(crate) mod undo;

use std::{
    cell::RefCell,
    fs::File,
    io,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressDrawTarget};
use refrain_cli_client::{
    CommandError, CommandFuture, CommandResult, Format, Session, group_digits, list_failure,
    open_list, warn,
};
use refrain_client::{Import, ImportStep, TaggedResult};
use refrain_domain::{ListName, Region};
use refrain_drop::{FileName, List};
use refrain_lists::{Mapping, OtherChannels, Question, Table, TableError, list_name};
use refrain_proto::v1::ImportHeader;
use sha2::{Digest as _, Sha256};

use self::{
    plan::ImportPlan,
    report::RowReport,
    resume::{ResumeHeader, StepRecord},
    rows::ImportOutcome,
    summary::ImportTotals,
    undo::UndoArgs,
};
use crate::{
    level,
    mapping::{MappingArgs, OptOutArgs, RowArgs, set_purposes},
};

const ABOUT: &str = "Import a suppression list\n\nRecords the opt-outs in a file. An import never \
    records an opt-in. If a row has an unsubscribe time and the person opted in after that time, \
    the opt-in remains in effect.\n\nAccepts delimited text in any common encoding, .xlsx and \
    JSON, also in a .gz or .zip file. A mapping defines which columns identify the person and \
    which rows are opt-outs. It comes from the flags, from a known export format, or from the \
    column names and values. If the file is ambiguous, the command imports only the rows that \
    are opt-outs under every answer, prints its questions with the flags that answer them, and \
    exits with status 65. Use --dry-run to see the mapping and the questions.\n\nEach rejected row \
    is reported with its line number and the reason. If a row is rejected or has an unreadable \
    time or country, the remaining rows are still imported and the exit status is 65. A row with \
    a valid email address is imported even if its phone number is invalid.\n\n\
    To resume an interrupted import, run the same command again. Progress is saved \
    in FILE.refrain-import, and no row is imported twice. Resuming fails if the input file or \
    the namespace's phone country has changed. \
    There is no progress file when the input comes from standard input or when \
    FILE.refrain-import is not writable. In those cases, resume with --import-id and supply the \
    same input from the beginning.";

#[derive(Debug, Subcommand)]
enum ImportCommand {
    /// Propose undoing an import
    ///
    /// Revokes the opt-outs and identifier links that came only from this import. Preferences that
    /// people set themselves are not affected, and people listed in another import remain opted
    /// out.
    ///
    /// Undoing an import can turn a DENY into an ALLOW, so a second principal must approve the
    /// proposal; see `refrain changes`.
    Undo(UndoArgs),
}

#[derive(Debug, Args)]
#[command(about = "Import a suppression list", long_about = ABOUT)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct ImportArgs {
    #[command(subcommand)]
    command: Option<ImportCommand>,

    /// File to import, or `-` for standard input
    #[arg(value_name = "FILE.csv", required = true)]
    file: Option<PathBuf>,

    /// Name of the list [default: derived from the directory and file names, ignoring digits]
    ///
    /// Use the same name every time you import the same list, so that Refrain can recognize entries
    /// that were already imported. If a person opted in after the previous import, importing their
    /// entry again does not cancel the opt-in.
    #[arg(long, value_name = "NAME", value_parser = ListName::parse_unqualified)]
    list: Option<ListName>,

    /// Treat the file as a full export of the list
    ///
    /// An undated row that was absent from the list's previous complete import is a new opt-out,
    /// and revokes an earlier opt-in. Only an import that finishes without rejected rows or open
    /// questions becomes the baseline for the next one.
    #[arg(long)]
    complete: bool,

    /// Accept a full export that has lost more than a fifth of its rows, and more than 100
    ///
    /// By default, such an export is imported but does not become the baseline, because it may be
    /// truncated.
    #[arg(long, requires = "complete")]
    allow_shrink: bool,

    /// Preview the import without sending anything
    ///
    /// Shows the mapping, the row counts and the first five valid rows. Identifiers are masked.
    #[arg(long)]
    dry_run: bool,

    /// Write all rejected rows to this CSV file, with the columns line, reason and message
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// ID of the import to resume (a version 7 UUID) [default: the ID in FILE.refrain-import, or a
    /// new ID]
    ///
    /// Skips as many rows as the import has already received, without comparing them with the
    /// earlier input.
    #[arg(long, value_name = "UUID")]
    import_id: Option<String>,

    /// Start over instead of resuming an interrupted import
    #[arg(long, conflicts_with = "import_id")]
    restart: bool,

    /// Schema version that the caller was built for
    #[arg(long, value_name = "VERSION", default_value_t = 0)]
    schema_version: u32,

    /// Purpose for rows that do not specify one; may be repeated
    #[arg(long, value_name = "PURPOSE", help_heading = "Mapping")]
    purpose: Vec<String>,

    /// What to do with the other channels of a row that leaves only some: `keep` or `opt-out`
    /// [default: ask]
    ///
    /// Applies to a row that opts out of a channel such as texts, if a general column such as
    /// `Accepts Marketing` shows no opt-out or no column has a choice about email. With `opt-out`,
    /// the row opts out of the whole purpose, unless the column for another channel shows that the
    /// person stayed in it.
    #[arg(long, value_name = "ACTION", value_parser = OtherChannels::parse)]
    #[arg(help_heading = "Mapping")]
    other_channels: Option<OtherChannels>,

    #[command(flatten)]
    rows: RowArgs,

    #[command(flatten)]
    opt_outs: OptOutArgs,

    #[command(flatten)]
    mapping: MappingArgs,
}

impl ImportArgs {
    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        Box::pin(self.execute(session))
    }

    async fn execute(mut self, session: &Session) -> CommandResult {
        if let Some(ImportCommand::Undo(undo)) = self.command.take() {
            return undo.run(session).await;
        }
        let output = &session.output;
        let mut mapping = self.mapping()?;
        self.mapping.check_outputs(self.file(), self.report.as_deref().as_slice())?;
        let (input, bar) =
            open_list(self.file(), "importing").map_err(|error| self.read_failure(&error))?;
        self.check_complete()?;
        if !self.dry_run {
            level::require_level_19(&session.client).await?;
        }
        let mut report = RowReport::create(self.report.as_deref())?;
        let resume_header = bar.length().map(|_| self.resume_header(&mapping, session));
        let mut resume_header =
            resume_header.transpose().map_err(|error| self.read_failure(&error))?;
        let mut default_region = None;
        if mapping.region.is_none() {
            default_region = self.default_region(resume_header.as_mut(), session).await?;
            mapping.region = default_region;
            mapping.is_region_implied = true;
        }
        let mut table = Table::open(input, &mapping).map_err(|error| self.list_failure(&error))?;
        for note in table.notes() {
            output.note(note);
        }
        if output.format == Format::Json {
            table.filter_notes().iter().for_each(|message| warn(output.format, message));
        }
        // These rows could revoke consents, and an undo needs two people. A scheduled import must
        // still record its opt-outs, so with a saved mapping, the question comes at the end.
        if mapping.known_columns.is_none() {
            self.check_answered(table.channel_question().into_iter().collect())
                .map_err(|failure| failure.advise("nothing was imported"))?;
        }

        let saved = table.saved_mapping();
        bar.reset_eta();
        if self.dry_run {
            let status = self.preview(table, report, &bar, session).await?;
            self.mapping.save(&saved)?;
            return Ok(status);
        }
        table.guard_groups(&groups::type_rules(table.mapping(), session).await?);
        // `plan` may create the resume file, so call it only after the input's header has been
        // read. This prevents invalid input from leaving a resume file behind.
        let mut plan = self.plan(resume_header, &mapping, session).await?;

        let mut totals = ImportTotals::default();
        for record in &plan.completed_steps {
            totals.add(record);
            report.add_step(record.rejected_rows());
        }
        let column_types = table.mapping().column_types();
        let header = ImportHeader { column_types, ..self.header(&plan.import_id) };
        // Show the progress bar only now, so that the notes above are not printed on the same line
        // as the bar.
        bar.set_draw_target(ProgressDrawTarget::stderr());
        let report = RefCell::new(report);
        let (client, from) = (&session.client, plan.first_unreported_row());
        let on_step = |step: &ImportStep, results: &[TaggedResult], sha256: Option<[u8; 32]>| {
            let mut record = StepRecord::new(step, sha256, totals.tally.clone());
            for (line, result) in results {
                record.tally.add(*line, result);
            }
            totals.add(&record);
            totals.retried += step.skipped;
            bar.set_message(format!("{} rows", group_digits(record.next_row)));
            if let Some(Err(error)) = plan.resume_file.as_mut().map(|file| file.write(&record)) {
                bar.suspend(|| {
                    output.note(format_args!("cannot save the import progress: {error}"));
                });
                plan.resume_file = None;
            }
        };
        let outcome =
            rows::send(client, header, from, self.complete, table, &report, on_step).await;
        bar.finish_and_clear();
        let mut report = report.into_inner();
        let reported = report.finish();
        let import = completed(&outcome, &report, &plan, default_region, session)?;
        totals.may_miss_returns = outcome.has_undated_rows && !self.complete;
        totals.show(import, &report, self.import_id.is_some(), session)?;
        reported?;
        if let Some(resume_file) = plan.resume_file {
            resume_file.remove()?;
        }
        if self.complete {
            self.set_baseline(import, &outcome, &report, &saved, session).await?;
        }
        let mut dates = outcome.date_question.clone();
        dates.take_if(|_| !totals.tally.has_met_consent() && !totals.has_lost_results(import));
        let questions = outcome.questions.iter().cloned().chain(dates).collect();
        self.check_answered(questions).map_err(|failure| {
            advise_on_questions(failure, import, &totals, report.held(), session)
        })?;
        self.mapping.save(&saved)?;
        Ok(report.exit_status())
    }

    async fn preview(
        &self,
        table: Table,
        mut report: RowReport,
        bar: &ProgressBar,
        session: &Session,
    ) -> CommandResult {
        let types = dry_run::type_rules(session).await?;
        bar.set_draw_target(ProgressDrawTarget::stderr());
        let preview = dry_run::read(table, &types, &mut report);
        bar.finish_and_clear();
        report.finish()?;
        let preview = preview.map_err(|error| self.list_failure(&error))?;
        let status = dry_run::show(&preview, &report, &session.output)?;
        self.check_answered(preview.questions)?;
        Ok(status)
    }

    fn header(&self, import_id: &str) -> ImportHeader {
        ImportHeader {
            import_id: import_id.to_owned(),
            namespace: String::new(),
            schema_version: self.schema_version,
            list: self.list(),
            column_types: Vec::new(),
        }
    }

    fn check_answered(&self, questions: Vec<Question>) -> Result<(), CommandError> {
        if questions.is_empty() {
            return Ok(());
        }
        Err(self.list_failure(&TableError::Ambiguous(questions)))
    }

    fn file(&self) -> &Path {
        self.file.as_deref().unwrap_or(Path::new("-"))
    }

    /// Returns the name of the opt-out list: the value of `--list`, or a default name.
    ///
    /// A deletion list from DROP (California's deletion request platform) has a fixed default name.
    /// For any other file, the default combines the directory name and the file name. Digits are
    /// removed, because the names of exported files often contain a date. For standard input, the
    /// default is empty.
    fn list(&self) -> String {
        if let Some(list) = &self.list {
            return list.as_str().to_owned();
        }
        if let Some(list) = self.drop_list() {
            return list.cluster_list_name();
        }
        let file = self.file().canonicalize().unwrap_or_default();
        let dir = file.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
        // Compressing a list does not make it a different list.
        let unpacked = file.with_extension("");
        let file = if file.extension().is_some_and(|extension| extension == "gz") {
            &unpacked
        } else {
            &file
        };
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        list_name(&dir, &stem)
    }

    /// If the input is a deletion list from DROP (California's deletion request platform), returns
    /// the type of list. The type is inferred from the file name.
    fn drop_list(&self) -> Option<List> {
        let name = self.file().file_name()?.to_string_lossy();
        FileName::try_from(name.into_owned()).ok()?.list
    }

    /// Returns the user's mapping. A DROP list has default columns, which depend on its type.
    fn mapping(&self) -> Result<Mapping, CommandError> {
        let mut mapping = self.mapping.load()?;
        if !self.purpose.is_empty() {
            set_purposes(&mut mapping, self.purpose.clone())?;
        }
        mapping.other_channels = self.other_channels.or(mapping.other_channels);
        self.rows.apply(&mut mapping);
        self.opt_outs.apply(&mut mapping);
        if let Some(list) = self.drop_list().filter(|_| mapping.columns.is_empty()) {
            mapping.set_column("Hash", &format!("sha256_{}", list.identifier_type()));
            mapping.set_column("ID", "ignore");
        }
        Ok(mapping)
    }

    fn resume_header(&self, mapping: &Mapping, session: &Session) -> io::Result<ResumeHeader> {
        let mut file = File::open(self.file())?;
        let (size, head_sha256) = resume::fingerprint(&mut file)?;
        let mut columns = self.fingerprint(mapping);
        columns.extend(self.complete.then(|| "complete".to_owned()));
        Ok(ResumeHeader {
            import_id: String::new(),
            namespace: session.flags.namespace.clone().unwrap_or_default(),
            purposes: mapping.purposes.clone(),
            columns,
            phone_country: None,
            size,
            head_sha256,
            sha256: Some(resume::hash(&mut file)?),
        })
    }

    /// Describes the settings in `mapping` for the resume file. An import can be resumed only if
    /// the description is unchanged, so the entries that earlier versions wrote keep their form.
    fn fingerprint(&self, mapping: &Mapping) -> Vec<String> {
        let columns = self.mapping.table.column.iter().map(|(kind, name)| format!("{kind}={name}"));
        let time = self.opt_outs.time_column.iter().map(|name| format!("time={name}"));
        let all = self.opt_outs.all_rows.then(|| "all rows".to_owned());
        let region = self.mapping.table.region.map(|region| format!("numbers of {region}"));
        let rest = match self.mapping.mapping {
            Some(_) => mapping.clone(),
            None => Mapping {
                purposes: Vec::new(),
                columns: [].into(),
                time_column: None,
                all_rows: false,
                region: None,
                ..mapping.clone()
            },
        };
        let rest =
            (rest != Mapping::default()).then(|| hex::encode(Sha256::digest(rest.to_string())));
        columns.chain(time).chain(all).chain(region).chain(rest).collect()
    }

    fn read_failure(&self, error: &io::Error) -> CommandError {
        CommandError::data(format!("cannot read {}: {error}", self.file().display()))
    }

    fn list_failure(&self, error: &TableError) -> CommandError {
        list_failure("import", self.file(), error)
    }
}

/// Adds the state of an import that ended with questions, and the way to correct it.
fn advise_on_questions(
    failure: CommandError,
    import: &Import,
    totals: &ImportTotals,
    held: u64,
    session: &Session,
) -> CommandError {
    let failure = if import.next_row == 0 {
        failure.advise("nothing was imported; answer the questions and import the list again")
    } else if held > 0 {
        failure.advise(
            "the rows that depend on an answer were not imported; it is safe to import the whole \
             list again",
        )
    } else {
        failure.advise("it is safe to import the whole list again")
    };
    if totals.tally.revoked_consent.count == 0 && !totals.has_lost_results(import) {
        return failure;
    }
    failure.advise(format!(
        "to restore a consent that this import revoked by mistake, undo it first: {}",
        undo::command(&import.import_id, session)
    ))
}

/// Returns the cluster's totals, or an error with advice on how to continue the import.
fn completed<'a>(
    outcome: &'a ImportOutcome,
    report: &RowReport,
    plan: &ImportPlan,
    default_region: Option<Region>,
    session: &Session,
) -> Result<&'a Import, CommandError> {
    let output = &session.output;
    let id = &plan.import_id;
    let resume_advice = if plan.resume_file.is_some() {
        "rows imported so far are saved; run the same command again to resume".to_owned()
    } else {
        let region =
            default_region.map_or_else(String::new, |region| format!(" --region {region}"));
        format!(
            "rows imported so far are saved; to resume, rerun the command with --import-id \
             {id}{region} and provide the same input again, starting from the first row"
        )
    };
    match (&outcome.import, &outcome.read_error) {
        (Err(error), _) if error.reason() == "REQUEST_ID_INVALID" && !is_request_id(id) => {
            let message = "--import-id must be a version 7 UUID";
            let advice =
                "use the ID that was printed when the import was interrupted, or omit the flag";
            Err(CommandError::usage(message).advise(advice))
        }
        (Err(error), _) if error.reason() == "IMPORT_UNKNOWN" => {
            Err(plan::resume_failure(error.clone()))
        }
        (Err(error), _) if error.reason() == "REQUEST_ID_REUSED" => {
            let start_over =
                if plan.resume_file.is_some() { "pass --restart" } else { "omit --import-id" };
            Err(CommandError::from(error.clone()).advise(format!(
                "the import {id} was started with a different principal, namespace or list name, \
                 or differs in --complete; resume it with the original ones, or {start_over} to \
                 import the whole list again"
            )))
        }
        (Err(error), _) if error.code() == tonic::Code::PermissionDenied && !outcome.has_rows => {
            Err(error.clone().into())
        }
        (Err(error), _) => {
            output.note(report.text());
            Err(CommandError::from(error.clone()).advise(resume_advice))
        }
        (Ok(_), Some(error)) => {
            let message = format!("the rest of the file {error}");
            Err(CommandError::data(message).advise(resume_advice))
        }
        (Ok(import), None) => Ok(import),
    }
}

/// Returns whether `text` is a version 7 UUID.
///
/// Only the format is checked. Other problems, such as a timestamp in the future, are left to the
/// cluster, which returns a more specific error.
fn is_request_id(text: &str) -> bool {
    uuid::Uuid::try_parse(text).is_ok_and(|id| id.get_version_num() == 7)
}
