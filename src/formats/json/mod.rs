//! Descriptor-driven JSON serialization of API messages, shared by REST, receipts and
//! `--output json`.

pub mod event;
mod members;
mod scalars;
pub mod unique_keys;

use prost::{Message, Name};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _,
    Value,
};
use prost_types::Timestamp;
use refrain_proto::descriptors::descriptor;
use serde::{
    Serialize, Serializer,
    ser::{Error as _, SerializeMap},
};

pub use self::members::{with, without};

/// Output conventions for enums and for empty or unset fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JsonStyle {
    /// Style for REST and receipts. Enum values are lowercase (`opted_out`), and optional strings
    /// are omitted when empty.
    Rest,
    /// Style for `--output json`. Enum values are uppercase (`OPTED_OUT`), strings and timestamps
    /// are always present, and unset numbers are `null`.
    Cli,
}

/// An API message that serializes as JSON.
pub struct Json {
    message: DynamicMessage,
    style: JsonStyle,
}

impl Json {
    /// Wraps `message` for serialization in the given style.
    pub fn new<M: Message + Name>(message: &M, style: JsonStyle) -> Self {
        Self { message: dynamic(message), style }
    }
}

/// Converts a message to a JSON value.
pub fn value<M: Message + Name>(message: &M, style: JsonStyle) -> serde_json::Value {
    // Serialization cannot fail: all keys are strings and all numbers are representable in JSON.
    serde_json::to_value(Json::new(message, style)).unwrap_or_default()
}

/// Converts a message to a `DynamicMessage` for access by reflection.
pub fn dynamic<M: Message + Name>(message: &M) -> DynamicMessage {
    let mut dynamic = DynamicMessage::new(descriptor::<M>());
    let result = dynamic.transcode_from(message);
    debug_assert!(result.is_ok(), "{result:?}");
    dynamic
}

/// Returns whether REST responses omit this field when it is empty. All other string and list
/// fields are included even when empty.
pub fn is_omitted_when_empty(field: &FieldDescriptor) -> bool {
    matches!(
        field.name(),
        "warnings"
            | "remaining_opt_outs"
            | "outranked_purposes"
            | "missing_consents"
            | "bounce"
            | "deciding_type"
            | "denies_new_address"
            | "shared_types"
            | "family_purposes"
            | "devices_inherit"
            | "spreading"
            | "synonyms"
            | "unlinked_aliases"
            | "alias_scan_unfinished"
            | "group_types"
            | "unchanged_groups"
            | "depends_on_region"
            | "follows_parent"
            | "inherited_regions"
    ) || matches!(
        field.full_name().trim_start_matches("refrain.v1."),
        "AddNamespaceResponse.event_id"
            | "Anomaly.token"
            | "Anomaly.type"
            | "ApproveChangeResponse.event_id"
            | "ApproveOverrideResponse.event_id"
            | "CheckResponse.event_id"
            | "CheckResponse.no_override_for"
            | "CheckResponse.override_id"
            | "CheckResponse.refused_part"
            | "CheckResponse.stamp"
            | "ConfigureAnomaliesResponse.event_id"
            | "ConfigureNamespaceResponse.event_id"
            | "EraseEvidenceResponse.event_id"
            | "Event.change_id"
            | "Event.consent_text"
            | "Event.decisions"
            | "Event.evidence_sha256"
            | "Event.follows"
            | "Event.from_parent"
            | "Event.import_id"
            | "Event.is_backdated"
            | "Event.linked"
            | "Event.list"
            | "Event.namespace"
            | "Event.parent_namespace"
            | "Event.proposed_by"
            | "Event.reason"
            | "Event.region"
            | "Event.service"
            | "Explanation.groups"
            | "FoundViolation.opt_out_event_id"
            | "GetPreferencesResponse.linked"
            | "GetPreferencesResponse.regions"
            | "LinkIdentifiersResponse.event_id"
            | "LinkIdentifiersResponse.joined_accounts"
            | "ListEventsResponse.linked"
            | "NamespaceSettings.identifier_types"
            | "NamespaceSettings.linked_types"
            | "NamespaceSettings.parent"
            | "NamespaceSettings.phone_country"
            | "NamespaceSettings.type_aliases"
            | "Override.approved_by"
            | "Override.unseen_services"
            | "Preference.list"
            | "ProposeOverrideResponse.unseen_services"
            | "PurposeDecision.event_id"
            | "PurposeDecision.reason"
            | "PutPurposeResponse.event_id"
            | "ReportSignalResponse.joined_accounts"
            | "RevokeOverrideResponse.event_id"
            | "SchemaFloor.purpose"
            | "SetOptInResponse.joined_accounts"
            | "SetOptOutResponse.joined_accounts"
            | "SetOptOutResponse.receipt_missing"
            | "SetPreferencesResponse.confirmation_path"
            | "SetPreferencesResponse.joined_accounts"
            | "SetPreferencesResponse.receipt_missing"
            | "SetSchemaFloorResponse.event_id"
            | "SetSchemaFloorResponse.request_id"
            | "Standing.list"
            | "VerifyStampResponse.event_id"
            | "VerifyStampResponse.override_id"
            | "ViolationSample.opt_out_event_id"
            | "WithdrawChangeResponse.event_id"
    )
}

fn is_empty(value: &Value, kind: &Kind) -> bool {
    value.is_default(kind) || matches!(value, Value::List(items) if items.is_empty())
}

