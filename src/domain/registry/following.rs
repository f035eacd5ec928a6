//! The defaults that purposes take from their parents, and the consents that cover them.

use std::collections::BTreeMap;

use super::{PurposeId, Registered, Registry};
use crate::purpose::{Purpose, default_purposes};
use crate::{Millis, PurposeName, Region, Rejection, Revision, limits};

impl Registry {
    /// Returns the revision and the time after which an opt-in covers a descendant that denies by
    /// default in `region`, or `None` if it never does.
    pub(crate) fn covered_since(
        &self,
        opted_in: PurposeId,
        id: PurposeId,
        region: Region,
    ) -> Option<(Revision, Millis)> {
        let mut since = (0, Millis(0));
        for step in self.path(id).take_while(|step| *step != opted_in) {
            let Registered { purpose, parent } = self.registered(step)?;
            if !purpose.consent_text.is_empty() {
                return None;
            }
            if !self.is_included(purpose, *parent, purpose.follows_in(region)) {
                since = (since.0.max(purpose.since), since.1.max(purpose.since_at));
            }
        }
        Some(since)
    }

    /// Returns each ancestor whose opt-ins cover a purpose that denies by default in `region`, and
    /// the revision after which they do.
    pub fn covering(
        &self,
        name: &PurposeName,
        region: Option<Region>,
    ) -> impl Iterator<Item = (PurposeName, Revision)> {
        let region = region.unwrap_or(Region::STRICTEST);
        self.id(name).into_iter().flat_map(move |id| {
            self.path(id).skip(1).filter_map(move |ancestor| {
                Some((self.name(ancestor)?, self.covered_since(ancestor, id, region)?.0))
            })
        })
    }

    /// Returns whether a consent that covers the parent covers a purpose too, whatever its date.
    /// `follows` is whether the purpose has its parent's default in the person's region.
    fn is_included(&self, purpose: &Purpose, parent: PurposeId, follows: bool) -> bool {
        follows && purpose.origin.is_built_in
            || (follows || purpose.origin.is_lenient) && self.deciding_type(parent).is_some()
    }

    /// Returns the purposes with which the own defaults of a child of `parent` are compared: the
    /// parent, and the nearest one that sets a deciding type.
    fn parent_and_channel(&self, parent: PurposeId) -> impl Iterator<Item = &Purpose> {
        let mut above = self.path(parent).filter_map(|step| self.purpose(step));
        self.purpose(parent).into_iter().chain(above.find(|one| one.deciding_type.is_some()))
    }

    fn is_lenient_below(&self, parent: PurposeId, purpose: &Purpose) -> bool {
        parent != PurposeId::ROOT
            && !purpose.essential
            && !purpose.only_follows()
            && self.parent_and_channel(parent).all(|above| !above.allows_more_than(purpose))
    }

    /// Gives a requested definition its parent's defaults, if it follows them.
    pub fn complete_defaults(&self, put: &mut Purpose) -> Result<(), Rejection> {
        if !put.origin.follows_parent {
            return Ok(());
        }
        let parent = self.purpose(self.parent_of(&put.name)?).filter(|parent| !parent.essential);
        let why = "`default_deny` is required, because the parent has no default to follow";
        follow(put, parent.ok_or(Rejection::PurposeInvalid { why })?)
    }

    /// Updates a purpose whose own defaults have just been set or removed.
    pub(super) fn compare_defaults(&self, put: &mut Purpose) -> Result<(), Rejection> {
        put.origin.is_lenient = self.is_lenient_below(self.parent_of(&put.name)?, put);
        put.origin.is_built_in =
            put.origin.follows_parent && self.id(&put.name).is_some_and(|id| self.is_built_in(id));
        Ok(())
    }

    fn is_built_in(&self, id: PurposeId) -> bool {
        default_purposes().iter().any(|purpose| self.id(&purpose.name) == Some(id))
    }

    /// Returns whether replacing a purpose with `put` lets earlier consents allow more.
    pub(super) fn extends_consents(&self, put: &Purpose) -> Result<bool, Rejection> {
        let Some(current) = self.get(&put.name).or_else(|| self.removed(&put.name)) else {
            return Ok(false);
        };
        let parent = self.parent_of(&put.name)?;
        let gains = |follows: &dyn Fn(&Purpose) -> bool| {
            self.is_included(put, parent, follows(put))
                && !self.is_included(current, parent, follows(current))
        };
        let mut regions =
            current.own_regions().map(|(region, _)| region).chain([Region::STRICTEST]);
        let denies = |one: &Purpose| !one.essential && one.denies(None);
        Ok((gains(&|one| one.origin.follows_parent)
            || regions.any(|region| gains(&|one| one.follows_in(region))))
            && (denies(current)
                || self.purposes().any(|one| one.name.is_within(&put.name) && denies(one))))
    }

    /// Returns the descendants whose defaults change with `put`, parents first.
    pub(super) fn followers_of(&self, put: &Purpose) -> Result<Vec<Purpose>, Rejection> {
        let Some(top) = self.id(&put.name) else { return Ok(Vec::new()) };
        let mut changed = BTreeMap::from([(top, put.clone())]);
        for (id, entry) in self.ids().filter_map(|id| Some((id, self.registered(id)?))) {
            if entry.purpose.origin.follows_parent
                && let Some(parent) = changed.get(&entry.parent).filter(|one| !one.essential)
            {
                let mut next = entry.purpose.clone();
                follow(&mut next, parent)?;
                if next != entry.purpose {
                    next.schema_version = next.schema_version.max(parent.schema_version);
                    changed.insert(id, next);
                }
            }
        }
        changed.remove(&top);
        Ok(changed.into_values().collect())
    }

    /// Returns the definitions that change at feature level 20. A built-in child that was never
    /// changed follows its parent, which can only deny more.
    pub(crate) fn with_origins(&self) -> Vec<Purpose> {
        let convert = |id: PurposeId| {
            let (entry, mut next) = (self.registered(id)?, self.purpose(id)?.clone());
            let parent = self.purpose(entry.parent).filter(|parent| !parent.essential)?;
            if next.schema_version == 1 && !next.denies(None) && self.is_built_in(id) {
                next.follow(parent);
                next.origin.is_built_in = true;
            } else {
                // The defaults above it may have changed since it was compared with them.
                let is_comparable = |above: &Purpose| above.since <= next.since;
                next.origin.is_lenient = (!next.denies(None)
                    || self.parent_and_channel(entry.parent).all(is_comparable))
                    && self.is_lenient_below(entry.parent, &next);
            }
            (next != entry.purpose).then_some(next)
        };
        self.ids().filter_map(convert).collect()
    }
}

fn follow(purpose: &mut Purpose, parent: &Purpose) -> Result<(), Rejection> {
    purpose.follow(parent);
    let why = "a purpose can have at most 64 regional defaults, including those of its parent";
    (purpose.regions.len() <= limits::MAX_PURPOSE_REGIONS).ok_or(Rejection::PurposeInvalid { why })
}
