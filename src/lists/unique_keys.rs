//! Parses JSON values without losing the earlier value of a duplicate key.

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, map::Entry};

pub const DUPLICATE_KEY: &str =
    "a JSON object has a duplicate key with different values; use an array for several values";

/// A JSON value that fails to parse if an object has different values for one key.
pub struct UniqueKeys(pub Value);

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
        parser.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some((name, UniqueKeys(value))) = map.next_entry()? {
            insert(&mut fields, name, value)?;
        }
        Ok(Value::Object(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(UniqueKeys(item)) = array.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    refrain_formats::visit_json_scalars!();
}
