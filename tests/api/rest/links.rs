//! Creating one-click unsubscribe links over REST.

use refrain::proto::v1::Decision;
use serde_json::json;
use test_support::http::{get, json, send};

use super::super::support::Node;
use super::lookups::{email, revision};

const LINKS: &str = "/v1/default/links";

#[tokio::test]
async fn link_hides_identifier_and_opts_out_only_on_post() {
    let node = Node::start().await;
    let body = json!({ "identifiers": [email("ada@example.com")], "purposes": ["marketing"] });
    let created = json(&node, "POST", LINKS, &body).await.ok();
    let path = created["path"].as_str().expect("path");
    assert!(path.starts_with("/u/") && !path.contains("example.com"), "{path}");

    assert_eq!(get(&node, path).await.status, 200);
    assert_eq!(revision(&node).await, 1, "a GET from a link scanner must not opt out");
    for _ in 0..2 {
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let done = send(&node, "POST", path, &form, "List-Unsubscribe=One-Click").await;
        done.assert_status(200);
    }
    let response = node.check("ada@example.com", "marketing.email").await;
    assert_eq!(response.decision(), Decision::Deny);
    assert_eq!(revision(&node).await, 2, "a repeated POST must not change the state");
}

#[tokio::test]
async fn invalid_link_requests_are_rejected() {
    let node = Node::start().await;
    let one = || json!([email("ada@example.com")]);
    for (body, status, reason) in [
        (json!({ "identifiers": one(), "purposes": [] }), 400, "PURPOSES_REQUIRED"),
        (json!({ "identifiers": [], "purposes": ["sale"] }), 400, "IDENTIFIERS_REQUIRED"),
        (json!({ "identifiers": one(), "purposes": ["nothing"] }), 404, "PURPOSE_UNKNOWN"),
        (json!({ "identifiers": one(), "purposes": ["service.legal"] }), 409, "PURPOSE_ESSENTIAL"),
        (json!({ "identifiers": one(), "purposes": "sale" }), 400, "MESSAGE_INVALID"),
    ] {
        json(&node, "POST", LINKS, &body).await.assert_rejected(status, reason);
    }
}
