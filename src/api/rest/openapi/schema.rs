//! The schemas of the contract's messages and enums.

use std::collections::BTreeSet;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use refrain_formats::json;
use refrain_proto::descriptors;
use serde_json::{Map, Value, json};

use super::{
    super::bodies::{BODIES, is_required, member},
    comment::{comment, describe},
    patch,
};

/// What references to schemas begin with.
const SCHEMAS: &str = "#/components/schemas/";

/// The messages of answers whose schemas have other names.
const ANSWERS: [(&str, &str); 48] = [
    ("AddNamespaceResponse", "NamespaceChanged"),
    ("ApproveChangeResponse", "Judged"),
    ("ApproveOverrideResponse", "Judged"),
    ("BatchCheckItem", "ItemResult"),
    ("BatchCheckResponse", "Results"),
    ("CheckResponse", "Answer"),
    ("ConfigureAnomaliesResponse", "AnomalySettingsSet"),
    ("CreateLinkResponse", "Link"),
    ("CreatePageLinkResponse", "PageLink"),
    ("EraseEvidenceResponse", "Erased"),
    ("Evidence", "EvidenceInClear"),
    ("GetAnomalySettingsResponse", "StandingAnomalySettings"),
    ("GetPreferencesResponse", "Preferences"),
    ("GetScoresResponse", "Scores"),
    ("GetTokensResponse", "Tokens"),
    ("Identifier", "Token"),
    ("ItemError", "ItemProblem"),
    ("LinkIdentifiersResponse", "IdentifiersLinked"),
    ("ListAnomaliesResponse", "Anomalies"),
    ("ListEventsResponse", "History"),
    ("ListImportsResponse", "Imports"),
    ("ListOverridesResponse", "Overrides"),
    ("ListPendingChangesResponse", "PendingChanges"),
    ("ListProcessingResponse", "Processed"),
    ("ListPurposesResponse", "Purposes"),
    ("ListServicesResponse", "Services"),
    ("ListViolationsResponse", "Violations"),
    ("NamespaceChange", "NamedSettings"),
    ("OverrideScope", "Scope"),
    ("PendingChange", "WhatChanges"),
    ("ProposeChangeResponse", "ChangeProposed"),
    ("ProposeOverrideResponse", "OverrideProposed"),
    ("PutPurposeResponse", "PurposeChanged"),
    ("ReadEvidenceResponse", "EvidenceOpened"),
    ("RemoveNamespaceResponse", "Removed"),
    ("RemovePurposeResponse", "Removed"),
    ("RenamePurposeResponse", "PurposeRenamed"),
    ("ReportProcessingResponse", "JudgedReports"),
    ("ReportSignalResponse", "Kept"),
    ("RevokeOverrideResponse", "Judged"),
    ("ServiceScore", "Score"),
    ("SetOptOutResponse", "Changed"),
    ("SetPreferencesResponse", "Changed"),
    ("SetSchemaFloorResponse", "FloorSet"),
    ("VerifyStampResponse", "Verified"),
    ("ViolationSample", "Sample"),
    ("Violations", "Violated"),
    ("WithdrawChangeResponse", "Judged"),
];

/// Whether a message is sent by the caller or by the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sent {
    Body,
    Answer,
}

/// Adds each schema that something refers to, and those that these refer to.
pub(super) fn add(document: &mut Value) {
    let mut done = BTreeSet::new();
    loop {
        let mut named = BTreeSet::new();
        references(document, &mut named);
        let Some(name) = named.difference(&done).next().cloned() else {
            return;
        };
        let place = &mut document["components"]["schemas"][&name];
        if place.get("type").or(place.get("oneOf")).is_none() {
            let by_hand = std::mem::replace(place, schema(&name));
            patch(place, by_hand);
        }
        done.insert(name);
    }
}

fn references(value: &Value, names: &mut BTreeSet<String>) {
    match value {
        Value::Object(members) => {
            let name = members.get("$ref").and_then(Value::as_str);
            let name = name.and_then(|name| name.strip_prefix(SCHEMAS));
            names.extend(name.map(str::to_owned));
            members
                .values()
                .for_each(|member| references(member, names));
        }
        Value::Array(items) => items.iter().for_each(|item| references(item, names)),
        _ => {}
    }
}

