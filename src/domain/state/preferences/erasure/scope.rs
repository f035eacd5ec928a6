//! Determines the tokens that an erasure covers.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};

use super::whole_person::WholePerson;
use crate::decision::{Choice, Kind, Role};
use crate::state::preferences::people::{
    graph::Graph,
    links::Identifier,
    search::Depth,
    web::{Starts, Web},
};
use crate::state::preferences::store::record::{Key, Layer, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{
    ErasePerson, Feature, IdentifierType, Millis, Namespace, Rejection, SubjectToken, Token,
    TokenRole, TokensByNamespace,
};

/// The tokens that an erasure covers, by namespace.
pub struct ErasureScope(pub TokensByNamespace);

impl ErasureScope {
    /// Returns a nonzero value that changes with the scope.
    pub fn digest(&self) -> u64 {
        let mut hash = Sha256::new();
        for (namespace, tokens) in &self.0 {
            hash.update(namespace.as_str());
            for subject in tokens {
                hash.update(subject.token.to_bytes());
            }
        }
        let bytes = hash.finalize();
        u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default()) | 1
    }
}

impl State {
    pub fn erasure_scope(&self, erase: &ErasePerson) -> Result<ErasureScope, Rejection> {
        let related = erase.related.iter().map(|(name, tokens)| (name, tokens));
        let mut scope = Vec::new();
        for (namespace, named) in [(&erase.namespace, &erase.tokens)].into_iter().chain(related) {
            let id = self.namespaces.id(namespace)?;
            scope.push((namespace.clone(), self.covered_tokens(id, named, erase.linked)));
        }
        if self.is_in_family(self.namespaces.id(&erase.namespace)?) || self.follows_webs(erase) {
            self.add_family(erase, &mut scope)?;
        }
        if erase.whole_person {
            self.require(Feature::WholePerson)?;
            let person = WholePerson::new(self, erase)?;
            for (name, tokens) in &mut scope {
                let id = self.namespaces.id(name)?;
                tokens.retain(|one| erase.several_accounts || !person.is_namesake(id, one.token));
                self.add_person(id, person.graph(), &person.members(id), tokens);
            }
        }
        Ok(ErasureScope(scope))
    }

    /// Returns the children in which an erasure covers an identifier only by the parent's token,
    /// and which have unshared data that could be about it. This is a full scan, so call it on a
    /// clone.
    pub fn incompletely_erased(&self, scope: &TokensByNamespace) -> Vec<Namespace> {
        let mut open = BTreeMap::new();
        for (name, tokens) in scope {
            if let Ok(id) = self.namespaces.id(name)
                && self.is_in_family(id)
                && tokens.iter().any(|one| self.is_borrowed(id, one))
            {
                open.insert(id, (name, tokens));
            }
        }
        let is_statement =
            |record: &Statement| !matches!(record.layer(), Layer::Inherited | Layer::Erasure);
        let mut keys = self
            .records
            .keys()
            .chain(self.records.links().map(|(key, _)| key))
            .chain(self.records.all_tied().map(|(key, _)| key));
        let mut found = Vec::new();
        while !open.is_empty()
            && let Some(key) = keys.next()
        {
            let id = self.namespaces.owner(key.namespace());
            let token = key.token();
            // The type does not affect the lookup of the shared token.
            if let Some(&(name, covered)) = open.get(&id)
                && self.shared_token(id, &SubjectToken::new(IdentifierType::PHONE, token)).is_none()
                && (self.records.link(&key).is_some()
                    || self.records.tied(&key).is_some()
                    || self.records.get(&key).iter().any(is_statement))
                && !self.is_forgotten_since(id, token, Millis(0))
                && covered.iter().all(|one| one.token != token)
            {
                found.push(name.clone());
                open.remove(&id);
            }
        }
        found
    }

