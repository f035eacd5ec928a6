//! Anomalies: what was out of the ordinary, and who did it.

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::Audit;
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_formats::words;
use refrain_proto::v1::{Event, ListAnomaliesRequest};

use super::{
    chart,
    frame::{Notice, Place, day, table, time},
    person,
    visitor::Visitor,
};

pub const PLACE: Place = Place {
    path: "/console/anomalies",
    name: "Anomalies",
    permissions: &[Audit],
    elsewhere: &[
        "refrain anomalies",
        "refrain anomalies settings",
        "GET /admin/v1/anomalies",
    ],
};

const LIST: Row = Row::of("MonitorService/ListAnomalies");

pub async fn show(visitor: Visitor) -> Response {
    let content = newest(&visitor, 100).await.map(|found| {
        html! {
            h1 { "Anomalies" }
            p.soft { "What is out of the ordinary is only reported: no change was dropped or delayed for it." }
            section {
                @if found.is_empty() { p.none { "Nothing out of the ordinary." } } @else {
                    (chart::bars("Those below, by day in UTC", &by_day(&found)))
                    (list(&found))
                }
            }
        }
    });
    visitor.page(&PLACE, &Notice::None, content)
}

/// How many there were on each of the last seven days that had any.
fn by_day(newest_first: &[Event]) -> Vec<(String, u64)> {
    let days: Vec<String> = newest_first
        .iter()
        .filter_map(|it| it.received_at.as_ref().map(day))
        .collect();
    let days = days.chunk_by(|one, other| one == other).take(7);
    days.map(|same| (same[0].clone(), same.len() as u64))
        .collect()
}

pub async fn newest(visitor: &Visitor, limit: u32) -> Result<Vec<Event>, Failure> {
    let request = ListAnomaliesRequest {
        limit,
        ..Default::default()
    };
    let found = visitor.web.list_anomalies(visitor.call(LIST)?, request);
    Ok(found.await?.events)
}

pub fn list(events: &[Event]) -> Markup {
    let rows = events.iter().map(|event| {
        let found = event.anomaly.clone().unwrap_or_default();
        vec![
            time(event.received_at.as_ref()),
            html! { (words::anomaly(found.kind())) },
            html! {
                (found.count)
                @if found.window_s > 0 { small { " within " (found.window_s) " s" } } @else { small { " rows, before " (found.expected) } }
            },
            html! { (event.principal) },
            html! {
                @if !found.token.is_empty() {
                    form method="post" action=(person::PLACE.path) {
                        input type="hidden" name="namespace" value=(event.namespace);
                        input type="hidden" name="type" value=(found.r#type);
                        input type="hidden" name="who" value=(found.token);
                        button.link type="submit" { "Look the person up" }
                    }
                }
            },
        ]
    });
    table(
        "Anomalies",
        &["When", "What", "How many", "By", "Whom"],
        rows,
    )
}
