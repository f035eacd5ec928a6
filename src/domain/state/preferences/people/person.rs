//! Links the identifiers of one person when they appear together in a request.
//!
//! Opt-outs are propagated across links at write time, so a check never has to look up a person's
//! other identifiers.

use smallvec::SmallVec;

use super::super::write::change::SubjectChange;
use super::links::{Identifier, Linkability, Person, PersonCache};
use crate::state::apply::Apply;
use crate::state::registry::{NamespaceId, Namespaces};
use crate::state::{JournalScan, State};
use crate::{
    change::Unlink,
    command::{BackfillLinks, LinkIdentifiers, TokensByNamespace},
    event::{Detail, Event, EventKind, ListRef},
    feature::Feature,
    ids::EventId,
    limits,
    names::{Namespace, ServiceName},
    outcome::{CommandOutcome, Recorded, Reply},
    rejection::Rejection,
    token::SubjectToken,
};

/// The base ordinal for deriving the IDs of a command's additional events. To avoid ID collisions,
/// it is far above any import row number and below the ordinals used for anomaly events.
const DERIVED_ORDINAL_BASE: u64 = 1 << 62;

impl State {
    /// Returns the progress of the link backfill.
    pub fn link_backfill(&self) -> JournalScan {
        self.link_backfill
    }

    /// If a feature level upgrade has just enabled identifier linking, schedules a journal scan
    /// that creates links from all earlier events.
    pub fn start_link_backfill(&mut self, level_before: u32) {
        if self.has_gained(Feature::LinkedIdentifiers, level_before) {
            self.link_backfill.scan_until = self.revision;
        }
    }

    /// Returns the pairs to link. A list links no token that has been erased.
    fn linkable_pairs(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Vec<(Identifier, Identifier)> {
        let mut pairs = pairs(&self.namespaces, partition, tokens);
        if self.namespaces.list_info(partition).is_some() {
            let is_forgotten = |one: &Identifier| self.is_forgotten(partition, one.key.token());
            pairs.retain(|(one, other)| !is_forgotten(one) && !is_forgotten(other));
        }
        pairs
    }

    /// Links the given tokens, skipping unlinkable types and links that would exceed the per-person
    /// limit.
    pub fn link(&mut self, namespace: NamespaceId, tokens: &[SubjectToken]) {
        let mut persons = PersonCache::default();
        for (one, other) in self.linkable_pairs(namespace, tokens) {
            if self.linkability(one, other, &mut persons) == Linkability::Linkable {
                persons.note_link(one, other);
                self.records.join(one, other);
            }
        }
    }

    /// Returns whether linking `tokens` would create any link that does not exist yet. If a link
    /// would exceed the maximum number of identifiers per person, also returns the token
    /// responsible. That token probably represents an identifier that many people share.
    pub fn would_link(
        &self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
    ) -> (bool, Option<SubjectToken>) {
        let (mut new, mut shared, mut persons) = (false, None, PersonCache::default());
        for (one, other) in self.linkable_pairs(namespace, tokens) {
            match self.linkability(one, other, &mut persons) {
                Linkability::AlreadyLinked => {}
                Linkability::Linkable => new = true,
                Linkability::TooMany => {
                    let mut size = |identifier: &Identifier| persons.get(self, *identifier).len();
                    let larger = if size(&one) < size(&other) {
                        other
                    } else {
                        one
                    };
                    shared = shared.or_else(|| self.namespaces.subject(larger));
                }
            }
        }
        (new, shared)
    }

    /// Returns whether the limit on a person's identifiers blocks any part of a link, in its own
    /// namespace, the parent or a child.
    pub fn limit_blocks(&self, link: &LinkIdentifiers) -> Result<bool, Rejection> {
        let id = self.namespaces.id(&link.namespace)?;
        let blocks = |id, tokens: &[SubjectToken]| self.would_link(id, tokens).1.is_some();
        let in_parent = self
            .namespaces
            .parent_with_name(id)
            .is_some_and(|(parent, _)| {
                let tokens = link.tokens.iter().filter_map(|own| own.in_parent(parent.0));
                blocks(parent, &tokens.collect::<Vec<_>>())
            });
        let in_child = link
            .children
            .iter()
            .any(|(name, tokens)| self.child(id, name).is_some_and(|id| blocks(id, tokens)));
        Ok(blocks(id, &link.tokens) || in_parent || in_child)
    }

    pub fn fold_linked(
        &mut self,
        event: &Event,
        persons: &[Vec<SubjectToken>],
    ) -> Result<(), Rejection> {
        // Importing a list into a child namespace adds identifier links to the parent namespace,
        // but no opt-outs. The list may therefore have no partition in the parent yet, so allocate
        // one if needed.
        let partition = match &event.list {
            Some(_) => self.ensure_partition_of(event)?,
            None => self.namespaces.partition_of(event)?,
        };
        for tokens in persons {
            self.link(partition, tokens);
            if let Some(list) = &event.list {
                self.add_link_import(partition, tokens, list.number);
            }
        }
        Ok(())
    }

    /// Applies an `Unlinked` event. If the event belongs to a list, only that list's links are
    /// removed. Otherwise, the links are removed from the namespace and from all of its lists.
    pub fn fold_unlinked(
        &mut self,
        event: &Event,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let partition = self.namespaces.partition_of(event)?;
        for subject in tokens {
            let partitions = match &event.list {
                Some(_) => vec![partition],
                None => self.link_partitions(partition, subject.token),
            };
            for partition in &partitions {
                if let Some(one) = self.identifier(*partition, subject) {
                    self.records.unlink(one);
                }
            }
        }
        Ok(())
    }

    /// Groups the tokens by person and returns all linked identifiers of each person. Skips tokens
    /// whose identifier type cannot be linked.
    pub fn persons(
        &self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
    ) -> SmallVec<[Person; 1]> {
        let mut persons: SmallVec<[Person; 1]> = SmallVec::new();
        let linked = tokens.iter();
        for one in linked.filter_map(|subject| self.identifier(namespace, subject)) {
            let known = persons.iter().flatten().any(|member| member.key == one.key);
            if !known {
                persons.push(self.person(one));
            }
        }
        persons
    }

    /// Looks up a child namespace of `parent`. The child may have been removed or reparented since
    /// the request was created.
    pub fn child(&self, parent: NamespaceId, name: &Namespace) -> Option<NamespaceId> {
        let id = self.namespaces.id(name).ok();
        id.filter(|id| self.namespaces.parent(*id) == Some(parent))
    }

    /// Returns whether any of the identifiers is linked to another one.
    pub fn are_linked(&self, unlink: &Unlink) -> Result<bool, Rejection> {
        let id = self.namespaces.id(&unlink.namespace)?;
        let persons = self.persons(id, &unlink.tokens);
        Ok(persons.iter().any(|person| person.len() > 1))
    }
}

impl Apply<'_> {
    /// Links the identifiers in a change and propagates opt-outs to each person's other
    /// identifiers, including those in child namespaces.
    pub fn link_and_propagate(&mut self, change: &SubjectChange<'_>) -> Result<(), Rejection> {
        let (namespace, id, tokens) = (change.namespace, change.namespace_id, change.tokens);
        // Applying an event links the subject tokens in that event, but that is not always enough.
        // The change may have produced no event, or an event with only some of the tokens, so link
        // the tokens explicitly here.
        let (new, shared) = self.state.would_link(id, tokens);
        if new {
            let tokens = tokens.iter().map(SubjectToken::without_parent);
            self.record_linked(namespace, None, vec![tokens.collect()])?;
        }
        self.propagate(id, namespace, tokens, change.service)?;
        self.link_in_parent(id, tokens, change.service)?;
        self.link_in_children(id, change.children, change.service)?;
        if !change.denied.is_empty() || !self.state.supports(Feature::ChildLinks) {
            for (child, tokens) in change.children {
                self.propagate_to_child(change, child, tokens)?;
            }
        }
        if let Some(shared) = shared.filter(|_| !namespace.is_probe()) {
            self.count_shared(namespace, id, &shared, limits::MAX_IDENTIFIERS);
        }
        Ok(())
    }

