//! The journal: its events, its checkpoints, the keys that verify them, and receipts.

use futures::stream::BoxStream;
use refrain_proto::v1::{
    self, audit_service_client::AuditServiceClient, journal_service_client::JournalServiceClient,
};

use super::{
    Client,
    error::{Effect, Error},
    stream::{Patience, Resumed},
};

impl Client {
    /// The newest checkpoint of the node that answers, as a signed note.
    pub async fn checkpoint(&self) -> Result<String, Error> {
        let method = JournalServiceClient::get_checkpoint;
        let answer = self.call(Effect::Reads, v1::GetCheckpointRequest {}, method);
        Ok(answer.await?.checkpoint)
    }

    /// The keys that verify the cluster's checkpoints, retired ones too. A list from the cluster doesn't prove that they
    /// are the right ones: keep one from a time when you trusted it.
    pub async fn journal_keys(&self) -> Result<v1::ListJournalKeysResponse, Error> {
        let method = JournalServiceClient::list_journal_keys;
        self.call(Effect::Reads, v1::ListJournalKeysRequest {}, method)
            .await
    }

    /// The receipt of an event of the client's namespace, by its revision. `EVENT_UNKNOWN` if it is another namespace's.
    pub async fn receipt(&self, revision: u64) -> Result<v1::Receipt, Error> {
        let namespace = match self.0.settings.namespace.as_str() {
            "" => "default",
            namespace => namespace,
        };
        self.get_receipt(namespace, revision).await
    }

    /// The receipt of an event that concerns the whole cluster, by its revision.
    pub async fn cluster_receipt(&self, revision: u64) -> Result<v1::Receipt, Error> {
        self.get_receipt("", revision).await
    }

    async fn get_receipt(&self, namespace: &str, revision: u64) -> Result<v1::Receipt, Error> {
        let request = v1::GetReceiptRequest {
            namespace: namespace.to_owned(),
            revision,
        };
        let method = JournalServiceClient::get_receipt;
        let answer = self.call(Effect::Reads, request, method).await?;
        let receipt = answer.receipt;
        receipt.ok_or_else(|| Error::setting("the answer holds no receipt"))
    }

    /// The events up to now that match the request, in pieces; the last has `complete`. A stream that breaks off is
    /// resumed where it was, at another endpoint if need be, so that no event is missing or comes twice. After an error,
    /// you can continue from the last `next_revision`.
    pub fn export(
        &self,
        mut request: v1::ExportRequest,
    ) -> BoxStream<'static, Result<v1::ExportResponse, Error>> {
        let client = self.clone();
        let limits = self.0.settings.limits;
        // One node may fall silent, and another then go on.
        let progress = limits.call * 2;
        let patience = Patience {
            opening: limits.attempt,
            silence: limits.call,
            first: Some(progress),
            progress,
        };
        Box::pin(async_stream::try_stream! {
            let mut pieces = Resumed::new(&client, Effect::Reads, patience);
            loop {
                let piece = pieces.next(&request, AuditServiceClient::export).await?;
                request.from_revision = piece.next_revision;
                let complete = piece.complete;
                yield piece;
                if complete {
                    return;
                }
            }
        })
    }
}
