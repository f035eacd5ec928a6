//! Streaming reader for JSON Lines input with one person per object.

use std::io::{self, BufRead, BufReader, Read};

use refrain_base::limits::MAX_MAPPING_ENTRIES;
use refrain_formats::json::unique_keys::{DUPLICATE_KEY, UniqueKeys};
use serde_json::Value;

use super::{
    row::{RawRow, RowLayout, ScrubRow, is_email_only, parse_row},
    third_party::ThirdParties,
    unchecked::UncheckedColumns,
};
use crate::{
    Mapping, ROW_TOO_LONG, RejectedRow, RowError,
    audit::columns::LogColumns,
    cell::cell,
    columns::{ColumnKind, is_phone_name, position},
    identifiers::{detect_type, may_be_identifier},
    mapping::named_columns,
    records::{RECORD_BYTES_MAX, Record},
    source::reject_column_table,
};

/// Maximum total length in bytes of the dotted paths in one object, each of which repeats the keys
/// above it.
const PATH_BYTES_MAX: usize = 1 << 20;

const TOO_MANY_FIELDS: RowError = (
    "ROW_TOO_LONG",
    "the object has too many fields; export only the fields that the recipient of the list needs",
);

const NO_PHONE_FIELD: &str = "the purpose needs a phone number, but no field is known to have one; \
    name the field with --column phone=NAME, or confirm another identifier with --column TYPE=NAME";

pub struct JsonLinesReader {
    reader: BufReader<Box<dyn Read + Send>>,
    mapping: Mapping,
    is_for_email: bool,
    lines: u64,
    /// Whether at least one object has been read.
    has_seen_object: bool,
}

impl JsonLinesReader {
    pub fn new(reader: impl Read + Send + 'static, mapping: Mapping) -> Self {
        Self {
            reader: BufReader::new(Box::new(reader)),
            is_for_email: is_email_only(&mapping.purposes),
            mapping,
            lines: 0,
            has_seen_object: false,
        }
    }

    /// Returns the next non-empty line as a row, or `None` at the end of the input.
    pub fn next(
        &mut self,
        unchecked: &mut UncheckedColumns,
        log: Option<&mut LogColumns>,
    ) -> io::Result<Option<ScrubRow>> {
        let mut raw = Vec::new();
        while next_line(&mut self.reader, &mut raw)? {
            self.lines += 1;
            if !raw.trim_ascii().is_empty() {
                return self.row(raw, unchecked, log).map(Some);
            }
        }
        Ok(None)
    }

