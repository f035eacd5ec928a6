//! The links from before feature level 20, which put all identifiers of a person into a circular
//! linked list (a ring).

use hashbrown::HashSet;
use refrain_proto::persisted::UsageSection;

use smallvec::SmallVec;

use crate::state::State;
use crate::state::preferences::store::link_row::{LINK_BYTES, Link};
use crate::state::preferences::store::record::Key;
use crate::state::preferences::store::records::Records;
use crate::state::registry::{LINKED_TYPES, NamespaceId, Namespaces};
use crate::state::snapshot::batches;
use crate::{
    encoding::DecodeError,
    event::Event,
    limits,
    names::{IdentifierType, Namespace},
    token::{SubjectToken, Token, TokenRole},
};

/// The identifiers of one person.
pub type Person = SmallVec<Identifier, 2>;

/// Returns an event's linkable identifiers, or `None` if there are fewer than two. Used to backfill
/// links from events that were recorded before linking was enabled.
pub fn linkable_identifiers(event: &Event) -> Option<(Namespace, Vec<SubjectToken>)> {
    let namespace = event.namespace.clone().filter(|namespace| !namespace.is_probe())?;
    let named = event.tokens.iter().map(|token| &token.subject);
    let linked: Vec<SubjectToken> = named
        .filter(|subject| LINKED_TYPES.contains(&subject.identifier_type.as_str()))
        .cloned()
        .collect();
    (linked.len() > 1).then_some((namespace, linked))
}

/// The bit of an identifier's type number that marks an alternate token. An alternate token is
/// derived from the hash that an earlier version or another system computes for the identifier.
/// Type numbers are small, so this bit is otherwise unused.
const ALIAS_FLAG: u8 = 0x80;

/// One of a person's identifiers: a subject key and a type number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identifier {
    pub key: Key,
    pub type_number: u8,
}

impl Namespaces {
    /// Builds the `Identifier` that represents a subject token in identifier links. Returns `None`
    /// if the namespace does not have linking enabled for the token's identifier type.
    pub fn identifier(&self, namespace: NamespaceId, subject: &SubjectToken) -> Option<Identifier> {
        let alias = if subject.role == TokenRole::Primary { 0 } else { ALIAS_FLAG };
        Some(Identifier {
            key: Key::new(namespace, subject.token),
            type_number: self.linked_type(namespace, &subject.identifier_type)? | alias,
        })
    }

    pub fn subject(&self, one: Identifier) -> Option<SubjectToken> {
        Some(SubjectToken {
            role: one.role(),
            ..SubjectToken::new(self.type_of(one.type_number & !ALIAS_FLAG)?, one.key.token())
        })
    }
}

impl Identifier {
    /// Returns a copy of this identifier that is keyed to `partition`.
    #[must_use]
    pub fn in_partition(self, partition: NamespaceId) -> Self {
        Self { key: Key::new(partition, self.key.token()), ..self }
    }

    pub fn role(&self) -> TokenRole {
        if self.type_number & ALIAS_FLAG == 0 { TokenRole::Primary } else { TokenRole::Alternate }
    }
}

impl State {
    /// Returns all identifiers of a person, starting with `one`. Follows links in both the
    /// namespace and its imported lists.
    pub fn person(&self, one: Identifier) -> Person {
        let home = one.key.namespace();
        if !self.namespaces.has_lists(self.namespaces.owner(home)) {
            return self.records.person(one);
        }
        // `exhausted` contains the members of the rings that cannot add anything to `person`.
        let mut person = Person::from([one]);
        let mut exhausted = HashSet::new();
        let mut visited = 0;
        while let Some(next) = person.get(visited).copied() {
            visited += 1;
            for partition in self.link_partitions(home, next.key.token()) {
                let start = next.in_partition(partition);
                if exhausted.contains(&start.key) {
                    continue;
                }
                let ring = self.records.person(start);
                // A ring can store a different type for `start`, which only a walk from another
                // member finds.
                let stored = self.records.link(&start.key);
                if stored.is_some_and(|link| link.type_number == start.type_number) {
                    exhausted.extend(ring.iter().map(|member| member.key));
                }
                for other in ring {
                    let other = other.in_partition(home);
                    if !person.contains(&other) && person.len() < limits::MAX_LINKED_TOKENS {
                        person.push(other);
                    }
                }
            }
        }
        person
    }

    /// Estimates the number of links that [`Self::person`] visits for a token.
    pub fn link_count(&self, token: Token) -> usize {
        let mut partitions = self.records.linked_in(token);
        partitions.next().map_or(0, |first| {
            let one = Identifier { key: Key::new(first, token), type_number: 0 };
            self.records.person(one).len() * (1 + partitions.count())
        })
    }

