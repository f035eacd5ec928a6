//! Stores the region that a link carries, and guards regions that would allow more.

use crate::state::preferences::Key;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Detail, Event, EventKind, EventToken, IdentifierType, LinkIdentifiers, Mark, Region, Rejection,
    SubjectToken,
};

impl State {
    /// Returns whether storing `region` would turn a default DENY into an ALLOW for any token.
    pub(super) fn region_would_allow(
        &self,
        id: NamespaceId,
        tokens: &[SubjectToken],
        region: Region,
    ) -> bool {
        let mut purposes =
            self.registry.in_order().filter(|one| !one.removed && !one.regions.is_empty());
        purposes.any(|purpose| {
            let denied = tokens.iter().any(|subject| {
                self.denies_in(purpose, self.records.region(&Key::new(id, subject.token)))
            });
            denied && !self.denies_in(purpose, Some(region))
        })
    }

    /// Returns the tokens whose region a link changes. Fails if that would allow too much.
    pub fn relocated_by(
        &self,
        id: NamespaceId,
        link: &LinkIdentifiers,
    ) -> Result<Vec<SubjectToken>, Rejection> {
        let Some(region) = link.region else { return Ok(Vec::new()) };
        let is_changed = |one: &&SubjectToken| {
            // Other people's IDs have the same padded token.
            one.identifier_type != IdentifierType::PADDED
                && self.records.region(&Key::new(id, one.token)) != Some(region)
        };
        let real = SubjectToken::identifiers(&link.tokens)
            .filter(|tokens| self.mark(id, tokens) != Mark::Placeholder);
        let tokens: Vec<_> = real.flatten().filter(is_changed).cloned().collect();
        if !link.may_allow && self.region_would_allow(id, &tokens, region) {
            return Err(Rejection::RegionAllows);
        }
        Ok(tokens)
    }
}

impl Apply<'_> {
    /// Records the region of a link for `tokens`, if there are any.
    pub fn record_region(
        &mut self,
        link: &LinkIdentifiers,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        if tokens.is_empty() {
            return Ok(());
        }
        let state = &*self.state;
        let named = tokens.iter().map(|subject| EventToken {
            subject: state.journaled(subject),
            previous: state.last_revision(&link.namespace, &subject.token),
        });
        let event = Event {
            id: self.derived_id(),
            namespace: Some(link.namespace.clone()),
            tokens: named.collect(),
            region: link.region,
            ..self.event(EventKind::Region, Detail::None)
        };
        self.record(event).map(drop)
    }
}
