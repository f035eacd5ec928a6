//! `SyncService`: audience checks and connector reports.

use refrain::proto::v1::{
    self, CheckAudienceRequest, ConnectorStatus, Decision, GetTokensRequest, Reason,
    identifier::Form, sync_service_client::SyncServiceClient,
};
use test_support::builders::email;
use tonic::Code;

use super::cli::{command_for, run};
use super::parent_namespace::add_company_and_brand;
use super::support::{Node, assert_rejected};

fn audience(namespace: &str, purpose: &str, addresses: &[&str]) -> CheckAudienceRequest {
    CheckAudienceRequest {
        namespace: namespace.to_owned(),
        purpose: purpose.to_owned(),
        identifiers: addresses.iter().copied().map(email).collect(),
        ..Default::default()
    }
}

#[tokio::test]
async fn audience_check_decides_each_identifier_separately() {
    let node = Node::start().await;
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let revision = node.opt_out("ada@example.com", "sale").await.revision;
    let addresses = ["Ada@example.com", "grace@example.com", "", "ada@example.com"];
    let response = sync.check_audience(audience("", "sale", &addresses)).await;
    let response = response.unwrap().into_inner();
    let results = response.results.iter();
    let decisions: Vec<_> = results.map(|one| (one.decision(), one.reason())).collect();
    assert_eq!(
        decisions,
        [
            (Decision::Deny, Reason::OptedOut),
            (Decision::Allow, Reason::DefaultAllow),
            (Decision::Deny, Reason::Unspecified),
            (Decision::Deny, Reason::OptedOut),
        ]
    );
    assert!(response.revision >= revision);
    assert_eq!(response.cluster_id.len(), 32);

    let unknown = sync.check_audience(audience("", "sael", &[])).await;
    assert_rejected(unknown, Code::NotFound, "PURPOSE_UNKNOWN");
    let large = audience("", "sale", &["ada@example.com"; 1_001]);
    let large = sync.check_audience(large).await;
    assert_rejected(large, Code::InvalidArgument, "BATCH_TOO_LARGE");
}

#[tokio::test]
async fn append_reports_rejected_rows_across_log_entries_and_adds_no_import() {
    let node = Node::start().await;
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let row = |number| v1::ImportRow {
        identifiers: (0..4)
            .filter(|_| number != 998)
            .map(|copy| email(&format!("{copy}.{number}@example.com")))
            .collect(),
        purposes: vec![if number == 997 { "sael" } else { "sale" }.to_owned()],
        expressed_at: None,
    };
    let mut request =
        v1::AppendOptOutsRequest { rows: (0..1_000).map(row).collect(), ..Default::default() };
    let unnamed = sync.append_opt_outs(request.clone()).await;
    assert_rejected(unnamed, Code::InvalidArgument, "LIST_INVALID");
    request.list = "provider".to_owned();
    for changed in [998, 0] {
        let response = sync.append_opt_outs(request.clone()).await.unwrap();
        let response = response.into_inner();
        let refusals = response.refusals.iter().map(|one| (one.row, &*one.reason));
        assert_eq!(
            refusals.collect::<Vec<_>>(),
            [(997, "PURPOSE_UNKNOWN"), (998, "IDENTIFIERS_REQUIRED")]
        );
        assert_eq!(response.changed, changed);
    }
    let last = audience("", "sale", &["0.999@example.com"]);
    let last = sync.check_audience(last).await.unwrap().into_inner();
    assert_eq!(last.results[0].reason(), Reason::OptedOut);
    let imports = v1::preference_service_client::PreferenceServiceClient::new(node.channel.clone())
        .list_imports(v1::ListImportsRequest::default())
        .await;
    assert_eq!(imports.unwrap().into_inner().imports, []);
}

