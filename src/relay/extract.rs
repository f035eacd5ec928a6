//! Extracts the identifiers and ordering keys from a message.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use percent_encoding::percent_decode_str;
use refrain_base::limits;
use refrain_client::identifier;
use refrain_domain::{IdentifierType, normalize, spellings};
use refrain_proto::v1::Identifier;

use super::{broker::Message, json_path};

const UNREADABLE: &str = "MESSAGE_UNREADABLE";

/// Header names for a binary-mode `CloudEvent` in the NATS, Kafka and AMQP protocol bindings. Each
/// entry contains the prefix of the attribute headers and the full name of the header that carries
/// the stamp.
const BINDINGS: [(&str, &str); 4] = [
    ("ce-", "ce-refrainstamp"),
    ("ce_", "ce_refrainstamp"),
    ("cloudEvents_", "cloudEvents_refrainstamp"),
    ("cloudEvents:", "cloudEvents:refrainstamp"),
];

/// Selectors for the identifiers and the ordering key in a message.
#[derive(Debug)]
pub struct IdentifierExtractor {
    pub selectors: Vec<(IdentifierType, Selector)>,
    /// Selector for an additional ordering key. Messages with the same value for this key are kept
    /// in order.
    pub order_by: Option<Selector>,
}

/// Location of a value in a message.
#[derive(Debug, Clone)]
pub enum Selector {
    Json(Vec<String>),
    Header(String),
    CloudEvent(Vec<String>),
    Key,
    /// A path into the message key, which is parsed as JSON. An empty path selects the whole key.
    JsonKey(Vec<String>),
}

/// Identifiers and ordering keys extracted from one message.
#[derive(Debug)]
pub struct ExtractedIds {
    pub identifiers: Vec<Identifier>,
    /// Hashes of the ordering keys. A hash collision only reduces concurrency.
    pub keys: Vec<u64>,
    /// Whether the message is a tombstone (a deletion marker for its key). A tombstone has no
    /// identifiers and is not checked.
    pub tombstone: bool,
}

/// Parses `TYPE=SELECTOR`, such as `email=json:customer.email`.
pub fn parse_person(text: &str) -> Result<(IdentifierType, Selector), String> {
    let (kind, selector) = text
        .split_once('=')
        .ok_or("expected TYPE=SELECTOR, such as email=json:customer.email")?;
    Ok((
        IdentifierType::parse(kind).map_err(|error| error.to_string())?,
        parse_selector(selector)?,
    ))
}

/// Parses `json:PATH`, `header:NAME`, `ce:ATTRIBUTE`, `ce:data.PATH`, `key`, `key:PATH` or `key:$`.
pub fn parse_selector(text: &str) -> Result<Selector, String> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let path: Vec<String> = name
        .strip_prefix("$.")
        .unwrap_or(name)
        .split('.')
        .map(str::to_owned)
        .collect();
    match kind {
        "key" if name.is_empty() => Ok(Selector::Key),
        "key" if name == "$" => Ok(Selector::JsonKey(Vec::new())),
        "json" | "ce" | "key"
            if path.iter().any(|segment| {
                segment.is_empty() || segment.starts_with('/') || segment.contains(['[', '*'])
            }) =>
        {
            Err(
                "a path must consist of field names separated by dots, such as json:to.email; \
                 arrays are traversed automatically and need no index or wildcard"
                    .into(),
            )
        }
        "json" => Ok(Selector::Json(path)),
        "ce" => Ok(Selector::CloudEvent(path)),
        "header" if !name.is_empty() => Ok(Selector::Header(name.to_owned())),
        "key" => Ok(Selector::JsonKey(path)),
        _ => Err(
            "expected one of json:PATH, header:NAME, ce:ATTRIBUTE, ce:data.PATH, key or \
             key:PATH"
                .into(),
        ),
    }
}

