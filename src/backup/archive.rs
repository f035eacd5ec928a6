//! Encrypted objects at a backup destination, and their index.
//!
//! The index lets a backup run detect missing and damaged objects without the decryption key.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use refrain_command::CommandError;
use refrain_proto::v1::BackupPart;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::{
    encryption::Recipients,
    location::BackupLocation,
    manifest::{JOURNAL, KEYS, ObjectInfo, STATES, first_revision, is_object, segment},
};

const INDEX: &str = "index.json";

/// Size and hash of each object at the destination.
///
/// The index is only a cache, and a restore does not need it. If an object is missing from the
/// index, the next backup run rewrites the object.
#[derive(Default, Serialize, Deserialize)]
pub struct Index {
    /// Revision of the backup's manifest at the time this index was saved.
    pub revision: u64,
    pub objects: BTreeMap<String, ObjectInfo>,
}

impl Index {
    /// Reads the index. Returns an empty index if the file is missing or damaged.
    pub async fn read(location: &BackupLocation) -> Result<Self, CommandError> {
        let bytes = location.get(INDEX).await?.unwrap_or_default();
        Ok(serde_json::from_slice(&bytes).unwrap_or_default())
    }

    /// Returns an empty index for a first backup, unless it would overwrite an unrelated file.
    pub async fn create(location: &BackupLocation) -> Result<Self, CommandError> {
        let bytes = location.get(INDEX).await?;
        if bytes.is_some_and(|bytes| serde_json::from_slice::<Self>(&bytes).is_err()) {
            return Err(CommandError::usage(format!(
                "{INDEX} at the destination is not part of a backup; move it, or choose a new \
                 destination"
            )));
        }
        Ok(Self::default())
    }
}

pub struct Archive {
    pub location: BackupLocation,
    pub recipients: Recipients,
    pub index: Index,
    /// Names of all objects at the destination, including those that are not in the index.
    present: BTreeSet<String>,
}

impl Archive {
    pub fn new(location: BackupLocation, recipients: Recipients, index: Index) -> Self {
        Self { location, recipients, index, present: BTreeSet::new() }
    }

    /// Finds missing and damaged objects, removes them from the index and returns them.
    ///
    /// Each object's size is compared with its index entry. If `verify_hashes` is set and the
    /// backup is in a local directory, the object's hash is also compared. Object stores are
    /// skipped because they have their own integrity checks.
    pub async fn check(
        &mut self,
        verify_hashes: bool,
    ) -> Result<Vec<(String, ObjectInfo)>, CommandError> {
        let mut sizes = BTreeMap::new();
        for prefix in [JOURNAL, KEYS, STATES] {
            sizes.extend(self.location.list(prefix).await?);
        }
        sizes.retain(|name, _| is_object(name));
        let verify_hashes = verify_hashes && !matches!(self.location, BackupLocation::Store(_));
        let mut damaged = Vec::new();
        for (name, object) in &self.index.objects {
            let intact = match sizes.get(name) {
                None => false,
                // This segment may still contain keys for erased evidence. Do not report it as
                // damaged, because damaged segments are dropped from the index. The `erased` flag
                // must stay in the index until the segment is replaced or deleted.
                Some(_) if object.erased => true,
                Some(size) if *size == object.size && verify_hashes => {
                    let bytes = self.location.get(name).await?;
                    bytes.is_some_and(|bytes| sha256(&bytes) == object.sha256)
                }
                Some(size) => *size == object.size,
            };
            if !intact {
                damaged.push((name.clone(), object.clone()));
            }
        }
        for (name, _) in &damaged {
            self.index.objects.remove(name);
        }
        self.present = sizes.into_keys().collect();
        Ok(damaged)
    }

    /// Encrypts and writes `part`, then adds an entry for it to the index. The entry is a copy of
    /// `object`, updated with the size and hash of the ciphertext.
    pub async fn write(
        &mut self,
        name: String,
        part: &BackupPart,
        object: ObjectInfo,
    ) -> Result<(), CommandError> {
        let ciphertext = self.recipients.encrypt(&Zeroizing::new(part.encode_to_vec()))?;
        // Remove the old index entry first, because a write that reports failure may still have
        // replaced the object. Keep the entry if its `erased` flag is set. That flag marks an
        // object that may contain keys for erased evidence, and it must not be lost if the write
        // fails.
        if let Some(before) = self.index.objects.remove(&name).filter(|before| before.erased) {
            self.index.objects.insert(name.clone(), before);
        }
        self.present.insert(name.clone());
        self.location.put(&name, &ciphertext).await?;
        let object =
            ObjectInfo { size: ciphertext.len() as u64, sha256: sha256(&ciphertext), ..object };
        self.index.objects.insert(name, object);
        Ok(())
    }

    /// Returns the contiguous run of intact segments under `prefix`, starting at revision `first`.
    /// Each segment is paired with its first revision.
    pub fn chain(&self, prefix: &str, mut first: u64) -> Vec<(u64, ObjectInfo)> {
        let mut chain = Vec::new();
        while let Some(object) = self.index.objects.get(&segment(prefix, first))
            && object.last >= first
        {
            chain.push((first, object.clone()));
            first = object.last + 1;
        }
        chain
    }

    /// Returns the names of all objects under `prefix`.
    pub fn names(&self, prefix: &str) -> Vec<String> {
        let names = self.present.iter();
        names.filter(|name| name.split('/').next() == Some(prefix)).cloned().collect()
    }

    /// Returns the intact segments under `prefix`, each with its first revision.
    pub fn segments(&self, prefix: &str) -> Vec<(u64, ObjectInfo)> {
        let segment =
            |name: &String| Some((first_revision(name)?, self.index.objects.get(name)?.clone()));
        self.names(prefix).iter().filter_map(segment).collect()
    }

    /// Deletes all objects under `prefix` that are not in `keep`.
    pub async fn sweep(
        &mut self,
        prefix: &str,
        keep: &BTreeSet<String>,
    ) -> Result<(), CommandError> {
        for name in self.names(prefix) {
            if !keep.contains(&name) {
                self.location.remove(&name).await?;
                self.present.remove(&name);
                self.index.objects.remove(&name);
            }
        }
        Ok(())
    }

    pub async fn save_index(&mut self, revision: u64) -> Result<(), CommandError> {
        self.index.revision = revision;
        let text = serde_json::to_vec(&self.index)
            .map_err(|error| CommandError::other(error.to_string()))?;
        self.location.put(INDEX, &text).await
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}
