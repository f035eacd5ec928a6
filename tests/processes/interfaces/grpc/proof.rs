//! Receipts, checkpoints and backups over gRPC. Signatures from one node are verified with keys
//! fetched from another.

use refrain::node::{receipt, server::StoredState};
use refrain::proof::{Checkpoint, VerifierKey, VerifierKeys};
use refrain::proto::v1::{
    ExportEvidenceKeysRequest, GetCheckpointRequest, GetEventsRequest, GetReceiptRequest,
    GetStateRequest, ListJournalKeysRequest, ReportBackupRequest, SetOptOutRequest,
    backup_service_client::BackupServiceClient, journal_service_client::JournalServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use test_support::builders::opt_out;

use super::Fixture;
use crate::interfaces::trio::ADA;

async fn keys(fixture: &Fixture, index: usize) -> VerifierKeys {
    let mut client = JournalServiceClient::new(fixture.trio.channel(index, ADA));
    let listed = client.list_journal_keys(ListJournalKeysRequest {}).await;
    let listed = listed.unwrap().into_inner().keys;
    let key = |text: &str| -> VerifierKey { text.parse().unwrap() };
    VerifierKeys::new(listed.iter().map(|entry| key(&entry.verifier_key)))
}

pub async fn receipts_and_checkpoints(fixture: &Fixture) {
    let trio = &fixture.trio;
    let mut near = PreferenceServiceClient::new(trio.channel(fixture.near, ADA));
    let out = SetOptOutRequest { receipt: true, ..opt_out("proven@example.com", "sale") };
    let done = near.set_opt_out(out).await.unwrap().into_inner();
    let given = done.receipt.expect("a receipt");
    let verified = receipt::verify(&given, &keys(fixture, fixture.far).await).unwrap();
    assert_eq!(verified.event.id.to_string(), done.event_id);

    // Each node signs the receipt with its own key.
    let mut signers = vec![verified.key];
    for index in [fixture.far, fixture.leader] {
        let mut client = JournalServiceClient::new(trio.channel(index, ADA));
        let request =
            GetReceiptRequest { namespace: "default".to_owned(), revision: done.revision };
        let created = client.get_receipt(request).await.unwrap().into_inner();
        let known = keys(fixture, fixture.near).await;
        let again = receipt::verify(&created.receipt.expect("a receipt"), &known).unwrap();
        assert_eq!(again.event, verified.event);
        assert!(!signers.contains(&again.key), "each node should have its own key");
        signers.push(again.key);
        let checkpoint = client.get_checkpoint(GetCheckpointRequest {}).await.unwrap();
        let signed = checkpoint.into_inner().checkpoint;
        let (checkpoint, _) = Checkpoint::verify(&signed, &known).unwrap();
        assert!(checkpoint.size >= done.revision);
        assert_eq!(checkpoint.origin, verified.checkpoint.origin);
    }
    let mut client = JournalServiceClient::new(trio.channel(fixture.near, ADA));
    let request = GetReceiptRequest { revision: 1, ..GetReceiptRequest::default() };
    client.get_receipt(request).await.unwrap();
}

/// Verifies that followers can export the complete state, journal and evidence keys.
pub async fn backup_export(fixture: &Fixture) {
    let mut client = BackupServiceClient::new(fixture.trio.channel(fixture.near, ADA));
    let response = client.get_state(GetStateRequest {}).await.unwrap();
    let (mut parts, mut chunks) = (response.into_inner(), Vec::new());
    let head = parts.message().await.unwrap().unwrap().head.unwrap();
    while let Some(part) = parts.message().await.unwrap() {
        assert_eq!(part.complete, part.chunk.is_empty());
        chunks.extend(Some(part.chunk).filter(|chunk| !chunk.is_empty()));
    }
    let state = StoredState::read(chunks).unwrap();
    let [hash, ..] = state.ids();
    assert_eq!((state.0.revision(), hash), (head.revision, hex::encode(head.hash)));

    let mut client = BackupServiceClient::new(fixture.trio.channel(fixture.far, ADA));
    let request = GetEventsRequest { from_revision: 3 };
    let mut pieces = client.get_events(request).await.unwrap().into_inner();
    let (mut last, mut signed) = (2, String::new());
    while let Some(piece) = pieces.message().await.unwrap() {
        last += piece.events.len() as u64;
        signed += &piece.checkpoint;
    }
    let known = keys(fixture, fixture.near).await;
    let (checkpoint, _) = Checkpoint::verify(&signed, &known).unwrap();
    assert!(checkpoint.size == last && last >= head.revision);

    let request =
        ExportEvidenceKeysRequest { from_revision: 1, to_revision: last, ..Default::default() };
    let page = client.export_evidence_keys(request).await.unwrap();
    let page = page.into_inner();
    assert_eq!((page.to_revision, page.unavailable), (last, 0));

    let destination = "s3://backups/refrain".to_owned();
    client.report_backup(ReportBackupRequest { destination }).await.unwrap();
}
