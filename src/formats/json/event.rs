//! JSON representation of events for CLI output and exports.

use refrain_proto::v1::Event;
use serde_json::{Value, json};

use super::{JsonStyle, value, with};
use crate::labels::{rfc3339, short_enum_name};

pub fn kind(event: &Event) -> &'static str {
    short_enum_name(event.kind().as_str_name(), "EVENT_KIND_")
}

pub fn signal(event: &Event) -> &'static str {
    short_enum_name(event.signal().as_str_name(), "SIGNAL_")
}

pub fn as_json(event: &Event) -> Value {
    let mut object = value(event, JsonStyle::Cli);
    if event.violations.is_some() {
        object["violations"] = violations(event);
    }
    if event.anomaly.is_some() {
        object["anomaly"] = anomaly(event);
    }
    object
}

/// Returns the event's violations as JSON, merged with event metadata such as the ID and revision.
pub fn violations(event: &Event) -> Value {
    let details = value(&event.violations.clone().unwrap_or_default(), JsonStyle::Cli);
    let metadata = json!({
        "event_id": event.id,
        "revision": event.revision,
        "received_at": rfc3339(event.received_at.as_ref()),
        "namespace": event.namespace,
        "reported_by": event.principal,
        "purpose": event.purposes.first(),
    });
    with(details, metadata)
}

/// Returns the event's anomaly as JSON, merged with event metadata such as the ID and revision.
pub fn anomaly(event: &Event) -> Value {
    let details = value(&event.anomaly.clone().unwrap_or_default(), JsonStyle::Cli);
    let metadata = json!({
        "event_id": event.id,
        "revision": event.revision,
        "found_at": rfc3339(event.received_at.as_ref()),
        "namespace": event.namespace,
        "principal": event.principal,
    });
    with(details, metadata)
}
