//! The rules for changing a purpose, and for when that needs approval.

use std::collections::{BTreeMap, BTreeSet};

use super::{PurposeId, Registry};
use crate::purpose::{EarlierText, Purpose, usual_deciding_type};
use crate::region::Atlas;
use crate::{IdentifierType, Millis, Principal, PurposeName, Rejection, Revision, limits};

/// The effect that creating or updating a purpose would have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurposePlan {
    /// The resulting purpose, including its schema version.
    pub(crate) purpose: Purpose,
    /// The descendants whose defaults change with it, parents first.
    pub(crate) followers: Vec<Purpose>,
    /// Whether the change would allow processing that is currently denied. Such a change requires
    /// two-person approval.
    pub(crate) widens: bool,
    /// Whether earlier consents allow more after the change, as after a return to an earlier
    /// consent text.
    pub(crate) revives_consents: bool,
    /// Whether the change gives an existing purpose the deciding type that it has in a new cluster.
    pub(crate) sets_usual_type: bool,
}

impl PurposePlan {
    /// Returns whether `principal` needs a second one. A sole operator could record the revived
    /// consents again anyway, or start a new cluster.
    pub(crate) fn needs_approval(&self, principal: &Principal) -> bool {
        self.widens
            || (self.revives_consents || self.sets_usual_type) && !principal.is_sole_operator()
    }

    /// Relates the purpose's defaults to those of its ancestors and descendants.
    pub(crate) fn relate_defaults(&mut self, registry: &Registry) -> Result<(), Rejection> {
        let current = registry.get(&self.purpose.name);
        if current.is_none_or(|current| {
            !has_same_meaning(current, &self.purpose) || current.origin != self.purpose.origin
        }) {
            registry.compare_defaults(&mut self.purpose)?;
        }
        self.revives_consents |= registry.extends_consents(&self.purpose)?;
        self.followers = registry.followers_of(&self.purpose)?;
        let allows_more =
            |next: &Purpose| registry.get(&next.name).is_some_and(|old| next.allows_more_than(old));
        self.widens |= self.followers.iter().any(allows_more);
        Ok(())
    }

    /// Records the consent text of `current` if the plan replaces it.
    pub(crate) fn remember_text(&mut self, current: &Purpose) {
        let Purpose { consent_text, consent_since, earlier_texts, .. } = &mut self.purpose;
        self.revives_consents |= *consent_text != current.consent_text
            && earlier_texts.iter().any(|earlier| earlier.text == *consent_text);
        if *consent_since != current.consent_since {
            let text = current.consent_text.clone();
            earlier_texts.push(EarlierText {
                text,
                after: current.consent_since,
                until: *consent_since,
            });
            earlier_texts.drain(..earlier_texts.len().saturating_sub(limits::MAX_EARLIER_TEXTS));
        }
    }
}

impl Registry {
    /// Computes the effect of creating or updating a purpose, or returns `None` if nothing would
    /// change.
    ///
    /// `at` is the revision and time of the resulting event, which are stored in the purpose. Pass
    /// 0 for both to leave them unset.
    pub(crate) fn plan(
        &self,
        put: &Purpose,
        at: (Revision, Millis),
        atlas: Atlas,
    ) -> Result<Option<PurposePlan>, Rejection> {
        put.validate()?;
        let current = self.get(&put.name);
        // Sort the regions so that comparisons do not depend on their order.
        let regions: BTreeMap<_, _> = put.regions.iter().copied().collect();
        let mut put = Purpose {
            name: match current {
                Some(current) => current.name.clone(),
                None => self.canonical_name(&put.name)?,
            },
            former_names: current.map_or(Vec::new(), |current| current.former_names.clone()),
            also_denied_by: self.resolve_also_denied_by(put)?,
            regions: regions.into_iter().collect(),
            ..put.clone()
        };
        put.origin.is_lenient = current.is_some_and(|current| current.origin.is_lenient);
        put.origin.is_built_in = current.is_some_and(|current| current.origin.is_built_in);
        self.complete_defaults(&mut put)?;
        let put = &put;
        let plan = self.plan_resolved(put, at, atlas)?;
        if !put.also_denied_by.is_empty()
            && let Some(plan) = &plan
        {
            let mut next = self.clone();
            next.put(plan.purpose.clone())?;
            let limit = limits::MAX_ALSO_DENIED_BY_TRANSITIVE;
            if next.relations().any(|(_, others)| others.len() > limit) {
                return Err(Rejection::TooManyDenying { limit });
            }
        }
        Ok(plan)
    }

