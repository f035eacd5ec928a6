//! Summarizes the values of each column in bounded memory.
//!
//! Inference uses only the parts of the summary that do not depend on the order of the rows.

use std::{
    borrow::Cow,
    collections::{BTreeSet, HashMap},
    io,
};

use super::{
    date_kind::DateKind,
    markers,
    roles::{self, Role},
    rule::Matcher,
    shared_numbers::SharedNumbers,
    words::{Word, key},
};
use crate::{
    DateOrder, ValueCount,
    cell::{is_comment, is_printable, unwrap_cell},
    columns::ColumnKind,
    identifiers::{is_domain, resembles_number},
    phones::has_phone_format,
    records::Records,
    time::{self, Reading},
};

/// Maximum number of distinct values outside the vocabulary that are counted per column.
const VALUES_MAX: usize = 64;

/// Maximum length in bytes of a value that is counted.
const VALUE_BYTES_MAX: usize = 80;

/// Number of leading cells of a column that are tested for formats that are slow to recognize.
const SAMPLE_CELLS: u64 = 50;

/// Maximum number of columns beyond the header that are searched for identifiers.
const EXTRA_COLUMNS_MAX: usize = 8;

pub struct Survey {
    pub rows: u64,
    /// Number of rows that have no values beyond the header.
    aligned_rows: u64,
    pub columns: Vec<ColumnSurvey>,
    /// False if the survey covers only the beginning of a stream.
    pub is_complete: bool,
    /// Whether each column is named as an identifier column.
    is_identifier: Vec<bool>,
    time_column: Option<usize>,
    pub shared_numbers: SharedNumbers,
}

#[derive(Default)]
pub struct ColumnSurvey {
    /// Number of non-empty cells.
    pub filled: u64,
    pub addresses: u64,
    pub domains: u64,
    /// Number of cells that resemble a phone number, with or without a country code.
    pub numbers: u64,
    pub international_numbers: u64,
    /// Number of cells that could have the form `TYPE:VALUE`.
    pub typed_ids: u64,
    /// The first identifier, and whether another cell differs from it.
    first_identifier: Option<String>,
    pub is_varied: bool,
    /// Number of cells for each [`Word`].
    words: [u64; Word::Unknown as usize + 1],
    /// The spelling and count of each value, by key. Vocabulary words are always included.
    values: HashMap<String, (String, u64)>,
    /// Whether `values` omits some values.
    pub is_truncated: bool,
    /// The labels of the clauses that suggest an opt-out, also in the cells that `values` omits.
    requests: BTreeSet<String>,
    /// The role that the column's name suggests.
    role: Role,
    sample: Sample,
    /// Whether the name allows the column to be the time column.
    may_be_time: bool,
    pub dates: DateSurvey,
}

/// The formats of a column's first cells, other than missing values.
#[derive(Default)]
struct Sample {
    cells: u64,
    dates: u64,
    /// Number of plain numbers that could be dates, such as Unix times.
    numeric_dates: u64,
    phone_formats: u64,
    /// Number of cells other than dates that have enough digits for a phone number or a date.
    long_numbers: u64,
}

/// A summary of the dates in a possible time column.
#[derive(Default)]
pub struct DateSurvey {
    pub readable: u64,
    pub unreadable: u64,
    pub has_day_first: bool,
    pub has_month_first: bool,
    pub has_ambiguous: bool,
}

impl Survey {
    /// Starts an empty survey. `names` are the column names.
    pub fn new(names: &[String], time_column: Option<usize>, is_complete: bool) -> Self {
        let column = |name: &String| ColumnSurvey {
            role: roles::classify(name).0,
            may_be_time: time_column.is_none() && DateKind::of(name) >= DateKind::Created,
            ..ColumnSurvey::default()
        };
        let is_named =
            |name: &String| matches!(ColumnKind::by_name(name), Some(ColumnKind::Value(_)));
        Self {
            rows: 0,
            aligned_rows: 0,
            columns: names.iter().map(column).collect(),
            is_complete,
            is_identifier: names.iter().map(is_named).collect(),
            time_column,
            shared_numbers: SharedNumbers::new(names),
        }
    }

    /// Reads all of `records`.
    pub fn take(
        records: Records<'_>,
        names: &[String],
        time_column: Option<usize>,
        is_complete: bool,
    ) -> io::Result<Self> {
        let mut survey = Self::new(names, time_column, is_complete);
        records.scan(|fields| survey.add(fields, names))?;
        // The cells that short rows lack are blank. Counting them here keeps the cost of a row
        // independent of the width of the header.
        for column in &mut survey.columns[..names.len()] {
            column.words[Word::Blank as usize] += survey.aligned_rows - column.total();
        }
        Ok(survey)
    }

