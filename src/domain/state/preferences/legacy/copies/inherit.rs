//! Keeps the stored inherited opt-outs equal to those that [`super::sources`] determines.
//!
//! They are stored so that checks, gates and watchers never follow links. Only a removal can end
//! one. Every change first turns those that have lost their source in another way into statements.

use hashbrown::{HashMap, HashSet};

use super::sources::Inheritance;
use super::sources::newest;
use crate::state::preferences::people::derived::Derived;
use crate::state::preferences::people::derived::Source;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::person::Subject;
use crate::state::preferences::store::record::{Key, Layer, Statement, StatementKind};
use crate::state::preferences::write::change::SubjectChange;
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{Derivation, EventId, Rejection, SubjectToken};

impl State {
    /// Plans the changes to the inherited opt-outs of a graph. They end or become older only if
    /// `removed_by` is given.
    pub(crate) fn derive(&mut self, graph: &Graph, removed_by: Option<EventId>) -> Derived {
        let mut changes = Derived::default();
        let removed_by = if graph.is_truncated { None } else { removed_by };
        for Inheritance { namespace: id, heirs, sources } in graph.inheritances(self) {
            let newest = newest(&sources);
            for heir in &heirs {
                let mut outdated = Vec::new();
                if let Some(removed_by) = removed_by {
                    outdated = self.copies(id, heir.token);
                    outdated.retain(|copy| {
                        newest.get(&copy.topic).is_none_or(|source| source.time() < copy.time())
                    });
                    for copy in &outdated {
                        let source = newest.get(&copy.topic);
                        let ends = |source: &&Source| {
                            self.has_revoked(id, heir, source)
                                || self.is_forgotten_since(id, heir.token, source.time())
                        };
                        if source.is_none_or(ends) {
                            changes.remove(id, heir, copy, removed_by);
                        }
                    }
                }
                for source in newest.values() {
                    if outdated.iter().any(|copy| copy.topic == source.topic)
                        || self.needs_event(id, heir, source)
                    {
                        changes.set(self, id, heir, source);
                    }
                }
            }
        }
        changes
    }

    /// Returns the inherited opt-outs that have no source, with their holders.
    pub fn orphans(&self, graph: &Graph) -> Vec<(NamespaceId, SubjectToken, Source)> {
        let mut orphans = Vec::new();
        for person in graph.inheritances(self) {
            let newest = newest(&person.sources);
            for heir in &person.heirs {
                for copy in self.copies(person.namespace, heir.token) {
                    let source = newest.get(&copy.topic);
                    if source.is_none_or(|source| source.time() < copy.time()) {
                        orphans.push((person.namespace, heir.clone(), copy));
                    }
                }
            }
        }
        orphans
    }

    /// Returns the inheritances that the next write derives. That write first turns orphans into
    /// statements, which then spread like any other.
    pub fn due_inheritances(&self, graph: &Graph) -> Vec<Inheritance> {
        let orphans = self.orphans(graph);
        let keep = |(key, record): (Key, Statement)| {
            let mut copies = orphans.iter().map(|(.., copy)| copy);
            let is_orphan =
                copies.any(|copy| copy.key == key && copy.record.selector() == record.selector());
            let kind = match record.kind() {
                StatementKind::Inherited if is_orphan => StatementKind::Kept,
                StatementKind::InheritedSignal if is_orphan => StatementKind::KeptSignal,
                StatementKind::InheritedPart if is_orphan => StatementKind::KeptPart,
                other => other,
            };
            (key, record.with_kind(kind))
        };
        let records = |at: usize| graph.members[at].records(self).into_iter().map(keep).collect();
        graph.inheritances_from(self, &records)
    }

    /// Returns whether an identifier lacks an opt-out. If it lacks only the time of a repeat that
    /// changes no decision, stores that time instead, so that repeats do not fill the journal.
    fn needs_event(&mut self, id: NamespaceId, heir: &SubjectToken, source: &Source) -> bool {
        let own = self.records.get(&Key::new(id, heir.token));
        let purpose = source.topic.purpose;
        // A copy has a later revision, so it would win a tie that its source has lost.
        if own
            .at(purpose)
            .is_some_and(|own| own.outranks(&source.record) && own.stated_at() == source.time())
        {
            return false;
        }
        // A write that named a device has given it the whole opt-out.
        let is_same = |record: &Statement| {
            record.layer() != Layer::Inherited
                && record.opts_out()
                && (record.event_id(), record.purpose())
                    == (source.record.event_id(), source.record.purpose())
                && record.last_stated() >= source.time()
        };
        if source.is_narrowed
            && self
                .records_by_partition(id, heir.token)
                .into_iter()
                .any(|(_, all)| all.iter().any(is_same))
        {
            return false;
        }
        let mut repeated = None;
        for held in self.held(id, heir.token, &source.topic) {
            let is_between = |opt_in: &Statement| {
                opt_in.revokes(&held.record) && !opt_in.outranks(&source.record)
            };
            let broader = self.opt_ins_above(own, &source.topic);
            if own.consents(&self.registry, purpose).chain(broader).any(is_between) {
                continue;
            }
            if held.time() >= source.time() {
                return false;
            }
            if held.record.layer() == Layer::Inherited
                && held.record.stated_at() >= source.record.stated_at()
            {
                repeated = Some(held);
            }
        }
        repeated.is_none_or(|copy| {
            !self.records.repeat_selected(&copy.key, copy.record.selector(), source.time())
        })
    }

