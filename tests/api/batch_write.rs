//! `BatchWrite` over gRPC, REST and the Rust client.

use std::time::{Duration, SystemTime};

use refrain::{
    client::{Client, Outcome, Written},
    node::auth::Permission,
    proto::v1::{
        BatchWriteItem, BatchWriteRequest, Decision, Identifier, LinkIdentifiersRequest, Reason,
        SetPreferencesRequest, batch_write_result::Result as ItemResult,
    },
};
use serde_json::{Value, json};
use test_support::{
    TEST_TIMEOUT,
    builders::{email, evidence, request_id, value, with_deadline, with_token},
    http::{JSON, send},
};
use tonic::Code;

use super::{
    cli::{command_for, run},
    principals::{entry, grant, with_principals},
    rest::lookups::email as in_json,
    support::{Node, assert_rejected},
};

fn change(address: &str, opt_out: &[&str], opt_in: &[&str]) -> BatchWriteItem {
    let change = SetPreferencesRequest {
        identifiers: vec![email(address)],
        opt_out: opt_out.iter().map(ToString::to_string).collect(),
        opt_in: opt_in.iter().map(ToString::to_string).collect(),
        evidence: (!opt_in.is_empty()).then(|| evidence("form")),
        ..SetPreferencesRequest::default()
    };
    BatchWriteItem { request_id: request_id(), change: Some(change), link: None }
}

fn link(identifiers: Vec<Identifier>) -> BatchWriteItem {
    let link = LinkIdentifiersRequest { identifiers, ..LinkIdentifiersRequest::default() };
    BatchWriteItem { request_id: request_id(), change: None, link: Some(link) }
}

fn batch(items: Vec<BatchWriteItem>) -> BatchWriteRequest {
    BatchWriteRequest { namespace: String::new(), items }
}

/// Returns the event ID of each item, or its reason and outcome.
async fn write(node: &Node, request: impl tonic::IntoRequest<BatchWriteRequest>) -> Vec<String> {
    let results = node.preferences().batch_write(request).await.unwrap().into_inner().results;
    let describe = |result| match result {
        ItemResult::Change(response) => response.event_id,
        ItemResult::Link(response) => response.event_id,
        ItemResult::Error(error) => format!("{} {}", error.reason, error.outcome),
    };
    results.into_iter().map(|one| describe(one.result.unwrap())).collect()
}

#[tokio::test]
async fn items_are_independent_and_applied_once() {
    let node = Node::start().await;
    let request = batch(vec![
        change("ada@example.com", &["sale"], &[]),
        change("bob@example.com", &["nothing"], &[]),
        change("eve@example.com", &[], &["sale"]),
        link(vec![email("joe@example.com"), value("account", "7")]),
        change("kim@example.com", &["sale"], &["nothing"]),
        BatchWriteItem::default(),
    ]);
    let results = write(&node, request.clone()).await;
    assert_eq!(results[1], "PURPOSE_UNKNOWN not_applied");
    assert_eq!(results[4..], ["PURPOSE_UNKNOWN opt_outs_taken", "BATCH_ITEM_INVALID not_applied"]);
    for (address, decision, event_id) in [
        ("ada@example.com", Decision::Deny, &results[0]),
        ("eve@example.com", Decision::Allow, &results[2]),
    ] {
        let response = node.check(address, "sale").await;
        assert_eq!((response.decision(), &response.event_id), (decision, event_id));
    }
    assert_eq!(node.check("kim@example.com", "sale").await.reason(), Reason::OptedOut);

    node.opt_out("eve@example.com", "sale").await;
    assert_eq!(write(&node, request).await[..4], results[..4]);
    assert_eq!(node.check("eve@example.com", "sale").await.reason(), Reason::OptedOut);
}

/// Returns the events about people, without the fields that depend on the time or the node's keys.
async fn comparable_events(node: &Node) -> Vec<Value> {
    let (status, lines, errors) =
        run(&mut command_for(node, "audit export --of-namespace default")).await;
    assert_eq!(status, 0, "{errors}");
    let mut events =
        lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect();
    mask(&mut events);
    serde_json::from_value(events).unwrap()
}

