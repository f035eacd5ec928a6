//! Extracts the identifiers and ordering keys from a message.

use std::{
    collections::{HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher as _},
};

use refrain_base::limits;
use refrain_client::identifier;
use refrain_domain::{IdentifierType, normalize, spellings};
use refrain_proto::v1::Identifier;

use super::{
    broker::Message,
    selector::{Condition, Selector},
};

pub const UNREADABLE: &str = "MESSAGE_UNREADABLE";
const PERSON_MISSING: &str = "PERSON_MISSING";

/// Maximum number of identifiers in an unreadable message that are searched for an opt-out.
const MAX_SEARCHED_IDENTIFIERS: usize = 10_000;

/// Selectors for the identifiers and the ordering key in a message.
#[derive(Debug)]
pub struct IdentifierExtractor {
    pub selectors: Vec<(IdentifierType, Selector)>,
    /// Selector for an additional ordering key. Messages with the same value for this key are kept
    /// in order.
    pub order_by: Option<Selector>,
    /// A message that matches any of these conditions is forwarded without a check.
    pub pass_through: Vec<Condition>,
}

/// Identifiers and ordering keys extracted from one message.
#[derive(Debug, Default)]
pub struct Extracted {
    pub identifiers: Vec<Identifier>,
    /// Distinct hashes of the ordering keys. A hash collision only reduces concurrency.
    pub keys: Vec<u64>,
    /// Whether a key is a Kafka key or an `--order-by` value, and not only an identifier.
    pub has_row_key: bool,
    pub bypass: Option<Bypass>,
    /// The reason code if the message is unreadable. `identifiers` is then possibly incomplete.
    pub problem: Option<&'static str>,
    /// One result for each of [`IdentifierExtractor::selector_names`].
    pub matches: Vec<Match>,
    /// The result of [`Condition::matches`] for each condition.
    pub conditions: Vec<Option<bool>>,
}

/// The reason to forward a message without a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bypass {
    /// The record must also be deleted from a compacted destination topic.
    Tombstone,
    /// The message matches the condition at this position.
    Condition(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
    Missing,
    Found,
    Malformed,
}

impl IdentifierExtractor {
    pub(crate) fn selector_names(&self) -> impl Iterator<Item = String> {
        let people = self.selectors.iter();
        people
            .map(|(kind, selector)| format!("{}={selector}", kind.as_str()))
            .chain(self.order_by.iter().map(ToString::to_string))
    }

    pub(crate) fn extract<M: Message>(&self, message: &M) -> Extracted {
        let mut extracted = self.people(message);
        let people = extracted.keys.len();
        if M::ORDERED_BY_KEY && !message.key().is_empty() {
            extracted.keys.push(hash(message.key()));
        }
        if let Some(selector) = self.order_by.as_ref().filter(|_| !message.is_tombstone()) {
            let found = selector.find(message);
            extracted.keys.extend(found.values.iter().map(hash));
            extracted.matches.push(if found.malformed {
                // The unreadable values may be equal.
                extracted.keys.push(0);
                Match::Malformed
            } else if found.values.is_empty() {
                Match::Missing
            } else {
                Match::Found
            });
        }
        let conditions = self.pass_through.iter();
        extracted.conditions = conditions.map(|one| one.matches(message)).collect();
        let condition = extracted.conditions.iter().position(|result| *result == Some(true));
        let tombstone = message.is_tombstone().then_some(Bypass::Tombstone);
        extracted.bypass = tombstone.or(condition.map(Bypass::Condition));
        extracted.has_row_key = extracted.keys.len() > people;
        extracted.keys.sort_unstable();
        extracted.keys.dedup();
        extracted
    }

