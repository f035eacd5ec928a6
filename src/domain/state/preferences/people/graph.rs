//! Finds the identifiers that are connected to a subject anywhere in a family of namespaces.
//!
//! Each link is stored once, in the partition that made it. The search passes from one namespace to
//! another through [pointers](super::pointers).

use hashbrown::{HashMap, HashSet};
use smallvec::SmallVec;

use super::links::Identifier;
use super::links::Person;
use super::search::Depth;
use super::web::Web;
use crate::state::preferences::store::record::{Key, PointerKind, Statement};
use crate::state::{State, registry::NamespaceId};
use crate::{IdentifierType, Namespace, SubjectToken, Token, limits};
use std::rc::Rc;

/// The initial capacity of the tables of a search.
const USUAL_TOKENS: usize = 7;

/// One spelling of an identifier, with its tokens in the family.
pub struct Member {
    /// Its type and role, with any of its tokens.
    pub subject: SubjectToken,
    /// The type number of its links, if it has any.
    pub type_number: Option<u8>,
    /// Its token in the top-level namespace, unless only one child knows it.
    pub shared: Option<Key>,
    /// Its tokens in the children.
    pub own: Vec<Key>,
}

/// The links that one partition has made.
pub struct Ring {
    pub identifiers: Person,
    /// The same identifiers, as indexes of members.
    pub members: SmallVec<usize, 4>,
}

/// A phone number that ends in the ten digits of another member.
pub struct SuffixEdge {
    pub suffix: usize,
    pub number: usize,
    pub calling_code: u16,
}

#[derive(Default)]
pub struct Graph {
    /// The top-level namespace, followed by its children.
    pub namespaces: Vec<NamespaceId>,
    pub members: Vec<Member>,
    /// The member for each token from which the search started.
    pub named: Vec<usize>,
    pub rings: Vec<Ring>,
    pub suffixes: Vec<SuffixEdge>,
    /// The members that are an owner and its device. Only [`Self::with_devices`] finds them.
    pub attachments: Vec<(usize, usize)>,
    /// The index from which members are only the other owners of devices.
    first_stranger: Option<usize>,
    /// The number of members whose links have been followed.
    searched: usize,
    /// Whether the search stopped at its limit.
    pub is_truncated: bool,
    index: HashMap<Key, usize>,
}

impl Member {
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.shared.into_iter().chain(self.own.iter().copied())
    }

    /// Returns the tokens under which a namespace stores the member's opt-outs. A child uses the
    /// shared token until it knows its own.
    pub fn subjects(&self, state: &State, id: NamespaceId) -> SmallVec<SubjectToken, 1> {
        let subject = |key: &Key| SubjectToken { token: key.token(), ..self.subject.clone() };
        let own = self.own.iter().filter(|key| key.namespace() == id).map(subject);
        let Some(shared) = self.shared else {
            return own.collect();
        };
        let parent = shared.namespace();
        let token = shared.token();
        let mut all: SmallVec<_, _> = own.map(|own| own.with_parent(parent.0, token)).collect();
        // Watchers do not recognize a sibling's token.
        let is_siblings = |own: &SubjectToken| {
            self.own.iter().any(|key| key.namespace() != id && key.token() == own.token)
        };
        if all.iter().all(is_siblings)
            || state.last_revision_at(id, &token) > 0
            || !state.link_partitions(id, token).is_empty()
        {
            all.push(subject(&shared));
        }
        all
    }

    /// Returns the member's active records in the whole family, in the same order on every node.
    pub fn records(&self, state: &State) -> Vec<(Key, Statement)> {
        let mut all = Vec::new();
        for key in self.keys() {
            let partitions = state.records.of_token(key.token());
            for (id, records) in partitions.filter(|(id, _)| state.is_within(*id, key.namespace()))
            {
                all.extend(records.iter().map(|record| (Key::new(id, key.token()), *record)));
            }
        }
        all.sort_unstable_by_key(|(key, record)| (*key, record.selector()));
        all
    }
}

impl State {
    /// Returns whether a partition belongs to a namespace or to one of its children.
    pub fn is_within(&self, partition: NamespaceId, id: NamespaceId) -> bool {
        let owner = self.namespaces.owner(partition);
        owner == id || self.namespaces.parent(owner) == Some(id)
    }
}

