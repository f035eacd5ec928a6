//! The Anomalies page: unusual activity and the principals that caused it.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission::Audit;
use refrain_formats::labels;
use refrain_proto::v1::{Event, ListAnomaliesRequest};

use super::{
    chart,
    components::{NavItem, Notice, capitalize, empty_state, table, time, with_code_spans},
    events,
    icons::Icon,
    visitor::Visitor,
};

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/anomalies",
    name: "Anomalies",
    permissions: &[Audit],
    equivalents: &["refrain anomalies", "refrain anomalies settings", "GET /admin/v1/anomalies"],
};

pub async fn show(visitor: Visitor) -> Response {
    let content = newest(&visitor, 100).await.map(|anomalies| {
        html! {
            h1 { "Anomalies" }
            p.soft { "Anomalies are unusual patterns of changes. They are flagged for review \
                only; the changes themselves are never blocked or delayed." }
            section {
                @if anomalies.is_empty() {
                    (empty_state(Icon::PULSE, "No anomalies detected", &with_code_spans("Bursts of \
                        changes and unusually large imports will appear here. To adjust the \
                        thresholds, run `refrain anomalies settings`.")))
                } @else {
                    @let days = by_day(&anomalies);
                    @if days.len() > 1 { (chart::bars("Listed anomalies per day (UTC)", &days)) }
                    (list(&visitor, &anomalies))
                }
            }
        }
    });
    visitor.page(&NAV_ITEM, &Notice::None, content)
}

/// Counts anomalies per day for the seven most recent days that had any.
fn by_day(newest_first: &[Event]) -> Vec<(String, u64)> {
    let days: Vec<String> = newest_first
        .iter()
        .filter_map(|event| event.received_at.as_ref().map(labels::day))
        .collect();
    let days = days.chunk_by(|one, other| one == other).take(7);
    days.map(|same| (same[0].clone(), same.len() as u64)).collect()
}

pub async fn newest(visitor: &Visitor, limit: u32) -> Result<Vec<Event>, Failure> {
    let request = ListAnomaliesRequest { limit, ..Default::default() };
    Ok(visitor.send(request).await?.events)
}

fn list(visitor: &Visitor, anomalies: &[Event]) -> Markup {
    let rows = anomalies.iter().map(|event| {
        let anomaly = event.anomaly.clone().unwrap_or_default();
        vec![
            time(event.received_at.as_ref()),
            html! { (capitalize(labels::anomaly(anomaly.kind()))) },
            html! {
                (anomaly.count)
                @if anomaly.window_s > 0 {
                    small { " within " (anomaly.window_s) " s" }
                } @else {
                    small { " rows, previously " (anomaly.expected) }
                }
            },
            html! { (events::principal(&event.principal)) },
            html! {
                @if events::can_look_up(visitor, event) {
                    (events::view_person(&event.namespace, &anomaly.r#type, &anomaly.token))
                }
            },
        ]
    });
    table("Anomalies", &["Time", "Anomaly", "Count", "Principal", "Person"], rows)
}
