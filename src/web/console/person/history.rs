//! How a person's preferences came about: her events, with their evidence and receipts.

use maud::{Markup, html};
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_proto::v1::{Event, ListEventsRequest};

use super::{PLACE, Who, acts::READ};
use refrain_api::EXPORT_PATH;

use crate::console::{
    events::{by, receipt, what},
    frame::{table, time},
    visitor::{SERVICE, Visitor},
};

const EVENTS: Row = Row::of("PreferenceService/ListEvents");

/// Events on one page.
const PAGE: u32 = 20;

/// A person's events before a revision, or the newest.
pub async fn of(visitor: &Visitor, who: &Who, before: u64) -> Result<Markup, Failure> {
    let request = ListEventsRequest {
        namespace: who.namespace.clone(),
        identifiers: who.identifiers(),
        page_size: PAGE,
        before_revision: before,
        linked: true,
        schema_version: visitor.schema_version(),
        service: SERVICE.to_owned(),

        ..Default::default()
    };
    let page = visitor.web.list_events(visitor.call(EVENTS)?, request);
    let page = page.await?;
    let reads = visitor.may(READ.permissions);
    let rows = page.events.iter().map(|event| {
        vec![
            time(event.received_at.as_ref()),
            html! {
                (what(event))
                @if reads && !event.evidence_sha256.is_empty() { (evidence(who, event)) }
            },
            by(event),
            receipt(event.revision, &event.namespace, "Receipt"),
        ]
    });
    Ok(html! {
        section aria-labelledby="history" {
            h2 #history { "How this came about" }
            @if page.events.is_empty() {
                p.none { "Nothing was ever recorded for this person in this namespace." }
            } @else {
                (table("History", &["When", "What", "By", "Proof"], rows))
            }
            form.acts method="post" action=(PLACE.path) {
                (who.hidden())
                @if page.next_before_revision > 0 {
                    button.quiet type="submit" name="before" value=(page.next_before_revision) { "Older ones" }
                }
                button.quiet type="submit" formaction=(EXPORT_PATH) { "Export all as a table" }
            }
        }
    })
}

/// Has the evidence of an opt-in shown, for a reason.
fn evidence(who: &Who, event: &Event) -> Markup {
    html! {
        details {
            summary { "What proves it" }
            form.row method="post" action="/console/person/evidence" {
                (who.hidden())
                input type="hidden" name="revision" value=(event.revision);
                @if let Some(named) = event.tokens.first() {
                    input type="hidden" name="named_type" value=(named.r#type);
                    input type="hidden" name="named" value=(named.token);
                }
                label { "Why you read it"
                    small { "For audits, and kept for ever. No personal data." }
                    input name="reason" required maxlength="1024" autocomplete="off";
                }
                button.quiet type="submit" { "Show it" }
            }
        }
    }
}
