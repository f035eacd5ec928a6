//! Decrypts evidence and exports evidence keys. Both operations are audited: the access must be
//! recorded as an event before any data is returned.

use std::sync::Arc;

use futures::future::BoxFuture;
use refrain_base::off_thread;
use refrain_domain::{
    Body, CommandOutcome, DataKey, Detail, Event, EventKind, Evidence, ExportEvidenceKeys,
    Principal, Proposal, Revision, Sealer, State, WrappedKey,
};
use refrain_proto::{
    peer::OpenEvidenceRequest,
    v1::{EvidenceKey, ExportEvidenceKeysRequest, ExportEvidenceKeysResponse},
};
use refrain_storage::journal::{Entry, JournalError};
use tokio::time::{Instant, timeout_at};

use crate::core::Core;
use crate::errors::{Unavailable, WriteError};
use crate::limits::{DESCRIBE_TIMEOUT, EXPORT_RECORD_MS, EXPORTED_KEYS};

/// Unwraps a data key. Returns `None` if its wrapping key is not among `held`.
fn unwrap_key(held: &[Sealer], revision: Revision, key: &WrappedKey) -> Option<DataKey> {
    let wrapping = held.iter().find(|wrapping| wrapping.id() == key.under)?;
    let unwrapped = wrapping.unwrap_key(key);
    let damaged = |error: &_| tracing::error!(%error, revision, "an evidence key is damaged");
    unwrapped.inspect_err(damaged).ok()
}

