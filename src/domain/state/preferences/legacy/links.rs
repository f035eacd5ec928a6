//! Links identifiers pair by pair, and copies the links to the parent and the children.

use hashbrown::HashSet;

use super::copies::linking::TOO_MANY_IDENTIFIERS;
use crate::state::preferences::people::links::{Identifier, Person};
use crate::state::preferences::store::{link_row::Link, record::Key, records::Records};
use crate::state::preferences::write::change::SubjectChange;
use crate::state::{
    State,
    apply::Apply,
    registry::{NamespaceId, Namespaces},
};
use crate::{
    Event, Feature, LinkIdentifiers, Rejection, Reply, ServiceName, SubjectToken, TokenRole,
    TokensByNamespace, Unlink, limits,
};

/// The result of checking whether two identifiers can be linked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Linkability {
    /// They already belong to the same person.
    AlreadyLinked,
    Linkable,
    /// Linking would exceed the limit on identifiers per person. This usually means that many
    /// people share one address.
    TooMany,
}

/// Reuses the results of [`State::person`], which walks a ring in each of the person's lists.
///
/// A cache serves one namespace, and is valid only while that namespace's links stay the same.
#[derive(Default)]
pub struct PersonCache(pub Vec<CachedPerson>);

pub struct CachedPerson {
    members: Person,
    /// Whether a search from any member finds the same identifiers. It may not if the result was
    /// truncated, or if a token is stored with two types.
    pub is_symmetric: bool,
}

impl CachedPerson {
    fn is_person_of(&self, one: Identifier) -> bool {
        let one = one.in_partition(self.members[0].key.namespace());
        self.members[0] == one || self.is_symmetric && self.members.contains(&one)
    }
}

impl PersonCache {
    /// Returns the same identifiers as [`State::person`], in arbitrary order.
    pub fn get(&mut self, state: &State, one: Identifier) -> Person {
        let home = one.key.namespace();
        if let Some(person) = self.0.iter().find(|person| person.is_person_of(one)) {
            let members = person.members.iter();
            return members.map(|member| member.in_partition(home)).collect();
        }
        let members = state.person(one);
        if members.len() > 1 && state.namespaces.has_lists(state.namespaces.owner(home)) {
            let keys: HashSet<Key> = members.iter().map(|member| member.key).collect();
            self.0.push(CachedPerson {
                is_symmetric: keys.len() == members.len() && keys.len() < limits::MAX_LINKED_TOKENS,
                members: members.clone(),
            });
        }
        members
    }

    /// Empties the cache, unless a link between the two identifiers changes no person.
    pub fn note_link(&mut self, one: Identifier, other: Identifier) {
        let has_both = |person: &CachedPerson| {
            person.is_symmetric && person.is_person_of(one) && person.is_person_of(other)
        };
        if !self.0.iter().any(has_both) {
            self.0.clear();
        }
    }
}

impl Records {
    /// Merges the rings of two identifiers, which must be in different rings.
    pub fn join(&mut self, one: Identifier, other: Identifier) {
        // Swapping the successors of one element from each ring merges the rings.
        let after_one = self.successor(one);
        let after_other = self.successor(other);
        self.set_link(one.key, Some(Link::to(&after_other, one.type_number)));
        self.set_link(other.key, Some(Link::to(&after_one, other.type_number)));
    }
}