    /// Adds a record, unless it is empty, a comment or a repeated header.
    pub fn add(&mut self, fields: &[impl AsRef<str>], names: &[String]) {
        let texts = || fields.iter().map(|field| field.as_ref().trim());
        let is_note = fields.first().is_some_and(|first| is_comment(first.as_ref()))
            && !texts().any(|text| text.contains(['@', '+']));
        if texts().eq(names) || is_note || texts().all(str::is_empty) {
            return;
        }
        let width = names.len();
        let is_aligned = texts().skip(width).all(str::is_empty);
        let seen = fields.len().min(width + EXTRA_COLUMNS_MAX);
        if self.columns.len() < seen {
            self.columns.resize_with(seen, ColumnSurvey::default);
        }
        self.rows += 1;
        self.shared_numbers.add(fields);
        self.aligned_rows += u64::from(is_aligned);
        for (index, (column, field)) in self.columns.iter_mut().zip(fields).enumerate() {
            let text = unwrap_cell(field.as_ref());
            let has_identifier = column.add_shape(text);
            if !is_aligned || index >= width {
                continue;
            }
            let is_flag = column.role == Role::OptOutFlag
                && !text.contains(|c: char| c.is_ascii_digit() && text.len() > 4);
            let is_time = Some(index) == self.time_column || (column.may_be_time && !is_flag);
            if is_time && column.dates.add(text) {
                column.add_opaque(Word::Date);
            } else if has_identifier && (self.is_identifier[index] || !column.may_have_dates()) {
                column.add_opaque(Word::Unknown);
                if !self.is_identifier[index] {
                    column.add_requests(text);
                }
            } else {
                column.add_value(text);
            }
        }
    }
}

impl ColumnSurvey {
    /// Counts a cell by its shape, and returns whether it resembles an identifier.
    fn add_shape(&mut self, text: &str) -> bool {
        if text.is_empty() {
            return false;
        }
        self.filled += 1;
        if self.sample.cells < SAMPLE_CELLS && !time::is_missing(text) {
            self.sample.add(text);
        }
        self.typed_ids += u64::from(text.contains(':'));
        let host = text.split_once('@').map(|(_, host)| host);
        // Exclude sentences and serialized objects that mention an address.
        let is_prose = || {
            text.split(' ').filter(|word| !word.contains('@')).count() > 3
                || text.starts_with('{')
                || text.lines().any(|line| !line.is_empty() && !line.contains('@'))
        };
        if host.is_some_and(|host| host.contains('.')) && !is_prose() {
            self.addresses += 1;
        } else if resembles_number(text.trim_start_matches("tel:")) {
            self.numbers += 1;
            self.international_numbers += u64::from(text.starts_with(['+', 't']));
        } else {
            self.domains += u64::from(text.contains('.') && is_domain(text));
            return false;
        }
        let first = self.first_identifier.get_or_insert_with(|| text.to_owned());
        self.is_varied = self.is_varied || first != text;
        true
    }

    fn may_have_dates(&self) -> bool {
        matches!(self.role, Role::OptOutFlag | Role::ConsentFlag | Role::Cause | Role::Detail)
    }

    fn add_opaque(&mut self, word: Word) {
        self.words[word as usize] += 1;
        self.is_truncated = true;
    }

    fn add_value(&mut self, text: &str) {
        if text.len() > VALUE_BYTES_MAX {
            self.add_requests(text);
            let is_list = text.starts_with('[');
            return self.add_opaque(if is_list { Word::List } else { Word::Unknown });
        }
        let key = key(text);
        let word = if self.may_have_dates() {
            Word::classify_with_dates(text, &key, self.role == Role::Detail)
        } else {
            Word::classify(text, &key)
        };
        self.words[word as usize] += 1;
        if word == Word::Blank {
            return;
        }
        if let Some((_, count)) = self.values.get_mut(&key) {
            *count += 1;
            return;
        }
        self.add_requests(text);
        if word != Word::Date && (self.values.len() < VALUES_MAX || Word::exact(&key).is_some()) {
            self.values.insert(key, (text.to_owned(), 1));
        } else {
            self.is_truncated = true;
        }
    }

    fn add_requests(&mut self, text: &str) {
        let labels = markers::find_all(text, &[]).map(markers::label);
        let room = VALUES_MAX.saturating_sub(self.requests.len());
        self.requests
            .extend(labels.filter(|label| is_printable(label)).take(room).map(Cow::into_owned));
    }

