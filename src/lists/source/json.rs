//! Converts JSON exports to CSV with one row per person. Long arrays are streamed.

use std::{
    cell::Cell,
    collections::BTreeSet,
    fmt,
    io::{self, BufRead, Read},
};

use refrain_formats::json::unique_keys::{self, DUPLICATE_KEY, UniqueKeys};
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{
    budget::Budget,
    is_opt_out_list, is_subscriber_list,
    json_fields::{
        Header, contains_identifier, has_identifier_field, join_path, reject_column_table,
    },
    scratch::{ScratchCsv, Stored},
};
use crate::{
    Part, Question, TableError,
    identifiers::detect_type,
    records::{BYTE_ORDER_MARK, RECORD_BYTES_MAX},
};

/// Number of array elements that are buffered before deciding whether they are rows.
const BUFFERED_ELEMENTS: usize = 64;

/// Maximum number of input bytes that are held in memory because they have not produced a row.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// Maximum number of distinct list paths that are recorded.
const LIST_PATHS_MAX: usize = 64;

/// Converts JSON Lines or a sequence of JSON documents. Returns the header line and the rows.
///
/// `selected` is the dotted path of the array of people. Without it, the array is detected.
pub fn convert(
    mut reader: impl BufRead,
    budget: &Budget,
    selected: Option<&str>,
) -> Result<(Stored, Stored), TableError> {
    let buffered = Cell::new(0);
    let mut converter = Converter {
        selected: selected.map(|path| path.trim_matches(['$', '.', '[', ']', '*'])),
        header: Header::default(),
        rows: ScratchCsv::new(budget)?,
        row_count: 0,
        list_paths: BTreeSet::new(),
        buffered: &buffered,
        is_json_lines: false,
        write_error: None,
    };
    let (mut line, mut is_first) = (Vec::new(), true);
    while reader.by_ref().take(RECORD_BYTES_MAX as u64).read_until(b'\n', &mut line)? > 0 {
        budget.add_unconverted(line.len() as u64);
        let text = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line);
        let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
        match values.find_map(Result::err) {
            // The value continues after this line, so the rest of the input is not JSON Lines.
            Some(error) if error.is_eof() && (is_first || line.len() == RECORD_BYTES_MAX) => {
                let rest = io::BufReader::new(Metered(text.chain(reader), &buffered, budget));
                converter.read(serde_json::Deserializer::from_reader(rest))?;
                break;
            }
            // The placeholder is later rejected as a row without a valid identifier.
            Some(_) => converter.rows.write_row(&["not JSON".to_owned()])?,
            None if text.trim_ascii().is_empty() => converter.rows.write_row(&[])?,
            None => {
                converter.is_json_lines |= !reader.fill_buf()?.trim_ascii().is_empty();
                converter.read(serde_json::Deserializer::from_slice(text))?;
            }
        }
        is_first &= text.trim_ascii().is_empty();
        line.clear();
    }
    converter.finish(budget)
}

/// A reader that fails if too much input is parsed without producing a row.
struct Metered<'a, R>(R, &'a Cell<usize>, &'a Budget);

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.2.add_unconverted(count as u64);
        self.1.set(self.1.get() + count);
        if self.1.get() > BUFFERED_BYTES_MAX {
            return Err(io::Error::other(
                "a JSON value other than the list of people is too large (over 4 MiB); select the \
                 list with --json-path",
            ));
        }
        Ok(count)
    }
}

struct Converter<'a> {
    selected: Option<&'a str>,
    header: Header,
    rows: ScratchCsv,
    row_count: u64,
    /// The paths of the arrays from which rows were taken.
    list_paths: BTreeSet<String>,
    /// Number of bytes of the current document that are held in memory.
    buffered: &'a Cell<usize>,
    /// Whether the input has several lines with one value each. An array of strings then belongs to
    /// the person on its line.
    is_json_lines: bool,
    /// The cause of a failure inside the parser, whose own errors cannot carry it.
    write_error: Option<io::Error>,
}

