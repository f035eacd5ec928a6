//! Writes the rows of an import in chunks of bounded size, and collects their results.

use std::{collections::VecDeque, ops::Range};

use refrain_auth::Permission;
use refrain_authority::{AckLevel, Unavailable};
use refrain_base::Pacer;
use refrain_domain::{
    Body, CommandOutcome, CompleteImport, ImportChunk, ImportRow, ListName, Namespace, Rejection,
    RequestId,
};
use refrain_proto::v1::{
    self, ImportHeader, ImportOptOutsRequest, ImportOptOutsResponse, import_entry::Kind,
    import_opt_outs_request::Part,
};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;
use tracing::Instrument as _;

use super::{RESUME, convert_row, partial, refusal, review_rows};
use crate::{
    Api, Call,
    convert::{self, Converter},
    limits,
    status::{Failure, Input, Transport},
};

/// Number of chunks in flight, so that one is replicated while the previous one is applied.
const PENDING_WRITES: usize = 2;

/// Returns the next message of the stream. Fails if the idle timeout or the call's deadline expires
/// first.
pub(super) async fn next_message(
    call: &Call,
    messages: &mut Streaming<ImportOptOutsRequest>,
) -> Result<Option<Part>, Failure> {
    let idle_deadline = Instant::now() + limits::IMPORT_IDLE_TIMEOUT;
    let until =
        call.deadline.requested.map_or(idle_deadline, |deadline| deadline.min(idle_deadline));
    let message = tokio::time::timeout_at(until, messages.message())
        .await
        // Timing out here loses no data: the client can call `GetImport` to find the row to resume
        // from.
        .map_err(|_| Failure::Unknown(Unavailable::Deadline))?
        .map_err(|status| Transport::of(&status))?;
    match message {
        None => Ok(None),
        Some(ImportOptOutsRequest { part: Some(part) }) => Ok(Some(part)),
        Some(ImportOptOutsRequest { part: None }) => Err(Input::ImportPartRequired.into()),
    }
}

/// Returns whether an export has lost more rows than resubscriptions usually explain. As a
/// baseline, it would turn the missing rows of the next export into new opt-outs.
fn may_be_truncated(rows: u64, baseline_rows: u64) -> bool {
    baseline_rows.saturating_sub(rows) > (baseline_rows / 5).max(100)
}

struct Row {
    row: v1::ImportRow,
    is_bounce: bool,
}

impl From<v1::ImportEntry> for Row {
    fn from(entry: v1::ImportEntry) -> Self {
        match entry.kind {
            Some(Kind::OptOut(row)) => Self { row, is_bounce: false },
            Some(Kind::Bounce(row)) => Self { row, is_bounce: true },
            // Validation rejects the row, because it has no identifier.
            None => Self { row: v1::ImportRow::default(), is_bounce: false },
        }
    }
}

pub(super) struct Import<'a> {
    api: &'a Api,
    call: &'a Call,
    pub id: RequestId,
    pub namespace: Namespace,
    /// The converter of the buffered rows.
    converter: Converter<'a>,
    schema_version: u32,
    list: ListName,
    /// Whether the import is a complete export of its list.
    pub is_complete: bool,
    /// Whether the list has a column for people, so that no row is about a group.
    is_of_people: bool,
    /// Row number of the first entry in `rows`.
    first_row: u64,
    /// Buffered rows that have not been written yet.
    rows: Vec<ImportRow>,
    /// Row numbers and errors of the rows that failed validation on this node.
    rejected: Vec<(u64, Rejection)>,
    /// The chunks that are being written while the next rows are received, oldest first.
    pending_writes: VecDeque<PendingWrite>,
    pub report: ImportOptOutsResponse,
}

struct PendingWrite {
    /// The chunk and its settings digest, if it could overtake the previous chunk.
    retry: Option<(ImportChunk, Option<u64>)>,
    rows: Range<u64>,
    until: AckLevel,
    outcome: AbortOnDropHandle<Result<CommandOutcome, Failure>>,
}