fn mask(value: &mut Value) {
    match value {
        Value::Array(all) => all.iter_mut().for_each(mask),
        Value::Object(fields) => {
            for (name, field) in fields {
                if ["id", "_at", "_until", "_sha256", "follows"]
                    .iter()
                    .any(|end| name.ends_with(end))
                {
                    *field = json!(*field != "");
                }
                mask(field);
            }
        }
        _ => {}
    }
}

#[tokio::test]
async fn batch_writes_the_same_events_as_its_single_writes() {
    let address = |n: usize| format!("p{n}@example.com");
    let with = |mut item: BatchWriteItem, edit: fn(&mut SetPreferencesRequest)| {
        edit(item.change.as_mut().unwrap());
        item
    };
    let links = (0..4).map(|n| link(vec![email(&address(n)), value("account", &format!("7{n}"))]));
    let mut located = link(vec![email(&address(4))]);
    located.link.as_mut().unwrap().region = "DE".to_owned();
    // Each batch is in the order in which a node writes it.
    let rounds: [Vec<_>; 3] = [
        links.chain([located]).collect(),
        vec![
            change(&address(0), &[], &["marketing.email"]),
            change(&address(1), &["sale"], &["analytics"]),
            with(change(&address(4), &[], &["marketing"]), |one| one.valid_for_days = 30),
            change(&address(2), &["*"], &[]),
            with(change(&address(3), &["marketing"], &[]), |one| one.region = "US-CA".to_owned()),
            with(change(&address(5), &["sale"], &[]), |one| one.service = "shop".to_owned()),
        ],
        vec![
            change(&address(2), &[], &["sale"]),
            change(&address(0), &["marketing"], &[]),
            change(&address(5), &["sale"], &[]),
            link(vec![email(&address(3)), email(&address(6))]),
        ],
    ];
    let (batched, single) = (Node::start().await, Node::start().await);
    for mut items in rounds {
        // An opt-in revokes only the opt-outs from before its ID was created.
        for item in &mut items {
            item.request_id.clear();
        }
        let results = write(&batched, batch(items.clone())).await;
        assert!(results.iter().all(|result| !result.contains(' ')), "{results:?}");
        for BatchWriteItem { change, link, .. } in items {
            let mut client = single.preferences();
            if let Some(change) = change {
                client.set_preferences(change).await.unwrap();
            } else {
                client.link_identifiers(link.unwrap()).await.unwrap();
            }
        }
    }
    let events = comparable_events(&batched).await;
    assert!(events.len() >= 14, "{events:?}");
    assert_eq!(events, comparable_events(&single).await);
}

#[tokio::test]
async fn each_item_needs_its_own_permission() {
    let grants = vec![grant(&[Permission::OptOut], None, Some(&["sale"]))];
    let node = with_principals([("shop".to_owned(), grants)]).await;
    let request = batch(vec![
        change("ada@example.com", &["marketing"], &[]),
        change("bob@example.com", &[], &["sale"]),
        change("eve@example.com", &["sale"], &[]),
        change("joe@example.com", &["marketing", "sale"], &[]),
    ]);
    let results = write(&node, with_token("shop", request)).await;
    assert_eq!(results[..2], ["PERMISSION_DENIED not_applied"; 2]);
    assert_eq!(results[3], "PERMISSION_DENIED opt_outs_taken");
    assert!(!results[2].contains(' '), "{results:?}");
}

#[tokio::test]
async fn each_item_counts_as_a_call() {
    let node = Node::start_with(|config| {
        let mut shop = entry("shop", vec![grant(&[Permission::OptOut], None, None)]);
        shop.allowance.calls_per_second = Some(1);
        config.principals.add(shop).unwrap();
    })
    .await;
    let items = (0..100).map(|n| change(&format!("p{n}@example.com"), &["sale"], &[]));
    let request = with_token("shop", batch(items.collect()));
    let results = node.preferences().batch_write(request).await.unwrap().into_inner().results;
    let (Some(ItemResult::Change(_)), Some(ItemResult::Error(last))) =
        (&results[0].result, &results[99].result)
    else {
        panic!("{results:?}");
    };
    assert_eq!([&last.reason, &last.outcome], ["PRINCIPAL_LIMIT", "not_applied"]);
    assert!(last.retry_after_ms > 0);
}

