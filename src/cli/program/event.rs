//! Events in words, as `--output json` shows them, and page by page.

use refrain::{client::Error, proto::v1::Event};
use serde_json::{Value, json};

pub use refrain_formats::json::event::{anomaly, as_json, kind, signal, violations};

use super::{Ended, output::Output, paint::Column, word};

/// The most events that a page holds.
const PAGE_MAX: u32 = 1_000;

/// The event's purposes, with `+` before those opted in to beside others; or the member that it is about.
pub fn about(event: &Event) -> String {
    if let Some(done) = &event.membership {
        let act = word(done.act().as_str_name(), "MEMBERSHIP_ACT_");
        return format!("{act} {} {}", done.node_id, done.peer_address);
    }
    let opted_in = event.opted_in_purposes.iter().map(|it| format!("+{it}"));
    let all = event.purposes.iter().cloned().chain(opted_in);
    all.collect::<Vec<String>>().join(" ")
}

/// Shows what events record as a list called `name`, the newest first.
pub async fn list<const N: usize>(
    limit: u32,
    page: impl AsyncFnMut(u32, u64) -> Result<(Vec<Event>, u64), Error>,
    (name, entry): (&str, fn(&Event) -> Value),
    none: &str,
    columns: [Column<'_, Event>; N],
    output: &Output,
) -> Ended {
    let (events, before) = newest(limit, 0, page).await?;
    let entries: Vec<Value> = events.iter().map(entry).collect();
    let json = json!({ name: entries, "next_before_revision": before });
    if events.is_empty() {
        return output.show(none, json);
    }
    let older = match before {
        0 => "",
        _ => "\n\nThere are older ones: raise --limit.",
    };
    output.show(output.paint.table(&events, columns) + older, json)
}

/// Up to `limit` events, the newest first, and the revision before which there are older ones, or 0. `page` gets how many
/// are still wanted, and before which revision.
pub async fn newest(
    limit: u32,
    mut before: u64,
    mut page: impl AsyncFnMut(u32, u64) -> Result<(Vec<Event>, u64), Error>,
) -> Result<(Vec<Event>, u64), Error> {
    let mut events = Vec::new();
    loop {
        let left = limit.saturating_sub(u32::try_from(events.len()).unwrap_or(limit));
        if left == 0 {
            return Ok((events, before));
        }
        let (more, next) = page(left.min(PAGE_MAX), before).await?;
        events.extend(more);
        // Otherwise a faulty answer would be asked for for ever.
        if next == 0 || (before != 0 && next >= before) {
            return Ok((events, next));
        }
        before = next;
    }
}
