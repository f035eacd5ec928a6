//! Settles the inherited opt-outs after a removal of links or statements.

use crate::state::preferences::Key;
use crate::state::preferences::legacy::copies::old_copies::LegacyCopy;
use crate::state::preferences::legacy::copies::sources::Inheritance;
use crate::state::preferences::lists::link_rows::LinkRows;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::person::Subject;
use crate::state::preferences::people::unlink::split;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Derivation, Event, EventId, Feature, IdentifierType, Mark, Rejection, Reply, SubjectToken,
    TokenRole, Unlink,
};

/// The situation before links or statements are removed.
pub struct BeforeRemoval {
    pub graph: Graph,
    /// The rows behind the links in lists. The links of those that the caller drops are removed.
    pub rows: Vec<LinkRows>,
    inheritances: Vec<Inheritance>,
    legacy_copies: Vec<LegacyCopy>,
    first_event: usize,
}

impl Apply<'_> {
    /// Removes the links of members in a namespace and its children.
    pub(crate) fn unlink_members(
        &mut self,
        graph: &Graph,
        within: NamespaceId,
        members: &[usize],
        derivation: Option<Derivation>,
    ) -> Result<(), Rejection> {
        for &id in &graph.namespaces {
            let state = &*self.state;
            let subjects = members.iter().flat_map(|at| graph.members[*at].subjects(state, id));
            let mut tokens: Vec<_> = subjects.map(|one| one.without_parent()).collect();
            let detaches =
                |one: &SubjectToken| derivation.is_none() && state.unlink_detaches(id, one);
            tokens.retain(|one| !state.link_partitions(id, one.token).is_empty() || detaches(one));
            let keys = tokens.iter().flat_map(|one| {
                state.link_partitions(id, one.token).into_iter().map(|id| Key::new(id, one.token))
            });
            let changes = |ring| derivation.is_none() || !split(ring, &tokens).1.is_empty();
            if state.is_within(id, within)
                && (state.records.rings(keys).into_iter().any(changes)
                    || tokens.iter().any(detaches))
            {
                self.record_unlinked(id, tokens, derivation, None)?;
            }
        }
        Ok(())
    }

    /// Runs before links or statements of a graph's members are removed.
    pub fn begin_removal(&mut self, graph: Graph) -> Result<BeforeRemoval, Rejection> {
        let graph = graph.with_devices(self.state);
        self.keep_orphans(&graph)?;
        let state = &*self.state;
        Ok(BeforeRemoval {
            rows: graph
                .rings
                .iter()
                .filter(|ring| ring.members.iter().all(|at| *at < graph.heirs().len()))
                .filter_map(|ring| state.link_rows(&ring.identifiers))
                .collect(),
            inheritances: graph.inheritances(state),
            legacy_copies: state.legacy_copies(&graph),
            first_event: self.events.len(),
            graph,
        })
    }

    /// Ends the opt-outs that have lost their source with the event `removed_by`, or keeps them if
    /// there is no such event.
    pub fn finish_removal(
        &mut self,
        before: BeforeRemoval,
        removed_by: Option<EventId>,
    ) -> Result<(), Rejection> {
        for rows in before.rows {
            self.regroup(&rows, removed_by)?;
        }
        let graph = before.graph.again(self.state);
        match removed_by {
            Some(event) => self.release_legacy_copies(&before.legacy_copies, event)?,
            None => self.keep_lost(&before.inheritances, &graph)?,
        }
        let changes = self.state.derive(&graph, removed_by);
        self.record_derived(changes, Some(Derivation::Inherited), None)?;
        self.update_decisions(before.first_event);
        Ok(())
    }
}
impl Apply<'_> {
    pub fn unlink_with_copies(&mut self, unlink: &Unlink, event: Event) -> Reply {
        if !self.state.supports(Feature::Inheritance) {
            return self.legacy_unlink(unlink, event);
        }
        let id = self.state.namespaces.id(&unlink.namespace)?;
        let removed_by = (!unlink.keep_opt_outs).then_some(event.id);
        if let Some(mark) = unlink.mark {
            let reply = self.record_and_reply(Some(event))?;
            self.unlink_marked(id, &unlink.tokens, mark, removed_by)?;
            return Ok(reply);
        }
        let removal = self.begin_removal(Graph::unshared(self.state, id, &unlink.tokens, &[]))?;
        let derivation = event.derivation;
        let reply =
            self.record_and_reply(Some(Event { revision: self.state.revision + 1, ..event }))?;
        self.unlink_members(&removal.graph, id, &removal.graph.named, derivation)?;
        if unlink.together {
            // They may have been linked only through the others.
            let tokens: Vec<_> = unlink.tokens.iter().map(SubjectToken::without_parent).collect();
            self.record_links(&Subject::new(id, &tokens))?;
        }
        self.finish_removal(removal, removed_by)?;
        if !unlink.shared.is_empty() {
            let marked = self.mark_event(&unlink.namespace, &unlink.shared, Mark::Shared);
            self.record(Event { id: self.derived_id(), ..marked })?;
            // An address may have been mistyped, so it stays with the person who has it now.
            let mut numbers = unlink.shared.clone();
            numbers.retain(|one| one.identifier_type == IdentifierType::PHONE);
            self.unlink_marked(id, &numbers, Mark::Shared, removed_by)?;
        }
        Ok(reply)
    }
}
impl State {
    pub fn separates_ring(&self, id: NamespaceId, unlink: &Unlink) -> Result<bool, Rejection> {
        let graph = Graph::unshared(self, id, &unlink.tokens, &[]);
        let detaches = |within: &NamespaceId| {
            let mut named =
                graph.named.iter().flat_map(|at| graph.members[*at].subjects(self, *within));
            self.is_within(*within, id) && named.any(|one| self.unlink_detaches(*within, &one))
        };
        let has_own_link = graph.rings.iter().any(|ring| {
            self.is_within(ring.identifiers[0].key.namespace(), id)
                && ring.members.iter().any(|at| graph.named.contains(at))
        }) || !unlink.together && graph.namespaces.iter().any(detaches);
        let person = graph.linked_to(self, None, &graph.named[..1]);
        let mut named = unlink.tokens.iter().zip(&graph.named);
        let why = if !has_own_link && self.namespaces.parent(id).is_some() {
            "this namespace has not linked the identifiers; if a related namespace has, unlink \
             them in the parent"
        } else if unlink.together
            && named.any(|(one, at)| one.role == TokenRole::Primary && !person.contains(at))
        {
            "only identifiers that are linked to each other can stay together"
        } else {
            return Ok(has_own_link);
        };
        Err(Rejection::LinkInvalid { why })
    }
}
