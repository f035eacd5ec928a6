//! Finds identifiers in JSON values and flattens objects into columns.

use std::{collections::HashMap, io};

use refrain_base::limits::{MAX_IDENTIFIERS, MAX_LIST_COLUMNS};
use serde_json::{Map, Value};

use super::scratch::single_line;
use crate::{
    columns::{ColumnKind, name_words},
    identifiers::{detect_type, may_be_identifier},
    mapping::{has_topic, is_choice, scope::is_topic_word, words::Word},
    records::RECORD_BYTES_MAX,
};

/// Maximum length of a dotted path in bytes. Longer paths are truncated, because every field below
/// a key repeats that key in its path.
const PATH_BYTES_MAX: usize = 1_024;

/// Maximum length in bytes of a path that can be the name of an identifier.
const IDENTIFIER_PATH_BYTES_MAX: usize = 128;

/// Number of levels of nested objects that are searched for an identifier. A search starts at every
/// level of a document.
const SEARCH_DEPTH: usize = 8;

/// Maximum number of objects that are read from an array inside a person.
const NESTED_OBJECTS_MAX: usize = 64;

/// Maximum number of fields to which a row is padded.
const PADDED_FIELDS_MAX: usize = 1_024;

/// Returns whether `value`, or an object nested in it, has an identifier under a recognized field
/// name. `path` is the dotted path of `value`.
pub fn has_identifier_field(path: &str, value: &Value) -> bool {
    search_by_name(path, value, SEARCH_DEPTH)
}

fn search_by_name(path: &str, value: &Value, depth: usize) -> bool {
    match value {
        _ if path.len() > IDENTIFIER_PATH_BYTES_MAX => false,
        Value::Object(fields) if depth > 0 => fields
            .iter()
            .any(|(name, child)| search_by_name(&join_path(path, name), child, depth - 1)),
        Value::String(text) => !text.trim().is_empty() && is_identifier_name(path),
        Value::Number(_) => is_identifier_name(path),
        _ => false,
    }
}

/// Fails if `value` is a table that maps each column name to its cells by row number.
pub fn reject_column_table(value: &Value) -> io::Result<()> {
    let is_column = |column: &Value| {
        column.as_object().is_some_and(|cells| cells.keys().all(|row| row.parse::<i64>().is_ok()))
    };
    let columns = || value.as_object().into_iter().flat_map(Map::values);
    let mut cells = columns().filter_map(Value::as_object).flat_map(Map::values);
    if columns().all(is_column) && cells.any(|cell| cell.is_string() || cell.is_number()) {
        return Err(io::Error::other(
            "the JSON has one object per column instead of one per person; in pandas, export it \
             with `to_json(orient='records', lines=True)`",
        ));
    }
    Ok(())
}

fn is_identifier_name(name: &str) -> bool {
    ColumnKind::by_name(name).is_some_and(|kind| kind.is_identifier() && kind != ColumnKind::Id)
}

/// Returns whether `value` contains an identifier, recognized either by field name or by content.
pub fn contains_identifier(value: &Value) -> bool {
    search(value, SEARCH_DEPTH)
}

fn search(value: &Value, depth: usize) -> bool {
    let is_identifier = |value: &Value| match value {
        Value::String(text) => detect_type(text).is_some(),
        Value::Object(_) => depth > 1 && search(value, depth - 1),
        _ => false,
    };
    let mut fields = value.as_object().into_iter().flatten();
    search_by_name("", value, depth) || fields.any(|field| is_identifier(field.1))
}

/// Returns the channel, purpose or custom field that an object is about, such as `email`. Its flags
/// are named after that, because the order of the objects may vary.
fn label(object: &Map<String, Value>) -> Option<&str> {
    let text = |key: &str| object.get(key)?.as_str().filter(|label| label.len() <= 32);
    let kinds = ["channel", "purpose", "type", "text"].into_iter().filter_map(text);
    // A name such as `Morning Post` is that of a list.
    let is_topic = |name: &str| name_words(name).iter().all(|word| is_topic_word(word));
    let names = ["name", "key", "id"].into_iter().filter_map(text);
    let mut labels = kinds.chain(names.filter(|name| is_topic(name) || is_choice(name)));
    labels.find(|label| !may_be_identifier(label) && (has_topic(label) || is_choice(label)))
}

/// Returns whether the field `key` is or contains an object such as `"email": {"status": ...}`.
fn has_channel_status(key: &str, value: &Value, depth: usize) -> bool {
    let Some(fields) = value.as_object().filter(|_| depth > 0) else {
        return false;
    };
    let status = fields.get("status").and_then(Value::as_str).map(Word::of);
    (matches!(status, Some(Word::OptOut | Word::Subscribed)) && has_topic(key))
        || fields.iter().any(|(key, value)| has_channel_status(key, value, depth - 1))
}