    /// Returns the type under which a token is linked. Records do not store types.
    pub fn linked_type(&self, token: Token) -> Option<IdentifierType> {
        if let Some((_, tied)) = self.records.ties_of(token).first() {
            return Some(tied.identifier_type.clone());
        }
        let partition = self.records.linked_in(token).min()?;
        let linked = self.records.linked(Key::new(partition, token))?;
        Some(self.namespaces.subject(linked)?.identifier_type)
    }

    /// Converts a subject token to an identifier.
    ///
    /// If the token is already linked, the result has the stored identifier type instead of the
    /// type that the caller supplied. Returns `None` if the token is not linked and the namespace
    /// does not allow linking for the supplied type.
    pub fn identifier(&self, namespace: NamespaceId, subject: &SubjectToken) -> Option<Identifier> {
        let key = Key::new(namespace, subject.token);
        let linked =
            self.records.link(&key).map(|link| Identifier { key, type_number: link.type_number });
        linked.or_else(|| self.namespaces.identifier(namespace, subject))
    }
}

impl Records {
    /// Returns all identifiers in the ring of `one`, starting with `one`.
    pub fn person(&self, one: Identifier) -> Person {
        let mut person = Person::from([one]);
        let mut last = self.link(&one.key);
        while let Some(link) = last {
            let key = link.next(&one.key);
            last = self.link(&key);
            match last {
                Some(next) if key != one.key && person.len() < limits::MAX_LINKED_TOKENS => {
                    let type_number = next.type_number;
                    person.push(Identifier { key, type_number });
                }
                _ => break,
            }
        }
        person
    }

    /// Returns the identifier that is linked under `key`.
    pub fn linked(&self, key: Key) -> Option<Identifier> {
        let type_number = self.link(&key)?.type_number;
        Some(Identifier { key, type_number })
    }

    /// Links the identifiers in this order. The caller must also update the rest of their rings.
    pub fn set_ring(&mut self, ring: &[Identifier]) {
        for (one, next) in ring.iter().zip(ring.iter().cycle().skip(1)) {
            let link = (ring.len() > 1).then(|| Link::to(&next.key, one.type_number));
            if self.link(&one.key) != link.as_ref() {
                self.set_link(one.key, link);
            }
        }
    }

    /// Returns the rings that contain any of the keys.
    pub fn rings(&self, keys: impl IntoIterator<Item = Key>) -> Vec<Person> {
        let mut rings: Vec<Person> = Vec::new();
        for one in keys.into_iter().filter_map(|key| self.linked(key)) {
            if !rings.iter().flatten().any(|member| member.key == one.key) {
                rings.push(self.person(one));
            }
        }
        rings
    }

    /// Removes an identifier from its ring.
    pub fn unlink(&mut self, one: Identifier) {
        let person = self.person(one);
        let Some(predecessor) = person[1..].last().copied() else {
            return;
        };
        let successor = self.successor(one);
        self.set_link(one.key, None);
        let alone = successor == predecessor.key;
        self.set_link(
            predecessor.key,
            (!alone).then(|| Link::to(&successor, predecessor.type_number)),
        );
    }

    pub fn successor(&self, one: Identifier) -> Key {
        let link = self.link(&one.key);
        link.map_or(one.key, |link| link.next(&one.key))
    }

    pub fn link_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let rows = self.links().map(|(key, link)| link.row(&key));
        batches(rows, |_| LINK_BYTES).map(|links| UsageSection {
            links: links.into_flattened().into(),
            ..UsageSection::default()
        })
    }
}

