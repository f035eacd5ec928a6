//! The table of evidence keys, indexed by revision and by subject token, with a usage count for
//! each wrapping key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use refrain_proto::persisted::{self, Rotation, UsageSection};

use crate::{
    encoding::{DecodeError, Stored},
    evidence::{WrappedKey, WrappingId},
    ids::Revision,
    limits,
    state::{
        push_bounded,
        registry::NamespaceId,
        shared_map::SharedMap,
        snapshot::{append, unhashed_sections},
    },
    token::{SubjectToken, Token},
};

/// Size of a subject token in a snapshot, in bytes.
pub const TOKEN_BYTES: usize = 18;

/// The largest revision that a preference record can store.
const MAX_REVISION: Revision = (1 << 44) - 1;

/// Returns the first 20 bits of a token, followed by a revision.
///
/// Only an erasure searches by token. With 100 million tokens, it skips about 100 other entries.
fn index_key(token: Token, revision: Revision) -> u64 {
    let bits = u64::from_be_bytes(token.bytes.first_chunk().copied().unwrap_or_default());
    bits & !MAX_REVISION | revision
}

/// The wrapped key for one event's evidence, together with the event's subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvidenceKeyEntry {
    pub namespace: NamespaceId,
    pub tokens: Box<[Token]>,
    pub key: WrappedKey,
}

/// The table of evidence keys. It is excluded from the state hash, because rewrapping a key changes
/// the table without producing an event.
#[derive(Debug, Clone, Default)]
pub struct EvidenceKeys {
    by_revision: SharedMap<Revision, EvidenceKeyEntry>,
    /// The [`index_key`] of each token of each entry.
    by_token: SharedMap<u64, ()>,
    /// Number of evidence keys wrapped by each wrapping key. Entries are removed when they reach
    /// zero.
    pub by_wrapping_key: BTreeMap<WrappingId, u64>,
    /// For each node, the value of `stale` at the time the node's wrapping key was created.
    ///
    /// If `stale` has increased since then, the node must rotate its wrapping key. Rotation ensures
    /// that old copies of erased evidence keys can no longer be unwrapped.
    pub rotated: BTreeMap<u64, u64>,
    /// Destroyed wrapping keys, oldest first. A delayed command that still uses one of them is
    /// rejected.
    pub retired: VecDeque<WrappingId>,
    /// Revision of the last erasure, or 0 if there has been none.
    pub erased_at: Revision,
    /// A counter that is incremented whenever applying a command leaves the key of erased evidence
    /// in the Raft log. Each increment triggers a log purge and a rotation of the wrapping keys.
    pub stale: u64,
    /// Whether the Raft log may contain evidence that is missing from this table. This happens when
    /// a request with evidence is redundant or is rejected.
    ///
    /// The state does not track the subject of such evidence, so the next erasure increments
    /// `stale` regardless of whose evidence is erased.
    pub stray: bool,
}

impl EvidenceKeys {
    pub fn unload(&mut self) {
        (self.by_revision, self.by_token) = Default::default();
    }

    /// Inserts the key of a new event.
    pub fn push(&mut self, revision: Revision, entry: EvidenceKeyEntry) {
        for token in &entry.tokens {
            self.by_token.insert(index_key(*token, revision), ());
        }
        self.push_unindexed(revision, entry);
    }

    /// Inserts a key from a snapshot, after which [`Self::build_index`] is required. Returns
    /// `false` if `revision` is not greater than all stored revisions.
    pub fn push_unindexed(&mut self, revision: Revision, entry: EvidenceKeyEntry) -> bool {
        if self.by_revision.last_key() >= Some(revision) {
            return false;
        }
        self.adjust_count(entry.key.under, 1);
        self.by_revision.insert(revision, entry);
        true
    }

    /// Indexes all keys in ascending order, which is much faster than one at a time.
    pub fn build_index(&mut self) {
        let mut keys = Vec::new();
        for (revision, entry) in self.by_revision.iter() {
            keys.extend(entry.tokens.iter().map(|token| index_key(*token, revision)));
        }
        keys.sort_unstable();
        for key in keys {
            self.by_token.insert(key, ());
        }
    }

    pub fn get(&self, revision: Revision) -> Option<&EvidenceKeyEntry> {
        self.by_revision.get(revision)
    }

    /// Iterates over the keys, starting at `revision`.
    pub fn iter_from(
        &self,
        revision: Revision,
    ) -> impl Iterator<Item = (Revision, &EvidenceKeyEntry)> {
        self.by_revision.range(revision)
    }

    pub fn key_count(&self) -> u64 {
        self.by_revision.len() as u64
    }

    /// Returns the revisions of the subject's events that still have an evidence key, in ascending
    /// order.
    pub fn revisions_of(&self, namespace: NamespaceId, tokens: &[SubjectToken]) -> Vec<Revision> {
        let revisions_of_token = |subject: &SubjectToken| {
            let token = subject.token;
            let has_token = move |entry: &EvidenceKeyEntry| {
                entry.namespace == namespace && entry.tokens.contains(&token)
            };
            self.by_token
                .range(index_key(token, 0))
                .take_while(move |(key, ())| *key <= index_key(token, MAX_REVISION))
                .map(|(key, ())| key & MAX_REVISION)
                .filter(move |revision| self.get(*revision).is_some_and(has_token))
        };
        let revisions: BTreeSet<Revision> = tokens.iter().flat_map(revisions_of_token).collect();
        revisions.into_iter().collect()
    }

