//! Calls that export a cluster's data in its stored form, as used by `refrain backup`.

use futures::stream::BoxStream;
use refrain_proto::v1;

use super::{
    Client,
    error::{Error, SideEffect},
    stream::{ResumableStream, StreamTimeouts},
};

impl Client {
    /// Streams the state at the latest revision. The stream consists of a `head` message, the parts
    /// of the state, and a final message with `complete` set.
    ///
    /// An interrupted stream restarts from the beginning. If you receive another `head` message,
    /// discard all earlier messages. The stream fails after ten restarts.
    pub fn stored_state(&self) -> BoxStream<'static, Result<v1::GetStateResponse, Error>> {
        let client = self.clone();
        let timeouts = self.backup_timeouts();
        Box::pin(async_stream::try_stream! {
            let mut parts = ResumableStream::new(&client, SideEffect::Read, timeouts);
            let mut heads = 0;
            loop {
                let request = v1::GetStateRequest {};
                let part = parts.next(&request).await?;
                heads += u32::from(part.head.is_some());
                if heads > 1 + super::limits::MAX_STATE_RESTARTS {
                    Err(Error::broken("the download of the state keeps being interrupted"))?;
                }
                let complete = part.complete;
                yield part;
                if complete {
                    return;
                }
            }
        })
    }

    /// Streams the stored events from `from_revision` up to the current revision, followed by a
    /// message with a checkpoint.
    ///
    /// An interrupted stream resumes automatically after the last event received.
    pub fn stored_events(
        &self,
        from_revision: u64,
    ) -> BoxStream<'static, Result<v1::GetEventsResponse, Error>> {
        let client = self.clone();
        let timeouts = self.backup_timeouts();
        let mut request = v1::GetEventsRequest { from_revision: from_revision.max(1) };
        Box::pin(async_stream::try_stream! {
            let mut chunks = ResumableStream::new(&client, SideEffect::Read, timeouts);
            loop {
                let chunk = chunks.next(&request).await?;
                request.from_revision += chunk.events.len() as u64;
                let complete = !chunk.checkpoint.is_empty();
                yield chunk;
                if complete {
                    return;
                }
            }
        })
    }

    /// Returns one page of the keys that decrypt evidence. The cluster records the export in its
    /// journal.
    pub async fn export_evidence_keys(
        &self,
        request: v1::ExportEvidenceKeysRequest,
    ) -> Result<v1::ExportEvidenceKeysResponse, Error> {
        self.call(SideEffect::Read, request).await
    }

    /// Reports that a backup has just been written and verified. `destination` becomes a metric
    /// label, so it must not contain credentials.
    pub async fn report_backup(&self, destination: &str) -> Result<(), Error> {
        let request = v1::ReportBackupRequest { destination: destination.to_owned() };
        self.call(SideEffect::Write, request).await.map(drop)
    }

    pub(super) fn backup_timeouts(&self) -> StreamTimeouts {
        let call_timeouts = self.0.settings.timeouts;
        // Allow twice the call timeout, so that there is time to fail over if the first node times
        // out.
        let progress = call_timeouts.call * 2;
        StreamTimeouts {
            open: call_timeouts.attempt,
            idle: call_timeouts.call,
            first_item: Some(progress),
            progress,
        }
    }
}
