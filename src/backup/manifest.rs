//! Backup manifest and object names.
//!
//! The manifest is written last, after all objects that it describes. A backup without a manifest
//! is incomplete. The manifest is not encrypted, so the next run can resume the backup without the
//! decryption key.

use std::collections::{BTreeMap, BTreeSet};

use refrain_command::CommandError;
use refrain_domain::{Detail, Event};
use refrain_proof::merkle::{Hash, Peaks};
use serde::{Deserialize, Serialize};

use super::{error::damaged, location::BackupLocation};

const NAME: &str = "manifest.json";

/// The newest version of the backup format. A backup without a base state has version 1.
const FORMAT: u32 = 2;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    format: u32,
    /// Cluster ID, as 32 hex digits.
    pub cluster_id: String,
    /// Fingerprint of the token key, as 32 hex digits.
    pub key_fingerprint: String,
    /// The encrypted token key in hex, if the node generated it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_key: Option<String>,
    /// Whether the node generated the token key, but did not export it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_token_key: bool,
    /// Public keys (`age1...`) that the backup is encrypted to. Empty in manifests from older
    /// versions.
    #[serde(default)]
    pub recipients: BTreeSet<String>,
    /// Time at which the manifest was written, in milliseconds since the Unix epoch. Taken from the
    /// clock of the backup process.
    pub written_at_ms: u64,
    pub state: StateInfo,
    /// If events were removed before they were backed up, the state from which the later events are
    /// replayed. It follows the authorization of every such removal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<StateInfo>,
    pub journal: JournalInfo,
}

/// Describes the state snapshot in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateInfo {
    pub revision: u64,
    /// Hash of the state, as 64 hex digits.
    pub hash: String,
    /// Number of objects that the state is split into.
    pub parts: u32,
    /// Number of events whose evidence has not been erased. Zero in manifests from older versions.
    #[serde(default)]
    pub evidence: u64,
}

impl StateInfo {
    /// Returns the names of the objects that store the state snapshot.
    pub fn names(&self) -> impl Iterator<Item = String> {
        (0..self.parts).map(|part| state_part(self.revision, part))
    }
}

/// Describes the journal in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalInfo {
    /// Revision of the last event.
    pub revision: u64,
    /// Merkle root of all events, as 64 hex digits.
    pub root: String,
    /// Journal checkpoint at `revision`, signed by a node.
    pub checkpoint: String,
    /// Last revision of the most recent closed (full) journal segment.
    pub full: u64,
    /// Merkle frontier at revision `full`, as hashes of 64 hex digits.
    pub peaks: Vec<String>,
    /// The index entries of the segments after `full`. They change with every manifest, but the
    /// index is saved less often.
    #[serde(default)]
    pub tail: BTreeMap<String, ObjectInfo>,
    #[serde(default)]
    pub erased: ErasedInfo,
}

/// Tracks whether a backup contains events of erased people.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasedInfo {
    /// Time of the latest erasure, until the removal of its events is authorized.
    pending_at_ms: Option<u64>,
    /// Whether the cluster has removed an event that the backup had already copied.
    has_removed_events: bool,
}

impl ErasedInfo {
    /// Processes a new event. Earlier passes have copied the revisions up to `copied`.
    pub fn observe(&mut self, event: &Event, copied: u64) {
        if let Detail::Removal(removal) = &event.detail {
            self.has_removed_events |= removal.revisions.iter().any(|revision| *revision <= copied);
            self.pending_at_ms.take_if(|at| removal.completes > 0 && *at <= removal.scanned_at.0);
        } else if event.is_erasure() {
            self.pending_at_ms = Some(event.received_at.0);
        }
    }

    pub fn holds_people(self) -> bool {
        self.has_removed_events || self.pending_at_ms.is_some()
    }
}

