//! Determines the opt-outs that each identifier inherits.

use std::collections::{BTreeMap, BTreeSet};

use crate::state::preferences::people::derived::{Source, Topic};
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::person::Subject;
use crate::state::preferences::store::{
    record::{Key, Layer, PointerKind, Record, Statement},
    records::{StatementSet, SubjectRecords},
};
use crate::state::{State, registry::NamespaceId};
use crate::{Millis, SubjectToken, Token, calling_codes, registry::PurposeId};

/// The tokens of one person in one namespace, and the statements that apply to all of them.
pub struct Inheritance {
    pub namespace: NamespaceId,
    pub heirs: Vec<SubjectToken>,
    pub sources: Vec<Source>,
}

impl Source {
    /// Returns what a relative or a device inherits: the opt-out if one of `purposes` covers it,
    /// and otherwise a part for each one that it covers. The name of its list stays behind.
    pub(crate) fn narrowed(&self, state: &State, purposes: &[PurposeId]) -> Vec<Self> {
        let whole = Topic { list: None, ..self.topic.clone() };
        let with_topic = |topic| Self { topic, is_narrowed: true, ..self.clone() };
        if state.registry.path(whole.purpose).any(|step| purposes.contains(&step)) {
            return vec![with_topic(whole)];
        }
        let covered =
            purposes.iter().filter(|id| state.registry.is_descendant(**id, whole.purpose));
        let part = |purpose| Topic { purpose, is_signal: false, is_part: true, ..whole.clone() };
        covered.map(|id| with_topic(part(*id))).collect()
    }

    fn in_child(&self, state: &State) -> Self {
        let mut source = Self { from_parent: true, ..self.clone() };
        if let Some(list) = source.topic.list.as_mut().filter(|list| !list.is_qualified())
            && let Some(parent) = state.namespaces.name(self.key.namespace())
        {
            *list = list.qualified(parent);
        }
        source
    }
}

/// Returns the newest source of each topic.
pub fn newest<'a>(
    sources: impl IntoIterator<Item = &'a Source>,
) -> BTreeMap<&'a Topic, &'a Source> {
    let rank = |source: &Source| (source.time(), source.record.revision());
    let mut newest = BTreeMap::new();
    for source in sources {
        let found = newest.entry(&source.topic).or_insert(source);
        if rank(found) < rank(source) {
            *found = source;
        }
    }
    newest
}

impl State {
    /// Returns `false` if the tokens have nothing to inherit and no heirs, which is the common
    /// case.
    pub fn may_inherit(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let inherits = |(id, records): (NamespaceId, SubjectRecords<'_>)| {
            records.all().any(|record| {
                let (layer, repeated_at) = match record {
                    Record::Statement(one) | Record::Pending(one) => {
                        (one.layer(), one.repeated_at())
                    }
                    Record::Tombstone(one) => (one.layer(), one.repeated_at()),
                    Record::Pointer(pointer) => return pointer.kind == PointerKind::SuffixToken,
                    Record::Mark(_) => return false,
                };
                // A backdated opt-in can fall between an opt-out and its repeat.
                let is_repeated = id == partition && repeated_at > Millis(0);
                layer == Layer::Inherited || is_repeated && records.iter().any(Statement::opts_in)
            })
        };
        self.may_have_links(partition, tokens) && !self.is_uniform_person(partition, tokens)
            || tokens.iter().any(|one| {
                self.records.numbers(one.token).next().is_some()
                    || self.records.attachments(one.token).next().is_some()
                    || self.records.of_token(one.token).any(inherits)
            })
    }

    /// Returns whether the tokens are linked only to each other and have the same records, as the
    /// spellings of a phone number usually do.
    fn is_uniform_person(&self, partition: NamespaceId, tokens: &[SubjectToken]) -> bool {
        let is_named = |key: Key| tokens.iter().any(|one| one.token == key.token());
        let mut pairs = tokens.iter().zip(tokens.iter().cycle().skip(1));
        tokens.len() > 1
            && !self.is_in_family(self.namespaces.owner(partition))
            && pairs.all(|(one, next)| {
                one.suffix.is_none()
                    && self.records.successors(one.token).all(is_named)
                    && self.records.of_token(one.token).all(|(id, records)| {
                        let others = self.records.get(&Key::new(id, next.token));
                        records.all().all(|record| others.all().any(|other| other == record))
                    })
            })
    }

    /// Returns the opt-ins of a subject and of its linked identifiers, in arbitrary order.
    pub fn opt_ins_in_ring(&self, subject: &Subject<'_>) -> StatementSet {
        let id = self.namespaces.owner(subject.partition);
        let tokens = subject.tokens;

        if !self.may_inherit(id, tokens) {
            let own =
                tokens.iter().flat_map(|one| self.records.get(&Key::new(id, one.token)).iter());
            return own.copied().filter(Statement::opts_in).collect();
        }
        let members = Graph::new(self, id, tokens, subject.children).members;
        let records = members.iter().flat_map(|member| member.records(self));
        let opt_ins =
            records.filter(|(key, record)| record.opts_in() && self.is_within(key.namespace(), id));
        opt_ins.map(|(_, record)| record).collect()
    }

    /// Returns whether a record is an opt-out that no erasure or bounce wrote.
    pub fn is_inheritable(&self, key: &Key, record: &Statement) -> bool {
        record.opts_out()
            && !matches!(record.layer(), Layer::Erasure | Layer::Bounce)
            && !self.erasures.wrote(key, record)
    }

