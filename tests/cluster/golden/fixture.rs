//! A temporary copy of a release's files, and the responses that the release gave for them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::sync::Arc;

use refrain::node::{auth::Permission, storage::data_dir::DataDir};
use refrain_consensus::StoppedNode;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::http::{Response, send_as};
use test_support::{Node, eventually, isolated_command, principal, root};
use zip::ZipArchive;

/// The access token of a principal with all permissions.
pub const ADA: &str = "ada";

/// The contents of `expected.json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expected {
    pub feature_level: u32,
    pub revision: u64,
    pub state_hash: String,
    pub journal_root: String,
    /// The time at which the node stopped, in milliseconds since the Unix epoch.
    pub written_at: u64,
    pub consents: Vec<Consent>,
    pub links: Links,
    /// The provider's list after the connector ran, if the release has connectors.
    pub suppressions: Option<Value>,
    checks: Vec<Checks>,
    pub exchanges: Vec<Exchange>,
    pub cluster: Cluster,
}

/// An opt-in with evidence.
#[derive(Deserialize)]
pub struct Consent {
    email: String,
    pub revision: u64,
}

/// The paths of unused links for `noor@example.com`.
#[derive(Deserialize)]
pub struct Links {
    pub unsubscribe: String,
    pub confirmation: Option<String>,
    pub page: Option<String>,
}

#[derive(Deserialize)]
struct Checks {
    namespace: String,
    request: Value,
    /// The decision and its reason, by purpose.
    results: BTreeMap<String, String>,
}

#[derive(Deserialize)]
pub struct Exchange {
    /// The method and the path.
    pub route: String,
    pub body: Value,
    /// The idempotency key, or an empty string.
    pub key: String,
    pub response: Value,
}

/// The three nodes in `cluster/`.
#[derive(Deserialize)]
pub struct Cluster {
    /// The peer addresses in the stored membership.
    pub peers: [String; 3],
    /// The addresses whose opt-outs of `analytics` were acknowledged.
    pub opted_out: Vec<String>,
    /// One opt-in that was sent to each node.
    pub consents: Vec<Consent>,
}

pub struct Fixture {
    pub name: String,
    pub expected: Expected,
    copy: TempDir,
}

impl Fixture {
    /// Unpacks each fixture when the iterator reaches it.
    pub fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir(root().join("tests/golden/data")).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        assert!(names.len() >= 6, "a release is missing from {names:?}");
        names.sort();
        names.into_iter().map(|name| Self::unpack(&name))
    }

    pub fn unpack(name: &str) -> Self {
        println!("fixture {name}");
        let source = root().join("tests/golden/data").join(name);
        let copy = tempfile::tempdir().unwrap();
        let archive = File::open(source.join("files.zip")).unwrap();
        ZipArchive::new(archive).unwrap().extract(copy.path()).unwrap();
        let expected = fs::read(source.join("expected.json")).unwrap();
        Self { name: name.to_owned(), expected: serde_json::from_slice(&expected).unwrap(), copy }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.copy.path().join(name)
    }

    /// Rebuilds the state of the data directory `data` without starting a node.
    pub fn read_stopped(&self, data: &str) -> StoppedNode {
        let data = self.path(data);
        let node = StoppedNode::read(Arc::new(DataDir::open(&data).unwrap()), &data);
        assert!(node.errors.is_empty() && !node.is_inconsistent, "{:?}", node.errors);
        node
    }

    /// Gives Ada the permissions that the release lacked, and makes erasures immediate.
    pub fn allow_erasure(&self) {
        let settings = format!("erasure_period_minutes = 0\n{}", principal(ADA, &Permission::ALL));
        fs::write(self.path("refrain.toml"), settings).unwrap();
    }

    /// Starts the current binary on the data directory `data`, and waits until it serves requests.
    pub async fn start(&self, data: &str) -> Node {
        let settings = self.path("refrain.toml").display().to_string();
        let key = self.path("token.key");
        let node = Node::start(&self.path(data), &key, &["--config", &settings]).await;
        until_ready(&node.client).await;
        node
    }

    /// Runs a command in the fixture's directory. `address` is empty for an offline command.
    pub fn run(&self, address: &str, line: &str) -> Output {
        let mut command = isolated_command();
        command.args(line.split(' ')).current_dir(&self.copy).stdin(Stdio::null());
        command.env("REFRAIN_ENDPOINT", format!("http://{address}")).env("REFRAIN_TOKEN", ADA);
        command.output().unwrap()
    }

    /// Repeats the recorded checks, and returns each one whose result has changed as a line such as
    /// `default [...] sale: allow default_allow -> deny opted_out`.
    pub async fn changed_checks(&self, address: &str) -> Vec<String> {
        let mut changed = Vec::new();
        for Checks { namespace, request, results } in &self.expected.checks {
            for (purpose, before) in results {
                let mut request = request.clone();
                request["purpose"] = json!(purpose);
                let response = post(address, &format!("/v1/{namespace}/check"), &request).await;
                let body = response.json();
                let decision = match response.status {
                    200 => body["decision"].as_str().unwrap(),
                    _ => "error",
                };
                let after = format!("{decision} {}", body["reason"].as_str().unwrap());
                if *before != after {
                    let subject = &request["identifiers"];
                    changed.push(format!("{namespace} {subject} {purpose}: {before} -> {after}"));
                }
            }
        }
        changed
    }

    pub async fn assert_same_checks(&self, address: &str) {
        let changed = self.changed_checks(address).await;
        assert!(changed.is_empty(), "{}: {changed:#?}", self.name);
    }
}

impl Consent {
    pub async fn is_readable(&self, address: &str) -> bool {
        let body = json!({
            "identifiers": email(&self.email),
            "revision": self.revision,
            "reason": "audit",
        });
        let response = post(address, "/v1/default/evidence:read", &body).await;
        response.status == 200 && response.json()["evidence"]["statement"] == "ticked the box"
    }
}

pub fn email(address: &str) -> Value {
    json!([{ "type": "email", "value": address }])
}

pub async fn post(address: &str, path: &str, body: &Value) -> Response {
    send_as(address, ADA, "POST", path, body).await
}

/// Returns the decision for an email address, or `None` if the node gives none.
pub async fn decision(address: &str, person: &str, purpose: &str) -> Option<String> {
    let body = json!({ "identifiers": email(person), "purpose": purpose });
    let response = post(address, "/v1/default/check", &body).await;
    (response.status == 200).then(|| response.json()["decision"].as_str().unwrap().to_owned())
}

pub async fn until_ready(address: &str) {
    eventually("the node is ready", || decision(address, "nobody@example.com", "sale")).await;
}
