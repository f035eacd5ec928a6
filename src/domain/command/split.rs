//! Splits import rows into commands that fit in a log entry and are quick to apply.

use std::iter;

use super::{ImportChunk, ImportRow};
use crate::{State, encoding::direct::write_row, limits};

/// The distance between the rows that [`ImportChunk::max_rows`] looks up.
const SAMPLE_STRIDE: usize = 31;

impl ImportRow {
    /// Splits rows into groups that each form one command.
    pub fn split(rows: Vec<Self>) -> Vec<Vec<Self>> {
        Self::split_at_most(rows, limits::MAX_IMPORT_CHUNK_ROWS)
    }

    fn split_at_most(rows: Vec<Self>, max_rows: usize) -> Vec<Vec<Self>> {
        let mut parts: Vec<Vec<Self>> = Vec::new();
        let (mut bytes, mut work, mut message) = (0, 0, Vec::new());
        for row in rows {
            message.clear();
            write_row(&row, &mut message);
            // Protobuf framing adds one byte for the tag and at most five for the length.
            let (row_bytes, row_work) = (message.len() + 6, row.work());
            (bytes, work) = (bytes + row_bytes, work + row_work);
            let fits = bytes <= limits::MAX_IMPORT_CHUNK_BYTES && work <= limits::IMPORT_CHUNK_WORK;
            match parts.last_mut() {
                Some(part) if fits && part.len() < max_rows => part.push(row),
                _ => {
                    (bytes, work) = (row_bytes, row_work);
                    parts.push(vec![row]);
                }
            }
        }
        parts
    }

    /// Estimates the cost of applying the row. In each namespace, every token gets a record per
    /// purpose and may be linked to every other token.
    fn work(&self) -> usize {
        let Self::OptOut { tokens, purposes, children, .. } = self else {
            return 0;
        };
        let namespaces = iter::once(tokens).chain(children.iter().map(|(_, tokens)| tokens));
        let work = namespaces.map(|tokens| tokens.len() * (purposes.len() + tokens.len()));
        work.sum()
    }
}

impl ImportChunk {
    /// Returns the number of rows that a command should have at most. A row about a person with
    /// links takes about ten times as long to apply, so a sample of the rows is looked up.
    pub fn max_rows(&self, state: &State) -> usize {
        let mut sample = self.rows.iter().step_by(SAMPLE_STRIDE);
        let has_links = sample.any(|row| {
            let ImportRow::OptOut { tokens, .. } = row else {
                return false;
            };
            state.has_links(&self.namespace, tokens)
        });
        if has_links { limits::LINKED_IMPORT_CHUNK_ROWS } else { limits::MAX_IMPORT_CHUNK_ROWS }
    }

    /// Splits the chunk into chunks of at most `max_rows` rows that each form one command.
    pub fn split(self, max_rows: usize) -> Vec<Self> {
        let mut next_row = self.first_row;
        let parts = ImportRow::split_at_most(self.rows, max_rows).into_iter().map(|rows| {
            let first_row = next_row;
            next_row += rows.len() as u64;
            Self {
                import_id: self.import_id,
                namespace: self.namespace.clone(),
                schema_version: self.schema_version,
                first_row,
                rows,
                list: self.list.clone(),
                complete: self.complete.clone(),
            }
        });
        parts.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{names, subjects};

    #[test]
    fn rows_with_many_tokens_form_smaller_commands() {
        let sizes = |tokens: &[u8], rows: usize| {
            let row = ImportRow::OptOut {
                tokens: subjects(tokens),
                purposes: names(&["sale"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: false,
            };
            let parts = ImportRow::split(vec![row; rows]);
            parts.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(&[1], 1_001), [1_000, 1]);
        assert_eq!(sizes(&(0..16).collect::<Vec<_>>(), 40), [15, 15, 10]);
    }
}
