//! Finds the number or address that has made two people one.
//!
//! A ring does not record which request made each link. So if a request reaches a person only
//! through a number or an address, that token gets a pointer to an identifier on each side.

use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::links::{Identifier, Person};
use crate::state::preferences::store::record::{Key, Pointer, PointerKind};
use crate::state::{State, registry::NamespaceId};
use crate::{IdentifierType, SubjectToken, Token, TokenRole, Unlink};

const ENDS: [PointerKind; 2] = [PointerKind::ConnectsFrom, PointerKind::ConnectsTo];

/// The target of a pointer that has been cleared.
const NOBODY: [u8; 16] = [0; 16];

/// The number of a token's latest opt-ins that a search reads.
const SEARCHED_OPT_INS: usize = 64;

/// Returns the types that tell apart the people who share a token, best first.
fn distinguishing_types(shared: &IdentifierType) -> &'static [IdentifierType] {
    static TYPES: [IdentifierType; 2] = [IdentifierType::ACCOUNT, IdentifierType::EMAIL];
    match shared.as_str() {
        "phone" => &TYPES,
        "email" => &TYPES[..1],
        _ => &[],
    }
}

impl State {
    /// Stores the pointers for linkable `tokens` that are about to be linked.
    pub(crate) fn note_connectors(&mut self, partition: NamespaceId, tokens: &[SubjectToken]) {
        let id = self.namespaces.owner(partition);
        let resolve = |one: &Identifier| self.namespaces.subject(*one);
        let named = tokens.iter().filter_map(|one| resolve(&self.identifier(partition, one)?));
        let named: Vec<SubjectToken> = named.collect();
        let mut pointers = Vec::new();
        for person in self.persons(partition, tokens) {
            let person: Vec<SubjectToken> = person.iter().filter_map(resolve).collect();
            let is_in = |all: &[SubjectToken], one: &SubjectToken| {
                all.iter().any(|other| other.token == one.token)
            };
            for connector in named.iter().filter(|one| is_in(&person, one)) {
                let types = distinguishing_types(&connector.identifier_type);
                let of_type = |name: &'static IdentifierType| {
                    person.iter().filter(move |one| one.identifier_type == *name)
                };
                let Some(owners) =
                    types.iter().map(of_type).find(|all| all.clone().next().is_some())
                else {
                    continue;
                };
                let newcomer = types.iter().find_map(|name| {
                    named.iter().find(|one| one.identifier_type == *name && !is_in(&person, one))
                });
                // One customer of two brands has two accounts, but the same address.
                let has_known_address = connector.identifier_type == IdentifierType::PHONE
                    && of_type(&types[1]).any(|address| is_in(&named, address));
                if let Some((holder, newcomer)) = owners.clone().next().zip(newcomer)
                    && !has_known_address
                    && !owners.clone().any(|one| is_in(&named, one))
                {
                    pointers.push((Key::new(id, connector.token), [holder.token, newcomer.token]));
                }
            }
        }
        for (key, ends) in pointers {
            for (kind, end) in ENDS.into_iter().zip(ends) {
                self.records.put_pointer(key, Pointer::new(kind, end, id));
            }
        }
    }

    /// Returns whether a number's links suggest that two people use it, although it has no
    /// pointers. Links from before feature level 19 have none.
    pub(crate) fn looks_shared(&self, id: NamespaceId, identifier: &[SubjectToken]) -> bool {
        let is_unjudged = |key: Key| !self.is_connector(&key) && !self.has_mark_record(&key);
        identifier[0].identifier_type == IdentifierType::PHONE
            && self.own_and_parent_keys(id, identifier).all(is_unjudged)
            && self.persons(id, identifier).iter().any(|one| self.is_household(id, identifier, one))
    }

    /// Returns whether a number's person has two accounts without a common address, or two
    /// addresses that have opted in independently.
    fn is_household(&self, id: NamespaceId, number: &[SubjectToken], person: &Person) -> bool {
        let members = person.iter().filter_map(|one| self.namespaces.subject(*one));
        let members: Vec<_> = members.filter(|one| one.role == TokenRole::Primary).collect();
        let of_type = |name| -> Vec<Token> {
            members.iter().filter(|one| one.identifier_type == name).map(|one| one.token).collect()
        };
        let accounts = of_type(IdentifierType::ACCOUNT);
        let addresses = of_type(IdentifierType::EMAIL);
        if addresses.len() < 2 || accounts.len() > 1 {
            return accounts.len() > 1 && addresses.len() != 1;
        }
        let revisions = self.evidence.revisions_of(id, number).into_iter().rev();
        let opt_ins: Vec<_> = revisions
            .take(SEARCHED_OPT_INS)
            .filter_map(|at| self.evidence.get(at))
            .filter(|entry| entry.tokens.iter().any(|one| addresses.contains(one)))
            .collect();
        let is_personal = |one: &Token| addresses.contains(one) || accounts.contains(one);
        opt_ins.iter().any(|first| {
            opt_ins.iter().any(|second| {
                !first.tokens.iter().any(|one| is_personal(one) && second.tokens.contains(one))
            })
        })
    }

    /// Points each number to itself, because its other user is unknown.
    pub(crate) fn note_reused_numbers(&mut self, id: NamespaceId, tokens: &[SubjectToken]) {
        for number in tokens.iter().filter(|one| one.identifier_type == IdentifierType::PHONE) {
            let pointer = Pointer::new(PointerKind::ConnectsFrom, number.token, id);
            self.records.put_pointer(Key::new(id, number.token), pointer);
        }
    }

    /// Returns whether a number has had more than one user, in a namespace or its parent.
    pub(crate) fn is_reused_number(&self, id: NamespaceId, identifier: &[SubjectToken]) -> bool {
        identifier[0].identifier_type == IdentifierType::PHONE
            && self.own_and_parent_keys(id, identifier).any(|key| self.is_connector(&key))
    }

    pub(crate) fn is_connector(&self, key: &Key) -> bool {
        self.connected_by(key).next().is_some()
    }

    /// Returns the two identifiers that a token has connected, if any.
    pub(crate) fn connected_by(&self, key: &Key) -> impl Iterator<Item = Token> {
        let pointers = self.records.get(key).pointers().filter(|pointer| pointer.is_connector());
        let ends = pointers.filter_map(|pointer| pointer.target(key.token(), key.namespace()));
        ends.filter(|end| end.bytes != NOBODY)
    }

    pub(crate) fn clear_connector(&mut self, key: Key) {
        if self.is_connector(&key) {
            let nobody = Token { bytes: NOBODY, ..key.token() };
            for kind in ENDS {
                self.records.put_pointer(key, Pointer::new(kind, nobody, key.namespace()));
            }
        }
    }

    /// Returns the members of a ring that connect the two sides of an unlink.
    pub fn connectors_in_ring(&self, id: NamespaceId, unlink: &Unlink) -> Vec<SubjectToken> {
        let graph = Graph::unshared(self, id, &unlink.tokens, &[]);
        let person = graph.linked_to(self, None, &graph.named).into_iter();
        let connectors = person.filter(|at| self.connects_both_sides(&graph, *at));
        let tokens = connectors.flat_map(|at| graph.members[at].subjects(self, id));
        tokens.map(|one| one.without_parent()).collect()
    }

    /// Returns whether a member was named both with the graph's named members and with the others.
    /// For links from before feature level 19, only the evidence of opt-ins tells.
    fn connects_both_sides(&self, graph: &Graph, member: usize) -> bool {
        let subject = &graph.members[member].subject;
        let types = distinguishing_types(&subject.identifier_type);
        let mut requests: Vec<Vec<usize>> = Vec::new();
        for key in graph.members[member].keys() {
            let id = key.namespace();
            let find = |token| {
                let at = graph.find(id, token).or(graph.find(graph.namespaces[0], token))?;
                let found = &graph.members[at].subject;
                (found.role == TokenRole::Primary && types.contains(&found.identifier_type))
                    .then_some(at)
            };
            let ends: Vec<usize> = self.connected_by(&key).filter_map(find).collect();
            // The pointers name only two of the accounts that share a number.
            let is_account = |at: &&usize| {
                graph.members[**at].subject.identifier_type == IdentifierType::ACCOUNT
            };
            if subject.identifier_type == IdentifierType::PHONE
                && ends.iter().filter(is_account).count() == ENDS.len()
            {
                return true;
            }
            requests.extend(ends.into_iter().map(|at| vec![at]));
            let own = SubjectToken { token: key.token(), ..subject.clone() };
            let revisions = self.evidence.revisions_of(id, &[own]).into_iter().rev();
            let opt_ins = revisions.take(SEARCHED_OPT_INS).filter_map(|at| self.evidence.get(at));
            requests.extend(
                opt_ins.map(|entry| entry.tokens.iter().copied().filter_map(find).collect()),
            );
        }
        [true, false].into_iter().all(|side| {
            let is_on_side = |at: &usize| graph.named.contains(at) == side;
            requests.iter().any(|named| !named.is_empty() && named.iter().all(is_on_side))
        })
    }
}