impl State {
    /// Restores links from a snapshot. Missing links are detected later by the state hash.
    pub fn restore_links(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<LINK_BYTES>();
        let links: Vec<_> = rows.iter().map(Link::from_row).collect();
        let is_known = |(key, link): &(Key, Link)| {
            self.namespaces.name(key.namespace()).is_some()
                && self.namespaces.type_of(link.type_number & !ALIAS_FLAG).is_some()
        };
        if !(links.iter().all(is_known) && self.records.insert_links(&links)) {
            return Err(DecodeError::Damaged(
                "an identifier link is a duplicate, or has an unknown namespace or identifier type",
            ));
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Damaged("an identifier link row is truncated"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::*;
    use crate::state::preferences::legacy::links::{Linkability, PersonCache};

    fn identifier(n: u8) -> Identifier {
        let token = Token { generation: 1, bytes: [n; 16] };
        Identifier { key: Key::new(NamespaceId(0), token), type_number: n % 3 }
    }

    fn person(records: &Records, n: u8) -> Vec<u8> {
        let person = records.person(identifier(n));
        assert!(person.iter().all(|member| member.type_number == member.key.token().bytes[0] % 3));
        let mut numbers: Vec<u8> =
            person.iter().map(|member| member.key.token().bytes[0]).collect();
        numbers.sort_unstable();
        numbers
    }

    #[test]
    fn link_entry_is_37_bytes() {
        assert_eq!(size_of::<(Key, Link)>(), 37);
    }

    #[test]
    fn rings_merge_on_link_and_shrink_on_unlink() {
        let mut records = Records::default();
        let empty_sum = records.sum();
        records.join(identifier(1), identifier(2));
        records.join(identifier(3), identifier(4));
        assert_eq!(person(&records, 2), [1, 2]);
        records.join(identifier(2), identifier(3));
        for n in 1..=4 {
            assert_eq!(person(&records, n), [1, 2, 3, 4]);
        }
        records.unlink(identifier(3));
        assert_eq!((person(&records, 3), person(&records, 1)), (vec![3], vec![1, 2, 4]));
        records.unlink(identifier(1));
        records.unlink(identifier(2));
        assert_eq!(person(&records, 4), [4]);
        assert_eq!(records.links().count(), 0);
        assert_eq!(records.sum(), empty_sum, "removing all links must restore the hash");
    }

    #[test]
    fn cache_agrees_with_a_search_from_every_identifier() {
        let mut harness = StateHarness::new();
        let lists = ["a", "b"].map(|name| crate::ListName::parse(name).unwrap());
        for list in &lists {
            let row = crate::ImportRow::OptOut {
                tokens: vec![subject(200)],
                purposes: names(&["sale"]),
                expressed_at: None,
                children: Vec::new(),
                is_bounce: false,
            };
            let append = crate::Body::AppendRows(crate::AppendRows {
                namespace: Namespace::default_namespace(),
                list: list.clone(),
                rows: vec![row],
                keep_times: false,
            });
            harness.send(append).unwrap();
        }
        let state = &mut harness.state;
        let home = state.namespaces.id(&Namespace::default_namespace()).unwrap();
        let [a, b] = lists.map(|list| state.namespaces.list(home, &list).unwrap());
        let retyped = |n| Identifier { type_number: ALIAS_FLAG, ..identifier(n) };
        // A chain through both lists, a token with two types, and a chain above the limit.
        let chain = |n: u8| (identifier(n), identifier(n + 1), [a, b][usize::from(n % 2)]);
        let links = (1..5).chain([10]).chain(20..100).map(chain);
        for (one, other, list) in links.chain([(retyped(11), identifier(12), b)]) {
            state.records.join(one.in_partition(list), other.in_partition(list));
        }
        let mut cache = PersonCache::default();
        for one in (1..100).flat_map(|n| [identifier(n), retyped(n)]) {
            for one in [home, a].map(|partition| one.in_partition(partition)) {
                let (cached, found) = (cache.get(state, one), state.person(one));
                assert_eq!(cached.len(), found.len(), "{one:?}");
                assert!(found.iter().all(|member| cached.contains(member)));
            }
        }
        assert!(cache.0.iter().any(|person| person.is_symmetric));
    }

    #[test]
    fn person_is_limited_to_sixteen_identifiers() {
        let mut state = StateHarness::new().state;
        for n in 2..=16 {
            assert_eq!(
                state.linkability(identifier(1), identifier(n), &mut PersonCache::default()),
                Linkability::Linkable
            );
            state.records.join(identifier(1), identifier(n));
        }
        assert_eq!(
            state.linkability(identifier(1), identifier(9), &mut PersonCache::default()),
            Linkability::AlreadyLinked
        );
        assert_eq!(
            state.linkability(identifier(1), identifier(17), &mut PersonCache::default()),
            Linkability::TooMany
        );
        let alias = |n| Identifier { type_number: ALIAS_FLAG, ..identifier(n) };
        // Alternate tokens do not count toward the limit of 16 identifiers.
        for n in 17..=64 {
            assert_eq!(
                state.linkability(identifier(1), alias(n), &mut PersonCache::default()),
                Linkability::Linkable,
                "{n}"
            );
            state.records.join(identifier(1), alias(n));
        }
        assert_eq!(
            state.linkability(identifier(5), alias(65), &mut PersonCache::default()),
            Linkability::TooMany
        );
        assert_eq!(state.records.person(identifier(9)).len(), 64);
    }
}
