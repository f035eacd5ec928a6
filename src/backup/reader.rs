//! Reads, decrypts and verifies the events, state and evidence keys of a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use prost::Message as _;
use refrain_base::redact;
use refrain_command::{CommandError, exit};
use refrain_config::Secret;
use refrain_domain::{DataKey, Detail, Event, TokenKey};
use refrain_proof::{
    merkle::Peaks,
    tiles::{entry_hash, is_marker},
};
use refrain_proto::v1::{BackupPart, StoredEvent};
use refrain_server::StoredState;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{
    archive::Index,
    encryption::BackupKey,
    error::damaged,
    location::BackupLocation,
    manifest::{JOURNAL, KEYS, Manifest, StateInfo, first_revision, segment},
};

/// Maximum number of states that are read while a concurrent backup keeps replacing them.
const OPEN_ATTEMPTS: usize = 5;

/// Location of an existing backup and the key that decrypts it.
#[derive(Debug)]
pub struct BackupSource {
    /// Directory path or object store URL.
    pub location: String,
    pub key_file: PathBuf,
}

pub struct BackupReader {
    pub manifest: Manifest,
    location: BackupLocation,
    key: BackupKey,
}

impl BackupSource {
    /// Opens the backup and reads its latest state. Starts over if a concurrent backup replaces
    /// that state.
    pub(crate) async fn open(&self) -> Result<(BackupReader, StoredState), CommandError> {
        for _ in 0..OPEN_ATTEMPTS {
            let key = BackupKey::read(&self.key_file)?;
            let location = BackupLocation::open_for_read(&self.location)?;
            let manifest = Manifest::read(&location).await?.ok_or_else(|| self.not_found())?;
            let reader = BackupReader { manifest, location, key };
            if let Some(state) = reader.state(&reader.manifest.state).await? {
                return Ok((reader, state));
            }
        }
        Err(replaced())
    }

    fn not_found(&self) -> CommandError {
        let is_url = self.location.contains("://");
        let location = if is_url { redact::url(&self.location) } else { self.location.clone() };
        CommandError::usage(format!("no complete backup found in {location}")).advise(
            "use the destination that was passed to `refrain backup`; a destination is \
             unreadable until its first backup has completed",
        )
    }
}

fn replaced() -> CommandError {
    CommandError::unavailable("another backup run replaced the state while it was being read")
        .advise("try again, or pause the scheduled backups meanwhile")
}

impl BackupReader {
    /// Returns the token key, if the node generated it.
    pub fn token_key(&self) -> Result<Option<Secret>, CommandError> {
        let Some(encrypted) = &self.manifest.token_key else {
            return Ok(None);
        };
        let invalid = || damaged("the token key in the manifest is invalid");
        let encrypted = hex::decode(encrypted).map_err(|_| invalid())?;
        let key = Zeroizing::new(self.key.decrypt("the token key", &encrypted)?);
        let key = Secret::new(key[..].try_into().map_err(|_| invalid())?);
        if self.is_token_key(&key) { Ok(Some(key)) } else { Err(invalid()) }
    }

    pub fn is_token_key(&self, key: &Secret) -> bool {
        hex::encode(TokenKey::new(*key.expose()).fingerprint().0) == self.manifest.key_fingerprint
    }

    async fn part(&self, name: &str) -> Result<Option<BackupPart>, CommandError> {
        let Some(ciphertext) = self.location.get(name).await? else {
            return Ok(None);
        };
        let part = BackupPart::decode(&Zeroizing::new(self.key.decrypt(name, &ciphertext)?)[..]);
        part.map(Some).map_err(|error| damaged(format!("{name}: {error}")))
    }

    /// Returns the name of the segment that contains `revision`, and the segment's events starting
    /// at that revision.
    async fn events_from(&self, revision: u64) -> Result<(String, Vec<StoredEvent>), CommandError> {
        let name = segment(JOURNAL, revision);
        if let Some(part) = self.part(&name).await? {
            return Ok((name, part.events));
        }
        // The segment does not exist. A concurrent `--follow` backup may have merged it into an
        // earlier segment, so look for the events there.
        let listed = self.location.list(JOURNAL).await?;
        let firsts = listed.iter().filter_map(|(name, _)| first_revision(name));
        if let Some(first) = firsts.filter(|first| *first < revision).max()
            && let Some(part) = self.part(&segment(JOURNAL, first)).await?
            && let Some(events) = usize::try_from(revision - first)
                .ok()
                .and_then(|skipped| part.events.get(skipped..))
            && !events.is_empty()
        {
            return Ok((segment(JOURNAL, first), events.to_vec()));
        }
        Err(damaged(format!("{name} is missing")))
    }

