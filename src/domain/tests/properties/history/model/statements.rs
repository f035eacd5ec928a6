//! "Opt-outs" and "Opt-ins".

use super::super::steps::{Id, Outcome, Purpose, Region, Terms};
use super::{Deviation, Fact, Key, Kind, Model, Request, Source};
use crate::fixtures::DAY;

impl Model {
    /// An opt-out counts from its arrival, also if it is a repeat. It does not record a region that
    /// would turn a default DENY into an ALLOW.
    pub(super) fn opt_out(&mut self, request: &Request, purpose: Purpose, region: Option<Region>) {
        for id in request.ids {
            self.record(
                Key::stated(request.space, *id, purpose),
                Kind::OptOut,
                self.now,
            );
        }
        self.set_region(request, region.filter(|region| *region != Region::Texas));
        self.link_in_family(request);
        self.spread(request.space, request.ids);
        self.copy_to_children(request, purpose);
    }

    /// An opt-in applies only to the identifiers in the request, and fails if it is older than an
    /// opt-out that it would revoke.
    pub(super) fn opt_in(&mut self, request: &Request, purpose: Purpose, terms: Terms) -> Outcome {
        let at = terms.expressed.map_or(self.now, |ago| ago.before(self.now));
        let key = |id: &Id| Key::stated(request.space, *id, purpose);
        for id in request.ids {
            if self
                .view(request.space, *id)
                .opt_outs(purpose)
                .any(|opt_out| opt_out.at > at)
            {
                return Err("OPTED_OUT_SINCE");
            }
        }
        if request
            .ids
            .iter()
            .any(|id| !id.is_linkable() && self.is_between_repeats(key(id), at))
        {
            self.unpredictable = Some(Deviation::RepeatedOptOutOfDeviceKeepsDate);
        }
        let is_dropped = self.deviates(Deviation::RepeatedOptInKeepsDate)
            && request
                .ids
                .iter()
                .all(|id| self.is_dropped_repeat(key(id), at, terms));
        if !is_dropped {
            let until = terms.valid_for_a_day.then_some(at + DAY);
            for id in request.ids {
                if self.record_consent(key(id), at, until) {
                    self.set_region(request, terms.region);
                }
            }
        }
        self.link_in_family(request);
        self.spread(request.space, request.ids);
        Ok(())
    }

    /// A backdated opt-in changes neither the date nor the expiry of a newer one. Returns whether
    /// the opt-in was recorded.
    fn record_consent(&mut self, key: Key, at: u64, until: Option<u64>) -> bool {
        let kind = Kind::OptIn { until };
        let newer = self.current(key).filter(|old| old.opts_in() && old.at > at);
        let is_recorded = newer.is_none_or(|newer| newer.kind == kind);
        if is_recorded {
            self.record(key, kind, newer.map_or(at, |newer| newer.at));
        }
        is_recorded
    }

    /// "Double opt-in": an existing preference stays in effect, and nothing is linked.
    pub(super) fn ask_to_confirm(&mut self, request: &Request, purpose: Purpose) {
        for id in request.ids {
            let view = self.view(request.space, *id);
            if !view
                .own(purpose)
                .any(|fact| fact.key.source == Source::Stated)
            {
                self.record(
                    Key::stated(request.space, *id, purpose),
                    Kind::Unconfirmed,
                    self.now,
                );
            }
        }
    }

    fn set_region(&mut self, request: &Request, region: Option<Region>) {
        for id in request.ids {
            self.regions
                .extend(region.map(|region| ((request.space, *id), region)));
        }
    }

    /// The condition of [`Deviation::RepeatedOptInKeepsDate`].
    fn is_dropped_repeat(&self, key: Key, at: u64, terms: Terms) -> bool {
        let has_lists = self
            .with_parent(key.space)
            .any(|space| self.with_lists.contains(&space));
        let is_repeated = |old: Fact| {
            old.kind == Kind::OptIn { until: None }
                && self.now - old.recorded_at < DAY
                && (at < old.at || !has_lists)
        };
        let view = self.view(key.space, key.id);
        self.current(key).is_some_and(is_repeated)
            && !terms.valid_for_a_day
            && (terms.region.is_none() || terms.region == self.region(key.space, key.id))
            && view.opt_outs(key.purpose).next().is_none()
            && !view.has_ended_consent(key.purpose)
    }

    /// The condition of [`Deviation::RepeatedOptOutOfDeviceKeepsDate`].
    fn is_between_repeats(&self, key: Key, at: u64) -> bool {
        self.view(key.space, key.id).own(key.purpose).any(|last| {
            last.key.source == Source::Stated
                && last.opts_out()
                && at < last.at
                && self
                    .history(last.key)
                    .any(|first| first.opts_out() && first.at < at)
        })
    }
}
