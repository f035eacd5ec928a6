//! "How a check is evaluated".

use super::super::steps::{Check, IDS, Id, Purpose, Region, Space};
use super::{Kind, Model, own};
use crate::Reason::{
    self, ConsentEnded, DefaultAllow, DefaultDeny, Essential, OptedIn, OptedOut, Overridden,
    Unconfirmed,
};

/// The newest date for each nonessential purpose, or 0.
type Dates = [u64; Purpose::Service as usize];

/// Everything that decides the checks for one identifier in one namespace.
#[derive(Clone, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct View {
    pub(super) opt_outs: Dates,
    /// The parts of broader opt-outs.
    pub(super) parts: Dates,
    /// The opt-outs without the bounces.
    pub(super) wishes: Dates,
    /// The opt-outs that were stated for this identifier.
    pub(super) own_opt_outs: Dates,
    /// For an address with opt-outs, the views of the linked addresses of its type.
    pub(super) linked_addresses: Vec<View>,
    pub(super) consents: Dates,
    /// The other identifiers that each consent named.
    pub(super) companions: [Vec<Id>; Purpose::Service as usize],
    pub(super) ended: Dates,
    pub(super) unconfirmed: Dates,
    pub(super) is_erased: bool,
    pub(super) is_placeholder: bool,
    pub(super) may_be_contested: bool,
    pub(super) region: Option<Region>,
    pub(super) is_overridden: bool,
}

/// Returns a purpose and its ancestors, most specific first.
pub(super) fn path(purpose: Purpose) -> &'static [Purpose] {
    use Purpose::{All, Mail, Marketing, Profiling, Service, Sms};
    match purpose {
        All => &[All],
        Marketing => &[Marketing, All],
        Mail => &[Mail, Marketing, All],
        Sms => &[Sms, Marketing, All],
        Profiling => &[Profiling, All],
        Service => &[],
    }
}

fn newest(dates: &Dates, purpose: Purpose) -> u64 {
    path(purpose).iter().fold(0, |at, step| at.max(dates[*step as usize]))
}

/// The reasons, most restrictive first. An ended consent ranks with an opt-out.
pub(super) const ORDER: [Reason; 7] =
    [ConsentEnded, OptedOut, Unconfirmed, DefaultDeny, Overridden, OptedIn, DefaultAllow];

/// Returns the most restrictive reason. There are two if both an opt-out and an ended consent deny.
pub fn strictest(views: &[View], check: &Check) -> Vec<Reason> {
    if check.purpose == Purpose::Service {
        return vec![Essential];
    }
    let found = views.iter().map(|view| view.reason(check));
    let strictest = found.min_by_key(|reason| ORDER.iter().position(|one| one == reason));
    let has_ended = |view: &View| view.has_ended(check.purpose);
    match (strictest.unwrap(), views.iter().any(has_ended)) {
        (OptedOut, true) => vec![OptedOut, ConsentEnded],
        (_, true) => vec![ConsentEnded],
        (reason, false) => vec![reason],
    }
}

impl Model {
    pub fn views(&self, check: &Check) -> Vec<View> {
        let view = |id: &Id| {
            let mut view = self.view(check.space, *id);
            if check.ids.len() > 1 && view.opt_outs != view.own_opt_outs {
                let person = self.linked(self.extended(check.space, *id));
                let is_linked = |other: &&Id| {
                    *other != id
                        && other.kind() == id.kind()
                        && person & self.extended(check.space, **other) != 0
                };
                let linked = IDS.iter().filter(is_linked);
                view.linked_addresses = linked.map(|id| self.view(check.space, *id)).collect();
            }
            view
        };
        check.ids.iter().map(view).collect()
    }

