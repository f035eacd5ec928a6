//! Erasures whose opt-out shares one record with the person's own opt-out of `*`.

use crate::state::preferences::people::links::Identifier;
use crate::state::preferences::store::record::{Key, Record, RecordKind};
use crate::state::{State, registry::NamespaceId};
use crate::{
    ErasePerson, ErasureScope, Event, Revision, Token, TokensByNamespace, registry::PurposeId,
};

impl State {
    /// Applies an erasure to the records. Returns the revision of the opt-out if it must not
    /// propagate.
    pub fn replace_with_opt_out(
        &mut self,
        id: NamespaceId,
        token: Token,
        event: &Event,
    ) -> Revision {
        let (root, revision, at) = (PurposeId::ROOT, event.revision, event.received_at);
        // If the person has opted out of `*` themselves, that still propagates to new links.
        let key = Key::new(id, token);
        let is_own = |record: &Record| record.opts_out() && !self.erasures.wrote(&key, record);
        // A child keeps its links, and the record's new date must not cancel their consents.
        let is_revoked_by_link = |own: &Record| {
            self.linked_to(id, token).iter().any(|other| {
                let records = self.records.get(&other.in_partition(id).key);
                records.iter().any(|record| record.revokes(own))
                    && !records.is_opted_out(&self.registry, root)
            })
        };
        let propagates =
            |own: &Record| is_own(own) && !(event.from_parent && is_revoked_by_link(own));
        let own = self.records.get(&key).at(root);
        let opt_out = if own.is_some_and(propagates) { 0 } else { revision };
        if !event.from_parent {
            self.forget(id, token);
        }
        let record = Record::new(root, RecordKind::OptOut, event.id, revision, at);
        self.records.put(key, record);
        opt_out
    }

    /// Turns the copies that `others` received from an erased token into their own opt-outs.
    pub fn adopt_legacy_copies(&mut self, id: NamespaceId, token: Token, others: &[Identifier]) {
        let mut adopted = Vec::new();
        for other in others {
            let person = self.linked_to(id, other.key.token());
            let person: Vec<Token> = person.iter().map(|one| one.key.token()).collect();
            // The source of a copy may also have been linked only through the erased token.
            let before = others.iter().map(|one| one.key.token()).chain([token]);
            let separated: Vec<Token> = before.filter(|one| !person.contains(one)).collect();
            for (partition, records) in self.records_by_partition(id, other.key.token()) {
                let is_source = |source: Token, copy: &Record| {
                    let records = self.records.get(&Key::new(partition, source));
                    let record = records.selected(copy.selector());
                    record.is_some_and(|record| !record.kind().is_linked())
                };
                let loses_source = |copy: &&Record| {
                    separated.iter().any(|source| is_source(*source, copy))
                        || !person.iter().any(|source| is_source(*source, copy))
                };
                let copies = records.iter().filter(|record| record.kind().is_linked());
                let key = other.in_partition(partition).key;
                adopted.extend(copies.filter(loses_source).map(|copy| (key, copy.into_direct())));
            }
        }
        for (key, record) in adopted {
            self.records.put(key, record);
        }
    }

    /// Returns the tokens that get only the opt-out of an erasure in the parent.
    pub fn covered_in_children(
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
