//! JSON objects with more members, or with fewer.

use serde_json::Value;

/// A JSON object with the members of another one added.
pub fn with(mut object: Value, more: Value) -> Value {
    if let (Value::Object(members), Value::Object(more)) = (&mut object, more) {
        members.extend(more);
    }
    object
}

/// A JSON object without some members.
pub fn without(mut object: Value, names: &[&str]) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|name, _| !names.contains(&name.as_str()));
    }
    object
}