impl IdentifierExtractor {
    /// Extracts the identifiers and ordering keys from `message`. On failure, returns the reason
    /// code to attach to the message when it is dead-lettered.
    pub(crate) fn extract<M: Message>(&self, message: &M) -> Result<ExtractedIds, &'static str> {
        if message.is_tombstone() {
            return Ok(ExtractedIds {
                identifiers: Vec::new(),
                keys: vec![hash(message.key())],
                tombstone: true,
            });
        }
        let (mut identifiers, mut seen) = (Vec::new(), Vec::new());
        for (kind, selector) in &self.selectors {
            for value in selector.values(message).ok_or(UNREADABLE)? {
                if matches!(
                    selector,
                    Selector::Key | Selector::JsonKey(_) | Selector::Header(_)
                ) && is_serialized(&value)
                {
                    return Err(UNREADABLE);
                }
                if value.len() > limits::MAX_IDENTIFIER_BYTES {
                    return Err("IDENTIFIER_INVALID");
                }
                // A node rejects a request that repeats a primary token, so deduplicate by that
                // token's source. `normalize` would also drop another spelling of a UUID, which can
                // have an opt-out of its own. Pass an invalid value on unchanged, because the node
                // may accept it, for example by applying a default country to a phone number.
                let primary = spellings(kind, &value, None).map(|all| all.value);
                let primary = (kind, primary.as_deref().unwrap_or(&value).clone());
                if !value.trim().is_empty() && !seen.contains(&primary) {
                    seen.push(primary);
                    identifiers.push(identifier::value(kind.as_str(), value));
                }
                if seen.len() > limits::MAX_IDENTIFIERS {
                    return Err("TOO_MANY_IDENTIFIERS");
                }
            }
        }
        if identifiers.is_empty() {
            return Err("PERSON_MISSING");
        }
        let key = |(kind, value): &(&IdentifierType, String)| {
            hash((
                kind,
                normalize(kind, value, None).as_deref().unwrap_or(value),
            ))
        };
        let mut keys: Vec<u64> = seen.iter().map(key).collect();
        keys.extend((M::ORDERED_BY_KEY && !message.key().is_empty()).then(|| hash(message.key())));
        keys.extend(
            self.order_by
                .as_ref()
                .map(|selector| hash(selector.values(message))),
        );
        Ok(ExtractedIds {
            identifiers,
            keys,
            tombstone: false,
        })
    }
}

