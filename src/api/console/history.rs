//! How a person's preferences came about: her events, what services did against them, and receipts.

use axum::{
    extract::Path,
    http::header,
    response::{IntoResponse as _, Response},
};
use maud::{Markup, html};

use super::{
    frame::{Notice, known, names, table, time},
    person::{self, Who},
    visitor::Visitor,
};
use crate::{
    api::{fields::Fields, middleware::gate::Row, status::Failure},
    domain::plain,
    limits,
    proto::v1::{
        Event, EventKind, GetReceiptRequest, GetTokensRequest, ListEventsRequest,
        ListViolationsRequest, identifier::Form,
    },
    receipt, words,
};

const EVENTS: Row = Row::of("PreferenceService/ListEvents");
const TOKENS: Row = Row::of("PreferenceService/GetTokens");
const VIOLATIONS: Row = Row::of("MonitorService/ListViolations");
const RECEIPT: Row = Row::of("JournalService/GetReceipt");

/// Events on one page.
const PAGE: u32 = 50;

/// A person's events before a revision, or the newest; nothing for who may not read histories.
pub async fn of(visitor: &Visitor, who: &Who, before: u64) -> Result<Markup, Failure> {
    if !visitor.may(EVENTS.permissions) {
        return Ok(html! {});
    }
    let request = ListEventsRequest {
        namespace: who.namespace.clone(),
        identifiers: who.identifiers(),
        page_size: PAGE,
        before_revision: before,
        linked: true,
        ..Default::default()
    };
    let page = visitor.api.list_events(visitor.call(EVENTS)?, request);
    let Some(page) = known(page.await)? else {
        return Ok(html! {});
    };
    let against = against(visitor, who).await?;
    let reads = visitor.may(person::READ.permissions);
    let rows = page.events.iter().map(|event| {
        vec![
            time(event.received_at.as_ref()),
            html! {
                (what(event))
                @if reads && !event.evidence_sha256.is_empty() { (evidence(who, event.revision)) }
            },
            by(event),
            receipt(event.revision, &event.namespace, "Receipt"),
        ]
    });
    Ok(html! {
        section aria-labelledby="against" {
            h2 #against { "Used against their will" }
            @if against.is_empty() {
                p.none { "No service has reported that for this address, number or account, as far as the newest " (limits::EVENTS_PAGE) " violations tell." }
            } @else {
                (violations(&against))
            }
        }
        section aria-labelledby="history" {
            h2 #history { "How this came about" }
            @if page.events.is_empty() {
                p.none { "Nothing was ever recorded for this person: the defaults of the purposes decide." }
            } @else {
                (table("History", &["When", "What", "By", "Proof"], rows))
            }
            @if page.next_before_revision > 0 {
                form.acts method="post" action=(person::PLACE.path) {
                    (who.hidden())
                    button.quiet type="submit" name="before" value=(page.next_before_revision) { "Older ones" }
                }
            }
        }
    })
}

/// Has the evidence of an opt-in shown, for a reason.
fn evidence(who: &Who, revision: u64) -> Markup {
    html! {
        details {
            summary { "What proves it" }
            form.row method="post" action="/console/person/evidence" {
                (who.hidden())
                input type="hidden" name="revision" value=(revision);
                label { "Why you read it, for audits"
                    input name="reason" required maxlength="1024" autocomplete="off";
                }
                button.quiet type="submit" { "Show it" }
            }
        }
    }
}

/// The events of violations that name a person, among the newest that there are.
async fn against(visitor: &Visitor, who: &Who) -> Result<Vec<Event>, Failure> {
    let request = GetTokensRequest {
        namespace: who.namespace.clone(),
        identifiers: who.identifiers(),
    };
    let tokens = visitor.api.get_tokens(visitor.call(TOKENS)?, request);
    let tokens = tokens.await?.tokens.into_iter();
    let tokens: Vec<String> = tokens
        .filter_map(|it| match it.form {
            // What stands behind a dot says who the person is elsewhere.
            Some(Form::Token(token)) => token.split('.').next().map(str::to_owned),
            _ => None,
        })
        .collect();
    let request = ListViolationsRequest {
        namespace: who.namespace.clone(),
        limit: u32::try_from(limits::EVENTS_PAGE).unwrap_or_default(),
        ..Default::default()
    };
    let found = visitor
        .api
        .list_violations(visitor.call(VIOLATIONS)?, request);
    let mut events = known(found.await)?.unwrap_or_default().events;
    events.retain(|event| {
        let samples = event.violations.iter().flat_map(|it| &it.samples);
        samples.into_iter().any(|it| tokens.contains(&it.token))
    });
    Ok(events)
}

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

pub async fn download(visitor: Visitor, Path(revision): Path<u64>, fields: Fields) -> Response {
    let found = async {
        let request = GetReceiptRequest {
            revision,
            namespace: fields.get("namespace").to_owned(),
        };
        let found = visitor.api.get_receipt(visitor.call(RECEIPT)?, request);
        let receipt = found.await?.receipt.ok_or(Failure::Panicked)?;
        receipt::to_json(&receipt).map_err(|_| Failure::Panicked)
    };
    match found.await {
        Ok(receipt) => {
            let name = format!("attachment; filename=\"receipt-{revision}.json\"");
            let headers = [
                (header::CONTENT_TYPE, "application/json".to_owned()),
                (header::CONTENT_DISPOSITION, name),
                (header::CACHE_CONTROL, "no-store".to_owned()),
            ];
            (headers, format!("{receipt:#}\n")).into_response()
        }
        Err(failure) => visitor.page(&person::PLACE, &Notice::None, Err(failure)),
    }
}
