//! The state that a provider connector keeps on disk: a log of JSON records, of which the last one
//! for each key counts.
//!
//! The log contains no addresses. An address appears only in a digest together with its subject
//! token, which cannot be computed without the cluster.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs::{DirBuilder, File},
    io::{self, BufRead as _, BufReader, BufWriter, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use aws_lc_rs::digest::{Context, SHA256};
use refrain_base::atomic_file::{AtomicFile, DEFAULT_MODE, remove_temp_files};
use serde::{Deserialize, Serialize};

use crate::{limits, provider::event::now};

/// Exceeds the longest backoff between two attempts of a write.
const RETRY_GAP_MS: u64 = 60_000;

pub type Digest = u128;

pub fn digest(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    let hash = context.finish();
    Digest::from_be_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default())
}

/// The provider's state for one address and scope. Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub state: State,
    /// The time at which the state was known to be true.
    pub as_of: u64,
    /// The earliest and latest time at which the provider may have applied the last write.
    pub written: Option<(u64, u64)>,
    /// The same for the first write of the current suppression, whose time the provider may keep.
    pub first_written: Option<(u64, u64)>,
    /// The revision of the opt-out that was sent, or 0 if it is unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub since: u64,
    /// Whether the last write found no such contact.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_missing: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Entry {
    /// Returns the entry after a write between `from` and `until`. Consecutive attempts with an
    /// unknown outcome share one time span.
    pub fn after_write(self, state: State, from: u64, until: u64) -> Self {
        let (first_written, from) = match (self.state, self.written) {
            (State::Absent, _) => (None, from),
            (State::Writing, Some((start, end))) if from <= end + RETRY_GAP_MS => {
                (self.first_written, start)
            }
            (_, last) => (self.first_written.or(last), from),
        };
        Self {
            state,
            as_of: now(),
            written: Some((from, until)),
            first_written,
            since: self.since,
            is_missing: false,
        }
    }

    fn listed(as_of: u64) -> Self {
        Self { state: State::Listed, as_of, ..Self::default() }
    }

    pub fn writes(self) -> impl Iterator<Item = (u64, u64)> {
        self.first_written.into_iter().chain(self.written)
    }

    /// Returns the record that changes the entry's state.
    pub fn with(self, slot: Digest, state: State, as_of: u64) -> Record {
        Record::Entry(
            slot,
            Self {
                state,
                as_of,
                since: if state == State::Absent { 0 } else { self.since },
                is_missing: false,
                ..self
            },
        )
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    #[default]
    Absent,
    /// A write was started, and its outcome is unknown.
    Writing,
    Listed,
}

/// The writes that count against `max_share`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    pub started_at: u64,
    /// The number of unconfirmed suppressions since `started_at`.
    pub spent: u64,
    /// The number of confirmed suppressions that remain to be written.
    pub confirmed: u64,
    pub is_held: bool,
}

/// The progress of the writes, with which a restarted connector recognizes new opt-outs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// A revision up to which all opt-outs have been written, or count as a backlog.
    pub revision: u64,
    /// The size of the audience.
    pub size: u64,
}

/// The times of the oldest likely opt-out and unrecognized reply that did not fit on the review
/// list.
pub type Overflow = [Option<u64>; 2];

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    Entry(Digest, Entry),
    /// The time that was assigned to a message.
    Message(Digest, u64),
    /// The time at which a nonce was first seen, and the content that it came with.
    Nonce(Digest, u64, Digest),
    /// The start of the last successful poll.
    Polled(u64),
    Budget(Budget),
    Checkpoint(Checkpoint),
    /// The end of a pause that the provider requested.
    Paused(u64),
    /// The name of a scope that was not mapped when it was seen.
    Unmapped(String),
    Overflow(Overflow),
    /// The digest of the settings to which the other records refer.
    Fingerprint(Digest),
}

#[derive(Default)]
pub struct Ledger {
    /// The times of the entries that are only listed, which can be millions. Unlike a hash table, a
    /// tree does not double its size.
    listed: BTreeMap<Digest, u64>,
    others: BTreeMap<Digest, Entry>,
    pub messages: HashMap<Digest, u64>,
    pub nonces: HashMap<Digest, (u64, Digest)>,
    pub polled_at: Option<u64>,
    pub budget: Budget,
    pub checkpoint: Option<Checkpoint>,
    pub paused_until: u64,
    pub unmapped: BTreeSet<String>,
    pub overflow: Overflow,
    pub fingerprint: Option<Digest>,
    /// The number of records in the log.
    lines: usize,
    /// The number of lines that could not be read.
    pub damaged: u64,
    /// `None` in a dry run.
    log: Option<Log>,
}

