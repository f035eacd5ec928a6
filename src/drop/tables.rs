//! The broker's consumer tables, and validation that they have the columns needed for matching.

use std::{collections::HashSet, path::PathBuf};

use refrain_command::CommandError;

use super::{
    Progress,
    fields::ConsumerField,
    lists::List,
    normalize::DateOrder,
    records::{ConsumerReader, RecordOptions},
};

/// The broker's consumer tables and the options for reading them.
pub struct ConsumerTables {
    /// CSV files that together contain every consumer.
    pub records: Vec<PathBuf>,
    /// Explicit field-to-column mappings, which take precedence over the recognized column names.
    pub columns: Vec<(ConsumerField, String)>,
    pub birth_dates: DateOrder,
    /// The column that identifies a consumer across rows.
    pub consumer_column: Option<String>,
    /// The column with the status of each record.
    pub status_column: Option<String>,
    /// List types whose identifiers the broker does not collect, such as connected TV IDs.
    pub not_held: Vec<List>,
}

impl ConsumerTables {
    /// Combines the column mappings and date order into options for the reader.
    pub(crate) fn record_options(&self) -> RecordOptions {
        let status = self.status_column.iter().map(|name| (ConsumerField::Status, name.clone()));
        let consumer =
            self.consumer_column.iter().map(|name| (ConsumerField::Consumer, name.clone()));
        let columns = self.columns.iter().cloned().chain(status).chain(consumer);
        RecordOptions { columns: columns.collect(), dates: self.birth_dates }
    }

    pub(crate) fn open<'a>(
        &self,
        options: &'a RecordOptions,
    ) -> Result<Vec<ConsumerReader<'a>>, CommandError> {
        let tables = self.records.iter().map(|path| ConsumerReader::open(path, options));
        tables.collect()
    }

    /// Checks that the data broker's tables have the columns needed for matching. Without those
    /// columns, people in the tables would wrongly be reported as not found.
    ///
    /// `lists` contains the list types for which answer files are being written. `known` contains
    /// the types of all stored lists.
    pub(crate) fn check_columns(
        &self,
        options: &RecordOptions,
        lists: &[List],
        known: &HashSet<List>,
        progress: Progress,
    ) -> Result<(), CommandError> {
        let tables = self.open(options)?;
        for table in &tables {
            progress(&format!("{}: {}", table.name(), table.describe_columns()));
        }
        for (_, name) in &options.columns {
            if !tables.iter().any(|table| table.has_column(name)) {
                let message = format!("none of the --records files has a column named `{name}`");
                return Err(CommandError::usage(message));
            }
        }
        let lists = lists.iter().filter(|list| !self.not_held.contains(list));
        let lists: Vec<List> = lists.copied().collect();
        for list in &lists {
            if !tables.iter().any(|table| table.can_match(*list)) {
                let name = list.name();
                let message = format!(
                    "none of the --records files has the columns needed for matching against the \
                     {name} list"
                );
                return Err(CommandError::data(message).advise(format!(
                    "use --column to specify which columns contain identifiers, or pass \
                     --not-held {name} if you do not store the identifier types used in this list"
                )));
            }
        }
        // Each table must have the columns needed to match at least one type of DROP list.
        // Otherwise, all consumers in the table would silently be reported as not found.
        let is_unmatchable =
            |table: &&ConsumerReader| !known.iter().any(|list| table.can_match(*list));
        match tables.iter().find(is_unmatchable) {
            Some(table) if !lists.is_empty() => {
                let message = format!(
                    "{} does not have the identifier columns needed to match any DROP list",
                    table.name()
                );
                Err(CommandError::data(message).advise(
                    "use --column to specify which columns contain identifiers, or omit the file \
                     if it has none of the identifier types used in DROP lists",
                ))
            }
            _ => Ok(()),
        }
    }
}
