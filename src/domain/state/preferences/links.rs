//! Which identifiers are one person's: each names the next of them and the last one the first, in a ring.

use refrain_proto::persisted::UsageSection;

use super::super::State;
use super::super::registry::{LINKED_TYPES, NamespaceId, Namespaces};
use super::super::snapshot::batches;
use super::link_row::{LINK_BYTES, Link};
use super::record::Key;
use super::records::Records;
use crate::{
    encoding::DecodeError,
    event::Event,
    limits,
    names::Namespace,
    token::{Role, SubjectToken},
};

/// The identifiers that an event from before they were linked named together, where there are two or more.
pub fn named_together(event: &Event) -> Option<(Namespace, Vec<SubjectToken>)> {
    let namespace = event.namespace.clone().filter(|it| !it.is_probe())?;
    let named = event.tokens.iter().map(|it| &it.subject);
    let linked = named.filter(|it| LINKED_TYPES.contains(&it.identifier_type.as_str()));
    let linked: Vec<SubjectToken> = linked.cloned().collect();
    (linked.len() > 1).then_some((namespace, linked))
}

/// Set in the number of a type for another token of an identifier. There are far fewer types.
const ALSO: u8 = 0x80;

/// An identifier of a person: a token, and the number of its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identifier {
    pub key: Key,
    kind: u8,
}

/// What becomes of two identifiers that are named together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Joins {
    /// They were one person's before.
    Already,
    Now,
    /// The person would have too many: it is no person, but an address that many share.
    TooMany,
}

impl Namespaces {
    /// An identifier; none where those of its type are not linked.
    pub fn identifier(&self, namespace: NamespaceId, subject: &SubjectToken) -> Option<Identifier> {
        let also = if subject.role == Role::Named { 0 } else { ALSO };
        Some(Identifier {
            key: Key::new(namespace, subject.token),
            kind: self.linked_type(namespace, &subject.identifier_type)? | also,
        })
    }

    pub fn subject(&self, one: Identifier) -> Option<SubjectToken> {
        Some(SubjectToken {
            role: one.role(),
            ..SubjectToken::new(self.type_of(one.kind & !ALSO)?, one.key.token())
        })
    }
}

impl Identifier {
    /// The same where a list keeps its records, or the namespace its own.
    #[must_use]
    pub fn within(self, place: NamespaceId) -> Self {
        Self {
            key: Key::new(place, self.key.token()),
            ..self
        }
    }

    fn role(&self) -> Role {
        if self.kind & ALSO == 0 {
            Role::Named
        } else {
            Role::Also
        }
    }
}

impl State {
    /// All identifiers of a person, the one that is named first: as the person's own words link them, and as lists do.
    pub fn person(&self, one: Identifier) -> Vec<Identifier> {
        let here = one.key.namespace();
        let places: Vec<NamespaceId> = self.namespaces.places(here).collect();
        if places.len() == 1 {
            return self.records.person(one);
        }
        let mut person = vec![one];
        let mut looked_at = 0;
        while let Some(next) = person.get(looked_at).copied() {
            looked_at += 1;
            for place in &places {
                for other in self.records.person(next.within(*place)) {
                    let other = other.within(here);
                    if !person.contains(&other) && person.len() < limits::LINKED {
                        person.push(other);
                    }
                }
            }
        }
        person
    }

    /// What would become of two identifiers if they were linked, by the person's own words or by a list. What a list links may end with it, so
    /// that it makes no link of her own needless.
    pub fn joins(&self, one: Identifier, other: Identifier) -> Joins {
        let here = one.key.namespace();
        let own = [self.namespaces.owner(here), here];
        let mut linked = own
            .iter()
            .flat_map(|it| self.records.person(one.within(*it)));
        if linked.any(|it| it.key.token() == other.key.token()) {
            return Joins::Already;
        }
        let mut person = self.person(one);
        if !person.iter().any(|it| it.key == other.key) {
            person.extend(self.person(other));
        }
        let identifiers = person.iter().filter(|it| it.role() == Role::Named);
        if identifiers.count() > limits::IDENTIFIERS || person.len() > limits::LINKED {
            Joins::TooMany
        } else {
            Joins::Now
        }
    }

    /// An identifier as it is linked, whatever type a caller gives its token; else by that type. None where it is of a type that is not
    /// linked.
    pub fn identifier(&self, namespace: NamespaceId, subject: &SubjectToken) -> Option<Identifier> {
        let key = Key::new(namespace, subject.token);
        let linked = self.records.link(&key).map(|link| link.kind);
        let linked = linked.map(|kind| Identifier { key, kind });
        linked.or_else(|| self.namespaces.identifier(namespace, subject))
    }
}

