//! Erasures whose opt-out shares one record with the person's own opt-out of `*`.

use std::collections::BTreeSet;

use crate::person_erasure::Erasure;
use crate::state::preferences::store::record::{Statement, StatementKind};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    CommandOutcome, ErasePerson, ErasureScope, Event, Rejection, Reply, TokensByNamespace,
    registry::PurposeId,
};

impl State {
    pub(super) fn legacy_fold_erasure(
        &mut self,
        event: &Event,
        erasure: &Erasure,
    ) -> Result<(), Rejection> {
        let key = self.erased_key(event)?;
        let id = key.namespace();
        let token = key.token();
        let root = PurposeId::ROOT;
        // If the person has opted out of `*` themselves, that still propagates to new links.
        let is_own = |record: &Statement| record.opts_out() && !self.erasures.wrote(&key, record);
        // A child keeps its links, and the record's new date must not cancel their consents.
        let is_revoked_by_link = |own: &Statement| {
            self.linked_to(id, token).iter().any(|other| {
                let records = self.records.get(&other.in_partition(id).key);
                records.iter().any(|record| record.revokes(own))
                    && !records.is_opted_out(&self.registry, root)
            })
        };
        let propagates =
            |own: &Statement| is_own(own) && !(event.from_parent && is_revoked_by_link(own));
        let own = self.records.get(&key).at(root);
        let opt_out = if own.is_some_and(propagates) { 0 } else { event.revision };
        if !event.from_parent {
            self.forget(id, token);
        }
        let record = Statement::new(
            root,
            StatementKind::OptOut,
            event.id,
            event.revision,
            event.received_at,
        );
        self.records.put(key, record);
        self.mark_erased(key, event, erasure, opt_out);
        Ok(())
    }

    /// Returns the tokens that get only the opt-out of an erasure in the parent.
    fn covered_in_children(
        &self,
        parent: NamespaceId,
        erase: &ErasePerson,
        scope: &ErasureScope,
    ) -> TokensByNamespace {
        let children = erase.children.iter();
        // The tokens of a linked identifier cannot be converted, so follow the child's own links.
        let has_linked = scope
            .0
            .iter()
            .take(1)
            .any(|(_, tokens)| erase.linked && tokens.len() > erase.tokens.len());
        let children = children.filter_map(|(name, tokens)| {
            let id = self.child(parent, name)?;
            Some((name.clone(), self.covered_tokens(id, tokens, has_linked)))
        });
        children.collect()
    }
}

impl Apply<'_> {
    pub(super) fn legacy_erase_person(&mut self, erase: &ErasePerson) -> Reply {
        let scope = self.state.confirmed_scope(erase)?;
        let id = self.state.namespaces.id(&erase.namespace)?;
        let children = self.state.covered_in_children(id, erase, &scope);
        let first = self.record_erasure(erase, &scope, &children, &BTreeSet::new())?;
        first.map(CommandOutcome::Preference).ok_or(Rejection::IdentifiersRequired)
    }
}
