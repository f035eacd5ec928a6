//! `refrain audit export`: exports events as JSON Lines or CSV.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::PathBuf,
};

use clap::{Args, ValueEnum};
use futures::StreamExt as _;
use prost_types::Timestamp;
use refrain_cli_client::{
    CommandError, CommandResult, EventArgs, Session, SubjectArgs, exit, group_digits, pluralize,
    revision, sanitize_line, time,
};
use refrain_lists::events;
use refrain_proto::v1::{Event, ExportRequest, ExportResponse};
use serde_json::json;

use crate::event;

/// Export all events in order, including administrative events
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Write to this file, which must not already exist [default: standard output]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "jsonl")]
    format: ExportFormat,

    #[command(flatten)]
    events: EventArgs,

    /// Only export events before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    until: Option<Timestamp>,

    /// Only export this service's writes, overrides and violations
    #[arg(long, value_name = "NAME", default_value_t)]
    of_service: String,

    /// Start at this revision, for example to resume an interrupted export
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    from_revision: u64,

    #[command(flatten)]
    subject: SubjectArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ExportFormat {
    /// JSON Lines, one event per line
    Jsonl,
    /// CSV with a header row, one event per row
    Csv,
}

impl ExportArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = ExportRequest {
            namespace: self.events.of_namespace,
            since: self.events.since,
            until: self.until,
            identifiers: self.subject.optional_identifiers()?,
            service: self.of_service,
            from_revision: self.from_revision,
        };
        let to_file = self.to.is_some();
        let mut export = AuditExport::create(self.to, self.format, self.from_revision)?;
        let mut chunks = session.client.export(request);
        while let Some(chunk) = chunks.next().await {
            let written = match chunk {
                Ok(chunk) => export.write(&chunk).map_err(CommandError::from),
                Err(error) => Err(error.into()),
            };
            if let Err(failure) = written {
                return Err(export.abort(failure));
            }
        }
        if !to_file {
            return Ok(exit::OK);
        }
        let (events, next) = (export.events, export.next);
        let text = format!(
            "{} written; use `--from-revision {next}` to export later events.",
            pluralize(events, "event")
        );
        session.output.show(text, json!({ "events": events, "next_revision": next }))
    }
}

/// An export in progress. The counters cover only chunks that were written completely.
struct AuditExport {
    writer: EventWriter,
    file: Option<(PathBuf, File)>,
    from: u64,
    /// Revision at which the next chunk starts.
    next: u64,
    events: u64,
    bytes: u64,
}

impl AuditExport {
    fn create(to: Option<PathBuf>, format: ExportFormat, from: u64) -> Result<Self, CommandError> {
        let (sink, file): (Box<dyn Write>, _) = match to {
            None => (Box::new(BufWriter::new(io::stdout())), None),
            Some(path) => {
                let created =
                    File::create_new(&path).and_then(|file| Ok((file.try_clone()?, file)));
                let (sink, file) = created.map_err(CommandError::file("write", &path))?;
                (Box::new(BufWriter::new(sink)), Some((path, file)))
            }
        };
        Ok(Self {
            writer: EventWriter::create(sink, format)?,
            file,
            from,
            next: from,
            events: 0,
            bytes: 0,
        })
    }

    /// Writes a chunk of events and flushes it, then advances the counters.
    fn write(&mut self, chunk: &ExportResponse) -> io::Result<()> {
        for event in &chunk.events {
            self.writer.write(event)?;
        }
        self.writer.flush()?;
        if let Some((_, file)) = &self.file {
            self.bytes = file.metadata()?.len();
        }
        self.events += chunk.events.len() as u64;
        self.next = chunk.next_revision;
        Ok(())
    }

    /// Cleans up after a failed export so that it can be resumed, and adds advice to `failure`.
    ///
    /// Truncates the file to the last complete chunk, or removes it if it contains no events.
    fn abort(self, mut failure: CommandError) -> CommandError {
        // Dropping the writer flushes its buffer, which must happen before the file is truncated.
        drop(self.writer);
        let (events, next) = (group_digits(self.events), self.next);
        if next > self.from {
            failure = failure.advise(format!(
                "the export stopped after writing {events} events; to resume at revision {next}, \
                 use `--from-revision {next}`"
            ));
        }
        let Some((path, file)) = self.file else {
            return failure;
        };
        let cleanup = match self.events {
            0 => std::fs::remove_file(&path),
            _ => file.set_len(self.bytes),
        };
        match cleanup {
            Ok(()) => failure,
            Err(error) => failure.advise(format!(
                "cannot remove the partially written data from `{}`: {error}",
                path.display()
            )),
        }
    }
}

enum EventWriter {
    JsonLines(Box<dyn Write>),
    Csv(Box<csv::Writer<Box<dyn Write>>>),
}

