//! Formatting and pagination of events.

use refrain_cli_client::{Column, CommandResult, Output, pluralize, short_enum_name};
use refrain_client::Error;
use refrain_proto::v1::{Event, EventKind};
use serde_json::{Value, json};

pub use refrain_formats::json::event::{anomaly, as_json, kind, signal, violations};

/// Maximum number of events per page.
const PAGE_MAX: u32 = 1_000;

/// Returns a summary of an event. For a membership change, the summary shows the affected member.
/// For any other event, the summary lists the purposes. If an event contains both opt-outs and
/// opt-ins, the purposes of the opt-ins are prefixed with `+`.
pub fn summary(event: &Event) -> String {
    if let Some(membership) = &event.membership {
        let act = short_enum_name(membership.act().as_str_name(), "MEMBERSHIP_ACT_");
        return format!("{act} {} {}", membership.node_id, membership.peer_address);
    }
    if event.kind() == EventKind::Region {
        return event.region.clone();
    }
    let opted_in = event.opted_in_purposes.iter().map(|purpose| format!("+{purpose}"));
    let purposes = event.purposes.iter().cloned().chain(opted_in);
    let erased = event
        .erasure
        .map(|_| if event.from_parent { "(erased in the parent)" } else { "(erased)" }.to_owned());
    let removed = event.removed_events.map(|count| pluralize(count, "event"));
    let inherited = event.from_parent.then(|| "(from a related namespace)".to_owned());
    purposes.chain(erased.or(inherited)).chain(removed).collect::<Vec<String>>().join(" ")
}

/// Fetches events and prints them newest first, as a table or as a JSON array under the key `name`.
pub async fn list<const N: usize>(
    limit: u32,
    fetch_page: impl AsyncFnMut(u32, u64) -> Result<(Vec<Event>, u64), Error>,
    (name, entry): (&str, fn(&Event) -> Value),
    empty_message: &str,
    columns: [Column<'_, Event>; N],
    output: &Output,
) -> CommandResult {
    let (events, before) = fetch_newest(limit, 0, fetch_page).await?;
    let entries: Vec<Value> = events.iter().map(entry).collect();
    let json = json!({ name: entries, "next_before_revision": before });
    if events.is_empty() {
        return output.show(empty_message, json);
    }
    let older = match before {
        0 => "",
        _ => "\n\nTo see older events, increase --limit.",
    };
    output.show(output.paint.table(&events, columns) + older, json)
}

/// Fetches up to `limit` events, newest first. Also returns the cursor for older events, or 0 if
/// there are none.
///
/// `fetch_page` is called with the page size and an exclusive upper bound on the revision.
pub async fn fetch_newest(
    limit: u32,
    mut before: u64,
    mut fetch_page: impl AsyncFnMut(u32, u64) -> Result<(Vec<Event>, u64), Error>,
) -> Result<(Vec<Event>, u64), Error> {
    let mut events = Vec::new();
    loop {
        let remaining = limit.saturating_sub(u32::try_from(events.len()).unwrap_or(limit));
        if remaining == 0 {
            return Ok((events, before));
        }
        let (more, next) = fetch_page(remaining.min(PAGE_MAX), before).await?;
        events.extend(more);
        // Stop if the cursor does not advance, so that a faulty server cannot cause an infinite
        // loop.
        if next == 0 || (before != 0 && next >= before) {
            return Ok((events, next));
        }
        before = next;
    }
}
