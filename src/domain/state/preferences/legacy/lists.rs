//! Copies list entries to linked identifiers, and removes them one token at a time.

use crate::state::preferences::lists::{
    removal::{ListRemoval, PendingUndo},
    row_plan::RowPlan,
    rows::ListRow,
};
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::preferences::store::records::StatementSet;
use crate::state::{State, apply::Apply, registry::ListInfo};
use crate::{
    CommandOutcome, Detail, Event, EventKind, Feature, ListName, ListRef, Namespace, Recorded,
    Rejection, Reply, ServiceName, SetPreference, SubjectToken, limits, registry::PurposeId,
};

/// Returns whether a record is an opt-out from an imported row, rather than one propagated through
/// a link.
fn is_imported_opt_out(record: &Statement) -> bool {
    record.opts_out() && !record.kind().is_linked()
}

impl State {
    /// Returns the purposes whose opt-outs should be removed from a subject's entry in `list`. An
    /// opt-out is removed once all of the imports that added it have been undone.
    fn undone_purposes(&self, list: &ListInfo, key: &Key) -> Vec<PurposeId> {
        let only_undone =
            |record: &&Statement| is_imported_opt_out(record) && record.is_undone(list);
        let records = self.records.get(key).iter().filter(only_undone);
        records.map(Statement::purpose).collect()
    }
}