#[tokio::test]
async fn batch_size_is_bounded() {
    let node = Node::start().await;
    let items = |count| (0..count).map(|n| change(&format!("p{n}@example.com"), &["sale"], &[]));
    for count in [0, 1_001] {
        let response = node.preferences().batch_write(batch(items(count).collect())).await;
        assert_rejected(response, Code::InvalidArgument, "BATCH_SIZE_INVALID");
    }
    let results = write(&node, with_deadline(batch(items(1_000).collect()), TEST_TIMEOUT)).await;
    assert_eq!(node.check("p999@example.com", "sale").await.event_id, results[999]);
}

#[tokio::test]
async fn batches_beyond_the_concurrency_limit_wait() {
    let node = Node::start().await;
    let batches = (0..6).map(|number| {
        let items = (0..100).map(|n| change(&format!("p{number}-{n}@example.com"), &["sale"], &[]));
        let mut request = tonic::Request::new(batch(items.collect()));
        request.set_timeout(TEST_TIMEOUT);
        write(&node, request)
    });
    let results = futures::future::join_all(batches).await.concat();
    assert!(results.iter().all(|result| !result.contains(' ')), "{results:?}");
    assert_eq!(node.check("p5-99@example.com", "sale").await.event_id, results[599]);
}

#[tokio::test]
async fn valid_identifier_of_a_rejected_item_counts_as_named() {
    let node = Node::start().await;
    let mut partial = change("ada@example.com", &["sale"], &[]);
    partial.change.as_mut().unwrap().identifiers.push(email("invalid"));
    let request = batch(vec![partial, change("ada@example.com", &[], &["sale"])]);
    assert_eq!(
        write(&node, request).await,
        ["IDENTIFIER_INVALID opt_outs_taken", "BATCH_DUPLICATE not_applied"]
    );
}

#[tokio::test]
async fn items_can_share_an_identifier() {
    let node = Node::start().await;
    let consent = |name: &str| {
        let mut item = change(&format!("{name}@example.com"), &[], &["sale"]);
        item.change.as_mut().unwrap().identifiers.push(value("phone", "+14155550123"));
        item
    };
    let request = batch(vec![
        consent("ada"),
        consent("bob"),
        change("ada@example.com", &["sale"], &[]),
        change("ada@example.com", &["analytics"], &[]),
        link(vec![email("ada@example.com"), value("account", "7")]),
    ]);
    let results = write(&node, request).await;
    assert!(results.iter().all(|result| !result.contains(' ')), "{results:?}");
    assert_eq!(node.check("ada@example.com", "sale").await.reason(), Reason::OptedOut);
    assert_eq!(node.check("ada@example.com", "analytics").await.reason(), Reason::OptedOut);
    assert_eq!(node.check("bob@example.com", "sale").await.reason(), Reason::OptedIn);
}

#[tokio::test]
async fn choices_of_one_person_keep_their_order() {
    let node = Node::start().await;
    let opt_out = change("ada@example.com", &["marketing"], &[]);
    let mut consent = change("ada@example.com", &[], &["marketing"]);
    consent.change.as_mut().unwrap().identifiers.push(value("account", "7"));
    let items = vec![opt_out, consent, change("ada@example.com", &["marketing.sms"], &[])];
    for _attempt in 0..2 {
        let results = write(&node, batch(items.clone())).await;
        assert!(results.iter().all(|result| !result.contains(' ')), "{results:?}");
        let reason = async |purpose| node.check("ada@example.com", purpose).await.reason();
        assert_eq!(reason("marketing.email").await, Reason::OptedIn);
        assert_eq!(reason("marketing.sms").await, Reason::OptedOut);
    }
}

#[tokio::test]
async fn recent_dates_decide_between_the_items_of_one_person() {
    let node = Node::start().await;
    let dated = |mut item: BatchWriteItem, age: u64| {
        let at = SystemTime::now() - Duration::from_secs(age);
        item.change.as_mut().unwrap().expressed_at = Some(at.into());
        item
    };
    for (address, age, reason) in
        [("ada@example.com", 10, Reason::OptedIn), ("bob@example.com", 30, Reason::OptedOut)]
    {
        let opt_out = dated(change(address, &["sale"], &[]), 20);
        write(&node, batch(vec![opt_out, dated(change(address, &[], &["sale"]), age)])).await;
        assert_eq!(node.check(address, "sale").await.reason(), reason, "{address}");
    }
}