/// Returns whether the value of a message key or message header looks like serialized data, such as
/// `{"id":1}`, rather than a plain identifier. Serialized data must not be treated as an
/// identifier. It would never match an opt-out, so the message would always be allowed.
fn is_serialized(value: &str) -> bool {
    // Trim only the end, because leading whitespace may be a tag or length byte of a binary
    // encoding.
    let binary = value.trim_end().contains(char::is_control);
    let text = value.trim_start_matches('\u{feff}').trim();
    let braced_guid = text.len() == 38
        && text
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'))
            .is_some_and(|guid| {
                guid.bytes()
                    .all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
            });
    let structured = match text.as_bytes() {
        // Matches JSON, Kafka Connect's `Struct{id=1}`, quoted strings and tuples.
        [b'{' | b'[', ..]
        | [.., b'}' | b'"']
        | [b'\'', .., b'\'']
        | [b'b', b'\'', .., b'\'']
        | [b'(', .., b')'] => true,
        // Matches printed objects such as `Key(id=1)`, `Key[id=1]` and `ObjectId("1")`.
        [.., b')' | b']'] => text.contains(['=', '"', '\'']),
        // Matches XML.
        [b'<', .., b'>'] => text.contains("</") || text.ends_with("/>"),
        _ => false,
    };
    binary || (structured && !braced_guid)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the matching entry of [`BINDINGS`] if the message is a binary-mode `CloudEvent`.
pub fn binding(message: &impl Message) -> Option<(&'static str, &'static str)> {
    let mut found = None;
    message.headers(|name, _| {
        let is_specversion = |(prefix, _): &(&str, &str)| {
            name.split_at_checked(prefix.len())
                .is_some_and(|(first, rest)| {
                    first.eq_ignore_ascii_case(prefix) && rest.eq_ignore_ascii_case("specversion")
                })
        };
        found = found.or(BINDINGS.into_iter().find(is_specversion));
    });
    found
}

impl Selector {
    /// Returns the selected values, or `None` if that part of the message is unreadable.
    fn values(&self, message: &impl Message) -> Option<Vec<String>> {
        let mut found = Vec::new();
        match self {
            Self::Json(path) => json_path::find(message.body(), path, &mut found)?,
            Self::Header(name) => found = header(message, name)?,
            Self::Key => found.push(str::from_utf8(message.key()).ok()?.to_owned()),
            // A missing message key is not an error. It just yields no values.
            Self::JsonKey(_) if message.key().is_empty() => {}
            Self::JsonKey(path) => json_path::find(message.key(), path, &mut found)?,
            Self::CloudEvent(path) => found = cloud_event_values(message, path)?,
        }
        Some(found)
    }
}

/// Returns the values at `path` in a `CloudEvent`. In structured mode, an attribute can appear both
/// in the body and in a header. Both values are then returned.
fn cloud_event_values(message: &impl Message, path: &[String]) -> Option<Vec<String>> {
    let (body, mut found) = (message.body(), Vec::new());
    let in_data = path.split_first().filter(|(first, _)| *first == "data");
    let has = |name: &str| {
        let mut found = Vec::new();
        json_path::find(body, &[name.to_owned()], &mut found).is_some() && !found.is_empty()
    };
    if let Some((prefix, _)) = binding(message) {
        if in_data.is_none() {
            found = attribute(message, prefix, &path.join("."))?;
        }
        // In binary mode, the body is the event's `data`.
        if !has("specversion") {
            in_data.map_or(Some(()), |(_, path)| {
                json_path::find(body, path, &mut found)
            })?;
            return Some(found);
        }
    }
    if in_data.is_some() && has("data_base64") {
        return None;
    }
    json_path::find(body, path, &mut found)?;
    Some(found)
}

/// Reads a `CloudEvent` attribute from the message headers.
fn attribute(message: &impl Message, prefix: &str, name: &str) -> Option<Vec<String>> {
    let values = header(message, &format!("{prefix}{name}"))?;
    // Only the NATS binding (`ce-`) percent-encodes attribute values.
    if prefix != "ce-" {
        return Some(values);
    }
    let decoded = |value: &String| Some(percent_decode_str(value).decode_utf8().ok()?.into_owned());
    values.iter().map(decoded).collect()
}

fn header(message: &impl Message, header_name: &str) -> Option<Vec<String>> {
    let mut found = Vec::new();
    message.headers(|name, value| {
        if name.eq_ignore_ascii_case(header_name) {
            found.push(value.map(str::to_owned));
        }
    });
    found.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Message for (&str, &[(&str, &str)]) {
        fn body(&self) -> &[u8] {
            self.0.as_bytes()
        }

        fn key(&self) -> &[u8] {
            b"7"
        }

        fn headers(&self, mut visit: impl FnMut(&str, Option<&str>)) {
            for (name, value) in self.1 {
                visit(name, Some(value));
            }
        }
    }

    fn extract_from_message(
        selector: &str,
        body: &str,
        headers: &[(&str, &str)],
    ) -> Result<Vec<Identifier>, &'static str> {
        let extractor = IdentifierExtractor {
            selectors: vec![parse_person(&format!("account={selector}")).unwrap()],
            order_by: None,
        };
        extractor
            .extract(&(body, headers))
            .map(|extracted| extracted.identifiers)
    }

    #[test]
    fn selectors_find_every_value_consumers_might_read() {
        let binary = [
            ("Ce-Specversion", "1.0"),
            ("ce-subject", "a%20b"),
            ("X-Id", "1"),
            ("x-id", "2"),
        ];
        for (selector, body, headers, expected) in [
            (
                "json:to.id",
                r#"{"to":[{"id":1},{"id":["2"," 1"]},{"id":null}],"id":3}"#,
                &[][..],
                &["1", "2"][..],
            ),
            (
                "json:$.id",
                "\u{feff}{\"id\":1,\"ID\":2,\"\\u0069d\":3}",
                &[],
                &["1", "2", "3"],
            ),
            ("header:x-id", "no JSON", &binary, &["1", "2"]),
            ("key", "", &[], &["7"]),
            ("ce:subject", r#"{"subject":"other"}"#, &binary, &["a b"]),
            ("ce:subject", r#"{"subject":"a"}"#, &[], &["a"]),
            ("ce:data.id", r#"{"id":1,"data":{"id":2}}"#, &binary, &["1"]),
            ("ce:data.id", r#"{"id":1,"data":{"id":2}}"#, &[], &["2"]),
            (
                "ce:data.id",
                r#"{"specversion":"1.0","id":"1","data":{"id":2}}"#,
                &binary,
                &["2"],
            ),
        ] {
            let expected = expected
                .iter()
                .map(|value| identifier::value("account", *value));
            assert_eq!(
                extract_from_message(selector, body, headers),
                Ok(expected.collect()),
                "{selector} in {body}"
            );
        }
    }

    #[test]
    fn spellings_are_all_checked_and_share_an_ordering_key() {
        for (kind, first, second) in [
            (
                "account",
                "0b0e4a52-6f0c-4c57-9d1e-3a5a8f1c2d47",
                "0B0E4A52-6f0c-4c57-9d1e-3a5a8f1c2d47",
            ),
            ("email", "o'neil@example.com", "o\u{2bc}neil@example.com"),
        ] {
            let extractor = IdentifierExtractor {
                selectors: vec![parse_person(&format!("{kind}=json:id")).unwrap()],
                order_by: None,
            };
            let body = format!(r#"{{"id":["{first}","{second}"," {first}"]}}"#);
            let extracted = extractor.extract(&(&*body, &[][..])).unwrap();
            let expected = [first, second].map(|value| identifier::value(kind, value));
            assert_eq!(extracted.identifiers, expected);
            assert_eq!(extracted.keys[0], extracted.keys[1]);
        }
    }

    struct Keyed<'a>(&'a str);

    impl Message for Keyed<'_> {
        fn body(&self) -> &[u8] {
            b"{}"
        }

        fn key(&self) -> &[u8] {
            self.0.as_bytes()
        }

        fn headers(&self, _: impl FnMut(&str, Option<&str>)) {}
    }

    fn extract_from_key(selector: &str, key: &str) -> Result<Vec<Identifier>, &'static str> {
        let extractor = IdentifierExtractor {
            selectors: vec![parse_person(&format!("account={selector}")).unwrap()],
            order_by: None,
        };
        extractor
            .extract(&Keyed(key))
            .map(|extracted| extracted.identifiers)
    }

    #[test]
    fn serialized_key_or_header_is_unreadable() {
        for value in [
            r#""4711""#,
            "\u{feff} {\"id\":4711}\n",
            r#"{"id":47"#,
            "[4711]",
            "{4711}",
            "Struct{id=4711}",
            "Key(id=4711)",
            "Key[id=4711]",
            r#"ObjectId("4711")"#,
            "(4711,)",
            "'4711'",
            "b'4711'",
            "<id>4711</id>",
            "\0\0\0\0\x01\x084711",
            "\n$0b0e4a52-6f0c-4c57-9d1e-3a5a8f1c2d47",
        ] {
            assert_eq!(extract_from_key("key", value), Err(UNREADABLE), "{value:?}");
            let in_header = extract_from_message("header:id", "", &[("id", value)]);
            assert_eq!(in_header, Err(UNREADABLE), "{value:?}");
        }
    }

    #[test]
    fn plain_key_is_used_literally() {
        for key in [
            "4711",
            "4711\n",
            "auth0|4711",
            "NDcxMQ==",
            "Acme (EU)",
            "(555) 010-4711",
            r#""Ada L." <ada@example.com>"#,
            "{0B0E4A52-6F0C-4C57-9D1E-3A5A8F1C2D47}",
        ] {
            let literal = vec![identifier::value("account", key)];
            assert_eq!(extract_from_key("key", key), Ok(literal));
        }
    }

    #[test]
    fn json_key_is_read_by_path() {
        let envelope = r#"{"schema":{"type":"int32"},"payload":4711}"#;
        for (selector, key, expected) in [
            ("key:$", r#""4711""#, Ok("4711")),
            ("key:$", "4711", Ok("4711")),
            ("key:$.id", r#"{"id":4711}"#, Ok("4711")),
            ("key:payload", envelope, Ok("4711")),
            ("key:id", envelope, Err("PERSON_MISSING")),
            ("key:id", "", Err("PERSON_MISSING")),
            ("key:$", envelope, Err(UNREADABLE)),
            ("key:$", r#""{\"id\":4711}""#, Err(UNREADABLE)),
            ("key:id", "\0\0\0\0\x01{\"id\":4711}", Err(UNREADABLE)),
        ] {
            let expected = expected.map(|value| vec![identifier::value("account", value)]);
            assert_eq!(
                extract_from_key(selector, key),
                expected,
                "{selector} in {key}"
            );
        }
        assert!(parse_selector("key:ids[0]").is_err());
    }

    #[test]
    fn malformed_or_ambiguous_body_is_rejected() {
        let (deep, many) = (
            "[".repeat(100_000),
            format!(r#"{{"id":{:?}}}"#, (0..17).collect::<Vec<_>>()),
        );
        for (body, reason) in [
            (r#"{"id":1}{"id":2}"#, UNREADABLE),
            (r#"{"id":7.0}"#, UNREADABLE),
            (r#"{"id":[1,{"n":2}]}"#, UNREADABLE),
            (r#"[{"id":1},"2"]"#, UNREADABLE),
            (&deep, UNREADABLE),
            ("", UNREADABLE),
            (r#"{"id":" "}"#, "PERSON_MISSING"),
            (&many, "TOO_MANY_IDENTIFIERS"),
        ] {
            assert_eq!(extract_from_message("json:id", body, &[]), Err(reason));
        }
        let encoded = r#"{"specversion":"1.0","data_base64":"eyJpZCI6Mn0="}"#;
        assert_eq!(
            extract_from_message("ce:data.id", encoded, &[]),
            Err(UNREADABLE)
        );
    }
}
