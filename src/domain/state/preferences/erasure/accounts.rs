//! Limits an erasure to one customer. See "Other accounts" in `docs/design/erasure.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::{scope::ErasureScope, whole_person::WholePerson};
use crate::decision::Kind;
use crate::state::preferences::Key;
use crate::state::preferences::people::{graph::Graph, search::Depth};
use crate::state::preferences::store::record::Statement;
use crate::state::{State, registry::NamespaceId};
use crate::{
    ErasePerson, Feature, IdentifierType, Namespace, Rejection, Revision, SubjectToken, Token,
    TokenRole, TokensByNamespace,
};

/// The members of a graph that one consent or one person's links name in a namespace.
pub(super) struct Group {
    pub namespace: NamespaceId,
    pub members: Vec<usize>,
    /// The revision of a consent's evidence.
    pub evidence: Option<Revision>,
}

/// A member, with a namespace if it is an account ID that means someone else in another one.
pub(super) type Node = (usize, Option<NamespaceId>);

/// Everything that is known about the people whom an erasure could reach.
pub(super) struct Customers {
    pub graph: Graph,
    pub groups: Vec<Group>,
    /// The numbers and devices that may have several users.
    pub shared: BTreeSet<usize>,
    /// The numbers that are known to have joined two people who are still linked.
    joining: BTreeSet<usize>,
    /// The numbers and devices that may be all that connects two linked addresses.
    doubtful: BTreeSet<usize>,
    /// The account IDs that two namespaces use with different addresses.
    colliding: BTreeSet<usize>,
}

/// The customer whom a request names.
pub(super) struct Customer<'a> {
    pub named: BTreeSet<Node>,
    pub own: BTreeSet<Node>,
    /// The groups that are not certainly the customer's.
    pub others: Vec<&'a Group>,
    pub named_accounts: usize,
}

impl State {
    /// Returns the revisions of the evidence that an erasure must keep for other customers. Fails
    /// with `SeveralAccounts` if it would erase or opt out such a customer.
    pub fn evidence_of_others(
        &self,
        erase: &ErasePerson,
        scope: &ErasureScope,
    ) -> Result<BTreeSet<Revision>, Rejection> {
        if erase.several_accounts || !self.supports(Feature::Inheritance) {
            return Ok(BTreeSet::new());
        }
        if !self.supports(Feature::OneCustomer) {
            return self.legacy_evidence_of_others(erase, scope);
        }
        let id = self.namespaces.id(&erase.namespace)?;
        let reached = [&scope.0[..], &self.denied_in_children(id, erase)].concat();
        let all = Customers::new(self, id, erase, &reached)?;
        let Customer { own, others, named_accounts, .. } = all.requested_by(self, erase)?;

        let reached = all.find(self, &reached)?;
        let erased = all.find(self, &scope.0)?;
        if all.reaches_stranger(&reached, &own)
            || all.accounts_at_stake(self, scope, &erased, &own) > named_accounts.max(1)
            || erase.whole_person && WholePerson::new(self, erase)?.is_ambiguous()
        {
            return Err(Rejection::SeveralAccounts);
        }
        // Evidence that names only erased identifiers is nobody else's.
        let remains = |group: &Group| all.nodes(group).any(|node| !erased.contains(&node));
        Ok(others.into_iter().filter(|one| remains(one)).filter_map(|one| one.evidence).collect())
    }

    /// Counts the identifiers that are connected to a scope, but that following links does not
    /// cover. The result is that of the namespace with the most.
    ///
    /// These are the numbers and other attached identifiers that someone else uses too. With
    /// `with_consents`, they include the tokens that have consented together with a covered one,
    /// such as IDs of a type that is not linked.
    pub fn spared_by(&self, scope: &ErasureScope, with_consents: bool) -> usize {
        let counts = scope.0.iter().filter_map(|(name, covered)| {
            let id = self.namespaces.id(name).ok()?;
            let shared = self.attached_outside(id, covered);
            let mut others = BTreeSet::new();
            if with_consents {
                others
                    .extend(self.evidence_naming(id, covered).into_iter().flat_map(|(_, all)| all));
            }
            others.retain(|token| {
                covered.iter().chain(shared.iter().flatten()).all(|one| one.token != *token)
                    && self.records.get(&Key::new(id, *token)).visible().any(Statement::opts_in)
            });
            Some(shared.len() + others.len())
        });
        counts.max().unwrap_or(0)
    }

    /// Returns the tokens of each identifier that is attached to the `covered` ones and is not
    /// among them, except for devices.
    fn attached_outside(
        &self,
        id: NamespaceId,
        covered: &[SubjectToken],
    ) -> Vec<Vec<SubjectToken>> {
        if !self.supports(Feature::LatestWish) {
            return Vec::new();
        }
        let starts = covered.iter().map(|one| (id, vec![one.clone()])).collect();
        let web = self.web_around(id, &starts, Depth::Stored);
        let mut attached: BTreeSet<_> =
            web.named.iter().flat_map(|one| web.people.attached(*one)).collect();
        attached.retain(|one| !web.named.contains(one) && web.people[*one].kind != Kind::Device);
        attached.into_iter().map(|one| web.tokens(self, one)).collect()
    }

