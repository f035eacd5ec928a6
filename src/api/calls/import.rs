//! `ImportOptOuts`: writes streamed rows in chunks of bounded size and reports the outcome.

use std::{
    cmp::Reverse,
    collections::{HashMap, VecDeque},
    ops::Range,
};

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::{AckLevel, Unavailable};
use refrain_base::Pacer;
use refrain_domain::{
    Access, Body, CommandOutcome, CompleteImport, Feature, ImportChunk, ImportRow, ListName,
    Namespace, Rejection, RequestId, ServiceName, TokenRole, hashed_type, national_suffix,
    value_sha256,
};
use refrain_proto::v1::{
    self, GetImportRequest, GetImportResponse, ImportHeader, ImportOptOutsRequest,
    ImportOptOutsResponse, ImportRefusal, identifier::Form, import_entry::Kind,
    import_opt_outs_request::Part,
};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;
use tracing::Instrument as _;
use zeroize::Zeroize as _;

use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers},
    limits,
    status::{Failure, Input, Transport},
};

/// Number of chunks in flight, so that one is replicated while the previous one is applied.
const PENDING_WRITES: usize = 2;

const RESUME: &str = "call `GetImport` to find the row to resume from";

impl Api {
    pub async fn import_opt_outs(
        &self,
        call: &Call,
        until: AckLevel,
        mut messages: Streaming<ImportOptOutsRequest>,
    ) -> Result<ImportOptOutsResponse, Failure> {
        let header = match next_message(call, &mut messages).await? {
            Some(Part::Header(header)) => header,
            Some(Part::Rows(_)) | None => {
                return Err(Input::ImportHeaderRequired.into());
            }
        };
        let mut import = Import::begin(self, call, &header).await?;
        let imported = import.run(&mut messages).await;
        let (namespace, mut report) = (import.namespace, import.report);
        // Wait for the gates to apply the committed rows, even if the import failed. The error
        // response still reports those rows as imported.
        if until == AckLevel::Effective && report.gates_pending {
            self.await_imported(call).await?;
            report.gates_pending = false;
        }
        match imported {
            // The client sent no rows, so treat the call as a query for the import's progress.
            Ok(()) if report.rows == 0 => {
                let deadline = call.deadline.long_call_step();
                let next_row = self.next_row(call, &namespace, &import.id, deadline);
                report.next_row = next_row.await?;
                Ok(report)
            }
            Ok(()) => Ok(report),
            Err(failure) => Err(partial(failure, &report)),
        }
    }

    /// Waits until every gate has either applied the committed rows or lost its lease.
    pub async fn await_imported(&self, call: &Call) -> Result<(), Failure> {
        let deadline = call.deadline.long_call_step();
        let effective = self.authority().await_effective(deadline);
        effective.await.map_err(Failure::Unknown)
    }

    pub async fn import_entries(
        &self,
        call: Call,
        request: v1::ImportEntriesRequest,
    ) -> Result<v1::ImportEntriesResponse, Failure> {
        let header = request.header.ok_or(Input::ImportHeaderRequired)?;
        let mut import = Import::begin(self, &call, &header).await?;
        let mut is_first_baseline = false;
        match request.complete {
            Some(complete) if !complete.baseline_purposes.is_empty() => {
                if !request.entries.is_empty() {
                    return Err(CompleteImport::FINAL_ROWS.into());
                }
                is_first_baseline =
                    import.set_baseline(request.first_row, &complete.baseline_purposes).await?;
            }
            complete => {
                import.is_complete = complete.is_some();
                self.import_batch(&mut import, request.first_row, &request.entries).await?;
            }
        }
        let mut report = std::mem::take(&mut import.report);
        if report.gates_pending && !request.return_at_commit {
            self.await_imported(&call).await?;
            report.gates_pending = false;
        }
        Ok(v1::ImportEntriesResponse { report: Some(report), is_first_baseline })
    }

    /// Commits one batch of rows. If `gates_pending` is set in the response to the final batch,
    /// call [`Self::await_imported`] before reporting success.
    pub async fn import_rows(
        &self,
        call: &Call,
        header: &ImportHeader,
        first_row: u64,
        entries: &[v1::ImportEntry],
    ) -> Result<ImportOptOutsResponse, Failure> {
        let mut import = Import::begin(self, call, header).await?;
        self.import_batch(&mut import, first_row, entries).await?;
        Ok(import.report)
    }

