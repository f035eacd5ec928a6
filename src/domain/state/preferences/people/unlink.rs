//! The events that remove links.

use super::links::{Identifier, Person};
use crate::state::preferences::Key;
use crate::state::preferences::store::records::Tie;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Derivation, Detail, Event, EventId, EventKind, Feature, Rejection, Reply, SubjectToken, Unlink,
};

impl State {
    /// Applies an `Unlinked` event. If the event belongs to a list, only that list's links are
    /// removed. Otherwise, the links are removed from the namespace and from all of its lists.
    pub fn fold_unlinked(
        &mut self,
        event: &Event,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let partition = self.namespaces.partition_of(event)?;
        let is_current = self.supports(Feature::LatestWish);
        if let (Some(Derivation::Undone), [first, others @ ..]) = (event.derivation, tokens) {
            let is_named = |tie: &Tie| others.iter().any(|one| one.token.bytes == tie.to);
            self.records.untie(Key::new(partition, first.token), is_named);
            self.end_opt_ins_of_unlinked_accounts(self.namespaces.owner(partition), tokens);
            return Ok(());
        }
        if is_current && event.list.is_none() {
            self.untie(partition, tokens, event.derivation == Some(Derivation::Split));
        }
        let is_approved = event.change_id.is_some() && event.derivation.is_none();
        if is_approved && self.supports(Feature::DecidingTypes) && !is_current {
            // The usual reason to unlink a number is that it has a new owner.
            self.note_reused_numbers(partition, tokens);
        }
        for subject in tokens {
            if event.list.is_none()
                && event.derivation.is_none()
                && (is_current || self.unlink_detaches(partition, subject))
            {
                self.detach(partition, subject.token);
            }
            let partitions = match &event.list {
                Some(_) => vec![partition],
                None => self.link_partitions(partition, subject.token),
            };
            for partition in &partitions {
                if let Some(one) = self.identifier(*partition, subject) {
                    if event.derivation == Some(Derivation::Split) {
                        let (named, others) = split(self.records.person(one), tokens);
                        self.records.set_ring(&named);
                        self.records.set_ring(&others);
                    } else {
                        self.records.unlink(one);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether any of the identifiers is linked to another one, or gets a new mark.
    pub fn has_effect(&self, unlink: &Unlink) -> Result<bool, Rejection> {
        if let Some(mark) = unlink.mark {
            return self.check_new_mark(unlink, mark).map(|()| true);
        }
        let id = self.namespaces.id(&unlink.namespace)?;
        if !self.supports(Feature::Inheritance) {
            return Ok(self.legacy_are_linked(id, &unlink.tokens));
        }
        if self.supports(Feature::LatestWish) {
            self.separates(id, unlink)
        } else {
            self.separates_ring(id, unlink)
        }
    }
}

/// Divides a ring into the given tokens and the others.
pub(crate) fn split(ring: Person, tokens: &[SubjectToken]) -> (Vec<Identifier>, Vec<Identifier>) {
    ring.into_iter().partition(|one| tokens.iter().any(|named| named.token == one.key.token()))
}

impl Apply<'_> {
    pub fn unlinked_event(&self, unlink: &Unlink) -> Event {
        if let Some(mark) = unlink.mark {
            return self.mark_event(&unlink.namespace, &unlink.tokens, mark);
        }
        Event {
            namespace: Some(unlink.namespace.clone()),
            derivation: unlink.together.then_some(Derivation::Split),
            ..self.event(EventKind::Unlinked, Detail::Unlinked(unlink.tokens.clone()))
        }
    }

    /// Applies an approved unlink.
    pub fn unlink(&mut self, unlink: &Unlink, event: Event) -> Reply {
        if !self.state.supports(Feature::LatestWish) {
            return self.unlink_with_copies(unlink, event);
        }
        self.separate(unlink, event)
    }

    pub fn record_unlinked(
        &mut self,
        partition: NamespaceId,
        tokens: Vec<SubjectToken>,
        derivation: Option<Derivation>,
        follows: Option<EventId>,
    ) -> Result<EventId, Rejection> {
        self.record(Event {
            id: self.derived_id(),
            namespace: Some(self.state.namespace_name(partition)?),
            list: self.state.namespaces.origin(partition),
            derivation,
            follows,
            ..self.event(EventKind::Unlinked, Detail::Unlinked(tokens))
        })
    }
}
