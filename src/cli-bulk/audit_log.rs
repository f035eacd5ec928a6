//! `refrain audit log`: finds the rows of a send log that followed an opt-out.

use std::{
    fmt::Write as _,
    io::{self, Write as _},
    mem,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
};

use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::{ProgressBar, ProgressDrawTarget};
use refrain_base::clock::duration_ms;
use refrain_cli_client::{
    CommandError, CommandFuture, CommandResult, Session, exit, group_digits, list_failure,
    open_list, pluralize, shutdown_signal,
};
use refrain_client::{Client, Error};
use refrain_command::target::{Target, finish, is_pipe, is_same_file};
use refrain_domain::escaped;
use refrain_formats::labels::day;
use refrain_lists::{
    DateOrder, Mapping, ScrubReader, Zone,
    audit::{AuditedRows, Findings, LATENESS, LogBatch, LogReader},
    parse_condition,
};
use refrain_proto::v1::{ListOptOutPeriodsRequest, ListOptOutPeriodsResponse};
use serde_json::{Value, json};
use tokio::{sync::mpsc, task::spawn_blocking};

use crate::{
    mapping::{MappingArgs, date_order, set_conditions},
    rate_limit::within_rate_limit,
    scrub::{sibling_path, unchecked_printer},
};

/// Maximum number of concurrent requests.
const MAX_IN_FLIGHT: usize = 4;

/// The number of groups in the summary.
const WORST_GROUPS: usize = 10;

/// Find the rows of a send log that came after the person had opted out
///
/// Reads a log with an identifier and a time in each row, in the formats of `refrain scrub`. Each
/// row is judged at its own time, by the dates on which the person opted out and in. Changes
/// nothing in the cluster, and requires the `audit` permission.
///
/// Exits with 3 if a row is wrongful. Otherwise, exits with 2 if a row cannot be judged or the log
/// has no rows, and with 0 if all rows are clean.
#[derive(Debug, Args)]
pub struct LogArgs {
    /// Log to audit, or `-` for standard input
    file: PathBuf,

    /// Purpose of the log's messages, such as marketing.email
    #[arg(long, value_name = "PURPOSE", required_unless_present = "mapping")]
    purpose: Option<String>,

    /// Column by which to rank the findings, such as the sender or the campaign
    #[arg(long, value_name = "NAME")]
    by: Option<String>,

    /// Time after an opt-out in which a row is not yet wrongful, such as 15m, 48h or 10d
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = grace)]
    grace: u64,

    /// Zone of the times that have no UTC offset, such as Europe/Berlin, UTC or +01:00 [default:
    /// any zone, so rows within a day of an opt-out are not judged]
    #[arg(long, value_name = "ZONE", value_parser = Zone::parse, allow_hyphen_values = true)]
    time_zone: Option<Zone>,

    /// Output file for the wrongful rows [default: FILE.wrongful.csv, or wrongful.csv for a stream]
    #[arg(long, value_name = "FILE")]
    wrongful: Option<PathBuf>,

    /// Output file for the rows that cannot be judged [default: FILE.unjudged.csv, or unjudged.csv
    /// for a stream]
    #[arg(long, value_name = "FILE")]
    unjudged: Option<PathBuf>,

    /// Overwrite existing output files
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    mapping: MappingArgs,

    /// Column with the time of each row [default: detected by name, such as `sent_at`]
    #[arg(long, value_name = "NAME")]
    time_column: Option<String>,

    /// How to read a date such as 03/04/2026: `day-first` or `month-first`
    #[arg(long, value_name = "ORDER", value_parser = date_order)]
    date_format: Option<DateOrder>,

    /// Skip the rows that do not have one of these values in a column, such as
    /// `event=sent,delivered`; may be repeated
    #[arg(long, value_name = "COLUMN=VALUES", value_parser = parse_condition)]
    only_if: Vec<(String, Vec<String>)>,
}

fn grace(text: &str) -> Result<u64, &'static str> {
    duration_ms(text, &["s", "m", "h", "d", "w"]).ok_or("expected a duration such as 15m or 10d")
}