    async fn import_batch(
        &self,
        import: &mut Import<'_>,
        first_row: u64,
        entries: &[v1::ImportEntry],
    ) -> Result<(), Failure> {
        let call = import.call;
        loop {
            let imported = usize::try_from(import.report.rows).unwrap_or(usize::MAX);
            let first_row = first_row.saturating_add(import.report.rows);
            let remaining = entries.iter().skip(imported).cloned().map(Row::from).collect();
            let sent = match import.add(first_row, remaining).await {
                Ok(()) => import.flush().await,
                failed => failed,
            };
            match import.finish_writes(0).await.and(sent) {
                Ok(()) => return Ok(()),
                // The raw rows are still available, so convert them again.
                Err(Failure::Rejected(rejection)) if rejection.reason() == "SETTINGS_CHANGED" => {
                    (import.rows, import.rejected) = Default::default();
                    let caught_up = self.authority().catch_up(call.deadline.long_call_step()).await;
                    caught_up.map_err(|cause| partial(cause.into(), &import.report))?;
                }
                Err(failure) => return Err(partial(failure, &import.report)),
            }
        }
    }

    pub async fn list_imports(
        &self,
        call: Call,
        request: v1::ListImportsRequest,
    ) -> Result<v1::ListImportsResponse, Failure> {
        let namespace = convert::namespace(&request.namespace)?;
        let requirement = Requirement::within(Permission::Import, &namespace, AccessScope::Any);
        let mut entries =
            self.read(&call, requirement, |state, _| state.imports_into(&namespace)).await?;
        entries.sort_by_key(|(id, ..)| Reverse(*id));
        let mut counts = HashMap::<String, usize>::new();
        let imports = entries.into_iter().filter_map(|(id, import, undone)| {
            let list = import.list.map_or_else(String::new, |list| list.0.to_string());
            let count = counts.entry(list.clone()).or_default();
            *count += 1;
            (*count <= limits::MAX_LISTED_IMPORTS).then(|| v1::ListedImport {
                import_id: id.to_string(),
                list,
                principal: import.principal.to_string(),
                began_at: Some(convert::responses::timestamp(id.timestamp())),
                rows: import.next_row,
                undone,
            })
        });
        Ok(v1::ListImportsResponse { imports: imports.collect() })
    }

    pub async fn get_import(
        &self,
        call: Call,
        request: GetImportRequest,
    ) -> Result<GetImportResponse, Failure> {
        let import_id = RequestId::parse(&request.import_id)?;
        let namespace = convert::namespace(&request.namespace)?;
        let deadline = call.deadline.step();
        let next_row = self.next_row(&call, &namespace, &import_id, deadline);
        Ok(GetImportResponse { next_row: next_row.await?, accepts_bounces: self.accepts_bounces() })
    }

    pub fn accepts_bounces(&self) -> bool {
        self.authority().with_local_state(|state| state.supports(Feature::Bounces))
    }

    async fn next_row(
        &self,
        call: &Call,
        namespace: &Namespace,
        import_id: &RequestId,
        deadline: Instant,
    ) -> Result<u64, Failure> {
        let requirement = Requirement::within(Permission::Import, namespace, AccessScope::Any);
        let read = self.read_with_deadline(call, deadline, requirement, |state, _| {
            super::check_namespace(state, namespace)?;
            state.check_resumable(namespace, *import_id)?;
            Ok(state.import_next_row(namespace, import_id))
        });
        let next_row = read.await?;
        // A client that resumes at `next_row` treats all earlier rows as acknowledged. Wait until
        // the gates have applied those rows before responding.
        if next_row > 0 {
            self.authority().await_gates(deadline).await?;
        }
        Ok(next_row)
    }
}

/// Marks a failure as partial if rows were committed before it, because those are not rolled back.
fn partial(failure: Failure, report: &ImportOptOutsResponse) -> Failure {
    if report.rows == 0 || matches!(failure, Failure::Partial(..)) {
        return failure;
    }
    Failure::Partial(Box::new(failure), RESUME)
}

pub(super) async fn review_rows(
    api: &Api,
    converter: &Converter<'_>,
    rows: impl IntoIterator<Item = &v1::ImportRow>,
) -> Vec<v1::IdentifierWarning> {
    let service = ServiceName::none();
    let (mut review, mut pacer) = (api.review(&converter.settings, &service), Pacer::start());
    for row in rows {
        review.add(&row.identifiers, Access::Write);
        pacer.pace().await;
    }
    review.warnings()
}

/// Tokenizes a row for a namespace and its children.
pub(super) async fn convert_row(
    converter: &Converter<'_>,
    row: v1::ImportRow,
    is_bounce: bool,
) -> Result<ImportRow, Rejection> {
    let mut identifiers = RawIdentifiers(row.identifiers);
    if identifiers.len() > limits::MAX_IDENTIFIERS {
        return Err(Rejection::TooManyIdentifiers);
    }
    // Suffix matching is only needed if the namespace has no default country for phone numbers.
    if converter.settings.country.is_none() {
        identifiers.0.iter_mut().for_each(use_phone_suffix);
    }
    let mut tokens = converter.write_tokens(&identifiers)?;
    // A check under `sha256_email` also reads `email`, so a large list needs only that token.
    tokens.retain(|one| {
        one.role == TokenRole::Primary || hashed_type(one.identifier_type.as_str()).is_none()
    });
    Ok(ImportRow::OptOut {
        tokens,
        purposes: convert::purposes(&row.purposes)?,
        // Ignore an invalid timestamp instead of rejecting the row, so that the opt-out is not
        // lost. The row is then treated like one without a timestamp.
        expressed_at: row.expressed_at.and_then(|at| convert::time(&at).ok()),
        children: converter.child_tokens(&identifiers).await,
        is_bounce,
    })
}

