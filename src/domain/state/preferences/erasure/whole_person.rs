//! Finds the identifiers that only one customer uses. See "The whole person" in
//! `docs/design/erasure.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::accounts::{Customer, Customers, Group, Node};
use crate::state::preferences::{Key, people::graph::Graph};
use crate::state::{State, registry::NamespaceId};
use crate::{ErasePerson, IdentifierType, Rejection, SubjectToken, Token, TokenRole};

pub(super) struct WholePerson {
    all: Customers,
    /// The identifiers of the customer, except for numbers and devices that could be shared.
    own: BTreeSet<Node>,
    /// The members of the graph that nobody else uses.
    exclusive: BTreeSet<usize>,
    is_ambiguous: bool,
}

impl WholePerson {
    pub fn new(state: &State, erase: &ErasePerson) -> Result<Self, Rejection> {
        let home = state.namespaces.id(&erase.namespace)?;
        let widest = ErasePerson { linked: true, whole_person: false, ..erase.clone() };
        let widest = state.erasure_scope(&widest)?.0;
        let mut all = Customers::new(state, home, erase, &widest)?;
        let mut linked = BTreeSet::new();
        for (name, tokens) in &widest {
            let id = state.namespaces.id(name)?;
            linked.extend(tokens.iter().filter_map(|one| all.graph.find(id, one.token)));
        }
        let Customer { named, own, others, .. } = all.requested_by(state, erase)?;
        let is_exclusive = |at: &&usize| is_exclusive(state, &all, &own, **at);
        let exclusive = linked.iter().filter(is_exclusive).copied().collect();
        let is_ambiguous = leaves_account(&all, &own, &others, &linked)
            || has_doubtful_account(state, &all, &own, &named)
            // An opt-out in the parent would deny the namesakes in its children.
            || own.iter().any(|(_, within)| *within == Some(all.graph.namespaces[0]));
        all.graph = mem::take(&mut all.graph).with_devices(state);
        let mut person = Self { all, own, exclusive, is_ambiguous };
        person.add_devices();
        Ok(person)
    }

    /// Adds the devices that have no other owner.
    fn add_devices(&mut self) {
        let attachments = &self.all.graph.attachments;
        let is_own = |owner: usize| {
            self.exclusive.contains(&owner) || self.own.iter().any(|(at, _)| *at == owner)
        };
        let (own, shared): (Vec<_>, Vec<_>) =
            attachments.iter().partition(|(owner, _)| is_own(*owner));
        let devices = own.iter().map(|(_, device)| *device);
        self.exclusive.extend(devices.filter(|device| shared.iter().all(|(_, at)| at != device)));
    }

    pub fn graph(&self) -> &Graph {
        &self.all.graph
    }

    /// Returns the members that the erasure covers in a namespace.
    pub fn members(&self, id: NamespaceId) -> Vec<usize> {
        self.exclusive.iter().copied().filter(|at| !self.means_someone_else(id, *at)).collect()
    }

    /// Returns whether a token is an account ID that belongs to someone else in this namespace.
    pub fn is_namesake(&self, id: NamespaceId, token: Token) -> bool {
        self.all.graph.find(id, token).is_some_and(|at| self.means_someone_else(id, at))
    }

    fn means_someone_else(&self, id: NamespaceId, at: usize) -> bool {
        let node = self.all.node(id, at);
        node.1.is_some() && !self.own.contains(&node)
    }

    /// Returns whether the request must name more identifiers to single out one customer.
    pub fn is_ambiguous(&self) -> bool {
        self.is_ambiguous
    }
}

/// Returns whether a group has an address or an account that is not the customer's.
fn has_stranger(all: &Customers, own: &BTreeSet<Node>, group: &Group) -> bool {
    let strangers = || all.nodes(group).filter(|node| !own.contains(node)).map(|(at, _)| at);
    [IdentifierType::ACCOUNT, IdentifierType::EMAIL]
        .iter()
        .any(|name| !all.of_type(strangers(), name).is_empty())
}

/// Returns whether a member is the customer's, and no other account or address uses it.
fn is_exclusive(state: &State, all: &Customers, own: &BTreeSet<Node>, at: usize) -> bool {
    let member = &all.graph.members[at];
    let mut groups = all.groups.iter().filter(|group| group.members.contains(&at));
    if all.shared.contains(&at) {
        let is_contested = member.keys().any(|key| {
            let subject = SubjectToken { token: key.token(), ..member.subject.clone() };
            state.is_contested(key.namespace(), &[subject])
        });
        return !own.is_empty() && !is_contested && !groups.any(|one| has_stranger(all, own, one));
    }
    // Links that a shared number has joined do not show who uses an address.
    let is_used_by_stranger = member.subject.identifier_type != IdentifierType::ACCOUNT
        && groups.any(|group| all.is_one_person(group) && has_stranger(all, own, group));
    own.iter().any(|(own, _)| *own == at) && !is_used_by_stranger
}

/// Returns whether the customer has no certain account, but is linked to one that could be theirs.
/// The erasure would delete the link, so nobody could find that account afterward.
fn leaves_account(
    all: &Customers,
    own: &BTreeSet<Node>,
    others: &[&Group],
    linked: &BTreeSet<usize>,
) -> bool {
    let is_address = |at: &usize| {
        let subject = &all.graph.members[*at].subject;
        subject.role == TokenRole::Primary && subject.identifier_type == IdentifierType::EMAIL
    };
    let has_other_address = |account: &usize| {
        let mut certain = others.iter().filter(|group| all.is_one_person(group));
        certain.any(|group| group.members.contains(account) && group.members.iter().any(is_address))
    };
    all.of_type(own.iter().map(|(at, _)| *at), &IdentifierType::ACCOUNT).is_empty()
        && !all
            .of_type(linked.iter().copied(), &IdentifierType::ACCOUNT)
            .iter()
            .all(has_other_address)
}

/// Returns whether two namespaces know one of the customer's account IDs with addresses or numbers,
/// but with none in common. The ID may then mean two people, unless the request names both sides.
/// A namespace that has erased the ID has nothing in common with one that has not.
fn has_doubtful_account(
    state: &State,
    all: &Customers,
    own: &BTreeSet<Node>,
    named: &BTreeSet<Node>,
) -> bool {
    let mut contacts = BTreeMap::<Node, BTreeMap<NamespaceId, BTreeSet<usize>>>::new();
    for group in &all.groups {
        let of_type = |name: &IdentifierType| all.of_type(group.members.iter().copied(), name);
        let found = &of_type(&IdentifierType::EMAIL) | &of_type(&IdentifierType::PHONE);
        for account in of_type(&IdentifierType::ACCOUNT) {
            let node = all.node(group.namespace, account);
            if own.contains(&node) && !found.is_empty() {
                contacts
                    .entry(node)
                    .or_default()
                    .entry(group.namespace)
                    .or_default()
                    .extend(&found);
            }
        }
    }
    contacts.iter().any(|((account, _), known)| {
        let is_erased = |id: NamespaceId| {
            let subjects = all.graph.members[*account].subjects(state, id);
            subjects.iter().any(|one| state.erasures.get(&Key::new(id, one.token)).is_some())
        };
        let was_spared =
            |id| !is_erased(id) && all.graph.namespaces.iter().any(|id| is_erased(*id));
        let mut unnamed =
            known.iter().filter(|(_, one)| named.iter().all(|(at, _)| !one.contains(at)));
        unnamed
            .any(|(id, one)| was_spared(*id) || known.values().any(|other| one.is_disjoint(other)))
    })
}
