//! Purpose renaming. Former names remain valid as aliases.

use std::iter;

use super::{PurposeId, Registered, Registry};
use crate::{limits, names::PurposeName, purpose::Purpose, rejection::Rejection};

impl Registry {
    /// Returns up to 32 names of a purpose, starting with the current one. Includes the aliases
    /// created by renaming the purpose or its ancestors.
    pub(crate) fn names(&self, id: PurposeId) -> Vec<PurposeName> {
        let Some(Registered { purpose, parent }) = self.registered(id) else {
            return vec![PurposeName::root()];
        };
        let own = iter::once(&purpose.name).chain(&purpose.former_names);
        let Some(parent_purpose) = self.purpose(*parent) else {
            return own.cloned().collect();
        };
        let names = self.names(*parent).into_iter().flat_map(|parent_name| {
            let moved =
                own.clone().filter_map(|name| name.renamed(&parent_purpose.name, &parent_name));
            moved.collect::<Vec<_>>()
        });
        names.take(limits::MAX_NAMES_PER_PURPOSE).collect()
    }

    /// Returns `name` together with all other names of the same purpose.
    pub fn aliases(&self, name: &PurposeName) -> Vec<PurposeName> {
        let mut names = self.id(name).map_or(Vec::new(), |id| self.names(id));
        if !names.contains(name) {
            names.push(name.clone());
        }
        names
    }

    /// Returns whether `name` is `ancestor` or one of its descendants, taking former names into
    /// account.
    pub fn is_within(&self, name: &PurposeName, ancestor: &PurposeName) -> bool {
        // For an unregistered name, start from its parent.
        let id = self.id(name).or_else(|| self.parent_of(name).ok());
        let ids = id.zip(self.id(ancestor));
        name.is_within(ancestor)
            || ids.is_some_and(|(id, ancestor)| self.path(id).any(|step| step == ancestor))
    }

    /// Returns whether a request that names `named` concerns `purpose`, in whole or in part.
    pub fn overlaps(&self, named: &PurposeName, purpose: &PurposeName) -> bool {
        let is_essential = || self.get(purpose).is_some_and(|found| found.essential);
        self.is_within(named, purpose)
            || self.is_within(purpose, named) && !(named.is_root() && is_essential())
    }

    /// Returns whether a preference recorded for the purpose `stated` affects decisions for
    /// `purpose`, either through the purpose tree or through `also_denied_by`.
    pub fn decides(&self, stated: &PurposeName, purpose: &PurposeName) -> bool {
        let others = self.id(purpose).map_or(&[][..], |id| self.also_denied_by(id));
        let denies =
            |stated| others.iter().any(|other| self.path(*other).any(|step| step == stated));
        self.is_within(purpose, stated) || self.id(stated).is_some_and(denies)
    }

    /// Like `is_related`, but by name.
    pub fn denies_through_relation(&self, stated: &PurposeName, purpose: &PurposeName) -> bool {
        let ids = self.id(stated).zip(self.id(purpose));
        ids.is_some_and(|(stated, purpose)| self.is_related(stated, purpose))
    }

    /// Returns the purpose as it would be after renaming it to `to`, or `None` if it already has
    /// that name.
    pub(crate) fn plan_renamed(
        &self,
        name: &PurposeName,
        to: &PurposeName,
    ) -> Result<Option<Purpose>, Rejection> {
        let id = self.id(name);
        let current = id.and_then(|id| self.registered(id));
        let Some(Registered { purpose, parent }) = current else {
            let purpose = name.to_string();
            return Err(Rejection::PurposeUnknown { purpose });
        };
        if self.parent_of(to)? != *parent {
            let purpose = purpose.name.to_string();
            return Err(Rejection::ParentDiffers { purpose });
        }
        let to = self.canonical_name(to)?;
        if to == purpose.name {
            return Ok(None);
        }
        let taken = self.by_name.get(&to).is_some_and(|owner| Some(*owner) != id);
        if taken || self.removed(&to).is_some() {
            let name = to.to_string();
            return Err(Rejection::NameTaken { name });
        }
        // The new names of all descendants must also fit the length limit.
        for entry in self.in_order() {
            let names = iter::once(&entry.name).chain(&entry.former_names);
            for moved in names.filter_map(|name| name.renamed(&purpose.name, &to)) {
                PurposeName::parse(moved.as_str())?;
            }
        }
        let mut former_names = purpose.former_names.clone();
        former_names.retain(|former| *former != to);
        former_names.push(purpose.name.clone());
        if former_names.len() > limits::MAX_FORMER_NAMES {
            return Err(Rejection::RegistryFull {
                what: "former names per purpose",
                limit: limits::MAX_FORMER_NAMES,
            });
        }
        Ok(Some(Purpose { name: to, former_names, ..purpose.clone() }))
    }

    /// Resolves a purpose name that starts with the former name of a renamed ancestor. Such names
    /// are not stored in the `by_name` index.
    pub(super) fn id_by_path(&self, name: &PurposeName) -> Option<PurposeId> {
        let renamed = self.renamed.then(|| self.canonical_name(name).ok()).flatten()?;
        self.by_name.get(&renamed).copied()
    }

    /// Rewrites `name` to use the current names of its ancestors.
    pub(super) fn canonical_name(&self, name: &PurposeName) -> Result<PurposeName, Rejection> {
        let parent = self.parent_of(name)?;
        let parent_name = name.parent().map(PurposeName::parse).transpose()?;
        let canonical_name = parent_name
            .and_then(|parent_name| name.renamed(&parent_name, &self.purpose(parent)?.name));
        match canonical_name {
            Some(canonical_name) => PurposeName::parse(canonical_name.as_str()),
            None => Ok(name.clone()),
        }
    }

    /// Returns the last removed purpose that had `name` as its current or former name.
    pub(super) fn removed(&self, name: &PurposeName) -> Option<&Purpose> {
        let removed = self.in_order().filter(|purpose| purpose.removed);
        removed
            .filter(|purpose| purpose.name == *name || purpose.former_names.contains(name))
            .last()
    }

    /// Applies a rename to the purpose's descendants and to all references in `also_denied_by`.
    pub(super) fn propagate_rename(&mut self, from: &PurposeName, to: &PurposeName) {
        for Registered { purpose, .. } in &mut self.purposes {
            let old = purpose.former_names.iter_mut().filter(|former| *former != from);
            let names = iter::once(&mut purpose.name).chain(old);
            for name in names.chain(&mut purpose.also_denied_by) {
                name.apply_rename(from, to);
            }
        }
    }

    /// Rebuilds the name index.
    pub(super) fn rebuild_index(&mut self) {
        self.by_name.clear();
        self.renamed = false;
        for (id, registered) in (1..).map(PurposeId).zip(&self.purposes) {
            let purpose = &registered.purpose;
            if !purpose.removed {
                self.renamed |= !purpose.former_names.is_empty();
                let names = iter::once(&purpose.name).chain(&purpose.former_names);
                self.by_name.extend(names.map(|name| (name.clone(), id)));
            }
        }
    }
}
