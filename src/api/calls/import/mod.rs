//! The import calls, and the conversion of their rows.

mod writer;

use std::{cmp::Reverse, collections::HashMap};

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::AckLevel;
use refrain_base::Pacer;
use refrain_domain::{
    Access, CompleteImport, ImportRow, Namespace, Rejection, RequestId, ServiceName, TokenRole,
    hashed_type, national_suffix, value_sha256,
};
use refrain_proto::v1::{
    self, GetImportRequest, GetImportResponse, ImportHeader, ImportOptOutsRequest,
    ImportOptOutsResponse, ImportRefusal, identifier::Form, import_opt_outs_request::Part,
};
use tokio::time::Instant;
use tonic::Streaming;
use zeroize::Zeroize as _;

use self::writer::{Import, next_message};
use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers},
    limits,
    status::{Failure, Input},
};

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
                is_first_baseline = import.set_baseline(request.first_row, &complete).await?;
            }
            complete => {
                import.is_complete = complete.is_some();
                import.write_batch(request.first_row, &request.entries).await?;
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
        import.write_batch(first_row, entries).await?;
        Ok(import.report)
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
        Ok(GetImportResponse { next_row: next_row.await?, accepts_bounces: true })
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
