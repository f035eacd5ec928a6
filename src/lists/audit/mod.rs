//! Finds the rows of a send log that followed an opt-out.
//!
//! A [`LogReader`] reads the log in batches. The caller asks the cluster about each batch's new
//! people, and passes the batches to [`Findings`] in their original order.

pub(crate) mod columns;
mod findings;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    io, mem,
    sync::{Arc, OnceLock},
};

use refrain_proto::v1::{AuditedSubject, Identifier, OptOutPeriods};

pub use self::findings::{AuditedRows, DayCounts, Findings, GroupCounts, LATENESS};
use crate::{
    Input, Mapping, RawRow, RejectedRow, RowError, ScrubReader, ScrubRow, TableError,
    partition::ROWS_PER_BATCH,
    time::{self, Span, TimeError},
};

/// Maximum number of rows in a batch, and their maximum size in bytes.
const BATCH_ROWS: usize = 4_000;
const BATCH_BYTES: usize = 4 << 20;

/// Maximum number of people whose periods are kept for later rows.
const CACHED_SUBJECTS: usize = 200_000;

const NO_TIME: RowError = (
    "TIME_INVALID",
    "the time is missing or cannot be read; if another column has it, choose that with \
     --time-column",
);

/// A subject's periods, once the cluster has returned them.
type Answer = Arc<OnceLock<OptOutPeriods>>;

/// A row that has identifiers and a time.
struct Send {
    line: u64,
    raw: RawRow,
    time: Span,
    day: i64,
    group: String,
    /// `COLUMN=VALUE` of the kind of event, or empty.
    kind: String,
    answer: Answer,
    /// The problem with an identifier that is missing from the subject.
    identifier_error: Option<&'static str>,
}

enum LogRow {
    Send(Send),
    Unreadable(RejectedRow, RawRow),
    /// A row that fails a condition, with its `COLUMN=VALUE`.
    Skipped(String),
}

/// Consecutive rows of a log.
#[derive(Default)]
pub struct LogBatch {
    /// The subjects that no recent batch has had.
    pub subjects: Vec<AuditedSubject>,
    /// The place for the answer about each of `subjects`.
    answers: Vec<Answer>,
    rows: Vec<LogRow>,
}

pub struct LogReader {
    pub people: ScrubReader,
    mapping: Mapping,
    /// The rows above the header.
    leading: Vec<ScrubRow>,
    /// Two hashers, so that a key has 128 bits.
    hashers: [RandomState; 2],
    answers: HashMap<[u64; 2], Answer>,
    is_finished: bool,
}

impl LogReader {
    /// Opens a log, and returns the headers of the two output files. `group` is the column by
    /// which the findings are grouped.
    pub fn open(
        input: Input,
        mapping: &Mapping,
        group: Option<&str>,
    ) -> Result<(Self, AuditedRows), TableError> {
        let columns = columns::LogColumns::new(mapping, group);
        let mut people = ScrubReader::open_with(input, mapping, Some(columns))?;
        let above = people.preamble();
        let headers = AuditedRows {
            wrongful: above.with_added_columns,
            unjudged: above.with_rejection_columns,
        };
        let reader = Self {
            people,
            mapping: mapping.clone(),
            leading: above.rows,
            hashers: Default::default(),
            answers: HashMap::new(),
            is_finished: false,
        };
        Ok((reader, headers))
    }

    /// Returns the next batch, or `None` after the last one. There is at least one, so that the
    /// cluster validates the purpose of an empty log too.
    pub fn next(&mut self) -> io::Result<Option<LogBatch>> {
        if self.is_finished {
            return Ok(None);
        }
        let (mut batch, mut bytes) = (LogBatch::default(), 0);
        for row in mem::take(&mut self.leading) {
            bytes += self.add(row, &mut batch)?;
        }
        while batch.subjects.len() < ROWS_PER_BATCH
            && batch.rows.len() < BATCH_ROWS
            && bytes < BATCH_BYTES
        {
            let Some(row) = self.people.next()? else {
                self.is_finished = true;
                break;
            };
            bytes += self.add(row, &mut batch)?;
        }
        Ok(Some(batch))
    }

    /// Adds a row, and returns its size.
    fn add(&mut self, row: ScrubRow, batch: &mut LogBatch) -> io::Result<usize> {
        let cells = self.people.take_log_cells();
        let person = match row {
            ScrubRow::Comment => return Ok(0),
            ScrubRow::Person(_) if cells.is_skipped => {
                batch.rows.push(LogRow::Skipped(cells.kind));
                return Ok(0);
            }
            ScrubRow::Person(person) => person,
            // In a malformed row, the cell of the condition may be another one.
            ScrubRow::Rejected(row, _) if cells.is_skipped && row.reason.contains("IDENTIFIER") => {
                batch.rows.push(LogRow::Skipped(cells.kind));
                return Ok(0);
            }
            ScrubRow::Rejected(rejected, raw) => {
                let bytes = raw.bytes.len();
                batch.rows.push(LogRow::Unreadable(rejected, raw));
                return Ok(bytes);
            }
        };
        let (line, raw) = (person.line, person.raw);
        let bytes = raw.bytes.len();
        let (order, zone) = (self.mapping.date_format, self.mapping.time_zone.as_ref());
        let row = match time::parse_span(&cells.time, order, zone) {
            Ok(time) => LogRow::Send(Send {
                line,
                raw,
                time,
                day: time.day(zone),
                group: cells.group,
                kind: cells.kind,
                answer: self.answer(person.identifiers, batch),
                identifier_error: person.identifier_error,
            }),
            Err(TimeError::Order) if order.is_none() => {
                return Err(io::Error::other(format!(
                    "line {line} has a date such as 03/04/2026; choose day-first or month-first \
                     with --date-format"
                )));
            }
            Err(_) => LogRow::Unreadable(RejectedRow::new(line, NO_TIME), raw),
        };
        batch.rows.push(row);
        Ok(bytes)
    }

    /// Returns the place for a subject's periods, and adds a new subject to the batch.
    fn answer(&mut self, identifiers: Vec<Identifier>, batch: &mut LogBatch) -> Answer {
        if self.answers.len() == CACHED_SUBJECTS {
            self.answers.clear();
        }
        let key = self.hashers.each_ref().map(|hasher| hasher.hash_one(&identifiers));
        let answer = self.answers.entry(key).or_insert_with(|| {
            let answer = Answer::default();
            batch.subjects.push(AuditedSubject { identifiers });
            batch.answers.push(Arc::clone(&answer));
            answer
        });
        Arc::clone(answer)
    }
}
