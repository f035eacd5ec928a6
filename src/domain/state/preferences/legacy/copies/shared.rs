//! Unlinks a marked identifier, and determines the opt-outs that it keeps.

use super::sources::Inheritance;
use crate::state::preferences::people::derived::Source;
use crate::state::preferences::people::derived::Topic;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::Key;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{EventId, IdentifierType, Mark, Rejection, SubjectToken, registry::PurposeId};

impl State {
    /// Returns the purposes that together cover `purpose`, without those that a type other than
    /// `own` decides.
    fn without_other_types(&self, purpose: PurposeId, own: &IdentifierType) -> Vec<PurposeId> {
        let registry = &*self.registry;
        let is_other = |id| registry.deciding_type(id).is_some_and(|name| name != own);
        if is_other(purpose) {
            return Vec::new();
        }
        if !registry.ids().any(|id| registry.is_descendant(id, purpose) && is_other(id)) {
            return vec![purpose];
        }
        let children = registry.ids().filter(|id| {
            registry.path(*id).nth(1) == Some(purpose)
                && registry.purpose(*id).is_some_and(|child| !child.essential)
        });
        children.flat_map(|child| self.without_other_types(child, own)).collect()
    }

    /// Returns what the named members of a graph keep of their inheritance once they are shared.
    fn kept_by_shared(&self, graph: &Graph) -> Vec<Inheritance> {
        let mut kept = Vec::new();
        for Inheritance { namespace, heirs, mut sources } in graph.inheritances(self) {
            let named = graph.named.iter().map(|at| &graph.members[*at]);
            let named: Vec<_> = named.flat_map(|member| member.subjects(self, namespace)).collect();
            sources.retain(|source| named.iter().all(|one| one.token != source.key.token()));
            for heir in named.into_iter().filter(|one| heirs.contains(one)) {
                let parts =
                    sources.iter().flat_map(|source| self.kept_parts(namespace, &heir, source));
                let sources = parts.collect();
                kept.push(Inheritance { namespace, heirs: vec![heir], sources });
            }
        }
        kept
    }

    /// Divides an opt-out into the parts that a shared identifier keeps.
    fn kept_parts(&self, id: NamespaceId, heir: &SubjectToken, source: &Source) -> Vec<Source> {
        let own = self.records.get(&Key::new(id, heir.token));
        let whole = source.topic.purpose;
        // An opt-in that has revoked the whole would not revoke a more specific part.
        let is_revoked = |part: PurposeId| {
            let mut between = self
                .registry
                .path(part)
                .filter(|step| *step == whole || self.registry.is_descendant(*step, whole));
            between.any(|step| own.at(step).is_some_and(|own| own.outranks(&source.record)))
        };
        let parts = self.without_other_types(whole, &heir.identifier_type).into_iter();
        let with_purpose =
            |purpose| Source { topic: Topic { purpose, ..source.topic.clone() }, ..source.clone() };
        parts.filter(|part| !is_revoked(*part)).map(with_purpose).collect()
    }
}

impl Apply<'_> {
    /// Unlinks identifiers that have just been marked. For `removed_by`, see
    /// [`Self::finish_removal`].
    pub(crate) fn unlink_marked(
        &mut self,
        id: NamespaceId,
        tokens: &[SubjectToken],
        mark: Mark,
        removed_by: Option<EventId>,
    ) -> Result<(), Rejection> {
        if tokens.is_empty() || mark == Mark::Personal {
            return Ok(());
        }
        let removal = self.begin_removal(Graph::unshared(self.state, id, tokens, &[]))?;
        let kept = match mark {
            Mark::Shared => self.state.kept_by_shared(&removal.graph),
            Mark::Personal | Mark::Placeholder => Vec::new(),
        };
        self.unlink_members(&removal.graph, id, &removal.graph.named, None)?;
        self.keep_lost(&kept, &removal.graph.again(self.state))?;
        self.finish_removal(removal, removed_by)
    }
}
