//! Reads another system's export, to load its consents or to compare its decisions.
//!
//! An import resolves doubt in favor of an opt-out. Here, a guess could allow processing or hide a
//! difference, so columns are selected only by name, and a doubtful row is rejected.

mod conditions;
mod consent;

use std::io;

use refrain_base::limits::MAX_IDENTIFIERS;
use refrain_domain::escaped;
use refrain_proto::v1::Identifier;

pub use self::consent::{Consent, ConsentColumns};
pub use super::time::millis;
use super::{
    Input, Mapping, ROW_ABOVE_FIRST, ROW_TOO_LONG, RowEffect, RowError, TableError,
    cell::{UNCALCULATED, cell, is_comment},
    columns::{ColumnKind, has_word, is_placeholder, position},
    fillers::Filler,
    identifiers::{GUESSED_ENCODING, may_be_identifier, parse_cell},
    layout::{Layout, NO_IDENTIFIER_COLUMN, column_name},
    mapping::{
        Matcher, Selection, Survey, country_column, drop_flags, may_need, named_columns,
        roles::{self, Role},
    },
    phones::{Countries, UNKNOWN_COUNTRY},
    quoted_list,
    records::{Record, Records},
    source::{Source, SourceFormat},
};

/// The reason code and the message of a rejected row. The message has none of the row's cells.
pub type RowRejection = (&'static str, String);

/// A row whose columns state a `T` about one person.
pub struct Row<T> {
    /// The 1-based line number in the file.
    pub line: u64,
    pub cells: Vec<String>,
    /// Each identifier, with the index of its column. Empty unless the row has a statement.
    pub identifiers: Vec<(usize, Identifier)>,
    /// Whether an invalid identifier of a channel that the purpose does not use was left out.
    pub has_unused_identifier: bool,
    /// `None` if the mapping's conditions exclude the row.
    pub statement: Result<Option<T>, RowRejection>,
}

/// Interprets the columns other than the identifiers.
pub trait Columns: Send + 'static {
    type Statement: Send + 'static;
    /// Whether the identifiers of a row will be linked.
    const LINKS: bool;

    /// Returns the index and the role of each column that is read.
    fn roles(&self) -> Vec<(usize, &'static str)>;

    fn read(
        &self,
        record: &Record,
        person: &[(usize, Identifier)],
    ) -> Result<Self::Statement, RowRejection>;
}

pub struct Export {
    records: Records<'static>,
    /// The lines above the header that may contain an identifier, last line first.
    preamble: Vec<Record>,
    layout: Layout,
    columns: Vec<(usize, ColumnKind)>,
    country_column: Option<usize>,
    selection: Selection,
    mapping: Mapping,
    source: Source,
    sample: Survey,
}

/// The identifiers of one row.
#[derive(Default)]
struct Identifiers {
    valid: Vec<(usize, Identifier)>,
    has_unused: bool,
    error: Option<RowRejection>,
}

impl Export {
    pub fn open(input: Input, mapping: Mapping) -> Result<Self, TableError> {
        let mut source = Source::open(input.into_stored()?, &mapping)?;
        source.convert_json(&mapping)?;
        let format = source.format;
        let mut records = Records::new(source.reader())?;
        let layout = Layout::find(&records, &mapping, format)?;
        layout.check_names(&mapping)?;
        let mut preamble = layout.take_preamble(&mut records, format);
        preamble.retain(|record| record.fields.iter().any(|field| may_be_identifier(field)));
        preamble.reverse();
        let names = layout.names.clone();
        let mut columns = named_columns(&names, &mapping);
        let sample = Survey::take(records.buffered(), &names, None, false)?;
        drop_flags(&mut columns, &names, &sample, &mapping);
        columns.retain(|(index, kind)| {
            *kind != ColumnKind::Id || sample.columns[*index].typed_ids > 0
        });
        if !columns.iter().any(|column| column.1.is_identifier()) {
            return Err(TableError::invalid(NO_IDENTIFIER_COLUMN));
        }
        Ok(Self {
            country_column: country_column(&names, &columns, &mapping),
            selection: Selection::new(&mapping, &names),
            records,
            preamble,
            layout,
            columns,
            mapping,
            source,
            sample,
        })
    }

    /// Returns a second reader at the first row.
    fn reread(&mut self) -> io::Result<Records<'static>> {
        let mut records = Records::new(self.source.reader())?;
        self.layout.take_preamble(&mut records, self.source.format);
        Ok(records)
    }

    /// Returns whether a column is unnamed, and either empty or a data frame's leading index.
    fn is_padding(&self, index: usize) -> bool {
        self.layout.names[index] == column_name(&[], index)
            && (self.sample.columns[index].filled == 0 || (index == 0 && self.layout.has_header))
    }

    pub fn header(&self) -> &[String] {
        &self.layout.names
    }

    fn position(&self, name: &str) -> Result<usize, TableError> {
        position(&self.layout.names, name).ok_or_else(|| {
            let found = quoted_list(&self.layout.names);
            TableError::Invalid(format!("there is no column named `{name}`; found {found}"))
        })
    }

    /// Returns whether one of `names` refers to the column at `index`.
    fn is_among<'a>(&self, index: usize, mut names: impl Iterator<Item = &'a String>) -> bool {
        names.any(|name| position(&self.layout.names, name) == Some(index))
    }

    /// Describes which columns are read, and which are not.
    pub fn notes(&self, others: &impl Columns) -> Vec<String> {
        let (mut used, mut ignored, roles) = (Vec::new(), Vec::new(), others.roles());
        for (index, name) in self.layout.names.iter().enumerate() {
            let kind = self.columns.iter().find(|column| column.0 == index);
            let role = match (kind, roles.iter().find(|role| role.0 == index)) {
                (Some((_, kind)), _) if kind.is_identifier() => &kind.to_string(),
                _ if self.is_among(index, self.mapping.only_if.keys()) => "row filter",
                (_, Some((_, role))) => role,
                _ if self.country_column == Some(index) => "country",
                _ => {
                    ignored.push(name.clone());
                    continue;
                }
            };
            used.push(format!("{role} from `{}`", escaped(name)));
        }
        let mut notes = self.source.notes.clone();
        notes.push(format!("reading {}", used.join(", ")));
        if !ignored.is_empty() {
            notes.push(format!("ignored columns: {}", quoted_list(&ignored)));
            let has_id = ignored.iter().any(|name| has_word(name, "account id uuid"));
            if has_id && !self.columns.iter().any(|column| column.1.is_custom()) {
                let hint = "if your services check by account ID, pass --column account=NAME";
                notes.push(hint.to_owned());
            }
        }
        notes
    }

    /// Returns the next row, or `None` at the end of the input.
    pub fn next<C: Columns>(&mut self, others: &C) -> io::Result<Option<Row<C::Statement>>> {
        let is_above_header = !self.preamble.is_empty();
        let mut next = self.preamble.pop();
        while next.is_none() {
            let Some(record) = self.records.next()? else {
                return Ok(None);
            };
            let is_note = matches!(&record.fields[..],
                [text] if is_comment(text) && !may_be_identifier(text));
            next = (!is_note && record.fields != self.layout.names).then_some(record);
        }
        Ok(next.map(|record| {
            let mut row = Row {
                line: record.line,
                cells: Vec::new(),
                identifiers: Vec::new(),
                has_unused_identifier: false,
                statement: Ok(None),
            };
            let error = is_above_header.then_some(ROW_ABOVE_FIRST);
            if let Some((reason, message)) = error.or_else(|| self.find_damage(&record)) {
                row.statement = Err((reason, message.to_owned()));
            } else if self.selection.meets_conditions(&record.fields) {
                let person = self.identifiers(&record, C::LINKS);
                let statement = others.read(&record, &person.valid).map(Some);
                row.statement = person.error.map_or(statement, Err);
                if row.statement.is_ok() {
                    (row.identifiers, row.has_unused_identifier) =
                        (person.valid, person.has_unused);
                }
            }
            row.cells = record.fields;
            row
        }))
    }

    /// Returns an error if the cells of a record may not be in their columns.
    fn find_damage(&self, record: &Record) -> Option<RowError> {
        let (fields, width) = (&record.fields, self.layout.names.len());
        let is_text = self.source.format == SourceFormat::Delimited;
        let is_row = |line: &str| {
            let mut cells = line.split(char::from(self.records.separator));
            cells.clone().count() == width && cells.any(may_be_identifier)
        };
        let has_rows = |field: &String| field.split(['\r', '\n']).skip(1).any(is_row);
        if record.is_too_long {
            Some(ROW_TOO_LONG)
        } else if record.has_unclosed_quote || (is_text && fields.iter().any(has_rows)) {
            Some(("ROW_QUOTE_OPEN", "the line has an unclosed quotation mark"))
        } else if (is_text && fields.len() < width)
            || fields.iter().skip(width).any(|field| !field.is_empty())
        {
            let message = "the line's field count does not match the header";
            Some(("ROW_FIELD_COUNT", message))
        } else {
            None
        }
    }

    fn identifiers(&self, record: &Record, links: bool) -> Identifiers {
        let (mapping, mut found) = (&self.mapping, Identifiers::default());
        let country = self.country_column.map(|index| cell(&record.fields, index));
        let countries = Countries::of_list(mapping.region, mapping.is_region_implied);
        let countries = countries.for_row(country.unwrap_or_default());
        let identifying = self.columns.iter().filter(|column| column.1.is_identifier());
        let links = links && identifying.clone().count() > 1;
        for (index, kind) in identifying {
            let mut values = parse_cell(kind, cell(&record.fields, *index), countries);
            // An ID such as `42.0` has two readings, of which the integer is the original.
            if kind.is_custom() && values.len() == 2 {
                values.remove(0);
                values[0].filler = Filler::No;
            }
            for parsed in values {
                // A numbered address such as `na1990@example.com` is rarely shared.
                let is_numbered =
                    parsed.text.contains('@') && parsed.text.contains(char::is_numeric);
                let error = match parsed.result {
                    _ if parsed.filler == Filler::Yes || is_placeholder(&parsed.text) => continue,
                    _ if parsed.has_unknown_country => UNKNOWN_COUNTRY,
                    _ if record.has_guessed_encoding && !parsed.text.is_ascii() => GUESSED_ENCODING,
                    _ if links && parsed.filler == Filler::Possibly && !is_numbered => {
                        "the value may be a placeholder; if it is real, use `refrain opt-in`"
                    }
                    Ok(identifier) => {
                        if found.valid.iter().all(|known| known.1 != identifier) {
                            found.valid.push((*index, identifier));
                        }
                        continue;
                    }
                    Err(error) => error,
                };
                match kind.identifier_type() {
                    Some(kind @ ("email" | "phone")) if !may_need(kind, &mapping.purposes) => {
                        found.has_unused = true;
                    }
                    _ => {
                        let name = &self.layout.names[*index];
                        found.error = Some(in_column("IDENTIFIER_INVALID", name, error));
                    }
                }
            }
        }
        if found.valid.len() > MAX_IDENTIFIERS {
            let message = format!("the line has more than {MAX_IDENTIFIERS} identifiers");
            found.error = Some(("TOO_MANY_IDENTIFIERS", message));
        }
        found
    }
}

