//! The Overview page: headline figures, items that need attention and health, filtered by the
//! user's permissions.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission::Audit;
use refrain_doctor::Severity;
use refrain_formats::labels::{self, group_digits, pluralize};
use refrain_proto::v1::{
    Connector, Event, GetStatisticsRequest, GetStatisticsResponse, Override, OverrideState,
    ServiceScore, StatusResponse,
};

use super::{
    anomalies, approvals,
    chart::Trend,
    cluster,
    components::{
        DAY, NavItem, Notice, capitalize, error_notice, figure, if_permitted, time,
        with_code_spans, with_query,
    },
    connectors, events,
    icons::Icon,
    identifier_types::type_report,
    overrides, person, reports, services, site_audits,
    titles::Titles,
    visitor::Visitor,
};

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console",
    name: "Overview",
    permissions: &refrain_auth::Permission::ALL,
    equivalents: &[
        "refrain statistics",
        "refrain changes list",
        "refrain violations",
        "refrain cluster status",
        "GET /admin/v1/changes",
        "GET /admin/v1/violations",
    ],
};

/// Maximum number of services, and of connectors, that are listed by name.
const MAX_NAMED: usize = 5;

/// Maximum number of anomalies that are counted.
const MAX_ANOMALIES: u32 = 100;

/// The data on the page. A part is `None` or empty if the user may not see it, or if it failed to
/// load.
#[derive(Default)]
struct Overview {
    status: Option<StatusResponse>,
    connectors: Option<Vec<Connector>>,
    site_audits: Vec<Connector>,
    pending: usize,
    overrides: Vec<Override>,
    scores: Option<Vec<ServiceScore>>,
    anomalies: Vec<Event>,
    has_type_mistakes: bool,
    statistics: Option<GetStatisticsResponse>,
    /// The last error in a part that feeds the list of items that need attention.
    failure: Option<Failure>,
    statistics_failure: Option<Failure>,
}

pub async fn show(visitor: Visitor) -> Response {
    let content = Overview::load(&visitor).await.render(&visitor);
    visitor.page(&NAV_ITEM, &Notice::None, Ok(content))
}

/// Returns the loaded value. Permission errors are ignored, and any other error is stored in
/// `failure`.
fn loaded<T>(result: Result<T, Failure>, failure: &mut Option<Failure>) -> Option<T> {
    if_permitted(result).unwrap_or_else(|error| {
        *failure = Some(error);
        None
    })
}

impl Overview {
    /// Loads all parts concurrently. If one fails, the others are still shown, because the alarms
    /// in particular may explain the failure.
    async fn load(visitor: &Visitor) -> Self {
        let request = GetStatisticsRequest { totals: true, ..Default::default() };
        let (status, connectors, pending, overrides, scores, types, anomalies, statistics) = tokio::join!(
            cluster::status(visitor),
            connectors::list(visitor),
            approvals::list_pending(visitor),
            overrides::list_decided(visitor),
            services::scores(visitor),
            type_report(visitor),
            anomalies::newest(visitor, MAX_ANOMALIES),
            reports::statistics(visitor, request),
        );
        let mut page = Self::default();
        let failure = &mut page.failure;
        page.status = loaded(status, failure);
        let (audits, connectors) = loaded(connectors, failure).unzip();
        page.site_audits = audits.unwrap_or_default();
        page.connectors =
            connectors.filter(|_| visitor.has_permission(connectors::NAV_ITEM.permissions));
        let pending = loaded(pending, failure).unwrap_or_default();
        page.pending = pending.0.len() + pending.1.len();
        page.overrides = loaded(overrides, failure).unwrap_or_default();
        page.overrides.retain(|entry| entry.state() == OverrideState::Active);
        page.scores = loaded(scores, failure);
        let mut findings = loaded(types, failure).into_iter().flat_map(|report| report.findings());
        page.has_type_mistakes = findings.any(|(severity, _)| severity == Severity::Fix);
        page.anomalies = loaded(anomalies, failure).unwrap_or_default();
        let week_ago = visitor.now() - 7 * DAY;
        page.anomalies.retain(|event| event.received_at.is_some_and(|at| at.seconds >= week_ago));
        page.statistics = loaded(statistics, &mut page.statistics_failure);
        page
    }

