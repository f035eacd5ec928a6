//! Admin routes: purposes, namespaces, schema floors, services and two-person approval.

use refrain::{
    node::auth::Permission,
    proto::v1::{ListNamespacesRequest, ListPurposesRequest},
};
use serde_json::{Value, json};
use test_support::{
    builders::request_id,
    http::{JSON, get, json, send, send_as},
};

use super::super::{
    principals::{grant, with_principals},
    support::Node,
};
use super::lookups::revision;

#[tokio::test]
async fn put_purpose_is_listed_by_rest_and_grpc() {
    let node = Node::start().await;
    let definition = json!({ "description": "By post", "default_deny": true, "essential": false });
    let path = "/admin/v1/purposes/marketing.post";
    let done = json(&node, "PUT", path, &definition).await.ok();
    assert_eq!(done["changed"], true);
    assert_eq!(done["purpose"]["name"], "marketing.post");
    let again = json(&node, "PUT", path, &definition).await.ok();
    assert_eq!((&again["changed"], again.get("event_id")), (&json!(false), None));

    let listed = get(&node, "/admin/v1/purposes").await.ok();
    let grpc = node.registry().list_purposes(ListPurposesRequest {}).await;
    let grpc = grpc.expect("purposes").into_inner();
    assert_eq!(listed["schema_version"], grpc.schema_version);
    assert_eq!(listed["purposes"].as_array().expect("purposes").len(), grpc.purposes.len());
    assert!(grpc.purposes.iter().any(|one| one.name == "marketing.post" && one.default_deny()));
}

#[tokio::test]
async fn invalid_purposes_change_nothing() {
    let node = Node::start().await;
    let definition =
        |deny: bool, essential: bool| json!({ "default_deny": deny, "essential": essential });
    for (name, body, status, reason) in [
        ("Post", definition(true, false), 400, "PURPOSE_INVALID"),
        ("nothing.post", definition(true, false), 409, "PARENT_UNKNOWN"),
        ("profiling", definition(false, false), 409, "WIDENS_ALLOW"),
        ("marketing", definition(false, true), 409, "WIDENS_ALLOW"),
        ("sale.post", definition(false, true), 409, "ESSENTIAL_MISPLACED"),
        // An omitted field must not default to a value that allows processing.
        ("post", json!({ "essential": false }), 400, "DEFAULT_REQUIRED"),
        ("post", json!({ "default_deny": true }), 400, "MESSAGE_INVALID"),
        ("post", json!({ "default_deny": 1, "essential": false }), 400, "MESSAGE_INVALID"),
    ] {
        let response = json(&node, "PUT", &format!("/admin/v1/purposes/{name}"), &body).await;
        response.assert_rejected(status, reason);
    }
    assert_eq!(revision(&node).await, 1, "the state must not change");
}

#[tokio::test]
async fn namespace_is_added_and_configured() {
    let node = Node::start().await;
    let path = "/admin/v1/namespaces/shop";
    let added = json(&node, "PUT", path, &json!({})).await.ok();
    assert_eq!((&added["changed"], &added["revision"]), (&json!(true), &json!(2)));
    let again = json(&node, "PUT", path, &json!({})).await.ok();
    assert_eq!(again["changed"], false);
    assert_eq!(again.get("event_id"), None);

    let key = request_id();
    let defaults = ["sale", "sharing", "advertising.targeted"];
    let less = json!({ "gpc_purposes": ["sale"] });
    let half = json(&node, "PUT", path, &less).await;
    half.assert_status(409);
    assert_eq!(half.json()["reason"], "WIDENS_ALLOW");
    let more = [&defaults[..], &["analytics"]].concat();
    let settings = json!({ "gpc_purposes": more }).to_string();
    let put = |path: &'static str| {
        let (node, key, settings) = (&node, key.clone(), settings.clone());
        async move { send(node, "PUT", path, &[JSON, ("idempotency-key", &key)], settings).await }
    };
    let set = put(path).await.ok();
    assert_eq!((&set["changed"], &set["request_id"]), (&json!(true), &json!(key)));
    assert_eq!(put(path).await.ok(), set, "a retry is idempotent");
    put("/admin/v1/namespaces/bank").await.assert_rejected(409, "REQUEST_ID_REUSED");

    let both = json!({ "gpc_purposes": ["sale", "sharing", "advertising"] });
    let both = json(&node, "PUT", "/admin/v1/namespaces/bank", &both).await.ok();
    assert_eq!((&both["changed"], &both["revision"]), (&json!(true), &json!(5)));

    let listed = get(&node, "/admin/v1/namespaces").await.ok();
    let named = |name: &str| -> Value {
        let all = listed["namespaces"].as_array().expect("namespaces").iter();
        all.clone().find(|one| one["name"] == name).expect("there")["gpc_purposes"].clone()
    };
    assert_eq!(named("shop"), json!(more));
    assert_eq!(named("bank"), json!(["sale", "sharing", "advertising"]));
    let grpc = node.registry().list_namespaces(ListNamespacesRequest {}).await;
    assert_eq!(grpc.expect("namespaces").into_inner().namespaces, ["bank", "default", "shop"]);
}

