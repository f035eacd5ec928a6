//! Imported lists. Each list has its own partition, so its records are stored separately from those
//! of its namespace.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use refrain_proto::persisted::{ImportedList, ListBaseline, RuleSection};

use super::namespaces::{ListInfo, NamespaceId, Namespaces, UndoProgress};
use crate::{
    encoding::{DecodeError, Stored},
    event::{Event, ListRef},
    ids::{EventId, Revision},
    limits,
    names::{ListName, Namespace},
    registry::PurposeId,
    rejection::Rejection,
    state::{State, fold::inconsistent, snapshot::rule_sections},
};

/// Number of complete imports that a list remembers for each purpose, so that an undo can restore
/// the previous baseline.
const RETAINED_BASELINES: usize = 4;

impl Namespaces {
    /// Returns the ID of the owning namespace if `id` identifies an imported list, or `id` itself
    /// if it identifies a namespace.
    pub fn owner(&self, id: NamespaceId) -> NamespaceId {
        self.list_info(id).map_or(id, |list| list.owner)
    }

    /// Returns the partition of a namespace, followed by those of its lists.
    pub fn partitions(&self, id: NamespaceId) -> impl Iterator<Item = NamespaceId> + '_ {
        let owner = self.owner(id);
        std::iter::once(owner).chain(self.lists(owner))
    }

    /// Returns the `ListRef` that identifies the imported list `id` in events, or `None` if `id`
    /// does not refer to a list.
    pub fn origin(&self, id: NamespaceId) -> Option<ListRef> {
        self.list_info(id).map(|list| ListRef::new(list.name.clone()))
    }

    /// Returns the partition that an event modifies.
    pub fn partition_of(&self, event: &Event) -> Result<NamespaceId, Rejection> {
        let Some(namespace) = &event.namespace else {
            return inconsistent("the event refers to a subject but has no namespace");
        };
        let id = self.id(namespace)?;
        match &event.list {
            None => Ok(id),
            Some(list) => match self.list(id, &list.name) {
                Some(partition) => Ok(partition),
                None => inconsistent("event refers to an unknown list"),
            },
        }
    }

    /// Returns the ID and name of a namespace's parent.
    pub fn parent_with_name(&self, id: NamespaceId) -> Option<(NamespaceId, Namespace)> {
        let parent = self.parent(id)?;
        Some((parent, self.name(parent)?.clone()))
    }

    /// Returns all partitions in which an imported list stores data. The list has one in the
    /// namespace that it was imported into, and may have another in each child namespace. It may
    /// also have one in the parent namespace, where it stores only identifier links.
    fn list_partitions(&self, namespace: &Namespace, name: &ListName) -> Vec<NamespaceId> {
        let Ok(id) = self.id(namespace) else {
            return Vec::new();
        };
        let qualified_name = name.qualified(namespace);
        let others = self
            .children(id)
            .map(|(child, _)| child)
            .chain(self.parent(id))
            .filter_map(|other| self.list(other, &qualified_name));
        self.list(id, name).into_iter().chain(others).collect()
    }
}

impl State {
    /// Returns the partition of the list that `event` refers to, creating it for the first event.
    pub fn ensure_partition_of(&mut self, event: &Event) -> Result<NamespaceId, Rejection> {
        let (Some(namespace), Some(list)) = (&event.namespace, &event.list) else {
            return inconsistent("list event has no namespace or list name");
        };
        let namespace_id = self.namespaces.id(namespace)?;
        if let Some(partition) = self.namespaces.list(namespace_id, &list.name) {
            return Ok(partition);
        }
        self.add_list(ListInfo::new(namespace_id, list.name.clone(), event.revision))
    }

    pub fn fold_undone(&mut self, event: &Event) -> Result<(), Rejection> {
        let (Some(namespace), Some(list)) = (&event.namespace, &event.list) else {
            return inconsistent("import undo event has no namespace or list");
        };
        let partitions = self.namespaces.list_partitions(namespace, &list.name);
        let namespaces = Arc::make_mut(&mut self.namespaces);
        for partition in partitions {
            if let Some(info) = namespaces.list_info_mut(partition) {
                info.undone.insert(list.number);
                info.baselines.retain(|_, numbers| {
                    numbers.remove(&list.number);
                    !numbers.is_empty()
                });
                info.undo_progress = Some(UndoProgress {
                    undone_by: event.id,
                    scanned_to: info.since.saturating_sub(1),
                    until: event.revision,
                });
            }
        }
        Ok(())
    }

    /// Makes all entries of imported lists permanent after a restore, and cancels any undo that is
    /// in progress.
    ///
    /// When an import is undone, a subject that also appeared in a later import must stay on the
    /// list. The journal does not record such duplicate rows, so imports that predate the restore
    /// can no longer be undone safely.
    pub fn make_imports_permanent(&mut self) {
        let lists: Vec<NamespaceId> = self.namespaces.all_lists().map(|(id, _)| id).collect();
        let namespaces = Arc::make_mut(&mut self.namespaces);
        for partition in lists {
            if let Some(info) = namespaces.list_info_mut(partition) {
                info.undone.clear();
                info.baselines.clear();
                info.undo_progress = None;
            }
        }
        self.imports.reset_numbers();
    }

