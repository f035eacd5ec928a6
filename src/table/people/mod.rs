//! Reads whom each row of a list names, with the bytes of the row, to ask about everybody before the list is used.

use std::io::{self, Cursor, Read};

use super::{
    ABOVE_FIRST, Asked, Table,
    columns::{Holds, is_comment, may_name},
    converted::{head, is_json},
    form::{ADDED, Form},
    objects::Objects,
    records::{BYTE_ORDER_MARK, Record},
    row::{Row, person},
};

/// A list in any form.
pub enum People<'a> {
    Table(Box<Table<'a>>),
    /// JSON Lines, and their byte order mark.
    Objects(Objects<'a>, Vec<u8>),
}

/// What stands above the first row.
#[derive(Default)]
pub struct Above {
    /// For a list of the same form.
    pub as_it_is: Vec<u8>,
    /// The same, with the names of two more columns.
    pub with_more: Vec<u8>,
    /// What may be somebody's row.
    pub rows: Vec<Row>,
}

impl<'a> People<'a> {
    /// Reads up to the first row; of JSON Lines, no more than it takes to know them.
    pub fn open(mut from: impl Read + Send + 'a, asked: Asked) -> Result<Self, String> {
        let head = head(&mut from).map_err(|error| format!("cannot be read: {error}"))?;
        if is_json(&head) {
            let (mark, head) = match head.strip_prefix(BYTE_ORDER_MARK) {
                Some(rest) => (BYTE_ORDER_MARK.to_vec(), rest.to_vec()),
                None => (Vec::new(), head),
            };
            let from = Cursor::new(head).chain(from);
            return Ok(Self::Objects(Objects::new(from, asked), mark));
        }
        let mut table = Table::open(Cursor::new(head).chain(from), asked)?;
        let counts = |it: &Holds| it.identifies() || *it == Holds::Ignored;
        table.columns.retain(|it| counts(&it.1));
        Ok(Self::Table(Box::new(table)))
    }

    /// The next row that isn't empty; `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<Row>> {
        match self {
            Self::Objects(objects, _) => objects.next(),
            Self::Table(table) => {
                let record = table.records.next()?;
                let country = table.asked.country;
                Ok(record.map(|it| person(&table.columns, table.names.len(), it, country)))
            }
        }
    }

    /// What is to be known of how it is read and written.
    pub fn notes(&self) -> Vec<String> {
        let Self::Table(table) = self else {
            return Vec::new();
        };
        let used = table.used().join(", ");
        let mut notes = vec![format!(
            "reads {used}, and every address and number in other columns{}",
            if table.asked.country.is_none() {
                "; of numbers, those with a country code (--region tells it of the others)"
            } else {
                ""
            }
        )];
        if table.is_sheet {
            notes.push("writes the rows of the spreadsheet as CSV, in UTF-8".to_owned());
        }
        notes
    }

    pub fn form(&self) -> Form {
        match self {
            Self::Objects(..) => Form::Objects,
            Self::Table(table) => Form::Fields {
                separator: table.records.separator,
                width: table.names.len(),
                utf_16: table.records.utf_16(),
            },
        }
    }

    /// Whether it was a spreadsheet, whose rows are CSV in UTF-8 here.
    pub fn is_sheet(&self) -> bool {
        matches!(self, Self::Table(table) if table.is_sheet)
    }

    /// Takes what stands above the first row.
    pub fn above(&mut self) -> Above {
        let form = self.form();
        let table = match self {
            Self::Objects(_, mark) => {
                return Above {
                    as_it_is: mark.clone(),
                    with_more: mark.clone(),
                    rows: Vec::new(),
                };
            }
            Self::Table(table) => table,
        };
        let mark = if table.is_sheet {
            BYTE_ORDER_MARK
        } else {
            &table.records.mark
        };
        let mut above = Above {
            as_it_is: mark.to_vec(),
            with_more: mark.to_vec(),
            rows: Vec::new(),
        };
        let mut records = std::mem::take(&mut table.head);
        let names = if table.is_named { records.pop() } else { None };
        for record in records {
            if !record.fields.iter().any(|it| may_name(it)) {
                above.as_it_is.extend(&record.raw);
                above.with_more.extend(&record.raw);
            } else if is_comment(&record.fields[0]) {
                above.rows.push(Row::Comment);
            } else {
                above.rows.push(Row::refused(record.line, ABOVE_FIRST));
            }
        }
        if let Some(Record { raw, fields, .. }) = names {
            above.with_more.extend(form.with(&raw, fields.len(), ADDED));
            above.as_it_is.extend(raw);
        }
        above
    }
}

/// What the fuzz target `tables` calls: each row that is asked about stands in the list as it is given, and they are in order.
#[cfg(any(test, feature = "test-util"))]
pub fn people(data: &[u8]) {
    let asked = Asked {
        purposes: vec!["marketing".to_owned()],
        ..Asked::default()
    };
    let Ok(mut people) = People::open(data, asked) else {
        return;
    };
    let mut rest = data;
    while let Ok(Some(row)) = people.next() {
        if let (Row::Person(person), false) = (row, people.is_sheet()) {
            assert!(!person.identifiers.is_empty());
            let raw = person.raw;
            let at = rest.windows(raw.len()).position(|it| it == raw);
            assert!(at.is_some(), "a row that isn't there");
            rest = &rest[at.unwrap_or_default() + raw.len()..];
        }
    }
}

#[cfg(test)]
mod tests;
