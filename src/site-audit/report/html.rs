//! The HTML report: one file without scripts or external resources.

use maud::{DOCTYPE, Markup, PreEscaped, html};
use refrain_formats::{labels::pluralize, site_audit::Verdict};

use super::{FindingKind, Report, Status, Subject, Tracker};
use crate::{purposes, scenario::Scenario};

const POLICY: &str = "default-src 'none'; img-src data:; style-src 'unsafe-inline'";

impl Report {
    pub fn html(&self) -> String {
        let (class, headline) = match self.result {
            Verdict::Pass if self.tests_only_gpc() => ("good", "The privacy signal is honored"),
            Verdict::Pass => ("good", "Opt-outs work"),
            Verdict::Fail if self.findings[0].kind == FindingKind::Unclassified => {
                ("bad", "Third parties need a review")
            }
            Verdict::Fail => ("bad", "Opt-outs do not stop all tracking"),
            Verdict::Inconclusive => ("warn", "The test is incomplete"),
        };
        let time = self.method.started_at.get(..16).unwrap_or_default().replace('T', " ");
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy" content=(POLICY);
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.result.label()) ": opt-out audit of " (self.site) }
                    style { (PreEscaped(include_str!("report.css"))) }
                }
                body { main {
                    h1 { "Opt-out audit of " (self.site) }
                    p.soft {
                        (time) " UTC · " (pluralize(self.pages.len() as u64, "page"))
                        @if let Some(device) = self.method.device { " · " (device) }
                        @if let Some(location) = &self.method.location { " · from " (location) }
                    }
                    div.verdict.(class) {
                        p { strong { (self.result.label()) ". " (headline) "." } }
                        p { (self.summary) }
                    }
                    p {
                        "Trackers are services that collect data about visitors, for example for \
                        advertising. This audit opened the site with and without an opt-out, and \
                        compared the trackers that ran. The “privacy signal” is Global Privacy \
                        Control, a browser setting with which visitors opt out on every site."
                    }
                    (self.incomplete_tests())
                    (self.table())
                    (self.findings_of(FindingKind::OptOutIgnored))
                    (self.findings_of(FindingKind::Unclassified))
                    (self.own_collectors())
                    section {
                        h2 { "This audit cannot see" }
                        ul { @for limitation in &self.limitations { li { (limitation) } } }
                    }
                    (self.scope())
                    (self.gallery())
                } }
            }
        };
        page.into_string()
    }

    fn findings_of(&self, kind: FindingKind) -> Markup {
        let findings: Vec<_> = self.findings.iter().filter(|found| found.kind == kind).collect();
        let (heading, advice) = match kind {
            FindingKind::OptOutIgnored => (
                "Tracking after an opt-out",
                "Send this list to the site's developers. “Started by” names the code to change.",
            ),
            FindingKind::Unclassified => (
                "Third parties to review",
                "These may be harmless, such as a font service, or new trackers. Find out why the \
                 site uses each, record that purpose in the audit's inventory file, and run the \
                 audit again.",
            ),
        };
        html! { @if !findings.is_empty() { section {
            h2 { (heading) }
            p.soft { (advice) }
            ol.findings { @for finding in findings { li {
                p { strong { (finding.sentence()) } }
                dl { @for (label, value) in finding.details() { dt { (label) } dd { (value) } } }
            } } }
        } } }
    }

    fn incomplete_tests(&self) -> Markup {
        html! { @if !self.problems.is_empty() { section {
            h2 { "Incomplete tests" }
            p.soft { "Real visitors may have the same problem. Fix it, and run the audit again." }
            ul { @for problem in &self.problems { li { (problem.sentence()) } } }
        } } }
    }

    fn table(&self) -> Markup {
        html! { @if !self.trackers.is_empty() { section {
            h2 { "Trackers and cookies in each test" }
            table {
                thead { tr {
                    th scope="col" { "Service or cookie" }
                    @for scenario in self.scenarios.keys() { th scope="col" { (scenario.title()) } }
                } }
                tbody { @for tracker in &self.trackers { (row(tracker)) } }
            }
        } } }
    }

    fn own_collectors(&self) -> Markup {
        html! { @if !self.collectors.is_empty() { section {
            h2 { "Possible collectors on your own site" }
            p.soft { "These addresses received a visitor ID or a beacon in the tests listed." }
            ul { @for collector in &self.collectors { li {
                @let tests: Vec<_> = collector.scenarios.iter().map(|test| test.title()).collect();
                strong { (collector.endpoint) } ": " (tests.join("; "))
            } } }
        } } }
    }

    fn scope(&self) -> Markup {
        html! { section {
            h2 { "Scope of the audit" }
            dl { @for (scenario, denied) in &self.scenarios {
                dt { (scenario.title()) }
                dd {
                    "The site as seen by " (scenario.visitor()) ". "
                    @if denied.is_empty() { "Trackers may run." }
                    @else { "Must stop: " (purposes::describe(denied)) "." }
                }
            } }
            p {
                @if let Some((browser, watch_ms)) = self.method.browser.as_ref().zip(self.method.watch_ms) {
                    "Each test used a new profile of " (browser) ". It scrolled each page, watched \
                    it for " (pluralize(watch_ms.div_ceil(1_000), "second")) " and then ran the \
                    timers of the next minute. "
                } @else {
                    "The audit read recordings of browser traffic (HAR files), and cannot confirm \
                    how they were made. "
                }
                "An asterisk (*) replaces text that could identify a person."
            }
            @for note in &self.notes { p { (note) } }
            details {
                summary { "Pages" }
                ul { @for page in &self.pages { li { (page) } } }
            }
        } }
    }

    fn gallery(&self) -> Markup {
        html! { @if !self.screenshots.is_empty() { section {
            h2 { "Screenshots" }
            @for scenario in self.scenarios.keys() {
                @let shots: Vec<_> = self.screenshots.iter().filter(|shot| shot.scenario == *scenario).collect();
                @if !shots.is_empty() { details open[self.pages.len() == 1 || self.needs_attention(*scenario)] {
                    summary { (scenario.title()) }
                    div.gallery { @for shot in shots { figure tabindex="0" {
                        img src={ "data:image/jpeg;base64," (shot.jpeg_base64) }
                            alt={ "The page as seen by " (scenario.visitor()) };
                        figcaption { (shot.page) }
                    } } }
                } }
            }
        } } }
    }

    fn needs_attention(&self, scenario: Scenario) -> bool {
        self.findings.iter().any(|finding| finding.scenario == scenario)
            || self.problems.iter().any(|problem| problem.scenario == Some(scenario))
    }
}

