//! In-memory state of a fake cluster: events, opt-outs and request IDs.

use std::collections::{BTreeMap, HashMap, HashSet};

use prost_types::Timestamp;
use refrain::proto::v1::{
    Event, EventKind, EventToken, Identifier, ImportRefusal, ImportRow, ImportRowResult, Member,
    Override, Purpose, ServiceSeen, Signal, identifier::Form,
};
use refrain::stamp::PublicKey;
use tonic::{Code, Request, Status};

use super::error_status;

#[derive(Default)]
pub struct Model {
    /// Number of processing reports received, including duplicates.
    pub reported: u32,
    pub events: Vec<Event>,
    /// Opted-out (identifier, purpose) pairs.
    pub opted_out: HashSet<(String, String)>,
    /// Idempotency table, mapping each request ID to its event ID and revision.
    pub requests: HashMap<String, (String, u64)>,
    /// All request IDs received, including duplicates.
    pub request_ids: Vec<String>,
    pub imports: HashMap<String, u64>,
    /// If set, import responses have `gates_pending` set, and `GetImport` hangs until the node has
    /// received this many rows.
    pub gates_pending_until: Option<u64>,
    /// The first row of an import step that is always rejected as arriving early.
    pub import_stalls_at: Option<u64>,
    /// The number of import steps that arrived early.
    pub import_gaps: u32,
    /// If set, `GetImport` returns this error after waiting for the gates.
    pub gate_wait_error: Option<tonic::Status>,
    /// Names of the lists specified in opt-in requests.
    pub opt_in_lists: Vec<String>,
    pub members: Vec<Member>,
    pub alarms: Vec<String>,
    pub purposes: BTreeMap<String, Purpose>,
    pub namespaces: Vec<String>,
    pub services: Vec<ServiceSeen>,
    /// The expiry time of the last proposed override.
    pub proposed_expiry: Option<Timestamp>,
    pub overrides: Vec<Override>,
    pub stamp_keys: Vec<PublicKey>,
    /// Disables watch heartbeats.
    pub silent: bool,
    /// Offset of the nodes' clock from `noon()`, in seconds.
    pub seconds: i64,
    /// The bearer token of each call received.
    pub authorizations: Vec<String>,
    pub unready: bool,
    /// Namespace, service and schema version of the last call that included them.
    pub last_caller: (String, String, u32),
    /// If set, overrides the decision of every check.
    pub decision: Option<i32>,
    /// Removes the first result from each batch response.
    pub omits_first_result: bool,
    pub revision_offset: i64,
    /// If set, the cluster responds as one at this feature level, which is below 19.
    pub outdated_level: Option<u32>,
    /// If set, `GetTokens` returns this error.
    pub tokens_error: Option<Status>,
}

impl Model {
    pub fn revision(&self) -> u64 {
        (self.events.len() as u64).saturating_add_signed(self.revision_offset)
    }

    pub fn set(
        &mut self,
        request_id: &str,
        subject: &[Identifier],
        purposes: &[String],
        opted_out: bool,
    ) -> Result<(String, u64, bool), Status> {
        self.request_ids.push(request_id.to_owned());
        if let Some((event, revision)) = self.requests.get(request_id) {
            return Ok((event.clone(), *revision, true));
        }
        for purpose in purposes {
            require_known_purpose(purpose)?;
        }
        let revision = self.events.len() as u64 + 1;
        let id = format!("0190a000-0000-7000-8000-{revision:012}");
        for (subject, purpose) in pairs(subject, purposes) {
            if opted_out {
                self.opted_out.insert((subject, purpose));
            } else {
                self.opted_out.remove(&(subject, purpose));
            }
        }
        let kind = if opted_out { EventKind::OptOut } else { EventKind::OptIn };
        self.events.push(Event {
            id: id.clone(),
            revision,
            kind: kind.into(),
            namespace: "default".to_owned(),
            tokens: subject
                .iter()
                .map(|subject| EventToken {
                    r#type: subject.r#type.clone(),
                    token: format!("1:{revision:032x}"),
                    previous_revision: 0,
                })
                .collect(),
            purposes: purposes.to_vec(),
            signal: Signal::User.into(),
            principal: "anonymous".to_owned(),
            received_at: Some(noon()),
            ..Event::default()
        });
        self.requests.insert(request_id.to_owned(), (id.clone(), revision));
        Ok((id, revision, true))
    }

