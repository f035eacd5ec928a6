//! Verifies that nodes reject invalid requests: forged stamps, unknown schema versions and
//! purposes, opt-ins without evidence, and malformed bodies.

use std::time::{Duration, Instant};

use refrain_client::Error;
use refrain_domain::Namespace;
use refrain_proto::v1::{CheckRequest, SetOptInRequest, Signal, VerifyStampRequest};

use super::{
    nodes::{ProbeNode, check_request, subject},
    results::StepResult,
};
use crate::{http_endpoint::HttpEndpoint, preferences::check::split_decision};

const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Sends each type of invalid request to `node`. Records a fault for any request that is not
/// rejected with the expected reason.
pub async fn send_all(step: &mut StepResult, node: &ProbeNode, purpose: &str, timeout: Duration) {
    let client = &node.client;
    let forged = VerifyStampRequest {
        namespace: Namespace::probe().to_string(),
        stamp: forge_stamp(node, purpose).await,
        purpose: purpose.to_owned(),
        ..Default::default()
    };
    let verified = async { split_decision(client.verify_stamp(forged).await) };
    expect_rejection(step, node, "a forged stamp", "STAMP_INVALID", verified).await;

    let unknown_schema = CheckRequest { schema_version: u32::MAX, ..check_request(purpose) };
    let no_identifiers = CheckRequest { identifiers: Vec::new(), ..check_request(purpose) };
    let unknown_purpose = check_request("refrain.probe.nothing");
    for (description, reason, request) in [
        ("an unknown schema version", "SCHEMA_UNKNOWN", unknown_schema),
        ("an unknown purpose", "PURPOSE_UNKNOWN", unknown_purpose),
        ("a check without identifiers", "IDENTIFIERS_REQUIRED", no_identifiers),
    ] {
        let checked = async { split_decision(client.check(request).await) };
        expect_rejection(step, node, description, reason, checked).await;
    }

    let no_evidence = SetOptInRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purposes: vec![purpose.to_owned()],
        signal: Signal::Probe.into(),
        ..Default::default()
    };
    let (description, reason) = ("an opt-in without evidence", "EVIDENCE_REQUIRED");
    let opted_in = Box::pin(client.opt_in(no_evidence));
    expect_rejection(step, node, description, reason, opted_in).await;

    malformed_body(step, node, timeout).await;
}

/// Gets a real stamp from `node` and changes one character of its signature. Returns a dummy stamp
/// if the node does not issue one.
async fn forge_stamp(node: &ProbeNode, purpose: &str) -> String {
    let request = CheckRequest { want_stamp: true, ..check_request(purpose) };
    let response = split_decision(node.client.check(request).await);
    let stamp = response.map_or_else(|_| String::new(), |(_, response)| response.stamp);
    let Some((signed, signature)) = stamp.rsplit_once('.') else {
        return "e30.e30.e30".to_owned();
    };
    let other = if signature.starts_with('A') { "B" } else { "A" };
    let rest = signature.get(1..).unwrap_or_default();
    format!("{signed}.{other}{rest}")
}

async fn expect_rejection<T>(
    step: &mut StepResult,
    node: &ProbeNode,
    description: &str,
    expected: &str,
    call: impl Future<Output = Result<T, Error>>,
) {
    let started_at = Instant::now();
    let response = call.await;
    step.latencies.push(started_at.elapsed());
    let address = &node.address;
    match response {
        Err(error) if error.reason() == expected => {}
        Err(error) => step.add_fault(format!(
            "{address} rejected {description} with {} instead of {expected}: {error}",
            error.reason()
        )),
        Ok(_) => step.add_fault(format!("{address} accepted {description}")),
    }
}

/// Sends a REST request with invalid JSON and expects a 400 response with reason `MESSAGE_INVALID`.
async fn malformed_body(step: &mut StepResult, node: &ProbeNode, timeout: Duration) {
    let path = format!("v1/{}/check", Namespace::probe());
    let token = node.bearer.as_ref().map(|token| token.as_str());
    let malformed_body = Some("{\"identifiers\": [");
    let started_at = Instant::now();
    let response = match HttpEndpoint::parse(&node.address) {
        Ok(server) => {
            let trust = node.trust.clone();
            HttpEndpoint { trust, ..server }
                .send(&path, token, malformed_body, MAX_RESPONSE_BYTES, timeout)
                .await
        }
        Err(error) => Err(error.to_owned()),
    };
    step.latencies.push(started_at.elapsed());
    let address = &node.address;
    match response {
        Ok((status, body)) if status.as_u16() == 400 && reason(&body) == "MESSAGE_INVALID" => {}
        Ok((status, body)) => step.add_fault(format!(
            "{address} responded to a malformed body with {status} {}",
            reason(&body)
        )),
        Err(error) => step.add_fault(format!(
            "{address} did not respond to a request with a malformed body: {error}"
        )),
    }
}

fn reason(body: &[u8]) -> String {
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    problem["reason"].as_str().unwrap_or_default().to_owned()
}
