//! The latest result of each site audit, for the Overview page.

use maud::{Markup, html};
use refrain_formats::site_audit::{SiteAudit, Verdict};
use refrain_proto::v1::Connector;

use super::components::time;

/// The link target of the section.
pub const PATH: &str = "/console#site-audits";

pub fn of(report: &Connector) -> Option<SiteAudit<'_>> {
    SiteAudit::from_status(report.status.as_ref()?)
}

/// Describes each audit that needs attention.
pub fn problems(reports: &[Connector]) -> impl Iterator<Item = Markup> {
    reports.iter().filter_map(of).filter_map(|audit| {
        let outcome = match audit.verdict {
            Verdict::Fail => "failed",
            Verdict::Inconclusive => "was inconclusive",
            Verdict::Pass if audit.is_overdue() => "is overdue",
            Verdict::Pass => return None,
        };
        Some(html! { "The audit of " strong { (audit.name) } " " (outcome) "." })
    })
}

pub fn section(reports: &[Connector]) -> Markup {
    html! { @if !reports.is_empty() {
        section aria-labelledby="site-audits" {
            div.heading { h2 #site-audits { "Site audits" } }
            ul.health { @for audit in reports.iter().filter_map(of) {
                li {
                    span {
                        (audit.name) " " small { (time(audit.finished_at.as_ref())) }
                        @if !audit.summary.is_empty() { small.more { (audit.summary) } }
                    }
                    @match (audit.verdict, audit.is_overdue()) {
                        (Verdict::Pass, false) => span.yes { "Pass" },
                        (Verdict::Pass, true) => span.warn { "Overdue" },
                        (verdict, is_overdue) => span.no {
                            (verdict.label()) @if is_overdue { ", overdue" }
                        },
                    }
                }
            } }
        }
    } }
}
