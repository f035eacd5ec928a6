//! Streams the rows of an input file to the cluster.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
};

use futures::stream;
use refrain::{
    client::{Client, Error, Import, ImportStep, TaggedRow},
    proto::v1::ImportHeader,
};
use refrain_lists::{Line, RejectedRow, Table, TableError};
use tokio::sync::mpsc;

use super::report::RowReport;

const READ_AHEAD: usize = 2_000;

/// Number of row hashes to keep. It must exceed 1,000, the most rows that the client reads beyond a
/// committed step.
const RECENT_HASHES: usize = 2_000;

pub struct ImportOutcome {
    /// The cluster's import summary, or the error that interrupted the import.
    pub import: Result<Import, Error>,
    /// The error that prevented reading the input to the end, if any.
    pub read_error: Option<TableError>,
}

/// Imports `table` from the beginning, skipping rows that an earlier run already imported.
///
/// Any row that is rejected, either locally or by the cluster, is added to `report`. After each
/// batch of rows is committed, `on_step` is called with the SHA-256 of the file up to and including
/// the batch's last row.
pub async fn send(
    client: &Client,
    header: ImportHeader,
    table: Table,
    report: &RefCell<RowReport>,
    mut on_step: impl FnMut(&ImportStep, Option<[u8; 32]>),
) -> ImportOutcome {
    let read_error = Cell::new(None);
    // The hash of the file up to each recent row, newest first, and the number of rows read.
    let hashes = RefCell::new((VecDeque::new(), 0_u64));
    let rows = stream::unfold(spawn_reader(table), |mut receiver| async {
        loop {
            match receiver.recv().await? {
                Ok((line, sha256)) => {
                    let Some((tag, row)) = report.borrow_mut().record_line(line) else {
                        continue;
                    };
                    let (recent, read) = &mut *hashes.borrow_mut();
                    recent.truncate(RECENT_HASHES - 1);
                    recent.push_front(sha256);
                    *read += 1;
                    return Some((TaggedRow { tag, row }, receiver));
                }
                Err(error) => {
                    read_error.set(Some(error));
                    return None;
                }
            }
        }
    });
    let on_step = |step: &ImportStep| {
        for rejected in rejected_rows(step) {
            report.borrow_mut().add(rejected);
        }
        let (recent, read) = &*hashes.borrow();
        let age = usize::try_from(read - step.next_row).ok();
        on_step(step, age.and_then(|age| recent.get(age).copied()));
    };
    let import = client.import_pipelined(header, rows, on_step, |_| {}).await;
    ImportOutcome {
        import,
        read_error: read_error.take(),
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

/// A parsed line, and the SHA-256 of the file up to the end of that line.
type HashedLine = Result<(Line, [u8; 32]), TableError>;

/// Reads the table on a blocking thread, because reading from a disk or pipe can block.
fn spawn_reader(mut table: Table) -> mpsc::Receiver<HashedLine> {
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    tokio::task::spawn_blocking(move || {
        while let Some(line) = table.next().transpose() {
            let failed = line.is_err();
            let sha256 = table.sha256();
            if sender
                .blocking_send(line.map(|line| (line, sha256)))
                .is_err()
                || failed
            {
                return;
            }
        }
    });
    receiver
}
