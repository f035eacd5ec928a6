//! Compares the runs of an audit with the inventory and with each other.

mod collectors;
mod notes;
mod problems;
mod sightings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use refrain_formats::site_audit::Verdict;

use self::sightings::Sighting;
use crate::{
    capture::{Place, Run, Visit},
    inventory::Inventory,
    plan::Plan,
    purposes::ESSENTIAL,
    report::{Finding, FindingKind, Method, Report, Screenshot, Status, Subject, Tracker},
    scenario::Scenario,
};

pub fn evaluate(plan: &Plan, inventory: &Inventory, runs: &[Run], method: Method) -> Report {
    let sightings = sightings::collect(plan, inventory, runs);
    let denied = |run: &Run| (run.scenario, plan.denied_purposes(run.scenario).to_vec());
    let mut report = Report {
        site: plan.host().to_owned(),
        result: Verdict::Inconclusive,
        summary: String::new(),
        method,
        pages: (0..plan.pages.len()).map(|page| plan.page_label(page)).collect(),
        scenarios: runs.iter().map(denied).collect(),
        findings: findings(plan, &sightings),
        problems: problems::collect(plan, inventory, runs, &sightings),
        notes: Vec::new(),
        trackers: Vec::new(),
        collectors: collectors::collect(plan, inventory, runs),
        limitations: Vec::new(),
        screenshots: screenshots(plan, runs),
    };
    report.trackers = trackers(&report, &sightings);
    report.notes = notes::collect(&report, plan, inventory, runs, &sightings);
    report.limitations = notes::limitations(&report);
    report.conclude();
    report
}

fn page_label(plan: &Plan, visit: &Visit) -> String {
    let url = visit.url.as_ref().map(|url| plan.redactor.url(url));
    let url = url.unwrap_or_else(|| "unknown page".to_owned());
    match visit.place {
        Place::Listed(index) => plan.page_label(index),
        Place::AfterSteps => format!("{url} (after the last step)"),
        Place::FailedStep => format!("{url} (when the step failed)"),
    }
}

/// Returns a tracker's restricted mode, unless it sent any data without one. Loading its script
/// does not count.
fn restricted_mode(
    sightings: &[Sighting<'_>],
    subject: &Subject,
    scenario: Scenario,
) -> Option<&'static str> {
    sightings
        .iter()
        .filter(|sighting| sighting.scenario == scenario && sighting.subject == *subject)
        .filter(|sighting| !sighting.is_code || sighting.restricted_mode.is_some())
        .map(|sighting| sighting.restricted_mode)
        .min()?
}

fn findings(plan: &Plan, sightings: &[Sighting<'_>]) -> Vec<Finding> {
    let mut findings: BTreeMap<_, Finding> = BTreeMap::new();
    for sighting in sightings {
        let is_unclassified = sighting.listed_purposes.is_empty()
            && !sighting.is_inferred
            && matches!(sighting.subject, Subject::Host(_));
        // A third party needs to be classified only once, whichever scenarios contact it.
        let (kind, scenario) = match sighting.status {
            Status::Violation => (FindingKind::OptOutIgnored, Some(sighting.scenario)),
            _ if is_unclassified => (FindingKind::Unclassified, None),
            _ => continue,
        };
        let key = (kind, scenario, &sighting.subject);
        let finding = findings.entry(key).or_insert_with(|| Finding {
            kind,
            scenario: sighting.scenario,
            subject: sighting.subject.clone(),
            vendor: sighting.vendor,
            purposes: sighting.purposes.clone(),
            pages: Vec::new(),
            initiator: None,
            frame: None,
            consent_mode: None,
            restricted_mode: restricted_mode(sightings, &sighting.subject, sighting.scenario),
        });
        if finding.scenario != sighting.scenario {
            continue;
        }
        let page = page_label(plan, sighting.visit);
        if !finding.pages.contains(&page) {
            finding.pages.push(page);
        }
        finding.consent_mode = finding.consent_mode.or(sighting.consent_mode);
        if let (None, Some(initiator)) = (&finding.initiator, &sighting.source.initiator) {
            let document = sighting.visit.url.as_ref().map(|url| &url[..url::Position::AfterPath]);
            let is_page = document == Some(&initiator[..url::Position::AfterPath]);
            finding.initiator = Some(if is_page {
                "the page itself".to_owned()
            } else {
                plan.redactor.url(initiator)
            });
            finding.frame = sighting.source.frame.as_ref().map(|url| plan.redactor.url(url));
        }
    }
    findings.into_values().collect()
}

fn trackers(report: &Report, sightings: &[Sighting<'_>]) -> Vec<Tracker> {
    let unseen = report.scenarios.keys().map(|scenario| {
        let mut problems = report.problems.iter();
        let is_incomplete = problems.any(|problem| problem.scenario == Some(*scenario));
        (*scenario, if is_incomplete { Status::Unknown } else { Status::Absent })
    });
    let unseen: BTreeMap<_, _> = unseen.collect();
    let mut trackers: BTreeMap<&Subject, Tracker> = BTreeMap::new();
    for sighting in sightings {
        let tracker = trackers.entry(&sighting.subject).or_insert_with(|| Tracker {
            subject: sighting.subject.clone(),
            vendor: sighting.vendor,
            purposes: sighting.listed_purposes.to_vec(),
            scenarios: unseen.clone(),
            consent_mode: BTreeMap::new(),
            restricted_mode: unseen
                .keys()
                .filter_map(|scenario| {
                    let mode = restricted_mode(sightings, &sighting.subject, *scenario)?;
                    Some((*scenario, mode))
                })
                .collect(),
            is_listable: !sighting.is_inferred,
        });
        if sighting.is_inferred {
            tracker.purposes.clone_from(&sighting.purposes);
        }
        let status = tracker.scenarios.entry(sighting.scenario).or_insert(sighting.status);
        *status = sighting.status.max(*status);
        if let Some(consent) = sighting.consent_mode {
            let seen = tracker.consent_mode.entry(sighting.scenario).or_default();
            seen.extend((!seen.contains(&consent)).then_some(consent));
        }
    }
    let mut trackers: Vec<Tracker> = trackers.into_values().collect();
    trackers.sort_by_key(|tracker| {
        let has_violation = tracker.scenarios.values().any(|status| *status == Status::Violation);
        let is_minor = tracker.purposes.iter().all(|purpose| purpose == ESSENTIAL);
        (!has_violation, is_minor)
    });
    trackers
}

fn screenshots(plan: &Plan, runs: &[Run]) -> Vec<Screenshot> {
    let visits = runs.iter().flat_map(|run| run.visits.iter().map(|visit| (run.scenario, visit)));
    let screenshots = visits.filter_map(|(scenario, visit)| {
        Some(Screenshot {
            scenario,
            page: page_label(plan, visit),
            jpeg_base64: visit.screenshot.clone()?,
        })
    });
    screenshots.collect()
}
