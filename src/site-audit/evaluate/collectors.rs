//! Finds the site's own endpoints that receive a visitor ID or a beacon.
//!
//! A collector's traffic resembles that of a cart's API, so these are not findings.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use url::Url;

use crate::{
    capture::Run, inventory::Inventory, plan::Plan, report::Collector, scenario::Scenario,
    site::host,
};

pub fn collect(plan: &Plan, inventory: &Inventory, runs: &[Run]) -> Vec<Collector> {
    // A path that visitors request without signing in contains no user name.
    let public_paths: HashSet<&str> = runs
        .iter()
        .filter(|run| run.scenario < Scenario::AccountControl)
        .flat_map(|run| &run.visits)
        .flat_map(|visit| &visit.requests)
        .map(|request| request.url.path())
        .collect();
    let mut found: BTreeMap<String, BTreeSet<Scenario>> = BTreeMap::new();
    for run in runs {
        for visit in &run.visits {
            let requests = visit.requests.iter();
            let requests = requests.filter(|request| request.payload.identifies(&visit.stored_ids));
            for url in requests.map(|request| &request.url) {
                if !plan.site.contains(host(url))
                    || inventory.host(host(url), url.path()).is_some()
                    || visit.url.as_ref() == Some(url)
                    || is_refrain(url)
                {
                    continue;
                }
                let endpoint = if public_paths.contains(url.path()) {
                    plan.redactor.endpoint(url)
                } else {
                    plan.redactor.url(url)
                };
                found.entry(endpoint).or_default().insert(run.scenario);
            }
        }
    }
    let collector = |(endpoint, scenarios)| Collector { endpoint, scenarios };
    found.into_iter().map(collector).collect()
}

/// Returns whether the URL is one at which Refrain's script reads or records choices.
fn is_refrain(url: &Url) -> bool {
    let rest = url.path().strip_prefix("/u/");
    rest.is_some_and(|rest| rest.starts_with("defaults/") || rest.len() >= 40)
}
