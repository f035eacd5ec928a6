//! Answers proxies that ask whether a visitor's request may go on: Envoy over gRPC, others over plain HTTP.

pub mod envoy;
pub mod http;
mod visit;

use refrain_config::proxies::Rule;
use refrain_formats::words;
use refrain_proto::v1::{CheckRequest, CheckResponse, Decision, Identifier, identifier::Form};
use serde_json::json;

use self::visit::Visit;
use super::{Api, Call, status::Failure};

/// The headers of a request that goes on, and of a refusal.
const DECISION_ID: &str = "refrain-decision-id";
const REASON: &str = "refrain-reason";

/// Why a request doesn't go on: a stable reason, and words for the visitor. Being constants, they repeat nothing of the person.
#[derive(Debug, PartialEq)]
struct Refused(&'static str, &'static str);

impl Refused {
    fn headers(&self) -> [(&'static str, &'static str); 3] {
        [
            (REASON, self.0),
            ("content-type", "application/problem+json"),
            ("cache-control", "no-store"),
        ]
    }

    fn body(&self) -> String {
        json!({ "title": "Forbidden", "status": 403, "decision": "deny", "reason": self.0, "detail": self.1 }).to_string()
    }
}

/// Who answers a proxy: a node for a caller, or a gate.
pub trait Decider {
    fn rule(&self, name: &str) -> Option<&Rule>;

    async fn decide(&self, question: CheckRequest) -> Result<CheckResponse, Failure>;
}

impl Decider for (&Api, Call) {
    fn rule(&self, name: &str) -> Option<&Rule> {
        self.0
            .parts()
            .proxies
            .get(name)
            .filter(|it| it.principal == self.1.caller.principal().as_str())
    }

    async fn decide(&self, question: CheckRequest) -> Result<CheckResponse, Failure> {
        self.0.check(self.1.clone(), question).await
    }
}

/// The id of the decision that lets a request go on; `anonymous` if it names nobody and the rule allows that.
async fn authorize(
    decider: &impl Decider,
    name: &str,
    visit: &Visit<'_>,
) -> Result<String, Refused> {
    let rule = decider.rule(name).ok_or(Refused(
        "RULE_UNKNOWN",
        "the node has no rule of this name for the proxy's principal",
    ))?;
    let mut identifiers = Vec::new();
    for (kind, source) in &rule.person {
        let value = visit.value(source)?;
        identifiers.extend(value.map(|it| Identifier {
            r#type: kind.clone(),
            form: Some(Form::Value(it)),
        }));
    }
    if identifiers.is_empty() {
        let allowed = rule.allow_anonymous.then(|| "anonymous".to_owned());
        return allowed.ok_or(Refused(
            "PERSON_MISSING",
            "the request doesn't say whose it is",
        ));
    }
    let purpose = visit.value(&rule.purpose)?;
    let question = CheckRequest {
        namespace: rule.namespace.clone().unwrap_or_default(),
        identifiers,
        purpose: purpose.ok_or(Refused(
            "PURPOSE_MISSING",
            "the request doesn't say what it is for",
        ))?,
        service: rule.service.as_deref().unwrap_or(name).to_owned(),
        schema_version: rule.schema_version,
        ..CheckRequest::default()
    };
    match decider.decide(question).await {
        Ok(answer) if answer.decision() == Decision::Allow => Ok(answer.decision_id),
        Ok(answer) => Err(Refused(
            words::word(answer.reason().as_str_name(), "REASON_"),
            words::why(answer.reason()),
        )),
        Err(failure) => Err(Refused(
            failure.explained().reason,
            "it can't be told whether this is allowed",
        )),
    }
}
