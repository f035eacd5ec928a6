//! Reads JSON Lines as they come, each an object that names somebody.

use std::io::{self, BufReader, Read};

use serde_json::Value;

use super::{
    Asked,
    head::{columns, same, with_addresses},
    lines::other,
    records::{RECORD_BYTES_MAX, Record},
    row::{Row, person},
    values::next_line,
};

pub struct Objects<'a> {
    from: BufReader<Box<dyn Read + Send + 'a>>,
    asked: Asked,
    lines: u64,
    /// Whether there was any object.
    any: bool,
}

impl<'a> Objects<'a> {
    pub fn new(from: impl Read + Send + 'a, asked: Asked) -> Self {
        Self {
            from: BufReader::new(Box::new(from)),
            asked,
            lines: 0,
            any: false,
        }
    }

    /// The next line that isn't empty; `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<Row>> {
        let mut raw = Vec::new();
        while next_line(&mut self.from, &mut raw)? {
            self.lines += 1;
            if !raw.trim_ascii().is_empty() {
                return self.row(raw).map(Some);
            }
        }
        Ok(None)
    }

    fn row(&mut self, raw: Vec<u8>) -> io::Result<Row> {
        let refused = |reason, message| Ok(Row::refused(self.lines, (reason, message)));
        if raw.len() > RECORD_BYTES_MAX {
            return refused("ROW_TOO_LONG", "the line is longer than 65,536 bytes");
        }
        let object = match serde_json::from_slice(&raw) {
            Ok(Value::Object(object)) => Value::Object(object),
            read => {
                let is_document = match read {
                    Ok(value) => value.is_array(),
                    Err(error) => error.is_eof(),
                };
                if is_document && !self.any {
                    return Err(other(
                        "it is one JSON value over several lines, or a list: write each object into a line of its own, as `jq -c '.[]'` does",
                    ));
                }
                return refused("ROW_NOT_JSON", "the line is no JSON object");
            }
        };
        self.any = true;
        let (mut names, mut fields) = (Vec::new(), Vec::new());
        flatten(String::new(), object, &mut |name, value| {
            names.push(name);
            fields.push(value);
        });
        let is_missing = |name: &String| !names.iter().any(|it| same(it, name));
        let wanted = self.asked.columns.iter();
        let mut wanted = wanted.filter(|(holds, _)| holds != "ignore");
        if wanted.any(|(_, name)| is_missing(name)) {
            return refused(
                "ROW_WITHOUT_COLUMN",
                "the object lacks a field that --column names: write it as \"\" if it holds nothing",
            );
        }
        let rows = [fields];
        let columns = with_addresses(
            columns(&names, &self.asked),
            &rows,
            self.asked.country,
            true,
        );
        let [fields] = rows;
        let record = Record {
            line: self.lines,
            fields,
            raw,
            is_guessed: false,
            is_open: false,
            is_too_long: false,
        };
        Ok(person(&columns, names.len(), record, self.asked.country))
    }
}

/// Gives each value with its name: `{"a":{"b":[1,2]}}` has two that are called `a.b`.
fn flatten(name: String, value: Value, each: &mut impl FnMut(String, String)) {
    match value {
        Value::Null => {}
        Value::Array(list) => {
            for value in list {
                flatten(name.clone(), value, each);
            }
        }
        Value::Object(within) => {
            let dot = if name.is_empty() { "" } else { "." };
            for (of, value) in within {
                flatten(format!("{name}{dot}{of}"), value, each);
            }
        }
        Value::String(text) => each(name, text),
        other => each(name, other.to_string()),
    }
}
