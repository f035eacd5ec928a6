//! The audit: every event, by time, service, who did it and what it records; to read and to take along.

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use futures::{FutureExt as _, StreamExt as _, stream};
use maud::{Markup, html};
use refrain_admission::{Lasting, Permission::Audit};
use refrain_api::{
    EXPORT_PATH,
    middleware::access::Row,
    status::{Failure, Input, Transport},
};
use refrain_base::clock;
use refrain_formats::{json, words};
use refrain_proto::v1::{Event, EventKind, ExportRequest};
use refrain_table as table;

use super::{
    events,
    frame::{DAY, Notice, Place, at, table, time, with_query},
    person::Who,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/audit",
    name: "Audit",
    permissions: &[Audit],
    elsewhere: &[
        "refrain audit export --since 7d --format csv --to events.csv",
        "refrain.v1.AuditService/Export",
    ],
};

const EXPORT: Row = Row::of("AuditService/Export");

/// Events that a page shows: the newest of those that match.
const SHOWN: usize = 20;

/// What is looked for.
struct Wanted {
    request: ExportRequest,
    principal: String,
    kind: Option<EventKind>,
}

impl Wanted {
    fn of(fields: &Fields) -> Result<Self, Input> {
        let day = |field: &str| match fields.get(field) {
            "" => Ok(None),
            day => {
                let begins = clock::moment(&format!("{day}T00:00:00Z"));
                begins.map(Some).ok_or(Input::TimeInvalid)
            }
        };
        // The day that is named is part of it.
        let until = day("until")?.map(|it| at(it.seconds + DAY));
        Ok(Self {
            request: ExportRequest {
                namespace: fields.get("namespace").to_owned(),
                since: day("since")?,
                identifiers: if fields.has("who") {
                    Who::of(fields).identifiers()
                } else {
                    Vec::new()
                },
                until,
                service: fields.get("service").to_owned(),
                ..Default::default()
            },
            principal: fields.get("principal").to_owned(),
            kind: EventKind::from_str_name(&format!("EVENT_KIND_{}", fields.get("kind"))),
        })
    }

    fn has(&self, event: &Event) -> bool {
        (self.principal.is_empty() || event.principal == self.principal)
            && self.kind.is_none_or(|kind| event.kind() == kind)
    }
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    let (notice, found) = match found(&visitor, &fields).await {
        Ok(found) => (Notice::None, found),
        Err(failure) => (Notice::Failed(failure), html! {}),
    };
    let content = html! {
        h1 { "Audit" }
        p.soft { "Everything that was changed, by whom, for ever. Days are those of UTC." }
        (search(&fields))
        (found)
    };
    visitor.page(&PLACE, &notice, Ok(content))
}

async fn found(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    let wanted = Wanted::of(fields)?;
    let (request, before) = (wanted.request.clone(), fields.number("before"));
    let page = visitor
        .web
        .search(visitor.call(EXPORT)?, request, before, SHOWN, |it| {
            wanted.has(it)
        });
    let (found, before) = page.await?;
    let older = before.to_string();
    let same = fields.each().filter(|it| it.0 != "before");
    let older: Vec<_> = same.chain([("before", &*older)]).collect();
    let rows = found.iter().map(|event| {
        vec![
            time(event.received_at.as_ref()),
            events::what(event),
            events::by(event),
            html! { (event.namespace) },
            events::receipt(
                event.revision,
                &event.namespace,
                &event.revision.to_string(),
            ),
        ]
    });
    Ok(html! {
        section {
            @if !found.is_empty() {
                (table("Events", &["When", "What", "By", "Namespace", "Receipt"], rows))
            } @else if before == 0 {
                p.none { "Nothing matches." }
            } @else {
                p.none { "Nothing matches among the events that one page looks through. An export looks through all." }
            }
            @if before > 0 { p.acts { a href=(with_query(PLACE.path, &older)) { "Older ones" } } }
        }
    })
}

fn search(fields: &Fields) -> Markup {
    let kinds = (1..).map_while(|number| EventKind::try_from(number).ok());
    html! {
        section {
            form method="get" action=(PLACE.path) {
                div.row {
                    label { "From" input type="date" name="since" value=(fields.get("since")); }
                    label { "Up to" input type="date" name="until" value=(fields.get("until")); }
                    label { "Service" input name="service" value=(fields.get("service")); }
                    label { "By" input name="principal" value=(fields.get("principal")); }
                    label { "Namespace" input name="namespace" value=(fields.get("namespace")); }
                    label { "What"
                        select name="kind" {
                            option value="" { "Everything" }
                            @for kind in kinds {
                                @let name = kind.as_str_name().trim_start_matches("EVENT_KIND_");
                                option value=(name) selected[name == fields.get("kind")] { (words::happened(kind)) }
                            }
                        }
                    }
                }
                div.acts {
                    button type="submit" { "Search" }
                    button.quiet type="submit" formaction=(EXPORT_PATH) { "Export as a table" }
                    button.quiet type="submit" formaction=(EXPORT_PATH) name="format" value="jsonl" { "Export as JSON Lines" }
                }
            }
        }
    }
}

/// All events that match, as `refrain audit export` writes them.
pub async fn export(visitor: Visitor, fields: Fields) -> Response {
    let pieces = async {
        let wanted = Wanted::of(&fields)?;
        let call = visitor.call(EXPORT)?;
        let place = call.pace().map(|it| it.open(Lasting::Stream)).transpose()?;
        let mut outdated = Box::pin(
            visitor
                .web
                .parts()
                .principals
                .outdated(call.caller())
                .fuse(),
        );
        let pieces = visitor
            .web
            .export_of(call, wanted.request.clone(), true)
            .await?;
        // As for any stream: it has its place to its end, and that comes when the principal is changed.
        let pieces = pieces.map(move |piece| {
            let _ = &place;
            match (&mut outdated).now_or_never() {
                Some(()) => Err(Transport::PrincipalChanged.into()),
                None => piece,
            }
        });
        Ok::<_, Failure>((pieces, wanted))
    };
    let (pieces, wanted) = match pieces.await {
        Ok(found) => found,
        Err(failure) => return visitor.page(&PLACE, &Notice::None, Err(failure)),
    };
    let is_table = fields.get("format") != "jsonl";
    let names = is_table.then(|| Ok(table::line(table::events::names())));
    let lines = pieces.map(move |piece| {
        let events = piece?.events.into_iter().filter(|it| wanted.has(it));
        if is_table {
            return Ok(events
                .map(|it| table::line(table::events::row(&it)))
                .collect());
        }
        let lines = events.map(|it| json::event::as_json(&it).to_string() + "\n");
        Ok::<_, Failure>(lines.collect::<String>())
    });
    let (kind, name) = if is_table {
        ("text/csv; charset=utf-8", "attachment; filename=events.csv")
    } else {
        ("application/jsonl", "attachment; filename=events.jsonl")
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_DISPOSITION, name),
        (header::CACHE_CONTROL, "no-store"),
    ];
    // A failure on the way breaks the connection, so that nobody takes a part for the whole.
    (headers, Body::from_stream(stream::iter(names).chain(lines))).into_response()
}