fn row(tracker: &Tracker) -> Markup {
    let is_cookie = matches!(tracker.subject, Subject::Cookie(_));
    let cell = |scenario: Scenario, status: Status| {
        let control = scenario.control().and_then(|control| tracker.scenarios.get(&control));
        match status {
            Status::Violation if is_cookie => ("bad", "Still set"),
            Status::Violation if tracker.restricted_mode.contains_key(&scenario) => {
                ("bad", "Restricted mode")
            }
            Status::Violation => ("bad", "Still running"),
            Status::Active if control.is_some() && !tracker.purposes.is_empty() => ("", "Allowed"),
            Status::Active if is_cookie => ("", "Set"),
            Status::Active => ("", "Running"),
            Status::Restricted => ("warn", "Without cookies"),
            Status::Remained => ("warn", "Left from before"),
            Status::Absent if control == Some(&Status::Active) && !tracker.purposes.is_empty() => {
                ("good", "Stopped")
            }
            Status::Absent => ("", "Not seen"),
            Status::Unknown => ("warn", "Not tested"),
        }
    };
    html! { tr {
        th scope="row" {
            @if let Some(vendor) = tracker.vendor { (vendor) ": " }
            @if is_cookie { "cookie " }
            (tracker.subject.name())
            small {
                @if tracker.purposes.is_empty() { "not classified" }
                (purposes::describe(&tracker.purposes))
            }
        }
        @for (scenario, status) in &tracker.scenarios {
            @let (class, label) = cell(*scenario, *status);
            td data-label=(scenario.title()) { span.status.(class) { (label) } }
        }
    } }
}
