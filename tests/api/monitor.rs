//! Processing reports, violations and service scores, over gRPC and REST.

use std::time::{Duration, SystemTime};

use refrain::{
    node::auth::Permission,
    proto::v1::{
        CheckRequest, Event, GetScoresRequest, ListViolationsRequest, Processing,
        ReportProcessingRequest, ReportProcessingResponse, ServiceScore, ViolationKind,
        monitor_service_client::MonitorServiceClient,
    },
};
use serde_json::json;
use test_support::{
    builders::{check_request, email, report_request, with_token},
    http::{get, json as send_json, send},
};
use tonic::{Code, Status, transport::Channel};

use super::{
    principals::{grant, with_principals},
    support::{Node, assert_status},
};

fn monitor(node: &Node) -> MonitorServiceClient<Channel> {
    MonitorServiceClient::new(node.channel.clone())
}

/// Returns the current time plus `seconds`. Tests use this to give a report a timestamp that is
/// later than an acknowledged opt-out. Keep the offset small, because the node rejects timestamps
/// that are too far in the future.
fn soon(seconds: u64) -> SystemTime {
    SystemTime::now() + Duration::from_secs(seconds)
}

fn processed(address: &str, at: SystemTime) -> Processing {
    Processing {
        identifiers: vec![email(address)],
        purpose: "sale".to_owned(),
        processed_at: Some(at.into()),
        ..Processing::default()
    }
}

fn batch(service: &str, reports: Vec<Processing>) -> ReportProcessingRequest {
    report_request(service, reports)
}

async fn report(
    node: &Node,
    batch: ReportProcessingRequest,
) -> Result<ReportProcessingResponse, Status> {
    let stream = tokio_stream::iter([batch]);
    let mut responses = monitor(node).report_processing(stream).await?.into_inner();
    Ok(responses.message().await?.expect("response"))
}

/// Returns the violation events, newest first.
async fn violation_events(node: &Node) -> Vec<Event> {
    let all = ListViolationsRequest::default();
    let all = monitor(node).list_violations(all).await;
    all.expect("violations").into_inner().events
}

async fn scores(node: &Node) -> Vec<ServiceScore> {
    let scores = monitor(node).get_scores(GetScoresRequest::default()).await;
    scores.expect("scores").into_inner().scores
}

fn kinds(response: &ReportProcessingResponse) -> Vec<(u32, ViolationKind)> {
    let found = response.violations.iter();
    found.map(|one| (one.index, one.kind())).collect()
}

