//! Observations that limit the meaning of a result without changing it.

use std::collections::BTreeSet;

use super::sightings::Sighting;
use crate::{
    capture::{LoadFailure, Place, Role, Run},
    inventory::Inventory,
    plan::Plan,
    purposes::{self, ESSENTIAL},
    report::{Report, Status, Subject},
    scenario::Scenario,
    site::host,
};

pub fn collect(
    report: &Report,
    plan: &Plan,
    inventory: &Inventory,
    runs: &[Run],
    sightings: &[Sighting<'_>],
) -> Vec<String> {
    let mut notes = Vec::new();
    note_trackers(&mut notes, report, plan, inventory);
    note(
        &mut notes,
        "These addresses on your own site received a visitor ID or a beacon after an opt-out. They \
         may be harmless, or may pass data on. Give each host or path a purpose in the inventory",
        report.collectors_to_review().map(str::to_owned).collect(),
    );
    note_visits(&mut notes, plan, inventory, runs, sightings);
    note_method(&mut notes, report, plan, runs);
    notes
}

/// Lists the kinds of tracking that the audit cannot see.
pub fn limitations(report: &Report) -> Vec<&'static str> {
    let mut limitations = vec![
        "Data that the site's servers send to others, such as conversions and customer lists.",
        "How a recipient uses data, even in a restricted mode.",
        "Tracking that looks like an ordinary request to the site, or that uses WebRTC.",
        "Trackers that start only after a click, a purchase or a long delay.",
        "Other pages, devices, browsers, apps and regions, and whether an opt-out expires later.",
    ];
    let lacks = |scenario| !report.scenarios.contains_key(&scenario);
    if lacks(Scenario::GpcReturning) && lacks(Scenario::GpcAfterConsent) {
        limitations.push("Whether the privacy signal is honored for returning visitors.");
    }
    if lacks(Scenario::AccountGpc) {
        limitations.push("Whether the privacy signal is honored for signed-in visitors.");
    }
    limitations
}

/// Adds a note that lists up to ten items, unless there are none.
fn note(notes: &mut Vec<String>, text: &str, items: BTreeSet<String>) {
    if !items.is_empty() {
        let more = if items.len() > 10 { " and more" } else { "" };
        let items: Vec<_> = items.into_iter().take(10).collect();
        notes.push(format!("{text}: {}{more}.", items.join(", ")));
    }
}

fn note_trackers(notes: &mut Vec<String>, report: &Report, plan: &Plan, inventory: &Inventory) {
    let after_opt_out = |wanted: Status| {
        let trackers = report.trackers.iter().filter(|tracker| {
            let mut statuses = tracker.scenarios.iter();
            tracker.purposes.iter().any(|purpose| purpose != ESSENTIAL)
                && statuses
                    .any(|(scenario, status)| scenario.control().is_some() && *status == wanted)
        });
        trackers.map(|tracker| tracker.subject.name().to_owned()).collect()
    };
    note(
        notes,
        "These ran after an opt-out, for purposes that the audit does not require it to stop",
        after_opt_out(Status::Active),
    );
    note(
        notes,
        "These cookies were not set again after the opt-out, but were not deleted either",
        after_opt_out(Status::Remained),
    );
    let is_seen =
        |subject: &Subject| report.trackers.iter().any(|tracker| tracker.subject == *subject);
    let covered: Vec<String> = plan.purposes().cloned().collect();
    let unseen = inventory.entries.iter().filter(|entry| {
        let is_covered =
            entry.purposes.iter().any(|purpose| purposes::is_denied(purpose, &covered));
        !entry.is_built_in && is_covered && !is_seen(&entry.subject)
    });
    note(
        notes,
        "These trackers are in the inventory, but did not run in any test",
        unseen.map(|entry| entry.subject.name().to_owned()).collect(),
    );
    let new = inventory
        .entries
        .iter()
        .filter(|entry| inventory.has_file && entry.is_built_in && is_seen(&entry.subject));
    note(
        notes,
        "These known trackers are missing from the inventory",
        new.map(|entry| entry.subject.name().to_owned()).collect(),
    );
}

