//! Assigns the slots of the namespace table to namespaces and lists.
//!
//! A list without entries or links is *vacant*. From feature level 13, its slot is reused once the
//! namespace or the table has no other room. A namespace's slot is never reused, because subject
//! tokens contain it.
//!
//! The tombstones of a vacant list stay in its slot, because they point to the latest event of each
//! person who was on the list. If the slot passes to another namespace, their revision identifies
//! their owner.
//!
//! The choice of slot must depend only on data that events determine, because the state hash
//! includes slot numbers.

use std::collections::BTreeSet;
use std::iter;
use std::sync::Arc;

use refrain_proto::persisted::{self, FormerOwner, RuleSection};

use super::{ListInfo, NamespaceId, NamespaceRow, Namespaces};
use crate::{
    command::ImportRow,
    encoding::DecodeError,
    feature::Feature,
    ids::Revision,
    limits,
    names::{ListName, Namespace},
    rejection::Rejection,
    state::{State, fold::inconsistent, snapshot::rule_sections},
};

const LISTS_FULL: Rejection =
    Rejection::RegistryFull { what: "lists per namespace", limit: limits::MAX_LISTS_PER_NAMESPACE };

const SLOTS_FULL: Rejection = Rejection::RegistryFull {
    what: "slots for namespaces and lists per cluster",
    limit: limits::MAX_SLOTS,
};

/// The data that remains of lists whose slots were reused.
#[derive(Debug, Clone, Default)]
pub struct SlotHistory {
    /// For a namespace, the highest import number of its former lists. New lists continue from this
    /// number, because a child namespace may still have entries with the old numbers.
    last_import: u32,
    /// The namespaces whose lists occupied this slot, oldest first. Each owns the tombstones that
    /// precede its revision.
    former_owners: Vec<(Revision, NamespaceId)>,
}

impl Namespaces {
    /// Creates the table of a new cluster.
    pub fn initial(names: &[Namespace]) -> Result<Self, Rejection> {
        let mut namespaces = Self::default();
        for (slot, name) in (0..=u16::MAX).map(NamespaceId).zip(names) {
            namespaces.check_new_namespace(name)?;
            namespaces.put_namespace(slot, name.clone());
        }
        Ok(namespaces)
    }

    /// Returns a counter that changes whenever a slot gets a new occupant or new identifier types.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the namespace that owned a slot at `revision`.
    pub fn owner_at(&self, slot: NamespaceId, revision: Revision) -> NamespaceId {
        let history = self.row(slot).and_then(|row| row.history.as_deref());
        let owners = history.map_or(&[][..], |history| &history.former_owners);
        owners
            .get(owners.partition_point(|(until, _)| *until <= revision))
            .map_or_else(|| self.owner(slot), |(_, owner)| *owner)
    }

    pub(super) fn check_new_namespace(&self, name: &Namespace) -> Result<(), Rejection> {
        if self.by_name.contains_key(name) {
            return inconsistent("namespace already exists");
        }
        if self.by_name.len() >= limits::MAX_NAMESPACES {
            return Err(Rejection::RegistryFull {
                what: "namespaces",
                limit: limits::MAX_NAMESPACES,
            });
        }
        Ok(())
    }

    pub(super) fn put_namespace(&mut self, slot: NamespaceId, name: Namespace) {
        self.by_name.insert(name.clone(), slot);
        self.row_mut(slot).name = Some(name);
        self.version += 1;
    }

    pub(super) fn put_list(&mut self, slot: NamespaceId, mut list: ListInfo) {
        let owner = self.row_mut(list.owner);
        owner.lists.insert(list.name.clone(), slot);
        if let Some(history) = &owner.history
            && !list.name.is_qualified()
        {
            list.imports = history.last_import;
        }
        self.row_mut(slot).list = Some(Box::new(list));
        self.version += 1;
    }

