//! Dispatches the commands that have a separate handler below feature level 17.

use crate::state::apply::Apply;
use crate::{BackfillLinks, Body, CleanUpUndone, Reply, ServiceName};

impl Apply<'_> {
    pub fn legacy_dispatch(&mut self) -> Reply {
        match &self.command.body {
            Body::LinkIdentifiers(link) => self.legacy_link_identifiers(link),
            Body::BackfillLinks(batch) => self.legacy_backfill_links(batch),
            Body::CleanUpUndone(cleanup) => self.legacy_clean_up_undone(cleanup),
            Body::ErasePerson(erase) => self.legacy_erase_person(erase),
            _ => self.dispatch(),
        }
    }

    fn legacy_backfill_links(&mut self, batch: &BackfillLinks) -> Reply {
        if batch.after != self.state.link_backfill.scanned_to {
            return Ok(self.done());
        }
        for (namespace, persons) in &batch.persons {
            let id = self.state.namespaces.id(namespace)?;
            let mut new = self.state.without_erased_tokens(namespace, persons);
            new.retain(|tokens| self.state.would_link_pairs(id, tokens).0);
            if !new.is_empty() {
                self.record_linked(namespace, None, new.clone())?;
            }
            for tokens in &new {
                self.propagate(id, namespace, tokens, &ServiceName::none())?;
            }
        }
        self.state.link_backfill.scanned_to = batch.to;
        Ok(self.done())
    }

    fn legacy_clean_up_undone(&mut self, cleanup: &CleanUpUndone) -> Reply {
        if let Some(undo) = self.state.pending_undo(cleanup)? {
            for subject in &cleanup.tokens {
                self.clean_up_undone_subject(&cleanup.namespace, &undo, subject)?;
            }
            self.state.advance_undo(undo.partition, cleanup.to);
        }
        Ok(self.done())
    }
}
