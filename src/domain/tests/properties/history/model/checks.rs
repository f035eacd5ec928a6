//! "How a check is evaluated".

use super::super::steps::{Check, Id, Purpose, Region, Space};
use super::{Fact, Kind, Model, Source};
use crate::Reason;

/// The reasons in descending order of restrictiveness. Those in the same group rank equally.
const RANKS: [&[Reason]; 6] = [
    &[Reason::OptedOut, Reason::ConsentEnded],
    &[Reason::Unconfirmed],
    &[Reason::DefaultDeny],
    &[Reason::Overridden],
    &[Reason::OptedIn],
    &[Reason::DefaultAllow],
];

impl Model {
    /// Returns the correct reasons. There are two if both an opt-out and an ended consent deny.
    pub fn check(&self, check: &Check) -> Vec<Reason> {
        if check.purpose == Purpose::Service {
            return vec![Reason::Essential];
        }
        let mut found = Vec::new();
        for id in &check.ids {
            self.add_reasons(check, *id, &mut found);
        }
        let applies = |reason: &&Reason| found.contains(reason);
        let strictest = RANKS
            .iter()
            .find(|rank| rank.iter().any(|reason| applies(&reason)));
        strictest.unwrap().iter().filter(applies).copied().collect()
    }

    fn add_reasons(&self, check: &Check, id: Id, reasons: &mut Vec<Reason>) {
        let view = self.view(check.space, id);
        let opted_out = view.is_opted_out(check.purpose);
        let suspended = opted_out && self.is_overridden(check, id);
        if view.has_ended_consent(check.purpose) {
            reasons.push(Reason::ConsentEnded);
        }
        let own = || view.own(check.purpose);
        reasons.push(if opted_out && !suspended {
            Reason::OptedOut
        } else if !suspended && own().any(|fact| view.is_valid_consent(fact)) {
            Reason::OptedIn
        } else if own().any(|fact| fact.kind == Kind::Unconfirmed) {
            Reason::Unconfirmed
        } else if self.denies_by_default(check, id) {
            Reason::DefaultDeny
        } else if suspended {
            Reason::Overridden
        } else {
            Reason::DefaultAllow
        });
    }

    /// "Overrides". None applies to an identifier that was erased here or in the parent.
    fn is_overridden(&self, check: &Check, id: Id) -> bool {
        let is_active = |&(space, until): &(Space, u64)| space == check.space && self.now < until;
        let was_erased = |space| self.erased_at.contains_key(&(space, id));
        self.overrides.iter().any(is_active)
            && Purpose::Marketing.covers(check.purpose)
            && !self.with_parent(check.space).any(was_erased)
    }

    /// "Regional defaults": the stricter region applies, or the strictest if none is known.
    fn denies_by_default(&self, check: &Check, id: Id) -> bool {
        match check.purpose {
            Purpose::Profiling => true,
            Purpose::Sms => {
                let regions = [check.region, self.region(check.space, id)];
                regions == [None, None] || regions.contains(&Some(Region::Germany))
            }
            _ => false,
        }
    }

    pub(super) fn region(&self, space: Space, id: Id) -> Option<Region> {
        self.regions.get(&(space, id)).copied()
    }

    pub(super) fn view(&self, space: Space, id: Id) -> View {
        let facts = self
            .with_parent(space)
            .flat_map(|space| self.facts(space, id));
        View {
            space,
            now: self.now,
            facts: facts.collect(),
        }
    }
}

/// An identifier's current facts in a namespace and in its parent.
pub struct View {
    space: Space,
    now: u64,
    facts: Vec<Fact>,
}

impl View {
    /// Returns the namespace's own facts for a purpose and its ancestors.
    pub(super) fn own(&self, purpose: Purpose) -> impl Iterator<Item = &Fact> {
        let facts = self.facts.iter();
        facts.filter(move |fact| fact.key.space == self.space && fact.key.purpose.covers(purpose))
    }

    /// Returns the opt-outs of a purpose and its ancestors that no opt-in revokes.
    pub(super) fn opt_outs(&self, purpose: Purpose) -> impl Iterator<Item = &Fact> {
        self.facts.iter().filter(move |fact| {
            fact.opts_out()
                && fact.key.purpose.covers(purpose)
                && !self
                    .facts
                    .iter()
                    .any(|other| self.revokes(other, fact, purpose))
        })
    }

    /// A check of a purpose also covers the opt-outs of its descendants.
    fn is_opted_out(&self, purpose: Purpose) -> bool {
        [purpose, Purpose::Mail, Purpose::Sms]
            .into_iter()
            .any(|part| purpose.covers(part) && self.opt_outs(part).next().is_some())
    }

    /// A newer opt-in revokes an opt-out if its purpose is between the opted-out and the requested
    /// one. In a child, the parent's opt-ins revoke only the parent's stated opt-outs.
    fn revokes(&self, opt_in: &Fact, opt_out: &Fact, requested: Purpose) -> bool {
        self.is_valid_consent(opt_in)
            && opt_in.at > opt_out.at
            && opt_out.key.purpose.covers(opt_in.key.purpose)
            && opt_in.key.purpose.covers(requested)
            && (opt_in.key.space == self.space
                || opt_out.key.space != self.space && opt_out.key.source == Source::Stated)
    }

    fn is_valid_consent(&self, fact: &Fact) -> bool {
        matches!(fact.kind, Kind::OptIn { until } if until.is_none_or(|until| self.now < until))
    }

    /// "Consent expiry and consent texts": the newest covering opt-in has expired.
    pub fn has_ended_consent(&self, purpose: Purpose) -> bool {
        let opt_ins = self.own(purpose).filter(|fact| fact.opts_in());
        opt_ins
            .max_by_key(|fact| fact.at)
            .is_some_and(|newest| !self.is_valid_consent(newest))
    }
}
