//! The startup scan of the log. Reads every record in the database, followed by any newer records
//! that survived only in the high-water mark file.

use std::io;

use super::assemble::{Assembler, decode};
use super::mark::TailCopy;
use super::record::{Header, Key, Record};
use super::view::View;
use super::{Change, LogEntry, LogOptions, Position, damaged};

/// The accumulated state of the startup scan.
pub(super) struct Scan {
    pub view: View,
    /// A copy of the newest records, which the next write to the high-water mark file will include.
    pub tail_copy: TailCopy,
    /// Whether the database still contains purged records that must be deleted.
    pub leftovers: bool,
    /// The index of the first entry that has not been purged.
    first: u64,
    assembler: Option<Assembler>,
    last: Option<Key>,
    max_tail_copy_bytes: usize,
}

impl Scan {
    /// Starts a scan at the entry after `purged`.
    pub fn new(purged: Option<Position>, options: &LogOptions) -> Self {
        let view = View::new(purged, options.recent_bytes);
        Self {
            first: view.next(),
            view,
            tail_copy: TailCopy::default(),
            leftovers: false,
            assembler: None,
            last: None,
            max_tail_copy_bytes: options.sizes.tail_copy,
        }
    }

    /// Validates the next record and adds its entries to the view.
    pub fn push(&mut self, record: &Record) -> io::Result<()> {
        let header = Header::read(&record.value)
            .map_err(|error| damaged(format!("invalid record header: {error}")))?;
        if header.last < self.first {
            // This record was purged but not deleted yet. It must still be intact, but need not be
            // contiguous with the other records.
            decode(record)?;
            self.leftovers = true;
        } else {
            let first = header.first.min(self.first);
            let mut entries = Vec::new();
            self.assembler
                .get_or_insert_with(|| Assembler::new(Some(first)))
                .accept(record, &mut entries)?;
            entries.retain(|entry| entry.index >= self.first);
            for entry in entries {
                if let Some((term, index)) = self.view.ends().last
                    && term > entry.term
                {
                    return Err(damaged(format!(
                        "the term decreases from {term} at entry {index} to {} at entry {}",
                        entry.term, entry.index
                    )));
                }
                self.view.push_recovered(entry);
            }
            let record = std::slice::from_ref(record);
            self.tail_copy.push(record, self.max_tail_copy_bytes);
        }
        self.last = Some(record.key);
        Ok(())
    }

    /// Completes the scan with the records that were backed up in the high-water mark file
    /// (`stored_copy`). Adds the ones that are newer than the database's last record, and returns
    /// them so that the caller can write them back to the database.
    pub fn finish(&mut self, stored_copy: &TailCopy) -> Vec<Record> {
        let mut missing = Vec::new();
        for record in stored_copy.records() {
            let purged = Header::read(&record.value).is_ok_and(|header| header.last < self.first);
            if purged || self.last >= Some(record.key) {
                continue;
            }
            if self.push(&record).is_err() {
                // The backup copy of the newest records does not continue from the database's last
                // record, so the gap cannot be filled. Stop here. The caller will reject the log,
                // because the log ends before the high-water mark.
                break;
            }
            missing.push(record);
        }
        if self.assembler.as_ref().is_some_and(Assembler::has_partial_entry) {
            // Recovery is about to delete the records of the incomplete entry, and their database
            // keys will be reused. Clear the backup copy of the newest records, so that the deleted
            // records cannot be restored later.
            self.tail_copy = TailCopy::default();
        }
        missing
    }

    /// Adds the entries from the write-ahead ring that the database lacks, and returns them.
    pub fn replay(&mut self, mut entries: Vec<LogEntry>) -> io::Result<Vec<LogEntry>> {
        let is_stored = |entry: &&LogEntry| {
            entry.index < self.first || self.view.term_at(entry.index) == Some(entry.term)
        };
        let stored = entries.iter().take_while(is_stored).count();
        entries.drain(..stored);
        if let Some(first) = entries.first()
            && first.index < self.view.next()
        {
            // The ring contains only entries that follow the last truncation, so damage has made
            // the database forget that truncation.
            let truncation = Change::TruncateAfter(first.index.checked_sub(1));
            self.view.apply(&truncation)?;
            self.tail_copy = TailCopy::default();
        }
        for entry in &entries {
            let next = self.view.next();
            if entry.index != next {
                return Err(damaged(format!(
                    "expected entry {next}, but the write-ahead ring continues with entry {}",
                    entry.index
                )));
            }
            self.view.push_recovered(entry.clone());
        }
        Ok(entries)
    }
}
