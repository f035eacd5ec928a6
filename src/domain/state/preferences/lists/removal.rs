//! Removes list entries, for one person or because their import was undone.

use super::entry_rows::entry_time;
use crate::state::preferences::people::derived::Derived;
use crate::state::preferences::people::derived::Source;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{Key, Selector, Statement, StatementKind};
use crate::state::preferences::store::records::Tie;
use crate::state::{
    State,
    apply::Apply,
    registry::{ListInfo, NamespaceId},
};
use crate::{
    CleanUpUndone, CommandOutcome, Derivation, Detail, Event, EventId, EventKind, EventToken,
    Feature, ListName, ListRef, Namespace, Recorded, Rejection, Reply, SealedEvidence, ServiceName,
    SetPreference, Signal, SubjectToken, UndoImport, limits, registry::PurposeId,
};

/// The removal of a subject from a list, for the given purposes.
pub struct ListRemoval<'a> {
    pub namespace: &'a Namespace,
    pub partition: NamespaceId,
    pub subject: &'a SubjectToken,
    pub purposes: Vec<PurposeId>,
    pub is_bounce: bool,
    pub evidence: Option<&'a SealedEvidence>,
    pub service: &'a ServiceName,
    pub event_id: EventId,
    pub derivation: Option<Derivation>,
    pub follows: Option<EventId>,
}

/// A token's entries of one kind in a list.
type Entry = (NamespaceId, SubjectToken, StatementKind, Vec<PurposeId>);

/// A list whose undone imports are being cleaned up.
pub struct PendingUndo {
    pub partition: NamespaceId,
    pub list: ListInfo,
    pub undone_by: EventId,
}

impl State {
    /// Returns the list that a batch cleans up, or `None` if the batch was already processed.
    pub fn pending_undo(&self, cleanup: &CleanUpUndone) -> Result<Option<PendingUndo>, Rejection> {
        let id = self.namespaces.id(&cleanup.namespace)?;
        Ok(self.namespaces.list(id, &cleanup.list).and_then(|partition| {
            let list = self.namespaces.list_info(partition)?;
            let undo = list.undo_progress.filter(|undo| undo.scanned_to == cleanup.after)?;
            Some(PendingUndo { partition, list: list.clone(), undone_by: undo.undone_by })
        }))
    }

    /// Returns the named members' entries in a list and in the children's copies of it.
    fn removable_entries(
        &self,
        graph: &Graph,
        id: NamespaceId,
        set: &SetPreference,
        list: &ListName,
        purposes: &[PurposeId],
    ) -> Vec<Entry> {
        // Remove only the opt-outs that the caller could have seen when making the request.
        let seen = set.expressed_at.unwrap_or(set.request_id.timestamp());
        let orphans =
            if self.supports(Feature::LatestWish) { Vec::new() } else { self.orphans(graph) };
        let mut entries = Vec::new();
        for &owner in graph.namespaces.iter().filter(|other| self.is_within(**other, id)) {
            let name = if owner == id { list.clone() } else { list.qualified(&set.namespace) };
            let Some(partition) = self.namespaces.list(owner, &name) else {
                continue;
            };
            let named = (0..).zip(&graph.members).filter(|(at, _)| graph.named.contains(at));
            for subject in named.flat_map(|(_, member)| member.subjects(self, owner)) {
                let key = Key::new(partition, subject.token);
                let records = self.records.get(&key);
                // `begin_removal` turns an orphan into a kept entry.
                let kind_of = |one: &Statement| {
                    let mut copies = orphans.iter().map(|(.., copy)| copy);
                    if copies
                        .any(|copy| copy.key == key && copy.record.selector() == one.selector())
                    {
                        StatementKind::Kept
                    } else {
                        one.kind()
                    }
                };
                for kind in [StatementKind::OptOut, StatementKind::Kept, StatementKind::Bounce] {
                    let mut listed = purposes.to_vec();
                    listed.retain(|id| {
                        records
                            .of_purpose(*id)
                            .any(|one| kind_of(one) == kind && one.stated_at() <= seen)
                    });
                    if !listed.is_empty() {
                        entries.push((partition, subject.clone(), kind, listed));
                    }
                }
            }
        }
        entries
    }

