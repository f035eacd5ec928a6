//! Erasure of a person, through the API and the console.

use std::sync::atomic::Ordering::Relaxed;

use refrain::{
    clock::{Clock as _, DAY_MS},
    node::{auth::Permission, storage::files::Files as _},
    proto::v1::{
        Decision, ErasePersonRequest, EventKind, ListEventsRequest, SetOptInRequest,
        SetOptOutRequest, StatusRequest, StatusResponse, watch_response::Item,
    },
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use test_support::{
    builders::{self, request_id, watch_from, with_token},
    eventually,
    http::{JSON, get, json as call, send, send_as},
};
use tonic::Code;

use super::{
    console::Browser,
    parent_namespace::add_company_and_brand,
    principals::{ADA, grant, with_principals},
    rest::lookups::email,
    support::{Node, assert_rejected},
    violated_requests::Shop,
};

const BOB: &str = "bob@example.com";

async fn post(node: &Node, path: &str, body: &Value) -> Value {
    call(node, "POST", &format!("/v1/{path}"), body).await.ok()
}

fn account() -> Value {
    json!({ "type": "account", "value": "4711" })
}

/// Gives Ada two events of her own, a link to her account and a violation.
async fn shop_with_ada() -> Shop {
    let shop = Shop::start().await;
    shop.set("default", ADA, "analytics", "in").await;
    let link = json!({ "identifiers": [email(ADA), account()] });
    post(&shop.node, "default/identifiers:link", &link).await;
    shop.set("default", BOB, "sale", "out").await;
    shop.set("default", ADA, "sale", "out").await;
    shop.sell("default", email(ADA)).await;
    shop.clock.0.fetch_add(1_000, Relaxed);
    shop
}

async fn history(node: &Node, address: &str) -> Vec<u64> {
    let request = ListEventsRequest {
        identifiers: vec![builders::email(address)],
        linked: true,
        ..Default::default()
    };
    let events = node.preferences().list_events(request).await.unwrap().into_inner().events;
    events.iter().map(|event| event.revision).collect()
}

async fn status(node: &Node) -> StatusResponse {
    node.cluster().status(StatusRequest {}).await.unwrap().into_inner()
}

/// Lets half of the erasure period pass, and waits for the removal.
async fn remove(shop: &Shop) {
    shop.clock.0.fetch_add(4 * DAY_MS, Relaxed);
    eventually("the removal is finished", || async {
        let status = status(&shop.node).await;
        let steps = status.members[0].pending_erasure.unwrap_or_default();
        let is_done = status.pending_erasures == 0 && !steps.removal;
        is_done.then_some(())
    })
    .await;
}

#[tokio::test]
async fn preview_counts_events_and_changes_nothing() {
    let shop = shop_with_ada().await;
    let before = history(&shop.node, ADA).await;
    let mut request = json!({ "identifiers": [email(ADA)], "preview": true });
    let preview = post(&shop.node, "default/people:erase", &request).await;
    assert_eq!(preview["events"], json!({ "removed": 2, "kept": 2 }));
    assert_eq!(
        (&preview["identifier_types"], &preview["other_identifiers"]),
        (&json!(["email"]), &json!(1))
    );
    request["linked"] = json!(true);
    let linked = post(&shop.node, "default/people:erase", &request).await;
    assert_eq!(linked["events"], json!({ "removed": 4, "kept": 1 }));
    (request["preview"], request["scope"]) = (json!(false), preview["scope"].clone());
    let response = call(&shop.node, "POST", "/v1/default/people:erase", &request).await;
    assert_eq!(response.json()["reason"], "ERASURE_SCOPE_CHANGED");
    assert_eq!(history(&shop.node, ADA).await, before);
}

#[tokio::test]
async fn queries_by_person_show_only_the_erasure() {
    let shop = shop_with_ada().await;
    let node = &shop.node;
    let request = json!({ "identifiers": [email(ADA)], "linked": true });
    let (key, body) = (request_id(), request.to_string());
    let erase = async || {
        let headers = [JSON, ("idempotency-key", &key)];
        send(node, "POST", "/v1/default/people:erase", &headers, body.clone()).await.ok()
    };
    let erased = erase().await;
    assert!(erased["confirmation"].as_str().unwrap().contains(ADA));
    assert_eq!(json!(history(node, ADA).await), json!([erased["revision"]]));
    assert_eq!(node.check(ADA, "analytics").await.decision(), Decision::Deny);
    let person = json!({ "identifiers": [email(ADA)] });
    let processing = post(node, "default/processing:query", &person).await;
    assert_eq!((&processing["reports"], &processing["violations"]), (&json!([]), &json!([])));
    let export =
        Browser::new(node).post("/console/audit/export", &format!("who={ADA}&type=email")).await;
    let rows: Vec<_> = export.body.lines().filter(|line| line.contains(",default,")).collect();
    assert!(matches!(rows[..], [row] if row.contains("Person erased")), "{rows:?}");
    assert_eq!(status(node).await.pending_erasures, 1);

    let retried = erase().await;
    for field in ["event_id", "identifier_types", "events", "removed_by"] {
        assert_eq!(retried[field], erased[field], "{field}");
    }
}

#[tokio::test]
async fn removal_skips_events_and_keeps_statistics() {
    let shop = shop_with_ada().await;
    let node = &shop.node;
    let (removed, kept) = (history(node, ADA).await, history(node, BOB).await[0]);
    let statistics = async || get(node, "/admin/v1/statistics").await.ok();
    let before = statistics().await;
    post(node, "default/people:erase", &json!({ "identifiers": [email(ADA)], "linked": true }))
        .await;
    remove(&shop).await;

    let after = statistics().await;
    for field in ["total", "days", "purposes", "sources", "violations"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    assert_eq!((&after["total"]["violated"], &after["erasures"]), (&json!(1), &json!(1)));
    let receipt = async |revision| get(node, &format!("/v1/default/receipts/{revision}")).await;
    receipt(removed[0]).await.assert_rejected(404, "EVENT_REMOVED");
    receipt(kept).await.assert_status(200);
    get(node, "/tile/entries/000.p/9").await.assert_rejected(404, "EVENT_REMOVED");
    get(node, "/tile/entries/000.p/1").await.assert_status(200);
    get(node, "/tile/redacted/000.p/9").await.assert_status(200);

    let mut watch = node.watches().watch(watch_from(1)).await.unwrap().into_inner();
    let mut seen = Vec::new();
    loop {
        match watch.message().await.unwrap().unwrap().item {
            Some(Item::Event(event)) if event.kind() == EventKind::EventsRemoved => {
                assert_eq!(event.removed_events, Some(4));
                break assert_eq!(seen.len() as u64, event.revision - 5);
            }
            Some(Item::Event(event)) => seen.push(event.revision),
            _ => {}
        }
    }
    assert!(seen.contains(&kept) && !removed.iter().any(|revision| seen.contains(revision)));

    drop(watch);
    assert_same_after_recount(shop).await;
}

#[tokio::test]
async fn request_stays_violated_if_its_copy_is_removed() {
    for erased in [vec![account()], vec![account(), email(ADA)]] {
        let shop = Shop::start().await;
        shop.set("default", ADA, "sale", "out").await;
        let link = json!({ "identifiers": [email(ADA), account()] });
        post(&shop.node, "default/identifiers:link", &link).await;
        shop.clock.0.fetch_add(DAY_MS, Relaxed);
        shop.sell("default", account()).await;
        for identifier in erased {
            let request = json!({ "identifiers": [identifier] });
            post(&shop.node, "default/people:erase", &request).await;
            remove(&shop).await;
        }
        assert_eq!(shop.counts("").await, (json!(1), json!(1)));
        assert_same_after_recount(shop).await;
    }
}

/// Deletes the saved statistics, so that the node counts the journal as a new member does.
async fn assert_same_after_recount(shop: Shop) {
    let after = get(&shop.node, "/admin/v1/statistics").await.ok();
    let Shop { node, clock, disk: (log, files) } = shop;
    node.running.shutdown();
    node.running.wait().await.unwrap();
    files.remove("statistics".as_ref()).unwrap();
    let node = Node::start_with_clock(clock, log, files, |_| {}).await;
    let recounted = get(&node, "/admin/v1/statistics").await.ok();
    for field in ["total", "days", "purposes", "sources", "violations", "erasures", "truncated"] {
        assert_eq!(recounted[field], after[field], "{field}");
    }
}

#[tokio::test]
async fn related_namespaces_need_their_own_permission() {
    let eraser = |namespaces| vec![grant(&[Permission::ErasePerson], namespaces, None)];
    let narrow = grant(&[Permission::ErasePerson], None, Some(&["sale"]));
    let node = with_principals([
        ("brand".to_owned(), eraser(Some(&["brand"]))),
        ("officer".to_owned(), eraser(None)),
        ("narrow".to_owned(), vec![narrow]),
        ("evidence".to_owned(), vec![grant(&[Permission::Erase], None, None)]),
        ("admin".to_owned(), vec![grant(&[Permission::Registry], None, None)]),
    ])
    .await;
    for (name, body) in [("company", json!({})), ("brand", json!({ "parent": "company" }))] {
        let path = format!("/admin/v1/namespaces/{name}");
        send_as(&node, "admin", "PUT", &path, &body).await.ok();
    }
    let erase = async |caller, related_namespaces, preview| {
        let request = ErasePersonRequest {
            namespace: "brand".to_owned(),
            identifiers: vec![builders::email(ADA)],
            related_namespaces,
            preview,
            ..Default::default()
        };
        node.preferences().erase_person(with_token(caller, request)).await
    };
    for preview in [true, false] {
        for (caller, related) in [("narrow", false), ("evidence", false), ("brand", true)] {
            assert_rejected(
                erase(caller, related, preview).await,
                Code::PermissionDenied,
                "PERMISSION_DENIED",
            );
        }
        let response = erase("brand", false, preview).await.unwrap().into_inner();
        assert_eq!(response.other_namespaces, 1);
        assert!(preview || response.confirmation.contains("related brands were not erased"));
        assert_eq!(
            erase("officer", true, preview).await.unwrap().into_inner().namespaces,
            ["brand", "company"]
        );
    }
}

#[tokio::test]
async fn child_namespace_keeps_its_data_unless_covered() {
    let shop = Shop::start().await;
    add_company_and_brand(&shop.node).await;
    shop.set("brand", ADA, "analytics", "in").await;
    let mut request = json!({ "identifiers": [email(ADA)] });
    let query = request.clone();
    for (related, records) in [(false, 2), (true, 1)] {
        request["related_namespaces"] = json!(related);
        post(&shop.node, "company/people:erase", &request).await;
        let found = post(&shop.node, "brand/preferences:query", &query).await;
        let own = found["preferences"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|record| record["namespace"] != "company");
        assert_eq!(own.count(), records, "{found}");
    }
}

#[tokio::test]
async fn console_previews_before_it_erases() {
    let shop = shop_with_ada().await;
    let (browser, person) = (Browser::new(&shop.node), format!("who={ADA}&type=email"));
    let page = browser.post("/console/person/erase", &person).await;
    page.assert_contains("stay in force");
    page.assert_contains("Evidence erased");
    let whole = browser.post("/console/person/erasure", &person).await;
    whole.assert_contains("1 account ID, 1 email address");
    let person = format!("{person}&named=yes");
    let preview = browser.post("/console/person/erasure", &person).await;
    preview.assert_contains("not covered: 1 linked identifier");
    assert!(!preview.body.contains("different people"));
    assert_eq!(status(&shop.node).await.pending_erasures, 0);
    let value = |name: &str| {
        let (_, rest) = preview.body.split_once(&format!("name=\"{name}\" value=\"")).unwrap();
        format!("&{name}={}", rest.split('"').next().unwrap())
    };
    let form = format!("{person}{}{}", value("request"), value("scope"));
    for _reload in 0..2 {
        let page = browser.post("/console/person/erasure", &form).await;
        page.assert_contains("Download the signed confirmation");
        page.assert_contains("not covered: 1 linked identifier");
        page.assert_contains("Person erased; opted out of all purposes");
        assert!(!page.body.contains("Evidence erased"));
    }
    browser
        .get("/console/reports/compliance")
        .await
        .assert_contains("People erased in this period: 1");
}

#[tokio::test]
async fn child_records_the_opt_out_for_linked_identifiers() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    post(&node, "brand/identifiers:link", &json!({ "identifiers": [email(ADA), account()] })).await;
    post(&node, "company/people:erase", &json!({ "identifiers": [email(ADA)], "linked": true }))
        .await;
    let request = ListEventsRequest {
        namespace: "brand".to_owned(),
        identifiers: vec![builders::value("account", "4711")],
        ..Default::default()
    };
    let events = node.preferences().list_events(request).await.unwrap().into_inner().events;
    assert!(
        matches!(&events[..], [event] if event.from_parent && event.purposes == ["*"]),
        "{events:?}"
    );
}

#[tokio::test]
async fn shared_event_does_not_lead_to_the_erased_history() {
    let node = Node::start().await;
    let own = node.opt_out(ADA, "marketing").await.revision;
    let identifiers = vec![builders::email(ADA), builders::value("device", "1")];
    let shared = SetOptOutRequest {
        identifiers: identifiers.clone(),
        ..builders::opt_out(ADA, "analytics")
    };
    node.preferences().set_opt_out(shared).await.unwrap();
    post(&node, "default/people:erase", &json!({ "identifiers": [email(ADA)] })).await;
    let request = ListEventsRequest { identifiers, ..Default::default() };
    let events = node.preferences().list_events(request).await.unwrap().into_inner().events;
    assert!(events.len() == 2 && events.iter().all(|event| event.revision != own), "{events:?}");
}

#[tokio::test]
async fn namespace_without_the_link_is_reported_as_incomplete() {
    let node = Node::start().await;
    for name in ["company", "brand"] {
        node.add_namespace(name).await;
    }
    let unshared = json!({ "identifiers": [email(BOB), account()] });
    post(&node, "brand/identifiers:link", &unshared).await;
    post(&node, "company/identifiers:link", &json!({ "identifiers": [email(ADA), account()] }))
        .await;
    call(&node, "PUT", "/admin/v1/namespaces/brand", &json!({ "parent": "company" })).await.ok();
    let request =
        json!({ "identifiers": [email(ADA)], "linked": true, "related_namespaces": true });
    let erased = post(&node, "brand/people:erase", &request).await;
    assert_eq!(erased["incomplete_namespaces"], json!(["brand"]));
    assert_eq!(erased["identifier_types"], json!(["email", "account"]));
    assert!(
        erased["confirmation"]
            .as_str()
            .unwrap()
            .contains("Some linked addresses, accounts or devices were not erased.")
    );
}

#[tokio::test]
async fn hash_of_a_phone_number_covers_its_other_tokens() {
    let node = Node::start().await;
    let phone = builders::value("phone", "+12025550111");
    let opt_in = SetOptInRequest {
        identifiers: vec![phone.clone(), builders::email(ADA)],
        ..builders::opt_in(ADA, "sale")
    };
    node.preferences().set_opt_in(opt_in).await.unwrap();
    let hash = |text: &str| json!({ "type": "phone", "sha256": hex::encode(Sha256::digest(text)) });
    let erased =
        post(&node, "default/people:erase", &json!({ "identifiers": [hash("+12025550111")] }))
            .await;
    assert_eq!(
        (&erased["identifier_types"], &erased["other_identifiers"]),
        (&json!(["phone"]), &json!(1))
    );
    let check = json!({ "identifiers": [hash("12025550111")], "purpose": "sale" });
    assert_eq!(post(&node, "default/check", &check).await["decision"], "deny");
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Allow);
}

