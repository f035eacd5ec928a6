//! `refrain audit export`: the events, as lines of JSON or as a table for other programs.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::PathBuf,
};

use clap::{Args, Subcommand, ValueEnum};
use futures::StreamExt as _;
use prost_types::Timestamp;
use refrain::proto::v1::{Event, ExportRequest, ExportResponse};
use refrain_table::events;
use serde_json::json;

use crate::cli::program::{
    Ended, EventArgs, Failure, Session, SubjectArgs, counted, event, exit, foreign, grouped,
    revision, time,
};

#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// Writes all events up to now in their order, those of administration included
    Export(ExportArgs),
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Write to this file, which must not exist yet [default: standard output]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,

    /// The format
    #[arg(long, value_name = "FORM", default_value = "jsonl")]
    format: Form,

    #[command(flatten)]
    events: EventArgs,

    /// Only events before then
    #[arg(long, value_name = "TIME", value_parser = time::since)]
    until: Option<Timestamp>,

    /// Only events of this service: changes that it sent, overrides for it, violations of it
    #[arg(long, value_name = "NAME", default_value_t)]
    of_service: String,

    /// Start at this revision, to continue an export that was interrupted
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    from_revision: u64,

    #[command(flatten)]
    subject: SubjectArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Form {
    /// One event a line, as JSON
    Jsonl,
    /// One event a row, after a row of names
    Csv,
}

impl AuditCommand {
    pub async fn run(self, session: &Session) -> Ended {
        let Self::Export(args) = self;
        let request = ExportRequest {
            namespace: args.events.of_namespace,
            since: args.events.since,
            until: args.until,
            identifiers: args.subject.given()?,
            service: args.of_service,
            from_revision: args.from_revision,
        };
        let to_file = args.to.is_some();
        let mut export = Export::begin(args.to, args.format, args.from_revision)?;
        let mut pieces = session.client.export(request);
        while let Some(piece) = pieces.next().await {
            let written = match piece {
                Ok(piece) => export.write(&piece).map_err(Failure::from),
                Err(error) => Err(error.into()),
            };
            if let Err(failure) = written {
                return Err(export.broken_off(failure));
            }
        }
        if !to_file {
            return Ok(exit::OK);
        }
        let (events, next) = (export.events, export.next);
        let text = format!(
            "{} written; `--from-revision {next}` exports those after them.",
            counted(events, "event")
        );
        session
            .output
            .show(text, json!({ "events": events, "next_revision": next }))
    }
}

/// An export under way. Its counts are as of the last complete piece.
struct Export {
    sheet: Sheet,
    file: Option<(PathBuf, File)>,
    from: u64,
    /// Where the next piece starts.
    next: u64,
    events: u64,
    bytes: u64,
}

impl Export {
    fn begin(to: Option<PathBuf>, form: Form, from: u64) -> Result<Self, Failure> {
        let (sink, file): (Box<dyn Write>, _) = match to {
            None => (Box::new(BufWriter::new(io::stdout())), None),
            Some(path) => {
                let created =
                    File::create_new(&path).and_then(|file| Ok((file.try_clone()?, file)));
                let (sink, file) = created.map_err(Failure::file("write", &path))?;
                (Box::new(BufWriter::new(sink)), Some((path, file)))
            }
        };
        Ok(Self {
            sheet: Sheet::begin(sink, form)?,
            file,
            from,
            next: from,
            events: 0,
            bytes: 0,
        })
    }

    /// Writes a piece, all the way to the file.
    fn write(&mut self, piece: &ExportResponse) -> io::Result<()> {
        for event in &piece.events {
            self.sheet.write(event)?;
        }
        self.sheet.flush()?;
        if let Some((_, file)) = &self.file {
            self.bytes = file.metadata()?.len();
        }
        self.events += piece.events.len() as u64;
        self.next = piece.next_revision;
        Ok(())
    }

    /// Removes what was written after the last complete piece, or a file without events, so that the export can be tried again.
    fn broken_off(self, mut failure: Failure) -> Failure {
        // This writes what is still buffered.
        drop(self.sheet);
        let (events, next) = (grouped(self.events), self.next);
        if next > self.from {
            failure = failure.advise(format!(
                "{events} events were written, whole up to revision {next}: `--from-revision {next}` continues after them"
            ));
        }
        let Some((path, file)) = self.file else {
            return failure;
        };
        let tidied = match self.events {
            0 => std::fs::remove_file(&path),
            _ => file.set_len(self.bytes),
        };
        match tidied {
            Ok(()) => failure,
            Err(error) => failure.advise(format!(
                "what is left of the last piece in `{}` cannot be removed: {error}",
                path.display()
            )),
        }
    }
}

enum Sheet {
    Lines(Box<dyn Write>),
    Table(Box<csv::Writer<Box<dyn Write>>>),
}

