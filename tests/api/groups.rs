//! Group types, whose identifiers can only veto.

use refrain::proto::v1::{AppendOptOutsRequest, ImportRow, sync_service_client::SyncServiceClient};
use serde_json::{Value, json};
use test_support::{
    builders::{email, request_id, value, with_token},
    http::{JSON, Response, send, send_as},
};

use super::{console::Browser, principals::ada_and_grace, support::Node};

/// A purpose that denies by default.
const TRAINING: &str = "ai_training";

pub fn id(kind: &str, value: &str) -> Value {
    json!({ "type": kind, "value": value })
}

fn acme() -> Value {
    id("workspace", "acme")
}

fn member() -> Value {
    id("email", "kim@example.com")
}

fn both() -> Value {
    json!([member(), acme()])
}

async fn post(node: &Node, route: &str, body: Value) -> Response {
    send_as(node, "ada", "POST", &format!("/v1/default/{route}"), &body).await
}

async fn signal(node: &Node, identifiers: &Value) -> Response {
    let headers = [JSON, ("authorization", "Bearer ada"), ("sec-gpc", "1")];
    let body = json!({ "identifiers": identifiers }).to_string();
    send(node, "POST", "/v1/default/signals", &headers, body).await
}

fn change(identifiers: &Value, purpose: &str, choice: &str) -> Value {
    let mut body = json!({ "identifiers": identifiers, "preferences": { purpose: choice } });
    if choice == "in" {
        body["evidence"] = json!({ "statement": "ticked the box" });
    }
    body
}

async fn set(node: &Node, identifiers: &Value, purpose: &str, choice: &str) -> Response {
    let body = change(identifiers, purpose, choice);
    send_as(node, "ada", "PATCH", "/v1/default/preferences", &body).await
}

async fn reason(node: &Node, identifiers: &Value, purpose: &str) -> Value {
    let body = json!({ "identifiers": identifiers, "purpose": purpose });
    post(node, "check", body).await.document()["reason"].take()
}

async fn preferences(node: &Node, identifiers: &Value) -> Value {
    post(node, "preferences:query", json!({ "identifiers": identifiers })).await.document()
}

/// Starts a node on which two principals have declared `workspace` a group type.
async fn start() -> Node {
    let node = ada_and_grace().await;
    let settings = json!({ "group_types": ["workspace"] });
    let alone = send_as(&node, "ada", "PUT", "/admin/v1/namespaces/default", &settings).await;
    alone.assert_contains("WIDENS_ALLOW");
    let change = json!({ "settings": { "namespace": "default", "group_types": ["workspace"] } });
    let proposed = send_as(&node, "ada", "POST", "/admin/v1/changes", &change).await.ok();
    let path = format!("/admin/v1/changes/{}/approve", proposed["change_id"].as_str().unwrap());
    send_as(&node, "grace", "POST", &path, &json!({})).await.ok();
    node
}

#[tokio::test]
async fn group_vetoes_but_needs_no_consent() {
    let (node, alone) = (start().await, json!([acme()]));
    set(&node, &both(), TRAINING, "in").await.assert_contains("GROUP_UNCHANGED");
    assert_eq!(reason(&node, &both(), TRAINING).await, "opted_in");
    assert_eq!(reason(&node, &alone, TRAINING).await, "default_deny");

    set(&node, &alone, TRAINING, "out").await.ok();
    set(&node, &both(), TRAINING, "in").await.assert_status(200);
    assert_eq!(reason(&node, &both(), TRAINING).await, "opted_out");
    assert_eq!(reason(&node, &json!([member()]), TRAINING).await, "opted_in");

    set(&node, &alone, TRAINING, "in").await.ok();
    assert_eq!(reason(&node, &both(), TRAINING).await, "opted_in");
    assert_eq!(reason(&node, &alone, TRAINING).await, "default_deny");
}

#[tokio::test]
async fn members_writes_leave_group_unchanged() {
    let node = start().await;
    signal(&node, &both()).await.assert_contains("GROUP_UNCHANGED");
    set(&node, &both(), "analytics", "out").await.assert_contains("GROUP_UNCHANGED");

    let row = ImportRow {
        identifiers: vec![email("kim@example.com"), value("workspace", "acme")],
        purposes: vec!["marketing.sms".to_owned()],
        ..ImportRow::default()
    };
    let append =
        AppendOptOutsRequest { list: "crm".to_owned(), rows: vec![row], ..Default::default() };
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let appended = sync.append_opt_outs(with_token("ada", append)).await.unwrap().into_inner();
    assert_eq!(appended.warnings[0].reason, "GROUP_UNCHANGED");

    let body = json!({ "identifiers": both(), "purposes": ["marketing.email"] });
    let link = post(&node, "links", body).await;

    let path = link.json()["path"].as_str().unwrap().to_owned();
    Browser::new(&node).post(&path, "List-Unsubscribe=One-Click").await.assert_status(200);

    for purpose in ["sale", "analytics", "marketing.sms", "marketing.email"] {
        assert_eq!(reason(&node, &json!([member()]), purpose).await, "opted_out", "{purpose}");
    }
    let erased = post(&node, "people:erase", json!({ "identifiers": both() })).await;
    assert_eq!(erased.document()["unchanged_groups"], json!(["workspace"]));
    assert_eq!(preferences(&node, &json!([acme()])).await["last_revision"], 0);
}

