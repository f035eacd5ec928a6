//! The `/metrics` endpoint: series names, access control and the absence of identifiers.

use refrain::node::auth::Permission;
use refrain::proto::v1::{BatchCheckRequest, CheckRequest};
use serde_json::json;
use test_support::{
    builders::{check_request, opt_out, with_token},
    http::{get, json, send},
};

use super::{
    principals::{grant, with_principals},
    support::Node,
};

/// Fetches `/metrics` without credentials, which works over loopback if no principals are
/// configured.
async fn page(node: &Node) -> String {
    let response = get(node, "/metrics").await;
    response.assert_status(200);
    let kind = response.header("content-type");
    assert!(kind.starts_with("application/openmetrics-text"), "{kind}");
    response.body
}

/// Returns the value of a series, or `None` if it is missing.
fn value(page: &str, series: &str) -> Option<f64> {
    let line = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
    line.parse().ok()
}

#[tokio::test]
async fn grpc_and_rest_calls_share_metric_names() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "sale").await;
    node.check("ada@example.com", "sale").await;
    node.check("bob@example.com", "sale").await;
    let body = json!({
        "identifiers": [{ "type": "email", "value": "ada@example.com" }],
        "purpose": "sale"
    });
    json(&node, "POST", "/v1/default/check", &body).await.ok();
    let unknown = json!({
        "identifiers": [{ "type": "email", "value": "ada@example.com" }],
        "purpose": "nonsense"
    });
    json(&node, "POST", "/v1/default/check", &unknown).await;
    get(&node, "/v1/default/nowhere/ada@example.com").await;
    let page = page(&node).await;
    let check = |transport, code| {
        let series = format!(
            r#"refrain_calls_total{{transport="{transport}",call="DecisionService/Check",code="{code}"}}"#
        );
        value(&page, &series)
    };
    assert_eq!(check("grpc", "OK"), Some(2.0), "{page}");
    assert_eq!(check("http", "200"), Some(1.0), "{page}");
    assert_eq!(check("http", "404"), Some(1.0), "{page}");
    let other = r#"refrain_calls_total{transport="http",call="other",code="404"}"#;
    assert_eq!(value(&page, other), Some(1.0), "{page}");
    let seconds = r#"refrain_call_seconds_count{call="DecisionService/Check"}"#;
    assert_eq!(value(&page, seconds), Some(4.0), "{page}");
    let denied = r#"refrain_decisions_total{decision="DENY",reason="OPTED_OUT"}"#;
    assert_eq!(value(&page, denied), Some(2.0), "{page}");
    let allowed = r#"refrain_decisions_total{decision="ALLOW",reason="DEFAULT_ALLOW"}"#;
    assert_eq!(value(&page, allowed), Some(1.0), "{page}");
    assert!(!page.contains("example.com"), "{page}");
}

#[tokio::test]
async fn service_checks_count_batch_items_but_not_writes_or_invalid_names() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "sale").await;
    node.check("ada@example.com", "sale").await;
    let check = |service: &str| {
        json!({
            "identifiers": [{ "type": "email", "value": "ada@example.com" }],
            "purpose": "sale",
            "service": service
        })
    };
    json(&node, "POST", "/v1/default/check", &check("shop")).await.ok();
    json(&node, "POST", "/v1/default/check", &check("a\"} 1\n")).await.assert_status(400);
    let checks = ["shop", "shop", "mailer"].map(|service| CheckRequest {
        service: service.to_owned(),
        ..check_request("ada@example.com", "sale")
    });
    let batch = BatchCheckRequest { items: checks.into() };
    node.decisions().batch_check(batch).await.unwrap();
    let page = page(&node).await;
    for (service, total) in [("shop", 3.0), ("mailer", 1.0), ("(unnamed)", 1.0), ("(other)", 0.0)] {
        let series = format!(r#"refrain_service_checks_total{{calling_service="{service}"}}"#);
        assert_eq!(value(&page, &series), Some(total), "{series} in\n{page}");
    }
    assert_eq!(page.matches("refrain_service_checks_total{").count(), 4, "{page}");
}

#[tokio::test]
async fn metrics_report_node_state() {
    let node = Node::start().await;
    let done = node.opt_out("ada@example.com", "sale").await;
    let page = page(&node).await;
    let revision = value(&page, "refrain_revision").expect("revision");
    assert!(revision >= f64::from(u32::try_from(done.revision).expect("few")));
    for (series, expected) in [
        ("refrain_ready", 1.0),
        (r#"refrain_health{reason="ok"}"#, 1.0),
        ("refrain_leads", 1.0),
        (r#"refrain_members{role="voter"}"#, 1.0),
        (r#"refrain_members{role="learner"}"#, 0.0),
        ("refrain_config_drift", 0.0),
        ("refrain_subjects", 1.0),
    ] {
        assert_eq!(value(&page, series), Some(expected), "{series} in\n{page}");
    }
    for at_least_one in [
        "refrain_term",
        "refrain_disk_free_bytes",
        "refrain_disk_reserve_bytes",
        "refrain_commit_seconds_count",
        "refrain_read_round_seconds_count",
    ] {
        let value = value(&page, at_least_one);
        assert!(value.is_some_and(|value| value >= 1.0), "{at_least_one} in\n{page}");
    }
    let id = format!("{:016x}", node.running.node_id);
    assert!(page.contains(&format!("node=\"{id}\"")), "{page}");
    assert!(page.ends_with("# EOF\n"));
}

#[tokio::test]
async fn metrics_require_permission_and_count_rejected_calls() {
    let node = with_principals([
        ("scraper".to_owned(), vec![grant(&[Permission::Metrics], None, None)]),
        ("other".to_owned(), vec![grant(&[Permission::Check, Permission::Cluster], None, None)]),
        ("narrow".to_owned(), vec![grant(&[Permission::Metrics], Some(&["shop"]), None)]),
    ])
    .await;
    let read = async |token: &str| {
        let bearer = format!("Bearer {token}");
        send(&node, "GET", "/metrics", &[("authorization", &bearer)], "").await
    };
    get(&node, "/metrics").await.assert_rejected(401, "UNAUTHENTICATED");
    read("other").await.assert_rejected(403, "PERMISSION_DENIED");
    read("narrow").await.assert_rejected(403, "PERMISSION_DENIED");
    let rejected = node
        .preferences()
        .set_opt_out(with_token("scraper", opt_out("ada@example.com", "sale")))
        .await;
    assert!(rejected.is_err());
    let _ = node
        .decisions()
        .check(with_token("nobody", check_request("ada@example.com", "sale")))
        .await;
    let page = read("scraper").await.body;
    for series in [
        r#"refrain_calls_total{transport="grpc",call="PreferenceService/SetOptOut",code="PERMISSION_DENIED"}"#,
        r#"refrain_calls_total{transport="grpc",call="DecisionService/Check",code="UNAUTHENTICATED"}"#,
    ] {
        assert_eq!(value(&page, series), Some(1.0), "{series} in\n{page}");
    }
}