    /// Returns the erased tokens that several people use, or used until an earlier erasure.
    pub(super) fn shared_among<'a>(
        &self,
        erased: impl Iterator<Item = &'a (Namespace, Vec<SubjectToken>)>,
    ) -> Result<Vec<(&'a Namespace, Token)>, Rejection> {
        let mut shared = Vec::new();
        for (name, tokens) in erased.filter(|_| self.supports(Feature::LatestWish)) {
            let id = self.namespaces.id(name)?;
            for subject in tokens {
                let starts = vec![(id, vec![subject.without_parent()])];
                let Web { people, named, .. } = self.web_around(id, &starts, Depth::Stored);
                let one = &people[named[0]];
                if one.role == Role::Placeholder
                    || !one.is_personal()
                        && one.kind != Kind::Account
                        && people.users(named[0]).len() > 1
                    || one.choices.iter().any(Choice::is_shared_erasure)
                {
                    shared.push((name, subject.token));
                }
            }
        }
        Ok(shared)
    }

    /// Returns whether the parent's token represents an identifier in a child's part of a scope.
    fn is_borrowed(&self, child: NamespaceId, subject: &SubjectToken) -> bool {
        subject.role == TokenRole::Primary
            && self.shared_token(child, subject) == Some(subject.token)
    }

    /// Returns the tokens that get only the opt-out of an erasure in the parent.
    pub fn denied_in_children(
        &self,
        parent: NamespaceId,
        erase: &ErasePerson,
    ) -> TokensByNamespace {
        let graph = Graph::new(self, parent, &erase.tokens, &erase.children).with_ties(self);
        if graph.namespaces[0] != parent || !erase.related.is_empty() {
            return Vec::new();
        }
        let children = graph.namespaces[1..].iter().filter_map(|&child| {
            let mut tokens = Vec::new();
            if self.follows_webs(erase) {
                let linked = self.erased_with(erase, &erase.children, &[parent, child]);
                let graph = Graph::new(
                    self,
                    parent,
                    &erase.tokens,
                    &[&erase.children[..], &linked].concat(),
                );
                self.add_members(child, &graph, &graph.named, &mut tokens);
            } else {
                let mut members = graph.named.clone();
                if erase.linked {
                    members = graph.linked_to(self, Some(parent), &members);
                    members = graph.linked_to(self, Some(child), &members);
                }
                self.add_members(child, &graph, &members, &mut tokens);
            }
            Some((self.namespaces.name(child)?.clone(), tokens))
        });
        children.collect()
    }

    /// Adds the tokens that only the family's links and pointers lead to.
    fn add_family(
        &self,
        erase: &ErasePerson,
        scope: &mut TokensByNamespace,
    ) -> Result<(), Rejection> {
        let id = self.namespaces.id(&erase.namespace)?;
        let mut named = erase.tokens.clone();
        named.retain(|subject| subject.role != TokenRole::Ambiguous);
        let mut starts = [&erase.related[..], scope].concat();
        if self.follows_webs(erase) {
            let viewers = scope.iter().map(|(name, _)| self.namespaces.id(name));
            let viewers = viewers.collect::<Result<Vec<_>, _>>()?;
            starts.extend(self.erased_with(erase, &erase.related, &viewers));
        }
        let graph = Graph::new(self, id, &named, &starts).with_ties(self);
        let members = if self.follows_webs(erase) {
            BTreeSet::from_iter(graph.named.iter().copied()).into_iter().collect()
        } else if erase.linked {
            graph.linked_to(self, erase.related.is_empty().then_some(id), &graph.named)
        } else {
            graph.named.clone()
        };
        for (name, tokens) in scope {
            self.add_person(self.namespaces.id(name)?, &graph, &members, tokens);
        }
        Ok(())
    }

    fn follows_webs(&self, erase: &ErasePerson) -> bool {
        erase.linked && self.supports(Feature::LatestWish)
    }

    /// Returns the tokens that any of the `viewers` counts as the erased person's. `relatives` has
    /// the request's tokens in other namespaces.
    fn erased_with(
        &self,
        erase: &ErasePerson,
        relatives: &TokensByNamespace,
        viewers: &[NamespaceId],
    ) -> TokensByNamespace {
        let mut starts = Starts::new();
        let relatives = relatives.iter().map(|(name, tokens)| (name, tokens));
        for (name, tokens) in [(&erase.namespace, &erase.tokens)].into_iter().chain(relatives) {
            let Ok(id) = self.namespaces.id(name) else { continue };
            for subject in tokens.iter().filter(|one| one.role != TokenRole::Ambiguous) {
                starts.push((id, vec![subject.without_parent()]));
                let parent = self.namespaces.parent(id);
                starts.extend(parent.and_then(|id| Some((id, vec![subject.in_parent(id.0)?]))));
            }
        }
        let mut found = Vec::new();
        for &viewer in viewers {
            let web = self.web_around(viewer, &starts, Depth::Write);
            let own = web.named.iter().flat_map(|named| web.erased_with(*named));
            for one in own.flat_map(|id| web.spellings_of(id)) {
                let name = self.namespaces.name(one.namespace).cloned();
                found.extend(name.map(|name| (name, vec![one.subject.without_parent()])));
            }
        }
        found
    }

    /// Adds all tokens under which a namespace could store the members of a person.
    fn add_person(
        &self,
        id: NamespaceId,
        graph: &Graph,
        members: &[usize],
        tokens: &mut Vec<SubjectToken>,
    ) {
        self.add_members(id, graph, members, tokens);
        // An unshared link is usually in the parent too, so count its identifiers only once.
        for member in members.iter().map(|at| &graph.members[*at]) {
            let is_twin = |one: &&mut SubjectToken| {
                one.identifier_type == member.subject.identifier_type && self.is_borrowed(id, one)
            };
            if member.shared.is_none()
                && member.subject.role == TokenRole::Primary
                && member.own.iter().any(|key| key.namespace() == id)
                && let Some(twin) = tokens.iter_mut().find(is_twin)
            {
                twin.role = TokenRole::Alternate;
            }
        }
        // A child would otherwise inherit the person's opt-outs again under the shared token.
        for member in members.iter().map(|at| &graph.members[*at]) {
            if let Some(token) = member.shared.map(|key| key.token())
                && self.child_tokens(id, token).next().is_none()
                && tokens.iter().all(|one| one.token != token)
            {
                tokens.push(SubjectToken {
                    token,
                    role: TokenRole::Alternate,
                    ..member.subject.clone()
                });
            }
        }
    }

    fn add_members(
        &self,
        id: NamespaceId,
        graph: &Graph,
        members: &[usize],
        tokens: &mut Vec<SubjectToken>,
    ) {
        let is_covered = |tokens: &[SubjectToken], one: &SubjectToken| {
            tokens.iter().any(|other| other.token == one.token)
        };
        for member in members {
            let subjects = graph.members[*member].subjects(self, id);
            for subject in &subjects {
                if !is_covered(tokens, subject) {
                    let is_first = !subjects.iter().any(|one| is_covered(tokens, one));
                    tokens.push(SubjectToken {
                        role: if is_first { subject.role } else { TokenRole::Alternate },
                        ..subject.without_parent()
                    });
                }
            }
        }
    }

    /// Returns the named tokens, followed by the linked ones if `with_linked` is set.
    pub fn covered_tokens(
        &self,
        id: NamespaceId,
        named: &[SubjectToken],
        with_linked: bool,
    ) -> Vec<SubjectToken> {
        // Other people can have the same last digits.
        let named = named.iter().filter(|subject| subject.role != TokenRole::Ambiguous);
        let mut tokens: Vec<SubjectToken> =
            named.clone().map(SubjectToken::without_parent).collect();
        let mut linked: Vec<SubjectToken> = Vec::new();
        let found = named.flat_map(|subject| {
            if self.supports(Feature::LatestWish) {
                let own = self.own_tokens(id, &subject.without_parent()).into_iter();
                return own
                    .filter(|one| self.has_links_in(id, one.token))
                    .map(|one| one.without_parent())
                    .collect();
            }
            let linked = self.linked_to(id, subject.token).into_iter();
            linked.filter_map(|one| self.namespaces.subject(one)).collect::<Vec<_>>()
        });
        for other in found {
            if !tokens.iter().chain(&linked).any(|subject| subject.token == other.token) {
                linked.push(other);
            }
        }
        // A hash names only one of an identifier's tokens. An alternate token belongs to a named
        // identifier if the person has no other identifier of its type.
        let is_named = |alternate: &SubjectToken| {
            let has_type =
                |subject: &&SubjectToken| subject.identifier_type == alternate.identifier_type;
            tokens.iter().any(|subject| has_type(&subject))
                && linked.iter().filter(has_type).all(|subject| subject.role != TokenRole::Primary)
        };
        let covered: Vec<SubjectToken> =
            linked.iter().filter(|subject| with_linked || is_named(subject)).cloned().collect();
        tokens.extend(covered);
        tokens
    }

    /// Returns the other identifiers of a token's person, whichever types the namespace links now.
    pub fn linked_to(&self, id: NamespaceId, token: Token) -> Vec<Identifier> {
        let partition = self.link_partitions(id, token).first().copied();
        let one = partition.and_then(|partition| self.records.linked(Key::new(partition, token)));
        let mut person =
            one.map_or_else(Vec::new, |one| self.person(one.in_partition(id)).into_vec());
        person.retain(|other| other.key.token() != token);
        person
    }
}
