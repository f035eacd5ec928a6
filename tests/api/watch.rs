//! Tests for `Watch`.

use std::time::Duration;

use refrain::proto::v1::{
    Change, EventKind, ListEventsRequest, ListServicesRequest, RenamePurposeRequest, SchemaFloor,
    SetSchemaFloorRequest, WatchRequest, WatchResponse, watch_response::Item,
    watch_service_client::WatchServiceClient,
};
use test_support::builders::{
    email, new_namespace, new_purpose, opt_out, purpose_request, watch_from,
};
use tonic::{Code, Streaming, transport::Endpoint};

use super::support::{Node, assert_rejected, assert_status};

async fn watch(node: &Node, request: WatchRequest) -> Streaming<WatchResponse> {
    node.watches().watch(request).await.expect("watch").into_inner()
}

async fn next(items: &mut Streaming<WatchResponse>) -> Item {
    let item = tokio::time::timeout(Duration::from_secs(20), items.message()).await;
    let item = item
        .expect("timed out waiting for a watch item")
        .expect("item")
        .expect("the watch ended early");
    item.item.expect("set")
}

async fn next_revision(items: &mut Streaming<WatchResponse>) -> u64 {
    match next(items).await {
        Item::Event(event) => event.revision,
        other => panic!("{other:?}"),
    }
}

fn from(from_revision: u64) -> WatchRequest {
    watch_from(from_revision)
}

#[tokio::test]
async fn watch_delivers_history_then_live_events_in_order() {
    let node = Node::start().await;
    node.opt_out_many(600).await;
    let mut items = watch(&node, from(1)).await;
    let Item::Event(created) = next(&mut items).await else {
        panic!("expected an event");
    };
    assert_eq!((created.revision, created.kind()), (1, EventKind::Created));
    for revision in 2..=601 {
        assert_eq!(next_revision(&mut items).await, revision);
    }
    for revision in 602..=610 {
        node.opt_out(&format!("new{revision}@example.com"), "sale").await;
        assert_eq!(next_revision(&mut items).await, revision);
    }
    let mut middle = watch(&node, from(300)).await;
    assert_eq!(next_revision(&mut middle).await, 300);
}

#[tokio::test]
async fn watch_from_now_starts_after_acknowledged_writes() {
    let node = Node::start().await;
    let before = node.opt_out("ada@example.com", "sale").await;
    let mut items = watch(&node, from(0)).await;
    let mut next_one = watch(&node, from(before.revision + 1)).await;
    let after = node.opt_out("bob@example.com", "sale").await;
    assert_eq!(next_revision(&mut items).await, after.revision);
    assert_eq!(next_revision(&mut next_one).await, after.revision);
}

#[tokio::test]
async fn snapshot_is_followed_by_live_events() {
    let node = Node::start().await;
    for n in 0..50 {
        node.opt_out(&format!("{n}@example.com"), "sale").await;
    }
    let request = WatchRequest { snapshot: true, ..WatchRequest::default() };
    let mut items = watch(&node, request).await;
    for _ in 0..50 {
        let Item::Standing(record) = next(&mut items).await else {
            panic!("the snapshot has too few records");
        };
        assert_eq!((record.change(), record.purpose.as_str()), (Change::OptOut, "sale"));
        assert_eq!(record.namespace, "default");
    }
    let Item::Synced(synced) = next(&mut items).await else {
        panic!("expected the end of the snapshot");
    };
    assert_eq!(synced.revision, 51);
    node.opt_out("new@example.com", "sale").await;
    assert_eq!(next_revision(&mut items).await, 52);
}

#[tokio::test]
async fn purpose_filter_follows_new_and_renamed_relations() {
    let node = Node::start().await;
    let relate = async |name: &str, other: &str| {
        let mut purpose = new_purpose(name, false);
        purpose.also_denied_by = vec![other.to_owned()];
        let put = node.registry().put_purpose(purpose_request(purpose)).await;
        put.expect("put").into_inner().revision
    };
    node.registry().put_purpose(purpose_request(new_purpose("texts", false))).await.expect("put");
    let purposes = vec!["marketing".to_owned()];
    let request = WatchRequest { purposes, heartbeat_interval_ms: 60_000, ..from(0) };
    let mut items = watch(&node, request).await;
    assert!(matches!(next(&mut items).await, Item::Heartbeat(_)));

    let mut expected = vec![relate("marketing.calls", "texts").await];
    expected.push(relate("texts", "advertising.targeted").await);
    node.opt_out("ada@example.com", "advertising.contextual").await;
    for purpose in ["texts", "advertising.targeted", "advertising"] {
        expected.push(node.opt_out("bob@example.com", purpose).await.revision);
    }
    let rename = RenamePurposeRequest {
        purpose: "texts".to_owned(),
        new_name: "messages".to_owned(),
        ..RenamePurposeRequest::default()
    };
    let renamed = node.registry().rename_purpose(rename).await;
    expected.push(renamed.expect("rename").into_inner().revision);
    expected.push(node.opt_out("eve@example.com", "messages").await.revision);
    for revision in expected {
        assert_eq!(next_revision(&mut items).await, revision);
    }
}

