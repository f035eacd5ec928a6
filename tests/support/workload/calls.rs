//! RPCs made by the workload's clients, and the conversion of their responses to history outcomes.

use std::collections::BTreeMap;
use std::time::Duration;

use refrain_proto::v1::{
    self as proto, BatchCheckRequest, CheckRequest, Decision, GetPreferencesRequest, Identifier,
    SetOptInRequest, SetOptOutRequest, batch_check_item, batch_write_result,
    decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use tonic::{Status, transport::Channel};
use tonic_types::StatusExt as _;

use crate::builders::{email, evidence, with_deadline};
use crate::invariants::history::{Change, Entry, Key, Node, Outcome, State};

/// The namespace that the workload uses.
pub const NAMESPACE: &str = "default";

/// Maps subject names (`s0`, `s1`, ...) to email identifiers.
pub fn identifiers(subjects: &[String]) -> Vec<Identifier> {
    let identifier = |subject: &String| email(&format!("{subject}@example.com"));
    subjects.iter().map(identifier).collect()
}

/// Classifies an error. The outcome is unknown unless the server explicitly reports `not_applied`.
pub fn error_outcome(status: &Status) -> Outcome {
    let details = status.get_error_details();
    let outcome = details.error_info().and_then(|info| info.metadata.get("outcome"));
    match outcome.map(String::as_str) {
        Some("not_applied") => Outcome::Failed,
        _ => Outcome::Unknown,
    }
}

/// Returns whether the error came from the node. Client timeouts and broken connections have no
/// `ErrorInfo`.
pub fn is_from_node(status: &Status) -> bool {
    status.get_error_details().error_info().is_some()
}

/// Returns the error's stable reason, or its gRPC code if it has no reason.
pub fn reason(status: &Status) -> String {
    let details = status.get_error_details();
    let reason = details.error_info().map(|info| info.reason.clone());
    reason.unwrap_or_else(|| format!("{:?}", status.code()))
}

/// Records an opt-out or opt-in for a subject.
pub async fn set(
    channel: Channel,
    deadline: Duration,
    request_id: &str,
    change: Change,
    subject: &str,
    purposes: &[String],
) -> Result<Outcome, Status> {
    let mut client = PreferenceServiceClient::new(channel);
    let identifiers = identifiers(&[subject.to_owned()]);
    let (revision, event_id, changed) = match change {
        Change::OptOut => {
            let request = SetOptOutRequest {
                request_id: request_id.to_owned(),
                identifiers,
                purposes: purposes.to_vec(),
                ..SetOptOutRequest::default()
            };
            let response = client.set_opt_out(with_deadline(request, deadline)).await?;
            let response = response.into_inner();
            (response.revision, response.event_id, response.changed)
        }
        Change::OptIn => {
            let request = SetOptInRequest {
                request_id: request_id.to_owned(),
                identifiers,
                purposes: purposes.to_vec(),
                evidence: Some(evidence(&format!("{subject} said yes"))),
                ..SetOptInRequest::default()
            };
            let response = client.set_opt_in(with_deadline(request, deadline)).await?;
            let response = response.into_inner();
            (response.revision, response.event_id, response.changed)
        }
    };
    Ok(Outcome::Done { revision, event_id, changed })
}

/// A request ID, with the change that it makes to a subject's purposes.
pub type Write = (String, Change, String, Vec<String>);

/// Sends a batch write and returns one outcome per item.
pub async fn batch_write(
    channel: Channel,
    deadline: Duration,
    writes: &[Write],
) -> Result<Vec<Outcome>, Status> {
    let items = writes.iter().map(|(request_id, change, subject, purposes)| {
        let mut request = proto::SetPreferencesRequest {
            identifiers: identifiers(std::slice::from_ref(subject)),
            ..proto::SetPreferencesRequest::default()
        };
        match change {
            Change::OptOut => request.opt_out.clone_from(purposes),
            Change::OptIn => {
                request.opt_in.clone_from(purposes);
                request.evidence = Some(evidence(&format!("{subject} said yes")));
            }
        }
        proto::BatchWriteItem { request_id: request_id.clone(), change: Some(request), link: None }
    });
    let request = proto::BatchWriteRequest { namespace: String::new(), items: items.collect() };
    let mut client = PreferenceServiceClient::new(channel);
    let results = client.batch_write(with_deadline(request, deadline)).await?.into_inner().results;
    let outcomes = results.into_iter().map(|item| match item.result {
        Some(batch_write_result::Result::Change(response)) => Outcome::Done {
            revision: response.revision,
            event_id: response.event_id,
            changed: response.changed,
        },
        Some(batch_write_result::Result::Error(error)) if error.outcome == "not_applied" => {
            Outcome::Failed
        }
        _ => Outcome::Unknown,
    });
    Ok(outcomes.collect())
}

pub fn subjects_check(subjects: &[String], purpose: &str) -> CheckRequest {
    CheckRequest {
        identifiers: identifiers(subjects),
        purpose: purpose.to_owned(),
        ..CheckRequest::default()
    }
}

fn check_outcome(response: &proto::CheckResponse) -> Outcome {
    Outcome::Decided { allow: response.decision() == Decision::Allow, revision: response.revision }
}

pub async fn check(
    channel: Channel,
    deadline: Duration,
    subjects: &[String],
    purpose: &str,
) -> Result<Outcome, Status> {
    let request = with_deadline(subjects_check(subjects, purpose), deadline);
    let response = DecisionServiceClient::new(channel).check(request).await?;
    Ok(check_outcome(response.get_ref()))
}

/// Sends a batch check and returns one outcome per item.
pub async fn batch_check(
    channel: Channel,
    deadline: Duration,
    checks: &[(Vec<String>, String)],
) -> Result<Vec<Outcome>, Status> {
    let items = checks.iter().map(|(subjects, purpose)| subjects_check(subjects, purpose));
    let request = BatchCheckRequest { items: items.collect() };
    let response =
        DecisionServiceClient::new(channel).batch_check(with_deadline(request, deadline)).await?;
    let results = response.into_inner().results.into_iter();
    let outcomes = results.map(|item| match item.result {
        Some(batch_check_item::Result::Ok(response)) => check_outcome(&response),
        Some(batch_check_item::Result::Error(_)) | None => Outcome::Unknown,
    });
    Ok(outcomes.collect())
}

/// Reads a subject's current preferences.
pub async fn preferences(
    channel: Channel,
    deadline: Duration,
    subject: &str,
) -> Result<Outcome, Status> {
    let request = GetPreferencesRequest {
        identifiers: identifiers(&[subject.to_owned()]),
        ..GetPreferencesRequest::default()
    };
    let response = PreferenceServiceClient::new(channel)
        .get_preferences(with_deadline(request, deadline))
        .await?
        .into_inner();
    let records = response.preferences.iter().map(|preference| {
        let change = match preference.change() {
            proto::Change::OptIn => Change::OptIn,
            proto::Change::OptOut | proto::Change::Unspecified => Change::OptOut,
        };
        (Key::new(NAMESPACE, subject, &preference.purpose), (change, preference.revision))
    });
    Ok(Outcome::Preferences { records: records.collect(), revision: response.revision })
}

/// Converts a feed event to a history entry, mapping subject tokens back to subject names.
pub fn entry(event: &proto::Event, subjects: &BTreeMap<String, String>) -> Entry {
    // Ignore changes in other namespaces. Those namespaces are used by separate clients, which
    // check their own invariants.
    let own = event.namespace == NAMESPACE;
    let change = match event.kind() {
        _ if !own => None,
        proto::EventKind::OptOut => Some(Change::OptOut),
        proto::EventKind::OptIn => Some(Change::OptIn),
        _ => None,
    };
    let mut changes = BTreeMap::new();
    for token in &event.tokens {
        // If a token is unknown, use it as the subject name. The checker then reports the event as
        // a change that no client requested.
        let subject = subjects.get(&token.token).unwrap_or(&token.token);
        for purpose in &event.purposes {
            if let Some(change) = change {
                changes.insert(Key::new(&event.namespace, subject, purpose), change);
            }
        }
    }
    Entry {
        revision: event.revision,
        event_id: event.id.clone(),
        namespace: (!event.namespace.is_empty()).then(|| event.namespace.clone()),
        purposes: event.purposes.clone(),
        changes,
        request_id: None,
        rewritten: !event.follows.is_empty(),
    }
}

/// Returns the state hash and the journal root that a member reports, each at its own revision.
pub fn member_states(node: Node, member: &proto::Member) -> [State; 2] {
    let known = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let hash =
        State { node, revision: member.hash_revision, hash: known(&member.state_hash), root: None };
    let root =
        State { node, revision: member.revision, hash: None, root: known(&member.journal_root) };
    [hash, root]
}
