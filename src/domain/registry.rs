//! The purpose registry: the tree of registered purposes.

mod following;
mod plan;
mod renaming;

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::ids::{Millis, Revision};
use super::names::{IdentifierType, PurposeName};
use super::purpose::Purpose;
use super::rejection::Rejection;
use crate::limits;

pub use plan::PurposePlan;

/// The 1-based position of a purpose in registration order, which is the same on every node. ID 0
/// is `*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PurposeId(pub(crate) u16);

impl PurposeId {
    /// The ID of `*`, the root of all non-essential purposes.
    pub(crate) const ROOT: Self = Self(0);
}

/// The registered purposes.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    /// The purposes in registration order. The purpose with ID `n` is at index `n - 1`.
    purposes: Vec<Registered>,
    /// Maps current and former names to IDs.
    by_name: HashMap<PurposeName, PurposeId>,
    /// Whether any purpose has been renamed.
    renamed: bool,
    schema_version: u32,
    /// The transitive closure of `also_denied_by` for each purpose. Empty lists are omitted.
    also_denied_by: BTreeMap<PurposeId, Vec<PurposeId>>,
}

#[derive(Debug, Clone)]
struct Registered {
    purpose: Purpose,
    parent: PurposeId,
}

impl Registry {
    /// Returns the purpose with this name, or `None` if the name is unknown or `*`.
    pub fn get(&self, name: &PurposeName) -> Option<&Purpose> {
        self.id(name).and_then(|id| self.purpose(id))
    }

    /// Returns all purposes that have not been removed, sorted by name.
    pub fn purposes(&self) -> impl Iterator<Item = &Purpose> {
        let mut sorted: Vec<&Purpose> =
            self.in_order().filter(|purpose| !purpose.removed).collect();
        sorted.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        sorted.into_iter()
    }

    /// Returns the schema version, which increases whenever a purpose is added or changes its
    /// meaning.
    pub fn schema_version(&self) -> u32 {
        self.schema_version
    }

    /// Rejects a caller that was built against a newer schema version than the registry's.
    pub fn check_schema(&self, requested: u32) -> Result<(), Rejection> {
        if requested <= self.schema_version {
            Ok(())
        } else {
            Err(Rejection::SchemaUnknown { asked: requested, known: self.schema_version })
        }
    }