impl Core {
    /// Decrypts the evidence requested by the `EvidenceRead` audit event at revision `read_at`.
    /// Returns `None` if the evidence has since been erased.
    ///
    /// If this node does not have the wrapping key, the request is forwarded to the other members.
    pub fn open_evidence(
        &self,
        read_at: Revision,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Option<Evidence>, Unavailable>> {
        Box::pin(async move {
            let local = self.open_own_evidence(read_at, deadline).await;
            if !matches!(local, Err(Unavailable::EvidenceKeyUnavailable | Unavailable::Replaying)) {
                return local;
            }
            for (id, peer, _) in self.other_members() {
                let Ok(mut client) = self.peers.client(&peer.peer_address) else {
                    continue;
                };
                let request = OpenEvidenceRequest { envelope: self.peers.envelope(id), read_at };
                let until = deadline.min(Instant::now() + DESCRIBE_TIMEOUT);
                if let Ok(Ok(reply)) = timeout_at(until, client.open_evidence(request)).await {
                    let opened = reply.into_inner().evidence.map(|bytes| Evidence::decode(&bytes));
                    return opened.transpose().map_err(|_| Unavailable::EvidenceKeyUnavailable);
                }
            }
            local
        })
    }

    /// Like [`Self::open_evidence`], but uses only this node's keys.
    pub async fn open_own_evidence(
        &self,
        read_at: Revision,
        deadline: Instant,
    ) -> Result<Option<Evidence>, Unavailable> {
        // A linearizable read ensures that every acknowledged erasure is visible.
        self.read(deadline).await?;
        let event = self.event_at(read_at).await?;
        let Some(Detail::EvidenceRead(read)) = event.map(|event| event.detail) else {
            return Ok(None);
        };
        let revision = read.revision;
        let found = |state: &State| Some((state.evidence_key(revision)?, self.held_keys()));
        let Some((key, held)) = self.with_loaded_state(found)? else {
            return Ok(None);
        };
        let key = unwrap_key(&held, revision, &key).ok_or(Unavailable::EvidenceKeyUnavailable)?;
        let sealed = self.entry_at(revision).await?.and_then(|entry| entry.evidence);
        let opened = sealed.and_then(|bytes| Evidence::decrypt(&bytes, &key).ok());
        opened.map(Some).ok_or_else(|| {
            tracing::error!(revision, "evidence is damaged and cannot be decrypted");
            Unavailable::StorageFailed
        })
    }

    /// Returns the first page of the requested evidence keys. If there are any, or if the token key
    /// is requested, first records the export in an audit event. This step is skipped if
    /// `recorded_at` is the revision of a recent audit event for an export by the same principal.
    pub async fn export_evidence_keys(
        self: &Arc<Self>,
        principal: &Principal,
        request: ExportEvidenceKeysRequest,
        deadline: Instant,
    ) -> Result<ExportEvidenceKeysResponse, WriteError> {
        let ExportEvidenceKeysRequest { from_revision, to_revision, recorded_at, .. } = request;
        let revisions = from_revision..=to_revision;
        let now = self.read(deadline).await.map_err(WriteError::not_applied)?;
        let mut page = ExportEvidenceKeysResponse {
            to_revision: *revisions.end(),
            recorded_at,
            ..ExportEvidenceKeysResponse::default()
        };
        let in_range = |state: &State, limit| -> Vec<(Revision, WrappedKey)> {
            let keys = state.evidence_keys(*revisions.start());
            let keys = keys.take_while(|(revision, _)| revisions.contains(revision));
            keys.take(limit).collect()
        };
        if self
            .with_loaded_state(|state| in_range(state, 1))
            .map_err(WriteError::not_applied)?
            .is_empty()
            && !request.with_token_key
        {
            return Ok(page);
        }
        // Ignore a failure to read the earlier event. At worst, the export is recorded a second
        // time.
        let earlier = self.event_at(recorded_at).await.ok().flatten();
        if !earlier.is_some_and(|event| {
            event.kind == EventKind::EvidenceKeysExported
                && event.principal == *principal
                && now.0 < event.received_at.0.saturating_add(EXPORT_RECORD_MS)
        }) {
            page.recorded_at = self.record_export(principal, deadline).await?;
        }
        let missing = self.missing_keys();
        let first = self.with_state(|state| in_range(state, EXPORTED_KEYS));
        if first.iter().any(|(_, key)| missing.contains(&key.under))
            && let Ok(Err(error)) = timeout_at(deadline, self.fetch_keys()).await
        {
            tracing::error!(%error, "cannot store a wrapping key fetched from a peer");
        }
        let (keys, held) = self
            .with_loaded_state(|state| (in_range(state, EXPORTED_KEYS), self.held_keys()))
            .map_err(WriteError::not_applied)?;
        if let Some((last, _)) = keys.last().filter(|_| keys.len() == EXPORTED_KEYS) {
            page.to_revision = *last;
        }
        for (revision, key) in keys {
            match unwrap_key(&held, revision, &key) {
                Some(key) => page.keys.push(EvidenceKey { revision, key: key.to_vec() }),
                None if self.with_state(|state| state.is_abandoned(key.under)) => {
                    page.abandoned += 1;
                }
                None => page.unavailable += 1,
            }
        }
        Ok(page)
    }

    async fn record_export(
        &self,
        principal: &Principal,
        deadline: Instant,
    ) -> Result<Revision, WriteError> {
        let proposal = Proposal {
            principal: principal.clone(),
            body: Body::ExportEvidenceKeys(ExportEvidenceKeys {
                request_id: self.new_request_id(),
            }),
        };
        match self.write(proposal, deadline).await? {
            CommandOutcome::Registry { revision, .. } => Ok(revision),
            _ => Err(WriteError::unknown(Unavailable::StorageFailed)),
        }
    }

    async fn event_at(&self, revision: Revision) -> Result<Option<Event>, Unavailable> {
        let entry = self.entry_at(revision).await?;
        Ok(entry.and_then(|entry| Event::decode(&entry.leaf).ok()))
    }

    async fn entry_at(&self, revision: Revision) -> Result<Option<Entry>, Unavailable> {
        let journal = self.journal();
        if !(1..=journal.size()).contains(&revision) {
            return Ok(None);
        }
        let read = off_thread(move || journal.entries(revision)).await;
        match read {
            Ok(Ok(entries)) => Ok(entries.into_iter().next()),
            Ok(Err(JournalError::Missing { .. })) => Err(Unavailable::Replaying),
            _ => Err(Unavailable::StorageFailed),
        }
    }
}
