//! Reports the opt-outs that are still in effect after an opt-in or a link.

use std::slice::from_ref;

use refrain_proto::v1::RemainingOptOut;

use crate::decision::{Check, ChoiceKind, Id, Kind};
use crate::state::State;
use crate::{Feature, Millis, Namespace, PurposeName, Rejection, SubjectToken, limits};

impl State {
    /// Returns the `wanted` purposes that an opt-out denies for the subject, a linked identifier or
    /// one of their devices.
    pub fn remaining_opt_outs(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        wanted: &dyn Fn(&PurposeName) -> bool,
        at: Millis,
    ) -> Result<Vec<RemainingOptOut>, Rejection> {
        if !self.supports(Feature::LatestWish) {
            return self.legacy_remaining_opt_outs(namespace, tokens, wanted, at);
        }
        let web = self.web(self.namespaces.id(namespace)?, tokens);
        let is_wish = |kind| matches!(kind, ChoiceKind::OptOut | ChoiceKind::Erasure);
        if !web.people.choices().any(|one| is_wish(one.kind)) {
            return Ok(Vec::new());
        }
        let check = web.check(self, &web.named, self.evaluation_time(at));
        let is_device = |id: Id| web.people[id].kind == Kind::Device;
        let is_reported = |id: Id| web.is_exclusive(id) || is_device(id);
        let persons = web.named.iter().flat_map(|id| web.person(*id, is_reported));
        // A number or custom ID can have devices without belonging to any person.
        let owners = web.named.iter().filter(|id| web.is_exclusive(**id));
        let attached = owners.flat_map(|id| web.people.linked(*id)).filter(|id| is_reported(*id));
        let all: Vec<Id> = web.named.iter().copied().chain(persons).chain(attached).collect();
        let purposes = self.registry.purposes().filter(|one| !one.essential && wanted(&one.name));
        let remaining = purposes.filter_map(|purpose| {
            let id = self.registry.id(&purpose.name)?;
            let is_denied = |named: &[Id]| {
                let denials = Check { named, ..check }.direct_denials(id);
                denials.iter().any(|denial| is_wish(denial.choice.kind))
            };
            // Somebody else's opt-out denies a shared number only in a check without this person.
            let is_own = |one: &Id| {
                web.people.users(*one).len() < 2
                    || web.people[*one].is_personal()
                    || web.named.len() == 1
            };
            let denied = all.iter().position(|one| is_own(one) && is_denied(from_ref(one)));
            let denied = denied.or_else(|| is_denied(&web.named).then_some(0))?;
            // A check has one of the request's addresses, or else the person's.
            let is_address = |one: &Id| check.is_address(*one, id);
            let others = all.iter().copied().filter(|one| !is_address(one) && !is_device(*one));
            let addresses = if web.named.iter().any(is_address) { &web.named[..] } else { &all };
            let mut checks = addresses
                .iter()
                .copied()
                .filter(is_address)
                .map(|address| others.clone().chain([address]).collect::<Vec<_>>())
                .peekable();
            let allows = |named: Vec<Id>| {
                let check = Check { named: &named, ..check };
                let region = self.region_of(&web, named[named.len() - 1]);
                let denying =
                    || purpose.denies(Some(region)).then_some(region).into_iter().collect();
                !check.decide(id, &denying, &|_| None).denies()
            };
            Some(RemainingOptOut {
                purpose: purpose.name.to_string(),
                named: denied < web.named.len(),
                outranked: checks.peek().is_some() && checks.all(allows),
            })
        });
        Ok(remaining.take(limits::MAX_PURPOSES_PER_REQUEST).collect())
    }
}
