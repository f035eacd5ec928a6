//! The change feed over server-sent events.

use serde_json::json;
use test_support::http::{EventStream, get, json, send};

use super::super::support::Node;
use super::lookups::{email, token};

#[tokio::test]
async fn feed_filters_by_subject_token_and_purpose() {
    let node = Node::start().await;
    let ada = token(&node, "ada@example.com").await;
    let path = format!("/v1/default/changes?token={ada}&purpose=marketing&purpose=sale");
    let mut events = EventStream::follow(&node, &path, &[]).await;
    let begin = events.next().await.expect("initial heartbeat");
    assert_eq!((begin.kind.as_str(), begin.id.as_str()), ("heartbeat", "1"));

    node.opt_out("bob@example.com", "sale").await;
    node.opt_out("ada@example.com", "analytics").await;
    let update = json!({
        "identifiers": [email("ada@example.com")],
        "preferences": { "marketing.email": "out" }
    });
    json(&node, "PATCH", "/v1/default/preferences", &update).await.ok();
    let event = events.change().await;
    assert_eq!((event.kind.as_str(), event.id.as_str()), ("change", "4"));
    assert_eq!(event.data["revision"], 4);
    assert_eq!(event.data["purposes"], json!(["marketing.email"]));
    assert_eq!(event.data["tokens"][0]["token"], ada);
}

#[tokio::test]
async fn feed_resumes_from_last_event_id() {
    let node = Node::start().await;
    for purpose in ["sale", "marketing", "analytics"] {
        node.opt_out("ada@example.com", purpose).await;
    }
    let mut events = EventStream::follow(&node, "/v1/default/changes?from=1", &[]).await;
    for revision in 1..=4 {
        assert_eq!(events.change().await.id, revision.to_string());
    }
    // `Last-Event-ID` takes precedence over the `from` parameter.
    let seen = [("last-event-id", "3")];
    let mut events = EventStream::follow(&node, "/v1/default/changes?from=1", &seen).await;
    assert_eq!(events.next().await.expect("initial heartbeat").id, "3");
    assert_eq!(events.change().await.id, "4");
    let empty = [("last-event-id", "")];
    let mut events = EventStream::follow(&node, "/v1/default/changes?from=2", &empty).await;
    assert_eq!(events.change().await.id, "2");
}

#[tokio::test]
async fn heartbeats_carry_the_revision() {
    let node = Node::start().await;
    let path = "/v1/default/changes?heartbeat_ms=100&purpose=sale";
    let mut events = EventStream::follow(&node, path, &[]).await;
    node.opt_out("ada@example.com", "analytics").await;
    loop {
        let beat = events.next().await.expect("heartbeat");
        assert_eq!(beat.kind, "heartbeat");
        assert_eq!(beat.data["revision"].to_string(), beat.id);
        if beat.id == "2" {
            break;
        }
    }
}

#[tokio::test]
async fn shutdown_sends_draining_and_ends_stream() {
    let node = Node::start().await;
    let mut events = EventStream::follow(&node, "/v1/default/changes", &[]).await;
    events.next().await.expect("initial heartbeat");
    node.running.shutdown();
    let last = events.change().await;
    assert_eq!(last.kind, "problem");
    assert_eq!(last.data["reason"], "DRAINING");
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn event_source_gets_retry_instead_of_http_error() {
    // The node is running but has not joined a cluster.
    let node = Node::start_with(|config| config.join = true).await;
    get(&node, "/v1/default/changes").await.assert_rejected(503, "WAITING_FOR_CLUSTER");
    let source = [("accept", "text/event-stream")];
    let mut events = EventStream::follow(&node, "/v1/default/changes", &source).await;
    let last = events.next().await.expect("problem event");
    assert_eq!((last.kind.as_str(), &last.data["status"]), ("problem", &json!(503)));
    assert_eq!(last.retry, "5000");
    assert_eq!(events.next().await, None);
}

#[tokio::test]
async fn invalid_feed_requests_are_rejected() {
    let node = Node::start().await;
    let many: Vec<String> = (0..65).map(|n| format!("token=1:{n:032x}")).collect();
    let many = many.join("&");
    for (path, status, reason) in [
        ("/v1/nobody/changes", 404, "NAMESPACE_UNKNOWN"),
        ("/v1/default/changes?purpose=nothing", 404, "PURPOSE_UNKNOWN"),
        ("/v1/default/changes?from=9", 409, "REVISION_AHEAD"),
        ("/v1/default/changes?from=-1", 400, "QUERY_INVALID"),
        ("/v1/default/changes?form=1", 400, "QUERY_INVALID"),
        ("/v1/default/changes?token=ada@example.com", 400, "IDENTIFIER_INVALID"),
        (
            // There is no token key with version 2.
            "/v1/default/changes?token=2:00112233445566778899aabbccddeeff",
            400,
            "IDENTIFIER_INVALID",
        ),
        ("/v1/default/changes?heartbeat_ms=1", 400, "HEARTBEAT_INVALID"),
        (&format!("/v1/default/changes?{many}"), 400, "TOO_MANY_FILTERS"),
    ] {
        let problem = get(&node, path).await.assert_rejected(status, reason);
        assert!(!problem.to_string().contains("ada@"), "{problem}");
    }
    for id in ["x", "18446744073709551615", "-1", "1.5"] {
        let headers = [("last-event-id", id)];
        let response = send(&node, "GET", "/v1/default/changes", &headers, "").await;
        response.assert_rejected(400, "LAST_EVENT_ID_INVALID");
    }
}

#[tokio::test]
async fn open_feeds_do_not_count_toward_max_calls() {
    let node = Node::start_with(|config| config.max_calls = 1).await;
    let mut followers = Vec::new();
    for _ in 0..3 {
        let mut events = EventStream::follow(&node, "/v1/default/changes", &[]).await;
        events.next().await.expect("initial heartbeat");
        followers.push(events);
    }
    let check = json!({ "identifiers": [email("ada@example.com")], "purpose": "sale" });
    json(&node, "POST", "/v1/default/check", &check).await.ok();
}