#[tokio::test]
async fn namespace_settings_are_listed() {
    let node = Node::start().await;
    let put = async |name: &str, settings: Value| {
        let path = format!("/admin/v1/namespaces/{name}");
        json(&node, "PUT", &path, &settings).await.ok()
    };
    put("company", json!({ "ask_again_after_days": 30 })).await;
    put(
        "brand",
        json!({ "parent": "company", "linked_types": ["email", "phone", "account", "card"] }),
    )
    .await;
    let listed = get(&node, "/admin/v1/namespaces").await.ok();
    let brand = &listed["namespaces"][0];
    assert_eq!((&brand["name"], &brand["parent"]), (&json!("brand"), &json!("company")));
    assert_eq!(brand["linked_types"][3], "card");
    assert_eq!(listed["namespaces"][1]["ask_again_after_days"], 30);
}

#[tokio::test]
async fn invalid_namespace_requests_report_their_outcome() {
    let node = Node::start().await;
    let put = |path: &'static str, body: Value| {
        let node = &node;
        async move { json(node, "PUT", path, &body).await }
    };
    put("/admin/v1/namespaces/No", json!({})).await.assert_rejected(400, "NAMESPACE_INVALID");
    put("/admin/v1/namespaces/shop", json!({ "gpc": [] }))
        .await
        .assert_rejected(400, "MESSAGE_INVALID");
    assert_eq!(revision(&node).await, 1, "the state must not change");
    // This request adds the namespace and then fails on the invalid settings. Because the request
    // was partly applied, its outcome must not be `not_applied`.
    let half = put("/admin/v1/namespaces/shop", json!({ "gpc_purposes": ["nothing"] })).await;
    half.assert_status(404);
    assert_eq!(half.json()["outcome"], "unknown");
    assert_eq!(revision(&node).await, 2);
}

#[tokio::test]
async fn schema_floor_is_previewed_raised_and_enforced() {
    let node = Node::start().await;
    let path = "/admin/v1/schema-floors";
    let listed = get(&node, path).await.ok();
    assert_eq!(listed["floors"], json!([]));
    let version = listed["schema_version"].clone();
    let floor = json!({ "purpose": "marketing", "version": version });

    let dry = json(&node, "PUT", &format!("{path}?dry_run=true"), &floor).await.ok();
    assert_eq!((&dry["changed"], dry["refused"].is_array()), (&json!(false), true));
    assert_eq!(revision(&node).await, 1, "a dry run must not change the state");
    let set = json(&node, "PUT", path, &floor).await.ok();
    assert_eq!(set["changed"], true);
    assert_eq!(get(&node, path).await.ok()["floors"], json!([floor]));

    let check = json!({
        "identifiers": [super::lookups::email("ada@example.com")],
        "purpose": "marketing.email"
    });
    let old = json(&node, "POST", "/v1/default/check", &check).await;
    let problem = old.assert_rejected(409, "SCHEMA_TOO_OLD");
    assert_eq!(problem["schema_version_needed"], version.to_string());
    let follow = "/v1/default/changes?from=1&purpose=marketing&service=page";
    get(&node, follow).await.assert_rejected(409, "SCHEMA_TOO_OLD");
    let everything = json!({ "version": version });
    json(&node, "PUT", path, &everything).await.ok();
    let token = format!("1:{}", "0".repeat(32));
    let history = format!("/v1/default/subjects/{token}/events?service=page");
    get(&node, &history).await.assert_rejected(409, "SCHEMA_TOO_OLD");
    let history = format!("{history}&schema_version={version}");
    assert_eq!(get(&node, &history).await.ok()["events"], json!([]));

    for (query, body, status, reason) in [
        ("", json!({ "purpose": "marketing", "version": 0 }), 409, "WIDENS_ALLOW"),
        ("", json!({ "version": 99 }), 409, "SCHEMA_UNKNOWN"),
        ("", json!({ "purpose": "nothing", "version": 1 }), 404, "PURPOSE_UNKNOWN"),
        ("", json!({ "purpose": "marketing" }), 400, "MESSAGE_INVALID"),
        ("?dry_run=maybe", json!({ "version": 1 }), 400, "QUERY_INVALID"),
        ("?dryrun=true", json!({ "version": 1 }), 400, "QUERY_INVALID"),
    ] {
        let response = json(&node, "PUT", &format!("{path}{query}"), &body).await;
        response.assert_rejected(status, reason);
    }
    assert_eq!(revision(&node).await, 3, "exactly two writes were applied");
    assert!(get(&node, "/admin/v1/services").await.ok()["services"].is_array());
}