    /// Returns the labels of the requests that concern `purposes`.
    pub fn requests(&self, purposes: &[String]) -> impl Iterator<Item = &str> {
        let labels = self.requests.iter().map(String::as_str);
        labels.filter(|label| markers::find(label, purposes).is_some())
    }

    pub fn count(&self, word: Word) -> u64 {
        self.words[word as usize]
    }

    pub fn has(&self, word: Word) -> bool {
        self.count(word) > 0
    }

    pub fn has_any(&self, words: &[Word]) -> bool {
        words.iter().any(|word| self.has(*word))
    }

    /// Returns the number of cells, including blank ones.
    pub fn total(&self) -> u64 {
        self.words.iter().sum()
    }

    /// Returns whether every non-blank value is one of `words`.
    pub fn has_only(&self, words: &[Word]) -> bool {
        let matching: u64 = words.iter().map(|word| self.count(*word)).sum();
        matching + self.count(Word::Blank) == self.total()
    }

    pub fn is_blank(&self) -> bool {
        self.has_only(&[])
    }

    /// Returns whether most of the first cells are dates. `counts_numbers` includes plain numbers.
    pub fn has_dates(&self, counts_numbers: bool) -> bool {
        let numeric = if counts_numbers { self.sample.numeric_dates } else { 0 };
        (self.sample.dates + numeric) * 2 > self.sample.cells
    }

    /// Returns whether most of the first cells are punctuated like phone numbers.
    pub fn has_phone_format(&self) -> bool {
        self.sample.phone_formats * 2 > self.sample.cells
    }

    pub fn has_long_numbers(&self) -> bool {
        self.numbers + self.sample.long_numbers > 0
    }

    /// Returns the first cell that resembles an identifier.
    pub fn example(&self) -> Option<&str> {
        self.first_identifier.as_deref()
    }

    /// Returns the recorded values and their counts, most common first.
    pub fn values(&self) -> Vec<(&str, u64)> {
        let mut values: Vec<_> =
            self.values.values().map(|(text, count)| (&**text, *count)).collect();
        values.sort_unstable_by_key(|&(text, count)| (std::cmp::Reverse(count), text));
        values
    }

    /// Returns the values that can be shown to the user, with their effect under `matcher`.
    pub fn printable_values(&self, matcher: &Matcher) -> Vec<ValueCount> {
        let count = |(value, rows)| ValueCount::printable(value, rows, matcher.effect(value));
        self.values().into_iter().filter_map(count).collect()
    }
}

impl Sample {
    fn add(&mut self, text: &str) {
        self.cells += 1;
        let is_date = text.len() <= VALUE_BYTES_MAX
            && match time::read(text) {
                Some(Reading::Either { .. }) => true,
                Some(_) => time::parse(text, None, None).is_ok(),
                None => false,
            };
        if is_date && text.replace(',', ".").parse::<f64>().is_err() {
            self.dates += 1;
            return;
        }
        self.numeric_dates += u64::from(is_date);
        self.phone_formats += u64::from(resembles_number(text) && has_phone_format(text));
        self.long_numbers += u64::from(text.bytes().filter(u8::is_ascii_digit).count() >= 6);
    }
}

impl DateSurvey {
    /// Records a cell, and returns whether it is a date.
    fn add(&mut self, text: &str) -> bool {
        if time::is_missing(text) {
            return false;
        }
        let Some(reading) = time::read(text) else {
            self.unreadable += 1;
            return false;
        };
        match reading {
            Reading::Certain(_) => {}
            Reading::Implies(DateOrder::DayFirst, _) => self.has_day_first = true,
            Reading::Implies(DateOrder::MonthFirst, _) => self.has_month_first = true,
            Reading::Either { has_periods, .. } => self.has_ambiguous |= !has_periods,
        }
        self.readable += 1;
        true
    }

    /// Returns the order that the column implies.
    pub fn order(&self) -> Option<DateOrder> {
        match (self.has_day_first, self.has_month_first) {
            (true, false) => Some(DateOrder::DayFirst),
            (false, true) => Some(DateOrder::MonthFirst),
            _ => None,
        }
    }

    /// Returns whether some date cannot be read in `order`.
    pub fn conflicts_with(&self, order: Option<DateOrder>) -> bool {
        match order {
            Some(DateOrder::DayFirst) => self.has_month_first,
            Some(DateOrder::MonthFirst) => self.has_day_first,
            None => self.has_ambiguous,
        }
    }
}
