//! Reports of connectors, site audits and backups in the console and in the metrics.

use refrain::{
    node::auth::Permission,
    proto::v1::{
        ConnectorState, ConnectorStatus, ReportBackupRequest, ReportConnectorRequest, SkippedItems,
        backup_service_client::BackupServiceClient, sync_service_client::SyncServiceClient,
    },
};
use refrain_formats::site_audit::{SiteAudit, Verdict};
use test_support::{assert_contains, builders::with_token, http::send};

use super::{
    console::Browser,
    principals::{grant, with_principals},
    support::Node,
};

const PAGE: &str = "/console/connectors";
const THREE_DAYS_MS: u64 = 3 * 24 * 60 * 60 * 1_000;

async fn start() -> Node {
    let principals = [
        ("root", &Permission::ALL[..]),
        ("sync", &[Permission::Watch][..]),
        ("other", &[Permission::Watch][..]),
        ("mailer", &[Permission::Check][..]),
        ("officer", &[Permission::Audit][..]),
    ];
    let principals = principals
        .map(|(name, permissions)| (name.to_owned(), vec![grant(permissions, None, None)]));
    with_principals(principals).await
}

/// Reports the connector `shop-texts` as the principal `sync`.
async fn report(node: &Node, error: &str, review_wait_ms: u64) {
    let status = Some(ConnectorStatus {
        name: "shop-texts".to_owned(),
        kind: "twilio".to_owned(),
        lag_ms: Some(0),
        max_lag_ms: 600_000,
        identifiers: 12_345,
        error: error.to_owned(),
        to_review: 2,
        review_wait_ms,
        skipped: vec![SkippedItems {
            reason: "invalid_address".to_owned(),
            count: 1_200,
            message: "events had <b>no</b> address; see `<i>`".to_owned(),
        }],
        ..Default::default()
    });
    let request = with_token("sync", ReportConnectorRequest { status });
    let mut client = SyncServiceClient::new(node.channel.clone());
    client.report_connector(request).await.expect("report");
}

#[tokio::test]
async fn page_shows_report_with_escaped_messages() {
    let node = start().await;
    let root = Browser::signed_in(&node, "root").await;
    root.get(PAGE).await.assert_contains("No connectors yet");
    report(&node, "<script>alert(1)</script>", THREE_DAYS_MS).await;
    let expected = [
        "shop-texts",
        "twilio",
        "Failing",
        "&lt;script&gt;alert(1)&lt;/script&gt;",
        "12,345",
        "oldest has waited 3 days",
        "Overdue",
        "<code>invalid_address</code>",
        "1,200 events had &lt;b&gt;no&lt;/b&gt; address; see <code>&lt;i&gt;</code>",
    ];
    assert_contains(&root.get(PAGE).await.body, &expected);
}

#[tokio::test]
async fn page_says_what_a_connector_enforces_and_what_to_do() {
    let node = start().await;
    let root = Browser::signed_in(&node, "root").await;
    for (error, has_remedy) in [("", false), ("timeout", true)] {
        report(&node, error, 0).await;
        let page = root.get(PAGE).await;
        page.assert_contains("Records replies such as STOP as opt-outs.");
        assert_eq!(page.body.contains("fix the error above"), has_remedy);
    }
}

#[tokio::test]
async fn only_running_connector_is_in_sync() {
    let node = start().await;
    let root = Browser::signed_in(&node, "root").await;
    for (state, label) in [
        (ConnectorState::Running, "In sync"),
        (ConnectorState::Stopped, "Stopped"),
        (ConnectorState::Finished, "Not running"),
    ] {
        let status = Some(ConnectorStatus {
            name: "shop-texts".to_owned(),
            kind: "twilio".to_owned(),
            lag_ms: Some(0),
            max_lag_ms: 600_000,
            state: state.into(),
            ..Default::default()
        });
        let request = with_token("sync", ReportConnectorRequest { status });
        let mut client = SyncServiceClient::new(node.channel.clone());
        client.report_connector(request).await.expect("report");
        for path in [PAGE, "/console"] {
            let page = root.get(path).await;
            page.assert_contains(label);
            assert_eq!(page.body.contains("In sync"), state == ConnectorState::Running);
        }
    }
}

#[tokio::test]
async fn page_hides_connectors_of_other_principals() {
    let node = start().await;
    report(&node, "", 0).await;
    for (name, status, is_visible) in
        [("sync", 200, true), ("other", 200, false), ("mailer", 403, false)]
    {
        let page = Browser::signed_in(&node, name).await.get(PAGE).await;
        assert_eq!(page.status, status, "{name}");
        assert_eq!(page.body.contains("shop-texts"), is_visible, "{name}");
    }
}