impl LogArgs {
    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        Box::pin(self.execute(session))
    }

    async fn execute(self, session: &Session) -> CommandResult {
        let output = &session.output;
        let read_failure = CommandError::file("read", &self.file);
        let (input, bar) = open_list(&self.file, "auditing").map_err(&read_failure)?;
        let metadata = bar.length().map(|_| self.file.metadata()).transpose();
        let mode = metadata.map_err(&read_failure)?.map(|metadata| metadata.mode());
        let mapping = self.load_mapping(session).await?;
        let opened = LogReader::open(input, &mapping, self.by.as_deref());
        let (mut reader, headers) =
            opened.map_err(|error| list_failure("audit log", &self.file, &error))?;
        for note in reader.people.notes() {
            output.note(note);
        }
        let saved = reader.people.saved_mapping.take();
        if saved.is_none() && self.mapping.save_mapping.is_some() {
            return Err(CommandError::usage("an audit cannot save the mapping of JSON"));
        }
        let stopped = shutdown_signal()?;
        let (paths, targets) = self.targets(reader.people.extension(), mode)?;
        bar.set_draw_target(ProgressDrawTarget::stderr());
        let mut findings = Findings::new(reader.people.row_format(), self.grace);
        let audit = Audit { client: &session.client, purpose: &mapping.purposes[0], bar: &bar };
        let audited = tokio::select! {
            audited = audit.run(reader, headers, &targets, &mut findings) => audited,
            () = stopped => Err(CommandError::other("interrupted")),
        };
        bar.finish_and_clear();
        let people = audited.map_err(|failure| failure.advise("no output file was written"))?;
        finish(targets.into())?;
        if let Some(name) = people.time_column() {
            output.note(format_args!("read the times from `{name}`"));
        }
        people.unchecked_columns().iter().for_each(unchecked_printer(output.format, bar));
        saved.iter().try_for_each(|saved| self.mapping.save(saved))?;
        let mut summary = json(&findings, &paths);
        let unchecked = people.unchecked_columns().iter().filter(|column| !column.is_third_party);
        summary["unchecked_columns"] = unchecked.map(|column| column.name.as_str()).collect();
        summary["time_column"] = people.time_column().into();
        output.show(self.text(&findings, &mapping, &paths), summary)?;
        Ok(match findings.wrongful {
            0 if findings.unjudged > 0 || findings.rows() == 0 => exit::ALARM,
            0 => exit::OK,
            _ => exit::DENIED,
        })
    }

    async fn load_mapping(&self, session: &Session) -> Result<Mapping, CommandError> {
        let mut mapping = self.mapping.load_to_check(self.purpose.as_ref(), session).await?;
        mapping.time_column = self.time_column.clone().or(mapping.time_column);
        mapping.date_format = self.date_format.or(mapping.date_format);
        mapping.time_zone = self.time_zone.clone().or(mapping.time_zone);
        set_conditions(&mut mapping.only_if, &self.only_if);
        Ok(mapping)
    }

    /// Creates the output files with the log's permissions. A stream has no `mode`.
    fn targets(
        &self,
        extension: Option<&str>,
        mode: Option<u32>,
    ) -> Result<([PathBuf; 2], [Target; 2]), CommandError> {
        let path = |chosen: &Option<PathBuf>, name: &str| match (chosen, mode) {
            (Some(path), _) => path.clone(),
            (None, Some(_)) => sibling_path(&self.file, name, extension),
            (None, None) => Path::new(name).with_extension(extension.unwrap_or("csv")),
        };
        let paths = [path(&self.wrongful, "wrongful"), path(&self.unjudged, "unjudged")];
        let [wrongful, unjudged] = &paths;
        if paths.iter().any(|path| is_pipe(path)) || is_same_file(wrongful, unjudged) {
            return Err(CommandError::usage("--wrongful and --unjudged each need their own file"));
        }
        self.mapping.check_outputs(&self.file, &[wrongful, unjudged])?;
        let create = |path| Target::create(path, self.force, mode.unwrap_or(0o666));
        let targets = [create(wrongful)?, create(unjudged)?];
        Ok((paths, targets))
    }

    fn text(
        &self,
        findings: &Findings,
        mapping: &Mapping,
        [wrongful, unjudged]: &[PathBuf; 2],
    ) -> String {
        let mut text = findings.headline();
        let mut line = |line: String| {
            // Writing to a string cannot fail.
            let _ = write!(text, "\n{line}");
        };
        if let Some([first, last]) = findings.period() {
            line(format!("  the log covers {} to {}", day(&first), day(&last)));
        }
        findings.remarks().iter().for_each(|remark| line(format!("  {remark}")));
        if findings.wrongful > 0 {
            line(format!("wrongful rows: {}", wrongful.display()));
            for ((label, _), count) in LATENESS.iter().zip(findings.lateness) {
                line(format!("  {label:<14}{:>10}", group_digits(count)));
            }
            match &self.by {
                Some(column) => {
                    line(format!("worst by {}:", escaped(column)));
                    for (name, counts) in findings.worst_groups(WORST_GROUPS) {
                        line(format!("  {}: {}", escaped(name), counts.share()));
                    }
                }
                None => line("pass --by NAME to rank senders or campaigns".to_owned()),
            }
        }
        if findings.unjudged > 0 {
            let rows = pluralize(findings.unjudged, "row");
            line(format!("{rows} could not be judged: {}", unjudged.display()));
        }
        for (first, count) in &findings.problems {
            line(format!(
                "  {}, from line {}: {}",
                group_digits(*count),
                first.line,
                first.message
            ));
        }
        let has = |reason: &str| findings.problems.iter().any(|(first, _)| first.reason == reason);
        if has("TIME_UNCERTAIN") && mapping.time_zone.is_none() {
            line("if the log has local times, pass --time-zone".to_owned());
        }
        if has("OPT_OUT_UNDATED") {
            line(
                "load lists with times of day, and pass --time-zone to the load if they are local"
                    .to_owned(),
            );
        }
        for warning in findings.warnings.as_slice() {
            line(format!("warning: {} ({})", warning.message, warning.reason));
        }
        text
    }
}

