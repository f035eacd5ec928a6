//! "Opt-outs", "Opt-ins" and "Browser signals".

use super::super::steps::{GPC_PURPOSE, Id, Outcome, Purpose, Region, Terms};
use super::{Holder, Kind, Model, Request, Statement};
use crate::fixtures::DAY;

const LASTING_OPT_IN: Kind = Kind::OptIn { until: None };

impl Model {
    /// An opt-out counts from its arrival, also if it is a repeat. It does not record a region that
    /// would turn a default DENY into an ALLOW.
    pub(super) fn opt_out(&mut self, request: &Request, purpose: Purpose, region: Option<Region>) {
        for holder in request.holders() {
            self.statements
                .retain(|old| !(old.is_stated(holder, purpose) && old.kind == LASTING_OPT_IN));
            self.state(holder, purpose, Kind::OptOut, self.now);
        }
        self.last_opt_out = self.now;
        self.set_region(request, region.filter(|region| *region != Region::Texas));
        self.share_and_link(request);
    }

    /// Only an identifier's first signal counts.
    pub(super) fn signal(&mut self, request: &Request) {
        for holder in request.holders() {
            if !self.of(holder).any(|old| old.kind == Kind::Signal && old.kept_at.is_none()) {
                self.state(holder, GPC_PURPOSE, Kind::Signal, self.now);
            }
        }
        self.share_and_link(request);
    }

    /// An opt-in fails if it is older than an opt-out that it would revoke. It changes neither the
    /// date nor the expiry of a newer opt-in.
    pub(super) fn opt_in(&mut self, request: &Request, purpose: Purpose, terms: Terms) -> Outcome {
        let at = terms.expressed.map_or(self.now, |ago| ago.before(self.now));
        // No opt-in is stored for a ten-digit hash, so its opt-outs always count here.
        let digits = request.ids.contains(&Id::Phone).then_some(Id::Digits);
        if request
            .ids
            .iter()
            .chain(&digits)
            .any(|id| self.view(request.space, *id).opted_out_at(purpose) > at)
        {
            return Err("OPTED_OUT_SINCE");
        }
        let kind = Kind::OptIn { until: terms.valid_for_a_day.then_some(at + DAY) };
        for holder in request.holders() {
            let newer = self.consent(holder, purpose).filter(|old| old.at > at);
            if newer.is_none() {
                self.statements.retain(|old| {
                    !(old.is_stated(holder, purpose)
                        && (old.opts_in() || old.kind == Kind::Unconfirmed))
                });
                self.state(holder, purpose, kind, at);
                let others =
                    request.holders().filter(|one| *one != holder && !self.is_placeholder(*one));
                let others = others.map(|one| one.id).collect();
                self.companions.insert((holder, purpose), others);
            }
            if newer.is_none_or(|newer| newer.kind == kind) {
                self.set_region(request, terms.region);
            }
        }
        self.share_and_link(request);
        Ok(())
    }

    /// "Double opt-in": an existing preference stays in effect, and nothing is linked.
    pub(super) fn ask_to_confirm(&mut self, request: &Request, purpose: Purpose) {
        let is_preference = |old: &Statement| {
            old.purpose.covers(purpose)
                && old.kept_at.is_none()
                && !matches!(old.kind, Kind::Entry(..))
        };
        for holder in request.holders() {
            if !self.of(holder).any(is_preference) {
                self.state(holder, purpose, Kind::Unconfirmed, self.now);
            }
        }
        self.share(&Request { by_value: false, ..*request });
    }

    fn consent(&self, holder: Holder, purpose: Purpose) -> Option<Statement> {
        self.of(holder).find(|one| one.purpose == purpose && one.opts_in()).copied()
    }

    fn set_region(&mut self, request: &Request, region: Option<Region>) {
        for id in request.ids.iter().filter(|_| region.is_some()) {
            self.regions[request.space as usize][*id as usize] = region;
        }
    }

    /// A repeated opt-in can keep its date if there is no list and nobody has opted out since.
    pub(super) fn may_keep_date(&self, holder: Holder, purpose: Purpose, terms: Terms) -> bool {
        let is_repeated = |old: Statement| old.kind == LASTING_OPT_IN && old.at > self.last_opt_out;
        !terms.valid_for_a_day
            && !self.with_lists.iter().any(|outer| self.is_within(holder.space, *outer))
            && self.consent(holder, purpose).is_some_and(is_repeated)
    }
}
