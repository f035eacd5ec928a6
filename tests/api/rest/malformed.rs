//! Malformed requests. Each returns problem details and leaves the state unchanged.

use refrain::node::auth::Permission;
use serde_json::json;
use test_support::{
    assert_contains,
    http::{JSON, exchange, get, send},
};

use super::super::{
    principals::{grant, with_principals},
    support::Node,
};
use super::lookups::{email, revision};

const PREFERENCES: &str = "/v1/default/preferences";

/// Routes that accept a request body.
const BODIES: [(&str, &str); 12] = [
    ("POST", "/v1/default/check"),
    ("POST", "/v1/default/batch-check"),
    ("PATCH", PREFERENCES),
    ("POST", "/v1/default/preferences:query"),
    ("POST", "/v1/default/tokens"),
    ("POST", "/v1/default/links"),
    ("POST", "/v1/default/signals"),
    ("PUT", "/admin/v1/purposes/sale"),
    ("PUT", "/admin/v1/namespaces/shop"),
    ("PUT", "/admin/v1/schema-floors"),
    ("POST", "/admin/v1/overrides"),
    ("POST", "/admin/v1/changes"),
];

fn valid_body() -> String {
    json!({ "identifiers": [email("ada@example.com")], "preferences": { "sale": "out" } })
        .to_string()
}

#[tokio::test]
async fn every_route_rejects_malformed_bodies() {
    let all = vec![grant(&Permission::ALL, None, None)];
    let node = with_principals([("everything".to_owned(), all)]).await;
    let known = ("authorization", "Bearer everything");
    let gpc = ("sec-gpc", "1");
    for (method, path) in BODIES {
        let send = |headers: &'static [(&'static str, &'static str)], body: &'static [u8]| {
            let headers = [headers, &[known, gpc]].concat();
            let node = &node;
            async move { send(node, method, path, &headers, body).await }
        };
        send(&[], b"{}").await.assert_rejected(415, "MEDIA_TYPE_UNKNOWN");
        send(&[("content-type", "text/plain")], b"{}")
            .await
            .assert_rejected(415, "MEDIA_TYPE_UNKNOWN");
        send(&[("content-type", "application/json; charset=utf-16")], b"{}")
            .await
            .assert_rejected(415, "MEDIA_TYPE_UNKNOWN");
        send(&[JSON, ("content-encoding", "gzip")], b"\x1f\x8b")
            .await
            .assert_rejected(415, "ENCODING_UNKNOWN");
        send(&[JSON], b"").await.assert_rejected(400, "MESSAGE_MISSING");
        for body in [
            &b"{"[..],
            b"[]",
            b"null",
            b"1",
            b"\xff\xfe",
            b"{\"a\":\"\xff\"}",
            b"{\"nobody\":1}",
            b"{} {}",
        ] {
            send(&[JSON], body).await.assert_rejected(400, "MESSAGE_INVALID");
        }
    }
    let purposes = send(&node, "GET", "/admin/v1/purposes", &[known], "").await;
    assert_eq!(purposes.ok()["revision"], 1, "the state must not change");
}

#[tokio::test]
async fn oversized_body_is_rejected() {
    let node = Node::start().await;
    let large = format!("{{\"identifiers\":\"{}\"}}", "a".repeat(5 << 20));
    let mut rejected = 0;
    for (method, path) in [("POST", "/v1/default/check"), ("PATCH", PREFERENCES)] {
        let response = send(&node, method, path, &[JSON], large.clone()).await;
        response.assert_rejected(413, "MESSAGE_TOO_LARGE");
        rejected += 1;
    }
    assert_eq!((rejected, revision(&node).await), (2, 1));
}

