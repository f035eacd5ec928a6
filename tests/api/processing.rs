//! Querying processing reports by person.

use std::time::SystemTime;

use refrain::node::storage::{log::MemoryLog, memory::MemoryFiles};
use serde_json::{Value, json};
use test_support::http::{get, json as call};

use super::{principals::ADA, rest::lookups::email, support::Node};

async fn post(node: &Node, route: &str, body: Value) -> Value {
    call(node, "POST", &format!("/v1/default/{route}"), &body).await.ok()
}

#[tokio::test]
async fn linked_reports_and_violations_survive_restart() {
    let (log, files) = (MemoryLog::new(), MemoryFiles::new());
    let node = Node::start_on(log.clone(), files.clone(), |_| {}).await;
    let account = json!({ "type": "account", "value": "4711" });
    post(&node, "identifiers:link", json!({ "identifiers": [email(ADA), account] })).await;
    let allowed = post(
        &node,
        "check",
        json!({ "identifiers": [email(ADA)], "purpose": "sale", "service": "shop" }),
    )
    .await;
    let now = prost_types::Timestamp::from(SystemTime::now()).to_string();
    let earlier = "2026-01-31T12:00:00Z";
    let reports = json!([
        { "identifiers": [email("bob@example.com")], "purpose": "sale", "processed_at": earlier },
        { "identifiers": [account], "purpose": "sale", "processed_at": earlier },
        {
            "identifiers": [email(ADA)],
            "purpose": "sale",
            "processed_at": now,
            "decision_id": allowed["decision_id"]
        },
    ]);
    post(&node, "processing", json!({ "service": "shop", "reports": reports })).await;
    let query = json!({ "identifiers": [email(ADA)] });
    let found = post(&node, "processing:query", query.clone()).await;
    let [compliant, violating] = &found["reports"].as_array().unwrap()[..] else {
        panic!("{found}")
    };
    assert_eq!(
        (&compliant["violation"], &compliant["allowed_revision"]),
        (&Value::Null, &allowed["revision"])
    );
    assert_eq!(violating["violation"], "no_check");
    let samples = found["violations"][0]["violations"]["samples"].as_array().unwrap();
    assert!(samples.len() == 1 && samples[0]["type"] == "account", "{found}");

    node.running.shutdown();
    node.running.wait().await.unwrap();
    let node = Node::start_on(log, files, |_| {}).await;
    let later = post(&node, "processing:query", query).await;
    for field in ["reports", "violations", "complete_since"] {
        assert_eq!(later[field], found[field], "{field}");
    }
}

#[tokio::test]
async fn findings_reject_unknown_namespace_unless_it_has_events() {
    let node = Node::start().await;
    for listing in ["violations", "anomalies"] {
        let path = format!("/admin/v1/{listing}?namespace=");
        get(&node, &format!("{path}default")).await.ok();
        let unknown = get(&node, &format!("{path}brand")).await;
        unknown.assert_rejected(404, "NAMESPACE_UNKNOWN");
    }

    let (brand, empty) = ("/admin/v1/namespaces/brand", json!({}));
    call(&node, "PUT", brand, &empty).await.ok();
    let now = prost_types::Timestamp::from(SystemTime::now()).to_string();
    let report = json!({ "identifiers": [email(ADA)], "purpose": "sale", "processed_at": now });
    let body = json!({ "service": "shop", "reports": [report] });
    call(&node, "POST", "/v1/brand/processing", &body).await.ok();
    call(&node, "DELETE", brand, &empty).await.ok();
    let removed = get(&node, "/admin/v1/violations?namespace=brand").await;
    assert_eq!(removed.ok()["events"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn report_accepts_another_spelling_and_counts_an_unknown_type() {
    let node = Node::start().await;
    let check = json!({ "identifiers": [email("o'hara@example.com")], "purpose": "sale", "service": "shop" });
    let allowed = post(&node, "check", check).await;
    let unknown = json!({ "type": "acount", "value": "1" });
    let other = email("o\u{2019}hara@example.com");
    let reports = [json!([other]), json!([other, unknown])].map(|identifiers| {
        json!({
            "identifiers": identifiers,
            "purpose": "sale",
            "processed_at": allowed["evaluated_at"],
            "decision_id": allowed["decision_id"]
        })
    });
    let judged = post(&node, "processing", json!({ "service": "shop", "reports": reports })).await;
    assert_eq!(judged["violations"], json!([{ "index": 1, "kind": "false_proof" }]));
    get(&node, "/admin/v1/services").await.assert_contains("acount");
}
