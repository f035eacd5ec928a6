//! Pointers between the tokens of one identifier.
//!
//! A token cannot be converted to another namespace, but a write in a child carries the parent's
//! token, which is the identifier's *shared token* in the family. In the child's partition, the
//! shared token starts a chain of the child's tokens, and each of those points back to it. The
//! chain has several tokens only if callers have used those of siblings.
//!
//! Pointers are records, so gates receive them.

use std::iter;

use crate::state::apply::Apply;
use crate::state::preferences::store::{
    record::{Key, Pointer, PointerKind},
    records::Number,
};
use crate::state::{State, fold::inconsistent, registry::NamespaceId};
use crate::{Event, Feature, Namespace, Rejection, SubjectToken, Token, limits};

impl State {
    /// Returns whether a namespace shares links with a parent or a child.
    pub fn is_in_family(&self, id: NamespaceId) -> bool {
        (self.namespaces.parent(id).is_some() || self.namespaces.children(id).next().is_some())
            && self.supports(Feature::Inheritance)
    }

    /// Returns the parent with which a namespace shares tokens.
    pub fn sharing_parent(&self, id: NamespaceId) -> Option<NamespaceId> {
        let parent = self.namespaces.parent(id)?;
        self.supports(Feature::Inheritance).then_some(parent)
    }

    pub fn namespace_name(&self, id: NamespaceId) -> Result<Namespace, Rejection> {
        let name = self.namespaces.name(id).cloned();
        name.map_or(inconsistent("a record belongs to no namespace"), Ok)
    }

    /// Returns the form of a request's token that events store.
    pub fn journaled(&self, subject: &SubjectToken) -> SubjectToken {
        if self.supports(Feature::Inheritance) { subject.clone() } else { subject.without_parent() }
    }

    pub fn pointer(&self, id: NamespaceId, from: Token, kind: PointerKind) -> Option<Token> {
        let within =
            if kind == PointerKind::SuffixToken { id } else { self.namespaces.parent(id)? };
        let mut pointers = self.records.get(&Key::new(id, from)).pointers();
        pointers.find(|pointer| pointer.kind == kind)?.target(from, within)
    }

    /// Returns a child's own tokens for a shared token.
    pub fn child_tokens(&self, child: NamespaceId, shared: Token) -> impl Iterator<Item = Token> {
        self.child_tokens_from(child, self.pointer(child, shared, PointerKind::ChildToken))
    }

    /// Like [`Self::child_tokens`], given the first of them.
    pub fn child_tokens_from(
        &self,
        child: NamespaceId,
        first: Option<Token>,
    ) -> impl Iterator<Item = Token> {
        let next = move |from: &Token| self.pointer(child, *from, PointerKind::ChildToken);
        iter::successors(first, next).take(limits::MAX_CHILD_NAMESPACES)
    }

    /// Returns the children's own tokens for a token of their parent, as far as they are known.
    pub fn tokens_in_children(
        &self,
        parent: &Namespace,
        shared: Token,
    ) -> Vec<(&Namespace, Token)> {
        let children = self.namespaces.id(parent).into_iter();
        let children = children.flat_map(|id| self.namespaces.children(id));
        children
            .flat_map(|(id, name)| self.child_tokens(id, shared).map(move |token| (name, token)))
            .collect()
    }

    /// Returns the shared token for a token in a child, if it is known.
    pub fn shared_token(&self, child: NamespaceId, subject: &SubjectToken) -> Option<Token> {
        let parent = self.namespaces.parent(child)?;
        let token = subject.token;
        let is_shared = || {
            let is_parent = |id| self.namespaces.owner(id) == parent;
            let starts_chain = |id| {
                self.namespaces.parent(id) == Some(parent)
                    && self
                        .child_tokens(id, token)
                        .any(|own| self.pointer(id, own, PointerKind::ParentToken) == Some(token))
            };
            self.records.linked_in(token).any(is_parent)
                || self.records.ties_of(token).iter().any(|(key, _)| is_parent(key.namespace()))
                || self.records.of_token(token).any(|(id, _)| is_parent(id) || starts_chain(id))
        };
        self.pointer(child, token, PointerKind::ParentToken)
            .or_else(|| Some(subject.in_parent(parent.0)?.token))
            .or_else(|| is_shared().then_some(token))
    }

    /// Adds the shared token to a token in a child, if it is known.
    pub fn extended(&self, id: NamespaceId, subject: SubjectToken) -> SubjectToken {
        match self.sharing_parent(id).zip(self.shared_token(id, &subject)) {
            Some((parent, shared)) => subject.with_parent(parent.0, shared),
            None => subject,
        }
    }

