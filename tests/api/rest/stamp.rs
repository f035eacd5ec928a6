//! The `stamps/verify` route.

use refrain::{
    node::{
        auth::Permission,
        storage::{log::MemoryLog, memory::MemoryFiles, secrets::STAMPS},
    },
    stamp::{Claims, SigningKey, Stamped},
};
use serde_json::{Value, json};
use test_support::http::{JSON, Response, json, send};

use super::super::{
    principals::{grant, with_principals},
    stamp::{ADA, NEWS, stamped, verify},
    support::Node,
};

const VERIFY: &str = "/v1/default/stamps/verify";

fn verify_body(stamp: &str) -> Value {
    json!({ "stamp": stamp, "purpose": NEWS, "service": "reader" })
}

async fn post_verify(node: &Node, stamp: &str) -> Response {
    json(node, "POST", VERIFY, &verify_body(stamp)).await
}

/// Returns a well-formed stamp for the purpose `sale`, signed with a key that no cluster knows.
pub fn forged() -> String {
    let token = format!("1:{}", "0f".repeat(16));
    let claims = Claims {
        cluster_id: "00".repeat(16),
        subject: token.clone(),
        tokens: vec![token],
        namespace: "default".to_owned(),
        purposes: vec!["sale".to_owned()],
        decision: Stamped::Allow,
        revision: 1,
        service: String::new(),
        issued_at: 1,
        expires_at: 2,
        decision_id: String::new(),
    };
    SigningKey::new(&[5; 32]).sign(&claims).expect("signed")
}

#[tokio::test]
async fn verify_returns_current_decision() {
    let node = Node::start().await;
    let stamp = stamped(&node, ADA, NEWS).await;
    let response = post_verify(&node, &stamp.stamp).await.ok();
    assert_eq!(response["decision"], "allow");
    assert_eq!(response["reason"], "default_allow");
    assert_eq!(response["stamped_decision"], "allow");
    assert_eq!(response["stamped_revision"], stamp.revision);
    assert!(response.get("event_id").is_none(), "{response}");
    assert!(response["decision_id"].as_str().is_some_and(|id| !id.is_empty()));

    let out = node.opt_out(ADA, "*").await;
    let response = post_verify(&node, &stamp.stamp).await.ok();
    assert_eq!(response["decision"], "deny");
    assert_eq!(response["reason"], "opted_out");
    assert_eq!(response["event_id"], out.event_id);
    assert_eq!(response["revision"], out.revision);
    assert_eq!(response["stamped_decision"], "allow");

    // gRPC returns the same result as REST.
    let grpc = verify(&node, &stamp.stamp, NEWS).await.expect("verified");
    assert_eq!(grpc.event_id, out.event_id);
}

#[tokio::test]
async fn schema_floor_is_checked_after_signature() {
    let node = Node::start().await;
    let stamp = stamped(&node, ADA, NEWS).await.stamp;
    let floor = json!({ "version": 1 });
    json(&node, "PUT", "/admin/v1/schema-floors", &floor).await.ok();
    post_verify(&node, &stamp).await.assert_rejected(409, "SCHEMA_TOO_OLD");
    let forged = SigningKey::new(&[5; 32]);
    let forged = forged.sign(&Claims::unverified(&stamp).expect("claims"));
    let response = post_verify(&node, &forged.expect("signed")).await;
    response.assert_rejected(400, "STAMP_INVALID");
}