#[tokio::test]
async fn widening_change_needs_second_approver() {
    let permissions = [Permission::Registry, Permission::Check];
    let both = ["ada", "bob"].map(|name| (name.to_owned(), vec![grant(&permissions, None, None)]));
    let node = with_principals(both).await;
    let path = "/admin/v1/changes";
    let proposal = json!({
        "purpose": { "name": "profiling", "meaning": { "default_deny": false, "essential": false } }
    });
    let proposed = send_as(&node, "ada", "POST", path, &proposal).await.ok();
    let id = proposed["change_id"].as_str().expect("id");
    let listed = send_as(&node, "bob", "GET", path, &json!(null)).await.ok();
    assert_eq!(listed["changes"][0]["change_id"], id);
    assert_eq!(listed["changes"][0]["proposed_by"], "ada");
    assert_eq!(listed["changes"][0]["change"]["purpose"]["name"], "profiling");

    let approve = format!("{path}/{id}/approve");
    let alone = send_as(&node, "ada", "POST", &approve, &json!(null)).await;
    alone.assert_rejected(409, "SECOND_PRINCIPAL_REQUIRED");
    let approved = send_as(&node, "bob", "POST", &approve, &json!(null)).await.ok();
    assert!(approved["event_id"].is_string());
    let again = send_as(&node, "bob", "POST", &approve, &json!(null)).await;
    again.assert_rejected(404, "CHANGE_UNKNOWN");

    // Narrowing the set of purposes covered by a GPC signal also requires a second approver.
    let less = json!({ "settings": { "namespace": "default", "gpc_purposes": ["sale"] } });
    let proposed = send_as(&node, "ada", "POST", path, &less).await.ok();
    let listed = send_as(&node, "bob", "GET", path, &json!(null)).await.ok();
    assert_eq!(listed["changes"][0]["change"], less);
    let approve = format!("{path}/{}/approve", proposed["change_id"].as_str().expect("id"));
    send_as(&node, "bob", "POST", &approve, &json!(null)).await.ok();
    let namespaces = send_as(&node, "ada", "GET", "/admin/v1/namespaces", &json!(null)).await;
    assert_eq!(namespaces.ok()["namespaces"][0]["gpc_purposes"], json!(["sale"]));

    let floor = json!({ "floor": { "version": 0 } });
    send_as(&node, "ada", "POST", path, &floor).await.assert_rejected(400, "CHANGE_WIDENS_NOTHING");
    for body in [
        json!({}),
        json!({ "purpose": {}, "floor": {} }),
        json!({ "settings": { "gpc_purposes": ["sale"] } }),
        json!("floor"),
        json!({ "other": 1 }),
    ] {
        send_as(&node, "ada", "POST", path, &body).await.assert_rejected(400, "MESSAGE_INVALID");
    }

    let other = json!({
        "purpose": {
            "name": "ai_training",
            "meaning": { "default_deny": false, "essential": false }
        }
    });
    let proposed = send_as(&node, "ada", "POST", path, &other).await.ok();
    let id = proposed["change_id"].as_str().expect("id");
    let withdrawn =
        send_as(&node, "ada", "POST", &format!("{path}/{id}/withdraw"), &json!(null)).await.ok();
    assert!(withdrawn["event_id"].is_string());
    let listed = send_as(&node, "bob", "GET", path, &json!(null)).await.ok();
    assert_eq!(listed["changes"], json!([]));
}

#[tokio::test]
async fn unread_query_parameter_is_rejected_unless_unrelated() {
    let node = Node::start().await;
    let before = revision(&node).await;
    let identifiers = json!([{ "type": "email", "value": "ada@example.com" }]);
    let check = json!({ "identifiers": identifiers, "purpose": "sale" });
    let change = json!({ "identifiers": identifiers, "preferences": { "sale": "out" } });
    let empty = json!({});
    for (method, path, body) in [
        ("PUT", "/admin/v1/namespaces/brand?dry_run=true", &empty),
        ("PUT", "/admin/v1/namespaces/brand?parent=default", &empty),
        ("DELETE", "/admin/v1/purposes/sale?dryRun=true", &empty),
        ("POST", "/v1/default/check?min_revision=99999", &check),
        ("POST", "/v1/default/check?_=1&schemaVersion=1", &check),
        ("PATCH", "/v1/default/preferences?namespace=brand", &change),
        ("PATCH", "/v1/default/preferences?preferences[a]=in", &change),
    ] {
        let response = json(&node, method, path, body).await;
        response.assert_rejected(400, "QUERY_INVALID");
    }
    assert_eq!(revision(&node).await, before);
    let busted = json(&node, "POST", "/v1/default/check?_=1&cb=2", &check).await;
    busted.ok();
    get(&node, "/admin/v1/purposes?t=1").await.ok();
}
