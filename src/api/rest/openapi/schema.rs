//! `OpenAPI` schemas for protobuf messages and enums.

use std::collections::BTreeSet;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use refrain_formats::json;
use refrain_proto::descriptors;
use serde_json::{Map, Value, json};

use super::{
    super::body_fields::{BODIES, is_required, json_name},
    comment::{comment, describe},
    patch,
};

/// The prefix of schema references.
const SCHEMAS: &str = "#/components/schemas/";

/// Schema names for response messages, where they differ from the message name.
const RESPONSE_SCHEMAS: [(&str, &str); 48] = [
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

/// The schemas that contain the fields of `NamespaceSettings` next to the namespace's name.
const FLATTENED_SETTINGS: [&str; 2] = ["NamedSettings", "Namespace"];

/// Whether a message is part of a request or a response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Request,
    Response,
}

/// Adds every schema that the document references, directly or transitively.
pub(super) fn add(document: &mut Value) {
    let mut done = BTreeSet::new();
    loop {
        let mut referenced = BTreeSet::new();
        collect_refs(document, &mut referenced);
        let Some(name) = referenced.difference(&done).next().cloned() else {
            return;
        };
        let slot = &mut document["components"]["schemas"][&name];
        if slot.get("type").or(slot.get("oneOf")).is_none() {
            let overrides = std::mem::replace(slot, schema(&name));
            patch(slot, overrides);
        }
        done.insert(name);
    }
}

fn collect_refs(value: &Value, names: &mut BTreeSet<String>) {
    match value {
        Value::Object(members) => {
            let name = members.get("$ref").and_then(Value::as_str);
            let name = name.and_then(|name| name.strip_prefix(SCHEMAS));
            names.extend(name.map(str::to_owned));
            members.values().for_each(|member| collect_refs(member, names));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_refs(item, names)),
        _ => {}
    }
}

pub(super) fn schema_ref(name: &str) -> Value {
    json!({ "$ref": format!("{SCHEMAS}{name}") })
}

/// Returns a reference to a message's schema.
pub(super) fn message_ref(message: &MessageDescriptor, direction: Direction) -> Value {
    let name = match direction {
        Direction::Request => {
            BODIES.iter().find(|(of, ..)| *of == message.name()).map(|(_, name, _)| name)
        }
        Direction::Response => {
            RESPONSE_SCHEMAS.iter().find(|(of, _)| *of == message.name()).map(|(_, name)| name)
        }
    };
    schema_ref(name.unwrap_or(&message.name()))
}

/// Generates the named schema from the corresponding message or enum.
fn schema(name: &str) -> Value {
    if FLATTENED_SETTINGS.contains(&name) {
        return flattened_settings();
    }
    let body = BODIES.iter().find(|(_, schema, _)| *schema == name);
    let response = RESPONSE_SCHEMAS.iter().find(|(_, schema)| *schema == name);
    let (message, direction) = match (body, response) {
        (Some((message, ..)), _) => (*message, Direction::Request),
        (None, Some((message, _))) => (*message, Direction::Response),
        (None, None) => (name, Direction::Response),
    };
    let full_name = format!("refrain.v1.{message}");
    if let Some(kind) = descriptors::pool().get_enum_by_name(&full_name) {
        let names = json::enum_value_names(&kind).into_iter().map(|(_, word)| word);
        return json!({
            "type": "string",
            "enum": names.collect::<Vec<_>>(),
            "description": comment(&kind.parent_file(), kind.path()),
        });
    }
    let Some(message) = descriptors::pool().get_message_by_name(&full_name) else {
        return Value::Null;
    };
    let description = comment(&message.parent_file(), message.path());
    if message
        .fields()
        .all(|field| field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic()))
    {
        let forms = message.fields().map(|field| {
            json!({
                "type": "object",
                "required": [field.name()],
                "properties": { field.name(): property(&field, direction) },
            })
        });
        return json!({ "description": description, "oneOf": forms.collect::<Vec<_>>() });
    }
    let mut required = Vec::new();
    let mut properties = Map::new();
    for field in message.fields() {
        let (name, mandatory) = match direction {
            Direction::Request => (json_name(&field), is_required(&field)),
            Direction::Response => (Some(field.name()), is_always_present(&field)),
        };
        if let Some(name) = name {
            required.extend(mandatory.then(|| name.to_owned()));
            properties.insert(name.to_owned(), property(&field, direction));
        }
    }
    let mut schema = json!({
        "type": "object",
        "description": description,
        "required": required,
        "properties": properties,
    });
    if direction == Direction::Request {
        schema["additionalProperties"] = false.into();
    }
    schema
}

/// Generates the common part of [`FLATTENED_SETTINGS`]. `openapi.json` adds names and limits.
fn flattened_settings() -> Value {
    let settings = schema("NamespaceSettings");
    json!({ "type": "object", "properties": settings["properties"] })
}

fn is_always_present(field: &FieldDescriptor) -> bool {
    let set = matches!(field.name(), "default_deny" | "error" | "scope" | "settings");
    set || !field.supports_presence() && !json::is_omitted_when_empty(field)
}

fn property(field: &FieldDescriptor, direction: Direction) -> Value {
    let mut schema = value(field, direction);
    schema["description"] = describe(field).into();
    schema
}

/// Returns the schema of a field's value.
pub(super) fn value(field: &FieldDescriptor, direction: Direction) -> Value {
    let item = match field.kind() {
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::Uint32 => json!({ "type": "integer", "format": "uint32", "minimum": 0 }),
        Kind::Uint64 => json!({ "type": "integer", "format": "uint64", "minimum": 0 }),
        Kind::Double => json!({ "type": "number", "format": "double" }),
        Kind::Enum(of) => schema_ref(of.name()),
        Kind::Message(of) if json::is_time(&of) => schema_ref("Time"),
        // Receipts are JSON-LD documents with the fields of ISO/IEC TS 27560.
        Kind::Message(of) if of.name() == "Receipt" => json!({ "type": "object" }),
        Kind::Message(of) => message_ref(&of, direction),
        _ => json!({ "type": "string" }),
    };
    match json_name(field) {
        Some("preferences") if direction == Direction::Request => schema_ref("Wishes"),
        _ if field.is_list() => json!({ "type": "array", "items": item }),
        _ => item,
    }
}
