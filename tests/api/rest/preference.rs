//! Setting and reading a person's preferences over REST.

use refrain::proto::v1::{Decision, EventKind, ListEventsRequest, Signal};
use serde_json::{Value, json};
use test_support::{
    builders::{email as identifier, request_id},
    http::{JSON, Response, get, json, send},
};

use super::super::support::Node;
use super::lookups::{email, revision, token};

const PREFERENCES: &str = "/v1/default/preferences";

fn patch(preferences: &Value) -> Value {
    json!({ "identifiers": [email("ada@example.com")], "preferences": preferences })
}

async fn set(node: &Node, body: &Value, headers: &[(&str, &str)]) -> Response {
    let headers = [&[JSON], headers].concat();
    send(node, "PATCH", PREFERENCES, &headers, body.to_string()).await
}

fn with(mut body: Value, member: &str, value: Value) -> Value {
    body[member] = value;
    body
}

fn evidence() -> Value {
    json!({ "statement": "ticked the box", "ip_address": "192.0.2.1" })
}

#[tokio::test]
async fn patch_creates_one_event_visible_over_grpc() {
    let node = Node::start().await;
    let preferences = json!({ "marketing": "out", "sale": "out", "ai_training": "in" });
    let done = set(&node, &with(patch(&preferences), "evidence", evidence()), &[]).await.ok();
    assert_eq!(done["changed"], true);
    assert_eq!(done["revision"], 2);
    assert!(done["received_at"].is_string());

    assert_eq!(node.check("ada@example.com", "marketing.email").await.decision(), Decision::Deny);
    assert_eq!(node.check("ada@example.com", "ai_training").await.decision(), Decision::Allow);
    let history = ListEventsRequest {
        identifiers: vec![identifier("ada@example.com")],
        ..ListEventsRequest::default()
    };
    let events = node.preferences().list_events(history).await.expect("events");
    let events = events.into_inner().events;
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].kind(), EventKind::Preferences);
    assert_eq!(events[0].signal(), Signal::User);
    assert_eq!(events[0].opted_in_purposes, ["ai_training"]);
    assert_eq!(done["event_id"], events[0].id);
    assert_eq!(events[0].evidence_sha256.len(), 32);
}

#[tokio::test]
async fn opt_in_without_evidence_does_not_block_opt_out() {
    let node = Node::start().await;
    let preferences = json!({ "sale": "out", "ai_training": "in" });
    set(&node, &patch(&preferences), &[]).await.assert_opted_out(422, "EVIDENCE_REQUIRED", "sale");
    let empty = with(patch(&preferences), "evidence", json!({ "statement": "" }));
    let response = set(&node, &empty, &[]).await;
    response.assert_status(422);
    let needless = with(patch(&json!({ "sale": "out" })), "evidence", evidence());
    let response = set(&node, &needless, &[]).await;
    response.assert_status(422);
    assert_eq!(revision(&node).await, 2, "only the opt-out was applied");
}

#[tokio::test]
async fn invalid_patch_applies_only_opt_outs() {
    let node = Node::start().await;
    let out = json!({ "sale": "out" });
    for (body, status, reason) in [
        (patch(&json!({})), 400, "PURPOSES_REQUIRED"),
        (patch(&json!({ "sale": "off" })), 400, "MESSAGE_INVALID"),
        (patch(&json!({ "sale": true })), 400, "MESSAGE_INVALID"),
        (patch(&json!(["sale"])), 400, "MESSAGE_INVALID"),
        (patch(&json!({ "nothing": "out" })), 404, "PURPOSE_UNKNOWN"),
        (patch(&json!({ "sale": "out", "service.legal": "out" })), 409, "PURPOSE_ESSENTIAL"),
        (with(patch(&out), "signal", json!("import")), 400, "SIGNAL_INVALID"),
        (with(patch(&out), "signal", json!("USER")), 400, "MESSAGE_INVALID"),
        (with(patch(&out), "purpose", json!("sale")), 400, "MESSAGE_INVALID"),
        (with(patch(&out), "schema_version", json!(-1)), 400, "MESSAGE_INVALID"),
        (with(patch(&out), "service", json!("a/b")), 400, "SERVICE_INVALID"),
    ] {
        let response = set(&node, &body, &[]).await;
        if ["PURPOSE_ESSENTIAL", "SIGNAL_INVALID", "SERVICE_INVALID"].contains(&reason) {
            response.assert_opted_out(status, reason, "sale");
        } else {
            response.assert_rejected(status, reason);
        }
    }
    // If a request has both `in` and `out` for one purpose, the opt-out is applied.
    let twice = r#"{"identifiers":[{"type":"email","value":"ada@example.com"}],"preferences":{"sale":"in","sale":"out"}}"#;
    let response = send(&node, "PATCH", PREFERENCES, &[JSON], twice).await;
    response.assert_opted_out(400, "DUPLICATE_PURPOSE", "sale");
    assert_eq!(revision(&node).await, 2, "only the opt-out was applied");
}

