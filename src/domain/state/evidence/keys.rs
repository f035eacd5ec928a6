//! The table of evidence keys, indexed by revision and by subject token, with a usage count for
//! each wrapping key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use refrain_proto::persisted::{self, Rotation, UsageSection};

use super::entry::EvidenceKeyEntry;
use crate::{
    encoding::{DecodeError, Stored},
    evidence::{WrappedKey, WrappingId},
    ids::Revision,
    limits,
    state::{
        push_bounded,
        registry::NamespaceId,
        sharded_map::ShardedMap,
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

/// The table of evidence keys. It is excluded from the state hash, because rewrapping a key changes
/// the table without producing an event.
#[derive(Debug, Clone, Default)]
pub struct EvidenceKeys {
    by_revision: ShardedMap<EvidenceKeyEntry, 16>,
    /// The [`index_key`] of each token of each entry.
    by_token: ShardedMap<(), 56>,
    /// The IDs to which entries refer. An unused one is replaced by the next new ID.
    wrapping_ids: Vec<WrappingId>,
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
    pub fn push(&mut self, revision: Revision, subject: (NamespaceId, &[Token]), key: WrappedKey) {
        for token in subject.1 {
            self.by_token.insert(index_key(*token, revision), ());
        }
        self.push_unindexed(revision, subject, key);
    }

    /// Inserts a key from a snapshot, after which [`Self::build_index`] is required. Returns
    /// `false` if `revision` is not greater than all stored revisions.
    pub fn push_unindexed(
        &mut self,
        revision: Revision,
        (namespace, tokens): (NamespaceId, &[Token]),
        WrappedKey { under, nonce, wrapped }: WrappedKey,
    ) -> bool {
        if self.by_revision.last_key() >= Some(revision) {
            return false;
        }
        let under = self.acquire(under);
        let entry = EvidenceKeyEntry { namespace, tokens: tokens.into(), under, nonce, wrapped };
        self.by_revision.insert(revision, entry);
        true
    }

    /// Indexes all keys in ascending order, which is much faster than one at a time.
    pub fn build_index(&mut self) {
        let mut keys = Vec::new();
        for (revision, entry) in self.by_revision.range(0) {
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

    pub fn key(&self, revision: Revision) -> Option<WrappedKey> {
        Some(self.key_of(self.get(revision)?))
    }

    fn key_of(&self, entry: &EvidenceKeyEntry) -> WrappedKey {
        let under = self.wrapping_ids[entry.under as usize];
        WrappedKey { under, nonce: entry.nonce, wrapped: entry.wrapped }
    }

    /// Iterates over the keys, starting at `revision`.
    pub fn iter_from(&self, revision: Revision) -> impl Iterator<Item = (Revision, WrappedKey)> {
        self.by_revision.range(revision).map(|(revision, entry)| (revision, self.key_of(entry)))
    }

    pub fn key_count(&self) -> u64 {
        self.by_wrapping_key.values().sum()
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

    /// Counts one more key that is wrapped by `id`, and returns the index of that ID.
    fn acquire(&mut self, id: WrappingId) -> u32 {
        *self.by_wrapping_key.entry(id).or_default() += 1;
        let ids = &mut self.wrapping_ids;
        let is_unused = |known: &WrappingId| !self.by_wrapping_key.contains_key(known);
        let found = ids.iter().position(|known| *known == id);
        let index = found.or_else(|| ids.iter().position(is_unused)).unwrap_or(ids.len());
        match ids.get_mut(index) {
            Some(slot) => *slot = id,
            None => ids.push(id),
        }
        u32::try_from(index).unwrap_or(u32::MAX)
    }

    /// Counts one key less that is wrapped by `id`.
    fn release(&mut self, id: WrappingId) {
        match self.by_wrapping_key.get_mut(&id) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.by_wrapping_key.remove(&id)),
        }
    }

    pub fn remove(&mut self, revision: Revision) {
        if let Some(entry) = self.by_revision.remove(revision) {
            self.release(self.key_of(&entry).under);
            for token in entry.tokens.iter() {
                self.by_token.remove(index_key(*token, revision));
            }
        }
    }

    pub fn replace(&mut self, revision: Revision, from: WrappingId, key: WrappedKey) {
        if self.key(revision).is_none_or(|old| old.under != from) {
            return;
        }
        self.release(from);
        let under = self.acquire(key.under);
        if let Some(entry) = self.by_revision.get_mut(revision) {
            (entry.under, entry.nonce, entry.wrapped) = (under, key.nonce, key.wrapped);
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
        let keys = self.by_revision.range(0).map(|(revision, entry)| persisted::KeptKey {
            revision,
            key: Some(self.key_of(entry).store()),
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
            keys.push(revision, (NamespaceId(namespace), &[subject[0].token]), WrappedKey::MISSING);
        }
        assert_eq!(keys.revisions_of(NamespaceId(0), &first), [1, 4]);
        keys.remove(1);
        assert_eq!(keys.revisions_of(NamespaceId(0), &first), [4]);
        assert_eq!(keys.revisions_of(NamespaceId(0), &similar), [2]);
    }

    #[test]
    fn rotations_keep_each_key_and_reuse_unused_wrapping_ids() {
        let key =
            |id| WrappedKey { under: WrappingId([id; 16]), nonce: [id; 24], wrapped: [id; 48] };
        let mut keys = EvidenceKeys::default();
        for (revision, id) in [(1, 0), (2, 1), (70_000, 1)] {
            keys.push(revision, (NamespaceId(0), &[]), key(id));
        }
        for id in 1..100 {
            keys.replace(2, key(id).under, key(id + 1));
            let expected = [(1, key(0)), (2, key(id + 1)), (70_000, key(id))];
            assert!(keys.iter_from(0).eq(expected));
            keys.replace(70_000, key(id).under, key(id + 1));
        }
        assert_eq!((keys.key_count(), keys.wrapping_ids.len()), (3, 3));
    }
}
