//! The Audit log page: event search and export.

mod filter;
mod folding;

use axum::{body::Body, response::Response};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use maud::{Markup, html};
use refrain_api::{
    rpcs::ApiRequest as _,
    status::{Failure, Transport},
};
use refrain_auth::{Permission::Audit, StreamKind};
use refrain_formats::json;
use refrain_lists::events::{readable_header, readable_line};
use refrain_proto::v1::ExportRequest;
use tokio::task::yield_now;

use self::{
    filter::{AuditFilter, search_form},
    folding::Rows,
};
use super::{
    components::{NavItem, Notice, attachment, empty_state, table},
    icons::Icon,
    visitor::Visitor,
};

/// Number of events that an export formats before it lets other tasks run.
const EVENTS_PER_YIELD: usize = 64;
use crate::fields::Fields;

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/audit",
    name: "Audit log",
    permissions: &[Audit],
    equivalents: &[
        "refrain audit export --since 7d --format csv --to events.csv",
        "refrain.v1.AuditService/Export",
    ],
};

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    let results = results(&visitor, &fields).await;
    page(&visitor, &fields, results)
}

/// Renders the search form with the submitted values, and the results or their error.
fn page(visitor: &Visitor, fields: &Fields, results: Result<Markup, Failure>) -> Response {
    let (notice, results) = match results {
        Ok(results) => (Notice::None, results),
        Err(failure) => (Notice::Failed(failure), html! {}),
    };
    let content = html! {
        h1 { "Audit log" }
        p.soft { "A permanent record of every change and the user or service that made it. Dates \
             are in UTC." }
        (search_form(visitor, fields))
        (results)
    };
    visitor.page(&NAV_ITEM, &notice, Ok(content))
}

async fn results(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    let filter = AuditFilter::from_fields(visitor, fields)?;
    let (request, before) = (filter.request.clone(), fields.number("before"));
    let mut rows = Rows::new(fields.get("fold") != "no");
    let accept = |event| !filter.matches(&event) || rows.push(event);
    let search = visitor.web.search(visitor.call(ExportRequest::POLICY)?, request, before, accept);
    let before = search.await?;
    let rows = rows.cells(visitor);
    Ok(html! {
        section {
            @if !rows.is_empty() {
                (table("Events", &["Time", "Event", "By", "Namespace", "Receipt"], rows))
            } @else if before == 0 {
                (empty_state(Icon::CLOCK, "No matching events", &html! {
                    "Widen the period, or " a href=(NAV_ITEM.path) { "clear the filters" } "."
                }))
            } @else {
                (empty_state(Icon::CLOCK, "No matches in this range of events", &html! {
                    "View older events, or export the audit log to search all events."
                }))
            }
            @if before > 0 {
                p.acts {
                    button.quiet type="submit" form="search" name="before" value=(before) {
                        "Older events"
                    }
                }
            }
        }
    })
}

/// Streams all matching events, as CSV with readable columns or as JSON Lines.
pub async fn export(visitor: Visitor, fields: Fields) -> Response {
    let chunks = async {
        let filter = AuditFilter::from_fields(&visitor, &fields)?;
        let call = visitor.call(ExportRequest::POLICY)?;
        let permit =
            call.rate_limiter().map(|limiter| limiter.open(StreamKind::Stream)).transpose()?;
        let mut outdated =
            Box::pin(visitor.web.parts().principals.invalidated(call.caller()).fuse());
        let chunks = visitor.web.export_events(call, filter.request.clone(), true).await?;
        // Treat the export like any other stream: hold a concurrency permit until it ends, and
        // abort it if the principal's configuration changes.
        let chunks = chunks.map(move |chunk| {
            let _ = &permit;
            match (&mut outdated).now_or_never() {
                Some(()) => Err(Transport::PrincipalChanged.into()),
                None => chunk,
            }
        });
        Ok::<_, Failure>((chunks, filter))
    };
    let (chunks, filter) = match chunks.await {
        Ok(opened) => opened,
        // The search form has no field for a person, so submitting it would widen the export.
        Err(failure) if fields.has("who") => {
            return visitor.page(&NAV_ITEM, &Notice::None, Err(failure));
        }
        Err(failure) => return page(&visitor, &fields, Err(failure)),
    };
    let is_csv = fields.get("format") != "jsonl";
    let names = is_csv.then(|| Ok(readable_header()));
    let events = chunks.map_ok(|chunk| stream::iter(chunk.events).map(Ok::<_, Failure>));
    let groups = events.try_flatten().ready_chunks(EVENTS_PER_YIELD);
    let groups = groups.then(|group| yield_now().map(|()| group));
    let lines = groups.map(move |group| {
        let events: Vec<_> = group.into_iter().collect::<Result<_, _>>()?;
        let events = events.iter().filter(|event| filter.matches(event));
        if is_csv {
            return Ok(events.map(readable_line).collect());
        }
        let lines = events.map(|event| json::event::as_json(event).to_string() + "\n");
        Ok::<_, Failure>(lines.collect::<String>())
    });
    let (kind, name) = if is_csv {
        ("text/csv; charset=utf-8", "events.csv")
    } else {
        ("application/jsonl", "events.jsonl")
    };
    // An error mid-stream aborts the connection, so that a truncated export cannot be mistaken for
    // a complete one.
    attachment(name, kind, Body::from_stream(stream::iter(names).chain(lines)))
}