#[tokio::test]
async fn unusable_member_leaves_group_unchanged() {
    let node = start().await;
    let zeros = id("device", "00000000-0000-0000-0000-000000000000");
    for member in [id("email", "no address"), id("account", ""), id("account", "null"), zeros] {
        let identifiers = json!([member, acme()]);
        set(&node, &identifiers, "analytics", "out").await;
        signal(&node, &identifiers).await;
        assert_eq!(preferences(&node, &json!([acme()])).await["last_revision"], 0, "{member}");
    }
}

#[tokio::test]
async fn conditional_write_ignores_groups_revision() {
    let node = start().await;
    set(&node, &both(), "sale", "out").await.assert_status(200);
    set(&node, &json!([acme()]), "analytics", "out").await.ok();
    let tag = format!("\"{}\"", preferences(&node, &both()).await["last_revision"]);
    let headers = [JSON, ("authorization", "Bearer ada"), ("if-match", &tag)];
    for status in [200, 412] {
        let body = change(&both(), TRAINING, "in").to_string();
        send(&node, "PATCH", "/v1/default/preferences", &headers, body).await.assert_status(status);
    }
}

#[tokio::test]
async fn batch_items_can_share_a_group() {
    let node = start().await;
    set(&node, &json!([acme()]), "sale", "out").await.ok();
    let people = ["1", "2"].map(|account| json!([id("account", account), acme()]));
    let item = |who| json!({ "request_id": request_id(), "change": change(who, TRAINING, "in") });
    let items: Vec<_> = people.iter().map(item).collect();
    post(&node, "batch-write", json!({ "items": items })).await.assert_status(200);
    for identifiers in &people {
        assert_eq!(reason(&node, identifiers, TRAINING).await, "opted_in");
    }
}

#[tokio::test]
async fn stamp_agrees_with_check() {
    let node = start().await;
    set(&node, &both(), TRAINING, "in").await.assert_status(200);
    let stamp = async |identifiers: Value| loop {
        let body = json!({ "identifiers": identifiers, "purpose": TRAINING, "want_stamp": true });
        let stamp = post(&node, "check", body).await.document()["stamp"].take();
        if stamp.as_str().is_some_and(|stamp| !stamp.is_empty()) {
            break stamp;
        }
    };
    let verify = async |stamp: &Value, identifiers: Value| {
        let body = json!({ "stamp": stamp, "purpose": TRAINING, "identifiers": identifiers });
        post(&node, "stamps/verify", body).await.document()["reason"].take()
    };
    let (members, groups) = (stamp(both()).await, stamp(json!([acme()])).await);
    for (choice, expected) in [("out", "opted_out"), ("in", "opted_in")] {
        set(&node, &json!([acme()]), TRAINING, choice).await.ok();
        for named in [Value::Null, json!([member()]), both()] {
            assert_eq!(verify(&members, named).await, expected);
        }
    }
    assert_eq!(verify(&groups, Value::Null).await, "default_deny");
}

#[tokio::test]
async fn members_opt_in_outranks_their_earlier_signal() {
    let node = start().await;
    let body = json!({ "identifiers": both(), "purpose": "sale", "gpc": true });
    assert_eq!(post(&node, "check", body.clone()).await.document()["reason"], "opted_out");
    signal(&node, &both()).await.assert_status(200);
    set(&node, &both(), "sale", "in").await.assert_status(200);
    assert_eq!(post(&node, "check", body).await.document()["reason"], "opted_in");
}

#[tokio::test]
async fn retained_report_names_only_the_person() {
    let node = start().await;
    set(&node, &json!([member()]), "sale", "out").await.ok();
    let now = prost_types::Timestamp::from(std::time::SystemTime::now()).to_string();
    let report = json!({ "identifiers": both(), "purpose": "sale", "processed_at": now });
    post(&node, "processing", json!({ "service": "shop", "reports": [report] })).await.ok();
    let colleague = json!([id("email", "lee@example.com"), acme()]);
    for (identifiers, count) in [(both(), 1), (colleague, 0), (json!([acme()]), 0)] {
        let found = post(&node, "processing:query", json!({ "identifiers": identifiers })).await;
        for field in ["reports", "violations"] {
            let found = found.document()[field].as_array().unwrap().len();
            assert_eq!(found, count, "{field} of {identifiers}");
        }
    }
}
