//! Bulk import of opt-outs from a stream of rows. Rows are sent in batches called steps, and each
//! step is acknowledged separately.

mod order;
mod pending;

use std::{future::ready, pin::pin, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use prost::Message as _;
use refrain_proto::v1::{
    CompleteImport, GetImportRequest, ImportEntriesRequest, ImportEntriesResponse, ImportEntry,
    ImportHeader, ImportOptOutsResponse, ImportRefusal, ImportRow, ImportRowResult,
};

use self::{order::StepOrder, pending::PendingSteps};
use super::{
    Client,
    encoded::EncodedCall,
    error::{Error, Outcome, SideEffect},
    settings::CallTimeouts,
};

/// Maximum number of rows per import step (one batch). The server lists at most this many rejected
/// rows in one response, so every rejected row is reported.
const STEP_ROWS: usize = 1_000;

/// Size in bytes at which a step (one batch of rows) is considered full. The last row may push the
/// step over this size, but the step stays well below the server's 4 MiB message limit.
const STEP_BYTES: usize = 1 << 20;

/// Maximum encoded size of a row in bytes.
const ROW_BYTES_MAX: usize = 256 << 10;

/// Timeout for a single attempt to commit a step.
const STEP_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);

/// An import row with a caller-defined tag, which identifies the row if it is rejected.
#[derive(Clone, PartialEq)]
pub struct TaggedRow {
    /// A caller-defined number, such as the row's line number in a file.
    pub tag: u64,
    /// The row to import.
    pub row: ImportRow,
}

/// The tag and the result of an applied row.
pub type TaggedResult = (u64, ImportRowResult);

/// An import row that the server rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportRefused {
    /// The tag that the caller assigned to the row.
    pub tag: u64,
    /// The zero-based index of the row within the import.
    pub row: u64,
    /// The stable, machine-readable reason, such as `PURPOSE_UNKNOWN`.
    pub reason: String,
    /// A description of the problem and how to fix it. Never contains an identifier.
    pub message: String,
}

/// The result of one import step.
///
/// By the time a step is passed to `on_step`, its opt-outs are durable and enforced by all gates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportStep {
    /// The number of rows in this step.
    pub rows: u64,
    /// The number of rows that produced an event.
    pub changed: u64,
    /// The number of rows that produced no event, because the list already had their opt-outs.
    pub unchanged: u64,
    /// The number of rows that were already imported, by an earlier run or by an attempt whose
    /// response was lost.
    pub skipped: u64,
    /// The rejected rows.
    pub refused: Vec<ImportRefused>,
    /// The index of the next row to import.
    pub next_row: u64,
    /// The revision after this step.
    pub revision: u64,
    /// The tag of the last row in this step.
    pub last_tag: u64,
}

/// The totals of a completed import.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Import {
    /// The ID of the import, which can be used to resume it.
    pub import_id: String,
    /// The number of rows read from the stream.
    pub rows: u64,
    /// The number of rows that produced an event.
    pub changed: u64,
    /// The number of rows that produced no event, because the list already had their opt-outs.
    pub unchanged: u64,
    /// The number of rows that were already imported.
    pub skipped: u64,
    /// The number of rejected rows.
    pub refused: u64,
    /// The index of the row at which the import would resume.
    pub next_row: u64,
    /// The revision after the last step, or 0 if every row was already imported.
    pub revision: u64,
}

/// The options of an import.
#[derive(Clone, Copy)]
struct Mode {
    /// Maximum number of steps in flight.
    in_flight: usize,
    /// The latest row at which the import may resume.
    latest_start: u64,
    is_complete: bool,
}

impl Mode {
    fn new(in_flight: usize) -> Self {
        Self { in_flight, latest_start: u64::MAX, is_complete: false }
    }
}

