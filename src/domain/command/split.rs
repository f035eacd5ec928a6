//! Splits rows into log entries that are small and quick to apply.

use std::ops::Add;

use super::{ImportChunk, ImportRow};
use crate::{Namespace, State, encoding::row::write_import_row, limits};

/// The size of some writes, and the [work](State::work) of applying them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    pub bytes: usize,
    pub work: usize,
}

impl Cost {
    pub fn fits_entry(self) -> bool {
        self.bytes <= limits::MAX_IMPORT_CHUNK_BYTES && self.work <= limits::ENTRY_WORK
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, work: self.work + other.work }
    }
}

impl ImportRow {
    /// Splits rows into groups that each form one command.
    pub fn split(rows: Vec<Self>, state: &State, namespace: &Namespace) -> Vec<Vec<Self>> {
        let mut parts: Vec<Vec<Self>> = Vec::new();
        let (mut total, mut message) = (Cost::default(), Vec::new());
        for row in rows {
            message.clear();
            write_import_row(&row, &mut message);
            // Protobuf framing adds one byte for the tag and at most five for the length.
            let cost = Cost { bytes: message.len() + 6, work: state.row_work(namespace, &row) };
            total = total + cost;
            match parts.last_mut() {
                Some(part) if total.fits_entry() && part.len() < limits::MAX_IMPORT_CHUNK_ROWS => {
                    part.push(row);
                }
                _ => {
                    total = cost;
                    parts.push(vec![row]);
                }
            }
        }
        parts
    }
}

impl ImportChunk {
    /// Splits the chunk into chunks that each form one command.
    pub fn split(self, state: &State) -> Vec<Self> {
        let mut next_row = self.first_row;
        let parts = ImportRow::split(self.rows, state, &self.namespace).into_iter().map(|rows| {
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
    use crate::fixtures::{StateHarness, names, subjects};

    #[test]
    fn rows_with_many_tokens_form_smaller_commands() {
        let state = StateHarness::new().state;
        let sizes = |tokens: &[u8], rows: usize| {
            let row = ImportRow::OptOut {
                tokens: subjects(tokens),
                purposes: names(&["sale"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: false,
            };
            let parts = ImportRow::split(vec![row; rows], &state, &Namespace::default_namespace());
            parts.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(&[1], 1_001), [1_000, 1]);
        assert_eq!(sizes(&(0..16).collect::<Vec<_>>(), 40), [15, 15, 10]);
    }
}