struct Log {
    directory: PathBuf,
    file: File,
    _lock: File,
    /// Whether the file may end in a partly written record.
    is_torn: bool,
    /// The number of records at which expired ones are dropped next.
    next_expiry: usize,
}

impl Ledger {
    /// Reads a ledger whose changes are not saved.
    pub fn read(directory: &Path) -> Result<Self> {
        let (mut ledger, path) = (Self::default(), directory.join("ledger"));
        let failed = || format!("cannot read {}", path.display());
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ledger),
            file => file.with_context(failed)?,
        };
        for line in BufReader::new(file).split(b'\n') {
            let line = line.with_context(failed)?;
            match serde_json::from_slice(&line) {
                Ok(record) => ledger.apply(record),
                Err(_) => ledger.damaged += u64::from(!line.is_empty()),
            }
        }
        Ok(ledger)
    }

    /// Opens a ledger for writing, and locks it against other processes.
    pub fn open(directory: &Path) -> Result<Self> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        let lock = created.and_then(|()| File::create(directory.join("lock")));
        let failed = || format!("cannot write to {}", directory.display());
        let lock = lock.with_context(failed)?;
        lock.try_lock()
            .with_context(|| format!("another process is using {}", directory.display()))?;
        let mut ledger = Self::read(directory)?;
        let file = if ledger.damaged > 0 || ledger.lines == 0 {
            ledger.compact(directory)
        } else {
            // A crash may have cut off only the last line break.
            let file = File::options().append(true).open(directory.join("ledger"));
            file.and_then(|mut file| file.write_all(b"\n").map(|()| file))
        };
        ledger.log = Some(Log {
            directory: directory.to_owned(),
            file: file.with_context(failed)?,
            _lock: lock,
            is_torn: false,
            next_expiry: 0,
        });
        Ok(ledger)
    }

    pub fn entry(&self, slot: Digest) -> Entry {
        let listed = || self.listed.get(&slot).copied().map(Entry::listed);
        self.others.get(&slot).copied().or_else(listed).unwrap_or_default()
    }

    pub fn entries(&self) -> impl Iterator<Item = (Digest, Entry)> {
        let listed = self.listed.iter().map(|(slot, as_of)| (*slot, Entry::listed(*as_of)));
        listed.chain(self.others.iter().map(|(slot, entry)| (*slot, *entry)))
    }

    /// Forgets the writes to an earlier receiver, so that the new one gets all opt-outs.
    pub fn set_receiver(&mut self, receiver: Digest) -> Result<()> {
        if self.fingerprint == Some(receiver) {
            return Ok(());
        }
        let sent = self.entries().filter(|_| self.fingerprint.is_some());
        let records = sent.map(|(slot, entry)| entry.with(slot, State::Absent, now()));
        let records: Vec<_> = records.chain([Record::Fingerprint(receiver)]).collect();
        self.commit(&records)
    }

    /// Makes records durable and then applies them.
    pub fn commit(&mut self, records: &[Record]) -> Result<()> {
        if let Some(mut log) = self.log.take_if(|_| !records.is_empty()) {
            let result = self.append(&mut log, records);
            let log = self.log.insert(log);
            result.with_context(|| format!("cannot write to {}", log.directory.display()))?;
        }
        for record in records {
            self.apply(record.clone());
        }
        Ok(())
    }

    fn append(&mut self, log: &mut Log, records: &[Record]) -> io::Result<()> {
        if self.lines >= log.next_expiry {
            self.drop_expired();
            log.next_expiry = self.lines + limits::STEP_IDENTIFIERS.max(self.lines / 8);
        }
        // A log that only grows, as in a first import, is never rewritten.
        let live = self.listed.len() + self.others.len() + self.messages.len() + self.nonces.len();
        let is_bloated = self.lines > 2 * live + limits::STEP_IDENTIFIERS;
        if std::mem::replace(&mut log.is_torn, true) || is_bloated {
            (log.file, log.next_expiry) = (self.compact(&log.directory)?, 0);
        }
        write(&log.file, records.iter().cloned())?;
        log.is_torn = false;
        Ok(())
    }

    fn apply(&mut self, record: Record) {
        self.lines += 1;
        match record {
            Record::Entry(slot, entry) if entry == Entry::listed(entry.as_of) => {
                self.others.remove(&slot);
                self.listed.insert(slot, entry.as_of);
            }
            Record::Entry(slot, entry) => {
                self.listed.remove(&slot);
                self.others.insert(slot, entry);
            }
            Record::Message(id, time) => drop(self.messages.insert(id, time)),
            Record::Nonce(nonce, time, content) => drop(self.nonces.insert(nonce, (time, content))),
            Record::Polled(time) => self.polled_at = Some(time),
            Record::Budget(budget) => self.budget = budget,
            Record::Checkpoint(checkpoint) => self.checkpoint = Some(checkpoint),
            Record::Paused(time) => self.paused_until = time,
            Record::Unmapped(name) => drop(self.unmapped.insert(name)),
            Record::Fingerprint(digest) => self.fingerprint = Some(digest),
            Record::Overflow(times) => self.overflow = times,
        }
    }

    fn drop_expired(&mut self) {
        let oldest = now().saturating_sub(limits::NONCE_LIFETIME_MS);
        self.others.retain(|_, entry| entry.state != State::Absent || entry.as_of > oldest);
        self.nonces.retain(|_, (time, _)| *time > oldest);
        if let Some(excess) = self.messages.len().checked_sub(limits::MAX_MESSAGE_IDS) {
            let mut times: Vec<u64> = self.messages.values().copied().collect();
            let oldest = *times.select_nth_unstable(excess).1;
            self.messages.retain(|_, time| *time >= oldest);
        }
    }

    /// Replaces the log with the current records, and returns the new file.
    fn compact(&mut self, directory: &Path) -> io::Result<File> {
        let entries = self.entries().map(|(slot, entry)| Record::Entry(slot, entry));
        let messages = self.messages.iter().map(|(id, time)| Record::Message(*id, *time));
        let nonces = self.nonces.iter().map(|(id, (time, hash))| Record::Nonce(*id, *time, *hash));
        let records = entries
            .chain(messages)
            .chain(nonces)
            .chain(self.unmapped.iter().cloned().map(Record::Unmapped))
            .chain(self.fingerprint.map(Record::Fingerprint))
            .chain(self.checkpoint.map(Record::Checkpoint))
            .chain([Record::Paused(self.paused_until), Record::Overflow(self.overflow)])
            .chain(self.polled_at.map(Record::Polled))
            .chain([Record::Budget(self.budget)]);
        remove_temp_files(directory, "ledger")?;
        let output = AtomicFile::create(&directory.join("ledger"), DEFAULT_MODE)?;
        let (file, mut lines) = (output.file.try_clone()?, 0);
        write(&file, records.inspect(|_| lines += 1))?;
        output.finish()?;
        self.lines = lines;
        Ok(file)
    }
}

