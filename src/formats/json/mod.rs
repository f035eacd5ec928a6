//! The contract's messages as JSON: one mapping, read off their descriptors, for REST, receipts and `--output json`.

pub mod event;
mod members;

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

/// Where the JSON is read, which decides its form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// REST and receipts: enums in lower case (`opted_out`); texts that may be missing are left out when they are empty.
    Rest,
    /// `--output json`: enums in capitals (`OPTED_OUT`); texts and times are always there, `null` stands for a number
    /// that is not set.
    Program,
}

/// A message of the contract that serializes as JSON.
pub struct Json {
    message: DynamicMessage,
    form: Form,
}

impl Json {
    /// The message in this form.
    pub fn new<M: Message + Name>(message: &M, form: Form) -> Self {
        Self {
            message: dynamic(message),
            form,
        }
    }
}

/// A message as a JSON value.
pub fn value<M: Message + Name>(message: &M, form: Form) -> serde_json::Value {
    // Names are texts, and every number is one of JSON's.
    serde_json::to_value(Json::new(message, form)).unwrap_or_default()
}

/// A message whose fields are found by their descriptors.
pub fn dynamic<M: Message + Name>(message: &M) -> DynamicMessage {
    let mut dynamic = DynamicMessage::new(descriptor::<M>());
    let same = dynamic.transcode_from(message);
    debug_assert!(same.is_ok(), "{same:?}");
    dynamic
}

/// Whether a text is left out of REST's answers when it is empty. All others are always there.
pub fn may_be_missing(field: &FieldDescriptor) -> bool {
    matches!(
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
            | "Event.linked"
            | "Event.list"
            | "Event.namespace"
            | "Event.proposed_by"
            | "Event.reason"
            | "Event.region"
            | "Event.service"
            | "FoundViolation.opt_out_event_id"
            | "GetPreferencesResponse.linked"
            | "LinkIdentifiersResponse.event_id"
            | "ListEventsResponse.linked"
            | "NamespaceSettings.linked_types"
            | "NamespaceSettings.parent"
            | "NamespaceSettings.phone_country"
            | "Override.approved_by"
            | "Preference.list"
            | "PurposeDecision.event_id"
            | "PurposeDecision.reason"
            | "PutPurposeResponse.event_id"
            | "RevokeOverrideResponse.event_id"
            | "SchemaFloor.purpose"
            | "SetOptOutResponse.receipt_missing"
            | "SetPreferencesResponse.confirmation_path"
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

/// The word of an enum's value: its name without what all names of the enum begin with. A number that is not known says
/// `unspecified`, which nobody takes for an ALLOW.
pub fn word(kind: &EnumDescriptor, number: i32, form: Form) -> String {
    let unspecified = kind.default_value();
    let prefix = unspecified.name().trim_end_matches("UNSPECIFIED");
    let value = kind
        .get_value(number)
        .unwrap_or_else(|| unspecified.clone());
    let word = value.name().trim_start_matches(prefix);
    match form {
        Form::Rest => word.to_ascii_lowercase(),
        Form::Program => word.to_owned(),
    }
}

/// The numbers of an enum's values in REST's words, without the one that is not set.
pub fn words(kind: &EnumDescriptor) -> Vec<(i32, String)> {
    let numbers = kind.values().map(|value| value.number());
    let set = numbers.filter(|number| *number != 0);
    set.map(|number| (number, word(kind, number, Form::Rest)))
        .collect()
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Members(&self.message, self.form).serialize(serializer)
    }
}

struct Members<'a>(&'a DynamicMessage, Form);

impl Members<'_> {
    fn write<S: SerializeMap>(&self, members: &mut S) -> Result<(), S::Error> {
        let Self(message, form) = *self;
        for field in message.descriptor().fields() {
            let kind = field.kind();
            let value = message.get_field(&field);
            if field.full_name() == "refrain.v1.NamespaceChange.settings"
                && let Value::Message(settings) = &*value
            {
                // Shown without `settings` around them.
                Members(settings, form).write(members)?;
            } else if field.supports_presence() && !message.has_field(&field) {
                match kind {
                    _ if form == Form::Rest => {}
                    Kind::Message(of) if is_time(&of) => {
                        members.serialize_entry(field.name(), "")?;
                    }
                    Kind::Message(_) => {}
                    _ => members.serialize_entry(field.name(), &())?,
                }
            } else if form == Form::Program || !is_empty(&value, &kind) || !may_be_missing(&field) {
                members.serialize_entry(field.name(), &Member(&value, &kind, form))?;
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

struct Member<'a>(&'a Value, &'a Kind, Form);

impl Serialize for Member<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(value, kind, form) = *self;
        match (value, kind) {
            (Value::Bool(value), _) => value.serialize(serializer),
            (Value::I32(value), _) => value.serialize(serializer),
            (Value::U32(value), _) => value.serialize(serializer),
            (Value::U64(value), _) => value.serialize(serializer),
            (Value::F64(value), _) => value.serialize(serializer),
            (Value::String(value), _) => value.serialize(serializer),
            (Value::Bytes(value), _) => hex::encode(value).serialize(serializer),
            (Value::EnumNumber(number), Kind::Enum(of)) => {
                word(of, *number, form).serialize(serializer)
            }
            (Value::Message(time), Kind::Message(of)) if is_time(of) => {
                let time: Timestamp = time.transcode_to().map_err(S::Error::custom)?;
                serializer.collect_str(&time)
            }
            (Value::Message(message), _) => Members(message, form).serialize(serializer),
            (Value::List(items), _) => {
                serializer.collect_seq(items.iter().map(|item| Member(item, kind, form)))
            }
            // The contract has no others.
            _ => Err(S::Error::custom(format_args!("no form for {kind:?}"))),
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
    fn rest_leaves_empty_texts_out_where_they_may_be_missing() {
        let answer = v1::CheckResponse {
            decision: v1::Decision::Deny.into(),
            reason: v1::Reason::DefaultDeny.into(),
            revision: u64::MAX,
            evaluated_at: Some(Timestamp {
                seconds: 1_700_000_000,
                nanos: 123_000_000,
            }),
            ..v1::CheckResponse::default()
        };
        let expected = json!({
            "decision": "deny",
            "reason": "default_deny",
            "revision": u64::MAX,
            "decision_id": "",
            "evaluated_at": "2023-11-14T22:13:20.123Z",
        });
        assert_eq!(value(&answer, Form::Rest), expected);
    }

    #[test]
    fn programs_find_every_text_number_and_time() {
        let score = v1::ServiceScore::default();
        let expected = json!({
            "service": "", "score": null, "score_before": null, "judged": 0, "violations": [],
        });
        assert_eq!(value(&score, Form::Program), expected);
        let anomaly = v1::Anomaly {
            kind: v1::AnomalyKind::ManyChanges.into(),
            ..v1::Anomaly::default()
        };
        let event = v1::Event {
            anomaly: Some(anomaly),
            ..v1::Event::default()
        };
        let event = value(&event, Form::Program);
        assert_eq!(event["received_at"], "");
        assert_eq!(event["evidence_sha256"], "");
        assert_eq!(event["anomaly"]["kind"], "MANY_CHANGES");
        assert_eq!(event.get("membership"), None);
    }

    #[test]
    fn an_unknown_decision_is_not_shown_as_allow() {
        let answer = v1::CheckResponse {
            decision: 99,
            ..v1::CheckResponse::default()
        };
        assert_eq!(value(&answer, Form::Rest)["decision"], "unspecified");
    }
}
