//! `JournalService`: checkpoints, verifier keys, receipts and Merkle tree tiles.

use bytes::Bytes;
use refrain_auth::{Permission, PermissionDenied, Requirement};
use refrain_domain::{Event, JournalKey, Namespace, NodeId, Recorded, Rejection, Revision};
use refrain_feed::FeedError;
use refrain_formats::receipt;
use refrain_proof::{
    Checkpoint, JournalSigner, KnownKey, VerifierKey, document, origin,
    path::{self, Resource},
    tiles,
};
use refrain_proto::v1::{self, GetReceiptRequest, GetReceiptResponse, ListJournalKeysResponse};
use tokio::time::Instant;

use crate::{
    Api, Call, convert, limits,
    middleware::deadline::Deadline,
    status::{Failure, Input},
    view::{PREFERENCE_PERMISSIONS, View},
};

impl Api {
    /// Returns a signed checkpoint of this node's current journal. Requires no authentication.
    pub async fn checkpoint(&self, deadline: &Deadline) -> Result<String, Failure> {
        // Read the journal head before choosing the signing key. In the opposite order, the key
        // could be retired between the two steps, and would then sign a checkpoint that includes
        // the key's own retirement event.
        let (size, root) = self.parts().feed.head();
        self.sign_checkpoint(size, root, deadline.step()).await
    }

    /// Signs a checkpoint for a journal size and root hash that the caller has just read.
    pub async fn sign_checkpoint(
        &self,
        size: u64,
        root: [u8; 32],
        deadline: Instant,
    ) -> Result<String, Failure> {
        let (signer, checkpoint) = self.prepare_checkpoint(size, root, deadline).await?;
        checkpoint.sign(&signer).map_err(|error| {
            tracing::error!(%error, "cannot sign a checkpoint");
            Failure::Panicked
        })
    }

    /// Signs an HTML document with this node's checkpoint key. The caller must have been authorized
    /// to read everything that the document states.
    pub async fn sign_document(
        &self,
        html: &str,
        summary: &[(&str, &str)],
        deadline: Instant,
    ) -> Result<String, Failure> {
        let (size, root) = self.parts().feed.head();
        let (signer, checkpoint) = self.prepare_checkpoint(size, root, deadline).await?;
        document::sign(html, summary, &checkpoint, &signer).map_err(|error| {
            tracing::error!(%error, "cannot sign a document");
            Failure::Panicked
        })
    }

    /// Returns the public keys that verify checkpoints. Requires no authentication.
    pub async fn journal_keys(
        &self,
        deadline: &Deadline,
    ) -> Result<ListJournalKeysResponse, Failure> {
        let mut found = self.authority().journal_keys(deadline.step()).await?;
        if found.keys.is_empty() {
            // A single-node cluster creates its key on first use. Trigger that now, because an
            // empty key list is useless to a verifier.
            let _ = self.authority().journal_signer(deadline.step()).await;
            found = self.authority().journal_keys(deadline.step()).await?;
        }
        let origin = origin(found.cluster_id);
        // Skip invalid keys, which cannot verify anything.
        let to_proto = |key: &JournalKey| {
            Some(v1::JournalKey {
                node_id: NodeId(key.node_id).to_string(),
                verifier_key: VerifierKey::of(&origin, &key.public_key)?.to_string(),
                added_at: key.added_at,
                retired_at: key.ends_at.unwrap_or_default(),
            })
        };
        Ok(ListJournalKeysResponse {
            keys: found.keys.iter().filter_map(to_proto).collect(),
            origin,
        })
    }

    /// Returns the verifier keys as text, one per line. Comment lines, which start with `#`, show
    /// the node that owns each key and when the key was retired.
    pub async fn journal_keys_text(&self, deadline: &Deadline) -> Result<String, Failure> {
        let keys = self.journal_keys(deadline).await?.keys.into_iter();
        let lines = keys.map(|key| {
            KnownKey::lines(&key.verifier_key, &key.node_id, key.added_at, key.retired_at)
        });
        Ok(lines.collect())
    }

    /// Returns a Merkle tree tile or an entry bundle from the journal. Both contain data from all
    /// namespaces, so the caller needs an unrestricted `audit` grant.
    pub async fn tile(&self, call: &Call, path: &str) -> Result<(Resource, Bytes), Failure> {
        call.caller.authorize(&Requirement::everywhere(Permission::Audit).into(), None)?;
        let redacted =
            path.strip_prefix(path::REDACTED).map(|rest| format!("{}{rest}", path::ENTRIES));
        let resource =
            Resource::parse(redacted.as_deref().unwrap_or(path)).ok_or(Input::TileUnknown)?;
        let found = self.parts().feed.resource(resource).await?.ok_or(Input::TileUnknown)?;
        let entries = tiles::entries(&found, resource.width).filter(|_| resource.level.is_none());
        if redacted.is_none() && entries.into_iter().flatten().any(tiles::is_marker) {
            return Err(FeedError::Removed.into());
        }
        Ok((resource, found))
    }