    /// Returns a token's opt-outs of one topic, in all layers.
    pub fn held(
        &self,
        id: NamespaceId,
        token: Token,
        topic: &Topic,
    ) -> impl Iterator<Item = Source> {
        let partition = topic.list.as_ref().map_or(Some(id), |name| self.namespaces.list(id, name));
        partition.into_iter().flat_map(move |partition| {
            let key = Key::new(partition, token);
            let all = self.records.get(&key).opt_outs(topic.purpose, topic.is_signal);
            all.filter(move |record| record.is_part() == topic.is_part)
                .filter(move |record| self.is_inheritable(&key, record))
                .map(move |record| Source::new(self, key, *record))
        })
    }

    /// Returns a token's inherited opt-outs in a namespace and its lists, sorted by topic.
    pub fn copies(&self, id: NamespaceId, token: Token) -> Vec<Source> {
        let mut copies = Vec::new();
        for (partition, records) in self.records_by_partition(id, token) {
            let inherited = records.iter().filter(|record| record.layer() == Layer::Inherited);
            copies.extend(
                inherited.map(|record| Source::new(self, Key::new(partition, token), *record)),
            );
        }
        copies.sort_unstable_by(|one, other| one.topic.cmp(&other.topic));
        copies
    }
}

/// The statements in each namespace, with the members that have them.
type Stated = BTreeMap<NamespaceId, Vec<(usize, Source)>>;

impl Graph {
    /// Returns the children's statements that apply in the whole family.
    fn spread_to_parent(&self, state: &State, stated: &Stated) -> Vec<(usize, Source)> {
        let root = self.namespaces[0];
        let purposes = state.family_purposes(root);
        let mut spread = Vec::new();
        for (&id, sources) in stated.iter().filter(|(id, _)| **id != root && !purposes.is_empty()) {
            // The child may link types that the parent does not.
            let in_child = self.persons(state, Some(id));
            let in_parent = self.persons(state, Some(root));
            for (at, source) in sources {
                let linked = (0..in_child.len()).filter(|other| in_child[*other] == in_child[*at]);
                let others =
                    linked.map(|other| in_parent[other]).filter(|one| *one != in_parent[*at]);
                let holders: BTreeSet<usize> = others.chain([*at]).collect();
                for part in source.narrowed(state, &purposes) {
                    spread.extend(holders.iter().map(|holder| (*holder, part.clone())));
                }
            }
        }
        spread
    }

    /// Returns the inheritance of each person in each namespace, starting with the parent. Omits
    /// namespaces in which no opt-out applies.
    pub fn inheritances(&self, state: &State) -> Vec<Inheritance> {
        self.inheritances_from(state, &|at| self.members[at].records(state))
    }

    /// Like [`Self::inheritances`], if each member had the given records.
    pub fn inheritances_from(
        &self,
        state: &State,
        records: &dyn Fn(usize) -> Vec<(Key, Statement)>,
    ) -> Vec<Inheritance> {
        let mut stated = Stated::new();
        for at in 0..self.members.len() {
            for (index, (key, record)) in records(at).into_iter().enumerate() {
                if state.is_inheritable(&key, &record) {
                    let sources =
                        stated.entry(state.namespaces.owner(key.namespace())).or_default();
                    if record.layer() != Layer::Inherited {
                        let origin = Some((at, index));
                        sources.push((at, Source { origin, ..Source::new(state, key, record) }));
                    }
                }
            }
        }
        let root = self.namespaces[0];
        let spread = self.spread_to_parent(state, &stated);
        if !spread.is_empty() {
            stated.entry(root).or_default().extend(spread);
        }
        let stated_in = |id| stated.get(&id).into_iter().flatten();
        let (mut all, mut in_parent): (Vec<Inheritance>, Vec<usize>) = Default::default();
        for &id in self
            .namespaces
            .iter()
            .filter(|id| stated.contains_key(id) || stated.contains_key(&root))
        {
            let persons = self.persons(state, Some(id));
            let empty = |_| Inheritance { namespace: id, heirs: Vec::new(), sources: Vec::new() };
            let mut found: Vec<Inheritance> = persons.iter().map(empty).collect();
            // A child has its own statements already.
            let is_new = |source: &&Source| state.namespaces.owner(source.key.namespace()) != id;
            for (member, person) in self.heirs().iter().zip(&persons) {
                found[*person].heirs.extend(member.subjects(state, id));
            }
            for (at, source) in stated_in(id) {
                found[persons[*at]].sources.push(source.clone());
            }
            for (person, parent) in persons.iter().zip(&in_parent).collect::<BTreeSet<_>>() {
                let of_parent = all[*parent].sources.iter().filter(is_new);
                found[*person].sources.extend(of_parent.map(|source| source.in_child(state)));
            }
            for edge in &self.suffixes {
                let code =
                    state.namespaces.phone_country(id).map_or(Some(1), calling_codes::of_country);
                if edge.calling_code == 0 || Some(edge.calling_code) == code {
                    let of_suffix = |id| {
                        stated_in(id).filter(|(at, _)| *at == edge.suffix).map(|(_, source)| source)
                    };
                    let sources = &mut found[persons[edge.number]].sources;
                    sources.extend(of_suffix(id).cloned());
                    if id != root {
                        sources.extend(
                            of_suffix(root).filter(is_new).map(|source| source.in_child(state)),
                        );
                    }
                }
            }
            self.pass_to_devices(state, id, &persons, &mut found);
            if id == root {
                in_parent = persons;
            }
            all.extend(found);
        }
        all.retain(|person| !person.heirs.is_empty());
        all
    }
}