#[tokio::test]
async fn audience_check_returns_tokens_of_namespace_and_parent() {
    let node = Node::start().await;
    add_company_and_brand(&node).await;
    let mut expected = String::new();
    for namespace in ["brand", "company"] {
        let request = GetTokensRequest {
            namespace: namespace.to_owned(),
            identifiers: vec![email("ada@example.com")],
        };
        let response = node.preferences().get_tokens(request).await.unwrap();
        let Some(Form::Token(token)) = response.into_inner().tokens.remove(0).form else {
            panic!("expected a token");
        };
        expected += &token[2..34];
    }
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let request = audience("brand", "sale", &["ada@example.com"]);
    let response = sync.check_audience(request).await.unwrap().into_inner();
    assert_eq!(response.parent_namespace, "company");
    assert_eq!(hex::encode(&response.results[0].tokens), expected);
}

#[tokio::test]
async fn connector_report_is_validated_and_truncated() {
    let node = Node::start().await;
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let report = |name: &str| v1::ReportConnectorRequest {
        status: Some(ConnectorStatus {
            name: name.to_owned(),
            kind: "postgres".to_owned(),
            error: "€".repeat(1_000),
            ..Default::default()
        }),
    };
    let invalid = sync.report_connector(report("a\"b")).await;
    assert_rejected(invalid, Code::InvalidArgument, "CONNECTOR_INVALID");
    sync.report_connector(report("crm")).await.unwrap();
    let listed = sync.list_connectors(v1::ListConnectorsRequest {}).await;
    let connector = listed.unwrap().into_inner().connectors.remove(0);
    assert!(!connector.healthy);
    assert_eq!(connector.status.unwrap().error, "€".repeat(170));
}

#[tokio::test]
async fn assumed_opt_outs_are_explained_and_not_recorded() {
    let node = Node::start().await;
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let revision = node.opt_out("ada@example.com", "sale").await.revision;
    let row = v1::ImportRow {
        identifiers: vec![email("grace@example.com"), email("hopper@example.com")],
        purposes: vec!["sale".to_owned()],
        expressed_at: None,
    };
    let addresses = ["ada@example.com", "grace@example.com", "hopper@example.com"];
    let plain = audience("", "sale", &addresses);
    let request = CheckAudienceRequest {
        explain: true,
        assumed: vec![v1::AppendOptOutsRequest {
            list: "provider".to_owned(),
            rows: vec![row],
            ..Default::default()
        }],
        ..plain.clone()
    };
    let response = sync.check_audience(request).await.unwrap().into_inner();
    let [ada, grace, hopper] = &response.results[..] else {
        panic!("{response:?}");
    };
    let (direct, listed) = (ada.origin.as_ref().unwrap(), grace.origin.as_ref().unwrap());
    assert_eq!((direct.direct, direct.since_revision), (true, revision));
    assert_eq!((listed.direct, listed.lists.concat()), (false, "provider".to_owned()));
    assert!(grace.person == hopper.person && grace.person != ada.person);

    let after = sync.check_audience(plain).await.unwrap().into_inner();
    assert_eq!(after.results[1].decision(), Decision::Allow);
    assert_eq!(after.revision, response.revision);
    assert!(after.results[0].origin.is_none() && after.results[0].person.is_empty());
}

#[tokio::test]
async fn audience_check_reports_a_bounce_unless_the_person_also_opted_out() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "marketing.email").await;
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("list"), "email\nada@example.com\nkim@example.com\n").unwrap();
    let line = "import list --list bounces --bounces --purpose marketing.email";
    let (status, _, stderr) = run(command_for(&node, line).current_dir(dir.path())).await;
    assert_eq!(status, 0, "{stderr}");

    let request = audience("", "marketing.email", &["ada@example.com", "kim@example.com"]);
    let mut sync = SyncServiceClient::new(node.channel.clone());
    let response = sync.check_audience(CheckAudienceRequest { explain: true, ..request }).await;
    let results = response.unwrap().into_inner().results;
    let reasons: Vec<_> = results.iter().map(|one| (one.reason(), one.origin.is_some())).collect();
    assert_eq!(reasons, [(Reason::OptedOut, true), (Reason::Bounced, false)]);
}
