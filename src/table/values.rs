//! Turns JSON into lines of fields, whichever way its objects name people.

use std::io::{self, BufRead, Cursor, Read};

use refrain_base::limits::IDENTIFIERS;
use serde_json::{Map, Value};

use super::{
    columns::{Holds, looks_like},
    left::says_left,
    lines::{Lines, begin, finished, in_a_line, other, write},
    records::{BYTE_ORDER_MARK, RECORD_BYTES_MAX},
    scratch::too_large,
};

/// Bytes of memory that a byte of JSON may take when it is parsed whole.
const PARSED: usize = 64;

/// Different names of fields, as many as a sheet has columns, and the characters of each that count.
const NAMES: usize = 1 << 14;
const NAME_CHARS: usize = 1_024;

/// A line for each object, after one with all names that they have. Objects stand in a line each, in a list, or in a list within an object.
pub fn values(mut from: impl BufRead, memory: Option<usize>) -> io::Result<impl Read + Send> {
    let (mut names, mut lines) = (Vec::new(), begin(memory)?);
    let mut line = Vec::new();
    let mut first = true;
    while next_line(&mut from, &mut line)? {
        let text = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line);
        match serde_json::from_slice::<Value>(text) {
            Ok(value) => each(value, &mut names, &mut lines)?,
            Err(_) if text.trim_ascii().is_empty() => lines.write_record([""])?,
            Err(error) if first && error.is_eof() => {
                let whole = Cursor::new(std::mem::take(&mut line)).chain(&mut from);
                let mut whole = whole.take(memory.map_or(u64::MAX, |it| (it / PARSED) as u64));
                let value = serde_json::from_reader(&mut whole);
                if whole.limit() == 0 {
                    return Err(too_large());
                }
                let value = value.map_err(|error| other(format!("it is no JSON: {error}")))?;
                each(value, &mut names, &mut lines)?;
                break;
            }
            // Refused as a row that names nobody.
            Err(_) => lines.write_record(["not JSON"])?,
        }
        first = false;
    }
    if names.is_empty() {
        names.push("nothing".to_owned());
    }
    let mut head = csv::Writer::from_writer(Vec::new());
    head.write_record(&names)?;
    let head = head.into_inner().map_err(csv::IntoInnerError::into_error)?;
    Ok(Cursor::new(head).chain(finished(lines)?))
}

/// Reads a line; of one that is longer than any may be, the beginning, which is no JSON. False at the end.
pub fn next_line(from: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let mut part = Vec::new();
    loop {
        part.clear();
        let limit = RECORD_BYTES_MAX as u64;
        if from.by_ref().take(limit).read_until(b'\n', &mut part)? == 0 {
            return Ok(!line.is_empty());
        }
        if line.len() <= RECORD_BYTES_MAX {
            line.extend_from_slice(&part);
        }
        if part.ends_with(b"\n") {
            return Ok(true);
        }
    }
}

fn each(value: Value, names: &mut Vec<String>, lines: &mut Lines) -> io::Result<()> {
    let list = match value {
        Value::Array(list) => list,
        Value::Object(fields) => people(fields),
        other => vec![other],
    };
    for value in list {
        let mut fields = vec![String::new(); names.len()];
        flatten("", &value, names, &mut fields);
        if names.len() > NAMES {
            return Err(other(
                "its objects have more than 16,384 different fields: export only those that name people",
            ));
        }
        write(lines, &fields)?;
    }
    Ok(())
}

