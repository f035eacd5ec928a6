//! The keys that encrypt evidence. The keys are stored separately from the encrypted evidence in
//! the journal. Evidence can therefore be erased by destroying its key, without modifying the
//! journal.

mod entry;
mod keys;

use std::collections::BTreeMap;

use entry::EvidenceKeyEntry;
use keys::TOKEN_BYTES;
use refrain_proto::persisted::UsageSection;

use super::State;
use super::apply::Apply;
use super::registry::NamespaceId;
use crate::{
    encoding::{DecodeError, Stored},
    erasure::{EraseEvidence, ErasedEvidence, RewrapEvidence, RotateWrappingKey},
    event::{Detail, Event, EventKind},
    evidence::{WrappedKey, WrappingId},
    evidence_access::{EvidenceRead, ReadEvidence},
    feature::Feature,
    ids::Revision,
    limits,
    outcome::{CommandOutcome, Reply},
    rejection::Rejection,
    token::Token,
};

pub use keys::EvidenceKeys;

impl State {
    /// Returns whether the evidence under a wrapping key is known to be lost for good.
    pub fn is_abandoned(&self, id: WrappingId) -> bool {
        id == WrappedKey::MISSING.under || self.is_retired(id)
    }

    /// Returns the revision of the last erasure, or 0 if there has been none.
    #[cfg(any(test, feature = "test-util"))]
    pub fn evidence_erased_at(&self) -> Revision {
        self.evidence.erased_at
    }

    /// Returns a counter that increases whenever applying a command means that the Raft log
    /// contains a decryption key for erased evidence. After each increase, the log must be purged
    /// up to that command.
    pub fn stale_evidence_keys(&self) -> u64 {
        self.evidence.stale
    }

    /// Returns whether a node must rotate its wrapping key. Rotation is required if evidence was
    /// erased after that key was created.
    pub fn must_rotate(&self, node_id: u64) -> bool {
        self.evidence.rotated.get(&node_id).copied().unwrap_or(0) < self.evidence.stale
    }

    /// Returns the wrapping keys that are in use, each with the number of evidence keys that it
    /// wraps.
    pub fn wrapping_keys(&self) -> &BTreeMap<WrappingId, u64> {
        &self.evidence.by_wrapping_key
    }

    /// Iterates over the evidence keys, starting at revision `from`.
    pub fn evidence_keys(&self, from: Revision) -> impl Iterator<Item = (Revision, WrappedKey)> {
        self.evidence.iter_from(from)
    }

    /// Replaces the key of an event's evidence during a restore. Erased evidence stays erased.
    pub fn replace_evidence_key(&mut self, revision: Revision, key: WrappedKey) {
        if let Some(before) = self.evidence_key(revision) {
            self.evidence.replace(revision, before.under, key);
        }
    }

    /// Returns the number of evidence records that still have a key.
    pub fn evidence_key_count(&self) -> u64 {
        self.evidence.key_count()
    }

    /// Returns the key of an event's evidence, or `None` if the event has no evidence or the
    /// evidence was erased.
    pub fn evidence_key(&self, revision: Revision) -> Option<WrappedKey> {
        self.evidence.key(revision)
    }

    /// Returns a page of the evidence keys that are wrapped by `id`, starting at revision `from`.
    ///
    /// Also returns the revision at which the next page starts, or `None` if the scan is complete.
    pub fn evidence_keys_wrapped_by(
        &self,
        id: WrappingId,
        from: Revision,
    ) -> (Vec<(Revision, WrappedKey)>, Option<Revision>) {
        let mut found = Vec::new();
        if self.evidence.count_wrapped_by(id) == 0 {
            return (found, None);
        }
        for ((revision, key), count) in self.evidence.iter_from(from).zip(1..) {
            if key.under == id {
                found.push((revision, key));
            }
            if found.len() == limits::REWRAPPED_KEYS || count == limits::KEY_SCAN_BATCH {
                return (found, Some(revision + 1));
            }
        }
        (found, None)
    }

    /// Returns whether a wrapping key has been retired.
    pub fn is_retired(&self, id: WrappingId) -> bool {
        self.evidence.retired.contains(&id)
    }

    pub(super) fn evidence_key_limit(&self) -> u64 {
        if self.supports(Feature::UnlimitedEvidence) {
            limits::MAX_EVIDENCE_KEYS
        } else {
            limits::MAX_LEGACY_EVIDENCE_KEYS
        }
    }

    /// Rejects new evidence if the key table is full. Also rejects evidence whose wrapping key was
    /// retired while the request was in flight.
    pub fn check_evidence(&self, key: Option<&WrappedKey>) -> Result<(), Rejection> {
        match key {
            Some(key) if self.is_retired(key.under) => Err(Rejection::EvidenceOutdated),
            Some(_) if self.evidence_key_count() >= self.evidence_key_limit() => {
                Err(Rejection::EvidenceFull { limit: self.evidence_key_limit() })
            }
            _ => Ok(()),
        }
    }

    pub fn insert_evidence_key(&mut self, event: &Event, namespace: NamespaceId, key: WrappedKey) {
        let tokens: Vec<_> = event.tokens.iter().map(|one| one.subject.token).collect();
        self.evidence.push(event.revision, (namespace, &tokens), key);
    }