    /// Returns whether any identifier is opted out of `purpose`. Identifiers that start with
    /// `strange` are rejected as invalid.
    pub fn denies(&self, subject: &[Identifier], purpose: &str) -> Result<bool, Status> {
        require_known_purpose(purpose)?;
        let is_strange = |identifier: &Identifier| matches!(&identifier.form, Some(Form::Value(value)) if value.starts_with("strange"));
        if subject.iter().any(is_strange) {
            let reason = "IDENTIFIER_INVALID";
            return Err(error_status(Code::InvalidArgument, reason, "not_applied"));
        }
        let purpose = [purpose.to_owned()];
        Ok(pairs(subject, &purpose).iter().any(|pair| self.opted_out.contains(pair)))
    }

    /// Imports rows like a real node: skips rows that were already imported and rejects invalid
    /// rows individually.
    pub fn import(
        &mut self,
        import_id: &str,
        first_row: u64,
        rows: &[ImportRow],
        response: &mut refrain::proto::v1::ImportOptOutsResponse,
    ) -> Result<(), Status> {
        let next = self.imports.get(import_id).copied().unwrap_or_default();
        for (row, number) in rows.iter().zip(first_row..) {
            response.rows += 1;
            if number < next {
                response.skipped += 1;
            } else if row.purposes.iter().any(|purpose| purpose.starts_with("unknown")) {
                response.refused += 1;
                response.refusals.push(ImportRefusal {
                    row: number,
                    reason: "PURPOSE_UNKNOWN".to_owned(),
                    message: "no such purpose".to_owned(),
                });
            } else {
                self.set(&format!("{import_id}/{number}"), &row.identifiers, &row.purposes, true)?;
                if let Some(event) = self.events.last_mut() {
                    event.expressed_at = row.expressed_at;
                }
                response.changed += 1;
                let result = ImportRowResult { row: number, changed: true, ..Default::default() };
                response.results.push(result);
            }
        }
        let next = next.max(first_row + rows.len() as u64);
        self.imports.insert(import_id.to_owned(), next);
        response.next_row = next;
        response.revision = self.revision();
        Ok(())
    }

    /// Returns the current time on the nodes.
    pub fn clock(&self) -> Timestamp {
        Timestamp { seconds: noon().seconds + self.seconds, ..noon() }
    }

    /// Appends an event of the given kind for `tokens` and returns its revision.
    pub fn record(&mut self, kind: i32, tokens: &[String]) -> u64 {
        let revision = self.events.len() as u64 + 1;
        let tokens = tokens.iter().map(|token| EventToken {
            r#type: "email".to_owned(),
            token: token.clone(),
            previous_revision: 0,
        });
        self.events.push(Event {
            id: format!("0190a000-0000-7000-8000-{revision:012}"),
            revision,
            kind,
            namespace: "default".to_owned(),
            tokens: tokens.collect(),
            received_at: Some(noon()),
            ..Event::default()
        });
        revision
    }
}

/// Returns the caller's principal name. The fake uses the bearer token as the name.
pub fn principal<T>(request: &Request<T>) -> String {
    let value = request.metadata().get("authorization");
    let text = value.and_then(|header| header.to_str().ok()).unwrap_or_default();
    text.trim_start_matches("Bearer ").to_owned()
}

pub fn noon() -> Timestamp {
    Timestamp { seconds: 1_780_000_000, nanos: 0 }
}

fn require_known_purpose(purpose: &str) -> Result<(), Status> {
    if purpose.starts_with("unknown") {
        return Err(error_status(Code::NotFound, "PURPOSE_UNKNOWN", "not_applied"));
    }
    Ok(())
}

fn pairs(subject: &[Identifier], purposes: &[String]) -> Vec<(String, String)> {
    let subject = subject.iter().map(|subject| match &subject.form {
        Some(Form::Value(value)) => format!("{}:{}", subject.r#type, sha256(value)),
        Some(Form::Sha256(hash)) => format!("{}:{hash:02x?}", subject.r#type),
        Some(Form::Token(token)) => format!("{}:{token}", subject.r#type),
        None => String::new(),
    });
    subject
        .flat_map(|subject| purposes.iter().map(move |purpose| (subject.clone(), purpose.clone())))
        .collect()
}

fn sha256(value: &str) -> String {
    use sha2::Digest as _;
    format!("{:02x?}", sha2::Sha256::digest(value.trim().to_lowercase()).to_vec())
}