impl Sheet {
    fn begin(sink: Box<dyn Write>, form: Form) -> io::Result<Self> {
        Ok(match form {
            Form::Jsonl => Self::Lines(sink),
            Form::Csv => {
                let mut table = csv::Writer::from_writer(sink);
                table.write_record(events::names())?;
                Self::Table(Box::new(table))
            }
        })
    }

    fn write(&mut self, event: &Event) -> io::Result<()> {
        match self {
            Self::Lines(sink) => writeln!(sink, "{}", foreign(&event::as_json(event).to_string())),
            Self::Table(table) => Ok(table.write_record(events::row(event))?),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Lines(sink) => sink.flush(),
            Self::Table(table) => table.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(revisions: &[u64], next_revision: u64) -> ExportResponse {
        let event = |revision: &u64| Event {
            revision: *revision,
            ..Event::default()
        };
        ExportResponse {
            events: revisions.iter().map(event).collect(),
            next_revision,
            complete: false,
        }
    }

    /// What is left of a file when it breaks off behind these pieces, one of which is torn: what it holds, and what is said.
    fn left(form: Form, pieces: &[ExportResponse], torn: Option<&str>) -> (Option<String>, String) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("events");
        let mut export = Export::begin(Some(path.clone()), form, 5).unwrap();
        for piece in pieces {
            export.write(piece).unwrap();
        }
        if let Some(torn) = torn {
            let mut end = File::options().append(true).open(&path).unwrap();
            end.write_all(torn.as_bytes()).unwrap();
        }
        let failure = export.broken_off(Failure::other("the disk is full"));
        (std::fs::read_to_string(&path).ok(), failure.text())
    }

    #[test]
    fn interrupted_export_ends_with_a_whole_event_and_says_where_to_continue() {
        let pieces = [piece(&[5, 6], 8), piece(&[9], 12)];
        for (form, first) in [(Form::Jsonl, 0), (Form::Csv, 1)] {
            for torn in [None, Some("half of")] {
                let (text, said) = left(form, &pieces, torn);
                let text = text.unwrap();
                assert_eq!(text.lines().count(), 3 + first, "{text}");
                assert!(text.ends_with('\n'), "{text}");
                assert!(said.contains("`--from-revision 12`"), "{said}");
            }
        }
    }

    #[test]
    fn interrupted_export_without_events_leaves_no_file() {
        for form in [Form::Jsonl, Form::Csv] {
            let (text, said) = left(form, &[], None);
            assert_eq!(text, None);
            assert!(!said.contains("--from-revision"), "{said}");
            // Much was looked through, and nothing of it was wanted.
            let (text, said) = left(form, &[piece(&[], 4_101)], Some("half of"));
            assert_eq!(text, None);
            assert!(said.contains("`--from-revision 4101`"), "{said}");
        }
    }

    #[test]
    fn no_cell_of_a_table_is_a_formula() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("events.csv");
        let mut export = Export::begin(Some(path.clone()), Form::Csv, 0).unwrap();
        let event = Event {
            revision: 7,
            principal: "=HYPERLINK(\"http://example.com\")".to_owned(),
            service: "-1.5".to_owned(),
            proposed_by: "@SUM(A1)".to_owned(),
            ..Event::default()
        };
        let piece = ExportResponse {
            events: vec![event],
            ..ExportResponse::default()
        };
        export.write(&piece).unwrap();
        let mut table = csv::Reader::from_path(&path).unwrap();
        let row = table.records().next().unwrap().unwrap();
        assert_eq!(&row[0], "7");
        assert!(
            row.iter().all(|it| !it.starts_with(['=', '+', '-', '@'])),
            "{row:?}"
        );
        assert!(row.iter().any(|it| it == "'-1.5"), "{row:?}");
    }

    /// A disk with so much room.
    struct Full(usize);

    impl Write for Full {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let taken = bytes.len().min(self.0);
            self.0 -= taken;
            match taken {
                0 => Err(io::ErrorKind::StorageFull.into()),
                taken => Ok(taken),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn events_that_could_not_be_written_are_not_counted() {
        let mut export = Export {
            sheet: Sheet::Lines(Box::new(BufWriter::new(Full(1_000)))),
            file: None,
            from: 0,
            next: 0,
            events: 0,
            bytes: 0,
        };
        let mut pieces = (1..100).map(|at| piece(&[at], at + 1));
        assert!(pieces.any(|piece| export.write(&piece).is_err()));
        assert!(export.events > 0);
        assert_eq!(export.next, export.events + 1);
        let next = format!("`--from-revision {}`", export.next);
        let failure = export.broken_off(Failure::other("full"));
        assert!(failure.text().contains(&next), "{}", failure.text());
    }
}
