//! Reads the rows of a list in batches, and checks each batch against the cluster.

use std::{io, mem, time::Duration};

use refrain_client::{Client, EncodedBatch, Error};
use refrain_lists::{
    RowFormat, ScrubReader, ScrubRow, SuppressionList, UncheckedColumn,
    partition::{PartitionedRows, ROWS_PER_BATCH, is_row_error},
};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, spawn_blocking},
    time::Instant,
};

use crate::rate_limit::wait_for_retry;

/// Consecutive rows, and one check for each person among them.
pub struct Batch {
    rows: Vec<ScrubRow>,
    checks: EncodedBatch,
}

impl Batch {
    fn new(checks: EncodedBatch) -> Self {
        let rows = Vec::with_capacity(ROWS_PER_BATCH);
        Self { rows, checks }
    }

    fn push(&mut self, mut row: ScrubRow) {
        if let ScrubRow::Person(person) = &mut row {
            self.checks.push(&mem::take(&mut person.identifiers));
        }
        self.rows.push(row);
    }

    /// Checks each row, and partitions the rows into three groups: allowed, denied and rejected.
    ///
    /// A row with an invalid identifier is rejected without affecting the other rows. A rate limit
    /// delays the batch for up to `max_delay`, and any other error fails it.
    pub async fn check(
        self,
        client: Client,
        form: RowFormat,
        max_delay: Duration,
    ) -> Result<PartitionedRows, Error> {
        let mut rows = self.rows.into_iter();
        let mut sorted = PartitionedRows::default();
        let count = rows.len();
        let deadline = Instant::now() + max_delay;
        while !self.checks.is_empty() {
            let checked = client.check_each(self.checks.clone(), |result| {
                let decision = match result {
                    Err(error) if is_row_error(error.reason()) => {
                        Err((error.reason().to_owned(), error.message().to_owned()))
                    }
                    result => Ok(result?),
                };
                sorted.add_next(&mut rows, decision, form);
                Ok(())
            });
            let Err(error) = checked.await else { break };
            // A retry would repeat the checks of the rows that are already partitioned.
            if rows.len() < count {
                return Err(error);
            }
            wait_for_retry(error, deadline).await?;
        }
        sorted.add_rest(rows);
        Ok(sorted)
    }
}

/// The input of a scrub.
pub struct Reader {
    pub people: ScrubReader,
    pub suppressed: Option<SuppressionList>,
    /// Whether the input can be idle for a long time, so that rows must not wait for a full batch.
    pub is_stream: bool,
    /// Called once for each unchecked column, before the first row that has it is checked.
    pub on_unchecked: Box<dyn Fn(&UncheckedColumn) + Send>,
}

impl Reader {
    /// Starts to read on blocking threads. `first` precedes the reader's rows, and each batch
    /// starts as a copy of `empty`.
    pub fn spawn(
        self,
        first: Vec<ScrubRow>,
        empty: EncodedBatch,
    ) -> (mpsc::Receiver<Batch>, JoinHandle<io::Result<Vec<UncheckedColumn>>>) {
        let (sender, batches) = mpsc::channel(1);
        let new_batch = move || Batch::new(empty.clone());
        if self.is_stream {
            let (row_sender, mut rows) = mpsc::channel(ROWS_PER_BATCH);
            tokio::spawn(async move {
                let mut waiting = Vec::new();
                while let Ok(slot) = sender.reserve().await
                    && rows.recv_many(&mut waiting, ROWS_PER_BATCH).await > 0
                {
                    let mut batch = new_batch();
                    waiting.drain(..).for_each(|row| batch.push(row));
                    slot.send(batch);
                }
            });
            let read = move || self.read(first, |row| row_sender.blocking_send(row).is_ok());
            return (batches, spawn_blocking(read));
        }
        let read = move || {
            let mut batch = new_batch();
            let read = self.read(first, |row| {
                batch.push(row);
                batch.rows.len() < ROWS_PER_BATCH
                    || sender.blocking_send(mem::replace(&mut batch, new_batch())).is_ok()
            });
            // The receiver is gone if the scrub has already failed.
            drop(sender.blocking_send(batch));
            read
        };
        (batches, spawn_blocking(read))
    }

    /// Calls `accept` with each row, until it returns `false`. Returns the unchecked columns.
    fn read(
        mut self,
        first: Vec<ScrubRow>,
        mut accept: impl FnMut(ScrubRow) -> bool,
    ) -> io::Result<Vec<UncheckedColumn>> {
        let (mut first, mut reported) = (first.into_iter(), 0);
        while let Some(mut row) =
            first.next().map_or_else(|| self.people.next(), |row| Ok(Some(row)))?
        {
            for column in &self.people.unchecked_columns()[reported..] {
                (self.on_unchecked)(column);
                reported += 1;
            }
            if let (ScrubRow::Person(person), Some(list)) = (&mut row, &self.suppressed) {
                person.look_up(list);
            }
            if !accept(row) {
                break;
            }
        }
        Ok(self.people.unchecked_columns().to_vec())
    }
}
