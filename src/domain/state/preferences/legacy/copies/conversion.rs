//! Prepares a state for feature level 20, at which no rule reads a copy. Each copy without a source
//! first becomes a statement.

use super::sources::newest;
use crate::state::preferences::people::derived::{Derived, Source};
use crate::state::preferences::store::record::StatementKind;
use crate::state::preferences::{Key, Statement, people::graph::Graph};
use crate::state::{NamespaceId, State, apply::Apply};
use crate::{Derivation, Feature, IdentifierType, Rejection, SubjectToken, limits};

impl State {
    /// Returns whether a raise to `level` needs the conversion.
    pub fn converts_for(&self, level: u32) -> bool {
        (self.feature_level() + 1..=level).contains(&Feature::LatestWish.level())
    }

    /// Returns whether a raise to feature level 20 has begun, and needs further batches.
    #[cfg(test)]
    pub fn is_converting(&self) -> bool {
        self.converted_shards > 0
    }

    /// Returns the other ends of the rings and attachments that a namespace has for a token.
    #[cfg(test)]
    pub fn earlier_links(
        &self,
        namespace: &crate::Namespace,
        token: crate::Token,
    ) -> Vec<crate::Token> {
        let (records, id) = (&self.records, self.namespaces.id(namespace).ok());
        let is_own = |key: &Key| Some(self.namespaces.owner(key.namespace())) == id;
        let keys = records.linked_in(token).map(|partition| Key::new(partition, token));
        let rings = keys.filter(is_own).filter_map(|key| records.linked(key));
        let members = rings.flat_map(|one| records.person(one)).map(|one| one.key.token());
        let attached = records.attachments(token).filter(|(key, _)| is_own(key));
        let attached =
            attached.flat_map(|(key, ends)| ends.iter().map(move |end| end.subject(key).token));
        members.chain(attached).filter(|other| *other != token).collect()
    }

    /// Returns the copies in a graph that no statement supports. Unlike [`Self::orphans`], this
    /// does not count a copy from before feature level 17 as a statement.
    fn unsupported_copies(&self, graph: &Graph) -> Derived {
        let statements = |at: usize| {
            let mut all = graph.members[at].records(self);
            for (_, record) in all.iter_mut().filter(|(_, record)| record.kind().is_linked()) {
                *record = record.with_kind(StatementKind::Inherited);
            }

            all
        };
        let mut changes = Derived::default();
        for person in graph.inheritances_from(self, &statements) {
            let sources = newest(&person.sources);
            for heir in &person.heirs {
                for copy in self.all_copies(person.namespace, heir) {
                    if sources.get(&copy.topic).is_none_or(|source| source.time() < copy.time()) {
                        changes.set(self, person.namespace, heir, &copy);
                    }
                }
            }
        }
        changes
    }

    fn all_copies(&self, id: NamespaceId, heir: &SubjectToken) -> Vec<Source> {
        let mut copies = Vec::new();
        for (partition, records) in self.records_by_partition(id, heir.token) {
            let key = Key::new(partition, heir.token);
            let own = records.iter().filter(|record| record.is_notice());
            copies.extend(own.map(|record| Source::new(self, key, *record)));
        }
        copies.sort_unstable_by(|one, other| {
            (&one.topic, one.time()).cmp(&(&other.topic, other.time()))
        });
        copies
    }
}

impl Apply<'_> {
    /// Converts the next shards, and returns whether they were the last.
    pub fn convert_copies(&mut self) -> Result<bool, Rejection> {
        let mut work = 0;
        while let Some(keys) = self.state.records.keys_in_shard(self.state.converted_shards) {
            if work >= limits::CONVERSION_WORK {
                return Ok(false);
            }
            work += keys.len();
            for key in keys {
                let state = &*self.state;
                if state.records.get(&key).iter().any(Statement::is_notice) {
                    // Only links store a token's type.
                    let untyped = || SubjectToken::new(IdentifierType::NONE, key.token());
                    let token =
                        [state.records.attached_device(key.token()).unwrap_or_else(untyped)];
                    let id = state.namespaces.owner(key.namespace());
                    let graph = Graph::new(state, id, &token, &[]).with_devices(state);
                    work += limits::CONVERSION_WORK_PER_COPY;
                    self.record_derived(
                        state.unsupported_copies(&graph),
                        Some(Derivation::Kept),
                        None,
                    )?;
                }
            }
            self.state.converted_shards += 1;
        }
        self.state.converted_shards = 0;
        Ok(true)
    }
}
