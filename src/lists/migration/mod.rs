//! Reads another system's export, to load its consents or to compare its decisions.
//!
//! A [`Table`] decides which rows are opt-outs, as it does for an import. An import resolves any
//! other doubt in favor of an opt-out. Here, a guess could allow processing or hide a difference,
//! so a doubtful row is rejected.

mod conditions;
mod consent;
mod consent_columns;
mod decisions;

use std::mem;

use refrain_base::limits::MAX_IDENTIFIERS;
use refrain_domain::escaped;
use refrain_proto::v1::Identifier;

pub use self::{
    consent::{Consent, Consents},
    decisions::{Decisions, Status},
};
pub use super::time::millis;
use super::{
    Input, Line, Mapping, Question, ROW_ABOVE_FIRST, ROW_TOO_LONG, Remark, RowError, Table,
    TableError,
    cell::cell,
    columns::{ColumnKind, has_word, is_placeholder},
    fillers::Filler,
    identifiers::{GUESSED_ENCODING, may_be_identifier, parse_cell},
    mapping::scope::may_need,
    phones::{Countries, UNKNOWN_COUNTRY},
    source::SourceFormat,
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
    /// The columns of the identifiers that were left out of the statement.
    pub ignored: Vec<usize>,
    /// `None` if the mapping excludes the row.
    pub statement: Result<Option<T>, RowRejection>,
}

/// A reader of one kind of statement.
pub trait Rows: Send + 'static {
    type Statement: Send + 'static;

    /// Returns the next row, or `None` at the end of the input.
    fn next(&mut self) -> Result<Option<Row<Self::Statement>>, TableError>;
}

pub struct Export {
    table: Table,
    /// The identifier columns that are read.
    columns: Vec<(usize, ColumnKind)>,
    /// The questions that an import would ask. Complete only at the end of the input.
    questions: Vec<Question>,
}

/// The identifiers of one row.
#[derive(Default)]
struct Identifiers {
    valid: Vec<(usize, Identifier)>,
    ignored: Vec<usize>,
    error: Option<RowRejection>,
}

impl Export {
    /// Opens an export for the mapping's only purpose.
    fn open(input: Input, mut mapping: Mapping) -> Result<Self, TableError> {
        // --opted-out-if may omit a value, so a value that suggests an opt-out raises a question.
        for rule in &mut mapping.rules {
            rule.ask_about_new |= mem::take(&mut rule.is_answer);
        }
        let table = Table::open(input.into_stored()?, &mapping)?;
        let mut columns = table.resolved.columns.clone();
        columns.retain(|(index, kind)| kind.is_identifier() && *index < table.layout.names.len());
        Ok(Self { columns, questions: table.questions.clone(), table })
    }

    pub fn header(&self) -> &[String] {
        &self.table.layout.names
    }

    fn purpose(&self) -> &str {
        self.table.mapping().purposes.first().map_or("*", String::as_str)
    }

    /// Returns whether a column has addresses or numbers that the purpose does not use.
    fn is_other_channel(&self, kind: &ColumnKind) -> bool {
        matches!(kind.identifier_type(), Some(kind @ ("email" | "phone"))
            if !may_need(kind, &self.table.mapping().purposes))
    }

    /// Describes which columns are read, and which are not.
    fn notes(&self, roles: &[(usize, &str)], unused: &[usize]) -> Vec<String> {
        let mut notes = self.table.notes_with(roles, unused);
        if self.header().iter().any(|name| has_word(name, "account id uuid"))
            && !self.columns.iter().any(|column| column.1.is_custom())
        {
            notes.push("if your services check by account ID, pass --column account=NAME".into());
        }
        notes
    }

    /// Advances to the next row. Returns an import's reading of it, unless the row is damaged.
    fn advance(&mut self) -> Result<Option<Result<Line, RowRejection>>, TableError> {
        let line = loop {
            match self.table.next() {
                Ok(Some(Line::Remark(_, Remark::Comment))) => {}
                Ok(Some(line)) => break line,
                Ok(None) => return Ok(None),
                Err(TableError::Ambiguous(questions)) => {
                    self.questions = questions;
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        };
        self.table.pending.clear();
        let is_cause =
            |error: &RowError| matches!(&line, Line::Rejected(row) if row.reason == error.0);
        let damage = [ROW_TOO_LONG, ROW_ABOVE_FIRST].into_iter().find(is_cause);
        Ok(Some(match damage.or_else(|| self.find_damage()) {
            Some((reason, message)) => Err((reason, message.to_owned())),
            None => Ok(line),
        }))
    }

    /// Completes the current row.
    fn row<T>(
        &mut self,
        statement: Result<Option<T>, RowRejection>,
        mut ids: Identifiers,
    ) -> Row<T> {
        let statement = ids.error.take().map_or(statement, Err);
        let Identifiers { valid, ignored, .. } =
            if matches!(statement, Ok(Some(_))) { ids } else { Identifiers::default() };
        let cells = mem::take(&mut self.table.record.fields);
        Row { line: self.table.record.line, cells, identifiers: valid, ignored, statement }
    }

    /// Returns an error if the cells of a record may not be in their columns.
    fn find_damage(&self) -> Option<RowError> {
        let Table { record, layout, source, .. } = &self.table;
        let (fields, width) = (&record.fields, layout.names.len());
        let is_text = source.format == SourceFormat::Delimited;
        let is_row = |line: &str| {
            let mut cells = line.split(char::from(layout.separator));
            cells.clone().count() == width && cells.any(may_be_identifier)
        };
        let has_rows = |field: &String| field.split(['\r', '\n']).skip(1).any(is_row);
        if record.has_unclosed_quote || (is_text && fields.iter().any(has_rows)) {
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

    /// Reads the identifiers of the current row. `links` says whether they will be linked.
    fn identifiers(&self, links: bool) -> Identifiers {
        let record = &self.table.record;
        let mapping = self.table.mapping();
        let mut found = Identifiers::default();
        let country = self.table.resolved.country_column.map(|index| cell(&record.fields, index));
        let countries = Countries::of_list(mapping.region, mapping.is_region_implied);
        let countries = countries.for_row(country.unwrap_or_default());
        let links = links && self.columns.len() > 1;
        for (index, kind) in &self.columns {
            let mut values = parse_cell(kind, cell(&record.fields, *index), countries);
            // An ID such as `42.0` has two readings, of which the integer is the original.
            if kind.is_custom() && values.len() == 2 {
                values.remove(0);
                values[0].filler = Filler::No;
            }
            for parsed in values {
                let error = match parsed.result {
                    _ if is_placeholder(&parsed.text) => continue,
                    _ if parsed.filler == Filler::Yes => {
                        found.ignored.push(*index);
                        continue;
                    }
                    _ if parsed.has_unknown_country => UNKNOWN_COUNTRY,
                    _ if record.has_guessed_encoding && !parsed.text.is_ascii() => GUESSED_ENCODING,
                    _ if links && parsed.filler == Filler::Possibly => {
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
                if self.is_other_channel(kind) {
                    found.ignored.push(*index);
                } else {
                    found.error = Some(self.in_column("IDENTIFIER_INVALID", *index, error));
                }
            }
        }
        if found.valid.len() > MAX_IDENTIFIERS {
            let message = format!("the line has more than {MAX_IDENTIFIERS} identifiers");
            found.error = Some(("TOO_MANY_IDENTIFIERS", message));
        }
        found
    }

    fn in_column(&self, reason: &'static str, column: usize, message: &str) -> RowRejection {
        (reason, format!("column `{}`: {message}", escaped(&self.header()[column])))
    }
}
