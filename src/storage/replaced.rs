//! Saves log entries that this node had committed but that the cluster later overwrote, so that
//! they can be resubmitted. Each log truncation produces one file, which is kept until its entries
//! have been resubmitted.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::envelope::Envelope;
use super::files::Files;
use super::log::LogEntry;
use super::open_error::DamagedFile;

pub const REPLACED_DIR: &str = "replaced";
/// The body is a postcard-encoded list of `(term, index, payload)` tuples.
const ENVELOPE: Envelope = Envelope { kind: b"RFRE", format: 1 };

#[derive(Clone)]
pub struct ReplacedEntries(Arc<dyn Files>);

impl ReplacedEntries {
    pub fn new(files: Arc<dyn Files>) -> Self {
        Self(files)
    }

    /// Durably saves a run of consecutive entries to a new file.
    pub fn save(&self, entries: &[LogEntry]) -> io::Result<()> {
        let Some(first) = entries.first() else {
            return Ok(());
        };
        // Zero-padding makes the names sort by index, and the term makes each truncation's name
        // unique.
        let path = format!("{REPLACED_DIR}/{:020}-{}", first.index, first.term);
        self.write(Path::new(&path), entries)
    }

    fn write(&self, path: &Path, entries: &[LogEntry]) -> io::Result<()> {
        let rows = entries.iter().map(|entry| (entry.term, entry.index, &entry.payload[..]));
        let body = postcard::to_vec(&rows.collect::<Vec<_>>()).map_err(io::Error::other)?;
        self.0.write_durably(path, &ENVELOPE.wrap(&body))
    }

    /// Durably replaces each entry with the result of `edit`. Returns the number of dropped
    /// entries.
    pub fn edit(&self, edit: impl Fn(LogEntry) -> io::Result<Option<LogEntry>>) -> io::Result<u64> {
        let mut dropped = 0;
        for file in self.paths()? {
            let before = self.read(file.clone())?;
            let after = before.iter().cloned().filter_map(|entry| edit(entry).transpose());
            let after = after.collect::<io::Result<Vec<_>>>()?;
            if after != before {
                self.write(&file, &after)?;
                dropped += (before.len() - after.len()) as u64;
            }
        }
        Ok(dropped)
    }

    fn read(&self, file: PathBuf) -> io::Result<Vec<LogEntry>> {
        let bytes = self.0.read(&file)?.unwrap_or_default();
        Ok(Self::parse(&bytes).map_err(|reason| DamagedFile { file, reason })?)
    }

    /// Loads all saved entries in log order.
    pub fn load(&self) -> io::Result<Vec<LogEntry>> {
        let mut entries = Vec::new();
        for file in self.paths()? {
            entries.extend(self.read(file)?);
        }
        Ok(entries)
    }

    /// Parses the entries of one file. On failure, returns a description of the damage.
    pub fn parse(bytes: &[u8]) -> Result<Vec<LogEntry>, String> {
        let body = ENVELOPE.unwrap(bytes).map_err(|error| error.to_string())?;
        let rows: Vec<(u64, u64, Vec<u8>)> =
            postcard::from_bytes(body).map_err(|error| error.to_string())?;
        let entries = rows.into_iter().map(|(term, index, payload)| LogEntry {
            term,
            index,
            payload: Bytes::from(payload),
        });
        Ok(entries.collect())
    }

    pub fn clear(&self) -> io::Result<()> {
        let mut paths = self.paths()?.into_iter();
        paths.try_for_each(|path| self.0.remove(&path))
    }

    pub fn paths(&self) -> io::Result<Vec<PathBuf>> {
        let dir = Path::new(REPLACED_DIR);
        let names = self.0.list(dir)?;
        Ok(names.iter().map(|name| dir.join(name)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryFiles;

    fn entry(index: u64) -> LogEntry {
        LogEntry { term: 3, index, payload: Bytes::from(vec![7; 3]) }
    }

    #[test]
    fn entries_load_in_log_order_until_cleared() {
        let files = MemoryFiles::new();
        let store = ReplacedEntries::new(Arc::new(files.clone()));
        assert_eq!(store.load().unwrap(), []);
        store.save(&[entry(100)]).unwrap();
        store.save(&[entry(9), entry(10)]).unwrap();
        files.crash();
        assert_eq!(store.load().unwrap(), [entry(9), entry(10), entry(100)]);
        store.clear().unwrap();
        assert_eq!(store.load().unwrap(), []);
    }
}
