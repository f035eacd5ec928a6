//! Tests for the parsing of request bodies and parameters, including error messages.

use proptest::prelude::*;
use prost::{Message, Name};
use refrain_formats::json::{self, JsonStyle};
use refrain_proto::descriptors;
use refrain_proto::v1::{self, identifier::Form as Known};
use serde_json::{Value, json};

use super::{
    super::status::{Failure, Transport},
    body_fields::BODIES,
    builder::MessageBuilder,
};

fn read<M: Message + Name + Default>(text: &str) -> Result<M, Failure> {
    let mut builder = MessageBuilder::new(descriptors::descriptor::<M>());
    builder.read_body("*", text.as_bytes())?;
    Ok(M::decode(&*builder.into_bytes()?).expect("valid encoding"))
}

fn error_message<M: Message + Name + Default + std::fmt::Debug>(text: &str) -> String {
    match read::<M>(text) {
        Err(Failure::Transport(Transport::MessageInvalid { why: message })) => message,
        other => panic!("{text}: {other:?}"),
    }
}

fn email(value: &str) -> v1::Identifier {
    v1::Identifier { r#type: "email".to_owned(), form: Some(Known::Value(value.to_owned())) }
}

#[test]
fn json_body_is_parsed_into_message() {
    let text = json!({
        "identifiers": [
            { "type": "email", "value": "ada@example.com", "token": null },
            { "type": "phone", "sha256": "0aFF" },
        ],
        "purpose": "sale",
        "schema_version": 7,
        "min_revision": u64::MAX,
        "want_stamp": true,
    });
    let hashed =
        v1::Identifier { r#type: "phone".to_owned(), form: Some(Known::Sha256(vec![0x0a, 0xff])) };
    let expected = v1::CheckRequest {
        identifiers: vec![email("ada@example.com"), hashed],
        purpose: "sale".to_owned(),
        schema_version: 7,
        min_revision: u64::MAX,
        want_stamp: true,
        ..v1::CheckRequest::default()
    };
    assert_eq!(read(&text.to_string()), Ok(expected));
}

#[test]
fn path_namespace_applies_to_nested_messages() {
    let mut builder = MessageBuilder::new(descriptors::descriptor::<v1::BatchCheckRequest>());
    builder.buffer.namespace = Some("shop".to_owned());
    let item = json!({ "identifiers": [], "purpose": "sale" });
    let text = json!({ "items": [item, item] }).to_string();
    builder.read_body("*", text.as_bytes()).expect("valid body");
    let batch: v1::BatchCheckRequest = builder.into_message().expect("valid message");
    let namespaces: Vec<&str> = batch.items.iter().map(|item| &*item.namespace).collect();
    assert_eq!(namespaces, ["shop", "shop"]);
}

#[test]
fn dotted_parameters_set_one_nested_message() {
    let mut builder = MessageBuilder::new(descriptors::descriptor::<v1::ListEventsRequest>());
    for (name, text) in [
        ("identifiers.type", "token"),
        ("identifiers.token", "1:0"),
        ("identifiers.type", "email"),
        ("page_size", "5"),
    ] {
        builder.set_field(name, text).expect(name);
    }
    let identifier =
        v1::Identifier { r#type: "email".to_owned(), form: Some(Known::Token("1:0".to_owned())) };
    let expected = v1::ListEventsRequest {
        identifiers: vec![identifier],
        page_size: 5,
        ..v1::ListEventsRequest::default()
    };
    assert_eq!(builder.into_message(), Ok(expected));
}

#[test]
fn parameter_is_parsed_by_field_type() {
    let read = |text: &str| {
        let mut builder =
            MessageBuilder::new(descriptors::descriptor::<v1::SetSchemaFloorRequest>());
        builder.set_field("dry_run", text).ok()?;
        let request: v1::SetSchemaFloorRequest = builder.into_message().ok()?;
        Some(request.dry_run)
    };
    assert_eq!(read("true"), Some(true));
    assert_eq!(read("on"), Some(true));
    assert_eq!(read("false"), Some(false));
    for bad in ["", "1", "TRUE", "null"] {
        assert_eq!(read(bad), None, "{bad}");
    }
    let mut builder = MessageBuilder::new(descriptors::descriptor::<v1::WatchRequest>());
    for bad in ["", "-1", "1.5", "x", "4294967296"] {
        let error = builder.set_field("schema_version", bad).expect_err(bad);
        assert!(error.to_string().ends_with("expected u32"), "{error}");
    }
}

#[test]
fn parse_errors_include_position_but_no_input() {
    for (text, expected) in [
        ("", "EOF while parsing a value at line 1 column 0"),
        ("{", "EOF while parsing an object at line 1 column 1"),
        ("{]", "key must be a string at line 1 column 2"),
        (r#"{"version":"ada"}"#, "invalid value, expected u32 at line 1 column 16"),
        (r#"{"version":-1}"#, "invalid value, expected u32 at line 1 column 13"),
        (r#"{"ada":1}"#, "unknown field, expected one of `purpose`, `version` at line 1 column 6"),
        (r#"{"purpose":"x"}"#, "missing field `version` at line 1 column 15"),
        (r#"{"version":1,"version":1}"#, "duplicate field `version` at line 1 column 22"),
        (r#"["ada"]"#, "invalid value, expected an object at line 1 column"),
        ("{} x", "missing field `version` at line 1 column 2"),
        (r#"{"version":1} x"#, "trailing characters at line 1 column 15"),
    ] {
        let message = error_message::<v1::SchemaFloor>(text);
        assert!(message.starts_with(expected), "{text}: {message}");
        assert!(!message.contains("ada"), "{message}");
    }
}

#[test]
fn value_of_wrong_type_is_rejected() {
    let good = json!({ "identifiers": [], "purpose": "sale" });
    let empty_list = json!([]);
    for (member, value, expected) in [
        ("purpose", json!(1), "a string"),
        ("purpose", json!(null), "a string"),
        ("purpose", empty_list.clone(), "a string"),
        ("schema_version", json!("1"), "u32"),
        ("schema_version", json!(1.0), "u32"),
        ("schema_version", json!(null), "u32"),
        ("schema_version", json!(1_u64 << 32), "u32"),
        ("min_revision", json!(-1), "u64"),
        ("min_revision", json!(1e30), "u64"),
        ("want_stamp", json!("true"), "a boolean"),
        ("want_stamp", json!(0), "a boolean"),
        ("identifiers", json!({}), "a sequence"),
        ("identifiers", json!("x"), "a sequence"),
        ("identifiers", json!(null), "a sequence"),
        ("identifiers", json!([null]), "an object"),
        ("identifiers", json!([empty_list]), "an object"),
    ] {
        let mut body = good.clone();
        body[member] = value;
        let message = error_message::<v1::CheckRequest>(&body.to_string());
        let expected = format!("invalid value, expected {expected} at line 1");
        assert!(message.starts_with(&expected), "{body}: {message}");
    }
}

#[test]
fn null_is_accepted_for_optional_fields() {
    let text = r#"{"identifiers":[],"preferences":{},"signal":null,"evidence":null,"region":null}"#;
    let empty = v1::SetPreferencesRequest::default();
    assert_eq!(read(text), Ok(empty));
    let floor = v1::SchemaFloor { version: 1, ..v1::SchemaFloor::default() };
    assert_eq!(read(r#"{"purpose":null,"version":1}"#), Ok(floor));
    let text = r#"{"stamp":"x","purpose":"sale","identifiers":null}"#;
    let request: v1::VerifyStampRequest = read(text).expect("valid request");
    assert_eq!(request.identifiers, []);
}

#[test]
fn identifier_requires_exactly_one_form() {
    for bad in [
        json!({ "type": "email" }),
        json!({ "type": "email", "value": null }),
        json!({ "type": "email", "value": "x", "token": "1:0" }),
        json!({ "type": "email", "sha256": "no digits" }),
    ] {
        let read = read::<v1::Identifier>(&bad.to_string());
        let error = read.expect_err("identifier should be rejected").to_string();
        assert!(error.contains("identifier"), "{bad}: {error}");
    }
}

#[test]
fn signal_is_parsed_only_from_lowercase_name() {
    let read = |signal: &str| {
        let text = json!({ "identifiers": [], "preferences": {}, "signal": signal });
        read::<v1::SetPreferencesRequest>(&text.to_string()).map(|request| request.signal())
    };
    for signal in (1..=6).map(|number| v1::Signal::try_from(number).expect("valid signal")) {
        let word = signal.as_str_name().trim_start_matches("SIGNAL_");
        assert_eq!(read(&word.to_lowercase()), Ok(signal));
        assert!(read(word).is_err(), "{word}");
    }
    assert!(read("unspecified").is_err());
}

#[test]
fn incomplete_or_malformed_timestamp_is_rejected() {
    let read = |time: &str| {
        let text = json!({
            "scope": { "namespace": "", "purposes": [], "services": [] },
            "reason": "",
            "expires_at": time
        });
        read::<v1::ProposeOverrideRequest>(&text.to_string())
    };
    let request = read("2023-11-15T00:13:20.123+02:00").expect("valid timestamp");
    let rendered = json::value(&request, JsonStyle::Rest);
    assert_eq!(rendered["expires_at"], "2023-11-14T22:13:20.123Z");
    for bad in [
        "",
        "2023-11-14",
        "2023-11-14T22:13:20",
        "2023-11-14 22:13:20Z",
        "2023-11-14T25:13:20Z",
        "2023-11-14T22:13:20+2",
        "22:13:20Z",
        "soon",
        "2023-11-1\u{e9}T22:13:20Z",
    ] {
        assert!(read(bad).is_err(), "{bad}");
    }
}

#[test]
fn required_body_fields_exist_in_messages() {
    for (message, _, required) in BODIES {
        let message = descriptors::pool().get_message_by_name(&format!("refrain.v1.{message}"));
        let message = message.expect("message should exist");
        let fields: Vec<_> = message.fields().collect();
        let members: Vec<_> = fields.iter().filter_map(super::body_fields::json_name).collect();
        for name in required.split_terminator(' ').filter(|name| *name != "*") {
            assert!(members.contains(&name), "{}: {name}", message.name());
        }
    }
}

/// Generates arbitrary JSON in which every string value is an email address.
fn arbitrary_json() -> impl Strategy<Value = Value> {
    let known = prop_oneof![
        Just("identifiers"),
        Just("type"),
        Just("value"),
        Just("preferences"),
        Just("signal"),
        Just("evidence"),
        Just("ada@example.com"),
    ];
    let leaf = prop_oneof![
        Just(json!(null)),
        Just(json!("ada@example.com")),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 24, 4, move |inner| {
        let object = prop::collection::btree_map(known.clone(), inner.clone(), 0..4);
        let object = object.prop_map(|members| {
            let members = members.into_iter();
            Value::Object(members.map(|(name, value)| (name.to_owned(), value)).collect())
        });
        prop_oneof![prop::collection::vec(inner, 0..4).prop_map(Value::from), object,]
    })
}

proptest! {
    #[test]
    fn errors_never_contain_identifiers(body in arbitrary_json()) {
        if let Err(failure) = read::<v1::SetPreferencesRequest>(&body.to_string()) {
            prop_assert!(!failure.to_string().contains("ada@"), "{failure}");
        }
    }

    #[test]
    fn arbitrary_strings_are_preserved(value in any::<String>(), purposes in any::<Vec<String>>()) {
        let text = json!({
            "identifiers": [{ "type": "email", "value": value }],
            "purposes": purposes
        });
        let expected = v1::CreateLinkRequest {
            identifiers: vec![email(&value)],
            purposes,
            ..v1::CreateLinkRequest::default()
        };
        prop_assert_eq!(read(&text.to_string()), Ok(expected));
    }
}
