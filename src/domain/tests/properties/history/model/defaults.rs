//! "Defaults", and the consents that cover "Purposes that deny by default".

use super::super::steps::{Defaults, Outcome, Purpose, Region};
use super::opt_outs::Evaluation;
use super::{Model, Request, Statement, Token};

const FOLLOWS: Defaults = Defaults { denies: None, denies_in_eu: false };

#[derive(Clone, Copy)]
pub struct Definition {
    own: Defaults,
    /// The time at which a step for this purpose last changed its defaults.
    since: u64,
    /// Whether its own were stricter than the parent's when they were set.
    was_stricter: bool,
}

impl Model {
    fn definition(&self, purpose: Purpose) -> Definition {
        let own = match purpose {
            Purpose::Mail | Purpose::News | Purpose::Calls => FOLLOWS,
            Purpose::Sms => Defaults { denies: Some(false), denies_in_eu: true },
            _ => Defaults { denies: Some(purpose == Purpose::Profiling), denies_in_eu: false },
        };
        let initial = Definition { own, since: 0, was_stricter: false };
        self.defaults.get(&purpose).copied().unwrap_or(initial)
    }

    pub(super) fn set_defaults(&mut self, purpose: Purpose, own: Defaults) {
        let (before, values) = (self.definition(purpose), self.values(purpose));
        if own != before.own {
            self.defaults.insert(purpose, Definition { own, ..before });
            let since = if self.values(purpose) == values { before.since } else { self.now };
            let was_stricter = [Region::Germany, Region::Texas].into_iter().any(|region| {
                self.denies(purpose, region) && !self.denies(purpose.parent().unwrap(), region)
            });
            self.defaults.insert(purpose, Definition { own, since, was_stricter });
        }
    }

    /// Returns whether a purpose's global default is DENY, and whether it has an entry for the EU.
    fn values(&self, purpose: Purpose) -> (bool, bool) {
        let own = self.definition(purpose).own;
        let (denies, has_entry) = own
            .denies
            .map_or_else(|| self.values(purpose.parent().unwrap()), |denies| (denies, false));
        (denies, has_entry || own.denies_in_eu)
    }

    fn denies(&self, purpose: Purpose, region: Region) -> bool {
        let own = self.definition(purpose).own;
        own.denies_in_eu && region != Region::Texas
            || own.denies.unwrap_or_else(|| self.denies(purpose.parent().unwrap(), region))
    }

    /// Returns whether a consent covers a purpose that denies by default in a region.
    pub(super) fn covers(&self, consent: &Statement, purpose: Purpose, region: Region) -> bool {
        if consent.purpose == purpose {
            return true;
        }
        let Definition { own, since, was_stricter } = self.definition(purpose);
        // Every purpose that follows its parent is built in or a topic.
        let follows = own.denies.is_none() && !(own.denies_in_eu && region != Region::Texas);
        (follows || purpose == Purpose::News && !was_stricter || consent.at >= since)
            && self.covers(consent, purpose.parent().unwrap(), region)
    }

    /// Texts are denied by default, except in Texas.
    pub(super) fn locate(&mut self, request: Request, region: Region, may_allow: bool) -> Outcome {
        let tokens = self.without_placeholders(request);
        let is_denied = |token| self.regions.get(token) != Some(&Region::Texas);
        if region == Region::Texas && !may_allow && tokens.iter().any(is_denied) {
            return Err("REGION_ALLOWS");
        }
        self.regions.extend(tokens.into_iter().map(|token| (token, region)));
        self.share_and_link(request);
        Ok(())
    }
}

impl Evaluation<'_> {
    /// "Regional defaults": returns the regions that the person may be in, and that deny.
    pub(super) fn denying_regions(&self, region: Option<Region>) -> Vec<Region> {
        let (view, model) = (self.view, self.view.model);
        let stored = |token: &Token| model.regions.get(&Token { space: view.space, ..*token });
        let mut personal = self.tokens.clone();
        personal.retain(|one| {
            one.id.kind().is_personal()
                && !view.is_marked_shared(*one)
                && !view.is_placeholder(*one)
        });
        let candidates = [&self.addresses, &personal, &self.tokens];
        let recipients = candidates.into_iter().find(|tokens| !tokens.is_empty());
        let is_known = region.is_some()
            || recipients.is_some_and(|all| all.iter().all(|one| stored(one).is_some()));
        let mut regions: Vec<_> =
            self.tokens.iter().filter_map(stored).copied().chain(region).collect();
        if !is_known {
            regions.extend([Region::Germany, Region::Texas]);
        }
        regions.retain(|region| model.denies(self.purpose, *region));
        regions
    }
}