    /// Makes an opt-out a statement of an identifier, unless it has a newer one that cannot be
    /// undone.
    fn keep(&self, changes: &mut Derived, id: NamespaceId, heir: &SubjectToken, source: &Source) {
        let is_permanent = |held: &Source| match held.record.layer() {
            Layer::Kept => true,
            Layer::Inherited => false,
            _ => held.topic.list.is_none() && !held.record.kind().is_linked(),
        };
        if !self
            .held(id, heir.token, &source.topic)
            .any(|held| is_permanent(&held) && held.time() >= source.time())
        {
            changes.set(self, id, heir, source);
        }
    }
}

impl Apply<'_> {
    /// Derives the inherited opt-outs after a write, whose events start at index `first`.
    /// `graph` is the result of [`Self::prepare_write`].
    pub fn inherit(
        &mut self,
        subject: &Subject<'_>,
        first: usize,
        graph: Option<Graph>,
    ) -> Result<(), Rejection> {
        if graph.is_none() && !self.state.may_inherit(subject.partition, subject.tokens) {
            return Ok(());
        }
        let id = self.state.namespaces.owner(subject.partition);
        let children = subject
            .children
            .iter()
            .filter_map(|(name, tokens)| Some((self.state.child(id, name)?, &tokens[..])));
        let all: Vec<_> = [(id, subject.tokens)].into_iter().chain(children).collect();
        // The search finds a number's last digits only through a stored pointer.
        for (id, tokens) in
            all.iter().filter(|(_, tokens)| tokens.iter().any(|one| one.suffix.is_some()))
        {
            self.record_pointers(*id, tokens)?;
        }
        if graph.is_some() || self.state.may_reach_opt_out(id, subject.tokens) {
            let graph = graph.unwrap_or_else(|| Graph::of(self.state, subject));
            let changes = self.state.derive(&graph, None);
            let service = subject.service.map(|name| (id, name));
            self.record_derived(changes, Some(Derivation::Inherited), service)?;
        }
        for (id, tokens) in all {
            self.record_pointers(id, tokens)?;
        }
        self.update_decisions(first);
        Ok(())
    }

    /// Gives a change's opt-outs to its [local subjects](State::local_subjects).
    pub fn opt_out_local_numbers(
        &mut self,
        change: &SubjectChange<'_>,
        event: EventId,
    ) -> Result<(), Rejection> {
        if change.children.is_empty() {
            return Ok(());
        }
        let state = &*self.state;
        let mut changes = Derived::default();
        for Subject { partition: id, tokens, .. } in state.local_subjects(&change.subject()) {
            for heir in tokens {
                for (purpose, kind) in change.record_kinds().filter(|(_, kind)| !kind.opts_in()) {
                    let record = Statement::new(
                        purpose,
                        kind,
                        event,
                        0,
                        change
                            .import_time()
                            .or(change.expressed_at.filter(|_| change.is_backdated))
                            .unwrap_or(state.log_time),
                    );
                    let source = Source {
                        from_parent: true,
                        ..Source::new(state, Key::new(id, heir.token), record)
                    };
                    if kind != StatementKind::SignalOptOut
                        || state.held(id, heir.token, &source.topic).next().is_none()
                    {
                        state.keep(&mut changes, id, heir, &source);
                    }
                }
            }
        }
        self.record_derived(
            changes,
            Some(Derivation::Kept),
            Some((change.namespace_id, change.service)),
        )
    }

    /// Keeps the inherited opt-outs that have no source, for example after a change of parent.
    pub fn keep_orphans(&mut self, graph: &Graph) -> Result<(), Rejection> {
        let mut changes = Derived::default();
        for (id, heir, copy) in self.state.orphans(graph) {
            changes.set(self.state, id, &heir, &copy);
        }
        self.record_derived(changes, Some(Derivation::Kept), None)
    }

    /// Keeps the opt-outs that each identifier inherited `before` and does not inherit in `graph`.
    pub(crate) fn keep_lost(
        &mut self,
        before: &[Inheritance],
        graph: &Graph,
    ) -> Result<(), Rejection> {
        let state = &*self.state;
        let mut changes = Derived::default();
        let identity =
            |source: &Source| (source.key, source.topic.purpose.0, source.record.revision());
        // A copy from before feature level 17 does not record its source, so it is lost itself
        // unless a statement has its date.
        let is_copy = |source: &Source| source.record.kind().is_linked();
        let mut remaining = Vec::new();
        let mut persons = HashMap::new();
        for after in graph.inheritances(state) {
            let sources = after.sources.iter().filter(|source| !is_copy(source));
            persons.extend(
                after
                    .heirs
                    .iter()
                    .map(|heir| (Key::new(after.namespace, heir.token), remaining.len())),
            );
            remaining.push(sources.map(identity).collect::<HashSet<_>>());
        }
        for Inheritance { namespace: id, heirs, sources } in before {
            let has_statement = |copy: &Source| {
                sources.iter().any(|one| {
                    !is_copy(one) && one.topic == copy.topic && one.time() == copy.time()
                })
            };
            let sources: Vec<_> =
                sources.iter().filter(|one| !is_copy(one) || !has_statement(one)).collect();
            for heir in heirs {
                let person = persons.get(&Key::new(*id, heir.token));
                let is_lost = |source: &&Source| {
                    person.is_none_or(|at| !remaining[*at].contains(&identity(source)))
                };
                for source in newest(sources.iter().copied().filter(is_lost)).values() {
                    state.keep(&mut changes, *id, heir, source);
                }
            }
        }
        self.record_derived(changes, Some(Derivation::Kept), None)
    }
}