impl<'a> Import<'a> {
    pub(super) async fn begin(
        api: &'a Api,
        call: &'a Call,
        header: &ImportHeader,
    ) -> Result<Self, Failure> {
        let namespace = convert::namespace(&header.namespace)?;
        let list = convert::optional_list(&header.list)?.unwrap_or_else(ListName::unnamed);
        let id = RequestId::parse(&header.import_id)?;
        // Catch up first, because streamed rows are not kept for a second conversion.
        let deadline = call.deadline.long_call_step();
        let converter = api.authorized_converter(call, Permission::Import, &namespace, deadline);
        let converter = converter.await?;
        let is_of_people =
            header.column_types.iter().any(|name| !converter.settings.types.is_group(name));
        Ok(Self {
            is_of_people,
            list,
            api,
            call,
            id,
            converter,
            namespace,
            schema_version: header.schema_version,
            is_complete: false,
            first_row: 0,
            rows: Vec::new(),
            rejected: Vec::new(),
            pending_writes: VecDeque::new(),
            report: ImportOptOutsResponse::default(),
        })
    }

    /// Imports all messages that follow the header.
    pub(super) async fn run(
        &mut self,
        messages: &mut Streaming<ImportOptOutsRequest>,
    ) -> Result<(), Failure> {
        let read = self.read(messages).await;
        // Wait for the pending write even if the stream failed, so that the report counts every
        // imported row.
        self.finish_writes(0).await.and(read)
    }

    async fn read(
        &mut self,
        messages: &mut Streaming<ImportOptOutsRequest>,
    ) -> Result<(), Failure> {
        loop {
            let message = if self.rows.is_empty() && self.pending_writes.is_empty() {
                next_message(self.call, messages).await?
            } else {
                // `next_message` is cancel-safe: dropping it never loses part of a message.
                let Ok(message) =
                    tokio::time::timeout(limits::IMPORT_LINGER, next_message(self.call, messages))
                        .await
                else {
                    self.flush().await?;
                    self.finish_writes(0).await?;
                    continue;
                };
                message?
            };
            match message {
                None => break,
                Some(Part::Header(_)) => return Err(Input::ImportHeaderRepeated.into()),
                Some(Part::Rows(v1::ImportRows { first_row, rows })) => {
                    let rows = rows.into_iter().map(|row| Row { row, is_bounce: false });
                    self.add(first_row, rows.collect()).await?;
                }
            }
        }
        self.flush().await
    }

    /// Commits one batch of rows.
    pub(super) async fn write_batch(
        &mut self,
        first_row: u64,
        entries: &[v1::ImportEntry],
    ) -> Result<(), Failure> {
        loop {
            let imported = usize::try_from(self.report.rows).unwrap_or(usize::MAX);
            let first_row = first_row.saturating_add(self.report.rows);
            let remaining = entries.iter().skip(imported).cloned().map(Row::from).collect();
            let sent = match self.add(first_row, remaining).await {
                Ok(()) => self.flush().await,
                failed => failed,
            };
            match self.finish_writes(0).await.and(sent) {
                Ok(()) => return Ok(()),
                // The raw rows are still available, so convert them again.
                Err(Failure::Rejected(rejection)) if rejection.reason() == "SETTINGS_CHANGED" => {
                    (self.rows, self.rejected) = Default::default();
                    let caught_up =
                        self.api.authority().catch_up(self.call.deadline.long_call_step()).await;
                    caught_up.map_err(|cause| partial(cause.into(), &self.report))?;
                }
                Err(failure) => return Err(partial(failure, &self.report)),
            }
        }
    }