    /// Returns the routing key, unless it may contain an identifier.
    pub(crate) fn loggable_key<'a>(&self, message: &'a impl Message) -> Option<&'a str> {
        let key = message.routing_key()?;
        let mut values =
            self.selectors.iter().flat_map(|(_, selector)| selector.find(message).values);
        let lowercase = key.to_lowercase();
        values
            .all(|value| value.is_empty() || !lowercase.contains(&value.to_lowercase()))
            .then_some(key)
    }

    fn people(&self, message: &impl Message) -> Extracted {
        let (mut extracted, mut seen) = (Extracted::default(), HashSet::new());
        // Each array element may be about another person, so it needs an identifier of its own.
        // Any selector can provide it.
        let mut identified: HashMap<(bool, u64), bool> = HashMap::new();
        for (kind, selector) in &self.selectors {
            let found = selector.find(message);
            let in_body = matches!(selector, Selector::Json(_) | Selector::CloudEvent(_));
            for element in &found.elements {
                *identified.entry((in_body, element.location)).or_default() |= element.has_value;
            }
            let mut result = if found.malformed || found.has_boolean {
                Match::Malformed
            } else {
                Match::Missing
            };
            for value in found.values.into_iter().filter(|value| !value.trim().is_empty()) {
                if !in_body && is_serialized(&value) {
                    result = Match::Malformed;
                    continue;
                }
                result = result.max(Match::Found);
                if value.len() > limits::MAX_IDENTIFIER_BYTES {
                    extracted.problem = Some("IDENTIFIER_INVALID");
                    continue;
                }
                // A node rejects a request that repeats a primary token, so deduplicate by that
                // token's source. `normalize` would also drop another spelling of a UUID, which can
                // have an opt-out of its own. Pass an invalid value on unchanged, because the node
                // may accept it, for example by applying a default country to a phone number.
                let primary = spellings(kind, &value, None).map(|all| all.value);
                let primary = primary.as_deref().unwrap_or(&value);
                if seen.len() < MAX_SEARCHED_IDENTIFIERS && seen.insert((kind, primary.clone())) {
                    let normalized = normalize(kind, primary, None);
                    extracted.keys.push(hash((kind, normalized.as_deref().unwrap_or(primary))));
                    extracted.identifiers.push(identifier::value(kind.as_str(), value));
                }
            }
            extracted.matches.push(result);
        }
        if seen.is_empty() || identified.values().any(|has_value| !has_value) {
            extracted.problem = extracted.problem.or(Some(PERSON_MISSING));
        }
        extracted.problem = match seen.len() {
            _ if extracted.matches.contains(&Match::Malformed) => Some(UNREADABLE),
            0..=limits::MAX_IDENTIFIERS => extracted.problem,
            _ => Some("TOO_MANY_IDENTIFIERS"),
        };
        extracted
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
            .is_some_and(|guid| guid.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-'));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        found::MAX_ELEMENTS,
        selector::{parse_condition, parse_person, parse_selector},
    };

    fn extractor(person: &str) -> IdentifierExtractor {
        IdentifierExtractor {
            selectors: vec![parse_person(person).unwrap()],
            order_by: None,
            pass_through: Vec::new(),
        }
    }

    fn accounts(selector: &str, message: &impl Message) -> Result<Vec<Identifier>, &'static str> {
        let extracted = extractor(&format!("account={selector}")).extract(message);
        extracted.problem.map_or(Ok(extracted.identifiers), Err)
    }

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
        accounts(selector, &(body, headers))
    }

    #[test]
    fn selectors_find_every_value_consumers_might_read() {
        let binary =
            [("Ce-Specversion", "1.0"), ("ce-subject", "a%20b"), ("X-Id", "1"), ("x-id", "2")];
        for (selector, body, headers, expected) in [
            (
                "json:to.id",
                r#"{"to":[{"id":1},{"id":["2"," 1"]}],"id":3}"#,
                &[][..],
                &["1", "2"][..],
            ),
            ("json:$.id", "\u{feff}{\"id\":1,\"ID\":2,\"\\u0069d\":3}", &[], &["1", "2", "3"]),
            ("header:x-id", "no JSON", &binary, &["1", "2"]),
            ("key", "", &[], &["7"]),
            ("json:id", "\0\0\0\0*{\"id\":1}", &[], &["1"]),
            (
                "json:a.b.c",
                r#"{"a.b":{"c":1},"a":{"b.c":2,"b":{"c":3}},"a.":{"c":4}}"#,
                &[],
                &["1", "2", "3"],
            ),
            (r"json:user\.id", r#"{"user":"ada","user.id":1}"#, &[], &["1"]),
            ("ce:subject", r#"{"subject":"other"}"#, &binary, &["a b"]),
            ("ce:subject", r#"{"subject":"a"}"#, &[], &["a"]),
            ("ce:data.id", r#"{"id":1,"data":{"id":2}}"#, &binary, &["1"]),
            ("ce:data.id", r#"{"id":1,"data":{"id":2}}"#, &[], &["2"]),
            ("ce:data.id", r#"{"specversion":"1.0","id":"1","data":{"id":2}}"#, &binary, &["2"]),
        ] {
            let expected = expected.iter().map(|value| identifier::value("account", *value));
            assert_eq!(
                extract_from_message(selector, body, headers),
                Ok(expected.collect()),
                "{selector} in {body}"
            );
        }
    }

    fn extract_recipients(body: &str) -> Extracted {
        let mut extractor = extractor("email=json:to.email");
        let others = ["phone=json:to.phone", "email=json:cc.email", "account=json:id"];
        extractor.selectors.extend(others.map(|text| parse_person(text).unwrap()));
        extractor.extract(&(body, &[][..]))
    }

    #[test]
    fn array_element_without_identifier_is_rejected() {
        for body in [
            r#"{"to":[{"email":"a"},{"name":"Bob"}]}"#,
            r#"{"to":[{},{"email":"a","phone":"1"}]}"#,
            r#"{"to":[{"email":"a"},{"email":null,"phone":" "}]}"#,
            r#"{"to":[{"email":"a"},{"email":[]}]}"#,
            r#"{"to":[{"email":"a"},null]}"#,
            r#"{"to":[{"email":"a"},[]]}"#,
            r#"{"to":[[{"email":"a"},{}]]}"#,
            r#"{"to":{"email":["a",""]}}"#,
            r#"{"to":[{"email":"a"}],"cc":[{}]}"#,
            r#"{"to":[{"email":"a"}],"to":[{}]}"#,
            r#"{"to":{"email":"a"},"id":1,"cc":[{}]}"#,
            r#"[{"to":[{"email":"a"}]},{"to":[]}]"#,
            r#"[{"to":[{"email":"a"}]},{"id":1,"to":[{}]}]"#,
        ] {
            let extracted = extract_recipients(body);
            assert_eq!(extracted.problem, Some(PERSON_MISSING), "{body}");
            // The other identifiers are still searched for an opt-out.
            assert!(extracted.identifiers.contains(&identifier::value("email", "a")), "{body}");
        }
        assert_eq!(extract_recipients(r#"{"to":[]}"#).problem, Some(PERSON_MISSING));
        assert_eq!(extract_recipients(r#"{"to":[{"email":"a"},"b"]}"#).problem, Some(UNREADABLE));
    }

    #[test]
    fn array_element_needs_only_one_selector() {
        for body in [
            r#"{"to":[{"email":"a"},{"phone":"1","email":null}]}"#,
            r#"{"to":[{"email":"a"},{"email":"a","phone":[]}]}"#,
            r#"{"to":[[{"email":"a"}],[{"phone":"1"}]]}"#,
            r#"{"to":[{"email":"a","tags":[null]}],"items":[{}]}"#,
            r#"{"id":1,"to":[],"cc":null}"#,
            r#"[{"id":1},{"cc":[{"email":"a"}]}]"#,
        ] {
            assert_eq!(extract_recipients(body).problem, None, "{body}");
        }
    }

    #[test]
    fn array_elements_are_limited() {
        for (count, problem) in [(MAX_ELEMENTS, None), (MAX_ELEMENTS + 1, Some(UNREADABLE))] {
            let body = format!(r#"{{"id":{:?}}}"#, vec![1; count]);
            assert_eq!(extract_from_message("json:id", &body, &[]).err(), problem);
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
            let extractor = extractor(&format!("{kind}=json:id"));
            let body = format!(r#"{{"id":["{first}","{second}"," {first}"]}}"#);
            let extracted = extractor.extract(&(&*body, &[][..]));
            let expected = [first, second].map(|value| identifier::value(kind, value));
            assert_eq!(extracted.identifiers, expected);
            assert_eq!(extracted.keys.len(), 1);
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
        accounts(selector, &Keyed(key))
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
            ("key:id", "\0\0\0\0\x01{\"id\":4711}", Ok("4711")),
            // The integer 25 in Avro.
            ("key:$", "\0\0\0\0\x012", Err(UNREADABLE)),
        ] {
            let expected = expected.map(|value| vec![identifier::value("account", value)]);
            assert_eq!(extract_from_key(selector, key), expected, "{selector} in {key}");
        }
        assert!(parse_selector("key:ids[0]").is_err());
    }

    #[test]
    fn unreadable_message_keeps_its_valid_identifiers() {
        let long = format!(r#"{{"id":["{}",99]}}"#, "x".repeat(5_000));
        let many = format!(r#"{{"id":{:?}}}"#, (0..100).collect::<Vec<_>>());
        for body in [
            r#"{"id":[{"n":2},false,1.5,99]}"#,
            r#"["text",{"id":99}]"#,
            r#"{"id":99,"text":"trunc"#,
            r#"{"id":1} {"id":99}"#,
            r#"{"id":99.0}"#,
            r#"{"score": NaN, "id": 99}"#,
            &long,
            &many,
        ] {
            let extracted = extractor("account=json:id").extract(&(body, &[][..]));
            assert!(extracted.problem.is_some(), "{body}");
            assert!(extracted.identifiers.contains(&identifier::value("account", "99")), "{body}");
        }
    }

    #[test]
    fn identifier_is_not_a_row_key() {
        let mut extractor = extractor("account=json:customer");
        extractor.pass_through = vec![parse_condition("json:op=d").unwrap()];
        let delete = (r#"{"op":"d","customer":0,"id":7}"#, &[][..]);
        assert!(!extractor.extract(&delete).has_row_key);
        extractor.order_by = Some(parse_selector("json:id").unwrap());
        assert!(extractor.extract(&delete).has_row_key);
    }

    #[test]
    fn condition_matches_only_an_unambiguous_value() {
        let mut extractor = extractor("account=json:id");
        extractor.pass_through =
            ["json:op=d", "json:__deleted=true"].map(|text| parse_condition(text).unwrap()).into();
        for (body, condition) in [
            (r#"{"op":"d","id":{}}"#, Some(0)),
            (r#"{"__deleted":true}"#, Some(1)),
            (r#"{"__deleted":"true"}"#, Some(1)),
            (r#"{"op":"D"}"#, None),
            (r#"{"op":null}"#, None),
            (r#"{"op":"d","OP":"u"}"#, None),
            (r#"[{"op":"d"},{"id":1}]"#, None),
            (r#"{"op":"d"} {"id":1}"#, None),
        ] {
            assert_eq!(
                extractor.extract(&(body, &[][..])).bypass,
                condition.map(Bypass::Condition),
                "{body}"
            );
        }
        for text in [
            "json:op",
            "json:op=",
            "json:op==d",
            "json:op!=d",
            "json:op='d'",
            "json:after=null",
            "op=d",
        ] {
            assert!(parse_condition(text).is_err(), "{text}");
        }
    }

    #[test]
    fn malformed_or_ambiguous_body_is_rejected() {
        let (deep, many) =
            ("[".repeat(100_000), format!(r#"{{"id":{:?}}}"#, (0..17).collect::<Vec<_>>()));
        for (body, reason) in [
            (r#"{"id":1}{"id":2}"#, UNREADABLE),
            (r#"{"id":7.0}"#, UNREADABLE),
            (r#"{"id":true}"#, UNREADABLE),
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
        assert_eq!(extract_from_message("ce:data.id", encoded, &[]), Err(UNREADABLE));
    }
}
