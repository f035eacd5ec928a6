//! Selectors, which locate values in a message, and conditions on those values.

use std::fmt;

use percent_encoding::percent_decode_str;
use refrain_domain::IdentifierType;

use super::{broker::Message, found::Found, json_path};

/// Header names for a binary-mode `CloudEvent` in the NATS, Kafka and AMQP protocol bindings. Each
/// entry contains the prefix of the attribute headers and the full name of the header that carries
/// the stamp.
const BINDINGS: [(&str, &str); 4] = [
    ("ce-", "ce-refrainstamp"),
    ("ce_", "ce_refrainstamp"),
    ("cloudEvents_", "cloudEvents_refrainstamp"),
    ("cloudEvents:", "cloudEvents:refrainstamp"),
];

/// Location of a value in a message.
#[derive(Debug, Clone)]
pub enum Selector {
    Json(String),
    Header(String),
    CloudEvent(String),
    Key,
    /// A path into the message key, which is parsed as JSON. An empty path selects the whole key.
    JsonKey(String),
}

/// Matches the messages in which a selector finds exactly the given value.
#[derive(Debug, Clone)]
pub struct Condition {
    selector: Selector,
    value: String,
}

/// Parses `TYPE=SELECTOR`, such as `email=json:customer.email`.
pub fn parse_person(text: &str) -> Result<(IdentifierType, Selector), String> {
    let (kind, selector) =
        text.split_once('=').ok_or("expected TYPE=SELECTOR, such as email=json:customer.email")?;
    Ok((IdentifierType::parse(kind).map_err(|error| error.to_string())?, parse_selector(selector)?))
}

/// Parses `SELECTOR=VALUE`, such as `json:op=d`.
pub fn parse_condition(text: &str) -> Result<Condition, String> {
    let (selector, value) = text
        .split_once('=')
        .filter(|(selector, value)| {
            !selector.ends_with(['!', ' ']) && value.starts_with(|first| !"=~\"' ".contains(first))
        })
        .ok_or("expected SELECTOR=VALUE with an unquoted value, such as json:op=d")?;
    if value == "null" {
        return Err("a condition cannot match null; select a field that has a value".into());
    }
    Ok(Condition { selector: parse_selector(selector)?, value: value.to_owned() })
}

/// Parses `json:PATH`, `header:NAME`, `ce:ATTRIBUTE`, `ce:data.PATH`, `key`, `key:PATH` or `key:$`.
pub fn parse_selector(text: &str) -> Result<Selector, String> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let path = name.strip_prefix("$.").unwrap_or(name).replace("\\.", ".");
    let is_invalid = |field: &str| {
        field.is_empty() || field.starts_with(['/', '"', '\'']) || field.contains(['[', '*'])
    };
    match kind {
        "key" if name.is_empty() => Ok(Selector::Key),
        "key" if name == "$" => Ok(Selector::JsonKey(String::new())),
        "json" | "ce" | "key" if path.split('.').any(is_invalid) => Err(
            "a path must consist of field names separated by dots, such as json:to.email; arrays \
             need no index or wildcard, and names that contain dots need no quotes"
                .into(),
        ),
        "json" => Ok(Selector::Json(path)),
        "ce" => Ok(Selector::CloudEvent(path)),
        "header" if !name.is_empty() => Ok(Selector::Header(name.to_owned())),
        "key" => Ok(Selector::JsonKey(path)),
        _ => Err("expected one of json:PATH, header:NAME, ce:ATTRIBUTE, ce:data.PATH, key or \
             key:PATH"
            .into()),
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Json(path) => write!(f, "json:{path}"),
            Self::Header(name) => write!(f, "header:{name}"),
            Self::CloudEvent(path) => write!(f, "ce:{path}"),
            Self::Key => f.write_str("key"),
            Self::JsonKey(path) if path.is_empty() => f.write_str("key:$"),
            Self::JsonKey(path) => write!(f, "key:{path}"),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.selector, self.value)
    }
}

impl Condition {
    /// Returns `None` if the message lacks the field. A value in an array never matches, so that
    /// one delete cannot exempt a batch of events.
    pub(crate) fn matches(&self, message: &impl Message) -> Option<bool> {
        let found = self.selector.find(message);
        let is_usable = !(found.malformed || found.in_array || found.values.is_empty());
        is_usable.then(|| found.values.iter().all(|value| *value == self.value))
    }
}

impl Selector {
    pub(crate) fn find(&self, message: &impl Message) -> Found {
        let mut found = Found::default();
        match self {
            Self::Json(path) => json_path::find(message.body(), path, &mut found),
            Self::Header(name) => message.headers(|header, value| {
                if header.eq_ignore_ascii_case(name) {
                    found.push(value);
                }
            }),
            Self::Key | Self::JsonKey(_) if message.key().is_empty() => {}
            Self::Key => found.push(str::from_utf8(message.key()).ok()),
            Self::JsonKey(path) => json_path::find(message.key(), path, &mut found),
            Self::CloudEvent(path) => find_in_cloud_event(message, path, &mut found),
        }
        found
    }
}

/// Returns the matching entry of [`BINDINGS`] if the message is a binary-mode `CloudEvent`.
pub fn binding(message: &impl Message) -> Option<(&'static str, &'static str)> {
    let mut found = None;
    message.headers(|name, _| {
        let is_specversion = |(prefix, _): &(&str, &str)| {
            name.split_at_checked(prefix.len()).is_some_and(|(first, rest)| {
                first.eq_ignore_ascii_case(prefix) && rest.eq_ignore_ascii_case("specversion")
            })
        };
        found = found.or(BINDINGS.into_iter().find(is_specversion));
    });
    found
}

/// Finds the values at `path` in a `CloudEvent`. In structured mode, an attribute can appear both
/// in the body and in a header.
fn find_in_cloud_event(message: &impl Message, path: &str, found: &mut Found) {
    let (body, in_data) = (message.body(), json_path::strip_field(path, "data"));
    let has = |name| {
        let mut found = Found::default();
        json_path::find(body, name, &mut found);
        !found.values.is_empty()
    };
    if let Some((prefix, _)) = binding(message) {
        let attribute = format!("{prefix}{path}");
        message.headers(|name, value| match value {
            _ if in_data.is_some() || !name.eq_ignore_ascii_case(&attribute) => {}
            // Only the NATS binding percent-encodes attribute values.
            Some(value) if prefix == "ce-" => {
                found.push(percent_decode_str(value).decode_utf8().ok().as_deref());
            }
            _ => found.push(value),
        });
        // In binary mode, the body is the event's `data`.
        if !has("specversion") {
            if let Some(path) = in_data {
                json_path::find(body, path, found);
            }
            return;
        }
    }
    found.malformed |= in_data.is_some() && has("data_base64");
    json_path::find(body, path, found);
}