fn note_visits(
    notes: &mut Vec<String>,
    plan: &Plan,
    inventory: &Inventory,
    runs: &[Run],
    sightings: &[Sighting<'_>],
) {
    let covered: Vec<String> = plan.purposes().cloned().collect();
    let visits = || runs.iter().flat_map(|run| &run.visits);
    let missing = visits().flat_map(|visit| &visit.requests).filter(|request| {
        request.role == Role::Code
            && request.failure.as_ref().is_some_and(|failure| !failure.is_transient())
    });
    note(
        notes,
        "These scripts or frames did not load",
        missing.map(|request| plan.redactor.url(&request.url)).collect(),
    );
    let excused = visits().flat_map(|visit| &visit.excused);
    let excused = excused.filter_map(|url| inventory.host(host(url), url.path()));
    let excused = excused.filter(|entry| {
        entry.purposes.iter().any(|purpose| purposes::is_denied(purpose, &covered))
    });
    note(
        notes,
        "These trackers still ran in the two seconds that a site has to apply an opt-out",
        excused.map(|entry| entry.subject.name().to_owned()).collect(),
    );
    let pending = visits().flat_map(|visit| &visit.requests);
    let pending = pending.filter(|request| {
        request.role == Role::Data && request.failure == Some(LoadFailure::Unfinished)
    });
    note(
        notes,
        "These requests had no response when their page closed, so trackers that wait for \
         them were not tested",
        pending.map(|request| plan.redactor.url(&request.url)).collect(),
    );
    let is_tracker = |sighting: &&Sighting<'_>| {
        sighting.is_current
            && sighting.purposes.iter().any(|purpose| purposes::is_denied(purpose, &covered))
    };
    let has_trackers = |page: &usize| {
        sightings
            .iter()
            .filter(is_tracker)
            .any(|sighting| sighting.visit.place == Place::Listed(*page))
    };
    note(
        notes,
        "These pages had no tracker to stop, so they show nothing about opt-outs",
        (0..plan.pages.len())
            .filter(|page| !has_trackers(page))
            .map(|page| plan.page_label(page))
            .collect(),
    );
    let redirects = visits().filter_map(|visit| {
        let (Place::Listed(index), Some(url)) = (visit.place, &visit.url) else {
            return None;
        };
        let is_elsewhere =
            plan.pages[index].path().trim_end_matches('/') != url.path().trim_end_matches('/');
        is_elsewhere.then(|| format!("{} to {}", plan.page_label(index), plan.redactor.url(url)))
    });
    note(notes, "These pages redirected", redirects.collect());
}

fn note_method(notes: &mut Vec<String>, report: &Report, plan: &Plan, runs: &[Run]) {
    let dates = runs
        .iter()
        .filter_map(|run| Some(format!("{} ({})", run.recorded_on.as_ref()?, run.scenario.name())));
    note(notes, "The recordings were made on", dates.collect());
    let scenarios = plan
        .scenarios
        .iter()
        .filter(|(scenario, _)| scenario.steps_opt_out() && report.method.browser.is_some());
    let starts =
        scenarios.filter_map(|(_, steps)| Some(steps[Plan::completing_step(steps)?].label.clone()));
    note(
        notes,
        "The opt-out or sign-in took place in these steps of the audit's configuration",
        starts.collect(),
    );
    if report.method.browser.is_none() && plan.scenarios.iter().any(|(_, steps)| !steps.is_empty())
    {
        notes
            .push("The configured steps do not apply to recordings, and were not used.".to_owned());
    }
    let mut visits = runs.iter().flat_map(|run| &run.visits);
    if report.method.browser.is_none() && visits.all(|visit| visit.cookies.is_empty()) {
        notes.push("The recordings contain no cookies, so cookies were not tested.".to_owned());
    }
    let mut after_signal = runs.iter().skip_while(|run| run.scenario != Scenario::AccountGpc);
    if report.method.browser.is_some()
        && after_signal.any(|run| run.scenario == Scenario::AccountOptOut)
    {
        let text = "The privacy signal may have opted the account out before its own opt-out was \
                    tested. Add `account_opt_in` steps to test them separately.";
        notes.push(text.to_owned());
    }
    if report.tests_only_gpc() {
        notes.push("The site's own opt-out form or banner was not tested.".to_owned());
    }
}
