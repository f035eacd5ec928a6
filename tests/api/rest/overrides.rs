//! Tests for the REST routes that manage overrides. An override needs a second approver, and each
//! decision affected by an override includes the override's ID.

use std::time::{Duration, SystemTime};

use refrain::node::auth::Permission;
use serde_json::{Value, json};
use test_support::http::{JSON, send, send_as};

use super::super::{
    principals::{grant, with_principals},
    support::Node,
};
use super::lookups::email;

const OVERRIDES: &str = "/admin/v1/overrides";

async fn node_with_two_principals() -> Node {
    let permissions = Permission::ALL;
    with_principals(
        ["ada", "bob"].map(|name| (name.to_owned(), vec![grant(&permissions, None, None)])),
    )
    .await
}

/// Returns the RFC 3339 timestamp for `seconds` from now.
fn in_seconds(seconds: u64) -> String {
    prost_types::Timestamp::from(SystemTime::now() + Duration::from_secs(seconds)).to_string()
}

fn proposal() -> Value {
    json!({
        "scope": { "namespace": "default", "purposes": ["marketing"], "services": ["newsletter"] },
        "reason": "a recall of a dangerous toy",
        "expires_at": in_seconds(600),
    })
}

fn check_body() -> Value {
    json!({
        "identifiers": [email("eve@example.com")],
        "purpose": "marketing.email",
        "service": "newsletter"
    })
}

#[tokio::test]
async fn override_applies_from_approval_until_revocation() {
    let node = node_with_two_principals().await;
    let out = json!({ "identifiers": [email("eve@example.com")], "preferences": { "*": "out" } });
    send_as(&node, "ada", "PATCH", "/v1/default/preferences", &out).await.ok();
    let proposed = send_as(&node, "ada", "POST", OVERRIDES, &proposal()).await.ok();
    let id = proposed["override_id"].as_str().expect("id");
    let body = check_body();
    let check = || send_as(&node, "ada", "POST", "/v1/default/check", &body);
    assert_eq!(check().await.ok()["decision"], "deny", "an unapproved override has no effect");

    let approve = format!("{OVERRIDES}/{id}/approve");
    send_as(&node, "ada", "POST", &approve, &json!(null))
        .await
        .assert_rejected(409, "SECOND_PRINCIPAL_REQUIRED");
    send_as(&node, "bob", "POST", &approve, &json!(null)).await.ok();
    let overridden = check().await.ok();
    assert_eq!(
        (&overridden["decision"], &overridden["reason"]),
        (&json!("allow"), &json!("overridden"))
    );
    assert_eq!(overridden["override_id"], id);
    let mut other = check_body();
    other["service"] = json!("other");
    let response = send_as(&node, "ada", "POST", "/v1/default/check", &other).await.ok();
    assert_eq!(response["decision"], "deny");

    let listed = send_as(&node, "ada", "GET", OVERRIDES, &json!(null)).await.ok();
    let one = &listed["overrides"][0];
    assert_eq!((&one["override_id"], &one["state"]), (&json!(id), &json!("active")));
    assert_eq!((&one["proposed_by"], &one["approved_by"]), (&json!("ada"), &json!("bob")));
    assert_eq!(one["scope"]["services"], json!(["newsletter"]));

    send_as(&node, "ada", "POST", &format!("{OVERRIDES}/{id}/revoke"), &json!(null)).await.ok();
    assert_eq!(check().await.ok()["decision"], "deny");
}

#[tokio::test]
async fn invalid_overrides_are_rejected() {
    let node = node_with_two_principals().await;
    let with = |member: &str, value: Value| {
        let mut body = proposal();
        body[member] = value;
        body
    };
    let scope = |member: &str, value: Value| {
        let mut body = proposal();
        body["scope"][member] = value;
        body
    };
    for (body, status, reason) in [
        (with("expires_at", json!(in_seconds(0))), 400, "OVERRIDE_EXPIRY_INVALID"),
        (with("expires_at", json!(in_seconds(90_000))), 400, "OVERRIDE_EXPIRY_INVALID"),
        (with("expires_at", json!("tomorrow")), 400, "MESSAGE_INVALID"),
        (with("expires_at", json!("2999-01-01")), 400, "MESSAGE_INVALID"),
        (with("expires_at", json!(1)), 400, "MESSAGE_INVALID"),
        (with("reason", json!("")), 400, "OVERRIDE_INVALID"),
        (scope("purposes", json!(["*"])), 400, "OVERRIDE_INVALID"),
        (scope("services", json!([])), 400, "OVERRIDE_INVALID"),
        (scope("namespace", json!("nobody")), 404, "NAMESPACE_UNKNOWN"),
        (scope("forever", json!(true)), 400, "MESSAGE_INVALID"),
        (scope("subject", json!({ "type": "email" })), 400, "IDENTIFIER_INVALID"),
    ] {
        let response = send_as(&node, "ada", "POST", OVERRIDES, &body).await;
        response.assert_rejected(status, reason);
    }
    for id in ["x", "01890000-0000-7000-8000-000000000000"] {
        let path = format!("{OVERRIDES}/{id}/approve");
        let response = send_as(&node, "bob", "POST", &path, &json!(null)).await;
        assert!([400, 404].contains(&response.status), "{response:?}");
    }
    let listed = send_as(&node, "ada", "GET", OVERRIDES, &json!(null)).await.ok();
    assert_eq!((&listed["overrides"], &listed["revision"]), (&json!([]), &json!(1)));
}

#[tokio::test]
async fn override_without_principals_is_denied() {
    let node = Node::start().await;
    let response = send(&node, "POST", OVERRIDES, &[JSON], proposal().to_string()).await;
    response.assert_rejected(403, "PERMISSION_DENIED");
}