#[tokio::test]
async fn retry_with_idempotency_key_applies_once() {
    let node = Node::start().await;
    let key = request_id();
    let body = patch(&json!({ "sale": "out" }));
    let first = set(&node, &body, &[("idempotency-key", &key)]).await.ok();
    assert_eq!(first["request_id"], key);
    let quoted = format!("\"{key}\"");
    let again = set(&node, &body, &[("idempotency-key", &quoted)]).await.ok();
    assert_eq!(again, first);
    let other = patch(&json!({ "marketing": "out" }));
    let opt_in = with(patch(&json!({ "marketing": "in" })), "evidence", evidence());
    let reused = set(&node, &opt_in, &[("idempotency-key", &key)]).await;
    reused.assert_rejected(409, "REQUEST_ID_REUSED");

    for (key, reason) in [
        (&*"k".repeat(256), "REQUEST_ID_INVALID"),
        ("", "IDEMPOTENCY_KEY_INVALID"),
        ("\"\"", "IDEMPOTENCY_KEY_INVALID"),
    ] {
        set(&node, &opt_in, &[("idempotency-key", key)]).await.assert_rejected(400, reason);
    }
    let fresh = (request_id(), request_id());
    let two = [("idempotency-key", fresh.0.as_str()), ("idempotency-key", &fresh.1)];
    set(&node, &other, &two).await.assert_rejected(400, "HEADER_INVALID");
    assert_eq!(revision(&node).await, 2, "exactly one write was applied");
}

#[tokio::test]
async fn opaque_key_deduplicates_and_undated_opt_in_fails() {
    let node = Node::start().await;
    let uuid_v4 = [("idempotency-key", "67e55044-10b1-426f-9247-bb680e5fe0c8")];
    let opt_in = with(patch(&json!({ "sale": "in" })), "evidence", evidence());
    let first = set(&node, &opt_in, &uuid_v4).await.ok();
    assert_eq!(first["request_id"], uuid_v4[0].1);
    let out = patch(&json!({ "sale": "out" }));
    let order = [("idempotency-key", "order 4711")];
    let opted_out = set(&node, &out, &order).await.ok();
    assert_eq!(set(&node, &out, &order).await.ok(), opted_out);
    let remaining = json!([{ "purpose": "sale", "named": true, "outranked": false }]);
    let repeated = set(&node, &opt_in, &uuid_v4).await.ok();
    assert_eq!(repeated, with(first, "remaining_opt_outs", remaining));
    let undated = set(&node, &opt_in, &[("idempotency-key", "1")]).await;
    undated.assert_rejected(409, "EXPRESSED_AT_REQUIRED");
    let decision = node.check("ada@example.com", "sale").await.decision();
    assert_eq!(decision, refrain::proto::v1::Decision::Deny);
}

#[tokio::test]
async fn if_match_checks_last_revision() {
    let node = Node::start().await;
    let ada = token(&node, "ada@example.com").await;
    let preferences_path = format!("/v1/default/subjects/{ada}/preferences");
    assert_eq!(get(&node, &preferences_path).await.header("etag"), "\"0\"");
    let body = patch(&json!({ "sale": "out" }));
    set(&node, &body, &[("if-match", "\"0\"")]).await.ok();
    let tag = get(&node, &preferences_path).await;
    assert_eq!(tag.header("etag"), "\"2\"");
    assert_eq!(tag.ok()["last_revision"], 2);

    let other = patch(&json!({ "marketing": "out" }));
    set(&node, &other, &[("if-match", "\"0\"")]).await.assert_opted_out(
        412,
        "SUBJECT_CHANGED",
        "marketing",
    );
    let gone = format!("/v1/default/subjects/{ada}/permissions/marketing");
    let response = send(&node, "DELETE", &gone, &[("if-match", "\"1\"")], "").await;
    response.assert_opted_out(412, "SUBJECT_CHANGED", "marketing");
    for tag in ["2", "*", "W/\"2\"", "\"2\", \"3\"", "\"x\"", "\"99999999999999999999\"", ""] {
        set(&node, &other, &[("if-match", tag)]).await.assert_rejected(400, "IF_MATCH_INVALID");
    }
    assert_eq!(revision(&node).await, 3, "each opt-out was recorded once");
    set(&node, &other, &[("if-match", "\"3\"")]).await.ok();
}

