//! Opt-outs from imported lists.
//!
//! Each list stores its records in its own partition, separate from the person's stated
//! preferences, so that a faulty import can be undone.

use super::super::store::record::{Key, Record};
use crate::state::State;
use crate::state::apply::Apply;
use crate::state::registry::{ListInfo, NamespaceId};
use crate::{
    change::UndoImport,
    command::{CleanUpUndone, SetPreference, Signal},
    event::{Detail, Event, EventKind, EventToken, ListRef},
    evidence::SealedEvidence,
    feature::Feature,
    ids::{EventId, Millis},
    limits,
    names::{ListName, Namespace, ServiceName},
    outcome::{CommandOutcome, Recorded, Reply},
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// A row of an imported list, with names resolved to IDs.
pub struct ListRow<'a> {
    pub event_id: EventId,
    pub namespace: &'a Namespace,
    /// The partition that stores the list's records.
    pub partition: NamespaceId,
    pub tokens: &'a [SubjectToken],
    pub purposes: &'a [PurposeId],
    /// The time of the opt-out, if the row specifies it.
    pub stated_at: Option<Millis>,
    /// Whether an existing entry keeps its time even if `stated_at` is later.
    pub keeps_time: bool,
    pub list: &'a ListRef,
}

/// The removal of a subject from a list, for the given purposes.
struct ListRemoval<'a> {
    namespace: &'a Namespace,
    partition: NamespaceId,
    subject: &'a SubjectToken,
    purposes: Vec<PurposeId>,
    evidence: Option<&'a SealedEvidence>,
    service: &'a ServiceName,
    event_id: EventId,
    follows: Option<EventId>,
}

impl State {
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
        Ok(ListRef {
            name,
            import_id: Some(undo.import_id),
            number,
        })
    }

    /// Returns the purposes whose opt-outs should be removed from a subject's entry in `list`. An
    /// opt-out is removed once all of the imports that added it have been undone.
    fn undone_purposes(&self, list: &ListInfo, key: &Key) -> Vec<PurposeId> {
        let only_undone = |record: &&Record| {
            is_imported_opt_out(record) && record.import_range().are_all_undone(&list.undone)
        };
        let records = self.records.get(key).iter().filter(only_undone);
        records.map(Record::purpose).collect()
    }
}

/// Returns whether a record is an opt-out from an imported row, rather than one propagated through
/// a link.
fn is_imported_opt_out(record: &Record) -> bool {
    record.opts_out() && !record.kind().is_linked()
}

