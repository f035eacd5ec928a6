//! Classifies each request and cookie.

use std::collections::HashSet;

use crate::{
    capture::{Cookie, Request, Role, Run, Source, Visit},
    consent_mode::ConsentMode,
    inventory::Inventory,
    plan::Plan,
    purposes::{self, ANALYTICS},
    report::{Status, Subject},
    scenario::Scenario,
    site::host,
};

/// A cookie, or a request to a third party or a tracker.
pub struct Sighting<'a> {
    pub scenario: Scenario,
    pub visit: &'a Visit,
    pub subject: Subject,
    pub vendor: Option<&'static str>,
    /// The purposes in the inventory.
    pub listed_purposes: &'a [String],
    /// The listed purposes, and those for which the request claims consent.
    pub purposes: Vec<String>,
    /// Whether the inventory has no entry for the subject, and needs none.
    pub is_inferred: bool,
    /// Whether it is a request, or a cookie that was set during the visit.
    pub is_current: bool,
    pub status: Status,
    pub source: &'a Source,
    pub consent_mode: Option<ConsentMode>,
    pub restricted_mode: Option<&'static str>,
    /// Whether it is a request for a script or frame.
    pub is_code: bool,
}

struct Classifier<'a, 'b> {
    plan: &'a Plan,
    inventory: &'a Inventory,
    scenario: Scenario,
    visit: &'a Visit,
    /// The names of the cookies that visitors have without signing in.
    anonymous_cookies: &'b HashSet<&'a str>,
}

/// Returns the sightings of all runs. Those after an opt-out come first.
pub fn collect<'a>(plan: &'a Plan, inventory: &'a Inventory, runs: &'a [Run]) -> Vec<Sighting<'a>> {
    let anonymous = runs.iter().filter(|run| run.scenario < Scenario::AccountControl);
    let cookies = anonymous.flat_map(|run| &run.visits).flat_map(|visit| &visit.cookies);
    let anonymous_cookies = &cookies.map(|cookie| &*cookie.name).collect();
    let mut sightings = Vec::new();
    for run in runs {
        for visit in &run.visits {
            let classifier =
                Classifier { plan, inventory, scenario: run.scenario, visit, anonymous_cookies };
            sightings
                .extend(visit.requests.iter().filter_map(|request| classifier.request(request)));
            sightings.extend(visit.cookies.iter().map(|cookie| classifier.cookie(cookie)));
        }
    }
    sightings.sort_by_key(|sighting| (sighting.scenario.control().is_none(), sighting.scenario));
    sightings
}

impl<'a> Classifier<'a, '_> {
    /// Returns `None` for an ordinary request to the site itself.
    fn request(&self, request: &'a Request) -> Option<Sighting<'a>> {
        let host = host(&request.url);
        let entry = self.inventory.host(host, request.url.path());
        let consent_mode = ConsentMode::parse(&request.url);
        let is_own_tag = entry.is_none() && self.plan.site.contains(host);
        if is_own_tag && consent_mode.is_none() {
            return None;
        }
        let listed_purposes = entry.map_or(&[][..], |entry| &entry.purposes);
        let mut purposes =
            if is_own_tag { purposes::to_owned(ANALYTICS) } else { listed_purposes.to_vec() };
        for purpose in consent_mode.into_iter().flat_map(ConsentMode::granted) {
            if !purposes.iter().any(|listed| listed == purpose) {
                purposes.push(purpose.to_owned());
            }
        }
        let denied: Vec<_> = self.denied(&purposes).collect();
        let is_ping = (Inventory::is_google(host) || self.plan.site.contains(host))
            && consent_mode
                .is_some_and(|consent| denied.iter().all(|purpose| consent.denies(purpose)));
        let status = match &*denied {
            [] => Status::Active,
            _ if is_ping && self.plan.allow_cookieless_pings => Status::Restricted,
            _ => Status::Violation,
        };
        let unlisted = || Subject::Host(self.plan.redactor.host(host).to_owned());
        Some(Sighting {
            scenario: self.scenario,
            visit: self.visit,
            subject: entry.map_or_else(unlisted, |entry| entry.subject.clone()),
            vendor: if is_own_tag {
                Some("Google tag")
            } else {
                entry.and_then(|entry| entry.vendor)
            },
            listed_purposes,
            purposes,
            is_inferred: is_own_tag,
            is_current: true,
            status,
            source: &request.source,
            restricted_mode: request.payload.restricted_mode,
            is_code: request.role == Role::Code,
            consent_mode,
        })
    }

    /// A cookie without an entry of its own has the purposes of its domain.
    fn cookie(&self, cookie: &'a Cookie) -> Sighting<'a> {
        let own = self.inventory.cookie(&cookie.name).filter(|entry| !entry.purposes.is_empty());
        let entry = own.or_else(|| self.inventory.host(&cookie.domain, "/"));
        let purposes = entry.map_or(&[][..], |entry| &entry.purposes);
        let is_third_party = !self.plan.site.contains(&cookie.domain);
        let is_inferred = own.is_none() && (entry.is_some() || is_third_party);
        let redactor = &self.plan.redactor;
        let mut name = redactor.name(&cookie.name);
        // The name of a cookie from a sign-in may end in a user name.
        let separators = name.match_indices(['_', '-', '.']).map(|(index, _)| index);
        if let Some(end) = separators.into_iter().find(|index| *index > 1)
            && !self.anonymous_cookies.contains(&*cookie.name)
        {
            name.replace_range(end + 1.., "*");
        }
        let subject = match own {
            Some(entry) => entry.subject.clone(),
            None if is_inferred => {
                Subject::Cookie(format!("{name} on {}", redactor.host(&cookie.domain)))
            }
            None => Subject::Cookie(name),
        };
        let status = match (self.denied(purposes).next(), cookie.is_new) {
            (None, _) => Status::Active,
            (Some(_), true) => Status::Violation,
            (Some(_), false) => Status::Remained,
        };
        Sighting {
            scenario: self.scenario,
            visit: self.visit,
            // Classifying the pattern `*` would exempt every unknown cookie.
            is_inferred: is_inferred || subject.name() == "*",
            subject,
            vendor: entry.and_then(|entry| entry.vendor),
            listed_purposes: purposes,
            purposes: purposes.to_vec(),
            is_current: cookie.is_new,
            status,
            source: &cookie.source,
            restricted_mode: None,
            is_code: false,
            consent_mode: None,
        }
    }

    fn denied<'p>(&self, purposes: &'p [String]) -> impl Iterator<Item = &'p String> {
        let denied = self.plan.denied_purposes(self.scenario);
        purposes.iter().filter(|purpose| purposes::is_denied(purpose, denied))
    }
}
