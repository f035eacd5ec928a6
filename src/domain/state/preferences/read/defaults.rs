//! Selects the default of a check from the regions that are known for the person.

use super::decide::Evaluation;
use crate::decision::{Check, Id, Identifier, Regions, Role};
use crate::state::preferences::{Key, Web};
use crate::state::{State, registry::NamespaceId};
use crate::{Region, SubjectToken};

/// The default of a check.
pub(crate) struct CheckDefault {
    /// The person's regions in which it is DENY.
    pub denying: Regions,
    /// A known region in which a regional default is ALLOW.
    pub allowing: Option<Region>,
}

impl CheckDefault {
    pub fn denies(&self) -> bool {
        !self.denying.is_empty()
    }
}

impl State {
    /// Returns the region that is stored for one identifier.
    pub(crate) fn stored_region(&self, id: NamespaceId, tokens: &[SubjectToken]) -> Option<Region> {
        let mut full_tokens = tokens.iter().filter(|subject| !subject.role.only_denies());
        full_tokens.find_map(|subject| self.records.region(&Key::new(id, subject.token)))
    }
}

impl Evaluation<'_> {
    /// Returns the strictest default among the regions of a check and its identifiers. Another
    /// identifier's region does not stand in for a recipient's, because it could be someone else's.
    pub(crate) fn default_in(&self, web: &Web, check: Check<'_>) -> CheckDefault {
        let stored =
            |id: Id| self.state.stored_region(self.namespace, web.sent(self.query.tokens, id));
        // A gate cannot recognize a crowd.
        let is_personal = |one: &Identifier| matches!(one.role, Role::Personal | Role::Crowd);
        self.strictest_default(check.identifiers(self.id).filter_map(stored), || {
            check.recipients_by(self.id, is_personal).all(|id| stored(id).is_some())
        })
    }

    /// Returns the default for one identifier, as checks do below feature level 20.
    pub(crate) fn default_for(&self, tokens: &[SubjectToken]) -> CheckDefault {
        let stored = std::iter::once_with(|| self.state.stored_region(self.namespace, tokens));
        self.strictest_default(stored.flatten(), || true)
    }

    fn strictest_default(
        &self,
        stored: impl Iterator<Item = Region>,
        is_complete: impl FnOnce() -> bool,
    ) -> CheckDefault {
        let Self { state, purpose, query, .. } = *self;
        let mut default = CheckDefault { denying: Regions::new(), allowing: None };
        if !purpose.regions.is_empty() {
            for region in query.region.into_iter().chain(stored) {
                if state.denies_in(purpose, Some(region)) {
                    default.denying.push(region);
                } else {
                    default.allowing = default.allowing.or(Some(region));
                }
            }
        }
        let is_unknown = || {
            default.denying.is_empty() && default.allowing.is_none()
                || query.region.is_none() && !is_complete()
        };
        if purpose.denies(None) && is_unknown() {
            default.denying.push(Region::STRICTEST);
        }
        default
    }
}
