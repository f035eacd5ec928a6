//! The cluster: its nodes, how far each is, and what is wrong with them.

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::Cluster;
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_doctor::{Severity, examine};
use refrain_domain::{Namespace, Refusal};
use refrain_formats::words::size;
use refrain_proto::v1::{
    EventKind, Identifier, ListEventsRequest, Member, StatusRequest, StatusResponse,
    identifier::Form,
};

use super::{
    frame::{Notice, Place, age, failed, prose, sentence, table, time},
    visitor::{SERVICE, Visitor},
};

pub const PLACE: Place = Place {
    path: "/console/cluster",
    name: "Cluster",
    permissions: &[Cluster],
    elsewhere: &[
        "refrain cluster status",
        "refrain doctor",
        "refrain probe",
        "refrain.v1.ClusterService/Status",
    ],
};

const STATUS: Row = Row::of("ClusterService/Status");
const EVENTS: Row = Row::of("PreferenceService/ListEvents");

pub async fn show(visitor: Visitor) -> Response {
    let (status, probe) = tokio::join!(status(&visitor), probe(&visitor));
    let content = status.map(|found| html! { (content(&found)) (probe) });
    visitor.page(&PLACE, &Notice::None, content)
}

pub async fn status(visitor: &Visitor) -> Result<StatusResponse, Failure> {
    let call = visitor.call(STATUS)?;
    visitor.web.status(call, StatusRequest {}).await
}

fn content(found: &StatusResponse) -> Markup {
    let rows = found.members.iter().map(|it| member(it, &found.leader_id));
    let mut findings = examine(found, None);
    findings.retain(|(_, it)| !found.alarms.contains(it));
    let columns = [
        "Node",
        "Answers",
        "Behind",
        "Log",
        "Free disk",
        "State's hash",
        "Certificate",
        "Version",
    ];
    html! {
        h1 { "Cluster" }
        p.soft {
            (found.members.len()) @if found.members.len() == 1 { " node" } @else { " nodes" } ", feature level " (found.feature_level) ", asked through " code { (found.answered_by) }
        }
        (alarms(&found.alarms))
        section { (table("Nodes", &columns, rows)) }
        section {
            h2 { "Settings, versions, keys, clocks and disks" }
            @if findings.is_empty() { p.none { "The doctor finds nothing else to fix on the nodes that answer." } }
            @for (severity, finding) in &findings {
                p { @if *severity == Severity::Fix { span.no { "Fix" } " " } (prose(&sentence(finding))) "." }
            }
        }
        @if !found.waits_for_upgrade.is_empty() {
            section {
                h2 { "Waits for an upgrade of the feature level" }
                ul { @for feature in &found.waits_for_upgrade { li { (feature) } } }
            }
        }
    }
}

/// When the probe last changed its made-up person. Its verdict stays outside, so that it counts when the cluster is broken.
async fn probe(visitor: &Visitor) -> Markup {
    let name = Namespace::probe().to_string();
    let request = ListEventsRequest {
        identifiers: vec![Identifier {
            r#type: "account".to_owned(),
            form: Some(Form::Value(name.clone())),
        }],
        namespace: name,
        page_size: 1,
        schema_version: visitor.schema_version(),
        service: SERVICE.to_owned(),
        ..Default::default()
    };
    // Without a majority it would keep the page waiting that says why.
    let is_ready = visitor.web.authority().health().borrow().ready;
    let (true, Ok(call)) = (is_ready, visitor.call(EVENTS)) else {
        return html! {};
    };
    let last = match visitor.web.list_events(call, request).await {
        Ok(mut page) => page.events.pop(),
        Err(Failure::Refused(Refusal::NamespaceUnknown { .. })) => None,
        Err(Failure::Denied(_)) => return html! {},
        Err(failure) => return failed(&failure),
    };
    html! {
        section {
            h2 { "Probe" }
            @match last {
                None => p.none { (prose("None has run. `refrain probe --prepare --every 1m` tests the cluster from outside.")) },
                Some(event) => p {
                    "Its last pass was " (age(event.received_at.as_ref(), visitor.now())) ", " (time(event.received_at.as_ref())) ". "
                    @if event.kind() == EventKind::OptIn { "It opted its person out, and in again." } @else { "It opted its person out, and has got no further." }
                    " Its own output and metrics say whether every promise held."
                },
            }
        }
    }
}

/// What is wrong with the cluster as a whole.
pub fn alarms(alarms: &[String]) -> Markup {
    html! {
        @for alarm in alarms {
            div.notice.bad role="alert" { p { (prose(alarm)) } }
        }
    }
}

fn member(it: &Member, leader: &str) -> Vec<Markup> {
    let name = html! {
        code { (it.node_id) } br;
        (it.role) @if it.node_id == leader { ", leads" }
        small.more { (it.client_address) }
    };
    let health = it.health.clone().unwrap_or_default();
    if !it.reachable {
        let why = html! { span.no { "No" } " " (it.error) };
        return vec![name, why];
    }
    let answers = html! {
        @if health.ready { span.yes { "Yes" } } @else { span.no { "No" } }
        @if health.reason != "ok" { " " code { (health.reason) } }
    };
    vec![
        name,
        answers,
        html! { (it.applied_lag) },
        html! { (size(it.log_bytes)) },
        html! { (size(it.disk_free_bytes)) },
        html! { code { (it.state_hash.get(..12).unwrap_or_default()) } small.more { "at revision " (it.hash_revision) } },
        html! { @if it.certificate_expires_at.is_some() { "until " (time(it.certificate_expires_at.as_ref())) } @else { "none" } },
        html! { (it.version) },
    ]
}
