//! `refrain drop answer --matches`: names the broker's records that match, so that just these are deleted or opted out.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use refrain_command::{
    Failure,
    target::{Target, finish, place},
};
use refrain_table::harmless;

use super::{
    entry::Status, lists::List, matches::statuses, records::Asked, rows::Row, tables::Tables,
    unread::Unread,
};

/// A record that matches.
struct Matched {
    consumer: String,
    lists: BTreeSet<List>,
    /// Whether an identifier is that of this consumer alone.
    is_alone: bool,
}

/// The records that match, by the number of their table and their line.
pub struct Matches {
    target: Target,
    records: BTreeMap<(usize, u64), Matched>,
}

impl Matches {
    /// Begins the file, which only its user may read.
    pub fn begin(path: &Path, replaces: bool, tables: &Tables) -> Result<Self, Failure> {
        let target = Target::begin(path, replaces, 0o600)?;
        let mut records = tables.records.iter().filter_map(|it| place(it).ok());
        if records.any(|it| target.place() == Some(&it)) {
            let message = format!("{} has your records", path.display());
            return Err(Failure::usage(message).advise("name another file for the matches"));
        }
        Ok(Self {
            target,
            records: BTreeMap::new(),
        })
    }

    /// Adds the records that match these entries.
    pub fn add(&mut self, entries: &[Row], tables: &Tables, asked: &Asked) -> Result<(), Failure> {
        // As if all were deleted: then only shared identifiers have another status.
        let found = statuses(entries, &mut tables.open(asked)?, Some(Status::Deleted))?;
        for (at, mut table) in tables.open(asked)?.into_iter().enumerate() {
            while let Some(consumer) = table.next(&Unread::default())? {
                for key in &consumer.digests {
                    let Some(status) = found.get(key) else {
                        continue;
                    };
                    let record = self.records.entry((at, consumer.line));
                    let record = record.or_insert_with(|| Matched {
                        consumer: consumer.number.clone().unwrap_or_default(),
                        lists: BTreeSet::new(),
                        is_alone: false,
                    });
                    record.lists.insert(key.0);
                    record.is_alone |= *status == Status::Deleted;
                }
            }
        }
        Ok(())
    }

    /// Writes the file, and tells how many records it has.
    pub fn finish(self, tables: &Tables) -> Result<u64, Failure> {
        let failed = |error: csv::Error| Failure::other(format!("cannot write matches: {error}"));
        let mut file = csv::Writer::from_writer(&*self.target.file);
        let head = ["table", "line", "consumer", "lists", "do"];
        file.write_record(head).map_err(failed)?;
        for ((table, line), record) in &self.records {
            let table = tables.records[*table].to_string_lossy();
            let lists: Vec<&str> = record.lists.iter().map(|it| it.name()).collect();
            let what = if record.is_alone { "delete" } else { "opt out" };
            let (table, consumer) = (cell(&table), cell(&record.consumer));
            let fields = [
                &table,
                &*line.to_string(),
                &consumer,
                &lists.join(" "),
                what,
            ];
            file.write_record(fields).map_err(failed)?;
        }
        file.flush()?;
        drop(file);
        finish(vec![self.target])?;
        Ok(self.records.len() as u64)
    }
}

/// A cell that no spreadsheet takes for a formula. A number stays one.
fn cell(text: &str) -> Cow<'_, str> {
    let signed = text.strip_prefix(['+', '-']);
    let is_number = |it: &str| it.bytes().all(|it| it.is_ascii_digit() || it == b'.');
    if signed.is_some_and(is_number) {
        return text.into();
    }
    harmless(text)
}
