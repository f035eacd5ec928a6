//! Expected behavior of a golden data directory: recorded REST exchanges, and hashes of the state
//! and the events.

use std::process::{Command, Stdio};

use refrain::client::Client;
use refrain::proto::v1::{Event, watch_response::Item, watch_service_client::WatchServiceClient};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use test_support::{
    Node, TEST_TIMEOUT, binary,
    builders::watch_from,
    channel, expect,
    http::{Response, send},
};
use tokio::time::timeout;

use super::generator::ADA;

/// Response fields that vary with the time or the node, and are therefore not compared.
const VOLATILE_FIELDS: [&str; 3] = ["decision_id", "evaluated_at", "ask_again_at"];

/// Cluster status fields that do not depend on the environment.
const CLUSTER_FIELDS: [&str; 2] = ["cluster_id", "feature_level"];

/// Member status fields that do not depend on the environment.
const MEMBER_FIELDS: [&str; 6] =
    ["node_id", "revision", "state_hash", "hash_revision", "journal_events", "journal_root"];

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Exchange {
    method: String,
    path: String,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    headers: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    body: Value,
    status: u16,
    /// On success, the fields that the response must contain (later versions may add more). On
    /// failure, the error reason.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    answer: Value,
}

impl Exchange {
    /// Sends a request and records the response.
    pub async fn record(
        node: &Node,
        (method, path): (&str, &str),
        headers: &[(&str, &str)],
        body: Value,
    ) -> Self {
        let headers = headers.iter();
        let headers = headers.map(|(name, value)| ((*name).to_owned(), json!(value)));
        let mut asked = Self {
            method: method.to_owned(),
            path: path.to_owned(),
            headers: headers.collect(),
            body,
            status: 0,
            answer: Value::Null,
        };
        (asked.status, asked.answer) = asked.send(node).await;
        asked
    }

    pub fn answer(&self) -> &Value {
        &self.answer
    }

    async fn send(&self, node: &Node) -> (u16, Value) {
        let headers = self.headers.iter();
        let headers: Vec<_> =
            headers.map(|(name, value)| (name.as_str(), value.as_str().unwrap())).collect();
        let body = match &self.body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let route = (self.method.as_str(), self.path.as_str());
        let response = call(node, ADA, route, &headers, &body).await;
        // HTML pages may change between versions, so a body that is not JSON is ignored.
        let mut actual = serde_json::from_str(&response.body).unwrap_or_default();
        if response.status == 200 {
            strip_volatile_fields(&mut actual);
        } else {
            actual = json!({ "reason": actual["reason"] });
        }
        (response.status, actual)
    }

    async fn diff(&self, node: &Node) -> Option<String> {
        let (status, response) = self.send(node).await;
        let same = status == self.status && is_subset(&self.answer, &response);
        (!same).then(|| {
            let (method, path, body) = (&self.method, &self.path, &self.body);
            let expected = (self.status, &self.answer);
            format!(
                "{method} {path} {body}:\n  actual:   {status} {response}\n  expected: {} {}",
                expected.0, expected.1
            )
        })
    }
}

/// The contents of `expected.json`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Expected {
    /// The node's status, as printed by `refrain cluster status`.
    status: Value,
    /// SHA-256 of all events, each formatted as a line with its revision, kind and ID.
    events_sha256: String,
    /// Read-only requests and their responses.
    asked: Vec<Exchange>,
    /// A write that was already applied. Sending it again must return the original result.
    sent_again: Exchange,
    /// The name and error of each stored site audit.
    #[serde(default)]
    site_audits: Vec<(String, String)>,
}

impl Expected {
    /// Captures the node's current status and event hash, together with the given exchanges.
    pub async fn capture(node: &Node, asked: Vec<Exchange>, sent_again: Exchange) -> Self {
        let status = status(node);
        let last = status["revision"].as_u64().unwrap();
        Self {
            events_sha256: events_sha256(node, last).await,
            status,
            asked,
            sent_again,
            site_audits: site_audits(node).await,
        }
    }

    /// Returns the recorded requests that were denied originally but are now allowed.
    pub async fn newly_allowed(&self, node: &Node) -> Vec<String> {
        let mut allowed = Vec::new();
        for asked in &self.asked {
            let (_, actual) = asked.send(node).await;
            // Collect one decision per batch result, or one per purpose for a preferences query.
            let decisions = |actual: &Value| -> Vec<bool> {
                let lists = ["results", "decisions"].iter();
                let lists = lists.filter_map(|key| actual[key].as_array());
                let each = lists.flatten().chain([actual]);
                let allowed = |item: &Value| {
                    let decided = [&item["ok"]["decision"], &item["decision"]];
                    let mut decided = decided.into_iter().filter_map(Value::as_str);
                    decided.next().is_some_and(|decision| decision.eq_ignore_ascii_case("allow"))
                };
                each.map(allowed).collect()
            };
            let before = decisions(&asked.answer).into_iter();
            if before.zip(decisions(&actual)).any(|(before, after)| after && !before) {
                allowed.push(format!("{} {}: {actual}", asked.path, asked.body));
            }
        }
        allowed
    }

