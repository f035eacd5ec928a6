//! Reads whom a table opts out of what, as people and programs save tables: each line becomes a row, a refused row or a remark.

#![allow(
    clippy::should_implement_trait,
    reason = "`next` can fail, which that of an iterator can't"
)]

mod cell;
pub mod columns;
mod converted;
pub mod events;
mod form;
#[cfg(any(test, feature = "test-util"))]
mod fuzz;
mod head;
mod left;
mod lines;
mod names;
mod objects;
mod people;
pub mod records;
mod row;
mod scratch;
pub mod sorted;
mod values;
mod wide;

use std::io::{self, Read};

use prost_types::Timestamp;
use refrain_base::clock::{Clock as _, SystemClock, said};
use refrain_domain::Region;
use refrain_proto::v1::ImportRow;

pub use cell::{harmless, line};
use columns::{Holds, is_comment, looks_like, may_name, names_in};
use converted::{Converted, Kind};
pub use form::Form;
#[cfg(any(test, feature = "test-util"))]
pub use fuzz::tables;
use head::Head;
use left::{Cell, is_active_subscribed};
pub use people::People;
use records::{Record, Records};
pub use row::{Person, Row};

/// What is said of a table beside what it says itself.
#[derive(Debug, Clone, Default)]
pub struct Asked {
    /// The purposes of rows that name none.
    pub purposes: Vec<String>,
    /// Columns by their names, with what they hold.
    pub columns: Vec<(String, String)>,
    pub time_column: Option<String>,
    /// Whether to opt out those too who are subscribed, as the table says.
    pub all_rows: bool,
    /// Where telephone numbers without a country code are from.
    pub country: Option<Region>,
    /// Bytes of memory that a spreadsheet or JSON may take when it is unpacked; without, it lies in temporary files.
    pub memory: Option<usize>,
}

#[derive(Debug, PartialEq)]
pub enum Line {
    /// A row, with the number of its line, and what of it can't be used.
    Row(u64, ImportRow, Vec<Remark>),
    /// A row that opts nobody out.
    Refused(Refused),
    /// A line that is no row, or says that the person is subscribed.
    Remark(u64, Remark),
}

/// What is remarked about a line, without any content of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remark {
    Comment,
    Subscribed,
    /// Its time can't be used: it counts from now.
    Untimed(&'static str),
    /// One of several identifiers can't be used.
    Unusable(&'static str),
}

/// A row that was refused, here or by the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The line of the file, the first being 1.
    pub line: u64,
    pub reason: String,
    /// What is wrong, without any content of the row.
    pub message: String,
}

/// How many rows are looked at to tell what words mean in them.
const PEEKED: usize = 1_000;

pub struct Table<'a> {
    records: Records<'a>,
    /// What stands before the first row.
    head: Vec<Record>,
    /// Whether the last record of that has the names.
    is_named: bool,
    is_sheet: bool,
    /// Whether the status `Active` means that the person is subscribed.
    is_active_subscribed: bool,
    names: Vec<String>,
    /// The positions of the columns that are read.
    columns: Vec<(usize, Holds)>,
    /// Of the line that was read last.
    cells: Vec<String>,
    asked: Asked,
}

impl<'a> Table<'a> {
    /// Reads up to the first row.
    pub fn open(from: impl Read + Send + 'a, asked: Asked) -> Result<Self, String> {
        let unread = |error| format!("cannot be read: {error}");
        let Converted { text, kind } = Converted::new(from, asked.memory).map_err(unread)?;
        let mut records = Records::new(text).map_err(unread)?;
        let head = Head::find(&records, &asked)?;
        let has_purposes = head.columns.iter().any(|it| it.1 == Holds::Purposes);
        if !has_purposes && asked.purposes.is_empty() {
            let missing =
                "it has no column `purposes`; give the purpose of its rows with --purpose";
            return Err(missing.to_owned());
        }
        records.separator = head.separator;
        let mut above = Vec::new();
        if kind == Kind::Json {
            above = records.pass(head.records.min(1));
            records.count_anew();
        }
        above.extend(records.pass(head.records - above.len()));
        let first = records.peek(head.separator, PEEKED);
        Ok(Self {
            is_active_subscribed: is_active_subscribed(&head.names, &head.columns, &first),
            records,
            head: above,
            is_named: head.is_named,
            is_sheet: kind == Kind::Sheet,
            names: head.names,
            columns: head.columns,
            cells: Vec::new(),
            asked,
        })
    }

