//! The Connectors page: the health, backlog and skipped items of each connector.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission::{Cluster, Watch};
use refrain_formats::labels::{group_digits, pluralize};
use refrain_proto::v1::{Connector, ConnectorState, ConnectorStatus, ListConnectorsRequest};

use super::{
    components::{NavItem, Notice, empty_state, number, table, time, with_code_spans},
    icons::Icon,
    site_audits,
    visitor::Visitor,
};

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/connectors",
    name: "Connectors",
    permissions: &[Watch, Cluster],
    equivalents: &["refrain sync status", "refrain.v1.SyncService/ListConnectors"],
};

/// The wait after which the review of a text reply is overdue. The alert rule has the same limit.
pub const REVIEW_DAYS: u64 = 3;

pub async fn show(visitor: Visitor) -> Response {
    let content = list(&visitor).await.map(|(_, connectors)| {
        html! {
            h1 { "Connectors" }
            p.soft {
                "Connectors enforce opt-outs in other systems."
                @if !visitor.has_global_permission(Cluster) {
                    " You can see only the connectors that report as " code { (visitor.name()) } "."
                }
            }
            @if connectors.is_empty() { section { (placeholder()) } }
            @for connector in &connectors {
                @if let Some(status) = &connector.status { (details(connector, status)) }
            }
        }
    });
    visitor.page(&NAV_ITEM, &Notice::None, content)
}

/// Returns the site audits and the connectors that the visitor may see, the unhealthy ones first.
pub async fn list(visitor: &Visitor) -> Result<(Vec<Connector>, Vec<Connector>), Failure> {
    let mut connectors = visitor.send(ListConnectorsRequest {}).await?.connectors;
    connectors.sort_by_key(|connector| connector.healthy);
    let is_audit = |report: &Connector| site_audits::of(report).is_some();
    Ok(connectors.into_iter().partition(is_audit))
}

pub fn is_review_overdue(status: &ConnectorStatus) -> bool {
    status.review_wait_ms >= REVIEW_DAYS * 24 * 60 * 60 * 1_000
}

pub fn placeholder() -> Markup {
    let next_step = with_code_spans(
        "Run `refrain sync` to enforce opt-outs in a database, a mail server or an email provider.",
    );
    empty_state(Icon::PLUG, "No connectors yet", &next_step)
}

pub fn health_badge(healthy: bool, status: &ConnectorStatus) -> Markup {
    html! {
        @if status.state() == ConnectorState::Stopped { span.no { "Stopped" } }
        @else if healthy && status.state() == ConnectorState::Finished {
            span.warn { "Not running" }
        }
        @else if healthy { span.yes { "In sync" } }
        @else if status.error.is_empty() { span.no { "Behind" } }
        @else { span.no { "Failing" } }
    }
}

/// Describes what a kind of connector enforces. Reports do not include its purposes or settings.
fn enforces(kind: &str) -> &'static str {
    match kind {
        "postgres" => {
            "Restricted PostgreSQL roles cannot see the rows of people who opted out. Other \
             roles must filter through its view."
        }
        "postfix" => "Makes Postfix stop mail to recipients opted out of the configured purpose.",
        "ses" | "sendgrid" | "mailgun" | "postmark" | "mailchimp" => {
            "Records the provider's unsubscribes as opt-outs. If an audience is configured, also \
             suppresses the audience's denied addresses."
        }
        "twilio" => {
            "Records replies such as STOP as opt-outs. It blocks no texts, so senders must check \
             with Refrain first."
        }
        "webhook" => {
            "Records opt-outs from another system. If configured, it also sends opt-outs to that \
             system, which must enforce them."
        }
        _ => "This is a custom connector. Ask its operator which opt-outs it enforces.",
    }
}

/// Says what to do about an unhealthy connector.
fn remedy(status: &ConnectorStatus) -> &'static str {
    if status.state() == ConnectorState::Stopped {
        "Ask its operator to start `refrain sync`, or to check that it can reach Refrain."
    } else if !status.error.is_empty() {
        "Ask its operator to fix the error above, which clears at the next run. If the last \
         report is old, `refrain sync` may also have stopped."
    } else if status.lag_ms.is_none() {
        "Wait for its first run to finish. If the last report is old, ask its operator to check \
         that `refrain sync` is running."
    } else {
        "Ask its operator to check that `refrain sync` is running and can reach both Refrain and \
         the other system."
    }
}

fn details(connector: &Connector, status: &ConnectorStatus) -> Markup {
    let (notes, skipped): (Vec<_>, Vec<_>) = status.skipped.iter().partition(|one| one.count == 0);
    let rows = skipped.iter().map(|skipped| {
        vec![
            html! { code { (skipped.reason) } },
            html! { (group_digits(skipped.count)) " " (with_code_spans(&skipped.message)) },
        ]
    });
    html! {
        section {
            div.heading {
                h2 { (status.name) " " small { (status.kind) } }
                (health_badge(connector.healthy, status))
            }
            p.soft { (enforces(&status.kind)) }
            @if !status.error.is_empty() { div.notice.bad { (with_code_spans(&status.error)) } }
            @if !connector.healthy {
                p {
                    strong { "What to do: " } (with_code_spans(remedy(status)))
                    " Until it recovers, opt-outs may be missed, so hold campaigns that rely on it."
                }
            } @else if status.state() == ConnectorState::Finished {
                p { "Its last run has finished. New opt-outs wait for the next run." }
            }
            dl {
                dt { "Lag" }
                dd {
                    @if let Some(lag_ms) = status.lag_ms {
                        (duration(lag_ms)) " " small { "limit: " (duration(status.max_lag_ms)) }
                    } @else { "Not caught up yet" }
                }
                dt { "Last report" } dd { (time(connector.reported_at.as_ref())) }
                dt { "Last full run" }
                dd {
                    @if status.last_full_run_at.is_none() { "None" }
                    (time(status.last_full_run_at.as_ref()))
                }
                dt { "Identifiers" }
                dd {
                    (number(status.identifiers))
                    @if status.invalid_identifiers > 0 {
                        " " small { (group_digits(status.invalid_identifiers)) " invalid" }
                    }
                }
                @if !matches!(&*status.kind, "postgres" | "postfix") {
                    dt { "Pending" }
                    dd { (number(status.pending)) " " small { "waiting to be suppressed" } }
                    dt { "Drift" }
                    dd { (number(status.drift)) " " small { "suppressed, but allowed by Refrain" } }
                    dt { "Replies to review" }
                    dd {
                        (number(status.to_review))
                        @if status.to_review > 0 {
                            " " small { "oldest has waited " (duration(status.review_wait_ms)) }
                        }
                        @if is_review_overdue(status) { " " span.warn { "Overdue" } }
                    }
                }
            }
            @for note in notes { p.soft { (with_code_spans(&note.message)) } }
            @if !skipped.is_empty() {
                @let label = format!("Items skipped by {}", status.name);
                (table(&label, &["Skipped", "Details"], rows))
            }
        }
    }
}

/// Formats a duration in one unit, rounded down.
fn duration(milliseconds: u64) -> String {
    match milliseconds / 1_000 {
        seconds @ 0..120 => pluralize(seconds, "second"),
        seconds @ 120..7_200 => pluralize(seconds / 60, "minute"),
        seconds @ 7_200..172_800 => pluralize(seconds / 3_600, "hour"),
        seconds => pluralize(seconds / 86_400, "day"),
    }
}
