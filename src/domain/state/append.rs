//! Rows that are appended to a list outside of an import.
//!
//! The command needs no idempotency key, because a row changes the list only if it is newer than
//! the existing entry.

use super::apply::Apply;
use super::preferences::ListRow;
use crate::{
    command::AppendRows,
    event::ListRef,
    outcome::{CommandOutcome, Reply},
};

impl Apply<'_> {
    pub fn append_rows(&mut self, append: &AppendRows) -> Reply {
        let namespace = &append.namespace;
        self.state.namespaces.id(namespace)?;
        // Import number 0 makes an entry permanent, even if an import of the same list is undone.
        let list = ListRef::new(append.list.clone());
        let capacity = self.state.check_list_capacity(namespace, &append.list, &append.rows);
        let mut changed = 0;
        let mut unchanged = 0;
        let mut refusals = Vec::new();
        let mut plans = Vec::new();
        for (number, row) in (0..).zip(&append.rows) {
            let Some(row) = self.resolve_row(number, row) else {
                continue;
            };
            let result = row.and_then(|row| {
                capacity.clone()?;
                let partition = self.ensure_list_partition(namespace, &list)?;
                let list_row = ListRow {
                    keeps_time: append.keep_times,
                    ..row.in_list(namespace, partition, &list)
                };
                self.import_list_row(&list_row, &mut plans)
            });
            match result {
                Ok(recorded) if recorded.changed => changed += 1,
                Ok(_) => unchanged += 1,
                Err(rejection) => refusals.push((number, rejection)),
            }
        }
        Ok(CommandOutcome::Import {
            changed,
            unchanged,
            skipped: 0,
            refusals,
            results: Vec::new(),
            next_row: append.rows.len() as u64,
            revision: self.state.revision,
        })
    }
}