/// Repeats a check on behalf of `service` until a stamp is issued. Returns the decision ID and the
/// stamp.
async fn check_with_stamp(node: &Node, address: &str, service: &str) -> (String, String) {
    let request = CheckRequest {
        service: service.to_owned(),
        want_stamp: true,
        ..check_request(address, "sale")
    };
    for _ in 0..200 {
        let response = node.decisions().check(request.clone()).await;
        let response = response.expect("check").into_inner();
        if !response.stamp.is_empty() {
            return (response.decision_id, response.stamp);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("timed out waiting for a stamp");
}

#[tokio::test]
async fn violations_are_recorded_as_events_and_scored() {
    let node = Node::start().await;
    let (ada, bob) = ("ada@example.com", "bob@example.com");
    let (decision_id, stamp) = check_with_stamp(&node, ada, "shop").await;
    let (others, _) = check_with_stamp(&node, bob, "shop").await;
    let (denied, _) = {
        node.opt_out("carl@example.com", "sale").await;
        let response = node.check("carl@example.com", "sale").await;
        (response.decision_id, response.stamp)
    };
    let under = |id: &str, stamp: &str, at| Processing {
        decision_id: id.to_owned(),
        stamp: stamp.to_owned(),
        ..processed(ada, at)
    };
    let now = SystemTime::now();
    let response = report(
        &node,
        batch(
            "shop",
            vec![
                under(&decision_id, "", now),
                under("", &stamp, now),
                under("", "", now),
                under(&others, "", now),
                under(&denied, "", now),
                under("", "e30.e30.e30", now),
                under("nonsense", "", now),
            ],
        ),
    )
    .await
    .expect("judged");
    let false_proof = |index| (index, ViolationKind::FalseProof);
    assert_eq!(
        kinds(&response),
        [
            (2, ViolationKind::NoCheck),
            false_proof(3),
            false_proof(4),
            false_proof(5),
            false_proof(6)
        ]
    );
    assert_eq!((response.judged, response.refused.len()), (7, 0));

    let out = node.opt_out(ada, "sale").await;
    let later = soon(10);
    let response = report(
        &node,
        batch(
            "shop",
            vec![
                under(&decision_id, "", now),
                under(&decision_id, "", later),
                under("", &stamp, later),
            ],
        ),
    )
    .await
    .expect("judged");
    assert_eq!(kinds(&response), [(1, ViolationKind::AfterOptOut), (2, ViolationKind::StaleStamp)]);
    assert_eq!(response.violations[0].opt_out_event_id, out.event_id);

    // Violations are committed as events before the response is sent.
    let recorded: Vec<_> = violation_events(&node)
        .await
        .iter()
        .map(|event| event.violations.clone().expect("violations"))
        .map(|found| (found.service.clone(), found.kind(), found.count))
        .collect();
    let shop = |kind, count| ("shop".to_owned(), kind, count);
    for expected in [
        shop(ViolationKind::NoCheck, 1),
        shop(ViolationKind::FalseProof, 4),
        shop(ViolationKind::AfterOptOut, 1),
        shop(ViolationKind::StaleStamp, 1),
    ] {
        assert!(recorded.contains(&expected), "{expected:?} in {recorded:?}");
    }
    assert_eq!(recorded.len(), 4);
    let scores = scores(&node).await;
    assert_eq!((scores.len(), scores[0].judged), (1, 10));
    // The score is 100 * (1 - weighted violations / reports) = 100 * (1 - (1 + 1 + 4 + 0.25) / 10).
    assert_eq!(scores[0].score, Some(37.5));
}

#[tokio::test]
async fn invalid_reports_are_skipped_and_invalid_batches_end_stream() {
    let node = Node::start().await;
    let now = SystemTime::now();
    let unknown =
        Processing { purpose: "nonsense".to_owned(), ..processed("ada@example.com", now) };
    let undated = Processing { processed_at: None, ..processed("ada@example.com", now) };
    let no_identifiers =
        Processing { identifiers: Vec::new(), ..processed("ada@example.com", now) };
    let ahead = processed("ada@example.com", soon(3_600));
    let good = processed("ada@example.com", now);
    let reports = vec![unknown, undated, no_identifiers, ahead, good];
    let response = report(&node, batch("shop", reports)).await.expect("judged");
    let rejected: Vec<_> = response
        .refused
        .iter()
        .map(|one| (one.index, one.error.clone().expect("an error").reason))
        .collect();
    let expected = ["PURPOSE_UNKNOWN", "TIME_INVALID", "IDENTIFIERS_REQUIRED", "PROCESSED_AHEAD"];
    let expected: Vec<_> = (0..).zip(expected.map(str::to_owned)).collect();
    assert_eq!(rejected, expected);
    assert_eq!((response.judged, kinds(&response)), (1, vec![(4, ViolationKind::NoCheck)]));
    for (bad, reason) in [
        (batch("shop", Vec::new()), "BATCH_EMPTY"),
        (batch("", vec![processed("a@b.example", now)]), "SERVICE_REQUIRED"),
        (batch("shop", vec![processed("a@b.example", now); 1_001]), "BATCH_TOO_LARGE"),
    ] {
        let status = report(&node, bad).await.expect_err(reason);
        assert_status(&status, Code::InvalidArgument, reason);
    }
}

#[tokio::test]
async fn probe_reports_are_evaluated_but_not_recorded() {
    let node = Node::start().await;
    node.add_namespace("refrain-probe").await;
    let mut probe_batch = batch("probe", vec![processed("ada@example.com", SystemTime::now())]);
    probe_batch.namespace = "refrain-probe".to_owned();
    let response = report(&node, probe_batch).await.expect("judged");
    assert_eq!(kinds(&response), [(0, ViolationKind::NoCheck)]);
    assert_eq!(violation_events(&node).await, []);
    assert_eq!(scores(&node).await, []);
}

#[tokio::test]
async fn rest_routes_report_violations_and_scores() {
    let node = Node::start().await;
    let out = node.opt_out("ada@example.com", "sale").await;
    let at = prost_types::Timestamp::from(soon(10)).to_string();
    let body = json!({
        "service": "mailer",
        "reports": [{
            "identifiers": [{ "type": "email", "value": "ada@example.com" }],
            "purpose": "sale",
            "processed_at": at,
        }],
    });
    let found = send_json(&node, "POST", "/v1/default/processing", &body).await.ok();
    assert_eq!(found["violations"][0]["kind"], "after_opt_out");
    assert_eq!(found["violations"][0]["opt_out_event_id"], out.event_id);
    let all = get(&node, "/admin/v1/violations?service=mailer&namespace=default").await.ok();
    let one = &all["events"][0];
    assert_eq!(
        (&one["kind"], &one["violations"]["service"]),
        (&json!("violation"), &json!("mailer"))
    );
    assert_eq!(one["violations"]["samples"][0]["opt_out_event_id"], out.event_id);
    let other = get(&node, "/admin/v1/violations?service=shop").await.ok();
    assert_eq!(other["events"], json!([]));
    let scores = get(&node, "/admin/v1/scores?service=mailer").await.ok();
    assert_eq!(scores["scores"][0]["score"], 0.0);
    let bad = get(&node, "/admin/v1/scores?hours=169").await;
    bad.assert_rejected(400, "SPAN_INVALID");
}

#[tokio::test]
async fn reporting_requires_permission_for_purpose() {
    let node = with_principals([
        (
            "mailer".to_owned(),
            vec![grant(&[Permission::Report], Some(&["default"]), Some(&["marketing"]))],
        ),
        ("auditor".to_owned(), vec![grant(&[Permission::Audit], Some(&["default"]), None)]),
    ])
    .await;
    let report = |purpose: &str| {
        json!({
            "service": "mailer",
            "reports": [{
                "identifiers": [{ "type": "email", "value": "ada@example.com" }],
                "purpose": purpose,
                "processed_at": "2026-01-31T12:00:00Z",
            }],
        })
        .to_string()
    };
    let as_mailer = [("authorization", "Bearer mailer"), ("content-type", "application/json")];
    let path = "/v1/default/processing";
    send(&node, "POST", path, &as_mailer, report("marketing.email")).await.ok();
    let rejected = send(&node, "POST", path, &as_mailer, report("sale")).await;
    rejected.assert_rejected(403, "PERMISSION_DENIED");
    // The auditor can list violations in its own namespace, but not across all namespaces.
    let list = |namespace: &str| ListViolationsRequest {
        namespace: namespace.to_owned(),
        ..ListViolationsRequest::default()
    };
    let audit = async |namespace| {
        monitor(&node).list_violations(with_token("auditor", list(namespace))).await
    };
    let found =
        audit("default").await.expect("violations in the granted namespace").into_inner().events;
    assert_eq!(found[0].principal, "mailer", "expected the reporting principal");
    let status = audit("").await.expect_err("all");
    assert_status(&status, Code::PermissionDenied, "PERMISSION_DENIED");
}