#[tokio::test]
async fn deleting_permission_is_idempotent_opt_out() {
    let node = Node::start().await;
    let ada = token(&node, "ada@example.com").await;
    let permission = |purpose: &str| format!("/v1/default/subjects/{ada}/permissions/{purpose}");
    let gone = send(&node, "DELETE", &permission("marketing.email"), &[], "").await.ok();
    assert_eq!(gone["changed"], true);
    let again = send(&node, "DELETE", &permission("marketing.email"), &[], "").await.ok();
    assert_eq!((&again["changed"], &again["event_id"]), (&json!(false), &gone["event_id"]));
    let denied = node.check("ada@example.com", "marketing.email").await;
    assert_eq!(denied.decision(), Decision::Deny);
    assert_eq!(node.check("ada@example.com", "sale").await.decision(), Decision::Allow);

    for all in ["*", "%2A"] {
        send(&node, "DELETE", &permission(all), &[], "").await.ok();
    }
    assert_eq!(node.check("ada@example.com", "sale").await.decision(), Decision::Deny);
    assert_eq!(node.check("ada@example.com", "service.legal").await.decision(), Decision::Allow);

    for (path, status, reason) in [
        (permission("nothing"), 404, "PURPOSE_UNKNOWN"),
        (permission("No"), 400, "PURPOSE_INVALID"),
        (permission("service.legal"), 409, "PURPOSE_ESSENTIAL"),
        (permission("sale?type=E-Mail"), 400, "IDENTIFIER_INVALID"),
        (permission("sale?unknown=1"), 400, "QUERY_INVALID"),
        (permission("sale?schema_version=x"), 400, "QUERY_INVALID"),
        (
            "/v1/default/subjects/ada@example.com/permissions/sale".to_owned(),
            400,
            "IDENTIFIER_INVALID",
        ),
        (format!("/v1/nobody/subjects/{ada}/permissions/sale"), 404, "NAMESPACE_UNKNOWN"),
    ] {
        let response = send(&node, "DELETE", &path, &[], "").await;
        let problem = response.assert_rejected(status, reason);
        assert!(!problem.to_string().contains("ada@"), "{problem}");
    }
    assert_eq!(revision(&node).await, 3, "exactly two writes were applied");
}

#[tokio::test]
async fn subject_routes_return_preferences_and_history() {
    let node = Node::start().await;
    let ada = token(&node, "ada@example.com").await;
    for purpose in ["sale", "marketing", "analytics"] {
        node.opt_out("ada@example.com", purpose).await;
    }
    let current =
        get(&node, &format!("/v1/default/subjects/{ada}/preferences?type=email")).await.ok();
    let records = current["preferences"].as_array().expect("records");
    assert_eq!(records.len(), 3);
    assert!(records.iter().all(|one| one["change"] == "opt_out" && one["type"] == "email"));
    let sale = current["decisions"]
        .as_array()
        .expect("decisions")
        .iter()
        .find(|one| one["purpose"] == "sale");
    assert_eq!(sale.expect("sale")["decision"], "deny");

    let body = json!({ "identifiers": [email("ada@example.com")] });
    let queried = json(&node, "POST", "/v1/default/preferences:query", &body).await.ok();
    assert_eq!(queried["decisions"], current["decisions"]);

    let events = format!("/v1/default/subjects/{ada}/events");
    let page = get(&node, &format!("{events}?page_size=2")).await.ok();
    let purposes = |page: &Value| -> Vec<String> {
        let events = page["events"].as_array().expect("events").iter();
        events.map(|event| event["purposes"][0].as_str().expect("purpose").to_owned()).collect()
    };
    assert_eq!(purposes(&page), ["analytics", "marketing"]);
    assert_eq!(page["events"][0]["kind"], "opt_out");
    assert_eq!(page["events"][0]["tokens"][0]["token"], ada);
    assert_eq!(page["next_before_revision"], 3);
    let rest = get(&node, &format!("{events}?page_size=2&before_revision=3")).await.ok();
    assert_eq!(
        (purposes(&rest), &rest["next_before_revision"]),
        (vec!["sale".to_owned()], &json!(0))
    );
    get(&node, &format!("{events}?page_size=1001")).await.assert_rejected(400, "PAGE_SIZE_INVALID");
    get(&node, &format!("{events}?size=2")).await.assert_rejected(400, "QUERY_INVALID");
    get(&node, "/v1/default/subjects/ada@example.com/events")
        .await
        .assert_rejected(400, "IDENTIFIER_INVALID");
}

