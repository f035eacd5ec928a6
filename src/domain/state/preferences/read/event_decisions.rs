//! Annotates events with the resulting decisions, so that consumers do not have to reimplement the
//! decision rules.

use smallvec::SmallVec;

use super::decide::DecisionQuery;
use crate::state::State;
use crate::state::preferences::Statement;
use crate::{
    command::{Change, Decision},
    event::{Event, EventKind, EventToken},
    feature::Feature,
    limits,
    names::{IdentifierType, PurposeName, ServiceName},
    registry::PurposeId,
    token::{SubjectToken, TokenRole},
};

impl State {
    /// Adds the resulting decision for each affected purpose to an event that was just applied.
    ///
    /// `tokens` contains the event's subject tokens as given in the request. Looking up opt-outs in
    /// the parent namespace requires the person's token in that namespace. If that token is
    /// missing, an ALLOW could be wrong, so only DENY decisions are added.
    pub fn with_decisions(&self, event: Event, tokens: &[SubjectToken]) -> Event {
        self.with_decisions_beside(event, tokens, &[])
    }

    /// Like [`Self::with_decisions`], with the request's [ambiguous](TokenRole::Ambiguous) tokens.
    pub fn with_decisions_beside(
        &self,
        mut event: Event,
        tokens: &[SubjectToken],
        ambiguous: &[SubjectToken],
    ) -> Event {
        if !self.supports(Feature::EventDecisions) {
            return event;
        }
        let Some(namespace) = &event.namespace else {
            return event;
        };
        let Ok(id) = self.namespaces.id(namespace) else {
            return event;
        };
        let query = DecisionQuery {
            namespace,
            tokens,
            purpose: &PurposeName::root(),
            service: &ServiceName::none(),
            schema_version: 0,
            min_revision: 0,
            at: self.log_time,
            region: None,
        };
        let is_complete = self.check_parent_tokens(id, tokens).is_ok()
            && !(self.has_lists(id) && self.may_have_listed_digits(tokens, ambiguous));
        // Consumers apply an event's decisions to each of its tokens.
        let subject = self.gather(id, tokens).separately();
        let decided = self.affected_purposes(&event).into_iter().filter_map(|at| {
            let purpose = self.registry.purpose(at).filter(|purpose| !purpose.essential)?;
            let verdict = self.verdict_of(&query, &subject, (at, purpose));
            let certain = is_complete || verdict.decision == Decision::Deny;
            certain.then(|| (purpose.name.clone(), verdict.decision))
        });
        event.decisions = decided.collect();
        event
    }

    /// Returns whether a list may have an opt-out under just the last digits of a phone number in
    /// `tokens`, which would make an ALLOW wrong.
    fn may_have_listed_digits(&self, tokens: &[SubjectToken], ambiguous: &[SubjectToken]) -> bool {
        let is_phone = |one: &&SubjectToken| one.identifier_type == IdentifierType::PHONE;
        let mut numbers = tokens.iter().filter(is_phone);
        if !self.supports(Feature::LatestWish) {
            return numbers.next().is_some();
        }
        let digits = ambiguous.iter().filter(is_phone);
        let is_stored = |token| self.records.of_token(token).next().is_some();
        numbers.filter(|one| one.role != TokenRole::Alternate).count() > digits.clone().count()
            || digits.flat_map(SubjectToken::parts).any(is_stored)
    }

    /// Returns the purposes whose decisions an event may affect, up to the per-event limit:
    ///
    /// - The event's own purposes.
    /// - Purposes that list one of the event's purposes, or a descendant, in `also_denied_by`.
    /// - The ancestors of all of the above.
    /// - The descendants of the event's purposes, if the event is an opt-in or removes an opt-out.
    /// - The purposes with regional defaults, if the event stores a region.
    fn affected_purposes(&self, event: &Event) -> SmallVec<PurposeId, 8> {
        let registry = &*self.registry;
        let ids = |names: &mut dyn Iterator<Item = &PurposeName>| -> SmallVec<PurposeId, 8> {
            names.filter_map(|name| registry.id(name)).collect()
        };
        let changes = event.iter_changes();
        let permitted = changes.clone().filter(|(_, change)| *change == Change::OptIn);
        let mut permitted = ids(&mut permitted.map(|(name, _)| name));
        let mut named = ids(&mut changes.map(|(name, _)| name));
        // A derived opt-out can be older than an opt-in to a descendant.
        let has_opt_in = |one: &EventToken| {
            self.records
                .of_token(one.subject.token)
                .any(|(_, records)| records.iter().any(Statement::opts_in))
        };
        if event.kind == EventKind::Released
            || event.derivation.is_some() && event.tokens.iter().any(has_opt_in)
            || (event.derivation.is_some() || event.is_backdated)
                && self.supports(Feature::LatestWish)
        {
            permitted = ids(&mut event.affected_purposes());
            named.clone_from(&permitted);
        }
        let depth = if self.supports(Feature::RelatedDecisions) { usize::MAX } else { 1 };
        let is_named =
            |other: &PurposeId| registry.path(*other).take(depth).any(|id| named.contains(&id));
        let related = registry.relations().filter(|(_, others)| others.iter().any(is_named));
        let descendants = registry
            .ids()
            .filter(|id| permitted.iter().any(|ancestor| registry.is_descendant(*id, *ancestor)));
        let has_region = event.region.is_some() && self.supports(Feature::LinkedRegions);
        let is_regional =
            |id: &PurposeId| registry.purpose(*id).is_some_and(|one| !one.regions.is_empty());
        let regional = has_region.then(|| registry.ids().filter(is_regional));
        let all = named
            .iter()
            .copied()
            .chain(related.map(|(id, _)| id))
            .flat_map(|id| registry.path(id))
            .chain(descendants)
            .chain(regional.into_iter().flatten());
        let mut affected_purposes = SmallVec::new();
        for id in all {
            if affected_purposes.len() == limits::MAX_DECISIONS_PER_EVENT {
                break;
            }
            if !affected_purposes.contains(&id) {
                affected_purposes.push(id);
            }
        }
        affected_purposes
    }
}