    /// Returns a slot's row, extending the table if the slot is new.
    fn row_mut(&mut self, slot: NamespaceId) -> &mut NamespaceRow {
        let index = usize::from(slot.0);
        if index >= self.rows.len() {
            self.rows.resize_with(index + 1, NamespaceRow::default);
        }
        self.rows[index].name_hash.take();
        &mut self.rows[index]
    }

    fn history_mut(&mut self, slot: NamespaceId) -> &mut SlotHistory {
        self.row_mut(slot).history.get_or_insert_default()
    }

    fn unused_slots(&self) -> usize {
        limits::MAX_SLOTS - self.withheld_slots - self.rows.len()
    }

    fn unused_slot(&self) -> Option<NamespaceId> {
        let next = u16::try_from(self.rows.len()).ok()?;
        (self.unused_slots() > 0).then_some(NamespaceId(next))
    }

    pub fn history_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let rows = (0..).zip(&self.rows).filter_map(|(slot, row)| {
            let history = row.history.as_deref()?;
            let former = history
                .former_owners
                .iter()
                .map(|(until, owner)| FormerOwner { owner: owner.0.into(), until: *until });
            Some(persisted::SlotHistory {
                slot,
                last_import: history.last_import,
                former_owners: former.collect(),
            })
        });
        rule_sections(rows, |section| &mut section.slot_histories)
    }

    pub fn restore_history(&mut self, row: &persisted::SlotHistory) -> Result<(), DecodeError> {
        let slot = NamespaceId::stored(row.slot)?;
        if self.row(slot).is_none() {
            return Err(DecodeError::Damaged("a history refers to an unknown slot"));
        }
        let former = row
            .former_owners
            .iter()
            .map(|former| Ok((former.until, NamespaceId::stored(former.owner)?)));
        *self.history_mut(slot) = SlotHistory {
            last_import: row.last_import.min(limits::MAX_IMPORTS_PER_LIST),
            former_owners: former.collect::<Result<_, DecodeError>>()?,
        };
        Ok(())
    }
}

impl State {
    /// Leaves only `unused` slots in the table, so that a test can fill it quickly.
    #[cfg(test)]
    pub(crate) fn withhold_slots(&mut self, unused: usize) {
        let namespaces = Arc::make_mut(&mut self.namespaces);
        namespaces.withheld_slots = limits::MAX_SLOTS - namespaces.rows.len() - unused;
    }

    /// Adds a namespace. The state is unchanged on error.
    pub fn add_namespace(&mut self, name: Namespace) -> Result<(), Rejection> {
        self.namespaces.check_new_namespace(&name)?;
        let slot = self
            .namespaces
            .unused_slot()
            .or_else(|| self.vacant_slots().next())
            .ok_or(SLOTS_FULL)?;
        self.evict_list(slot, slot);
        Arc::make_mut(&mut self.namespaces).put_namespace(slot, name);
        Ok(())
    }

    /// Adds a list and returns its slot. The state is unchanged on error.
    pub fn add_list(&mut self, list: ListInfo) -> Result<NamespaceId, Rejection> {
        let slot = self.slot_for_list(list.owner, &list.name)?;
        self.evict_list(slot, list.owner);
        Arc::make_mut(&mut self.namespaces).put_list(slot, list);
        Ok(slot)
    }

    /// Returns the slot that a new list of `owner` would get.
    pub fn slot_for_list(
        &self,
        owner: NamespaceId,
        name: &ListName,
    ) -> Result<NamespaceId, Rejection> {
        let lists = self.namespaces.row(owner).into_iter().flat_map(|row| &row.lists);
        let first_vacant = |lists: &mut dyn Iterator<Item = (&ListName, &NamespaceId)>| {
            lists.map(|(_, slot)| *slot).filter(|slot| self.is_vacant(*slot)).min()
        };
        let mut counted = lists.clone().filter(|(other, _)| {
            !self.supports(Feature::SlotReuse) || other.is_qualified() == name.is_qualified()
        });
        if counted.clone().count() >= limits::MAX_LISTS_PER_NAMESPACE {
            match first_vacant(&mut counted) {
                Some(slot) => return Ok(slot),
                // `check_list_capacity` enforces the limit. A point-in-time restore can exceed it,
                // because it keeps lists that the original cluster emptied.
                None if self.supports(Feature::SlotReuse) => {}
                None => return Err(LISTS_FULL),
            }
        }
        self.namespaces
            .unused_slot()
            .or_else(|| first_vacant(&mut lists.clone()))
            .or_else(|| self.vacant_slots().next())
            .ok_or(SLOTS_FULL)
    }

