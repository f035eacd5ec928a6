//! Tests that overrides survive a leader failure: they stay active, keep their usage counts, and
//! can still be revoked.

use refrain::proto::v1::{
    EventKind, Reason, WatchRequest, watch_response::Item, watch_service_client::WatchServiceClient,
};
use serde_json::{Value, json};
use test_support::{TEST_TIMEOUT, builders::check_request, eventually};
use tokio::time::timeout;
use tonic::Code;

use super::trio::{ADA, BOB, MAILER, Trio, service_check_request, unless_unavailable};

/// Node flags for reporting usage counts frequently.
const COUNTING: [&str; 2] = ["--usage-report-ms", "100"];
const SERVICE: &str = "newsletter";
const EVE: &str = "eve@example.com";

/// Asserts that a check from the service covered by the override returns ALLOW and includes the
/// override's `id`. Retries while the node is unavailable.
async fn assert_overridden(trio: &Trio, index: usize, id: &str) {
    let request = service_check_request(SERVICE, EVE, "marketing.email");
    let response = eventually("the check succeeds", || async {
        unless_unavailable(trio.check(index, MAILER, request.clone()).await)
    })
    .await;
    assert_eq!(response.reason(), Reason::Overridden, "node {index}");
    assert_eq!(response.override_id, id);
}

/// Returns the only override that `refrain override list` reports on a node.
fn listed(trio: &Trio, index: usize) -> Value {
    let all = trio.run(index, BOB, &["override", "list"]);
    assert_eq!(all["overrides"].as_array().unwrap().len(), 1, "{all}");
    all["overrides"][0].clone()
}

/// Waits until the override's usage count (the number of checks that it turned from DENY into
/// ALLOW) equals `count`. Panics if the usage count exceeds `count`.
async fn wait_for_count(trio: &Trio, index: usize, count: u64) {
    eventually("the usage count reaches the expected total", || async {
        let counts = listed(trio, index)["lifted"].clone();
        let counted = counts[0]["count"].as_u64().unwrap_or_default();
        assert!(counted <= count, "{counts} is more than {count}");
        (counts == json!([{ "service": SERVICE, "count": count }])).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn override_survives_leader_failure_until_revoked() {
    let mut trio = Trio::start(&COUNTING).await;
    let [leader, near, far] = trio.roles().await;
    trio.opt_out(near, EVE, "marketing").await;
    let request = service_check_request(SERVICE, EVE, "marketing.email");

    // An override has no effect until it is approved. Once approved, it applies on all nodes.
    let args = "override propose --purpose marketing --reason recall --for 1h --service newsletter";
    let args: Vec<&str> = args.split(' ').collect();
    let proposed = trio.run(near, ADA, &args);
    let id = proposed["override_id"].as_str().unwrap();
    trio.assert_reason(&[0, 1, 2], &request, Reason::OptedOut).await;
    trio.run(far, BOB, &["override", "approve", id]);
    for index in [leader, near, far] {
        assert_overridden(&trio, index, id).await;
    }
    let other = service_check_request("somebody", EVE, "marketing.email");
    trio.assert_reason(&[0, 1, 2], &other, Reason::OptedOut).await;
    wait_for_count(&trio, near, 3).await;

    // Kill the leader, now that its usage count has been reported.
    trio.nodes[leader].kill();
    for index in [near, far] {
        assert_overridden(&trio, index, id).await;
    }
    wait_for_count(&trio, far, 5).await;
    let current = listed(&trio, near);
    let by = (&current["state"], &current["proposed_by"], &current["approved_by"]);
    assert_eq!(by, (&json!("ACTIVE"), &json!(ADA), &json!(BOB)));

    // The restarted node still applies the override, and the usage that the node reported before it
    // was killed is preserved.
    trio.nodes[leader].restart().await;
    assert_overridden(&trio, leader, id).await;
    wait_for_count(&trio, leader, 6).await;
    let seen = trio.run(far, ADA, &["services"]);
    let seen = seen["services"].as_array().unwrap().iter();
    let newsletter = seen.clone().find(|usage| usage["service"] == SERVICE).unwrap();
    // Six overridden checks, plus three that were denied before the approval.
    assert_eq!(newsletter["calls"], 9, "{newsletter}");
    assert!(seen.clone().any(|usage| usage["service"] == "somebody"));

    let mut watches = WatchServiceClient::new(trio.channel(far, ADA));
    let mut stream = watches.watch(WatchRequest::default()).await.unwrap();
    let revoked = trio.run(near, BOB, &["override", "revoke", id]);
    trio.assert_reason(&[0, 1, 2], &request, Reason::OptedOut).await;
    let event = loop {
        let sent = timeout(TEST_TIMEOUT, stream.get_mut().message()).await.unwrap();
        if let Some(Item::Event(event)) = sent.unwrap().unwrap().item {
            break event;
        }
    };
    assert_eq!(event.kind(), EventKind::OverrideRevoked, "{event:?}");
    assert_eq!((event.change_id.as_str(), event.principal.as_str()), (id, BOB));
    assert_eq!(revoked["event_id"], event.id);
    let current = listed(&trio, leader);
    assert_eq!(current["state"], "REVOKED");
    assert_eq!(current["lifted"][0]["count"], 6, "{current}");
    let limited = trio.check(near, MAILER, check_request(EVE, "sale")).await;
    assert_eq!(limited.unwrap_err().code(), Code::PermissionDenied);
}