fn write(file: &File, records: impl Iterator<Item = Record>) -> io::Result<()> {
    let mut writer = BufWriter::new(file);
    for record in records {
        serde_json::to_writer(&mut writer, &record)?;
        writer.write_all(b"\n")?;
    }
    writer.flush()?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn listed(as_of: u64) -> Entry {
        Entry { state: State::Listed, as_of, written: Some((1, 2)), ..Entry::default() }
    }

    #[test]
    fn ledger_of_an_earlier_version_opens_whole() {
        let directory = tempfile::tempdir().unwrap();
        let lines = r#"{"entry":[1,{"state":"listed","as_of":5,"written":[1,2],"first_written":null}]}
            {"entry":[2,{"state":"listed","as_of":6,"written":null,"first_written":null}]}
            {"polled":9}"#;
        fs::write(directory.path().join("ledger"), lines).unwrap();
        let mut ledger = Ledger::open(directory.path()).unwrap();
        ledger.commit(&[Record::Paused(7)]).unwrap();
        let ledger = Ledger::read(directory.path()).unwrap();
        assert_eq!([ledger.entry(1), ledger.entry(2)], [listed(5), Entry::listed(6)]);
        assert_eq!((ledger.polled_at, ledger.paused_until, ledger.damaged), (Some(9), 7, 0));
    }

    #[test]
    fn records_survive_compaction_and_a_torn_write() {
        let directory = tempfile::tempdir().unwrap();
        let mut ledger = Ledger::open(directory.path()).unwrap();
        assert!(Ledger::open(directory.path()).is_err());
        let updates = (0..10_000).map(|time| Record::Entry(Digest::MAX, listed(time)));
        ledger.commit(&updates.collect::<Vec<_>>()).unwrap();
        let records = [Record::Message(7, 8), Record::Polled(1_234)];
        ledger.commit(&records).unwrap();
        drop(ledger);

        let path = directory.path().join("ledger");
        let content = fs::read(&path).unwrap();
        assert!(content.len() < 1_000);
        fs::write(&path, &content[..content.len() - 3]).unwrap();
        let ledger = Ledger::open(directory.path()).unwrap();
        assert_eq!(ledger.entry(Digest::MAX), listed(9_999));
        assert_eq!((ledger.messages[&7], ledger.polled_at), (8, None));
        assert_eq!(ledger.damaged, 1);
    }
}