impl Graph {
    /// Searches from tokens in a namespace and in its relatives.
    pub fn new(
        state: &State,
        id: NamespaceId,
        tokens: &[SubjectToken],
        relatives: &[(Namespace, Vec<SubjectToken>)],
    ) -> Self {
        let root = state.namespaces.parent(id).unwrap_or(id);
        let mut graph = Self {
            namespaces: vec![root],
            index: HashMap::with_capacity(USUAL_TOKENS),
            ..Self::default()
        };
        graph.namespaces.extend(state.namespaces.children(root).map(|(id, _)| id));
        graph.namespaces[1..].sort_unstable();
        let relatives = relatives.iter().filter_map(|(name, tokens)| {
            let id = state.namespaces.id(name).ok()?;
            state.is_within(id, root).then_some((id, &tokens[..]))
        });
        for (id, tokens) in [(id, tokens)].into_iter().chain(relatives) {
            for subject in tokens {
                let member = graph.add(state, id, subject);
                graph.named.push(member);
            }
        }
        let limit = graph.members.len() * limits::MAX_SEARCHED_TOKENS;
        graph.search(state, limit)
    }

    /// Like [`Self::new`], but uses only the stored pointers, because a removal shares nothing.
    pub fn unshared(
        state: &State,
        id: NamespaceId,
        tokens: &[SubjectToken],
        relatives: &[(Namespace, Vec<SubjectToken>)],
    ) -> Self {
        let bare = |tokens: &[SubjectToken]| -> Vec<_> {
            tokens.iter().map(SubjectToken::without_parent).collect()
        };
        let relatives: Vec<_> =
            relatives.iter().map(|(name, tokens)| (name.clone(), bare(tokens))).collect();
        Self::new(state, id, &bare(tokens), &relatives)
    }

    /// Searches again from all members, after links have been removed.
    #[must_use]
    pub fn again(&self, state: &State) -> Self {
        let mut graph = Self {
            namespaces: self.namespaces.clone(),
            is_truncated: self.is_truncated,
            ..Self::default()
        };
        for member in self.heirs() {
            for key in member.keys() {
                graph.add(
                    state,
                    key.namespace(),
                    &SubjectToken { token: key.token(), ..member.subject.clone() },
                );
            }
        }
        graph.search(state, self.heirs().len()).with_owners(state)
    }

    /// Adds the links from feature level 20 within each person, as rings of two. They lead to a
    /// number or a custom ID only if nobody else uses it.
    #[must_use]
    pub fn with_ties(mut self, state: &State) -> Self {
        let mut next = 0;
        while next < self.members.len().min(limits::MAX_SEARCHED_TOKENS) {
            for (maker, ends, web) in self.ties_of(state, next) {
                let is_own = |end: &SubjectToken| {
                    web.find(end.token)
                        .is_some_and(|id| web.people[id].is_personal() || web.is_exclusive(id))
                };
                if web.find(ends[0].token) == web.find(ends[1].token) || ends.iter().all(is_own) {
                    let members =
                        ends.iter().map(|end| self.add_typed(state, maker, end)).collect();
                    let identifier = |end: &SubjectToken| Identifier {
                        key: Key::new(maker, end.token),
                        type_number: 0,
                    };
                    self.rings
                        .push(Ring { identifiers: ends.iter().map(identifier).collect(), members });
                }
            }
            self = self.search_more(state);
            next += 1;
        }
        self
    }

    /// Returns each tie of a member, with the namespace that made it and that one's web.
    fn ties_of(&self, state: &State, at: usize) -> Vec<(NamespaceId, [SubjectToken; 2], Rc<Web>)> {
        let mut all = Vec::new();
        for own in self.members[at].keys() {
            for (key, tied) in state.records.ties_of(own.token()) {
                if state.is_within(key.namespace(), own.namespace()) {
                    let (maker, from) =
                        (state.namespaces.owner(key.namespace()), tied.subject(key.token()));
                    let web = Rc::new(state.web_around(
                        maker,
                        &vec![(maker, vec![from.clone()])],
                        Depth::Stored,
                    ));
                    let ends = tied.ties.iter().map(|tie| tie.key(key));
                    let ends =
                        ends.filter_map(|end| Some(state.records.tied(&end)?.subject(end.token())));
                    all.extend(ends.map(|end| (maker, [from.clone(), end], Rc::clone(&web))));
                }
            }
        }
        all
    }