#[tokio::test]
async fn preview_warns_about_several_accounts() {
    let node = Node::start().await;
    for value in ["1", "2"] {
        let link = json!({ "identifiers": [email(ADA), { "type": "account", "value": value }] });
        post(&node, "default/identifiers:link", &link).await;
    }
    let form = format!("who={ADA}&type=email&linked=yes");
    let preview = Browser::new(&node).post("/console/person/erasure", &form).await;
    preview.assert_contains("these 2 accounts may belong to different people");
    preview.assert_contains("name=\"accounts\" value=\"yes\"");
    assert!(!preview.body.contains("Erase permanently"));

    let mut request = json!({ "identifiers": [email(ADA)], "linked": true });
    let response = call(&node, "POST", "/v1/default/people:erase", &request).await;
    assert_eq!(response.json()["reason"], "SEVERAL_ACCOUNTS");
    request["several_accounts"] = json!(true);
    post(&node, "default/people:erase", &request).await;
}

#[tokio::test]
async fn preview_counts_the_devices_that_stay_opted_out() {
    let node = Node::start().await;
    let mut opt_out = builders::opt_out(ADA, "sale");
    opt_out.identifiers.push(builders::value("device", "tablet-1"));
    node.preferences().set_opt_out(opt_out).await.unwrap();
    let request = json!({ "identifiers": [email(ADA)], "preview": true });
    let preview = post(&node, "default/people:erase", &request).await;
    assert_eq!(preview["events"], json!({ "removed": 1, "kept": 0 }));
    assert_eq!(preview["opted_out_devices"], 1);
}