    /// Returns the revision and tokens of all evidence that names one of the subjects.
    pub fn evidence_naming(
        &self,
        id: NamespaceId,
        subjects: &[SubjectToken],
    ) -> Vec<(Revision, BTreeSet<Token>)> {
        let revisions = self.evidence.revisions_of(id, subjects).into_iter();
        let entries =
            revisions.filter_map(|revision| Some((revision, self.evidence.get(revision)?)));
        entries
            .map(|(revision, entry)| (revision, entry.tokens.iter().copied().collect()))
            .collect()
    }
}

impl Customers {
    pub fn new(
        state: &State,
        home: NamespaceId,
        erase: &ErasePerson,
        reached: &TokensByNamespace,
    ) -> Result<Self, Rejection> {
        let mut known = [&erase.related[..], &erase.children, reached].concat();
        let mut consents = Vec::new();
        for (name, subjects) in reached {
            let id = state.namespaces.id(name)?;
            for (revision, mut tokens) in state.evidence_naming(id, subjects) {
                // An earlier erasure has kept this evidence for someone else.
                tokens.retain(|token| {
                    state
                        .erasures
                        .get(&Key::new(id, *token))
                        .is_none_or(|at| at.revision < revision)
                });
                let untyped =
                    tokens.iter().map(|one| SubjectToken::new(IdentifierType::NONE, *one));
                known.push((name.clone(), untyped.collect()));
                consents.push((id, revision, tokens));
            }
        }
        let graph = Graph::new(state, home, &erase.tokens, &known).with_ties(state);
        let consents = consents.into_iter().map(|(namespace, revision, tokens)| Group {
            namespace,
            members: tokens.into_iter().filter_map(|token| graph.find(namespace, token)).collect(),
            evidence: Some(revision),
        });
        let links = graph.rings.iter().map(|ring| Group {
            namespace: state.namespaces.owner(ring.identifiers[0].key.namespace()),
            members: ring.members.to_vec(),
            evidence: None,
        });
        let groups = consents.chain(links).collect();
        let none = BTreeSet::new;
        let mut all = Self {
            graph,
            groups,
            shared: none(),
            joining: none(),
            doubtful: none(),
            colliding: none(),
        };
        all.find_shared(state, erase.whole_person);
        all.colliding = all.colliding_accounts();
        Ok(all)
    }