    /// Records a `Linked` event. Each entry of `persons` contains the tokens of one person.
    pub fn record_linked(
        &mut self,
        namespace: &Namespace,
        list: Option<&ListRef>,
        persons: Vec<Vec<SubjectToken>>,
    ) -> Result<EventId, Rejection> {
        let event = Event {
            id: self.derived_id(),
            namespace: Some(namespace.clone()),
            list: list.cloned(),
            ..self.event(EventKind::Linked, Detail::Linked(persons))
        };
        self.record(event)
    }

    /// Links the identifiers in the parent namespace too, provided that `tokens` includes their
    /// subject tokens for that namespace. An opt-out that is recorded in the parent for any one
    /// identifier then applies to all of them.
    fn link_in_parent(
        &mut self,
        id: NamespaceId,
        tokens: &[SubjectToken],
        service: &ServiceName,
    ) -> Result<(), Rejection> {
        let Some((parent, name)) = self.state.namespaces.parent_with_name(id) else {
            return Ok(());
        };
        let parent_tokens = tokens
            .iter()
            .filter_map(|subject| subject.in_parent(parent.0));
        let parent_tokens: Vec<SubjectToken> = parent_tokens.collect();
        if self.state.would_link(parent, &parent_tokens).0 {
            self.record_linked(&name, None, vec![parent_tokens.clone()])?;
            self.propagate(parent, &name, &parent_tokens, service)?;
        }
        Ok(())
    }

    /// Links identifiers in the child namespaces, so that an opt-out in a child namespace covers
    /// all of the identifiers.
    fn link_in_children(
        &mut self,
        parent: NamespaceId,
        children: &TokensByNamespace,
        service: &ServiceName,
    ) -> Result<(), Rejection> {
        for (name, tokens) in children {
            if self.state.supports(Feature::ChildLinks)
                && let Some(id) = self.state.child(parent, name)
                && self.state.would_link(id, tokens).0
            {
                let bare = tokens.iter().map(SubjectToken::without_parent);
                self.record_linked(name, None, vec![bare.collect()])?;
                self.propagate(id, name, tokens, service)?;
            }
        }
        Ok(())
    }

