//! "Why did she get this mail?": what each service reported about a person, and under which decision.

use std::cmp::Reverse;

use maud::{Markup, html};
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_formats::words;
use refrain_proto::v1::{
    Decision, GetPreferencesResponse, ListProcessingRequest, Reason, ReportedProcessing,
};

use super::{Who, deciding};
use crate::console::{
    frame::{names, sentence, table, time},
    visitor::Visitor,
};

const LIST: Row = Row::of("MonitorService/ListProcessing");

/// Reports that are shown at once; of older ones, the violations.
const FEW: usize = 5;

pub async fn of(
    visitor: &Visitor,
    who: &Who,
    standing: &GetPreferencesResponse,
) -> Result<Markup, Failure> {
    let request = ListProcessingRequest {
        namespace: who.namespace.clone(),
        identifiers: who.identifiers(),
    };
    let found = visitor
        .web
        .list_processing(visitor.call(LIST)?, request)
        .await?;
    let mut reports = found.reports;
    // The journal has the violations that the nodes have forgotten.
    for event in found.violations {
        let recorded = event.violations.unwrap_or_default();
        for sample in recorded.samples {
            let one = ReportedProcessing {
                service: recorded.service.clone(),
                purpose: event.purposes.concat(),
                processed_at: sample.processed_at,
                principal: event.principal.clone(),
                violation: Some(recorded.kind),
                ..Default::default()
            };
            let same = |it: &ReportedProcessing| {
                (&it.service, &it.purpose, it.processed_at, it.violation)
                    == (&one.service, &one.purpose, one.processed_at, one.violation)
            };
            if !reports.iter().any(same) {
                reports.push(one);
            }
        }
    }
    reports.sort_by_key(|it| Reverse(it.processed_at.map(|at| (at.seconds, at.nanos))));
    let (shown, older): (Vec<_>, Vec<_>) = (0..)
        .zip(&reports)
        .partition(|(at, it)| *at < FEW || it.violation.is_some());
    let listed = |name, reports: &[(usize, &ReportedProcessing)]| {
        let rows = reports.iter().map(|(_, it)| row(it, standing));
        table(name, &["When", "Service", "For", "Was that right?"], rows)
    };
    Ok(html! {
        section aria-labelledby="reported" {
            h2 #reported { "What services did with this person's data" }
            @if reports.is_empty() { p.none { "No service has reported anything." } } @else { (listed("Reports", &shown)) }
            @if !older.is_empty() { details { summary { "Older reports" } (listed("Older reports", &older)) } }
            p { small {
                "Correct use that was reported before " (time(found.complete_since.as_ref())) " may be missing. The export below has every violation."
                @if found.nodes_missing > 0 { " " (words::counted(found.nodes_missing.into(), "node")) " didn't answer, so newer use may be too." }
            } }
        }
    })
}

fn row(report: &ReportedProcessing, standing: &GetPreferencesResponse) -> Vec<Markup> {
    let verdict = html! {
        @if report.violation.is_some() {
            span.no { "No" } " It " (words::violation(report.violation())) "."
        } @else {
            span.yes { "Yes" } " " (why(report, standing))
        }
        @if report.allowed_at.is_some() {
            small.more { "It was told yes on " (time(report.allowed_at.as_ref())) ", at revision " (words::grouped(report.allowed_revision)) "." }
        }
    };
    vec![
        time(report.processed_at.as_ref()),
        html! { strong { (report.service) } small.more { "reported by " (report.principal) } },
        names([&report.purpose]),
        verdict,
    ]
}

/// Why a service was told yes, as far as what stands today tells.
fn why(report: &ReportedProcessing, standing: &GetPreferencesResponse) -> Markup {
    let decided = standing
        .decisions
        .iter()
        .find(|it| it.purpose == report.purpose);
    let record = decided.and_then(|it| deciding(standing, it));
    let came_later = record.filter(|it| it.revision > report.allowed_revision);
    html! {
        @match (decided, came_later) {
            (Some(it), None) if it.decision() == Decision::Allow => { (sentence(words::why(it.reason()))) "." }
            (Some(it), Some(record)) if it.reason() == Reason::OptedOut => { "It asked before the opt-out of " (time(record.received_at.as_ref())) "." }
            (Some(it), None) if record.is_some() && it.reason() == Reason::OptedOut => "An override, or a consent of that time, set the opt-out aside.",
            _ => "It was allowed at the time.",
        }
    }
}