#[tokio::test]
async fn reversal_is_to_be_resent_only_if_it_is_the_last_choice() {
    let node = Node::start().await;
    for (address, count, expected) in [
        ("ada@example.com", 3, "BATCH_DUPLICATE not_applied"),
        ("bob@example.com", 4, "OPTED_OUT_SINCE not_applied"),
    ] {
        let (opt_in, opt_out) = (&["marketing"][..], &["marketing"][..]);
        let toggle = |n| {
            if n % 2 == 0 { change(address, &[], opt_in) } else { change(address, opt_out, &[]) }
        };
        let results = write(&node, batch((0..count).map(toggle).collect())).await;
        assert_eq!(results[2], expected);
        assert_eq!(node.check(address, "marketing").await.reason(), Reason::OptedOut);
    }
}

#[tokio::test]
async fn items_about_other_purposes_do_not_affect_each_other() {
    let node = Node::start().await;
    let queued = |address| [change(address, &["sale"], &[]), change(address, &[], &["marketing"])];
    let items = ["ada@example.com", "bob@example.com"].map(queued).concat();
    let mut consent = change("ada@example.com", &[], &["sale"]);
    consent.request_id.clear();
    write(&node, batch(vec![consent, change("bob@example.com", &["marketing"], &[])])).await;
    assert_eq!(write(&node, batch(items)).await[3], "OPTED_OUT_SINCE not_applied");
    assert_eq!(node.check("ada@example.com", "sale").await.reason(), Reason::OptedOut);
}

#[tokio::test]
async fn early_opt_out_outranks_an_opt_in_for_a_linked_identifier() {
    let node = Node::start().await;
    write(&node, batch(vec![link(vec![email("old@example.com"), email("new@example.com")])])).await;
    let mut items = vec![
        change("old@example.com", &[], &["marketing"]),
        change("new@example.com", &["marketing"], &[]),
        change("new@example.com", &[], &["sale"]),
    ];
    for item in &mut items {
        item.request_id.clear();
    }
    write(&node, batch(items)).await;
    assert_eq!(node.check("old@example.com", "marketing").await.reason(), Reason::OptedOut);
}

#[tokio::test]
async fn opt_in_of_an_account_covers_the_address_of_an_earlier_link() {
    let node = Node::start().await;
    let mut consent = change("ada@example.com", &[], &["marketing.email"]);
    consent.change.as_mut().unwrap().identifiers = vec![value("account", "7")];
    let link = link(vec![email("ada@example.com"), value("account", "7")]);
    write(&node, batch(vec![link, consent])).await;
    assert_eq!(node.check("ada@example.com", "marketing.email").await.reason(), Reason::OptedIn);
}

#[tokio::test]
async fn invalid_item_records_its_opt_out_unless_it_is_for_another_namespace() {
    let node = Node::start().await;
    let mut items = ["ada@example.com", "bob@example.com"].map(|one| change(one, &["sale"], &[]));
    items[0].change.as_mut().unwrap().request_id = request_id();
    items[1].change.as_mut().unwrap().namespace = "other".to_owned();
    assert_eq!(
        write(&node, batch(items.into())).await,
        ["BATCH_ITEM_INVALID opt_outs_taken", "BATCH_ITEM_INVALID not_applied"]
    );
    assert_eq!(node.check("ada@example.com", "sale").await.reason(), Reason::OptedOut);
}

#[tokio::test]
async fn opt_out_outranks_an_opt_in_for_a_linked_identifier() {
    let node = Node::start().await;
    let addresses = |n| [format!("old{n}@example.com"), format!("new{n}@example.com")];
    let links = (0..20).map(|n| link(addresses(n).iter().map(|one| email(one)).collect()));
    write(&node, batch(links.collect())).await;
    let items = (0..20).map(addresses).flat_map(|[old, new]| {
        [change(&old, &[], &["sale"]), change(&new, &["sale"], &[])]
            .map(|item| BatchWriteItem { request_id: String::new(), ..item })
    });
    write(&node, batch(items.collect())).await;
    for [old, _] in (0..20).map(addresses) {
        assert_eq!(node.check(&old, "sale").await.decision(), Decision::Deny, "{old}");
    }
}

