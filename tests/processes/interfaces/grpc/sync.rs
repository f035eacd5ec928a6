//! The sync service: audience checks, and connector reports that spread between the nodes.

use refrain::proto::v1::{self, sync_service_client::SyncServiceClient};
use test_support::eventually;

use super::Fixture;
use crate::interfaces::trio::ADA;

pub async fn connector_reports_spread(fixture: &Fixture) {
    let client = |index| SyncServiceClient::new(fixture.trio.channel(index, ADA));
    let until_listed = async |index, count| {
        eventually("the node lists the connectors", || async move {
            let listed = client(index).list_connectors(v1::ListConnectorsRequest {}).await;
            (listed.unwrap().into_inner().connectors.len() == count).then_some(())
        })
        .await;
    };
    let before = fixture.revision().await;
    let audience = v1::CheckAudienceRequest { purpose: "sale".to_owned(), ..Default::default() };
    let checked = client(fixture.far).check_audience(audience).await.unwrap();
    assert!(checked.into_inner().revision >= before);

    let append = v1::AppendOptOutsRequest {
        list: "provider".to_owned(),
        rows: vec![v1::ImportRow {
            identifiers: vec![refrain::client::identifier::email("appended@example.com")],
            purposes: vec!["sale".to_owned()],
            expressed_at: None,
        }],
        ..Default::default()
    };
    let appended = client(fixture.far).append_opt_outs(append).await.unwrap();
    assert_eq!(appended.into_inner().changed, 1);

    let name = "crm".to_owned();
    let status = Some(v1::ConnectorStatus {
        name: name.clone(),
        kind: "postgres".to_owned(),
        ..Default::default()
    });
    let report = v1::ReportConnectorRequest { status };
    client(fixture.near).report_connector(report).await.unwrap();
    until_listed(fixture.far, 1).await;
    let remove = v1::RemoveConnectorRequest { name };
    let removed = client(fixture.far).remove_connector(remove).await.unwrap();
    assert!(removed.into_inner().removed);
    until_listed(fixture.near, 0).await;
}