    /// Like [`Self::add`], but also gives a member its stored type.
    fn add_typed(&mut self, state: &State, id: NamespaceId, subject: &SubjectToken) -> usize {
        let at = self.add(state, id, subject);
        let member = &mut self.members[at];
        if member.type_number.is_none() {
            member.subject = subject.without_parent();
        }
        at
    }

    /// Adds the members' devices, and everyone from whom those inherit.
    #[must_use]
    pub fn with_devices(mut self, state: &State) -> Self {
        for at in 0..self.members.len() {
            self.add_attached(state, at, false);
        }
        self.search_more(state).with_owners(state)
    }

    fn with_owners(mut self, state: &State) -> Self {
        let count = self.members.len();
        self.first_stranger = Some(count);
        for device in 0..count {
            let owners = self.add_attached(state, device, true);
            self.attachments.extend(owners.into_iter().map(|owner| (owner, device)));
        }
        self.search_more(state)
    }

    /// Returns the members whose inherited opt-outs can change. The devices of the others are
    /// missing.
    pub fn heirs(&self) -> &[Member] {
        &self.members[..self.first_stranger.unwrap_or(self.members.len())]
    }

    /// Adds the owners or the devices of a member, and returns them.
    fn add_attached(&mut self, state: &State, at: usize, owners: bool) -> Vec<usize> {
        let mut all: Vec<_> = Vec::new();
        for own in self.members[at].keys() {
            let attachments = state.records.attachments(own.token());
            all.extend(
                attachments.filter(|(key, _)| state.is_within(key.namespace(), own.namespace())),
            );
        }
        all.sort_unstable_by_key(|(key, _)| *key);
        let mut added = Vec::new();
        for (maker, [own, other], web) in self.ties_of(state, at) {
            let is_attached = |end: &SubjectToken| {
                end.identifier_type.is_device()
                    && web.find(end.token).is_some_and(|id| !web.people[id].is_personal())
            };
            // A device's spellings have the same owners.
            let is_spelling = is_attached(&own) && is_attached(&other);
            if is_attached(if owners { &own } else { &other }) && !is_spelling {
                added.push(self.add_typed(state, maker, &other));
            }
        }
        for (key, ends) in all {
            let id = state.namespaces.owner(key.namespace());
            for end in ends.iter().filter(|end| end.is_owner() == owners) {
                let subject = end.subject(key);
                let at = self.add(state, id, &subject);
                // The search may have started from a token of unknown type.
                if self.members[at].subject.identifier_type == IdentifierType::NONE {
                    self.members[at].subject = subject.without_parent();
                }
                added.push(at);
            }
        }
        added
    }

    /// Follows the links of the members that were added since the last search.
    fn search_more(self, state: &State) -> Self {
        let added = self.members.len() - self.searched;
        if self.is_truncated || added == 0 {
            return self;
        }
        let limit = self.searched + added * limits::MAX_LINKED_TOKENS;
        self.search(state, limit)
    }

    /// Returns the member for a token in a namespace, adding it if it is new.
    fn add(&mut self, state: &State, id: NamespaceId, subject: &SubjectToken) -> usize {
        let root = self.namespaces[0];
        let key = Key::new(id, subject.token);
        if let Some(at) = self.index.get(&key) {
            return *at;
        }
        let token = if id == root { Some(subject.token) } else { state.shared_token(id, subject) };
        let shared = token.map(|token| Key::new(root, token));
        let at = *self.index.entry(shared.unwrap_or(key)).or_insert(self.members.len());
        if at == self.members.len() {
            let own: Vec<Key> = self.namespaces[1..]
                .iter()
                .flat_map(|child| {
                    let tokens = shared
                        .into_iter()
                        .flat_map(|shared| state.child_tokens(*child, shared.token()));
                    tokens.map(|token| Key::new(*child, token))
                })
                .collect();
            self.index.extend(own.iter().map(|key| (*key, at)));
            self.members.push(Member {
                subject: subject.without_parent(),
                type_number: None,
                shared,
                own,
            });
        }
        if self.index.insert(key, at).is_none()
            && shared.is_some_and(|shared| shared.token() != key.token())
            || shared.is_none()
        {
            self.members[at].own.push(key);
        }
        at
    }

