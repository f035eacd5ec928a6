//! The report written by `refrain drop answer --matches`. It lists the data broker's records that
//! match a DROP list. For each record, the broker must either delete the data or record an opt-out
//! for the person.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use refrain_command::{
    CommandError,
    target::{Target, canonical_path, finish},
};
use refrain_lists::escape_formula;

use super::{
    entry::Status, lists::List, matching::match_statuses, records::RecordOptions,
    row_errors::RowErrors, rows::ListEntry, tables::ConsumerTables,
};

/// A record that matches at least one list entry.
struct MatchedRecord {
    consumer: String,
    lists: BTreeSet<List>,
    /// Whether the record matches through at least one identifier that is unique to this consumer.
    has_unshared_identifier: bool,
}

/// Matching records, keyed by table index and line number.
pub struct MatchReport {
    target: Target,
    records: BTreeMap<(usize, u64), MatchedRecord>,
}

impl MatchReport {
    /// Creates the output file, readable only by its owner.
    pub fn begin(
        path: &Path,
        overwrite: bool,
        tables: &ConsumerTables,
    ) -> Result<Self, CommandError> {
        let target = Target::create(path, overwrite, 0o600)?;
        let mut records = tables.records.iter().filter_map(|input| canonical_path(input).ok());
        if records.any(|input| target.destination() == Some(&input)) {
            let message = format!(
                "cannot write the match report to {}: the file is also an input \
                (--records)",
                path.display()
            );
            return Err(
                CommandError::usage(message).advise("choose a different file for --matches")
            );
        }
        Ok(Self { target, records: BTreeMap::new() })
    }

    /// Adds the records that match any of `entries`.
    pub fn add(
        &mut self,
        entries: &[ListEntry],
        tables: &ConsumerTables,
        read_options: &RecordOptions,
    ) -> Result<(), CommandError> {
        // Pass `Deleted` as the default status. An identifier then gets a different status only if
        // several consumers share it.
        let found =
            match_statuses(entries, &mut tables.open(read_options)?, Some(Status::Deleted))?;
        for (table_index, mut table) in tables.open(read_options)?.into_iter().enumerate() {
            while let Some(consumer) = table.next(&RowErrors::default())? {
                for key in &consumer.digests {
                    let Some(status) = found.get(key) else {
                        continue;
                    };
                    let record = self.records.entry((table_index, consumer.line));
                    let record = record.or_insert_with(|| MatchedRecord {
                        consumer: consumer.id.clone().unwrap_or_default(),
                        lists: BTreeSet::new(),
                        has_unshared_identifier: false,
                    });
                    record.lists.insert(key.0);
                    record.has_unshared_identifier |= *status == Status::Deleted;
                }
            }
        }
        Ok(())
    }

    /// Writes the report and returns the number of records in it.
    pub fn finish(self, tables: &ConsumerTables) -> Result<u64, CommandError> {
        let failed =
            |error: csv::Error| CommandError::other(format!("cannot write matches: {error}"));
        let mut file = csv::Writer::from_writer(&*self.target.file);
        let header = ["table", "line", "consumer", "lists", "do"];
        file.write_record(header).map_err(failed)?;
        for ((table, line), record) in &self.records {
            let table = tables.records[*table].to_string_lossy();
            let lists: Vec<&str> = record.lists.iter().map(|list| list.name()).collect();
            let action = if record.has_unshared_identifier { "delete" } else { "opt out" };
            let (table, consumer) = (escape_cell(&table), escape_cell(&record.consumer));
            let fields = [&table, &*line.to_string(), &consumer, &lists.join(" "), action];
            file.write_record(fields).map_err(failed)?;
        }
        file.flush()?;
        drop(file);
        finish(vec![self.target])?;
        Ok(self.records.len() as u64)
    }
}

/// Escapes a cell to prevent spreadsheet formula injection. Numbers with a leading sign are left
/// unchanged.
fn escape_cell(text: &str) -> Cow<'_, str> {
    let signed = text.strip_prefix(['+', '-']);
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if signed.is_some_and(is_number) {
        return text.into();
    }
    escape_formula(text)
}
