//! Tests that one principal cannot exhaust the streams and snapshot reads that others need.

use refrain::{
    node::{auth::Permission, limits},
    proto::v1::{
        AppendOptOutsRequest, ExportRequest, GetStateRequest, ImportRow, WatchRequest,
        WatchResponse, audit_service_client::AuditServiceClient,
        backup_service_client::BackupServiceClient, sync_service_client::SyncServiceClient,
        watch_service_client::WatchServiceClient,
    },
};
use test_support::builders::{email, with_token};
use tonic::{Code, Status, Streaming, transport::Endpoint};

use super::{
    principals::{grant, with_principals},
    support::{Node, assert_status},
};

/// Starts a node with the principals `greedy` and `other`, and imports thousands of people.
async fn start(thousands: usize) -> Node {
    let principal = |name: &str| (name.to_owned(), vec![grant(&Permission::ALL, None, None)]);
    let node = with_principals(["greedy", "other"].map(principal)).await;
    for batch in 0..thousands {
        let rows = (0..1_000).map(|number| ImportRow {
            identifiers: vec![email(&format!("{batch}.{number}@example.com"))],
            purposes: ["sale", "sharing", "analytics"].map(str::to_owned).into(),
            expressed_at: None,
        });
        let append = AppendOptOutsRequest {
            list: "people".to_owned(),
            rows: rows.collect(),
            ..AppendOptOutsRequest::default()
        };
        let mut client = SyncServiceClient::new(node.channel.clone());
        let appended = client.append_opt_outs(with_token("other", append)).await;
        assert_eq!(appended.unwrap().into_inner().changed, 1_000);
    }
    node
}

/// Opens watches until one is rejected, and reads none of them.
async fn exhaust_watches(
    node: &Node,
    principal: &str,
    snapshot: bool,
) -> (Vec<Streaming<WatchResponse>>, Status) {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.running.client_address));
    let endpoint = endpoint.unwrap().initial_stream_window_size(65_535);
    let mut client = WatchServiceClient::new(endpoint.connect().await.unwrap());
    let request = WatchRequest { snapshot, ..WatchRequest::default() };
    let mut open = Vec::new();
    loop {
        match client.watch(with_token(principal, request.clone())).await {
            Ok(items) => open.push(items.into_inner()),
            Err(status) => return (open, status),
        }
        assert!(open.len() <= limits::MAX_LONG_LIVED_CALLS);
    }
}

async fn assert_backup_completes(node: &Node, principal: &str) {
    let mut client = BackupServiceClient::new(node.channel.clone());
    let parts = client.get_state(with_token(principal, GetStateRequest {}));
    let mut parts = parts.await.unwrap().into_inner();
    while !parts.message().await.unwrap().unwrap().complete {}
}

#[tokio::test]
async fn stalled_watch_snapshots_block_neither_backups_nor_other_principals() {
    let node = start(2).await;
    let (greedy, status) = exhaust_watches(&node, "greedy", true).await;
    assert_status(&status, Code::ResourceExhausted, "TOO_MANY_SNAPSHOTS");
    let (other, _) = exhaust_watches(&node, "other", true).await;
    assert_eq!((greedy.len(), other.len()), (5, 1));
    assert_backup_completes(&node, "greedy").await;
}

#[tokio::test]
async fn open_watches_block_neither_backups_nor_other_principals() {
    let node = start(0).await;
    let (greedy, status) = exhaust_watches(&node, "greedy", false).await;
    assert_status(&status, Code::ResourceExhausted, "OVERLOADED");
    let (other, _) = exhaust_watches(&node, "other", false).await;
    assert_eq!((greedy.len(), other.len()), (768, 192));
    assert_backup_completes(&node, "greedy").await;
}

#[tokio::test]
async fn export_batches_are_bounded_and_resumable() {
    let node = start(2).await;
    let mut client = AuditServiceClient::new(node.channel.clone());
    let batches = client.export(with_token("other", ExportRequest::default()));
    let mut batches = batches.await.unwrap().into_inner();
    let (mut next, mut is_complete) = (1, false);
    while let Some(batch) = batches.message().await.unwrap() {
        assert!(!is_complete && batch.events.len() <= 256);
        let revisions = batch.events.iter().map(|event| event.revision);
        assert!(revisions.eq(next..batch.next_revision));
        (next, is_complete) = (batch.next_revision, batch.complete);
    }
    assert!(is_complete && next > 2_000);
}