impl Client {
    /// Imports a stream of opt-outs in batches of up to 1,000 rows, called steps.
    ///
    /// Calls `on_step` for each step, in order, once the step is durable and enforced by all gates.
    /// The client keeps sending rows while gates apply earlier steps.
    ///
    /// To resume an import, pass its `import_id` and the same stream from the beginning. Rows that
    /// were already imported are skipped. If `import_id` is empty, a new ID is generated.
    pub async fn import(
        &self,
        header: ImportHeader,
        rows: impl Stream<Item = TaggedRow>,
        on_step: impl FnMut(&ImportStep),
    ) -> Result<Import, Error> {
        Box::pin(self.import_observed(header, rows, |_| {}, on_step)).await
    }

    /// Like [`Self::import`], for addresses that have bounced. Each row must have one identifier,
    /// and denies no other.
    pub async fn import_bounces(
        &self,
        header: ImportHeader,
        rows: impl Stream<Item = TaggedRow>,
        on_step: impl FnMut(&ImportStep),
    ) -> Result<Import, Error> {
        let rows = rows.map(|row| (row, true));
        Box::pin(self.import_steps(Mode::new(1), header, rows, |_, _| {}, on_step)).await
    }

    /// Returns whether [`Self::import_bounces`] is available in a namespace, which is true of every
    /// supported cluster. An empty name means the client's namespace.
    pub async fn accepts_bounces(&self, namespace: &str) -> Result<bool, Error> {
        let mut request =
            GetImportRequest { import_id: self.new_request_id(), namespace: namespace.to_owned() };
        self.set_namespace(&mut request.namespace);
        Ok(self.call(SideEffect::Read, request).await?.accepts_bounces)
    }

    /// Like [`Self::import`], but also calls `on_commit` as soon as each step is durable, possibly
    /// before all gates have applied it.
    ///
    /// A resumed import skips committed steps and does not report their rejected rows again. To
    /// avoid losing those rejections in an interruption, save them in `on_commit`.
    pub async fn import_observed(
        &self,
        header: ImportHeader,
        rows: impl Stream<Item = TaggedRow>,
        mut on_commit: impl FnMut(&ImportStep),
        on_step: impl FnMut(&ImportStep),
    ) -> Result<Import, Error> {
        let on_commit = |step: &ImportStep, _: &[TaggedResult]| on_commit(step);
        self.import_steps(Mode::new(1), header, rows.map(opt_out), on_commit, on_step).await
    }

    /// Like [`Self::import_observed`], but faster, because it keeps two steps in flight.
    ///
    /// The stream is read up to one step beyond the step that is passed to `on_commit`, and an
    /// interruption can leave two steps committed but not reported.
    pub async fn import_pipelined(
        &self,
        header: ImportHeader,
        rows: impl Stream<Item = TaggedRow>,
        mut on_commit: impl FnMut(&ImportStep),
        on_step: impl FnMut(&ImportStep),
    ) -> Result<Import, Error> {
        let on_commit = |step: &ImportStep, _: &[TaggedResult]| on_commit(step);
        self.import_steps(Mode::new(2), header, rows.map(opt_out), on_commit, on_step).await
    }

    /// Like [`Self::import_pipelined`], but passes the result of each applied row to `on_commit`.
    ///
    /// Rows that were rejected or already imported have no result.
    pub async fn import_with_results(
        &self,
        header: ImportHeader,
        rows: impl Stream<Item = TaggedRow>,
        on_commit: impl FnMut(&ImportStep, &[TaggedResult]),
    ) -> Result<Import, Error> {
        self.import_steps(Mode::new(2), header, rows.map(opt_out), on_commit, |_| {}).await
    }

    /// Like [`Self::import_with_results`], but keeps three steps in flight and resumes no later
    /// than `first_row`. The cluster skips the rows that it has applied, and reports the rejected
    /// ones again. Each row comes with whether it is a bounce. Finish a complete import with
    /// [`Self::set_import_baseline`].
    #[doc(hidden)]
    pub async fn import_from(
        &self,
        first_row: u64,
        is_complete: bool,
        header: ImportHeader,
        rows: impl Stream<Item = (TaggedRow, bool)>,
        on_commit: impl FnMut(&ImportStep, &[TaggedResult]),
    ) -> Result<Import, Error> {
        let mode = Mode { in_flight: 3, latest_start: first_row, is_complete };
        self.import_steps(mode, header, rows, on_commit, |_| {}).await
    }