fn in_column(reason: &'static str, name: &str, message: &str) -> RowRejection {
    (reason, format!("column `{}`: {message}", escaped(name)))
}

/// The columns of the mapping's rules, which state whether a person has opted out.
pub struct DecidingColumns {
    rules: Vec<(usize, String, Matcher)>,
    purposes: Vec<String>,
}

impl DecidingColumns {
    pub fn new(export: &Export) -> Result<Self, TableError> {
        let mut rules = Vec::new();
        for rule in &export.mapping.rules {
            let index = export.position(&rule.column)?;
            rules.push((index, rule.column.clone(), Matcher::new(rule)));
        }
        let purposes = export.mapping.purposes.clone();
        for (index, name) in export.header().iter().enumerate() {
            let is_explained = rules.iter().any(|rule| rule.0 == index)
                || export.is_among(
                    index,
                    export.mapping.columns.keys().chain(export.mapping.only_if.keys()),
                );
            if !is_explained
                && roles::classify(name) == (Role::OptOutFlag, true)
                && roles::may_concern(name, &purposes)
            {
                return Err(TableError::Invalid(format!(
                    "`{name}` may also mark opt-outs; add it to --opted-out-if, or pass --column \
                     'ignore={name}' if the old system ignores it for this purpose"
                )));
            }
        }
        Ok(Self { rules, purposes })
    }
}

impl Columns for DecidingColumns {
    /// Whether the person has opted out.
    type Statement = bool;
    const LINKS: bool = false;

    fn roles(&self) -> Vec<(usize, &'static str)> {
        let rules = self.rules.iter();
        rules.map(|rule| (rule.0, "opt-out status")).collect()
    }

    fn read(&self, record: &Record, _: &[(usize, Identifier)]) -> Result<bool, RowRejection> {
        let mut result = Ok(false);
        for (index, name, matcher) in &self.rules {
            let text = cell(&record.fields, *index);
            if text == UNCALCULATED || matcher.is_new_opt_out(text, &self.purposes) {
                let message = "the value may mean an opt-out; list it in --opted-out-if, or \
                    select the other rows with --only-if";
                result = Err(in_column("ROW_STATUS_UNKNOWN", name, message));
            } else if matcher.effect(text) == RowEffect::OptedOut {
                return Ok(true);
            }
        }
        result
    }
}
