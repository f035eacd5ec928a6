//! The defaults that purposes take from their parents, and the consents that cover them.

use std::collections::BTreeMap;

use super::{PurposeId, Registry};
use crate::purpose::{Purpose, default_purposes};
use crate::{Millis, PurposeName, Rejection, Revision, limits};

/// The `since` and `since_at` of a purpose that is older than every consent.
const FROM_THE_START: (Revision, Millis) = (1, Millis(0));

impl Registry {
    /// Returns the revision and the time after which an opt-in covers a descendant that denies by
    /// default, or `None` if it never does.
    pub(crate) fn covered_since(
        &self,
        opted_in: PurposeId,
        id: PurposeId,
    ) -> Option<(Revision, Millis)> {
        if id == opted_in {
            return Some((0, Millis(0)));
        }
        let entry = self.registered(id).filter(|entry| entry.purpose.consent_text.is_empty())?;
        let (own, parent) = (self.since(id), self.covered_since(opted_in, entry.parent)?);
        let is_included = entry.purpose.is_lenient() && self.is_topic(id);
        Some(match (entry.purpose.only_follows(), is_included) {
            (true, true) => parent,
            (true, false) => parent.max(own),
            (false, true) => parent.min(own),
            (false, false) => own,
        })
    }

    /// Returns each ancestor whose opt-ins cover a purpose that denies by default, and the revision
    /// after which they do.
    pub fn covering(&self, name: &PurposeName) -> impl Iterator<Item = (PurposeName, Revision)> {
        self.id(name).into_iter().flat_map(move |id| {
            let ancestors = self.path(id).skip(1);
            ancestors.filter_map(move |one| Some((self.name(one)?, self.covered_since(one, id)?.0)))
        })
    }

    fn is_topic(&self, id: PurposeId) -> bool {
        self.registered(id).is_some_and(|entry| self.deciding_type(entry.parent).is_some())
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
        if put.only_follows() && self.id(&put.name).is_some_and(|id| self.is_built_in(id)) {
            (put.since, put.since_at) = FROM_THE_START;
        }
        Ok(())
    }

    fn is_built_in(&self, id: PurposeId) -> bool {
        default_purposes().iter().any(|purpose| self.id(&purpose.name) == Some(id))
    }

    /// Returns whether replacing a purpose with `put` lets earlier consents allow more.
    pub(super) fn extends_consents(&self, put: &Purpose) -> bool {
        let Some((id, current)) = self.id(&put.name).zip(self.get(&put.name)) else { return false };
        let denies = |one| self.purpose(one).is_some_and(|one| !one.essential && one.denies(None));
        (put.since < current.since
            || put.is_lenient() && !current.is_lenient() && self.is_topic(id))
            && self.ids().any(|one| self.covers(id, one) && denies(one))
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
                (next.since, next.since_at) = FROM_THE_START;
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