impl Apply<'_> {
    /// Returns the partition that stores an imported list's records, allocating one if the list is
    /// new. After an allocation, the caller must record an event for the list's first row.
    pub fn ensure_list_partition(
        &mut self,
        namespace: &Namespace,
        list: &ListRef,
    ) -> Result<NamespaceId, Rejection> {
        let row = Event {
            namespace: Some(namespace.clone()),
            list: Some(list.clone()),
            ..self.event(EventKind::OptOut, Detail::None)
        };
        self.state.ensure_partition_of(&row)
    }

    /// Applies one row of an imported list. If the list already contains all of the row's opt-outs,
    /// creates no event and returns a reference to the existing one.
    pub fn apply_list_row(&mut self, row: &ListRow<'_>) -> Result<Recorded, Rejection> {
        let state = &*self.state;
        let stated_at = row.stated_at.map(|at| at.min(state.log_time));
        // All imports without a list name share one list, although they may come from different
        // sources. If the person opted in after being added to that shared list, treat an undated
        // row as a new opt-out.
        let stated_at =
            stated_at.or_else(|| self.opted_in_since_listed(row).then_some(state.log_time));
        let records =
            |subject: &SubjectToken| state.records.get(&Key::new(row.partition, subject.token));
        let is_new = |subject: &SubjectToken, purpose: &PurposeId| {
            records(subject).is_new_to_list(*purpose, stated_at.filter(|_| !row.keeps_time))
        };
        let new_purposes = row.purposes.iter();
        let new_purposes = new_purposes
            .filter(|purpose| row.tokens.iter().any(|subject| is_new(subject, purpose)));
        let new_purposes: Vec<PurposeId> = new_purposes.copied().collect();
        let recorded = if new_purposes.is_empty() {
            let existing = row.tokens.iter().flat_map(|subject| {
                let purposes = row.purposes.iter();
                purposes.filter_map(move |purpose| records(subject).at(*purpose))
            });
            let newest = existing.max_by_key(|record| record.revision());
            let newest = newest.ok_or(Rejection::PurposesRequired)?;
            Recorded {
                event_id: newest.event_id(),
                revision: newest.revision(),
                changed: false,
                received_at: newest.received_at(),
                joined_accounts: false,
            }
        } else {
            let affected = row.tokens.iter();
            let affected = affected
                .filter(|subject| new_purposes.iter().any(|purpose| is_new(subject, purpose)));
            let tokens = affected.map(|subject| EventToken {
                subject: subject.without_parent(),
                previous: state.last_revision_at(row.partition, &subject.token),
            });
            let event = Event {
                id: row.event_id,
                namespace: Some(row.namespace.clone()),
                tokens: tokens.collect(),
                purposes: state.names(&new_purposes),
                signal: Signal::Import,
                expressed_at: stated_at,
                list: Some(row.list.clone()),
                from_parent: row.list.name.is_qualified(),
                ..self.event(EventKind::OptOut, Detail::None)
            };
            self.record_list_event(event, row.tokens, None)?
        };
        for subject in row.tokens {
            let key = Key::new(row.partition, subject.token);
            for purpose in row.purposes {
                let number = row.list.number;
                self.state.records.add_import(&key, *purpose, number);
            }
        }
        let (new, shared) = self.state.would_link(row.partition, row.tokens);
        if new {
            let tokens = row.tokens.iter().map(SubjectToken::without_parent);
            self.record_linked(row.namespace, Some(row.list), vec![tokens.collect()])?;
        }
        self.state
            .add_link_import(row.partition, row.tokens, row.list.number);
        self.propagate(
            row.partition,
            row.namespace,
            row.tokens,
            &ServiceName::none(),
        )?;
        self.link_row_in_parent(row)?;
        if let Some(shared) = shared.filter(|_| !row.namespace.is_probe()) {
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
        let parent_tokens = row
            .tokens
            .iter()
            .filter(|subject| !self.state.is_forgotten(owner, subject.token))
            .filter_map(|subject| subject.in_parent(parent.0))
            .filter(|subject| !self.state.is_forgotten(parent, subject.token));
        let parent_tokens: Vec<SubjectToken> = parent_tokens.collect();
        // Rows inherited from the parent are already linked there.
        if parent_tokens.len() < 2 || row.list.name.is_qualified() {
            return Ok(());
        }
        let list = ListRef {
            name: row.list.name.qualified(row.namespace),
            ..row.list.clone()
        };
        let partition = namespaces.list(parent, &list.name);
        // If the parent namespace has reached its limit on lists, store the identifier link in that
        // namespace itself instead of in a list. Undoing the import does not remove such a link.
        let has_partition =
            partition.is_some() || self.state.slot_for_list(parent, &list.name).is_ok();
        if self
            .state
            .would_link(partition.unwrap_or(parent), &parent_tokens)
            .0
        {
            let list = Some(&list).filter(|_| has_partition);
            self.record_linked(&name, list, vec![parent_tokens.clone()])?;
            self.propagate(parent, &name, &parent_tokens, &ServiceName::none())?;
        }
        if let Some(partition) = self.state.namespaces.list(parent, &list.name) {
            self.state
                .add_link_import(partition, &parent_tokens, list.number);
        }
        Ok(())
    }

    /// Returns whether the subject of `row` opted in to any of the row's purposes after being added
    /// to the imported list. This applies only to the list shared by imports that specify no list
    /// name. For any other list, the result is `false`.
    fn opted_in_since_listed(&self, row: &ListRow<'_>) -> bool {
        let state = &*self.state;
        let owner = state.namespaces.owner(row.partition);
        let has_consented = |identifier: &[SubjectToken]| {
            let is_complete =
                identifier.len() > 1 || identifier[0].identifier_type.as_str() != "phone";
            identifier.iter().any(|subject| {
                let listed = state.records.get(&Key::new(row.partition, subject.token));
                let own = state.records.get(&Key::new(owner, subject.token));
                let is_revoked = |listed: &Record| {
                    // If a phone number was imported as a hash or without a country code, it cannot
                    // be matched to its owner's opt-ins. So if such a token has no preference
                    // records, assume that the owner opted in after being added to the list. The
                    // row is then recorded as a new opt-out.
                    let mut consents = own.consents(&state.registry, listed.purpose());
                    !is_complete && own.iter().next().is_none()
                        || consents.any(|own| own.revokes(listed))
                };
                let mut listed = row
                    .purposes
                    .iter()
                    .filter_map(|purpose| listed.at(*purpose));
                listed.any(is_revoked)
            })
        };
        row.list.name == ListName::unnamed()
            && SubjectToken::identifiers(row.tokens).any(has_consented)
    }

    fn record_list_event(
        &mut self,
        event: Event,
        tokens: &[SubjectToken],
        evidence: Option<&SealedEvidence>,
    ) -> Result<Recorded, Rejection> {
        self.state.fold(&event)?;
        let event = self.state.with_decisions(event, tokens);
        if let (Some(sealed), Some(namespace)) = (evidence, &event.namespace) {
            let id = self.state.namespaces.id(namespace)?;
            self.state.insert_evidence_key(&event, id, sealed.key);
        }
        let recorded = Recorded {
            event_id: event.id,
            revision: event.revision,
            changed: true,
            received_at: event.received_at,
            joined_accounts: false,
        };
        self.events.push((event, evidence.cloned()));
        Ok(recorded)
    }

    /// Removes a subject from a list. The person's stated preferences and other lists are not
    /// affected.
    pub fn remove_from_list(
        &mut self,
        set: &SetPreference,
        list: &ListName,
        purposes: &[PurposeId],
    ) -> Reply {
        self.state
            .check_evidence(set.evidence.as_ref().map(|sealed| &sealed.key))?;
        if set.opaque_key.is_some() && set.expressed_at.is_none() {
            return Err(Rejection::ExpressedAtRequired);
        }
        let mut event_id = self.command.event_id;
        let mut first = None;
        // A child may have been removed since the request was created. Below feature level 13, that
        // rejects the request after it has changed the parent's list.
        let (state, parent) = (&*self.state, self.state.namespaces.id(&set.namespace)?);
        let is_child = |name| {
            !state.supports(Feature::AtomicListChanges) || state.child(parent, name).is_some()
        };
        let children: Vec<_> = set
            .children
            .iter()
            .filter(|(name, _)| is_child(name))
            .collect();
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
                let listed = self.state.records.get(&key).iter();
                let listed = listed
                    .filter(|record| is_imported_opt_out(record) && record.stated_at() <= seen);
                let listed = listed
                    .map(Record::purpose)
                    .filter(|purpose| purposes.contains(purpose));
                let listed: Vec<PurposeId> = listed.collect();
                if listed.is_empty() {
                    continue;
                }
                let own = std::slice::from_ref(subject);
                let persons = self.state.persons(partition, own);
                let recorded = self.record_list_removal(&ListRemoval {
                    namespace,
                    partition,
                    subject,
                    purposes: listed,
                    evidence: set.evidence.as_ref().filter(|_| first.is_none()),
                    service: &set.service,
                    event_id,
                    follows: None,
                })?;
                self.release(namespace, &[partition], &persons, recorded.event_id)?;
                first = first.or(Some(recorded));
                event_id = self.derived_id();
            }
        }
        let first = first.ok_or_else(|| Rejection::NotListed {
            list: list.to_string(),
        });
        first.map(CommandOutcome::Preference)
    }

    /// Removes the data that undone imports left behind for one batch of identifiers. A record or
    /// identifier link is removed if every import that added it has been undone. A batch that was
    /// already processed is ignored.
    pub fn clean_up_undone(&mut self, cleanup: &CleanUpUndone) -> Reply {
        let id = self.state.namespaces.id(&cleanup.namespace)?;
        let partition = self.state.namespaces.list(id, &cleanup.list);
        let listed =
            partition.and_then(|id| Some((id, self.state.namespaces.list_info(id)?.clone())));
        let Some((partition, listed)) = listed else {
            return Ok(self.done());
        };
        let Some(undo) = listed
            .undo_progress
            .filter(|undo| undo.scanned_to == cleanup.after)
        else {
            return Ok(self.done());
        };
        for subject in &cleanup.tokens {
            self.clean_up_undone_subject(
                &cleanup.namespace,
                (partition, &listed),
                undo.undone_by,
                subject,
            )?;
        }
        self.state.advance_undo(partition, cleanup.to);
        Ok(self.done())
    }

    /// Removes each opt-out and link of one identifier if every import that contributed to that
    /// opt-out or link has been undone. If a removed opt-out was propagated to linked identifiers,
    /// the copies are removed too.
    fn clean_up_undone_subject(
        &mut self,
        namespace: &Namespace,
        (partition, listed): (NamespaceId, &ListInfo),
        undone_by: EventId,
        subject: &SubjectToken,
    ) -> Result<(), Rejection> {
        let key = Key::new(partition, subject.token);
        let purposes = self.state.undone_purposes(listed, &key);
        let link_imports = self.state.records.link_imports(&key);
        let must_unlink =
            link_imports.is_some_and(|imports| imports.are_all_undone(&listed.undone));
        if purposes.is_empty() && !must_unlink {
            return Ok(());
        }
        let persons = self.state.persons(partition, std::slice::from_ref(subject));
        let mut ended_by = None;
        if !purposes.is_empty() {
            let ended = self.record_list_removal(&ListRemoval {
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
                ..self.event(
                    EventKind::Unlinked,
                    Detail::Unlinked(vec![subject.without_parent()]),
                )
            })?);
        }
        let Some(follows) = ended_by else {
            return Ok(());
        };
        let mut partitions = self
            .state
            .record_partitions(partition, persons.iter().flatten());
        partitions.retain(|candidate| must_unlink || *candidate == partition);
        self.release(namespace, &partitions, &persons, follows)
    }

    /// Records a `Released` event that removes a subject's opt-outs from a list.
    fn record_list_removal(&mut self, removal: &ListRemoval<'_>) -> Result<Recorded, Rejection> {
        let (partition, subject) = (removal.partition, removal.subject);
        let event = Event {
            id: removal.event_id,
            namespace: Some(removal.namespace.clone()),
            tokens: vec![EventToken {
                subject: subject.without_parent(),
                previous: self.state.last_revision_at(partition, &subject.token),
            }],
            purposes: self.state.names(&removal.purposes),
            signal: Signal::Import,
            evidence_sha256: removal.evidence.map(SealedEvidence::sha256),
            service: removal.service.clone(),
            follows: removal.follows,
            list: self.state.namespaces.origin(partition),
            ..self.event(EventKind::Released, Detail::None)
        };
        self.record_list_event(event, std::slice::from_ref(subject), removal.evidence)
    }
}
