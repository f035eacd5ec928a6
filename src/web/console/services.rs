//! The Services page: call counts, schema versions, compliance scores and violations for each
//! service.

use std::{cmp::Reverse, collections::BTreeMap};

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission::Audit;
use refrain_formats::labels;
use refrain_proto::v1::{
    Event, GetScoresRequest, ListViolationsRequest, ServiceScore, ServiceSeen, ViolationKind,
};

use super::{
    chart,
    components::{NavItem, Notice, capitalize, empty_state, number, table, time, with_code_spans},
    events,
    icons::Icon,
    identifier_types::{mistakes, type_report},
    visitor::Visitor,
};
use crate::fields::Fields;

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/services",
    name: "Services",
    permissions: &[Audit],
    equivalents: &[
        "refrain schema services",
        "refrain score",
        "refrain violations",
        "GET /admin/v1/services",
        "GET /admin/v1/scores",
        "GET /admin/v1/violations",
    ],
};

/// The scoring window. One week is the maximum that the API accepts.
const SCORE_WINDOW_HOURS: u32 = 168;

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    let content = content(&visitor, fields.get("service")).await;
    visitor.page(&NAV_ITEM, &Notice::None, content)
}

async fn content(visitor: &Visitor, service: &str) -> Result<Markup, Failure> {
    let report = type_report(visitor).await?;
    let mistakes = mistakes(&report);
    let mut services = report.services.services;
    let scores = scores(visitor).await?;
    let scores: BTreeMap<&str, &ServiceScore> =
        scores.iter().map(|entry| (entry.service.as_str(), entry)).collect();
    let violations = violations(visitor, service, 50).await?;
    // Also list services that report using personal data but never perform checks. Those services
    // are the most important ones to review.
    for name in scores.keys() {
        if !services.iter().any(|seen| seen.service == *name) {
            services.push(ServiceSeen { service: (*name).to_owned(), ..Default::default() });
        }
    }
    services.sort_by_key(|seen| {
        let score = scores.get(seen.service.as_str()).copied();
        // A service without reports cannot be assessed, which is worse than a clean record.
        let is_assessed = score.is_some_and(|score| score.judged > 0);
        let (below_floor, calls) = (Reverse(seen.below_floor), Reverse(seen.calls));
        (rank(score), below_floor, is_assessed, calls)
    });
    let mut kinds = BTreeMap::<String, u64>::new();
    let chosen = scores.values().filter(|entry| service.is_empty() || entry.service == service);
    for tally in chosen.flat_map(|entry| &entry.violations) {
        *kinds.entry(capitalize(events::violation(tally.kind()))).or_default() += tally.count;
    }
    let rows =
        services.iter().map(|seen| service_row(seen, scores.get(seen.service.as_str()).copied()));
    let columns = ["Service", "Last 7 days", "Score", "Calls", "Purpose list", "Last call"];
    Ok(html! {
        h1 { "Services" }
        p.soft { "See which services check people's preferences before using their data, and \
            which services have violated those preferences. A service's score is based only on \
            its own reports of data use." }
        (mistakes)
        section aria-labelledby="asking" {
            h2 #asking { "Activity" " " small { "Worst first. Call counts update once a minute." } }
            @if services.is_empty() {
                (empty_state(Icon::SERVICES, "No service has called yet", &with_code_spans(
                    "A service appears here within a minute of its first check. Try `refrain check \
                     --service shop --email ada@example.com --purpose sale`."
                )))
            } @else {
                (table("Services", &columns, rows))
            }
        }
        section aria-labelledby="violations" {
            h2 #violations {
                "Violations"
                @if !service.is_empty() {
                    " by " (service) " " small { a href=(NAV_ITEM.path) { "Show all" } }
                }
            }
            @if violations.is_empty() {
                (empty_state(Icon::CHECK, "No violations reported", &with_code_spans(
                    "Violations are found in the processing reports that services send, for \
                     example with `refrain report`. A service that sends none cannot be assessed."
                )))
            } @else {
                @if !kinds.is_empty() { (chart::bars("Last 7 days", &Vec::from_iter(kinds))) }
                (events::violations(visitor, &violations))
            }
        }
    })
}

fn service_row(seen: &ServiceSeen, assessed: Option<&ServiceScore>) -> Vec<Markup> {
    vec![
        html! {
            @if seen.service.is_empty() { "Unnamed" } @else {
                a href={ (NAV_ITEM.path) "?service=" (seen.service) "#violations" } {
                    (seen.service)
                }
            }
        },
        assessed.map_or_else(|| html! { span.soft { "No reports" } }, status),
        assessed.map_or_else(Markup::default, score),
        number(seen.calls),
        html! {
            @if seen.schema_version == 0 { span.soft { "Unknown" } }
            @else { "Version " (seen.schema_version) }
            @if seen.below_floor > 0 {
                " " span.no { (labels::pluralize(seen.below_floor, "outdated call")) }
            }
        },
        html! {
            @if seen.last_seen.is_none() { span.soft { "Never" } }
            (time(seen.last_seen.as_ref()))
        },
    ]
}

/// Returns the most recent violations of `service`, or of all services if `service` is empty.
async fn violations(visitor: &Visitor, service: &str, limit: u32) -> Result<Vec<Event>, Failure> {
    let request =
        ListViolationsRequest { service: service.to_owned(), limit, ..Default::default() };
    Ok(visitor.send(request).await?.events)
}

/// Returns each service's score for the last week.
pub async fn scores(visitor: &Visitor) -> Result<Vec<ServiceScore>, Failure> {
    let request = GetScoresRequest { service: String::new(), hours: SCORE_WINDOW_HOURS };
    Ok(visitor.send(request).await?.scores)
}

/// Returns the number of violations that ignored an opt-out, and the number of all violations.
fn count_violations(score: &ServiceScore) -> (u64, u64) {
    use ViolationKind::{AfterOptOut, ExpiredOverride, StaleStamp};
    score.violations.iter().fold((0, 0), |(ignored, all), tally| {
        let is_ignored = matches!(tally.kind(), AfterOptOut | StaleStamp | ExpiredOverride);
        (ignored + tally.count * u64::from(is_ignored), all + tally.count)
    })
}

/// Returns a key that sorts the worst service first.
pub fn rank(score: Option<&ServiceScore>) -> Reverse<(u64, u64)> {
    Reverse(score.map_or_default(count_violations))
}

fn status(score: &ServiceScore) -> Markup {
    html! {
        @match count_violations(score) {
            (0, 0) if score.judged == 0 => span.soft { "No reports" },
            (0, 0) => span.yes { "Compliant" },
            (0, all) => span.warn { (labels::pluralize(all, "violation")) },
            (ignored, _) => span.no { "Ignored " (labels::pluralize(ignored, "opt-out")) },
        }
    }
}

/// Renders a score, followed by the previous week's score.
fn score(score: &ServiceScore) -> Markup {
    html! {
        @if let Some(current) = score.score {
            (current)
            @if let Some(before) = score.score_before { " " small { "was " (before) } }
        }
    }
}
