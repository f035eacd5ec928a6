//! The audit: every event, by time, service, who did it and what it records; to read and to take along.

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use futures::{StreamExt as _, TryStreamExt as _, pin_mut};
use maud::{Markup, html};
use prost_types::Timestamp;

use super::{
    frame::{Notice, Place, table, time},
    history,
    visitor::Visitor,
};
use crate::{
    admission::Permission::Audit,
    api::{
        fields::Fields,
        middleware::gate::Row,
        status::{Failure, Input},
    },
    clock::{self, Millis},
    json::{Form, Json},
    proto::v1::{Event, EventKind, ExportRequest},
    words,
};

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
const SHOWN: usize = 200;

/// Events that are looked through for a page. To look through more, the export is there.
const LOOKED_AT: usize = 100_000;

const DAY: i64 = 24 * 60 * 60;

/// What is looked for.
struct Wanted {
    request: ExportRequest,
    principal: String,
    kind: Option<EventKind>,
}

impl Wanted {
    fn of(visitor: &Visitor, fields: &Fields) -> Result<Self, Input> {
        let Millis(now) = visitor.api.parts().clock.now();
        let now = i64::try_from(now / 1_000).unwrap_or(i64::MAX);
        let day = |field: &str| match fields.get(field) {
            "" => Ok(None),
            day => {
                let begins = clock::moment(&format!("{day}T00:00:00Z"));
                begins.map(Some).ok_or(Input::TimeInvalid)
            }
        };
        let yesterday = Timestamp {
            seconds: now - DAY,
            nanos: 0,
        };
        // The day that is named is part of it.
        let until = day("until")?.map(|it| Timestamp {
            seconds: it.seconds + DAY,
            ..it
        });
        Ok(Self {
            request: ExportRequest {
                namespace: fields.get("namespace").to_owned(),
                since: Some(day("since")?.unwrap_or(yesterday)),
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
    let content = content(&visitor, &fields).await;
    visitor.page(&PLACE, &Notice::None, content)
}

async fn content(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    let wanted = Wanted::of(visitor, fields)?;
    let pieces = visitor
        .api
        .export(visitor.call(EXPORT)?, wanted.request.clone());
    let pieces = pieces.await?;
    pin_mut!(pieces);
    let (mut found, mut looked_at) = (Vec::new(), 0);
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        looked_at += piece.events.len();
        found.extend(piece.events.into_iter().filter(|it| wanted.has(it)));
        // The newest are those that are wanted.
        found.drain(..found.len().saturating_sub(SHOWN));
        if looked_at >= LOOKED_AT {
            break;
        }
    }
    let rows = found.iter().rev().map(|event| {
        vec![
            time(event.received_at.as_ref()),
            history::what(event),
            history::by(event),
            html! { (event.namespace) },
            history::receipt(
                event.revision,
                &event.namespace,
                &event.revision.to_string(),
            ),
        ]
    });
    Ok(html! {
        h1 { "Audit" }
        p.soft { "Everything that was changed, by whom, for ever. Without a day, the last 24 hours." }
        (search(fields))
        section {
            @if looked_at >= LOOKED_AT {
                p { "There is more than a page can look through, so newer events may be missing here: choose fewer days, or export." }
            }
            @if found.is_empty() { p.none { "Nothing matches." } } @else {
                (table("Events", &["When", "What", "By", "Namespace", "Receipt"], rows))
            }
            @if found.len() == SHOWN { p.soft { "These are the newest " (SHOWN) "." } }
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
                    button.quiet type="submit" formaction="/console/audit/events.jsonl" { "Export" }
                }
            }
        }
    }
}

/// All events that match, one a line, as long as there are more.
pub async fn export(visitor: Visitor, fields: Fields) -> Response {
    let pieces = async {
        let wanted = Wanted::of(&visitor, &fields)?;
        let call = visitor.call(EXPORT)?;
        let pieces = visitor.api.export(call, wanted.request.clone()).await?;
        Ok::<_, Failure>((pieces, wanted))
    };
    let (pieces, wanted) = match pieces.await {
        Ok(found) => found,
        Err(failure) => return visitor.page(&PLACE, &Notice::None, Err(failure)),
    };
    let lines = pieces.map_ok(move |piece| {
        let events = piece.events.iter().filter(|it| wanted.has(it));
        let lines = events.filter_map(|it| serde_json::to_string(&Json::new(it, Form::Rest)).ok());
        lines.map(|line| line + "\n").collect::<String>()
    });
    let headers = [
        (header::CONTENT_TYPE, "application/jsonl"),
        (
            header::CONTENT_DISPOSITION,
            "attachment; filename=\"events.jsonl\"",
        ),
        (header::CACHE_CONTROL, "no-store"),
    ];
    // A failure on the way breaks the connection, so that nobody takes a part for the whole.
    (headers, Body::from_stream(lines)).into_response()
}