    pub(super) fn view(&self, space: Space, id: Id) -> View {
        let mut view = View {
            region: self.regions[space as usize][id as usize],
            is_overridden: self
                .overrides
                .iter()
                .any(|(own, until)| *own == space && self.now < *until),
            is_placeholder: self.is_placeholder(own(space, id)),
            may_be_contested: id == Id::Phone && self.may_be_contested,
            ..View::default()
        };
        let mut members = self.extended(space, id);
        if id == Id::Phone {
            members |= self.extended(space, Id::Digits);
        }
        let stated = self.statements.iter().filter(|one| match one.kind {
            _ if one.holder.id != id => false,
            Kind::Erasure => self.is_within(space, one.holder.space),
            _ => one.holder.space == space,
        });
        for one in stated.copied().chain(self.sources(space, members)) {
            if one.kind == Kind::Part {
                view.parts[one.purpose as usize] = view.parts[one.purpose as usize].max(one.at);
                continue;
            }
            let dates = match one.kind {
                Kind::OptIn { until: Some(until) } if until <= self.now => &mut view.ended,
                Kind::OptIn { .. } => &mut view.consents,
                Kind::Unconfirmed => &mut view.unconfirmed,
                _ => &mut view.opt_outs,
            };
            dates[one.purpose as usize] = dates[one.purpose as usize].max(one.at);
            let step = one.purpose as usize;
            if one.opts_in() {
                view.companions[step].clone_from(&self.companions[&(one.holder, one.purpose)]);
            } else if one.kind != Kind::Unconfirmed && !one.is_bounce() {
                view.wishes[step] = view.wishes[step].max(one.at);
            }
            let is_own = one.holder.id == id && one.kept_at.is_none();
            if is_own && !one.opts_in() && one.kind != Kind::Unconfirmed {
                view.own_opt_outs[step] = view.own_opt_outs[step].max(one.at);
            }
            view.is_erased |= one.kind == Kind::Erasure;
        }
        view.is_overridden &= !view.is_erased;
        view
    }
}

impl View {
    fn has_ended(&self, purpose: Purpose) -> bool {
        newest(&self.ended, purpose) > newest(&self.consents, purpose)
    }

    /// Returns whether the identifier has a valid consent to a purpose without descendants.
    pub(super) fn has_consent(&self, purpose: Purpose) -> bool {
        self.opted_out_at(purpose) == 0
            && !self.has_ended(purpose)
            && newest(&self.consents, purpose) > 0
    }

    /// Returns the date of the newest opt-out in force, or 0. A newer opt-in revokes an opt-out if
    /// its purpose is between the opted-out and the requested one.
    pub(super) fn opted_out_at(&self, purpose: Purpose) -> u64 {
        let (mut opt_in, mut opt_out) = (0, 0);
        for &step in path(purpose) {
            opt_in = self.consents[step as usize].max(opt_in);
            if self.opt_outs[step as usize] > opt_in {
                opt_out = self.opt_outs[step as usize].max(opt_out);
            }
        }
        // Any of these opt-ins revokes a part.
        let part = newest(&self.parts, purpose);
        if part > opt_in { part.max(opt_out) } else { opt_out }
    }

    /// Returns the reason, without regard to ended consents.
    fn reason(&self, &Check { purpose, region, .. }: &Check) -> Reason {
        // A check also covers the opt-outs of the purpose's descendants.
        let parts = [purpose, Purpose::Mail, Purpose::Sms];
        let opted_out =
            parts.iter().any(|part| purpose.covers(*part) && self.opted_out_at(*part) > 0);
        // "Regional defaults": the stricter region applies, or the strictest if none is known.
        let is_strict = matches!(
            (region, self.region),
            (None, None) | (Some(Region::Germany), _) | (_, Some(Region::Germany))
        );
        if opted_out && !(self.is_overridden && Purpose::Marketing.covers(purpose)) {
            OptedOut
        } else if !opted_out && newest(&self.consents, purpose) > 0 {
            OptedIn
        } else if newest(&self.unconfirmed, purpose) > 0 {
            Unconfirmed
        } else if purpose == Purpose::Profiling || purpose == Purpose::Sms && is_strict {
            DefaultDeny
        } else if opted_out {
            Overridden
        } else {
            DefaultAllow
        }
    }
}