    /// Returns the given tokens, and the others under which a child has records of their
    /// identifiers.
    pub fn stored_tokens(&self, id: NamespaceId, tokens: &[SubjectToken]) -> Vec<Token> {
        let mut all: Vec<Token> = tokens.iter().map(|subject| subject.token).collect();
        let parent = self.sharing_parent(id);
        for shared in tokens.iter().filter_map(|subject| Some(subject.in_parent(parent?.0)?.token))
        {
            for other in self.child_tokens(id, shared).chain([shared]) {
                if !all.contains(&other) && self.last_revision_at(id, &other) > 0 {
                    all.push(other);
                }
            }
        }
        all
    }

    /// Returns the parent and the shared token, if the child has yet to store them. A pointer is
    /// never replaced while the child has the same parent.
    fn new_pair(&self, child: NamespaceId, subject: &SubjectToken) -> Option<(NamespaceId, Token)> {
        let parent = self.namespaces.parent(child)?;
        let shared = subject.in_parent(parent.0)?.token;
        let is_new = self.pointer(child, subject.token, PointerKind::ParentToken).is_none()
            && self.child_tokens(child, shared).count() < limits::MAX_CHILD_NAMESPACES;
        is_new.then_some((parent, shared))
    }

    /// Returns the entries that a phone number adds to the index of numbers.
    fn new_numbers(
        &self,
        id: NamespaceId,
        subject: &SubjectToken,
    ) -> Vec<(NamespaceId, Key, Number)> {
        let Some(suffix) = &subject.suffix else {
            return Vec::new();
        };
        let parent = self.namespaces.parent(id);
        let in_parent =
            parent.and_then(|id| Some((id, subject.in_parent(id.0)?.token, suffix.parent_token?)));
        let both = iter::once((id, subject.token, suffix.token)).chain(in_parent);
        let new = both.filter_map(|(id, token, bytes)| {
            let number = Number { token: token.bytes, calling_code: suffix.calling_code };
            Some((id, self.records.key_for_number(Token { bytes, ..token }, number)?, number))
        });
        new.collect()
    }

    /// Returns whether an event with this token would store a pointer.
    pub fn adds_pointer(&self, id: NamespaceId, subject: &SubjectToken) -> bool {
        self.new_pair(id, subject).is_some() || !self.new_numbers(id, subject).is_empty()
    }

    /// Stores the pointers that follow from the tokens of an applied event.
    pub fn fold_pointers(&mut self, event: &Event) {
        for subject in event.named_tokens() {
            if subject.parent_token.is_none()
                && subject.suffix.is_none()
                && self.records.numbers(subject.token).next().is_none()
            {
                continue;
            }
            let Some(Ok(id)) = event.namespace.as_ref().map(|name| self.namespaces.id(name)) else {
                return;
            };
            if let Some((parent, shared)) = self.new_pair(id, subject) {
                let chain: Vec<Token> =
                    iter::once(shared).chain(self.child_tokens(id, shared)).collect();
                let mut point = |from, kind, to| {
                    self.records.put_pointer(Key::new(id, from), Pointer::new(kind, to, parent));
                };
                point(subject.token, PointerKind::ParentToken, shared);
                if let Some(last) = chain.last()
                    && !chain.contains(&subject.token)
                {
                    point(*last, PointerKind::ChildToken, subject.token);
                }
                self.point_to_suffix(parent, shared);
            }
            for (id, key, number) in self.new_numbers(id, subject) {
                self.records.set_number(key, number);
                self.point_to_suffix(id, key.token());
            }
            self.point_to_suffix(id, subject.token);
        }
    }

    /// Points from each number to its ten digits. To save memory, this waits until they have a
    /// record.
    fn point_to_suffix(&mut self, id: NamespaceId, suffix: Token) {
        if self.records.of_token(suffix).next().is_some() {
            for number in self.records.numbers(suffix).collect::<Vec<_>>() {
                let key = Key::new(id, Token { bytes: number.token, ..suffix });
                self.records.put_pointer(key, Pointer::new(PointerKind::SuffixToken, suffix, id));
            }
        }
    }
}

impl Apply<'_> {
    /// Journals the pointers that no other event has carried, in groups of one that link nothing.
    pub(crate) fn record_pointers(
        &mut self,
        id: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let new = tokens.iter().filter(|one| self.state.adds_pointer(id, one));
        let groups: Vec<_> = new.map(|one| vec![one.clone()]).collect();
        if !groups.is_empty() {
            self.record_linked(&self.state.namespace_name(id)?, None, groups)?;
        }
        Ok(())
    }
}