    /// Makes a complete import of `rows` rows the baseline of its list for up to 64 purposes.
    /// Returns whether one of them had no baseline.
    #[doc(hidden)]
    pub async fn set_import_baseline(
        &self,
        mut header: ImportHeader,
        rows: u64,
        complete: CompleteImport,
    ) -> Result<bool, Error> {
        self.set_namespace(&mut header.namespace);
        self.set_service(&mut String::new(), &mut header.schema_version);
        let call = EncodedCall::new(&ImportEntriesRequest {
            header: Some(header),
            first_row: rows,
            entries: Vec::new(),
            return_at_commit: true,
            complete: Some(complete),
        });
        Ok(self.send_import(&call, true).await?.is_first_baseline)
    }

    async fn import_steps(
        &self,
        mode: Mode,
        mut header: ImportHeader,
        rows: impl Stream<Item = (TaggedRow, bool)>,
        mut on_commit: impl FnMut(&ImportStep, &[TaggedResult]),
        on_step: impl FnMut(&ImportStep),
    ) -> Result<Import, Error> {
        self.set_namespace(&mut header.namespace);
        self.set_service(&mut String::new(), &mut header.schema_version);
        let mut total = Import::default();
        if header.import_id.is_empty() {
            header.import_id = self.new_request_id();
        } else {
            let position = self.import_position(&header.import_id, &header.namespace);
            total.next_row = position.await?.min(mode.latest_start);
        }
        total.import_id.clone_from(&header.import_id);

        let mut pending = PendingSteps::new(self, &header, on_step);
        let (resumed_at, mut read) = (total.next_row, 0);
        let order = StepOrder::new(resumed_at);
        let sent: Result<(), Error> = async {
            let rows = rows.filter(|_| {
                read += 1;
                ready(read > resumed_at)
            });
            let rows = pin!(rows.fuse());
            let steps =
                stream::try_unfold((rows, resumed_at), |(mut rows, first_row)| async move {
                    let batch = Batch::read(&mut rows, first_row).await?;
                    let next = (rows, batch.next_row());
                    Ok((!batch.entries.is_empty()).then_some((batch, next)))
                });
            let steps =
                steps.map(|batch| async { self.send_step(&header, mode, &order, batch?).await });
            let mut steps = Box::pin(steps.buffered(mode.in_flight));
            while let Some(step) = pending.during(steps.next()).await? {
                let (step, results, response) = step?;
                order.commit(step.next_row);
                total.add(&step, response.refused);
                on_commit(&step, &results);
                pending.push(step, response.gates_pending).await?;
            }
            Ok(())
        }
        .await;
        total.rows = read;
        total.skipped += read.min(resumed_at);
        // Report progress for the committed batches, even if a later batch failed. Do not report
        // after a temporary error: reporting requires another call, and the cluster is currently
        // unavailable.
        let finished = match &sent {
            Err(error) if error.is_temporary() => Ok(()),
            _ => pending.finish().await,
        };
        sent.and(finished).map(|()| total)
    }

    fn import_timeouts(&self) -> CallTimeouts {
        let deadline = self.0.settings.import_deadline;
        CallTimeouts { call: deadline, attempt: STEP_ATTEMPT_TIMEOUT.min(deadline) }
    }

    /// Sends an `ImportEntries` call, once or until the deadline.
    async fn send_import(
        &self,
        call: &EncodedCall,
        retries: bool,
    ) -> Result<ImportEntriesResponse, Error> {
        let (timeouts, mut response) = (self.import_timeouts(), ImportEntriesResponse::default());
        if retries {
            self.send(timeouts, SideEffect::Write, call, &mut response).await?;
        } else {
            self.send_once(timeouts.attempt, SideEffect::Write, call, &mut response).await?;
        }
        Ok(response)
    }

