//! Event rendering shared by several pages.

use maud::{Markup, html};
use refrain_auth::Permission::Check;
use refrain_formats::labels;
use refrain_proto::v1::{Event, EventKind, Signal, ViolationKind};

use super::{
    components::{capitalize, names, table, time},
    titles::Titles,
    visitor::{SERVICE, Visitor},
};

/// The path of the People page, to which events link.
pub const PERSON_PATH: &str = "/console/person";

/// Maximum number of people that one row of violations leads to.
const MAX_SAMPLES: usize = 5;

/// Like [`labels::violation`], but without engineering terms.
pub fn violation(kind: ViolationKind) -> &'static str {
    match kind {
        ViolationKind::BelowFloor => "used an outdated version of the purpose list",
        kind => labels::violation(kind),
    }
}

/// Like [`labels::event_type`], but without engineering terms.
pub fn event_type(kind: EventKind) -> &'static str {
    match kind {
        EventKind::SchemaFloor => "Minimum purpose list version set",
        EventKind::FeatureLevel => "Cluster upgraded",
        kind => labels::event_type(kind),
    }
}

/// Renders a table of violation events.
pub fn violations(visitor: &Visitor, events: &[Event]) -> Markup {
    let titles = Titles::new(visitor);
    let rows = events.iter().map(|event| {
        let details = event.violations.clone().unwrap_or_default();
        vec![
            time(details.last_at.as_ref()),
            html! { strong { (details.service) } },
            html! {
                (capitalize(violation(details.kind())))
                @if details.count > 1 { " (" (details.count) " times)" }
            },
            titles.list(&event.purposes),
            html! { (principal(&event.principal)) },
            html! {
                @if can_look_up(visitor, event) {
                    @for sample in details.samples.iter().take(MAX_SAMPLES) {
                        (view_person(&event.namespace, &sample.r#type, &sample.token))
                    }
                    @if details.samples.len() > MAX_SAMPLES {
                        small { "and " (details.samples.len() - MAX_SAMPLES) " more" }
                    }
                }
            },
        ]
    });
    table("Violations", &["Time", "Service", "Violation", "Purpose", "Reported by", "Person"], rows)
}

/// Returns whether the user may look people up in the event's namespace.
pub fn can_look_up(visitor: &Visitor, event: &Event) -> bool {
    visitor.has_all_purposes(Check, &event.namespace)
}

/// Renders a button that opens a person's page. It uses POST to keep the token out of the URL.
pub fn view_person(namespace: &str, kind: &str, token: &str) -> Markup {
    html! {
        @if !token.is_empty() {
            form method="post" action=(PERSON_PATH) {
                input type="hidden" name="namespace" value=(namespace);
                input type="hidden" name="type" value=(kind);
                input type="hidden" name="who" value=(token);
                button.link type="submit" { "View person" }
            }
        }
    }
}

/// Returns a principal's name, or a description if the name is reserved.
pub fn principal(name: &str) -> &str {
    match name {
        "local" => "a local user",
        "anonymous" => "an unauthenticated caller",
        "cluster" => "Refrain",
        "link" => "a self-service visitor",
        name => name,
    }
}

/// Renders a human-readable description of an event.
pub fn describe_event(event: &Event, titles: &Titles) -> Markup {
    html! {
        @if matches!(event.kind(), EventKind::SchemaFloor | EventKind::FeatureLevel) {
            (event_type(event.kind())) @if !event.purposes.is_empty() { " for" }
        } @else { (labels::event_label(event)) }
        @if !event.purposes.is_empty() { " " (titles.list(&event.purposes)) }
        @if !event.opted_in_purposes.is_empty() {
            ", opted in to " (titles.list(&event.opted_in_purposes))
        }
        @if let Some(membership) =
            event.membership.as_ref().filter(|_| event.kind() == EventKind::Membership)
        {
            " " (labels::membership_action(membership.act())) " " code { (membership.node_id) }
        }
        @if let Some(details) = &event.violations {
            ": " strong { (details.service) } " " (violation(details.kind()))
        }
        @if let Some(details) = &event.anomaly { ": " (labels::anomaly(details.kind())) }
        @if let Some(floor) = &event.schema_floor { ": version " (floor.version) }
        @if let Some(rule) = &event.purpose_rule { ": " (labels::purpose_rule(rule)) }
        @if let Some(parent) = labels::new_parent(event) { small.more { (parent) } }
        @if let Some(terms) = &event.override_terms {
            small.more {
                "For " (names(&terms.services)) " until " (time(terms.expires_at.as_ref())) ": "
                (terms.reason)
            }
        }
        @if let Some(read) = &event.evidence_read { small.more { (read.reason) } }
        @if !event.reason.is_empty() { small.more { (event.reason) } }
        @if !event.list.is_empty() { small.more { "List " code { (event.list) } } }
        @if let Some(at) = &event.expressed_at {
            @let delay = event.received_at.unwrap_or_default().seconds - at.seconds;
            @if event.channel.is_some() {
                small.more { "Requested on " (labels::day(at)) }
            } @else if delay >= 60 {
                small.more {
                    "Stated on "
                    @if let Some(date) = labels::date_only(at) { (date) } @else { (time(Some(at))) }
                }
            }
        }
    }
}

/// Renders the principal, service and source of an event, for a table cell or to follow "By".
pub fn event_actor(event: &Event) -> Markup {
    html! {
        (principal(&event.principal))
        @if !event.service.is_empty() && event.service != SERVICE { ", " (event.service) }
        @if !event.tokens.is_empty() {
            " " small.source {
                @if event.signal() == Signal::Link { "through a linked identifier" }
                @else { (labels::source(event.signal(), event.channel())) }
            }
        }
    }
}

/// Renders a download link for an event's receipt.
pub fn receipt(revision: u64, namespace: &str, text: &str) -> Markup {
    html! {
        @if revision > 0 {
            a href={ "/console/receipts/" (revision) "?namespace=" (namespace) }
                download={ "receipt-" (revision) ".json" } {
                (text)
            }
        }
    }
}
