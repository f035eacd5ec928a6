//! Calls for the journal: statistics, event exports, checkpoints, verification keys and receipts.

use futures::stream::BoxStream;
use refrain_proto::v1;

use super::{
    Client,
    error::{Error, SideEffect},
    stream::{ResumableStream, StreamTimeouts},
};

impl Client {
    /// Returns request counts, imports, overrides and violations for a period. Covers all
    /// namespaces unless the request specifies one.
    pub async fn statistics(
        &self,
        request: v1::GetStatisticsRequest,
    ) -> Result<v1::GetStatisticsResponse, Error> {
        self.call(SideEffect::Read, request).await
    }

    /// Returns the periods in which each subject was opted out of a purpose.
    pub async fn opt_out_periods(
        &self,
        mut request: v1::ListOptOutPeriodsRequest,
    ) -> Result<v1::ListOptOutPeriodsResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Read, request).await
    }

    /// Returns the latest checkpoint of the responding node, as a signed note.
    pub async fn checkpoint(&self) -> Result<String, Error> {
        let response = self.call(SideEffect::Read, v1::GetCheckpointRequest {});
        Ok(response.await?.checkpoint)
    }

    /// Returns the public keys that verify the cluster's checkpoints, including retired keys.
    ///
    /// A compromised cluster could return forged keys. Save a copy of the keys while you trust the
    /// cluster, and use that copy for verification.
    pub async fn journal_keys(&self) -> Result<v1::ListJournalKeysResponse, Error> {
        self.call(SideEffect::Read, v1::ListJournalKeysRequest {}).await
    }

    /// Returns the receipt for the event at `revision` in the client's namespace.
    ///
    /// # Errors
    ///
    /// Fails with `EVENT_UNKNOWN` if the event belongs to another namespace.
    pub async fn receipt(&self, revision: u64) -> Result<v1::Receipt, Error> {
        let namespace = match self.0.settings.namespace.as_str() {
            "" => "default",
            namespace => namespace,
        };
        self.get_receipt(namespace, revision).await
    }

    /// Returns the receipt for the cluster-wide event at `revision`.
    pub async fn cluster_receipt(&self, revision: u64) -> Result<v1::Receipt, Error> {
        self.get_receipt("", revision).await
    }

    async fn get_receipt(&self, namespace: &str, revision: u64) -> Result<v1::Receipt, Error> {
        let request = v1::GetReceiptRequest { namespace: namespace.to_owned(), revision };
        let response = self.call(SideEffect::Read, request).await?;
        let receipt = response.receipt;
        receipt.ok_or_else(|| Error::invalid_setting("the response contains no receipt"))
    }

    /// Streams the events that match `request`, up to the current revision. The last message has
    /// `complete` set.
    ///
    /// An interrupted stream resumes automatically, on another endpoint if necessary, without
    /// losing or duplicating events. After an error, you can continue from the last `next_revision`
    /// received.
    pub fn export(
        &self,
        mut request: v1::ExportRequest,
    ) -> BoxStream<'static, Result<v1::ExportResponse, Error>> {
        let client = self.clone();
        let call_timeouts = self.0.settings.timeouts;
        // Allow twice the call timeout, so that there is time to fail over if the first node times
        // out.
        let progress = call_timeouts.call * 2;
        let timeouts = StreamTimeouts {
            open: call_timeouts.attempt,
            idle: call_timeouts.call,
            first_item: Some(progress),
            progress,
        };
        Box::pin(async_stream::try_stream! {
            let mut chunks = ResumableStream::new(&client, SideEffect::Read, timeouts);
            loop {
                let chunk = chunks.next(&request).await?;
                request.from_revision = chunk.next_revision;
                let complete = chunk.complete;
                yield chunk;
                if complete {
                    return;
                }
            }
        })
    }
}