    /// What is read from which column, in words.
    pub fn used(&self) -> Vec<String> {
        let used = self.columns.iter().filter(|it| it.1 != Holds::Ignored);
        let name = |at: usize| match self.names.get(at) {
            Some(name) => name.clone(),
            None => format!("column {}", at + 1),
        };
        used.map(|(at, holds)| format!("{holds} from `{}`", name(*at)))
            .collect()
    }

    /// The names of the columns that aren't read.
    pub fn ignored(&self) -> Vec<&str> {
        let is_read = |at| (self.columns.iter()).any(|it| it.0 == at && it.1 != Holds::Ignored);
        let names = self.names.iter().enumerate();
        let ignored = names.filter(|(at, name)| !is_read(*at) && !name.is_empty());
        ignored.map(|(_, name)| name.as_str()).collect()
    }

    /// The names of the columns; none if the table has no line with them.
    pub fn names(&self) -> &[String] {
        if self.is_named { &self.names } else { &[] }
    }

    /// The cells of the line that was read last.
    pub fn cells(&self) -> &[String] {
        &self.cells
    }

    /// The SHA-256 of every byte up to the end of the line that was read last.
    pub fn sha256(&self) -> [u8; 32] {
        self.records.sha256()
    }

    /// The next line that isn't empty; `None` at the end.
    pub fn next(&mut self) -> io::Result<Option<Line>> {
        if let Some(line) = self.above() {
            return Ok(Some(line));
        }
        let Some(record) = self.records.next()? else {
            return Ok(None);
        };
        Ok(Some(self.read(record)))
    }

    /// The next line above the first row that may name somebody: a title doesn't.
    fn above(&mut self) -> Option<Line> {
        while !self.head.is_empty() {
            let record = self.head.remove(0);
            let is_names = self.is_named && self.head.is_empty();
            if is_names || !record.fields.iter().any(|it| may_name(it)) {
                continue;
            }
            if !self.is_named || is_comment(&record.fields[0]) {
                return Some(self.read(record));
            }
            // What stands above the names of the columns may be in none of them.
            self.cells = record.fields;
            return Some(Line::Refused(Refused {
                line: record.line,
                reason: ABOVE_FIRST.0.to_owned(),
                message: ABOVE_FIRST.1.to_owned(),
            }));
        }
        None
    }

    fn read(&mut self, record: Record) -> Line {
        let (line, read) = (record.line, self.line(&record));
        self.cells = record.fields;
        read.unwrap_or_else(|(reason, message)| {
            Line::Refused(Refused {
                line,
                reason: reason.to_owned(),
                message: message.to_owned(),
            })
        })
    }