    fn row(
        &mut self,
        raw: Vec<u8>,
        unchecked: &mut UncheckedColumns,
        log: Option<&mut LogColumns>,
    ) -> io::Result<ScrubRow> {
        let line = self.lines;
        let rejected = |error| {
            let bytes = raw.clone();
            ScrubRow::Rejected(RejectedRow::new(line, error), RawRow { bytes, fields: 0 })
        };
        let reject = |reason, message| Ok(rejected((reason, message)));
        if raw.len() > RECORD_BYTES_MAX {
            return Ok(ScrubRow::Rejected(RejectedRow::new(line, ROW_TOO_LONG), RawRow::default()));
        }
        let object = match serde_json::from_slice(&raw) {
            Ok(UniqueKeys(Value::Object(object))) => Value::Object(object),
            Err(error) if error.is_data() => return reject("ROW_NOT_JSON", DUPLICATE_KEY),
            read => {
                let is_document = match read {
                    Ok(UniqueKeys(value)) => value.is_array(),
                    Err(error) => error.is_eof(),
                };
                if is_document && !self.has_seen_object {
                    return Err(io::Error::other(
                        "the input is a JSON array or a multi-line JSON value; put each object on \
                         its own line, for example with `jq -c '.[]'`",
                    ));
                }
                return reject("ROW_NOT_JSON", "the line is not a JSON object");
            }
        };
        reject_column_table(&object)?;
        self.has_seen_object = true;
        let (mut names, mut fields) = (Vec::new(), Vec::new());
        let mut remaining = PATH_BYTES_MAX;
        let flattened = flatten("", object, &mut remaining, &mut |name, value| {
            names.push(name.to_owned());
            fields.push(value);
        });
        if flattened.is_none() {
            return Ok(rejected(TOO_MANY_FIELDS));
        }
        if let Some(log) = log {
            log.locate(&names).map_err(io::Error::other)?;
            log.read(&mut fields);
        }
        // An import names only some of the fields in an array, so only the top level is compared.
        if let Some(known) = &self.mapping.known_columns {
            let top = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
            let mut new = names.clone();
            new.retain(|name| known.iter().all(|known| top(known) != top(name)));
            self.mapping.check_known(&new).map_err(|error| io::Error::other(error.to_string()))?;
        }
        // A saved mapping also lists the fields that were recognized by name, which may be null.
        let is_optional = |name: &str| {
            self.mapping.known_columns.is_some() && ColumnKind::by_name(name).is_some()
        };
        let required = self.mapping.columns.iter();
        let mut required = required.filter(|(name, kind)| *kind != "ignore" && !is_optional(name));
        if required.any(|(name, _)| position(&names, name).is_none()) {
            return reject(
                "ROW_WITHOUT_COLUMN",
                "the object is missing a field specified with --column; if the field has no value, \
                 set it to \"\"",
            );
        }
        let mut columns = named_columns(&names, &self.mapping);
        columns.retain(|column| column.1 != ColumnKind::Purposes);
        if columns.len() > MAX_MAPPING_ENTRIES {
            return Ok(rejected(TOO_MANY_FIELDS));
        }
        let mapped = columns.len();
        type_by_content(&mut columns, &fields);
        unchecked.add(&names, &columns);
        let layout = RowLayout::new(&names, columns, mapped, &self.mapping, self.is_for_email);
        unchecked.add_plain_ids(&layout, &fields);
        let candidates = (0..fields.len()).filter(|index| may_be_identifier(cell(&fields, *index)));
        ThirdParties::find(&layout, &names, candidates, None).skip(&layout, &mut fields, unchecked);
        let record = &mut Record { line: self.lines, fields, raw, ..Record::default() };
        let mut row = parse_row(&layout, record);
        // A stream cannot be examined in advance, so each object must show that it has no number.
        if let ScrubRow::Person(person) = &mut row
            && layout.is_for_phones
            && names.len() > 1
            && !names.iter().any(|name| is_phone_name(name))
            && self.mapping.columns.is_empty()
            && person.identifiers.iter().all(|identifier| identifier.r#type == "email")
        {
            person.identifier_error.get_or_insert(NO_PHONE_FIELD);
        }
        Ok(row)
    }
}

/// Treats any address or number as the person's identifier, unless a field is named as one.
fn type_by_content(columns: &mut Vec<(usize, ColumnKind)>, fields: &[String]) {
    let types: Vec<&str> = columns.iter().filter_map(|column| column.1.identifier_type()).collect();
    let found = fields.iter().enumerate().filter_map(|(index, text)| {
        if types.contains(&"email")
            || columns.iter().any(|column| column.0 == index && column.1 != ColumnKind::Id)
        {
            return None;
        }
        let kind = detect_type(text).filter(|kind| *kind == "email" || types.is_empty())?;
        Some((index, ColumnKind::Value(kind.to_owned())))
    });
    let found: Vec<_> = found.collect();
    columns.extend(found);
}

/// Reads the next line into `line`, and returns `false` at the end of the input. An overlong line
/// is truncated, but stays longer than the limit.
fn next_line(reader: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let mut part = Vec::new();
    loop {
        part.clear();
        let limit = RECORD_BYTES_MAX as u64;
        if reader.by_ref().take(limit).read_until(b'\n', &mut part)? == 0 {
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

/// Calls `visit` with each leaf value and its dotted path. For example, `{"a":{"b":[1,2]}}` has two
/// values with the path `a.b`. Returns `None` if the paths exceed `remaining` bytes.
fn flatten(
    name: &str,
    value: Value,
    remaining: &mut usize,
    visit: &mut impl FnMut(&str, String),
) -> Option<()> {
    *remaining = remaining.checked_sub(name.len())?;
    match value {
        Value::Null => {}
        Value::Array(list) => {
            for value in list {
                flatten(name, value, remaining, visit)?;
            }
        }
        Value::Object(object) => {
            let dot = if name.is_empty() { "" } else { "." };
            for (key, value) in object {
                flatten(&format!("{name}{dot}{key}"), value, remaining, visit)?;
            }
        }
        Value::String(text) => visit(name, text),
        other => visit(name, other.to_string()),
    }
    Some(())
}
