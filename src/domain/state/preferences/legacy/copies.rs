//! Ends the copies from before feature level 17 at later levels. They do not record their source,
//! so any statement of a linked identifier for the same purpose counts as one.

use crate::state::preferences::people::{
    derived::Derived, graph::Graph, links::Identifier, sources::Source,
};
use crate::state::{State, apply::Apply};
use crate::{EventId, Rejection, SubjectToken};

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
