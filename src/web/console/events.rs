//! Events in words, as several pages show them.

use maud::{Markup, html};
use refrain_domain::plain;
use refrain_formats::words;
use refrain_proto::v1::{Event, EventKind};

use super::frame::{names, table, time};

/// What services did against the rules.
pub fn violations(events: &[Event]) -> Markup {
    let rows = events.iter().map(|event| {
        let found = event.violations.clone().unwrap_or_default();
        vec![
            time(found.last_at.as_ref()),
            html! { strong { (found.service) } },
            html! {
                (words::violation(found.kind()))
                @if found.count > 1 { " (" (found.count) " times)" }
            },
            names(&event.purposes),
            html! { (event.principal) },
        ]
    });
    table(
        "Violations",
        &["When", "Service", "What it did", "For", "Reported by"],
        rows,
    )
}

/// What an event says, in words.
pub fn what(event: &Event) -> Markup {
    html! {
        (words::happened(event.kind()))
        @if !event.purposes.is_empty() { " " (names(&event.purposes)) }
        @if !event.opted_in_purposes.is_empty() { ", and in to " (names(&event.opted_in_purposes)) }
        @if let Some(done) = event.membership.as_ref().filter(|_| event.kind() == EventKind::Membership) { " " (words::act(done.act())) " " code { (done.node_id) } }
        @if let Some(found) = &event.violations { ": " strong { (found.service) } " " (words::violation(found.kind())) }
        @if let Some(found) = &event.anomaly { ": " (words::anomaly(found.kind())) }
        @if let Some(floor) = &event.schema_floor { ": version " (floor.version) }
        @if let Some(rule) = &event.purpose_rule {
            ": " @if rule.removed { "removed" } @else if rule.essential { "essential" }
            @else if rule.default_deny { "denied by default" } @else { "allowed by default" }
        }
        @if let Some(terms) = &event.override_terms {
            small.more { "For " (names(&terms.services)) " until " (time(terms.expires_at.as_ref())) ": " (plain(&terms.reason)) }
        }
        @if let Some(read) = &event.evidence_read { small.more { (plain(&read.reason)) } }
        @if !event.reason.is_empty() { small.more { (plain(&event.reason)) } }
        @if !event.list.is_empty() { small { " List " code { (plain(&event.list)) } } }
        @if let Some(at) = &event.expressed_at { small { " Said " (time(Some(at))) } }
    }
}

/// Who made a change, and how it arrived.
pub fn by(event: &Event) -> Markup {
    let signal = words::signal(event.signal());
    html! {
        (event.principal)
        @if !event.service.is_empty() { ", " (event.service) }
        @if !signal.is_empty() { small { " " (signal) } }
    }
}

/// Where an event's receipt is.
pub fn receipt(revision: u64, namespace: &str, text: &str) -> Markup {
    html! {
        @if revision > 0 {
            a href={ "/console/receipts/" (revision) "?namespace=" (namespace) } download={ "receipt-" (revision) ".json" } { (text) }
        }
    }
}
