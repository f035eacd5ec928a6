//! Detects the effects of a write that its caller may not expect: two accounts that become one
//! person, and consents that an imported row revokes or fails to revoke.

use refrain_proto::v1::ImportRowResult;

use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::lists::rows::ListRow;
use crate::state::preferences::people::{graph::Graph, links::Identifier};
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::registry::NamespaceId;
use crate::{
    feature::Feature,
    names::{IdentifierType, Namespace},
    outcome::Recorded,
    registry::PurposeId,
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

/// An opt-in that allows a purpose.
pub struct Consent {
    namespace: NamespaceId,
    subject: SubjectToken,
    purpose: PurposeId,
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

    /// Returns the consents that `row` could revoke, including those of linked identifiers and
    /// those in child namespaces.
    pub fn consents_at_stake(&self, row: &ListRow<'_>) -> Vec<Consent> {
        let mut consents = Vec::new();
        let owner = self.namespaces.owner(row.partition);
        let children = row
            .children
            .iter()
            .filter_map(|(name, tokens)| Some((self.child(owner, name)?, &tokens[..])));
        for (namespace, tokens) in std::iter::once((owner, row.tokens)).chain(children) {
            let mut linked = Vec::new();
            if !row.is_bounce && self.may_have_links(namespace, tokens) {
                let members = self
                    .persons(namespace, tokens)
                    .into_iter()
                    .flatten()
                    .filter(|member| self.has_opt_in(&member.key));
                linked.extend(members.filter_map(|member| self.namespaces.subject(member)));
            }
            for subject in tokens.iter().chain(&linked) {
                let records = self.records.get(&Key::new(namespace, subject.token));
                for record in records.iter().filter(|record| record.opts_in()) {
                    let overlaps = row
                        .purposes
                        .iter()
                        .filter_map(|listed| self.narrower(record.purpose(), *listed));
                    let found = overlaps.map(|purpose| Consent {
                        namespace,
                        subject: subject.clone(),
                        purpose,
                    });
                    consents.extend(found.filter(|consent| self.is_in_effect(consent)));
                }
            }
        }
        consents
    }

    /// Describes an applied row. `consents` are those that were at stake before it.
    pub fn row_result(
        &self,
        row: u64,
        recorded: &Recorded,
        consents: &[Consent],
    ) -> ImportRowResult {
        let kept = consents.iter().filter(|consent| self.is_in_effect(consent)).count();
        ImportRowResult {
            row,
            changed: recorded.changed,
            kept_consent: kept > 0,
            revoked_consent: kept < consents.len(),
            joined_accounts: recorded.joined_accounts,
        }
    }

    pub(crate) fn has_opt_in(&self, key: &Key) -> bool {
        self.records.get(key).iter().any(Statement::opts_in)
    }

    /// Returns the more specific of two purposes, or `None` if neither covers the other.
    pub(crate) fn narrower(&self, one: PurposeId, other: PurposeId) -> Option<PurposeId> {
        if one == other || self.registry.is_descendant(one, other) {
            Some(one)
        } else {
            self.registry.is_descendant(other, one).then_some(other)
        }
    }

    fn is_in_effect(&self, consent: &Consent) -> bool {
        let tokens = std::slice::from_ref(&consent.subject);
        let merged = self.merge_records(consent.namespace, tokens);
        let view = self.identifier_view(consent.namespace, tokens, &merged, self.log_time);
        let mut is_denied = false;
        let opt_in =
            view.for_each_denying_record(&self.registry, consent.purpose, |_| is_denied = true);
        opt_in.is_some() && !is_denied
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