    /// Returns the lists that have an import undo in progress. Each entry includes the last
    /// revision scanned so far and the revision at which the scan ends.
    pub fn undo_progress(&self) -> Vec<(Namespace, ListName, Revision, Revision)> {
        self.namespaces
            .all_lists()
            .filter_map(|(_, list)| {
                let namespace = self.namespaces.name(list.owner)?.clone();
                let undo_progress = list.undo_progress?;
                Some((namespace, list.name.clone(), undo_progress.scanned_to, undo_progress.until))
            })
            .collect()
    }

    /// Returns whether the namespace or its parent has any imported lists.
    pub fn has_lists(&self, id: NamespaceId) -> bool {
        let parent = self.namespaces.parent(id);
        [Some(id), parent].into_iter().flatten().any(|id| self.namespaces.has_lists(id))
    }

    /// Records the progress of an import undo: the journal has been scanned up to revision `to`.
    pub fn advance_undo(&mut self, partition: NamespaceId, to: Revision) {
        let info = Arc::make_mut(&mut self.namespaces).list_info_mut(partition);
        if let Some(info) = info {
            let progress =
                info.undo_progress.map(|progress| UndoProgress { scanned_to: to, ..progress });
            info.undo_progress = progress.filter(|progress| progress.scanned_to < progress.until);
        }
    }

    /// Assigns a sequence number to one of a list's imports, and returns the number. Uses `number`
    /// if it is given, and the next unused number otherwise.
    ///
    /// Returns 0 if the number would exceed `MAX_IMPORTS_PER_LIST`. In that case, the import cannot
    /// be undone.
    pub fn assign_import_number(&mut self, partition: NamespaceId, number: Option<u32>) -> u32 {
        let Some(info) = Arc::make_mut(&mut self.namespaces).list_info_mut(partition) else {
            return 0;
        };
        let number = number.unwrap_or(info.imports + 1);
        if number > limits::MAX_IMPORTS_PER_LIST {
            return 0;
        }
        info.imports = info.imports.max(number);
        number
    }

    /// Returns the sequence number of a list's baseline for each purpose that has one.
    pub(crate) fn baselines(&self, id: NamespaceId, name: &ListName) -> Vec<(PurposeId, u32)> {
        let list = self.namespaces.list(id, name).and_then(|slot| self.namespaces.list_info(slot));
        let baselines = list.into_iter().flat_map(|list| &list.baselines);
        baselines.filter_map(|(purpose, numbers)| Some((*purpose, *numbers.last()?))).collect()
    }

    /// Makes import `number` the baseline for `purposes`, unless a later import already is.
    pub(crate) fn set_baselines(&mut self, list: NamespaceId, purposes: &[PurposeId], number: u32) {
        if let Some(info) = Arc::make_mut(&mut self.namespaces).list_info_mut(list) {
            for purpose in purposes {
                let numbers = info.baselines.entry(*purpose).or_default();
                numbers.insert(number);
                if numbers.len() > RETAINED_BASELINES {
                    numbers.pop_first();
                }
            }
        }
    }

    pub fn list_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = self.namespaces.all_lists().map(|(partition, list)| ImportedList {
            place: partition.0.into(),
            imports: list.imports,
            undone: list.undone.iter().copied().collect(),
            since: list.since,
            undone_by: list.undo_progress.map(|progress| progress.undone_by).store(),
            ended_to: list.undo_progress.map_or(0, |progress| progress.scanned_to),
            end_until: list.undo_progress.map_or(0, |progress| progress.until),
            baselines: list
                .baselines
                .iter()
                .flat_map(|(id, numbers)| numbers.iter().map(|number| (id.0.into(), *number)))
                .map(|(purpose, number)| ListBaseline { purpose, number })
                .collect(),
        });
        rule_sections(rows, |section| &mut section.lists)
    }

    pub fn restore_lists(&mut self, rows: &[ImportedList]) -> Result<(), DecodeError> {
        let namespaces = Arc::make_mut(&mut self.namespaces);
        for row in rows {
            let info = namespaces
                .list_info_mut(NamespaceId::stored(row.place)?)
                .ok_or(DecodeError::Damaged("the snapshot refers to an unknown imported list"))?;
            let undone_by: Option<EventId> = Stored::load(&row.undone_by)?;
            let mut baselines = BTreeMap::<PurposeId, BTreeSet<u32>>::new();
            for baseline in &row.baselines {
                let purpose = u16::try_from(baseline.purpose)
                    .map_err(|_| DecodeError::Damaged("a baseline's purpose is out of range"))?;
                baselines.entry(PurposeId(purpose)).or_default().insert(baseline.number);
            }
            *info = ListInfo {
                baselines,
                imports: row.imports.min(limits::MAX_IMPORTS_PER_LIST),
                undone: row.undone.iter().copied().collect(),
                since: row.since,
                undo_progress: undone_by.map(|undone_by| UndoProgress {
                    undone_by,
                    scanned_to: row.ended_to,
                    until: row.end_until,
                }),
                ..info.clone()
            };
        }
        Ok(())
    }
}
