//! The journal of downloads, imports and uploads, and queries over it.

use std::{collections::BTreeSet, fmt};

use prost_types::Timestamp;
use refrain_base::clock::{Millis, moment};
use serde::{Deserialize, Serialize};

use super::lists::FileName;

/// Maximum number of days allowed between downloads.
pub const DOWNLOAD_INTERVAL_DAYS: i64 = refrain_base::limits::DROP_CYCLE_DAYS;

pub const DAY_SECONDS: i64 = 86_400;

#[derive(Debug, Default)]
pub struct History(pub Vec<JournalEntry>);

#[derive(Debug, Serialize, Deserialize)]
pub struct JournalEntry {
    at: String,
    #[serde(flatten)]
    pub what: JournalEvent,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum JournalEvent {
    /// Lists were downloaded from the agency's server.
    Downloaded {
        from: String,
        batch: String,
        files: Vec<FileDigest>,
        /// Files in this download that are identical to previously stored files. The data broker
        /// must upload a response to each of them again.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        repeated: Vec<StoredList>,
    },
    /// The server had no new lists.
    NothingNew { from: String },
    /// Lists were supplied on the command line.
    Brought { batch: String, files: Vec<FileDigest> },
    /// A re-import of all lists (`--again`) started. Earlier progress for this destination is
    /// ignored.
    Again { into: String },
    /// The re-import of all lists finished.
    AgainDone { into: String },
    /// Import checkpoint: the cluster has accepted all rows up to this line.
    Taken {
        file: StoredList,
        line: u64,
        /// Digest of the target cluster, namespace and purposes; see the `progress` module.
        #[serde(default)]
        into: String,
    },
    Imported {
        file: StoredList,
        refused: u64,
        #[serde(default)]
        into: String,
    },
    /// An answer file was written for a list.
    Answered { file: StoredList, name: String, amends: bool },
    /// An unsent answer file is obsolete and must not be uploaded.
    Withdrawn { file: StoredList, name: String },
    /// An upload is about to start. From this point, the agency may have received the file.
    Sending { file: StoredList, name: String },
    /// The agency accepted the answer file.
    Sent { file: StoredList, name: String },
    /// The agency rejected the answer file.
    Rejected { file: StoredList, name: String },
}

/// The name and SHA-256 of a stored file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileDigest {
    pub name: FileName,
    pub sha256: String,
}

/// The location of a stored list, serialized as `0001/20260312_4821_Email.csv`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct StoredList {
    pub batch: String,
    pub name: FileName,
}

impl fmt::Display for StoredList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.batch, self.name)
    }
}

impl From<StoredList> for String {
    fn from(list: StoredList) -> Self {
        list.to_string()
    }
}

impl TryFrom<String> for StoredList {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (batch, name) = text
            .split_once('/')
            .ok_or("the path of a stored list must have the form BATCH/FILE")?;
        let (batch, name) = (batch.to_owned(), name.to_owned().try_into()?);
        Ok(Self { batch, name })
    }
}

impl JournalEntry {
    pub fn new(now: Millis, event: JournalEvent) -> Self {
        let at = format_timestamp(now);
        Self { at, what: event }
    }

    fn seconds(&self) -> i64 {
        moment(&self.at).map_or(0, |timestamp| timestamp.seconds)
    }
}

impl History {
    /// Parses the journal. Also returns the length in bytes of the complete entries.
    pub fn read(text: &[u8]) -> Result<(Self, usize), String> {
        let (mut entries, mut valid_len) = (Vec::new(), 0);
        for (line, number) in text.split_inclusive(|byte| *byte == b'\n').zip(1..) {
            match serde_json::from_slice(line) {
                Ok(entry) => entries.push(entry),
                // Ignore a last line that was truncated by a crash. A missing newline alone does
                // not prove truncation, because a manual edit can also remove it, so try to parse
                // the line first.
                Err(_) if !line.ends_with(b"\n") => break,
                Err(error) => return Err(format!("line {number}: {error}")),
            }
            valid_len += line.len();
        }
        Ok((Self(entries), valid_len))
    }

    /// Returns the names of all batch directories in the journal.
    pub fn batches(&self) -> BTreeSet<&str> {
        let names = self.0.iter().map(|entry| files(&entry.what).0);
        names.filter(|name| !name.is_empty()).collect()
    }

    /// Returns the stored file with the same name and SHA-256, if any.
    pub fn find(&self, wanted: &FileDigest) -> Option<StoredList> {
        self.0.iter().find_map(|entry| {
            let (batch, files) = files(&entry.what);
            files
                .contains(wanted)
                .then(|| StoredList { batch: batch.to_owned(), name: wanted.name.clone() })
        })
    }

    /// Returns all stored lists, oldest first.
    pub fn lists(&self) -> impl Iterator<Item = StoredList> + '_ {
        self.0.iter().flat_map(|entry| stored_lists(&entry.what))
    }

    /// Returns whether a newer file with the same name has been stored.
    ///
    /// Even if so, the valid rows of the older file still apply, because two downloads on the same
    /// day can contain different files with the same name.
    pub fn is_replaced(&self, file: &StoredList) -> bool {
        let mut newer = self.lists().skip_while(|stored| stored != file).skip(1);
        newer.any(|stored| stored.name == file.name)
    }

    /// Returns whether the journal has a download with this timestamp.
    pub fn has_download(&self, at: Millis) -> bool {
        let at = format_timestamp(at);
        let is_match = |entry: &JournalEntry| {
            matches!(entry.what, JournalEvent::Downloaded { .. }) && entry.at == at
        };
        self.0.iter().any(is_match)
    }

    /// Returns the URL of the server that the lists were downloaded from.
    pub fn server(&self) -> Option<&str> {
        self.0.iter().find_map(|entry| match &entry.what {
            JournalEvent::Downloaded { from, .. } | JournalEvent::NothingNew { from } => {
                Some(from.as_str())
            }
            _ => None,
        })
    }

    /// Returns the time of the last download, in seconds since the Unix epoch.
    pub fn last_access(&self) -> Option<i64> {
        let at = |entry: &JournalEntry| match &entry.what {
            JournalEvent::Downloaded { .. } | JournalEvent::NothingNew { .. } => {
                Some(entry.seconds())
            }
            // The time of a manual download is unknown, so use the date in the file name as a lower
            // bound.
            JournalEvent::Brought { files, .. } => {
                let days = files.iter().map(|file| format!("{}T00:00:00Z", file.name.day()));
                days.filter_map(|day| Some(moment(&day)?.seconds)).max()
            }
            _ => None,
        };
        self.0.iter().filter_map(at).max()
    }
}

fn format_timestamp(at: Millis) -> String {
    let seconds = i64::try_from(at.0 / 1_000).unwrap_or(i64::MAX);
    Timestamp { seconds, nanos: 0 }.to_string()
}

fn files(event: &JournalEvent) -> (&str, &[FileDigest]) {
    match event {
        JournalEvent::Downloaded { batch, files, .. } | JournalEvent::Brought { batch, files } => {
            (batch, files)
        }
        _ => ("", &[]),
    }
}

pub fn stored_lists(event: &JournalEvent) -> impl Iterator<Item = StoredList> + '_ {
    let (batch, files) = files(event);
    files.iter().map(|file| StoredList { batch: batch.to_owned(), name: file.name.clone() })
}