    pub fn count_wrapped_by(&self, id: WrappingId) -> u64 {
        self.by_wrapping_key.get(&id).copied().unwrap_or(0)
    }

    /// Adjusts the number of evidence keys that are wrapped by `id`.
    fn adjust_count(&mut self, id: WrappingId, delta: i64) {
        let count = self.by_wrapping_key.entry(id).or_default();
        *count = count.saturating_add_signed(delta);
        if *count == 0 {
            self.by_wrapping_key.remove(&id);
        }
    }

    pub fn remove(&mut self, revision: Revision) {
        if let Some(entry) = self.by_revision.remove(revision) {
            self.adjust_count(entry.key.under, -1);
            for token in &entry.tokens {
                self.by_token.remove(index_key(*token, revision));
            }
        }
    }

    pub fn replace(&mut self, revision: Revision, from: WrappingId, key: WrappedKey) {
        // Check first with a read-only lookup, because `get_mut` would trigger a copy-on-write if
        // the data is shared with a clone.
        if self.get(revision).is_some_and(|entry| entry.key.under == from)
            && let Some(entry) = self.by_revision.get_mut(revision)
        {
            entry.key = key;
            self.adjust_count(from, -1);
            self.adjust_count(key.under, 1);
        }
    }

    pub fn rotate(&mut self, node_id: u64, since: u64) {
        let last = self.rotated.entry(node_id).or_default();
        *last = since.max(*last);
        while self.rotated.len() > limits::ROTATIONS {
            // It is safe to evict the entry of a node that is still running. That node merely
            // rotates its wrapping key one extra time.
            let oldest = self.rotated.iter().min_by_key(|(id, at)| (**at, **id));
            if let Some(oldest) = oldest.map(|(id, _)| *id) {
                self.rotated.remove(&oldest);
            }
        }
    }

    pub fn retire(&mut self, id: WrappingId) {
        if !self.retired.contains(&id) {
            push_bounded(&mut self.retired, id, limits::RETIRED_WRAPPING_KEYS);
        }
    }

    /// Returns the total number of entries, which the snapshot trailer records to detect missing
    /// rows.
    pub fn count(&self) -> u64 {
        self.key_count() + (self.rotated.len() + self.retired.len()) as u64
    }

    pub fn sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let keys = self.by_revision.iter().map(|(revision, entry)| persisted::KeptKey {
            revision,
            key: Some(entry.key.store()),
            namespace: u32::from(entry.namespace.0),
            tokens: entry.tokens.iter().flat_map(|token| token.to_bytes()).collect(),
        });
        let rotations = self
            .rotated
            .iter()
            .map(|(node_id, since)| Rotation { node_id: *node_id, since: *since });
        let any = self.stale > 0 || self.stray || !self.retired.is_empty();
        let rest = any.then(|| UsageSection {
            retired_wrapping_keys: self.retired.iter().map(Stored::store).collect(),
            erased_at: self.erased_at,
            stale_evidence_keys: self.stale,
            stray_evidence: self.stray,
            ..UsageSection::default()
        });
        unhashed_sections(keys, |section| &mut section.evidence_keys)
            .chain(unhashed_sections(rotations, |section| &mut section.rotations))
            .chain(rest)
    }

    /// Restores the rotation and erasure state from a snapshot section. The caller restores the
    /// evidence keys.
    pub fn restore(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        for row in &section.rotations {
            append(&mut self.rotated, row.node_id, row.since)?;
        }
        for id in &section.retired_wrapping_keys {
            let id = Stored::load(id)?;
            if self.retired.contains(&id) {
                return Err(DecodeError::Damaged("duplicate retired wrapping key"));
            }
            self.retired.push_back(id);
        }
        if self.rotated.len() > limits::ROTATIONS
            || self.retired.len() > limits::RETIRED_WRAPPING_KEYS
        {
            return Err(DecodeError::Damaged("too many wrapping keys"));
        }
        self.erased_at = self.erased_at.max(section.erased_at);
        self.stale = self.stale.max(section.stale_evidence_keys);
        self.stray |= section.stray_evidence;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::subjects;

    #[test]
    fn search_by_token_skips_entries_with_the_same_prefix() {
        let [first, mut similar] = [subjects(&[1]), subjects(&[1])];
        similar[0].token.bytes[15] ^= 1;
        let mut keys = EvidenceKeys::default();
        let entries = [(0, &first), (0, &similar), (1, &first), (0, &first)];
        for (revision, (namespace, subject)) in (1..).zip(entries) {
            let (namespace, tokens) = (NamespaceId(namespace), [subject[0].token].into());
            keys.push(revision, EvidenceKeyEntry { namespace, tokens, key: WrappedKey::MISSING });
        }
        assert_eq!(keys.revisions_of(NamespaceId(0), &first), [1, 4]);
        keys.remove(1);
        assert_eq!(keys.revisions_of(NamespaceId(0), &first), [4]);
        assert_eq!(keys.revisions_of(NamespaceId(0), &similar), [2]);
    }
}