impl Converter<'_> {
    fn read<'de>(
        &mut self,
        mut parser: serde_json::Deserializer<impl serde_json::de::Read<'de>>,
    ) -> Result<(), TableError> {
        while parser.end().is_err() {
            let rows_before = self.row_count;
            let walk = Walk { converter: self, path: String::new(), is_in_person: false };
            let rest = walk.deserialize(&mut parser);
            let rest = rest.map_err(|error| match self.write_error.take() {
                Some(cause) => TableError::Unreadable(cause),
                None if error.is_io() => TableError::Unreadable(error.into()),
                // The visitors accept every value, so a data error has only one cause.
                None if error.is_data() => TableError::invalid(DUPLICATE_KEY),
                None => TableError::Invalid(format!("invalid JSON: {error}")),
            })?;
            if self.selected.is_none() {
                // The last page of a listing may be empty.
                let is_wrapper = self.row_count > rows_before
                    || (!self.list_paths.is_empty() && has_empty_array(&rest));
                self.write_document(rest, is_wrapper)?;
            }
            self.buffered.set(0);
        }
        Ok(())
    }

    /// Writes the rows of a top-level value. `is_wrapper` is true if the value is already known
    /// to contain a list.
    fn write_document(&mut self, mut value: Value, is_wrapper: bool) -> io::Result<()> {
        reject_column_table(&value)?;
        let mut lists = Vec::new();
        take_lists("", &mut value, &mut lists, &|_, _| false);
        let is_person = has_identifier_field("", &value);
        take_lists("", &mut value, &mut lists, &|path, item| {
            is_other_person(path, item, is_person) && (item.is_object() || !self.is_json_lines)
        });
        if lists.is_empty() && !is_wrapper && !contains_identifier(&value) {
            // No identifier was recognized, but the user may select a field with `--column`.
            take_lists("", &mut value, &mut lists, &|_, item| item.is_object());
        }
        let is_row = value.is_object() && lists.is_empty() && !is_wrapper;
        if is_person || is_row {
            self.write_row(&value)?;
        }
        self.write_lists(lists)
    }

    /// Writes an element of the array at `path`. The element may be a page with its own list.
    fn write_item(&mut self, path: &str, mut item: Value) -> io::Result<()> {
        let mut lists = Vec::new();
        if self.selected.is_none() && !has_identifier_field("", &item) {
            take_lists(path, &mut item, &mut lists, &|path, nested| {
                nested.is_object() && is_other_person(path, nested, false) && !is_own(path, nested)
            });
        }
        if lists.is_empty() {
            if self.list_paths.len() < LIST_PATHS_MAX && !self.list_paths.contains(path) {
                self.list_paths.insert(path.to_owned());
            }
            return self.write_row(&item);
        }
        self.write_lists(lists)
    }

    fn write_lists(&mut self, lists: Vec<(String, Vec<Value>)>) -> io::Result<()> {
        for (path, items) in lists {
            items.into_iter().try_for_each(|item| self.write_item(&path, item))?;
        }
        Ok(())
    }

    fn write_row(&mut self, value: &Value) -> io::Result<()> {
        self.row_count += 1;
        self.rows.write_row(&self.header.row(value)?)
    }

    fn finish(mut self, budget: &Budget) -> Result<(Stored, Stored), TableError> {
        // Lists such as `bounces` and `unsubscribes` can be combined. Others, such as `subscribed`
        // and `unsubscribed`, cannot.
        let name = |path: &String| path.rsplit('.').next().unwrap_or_default().to_owned();
        let names: Vec<String> = self.list_paths.iter().map(name).collect();
        let is_ambiguous = match &names[..] {
            // A list of `subscribers` usually has a status.
            [name] => self.selected.is_none() && name != "subscribers" && is_subscriber_list(name),
            names => !names.iter().all(|name| is_opt_out_list(name)),
        };
        if is_ambiguous {
            let (part, names) = (Part::JsonPath, self.list_paths.into_iter().collect());
            return Err(Question::Part { part, names }.into());
        }
        if let (Some(path), true) = (self.selected, self.list_paths.is_empty()) {
            return Err(TableError::Invalid(format!(
                "the JSON path `{path}` does not lead to a non-empty array"
            )));
        }
        if self.header.names.is_empty() {
            self.header.names.push("value".to_owned());
        }
        let mut header = ScratchCsv::new(budget)?;
        header.write_row(&self.header.names)?;
        Ok((header.finish()?, self.rows.finish()?))
    }
}

