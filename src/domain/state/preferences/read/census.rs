//! Counts the people who are currently opted out of, or opted in to, each purpose.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::decide::{DecisionQuery, Reason};
use crate::state::State;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::registry::NamespaceId;
use crate::{
    Feature,
    ids::{Millis, Revision},
    names::{IdentifierType, Namespace, PurposeName, ServiceName},
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// The number of people with a preference in one namespace. Identifiers count as one person if they
/// are linked, or if their latest change is the same event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeopleCounts {
    /// The number of people for whom an opt-out denies at least one purpose.
    pub opted_out: u64,
    /// For each purpose, the number of people who are denied by an opt-out, followed by the number
    /// who are allowed by an opt-in.
    pub purposes: BTreeMap<PurposeName, [u64; 2]>,
}

/// The purpose and kind of each of a person's records.
type Shape = Vec<(PurposeId, u8)>;

/// A set of revisions that uses one bit for each.
#[derive(Default)]
struct RevisionSet(HashMap<Revision, u64>);

impl RevisionSet {
    /// Adds a revision and returns whether it is new.
    fn insert(&mut self, revision: Revision) -> bool {
        let word = self.0.entry(revision / 64).or_default();
        let bit = 1 << (revision % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    fn contains(&self, revision: Revision) -> bool {
        let word = self.0.get(&(revision / 64));
        word.is_some_and(|word| word & (1 << (revision % 64)) != 0)
    }
}

impl PeopleCounts {
    fn add(&mut self, reasons: &[(&PurposeName, Reason)], people: u64) {
        let mut opted_out = false;
        for (purpose, reason) in reasons {
            let column = match reason {
                Reason::OptedOut => 0,
                Reason::OptedIn => 1,
                Reason::ConsentEnded
                | Reason::Bounced
                | Reason::Unconfirmed
                | Reason::Overridden
                | Reason::DefaultDeny
                | Reason::DefaultAllow
                | Reason::Essential => continue,
            };
            opted_out |= column == 0;
            self.purposes.entry((*purpose).clone()).or_default()[column] += people;
        }
        self.opted_out += people * u64::from(opted_out);
    }
}

impl State {
    /// Counts people in every namespace except the probe's. This is a full scan, so call it on a
    /// clone of the state.
    pub fn count_people(&self, at: Millis) -> Result<BTreeMap<Namespace, PeopleCounts>, Rejection> {
        // Only links store the identifier type, which matters only if the person has opted in.
        let subject = |key: &Key| SubjectToken::new(IdentifierType::ACCOUNT, key.token());
        let mut counts = BTreeMap::<NamespaceId, PeopleCounts>::new();
        // Without an opt-in, the order of a person's records is irrelevant. Such people are grouped
        // by their records, and only one of each group is evaluated.
        let mut groups = HashMap::<(NamespaceId, Shape), (Vec<SubjectToken>, u64)>::new();
        let mut group = (NamespaceId(0), Shape::new());
        self.for_each_person(&subject, |owner, keys| {
            let records = || keys.iter().flat_map(|key| self.records.get(key).iter());
            let tokens = || keys.iter().map(subject).collect::<Vec<_>>();
            if records().any(Statement::opts_in) {
                let typed = keys.iter().map(|key| match self.linked_type(key.token()) {
                    Some(name) => SubjectToken::new(name, key.token()),
                    None => subject(key),
                });
                let reasons = self.reasons(owner, &typed.collect::<Vec<_>>(), at);
                counts.entry(owner).or_default().add(&reasons, 1);
                return;
            }
            group.0 = owner;
            group.1.clear();
            group.1.extend(records().map(|record| (record.purpose(), record.kind() as u8)));
            group.1.sort_unstable();
            group.1.dedup();
            match groups.get_mut(&group) {
                Some((_, people)) => *people += 1,
                None => drop(groups.insert(group.clone(), (tokens(), 1))),
            }
        });
        for ((owner, _), (tokens, people)) in groups {
            let reasons = self.reasons(owner, &tokens, at);
            counts.entry(owner).or_default().add(&reasons, people);
        }
        let named = counts.into_iter().filter_map(|(id, counts)| {
            let name = self.namespaces.name(id).filter(|name| !name.is_probe())?;
            Some((name.clone(), counts))
        });
        Ok(named.collect())
    }

    /// Calls `visit` with the namespace and the record keys of each person.
    ///
    /// One identifier can have several tokens, which are not linked if its type is not. Records do
    /// not store a token's role, so such tokens are recognized by the event that wrote them.
    fn for_each_person(
        &self,
        subject: &impl Fn(&Key) -> SubjectToken,
        mut visit: impl FnMut(NamespaceId, &[Key]),
    ) {
        let mut seen = RevisionSet::default();
        let mut shared = RevisionSet::default();
        self.for_each_linked_group(subject, |_, _, latest| {
            if !seen.insert(latest) {
                shared.insert(latest);
            }
        });
        let mut merged = Vec::new();
        self.for_each_linked_group(subject, |owner, keys, latest| {
            if shared.contains(latest) {
                merged.extend(keys.iter().map(|key| (latest, owner, *key)));
            } else {
                visit(owner, keys);
            }
        });
        merged.sort_unstable();
        for person in merged.chunk_by(|one, other| one.0 == other.0) {
            let keys: Vec<Key> = person.iter().map(|(.., key)| *key).collect();
            visit(person[0].1, &keys);
        }
    }

    /// Calls `visit` with the namespace, the record keys and the latest revision of each group of
    /// linked tokens.
    fn for_each_linked_group(
        &self,
        subject: &impl Fn(&Key) -> SubjectToken,
        mut visit: impl FnMut(NamespaceId, &[Key], Revision),
    ) {
        let mut keys = Vec::new();
        for key in self.records.keys() {
            let owner = self.namespaces.owner(key.namespace());
            self.record_keys(owner, &subject(&key), &mut keys);
            if keys.iter().min() == Some(&key) {
                let latest = keys.iter().map(|key| self.records.get(key).last_revision());
                visit(owner, &keys, latest.max().unwrap_or_default());
            }
        }
    }

    /// Replaces `keys` with every key under which the person has records, in the namespace and in
    /// its lists.
    fn record_keys(&self, owner: NamespaceId, subject: &SubjectToken, keys: &mut Vec<Key>) {
        let keys_of = |token| {
            let partitions = self.records_by_partition(owner, token);
            let used = partitions.filter(|(_, records)| records.last_revision() > 0);
            used.map(move |(id, _)| Key::new(id, token))
        };
        keys.clear();
        if self.supports(Feature::LatestWish) {
            if self.may_have_links(owner, std::slice::from_ref(subject)) {
                return keys.extend(
                    self.own_tokens(owner, subject).iter().flat_map(|one| keys_of(one.token)),
                );
            }
            return keys.extend(keys_of(subject.token));
        }
        if self.is_in_family(owner) {
            let graph = Graph::new(self, owner, std::slice::from_ref(subject), &[]);
            let person = graph.linked_to(self, Some(owner), &[0]).into_iter();
            let subjects = person.flat_map(|at| graph.members[at].subjects(self, owner));
            return keys.extend(subjects.flat_map(|subject| keys_of(subject.token)));
        }
        let linked = self.link_partitions(owner, subject.token);
        match linked.first().and_then(|id| self.identifier(*id, subject)) {
            Some(identifier) => {
                let person = self.person(identifier).into_iter();
                keys.extend(person.flat_map(|member| keys_of(member.key.token())));
            }
            None => keys.extend(keys_of(subject.token)),
        }
    }

    /// Returns the reason for the person's decision on each purpose, ignoring overrides.
    pub(crate) fn reasons(
        &self,
        owner: NamespaceId,
        tokens: &[SubjectToken],
        at: Millis,
    ) -> Vec<(&PurposeName, Reason)> {
        let subject = self.gather(owner, tokens);
        let reasons = self.registry.purposes().filter_map(|purpose| {
            let query = DecisionQuery {
                namespace: self.namespaces.name(owner)?,
                tokens,
                purpose: &purpose.name,
                service: &ServiceName::none(),
                schema_version: 0,
                min_revision: 0,
                at,
                region: None,
            };
            let id = self.registry.id(&purpose.name)?;
            let verdict = self.verdict_of(&query, &subject, (id, purpose));
            Some((&purpose.name, verdict.reason))
        });
        reasons.collect()
    }
}