    /// Records that a request's evidence was not stored, because the request was redundant or was
    /// rejected. The Raft log still contains the evidence and its key, so a later erasure must
    /// purge the log.
    pub fn note_stray_evidence(&mut self, reply: &Reply) {
        match reply {
            // The request duplicates an earlier opt-in whose evidence has been erased. The
            // duplicate has put the evidence and its key back into the Raft log, so the log must be
            // purged again.
            Ok(CommandOutcome::Preference(recorded))
                if self.evidence.get(recorded.revision).is_none() =>
            {
                self.evidence.stale += 1;
            }
            _ => self.evidence.stray = true,
        }
    }

    pub fn restore_evidence(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        for row in &section.evidence_keys {
            let (tokens, rest) = row.tokens.as_chunks::<TOKEN_BYTES>();
            let tokens: Vec<_> = tokens.iter().map(|token| Token::from_bytes(*token)).collect();
            let namespace = NamespaceId::stored(row.namespace)?;
            let key = Stored::load(&row.key)?;
            let valid = rest.is_empty()
                && self.namespaces.name(namespace).is_some()
                && row.revision <= self.revision;
            if !valid || !self.evidence.push_unindexed(row.revision, (namespace, &tokens), key) {
                return Err(DecodeError::Damaged("invalid evidence key"));
            }
        }
        self.evidence.restore(section)
    }
}

impl Apply<'_> {
    pub fn erase_evidence(&mut self, erase: &EraseEvidence) -> Reply {
        let namespace = self.state.namespaces.id(&erase.namespace)?;
        let evidence = &mut self.state.evidence;
        let mut revisions = evidence.revisions_of(namespace, &erase.tokens);
        let remaining = revisions.len().saturating_sub(limits::MAX_ERASURES_PER_REQUEST) as u64;
        revisions.truncate(limits::MAX_ERASURES_PER_REQUEST);
        // The Raft log may contain evidence from redundant or rejected requests, and that evidence
        // could belong to this subject. If the log has such evidence, trigger a log purge and key
        // rotation even if the state has no evidence to erase.
        if std::mem::take(&mut evidence.stray) || !revisions.is_empty() {
            evidence.stale += 1;
        }
        let mut event_id = None;
        if !revisions.is_empty() {
            let detail = Detail::ErasedEvidence(Box::new(ErasedEvidence {
                tokens: erase.tokens.clone(),
                revisions: revisions.clone(),
            }));
            event_id = Some(self.record(Event {
                namespace: Some(erase.namespace.clone()),
                ..self.event(EventKind::EvidenceErased, detail)
            })?);
            for revision in &revisions {
                self.state.evidence.remove(*revision);
            }
            self.state.evidence.erased_at = self.state.revision;
        }
        Ok(CommandOutcome::Erased {
            event_id,
            revision: self.state.revision,
            erased: revisions.len() as u64,
            remaining,
        })
    }

    /// Records an audit event when an event's evidence is read. Nodes decrypt the evidence only
    /// after the audit event is committed.
    pub fn read_evidence(&mut self, read: &ReadEvidence) -> Reply {
        let namespace = self.state.namespaces.id(&read.namespace)?;
        let entry = self.state.evidence.get(read.revision);
        let belongs_to_subject = |entry: &EvidenceKeyEntry| {
            let mut named = read.tokens.iter();
            entry.namespace == namespace
                && named.any(|subject| entry.tokens.contains(&subject.token))
        };
        if !entry.is_some_and(belongs_to_subject) {
            return Err(Rejection::EvidenceUnknown);
        }
        let detail = Detail::EvidenceRead(Box::new(EvidenceRead {
            tokens: read.tokens.clone(),
            revision: read.revision,
            reason: read.reason.clone(),
        }));
        self.record_and_reply(Some(Event {
            namespace: Some(read.namespace.clone()),
            ..self.event(EventKind::EvidenceRead, detail)
        }))
    }

    pub fn record_key_export(&mut self) -> Reply {
        let event = self.event(EventKind::EvidenceKeysExported, Detail::None);
        self.record_and_reply(Some(event))
    }

    pub fn rewrap_evidence(&mut self, rewrap: &RewrapEvidence) -> CommandOutcome {
        let checks_target = self.state.supports(Feature::KeyReplication);
        let evidence = &mut self.state.evidence;
        let mut erased = false;
        for (revision, key) in &rewrap.keys {
            erased |= evidence.get(*revision).is_none();
            // A delayed command must not rewrap evidence keys with a wrapping key that has been
            // destroyed.
            if !(checks_target && evidence.retired.contains(&key.under)) {
                evidence.replace(*revision, rewrap.from, *key);
            }
        }
        // If the evidence was erased while this command was in flight, the command has added a new
        // copy of the erased key to the Raft log. Trigger another cleanup to remove that copy.
        evidence.stale += u64::from(erased);
        self.done()
    }

    pub fn rotate_wrapping_key(&mut self, rotate: &RotateWrappingKey) -> CommandOutcome {
        let evidence = &mut self.state.evidence;
        let remaining: u64 = rotate.retired.iter().map(|id| evidence.count_wrapped_by(*id)).sum();
        let abandoned = rotate.abandoned.iter().filter(|revision| {
            evidence.key(**revision).is_some_and(|key| rotate.retired.contains(&key.under))
        });
        if abandoned.count() as u64 == remaining {
            for id in &rotate.retired {
                evidence.retire(*id);
            }
            evidence.rotate(rotate.node_id, rotate.since);
        }
        self.done()
    }
}