#[tokio::test]
async fn tokens_are_returned_in_request_order() {
    let node = Node::start().await;
    let body = json!({
        "identifiers": [email("ada@example.com"), { "type": "phone", "value": "+1 202 555 0100" }]
    });
    let response = json(&node, "POST", "/v1/default/tokens", &body).await.ok();
    let tokens = response["tokens"].as_array().expect("tokens");
    assert_eq!(tokens[0]["token"], "1:456d61acc9e635823a46203dd74e22ea");
    assert_eq!((&tokens[0]["type"], &tokens[1]["type"]), (&json!("email"), &json!("phone")));
    let phone = &body["identifiers"][1];
    let same =
        json!({ "identifiers": [email("ada@example.com"), email("Ada@example.com"), phone] });
    let response = json(&node, "POST", "/v1/default/tokens", &same).await.ok();
    assert_eq!(response["tokens"], json!([tokens[0], tokens[0], tokens[1]]));
}

#[tokio::test]
async fn signal_requires_sec_gpc_header() {
    let node = Node::start().await;
    let body = json!({ "identifiers": [{ "type": "device", "value": "visitor-1" }] }).to_string();
    let report = |headers: &'static [(&'static str, &'static str)]| {
        let (node, body) = (&node, body.clone());
        async move { send(node, "POST", "/v1/default/signals", headers, body).await }
    };
    for headers in [&[JSON][..], &[JSON, ("sec-gpc", "0")], &[JSON, ("sec-gpc", "true")]] {
        report(headers).await.assert_rejected(400, "GPC_REQUIRED");
    }
    report(&[JSON, ("sec-gpc", "1"), ("sec-gpc", "0")])
        .await
        .assert_rejected(400, "HEADER_INVALID");
    assert_eq!(revision(&node).await, 1, "the state must not change");

    let recorded = report(&[JSON, ("sec-gpc", "1")]).await.ok();
    assert_eq!(recorded["changed"], true);
    assert_eq!(recorded["purposes"], json!(["sale", "sharing", "advertising.targeted"]));
    // Proxies may repeat the `Sec-GPC` header or join its values with commas. All of these forms
    // must be accepted.
    for headers in [
        &[JSON, ("sec-gpc", "1")][..],
        &[JSON, ("sec-gpc", "1"), ("sec-gpc", "1")],
        &[JSON, ("sec-gpc", "1, 1")],
    ] {
        let again = report(headers).await.ok();
        assert_eq!((&again["changed"], &again["event_id"]), (&json!(false), &recorded["event_id"]));
    }
    let body =
        json!({ "identifiers": [{ "type": "device", "value": "visitor-1" }], "purpose": "sale" });
    let response = json(&node, "POST", "/v1/default/check", &body).await.ok();
    assert_eq!(response["decision"], "deny");
}

#[tokio::test]
async fn rejected_signal_still_opts_out_its_valid_identifiers() {
    let node = Node::start().await;
    let body = json!({ "identifiers": [email(""), email("ada@example.com")] }).to_string();
    let headers = [JSON, ("sec-gpc", "1")];
    let response = send(&node, "POST", "/v1/default/signals", &headers, body).await;
    response.assert_opted_out(400, "IDENTIFIER_INVALID", "sale,sharing,advertising.targeted");
    let body = json!({ "identifiers": [email("ada@example.com")], "purpose": "sale" });
    let response = json(&node, "POST", "/v1/default/check", &body).await.ok();
    assert_eq!(response["decision"], "deny");
}

#[tokio::test]
async fn link_that_crosses_the_identifier_limit_makes_room_and_keeps_opt_outs() {
    let node = Node::start().await;
    crate::parent_namespace::add_company_and_brand(&node).await;
    let settings = json!({ "parent": "company" });
    (json(&node, "PUT", "/admin/v1/namespaces/outlet", &settings).await).ok();
    let address = |number: u8| email(&format!("p{number}@example.com"));
    let link = async |namespace: &str, numbers: std::ops::Range<u8>| {
        let body = json!({ "identifiers": numbers.map(address).collect::<Vec<_>>() });
        json(&node, "POST", &format!("/v1/{namespace}/identifiers:link"), &body).await.ok();
    };
    let opt_out = async |namespace: &str, purpose: &str| {
        let body = json!({ "identifiers": [address(14)], "preferences": { purpose: "out" } });
        json(&node, "PATCH", &format!("/v1/{namespace}/preferences"), &body).await.ok();
    };
    let denied = async |namespace: &str, purpose: &str| {
        let mut count = 0;
        for number in 0..17 {
            let body = json!({ "identifiers": [address(number)], "purpose": purpose });
            let response = json(&node, "POST", &format!("/v1/{namespace}/check"), &body).await;
            count += usize::from(response.ok()["decision"] == "deny");
        }
        count
    };
    // The limit also counts a sibling's links.
    for (first, second) in [("default", "default"), ("brand", "outlet")] {
        link(first, 0..15).await;
        opt_out(second, "analytics").await;
        link(second, 14..17).await;
        opt_out(second, "marketing").await;
        assert_eq!(denied(second, "analytics").await, 17, "{second}");
        assert_eq!(denied(second, "marketing").await, 16, "{second}");
    }
}