/// Returns whether an element of the array at `path` describes a person other than the owner of the
/// array. `has_owner` is false if the enclosing object is not a person.
fn is_other_person(path: &str, item: &Value, has_owner: bool) -> bool {
    match item {
        Value::String(text) => !has_owner && detect_type(text).is_some(),
        _ => contains_identifier(item) && !(has_owner && is_own(path, item)),
    }
}

/// Returns whether the array at `path` lists one person's own identifiers, as an `addresses` array
/// whose elements have a `phone` field does.
fn is_own(path: &str, item: &Value) -> bool {
    let name = path.rsplit('.').next().unwrap_or_default();
    !name.is_empty() && has_identifier_field(name, item)
}

fn is_keyed_list(fields: &Map<String, Value>) -> bool {
    let is_key = |c: char| c.is_ascii_digit() || c == '@';
    !fields.is_empty()
        && fields.iter().all(|(name, item)| name.contains(is_key) && contains_identifier(item))
}

fn has_empty_array(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().any(has_empty_array),
        _ => false,
    }
}

/// Moves every array that has an element matching `is_row` from `value` to `lists`.
fn take_lists(
    path: &str,
    value: &mut Value,
    lists: &mut Vec<(String, Vec<Value>)>,
    is_row: &dyn Fn(&str, &Value) -> bool,
) {
    match value {
        Value::Array(items) if items.iter().any(|item| is_row(path, item)) => {
            lists.push((path.to_owned(), std::mem::take(items)));
        }
        // An object whose keys are IDs or addresses is a list too.
        Value::Object(fields) if is_keyed_list(fields) => {
            lists.push((path.to_owned(), std::mem::take(fields).into_values().collect()));
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                take_lists(&join_path(path, name), field, lists, is_row);
            }
        }
        _ => {}
    }
}

/// Parses the value at `path`. Writes the rows of long or selected arrays, and returns the rest.
struct Walk<'c, 'a> {
    converter: &'c mut Converter<'a>,
    path: String,
    is_in_person: bool,
}

impl Walk<'_, '_> {
    /// Writes an array element. `retained` is the number of buffered bytes before the array.
    fn write<E: de::Error>(&mut self, item: Value, retained: usize) -> Result<(), E> {
        self.converter.buffered.set(retained);
        self.converter.write_item(&self.path, item).map_err(|error| {
            self.converter.write_error = Some(error);
            E::custom("cannot write a row")
        })
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_, '_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_, '_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        let mut is_in_person = self.is_in_person;
        while let Some(name) = map.next_key::<String>()? {
            let value = map.next_value_seed(Walk {
                converter: self.converter,
                path: join_path(&self.path, &name),
                is_in_person,
            })?;
            if self.converter.selected.is_some() {
                self.converter.buffered.set(0);
            } else {
                is_in_person |= has_identifier_field(&name, &value);
                unique_keys::insert(&mut fields, name, value)?;
            }
        }
        Ok(Value::Object(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut array: A) -> Result<Value, A::Error> {
        let (mut items, retained) = (Vec::new(), self.converter.buffered.get());
        match self.converter.selected {
            Some(selected) if selected == self.path => {}
            // Search the elements, which may be pages that contain the selected array.
            Some(_) => loop {
                self.converter.buffered.set(0);
                let element = Walk {
                    converter: self.converter,
                    path: self.path.clone(),
                    is_in_person: false,
                };
                if array.next_element_seed(element)?.is_none() {
                    return Ok(Value::Null);
                }
            },
            None if self.path.is_empty() => {}
            None => loop {
                let Some(UniqueKeys(item)) = array.next_element()? else {
                    return Ok(Value::Array(items));
                };
                let is_row = is_other_person(&self.path, &item, self.is_in_person)
                    || (item.is_object() && !self.is_in_person);
                items.push(item);
                let is_large = self.converter.buffered.get() > BUFFERED_BYTES_MAX / 2;
                if is_row && (items.len() > BUFFERED_ELEMENTS || is_large) {
                    break;
                }
            },
        }
        items.into_iter().try_for_each(|item| self.write(item, retained))?;
        while let Some(UniqueKeys(item)) = array.next_element()? {
            self.write(item, retained)?;
        }
        Ok(Value::Null)
    }

    refrain_formats::visit_json_scalars!();
}
