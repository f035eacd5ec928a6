//! The sentences that the terminal summary and the HTML report share.

use std::collections::BTreeSet;

use refrain_formats::{labels::pluralize, site_audit::Verdict};

use super::{Finding, FindingKind, Report, Subject};
use crate::{consent_mode::ConsentMode, purposes};

impl Finding {
    /// Describes the finding in one sentence for a reader without technical knowledge.
    pub fn sentence(&self) -> String {
        let (name, visitor) = (self.subject.name(), self.scenario.visitor());
        let mode =
            self.restricted_mode.map_or_default(|mode| format!(" in restricted mode ({mode})"));
        match (self.kind, &self.subject, self.vendor) {
            (FindingKind::Unclassified, ..) => {
                format!("The site contacts {name}, and its purpose has not been recorded.")
            }
            (_, Subject::Host(_), Some(vendor)) => {
                format!("{vendor} ({name}) was contacted{mode} for {visitor}.")
            }
            (_, Subject::Host(_), None) => format!("{name} was contacted{mode} for {visitor}."),
            (_, Subject::Cookie(_), Some(vendor)) => {
                format!("The {vendor} cookie {name} was set for {visitor}.")
            }
            (_, Subject::Cookie(_), None) => format!("The cookie {name} was set for {visitor}."),
        }
    }

    /// Returns the labels and values that locate the finding's cause.
    pub fn details(&self) -> Vec<(&'static str, String)> {
        let purposes = match &*self.purposes {
            [] => "not classified".to_owned(),
            purposes => purposes::describe(purposes),
        };
        let initiator = self.initiator.as_deref().unwrap_or("not recorded");
        let mut details = vec![
            ("Test", self.scenario.title().to_owned()),
            ("Page", list_pages(&self.pages)),
            ("Purpose", purposes),
            ("Started by", initiator.to_owned()),
        ];
        details.extend(self.frame.clone().map(|frame| ("Inside", frame)));
        let consent = self.consent_mode.map(ConsentMode::describe);
        details
            .extend(consent.map(|consent| ("Consent", format!("reported to Google as {consent}"))));
        if self.restricted_mode.is_some() {
            let effect = "the recipient still gets the data, but is asked to limit its use";
            details.push(("Restricted", effect.to_owned()));
        }
        details
    }
}

impl super::Problem {
    /// Describes the problem, with its scenario and pages.
    pub fn sentence(&self) -> String {
        let message = &self.message;
        match (self.scenario, &*self.pages) {
            (None, _) => message.clone(),
            (Some(scenario), []) => format!("{}: {message}", scenario.title()),
            (Some(scenario), pages) => {
                format!("{}, {}: {message}", scenario.title(), list_pages(pages))
            }
        }
    }
}

fn list_pages(pages: &[String]) -> String {
    match pages.split_at_checked(3) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => pages.join(", "),
    }
}

impl Report {
    /// Sets the result and its summary. A finding is certain even if the audit is incomplete.
    pub(crate) fn conclude(&mut self) {
        let count = |kind| {
            let findings = self.findings.iter().filter(|finding| finding.kind == kind);
            let names = findings.map(|finding| finding.vendor.unwrap_or(finding.subject.name()));
            names.collect::<BTreeSet<_>>().len() as u64
        };
        let unclassified = match count(FindingKind::Unclassified) {
            0 => None,
            1 => Some("1 third party has not been classified.".to_owned()),
            count => Some(format!("{count} third parties have not been classified.")),
        };
        let ignored = Some(count(FindingKind::OptOutIgnored)).filter(|count| *count > 0);
        let ignored = ignored.map(|count| {
            format!("{} ran for visitors who had opted out.", pluralize(count, "tracker"))
        });
        let failures: Vec<_> = ignored.into_iter().chain(unclassified).collect();
        (self.result, self.summary) = if !failures.is_empty() {
            (Verdict::Fail, failures.join(" "))
        } else if self.problems.is_empty() {
            let pages = pluralize(self.pages.len() as u64, "page");
            let review = match self.collectors_to_review().count() as u64 {
                0 => String::new(),
                count => {
                    format!(" Review {} on your own site.", pluralize(count, "possible collector"))
                }
            };
            (
                Verdict::Pass,
                format!("On {pages}, the trackers that an opt-out must stop did stop.{review}"),
            )
        } else {
            let summary = "The audit could not confirm that opt-outs work.";
            (Verdict::Inconclusive, summary.to_owned())
        };
    }
}