pub(super) fn refer(name: &str) -> Value {
    json!({ "$ref": format!("{SCHEMAS}{name}") })
}

/// The schema of a message.
pub(super) fn reference(message: &MessageDescriptor, sent: Sent) -> Value {
    let name = match sent {
        Sent::Body => BODIES
            .iter()
            .find(|(of, ..)| *of == message.name())
            .map(|(_, name, _)| name),
        Sent::Answer => ANSWERS
            .iter()
            .find(|(of, _)| *of == message.name())
            .map(|(_, name)| name),
    };
    refer(name.unwrap_or(&message.name()))
}

/// The schema of this name: that of a message or an enum.
fn schema(name: &str) -> Value {
    let body = BODIES.iter().find(|(_, schema, _)| *schema == name);
    let answer = ANSWERS.iter().find(|(_, schema)| *schema == name);
    let (message, sent) = match (body, answer) {
        (Some((message, ..)), _) => (*message, Sent::Body),
        (None, Some((message, _))) => (*message, Sent::Answer),
        (None, None) => (name, Sent::Answer),
    };
    let full_name = format!("refrain.v1.{message}");
    if let Some(kind) = descriptors::contract().get_enum_by_name(&full_name) {
        let words = json::words(&kind).into_iter().map(|(_, word)| word);
        return json!({
            "type": "string",
            "enum": words.collect::<Vec<_>>(),
            "description": comment(&kind.parent_file(), kind.path()),
        });
    }
    let Some(message) = descriptors::contract().get_message_by_name(&full_name) else {
        return Value::Null;
    };
    let description = comment(&message.parent_file(), message.path());
    if message.fields().all(|field| {
        field
            .containing_oneof()
            .is_some_and(|it| !it.is_synthetic())
    }) {
        let forms = message.fields().map(|field| {
            json!({
                "type": "object",
                "required": [field.name()],
                "properties": { field.name(): property(&field, sent) },
            })
        });
        return json!({ "description": description, "oneOf": forms.collect::<Vec<_>>() });
    }
    let mut required = Vec::new();
    let mut properties = Map::new();
    for field in message.fields() {
        let (name, is_always_there) = match sent {
            Sent::Body => (member(&field), is_required(&field)),
            Sent::Answer => (Some(field.name()), is_always_told(&field)),
        };
        if let Some(name) = name {
            required.extend(is_always_there.then(|| name.to_owned()));
            properties.insert(name.to_owned(), property(&field, sent));
        }
    }
    let mut schema = json!({
        "type": "object",
        "description": description,
        "required": required,
        "properties": properties,
    });
    if sent == Sent::Body {
        schema["additionalProperties"] = false.into();
    }
    schema
}

fn is_always_told(field: &FieldDescriptor) -> bool {
    let set = matches!(
        field.name(),
        "default_deny" | "error" | "scope" | "settings"
    );
    set || !field.supports_presence() && !json::may_be_missing(field)
}

fn property(field: &FieldDescriptor, sent: Sent) -> Value {
    let mut schema = value(field, sent);
    schema["description"] = describe(field).into();
    schema
}

/// The schema of what a field holds.
pub(super) fn value(field: &FieldDescriptor, sent: Sent) -> Value {
    let one = match field.kind() {
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::Uint32 => json!({ "type": "integer", "format": "uint32", "minimum": 0 }),
        Kind::Uint64 => json!({ "type": "integer", "format": "uint64", "minimum": 0 }),
        Kind::Double => json!({ "type": "number", "format": "double" }),
        Kind::Enum(of) => refer(of.name()),
        Kind::Message(of) if json::is_time(&of) => refer("Time"),
        // JSON-LD, after the fields of ISO/IEC TS 27560.
        Kind::Message(of) if of.name() == "Receipt" => json!({ "type": "object" }),
        Kind::Message(of) => reference(&of, sent),
        _ => json!({ "type": "string" }),
    };
    match member(field) {
        Some("preferences") if sent == Sent::Body => refer("Wishes"),
        _ if field.is_list() => json!({ "type": "array", "items": one }),
        _ => one,
    }
}