#[tokio::test]
async fn filters_pass_only_matching_events() {
    let node = Node::start().await;
    let namespace = new_namespace("brand-2");
    node.registry().add_namespace(namespace).await.expect("namespace");
    let mut items = watch(
        &node,
        WatchRequest {
            namespaces: vec!["brand-2".to_owned()],
            purposes: vec!["marketing.email".to_owned()],
            heartbeat_interval_ms: 100,
            ..from(1)
        },
    )
    .await;
    for (namespace, purpose) in [
        ("default", "marketing"),
        ("brand-2", "sale"),
        ("brand-2", "marketing.sms"),
        ("brand-2", "marketing"),
    ] {
        let mut request = opt_out("ada@example.com", purpose);
        request.namespace = namespace.to_owned();
        node.preferences().set_opt_out(request).await.expect("opt out");
    }
    let event = loop {
        match next(&mut items).await {
            Item::Event(event) => break event,
            Item::Heartbeat(heartbeat) => assert!(heartbeat.revision < 6),
            other => panic!("{other:?}"),
        }
    };
    // Skip the `Created` event. It registers purposes for all namespaces, so it also matches the
    // filter.
    let event = if event.kind() == EventKind::Created {
        loop {
            if let Item::Event(event) = next(&mut items).await {
                break event;
            }
        }
    } else {
        event
    };
    assert_eq!((event.revision, event.purposes), (6, vec!["marketing".to_owned()]));
}

#[tokio::test]
async fn heartbeat_revision_advances_past_filtered_events() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "sale").await;
    let mut items = watch(
        &node,
        WatchRequest {
            heartbeat_interval_ms: 100,
            purposes: vec!["analytics".to_owned()],
            ..WatchRequest::default()
        },
    )
    .await;
    node.opt_out("bob@example.com", "sale").await;
    loop {
        let Item::Heartbeat(heartbeat) = next(&mut items).await else {
            panic!("an event passed the filter");
        };
        assert!(heartbeat.sent_at.is_some());
        if heartbeat.revision == 3 {
            break;
        }
    }
}

#[tokio::test]
async fn slow_watcher_misses_no_events() {
    let node = Node::start().await;
    let mut items = watch(&node, from(2)).await;
    node.opt_out_many(2_000).await;
    for revision in 2..=2_001 {
        if revision % 500 == 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(next_revision(&mut items).await, revision);
    }
}

#[tokio::test]
async fn invalid_watches_are_rejected() {
    let node = Node::start().await;
    let filters = |namespace: &str, purpose: &str| WatchRequest {
        namespaces: vec![namespace.to_owned()],
        purposes: vec![purpose.to_owned()],
        ..WatchRequest::default()
    };
    let for_tokens = |tokens: &[&str]| WatchRequest {
        tokens: tokens.iter().map(|token| (*token).to_owned()).collect(),
        ..WatchRequest::default()
    };
    let invalid = Code::InvalidArgument;
    for (request, code, reason) in [
        (from(3), Code::FailedPrecondition, "REVISION_AHEAD"),
        (WatchRequest { snapshot: true, ..from(1) }, invalid, "SNAPSHOT_FROM_REVISION"),
        (WatchRequest { heartbeat_interval_ms: 99, ..from(0) }, invalid, "HEARTBEAT_INVALID"),
        (WatchRequest { heartbeat_interval_ms: 60_001, ..from(0) }, invalid, "HEARTBEAT_INVALID"),
        (filters("default", "nothing"), Code::NotFound, "PURPOSE_UNKNOWN"),
        (filters("nobody", "sale"), Code::NotFound, "NAMESPACE_UNKNOWN"),
        (filters("", "sale"), invalid, "NAMESPACE_INVALID"),
        (
            WatchRequest { purposes: vec!["sale".to_owned(); 65], ..from(0) },
            invalid,
            "TOO_MANY_FILTERS",
        ),
        (for_tokens(&["ada@example.com"]), invalid, "IDENTIFIER_INVALID"),
        // There is no token key with version 2, so this filter could never match.
        (
            for_tokens(&[
                "1:00112233445566778899aabbccddeeff",
                "2:00112233445566778899aabbccddeeff",
            ]),
            invalid,
            "IDENTIFIER_INVALID",
        ),
    ] {
        let response = node.watches().watch(request).await;
        assert_rejected(response, code, reason);
    }
    watch(&node, filters("default", "*")).await;
    watch(&node, for_tokens(&["1:00112233445566778899aabbccddeeff"])).await;
}