impl State {
    /// Checks whether two identifiers can be linked in the partition that stores them. Each
    /// imported list has its own partition.
    ///
    /// A link that exists only in another list's partition does not count as `AlreadyLinked`,
    /// because undoing that list's import would remove the link.
    pub fn linkability(
        &self,
        one: Identifier,
        other: Identifier,
        persons: &mut PersonCache,
    ) -> Linkability {
        let home = one.key.namespace();
        let own = [self.namespaces.owner(home), home];
        let mut linked =
            own.iter().flat_map(|partition| self.records.person(one.in_partition(*partition)));
        if linked.any(|identifier| identifier.key.token() == other.key.token()) {
            return Linkability::AlreadyLinked;
        }
        let mut person = persons.get(self, one);
        if !person.iter().any(|identifier| identifier.key == other.key) {
            person.extend(persons.get(self, other));
        }
        let identifiers =
            person.iter().filter(|identifier| identifier.role() == TokenRole::Primary);
        if identifiers.count() > limits::MAX_IDENTIFIERS || person.len() > limits::MAX_LINKED_TOKENS
        {
            Linkability::TooMany
        } else {
            Linkability::Linkable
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
    pub fn link_pairs(&mut self, namespace: NamespaceId, tokens: &[SubjectToken]) {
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
    pub fn would_link_pairs(
        &self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
    ) -> (bool, Option<SubjectToken>) {
        let mut new = false;
        let mut shared = None;
        let mut persons = PersonCache::default();
        for (one, other) in self.linkable_pairs(namespace, tokens) {
            match self.linkability(one, other, &mut persons) {
                Linkability::AlreadyLinked => {}
                Linkability::Linkable => new = true,
                Linkability::TooMany => {
                    let mut size = |identifier: &Identifier| persons.get(self, *identifier).len();
                    let larger = if size(&one) < size(&other) { other } else { one };
                    shared = shared.or_else(|| self.namespaces.subject(larger));
                }
            }
        }
        (new, shared)
    }

    pub fn legacy_are_linked(&self, id: NamespaceId, tokens: &[SubjectToken]) -> bool {
        self.persons(id, tokens).iter().any(|person| person.len() > 1)
    }
}

impl Apply<'_> {
    /// Links the identifiers in a change and propagates opt-outs to each person's other
    /// identifiers, including those in child namespaces.
    pub(super) fn link_and_propagate(
        &mut self,
        change: &SubjectChange<'_>,
    ) -> Result<(), Rejection> {
        let namespace = change.namespace;
        let id = change.namespace_id;
        let tokens = change.tokens;
        // Applying an event links the subject tokens in that event, but that is not always enough.
        // The change may have produced no event, or an event with only some of the tokens, so link
        // the tokens explicitly here.
        let (new, shared) = self.state.would_link_pairs(id, tokens);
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
        if let Some(shared) = shared
            && !namespace.is_probe()
        {
            self.count_shared(namespace, id, &shared, limits::MAX_IDENTIFIERS);
        }
        Ok(())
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
        let parent_tokens: Vec<SubjectToken> =
            tokens.iter().filter_map(|subject| subject.in_parent(parent.0)).collect();
        if self.state.would_link_pairs(parent, &parent_tokens).0 {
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
                && self.state.would_link_pairs(id, tokens).0
            {
                let bare = tokens.iter().map(SubjectToken::without_parent);
                self.record_linked(name, None, vec![bare.collect()])?;
                self.propagate(id, name, tokens, service)?;
            }
        }
        Ok(())
    }

    /// Unlinks identifiers and removes the opt-outs that were propagated through those links.
    pub fn legacy_unlink(&mut self, unlink: &Unlink, event: Event) -> Reply {
        let id = self.state.namespaces.id(&unlink.namespace)?;
        let persons = self.state.persons(id, &unlink.tokens);
        let follows = event.id;
        let reply = self.record_and_reply(Some(event))?;
        let partitions = self.state.record_partitions(id, persons.iter().flatten());
        self.release(&unlink.namespace, &partitions, &persons, follows)?;
        Ok(reply)
    }

    pub(super) fn legacy_link_identifiers(&mut self, link: &LinkIdentifiers) -> Reply {
        let id = self.state.namespaces.id(&link.namespace)?;
        self.state.check_linkable(id, &link.tokens)?;
        let (new, shared) = self.state.would_link_pairs(id, &link.tokens);
        if shared.is_some() {
            return Err(TOO_MANY_IDENTIFIERS);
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
        let joined_accounts = new && self.legacy_report_join(&link.namespace, join);
        Ok(self.link_outcome(event_id, joined_accounts))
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
    let linked: Vec<Identifier> =
        tokens.iter().filter_map(|subject| namespaces.identifier(namespace, subject)).collect();
    let earlier = linked.iter().enumerate();
    earlier.flat_map(|(at, other)| linked[..at].iter().map(|one| (*one, *other))).collect()
}
