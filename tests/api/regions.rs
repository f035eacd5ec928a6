//! Defaults that follow a parent purpose, and regions that links store.

use refrain::{
    node::auth::Permission::{self, OptOut, Watch},
    proto::v1::{
        EventKind, ListPurposesRequest, Purpose, RegionalDefault, WatchRequest,
        watch_response::Item,
    },
};
use serde_json::{Value, json};
use test_support::{
    builders::{new_purpose, purpose_request, request_id, watch_from, with_token},
    http::{Response, send_as},
};
use tonic::{Code, Status};

use super::{
    groups::id,
    principals::{grant, with_principals},
    support::{Node, assert_rejected},
};

async fn put(node: &Node, purpose: Purpose) -> Result<(), Status> {
    node.registry().put_purpose(with_token("root", purpose_request(purpose))).await.map(drop)
}

/// Reads a purpose, without the fields that only the server sets.
async fn read(node: &Node, name: &str) -> Purpose {
    let listed = node.registry().list_purposes(with_token("root", ListPurposesRequest {})).await;
    let found = listed.unwrap().into_inner().purposes.into_iter().find(|one| one.name == name);
    Purpose { schema_version: 0, since: 0, ..found.unwrap() }
}

async fn deny_in(node: &Node, name: &str, regions: &[&str]) {
    let entry = |region: &&str| RegionalDefault { region: (*region).to_owned(), deny: true };
    let regions = regions.iter().map(entry).collect();
    put(node, Purpose { regions, ..new_purpose(name, false) }).await.unwrap();
}

/// Starts a node on which `marketing` needs consent in the EU.
async fn start() -> Node {
    let principals = [
        ("root", grant(&Permission::ALL, None, None)),
        ("till", grant(&[OptOut], None, None)),
        ("mailer", grant(&[Watch], None, Some(&["marketing.email"]))),
    ];
    let node = with_principals(principals.map(|(name, one)| (name.to_owned(), vec![one]))).await;
    deny_in(&node, "marketing", &["EU"]).await;
    node
}

async fn post(node: &Node, user: &str, route: &str, body: Value) -> Response {
    send_as(node, user, "POST", &format!("/v1/default/{route}"), &body).await
}

fn link(accounts: &[&str], region: &str) -> Value {
    let identifiers: Vec<_> = accounts.iter().map(|account| id("account", account)).collect();
    json!({ "identifiers": identifiers, "region": region })
}

async fn decision(node: &Node, account: &str, purpose: &str) -> Value {
    let body = json!({ "identifiers": [id("account", account)], "purpose": purpose });
    post(node, "root", "check", body).await.document()["decision"].take()
}

#[tokio::test]
async fn purpose_follows_parent_until_it_sets_a_default() {
    let (node, name) = (start().await, "marketing.email.news");
    let without_default = |name: &str| Purpose { name: name.to_owned(), ..Purpose::default() };
    let top_level = put(&node, without_default("news")).await;
    assert_rejected(top_level, Code::InvalidArgument, "DEFAULT_REQUIRED");
    put(&node, without_default(name)).await.unwrap();
    post(&node, "root", "identifiers:link", link(&["1"], "GB")).await.ok();
    assert_eq!(decision(&node, "1", name).await, "allow");

    put(&node, Purpose { description: "News".to_owned(), ..read(&node, name).await })
        .await
        .unwrap();
    deny_in(&node, "marketing", &["EU", "GB"]).await;
    assert_eq!(decision(&node, "1", name).await, "deny");
    assert_eq!(read(&node, name).await.inherited.unwrap().regions.len(), 2);

    put(&node, Purpose { default_deny: Some(true), ..read(&node, name).await }).await.unwrap();
    let pinned = read(&node, name).await;
    assert_eq!((pinned.default_deny, pinned.inherited), (Some(true), None));
}

#[tokio::test]
async fn rest_purpose_keeps_following_when_written_back() {
    let (node, name) = (start().await, "marketing.partners");
    let path = format!("/admin/v1/purposes/{name}");
    let mut body = json!({ "essential": false });
    let added = send_as(&node, "root", "PUT", &path, &body).await.ok();
    for field in ["default_deny", "regions", "inherited"] {
        body[field] = added["purpose"][field].clone();
        assert!(!body[field].is_null(), "{added}");
    }
    assert_eq!(send_as(&node, "root", "PUT", &path, &body).await.ok()["changed"], false);
    assert!(read(&node, name).await.inherited.is_some());
}

#[tokio::test]
async fn region_that_allows_needs_opt_in_permission() {
    let node = start().await;
    let denied = post(&node, "till", "identifiers:link", link(&["1", "2"], "US")).await;
    denied.assert_rejected(403, "PERMISSION_DENIED");
    let query = json!({ "identifiers": [id("account", "1")] });
    let stored = post(&node, "root", "preferences:query", query.clone()).await;
    assert_eq!(stored.document()["last_revision"], 0);

    post(&node, "root", "identifiers:link", link(&["1"], "US")).await.ok();
    assert_eq!(decision(&node, "1", "marketing.email").await, "allow");
    post(&node, "till", "identifiers:link", link(&["1"], "FR")).await.ok();
    assert_eq!(decision(&node, "1", "marketing.email").await, "deny");
    let stored = post(&node, "root", "preferences:query", query).await;
    assert_eq!(stored.document()["regions"], json!(["FR"]));
}

#[tokio::test]
async fn batch_stores_each_permitted_region() {
    let node = start().await;
    let batch = || {
        let item = |link| json!({ "request_id": request_id(), "link": link });
        json!({ "items": [item(link(&["1"], "US")), item(link(&["2"], "DE"))] })
    };
    let results = post(&node, "till", "batch-write", batch()).await.ok()["results"].take();
    assert_eq!(results[0]["error"]["reason"], "PERMISSION_DENIED");
    assert_eq!(results[1]["link"]["changed"], true);
    post(&node, "root", "batch-write", batch()).await.ok();
    assert_eq!(decision(&node, "1", "marketing.email").await, "allow");
}

#[tokio::test]
async fn watch_of_regional_purpose_receives_stored_regions() {
    let node = start().await;
    post(&node, "root", "identifiers:link", link(&["1"], "US")).await.ok();
    let change = json!({
        "identifiers": [id("account", "1")],
        "preferences": { "analytics": "in" },
        "evidence": { "statement": "ticked the box" },
        "region": "DE"
    });
    send_as(&node, "root", "PATCH", "/v1/default/preferences", &change).await.ok();
    for user in ["root", "mailer"] {
        let purposes = vec!["marketing.email".to_owned()];
        let request = with_token(user, WatchRequest { purposes, ..watch_from(1) });
        let mut items = node.watches().watch(request).await.unwrap().into_inner();
        for decision in ["ALLOW", "DENY"] {
            let event = loop {
                match items.message().await.unwrap().unwrap().item {
                    Some(Item::Event(event)) if !event.tokens.is_empty() => break event,
                    _ => {}
                }
            };
            let listed = event.decisions.iter().find(|one| one.purpose == "marketing.email");
            assert!(listed.unwrap().decision().as_str_name().ends_with(decision));
            assert_eq!(event.kind(), EventKind::Region);
            if (user, decision) == ("root", "ALLOW") {
                assert_eq!(event.region, "US");
            }
            assert!(user == "root" || !format!("{event:?}").contains("analytics"), "{event:?}");
        }
    }
}
