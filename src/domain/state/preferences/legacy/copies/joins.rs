//! Detects a write that makes two accounts one person.

use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::people::{graph::Graph, links::Identifier};
use crate::state::registry::NamespaceId;
use crate::{
    feature::Feature,
    names::{IdentifierType, Namespace},
    token::SubjectToken,
};

/// Two accounts that linking a request's identifiers would join.
pub struct Join {
    pub accounts: [Identifier; 2],
    /// The request's identifier that already belongs to an account that the request does not name.
    shared: SubjectToken,
    /// Whether the accounts are those of two brands, with the same ID.
    is_collision: bool,
}

impl State {
    /// Returns the accounts that linking `tokens` would join through another identifier. A request
    /// that names both accounts joins them deliberately, so it does not count.
    pub fn find_join(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> Option<Join> {
        if tokens.len() < 2
            || !self.supports(Feature::SideEffects)
            || !self.may_have_links(partition, tokens)
        {
            return None;
        }
        let persons = self.persons(partition, tokens);
        if persons.len() < 2 {
            return None;
        }
        let has_type = |one: &Identifier, name: &str| {
            let subject = self.namespaces.subject(*one);
            subject.is_some_and(|subject| subject.identifier_type.as_str() == name)
        };
        let is_account = |one: &&Identifier| has_type(one, "account");
        let is_named = |one: &Identifier| tokens.iter().any(|named| named.token == one.key.token());
        let mut holders: Vec<(&[Identifier], Identifier)> = persons
            .iter()
            .filter_map(|person| Some((&person[..], *person.iter().find(is_account)?)))
            .collect();
        // People share a phone number more often than an email address.
        holders.sort_by_key(|(person, _)| {
            let is_own = person.iter().filter(is_account).any(is_named);
            (is_own, !has_type(&person[0], "phone"))
        });
        if let [(_, account)] = holders[..] {
            return self.find_collision(partition, tokens, account);
        }
        let [(person, account), (_, other), ..] = holders[..] else {
            return None;
        };
        if person.iter().filter(is_account).any(is_named) {
            return None;
        }
        Some(Join {
            accounts: [account, other],
            shared: self.namespaces.subject(person[0])?,
            is_collision: false,
        })
    }

    /// Returns an account ID that only a sibling has linked so far, if it did so with other
    /// addresses. Two brands that number their customers independently then join strangers.
    fn find_collision(
        &self,
        partition: NamespaceId,
        tokens: &[SubjectToken],
        account: Identifier,
    ) -> Option<Join> {
        let id = self.namespaces.owner(partition);
        let parent = self.namespaces.parent(id)?;
        if !self.supports(Feature::AccountCollisions) {
            return None;
        }
        let named = tokens.iter().position(|one| one.token == account.key.token())?;
        let graph = Graph::new(self, id, tokens, &[]);
        let type_of = |at: &usize| &graph.members[*at].subject.identifier_type;
        let is_address =
            |at: &usize| [IdentifierType::EMAIL, IdentifierType::PHONE].contains(type_of(at));
        let mut known = Vec::new();
        for ring in graph.rings.iter().filter(|ring| ring.members.contains(&graph.named[named])) {
            let maker = self.namespaces.owner(ring.identifiers[0].key.namespace());
            if [id, parent].contains(&maker) && ring.members.iter().any(is_address) {
                return None;
            }
            known.extend(ring.members.iter().copied().filter(is_address));
        }
        let differs = |new: &usize| known.iter().any(|old| type_of(old) == type_of(new));
        let collides =
            graph.named.iter().any(differs) && !graph.named.iter().any(|at| known.contains(at));
        collides.then(|| Join {
            accounts: [account; 2],
            shared: tokens[named].without_parent(),
            is_collision: true,
        })
    }
}

impl Apply<'_> {
    /// Reports an anomaly if the accounts of `join` are now one person, and returns whether they
    /// are. The limit on identifiers per person may have prevented the link.
    pub fn report_join(&mut self, namespace: &Namespace, join: Option<Join>) -> bool {
        let Some(join) = join else {
            return false;
        };
        let subjects: Vec<_> =
            join.accounts.iter().filter_map(|one| self.state.namespaces.subject(*one)).collect();
        let is_joined = join.is_collision
            || self.state.persons(join.accounts[0].key.namespace(), &subjects).len() == 1;
        if is_joined {
            self.count_join(namespace, &join);
        }
        is_joined
    }

    /// Counts the identifier that joined two accounts as shared, for anomaly detection.
    pub fn count_join(&mut self, namespace: &Namespace, join: &Join) {
        let owner = self.state.namespaces.owner(join.accounts[0].key.namespace());
        self.count_shared(namespace, owner, &join.shared, 1);
    }
}