struct Audit<'a> {
    client: &'a Client,
    purpose: &'a str,
    bar: &'a ProgressBar,
}

impl Audit<'_> {
    /// Judges all rows and writes them to the targets, starting with the headers in `rows`.
    async fn run(
        &self,
        mut reader: LogReader,
        mut rows: AuditedRows,
        targets: &[Target; 2],
        findings: &mut Findings,
    ) -> Result<ScrubReader, CommandError> {
        let (sender, mut batches) = mpsc::channel(1);
        let reading = spawn_blocking(move || {
            while let Some(batch) = reader.next()?
                && sender.blocking_send(batch).is_ok()
            {}
            Ok::<_, io::Error>(reader.people)
        });
        let answered = stream::poll_fn(|context| batches.poll_recv(context)).enumerate().map(
            |(index, batch)| {
                tokio::spawn(look_up(
                    self.client.clone(),
                    self.purpose.to_owned(),
                    batch,
                    index == 0,
                ))
            },
        );
        let mut answered = pin!(answered.buffered(MAX_IN_FLIGHT));
        while let Some(result) = answered.next().await {
            let (batch, response) = result.map_err(io::Error::from)??;
            findings.add(batch, response, &mut rows);
            let AuditedRows { wrongful, unjudged } = mem::take(&mut rows);
            let [first, second] = targets.each_ref().map(|target| Arc::clone(&target.file));
            let write = move || (&*first).write_all(&wrongful).and((&*second).write_all(&unjudged));
            let written = spawn_blocking(write).await.map_err(io::Error::from)?;
            written
                .map_err(|error| CommandError::other(format!("cannot write the rows: {error}")))?;
            self.bar.set_message(format!("{} rows", group_digits(findings.rows())));
        }
        let read = reading.await.map_err(io::Error::from)?;
        read.map_err(|error| CommandError::data(format!("cannot read the log: {error}")))
    }
}

/// Asks for the periods of a batch's subjects. The first request is sent even if it has none.
async fn look_up(
    client: Client,
    purpose: String,
    mut batch: LogBatch,
    is_first: bool,
) -> Result<(LogBatch, ListOptOutPeriodsResponse), Error> {
    let subjects = mem::take(&mut batch.subjects);
    if subjects.is_empty() && !is_first {
        return Ok((batch, ListOptOutPeriodsResponse::default()));
    }
    let request = ListOptOutPeriodsRequest { purpose, subjects, ..Default::default() };
    let response = within_rate_limit(|| client.opt_out_periods(request.clone())).await?;
    Ok((batch, response))
}

fn json(findings: &Findings, [wrongful, unjudged]: &[PathBuf; 2]) -> Value {
    let lateness = LATENESS.iter().zip(findings.lateness);
    let lateness = lateness.map(|((label, _), rows)| json!({ "delay": label, "rows": rows }));
    let worst = findings.worst_groups(WORST_GROUPS).into_iter().map(
        |(name, counts)| json!({ "name": name, "rows": counts.rows, "wrongful": counts.wrongful }),
    );
    let problems = findings.problems.iter().map(|(first, rows)| {
        let (reason, message, line) = (&first.reason, &first.message, first.line);
        json!({ "reason": reason, "message": message, "first_line": line, "rows": rows })
    });
    let warnings = findings.warnings.as_slice().iter().map(|warning| warning.message.clone());
    let period = findings.period();
    json!({
        "rows": findings.rows(),
        "wrongful": findings.wrongful,
        "clean": findings.clean,
        "in_grace": findings.in_grace,
        "unjudged": findings.unjudged,
        "skipped": findings.skipped,
        "first_day": period.map(|[first, _]| day(&first)),
        "last_day": period.map(|[_, last]| day(&last)),
        "longest_delay_ms": findings.longest_delay_ms,
        "lateness": lateness.collect::<Value>(),
        "worst": worst.collect::<Value>(),
        "problems": problems.collect::<Value>(),
        "notes": findings.remarks().into_iter().chain(warnings).collect::<Value>(),
        "wrongful_file": wrongful.display().to_string(),
        "unjudged_file": unjudged.display().to_string(),
    })
}