    /// Preserves `consent_since` when `put` re-registers a purpose that was removed. The value is
    /// computed as if `put` were an ordinary update of the removed purpose at `revision`.
    pub(crate) fn keep_consent_date(&self, put: &mut Purpose, revision: Revision) {
        let removed = self.removed(&put.name);
        if let Some(removed) = removed.filter(|_| self.id(&put.name).is_none()) {
            put.consent_since = consent_since(removed, put, revision);
        }
    }

    /// Returns the purposes for which an opt-in would revoke more opt-outs once `put` is applied.
    ///
    /// For example, suppose that `a.b` lists `c` in `also_denied_by`. An opt-out of `c` then denies
    /// `a.b`, even if the person later opts in to `a`. If `put` adds `c` to the `also_denied_by`
    /// list of `a`, that opt-in allows `a.b` again, so the result includes `a`.
    pub(crate) fn newly_revoking(&self, put: &Purpose) -> Result<BTreeSet<PurposeId>, Rejection> {
        let mut revoking = BTreeSet::new();
        if put.also_denied_by.is_empty() {
            return Ok(revoking);
        }
        let mut next = self.clone();
        next.put(put.clone())?;
        for (id, others) in self.relations() {
            let gains = |step: &PurposeId| {
                let (before, after) = (self.also_denied_by(*step), next.also_denied_by(*step));
                others.iter().any(|other| after.contains(other) && !before.contains(other))
            };
            revoking.extend(self.path(id).filter(gains));
        }
        Ok(revoking)
    }

    /// Resolves the `also_denied_by` list of `put` to current names, in registration order.
    fn resolve_also_denied_by(&self, put: &Purpose) -> Result<Vec<PurposeName>, Rejection> {
        let current = self.get(&put.name);
        let mut ids = Vec::new();
        for name in &put.also_denied_by {
            // Keep accepting an entry that is already in the list, even if the listed purpose has
            // since become essential.
            let already_listed =
                current.is_some_and(|current| current.also_denied_by.contains(name));
            ids.push(match self.id(name) {
                Some(id) if already_listed => id,
                _ => self.resolve_for_preference(name)?,
            });
        }
        ids.sort_unstable();
        Ok(ids.into_iter().filter_map(|id| self.name(id)).collect())
    }

    fn plan_resolved(
        &self,
        put: &Purpose,
        at: (Revision, Millis),
        atlas: Atlas,
    ) -> Result<Option<PurposePlan>, Rejection> {
        let Purpose {
            name,
            description,
            essential,
            also_denied_by,
            consent_text,
            deciding_type,
            origin,
            // Compared by `has_same_meaning`.
            default_deny: _,
            regions: _,
            schema_version: _,
            since: _,
            since_at: _,
            former_names: _,
            removed: _,
            consent_since: _,
            earlier_texts: _,
        } = put;
        if *essential && !self.may_be_essential(put)? {
            return Err(Rejection::EssentialMisplaced { purpose: name.to_string() });
        }
        let Some(id) = self.id(name) else {
            return self.plan_new(put, at, atlas).map(Some);
        };
        let Some(current) = self.purpose(id) else {
            return Ok(None);
        };
        if current.essential
            && !*essential
            && let Some(child) = self.essential_child(id)
        {
            return Err(Rejection::EssentialMisplaced { purpose: child.name.to_string() });
        }
        let same_meaning = has_same_meaning(current, put);
        if same_meaning
            && current.origin == *origin
            && current.consent_text == *consent_text
            && current.description == *description
            && current.deciding_type == *deciding_type
            && current.also_denied_by == *also_denied_by
        {
            return Ok(None);
        }
        let (schema_version, (since, since_at)) = if same_meaning {
            (current.schema_version, (current.since, current.since_at))
        } else {
            (self.schema_version.saturating_add(1), at)
        };
        let sets_type = sets_deciding_type(self.deciding_type(id), put);
        let is_usual = put.deciding_type == usual_deciding_type(put.name.as_str());
        Ok(Some(PurposePlan {
            widens: allows_more(current, put, atlas) || sets_type && !is_usual,
            followers: Vec::new(),
            revives_consents: false,
            sets_usual_type: sets_type && is_usual,
            purpose: Purpose {
                schema_version,
                since,
                since_at,
                consent_since: consent_since(current, put, at.0),
                earlier_texts: current.earlier_texts.clone(),
                ..put.clone()
            },
        }))
    }