/// Index entry for one encrypted object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ObjectInfo {
    pub size: u64,
    pub sha256: String,
    /// Last revision covered by a journal or key segment.
    pub last: u64,
    /// Number of evidence keys in the segment.
    pub keys: u64,
    /// Number of evidence keys in the segment's revision range that are missing because the cluster
    /// could not export them.
    pub unavailable: u64,
    /// Number of evidence keys in that range that the cluster has lost for good.
    pub abandoned: u64,
    /// Whether the segment may still contain a key for evidence that has been erased. Such a
    /// segment must be rewritten or deleted.
    pub erased: bool,
}

impl Manifest {
    pub fn new(
        (cluster_id, key_fingerprint): (String, String),
        (token_key, lacks_token_key): (Option<String>, bool),
        recipients: BTreeSet<String>,
        written_at_ms: u64,
        (state, base): (StateInfo, Option<StateInfo>),
        journal: JournalInfo,
    ) -> Self {
        Self {
            format: if base.is_some() { FORMAT } else { 1 },
            base,
            cluster_id,
            key_fingerprint,
            token_key,
            lacks_token_key,
            recipients,
            written_at_ms,
            state,
            journal,
        }
    }

    /// Reads the manifest. Returns `None` if `location` contains no complete backup.
    pub async fn read(location: &BackupLocation) -> Result<Option<Self>, CommandError> {
        let Some(bytes) = location.get(NAME).await? else {
            return Ok(None);
        };
        let read = serde_json::from_slice::<serde_json::Value>(&bytes);
        let read = read.map_err(|error| damaged(format!("{NAME}: {error}")))?;
        if read["format"].as_u64() > Some(FORMAT.into()) {
            return Err(CommandError::data(
                "the backup was written by a newer version of refrain; use that version or a later \
                 one",
            ));
        }
        let manifest = serde_json::from_value(read);
        manifest.map_err(|error| damaged(format!("{NAME}: {error}")))
    }

    pub async fn write(&self, location: &BackupLocation) -> Result<(), CommandError> {
        let text = serde_json::to_vec_pretty(self)
            .map_err(|error| CommandError::other(error.to_string()))?;
        location.put(NAME, &text).await
    }
}

impl JournalInfo {
    /// Decodes the Merkle frontier at revision `full`.
    pub fn tree(&self) -> Result<Peaks, CommandError> {
        let decode = |text: &String| {
            let mut hash = Hash::default();
            hex::decode_to_slice(text, &mut hash).map(|()| hash)
        };
        let peaks: Result<Vec<Hash>, _> = self.peaks.iter().map(decode).collect();
        let peaks = peaks.map_err(|_| damaged("the manifest contains an invalid hash"))?;
        Ok(Peaks::new(peaks))
    }
}

/// Name prefix of state objects, which are grouped by revision.
pub const STATES: &str = "state";
/// Name prefix of journal segments.
pub const JOURNAL: &str = "journal";
/// Name prefix of evidence key segments.
pub const KEYS: &str = "keys";

/// Returns the object name for one part of the state at `revision`.
pub fn state_part(revision: u64, part: u32) -> String {
    format!("{STATES}/{revision:020}/{part:06}.age")
}

/// Returns the object name of the segment that starts at revision `first`.
pub fn segment(prefix: &str, first: u64) -> String {
    format!("{prefix}/{first:020}.age")
}

/// Returns the first revision of a segment, or `None` if `name` is not a segment name.
pub fn first_revision(name: &str) -> Option<u64> {
    let (prefix, file) = name.split_once('/')?;
    let first = file.strip_suffix(".age")?.parse().ok()?;
    (prefix != STATES && name == segment(prefix, first)).then_some(first)
}

/// Returns whether `name` is exactly the name of a segment or a state part. Other files are not
/// part of the backup, and must never be deleted.
pub fn is_object(name: &str) -> bool {
    let canonical = name.split_once('/').and_then(|(_, rest)| {
        let (revision, part) = rest.strip_suffix(".age")?.split_once('/')?;
        Some(state_part(revision.parse().ok()?, part.parse().ok()?))
    });
    first_revision(name).is_some() || canonical.as_deref() == Some(name)
}
