//! Builders for common requests. Override other fields with the struct update syntax.

use std::time::{Duration, SystemTime};

use refrain_proto::v1::{
    AddNamespaceRequest, ApproveChangeRequest, CheckRequest, CheckStreamRequest, CreateLinkRequest,
    Evidence, Identifier, ImportHeader, ImportOptOutsRequest, ImportRow, ImportRows, OverrideScope,
    PendingChange, Processing, ProposeChangeRequest, ProposeOverrideRequest, Purpose,
    PutPurposeRequest, ReportProcessingRequest, SetOptInRequest, SetOptOutRequest, WatchRequest,
    import_opt_outs_request::Part, pending_change::Change,
};
use tonic::Request;

pub fn value(kind: &str, value: &str) -> Identifier {
    refrain_client::identifier::value(kind, value)
}

pub fn email(address: &str) -> Identifier {
    value("email", address)
}

/// Returns a new request ID with the current time.
pub fn request_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

/// Wraps a message in a request with the given bearer token.
pub fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let value = format!("Bearer {token}").parse().unwrap();
    request.metadata_mut().insert("authorization", value);
    request
}

pub fn with_deadline<T>(message: T, deadline: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(deadline);
    request
}

pub fn check_request(address: &str, purpose: &str) -> CheckRequest {
    CheckRequest {
        identifiers: vec![email(address)],
        purpose: purpose.to_owned(),
        ..CheckRequest::default()
    }
}

pub fn stream_request(
    correlation_id: impl Into<String>,
    check: CheckRequest,
) -> CheckStreamRequest {
    CheckStreamRequest { correlation_id: correlation_id.into(), check: Some(check) }
}

pub fn opt_out(address: &str, purpose: &str) -> SetOptOutRequest {
    SetOptOutRequest {
        identifiers: vec![email(address)],
        purposes: vec![purpose.to_owned()],
        ..SetOptOutRequest::default()
    }
}

pub fn evidence(statement: &str) -> Evidence {
    Evidence { statement: statement.to_owned(), ..Evidence::default() }
}

/// Builds an opt-in whose evidence is the statement `ticked the box`.
pub fn opt_in(address: &str, purpose: &str) -> SetOptInRequest {
    SetOptInRequest {
        identifiers: vec![email(address)],
        purposes: vec![purpose.to_owned()],
        evidence: Some(evidence("ticked the box")),
        ..SetOptInRequest::default()
    }
}

pub fn link_request(address: &str, purposes: &[&str]) -> CreateLinkRequest {
    CreateLinkRequest {
        identifiers: vec![email(address)],
        purposes: purposes.iter().map(|&name| name.to_owned()).collect(),
        ..CreateLinkRequest::default()
    }
}

pub fn import_row(address: &str, purpose: &str) -> ImportRow {
    ImportRow {
        identifiers: vec![email(address)],
        purposes: vec![purpose.to_owned()],
        ..ImportRow::default()
    }
}

/// Returns the messages of an import: the header, then the rows in chunks of `chunk_size`.
pub fn import_messages(
    import_id: &str,
    rows: impl IntoIterator<Item = ImportRow>,
    chunk_size: usize,
) -> Vec<ImportOptOutsRequest> {
    let header =
        Part::Header(ImportHeader { import_id: import_id.to_owned(), ..ImportHeader::default() });
    let rows: Vec<ImportRow> = rows.into_iter().collect();
    let chunks = rows.chunks(chunk_size).zip((0..).step_by(chunk_size));
    let chunks = chunks.map(|(rows, first_row)| {
        let rows = rows.to_vec();
        Part::Rows(ImportRows { first_row, rows })
    });
    let parts = std::iter::once(header).chain(chunks);
    parts.map(|part| ImportOptOutsRequest { part: Some(part) }).collect()
}

pub fn watch_from(revision: u64) -> WatchRequest {
    WatchRequest { from_revision: revision, ..WatchRequest::default() }
}

pub fn report_request(service: &str, reports: Vec<Processing>) -> ReportProcessingRequest {
    ReportProcessingRequest {
        service: service.to_owned(),
        reports,
        ..ReportProcessingRequest::default()
    }
}

pub fn new_namespace(name: &str) -> AddNamespaceRequest {
    AddNamespaceRequest { namespace: name.to_owned(), ..AddNamespaceRequest::default() }
}

pub fn new_purpose(name: &str, default_deny: bool) -> Purpose {
    Purpose { name: name.to_owned(), default_deny: Some(default_deny), ..Purpose::default() }
}

pub fn purpose_request(purpose: Purpose) -> PutPurposeRequest {
    PutPurposeRequest { purpose: Some(purpose), ..PutPurposeRequest::default() }
}

pub fn change_proposal(change: Change) -> ProposeChangeRequest {
    let change = Some(change);
    ProposeChangeRequest {
        change: Some(PendingChange { change }),
        ..ProposeChangeRequest::default()
    }
}

pub fn change_approval(change_id: &str) -> ApproveChangeRequest {
    ApproveChangeRequest { change_id: change_id.to_owned(), ..ApproveChangeRequest::default() }
}

/// Proposes an override of `purpose` for the service `recall` that expires in ten minutes.
pub fn override_proposal(purpose: &str) -> ProposeOverrideRequest {
    ProposeOverrideRequest {
        scope: Some(OverrideScope {
            purposes: vec![purpose.to_owned()],
            services: vec!["recall".to_owned()],
            ..OverrideScope::default()
        }),
        reason: "a product recall".to_owned(),
        expires_at: Some((SystemTime::now() + Duration::from_secs(600)).into()),
        ..ProposeOverrideRequest::default()
    }
}
