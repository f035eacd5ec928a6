//! Collects errors from parsing the privacy agency's deletion lists and the data broker's own
//! records. Counts all errors, but keeps only the first few messages.

use std::{
    cell::{Cell, RefCell},
    fmt::Display,
};

use refrain_lists::RejectedRow;

use super::history::StoredList;

const MESSAGES_MAX: usize = 20;

#[derive(Default)]
pub struct RowErrors {
    messages: RefCell<Vec<String>>,
    count: Cell<u64>,
}

impl RowErrors {
    pub(crate) fn add(&self, file: &StoredList, rejected: &RejectedRow) {
        self.add_at(file, rejected.line, &rejected.message);
    }

    pub(crate) fn add_at(&self, file: impl Display, line: u64, message: &str) {
        let mut messages = self.messages.borrow_mut();
        if messages.len() < MESSAGES_MAX {
            messages.push(format!("\n  {file}, line {line}: {message}"));
        }
        self.count.set(self.count.get() + 1);
    }

    pub fn count(&self) -> u64 {
        self.count.get()
    }

    /// Formats the stored messages one per line, followed by the number of omitted errors.
    pub fn lines(&self) -> String {
        let messages = self.messages.borrow();
        let more = self.count() - messages.len() as u64;
        let more = (more > 0).then(|| format!("\n  and {more} more"));
        messages.iter().cloned().chain(more).collect()
    }
}