    fn search(mut self, state: &State, limit: usize) -> Self {
        let mut next = self.searched;
        let mut walked = HashSet::with_capacity(USUAL_TOKENS);
        while next < self.members.len().min(limit) {
            for key in self.members[next].keys().collect::<SmallVec<Key, 2>>() {
                let id = key.namespace();
                let token = key.token();
                let partitions = state
                    .records
                    .linked_in(token)
                    .filter(|partition| state.is_within(*partition, id));
                let mut starts: SmallVec<Key, 2> =
                    partitions.map(|partition| Key::new(partition, token)).collect();
                starts.retain(|start| !walked.contains(start));
                starts.sort_unstable();
                for start in starts.iter().filter_map(|key| state.records.linked(*key)) {
                    let ring = state.records.person(start);
                    walked.extend(ring.iter().map(|one| one.key));
                    self.add_ring(state, ring);
                }
                let phone = |token| SubjectToken::new(IdentifierType::PHONE, token);
                if let Some(suffix) = state.pointer(id, token, PointerKind::SuffixToken) {
                    self.add(state, id, &phone(suffix));
                }
                for found in state.records.numbers(token) {
                    let number = self.add(state, id, &phone(Token { bytes: found.token, ..token }));
                    self.suffixes.push(SuffixEdge {
                        suffix: next,
                        number,
                        calling_code: found.calling_code,
                    });
                }
            }
            next += 1;
        }
        self.searched = next;
        self.is_truncated |= next < self.members.len();
        self
    }

    fn add_ring(&mut self, state: &State, identifiers: Person) {
        let members = identifiers
            .iter()
            .filter_map(|one| {
                let subject = state.namespaces.subject(*one)?;
                let at = self.add(state, state.namespaces.owner(one.key.namespace()), &subject);
                // A caller can send a token with any type, so the stored type takes precedence.
                let member = &mut self.members[at];
                if member.type_number.is_none() {
                    (member.subject, member.type_number) = (subject, Some(one.type_number));
                }
                Some(at)
            })
            .collect();
        self.rings.push(Ring { identifiers, members });
    }

    /// Returns the member that a namespace knows by a token.
    pub fn find(&self, id: NamespaceId, token: Token) -> Option<usize> {
        self.index.get(&Key::new(id, token)).copied()
    }

    /// Returns the number of each member's person in a namespace, which follows the links of its
    /// relatives only between the types that it links. Without a namespace, all links count.
    pub fn persons(&self, state: &State, id: Option<NamespaceId>) -> Vec<usize> {
        let namespaces = &state.namespaces;
        let groups = self.rings.iter().map(|ring| {
            let maker = namespaces.owner(ring.identifiers[0].key.namespace());
            let other = id.filter(|id| *id != maker);
            ring.members.iter().copied().filter(move |at| {
                let name = &self.members[*at].subject.identifier_type;
                other.is_none_or(|id| namespaces.linked_type(id, name).is_some())
            })
        });
        components(self.members.len(), groups)
    }

    /// Returns the members of the same [persons](Self::persons) as `starts`.
    pub fn linked_to(
        &self,
        state: &State,
        id: Option<NamespaceId>,
        starts: &[usize],
    ) -> Vec<usize> {
        let persons = self.persons(state, id);
        let is_linked = |at: &usize| starts.iter().any(|start| persons[*start] == persons[*at]);
        (0..persons.len()).filter(is_linked).collect()
    }
}

/// Returns, for each of `count` items, the first item to which a chain of groups connects it.
pub fn components<G: IntoIterator<Item = usize>>(
    count: usize,
    groups: impl Iterator<Item = G>,
) -> Vec<usize> {
    let mut firsts: Vec<usize> = (0..count).collect();
    for group in groups {
        let mut joined: Option<usize> = None;
        for mut item in group {
            while firsts[item] != item {
                item = firsts[item];
            }
            let other = joined.unwrap_or(item);
            firsts[item.max(other)] = item.min(other);
            joined = Some(item.min(other));
        }
    }
    for item in 0..count {
        firsts[item] = firsts[firsts[item]];
    }
    firsts
}