#[tokio::test]
async fn parse_errors_do_not_echo_input() {
    let node = Node::start().await;
    for body in [
        r#"{"identifiers":"ada@example.com"}"#,
        r#"{"ada@example.com":1}"#,
        r#"{"identifiers":[{"type":"email","value":"x","ada@example.com":1}]}"#,
        r#"{"identifiers":[],"preferences":{"sale":"ada@example.com"}}"#,
        r#"{"identifiers":[],"preferences":{},"schema_version":"ada@example.com"}"#,
        r#"{"identifiers":[],"preferences":{},"signal":"ada@example.com"}"#,
    ] {
        let response = send(&node, "PATCH", PREFERENCES, &[JSON], body).await;
        let problem = response.assert_rejected(400, "MESSAGE_INVALID");
        let detail = problem["detail"].as_str().expect("detail");
        assert!(detail.contains("line 1 column"), "{detail}");
        assert!(!response.body.contains("ada@"), "{}", response.body);
    }
}

#[tokio::test]
async fn wrong_method_returns_allow_header() {
    let node = Node::start().await;
    for (method, path, allowed) in [
        ("GET", PREFERENCES, "PATCH"),
        ("POST", PREFERENCES, "PATCH"),
        ("GET", "/v1/default/check", "POST"),
        ("POST", "/v1/default/changes", "GET,HEAD"),
        ("PUT", "/v1/default/subjects/1:0/permissions/sale", "DELETE"),
        ("POST", "/v1/default/subjects/1:0/permissions/sale", "DELETE"),
        ("DELETE", "/admin/v1/purposes", "GET,HEAD"),
        ("PATCH", "/admin/v1/schema-floors", "GET,HEAD,PUT"),
        ("POST", "/.well-known/gpc.json", "GET,HEAD"),
        ("POST", "/openapi.json", "GET,HEAD"),
        ("BREW", PREFERENCES, "PATCH"),
    ] {
        let response = send(&node, method, path, &[JSON], valid_body()).await;
        response.assert_rejected(405, "METHOD_NOT_ALLOWED");
        assert_eq!(response.header("allow"), allowed, "{method} {path}");
    }
    assert_eq!(revision(&node).await, 1, "the state must not change");
}

#[tokio::test]
async fn unknown_path_returns_not_found() {
    let node = Node::start().await;
    for path in [
        "/v1",
        "/v1/default",
        "/v1/default/nothing",
        "/v2/default/check",
        "/docs/nothing.js",
        "/admin/v1",
    ] {
        get(&node, path).await.assert_rejected(404, "ROUTE_UNKNOWN");
    }
    // An empty namespace segment must not fall back to `default`.
    let response = send(&node, "POST", "/v1//check", &[JSON], valid_body()).await;
    response.assert_rejected(404, "ROUTE_UNKNOWN");
    let response = send(&node, "POST", "/v1/%ff/check", &[JSON], valid_body()).await;
    response.assert_rejected(400, "PATH_INVALID");
}

#[tokio::test]
async fn overloaded_node_returns_retry_after() {
    let node = Node::start_with(|config| config.max_calls = 0).await;
    let response = send(&node, "PATCH", PREFERENCES, &[JSON], valid_body()).await;
    response.assert_rejected(429, "OVERLOADED");
    assert_eq!(response.header("retry-after"), "1");
    let probe = get(&node, "/livez").await;
    assert_eq!(probe.status, 200, "health probes bypass the concurrency limit");
}

#[tokio::test]
async fn node_without_cluster_denies() {
    let node = Node::start_with(|config| config.join = true).await;
    let body = json!({ "identifiers": [email("ada@example.com")], "purpose": "sale" }).to_string();
    let response = send(&node, "POST", "/v1/default/check", &[JSON], body).await;
    response.assert_rejected(503, "WAITING_FOR_CLUSTER");
}

#[tokio::test]
async fn incomplete_body_times_out() {
    let node = Node::start_with(|config| {
        config.deadlines.default = std::time::Duration::from_millis(200);
    })
    .await;
    let partial_request = "PATCH /v1/default/preferences HTTP/1.1\r\n\
         host: node\r\n\
         content-type: application/json\r\n\
         content-length: 100\r\n\
         connection: close\r\n\
         \r\n\
         {\"identifiers\":";
    let response = exchange(&node, partial_request).await.expect("response");
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
    assert_contains(&response, &["\"reason\":\"MESSAGE_SLOW\""]);
    assert_eq!(revision(&node).await, 1, "the state must not change");
}
