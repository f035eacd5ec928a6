//! Reports the consents that a newly linked address lacks.

use crate::decision::{ChoiceKind, Id};
use crate::state::State;
use crate::state::preferences::{Key, people::web::Web};
use crate::{Millis, Namespace, PurposeName, Region, Rejection, SubjectToken, limits};

impl State {
    /// Returns the `wanted` purposes that need a consent, which the person has but an address in
    /// `tokens` lacks.
    pub fn missing_consents(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        wanted: &dyn Fn(&PurposeName) -> bool,
        at: Millis,
    ) -> Result<Vec<PurposeName>, Rejection> {
        let web = self.web(self.namespaces.id(namespace)?, tokens);
        if web.people.choices().all(|one| one.kind != ChoiceKind::OptIn) {
            return Ok(Vec::new());
        }
        let check = web.check(self, &web.named, self.evaluation_time(at));
        let own = web.named.iter().flat_map(|id| web.person(*id, |one| web.is_exclusive(one)));
        let own: Vec<Id> = own.collect();
        let purposes = self.registry.purposes().filter(|one| !one.essential && wanted(&one.name));
        let missing = purposes.filter(|purpose| {
            let Some(id) = self.registry.id(&purpose.name) else { return false };
            let has_consent =
                |one: Id| check.consent(one, id, &[self.region_of(&web, one)]).is_some();
            let lacks = |one: &Id| check.is_address(*one, id) && !has_consent(*one);
            web.named.iter().any(lacks)
                && own.iter().any(|one| {
                    has_consent(*one) && purpose.denies(Some(self.region_of(&web, *one)))
                })
                && check.denials(id).iter().all(|denial| denial.choice.kind == ChoiceKind::Bounce)
        });
        Ok(missing
            .map(|purpose| purpose.name.clone())
            .take(limits::MAX_PURPOSES_PER_REQUEST)
            .collect())
    }

    /// Returns an identifier's stored region, or else the strictest.
    pub(super) fn region_of(&self, web: &Web, id: Id) -> Region {
        let mut keys = web.spellings_of(id).map(|one| Key::new(web.namespace, one.subject.token));
        keys.find_map(|key| self.records.region(&key)).unwrap_or(Region::STRICTEST)
    }
}