    /// Returns the purposes in registration order, including removed ones.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = &Purpose> {
        self.purposes.iter().map(|registered| &registered.purpose)
    }

    /// Returns the IDs of all purposes that have not been removed.
    pub(crate) fn ids(&self) -> impl Iterator<Item = PurposeId> + '_ {
        let ids = (1..).map(PurposeId).zip(&self.purposes);
        ids.filter(|(_, entry)| !entry.purpose.removed).map(|(id, _)| id)
    }

    /// Resolves a current or former name, or `*`, to its ID.
    pub(crate) fn id(&self, name: &PurposeName) -> Option<PurposeId> {
        if name.is_root() {
            return Some(PurposeId::ROOT);
        }
        let known = self.by_name.get(name).copied();
        known.or_else(|| self.id_by_path(name))
    }

    /// Returns the purpose with this ID, or `None` for `*`.
    pub(crate) fn purpose(&self, id: PurposeId) -> Option<&Purpose> {
        self.registered(id).map(|registered| &registered.purpose)
    }

    /// Returns the current name for an ID, including `*` for the root.
    pub(crate) fn name(&self, id: PurposeId) -> Option<PurposeName> {
        if id == PurposeId::ROOT {
            return Some(PurposeName::root());
        }
        self.purpose(id).map(|purpose| purpose.name.clone())
    }

    /// Returns `id` followed by its ancestors, ending with `*`.
    pub(crate) fn path(&self, id: PurposeId) -> impl Iterator<Item = PurposeId> + '_ {
        std::iter::successors(Some(id), |id| {
            self.registered(*id).map(|registered| registered.parent)
        })
    }

    /// Returns whether `id` is a strict descendant of `ancestor`.
    pub(crate) fn is_descendant(&self, id: PurposeId, ancestor: PurposeId) -> bool {
        self.path(id).skip(1).any(|step| step == ancestor)
    }

    /// Returns whether `id` is `ancestor` or one of its descendants.
    pub(crate) fn covers(&self, ancestor: PurposeId, id: PurposeId) -> bool {
        self.path(id).any(|step| step == ancestor)
    }

    /// Returns whether one purpose covers the other.
    pub(crate) fn overlap(&self, one: PurposeId, other: PurposeId) -> bool {
        self.covers(one, other) || self.covers(other, one)
    }

    /// Returns whether an opt-out of `stated` denies `purpose` or one of its descendants through
    /// `also_denied_by`.
    pub(crate) fn is_related(&self, stated: PurposeId, purpose: PurposeId) -> bool {
        self.relations().any(|(id, others)| {
            self.covers(purpose, id) && others.iter().any(|other| self.covers(stated, *other))
        })
    }

    /// Returns whether an opt-in to one purpose can revoke all or part of an opt-out of another.
    pub(crate) fn answers(&self, opted_in: PurposeId, opted_out: PurposeId) -> bool {
        let mut own = self.also_denied_by(opted_in).iter().chain([&opted_in]);
        own.any(|id| self.covers(opted_out, *id))
    }

    pub(crate) fn is_essential(&self, id: PurposeId) -> bool {
        self.purpose(id).is_some_and(|purpose| purpose.essential)
    }

    /// Returns the purposes that set a deciding type, or that other purposes' opt-outs deny.
    pub(crate) fn with_own_rules(&self) -> impl Iterator<Item = PurposeId> + '_ {
        let deciding =
            |id: &PurposeId| self.purpose(*id).is_some_and(|one| one.deciding_type.is_some());
        self.ids().filter(deciding).chain(self.relations().map(|(id, _)| id))
    }

    /// Resolves a purpose name, or `*`, for use in a preference. Rejects unknown and essential
    /// purposes.
    pub(crate) fn resolve_for_preference(
        &self,
        name: &PurposeName,
    ) -> Result<PurposeId, Rejection> {
        let id =
            self.id(name).ok_or_else(|| Rejection::PurposeUnknown { purpose: name.to_string() })?;
        match self.purpose(id) {
            Some(purpose) if purpose.essential => {
                Err(Rejection::PurposeEssential { purpose: name.to_string() })
            }
            _ => Ok(id),
        }
    }

    /// Returns the revision and time at which a purpose was registered or its meaning last changed.
    /// Both values are 0 if they are unknown or if `id` is `*`.
    pub(crate) fn since(&self, id: PurposeId) -> (Revision, Millis) {
        let purpose = self.purpose(id);
        purpose.map_or((0, Millis(0)), |purpose| (purpose.since, purpose.since_at))
    }

    pub(crate) fn reset_time(&mut self, now: Millis) {
        for Registered { purpose, .. } in &mut self.purposes {
            purpose.since_at = purpose.since_at.min(now);
        }
    }

    /// Returns the version of the purpose's consent text, or an empty string if none is set.
    pub(crate) fn consent_text(&self, id: PurposeId) -> &str {
        self.purpose(id).map_or("", |purpose| &purpose.consent_text)
    }

    /// Returns the revision at which the purpose's consent text last changed, or 0 if it has never
    /// changed.
    pub(crate) fn consent_since(&self, id: PurposeId) -> Revision {
        self.purpose(id).map_or(0, |purpose| purpose.consent_since)
    }

    /// See [`Purpose::outdates`].
    pub(crate) fn outdates(&self, id: PurposeId, revision: Revision) -> bool {
        self.purpose(id).is_some_and(|purpose| purpose.outdates(revision))
    }

    /// Returns the type of the identifier whose consent counts for the others in a check.
    pub(crate) fn deciding_type(&self, id: PurposeId) -> Option<&IdentifierType> {
        let nearest = self.path(id).find_map(|step| self.purpose(step)?.deciding_type.as_ref());
        nearest.filter(|name| **name != IdentifierType::NONE)
    }

    /// Returns whether identifiers of a type have the last word for a purpose.
    pub fn is_decided_by(&self, purpose: &PurposeName, name: &IdentifierType) -> bool {
        self.id(purpose).and_then(|id| self.deciding_type(id)) == Some(name)
    }

    /// Returns the latest revision at which any descendant of `id` that is denied by default, or
    /// follows its parent, was registered or redefined. An opt-in to `id` that predates this
    /// revision may not cover that purpose.
    pub(crate) fn last_consent_needed(&self, id: PurposeId) -> Revision {
        let denied = self.purposes.iter().zip(1_u16..).filter(|(entry, at)| {
            let purpose = &entry.purpose;
            (purpose.denies(None) || purpose.origin.follows_parent)
                && !purpose.removed
                && self.is_descendant(PurposeId(*at), id)
        });
        denied.map(|(entry, _)| entry.purpose.since).max().unwrap_or(0)
    }

    /// Returns the other purposes for which an opt-out also causes `id` to be denied.
    ///
    /// The result is the transitive closure of the `also_denied_by` lists of `id` and its
    /// ancestors. It excludes `id` itself, the ancestors of `id`, and purposes that have become
    /// essential.
    pub(crate) fn also_denied_by(&self, id: PurposeId) -> &[PurposeId] {
        self.also_denied_by.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Like `also_denied_by`, but by name.
    pub fn related(&self, name: &PurposeName) -> impl Iterator<Item = &PurposeName> {
        let others = self.id(name).map_or(&[][..], |id| self.also_denied_by(id));
        others.iter().filter_map(|id| Some(&self.purpose(*id)?.name))
    }

    /// Returns each purpose that is also denied by opt-outs of other purposes, paired with those
    /// other purposes. This follows `also_denied_by` transitively.
    pub(crate) fn relations(&self) -> impl Iterator<Item = (PurposeId, &[PurposeId])> {
        let all = self.also_denied_by.iter();
        all.map(|(id, others)| (*id, others.as_slice()))
    }

    /// Stores a purpose definition taken from an event. Returns the purpose's ID and its previous
    /// definition, if any.
    pub(crate) fn put(
        &mut self,
        purpose: Purpose,
    ) -> Result<(PurposeId, Option<Purpose>), Rejection> {
        let (id, before) = self.upsert(purpose)?;
        let is_alike = |(old, new): (&Purpose, &Purpose)| {
            (&old.name, old.essential, old.removed, &old.also_denied_by)
                == (&new.name, new.essential, new.removed, &new.also_denied_by)
        };
        // One change of a default can reach thousands of descendants.
        if !before.as_ref().zip(self.purpose(id)).is_some_and(is_alike) {
            self.rebuild_relations();
        }
        Ok((id, before))
    }

    /// Loads purposes from a snapshot, rejecting duplicates.
    pub(crate) fn restore(
        &mut self,
        purposes: impl IntoIterator<Item = Purpose>,
    ) -> Result<(), Rejection> {
        for purpose in purposes {
            if self.upsert(purpose)?.1.is_some() {
                return Err(Rejection::DuplicatePurpose);
            }
        }
        self.rebuild_relations();
        Ok(())
    }

    fn upsert(&mut self, purpose: Purpose) -> Result<(PurposeId, Option<Purpose>), Rejection> {
        let version = self.schema_version.max(purpose.schema_version);
        let known = |name: &PurposeName| self.by_name.get(name).copied();
        let id = known(&purpose.name);
        // If the purpose was renamed, look it up by its former names.
        if let Some(id) = id.or_else(|| purpose.former_names.iter().find_map(known))
            && let Some(registered) = self.purposes.get_mut(usize::from(id.0).wrapping_sub(1))
        {
            self.schema_version = version;
            let (name, removed) = (purpose.name.clone(), purpose.removed);
            let before = std::mem::replace(&mut registered.purpose, purpose);
            if before.name != name {
                self.propagate_rename(&before.name, &name);
            }
            if before.name != name || removed {
                self.rebuild_index();
            }
            return Ok((id, Some(before)));
        }
        let parent = if purpose.removed {
            // The parent of a removed purpose may have been removed too.
            PurposeId::ROOT
        } else {
            self.parent_of(&purpose.name)?
        };
        // Removed purposes stay in the vector, so IDs are never reused.
        let id = u16::try_from(self.purposes.len() + 1).ok().filter(|_| !self.is_full());
        let id =
            PurposeId(id.ok_or(Rejection::RegistryFull {
                what: "purposes",
                limit: limits::MAX_PURPOSES,
            })?);
        self.schema_version = version;
        if !purpose.removed {
            self.renamed |= !purpose.former_names.is_empty();
            let names = std::iter::once(&purpose.name).chain(&purpose.former_names);
            self.by_name.extend(names.map(|name| (name.clone(), id)));
        }
        self.purposes.push(Registered { purpose, parent });
        Ok((id, None))
    }

    /// Sets the schema version to the value recorded in a snapshot.
    pub(crate) fn restore_schema_version(&mut self, version: u32) {
        self.schema_version = version;
    }

    /// Recomputes the transitive closure of `also_denied_by` for all purposes.
    fn rebuild_relations(&mut self) {
        let purposes = (1..).map(PurposeId).zip(self.in_order());
        let ids = |purpose: &Purpose| {
            let names = purpose.also_denied_by.iter();
            names.filter_map(|name| self.resolve_for_preference(name).ok()).collect()
        };
        let direct =
            purposes.filter(|(_, purpose)| !purpose.removed && !purpose.also_denied_by.is_empty());
        let direct: BTreeMap<PurposeId, Vec<PurposeId>> =
            direct.map(|(id, purpose)| (id, ids(purpose))).collect();
        self.also_denied_by = if direct.is_empty() {
            BTreeMap::new()
        } else {
            let all = (1..).map(PurposeId).zip(self.in_order());
            all.filter(|(_, purpose)| !purpose.removed)
                .map(|(id, _)| (id, self.denying_closure(id, &direct)))
                .filter(|(_, others)| !others.is_empty())
                .collect()
        };
    }

    /// Returns all other purposes whose opt-outs deny `id`. `direct` contains each purpose's own
    /// `also_denied_by` list.
    fn denying_closure(
        &self,
        id: PurposeId,
        direct: &BTreeMap<PurposeId, Vec<PurposeId>>,
    ) -> Vec<PurposeId> {
        let path: Vec<PurposeId> = self.path(id).collect();
        let mut others = Vec::new();
        let mut stack = vec![id];
        while let Some(next) = stack.pop() {
            for other in self.path(next).filter_map(|step| direct.get(&step)).flatten() {
                if !path.contains(other) && !others.contains(other) {
                    others.push(*other);
                    stack.push(*other);
                }
            }
        }
        others.sort_unstable();
        others
    }

    fn is_full(&self) -> bool {
        self.in_order().filter(|purpose| !purpose.removed).count() >= limits::MAX_PURPOSES
    }

    fn registered(&self, id: PurposeId) -> Option<&Registered> {
        self.purposes.get(usize::from(id.0).checked_sub(1)?)
    }

    /// Returns the ID of the parent of `name`. The parent of a top-level name is `*`. `name` itself
    /// does not have to be registered.
    pub(crate) fn parent_of(&self, name: &PurposeName) -> Result<PurposeId, Rejection> {
        let Some(parent) = name.parent() else {
            return Ok(PurposeId::ROOT);
        };
        let known = self.id(&PurposeName::parse(parent)?);
        known.ok_or_else(|| Rejection::ParentUnknown { purpose: name.to_string() })
    }
}

#[cfg(test)]
mod tests;