impl Apply<'_> {
    pub fn legacy_import_list_row(
        &mut self,
        row: &ListRow<'_>,
        plans: &mut Vec<RowPlan>,
    ) -> Result<Recorded, Rejection> {
        let join = self.state.find_join(row.partition, row.tokens);
        let mut recorded = if row.tokens.len() == 1 {
            self.apply_planned_row(row, plans, Self::legacy_apply_list_row)?
        } else {
            self.legacy_apply_list_row(row)?
        };
        recorded.joined_accounts = self.legacy_report_join(row.namespace, join);
        for (child, tokens) in row.children {
            let parent = self.state.namespaces.id(row.namespace)?;
            if self.state.child(parent, child).is_some() {
                self.apply_in_child(row, child, tokens, Self::legacy_apply_list_row)?;
            }
        }
        Ok(recorded)
    }

    fn legacy_apply_list_row(&mut self, row: &ListRow<'_>) -> Result<Recorded, Rejection> {
        let row = &self.dated(row, &StatementSet::default);
        let recorded = self.record_entries(row)?;
        for subject in row.tokens {
            let key = Key::new(row.partition, subject.token);
            for purpose in row.purposes {
                self.state.records.add_import(&key, *purpose, row.list);
            }
        }
        let (new, shared) = self.state.would_link_pairs(row.partition, row.tokens);
        if new {
            let tokens = row.tokens.iter().map(SubjectToken::without_parent);
            self.record_linked(row.namespace, Some(row.list), vec![tokens.collect()])?;
        }
        self.state.add_link_import(row.partition, row.tokens, row.list.number);
        self.propagate(row.partition, row.namespace, row.tokens, &ServiceName::none())?;
        self.link_row_in_parent(row)?;
        if let Some(shared) = shared
            && !row.namespace.is_probe()
        {
            let owner = self.state.namespaces.owner(row.partition);
            self.count_shared(row.namespace, owner, &shared, limits::MAX_IDENTIFIERS);
        }
        Ok(recorded)
    }

    /// Links the identifiers of an imported row in the parent namespace too. If one of the
    /// identifiers has an opt-out in the parent namespace, that opt-out then applies to all of
    /// them.
    fn link_row_in_parent(&mut self, row: &ListRow<'_>) -> Result<(), Rejection> {
        let namespaces = &self.state.namespaces;
        let owner = namespaces.owner(row.partition);
        let Some((parent, name)) = namespaces.parent_with_name(owner) else {
            return Ok(());
        };
        let parent_tokens: Vec<SubjectToken> = row
            .tokens
            .iter()
            .filter(|subject| !self.state.is_forgotten(owner, subject.token))
            .filter_map(|subject| subject.in_parent(parent.0))
            .filter(|subject| !self.state.is_forgotten(parent, subject.token))
            .collect();
        // Rows inherited from the parent are already linked there.
        if parent_tokens.len() < 2 || row.list.name.is_qualified() {
            return Ok(());
        }
        let list = ListRef { name: row.list.name.qualified(row.namespace), ..row.list.clone() };
        let partition = namespaces.list(parent, &list.name);
        // If the parent namespace has reached its limit on lists, store the identifier link in that
        // namespace itself instead of in a list. Undoing the import does not remove such a link.
        let has_partition =
            partition.is_some() || self.state.slot_for_list(parent, &list.name).is_ok();
        if self.state.would_link_pairs(partition.unwrap_or(parent), &parent_tokens).0 {
            let list = has_partition.then_some(&list);
            self.record_linked(&name, list, vec![parent_tokens.clone()])?;
            self.propagate(parent, &name, &parent_tokens, &ServiceName::none())?;
        }
        if let Some(partition) = self.state.namespaces.list(parent, &list.name) {
            self.state.add_link_import(partition, &parent_tokens, list.number);
        }
        Ok(())
    }

    /// Removes a subject from a list. The person's stated preferences and other lists are not
    /// affected.
    pub fn legacy_remove_from_list(
        &mut self,
        set: &SetPreference,
        list: &ListName,
        purposes: &[PurposeId],
    ) -> Reply {
        let mut event_id = self.command.event_id;
        let mut first = None;
        // A child may have been removed since the request was created. Below feature level 13, that
        // rejects the request after it has changed the parent's list.
        let state = &*self.state;
        let parent = self.state.namespaces.id(&set.namespace)?;
        let is_child = |name| {
            !state.supports(Feature::AtomicListChanges) || state.child(parent, name).is_some()
        };
        let children: Vec<_> = set.children.iter().filter(|(name, _)| is_child(name)).collect();
        let child = children
            .into_iter()
            .map(|(child, tokens)| (child, list.qualified(&set.namespace), &tokens[..]));
        let here = (&set.namespace, list.clone(), set.recorded_tokens());
        for (namespace, name, tokens) in std::iter::once(here).chain(child) {
            let id = self.state.namespaces.id(namespace)?;
            let Some(partition) = self.state.namespaces.list(id, &name) else {
                continue;
            };
            for subject in tokens {
                let key = Key::new(partition, subject.token);
                // Remove only the opt-outs that the caller could have seen when making the request.
                let seen = set.expressed_at.unwrap_or(set.request_id.timestamp());
                let listed: Vec<PurposeId> = self
                    .state
                    .records
                    .get(&key)
                    .iter()
                    .filter(|record| is_imported_opt_out(record) && record.stated_at() <= seen)
                    .map(Statement::purpose)
                    .filter(|purpose| purposes.contains(purpose))
                    .collect();
                if listed.is_empty() {
                    continue;
                }
                let own = std::slice::from_ref(subject);
                let persons = self.state.persons(partition, own);
                let recorded = self.record_list_removal(&ListRemoval {
                    is_bounce: false,
                    derivation: None,
                    namespace,
                    partition,
                    subject,
                    purposes: listed,
                    evidence: if first.is_none() { set.evidence.as_ref() } else { None },
                    service: &set.service,
                    event_id,
                    follows: None,
                })?;
                self.release(namespace, &[partition], &persons, recorded.event_id)?;
                first = first.or(Some(recorded));
                event_id = self.derived_id();
            }
        }
        let first = first.ok_or_else(|| Rejection::NotListed { list: list.to_string() });
        first.map(CommandOutcome::Preference)
    }

    /// Removes each opt-out and link of one identifier if every import that contributed to that
    /// opt-out or link has been undone. If a removed opt-out was propagated to linked identifiers,
    /// the copies are removed too.
    pub(super) fn clean_up_undone_subject(
        &mut self,
        namespace: &Namespace,
        undo: &PendingUndo,
        subject: &SubjectToken,
    ) -> Result<(), Rejection> {
        let PendingUndo { partition, ref list, undone_by } = *undo;
        let key = Key::new(partition, subject.token);
        let purposes = self.state.undone_purposes(list, &key);
        let link_imports = self.state.records.link_imports(&key);
        let must_unlink = link_imports.is_some_and(|imports| imports.are_all_undone(&list.undone));
        if purposes.is_empty() && !must_unlink {
            return Ok(());
        }
        let persons = self.state.persons(partition, std::slice::from_ref(subject));
        let mut ended_by = None;
        if !purposes.is_empty() {
            let ended = self.record_list_removal(&ListRemoval {
                is_bounce: false,
                derivation: None,
                namespace,
                partition,
                subject,
                purposes,
                evidence: None,
                service: &ServiceName::none(),
                event_id: self.derived_id(),
                follows: Some(undone_by),
            })?;
            ended_by = Some(ended.event_id);
        }
        if must_unlink {
            ended_by = Some(self.record(Event {
                id: self.derived_id(),
                namespace: Some(namespace.clone()),
                list: self.state.namespaces.origin(partition),
                follows: Some(undone_by),
                ..self.event(EventKind::Unlinked, Detail::Unlinked(vec![subject.without_parent()]))
            })?);
        }
        let Some(follows) = ended_by else {
            return Ok(());
        };
        let mut partitions = self.state.record_partitions(partition, persons.iter().flatten());
        partitions.retain(|candidate| must_unlink || *candidate == partition);
        self.release(namespace, &partitions, &persons, follows)
    }
}
