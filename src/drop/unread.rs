//! What can't be read in the agency's lists or the broker's records: the first are told, the others counted.

use std::{
    cell::{Cell, RefCell},
    fmt::Display,
};

use refrain_table::Refused;

use super::history::Kept;

const SHOWN: usize = 20;

#[derive(Default)]
pub struct Unread {
    first: RefCell<Vec<String>>,
    count: Cell<u64>,
}

impl Unread {
    pub(crate) fn add(&self, file: &Kept, refused: &Refused) {
        self.add_at(file, refused.line, &refused.message);
    }

    pub(crate) fn add_at(&self, file: impl Display, line: u64, why: &str) {
        let mut first = self.first.borrow_mut();
        if first.len() < SHOWN {
            first.push(format!("\n  {file}, line {line}: {why}"));
        }
        self.count.set(self.count.get() + 1);
    }

    pub fn count(&self) -> u64 {
        self.count.get()
    }

    /// The first of them, each in a line of its own, and how many more there are.
    pub fn lines(&self) -> String {
        let first = self.first.borrow();
        let more = self.count() - first.len() as u64;
        let more = (more > 0).then(|| format!("\n  and {more} more"));
        first.iter().cloned().chain(more).collect()
    }
}
