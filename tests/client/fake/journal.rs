//! Fake `JournalService` and `AuditService`.

use futures::{StreamExt as _, stream};
use refrain::{
    proof::{Checkpoint, JournalSigner, origin},
    proto::v1::{audit_service_server::*, journal_service_server::*, *},
};
use tonic::{Code, Request, Response};

use super::{
    Fault, error_status,
    services::{Api, Feed, Reply},
};

/// Maps the node's revision to a checkpoint size and a byte that is repeated to form the root hash.
/// Returning `None` simulates a missing signing key.
pub type CheckpointFn = Box<dyn FnMut(u64) -> Option<(u64, u8)> + Send>;

fn signer() -> JournalSigner {
    JournalSigner::new(&origin([3; 16]), &[3; 32])
}

#[tonic::async_trait]
impl JournalService for Api {
    async fn get_checkpoint(
        &self,
        _: Request<GetCheckpointRequest>,
    ) -> Reply<GetCheckpointResponse> {
        let mut checkpoint_fn = self.0.journal.lock().unwrap();
        let revision = self.0.model.lock().unwrap().revision();
        let (size, root) = checkpoint_fn(revision)
            .ok_or_else(|| error_status(Code::Unavailable, "JOURNAL_KEY_MISSING", "not_applied"))?;
        let checkpoint = Checkpoint { origin: origin([3; 16]), size, root: [root; 32] };
        let checkpoint = checkpoint.sign(&signer()).unwrap();
        Ok(Response::new(GetCheckpointResponse { checkpoint }))
    }

    async fn list_journal_keys(
        &self,
        _: Request<ListJournalKeysRequest>,
    ) -> Reply<ListJournalKeysResponse> {
        let key = JournalKey {
            node_id: "1".repeat(16),
            verifier_key: signer().verifier_key().to_string(),
            added_at: 1,
            retired_at: 0,
        };
        Ok(Response::new(ListJournalKeysResponse { origin: origin([3; 16]), keys: vec![key] }))
    }

    async fn get_receipt(&self, _: Request<GetReceiptRequest>) -> Reply<GetReceiptResponse> {
        Err(error_status(Code::NotFound, "EVENT_UNKNOWN", "not_applied"))
    }
}

#[tonic::async_trait]
impl AuditService for Api {
    type ExportStream = Feed<ExportResponse>;

    /// Sends one event per chunk.
    async fn export(&self, request: Request<ExportRequest>) -> Reply<Self::ExportStream> {
        let from = request.into_inner().from_revision;
        let events = self.0.model.lock().unwrap().events.clone();
        let last = events.last().map_or(0, |event| event.revision);
        let selected = events.into_iter().filter(move |event| event.revision >= from);
        let chunks = stream::iter(selected.map(move |event| {
            Ok(ExportResponse {
                next_revision: event.revision + 1,
                complete: event.revision == last,
                events: vec![event],
            })
        }));
        Ok(Response::new(match self.0.next_feed_fault() {
            Some(Fault::EndFeedAfter(count)) => chunks.take(count).boxed(),
            Some(Fault::StallAfter(count)) => chunks.take(count).chain(stream::pending()).boxed(),
            _ => chunks.boxed(),
        }))
    }

    not_implemented! {
        get_statistics(GetStatisticsRequest) -> GetStatisticsResponse;
        list_opt_out_periods(ListOptOutPeriodsRequest) -> ListOptOutPeriodsResponse;
    }
}
