//! Events as the program and exports write them.

use refrain_proto::v1::Event;
use serde_json::{Value, json};

use super::{Form, value, with};
use crate::words::{moment, word};

pub fn kind(event: &Event) -> &'static str {
    word(event.kind().as_str_name(), "EVENT_KIND_")
}

pub fn signal(event: &Event) -> &'static str {
    word(event.signal().as_str_name(), "SIGNAL_")
}

pub fn as_json(event: &Event) -> Value {
    let mut all = value(event, Form::Program);
    if event.violations.is_some() {
        all["violations"] = violations(event);
    }
    if event.anomaly.is_some() {
        all["anomaly"] = anomaly(event);
    }
    all
}

/// The violations that an event records, with what the event says of them.
pub fn violations(event: &Event) -> Value {
    let found = value(&event.violations.clone().unwrap_or_default(), Form::Program);
    let recorded = json!({
        "event_id": event.id,
        "revision": event.revision,
        "received_at": moment(event.received_at.as_ref()),
        "namespace": event.namespace,
        "reported_by": event.principal,
        "purpose": event.purposes.first(),
    });
    with(found, recorded)
}

/// The anomaly that an event records, with what the event says of it.
pub fn anomaly(event: &Event) -> Value {
    let found = value(&event.anomaly.clone().unwrap_or_default(), Form::Program);
    let recorded = json!({
        "event_id": event.id,
        "revision": event.revision,
        "found_at": moment(event.received_at.as_ref()),
        "namespace": event.namespace,
        "principal": event.principal,
    });
    with(found, recorded)
}
