//! Streaming search for the values at a path in a JSON document.
//!
//! JSON parsers disagree on which of two duplicate keys wins, and Go's parser matches keys
//! case-insensitively. To find every value that a consumer might see, this search ignores case and
//! collects all matches. A dot in the path matches both a nested object and a dot in a field name.

use std::{
    fmt,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::found::Found;

/// Adds the values at `path` to `found`. The search continues past a value of the wrong type, and
/// keeps the values that precede a syntax error.
pub fn find(body: &[u8], path: &str, found: &mut Found) {
    let body = strip_prefix(body);
    if search(body, path, found).is_err() {
        found.malformed = true;
        // Python writes non-finite numbers as bare words. An opt-out may follow one.
        let repaired = String::from_utf8_lossy(body)
            .replace(": NaN", ":0")
            .replace(":NaN", ":0")
            .replace("Infinity", "0");
        search(repaired.as_bytes(), path, found).ok();
    }
}

fn search(body: &[u8], path: &str, found: &mut Found) -> serde_json::Result<()> {
    let mut json = serde_json::Deserializer::from_slice(body);
    loop {
        found.malformed |= Search { path, location: 0, found }.deserialize(&mut json)?;
        if json.end().is_ok() {
            return Ok(());
        }
        found.malformed = true;
    }
}

/// Removes a byte order mark or a Schema Registry header (a zero byte and a schema ID).
fn strip_prefix(body: &[u8]) -> &[u8] {
    match body {
        // A bare number is not accepted, because Avro encodes some integers as other ASCII digits.
        [0, _, _, _, _, b'{' | b'[' | b'"', ..] => &body[5..],
        _ => body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body),
    }
}

/// Returns the location of the field or element at `index` in the value at `parent`. Fields are
/// numbered because their names can repeat.
fn child_location(parent: u64, index: usize) -> u64 {
    let mut hasher = DefaultHasher::new();
    (parent, index).hash(&mut hasher);
    hasher.finish()
}

struct Search<'a> {
    path: &'a str,
    /// Hash of the current value's position in the document.
    location: u64,
    found: &'a mut Found,
}

impl<'de> DeserializeSeed<'de> for Search<'_> {
    /// Whether the search met a scalar before the end of the path. That may be JSON in a string,
    /// which could hide an identifier.
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<bool, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an identifier")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_str<E>(self, text: &str) -> Result<bool, E> {
        if self.path.is_empty() {
            self.found.values.push(text.to_owned());
        }
        Ok(!self.path.is_empty())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<bool, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<bool, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<bool, E> {
        // The number may have been rounded.
        self.found.malformed |= self.path.is_empty();
        self.visit_str(&number.to_string())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        self.found.has_boolean |= self.path.is_empty();
        self.visit_str(&value.to_string())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let Self { path, location: parent, found } = self;
        let mut dead_end = false;
        found.in_array = true;
        for index in 0.. {
            let location = child_location(parent, index);
            let first_value = found.values.len();
            let Some(item) = items.next_element_seed(Search { path, location, found })? else {
                break;
            };
            dead_end |= item;
            found.push_element(location, first_value);
        }
        Ok(dead_end)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<bool, A::Error> {
        let Self { path, location: parent, found } = self;
        found.malformed |= path.is_empty();
        // Only the longest matching name can be a dead end: `user` may be a string if there is also
        // a field named `user.email`.
        let mut longest = (0, false);
        for index in 0.. {
            let Some(name) = fields.next_key::<String>()? else { break };
            if let Some(path) = strip_field(path, &name) {
                let location = child_location(parent, index);
                let dead_end = fields.next_value_seed(Search { path, location, found })?;
                longest = longest.max((name.len(), dead_end));
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(longest.1)
    }
}

/// Returns the rest of `path` if it starts with the field `name`.
pub fn strip_field<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    match path.split_at_checked(name.len())? {
        (first, _) if !first.eq_ignore_ascii_case(name) => None,
        (_, "") => Some(""),
        (_, rest) => rest.strip_prefix('.'),
    }
}