    /// Commits one step, retrying until the deadline.
    async fn send_step(
        &self,
        header: &ImportHeader,
        mode: Mode,
        order: &StepOrder,
        batch: Batch,
    ) -> Result<(ImportStep, Vec<TaggedResult>, ImportOptOutsResponse), Error> {
        let (first_row, next_row) = (batch.first_row, batch.next_row());
        let call = EncodedCall::new(&ImportEntriesRequest {
            header: Some(header.clone()),
            first_row,
            entries: batch.entries,
            return_at_commit: true,
            complete: mode.is_complete.then(CompleteImport::default),
        });
        let (once, in_turn) = (self.send_import(&call, false), self.send_import(&call, true));
        let response = order.send(first_row, Box::pin(once), Box::pin(in_turn)).await?;
        let mut response = response.report.unwrap_or_default();
        self.warn_once(&response.warnings);
        check_reached(response.next_row, next_row)?;
        let tag = |row: u64| {
            let offset = usize::try_from(row.checked_sub(first_row)?).ok()?;
            batch.tags.get(offset).copied()
        };
        let results = response.results.iter();
        let results = results.filter_map(|result| Some((tag(result.row)?, *result))).collect();
        let tag_rejection = |rejection: ImportRefusal| {
            Some(ImportRefused {
                tag: tag(rejection.row)?,
                row: rejection.row,
                reason: rejection.reason,
                message: rejection.message,
            })
        };
        let step = ImportStep {
            rows: next_row - first_row,
            changed: response.changed,
            unchanged: response.unchanged,
            skipped: response.skipped,
            refused: std::mem::take(&mut response.refusals)
                .into_iter()
                .filter_map(tag_rejection)
                .collect(),
            next_row,
            revision: response.revision,
            last_tag: batch.tags.last().copied().unwrap_or_default(),
        };
        Ok((step, results, response))
    }
}

impl Import {
    fn add(&mut self, step: &ImportStep, rejected: u64) {
        self.changed += step.changed;
        self.unchanged += step.unchanged;
        self.skipped += step.skipped;
        self.refused += rejected;
        self.next_row = step.next_row;
        self.revision = step.revision;
    }
}

fn opt_out(row: TaggedRow) -> (TaggedRow, bool) {
    (row, false)
}

fn check_reached(position: u64, sent: u64) -> Result<(), Error> {
    if position < sent {
        return Err(Error::invalid_response(
            Outcome::Unknown,
            format!(
                "the client sent rows through row {sent}, but the server reports that the import \
                 reached only row {position}"
            ),
        ));
    }
    Ok(())
}

/// The rows collected for one step.
#[derive(Default)]
struct Batch {
    first_row: u64,
    entries: Vec<ImportEntry>,
    tags: Vec<u64>,
    bytes: usize,
}

impl Batch {
    fn next_row(&self) -> u64 {
        self.first_row + self.entries.len() as u64
    }

    /// Reads the rows of the next step. The batch is empty at the end of the stream.
    async fn read(
        rows: &mut (impl Stream<Item = (TaggedRow, bool)> + Unpin),
        first_row: u64,
    ) -> Result<Self, Error> {
        let mut batch = Self { first_row, ..Self::default() };
        while batch.entries.len() < STEP_ROWS
            && batch.bytes < STEP_BYTES
            && let Some((next, is_bounce)) = rows.next().await
        {
            let bytes = next.row.encoded_len();
            if bytes > ROW_BYTES_MAX {
                return Err(Error::invalid_setting(format!(
                    "the row with tag {} is {bytes} bytes long, but the limit is {ROW_BYTES_MAX}",
                    next.tag
                )));
            }
            batch.entries.push(ImportEntry::new(next.row, is_bounce));
            batch.tags.push(next.tag);
            batch.bytes += bytes;
        }
        Ok(batch)
    }
}