impl Records {
    /// All identifiers of a person, the one that is named first.
    pub fn person(&self, one: Identifier) -> Vec<Identifier> {
        let mut person = vec![one];
        let mut last = self.link(&one.key);
        while let Some(link) = last {
            let key = link.next(one.key.namespace());
            last = self.link(&key);
            match last {
                Some(next) if key != one.key && person.len() < limits::LINKED => {
                    let kind = next.kind;
                    person.push(Identifier { key, kind });
                }
                _ => break,
            }
        }
        person
    }

    /// Links two identifiers of two rings, and so all of both.
    pub fn join(&mut self, one: Identifier, other: Identifier) {
        // Two rings become one where two places in them change what comes next.
        let (after_one, after_other) = (self.after(one), self.after(other));
        self.set_link(one.key, Some(Link::to(&after_other, one.kind)));
        self.set_link(other.key, Some(Link::to(&after_one, other.kind)));
    }

    /// Takes an identifier away from the others of its person.
    pub fn leave(&mut self, one: Identifier) {
        let person = self.person(one);
        let Some(before) = person[1..].last().copied() else {
            return;
        };
        let after = self.after(one);
        self.set_link(one.key, None);
        let alone = after == before.key;
        self.set_link(before.key, (!alone).then(|| Link::to(&after, before.kind)));
    }

    fn after(&self, one: Identifier) -> Key {
        let link = self.link(&one.key);
        link.map_or(one.key, |link| link.next(one.key.namespace()))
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
    /// Takes links back. That none is missing, the state's hash confirms.
    pub fn restore_links(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<LINK_BYTES>();
        for row in rows {
            let (key, link) = Link::from_row(row);
            let fits = self.namespaces.name(key.namespace()).is_some()
                && self.namespaces.type_of(link.kind & !ALSO).is_some()
                && self.records.link(&key).is_none();
            if !fits {
                return Err(DecodeError::Damaged("a link that does not fit"));
            }
            self.records.set_link(key, Some(link));
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Damaged("a link is cut short"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{fixtures::*, token::Token};

    fn identifier(n: u8) -> Identifier {
        let token = Token {
            generation: 1,
            bytes: [n; 16],
        };
        Identifier {
            key: Key::new(NamespaceId(0), token),
            kind: n % 3,
        }
    }

    fn person(records: &Records, n: u8) -> Vec<u8> {
        let person = records.person(identifier(n));
        assert!(
            person
                .iter()
                .all(|it| it.kind == it.key.token().bytes[0] % 3)
        );
        let mut numbers: Vec<u8> = person.iter().map(|it| it.key.token().bytes[0]).collect();
        numbers.sort_unstable();
        numbers
    }

    #[test]
    fn a_link_takes_little() {
        assert_eq!(size_of::<(Key, Link)>(), 40);
    }

    #[test]
    fn all_that_were_linked_are_one_person_until_one_leaves() {
        let mut records = Records::default();
        let nothing = records.sum();
        records.join(identifier(1), identifier(2));
        records.join(identifier(3), identifier(4));
        assert_eq!(person(&records, 2), [1, 2]);
        records.join(identifier(2), identifier(3));
        for n in 1..=4 {
            assert_eq!(person(&records, n), [1, 2, 3, 4]);
        }
        records.leave(identifier(3));
        assert_eq!(
            (person(&records, 3), person(&records, 1)),
            (vec![3], vec![1, 2, 4])
        );
        records.leave(identifier(1));
        records.leave(identifier(2));
        assert_eq!(person(&records, 4), [4]);
        assert_eq!(records.links().count(), 0);
        assert_eq!(records.sum(), nothing, "the hash forgets them too");
    }

    #[test]
    fn what_more_than_sixteen_share_is_no_person() {
        let mut state = Driven::new().state;
        for n in 2..=16 {
            assert_eq!(state.joins(identifier(1), identifier(n)), Joins::Now);
            state.records.join(identifier(1), identifier(n));
        }
        assert_eq!(state.joins(identifier(1), identifier(9)), Joins::Already);
        assert_eq!(state.joins(identifier(1), identifier(17)), Joins::TooMany);
        let also = |n| Identifier {
            kind: ALSO,
            ..identifier(n)
        };
        // Another token of an identifier is no further one.
        for n in 17..=64 {
            assert_eq!(state.joins(identifier(1), also(n)), Joins::Now, "{n}");
            state.records.join(identifier(1), also(n));
        }
        assert_eq!(state.joins(identifier(5), also(65)), Joins::TooMany);
        assert_eq!(state.records.person(identifier(9)).len(), 64);
    }
}