pub(super) fn refusal((row, rejection): (u64, Rejection)) -> ImportRefusal {
    ImportRefusal { row, reason: rejection.reason().to_owned(), message: rejection.to_string() }
}

/// If `identifier` is a phone number without a country code, replaces it with a hash of its
/// trailing digits. Imported lists often omit the country code. The resulting opt-out applies to
/// every phone number that ends in those digits.
fn use_phone_suffix(identifier: &mut v1::Identifier) {
    if identifier.r#type == "phone"
        && let Some(Form::Value(raw)) = &mut identifier.form
        && let Some(digits) = national_suffix(raw)
    {
        raw.zeroize();
        identifier.form = Some(Form::Sha256(value_sha256(&digits).to_vec()));
    }
}

/// Returns the next message of the stream. Fails if the idle timeout or the call's deadline expires
/// first.
async fn next_message(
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

struct Import<'a> {
    api: &'a Api,
    call: &'a Call,
    id: RequestId,
    namespace: Namespace,
    /// The converter of the buffered rows.
    converter: Converter<'a>,
    schema_version: u32,
    /// The list to import into. `None` if some cluster members do not yet support storing imported
    /// lists separately from other preferences.
    list: Option<ListName>,
    /// Whether the import is a complete export of its list.
    is_complete: bool,
    /// Row number of the first entry in `rows`.
    first_row: u64,
    /// Buffered rows that have not been written yet.
    rows: Vec<ImportRow>,
    /// Row numbers and errors of the rows that failed validation on this node.
    rejected: Vec<(u64, Rejection)>,
    /// The chunks that are being written while the next rows are received, oldest first.
    pending_writes: VecDeque<PendingWrite>,
    report: ImportOptOutsResponse,
}

struct PendingWrite {
    /// The chunk and its settings digest, if it could overtake the previous chunk.
    retry: Option<(ImportChunk, Option<u64>)>,
    rows: Range<u64>,
    until: AckLevel,
    outcome: AbortOnDropHandle<Result<CommandOutcome, Failure>>,
}

impl<'a> Import<'a> {
    async fn begin(api: &'a Api, call: &'a Call, header: &ImportHeader) -> Result<Self, Failure> {
        let namespace = convert::namespace(&header.namespace)?;
        let list = convert::optional_list(&header.list)?.unwrap_or_else(ListName::unnamed);
        let id = RequestId::parse(&header.import_id)?;
        // Catch up first, because streamed rows are not kept for a second conversion.
        let deadline = call.deadline.long_call_step();
        let converter = api.authorized_converter(call, Permission::Import, &namespace, deadline);
        let converter = converter.await?;
        Ok(Self {
            // Roles and separate lists were introduced at the same feature level.
            list: converter.settings.has_roles.then_some(list),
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
    async fn run(&mut self, messages: &mut Streaming<ImportOptOutsRequest>) -> Result<(), Failure> {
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
                let deadline = self.call.deadline.long_call_step();
                self.converter = self.api.write_converter(&self.namespace, deadline).await?;
            }
            let number = self.first_row + self.rows.len() as u64;
            let row = convert_row(&self.converter, row, is_bounce).await;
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
        for part in chunk.split() {
            self.finish_writes(PENDING_WRITES - 1).await?;
            let digest = self.converter.digest();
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
            list: self.list.clone(),
            complete: self.is_complete.then(CompleteImport::default),
        }
    }

    /// Makes a complete import of `rows` rows the baseline of its list. Returns whether one of
    /// `purposes` had no baseline.
    async fn set_baseline(&mut self, rows: u64, purposes: &[String]) -> Result<bool, Failure> {
        let baseline_purposes = convert::purposes(purposes)?;
        let is_first = self.list.as_ref().is_some_and(|list| {
            self.api.authority().with_local_state(|state| {
                // The write reports any error, after it has checked the caller's permissions.
                state.lacks_baseline(&self.namespace, list, &baseline_purposes).unwrap_or(true)
            })
        });
        let complete = Some(CompleteImport { baseline_purposes });
        let write = self.write(ImportChunk { complete, ..self.chunk(rows, Vec::new()) }, None);
        self.finish_write(write).await?;
        Ok(is_first)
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
