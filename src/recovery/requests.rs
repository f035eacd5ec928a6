//! Converts stored opt-outs to API requests, and classifies the responses.

use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::{Client, Error, identifier};
use refrain_consensus::spool::Spool;
use refrain_domain::{Body, Millis, Namespace, PurposeName, SubjectToken};
use refrain_proto::v1::{self, Identifier, ReportSignalRequest, SetOptOutRequest};
use tonic::Code;

pub fn row(tokens: &[SubjectToken], purposes: &[PurposeName], at: Option<Millis>) -> v1::ImportRow {
    v1::ImportRow {
        identifiers: identifiers(tokens),
        purposes: purposes.iter().map(ToString::to_string).collect(),
        expressed_at: at.map(Millis::timestamp),
    }
}

/// Sends an opt-out with a new request ID, because the original one could be rejected as too old.
/// Unless the opt-out has its own date, it counts from `at`.
pub async fn replay_in(
    client: &Client,
    body: &Body,
    namespace: &Namespace,
    tokens: &[SubjectToken],
    at: Millis,
) -> Result<Vec<String>, Error> {
    let set = match body {
        Body::SetPreference(set) => set,
        Body::ReportSignal(report) => {
            let request = ReportSignalRequest {
                namespace: namespace.to_string(),
                identifiers: identifiers(tokens),
                signal: report.signal.into(),
                service: report.service.to_string(),
                ..ReportSignalRequest::default()
            };
            return rejection(client.report_signal(request).await).map(Vec::from_iter);
        }
        _ => return Ok(Vec::new()),
    };
    // The cluster rejects a time from a fast clock.
    let requested_at = (at < SystemClock.now()).then_some(at);
    let request = |purposes| SetOptOutRequest {
        namespace: namespace.to_string(),
        identifiers: identifiers(tokens),
        purposes,
        signal: set.signal.into(),
        service: set.service.to_string(),
        expressed_at: set.expressed_at.or(requested_at).map(Millis::timestamp),
        region: set.region.map_or_else(String::new, |region| region.to_string()),
        ..SetOptOutRequest::default()
    };
    let purposes: Vec<String> = set.denied.iter().map(ToString::to_string).collect();
    let batch_rejection = rejection(client.opt_out(request(purposes.clone())).await)?;
    if batch_rejection.is_none() || purposes.len() < 2 {
        return Ok(Vec::from_iter(batch_rejection));
    }
    // An error has only one cause, so send a separate request for each purpose to report all.
    let mut reasons = Vec::new();
    for purpose in purposes {
        reasons.extend(rejection(client.opt_out(request(vec![purpose])).await)?);
    }
    Ok(reasons)
}

/// Classifies a response. Returns `Ok(None)` on success, and `Ok(Some(message))` if only this
/// record was rejected. Returns `Err` for errors that would also affect other records.
pub fn rejection<T>(response: Result<T, Error>) -> Result<Option<String>, Error> {
    match response {
        Ok(_) => Ok(None),
        Err(error)
            if Spool::is_obsolete(error.reason()) || error.code() == Code::InvalidArgument =>
        {
            Ok(Some(error.to_string()))
        }
        Err(error) => Err(error),
    }
}

/// Converts subject tokens to API `Identifier` messages, one message per identifier. In addition to
/// its primary token, an identifier can have a token for each alternative spelling and a token for
/// the parent namespace.
pub fn identifiers(tokens: &[SubjectToken]) -> Vec<Identifier> {
    let identifier = |tokens: &[SubjectToken]| {
        let kind = tokens.first()?.identifier_type.as_str();
        Some(identifier::token(kind, SubjectToken::format_group(tokens)))
    };
    SubjectToken::identifiers(tokens).filter_map(identifier).collect()
}