    /// Returns the differences between the node's behavior and these expectations.
    pub async fn compare(&self, node: &Node) -> Vec<String> {
        let mut differences = Vec::new();
        // Compare the status first, because a status mismatch explains most other differences.
        // Resend the recorded write last, because the node may need time to catch up after a write.
        let status = status(node);
        if !is_subset(&self.status, &status) {
            differences.push(format!("status:\n  actual:   {status}\n  expected: {}", self.status));
            return differences;
        }
        let last = self.status["revision"].as_u64().unwrap();
        if events_sha256(node, last).await != self.events_sha256 {
            differences.push("the hash of the events differs".to_owned());
        }
        if site_audits(node).await != self.site_audits {
            differences.push("the site audits differ".to_owned());
        }
        for asked in self.asked.iter().chain([&self.sent_again]) {
            differences.extend(asked.diff(node).await);
        }
        differences
    }
}

/// Sends a JSON request as the given principal.
pub async fn call(
    node: &Node,
    principal: &str,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
    body: &str,
) -> Response {
    let token = format!("Bearer {principal}");
    let mut all_headers = vec![("authorization", token.as_str())];
    if !body.is_empty() {
        all_headers.push(("content-type", "application/json"));
    }
    all_headers.extend(headers);
    send(node, method, path, &all_headers, body.to_owned()).await
}

/// Returns whether `actual` contains every field of `expected`, recursively.
fn is_subset(expected: &Value, actual: &Value) -> bool {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            expected.iter().all(|(name, expected)| {
                actual.get(name).is_some_and(|actual| is_subset(expected, actual))
            })
        }
        (Value::Array(expected), Value::Array(actual)) => {
            expected.len() == actual.len()
                && expected.iter().zip(actual).all(|(expected, actual)| is_subset(expected, actual))
        }
        _ => expected == actual,
    }
}

fn strip_volatile_fields(actual: &mut Value) {
    match actual {
        Value::Object(members) => {
            members.retain(|name, _| !VOLATILE_FIELDS.contains(&name.as_str()));
            if let Some(Value::String(stamp)) = members.get_mut("stamp") {
                // Keep only the stamp's header, which identifies the signing key.
                stamp.truncate(stamp.find('.').unwrap_or_default());
            }
            members.values_mut().for_each(strip_volatile_fields);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_volatile_fields),
        _ => {}
    }
}

pub fn client(node: &Node) -> Client {
    let builder = Client::builder().endpoint(format!("http://{}", node.client));
    builder.bearer(ADA).build().unwrap()
}

async fn site_audits(node: &Node) -> Vec<(String, String)> {
    let reports = client(node).connectors().await.unwrap().connectors;
    let statuses = reports.into_iter().filter_map(|report| report.status);
    statuses.map(|status| (status.name, status.error)).collect()
}

/// Returns the cluster status and the status of its only member.
pub fn cluster(node: &Node) -> (Value, Value) {
    let output = Command::new(binary())
        .args(["cluster", "status", "--output", "json"])
        .env("REFRAIN_ENDPOINT", format!("http://{}", node.client))
        .env("REFRAIN_TOKEN", ADA)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    expect(&output, 0);
    let mut all: Value = serde_json::from_slice(&output.stdout).unwrap();
    let member = all["members"][0].take();
    (all, member)
}

fn status(node: &Node) -> Value {
    let (all, member) = cluster(node);
    let both = [(&all, &CLUSTER_FIELDS[..]), (&member, &MEMBER_FIELDS)];
    let both = both.into_iter().flat_map(|(object, names)| {
        let field = |name: &&str| ((*name).to_owned(), object[*name].clone());
        names.iter().map(field)
    });
    both.collect::<Map<_, _>>().into()
}

async fn events_sha256(node: &Node, last: u64) -> String {
    let mut lines = Sha256::new();
    let watch_all = watch_from(1);
    let mut request = tonic::Request::new(watch_all);
    let token = format!("Bearer {ADA}").parse().unwrap();
    request.metadata_mut().insert("authorization", token);
    let mut client = WatchServiceClient::new(channel(&node.client).unwrap());
    let mut events = client.watch(request).await.unwrap().into_inner();
    loop {
        let sent =
            timeout(TEST_TIMEOUT, events.message()).await.expect("timed out waiting for an event");
        let Some(Item::Event(event)) = sent.unwrap().unwrap().item else {
            continue;
        };
        let Event { revision, id, kind, .. } = event;
        lines.update(format!("{revision} {kind} {id}\n"));
        if revision >= last {
            return hex::encode(lines.finalize());
        }
    }
}
