//! Finds the reasons that an audit without findings is not a pass.

use std::collections::HashSet;

use url::{Position, Url};

use super::{page_label, sightings::Sighting};
use crate::{
    capture::{LoadFailure, Place, Request, Role, Run, Visit},
    inventory::Inventory,
    plan::Plan,
    purposes,
    report::Problem,
    scenario::Scenario,
    site::host,
};

#[derive(Default)]
struct Problems(Vec<Problem>);

impl Problems {
    /// Adds a problem, or another page to an equal one.
    fn add(&mut self, scenario: Option<Scenario>, page: Option<String>, message: String) {
        let same =
            self.0.iter_mut().find(|other| other.scenario == scenario && other.message == message);
        match same {
            Some(problem) => {
                problem.pages.extend(page.filter(|page| !problem.pages.contains(page)));
            }
            None => self.0.push(Problem { scenario, pages: page.into_iter().collect(), message }),
        }
    }
}

pub fn collect(
    plan: &Plan,
    inventory: &Inventory,
    runs: &[Run],
    sightings: &[Sighting<'_>],
) -> Vec<Problem> {
    let mut problems = Problems::default();
    for run in runs {
        let scenario = Some(run.scenario);
        let control = runs.iter().find(|other| Some(other.scenario) == run.scenario.control());
        let outcomes = [Outcomes::of(run), control.map_or_default(Outcomes::of)];
        for visit in &run.visits {
            for message in visit_problems(plan, inventory, visit, control, &outcomes) {
                problems.add(scenario, Some(page_label(plan, visit)), message);
            }
        }
        if let Some(failure) = &run.failure {
            problems.add(scenario, None, failure.clone());
            continue;
        }
        for page in (0..plan.pages.len()).filter(|page| find(run, Place::Listed(*page)).is_none()) {
            let message = "The recording does not include the page.".to_owned();
            problems.add(scenario, Some(plan.page_label(page)), message);
        }
        match (run.scenario.control(), control) {
            (Some(missing), None) => {
                let message = format!("There is no {} recording to compare with.", missing.name());
                problems.add(scenario, None, message);
            }
            (_, Some(control)) if control.failure.is_none() => {
                if let Some(message) = idle_control(plan, run.scenario, control, sightings) {
                    problems.add(Some(control.scenario), None, message);
                }
            }
            _ => {}
        }
    }
    if runs.iter().all(|run| run.scenario.control().is_none()) {
        let message = "There is no recording of a visitor who has opted out.";
        problems.add(None, None, message.to_owned());
    }
    problems.0
}

fn find(run: &Run, place: Place) -> Option<&Visit> {
    run.visits.iter().find(|visit| visit.place == place)
}

/// The outcomes of a run's requests.
#[derive(Default)]
struct Outcomes<'a> {
    /// The URLs, without their queries, of the requests that did not fail.
    loaded: HashSet<&'a str>,
    failed: HashSet<&'a Url>,
}

impl<'a> Outcomes<'a> {
    fn of(run: &'a Run) -> Self {
        let mut outcomes = Self::default();
        for request in run.visits.iter().flat_map(|visit| &visit.requests) {
            match request.failure {
                Some(_) => outcomes.failed.insert(&request.url),
                None => outcomes.loaded.insert(&request.url[..Position::AfterPath]),
            };
        }
        outcomes
    }

    fn has_loaded(&self, request: &Request) -> bool {
        self.loaded.contains(&request.url[..Position::AfterPath])
    }
}

fn visit_problems(
    plan: &Plan,
    inventory: &Inventory,
    visit: &Visit,
    control: Option<&Run>,
    [own, of_control]: &[Outcomes<'_>; 2],
) -> Vec<String> {
    let mut messages = visit.problems.clone();
    // A page that lacks a script or its data cannot start trackers, which looks like an opt-out.
    let failed = visit.requests.iter().filter_map(|request| {
        let failure = request.failure.as_ref()?;
        // A request to a tracker counts whether or not it succeeds, and so would all that follow.
        let listed = inventory.host(host(&request.url), request.url.path());
        let mut listed = listed.into_iter().flat_map(|entry| &entry.purposes);
        let must_stop = |purpose: &String| {
            [Scenario::Gpc, Scenario::OptOut]
                .iter()
                .all(|scenario| purposes::is_denied(purpose, plan.denied_purposes(*scenario)))
        };
        if listed.any(must_stop) {
            return None;
        }
        let loads_in_control =
            of_control.has_loaded(request) && !of_control.failed.contains(&request.url);
        let matters = match request.role {
            Role::Code => failure.is_transient() || loads_in_control,
            // A site may refuse a request on purpose after an opt-out.
            Role::Data => {
                failure.is_transient()
                    && *failure != LoadFailure::Status(403)
                    && loads_in_control
                    && !own.has_loaded(request)
            }
            Role::Other => false,
        };
        let url = plan.redactor.url(&request.url);
        matters.then(|| {
            format!(
                "{url} did not load ({failure}), so trackers that depend on it were not tested."
            )
        })
    });
    messages.extend(failed.take(10));
    let expected = control.and_then(|control| find(control, visit.place));
    let expected = expected.filter(|expected| messages.is_empty() && expected.problems.is_empty());
    if let (Place::Listed(_), Some(url), Some(expected)) = (visit.place, &visit.url, expected)
        && let Some(expected_url) = &expected.url
    {
        if plan.redactor.page(url) != plan.redactor.page(expected_url) {
            let [url, expected] = [url, expected_url].map(|url| plan.redactor.url(url));
            messages.push(format!(
                "The page led to {url}, but without an opt-out it led to {expected}."
            ));
        } else if visit
            .title
            .as_ref()
            .zip(expected.title.as_ref())
            .is_some_and(|(own, other)| own != other)
        {
            let message = "The page is blank or has another title than without an opt-out, so it may be an error page.";
            messages.push(message.to_owned());
        }
    }
    messages
}

/// Returns a message if the control saw no tracker that `scenario` must stop.
fn idle_control(
    plan: &Plan,
    scenario: Scenario,
    control: &Run,
    sightings: &[Sighting<'_>],
) -> Option<String> {
    let denied = plan.denied_purposes(scenario);
    let is_active = |sighting: &Sighting<'_>| {
        let mut purposes =
            sighting.purposes.iter().filter(|purpose| purposes::is_denied(purpose, denied));
        // A tag that already reports a denial does not show that an opt-out changes anything.
        purposes
            .any(|purpose| !sighting.consent_mode.is_some_and(|consent| consent.denies(purpose)))
    };
    let mut seen = sightings.iter().filter(|sighting| sighting.scenario == control.scenario);
    // A cookie that was set before the visits, such as on the sign-in page, shows nothing either.
    if seen.any(|sighting| sighting.is_current && is_active(sighting)) {
        return None;
    }
    let advice = match control.scenario {
        Scenario::AccountControl => {
            "The account may still be opted out from an earlier audit. Add `account_opt_in` steps \
             that revoke the opt-out."
        }
        _ => {
            "If trackers wait for consent, add `opt_in` steps that give it. If they run on the \
             site's own domain, add them to the inventory."
        }
    };
    let denied = purposes::describe(denied);
    Some(format!(
        "No tracker ran that an opt-out must stop ({denied}), so there was nothing to compare. {advice}"
    ))
}