    /// Checks that there is a slot for `list` in the namespace, and in every child namespace for
    /// which a row has tokens. Otherwise, a row could be rejected after it had changed some of
    /// them.
    ///
    /// The lists of a parent or child do not count toward a namespace's limit, so that related
    /// namespaces cannot block each other's imports.
    pub fn check_list_capacity(
        &self,
        namespace: &Namespace,
        list: &ListName,
        rows: &[ImportRow],
    ) -> Result<(), Rejection> {
        if !self.supports(Feature::AtomicListChanges) {
            return Ok(());
        }
        let id = self.namespaces.id(namespace)?;
        let children: BTreeSet<NamespaceId> = rows
            .iter()
            .flat_map(|row| match row {
                ImportRow::OptOut { children, .. } => &children[..],
                ImportRow::Refused => &[],
            })
            .filter_map(|(child, _)| self.child(id, child))
            .collect();
        let qualified = list.qualified(namespace);
        let own = self.namespaces.list(id, list);
        let lists = self.namespaces.row(id).into_iter().flat_map(|row| &row.lists);
        let in_use = lists.filter(|(name, slot)| !name.is_qualified() && !self.is_vacant(**slot));
        if own.is_none_or(|slot| self.is_vacant(slot))
            && in_use.count() >= limits::MAX_LISTS_PER_NAMESPACE
        {
            return Err(LISTS_FULL);
        }
        let in_children = children.into_iter().map(|child| self.namespaces.list(child, &qualified));
        // An existing list that is vacant could lose its slot to one of the others.
        let slots = iter::once(own).chain(in_children);
        let needed = slots.filter(|slot| slot.is_none_or(|slot| self.is_vacant(slot)));
        let missing = needed.count().saturating_sub(self.namespaces.unused_slots());
        if self.vacant_slots().take(missing).count() < missing {
            return Err(SLOTS_FULL);
        }
        Ok(())
    }

    fn is_vacant(&self, slot: NamespaceId) -> bool {
        !self.records.is_occupied(slot)
            && self.namespaces.list_info(slot).is_some()
            && self.supports(Feature::SlotReuse)
    }

    pub fn vacant_slots(&self) -> impl Iterator<Item = NamespaceId> + '_ {
        (0..=u16::MAX)
            .take(self.namespaces.slot_count())
            .map(NamespaceId)
            .filter(|slot| self.is_vacant(*slot))
    }

    /// Removes the list in `slot`, if there is one, so that `new_owner` can use the slot from the
    /// next event on.
    fn evict_list(&mut self, slot: NamespaceId, new_owner: NamespaceId) {
        let namespaces = Arc::make_mut(&mut self.namespaces);
        let Some(list) = namespaces.row_mut(slot).list.take() else {
            return;
        };
        namespaces.row_mut(list.owner).lists.remove(&list.name);
        if list.owner != new_owner {
            let former_owners = &mut namespaces.history_mut(slot).former_owners;
            former_owners.push((self.revision + 1, list.owner));
        }
        if list.imports > 0 && !list.name.is_qualified() {
            let last_import = &mut namespaces.history_mut(list.owner).last_import;
            *last_import = list.imports.max(*last_import);
            if let Some(namespace) = namespaces.name(list.owner) {
                self.imports.keep_undone(namespace, &list);
            }
        }
    }
}