    fn line(&self, record: &Record) -> Result<Line, Why> {
        if record.is_too_long {
            return Err(("ROW_TOO_LONG", "the line is longer than 65,536 bytes"));
        }
        let Record {
            line,
            ref fields,
            is_guessed,
            ..
        } = *record;
        let cell = |at: usize| fields.get(at).map(|it| unwrapped(it)).unwrap_or_default();
        let cells = || {
            self.columns
                .iter()
                .map(|(at, holds)| (*at, holds, cell(*at)))
        };
        let mut row = ImportRow::default();
        let mut remarks = Vec::new();
        let mut unusable = None;
        let named = cells().filter(|(_, holds, text)| holds.identifies() && !text.is_empty());
        for (at, holds, text) in named {
            let who = holds.identifier(text, self.asked.country);
            let of_list = |why| columns::without_its_country(holds, text).ok_or(why);
            match who.or_else(of_list) {
                // A line that begins with `#` is a comment, unless somebody is named behind that: order numbers begin so too.
                Ok(_) if at == 0 && text.starts_with('#') => {}
                Ok(who) => {
                    columns::add(&mut row.identifiers, who);
                    if is_guessed && !text.is_ascii() {
                        remarks.push(Remark::Unusable(GUESSED));
                    }
                }
                Err(why) => {
                    unusable = Some(why);
                    remarks.push(Remark::Unusable(why));
                }
            }
        }
        let more = fields.iter().skip(self.names.len());
        if !row.identifiers.is_empty()
            && more.enumerate().any(|(at, text)| {
                let is_read = cells().any(|it| it.0 == self.names.len() + at);
                !is_read && names_in(text, self.asked.country).is_some()
            })
        {
            remarks.push(Remark::Unusable(
                "it stands behind the last column: write it into one with a name",
            ));
        }
        let mut shifted = fields.len() != self.names.len();
        if row.identifiers.is_empty() && shifted {
            // A separator within a name moves what comes after it: of such a row, only the address can be told.
            let mut found = fields.iter().filter(|it| looks_like(it) == Some("email"));
            if let (Some(address), None) = (found.next(), found.next()) {
                row.identifiers
                    .extend(Holds::Value("email".to_owned()).identifier(address, None));
            }
        } else {
            shifted = false;
        }
        if row.identifiers.is_empty() {
            if is_comment(&fields[0]) {
                return Ok(Line::Remark(line, Remark::Comment));
            }
            return Err(match unusable {
                Some(why) => ("IDENTIFIER_INVALID", why),
                None if record.is_open => ("ROW_QUOTE_OPEN", "a quotation mark is never closed"),
                None if shifted => (
                    "ROW_FIELD_COUNT",
                    "the line has more or fewer fields than the header, and no identifier",
                ),
                None => ("ROW_WITHOUT_IDENTIFIER", "the line has no identifier"),
            });
        }
        let mut named = cells().filter(|it| !shifted && *it.1 == Holds::Purposes);
        let own = named.rfind(|it| !it.2.is_empty());
        row.purposes = own.map(|it| purposes(it.2)).unwrap_or_default();
        if row.purposes.is_empty() {
            row.purposes.clone_from(&self.asked.purposes);
        }
        if !self.asked.all_rows && !shifted && self.is_subscribed(fields, &row.purposes) {
            return Ok(Line::Remark(line, Remark::Subscribed));
        }
        for (_, holds, text) in cells().filter(|it| !shifted && !it.2.is_empty()) {
            if *holds != Holds::Time {
                continue;
            }
            match said(text, SystemClock.now()) {
                Ok(at) => row.expressed_at = Some(at.unwrap_or_else(now)),
                // Without any time, it would count from when the person first stood on the list.
                Err(why) => {
                    row.expressed_at = Some(now());
                    remarks.push(Remark::Untimed(why));
                }
            }
        }
        if row.purposes.is_empty() {
            let why = "the line has no purpose, and --purpose gives none";
            return Err(("ROW_WITHOUT_PURPOSE", why));
        }
        Ok(Line::Row(line, row, remarks))
    }

    /// Whether a row says that the person is subscribed, and nothing else.
    fn is_subscribed(&self, fields: &[String], purposes: &[String]) -> bool {
        let says = fields.iter().enumerate().filter_map(|(at, text)| {
            let cell = Cell {
                name: self
                    .names
                    .get(at)
                    .filter(|_| self.is_named)
                    .map(String::as_str),
                holds: self.columns.iter().find(|it| it.0 == at).map(|it| &it.1),
                text: unwrapped(text),
            };
            cell.says_left(purposes, self.is_active_subscribed)
        });
        let says: Vec<bool> = says.collect();
        says.contains(&false) && !says.contains(&true)
    }
}

/// A name for a list, made of that of its file: without digits, since many exports have their date there.
pub fn list_name(file: &str) -> String {
    /// The longest name that a list can have.
    const BYTES: usize = 128;
    let words = file.split(|it: char| !it.is_ascii_alphabetic());
    let words: Vec<&str> = words.filter(|it| !it.is_empty()).collect();
    let mut name = words.join("-");
    name.truncate(BYTES);
    name
}

/// This moment, for what has no time of its own.
pub fn now() -> Timestamp {
    let millis = SystemClock.now().0;
    Timestamp {
        seconds: i64::try_from(millis / 1_000).unwrap_or(i64::MAX),
        nanos: 0,
    }
}

/// A stable reason and what it means.
type Why = (&'static str, &'static str);

const ABOVE_FIRST: Why = (
    "ROW_ABOVE_FIRST",
    "it stands above the first row that can be read, and may name somebody",
);

const GUESSED: &str = "the encoding of its letters isn't certain: save the list in UTF-8";

/// A cell without what spreadsheets need to keep a number as it is: `="0123"`, `'0123`; nor the quotation marks of a program: `'a@b.org'`.
fn unwrapped(text: &str) -> &str {
    let formula = text.strip_prefix("=\"").and_then(|it| it.strip_suffix('"'));
    let text = formula.unwrap_or(text);
    let quoted = text.strip_prefix('\'');
    quoted
        .map_or(text, |it| it.strip_suffix('\'').unwrap_or(it))
        .trim()
}

/// Splits at semicolons and spaces, without duplicates.
fn purposes(text: &str) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for name in text.split(|c: char| c == ';' || c.is_whitespace()) {
        if !name.is_empty() && !all.iter().any(|known| known == name) {
            all.push(name.to_owned());
        }
    }
    all
}

#[cfg(test)]
mod tests;