#[tokio::test]
async fn national_phone_number_is_rejected_if_countries_differ() {
    let node = Node::start().await;
    let company = json!({ "phone_country": "US" });
    let brand = json!({ "phone_country": "GB", "parent": "company" });
    for (name, body) in [("company", company), ("brand", brand)] {
        let path = format!("/admin/v1/namespaces/{name}");
        call(&node, "PUT", &path, &body).await.ok();
    }
    for (namespace, related, number, status) in [
        ("company", false, "2079460958", 400),
        ("brand", true, "2079460958", 400),
        ("brand", false, "2079460958", 200),
        ("company", true, "+12079460958", 200),
    ] {
        let identifiers = [json!({ "type": "phone", "value": number })];
        let request = json!({ "identifiers": identifiers, "related_namespaces": related });
        let path = format!("/v1/{namespace}/people:erase");
        let response = call(&node, "POST", &path, &request).await;
        response.assert_status(status);
    }
}

#[tokio::test]
async fn report_from_before_the_erasure_is_rejected() {
    let shop = Shop::start().await;
    add_company_and_brand(&shop.node).await;
    shop.set("brand", ADA, "sale", "out").await;
    let person = json!({ "identifiers": [email(ADA)] });
    let found = post(&shop.node, "brand/tokens", &person).await;
    // As in events, the token lacks the part that names the person in the parent.
    let (token, _) =
        found["tokens"][0]["token"].as_str().and_then(|token| token.split_once('.')).unwrap();
    let token = json!({ "type": "email", "token": token });
    let before = shop.clock.now().timestamp().to_string();
    shop.clock.0.fetch_add(DAY_MS, Relaxed);
    post(&shop.node, "company/people:erase", &person).await;
    shop.clock.0.fetch_add(1_000, Relaxed);
    let in_grace_period = shop.clock.now().timestamp().to_string();
    for (namespace, who, at) in [
        ("company", email(ADA), &before),
        ("company", email(ADA), &in_grace_period),
        ("brand", email(ADA), &before),
        ("brand", token, &before),
    ] {
        let report = json!({ "identifiers": [who], "purpose": "sale", "processed_at": at });
        let body = json!({ "service": "shop", "reports": [report] });
        let response = post(&shop.node, &format!("{namespace}/processing"), &body).await;
        assert!(response.to_string().contains("HISTORY_ERASED"), "{namespace}, {who}: {response}");
    }
}