/// The rows of an object: itself if it names a person, and those of all lists within it that name others. What lists suppressed destinations, as
/// that of AWS SES does, says little beside them.
fn people(mut fields: Map<String, Value>) -> Vec<Value> {
    let has_rows = |value: &Value| {
        let list = value.as_array();
        list.is_some_and(|it| !it.is_empty() && it.iter().all(Value::is_object))
    };
    let is_person = fields.iter().any(|(name, it)| names_by(name, it));
    let names_others = |(name, list): &(&String, &Value)| {
        let mut rows = list.as_array().into_iter().flatten();
        // The person's own are read with her: `addresses.phone`.
        rows.any(|it| names_somebody(it) && !(is_person && names_by(name, it)))
    };
    let lists: Vec<_> = fields.iter().filter(|it| has_rows(it.1)).collect();
    let mut chosen: Vec<_> = lists.iter().copied().filter(names_others).collect();
    if chosen.is_empty() && !is_person {
        // Their columns may be named by who imports them.
        chosen = lists;
    }
    let chosen: Vec<String> = chosen.into_iter().map(|it| it.0.clone()).collect();
    let mut rows = Vec::new();
    for name in chosen {
        if let Some(Value::Array(list)) = fields.remove(&name) {
            rows.extend(list);
        }
    }
    if is_person || rows.is_empty() {
        rows.insert(0, Value::Object(fields));
    }
    rows
}

/// Whether an object within `of` names a person by a column that is read.
fn names_by(of: &str, value: &Value) -> bool {
    match value {
        Value::Object(fields) => (fields.iter()).any(|(name, it)| names_by(&within(of, name), it)),
        Value::String(text) => !text.trim().is_empty() && is_of_person(of),
        Value::Number(_) => is_of_person(of),
        _ => false,
    }
}

fn is_of_person(name: &str) -> bool {
    Holds::by_name(name).is_some_and(|it| it.identifies() && it != Holds::Id)
}

/// Whether it names a person under any name.
fn names_somebody(value: &Value) -> bool {
    let holds = |value: &Value| match value {
        Value::String(text) => looks_like(text).is_some(),
        Value::Object(_) => names_somebody(value),
        _ => false,
    };
    let mut fields = value.as_object().into_iter().flatten();
    names_by("", value) || fields.any(|it| holds(it.1))
}

fn within(of: &str, name: &str) -> String {
    let dot = if of.is_empty() { "" } else { "." };
    format!("{of}{dot}{name}")
}

/// Adds what the objects of a list say of the person: her numbers, or that she left.
fn flatten_list(name: &str, list: &[Value], names: &mut Vec<String>, fields: &mut Vec<String>) {
    // No row may name more.
    let objects = list.iter().filter_map(Value::as_object).take(IDENTIFIERS);
    for (at, object) in objects.enumerate() {
        for (of, value) in object {
            let left = value.as_str().and_then(says_left) == Some(true);
            if left || names_by(&within(name, of), value) {
                let name = match at {
                    0 => name.to_owned(),
                    _ => within(name, &(at + 1).to_string()),
                };
                flatten(&within(&name, of), value, names, fields);
            }
        }
    }
}

/// Puts each field of an object into its column: `{"a":{"b":1}}` under `a.b`.
fn flatten(name: &str, value: &Value, names: &mut Vec<String>, fields: &mut Vec<String>) {
    let end = name.char_indices().nth(NAME_CHARS);
    let name = end.map_or(name, |(end, _)| &name[..end]);
    let text = match value {
        _ if names.len() > NAMES => return,
        Value::Null => return,
        Value::Object(object) => {
            for (of, value) in object {
                flatten(&within(name, of), value, names, fields);
            }
            return;
        }
        Value::String(text) => text.clone(),
        Value::Array(list) => {
            flatten_list(name, list, names, fields);
            let texts = list.iter().map(|it| it.as_str().unwrap_or_default());
            texts.collect::<Vec<_>>().join(" ")
        }
        other => other.to_string(),
    };
    let name = if name.is_empty() { "value" } else { name };
    let at = names.iter().position(|it| it == name).unwrap_or_else(|| {
        names.push(name.to_owned());
        names.len() - 1
    });
    if fields.len() <= at {
        fields.resize(at + 1, String::new());
    }
    fields[at] = in_a_line(&text);
}