    fn render(&self, visitor: &Visitor) -> Markup {
        let attention = self.attention(&Titles::new(visitor));
        html! {
            div.heading {
                h1 { "Overview" }
                @if visitor.has_permission(person::NAV_ITEM.permissions) {
                    form.row method="post" action=(person::NAV_ITEM.path) {
                        input name="who" required maxlength="512" autocomplete="off"
                            spellcheck="false" aria-label="Look up a person's preferences"
                            placeholder="Email, phone or account ID";
                        button type="submit" { "Look up" }
                    }
                }
            }
            @if let Some(failure) = self.failure.as_ref().or(self.statistics_failure.as_ref()) {
                (error_notice(failure))
            }
            @if let Some(statistics) = &self.statistics { (figures(statistics)) }
            section aria-labelledby="now" {
                h2 #now { "Needs attention" }
                @if !attention.is_empty() {
                    ul.attention { @for item in attention { (item) } }
                } @else if self.failure.is_some() {
                    p.none { "Some checks could not be made. See the error above." }
                } @else if visitor.has_global_permission(Audit) {
                    p.none { "Nothing needs your attention. No violations or anomalies were \
                        recorded in the last 7 days." }
                } @else {
                    p.none { "Nothing needs your attention in the areas that you can access." }
                }
            }
            @if let Some(statistics) = &self.statistics {
                section aria-labelledby="trend" {
                    div.heading {
                        h2 #trend { "Last 30 days" }
                        a href=(reports::NAV_ITEM.path) { "View reports" }
                    }
                    (reports::trend_or_empty_state(statistics, &Trend::new(statistics, false)))
                }
            }
            (site_audits::section(&self.site_audits))
            div.columns {
                @if let Some(status) = &self.status { (cluster_health(status)) }
                @if let Some(connectors) = &self.connectors { (connector_health(connectors)) }
            }
        }
    }

    /// Returns the items that need attention, the most urgent first.
    fn attention(&self, titles: &Titles) -> Vec<Markup> {
        let item = |urgent: bool, text: Markup, path: &str, action: &str| {
            html! {
                li.urgent[urgent] {
                    (if urgent { Icon::WARNING } else { Icon::CLOCK })
                    span { (text) }
                    a href=(path) { (action) }
                }
            }
        };
        let mut items = Vec::new();
        for alarm in self.status.iter().flat_map(|status| &status.alarms) {
            let text = with_code_spans(&capitalize(alarm));
            items.push(item(true, text, cluster::NAV_ITEM.path, "View cluster"));
        }
        let scores = self.scores.iter().flatten();
        let mut violators: Vec<_> = scores.filter(|score| !score.violations.is_empty()).collect();
        violators.sort_by_key(|score| services::rank(Some(score)));
        for score in violators.iter().take(MAX_NAMED) {
            let kinds = score.violations.iter().map(|tally| {
                let times = pluralize(tally.count, "time");
                format!("{} ({times})", events::violation(tally.kind()))
            });
            let name = if score.service.is_empty() { "Other services" } else { &score.service };
            let text = html! {
                strong { (name) } " " (kinds.collect::<Vec<_>>().join(" and "))
                " in the last 7 days."
            };
            let path = with_query(services::NAV_ITEM.path, &[("service", &score.service)]);
            items.push(item(true, text, &path, "View violations"));
        }
        if violators.len() > MAX_NAMED {
            let text = html! { (violators.len()) " services have violations in total." };
            items.push(item(true, text, services::NAV_ITEM.path, "View services"));
        }
        if self.has_type_mistakes {
            let text = html! { "Opt-outs may be missed because identifier types do not match." };
            items.push(item(true, text, services::NAV_ITEM.path, "View services"));
        }
        for entry in &self.overrides {
            let scope = entry.scope.clone().unwrap_or_default();
            let text = html! {
                "An override suspends "
                @if scope.subject.is_some() { "one person's" } @else { "everyone's" }
                " opt-outs of " (titles.list(&scope.purposes))
                " until " (time(entry.expires_at.as_ref())) "."
            };
            items.push(item(true, text, overrides::NAV_ITEM.path, "View overrides"));
        }
        let reports = self.connectors.as_deref().unwrap_or_default();
        for text in connector_problems(reports) {
            items.push(item(true, text, connectors::NAV_ITEM.path, "View connectors"));
        }
        for text in site_audits::problems(&self.site_audits) {
            items.push(item(true, text, site_audits::PATH, "View audits"));
        }
        if self.pending > 0 {
            let text = html! { (pluralize(self.pending as u64, "proposal")) " awaiting approval." };
            items.push(item(false, text, approvals::NAV_ITEM.path, "Review"));
        }
        if let Some(latest) = self.anomalies.first().and_then(|event| event.anomaly.as_ref()) {
            let text = html! {
                "Unusual activity: " (labels::anomaly(latest.kind()))
                @if self.anomalies.len() > 1 { ", among others" } "."
            };
            items.push(item(false, text, anomalies::NAV_ITEM.path, "View anomalies"));
        }
        items
    }
}