#[tokio::test]
async fn forged_foreign_expired_and_oversized_stamps_are_rejected() {
    let (log, files) = (MemoryLog::new(), MemoryFiles::new());
    let node = Node::start_on(log, files.clone(), |_| {}).await;
    let genuine = stamped(&node, ADA, NEWS).await.stamp;
    let claims = Claims::unverified(&genuine).expect("claims");
    let own = SigningKey::new(&STAMPS.load(&files).expect("stamp key file")[0]);
    let sign = |claims: Claims| own.sign(&claims).expect("signed");

    let forged = SigningKey::new(&[5; 32]).sign(&claims).expect("signed");
    let other = Node::start().await;
    let foreign_stamp = stamped(&other, ADA, NEWS).await.stamp;
    let mut altered = genuine.clone().into_bytes();
    let at = genuine.len() / 2;
    altered[at] = if altered[at] == b'A' { b'B' } else { b'A' };
    let altered = String::from_utf8(altered).expect("ascii");
    for bad in [
        "",
        "x",
        &genuine[1..],
        &format!("{genuine}="),
        &altered,
        &forged,
        &foreign_stamp,
        &"A".repeat(8_193),
    ] {
        let problem = post_verify(&node, bad).await.assert_rejected(400, "STAMP_INVALID");
        let text = problem.to_string();
        assert!(bad.len() < 20 || !text.contains(bad), "{text}");
    }
    let expired = sign(Claims {
        issued_at: claims.issued_at - 900,
        expires_at: claims.issued_at,
        ..claims.clone()
    });
    post_verify(&node, &expired).await.assert_rejected(409, "STAMP_EXPIRED");
    let ahead = sign(Claims { revision: claims.revision + 1_000, ..claims.clone() });
    post_verify(&node, &ahead).await.assert_rejected(409, "REVISION_AHEAD");

    let other_namespace = sign(Claims { namespace: "ours".to_owned(), ..claims.clone() });
    let response = post_verify(&node, &other_namespace).await;
    response.assert_rejected(400, "STAMP_NAMESPACE_DIFFERS");
    json(&node, "PUT", "/admin/v1/namespaces/ours", &json!({})).await.ok();
    let ours = "/v1/ours/stamps/verify";
    let response = json(&node, "POST", ours, &verify_body(&other_namespace)).await;
    assert_eq!(response.ok()["decision"], "allow");
    let response = json(&node, "POST", ours, &verify_body(&genuine)).await;
    response.assert_rejected(400, "STAMP_NAMESPACE_DIFFERS");
    let mut other_person = verify_body(&genuine);
    other_person["identifiers"] = json!([{ "type": "email", "value": "grace@example.com" }]);
    let response = json(&node, "POST", VERIFY, &other_person).await;
    response.assert_rejected(400, "STAMP_SUBJECT_DIFFERS");
    let mut sms = verify_body(&genuine);
    sms["purpose"] = json!("marketing.sms");
    let response = json(&node, "POST", VERIFY, &sms).await;
    response.assert_rejected(400, "STAMP_PURPOSE_DIFFERS");
    post_verify(&node, &genuine).await.ok();
}

#[tokio::test]
async fn invalid_verify_requests_are_rejected() {
    let node = Node::start().await;
    let genuine = stamped(&node, ADA, NEWS).await.stamp;
    for (with, status, reason) in [
        (json!({ "stamp": 5 }), 400, "MESSAGE_INVALID"),
        (json!({ "stamp": null }), 400, "MESSAGE_INVALID"),
        (json!({ "purpose": "No" }), 400, "PURPOSE_INVALID"),
        (json!({ "service": "a b" }), 400, "SERVICE_INVALID"),
        (json!({ "schema_version": 99 }), 409, "SCHEMA_UNKNOWN"),
        (json!({ "persons": [] }), 400, "MESSAGE_INVALID"),
        (json!({ "identifiers": [] }), 400, "IDENTIFIERS_REQUIRED"),
    ] {
        let mut body = verify_body(&genuine);
        let fields = with.as_object().expect("fields").clone();
        body.as_object_mut().expect("fields").extend(fields);
        json(&node, "POST", VERIFY, &body).await.assert_rejected(status, reason);
    }
    let text = verify_body(&genuine).to_string();
    let plain = [("content-type", "text/plain")];
    let response = send(&node, "POST", VERIFY, &plain, text.clone()).await;
    response.assert_rejected(415, "MEDIA_TYPE_UNKNOWN");
    let large = format!("{text}{}", " ".repeat(4 << 20));
    let response = send(&node, "POST", VERIFY, &[JSON], large).await;
    response.assert_rejected(413, "MESSAGE_TOO_LARGE");
    send(&node, "GET", VERIFY, &[], "").await.assert_rejected(405, "METHOD_NOT_ALLOWED");
    let response = json(&node, "POST", "/v1/nobody/stamps/verify", &verify_body(&genuine)).await;
    response.assert_rejected(400, "STAMP_NAMESPACE_DIFFERS");
}

#[tokio::test]
async fn verify_requires_permission_for_namespace_and_purpose() {
    let scoped_grant = grant(&[Permission::Check], Some(&["default"]), Some(&["marketing"]));
    let node = with_principals([
        ("reader".to_owned(), vec![scoped_grant]),
        ("watcher".to_owned(), vec![grant(&[Permission::Watch], None, None)]),
    ])
    .await;
    // The stamp is forged. Authorization is checked first, so unauthorized callers get
    // `PERMISSION_DENIED` rather than `STAMP_INVALID`.
    let body = verify_body(&forged()).to_string();
    let mut sale = verify_body(&forged());
    sale["purpose"] = json!("sale");
    let elsewhere = "/v1/elsewhere/stamps/verify";
    for (path, token, body, status, reason) in [
        (VERIFY, "reader", &body, 400, "STAMP_INVALID"),
        (VERIFY, "watcher", &body, 403, "PERMISSION_DENIED"),
        (elsewhere, "reader", &body, 403, "PERMISSION_DENIED"),
        (VERIFY, "reader", &sale.to_string(), 403, "PERMISSION_DENIED"),
        (VERIFY, "nobody", &body, 401, "UNAUTHENTICATED"),
    ] {
        let bearer = format!("Bearer {token}");
        let headers = [JSON, ("authorization", bearer.as_str())];
        let response = send(&node, "POST", path, &headers, body.clone()).await;
        response.assert_rejected(status, reason);
    }
}
