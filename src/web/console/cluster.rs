//! The Cluster page: node status, replication lag, alarms and diagnostics.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::{
    rpcs::{ApiRequest as _, UnaryRequest as _},
    status::Failure,
};
use refrain_auth::Permission::Cluster;
use refrain_doctor::{Severity, TrialCheck, examine, unready};
use refrain_domain::{Namespace, Rejection};
use refrain_formats::labels::size;
use refrain_proto::v1::{
    EventKind, Identifier, ListEventsRequest, ListPurposesRequest, Member, StatusRequest,
    StatusResponse, identifier::Form,
};

use super::{
    components::{NavItem, Notice, age, capitalize, error_notice, table, time, with_code_spans},
    visitor::{SERVICE, Visitor},
};

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/cluster",
    name: "Cluster",
    permissions: &[Cluster],
    equivalents: &[
        "refrain cluster status",
        "refrain doctor",
        "refrain probe",
        "refrain.v1.ClusterService/Status",
    ],
};

pub async fn show(visitor: Visitor) -> Response {
    let (status, trial, probe) =
        tokio::join!(status(&visitor), try_check(&visitor), probe(&visitor));
    let trial = trial.unwrap_or_else(|failure| match failure {
        Failure::Unavailable(_) => TrialCheck::Failed(failure.to_string()),
        _ => TrialCheck::Skipped(failure.to_string()),
    });
    let content = status.map(|mut response| {
        trial.raise_alarm(&mut response);
        html! { (content(&response, &trial)) (probe) }
    });
    visitor.page(&NAV_ITEM, &Notice::None, content)
}

pub async fn status(visitor: &Visitor) -> Result<StatusResponse, Failure> {
    let mut status = visitor.send(StatusRequest {}).await?;
    status.alarms.extend(unready(&status));
    Ok(status)
}

async fn try_check(visitor: &Visitor) -> Result<TrialCheck, Failure> {
    // Without a quorum, the check would delay the page until its deadline.
    if !visitor.web.authority().health().borrow().ready {
        return Ok(TrialCheck::Skipped("this node is not ready".to_owned()));
    }
    let purposes = visitor.send(ListPurposesRequest {}).await?;
    let request = match TrialCheck::request(&purposes) {
        Ok(request) => request,
        Err(skipped) => return Ok(skipped),
    };
    visitor.send(request).await?;
    Ok(TrialCheck::Passed)
}

fn content(response: &StatusResponse, trial: &TrialCheck) -> Markup {
    let rows = response.members.iter().map(|node| member_row(node, &response.leader_id));
    let mut findings = examine(response, None);
    findings.retain(|(_, finding)| !response.alarms.contains(finding));
    findings.extend(trial.caveat().map(|caveat| (Severity::Note, caveat)));
    let columns =
        ["Node", "Ready", "Lag", "Log size", "Free disk", "State hash", "Certificate", "Version"];
    html! {
        h1 { "Cluster" }
        p.soft {
            (response.members.len()) @if response.members.len() == 1 { " node" } @else { " nodes" }
            ", feature level " (response.feature_level) ", reported by node "
            code { (response.answered_by) }
        }
        (alarms(&response.alarms))
        section { (table("Nodes", &columns, rows)) }
        section {
            h2 { "Diagnostics" }
            @if findings.is_empty() { p.none { "No other problems found with the settings, \
                 versions, keys, clocks or disks of reachable nodes." } }
            @for (severity, finding) in &findings {
                p {
                    @if *severity == Severity::Fix { span.no { "Action required" } " " }
                    (with_code_spans(&capitalize(finding))) "."
                }
            }
        }
        @if !response.waits_for_upgrade.is_empty() {
            section {
                h2 { "Features that require a higher cluster feature level" }
                ul { @for feature in &response.waits_for_upgrade { li { (feature) } } }
            }
        }
    }
}

/// Renders the last run of `refrain probe`, based on the latest event for the probe's test subject.
///
/// The page does not show whether the run passed. The probe reports its result outside the cluster,
/// so that the result remains available during an outage.
async fn probe(visitor: &Visitor) -> Markup {
    let name = Namespace::probe().to_string();
    let request = ListEventsRequest {
        identifiers: vec![Identifier {
            r#type: "account".to_owned(),
            form: Some(Form::Value(name.clone())),
        }],
        namespace: name,
        page_size: 1,
        schema_version: visitor.web.authority().registry().schema_version(),
        service: SERVICE.to_owned(),
        ..Default::default()
    };
    // Skip this section if the node is not ready. Without a quorum, the read would block, and
    // operators need this page to load quickly in order to diagnose the outage.
    let is_ready = visitor.web.authority().health().borrow().ready;
    let (true, Ok(call)) = (is_ready, visitor.call(ListEventsRequest::POLICY)) else {
        return html! {};
    };
    let last = match request.serve(&visitor.web, call).await {
        Ok(mut page) => page.events.pop(),
        Err(Failure::Rejected(Rejection::NamespaceUnknown { .. })) => None,
        Err(Failure::Denied(_)) => return html! {},
        Err(failure) => return error_notice(&failure),
    };
    html! {
        section {
            h2 { "Probe" }
            @match last {
                None => p.none { (with_code_spans("No probe has run yet. Run `refrain probe \
                     --prepare --every 1m` to test the cluster end to end.")) },
                Some(event) => p {
                    "Last run " (age(event.received_at.as_ref(), visitor.now())) ", "
                    (time(event.received_at.as_ref())) ". "
                    @if event.kind() == EventKind::OptIn {
                        "The probe recorded a test opt-out and then a test opt-in."
                    } @else {
                        "The probe recorded a test opt-out but has not yet recorded the matching \
                         opt-in."
                    }
                    " See the probe's output and metrics for the results."
                },
            }
        }
    }
}

/// Renders cluster-wide alarms.
pub fn alarms(alarms: &[String]) -> Markup {
    html! {
        @for alarm in alarms {
            div.notice.bad role="alert" { p { (with_code_spans(alarm)) } }
        }
    }
}

fn member_row(node: &Member, leader: &str) -> Vec<Markup> {
    let name = html! {
        code { (node.node_id) } br;
        (node.role) @if node.node_id == leader { ", leader" }
        small.more { (node.client_address) }
    };
    let health = node.health.clone().unwrap_or_default();
    if !node.reachable {
        let error = html! { span.no { "No" } " " (node.error) };
        return vec![name, error];
    }
    let readiness = html! {
        @if health.ready { span.yes { "Yes" } } @else { span.no { "No" } }
        @if health.reason != "ok" { " " code { (health.reason) } }
    };
    vec![
        name,
        readiness,
        html! { (node.applied_lag) },
        html! { (size(node.log_bytes)) },
        html! { (size(node.disk_free_bytes)) },
        html! {
            code { (node.state_hash.get(..12).unwrap_or_default()) }
            small.more { "at revision " (node.hash_revision) }
        },
        html! {
            @if node.certificate_expires_at.is_some() {
                "expires " (time(node.certificate_expires_at.as_ref()))
            } @else {
                "None"
            }
        },
        html! { (node.version) },
    ]
}