fn connector_problems(reports: &[Connector]) -> Vec<Markup> {
    let mut problems = Vec::new();
    let unhealthy = reports.iter().filter(|report| !report.healthy).count() as u64;
    if unhealthy > 0 {
        problems.push(html! {
            (pluralize(unhealthy, "connector")) " may not be enforcing recent opt-outs."
        });
    }
    let mut statuses = reports.iter().filter_map(|report| report.status.as_ref());
    if statuses.any(connectors::is_review_overdue) {
        problems.push(html! {
            "A text reply that may be an opt-out has waited at least "
            (pluralize(connectors::REVIEW_DAYS, "day")) " for a review."
        });
    }
    problems
}

fn figures(statistics: &GetStatisticsResponse) -> Markup {
    let total = statistics.total.unwrap_or_default();
    let violations = statistics.violations.iter().map(|found| found.count).sum();
    html! {
        dl.figures {
            @match &statistics.totals {
                Some(totals) => (figure(
                    "People opted out",
                    &group_digits(totals.opted_out),
                    "total of all namespaces",
                )),
                None => (figure("People opted out", "–", "still counting")),
            }
            (figure("Opt-out requests", &group_digits(total.opt_outs), "in the last 30 days"))
            (figure("Opt-ins", &group_digits(total.opt_ins), "in the last 30 days"))
            (figure("Violations", &group_digits(violations), "in the last 30 days"))
        }
    }
}

fn cluster_health(status: &StatusResponse) -> Markup {
    html! {
        section aria-labelledby="health" {
            div.heading { h2 #health { "Cluster" } a href=(cluster::NAV_ITEM.path) { "Details" } }
            ul.health {
                @for node in &status.members {
                    @let ready = node.health.as_ref().is_some_and(|health| health.ready);
                    li {
                        span {
                            (node.client_address) " "
                            small {
                                @if node.node_id == status.leader_id { "leader" }
                                @else { (node.role) }
                            }
                        }
                        @if !node.reachable { span.no { "Unreachable" } }
                        @else if ready { span.yes { "Ready" } }
                        @else { span.no { "Not ready" } }
                    }
                }
            }
        }
    }
}

fn connector_health(connectors: &[Connector]) -> Markup {
    let unhealthy = connectors.iter().filter(|connector| !connector.healthy).count();
    let shown = unhealthy.max(MAX_NAMED);
    html! {
        section aria-labelledby="connectors" {
            div.heading {
                h2 #connectors { "Connectors" }
                a href=(connectors::NAV_ITEM.path) { "Details" }
            }
            @if connectors.is_empty() {
                (connectors::placeholder())
            } @else {
                ul.health {
                    @for connector in connectors.iter().take(shown) {
                        @let status = connector.status.clone().unwrap_or_default();
                        li {
                            span {
                                (status.name) " " small { (status.kind) }
                                @if !status.error.is_empty() {
                                    small.more { (with_code_spans(&status.error)) }
                                }
                            }
                            (connectors::health_badge(connector.healthy, &status))
                        }
                    }
                    @if connectors.len() > shown {
                        li.soft { (connectors.len() - shown) " more" }
                    }
                }
            }
        }
    }
}
