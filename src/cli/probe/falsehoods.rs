//! Requests that must be refused: forged stamps, unknown schemas and purposes, opt-ins without evidence, broken bodies.

use std::time::{Duration, Instant};

use refrain::{
    client::Error,
    proto::v1::{CheckRequest, SetOptInRequest, Signal, VerifyStampRequest},
};
use refrain_domain::Namespace;

use super::{
    nodes::{Node, question, subject},
    record::Trial,
};
use crate::cli::{preferences::check::decided, program::http::Server};

const ANSWER_BYTES: usize = 64 << 10;

/// Sends a node everything that it must refuse.
pub async fn are_refused(trial: &mut Trial, node: &Node, purpose: &str, patience: Duration) {
    let client = &node.client;
    let forged = VerifyStampRequest {
        namespace: Namespace::probe().to_string(),
        stamp: forged(node, purpose).await,
        purpose: purpose.to_owned(),
        ..Default::default()
    };
    let verified = async { decided(client.verify_stamp(forged).await) };
    refuses(trial, node, "a forged stamp", "STAMP_INVALID", verified).await;

    let newer = CheckRequest {
        schema_version: u32::MAX,
        ..question(purpose)
    };
    let nobody = CheckRequest {
        identifiers: Vec::new(),
        ..question(purpose)
    };
    let elsewhere = question("refrain.probe.nothing");
    for (what, reason, question) in [
        ("a schema that is not there", "SCHEMA_UNKNOWN", newer),
        ("an unknown purpose", "PURPOSE_UNKNOWN", elsewhere),
        ("a question about nobody", "IDENTIFIERS_REQUIRED", nobody),
    ] {
        let checked = async { decided(client.check(question).await) };
        refuses(trial, node, what, reason, checked).await;
    }

    let unproven = SetOptInRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purposes: vec![purpose.to_owned()],
        signal: Signal::Probe.into(),
        ..Default::default()
    };
    let (what, reason) = ("an opt-in without evidence", "EVIDENCE_REQUIRED");
    let opted_in = Box::pin(client.opt_in(unproven));
    refuses(trial, node, what, reason, opted_in).await;

    broken(trial, node, patience).await;
}

/// A stamp that the node itself made, with one character changed; if it makes none now, one that nobody made.
async fn forged(node: &Node, purpose: &str) -> String {
    let wanted = CheckRequest {
        want_stamp: true,
        ..question(purpose)
    };
    let answer = decided(node.client.check(wanted).await);
    let stamp = answer.map_or_else(|_| String::new(), |(_, answer)| answer.stamp);
    let Some((signed, signature)) = stamp.rsplit_once('.') else {
        return "e30.e30.e30".to_owned();
    };
    let other = if signature.starts_with('A') { "B" } else { "A" };
    let rest = signature.get(1..).unwrap_or_default();
    format!("{signed}.{other}{rest}")
}

async fn refuses<T>(
    trial: &mut Trial,
    node: &Node,
    what: &str,
    wanted: &str,
    call: impl Future<Output = Result<T, Error>>,
) {
    let begun = Instant::now();
    let answer = call.await;
    trial.times.push(begun.elapsed());
    let address = &node.address;
    match answer {
        Err(error) if error.reason() == wanted => {}
        Err(error) => trial.fault(format!(
            "{address} refused {what} with {} instead of {wanted}: {error}",
            error.reason()
        )),
        Ok(_) => trial.fault(format!("{address} took {what}")),
    }
}

/// Sends a body that is no JSON.
async fn broken(trial: &mut Trial, node: &Node, patience: Duration) {
    let path = format!("v1/{}/check", Namespace::probe());
    let token = node.bearer.as_ref().map(|token| token.as_str());
    let broken = Some("{\"identifiers\": [");
    let begun = Instant::now();
    let answer = match Server::at(&node.address) {
        Ok(server) => {
            let trust = node.trust.clone();
            Server { trust, ..server }
                .ask(&path, token, broken, ANSWER_BYTES, patience)
                .await
        }
        Err(why) => Err(why.to_owned()),
    };
    trial.times.push(begun.elapsed());
    let address = &node.address;
    match answer {
        Ok((status, body)) if status.as_u16() == 400 && reason(&body) == "MESSAGE_INVALID" => {}
        Ok((status, body)) => trial.fault(format!(
            "{address} answered a broken body with {status} {}",
            reason(&body)
        )),
        Err(why) => trial.fault(format!("{address} has no answer to a broken body: {why}")),
    }
}

fn reason(body: &[u8]) -> String {
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    problem["reason"].as_str().unwrap_or_default().to_owned()
}
