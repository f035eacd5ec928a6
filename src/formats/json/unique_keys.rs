//! Parses JSON values without losing the earlier value of a duplicate key.

use std::fmt;

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, map::Entry};

pub const DUPLICATE_KEY: &str =
    "a JSON object has a duplicate key with different values; use an array for several values";

/// A JSON value that fails to parse if an object has different values for one key.
pub struct UniqueKeys(pub Value);

/// A JSON value with no duplicate object keys at any depth. With duplicates, a verifier and a
/// person reading the document could see different values.
pub(crate) struct StrictJson(pub(crate) Value);

/// Adds a field to an object. Fails if the object has another value for `name`.
pub fn insert<E: de::Error>(
    fields: &mut Map<String, Value>,
    name: String,
    value: Value,
) -> Result<(), E> {
    match fields.entry(name) {
        Entry::Vacant(entry) => {
            entry.insert(value);
            Ok(())
        }
        Entry::Occupied(entry) if *entry.get() == value => Ok(()),
        Entry::Occupied(_) => Err(E::custom(DUPLICATE_KEY)),
    }
}

impl<'de> Deserialize<'de> for UniqueKeys {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_any(Duplicates::AllowEqual).map(Self)
    }
}

impl<'de> Deserialize<'de> for StrictJson {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_any(Duplicates::Reject).map(Self)
    }
}

/// A policy for duplicate keys, and the visitor that enforces it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Duplicates {
    AllowEqual,
    Reject,
}

impl<'de> DeserializeSeed<'de> for Duplicates {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Duplicates {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            let value = map.next_value_seed(self)?;
            if self == Self::Reject && fields.contains_key(&name) {
                return Err(de::Error::custom(format_args!("key `{name}` appears twice")));
            }
            insert(&mut fields, name, value)?;
        }
        Ok(Value::Object(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    crate::visit_json_scalars!();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_policy_applies_to_nested_objects() {
        for (members, expected) in [
            (r#""a": 1, "b": 1"#, (true, true)),
            (r#""a": 1, "a": 1"#, (true, false)),
            (r#""a": 1, "a": 2"#, (false, false)),
        ] {
            let json = format!(r#"{{"rows": [{{{members}}}]}}"#);
            let unique = serde_json::from_str::<UniqueKeys>(&json);
            let strict = serde_json::from_str::<StrictJson>(&json);
            assert_eq!((unique.is_ok(), strict.is_ok()), expected, "{json}");
        }
    }
}
