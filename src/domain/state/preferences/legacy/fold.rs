//! Folds events into records without layers, and links their identifiers pair by pair.

use crate::state::preferences::store::{record::Key, records::Records};
use crate::state::preferences::write::fold::{Update, is_statement};
use crate::state::{State, registry::NamespaceId};
use crate::{Detail, Event, EventKind, Feature, Rejection, SubjectToken, registry::Registry};

impl State {
    pub(in crate::state) fn legacy_fold_detail(&mut self, event: &Event) -> Result<(), Rejection> {
        match (event.kind, &event.detail) {
            (EventKind::OptOut | EventKind::OptIn | EventKind::Released, Detail::None)
            | (EventKind::Preferences, Detail::OptedIn(_)) => self.legacy_fold_preference(event),
            (EventKind::OptOut, Detail::Erasure(erasure)) => {
                self.legacy_fold_erasure(event, erasure)
            }
            (EventKind::Linked, Detail::Linked(persons)) => {
                let partition = self.link_partition_of(event)?;
                for tokens in persons {
                    self.link_pairs(partition, tokens);
                    self.fold_link_import(event, partition, tokens);
                }
                Ok(())
            }
            _ => self.fold_detail(event),
        }
    }

    fn legacy_fold_preference(&mut self, event: &Event) -> Result<(), Rejection> {
        let tokens: Vec<_> = event.tokens.iter().map(|token| token.subject.clone()).collect();
        let partition = self.namespaces.partition_of(event)?;
        let owner = self.namespaces.owner(partition);
        self.records.legacy_fold(&self.registry, (owner, partition), event, tokens.iter())?;
        if let Some(at) = event.opted_in_at() {
            self.track_opt_in(at);
        }
        if self.supports(Feature::LinkedIdentifiers) && is_statement(event) {
            if tokens.len() > 1 {
                self.link_pairs(partition, &tokens);
                self.fold_link_import(event, partition, &tokens);
            }
            self.fold_region(event)?;
        }
        Ok(())
    }
}

impl Records {
    fn legacy_fold<'a>(
        &mut self,
        registry: &Registry,
        (owner, partition): (NamespaceId, NamespaceId),
        event: &Event,
        tokens: impl Iterator<Item = &'a SubjectToken>,
    ) -> Result<(), Rejection> {
        let updates = Update::all(registry, event)?;
        for subject in tokens {
            let key = Key::new(partition, subject.token);
            for update in &updates {
                let own = self.get(&key);
                if update.applies(registry, own) {
                    let replaced = update.replaced(own);
                    let mut record = update.record(replaced, update.latest_time(replaced));
                    let stated = || self.get(&Key::new(owner, subject.token));
                    update.attribute_to_imports(&mut record, own, stated);
                    self.put(key, record);
                }
            }
        }
        Ok(())
    }
}