    /// Handles an explicit request to link the identifiers of one person.
    pub fn link_identifiers(&mut self, link: &LinkIdentifiers) -> Reply {
        let id = self.state.namespaces.id(&link.namespace)?;
        let is_linkable = |subject| self.state.namespaces.identifier(id, subject).is_some();
        let are_linkable = if self.state.supports(Feature::IdentifierTypes) {
            // The tokens of one identifier can have different types.
            SubjectToken::identifiers(&link.tokens).all(|group| group.iter().any(is_linkable))
        } else {
            link.tokens.iter().all(is_linkable)
        };
        if !are_linkable {
            return Err(Rejection::LinkInvalid {
                why: "only the identifier types listed in the namespace's settings can be linked \
                     (by default `email`, `phone` and `account`)",
            });
        }
        let (new, shared) = self.state.would_link(id, &link.tokens);
        if shared.is_some() {
            return Err(Rejection::LinkInvalid {
                why: "the person would have more than the maximum of 16 identifiers; check \
                    whether any of the identifiers is an address that many people share",
            });
        }
        let join = self.state.find_join(id, &link.tokens);
        let event_id = if new {
            let tokens = link.tokens.iter().map(SubjectToken::without_parent);
            let event_id = self.record_linked(&link.namespace, None, vec![tokens.collect()])?;
            self.propagate(id, &link.namespace, &link.tokens, &ServiceName::none())?;
            Some(event_id)
        } else {
            None
        };
        self.link_in_parent(id, &link.tokens, &ServiceName::none())?;
        self.link_in_children(id, &link.children, &ServiceName::none())?;
        if let Some(event_id) = event_id
            && self.report_join(&link.namespace, join)
        {
            return Ok(CommandOutcome::Preference(Recorded {
                event_id,
                revision: self.state.revision,
                changed: true,
                received_at: self.state.log_time,
                joined_accounts: true,
            }));
        }
        Ok(CommandOutcome::Registry {
            event_id,
            revision: self.state.revision,
            changed: new,
            purpose: None,
        })
    }

    /// Applies a backfill batch, linking identifiers that appeared together in earlier events. A
    /// batch that was already processed is ignored.
    pub fn backfill_links(&mut self, batch: &BackfillLinks) -> Reply {
        if batch.after == self.state.link_backfill.scanned_to {
            for (namespace, persons) in &batch.persons {
                let id = self.state.namespaces.id(namespace)?;
                let (mut new, erased) = (persons.clone(), self.state.erased_subjects());
                new.retain_mut(|tokens| {
                    tokens.retain(|subject| erased.get(namespace, subject.token).is_none());
                    self.state.would_link(id, tokens).0
                });
                if !new.is_empty() {
                    self.record_linked(namespace, None, new.clone())?;
                    for tokens in &new {
                        self.propagate(id, namespace, tokens, &ServiceName::none())?;
                    }
                }
            }
            self.state.link_backfill.scanned_to = batch.to;
        }
        Ok(self.done())
    }

    pub fn unlinked_event(&self, unlink: &Unlink) -> Event {
        Event {
            namespace: Some(unlink.namespace.clone()),
            ..self.event(EventKind::Unlinked, Detail::Unlinked(unlink.tokens.clone()))
        }
    }

    pub fn derived_id(&self) -> EventId {
        let number = self.events.len() as u64;
        self.command.event_id.derive(DERIVED_ORDINAL_BASE | number)
    }

    /// Unlinks identifiers and removes the opt-outs that were propagated through those links.
    pub fn unlink(&mut self, unlink: &Unlink, event: Event) -> Reply {
        let id = self.state.namespaces.id(&unlink.namespace)?;
        let persons = self.state.persons(id, &unlink.tokens);
        let follows = event.id;
        let reply = self.record_and_reply(Some(event))?;
        let partitions = self.state.record_partitions(id, persons.iter().flatten());
        self.release(&unlink.namespace, &partitions, &persons, follows)?;
        Ok(reply)
    }
}

/// Returns all pairs of linkable identifiers. Every pair is tried because one identifier may be
/// impossible to link, such as an address shared by many people. The other identifiers must still
/// be linked to each other.
fn pairs(
    namespaces: &Namespaces,
    namespace: NamespaceId,
    tokens: &[SubjectToken],
) -> Vec<(Identifier, Identifier)> {
    if tokens.len() < 2 {
        return Vec::new();
    }
    let linked = tokens.iter();
    let linked = linked.filter_map(|subject| namespaces.identifier(namespace, subject));
    let linked: Vec<Identifier> = linked.collect();
    let earlier = linked.iter().enumerate();
    earlier
        .flat_map(|(at, other)| linked[..at].iter().map(|one| (*one, *other)))
        .collect()
}