    /// Returns the evidence keys by revision, along with an error for each damaged or missing key
    /// segment.
    pub async fn evidence_keys(
        &self,
    ) -> Result<(BTreeMap<u64, DataKey>, Vec<CommandError>), CommandError> {
        let listed = self.location.list(KEYS).await?.into_iter().map(|(name, _)| name);
        let indexed = Index::read(&self.location).await?;
        let is_current = indexed.revision == self.manifest.journal.revision;
        let indexed =
            indexed.objects.into_keys().filter(|name| is_current && name.starts_with(KEYS));
        let indexed: BTreeSet<String> = indexed.collect();
        let names: BTreeSet<String> = listed.chain(indexed.iter().cloned()).collect();
        let (mut keys, mut failures) = (BTreeMap::new(), Vec::new());
        // Read the segments from newest to oldest. A concurrent `--follow` backup may merge a
        // segment into an older one and then delete it. With this order, the deleted segment's keys
        // are still found when the older segment is read.
        for name in names.iter().rev().filter(|name| first_revision(name).is_some()) {
            match self.part(name).await {
                Ok(Some(part)) => keys.extend(part.keys.into_iter().filter_map(|key| {
                    Some((key.revision, DataKey::new(Zeroizing::new(key.key)[..].try_into().ok()?)))
                })),
                Ok(None) if indexed.contains(name) && self.is_unchanged(name).await? => {
                    failures.push(damaged(format!("{name} is missing")));
                }
                Ok(None) => {}
                Err(failure) if failure.status == exit::DATA => failures.push(failure),
                Err(failure) => return Err(failure),
            }
        }
        Ok((keys, failures))
    }

    /// Returns whether the backup still has the same manifest, and its index still has an object.
    async fn is_unchanged(&self, name: &str) -> Result<bool, CommandError> {
        Ok(Index::read(&self.location).await?.objects.contains_key(name)
            && Manifest::read(&self.location).await?.as_ref() == Some(&self.manifest))
    }

    /// Returns the earliest state from which the events can be replayed.
    pub async fn base(&self) -> Result<StoredState, CommandError> {
        match &self.manifest.base {
            Some(base) => self.state(base).await?.ok_or_else(replaced),
            None => Ok(StoredState::default()),
        }
    }

    /// Reads a stored state and verifies it against the manifest. Returns `None` if a concurrent
    /// backup has replaced it.
    async fn state(&self, info: &StateInfo) -> Result<Option<StoredState>, CommandError> {
        let state = self.read_state(info).await;
        if state.as_ref().is_err_and(|error| error.status == exit::DATA)
            && let Some(latest) = Manifest::read(&self.location).await?
            && latest.state != *info
            && latest.base.as_ref() != Some(info)
        {
            return Ok(None);
        }
        state.map(Some)
    }

    async fn read_state(&self, info: &StateInfo) -> Result<StoredState, CommandError> {
        let mut chunks = Vec::new();
        for name in info.names() {
            let part = self.part(&name).await?;
            chunks.extend(part.ok_or_else(|| damaged(format!("{name} is missing")))?.chunks);
        }
        let state = StoredState::read(chunks);
        let state =
            state.map_err(|error| damaged(format!("cannot decode the state snapshot: {error}")))?;
        self.verify_state(&state, info)?;
        Ok(state)
    }

    /// Verifies that the hash, cluster ID and token key fingerprint of `state` match the manifest.
    pub fn verify_state(&self, state: &StoredState, info: &StateInfo) -> Result<(), CommandError> {
        let Manifest { cluster_id, key_fingerprint, .. } = &self.manifest;
        if state.ids().each_ref() == [&info.hash, cluster_id, key_fingerprint] {
            return Ok(());
        }
        Err(damaged("the state snapshot does not match the manifest"))
    }

    /// Calls `visit` for every event in order, passing both its stored and its decoded form.
    /// A removed event has no decoded form, and must not follow `start`, the revision of the state
    /// to which the caller applies the events.
    ///
    /// The Merkle root is checked last, so the events must not be trusted until this function
    /// returns `Ok`.
    pub async fn events(
        &self,
        start: u64,
        mut visit: impl FnMut(&StoredEvent, Option<Event>) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let journal = &self.manifest.journal;
        let (mut revision, mut tree) = (0, Peaks::default());
        let mut unauthorized = BTreeSet::new();
        while revision < journal.revision {
            let (name, events) = self.events_from(revision + 1).await?;
            if events.is_empty() {
                return Err(damaged(format!("{name} contains no events")));
            }
            for stored in &events {
                // Ignore events after the manifest's revision. They were written by a backup run
                // that was interrupted before it could update the manifest.
                if revision == journal.revision {
                    break;
                }
                tree.push(revision, entry_hash(&stored.leaf));
                revision += 1;
                if revision == journal.full && tree.hashes() != journal.tree()?.hashes() {
                    return Err(damaged("the events do not match the manifest"));
                }
                if is_marker(&stored.leaf) {
                    if revision > start {
                        return Err(damaged(format!(
                            "{name}: event {revision} was removed, but the backup has no base state \
                             that follows it; run the backup again"
                        )));
                    }
                    unauthorized.insert(revision);
                    visit(stored, None)?;
                    continue;
                }
                let event = Event::decode(&stored.leaf);
                let event = event.map_err(|error| damaged(format!("{name}: {error}")))?;
                if let Detail::Removal(removal) = &event.detail
                    && revision <= start
                {
                    for revision in &removal.revisions {
                        unauthorized.remove(revision);
                    }
                }
                let evidence = (!stored.evidence.is_empty())
                    .then(|| <[u8; 32]>::from(Sha256::digest(&stored.evidence)));
                if event.revision != revision || evidence != event.evidence_sha256 {
                    return Err(damaged(format!(
                        "{name}: event {revision} has an unexpected revision number or evidence \
                         hash"
                    )));
                }
                visit(stored, Some(event))?;
            }
        }
        if let Some(revision) = unauthorized.first() {
            return Err(damaged(format!("event {revision} was removed without authorization")));
        }
        if hex::encode(tree.root()) == journal.root {
            return Ok(());
        }
        Err(damaged("the events do not match the journal's Merkle root"))
    }
}