#[tokio::test]
async fn unknown_namespace_fails_the_whole_call() {
    let node = Node::start().await;
    let items = vec![change("ada@example.com", &["sale"], &[])];
    let request = BatchWriteRequest { namespace: "nowhere".to_owned(), items };
    let response = node.preferences().batch_write(request).await;
    assert_rejected(response, Code::NotFound, "NAMESPACE_UNKNOWN");
}

#[tokio::test]
async fn rest_names_a_malformed_item_and_accepts_an_empty_identifier() {
    let node = Node::start().await;
    let post = async |second: serde_json::Value| {
        let items = [in_json("ada@example.com"), second].map(
            |one| json!({ "change": { "identifiers": [one], "preferences": { "sale": "out" } } }),
        );
        let body = json!({ "items": items }).to_string();
        send(&node, "POST", "/v1/default/batch-write", &[JSON], body).await
    };
    for malformed in
        [json!({ "type": "account", "value": 7 }), json!({ "type": "email", "sha256": "z" })]
    {
        let response = post(malformed).await;
        assert_eq!(response.status, 400);
        assert!(response.json()["detail"].as_str().unwrap().contains("item 2: "));
    }
    let response = post(json!({ "type": "email", "value": null })).await.ok();
    assert_eq!(response["results"][1]["error"]["reason"], "IDENTIFIER_INVALID");
    assert_eq!(node.check("ada@example.com", "sale").await.reason(), Reason::OptedOut);
}

#[tokio::test]
async fn rest_reports_each_item() {
    let node = Node::start().await;
    let item = |address: &str, purpose: &str| {
        let change =
            json!({ "identifiers": [in_json(address)], "preferences": { purpose: "out" } });
        json!({ "request_id": request_id(), "change": change })
    };
    let items = [item("ada@example.com", "sale"), item("bob@example.com", "nothing")];
    let body = json!({ "items": items }).to_string();
    let keyed = [JSON, ("idempotency-key", "order-7")];
    let rejected = send(&node, "POST", "/v1/default/batch-write", &keyed, body.clone()).await;
    assert_eq!(rejected.status, 400);
    let response = send(&node, "POST", "/v1/default/batch-write", &[JSON], body).await.ok();
    assert_eq!(response["results"][0]["change"]["request_id"], items[0]["request_id"]);
    let error = &response["results"][1]["error"];
    assert_eq!((&error["status"], &error["outcome"]), (&json!(404), &json!("not_applied")));
    assert_eq!(node.check("ada@example.com", "sale").await.reason(), Reason::OptedOut);
}

#[tokio::test]
async fn client_returns_the_result_of_each_item() {
    let node = Node::start().await;
    let endpoint = format!("http://{}", node.running.client_address);
    let client = Client::builder().endpoint(endpoint).deadline(TEST_TIMEOUT).build().unwrap();
    let items = vec![
        link(vec![email("joe@example.com"), value("account", "7")]),
        change("bob@example.com", &["nothing"], &[]),
        change("kim@example.com", &["sale", "nothing"], &[]),
    ];
    let results = client.batch_write(items).await.unwrap();
    let [Ok(Written::Link(linked)), Err(rejected), Err(partial)] = &results[..] else {
        panic!("{results:?}");
    };
    assert!(linked.changed);
    assert_eq!((rejected.outcome(), rejected.opted_out()), (Outcome::NotApplied, vec![]));
    assert_eq!((partial.outcome(), partial.opted_out()), (Outcome::Unknown, vec!["sale"]));

    assert!(client.batch_write(Vec::new()).await.unwrap().is_empty());

    let mut nested = change("ada@example.com", &["sale"], &[]);
    nested.change.as_mut().unwrap().request_id = request_id();
    assert_eq!(client.write_item(nested).await.unwrap_err().outcome(), Outcome::NotApplied);
}
