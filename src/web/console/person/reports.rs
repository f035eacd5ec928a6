//! The processing reports about a person. A service sends such a report when it has used the
//! person's data. Staff use the reports to find out why a person received a message.

use std::cmp::Reverse;

use maud::{Markup, html};
use refrain_api::{rpcs::ApiRequest as _, status::Failure};
use refrain_formats::labels;
use refrain_proto::v1::{
    Decision, GetPreferencesResponse, ListProcessingRequest, ListProcessingResponse,
    ReportedProcessing,
};

use super::{
    PersonQuery,
    decisions::{deciding_record, is_opted_out},
};
use crate::console::{
    components::{capitalize, time},
    events::violation,
    titles::Titles,
    visitor::Visitor,
};

/// Returns up to `limit` stored reports, and the violations in the journal, as one list.
pub async fn load(
    visitor: &Visitor,
    person: &PersonQuery,
    limit: usize,
) -> Result<ListProcessingResponse, Failure> {
    let request = ListProcessingRequest {
        namespace: person.namespace.clone(),
        identifiers: person.identifiers(),
    };
    let call = visitor.call(ListProcessingRequest::POLICY)?;
    let mut response = visitor.web.list_latest_processing(call, request, limit).await?;
    let reports = &mut response.reports;
    if reports.len() >= limit {
        let oldest = reports.last().and_then(|oldest| oldest.processed_at);
        let times = oldest.into_iter().chain(response.complete_since);
        response.complete_since = times.max_by_key(|at| (at.seconds, at.nanos));
    }
    // Reports expire, but violations are also stored permanently in the journal.
    for event in &response.violations {
        let recorded = event.violations.clone().unwrap_or_default();
        for sample in recorded.samples {
            let report = ReportedProcessing {
                service: recorded.service.clone(),
                purpose: event.purposes.concat(),
                processed_at: sample.processed_at,
                principal: event.principal.clone(),
                violation: Some(recorded.kind),
                ..Default::default()
            };
            let is_duplicate = |other: &ReportedProcessing| {
                (&other.service, &other.purpose, other.processed_at, other.violation)
                    == (&report.service, &report.purpose, report.processed_at, report.violation)
            };
            if !reports.iter().any(is_duplicate) {
                reports.push(report);
            }
        }
    }
    reports.sort_by_key(|report| Reverse(report.processed_at.map(|at| (at.seconds, at.nanos))));
    Ok(response)
}

/// States how far back the reports are complete.
pub fn completeness(response: &ListProcessingResponse) -> Markup {
    html! {
        "Reports of compliant data use from before " (time(response.complete_since.as_ref()))
        " may be missing."
        @if response.nodes_missing > 0 {
            " " (labels::pluralize(response.nodes_missing.into(), "server"))
            " did not respond, so more recent reports may also be missing."
        }
    }
}

pub fn describe(
    report: &ReportedProcessing,
    preferences: &GetPreferencesResponse,
    titles: &Titles,
) -> Markup {
    html! {
        strong { (report.service) } " used the data for " (titles.list([&report.purpose])) " "
        @if report.violation.is_some() {
            span.no { "Violation" }
            small.more { "The service " (violation(report.violation())) "." }
        } @else {
            span.yes { "Allowed" }
            small.more {
                (explanation(report, preferences))
                @if report.allowed_at.is_some() {
                    " Checked on " (time(report.allowed_at.as_ref())) "."
                }
            }
        }
    }
}

/// Explains why the processing was allowed, as far as this can be inferred from the current
/// preferences.
fn explanation(report: &ReportedProcessing, preferences: &GetPreferencesResponse) -> Markup {
    let decided = preferences.decisions.iter().find(|decision| decision.purpose == report.purpose);
    let record = decided.and_then(|decision| deciding_record(preferences, decision));
    let came_later = record.filter(|record| record.revision > report.allowed_revision);
    html! {
        @match (decided, came_later) {
            (Some(decision), None) if decision.decision() == Decision::Allow => {
                (capitalize(labels::describe_reason(decision.reason()))) "."
            }
            (Some(decision), Some(record)) if is_opted_out(decision) => {
                "The service ran its check before the person opted out on "
                (time(record.received_at.as_ref())) "."
            }
            (Some(decision), None) if record.is_some() && is_opted_out(decision) =>
                "The person had opted out, but an override or an opt-in allowed the processing at \
                 the time.",
            _ => "Processing was allowed at the time.",
        }
    }
}
