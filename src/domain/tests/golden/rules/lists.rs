//! Imports, lists and undo.

use super::script::Script;
use crate::*;

impl Script {
    /// Picks a list. Some names are short-lived, so that an undo can leave a list empty.
    fn list(&self) -> ListName {
        match self.below(6) {
            0 | 1 => ListName::unnamed(),
            2 => ListName::parse(&format!("batch-{}", self.steps / 40)).unwrap(),
            _ => ListName::parse(self.pick(&["crm", "crm", "shops"])).unwrap(),
        }
    }

    fn rows(&self) -> Vec<ImportRow> {
        let purposes = self.purposes();
        let row = |_| {
            if self.one_in(20) {
                return ImportRow::Refused;
            }
            let named = self.identifiers();
            ImportRow::OptOut {
                tokens: self.tokens(&named),
                purposes: if self.one_in(4) { self.purposes() } else { purposes.clone() },
                expressed_at: self.one_in(2).then(|| self.stated_time()),
                children: self.children(&named),
                is_bounce: self.since(19, 3),
            }
        };
        (0..=self.below(3)).map(row).collect()
    }

    /// Returns a new import, which often repeats the rows of a recent one with other dates.
    fn new_import(&mut self) -> ImportChunk {
        if self.namespace.as_str() == "solo" {
            self.namespace = Namespace::default_namespace();
        }
        let mut chunk = ImportChunk {
            import_id: self.request_id(),
            namespace: self.namespace.clone(),
            schema_version: self.schema_version(),
            first_row: 0,
            rows: self.rows(),
            list: (self.level >= 4).then(|| self.list()),
            complete: None,
        };
        if self.one_in(3)
            && let Some(earlier) = self.recent(&self.history.imports, 2)
        {
            (chunk.namespace, chunk.rows) = (earlier.namespace, earlier.rows);
            chunk.list = earlier.list.filter(|_| !self.one_in(4)).or(chunk.list);
            for row in &mut chunk.rows {
                if let ImportRow::OptOut { expressed_at, .. } = row {
                    *expressed_at = self.one_in(2).then(|| self.stated_time());
                }
            }
        }
        chunk
    }

    pub fn import_chunk(&mut self) {
        let chunk = match self.recent(&self.history.imports, 2) {
            Some(earlier) if self.one_in(5) => {
                self.namespace = earlier.namespace.clone();
                let next = earlier.first_row + earlier.rows.len() as u64;
                let first_row = self.pick(&[next - 1, next, next, next, next + 1]);
                ImportChunk { first_row, rows: self.rows(), ..earlier }
            }
            _ => ImportChunk {
                complete: self.since(19, 2).then(CompleteImport::default),
                ..self.new_import()
            },
        };
        self.history.imports.push(chunk.clone());
        self.send_unreliably(Body::ImportChunk(chunk.clone()));
        if chunk.complete.is_some()
            && let Some(ImportRow::OptOut { purposes, .. }) = chunk.rows.first()
        {
            self.send_unreliably(Body::ImportChunk(ImportChunk {
                first_row: chunk.first_row + chunk.rows.len() as u64,
                rows: Vec::new(),
                complete: Some(CompleteImport { baseline_purposes: purposes.clone() }),
                ..chunk
            }));
        }
    }

    pub fn append_rows(&mut self) {
        let chunk = self.new_import();
        self.send_unreliably(Body::AppendRows(AppendRows {
            namespace: chunk.namespace,
            list: chunk.list.unwrap(),
            rows: chunk.rows,
            keep_times: self.one_in(2),
        }));
    }

    /// Returns a request that removes a recently imported row from its list.
    pub fn list_removal(&self) -> SetPreference {
        let mut set = self.opt_out();
        if let Some(chunk) = self.recent(&self.history.imports, 3)
            && let ImportRow::OptOut { tokens, purposes, children, .. } = self.pick(&chunk.rows)
        {
            (set.namespace, set.list) = (chunk.namespace, chunk.list);
            (set.tokens, set.denied, set.children) = (tokens, purposes, children);
            set.tokens.truncate(self.pick(&[1, 16]));
        }
        self.opt_in(set)
    }

    pub fn undo(&mut self) -> ProposedChange {
        if self.history.imports.is_empty() || self.one_in(4) {
            self.import_chunk();
        }
        let ImportChunk { namespace, import_id, .. } =
            self.recent(&self.history.imports, 3).unwrap();
        ProposedChange::UndoImport(UndoImport { namespace, import_id })
    }

    /// Advances every undo by one batch, as the leader does after scanning the journal.
    pub fn clean_up_undone(&mut self) {
        if self.state.undo_progress().is_empty() {
            let undo = self.undo();
            self.propose_and_approve(undo);
        }
        let mut lists = self.state.undo_progress();
        lists.sort();
        for (namespace, list, after, until) in lists {
            let to = until.saturating_sub(self.pick(&[0, 0, 0, 20])).max(after);
            let events = self.history.events.iter().rev().take(400).filter(|event| {
                event.list.as_ref().is_some_and(|origin| origin.name == list)
                    && event.namespace.as_ref() == Some(&namespace)
                    && (after + 1..=to).contains(&event.revision)
            });
            let mut tokens: Vec<_> = events.flat_map(Event::named_tokens).cloned().collect();
            tokens.sort_by_key(|subject| subject.token.bytes);
            tokens.dedup_by_key(|subject| subject.token);
            let cleanup = CleanUpUndone { namespace, list, tokens, after, to };
            self.send_unreliably(Body::CleanUpUndone(cleanup));
        }
    }
}
