//! Opening evidence: only the node that has sealed it can, and it does so once an event says who reads it.

use refrain_domain::{Detail, Event, Evidence, Revision, WrappedKey};
use refrain_proto::peer::OpenEvidenceRequest;
use refrain_storage::{
    journal::{Entry, JournalError},
    off_thread,
};
use tokio::time::{Instant, timeout_at};

use super::core::Core;
use super::errors::Unavailable;

impl Core {
    /// The evidence that is read according to the event of a revision; none if it was erased since.
    pub async fn open_evidence(
        &self,
        read_at: Revision,
        deadline: Instant,
    ) -> Result<Option<Evidence>, Unavailable> {
        let Some((revision, key)) = self.evidence_to_read(read_at, deadline).await? else {
            return Ok(None);
        };
        let sealed_by = key.under.node_id();
        if sealed_by == self.node_id() {
            return self.unseal(revision, &key).await.map(Some);
        }
        let away = Unavailable::SealerAway;
        let others = self.others();
        let peer = others.iter().find(|(id, ..)| *id == sealed_by);
        let (_, peer, _) = peer.ok_or(away)?;
        let client = self.peers.client(&peer.peer_address);
        let mut client = client.map_err(|_| away)?;
        let request = OpenEvidenceRequest {
            envelope: self.peers.envelope(sealed_by),
            read_at,
        };
        let answer = timeout_at(deadline, client.open_evidence(request)).await;
        let answer = answer.map_err(|_| away)?.map_err(|status| {
            tracing::warn!(%status, "a node did not open the evidence that it has sealed");
            away
        })?;
        let opened = answer.into_inner().evidence;
        let opened = opened.map(|bytes| Evidence::decode(&bytes));
        opened.transpose().map_err(|_| away)
    }

    /// The same for another node, which asks because this one has sealed it.
    pub async fn open_own_evidence(
        &self,
        read_at: Revision,
        deadline: Instant,
    ) -> Result<Option<Evidence>, Unavailable> {
        match self.evidence_to_read(read_at, deadline).await? {
            Some((revision, key)) => self.unseal(revision, &key).await.map(Some),
            None => Ok(None),
        }
    }

    /// Which evidence is read according to an event, and its key; none if there is no such event, or the key was erased by now.
    async fn evidence_to_read(
        &self,
        read_at: Revision,
        deadline: Instant,
    ) -> Result<Option<(Revision, WrappedKey)>, Unavailable> {
        // An erasure that was acknowledged counts.
        self.read(deadline).await?;
        let said = self.kept_entry(read_at).await?;
        let event = said.and_then(|entry| Event::decode(&entry.leaf).ok());
        let Some(Detail::EvidenceRead(read)) = event.map(|it| it.detail) else {
            return Ok(None);
        };
        let key = self.with_state(|state| state.evidence_key(read.revision));
        Ok(key.map(|key| (read.revision, key)))
    }

    async fn unseal(&self, revision: Revision, key: &WrappedKey) -> Result<Evidence, Unavailable> {
        let held = self.wrapping_keys.all().into_iter();
        let mut held = held.map(|(_, key)| key.sealer);
        let sealer = held.find(|it| it.id() == key.under);
        let sealer = sealer.ok_or(Unavailable::SealerAway)?;
        let entry = self.kept_entry(revision).await?;
        let kept = entry.and_then(|entry| entry.evidence);
        let opened = kept.map(|bytes| sealer.unseal(&bytes, key));
        opened.and_then(Result::ok).ok_or_else(|| {
            tracing::error!(revision, "evidence is damaged: it cannot be opened");
            Unavailable::StorageFailed
        })
    }

    async fn kept_entry(&self, revision: Revision) -> Result<Option<Entry>, Unavailable> {
        let journal = self.journal();
        let read = off_thread(move || journal.entries(revision)).await;
        match read {
            Ok(Ok(entries)) => Ok(entries.into_iter().next()),
            Ok(Err(JournalError::Missing { .. })) => Err(Unavailable::Replaying),
            _ => Err(Unavailable::StorageFailed),
        }
    }
}