pub fn join_path(path: &str, name: &str) -> String {
    let mut joined = String::new();
    for part in [path, if path.is_empty() { "" } else { "." }, name] {
        let mut end = part.len().min(PATH_BYTES_MAX - joined.len());
        while !part.is_char_boundary(end) {
            end -= 1;
        }
        joined.push_str(&part[..end]);
    }
    joined
}

/// The columns of the rows so far, named by dotted path. For example, `{"a":{"b":1}}` fills the
/// column `a.b`.
#[derive(Default)]
pub struct Header {
    pub names: Vec<String>,
    indexes: HashMap<String, usize>,
    /// The length of the header line.
    bytes: usize,
}

impl Header {
    /// Flattens `value` into a row, and adds the columns that are new.
    pub fn row(&mut self, value: &Value) -> io::Result<Vec<String>> {
        let mut fields = vec![String::new(); self.names.len().min(PADDED_FIELDS_MAX)];
        self.flatten("", value, &mut fields)?;
        Ok(fields)
    }

    fn flatten(&mut self, name: &str, value: &Value, fields: &mut Vec<String>) -> io::Result<()> {
        let text = match value {
            Value::Null => return Ok(()),
            Value::Object(object) => {
                return object.iter().try_for_each(|(key, value)| {
                    self.flatten(&join_path(name, key), value, fields)
                });
            }
            Value::String(text) => text.clone(),
            Value::Array(list) => {
                self.flatten_list(name, list, fields)?;
                let texts = list.iter().filter_map(|item| match item {
                    Value::String(text) => Some(text.clone()),
                    Value::Number(number) => Some(number.to_string()),
                    _ => None,
                });
                texts.collect::<Vec<_>>().join("; ")
            }
            other => other.to_string(),
        };
        let index = self.index(if name.is_empty() { "value" } else { name })?;
        if fields.len() <= index {
            fields.resize(index + 1, String::new());
        }
        fields[index] = single_line(&text);
        Ok(())
    }

    /// Adds the identifiers, opt-out statuses and consent flags in an array of objects to the row.
    fn flatten_list(
        &mut self,
        name: &str,
        list: &[Value],
        fields: &mut Vec<String>,
    ) -> io::Result<()> {
        let objects = list.iter().filter_map(Value::as_object).take(NESTED_OBJECTS_MAX);
        for (index, object) in objects.enumerate() {
            for (key, value) in object {
                // The name of a custom field, such as `Do Not Email`, is not its value.
                let is_name = matches!(&**key, "name" | "key" | "id")
                    && object.contains_key("value")
                    && label(object) == value.as_str();
                let is_opt_out =
                    !is_name && value.as_str().is_some_and(|text| Word::of(text).is_opt_out());
                let has_room = index < MAX_IDENTIFIERS;
                let is_flag = |label: &&str| match &**key {
                    "value" => is_choice(label),
                    _ => value.is_boolean() && is_choice(&join_path(name, key)),
                };
                if is_opt_out
                    || (key == "reason" && name.ends_with("suppression"))
                    || has_channel_status(key, value, SEARCH_DEPTH)
                    || (has_room && has_identifier_field(&join_path(name, key), value))
                {
                    let name = match index {
                        0 => name.to_owned(),
                        _ => join_path(name, &(index + 1).to_string()),
                    };
                    self.flatten(&join_path(&name, key), value, fields)?;
                } else if let Some(label) = label(object).filter(is_flag) {
                    let parent = join_path(name, &single_line(label));
                    let name = self.vacant_path(&parent, key, index, fields);
                    self.flatten(&name, value, fields)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the column for a channel's flag, such as `subscriptions.email.subscribed`.
    fn vacant_path(&self, parent: &str, key: &str, index: usize, fields: &[String]) -> String {
        let path = join_path(parent, key);
        let cell = self.indexes.get(&path).and_then(|index| fields.get(*index));
        if cell.is_some_and(|cell| !cell.is_empty()) {
            return join_path(&join_path(parent, &(index + 1).to_string()), key);
        }
        path
    }

    fn index(&mut self, name: &str) -> io::Result<usize> {
        if let Some(index) = self.indexes.get(name) {
            return Ok(*index);
        }
        let index = self.names.len();
        self.bytes += name.len() + 1;
        if index == MAX_LIST_COLUMNS || self.bytes > RECORD_BYTES_MAX {
            return Err(io::Error::other(
                "the JSON objects have more than 16,384 distinct fields or 64 KiB of field names; \
                 export only the fields that identify people and state their choices",
            ));
        }
        self.names.push(name.to_owned());
        self.indexes.insert(name.to_owned(), index);
        Ok(index)
    }
}
