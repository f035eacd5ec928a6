//! Streams the rows of an input file to the cluster.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeSet, VecDeque},
    io,
};

use futures::stream;
use refrain_base::limits::MAX_PURPOSES;
use refrain_client::{Client, Error, Import, ImportStep, TaggedResult};
use refrain_lists::{Line, Question, RejectedRow, Table, TableError};
use refrain_proto::v1::ImportHeader;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::report::RowReport;

const READ_AHEAD: usize = 2_000;

/// Number of row hashes to keep. It must exceed 2,000, the most rows that the client reads beyond a
/// committed step.
const RECENT_HASHES: usize = 3_000;

pub struct ImportOutcome {
    /// The cluster's import summary, or the error that interrupted the import.
    pub import: Result<Import, Error>,
    /// Whether this run or an earlier one is known to have imported rows.
    pub has_rows: bool,
    /// The error that prevented reading the input to the end, if any.
    pub read_error: Option<TableError>,
    /// The questions that are open at the end of the input.
    pub questions: Vec<Question>,
    /// See [`Table::date_question`].
    pub date_question: Option<Question>,
    /// Whether a row has no time.
    pub has_undated_rows: bool,
    /// The purposes of a complete import's rows, up to the maximum that a cluster can have.
    pub purposes: BTreeSet<String>,
}

/// Imports `table` from the beginning, skipping the rows before `first_unreported` that an
/// earlier run already imported.
///
/// Any row that is rejected, either locally or by the cluster, is added to `report`. After each
/// batch of rows is committed, `on_step` is called with the results of its rows and the SHA-256
/// of the file up to and including its last row.
pub async fn send(
    client: &Client,
    header: ImportHeader,
    first_unreported: u64,
    is_complete: bool,
    table: Table,
    report: &RefCell<RowReport>,
    mut on_step: impl FnMut(&ImportStep, &[TaggedResult], Option<[u8; 32]>),
) -> ImportOutcome {
    // A reader that stops without its last message has not reached the end of the input.
    let interrupted = TableError::Unreadable(io::ErrorKind::UnexpectedEof.into());
    let end = Cell::new((Some(interrupted), None));
    // The hash of the file up to each recent row, newest first, and the number of rows read.
    let hashes = RefCell::new((VecDeque::new(), 0_u64));
    let has_undated_rows = Cell::new(false);
    let purposes = RefCell::new(BTreeSet::new());
    report.borrow_mut().is_named_bounces = header.list.to_lowercase().contains("bounce");
    let rows = stream::unfold(spawn_reader(table, Table::hasher), |mut receiver| async {
        loop {
            match receiver.recv().await? {
                Read::Line(line, sha256) => {
                    let Some(row) = report.borrow_mut().record_line(line) else {
                        continue;
                    };
                    has_undated_rows
                        .set(has_undated_rows.get() || row.0.row.expressed_at.is_none());
                    if is_complete && purposes.borrow().len() <= MAX_PURPOSES {
                        purposes.borrow_mut().extend(row.0.row.purposes.iter().cloned());
                    }
                    let (recent, read) = &mut *hashes.borrow_mut();
                    recent.truncate(RECENT_HASHES - 1);
                    recent.push_front(sha256);
                    *read += 1;
                    return Some((row, receiver));
                }
                Read::End(error, date_question) => {
                    end.set((error, date_question));
                    return None;
                }
            }
        }
    });
    let mut has_rows = first_unreported > 0;
    let on_step = |step: &ImportStep, results: &[TaggedResult]| {
        has_rows |= step.next_row > 0;
        report.borrow_mut().add_step(rejected_rows(step));
        let (recent, read) = &*hashes.borrow();
        let age = usize::try_from(read - step.next_row).ok();
        let state: Option<&Sha256> = age.and_then(|age| recent.get(age));
        on_step(step, results, state.map(|state| state.clone().finalize().into()));
    };
    let import =
        Box::pin(client.import_from(first_unreported, is_complete, header, rows, on_step)).await;
    let (error, date_question) = end.take();
    let (read_error, questions) = match error {
        Some(TableError::Ambiguous(questions)) => (None, questions),
        error => (error, Vec::new()),
    };
    ImportOutcome {
        import,
        has_rows,
        read_error,
        questions,
        date_question,
        has_undated_rows: has_undated_rows.get(),
        purposes: purposes.take(),
    }
}

/// Returns the rows that the cluster rejected in `step`, with their line numbers.
pub fn rejected_rows(step: &ImportStep) -> impl Iterator<Item = RejectedRow> + '_ {
    step.refused.iter().map(|row| RejectedRow {
        line: row.tag,
        reason: row.reason.clone(),
        message: row.message.clone(),
    })
}

pub enum Read<T> {
    /// A parsed line, and the result of `inspect` after that line.
    Line(Line, T),
    /// The last message, with any error and the question about unread dates.
    End(Option<TableError>, Option<Question>),
}

/// Reads the table on a blocking thread, because reading from a disk or pipe can block.
pub fn spawn_reader<T: Send + 'static>(
    mut table: Table,
    inspect: impl Fn(&Table) -> T + Send + 'static,
) -> mpsc::Receiver<Read<T>> {
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    tokio::task::spawn_blocking(move || {
        let error = loop {
            match table.next() {
                Ok(Some(line)) => sender.blocking_send(Read::Line(line, inspect(&table))).ok()?,
                end => break end.err(),
            }
        };
        sender.blocking_send(Read::End(error, table.date_question())).ok()
    });
    receiver
}
