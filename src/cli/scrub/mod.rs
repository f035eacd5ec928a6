//! `refrain scrub`: takes the people who must not be used out of a list.

mod asking;
mod summary;
pub mod targets;

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read},
    os::unix::fs::MetadataExt as _,
    path::PathBuf,
    pin::pin,
};

use clap::Args;
use futures::{StreamExt as _, stream};
use indicatif::{ProgressBar, ProgressDrawTarget};
use refrain::proto::v1::CheckRequest;
use refrain_command::target::is_pipe;
use refrain_table::{
    Asked, People, Row,
    sorted::{AT_ONCE, Counts, Sorted},
};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, spawn_blocking},
};

use self::{summary::Summary, targets::Targets};
use super::{
    import::report::Report,
    program::{CallerArgs, Ended, Failure, Session, TableArgs, exit, grouped, progress, stopped},
};

/// Questions under way at a time, each about up to [`AT_ONCE`] rows.
const IN_FLIGHT: usize = 4;

const ABOUT: &str = "\
Takes the people who must not be used out of a list, such as before a campaign.

Give the list as you have it, in any form that `refrain import` reads. The rows that may be used go to FILE.allowed.csv as they are, byte for byte; the \
others to FILE.denied.csv, with the reason in two more columns. A row that isn't understood goes to neither, and is reported: the exit status is \
then 65. So it is if one of its identifiers can't be used and no other is out. All identifiers of a row are asked about together, and the strictest answer \
counts.

Every file appears when all rows are answered, or not at all. Rows of JSON Lines on standard input are answered as they come, so that it filters a queue.";

#[derive(Debug, Args)]
#[command(about = "Takes the people who must not be used out of a list, such as before a campaign", long_about = ABOUT)]
pub struct ScrubArgs {
    /// The list; `-` for standard input
    #[arg(value_name = "FILE.csv")]
    file: PathBuf,

    /// What the list is for, such as marketing.email
    #[arg(long, value_name = "PURPOSE")]
    purpose: String,

    #[command(flatten)]
    table: TableArgs,

    /// Where the rows go that may be used; `-` for standard output [default: FILE.allowed.csv; of standard input, standard output]
    #[arg(long, value_name = "FILE")]
    allowed: Option<PathBuf>,

    /// Where the others go, with the reason; `-` for standard output [default: FILE.denied.csv; of standard input, nowhere]
    #[arg(long, value_name = "FILE")]
    denied: Option<PathBuf>,

    /// Write all rows that aren't understood to this file, as CSV: line, reason, message
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// Replace files that are there already
    #[arg(long)]
    force: bool,

    /// Where all people of the list are, as with `refrain check --region`: EU, a country such as DE, or a part of one such as US-CA [default: unknown, for which
    /// the strictest default counts]
    #[arg(long, value_name = "REGION", default_value = "")]
    people_in: String,

    #[command(flatten)]
    caller: CallerArgs,
}