    /// Buffers the rows of one message. An invalid row keeps its row number and is reported,
    /// without affecting the other rows.
    async fn add(&mut self, first_row: u64, rows: Vec<Row>) -> Result<(), Failure> {
        match rows.len() {
            0 => return Err(Rejection::ImportRowsRequired.into()),
            1..=limits::MAX_IMPORT_CHUNK_ROWS => {}
            _ => return Err(Rejection::ImportChunkTooLarge.into()),
        }
        self.call.throttle_items(rows.len()).await?;
        let after = first_row.checked_add(rows.len() as u64);
        if after.is_none() {
            return Err(Rejection::ImportChunkTooLarge.into());
        }
        let expected = self.first_row + self.rows.len() as u64;
        if self.rows.is_empty() || expected != first_row {
            // The rows in a chunk must be consecutive, so start a new chunk here. The state machine
            // handles any gap or overlap between chunks.
            self.flush().await?;
            self.first_row = first_row;
        }
        self.review(&rows).await;
        let mut pacer = Pacer::start();
        for Row { row, is_bounce } in rows {
            pacer.pace().await;
            if self.rows.is_empty() {
                // The settings may have changed since the previous chunk.
                self.converter = self.api.local_converter(&self.namespace);
            }
            let number = self.first_row + self.rows.len() as u64;
            let types = &self.converter.settings.types;
            let is_group = |one: &v1::Identifier| types.is_group(&one.r#type);
            let row = if self.is_of_people
                && !row.identifiers.is_empty()
                && row.identifiers.iter().all(is_group)
            {
                let why = "the row names a group but no valid person, and would opt out every \
                           member; import groups from a list that has no column for people";
                Err(Rejection::IdentifierInvalid { why })
            } else {
                convert_row(&self.converter, row, is_bounce).await
            };
            let row = row.unwrap_or_else(|rejection| {
                self.rejected.push((number, rejection));
                ImportRow::Refused
            });
            self.rows.push(row);
            if self.rows.len() == limits::MAX_IMPORT_CHUNK_ROWS {
                self.flush().await?;
            }
        }
        Ok(())
    }

    /// Adds the warnings for `rows` to the report.
    async fn review(&mut self, rows: &[Row]) {
        let rows: Vec<_> = rows.iter().map(|one| &one.row).collect();
        for warning in review_rows(self.api, &self.converter, rows).await {
            let warnings = &mut self.report.warnings;
            if warnings.len() < limits::MAX_IDENTIFIER_WARNINGS && !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }

    /// Writes the buffered rows, split into chunks that each fit in a log entry.
    async fn flush(&mut self) -> Result<(), Failure> {
        let rows = std::mem::take(&mut self.rows);
        let first_row = self.first_row;
        self.first_row += rows.len() as u64;
        let chunk = self.chunk(first_row, rows);
        for part in self.api.authority().with_local_state(|state| chunk.split(state)) {
            self.finish_writes(PENDING_WRITES - 1).await?;
            let digest = Some(self.converter.settings.digest());
            let retry = (!self.pending_writes.is_empty()).then(|| (part.clone(), digest));
            let write = self.write(part, digest);
            self.pending_writes.push_back(PendingWrite { retry, ..write });
        }
        Ok(())
    }

    fn chunk(&self, first_row: u64, rows: Vec<ImportRow>) -> ImportChunk {
        ImportChunk {
            import_id: self.id,
            namespace: self.namespace.clone(),
            schema_version: self.schema_version,
            first_row,
            rows,
            list: Some(self.list.clone()),
            complete: self.is_complete.then(CompleteImport::default),
        }
    }

    /// Makes a complete import of `rows` rows the baseline of its list. Returns whether one of its
    /// purposes had no baseline.
    pub(super) async fn set_baseline(
        &mut self,
        rows: u64,
        request: &v1::CompleteImport,
    ) -> Result<bool, Failure> {
        let mut purposes = convert::purposes(&request.baseline_purposes)?;
        // The write reports any error, after it has checked the caller's permissions.
        let replaced = self.api.authority().with_local_state(|state| {
            state.replaced_baselines(&self.namespace, &self.list, &purposes).ok()
        });
        if let Some(replaced) = &replaced {
            if !request.allow_shrink && may_be_truncated(rows, replaced.rows) {
                return Err(Input::ImportShrunk.into());
            }
            if request.covers_earlier_purposes {
                purposes.extend_from_slice(&replaced.other_purposes);
            }
        }
        for part in purposes.chunks(limits::MAX_PURPOSES_PER_REQUEST) {
            let complete = Some(CompleteImport { baseline_purposes: part.to_vec() });
            let write = self.write(ImportChunk { complete, ..self.chunk(rows, Vec::new()) }, None);
            self.finish_write(write).await?;
        }
        Ok(replaced.is_none_or(|replaced| replaced.is_first))
    }

    /// Starts writing `part` in the background.
    fn write(&self, part: ImportChunk, digest: Option<u64>) -> PendingWrite {
        let rows = part.first_row..part.first_row + part.rows.len() as u64;
        let deadline = self.call.deadline.long_call_step();
        let part = Body::ImportChunk(part);
        let (api, call) = (self.api.clone(), self.call.clone());
        // If the cluster has gates, wait only for the commit here, and wait for the gates once at
        // the end of the import. Without gates, a full acknowledgment costs nothing extra, so
        // request it for each chunk and skip the final wait.
        let until = AckLevel::requested(api.authority().has_gates());
        let write = async move {
            let written = api.authority().write_until(until, &call.caller, part, digest, deadline);
            written.await.map_err(Failure::from)
        };
        // Spawn the write so that its retries make progress while the next rows are received.
        let outcome = AbortOnDropHandle::new(tokio::spawn(write.in_current_span()));
        PendingWrite { retry: None, rows, until, outcome }
    }

    /// Waits until at most `remaining` writes are pending, or none if one fails.
    async fn finish_writes(&mut self, remaining: usize) -> Result<(), Failure> {
        while self.pending_writes.len() > remaining
            && let Some(mut write) = self.pending_writes.pop_front()
        {
            let retry = write.retry.take();
            let result = match (self.finish_write(write).await, retry) {
                (Err(Failure::Rejected(rejection)), Some((part, digest)))
                    if rejection.reason() == "IMPORT_GAP" =>
                {
                    self.finish_write(self.write(part, digest)).await
                }
                // After an attempt with an unknown outcome, a gap is reported as unknown too.
                (Err(unknown @ Failure::Unknown(_)), Some((part, digest))) => {
                    self.finish_write(self.write(part, digest)).await.or(Err(unknown))
                }
                (result, _) => result,
            };
            let Err(mut failure) = result else { continue };
            // A later chunk has no gap before it if an earlier call imported the failed rows.
            while let Some(later) = self.pending_writes.pop_front() {
                if !matches!(
                    later.outcome.await,
                    Ok(Err(Failure::Rejected(_)
                        | Failure::Denied(_)
                        | Failure::LimitExceeded(_)
                        | Failure::Unavailable(_)))
                ) {
                    self.report.gates_pending |= later.until == AckLevel::Committed;
                    failure = Failure::Partial(Box::new(failure), RESUME);
                }
            }
            return Err(failure);
        }
        Ok(())
    }

    /// Waits for a write, and adds its outcome to the report.
    async fn finish_write(&mut self, write: PendingWrite) -> Result<(), Failure> {
        let PendingWrite { rows, until, outcome, .. } = write;
        let CommandOutcome::Import {
            changed,
            unchanged,
            skipped,
            refusals: rejections,
            results,
            next_row,
            revision,
        } = outcome.await.map_err(|_| Failure::Panicked)??
        else {
            return Err(Failure::Panicked);
        };
        let (ours, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.rejected).into_iter().partition(|(row, _)| *row < rows.end);
        self.rejected = later;
        // Report rejected rows even if the state machine skipped them because they were already
        // imported. The node may have retried this write internally after losing the response, in
        // which case the client has not seen these rejections yet.
        let mut rejections: Vec<(u64, Rejection)> = ours.into_iter().chain(rejections).collect();
        rejections.sort_by_key(|(row, _)| *row);

        let report = &mut self.report;
        report.rows += rows.end - rows.start;
        report.changed += changed;
        report.unchanged += unchanged;
        report.skipped += skipped;
        report.refused += rejections.len() as u64;
        report.revision = revision;
        report.next_row = next_row;
        report.gates_pending = until == AckLevel::Committed;
        let remaining = limits::MAX_IMPORT_REJECTIONS - report.refusals.len();
        let reported = rejections.into_iter().take(remaining);
        report.refusals.extend(reported.map(refusal));
        for result in &results {
            report.kept_consent += u64::from(result.kept_consent);
            report.revoked_consent += u64::from(result.revoked_consent);
            report.joined_accounts += u64::from(result.joined_accounts);
        }
        let remaining = limits::MAX_IMPORT_CHUNK_ROWS - report.results.len();
        report.results.extend(results.into_iter().take(remaining));
        Ok(())
    }
}
