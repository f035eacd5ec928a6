//! Statements that a rule has collected outside the table.

use super::SubjectRecords;
use crate::state::preferences::store::record::{Packed, Statement};

/// Statements that can be queried like the stored records of a subject.
#[derive(Default)]
pub struct StatementSet(Vec<Packed>);

impl StatementSet {
    pub fn records(&self) -> SubjectRecords<'_> {
        SubjectRecords::new(&self.0)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Statement> {
        self.0.iter_mut().filter_map(|record| match record {
            Packed::Statement(statement) => Some(statement),
            Packed::Pointer(_) | Packed::Mark(_) => None,
        })
    }

    pub fn push(&mut self, statement: Statement) {
        self.0.push(Packed::Statement(statement));
    }

    pub fn remove(&mut self, is_removed: impl Fn(&Statement) -> bool) {
        self.0.retain(|record| !record.active().is_some_and(&is_removed));
    }

    /// Sorts the statements by selector.
    pub fn sort(&mut self) {
        self.0.sort_unstable_by_key(Packed::slot);
    }
}

impl FromIterator<Statement> for StatementSet {
    fn from_iter<I: IntoIterator<Item = Statement>>(statements: I) -> Self {
        Self(statements.into_iter().map(Packed::Statement).collect())
    }
}