#[tokio::test]
async fn snapshot_slots_are_limited_and_released() {
    let node = Node::start().await;
    let snapshot = || WatchRequest { snapshot: true, ..WatchRequest::default() };
    node.opt_out_many(2_000).await;
    // Give each watch its own connection with a small flow-control window. An unread snapshot then
    // stays pending without blocking the other watches.
    let open = || async {
        let channel = Endpoint::from_shared(format!("http://{}", node.running.client_address))
            .expect("endpoint")
            .initial_stream_window_size(65_535)
            .initial_connection_window_size(65_535)
            .connect()
            .await
            .expect("connect");
        WatchServiceClient::new(channel).watch(snapshot()).await
    };
    let mut held = Vec::new();
    let status = loop {
        match open().await {
            Ok(items) => held.push(items.into_inner()),
            Err(status) => break status,
        }
        assert!(held.len() <= 64, "concurrent snapshots are not limited");
    };
    assert_status(&status, Code::ResourceExhausted, "TOO_MANY_SNAPSHOTS");
    for items in &mut held {
        while !matches!(next(items).await, Item::Synced(_)) {}
    }
    // The limit applies only to watches that are still sending a snapshot. These watches have moved
    // on to live events, so their slots are free again.
    let last = node.opt_out("ada@example.com", "sale").await;
    for items in &mut held {
        assert_eq!(next_revision(items).await, last.revision);
    }
    let mut again = open().await.expect("a snapshot slot is free again").into_inner();
    assert!(matches!(next(&mut again).await, Item::Standing(_)));
}

#[tokio::test]
async fn watch_and_history_enforce_floor_and_count_calls() {
    let node = Node::start_with(|config| config.usage_report = Duration::from_millis(100)).await;
    let raise = async |purpose: &str| {
        let floor = SchemaFloor { purpose: purpose.to_owned(), version: 1 };
        let request =
            SetSchemaFloorRequest { floor: Some(floor), ..SetSchemaFloorRequest::default() };
        let raised = node.registry().set_schema_floor(request).await;
        raised.expect("set schema floor");
    };
    let follow = async |purposes: &[&str], schema_version| {
        let request = WatchRequest {
            purposes: purposes.iter().map(|purpose| (*purpose).to_owned()).collect(),
            schema_version,
            service: "feed".to_owned(),
            ..from(1)
        };
        node.watches().watch(request).await.map(drop)
    };
    let history = async |schema_version| {
        let request = ListEventsRequest {
            identifiers: vec![email("ada@example.com")],
            schema_version,
            service: "desk".to_owned(),
            ..ListEventsRequest::default()
        };
        node.preferences().list_events(request).await.map(drop)
    };
    let old = |response| assert_rejected(response, Code::FailedPrecondition, "SCHEMA_TOO_OLD");

    raise("marketing").await;
    old(follow(&["sale", "marketing.email"], 0).await);
    for served in [
        follow(&["sale", "marketing.email"], 1).await,
        follow(&["sale"], 0).await,
        // A watch without a purpose filter only has to meet the cluster-wide schema floor.
        follow(&[], 0).await,
        history(0).await,
    ] {
        served.expect("the call is not below the floor");
    }
    raise("").await;
    old(follow(&[], 0).await);
    old(history(0).await);
    follow(&[], 1).await.expect("the schema version meets the floor");
    history(1).await.expect("the schema version meets the floor");
    assert_rejected(follow(&[], 99).await, Code::FailedPrecondition, "SCHEMA_UNKNOWN");

    let expected = [("desk", 0, 2, 1), ("desk", 1, 1, 0), ("feed", 0, 4, 2), ("feed", 1, 2, 0)];
    let expected =
        expected.map(|(name, version, calls, below)| (name.to_owned(), version, calls, below));
    let counted = tokio::time::timeout(Duration::from_secs(20), async {
        loop {
            let listed = node.registry().list_services(ListServicesRequest {}).await;
            let services = listed.expect("services").into_inner().services;
            let seen = services.into_iter().filter(|usage| usage.schema_version < 99);
            let seen: Vec<_> = seen
                .map(|usage| (usage.service, usage.schema_version, usage.calls, usage.below_floor))
                .filter(|row| !row.0.is_empty())
                .collect();
            if seen == expected {
                return;
            }
        }
    });
    counted.await.expect("each call is counted, by service and version");
}
