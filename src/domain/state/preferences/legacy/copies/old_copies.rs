//! Handles the copied opt-outs that feature levels below 17 left behind. A copy does not record its
//! source, so any statement of a linked identifier for the same purpose counts as one.

use crate::state::preferences::people::derived::Derived;
use crate::state::preferences::people::derived::Source;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::links::Identifier;
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{EventId, Rejection, SubjectToken, Token};

pub struct LegacyCopy {
    holder: Identifier,
    subject: SubjectToken,
    copy: Source,
}

impl State {
    /// Returns the copies in a graph that have a source.
    pub fn legacy_copies(&self, graph: &Graph) -> Vec<LegacyCopy> {
        let copies = graph.members.iter().flat_map(|member| {
            let records =
                member.records(self).into_iter().filter(|(_, record)| record.kind().is_linked());
            records.filter_map(|(key, record)| {
                Some(LegacyCopy {
                    holder: Identifier { key, type_number: member.type_number? },
                    subject: SubjectToken { token: key.token(), ..member.subject.clone() },
                    copy: Source::new(self, key, record),
                })
            })
        });
        copies.filter(|copy| self.has_source(copy)).collect()
    }

    /// Turns the copies that `others` received from an erased token into their own opt-outs.
    pub fn adopt_legacy_copies(&mut self, id: NamespaceId, token: Token, others: &[Identifier]) {
        let mut adopted = Vec::new();
        for other in others {
            let linked = self.linked_to(id, other.key.token());
            let person: Vec<Token> = linked.iter().map(|one| one.key.token()).collect();
            // The source of a copy may also have been linked only through the erased token.
            let before = others.iter().map(|one| one.key.token()).chain([token]);
            let separated: Vec<Token> = before.filter(|one| !person.contains(one)).collect();
            for (partition, records) in self.records_by_partition(id, other.key.token()) {
                let is_source = |source: Token, copy: &Statement| {
                    let records = self.records.get(&Key::new(partition, source));
                    let record = records.selected(copy.selector());
                    record.is_some_and(|record| !record.kind().is_linked())
                };
                let loses_source = |copy: &&Statement| {
                    separated.iter().any(|source| is_source(*source, copy))
                        || !person.iter().any(|source| is_source(*source, copy))
                };
                let copies = records.iter().filter(|record| record.kind().is_linked());
                let key = other.in_partition(partition).key;
                adopted.extend(copies.filter(loses_source).map(|copy| (key, copy.into_direct())));
            }
        }
        for (key, record) in adopted {
            self.records.put(key, record);
        }
    }

    fn has_source(&self, LegacyCopy { holder, copy, .. }: &LegacyCopy) -> bool {
        self.person(*holder).iter().any(|other| {
            let record = self.records.get(&other.key).selected(copy.record.selector());
            record.is_some_and(|record| !record.kind().is_linked())
        })
    }
}

impl Apply<'_> {
    /// Removes those of the copies that have lost their source.
    pub fn release_legacy_copies(
        &mut self,
        copies: &[LegacyCopy],
        follows: EventId,
    ) -> Result<(), Rejection> {
        let mut changes = Derived::default();
        for one in copies.iter().filter(|copy| !self.state.has_source(copy)) {
            let id = self.state.namespaces.owner(one.holder.key.namespace());
            changes.remove(id, &self.state.extended(id, one.subject.clone()), &one.copy, follows);
        }
        self.record_derived(changes, None, None)
    }
}