impl ScrubArgs {
    pub async fn run(self, session: &Session) -> Ended {
        let output = &session.output;
        let unreadable = Failure::file("read", &self.file);
        let (from, size, mode): (Box<dyn Read + Send>, _, _) = if is_pipe(&self.file) {
            (Box::new(io::stdin()), None, None)
        } else {
            let file = File::open(&self.file).map_err(&unreadable)?;
            let about = file.metadata().map_err(&unreadable)?;
            // A pipe with a name has no size, and no files belong beside it.
            let is_file = about.is_file();
            let (size, mode) = (about.len(), about.mode());
            let file = Box::new(file);
            (file, is_file.then_some(size), is_file.then_some(mode))
        };
        let bar = progress("scrubbing", size);
        let asked = Asked {
            purposes: vec![self.purpose.clone()],
            columns: self.table.column.clone(),
            country: self.table.region,
            ..Asked::default()
        };
        let people = People::open(bar.wrap_read(from), asked).map_err(|why| {
            Failure::data(format!("{}: {why}", self.name())).advise("see `refrain scrub --help`")
        })?;
        for note in people.notes() {
            output.note(note);
        }
        // Without it, a signal would leave unfinished files behind.
        let stopped = stopped()?;
        let targets = self.targets(people.is_sheet(), mode)?;
        // The bar would end up among rows that a terminal shows.
        if !(targets.have_pipe() && io::stdout().is_terminal()) {
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        let mut report = Report::to(targets.report()?)?;
        let mut counts = Counts::default();
        let sorted = tokio::select! {
            sorted = self.sort(session, people, &targets, &mut report, &mut counts, &bar) => sorted,
            () = stopped => Err(Failure::other("interrupted")),
        };
        bar.finish_and_clear();
        let status = if counts.refused == 0 {
            exit::OK
        } else {
            exit::DATA
        };
        match sorted {
            Ok(true) => {}
            Ok(false) if !targets.have_file() => return Ok(status),
            Ok(false) => {
                let message = "nobody reads standard output any more";
                return Err(targets.broken_off(Failure::other(message)));
            }
            Err(failure) => return Err(targets.broken_off(failure)),
        }
        report.finish()?;
        let summary = Summary::of(&counts, &report, &targets, output.paint);
        let beside_rows = targets.have_pipe();
        targets.finish()?;
        summary.show(output, beside_rows)?;
        Ok(status)
    }

    fn name(&self) -> String {
        if is_pipe(&self.file) {
            "standard input".to_owned()
        } else {
            self.file.display().to_string()
        }
    }

    /// Asks about everybody, and writes all rows in their order. False if nobody reads them any more.
    async fn sort(
        &self,
        session: &Session,
        mut people: People<'static>,
        targets: &Targets,
        report: &mut Report,
        counts: &mut Counts,
        bar: &ProgressBar,
    ) -> Result<bool, Failure> {
        let question = CheckRequest {
            purpose: self.purpose.clone(),
            service: self.caller.service.clone(),
            schema_version: self.caller.schema_version,
            region: self.people_in.clone(),
            ..CheckRequest::default()
        };
        let form = people.form();
        let above = people.above();
        let (rows, reader) = read(people, above.rows);
        let begin = Sorted {
            allowed: above.as_it_is,
            denied: above.with_more,
            ..Sorted::default()
        };
        let batches = stream::unfold(rows, |mut rows| async {
            let mut batch = Vec::new();
            // What is there: a queue may be quiet for long.
            let count = rows.recv_many(&mut batch, AT_ONCE).await;
            (count > 0).then_some((batch, rows))
        });
        // Tasks of their own, so that no answer is late because the rows before it are written slowly.
        let sorted = batches.map(|rows| {
            let client = session.client.clone();
            tokio::spawn(asking::sort(client, question.clone(), form, rows))
        });
        let mut sorted = pin!(sorted.buffered(IN_FLIGHT));
        let mut next = begin;
        loop {
            counts.add(&next.counts);
            for refused in std::mem::take(&mut next.refused) {
                report.add(refused);
            }
            match targets.write(next).await {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(false),
                written => written
                    .map_err(|error| Failure::other(format!("cannot write the rows: {error}")))?,
            }
            bar.set_message(format!("{} rows", grouped(counts.rows())));
            let Some(part) = sorted.next().await else {
                break;
            };
            next = part.map_err(io::Error::from)??;
        }
        let whole = reader.await.map_err(io::Error::from)?;
        whole.map_err(|error| {
            Failure::data(format!(
                "{} could not be read to its end: {error}",
                self.name()
            ))
        })?;
        Ok(true)
    }
}

/// Reads in a thread that may wait for the disk or a pipe.
fn read(
    mut people: People<'static>,
    first: Vec<Row>,
) -> (mpsc::Receiver<Row>, JoinHandle<io::Result<()>>) {
    let (to, from) = mpsc::channel(AT_ONCE);
    let reader = spawn_blocking(move || {
        let mut first = first.into_iter();
        while let Some(row) = first
            .next()
            .map_or_else(|| people.next(), |it| Ok(Some(it)))?
        {
            if to.blocking_send(row).is_err() {
                break;
            }
        }
        Ok(())
    });
    (from, reader)
}
