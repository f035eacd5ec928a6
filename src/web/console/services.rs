//! Services: who asks, with which version, how well each keeps to the answers, and what it did against them.

use std::collections::BTreeMap;

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::Audit;
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_formats::words;
use refrain_proto::v1::{
    Event, GetScoresRequest, ListServicesRequest, ListViolationsRequest, ServiceScore, ServiceSeen,
};

use super::{
    chart, events,
    frame::{Notice, Place, sentence, table, time},
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/services",
    name: "Services",
    permissions: &[Audit],
    elsewhere: &[
        "refrain schema services",
        "refrain score",
        "refrain violations",
        "GET /admin/v1/services",
        "GET /admin/v1/scores",
        "GET /admin/v1/violations",
    ],
};

const SERVICES: Row = Row::of("RegistryService/ListServices");
const SCORES: Row = Row::of("MonitorService/GetScores");
const VIOLATIONS: Row = Row::of("MonitorService/ListViolations");

/// The longest span that scores can be asked for: a week.
const HOURS: u32 = 168;

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    let content = content(&visitor, fields.get("service")).await;
    visitor.page(&PLACE, &Notice::None, content)
}

async fn content(visitor: &Visitor, service: &str) -> Result<Markup, Failure> {
    let web = &visitor.web;
    let services = web.list_services(visitor.call(SERVICES)?, ListServicesRequest {});
    let mut services = services.await?.services;
    let request = GetScoresRequest {
        service: String::new(),
        hours: HOURS,
    };
    let scores = web.get_scores(visitor.call(SCORES)?, request).await?.scores;
    let scores: BTreeMap<&str, &ServiceScore> =
        scores.iter().map(|it| (it.service.as_str(), it)).collect();
    let violations = violations(visitor, service, 50).await?;
    // One that reports and never asks is the one to look at.
    for name in scores.keys() {
        if !services.iter().any(|it| it.service == *name) {
            services.push(ServiceSeen {
                service: (*name).to_owned(),
                ..Default::default()
            });
        }
    }
    let mut kinds = BTreeMap::<String, u64>::new();
    let chosen = scores
        .values()
        .filter(|it| service.is_empty() || it.service == service);
    for found in chosen.flat_map(|it| &it.violations) {
        *kinds
            .entry(sentence(words::violation(found.kind())))
            .or_default() += found.count;
    }
    let rows = services.iter().map(|it| {
        vec![
            html! {
                @if it.service.is_empty() { "without a name" } @else {
                    a href={ (PLACE.path) "?service=" (it.service) } { (it.service) }
                }
            },
            html! { @if it.schema_version == 0 { "unknown" } @else { (it.schema_version) } },
            html! { (words::grouped(it.calls)) },
            html! { @if it.below_floor > 0 { span.no { (it.below_floor) } } @else { "0" } },
            time(it.last_seen.as_ref()),
            scores
                .get(it.service.as_str())
                .map_or_else(Markup::default, |it| score(it)),
        ]
    });
    let columns = [
        "Service",
        "Built for schema",
        "Calls",
        "Below the floor",
        "Last seen",
        "Score of a week",
    ];
    Ok(html! {
        h1 { "Services" }
        p.soft { "Who asks before using data, and who went on all the same. What a service doesn't report doesn't count in its score." }
        section aria-labelledby="asking" {
            h2 #asking { "Who asks" " " small { "Calls are counted once a minute." } }
            @if services.is_empty() {
                p.none { "No service has asked yet." }
            } @else {
                (table("Services", &columns, rows))
            }
        }
        section aria-labelledby="violations" {
            h2 #violations {
                "Violations" @if !service.is_empty() { " of " (service) " " a href=(PLACE.path) { "Show all" } }
            }
            @if violations.is_empty() {
                p.none { "None was reported." }
            } @else {
                @if !kinds.is_empty() { (chart::bars("In the last week", &Vec::from_iter(kinds))) }
                (events::violations(&violations))
            }
        }
    })
}

/// The newest violations of one service, or of all.
pub async fn violations(
    visitor: &Visitor,
    service: &str,
    limit: u32,
) -> Result<Vec<Event>, Failure> {
    let request = ListViolationsRequest {
        service: service.to_owned(),
        limit,
        ..Default::default()
    };
    let found = visitor
        .web
        .list_violations(visitor.call(VIOLATIONS)?, request);
    Ok(found.await?.events)
}

/// A score as a bar with its number, and how it was the week before.
fn score(score: &ServiceScore) -> Markup {
    let Some(now) = score.score else {
        return html! { "nothing reported" };
    };
    html! {
        meter aria-label="Score" min="0" max="100" low="99" high="100" optimum="100" value=(now) { (now) }
        " " (now)
        @if let Some(before) = score.score_before { small { " before: " (before) } }
    }
}
