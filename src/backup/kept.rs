//! Reading a backup: every event and the state, decrypted and verified.

use std::path::PathBuf;

use prost::Message as _;
use refrain_command::Failure;
use refrain_domain::Event;
use refrain_proof::merkle::{Peaks, leaf_hash};
use refrain_proto::v1::{BackupPart, StoredEvent};
use refrain_server::StoredState;
use sha2::{Digest as _, Sha256};

use super::{
    error::damaged,
    manifest::{Manifest, StateAt, journal_part, state_part},
    place::Place,
    sealed::Key,
};

/// An existing backup and the key that decrypts it.
#[derive(Debug)]
pub struct Source {
    /// A directory or an object store URL.
    pub location: String,
    pub key_file: PathBuf,
}

pub struct Kept {
    pub manifest: Manifest,
    place: Place,
    key: Key,
}

impl Source {
    pub(crate) async fn open(&self) -> Result<Kept, Failure> {
        let key = Key::read(&self.key_file)?;
        let place = Place::from(&self.location)?;
        let manifest = Manifest::read(&place).await?.ok_or_else(|| {
            Failure::usage(format!("no complete backup lies in {}", self.location))
                .advise("name the place that `refrain backup` was given; one that broke off has no manifest, and is none")
        })?;
        Ok(Kept {
            manifest,
            place,
            key,
        })
    }
}

impl Kept {
    async fn part(&self, name: &str) -> Result<BackupPart, Failure> {
        let sealed = self.place.get(name).await?;
        let sealed = sealed.ok_or_else(|| damaged(format!("{name} is missing")))?;
        let part = BackupPart::decode(&self.key.open(name, &sealed)?[..]);
        part.map_err(|error| damaged(format!("{name}: {error}")))
    }

    /// The state that lies there, once its hash confirms it.
    pub async fn state(&self) -> Result<StoredState, Failure> {
        let at = &self.manifest.state;
        let mut chunks = Vec::new();
        for part in 0..at.parts {
            let part = self.part(&state_part(at.revision, part)).await?;
            chunks.extend(part.chunks);
        }
        let state = StoredState::read(chunks);
        let state = state.map_err(|error| damaged(format!("its state: {error}")))?;
        self.confirm(&state)?;
        Ok(state)
    }

    /// Compares a state with what was recorded of it at its revision.
    pub fn confirm(&self, state: &StoredState) -> Result<(), Failure> {
        let Manifest {
            state: StateAt { hash, .. },
            cluster_id,
            key_fingerprint,
            ..
        } = &self.manifest;
        if state.ids().each_ref() == [hash, cluster_id, key_fingerprint] {
            return Ok(());
        }
        Err(damaged("its state is another one than its manifest says"))
    }

    /// Hands out every event in order, each with its bytes. What was handed out is confirmed once this has returned, by the journal's root.
    pub async fn events(
        &self,
        mut each: impl FnMut(&StoredEvent, Event) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let journal = &self.manifest.journal;
        let (mut revision, mut tree) = (0, Peaks::default());
        while revision < journal.revision {
            let name = journal_part(revision + 1);
            let part = self.part(&name).await?;
            if part.events.is_empty() {
                return Err(damaged(format!("{name} holds no event")));
            }
            for stored in &part.events {
                // What a backup wrote that broke off before its manifest.
                if revision == journal.revision {
                    break;
                }
                let event = Event::decode(&stored.leaf);
                let event = event.map_err(|error| damaged(format!("{name}: {error}")))?;
                tree.push(revision, leaf_hash(&stored.leaf));
                revision += 1;
                if revision == journal.full && tree.hashes() != journal.tree()?.hashes() {
                    return Err(damaged("its manifest does not fit its events"));
                }
                let evidence = (!stored.evidence.is_empty())
                    .then(|| <[u8; 32]>::from(Sha256::digest(&stored.evidence)));
                if event.revision != revision || evidence != event.evidence_sha256 {
                    return Err(damaged(format!(
                        "{name}: the event of revision {revision} does not fit"
                    )));
                }
                each(stored, event)?;
            }
        }
        if hex::encode(tree.root()) == journal.root {
            return Ok(());
        }
        Err(damaged("its events do not give the journal's root"))
    }
}
