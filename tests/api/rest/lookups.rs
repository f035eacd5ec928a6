//! REST lookups that several tests need.

use serde_json::Value;
use test_support::http::{get, json};

use crate::support::Node;

/// Returns the subject token of an email address in the `default` namespace.
pub async fn token(node: &Node, address: &str) -> String {
    let body = serde_json::json!({ "identifiers": [email(address)] });
    let response = json(node, "POST", "/v1/default/tokens", &body).await.ok();
    response["tokens"][0]["token"].as_str().expect("token").to_owned()
}

pub fn email(address: &str) -> Value {
    serde_json::json!({ "type": "email", "value": address })
}

/// Returns the cluster's current revision.
pub async fn revision(node: &Node) -> u64 {
    let purposes = get(node, "/admin/v1/purposes").await.ok();
    purposes["revision"].as_u64().expect("revision")
}