impl EventWriter {
    fn create(sink: Box<dyn Write>, format: ExportFormat) -> io::Result<Self> {
        Ok(match format {
            ExportFormat::Jsonl => Self::JsonLines(sink),
            ExportFormat::Csv => {
                let mut table = csv::Writer::from_writer(sink);
                table.write_record(events::names())?;
                Self::Csv(Box::new(table))
            }
        })
    }

    fn write(&mut self, event: &Event) -> io::Result<()> {
        match self {
            Self::JsonLines(sink) => {
                writeln!(sink, "{}", sanitize_line(&event::as_json(event).to_string()))
            }
            Self::Csv(table) => Ok(table.write_record(events::row(event))?),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::JsonLines(sink) => sink.flush(),
            Self::Csv(table) => table.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(revisions: &[u64], next_revision: u64) -> ExportResponse {
        let event = |revision: &u64| Event { revision: *revision, ..Event::default() };
        ExportResponse {
            events: revisions.iter().map(event).collect(),
            next_revision,
            complete: false,
        }
    }

    /// Exports `chunks`, optionally appends `torn` to simulate a partial write, and then aborts the
    /// export. Returns the contents of the file after the abort, and the error message.
    fn abort_after(
        format: ExportFormat,
        chunks: &[ExportResponse],
        torn: Option<&str>,
    ) -> (Option<String>, String) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events");
        let mut export = AuditExport::create(Some(path.clone()), format, 5).unwrap();
        for chunk in chunks {
            export.write(chunk).unwrap();
        }
        if let Some(torn) = torn {
            let mut end = File::options().append(true).open(&path).unwrap();
            end.write_all(torn.as_bytes()).unwrap();
        }
        let failure = export.abort(CommandError::other("the disk is full"));
        (std::fs::read_to_string(&path).ok(), failure.text())
    }

    #[test]
    fn interrupted_export_keeps_complete_events_and_resume_revision() {
        let chunks = [chunk(&[5, 6], 8), chunk(&[9], 12)];
        for (format, first) in [(ExportFormat::Jsonl, 0), (ExportFormat::Csv, 1)] {
            for torn in [None, Some("half of")] {
                let (text, message) = abort_after(format, &chunks, torn);
                let text = text.unwrap();
                assert_eq!(text.lines().count(), 3 + first, "{text}");
                assert!(text.ends_with('\n'), "{text}");
                assert!(message.contains("`--from-revision 12`"), "{message}");
            }
        }
    }

    #[test]
    fn interrupted_export_without_events_leaves_no_file() {
        for format in [ExportFormat::Jsonl, ExportFormat::Csv] {
            let (text, message) = abort_after(format, &[], None);
            assert_eq!(text, None);
            assert!(!message.contains("--from-revision"), "{message}");
            // The server scanned many revisions, but no event matched the filter.
            let (text, message) = abort_after(format, &[chunk(&[], 4_101)], Some("half of"));
            assert_eq!(text, None);
            assert!(message.contains("`--from-revision 4101`"), "{message}");
        }
    }

    #[test]
    fn csv_export_escapes_spreadsheet_formulas() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.csv");
        let mut export = AuditExport::create(Some(path.clone()), ExportFormat::Csv, 0).unwrap();
        let event = Event {
            revision: 7,
            principal: "=HYPERLINK(\"http://example.com\")".to_owned(),
            service: "-1.5".to_owned(),
            proposed_by: "@SUM(A1)".to_owned(),
            ..Event::default()
        };
        let chunk = ExportResponse { events: vec![event], ..ExportResponse::default() };
        export.write(&chunk).unwrap();
        let mut table = csv::Reader::from_path(&path).unwrap();
        let row = table.records().next().unwrap().unwrap();
        assert_eq!(&row[0], "7");
        assert!(row.iter().all(|cell| !cell.starts_with(['=', '+', '-', '@'])), "{row:?}");
        assert!(row.iter().any(|cell| cell == "'-1.5"), "{row:?}");
    }

    /// Writer that fails with `StorageFull` after the given number of bytes.
    struct FullDisk(usize);

    impl Write for FullDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let written = bytes.len().min(self.0);
            self.0 -= written;
            match written {
                0 => Err(io::ErrorKind::StorageFull.into()),
                written => Ok(written),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn unwritten_events_are_not_counted() {
        let mut export = AuditExport {
            writer: EventWriter::JsonLines(Box::new(BufWriter::new(FullDisk(1_000)))),
            file: None,
            from: 0,
            next: 0,
            events: 0,
            bytes: 0,
        };
        let mut chunks = (1..100).map(|at| chunk(&[at], at + 1));
        assert!(chunks.any(|chunk| export.write(&chunk).is_err()));
        assert!(export.events > 0);
        assert_eq!(export.next, export.events + 1);
        let next = format!("`--from-revision {}`", export.next);
        let failure = export.abort(CommandError::other("full"));
        assert!(failure.text().contains(&next), "{}", failure.text());
    }
}