#[tokio::test]
async fn overview_links_to_unhealthy_connector_and_overdue_review() {
    let node = start().await;
    let root = Browser::signed_in(&node, "root").await;
    let link = format!("<a href=\"{PAGE}\">View connectors</a>");
    for (error, wait_ms, links) in [
        ("", THREE_DAYS_MS - 1, 0),
        ("", THREE_DAYS_MS, 1),
        ("timeout", 0, 1),
        ("timeout", THREE_DAYS_MS, 2),
    ] {
        report(&node, error, wait_ms).await;
        let page = root.get("/console").await.body;
        assert_eq!(page.matches(&link).count(), links, "{error:?}, {wait_ms}");
    }
}

#[tokio::test]
async fn metrics_include_skipped_items_and_review_wait() {
    let node = start().await;
    report(&node, "", 90_000).await;
    let headers = [("authorization", "Bearer root")];
    let page = send(&node, "GET", "/metrics", &headers, "").await;
    let expected = [
        r#"refrain_connector_skipped{connector="shop-texts",reason="invalid_address"} 1200"#,
        r#"refrain_connector_review_wait_seconds{connector="shop-texts"} 90"#,
    ];
    assert_contains(&page.body, &expected);
}

#[tokio::test]
async fn backup_reports_are_authorized_bounded_and_separate_from_connectors() {
    let principals = [
        ("root", grant(&Permission::ALL, None, None)),
        ("backup", grant(&[Permission::Backup], None, None)),
        ("brand", grant(&[Permission::Backup], Some(&["shop"]), None)),
    ];
    let node = with_principals(principals.map(|(name, one)| (name.to_owned(), vec![one]))).await;
    let report = async |token: &str, destination: &str| {
        let destination = destination.to_owned();
        let request = with_token(token, ReportBackupRequest { destination });
        let mut client = BackupServiceClient::new(node.channel.clone());
        client.report_backup(request).await.err().map(|status| status.code())
    };
    assert_eq!(report("brand", "/a").await, Some(tonic::Code::PermissionDenied));
    for invalid in ["", "a\"b", "s3://key:secret@bucket", &"a".repeat(257)] {
        assert_eq!(report("backup", invalid).await, Some(tonic::Code::InvalidArgument));
    }
    for day in 10..30 {
        assert_eq!(report("backup", &format!("/day{day}")).await, None);
    }
    let headers = [("authorization", "Bearer root")];
    let metrics = send(&node, "GET", "/metrics", &headers, "").await.body;
    assert_contains(&metrics, &["refrain_backup_destinations 16", "/day29"]);
    assert!(!metrics.contains("/day13") && !metrics.contains("connector=\""));
    let root = Browser::signed_in(&node, "root").await;
    root.get(PAGE).await.assert_contains("No connectors yet");
}

async fn report_audit(node: &Node, name: &str, verdict: Verdict, age_ms: u64) {
    let audit = SiteAudit {
        name,
        verdict,
        summary: "1 <b>tracker</b> ran.",
        finished_at: None,
        age_ms,
        max_age_ms: THREE_DAYS_MS,
    };
    let status = Some(audit.to_status());
    let request = with_token("sync", ReportConnectorRequest { status });
    let mut client = SyncServiceClient::new(node.channel.clone());
    client.report_connector(request).await.expect("report");
}

#[tokio::test]
async fn site_audits_appear_on_overview_and_in_metrics() {
    let node = start().await;
    report(&node, "", 0).await;
    report_audit(&node, "good.example", Verdict::Pass, 0).await;
    report_audit(&node, "late.example", Verdict::Pass, THREE_DAYS_MS + 1).await;
    report_audit(&node, "bad.example", Verdict::Fail, 0).await;
    report_audit(&node, "odd.example", Verdict::Inconclusive, 0).await;
    let officer = Browser::signed_in(&node, "officer").await;
    let page = officer.get("/console").await.body;
    let expected = [
        "good.example",
        "<strong>late.example</strong> is overdue",
        "<strong>bad.example</strong> failed",
        "<strong>odd.example</strong> was inconclusive",
        "1 &lt;b&gt;tracker&lt;/b&gt; ran.",
    ];
    assert_contains(&page, &expected);
    assert_eq!(page.matches("View audits").count(), 3);
    assert!(!page.contains("shop-texts") && !page.contains("No connectors yet"));
    let other = Browser::signed_in(&node, "other").await;
    assert!(!other.get("/console").await.body.contains("bad.example"));

    let headers = [("authorization", "Bearer root")];
    let metrics = send(&node, "GET", "/metrics", &headers, "").await.body;
    let expected = [
        r#"refrain_site_audit_passed{site="good.example"} 1"#,
        r#"refrain_site_audit_passed{site="bad.example"} 0"#,
        r#"refrain_site_audit_passed{site="odd.example"} 0"#,
        r#"refrain_site_audit_overdue{site="good.example"} 0"#,
        r#"refrain_site_audit_overdue{site="late.example"} 1"#,
    ];
    assert_contains(&metrics, &expected);
    assert!(!metrics.contains(r#"connector="bad.example""#));
}
