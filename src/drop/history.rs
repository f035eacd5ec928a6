//! What was done with the lists, as the journal tells it.

use std::{collections::BTreeSet, fmt};

use prost_types::Timestamp;
use refrain_base::clock::{Millis, moment};
use serde::{Deserialize, Serialize};

use super::lists::FileName;

/// How often the lists must be fetched.
pub const DAYS: i64 = refrain_base::limits::DROP_DAYS;

pub const DAY_SECONDS: i64 = 86_400;

#[derive(Debug, Default)]
pub struct History(pub Vec<Entry>);

#[derive(Debug, Serialize, Deserialize)]
pub struct Entry {
    at: String,
    #[serde(flatten)]
    pub what: What,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum What {
    /// Lists came from the agency's server.
    Downloaded {
        from: String,
        batch: String,
        files: Vec<Filed>,
        /// Those that were kept before: the agency waits for answers about them too.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        repeated: Vec<Kept>,
    },
    /// That server had nothing new.
    NothingNew { from: String },
    /// Lists were given by hand.
    Brought { batch: String, files: Vec<Filed> },
    /// From here on, all lists are imported once more.
    Again { into: String },
    /// Each of them had its turn.
    AgainDone { into: String },
    /// The cluster has taken the rows up to this line.
    Taken {
        file: Kept,
        line: u64,
        /// Into which cluster, for which purposes: see `progress`.
        #[serde(default)]
        into: String,
    },
    Imported {
        file: Kept,
        refused: u64,
        #[serde(default)]
        into: String,
    },
    /// Answers about a list were written under this name.
    Answered {
        file: Kept,
        name: String,
        amends: bool,
    },
    /// Answers that were written are not to be sent any more.
    Withdrawn { file: Kept, name: String },
    /// Answers are about to be sent under this name: from here on, the agency may have them.
    Sending { file: Kept, name: String },
    /// The agency has accepted them.
    Sent { file: Kept, name: String },
    /// The agency has refused them.
    Rejected { file: Kept, name: String },
}

/// A file as it was kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filed {
    pub name: FileName,
    pub sha256: String,
}

/// A file that is kept, written as `0001/20260312_4821_Email.csv`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Kept {
    pub batch: String,
    pub name: FileName,
}

impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.batch, self.name)
    }
}

impl From<Kept> for String {
    fn from(kept: Kept) -> Self {
        kept.to_string()
    }
}

impl TryFrom<String> for Kept {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (batch, name) = text.split_once('/').ok_or("a file without its folder")?;
        let (batch, name) = (batch.to_owned(), name.to_owned().try_into()?);
        Ok(Self { batch, name })
    }
}

impl Entry {
    pub fn new(now: Millis, what: What) -> Self {
        let at = stamp(now);
        Self { at, what }
    }

    fn seconds(&self) -> i64 {
        moment(&self.at).map_or(0, |it| it.seconds)
    }
}

impl History {
    /// Reads the journal; also tells how many bytes of it are entries.
    pub fn read(text: &[u8]) -> Result<(Self, usize), String> {
        let (mut entries, mut whole) = (Vec::new(), 0);
        for (line, number) in text.split_inclusive(|it| *it == b'\n').zip(1..) {
            match serde_json::from_slice(line) {
                Ok(entry) => entries.push(entry),
                // A crash cut it off. A whole entry may lack the line's end too, after somebody has edited the file.
                Err(_) if !line.ends_with(b"\n") => break,
                Err(error) => return Err(format!("line {number}: {error}")),
            }
            whole += line.len();
        }
        Ok((Self(entries), whole))
    }

    /// The numbered folders that the journal names.
    pub fn folders(&self) -> BTreeSet<&str> {
        let names = self.0.iter().map(|it| files(&it.what).0);
        names.filter(|it| !it.is_empty()).collect()
    }

    /// Where the same file is kept already.
    pub fn find(&self, wanted: &Filed) -> Option<Kept> {
        self.0.iter().find_map(|it| {
            let (batch, files) = files(&it.what);
            files.contains(wanted).then(|| Kept {
                batch: batch.to_owned(),
                name: wanted.name.clone(),
            })
        })
    }

    /// Every file that was ever kept, the oldest first.
    pub fn lists(&self) -> impl Iterator<Item = Kept> + '_ {
        self.0.iter().flat_map(|it| kept(&it.what))
    }

    /// Whether a newer copy of the same name has come. What can be read of the older still counts, since two downloads of one day may have
    /// the same names.
    pub fn is_replaced(&self, file: &Kept) -> bool {
        let mut newer = self.lists().skip_while(|it| it != file).skip(1);
        newer.any(|it| it.name == file.name)
    }

    /// Whether the download of this time is noted.
    pub fn has_download(&self, at: Millis) -> bool {
        let at = stamp(at);
        let is_it = |it: &Entry| matches!(it.what, What::Downloaded { .. }) && it.at == at;
        self.0.iter().any(is_it)
    }

    /// The server that the lists came from.
    pub fn server(&self) -> Option<&str> {
        self.0.iter().find_map(|it| match &it.what {
            What::Downloaded { from, .. } | What::NothingNew { from } => Some(from.as_str()),
            _ => None,
        })
    }

    /// When the agency's lists were last fetched, in seconds since 1970.
    pub fn last_access(&self) -> Option<i64> {
        let at = |entry: &Entry| match &entry.what {
            What::Downloaded { .. } | What::NothingNew { .. } => Some(entry.seconds()),
            // When somebody fetched them isn't known; not before the agency made them.
            What::Brought { files, .. } => {
                let days = files
                    .iter()
                    .map(|it| format!("{}T00:00:00Z", it.name.day()));
                days.filter_map(|it| Some(moment(&it)?.seconds)).max()
            }
            _ => None,
        };
        self.0.iter().filter_map(at).max()
    }
}

fn stamp(at: Millis) -> String {
    let seconds = i64::try_from(at.0 / 1_000).unwrap_or(i64::MAX);
    Timestamp { seconds, nanos: 0 }.to_string()
}

fn files(what: &What) -> (&str, &[Filed]) {
    match what {
        What::Downloaded { batch, files, .. } | What::Brought { batch, files } => (batch, files),
        _ => ("", &[]),
    }
}

pub fn kept(what: &What) -> impl Iterator<Item = Kept> + '_ {
    let (batch, files) = files(what);
    files.iter().map(|it| Kept {
        batch: batch.to_owned(),
        name: it.name.clone(),
    })
}
