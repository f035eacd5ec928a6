//! Identifiers that link nobody: placeholders that a namespace has declared, and shared ones.
//!
//! A mark is a record without an event, so gates receive it and an erasure keeps it.

use crate::decision::Role;
use crate::state::preferences::store::record::{Key, StoredMark};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Detail, Event, EventKind, IdentifierType, Mark, Namespace, Rejection, Revision, SubjectToken,
    Unlink, limits,
};

impl State {
    /// Returns the mark of each identifier among `tokens`.
    pub fn marks(&self, namespace: &Namespace, tokens: &[SubjectToken]) -> Vec<Mark> {
        let id = self.namespaces.id(namespace);
        let mark = |identifier| id.as_ref().map_or(Mark::Personal, |id| self.mark(*id, identifier));
        SubjectToken::identifiers(tokens).map(mark).collect()
    }

    /// Returns the mark that any token of an identifier has in a namespace or its parent.
    pub(crate) fn mark(&self, id: NamespaceId, identifier: &[SubjectToken]) -> Mark {
        let mut marks = self.own_and_parent_keys(id, identifier).map(|key| self.stored_mark(&key));
        marks.find(|mark| *mark != Mark::Personal).unwrap_or(Mark::Personal)
    }

    /// Applies rule 3 to one identifier.
    pub(crate) fn is_crowd(&self, id: NamespaceId, identifier: &[SubjectToken]) -> bool {
        let tied = identifier.iter().flat_map(|one| self.records.ties_of(one.token));
        let links: usize = tied.map(|(_, tied)| tied.ties.len()).sum();
        (links > limits::CROWD || self.is_in_family(id) || self.was_erased(id, identifier)) && {
            let web = self.web(id, identifier);
            web.people[web.named[0]].role == Role::Crowd
        }
    }

    pub(crate) fn own_and_parent_keys(
        &self,
        id: NamespaceId,
        identifier: &[SubjectToken],
    ) -> impl Iterator<Item = Key> {
        let parent = self.namespaces.parent(id);
        let keys = identifier.iter().flat_map(move |one| {
            let in_parent =
                parent.and_then(|parent| Some(Key::new(parent, self.shared_token(id, one)?)));
            [Some(Key::new(id, one.token)), in_parent]
        });
        keys.flatten()
    }

    /// Returns whether staff have given a token any mark, even [`Mark::Personal`].
    pub(crate) fn has_mark_record(&self, key: &Key) -> bool {
        self.records.get(key).mark().is_some()
    }

    fn stored_mark(&self, key: &Key) -> Mark {
        self.records.get(key).mark().map_or(Mark::Personal, StoredMark::mark)
    }

    /// Returns the revision at which an identifier stopped being shared or reused, or 0.
    pub(crate) fn shared_until(&self, id: NamespaceId, identifier: &[SubjectToken]) -> Revision {
        let keys = self.own_and_parent_keys(id, identifier);
        let marks = keys.filter_map(|key| self.records.get(&key).mark());
        marks.map(StoredMark::shared_until).max().unwrap_or(0)
    }

    /// Like [`Self::is_reused_number`], but ignores the parent namespace.
    fn is_reused_here(&self, id: NamespaceId, subject: &SubjectToken) -> bool {
        subject.identifier_type == IdentifierType::PHONE
            && self.is_connector(&Key::new(id, subject.token))
    }

    /// Fails unless the mark changes something for one of the tokens in the namespace itself.
    pub(super) fn check_new_mark(&self, unlink: &Unlink, mark: Mark) -> Result<(), Rejection> {
        let id = self.namespaces.id(&unlink.namespace)?;
        let is_new = |one: &SubjectToken| {
            let key = Key::new(id, one.token);
            self.stored_mark(&key) != mark || mark == Mark::Personal && self.is_reused_here(id, one)
        };
        let is_crowd = || {
            let web = self.web_of_unlink(id, &unlink.tokens);
            web.named.iter().any(|one| web.people[*one].role == Role::Crowd)
        };
        if unlink.tokens.iter().any(is_new) || mark == Mark::Personal && is_crowd() {
            return Ok(());
        }
        let why = match mark {
            Mark::Personal => {
                "this namespace has marked none of the identifiers; if its parent has, end the \
                 mark there"
            }
            Mark::Placeholder | Mark::Shared => "the identifiers already have this mark",
        };
        Err(Rejection::LinkInvalid { why })
    }

    pub(super) fn fold_mark(&mut self, id: NamespaceId, event: &Event, mark: Mark) {
        for subject in event.named_tokens() {
            let key = Key::new(id, subject.token);
            let shared_until =
                if self.is_reused_here(id, subject) || self.stored_mark(&key) == Mark::Shared {
                    event.revision
                } else {
                    self.records.get(&key).mark().map_or(0, StoredMark::shared_until)
                };
            self.records.put_mark(key, StoredMark::new(mark, shared_until));
            self.clear_connector(key);
        }
    }
}

impl Apply<'_> {
    pub(crate) fn mark_event(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        mark: Mark,
    ) -> Event {
        let groups = tokens.iter().map(|one| vec![one.without_parent()]).collect();
        Event {
            namespace: Some(namespace.clone()),
            derivation: Some(mark.into()),
            ..self.event(EventKind::Linked, Detail::Linked(groups))
        }
    }
}