    fn plan_new(
        &self,
        put: &Purpose,
        at: (Revision, Millis),
        atlas: Atlas,
    ) -> Result<PurposePlan, Rejection> {
        let parent = self.parent_of(&put.name)?;
        if self.is_full() {
            return Err(Rejection::RegistryFull { what: "purposes", limit: limits::MAX_PURPOSES });
        }
        // A new purpose requires approval if it could bypass an existing restriction. There are
        // four such cases:
        //
        // - The purpose is essential, so even an opt-out of `*` does not apply to it.
        // - The purpose is allowed by default, but an ancestor is denied by default.
        // - The purpose was removed earlier and is being registered again with looser rules.
        // - The purpose has a deciding type that it would not inherit.
        let removed = self.removed(&put.name).cloned().map(|mut removed| {
            removed.also_denied_by.retain(|other| self.id(other).is_some());
            removed
        });
        Ok(PurposePlan {
            widens: put.essential
                || self.allows_more_than_ancestor(put, atlas)
                || sets_deciding_type(self.deciding_type(parent), put)
                || removed.is_some_and(|previous| allows_more(&previous, put, atlas)),
            followers: Vec::new(),
            revives_consents: false,
            sets_usual_type: false,
            purpose: Purpose {
                schema_version: self.schema_version.saturating_add(1),
                since: at.0,
                since_at: at.1,
                ..put.clone()
            },
        })
    }

    /// Returns whether there is a region in which the purpose `put` would be allowed by default
    /// while one of its ancestors is denied by default.
    fn allows_more_than_ancestor(&self, put: &Purpose, atlas: Atlas) -> bool {
        std::iter::successors(put.name.parent(), |ancestor| {
            ancestor.rsplit_once('.').map(|(ancestor, _)| ancestor)
        })
        .filter_map(|ancestor| self.by_name.get(ancestor))
        .filter_map(|id| self.purpose(*id))
        .any(|ancestor| !ancestor.essential && put.allows_more_in(atlas, ancestor))
    }

    fn may_be_essential(&self, put: &Purpose) -> Result<bool, Rejection> {
        let parent = self.parent_of(&put.name)?;
        Ok(self.purpose(parent).is_none_or(|parent| parent.essential))
    }

    fn essential_child(&self, id: PurposeId) -> Option<&Purpose> {
        self.purposes
            .iter()
            .filter(|registered| registered.parent == id)
            .map(|registered| &registered.purpose)
            .find(|purpose| purpose.essential && !purpose.removed)
    }
}

fn has_same_meaning(current: &Purpose, put: &Purpose) -> bool {
    (current.default_deny, current.essential, &current.regions)
        == (put.default_deny, put.essential, &put.regions)
}

/// Returns the new value of `consent_since` after applying `put` at `revision`. Setting a consent
/// text for the first time leaves the value unchanged.
fn consent_since(current: &Purpose, put: &Purpose, revision: Revision) -> Revision {
    if current.consent_text == put.consent_text || current.consent_text.is_empty() {
        current.consent_since
    } else {
        revision
    }
}

/// Returns whether `put` names a deciding type other than the one in effect.
fn sets_deciding_type(current: Option<&IdentifierType>, put: &Purpose) -> bool {
    put.deciding_type
        .as_ref()
        .is_some_and(|new| *new != IdentifierType::NONE && Some(new) != current)
}

/// Returns whether replacing `current` with `put` would allow processing that is currently denied.
fn allows_more(current: &Purpose, put: &Purpose, atlas: Atlas) -> bool {
    // Destructured, so that a new setting cannot escape approval.
    let Purpose {
        essential,
        also_denied_by,
        // Compared by `allows_more_in`.
        default_deny: _,
        regions: _,
        // Compared by `PurposePlan::relate_defaults`.
        origin: _,
        // Compared by `sets_deciding_type`.
        deciding_type: _,
        name: _,
        description: _,
        schema_version: _,
        since: _,
        since_at: _,
        former_names: _,
        removed: _,
        // Compared by `PurposePlan::remember_text`.
        consent_text: _,
        consent_since: _,
        earlier_texts: _,
    } = put;
    let is_dropped = |other: &PurposeName| !also_denied_by.contains(other);
    // An essential purpose is always allowed, so no update can make it more permissive.
    !current.essential
        && (*essential
            || put.allows_more_in(atlas, current)
            || current.also_denied_by.iter().any(is_dropped))
}