    pub fn requested_by(
        &self,
        state: &State,
        erase: &ErasePerson,
    ) -> Result<Customer<'_>, Rejection> {
        let mut named = self.find(state, &[(erase.namespace.clone(), erase.tokens.clone())])?;
        let named_accounts =
            self.of_type(named.iter().map(|(at, _)| *at), &IdentifierType::ACCOUNT).len();
        let in_relatives = self.find(state, &[&erase.related[..], &erase.children].concat())?;
        named.extend(in_relatives.into_iter().filter(|(_, within)| within.is_none()));
        let (own, others) = self.customer(&named, named_accounts > 0);
        Ok(Customer { named, own, others, named_accounts })
    }

    /// For the whole person, a change of address alone casts no doubt on a number. The erasure
    /// would otherwise miss the account, and delete the link to it.
    fn find_shared(&mut self, state: &State, is_whole_person: bool) {
        let graph = &self.graph;
        let persons = graph.persons(state, None);
        let addresses = self.of_type(0..persons.len(), &IdentifierType::EMAIL).len();
        for (at, member) in graph.members.iter().enumerate() {
            let name = &member.subject.identifier_type;
            if !name.is_device() && *name != IdentifierType::PHONE {
                continue;
            }
            let joins = |key: Key| {
                let ends = state.connected_by(&key).filter_map(|end| {
                    graph.find(key.namespace(), end).or(graph.find(graph.namespaces[0], end))
                });
                ends.filter(|end| *end != at && persons[*end] == persons[at]).count() == 2
            };
            let own = |key: Key| [SubjectToken { token: key.token(), ..member.subject.clone() }];
            let is_contested = member.keys().any(|at| state.is_contested(at.namespace(), &own(at)));
            let looks_shared =
                || member.keys().any(|at| state.looks_shared(at.namespace(), &own(at)));
            if addresses > 1 || is_contested {
                self.shared.insert(at);
            }
            if is_contested || !is_whole_person || name.is_device() || looks_shared() {
                self.doubtful.insert(at);
            }
            if member.keys().any(joins) {
                self.joining.insert(at);
            }
        }
    }

    fn colliding_accounts(&self) -> BTreeSet<usize> {
        let mut addresses = BTreeMap::<usize, BTreeMap<NamespaceId, BTreeSet<usize>>>::new();
        for Group { namespace, members, .. } in &self.groups {
            let named = self.of_type(members.iter().copied(), &IdentifierType::EMAIL);
            let accounts = self.of_type(members.iter().copied(), &IdentifierType::ACCOUNT);
            for account in accounts.into_iter().filter(|_| !named.is_empty()) {
                addresses.entry(account).or_default().entry(*namespace).or_default().extend(&named);
            }
        }
        addresses.retain(|_, all| {
            all.values().any(|one| all.values().any(|other| one.is_disjoint(other)))
        });
        addresses.into_keys().collect()
    }

    /// Returns one member for each identifier of a type.
    pub fn of_type(
        &self,
        members: impl Iterator<Item = usize>,
        name: &IdentifierType,
    ) -> BTreeSet<usize> {
        let matches = |at: &usize| {
            let subject = &self.graph.members[*at].subject;
            subject.role == TokenRole::Primary && subject.identifier_type == *name
        };
        members.filter(matches).collect()
    }

    pub fn node(&self, id: NamespaceId, at: usize) -> Node {
        (at, self.colliding.contains(&at).then_some(id))
    }

    pub fn nodes<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = Node> + 'a {
        group.members.iter().map(|at| self.node(group.namespace, *at))
    }

    fn find(
        &self,
        state: &State,
        tokens: &[(Namespace, Vec<SubjectToken>)],
    ) -> Result<BTreeSet<Node>, Rejection> {
        let mut nodes = BTreeSet::new();
        for (name, tokens) in tokens {
            let id = state.namespaces.id(name)?;
            let members = tokens.iter().filter_map(|one| self.graph.find(id, one.token));
            nodes.extend(members.map(|at| self.node(id, at)));
        }
        Ok(nodes)
    }

    /// Returns whether a group certainly names one person. Links do not record which request made
    /// them, so a shared number may have joined two.
    pub fn is_one_person(&self, Group { members, evidence, .. }: &Group) -> bool {
        let addresses = self.of_type(members.iter().copied(), &IdentifierType::EMAIL).len();
        let may_join =
            |at: &usize| self.joining.contains(at) || addresses > 1 && self.doubtful.contains(at);
        evidence.is_some() || !members.iter().any(may_join)
    }

    /// Returns the identifiers of the customer whom a request names, and the groups that are not
    /// certainly theirs.
    fn customer(
        &self,
        named: &BTreeSet<Node>,
        names_account: bool,
    ) -> (BTreeSet<Node>, Vec<&Group>) {
        let is_personal = |(at, _): &Node| !self.shared.contains(at);
        let has_other_account = |group: &Group| {
            let accounts = self.of_type(group.members.iter().copied(), &IdentifierType::ACCOUNT);
            names_account && accounts.iter().any(|at| named.iter().all(|(own, _)| own != at))
        };
        let mut own: BTreeSet<Node> = named.iter().copied().filter(is_personal).collect();
        let mut others: Vec<&Group> = self.groups.iter().collect();
        loop {
            let count = others.len();
            others.retain(|group| {
                let is_own = self.nodes(group).any(|node| own.contains(&node))
                    && self.is_one_person(group)
                    && !has_other_account(group);
                if is_own {
                    own.extend(self.nodes(group).filter(is_personal));
                }
                !is_own
            });
            if others.len() == count {
                return (own, others);
            }
        }
    }

    /// Returns whether an address or an account is not the customer's, and has a consent or is
    /// known to have been joined to them.
    fn reaches_stranger(&self, reached: &BTreeSet<Node>, own: &BTreeSet<Node>) -> bool {
        let is_joined =
            reached.iter().any(|(at, _)| self.joining.contains(at) || self.colliding.contains(at));
        let has_consent = |at: &usize| {
            self.groups.iter().any(|group| group.evidence.is_some() && group.members.contains(at))
        };
        [IdentifierType::ACCOUNT, IdentifierType::EMAIL].iter().any(|name| {
            let strangers = self.of_type(reached.difference(own).map(|(at, _)| *at), name);
            strangers.iter().any(|at| is_joined || has_consent(at))
        })
    }

    /// Counts the accounts that could lose data. Accounts without any other identifier or evidence
    /// were linked deliberately, and count as one.
    fn accounts_at_stake(
        &self,
        state: &State,
        scope: &ErasureScope,
        erased: &BTreeSet<Node>,
        own: &BTreeSet<Node>,
    ) -> usize {
        let has_evidence = scope.0.iter().any(|(name, tokens)| {
            let id = state.namespaces.id(name);
            id.is_ok_and(|id| !state.evidence.revisions_of(id, tokens).is_empty())
        });
        let is_account = |(at, _): &Node| {
            self.graph.members[*at].subject.identifier_type == IdentifierType::ACCOUNT
        };
        if !has_evidence && erased.iter().all(is_account) {
            return 1;
        }
        let mut at_stake: Vec<usize> = erased.iter().map(|(at, _)| *at).collect();
        if own.is_empty() {
            // A request that names only a shared number could be from any of its users.
            let consents = self.groups.iter().filter(|group| group.evidence.is_some());
            at_stake.extend(consents.flat_map(|group| &group.members));
        } else if has_evidence {
            at_stake.extend(own.iter().map(|(at, _)| at));
        }
        self.of_type(at_stake.into_iter(), &IdentifierType::ACCOUNT).len()
    }
}
