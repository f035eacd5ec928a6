//! Events as rows of a table, for exports.

use refrain_formats::{json::event, words::moment};
use refrain_proto::v1::Event;

use super::harmless;

/// A column's name, and what it has of an event.
type Column = (&'static str, fn(&Event) -> String);

const COLUMNS: [Column; 14] = [
    ("revision", |it| it.revision.to_string()),
    ("id", |it| it.id.clone()),
    ("received_at", |it| moment(it.received_at.as_ref())),
    ("kind", |it| event::kind(it).to_owned()),
    ("namespace", |it| it.namespace.clone()),
    ("principal", |it| it.principal.clone()),
    ("service", services),
    ("signal", |it| event::signal(it).to_owned()),
    ("tokens", |it| {
        let tokens = it.tokens.iter();
        let tokens = tokens.map(|it| format!("{}={}", it.r#type, it.token));
        tokens.collect::<Vec<_>>().join(" ")
    }),
    ("purposes", |it| it.purposes.join(" ")),
    ("opted_in_purposes", |it| it.opted_in_purposes.join(" ")),
    ("change_id", |it| it.change_id.clone()),
    ("proposed_by", |it| it.proposed_by.clone()),
    ("event", |it| event::as_json(it).to_string()),
];

/// The service that sent the change, or those that the event is about.
fn services(event: &Event) -> String {
    if let Some(terms) = &event.override_terms {
        return terms.services.join(" ");
    }
    match &event.violations {
        Some(violations) => violations.service.clone(),
        None => event.service.clone(),
    }
}

/// The first row.
pub fn names() -> impl IntoIterator<Item = &'static str> {
    COLUMNS.map(|(name, _)| name)
}

pub fn row(event: &Event) -> impl IntoIterator<Item = String> {
    COLUMNS.map(|(_, of)| harmless(&of(event)).into_owned())
}