    /// Resolves the import that `undo` refers to. Fails if it is unknown, already undone or cannot
    /// be undone.
    pub fn import_to_undo(&self, undo: &UndoImport) -> Result<ListRef, Rejection> {
        let id = self.namespaces.id(&undo.namespace)?;
        let import = self.import_of_list(&undo.namespace, undo.import_id);
        let (name, number) = import.ok_or(Rejection::ImportUnknown)?;
        let partition = self.namespaces.list(id, &name);
        let listed = partition.and_then(|partition| self.namespaces.list_info(partition));
        listed
            .filter(|list| number > 0 && !list.undone.contains(&number))
            .ok_or(Rejection::ImportUnknown)?;
        Ok(ListRef { import_id: Some(undo.import_id), number, ..ListRef::new(name) })
    }
}

impl Apply<'_> {
    /// Removes a subject from a list. The person's stated preferences and other lists are not
    /// affected.
    pub fn remove_from_list(
        &mut self,
        set: &SetPreference,
        list: &ListName,
        purposes: &[PurposeId],
    ) -> Reply {
        self.state.check_evidence(set.evidence.as_ref().map(|sealed| &sealed.key))?;
        if set.opaque_key.is_some() && set.expressed_at.is_none() {
            return Err(Rejection::ExpressedAtRequired);
        }
        if !self.state.supports(Feature::Inheritance) {
            return self.legacy_remove_from_list(set, list, purposes);
        }
        let id = self.state.namespaces.id(&set.namespace)?;
        let graph = Graph::unshared(self.state, id, set.recorded_tokens(), &set.children);
        let not_listed = || Rejection::NotListed { list: list.to_string() };
        let entries = self.state.removable_entries(&graph, id, set, list, purposes);
        if entries.is_empty() {
            return Err(not_listed());
        }
        let first = if self.state.supports(Feature::LatestWish) {
            let starts = vec![(
                id,
                set.recorded_tokens().iter().map(SubjectToken::without_parent).collect(),
            )];
            self.remove_around(starts, Some(self.command.event_id), |apply| {
                apply.remove_entries(set, entries)
            })?
        } else {
            let before = self.begin_removal(graph)?;
            let first = self.remove_entries(set, entries)?;
            self.finish_removal(before, Some(self.command.event_id))?;
            first
        };
        first.map(CommandOutcome::Preference).ok_or_else(not_listed)
    }

    /// Removes entries from their lists, and returns the first event.
    fn remove_entries(
        &mut self,
        set: &SetPreference,
        entries: Vec<Entry>,
    ) -> Result<Option<Recorded>, Rejection> {
        let mut first = None;
        for (partition, subject, kind, purposes) in entries {
            let is_bounce = kind == StatementKind::Bounce;
            if kind.is_entry() {
                let key = Key::new(partition, subject.token);
                for purpose in &purposes {
                    self.state.records.set_entry_rows(
                        key,
                        Selector::entry(*purpose, is_bounce),
                        &[],
                    );
                }
            }
            let recorded = self.record_list_removal(&ListRemoval {
                namespace: &self.state.namespace_name(partition)?,
                partition,
                subject: &subject,
                purposes,
                evidence: if first.is_none() { set.evidence.as_ref() } else { None },
                service: &set.service,
                event_id: if first.is_none() { self.command.event_id } else { self.derived_id() },
                is_bounce,
                derivation: (kind == StatementKind::Kept).then_some(Derivation::Kept),
                follows: None,
            })?;
            first = first.or(Some(recorded));
        }
        Ok(first)
    }

    /// Removes the data that undone imports left behind for one batch of identifiers. A record or
    /// identifier link is removed if every import that added it has been undone. A batch that was
    /// already processed is ignored.
    pub fn clean_up_undone(&mut self, cleanup: &CleanUpUndone) -> Reply {
        if let Some(undo) = self.state.pending_undo(cleanup)? {
            for subject in &cleanup.tokens {
                self.remove_undone_rows(&undo, subject)?;
            }
            self.state.advance_undo(undo.partition, cleanup.to);
        }
        Ok(self.done())
    }

    /// Removes the undone rows of a token and of the others that are connected to it.
    fn remove_undone_rows(
        &mut self,
        undo: &PendingUndo,
        subject: &SubjectToken,
    ) -> Result<(), Rejection> {
        let PendingUndo { partition, ref list, undone_by } = *undo;
        let state = &*self.state;
        let key = Key::new(partition, subject.token);
        let is_undone = |entry: &Statement| entry.kind().is_entry() && entry.is_undone(list);
        let rows = state.records.contributions(&key).iter().map(|row| row.imports);
        let has_undone_row = state.records.get(&key).iter().any(is_undone)
            || rows
                .chain(state.records.link_imports(&key))
                .chain(
                    state
                        .records
                        .tied(&key)
                        .into_iter()
                        .flat_map(|tied| tied.ties)
                        .filter_map(Tie::imports),
                )
                .any(|imports| imports.are_all_undone(&list.undone));
        if !has_undone_row {
            return Ok(());
        }
        if state.supports(Feature::LatestWish) {
            // A row's identifiers go together, so that none is told of another's entry in between.
            let web = state.web(list.owner, &[subject.without_parent()]);
            let mut row = web.tokens(state, web.named[0]);
            for other in web.edges_of(web.named[0]).filter(|edge| edge.is_imported) {
                row.extend(
                    web.find(other.to.token).into_iter().flat_map(|id| web.tokens(state, id)),
                );
            }
            // A padded ID is nobody's token for certain.
            if row.iter().all(|one| one.token != subject.token) {
                row.push(subject.without_parent());
            }
            return self.remove_around(vec![(list.owner, row.clone())], Some(undone_by), |apply| {
                for subject in &row {
                    apply.remove_undone_entries(undo, subject, StatementKind::OptOut)?;
                    apply.remove_undone_entries(undo, subject, StatementKind::Bounce)?;
                }
                row.iter().try_for_each(|one| {
                    apply.untie_undone(Key::new(partition, one.token), undone_by)
                })
            });
        }
        let mut before = self.begin_removal(Graph::unshared(
            state,
            list.owner,
            std::slice::from_ref(subject),
            &[],
        ))?;
        for member in before.graph.heirs() {
            for subject in member.subjects(self.state, list.owner) {
                self.remove_undone_entries(undo, &subject, StatementKind::OptOut)?;
                self.remove_undone_entries(undo, &subject, StatementKind::Bounce)?;
            }
        }
        for rows in &mut before.rows {
            rows.drop_undone(self.state, partition, &list.undone);
        }
        self.finish_removal(before, Some(undone_by))
    }

    fn remove_undone_entries(
        &mut self,
        undo: &PendingUndo,
        subject: &SubjectToken,
        kind: StatementKind,
    ) -> Result<(), Rejection> {
        let PendingUndo { partition, ref list, undone_by } = *undo;
        let key = Key::new(partition, subject.token);
        let mut entries: Vec<Statement> = self.state.records.get(&key).iter().copied().collect();
        entries.retain(|record| record.kind() == kind);
        entries.sort_unstable_by_key(Statement::purpose);
        let mut ended = Vec::new();
        let mut redated = Derived::default();
        for entry in entries {
            let purpose = entry.purpose();
            let mut rows = self.state.records.entry_rows(&key, entry.selector());
            if rows.extract_if(.., |row| row.imports.are_all_undone(&list.undone)).count() == 0 {
                continue;
            }
            self.state.records.set_entry_rows(key, entry.selector(), &rows);
            match entry_time(&rows) {
                None => ended.push(purpose),
                Some(at) if at == entry.stated_at() => {}
                Some(at) => {
                    let record = Statement::new(purpose, entry.kind(), undone_by, 0, at);
                    redated.set_always(list.owner, subject, &Source::new(self.state, key, record));
                }
            }
        }
        self.record_derived(redated, Some(Derivation::Redated), None)?;
        for purposes in ended.chunks(limits::MAX_PURPOSES_PER_REQUEST) {
            self.record_list_removal(&ListRemoval {
                namespace: &self.state.namespace_name(partition)?,
                partition,
                subject,
                purposes: purposes.to_vec(),
                is_bounce: kind == StatementKind::Bounce,
                evidence: None,
                service: &ServiceName::none(),
                event_id: self.derived_id(),
                derivation: None,
                follows: Some(undone_by),
            })?;
        }
        Ok(())
    }

    /// Records a `Released` event that removes a subject's opt-outs from a list.
    pub fn record_list_removal(
        &mut self,
        removal: &ListRemoval<'_>,
    ) -> Result<Recorded, Rejection> {
        let partition = removal.partition;
        let subject = removal.subject;
        let list = self.state.namespaces.origin(partition);
        let event = Event {
            id: removal.event_id,
            namespace: Some(removal.namespace.clone()),
            tokens: vec![EventToken {
                subject: self.state.journaled(subject),
                previous: self.state.last_revision_at(partition, &subject.token),
            }],
            purposes: self.state.names(&removal.purposes),
            signal: Signal::Import,
            evidence_sha256: removal.evidence.map(SealedEvidence::sha256),
            service: removal.service.clone(),
            follows: removal.follows,
            derivation: removal.derivation,
            list: list.map(|list| ListRef { is_bounce: removal.is_bounce, ..list }),
            ..self.event(EventKind::Released, Detail::None)
        };
        self.record_list_event(event, std::slice::from_ref(subject), removal.evidence)
    }
}