    /// Returns the receipt for the event at the requested revision.
    pub async fn get_receipt(
        &self,
        call: Call,
        request: GetReceiptRequest,
    ) -> Result<GetReceiptResponse, Failure> {
        let requested = request.revision;
        if requested == 0 {
            return Err(Input::RevisionInvalid.into());
        }
        let namespace = convert::optional_namespace(&request.namespace)?;
        let deadline = call.deadline.step();
        let requirement = Requirement::over(Permission::Audit, namespace.as_ref());
        self.read_with_deadline(&call, deadline, requirement, |state, _| match state.revision() {
            reached if requested > reached => {
                Err(Rejection::RevisionAhead { asked: requested, reached })
            }
            _ => Ok(()),
        })
        .await?;
        let receipt = self.make_receipt(requested, deadline).await?;
        // The namespace can be checked only after the event is decoded. If the event belongs to
        // another namespace, return `EventUnknown` to avoid revealing that the event exists.
        let event = Event::decode(&receipt.leaf).map_err(|_| Failure::Panicked)?;
        if event.namespace != namespace {
            return Err(Input::EventUnknown.into());
        }
        Ok(GetReceiptResponse { receipt: Some(receipt) })
    }

    /// Returns the receipt for an acknowledged write, or the reason why no receipt is available.
    /// The write remains committed either way.
    ///
    /// A receipt contains the complete event, because a redacted event could not be verified. The
    /// event reveals when the person last changed any preference, and the resulting decisions. The
    /// caller therefore needs access to all purposes in the namespace.
    ///
    /// If the write changed nothing, the receipt is for an earlier event, which another principal
    /// may have written. Reading another principal's event requires the `audit` permission for the
    /// namespace.
    pub async fn receipt_for_write(
        &self,
        call: &Call,
        namespace: &Namespace,
        recorded: &Recorded,
        deadline: Instant,
    ) -> (Option<v1::Receipt>, String) {
        match self.authorized_receipt(call, namespace, recorded, deadline).await {
            Ok(receipt) => (Some(receipt), String::new()),
            Err(failure) => {
                let (revision, reason) = (recorded.revision, failure.info().reason);
                tracing::info!(
                    revision,
                    reason,
                    "the write succeeded, but the requested receipt is unavailable"
                );
                (None, reason.to_owned())
            }
        }
    }

    async fn authorized_receipt(
        &self,
        call: &Call,
        namespace: &Namespace,
        recorded: &Recorded,
        deadline: Instant,
    ) -> Result<v1::Receipt, Failure> {
        let audit = Requirement::over(Permission::Audit, Some(namespace));
        if !View::new(&call.caller, PREFERENCE_PERMISSIONS, Vec::new())
            .sees_all_purposes(Some(namespace))
        {
            return Err(PermissionDenied::new(call.caller.principal().clone(), &audit).into());
        }
        let until = deadline.min(Instant::now() + limits::RECEIPT_TIMEOUT);
        let receipt = self.make_receipt(recorded.revision, until).await?;
        if !recorded.changed {
            let event = Event::decode(&receipt.leaf).map_err(|_| Failure::Panicked)?;
            if event.principal != *call.caller.principal() {
                call.caller.authorize(&audit.into(), None)?;
            }
        }
        Ok(receipt)
    }

    async fn make_receipt(
        &self,
        revision: Revision,
        deadline: Instant,
    ) -> Result<v1::Receipt, Failure> {
        // Build the proof before choosing the signing key. In the opposite order, the key could be
        // retired between the two steps, and would then sign a checkpoint that includes the key's
        // own retirement event.
        let proven = self.parts().feed.prove(revision, deadline).await?;
        let (signer, checkpoint) =
            self.prepare_checkpoint(proven.size, proven.root, deadline).await?;
        receipt::create(&proven.leaf, &proven.proof, &checkpoint, &signer).map_err(|error| {
            tracing::error!(%error, revision, "cannot create a receipt");
            Failure::Panicked
        })
    }

    /// Returns this node's journal signer and an unsigned checkpoint.
    async fn prepare_checkpoint(
        &self,
        size: u64,
        root: [u8; 32],
        deadline: Instant,
    ) -> Result<(JournalSigner, Checkpoint), Failure> {
        let signer = self.authority().journal_signer(deadline).await;
        let signer = signer.ok_or(Failure::JournalKeyMissing)?;
        let checkpoint =
            Checkpoint { origin: signer.verifier_key().origin().to_owned(), size, root };
        Ok((signer, checkpoint))
    }
}