/// Returns the name of an enum value without the enum's common prefix. Unknown numbers map to
/// `unspecified`, so that they cannot be mistaken for `ALLOW`.
pub fn enum_value_name(kind: &EnumDescriptor, number: i32, style: JsonStyle) -> String {
    let unspecified = kind.default_value();
    let prefix = unspecified.name().trim_end_matches("UNSPECIFIED");
    let value = kind.get_value(number).unwrap_or_else(|| unspecified.clone());
    let enum_value_name = value.name().trim_start_matches(prefix);
    match style {
        JsonStyle::Rest => enum_value_name.to_ascii_lowercase(),
        JsonStyle::Cli => enum_value_name.to_owned(),
    }
}

/// Returns the number and REST name of each enum value, except the unspecified (zero) value.
pub fn enum_value_names(kind: &EnumDescriptor) -> Vec<(i32, String)> {
    let numbers = kind.values().map(|value| value.number());
    let set = numbers.filter(|number| *number != 0);
    set.map(|number| (number, enum_value_name(kind, number, JsonStyle::Rest))).collect()
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Members(&self.message, self.style).serialize(serializer)
    }
}

struct Members<'a>(&'a DynamicMessage, JsonStyle);

impl Members<'_> {
    fn write<S: SerializeMap>(&self, members: &mut S) -> Result<(), S::Error> {
        let Self(message, style) = *self;
        for field in message.descriptor().fields() {
            let kind = field.kind();
            let value = message.get_field(&field);
            if field.full_name() == "refrain.v1.NamespaceChange.settings"
                && let Value::Message(settings) = &*value
            {
                // Flatten `settings` into the enclosing object.
                Members(settings, style).write(members)?;
            } else if field.supports_presence() && !message.has_field(&field) {
                match kind {
                    _ if style == JsonStyle::Rest => {}
                    Kind::Message(field_type) if is_time(&field_type) => {
                        members.serialize_entry(field.name(), "")?;
                    }
                    Kind::Message(_) => {}
                    _ => members.serialize_entry(field.name(), &())?,
                }
            } else if style == JsonStyle::Cli
                || !is_empty(&value, &kind)
                || !is_omitted_when_empty(&field)
            {
                members.serialize_entry(field.name(), &Member(&value, &kind, style))?;
            }
        }
        Ok(())
    }
}

impl Serialize for Members<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut members = serializer.serialize_map(None)?;
        self.write(&mut members)?;
        members.end()
    }
}

struct Member<'a>(&'a Value, &'a Kind, JsonStyle);

impl Serialize for Member<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(value, kind, style) = *self;
        match (value, kind) {
            (Value::Bool(value), _) => value.serialize(serializer),
            (Value::I32(value), _) => value.serialize(serializer),
            (Value::U32(value), _) => value.serialize(serializer),
            (Value::U64(value), _) => value.serialize(serializer),
            (Value::F64(value), _) => value.serialize(serializer),
            (Value::String(value), _) => value.serialize(serializer),
            (Value::Bytes(value), _) => hex::encode(value).serialize(serializer),
            (Value::EnumNumber(number), Kind::Enum(field_type)) => {
                enum_value_name(field_type, *number, style).serialize(serializer)
            }
            (Value::Message(time), Kind::Message(field_type)) if is_time(field_type) => {
                let time: Timestamp = time.transcode_to().map_err(S::Error::custom)?;
                serializer.collect_str(&time)
            }
            (Value::Message(message), _) => Members(message, style).serialize(serializer),
            (Value::List(items), _) => {
                serializer.collect_seq(items.iter().map(|item| Member(item, kind, style)))
            }
            // The API uses no other field types.
            _ => Err(S::Error::custom(format_args!("no JSON representation for {kind:?}"))),
        }
    }
}

pub fn is_time(message: &MessageDescriptor) -> bool {
    message.full_name() == "google.protobuf.Timestamp"
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1;

    use serde_json::json;

    use super::*;

    #[test]
    fn rest_style_omits_empty_optional_strings() {
        let response = v1::CheckResponse {
            decision: v1::Decision::Deny.into(),
            reason: v1::Reason::DefaultDeny.into(),
            revision: u64::MAX,
            evaluated_at: Some(Timestamp { seconds: 1_700_000_000, nanos: 123_000_000 }),
            ..v1::CheckResponse::default()
        };
        let expected = json!({
            "decision": "deny",
            "reason": "default_deny",
            "revision": u64::MAX,
            "decision_id": "",
            "evaluated_at": "2023-11-14T22:13:20.123Z",
        });
        assert_eq!(value(&response, JsonStyle::Rest), expected);
    }

    #[test]
    fn cli_style_includes_empty_and_unset_fields() {
        let score = v1::ServiceScore::default();
        let expected = json!({
            "service": "", "score": null, "score_before": null, "judged": 0, "violations": [],
        });
        assert_eq!(value(&score, JsonStyle::Cli), expected);
        let anomaly =
            v1::Anomaly { kind: v1::AnomalyKind::ManyChanges.into(), ..v1::Anomaly::default() };
        let event = v1::Event { anomaly: Some(anomaly), ..v1::Event::default() };
        let event = value(&event, JsonStyle::Cli);
        assert_eq!(event["received_at"], "");
        assert_eq!(event["evidence_sha256"], "");
        assert_eq!(event["anomaly"]["kind"], "MANY_CHANGES");
        assert_eq!(event.get("membership"), None);
    }

    #[test]
    fn unknown_decision_serializes_as_unspecified() {
        let response = v1::CheckResponse { decision: 99, ..v1::CheckResponse::default() };
        assert_eq!(value(&response, JsonStyle::Rest)["decision"], "unspecified");
    }
}
