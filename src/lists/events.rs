//! Formats events as table rows for export.

use refrain_formats::{
    json::event,
    labels::{self, rfc3339},
};
use refrain_proto::v1::Event;

use super::{cell::escape_json, csv_line, escape_formula};

/// A column name and a function that extracts its value from an event.
type Column = (&'static str, fn(&Event) -> String);

const COLUMNS: [Column; 14] = [
    ("revision", |event| event.revision.to_string()),
    ("id", |event| event.id.clone()),
    ("received_at", |event| rfc3339(event.received_at.as_ref())),
    ("kind", |event| event::kind(event).to_owned()),
    ("namespace", |event| event.namespace.clone()),
    ("principal", |event| event.principal.clone()),
    ("service", services),
    ("signal", |event| event::signal(event).to_owned()),
    ("tokens", |event| {
        let tokens = event.tokens.iter().map(|token| format!("{}={}", token.r#type, token.token));
        tokens.collect::<Vec<_>>().join(" ")
    }),
    ("purposes", |event| event.purposes.join(" ")),
    ("opted_in_purposes", |event| event.opted_in_purposes.join(" ")),
    ("change_id", |event| event.change_id.clone()),
    ("proposed_by", |event| event.proposed_by.clone()),
    JSON_COLUMN,
];

const JSON_COLUMN: Column = ("event", |event| escape_json(&event::as_json(event).to_string()));

/// The columns that a readable export adds before the JSON column.
const READABLE_COLUMNS: [Column; 6] = [
    ("description", labels::describe_event),
    ("source", |event| {
        if event.tokens.is_empty() {
            return String::new();
        }
        labels::source(event.signal(), event.channel())
    }),
    ("requested_at", |event| rfc3339(event.expressed_at.as_ref())),
    ("list", |event| event.list.clone()),
    ("import_id", |event| event.import_id.clone()),
    ("reason", |event| {
        let terms = event.override_terms.as_ref().map(|terms| &terms.reason);
        let read = event.evidence_read.as_ref().map(|read| &read.reason);
        terms.or(read).unwrap_or(&event.reason).clone()
    }),
];

fn readable_columns() -> impl Iterator<Item = Column> {
    let plain = COLUMNS.into_iter().filter(|(name, _)| *name != "event");
    plain.chain(READABLE_COLUMNS).chain([JSON_COLUMN])
}

/// Returns the header line of a CSV file for spreadsheet users.
pub fn readable_header() -> String {
    csv_line(readable_columns().map(|(name, _)| name))
}

/// Returns the line for one event under [`readable_header`].
pub fn readable_line(event: &Event) -> String {
    csv_line(readable_columns().map(|(_, extract)| extract(event)))
}

/// Returns the value of the services column. For an override or violation event, this is the
/// services that the event concerns. For any other event, it is the service that submitted the
/// event.
fn services(event: &Event) -> String {
    if let Some(terms) = &event.override_terms {
        return terms.services.join(" ");
    }
    match &event.violations {
        Some(violations) => violations.service.clone(),
        None => event.service.clone(),
    }
}

/// Returns the column names for the header row.
pub fn names() -> impl IntoIterator<Item = &'static str> {
    COLUMNS.map(|(name, _)| name)
}

pub fn row(event: &Event) -> impl IntoIterator<Item = String> {
    COLUMNS.map(|(_, extract)| escape_formula(&extract(event)).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readable_export_ends_with_event_as_json() {
        assert!(readable_header().ends_with(",import_id,reason,event\n"));
        let event = Event { revision: 7, ..Event::default() };
        let cell = csv_line([event::as_json(&event).to_string()]);
        assert!(readable_line(&event).ends_with(&format!(",{cell}")));
    }
}
