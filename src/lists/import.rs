//! Reads a list as opt-outs.

use refrain_domain::escaped;
use refrain_proto::v1::ImportRow;

use super::{
    Input, Mapping, Question, ROW_ABOVE_FIRST, ROW_TOO_LONG, RejectedRow, RowError, TableError,
    cell::is_comment,
    columns::{ColumnKind, position, simplified},
    identifiers::may_be_identifier,
    import_row::{Outcome, RowReader},
    layout::{Layout, column_name},
    mapping::{Effect, Resolved, Survey, resolve},
    records::{Record, Records},
    source::{Cancellation, Source},
};

const ENCLOSED_ROWS: RowError = (
    "ROW_QUOTE_OPEN",
    "the line is part of a quoted field that starts on the previous line and seems to contain \
     other rows, which were not imported; if so, remove the stray quotation marks",
);

#[derive(Debug, PartialEq)]
pub enum Line {
    /// A row to import, with its line number and any warnings.
    Row(u64, ImportRow, Vec<Remark>),
    /// An invalid row, which is not imported.
    Rejected(RejectedRow),
    /// A skipped line: a comment, or a row that is not an opt-out.
    Remark(u64, Remark),
}

/// A warning about an input line, or the reason why the line was skipped. A remark never includes
/// the contents of the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remark {
    Comment,
    NotOptedOut,
    /// The row repeats a line, for a possible placeholder or the second reading of a phone number.
    /// The identifier is imported on its own, because linking it could join different people.
    Unlinked,
    /// The opt-out time is invalid, so the current time is used instead.
    UnusableTime(&'static str),
    /// One of the row's identifiers is invalid, ignored or possibly misread.
    UnusableIdentifier(&'static str),
    /// Like [`Self::UnusableIdentifier`], but the list must be corrected, because the identifier is
    /// probably real and was not opted out as intended.
    MissedIdentifier(&'static str),
}

/// A list to import. Each line is accepted as a row, rejected, or skipped with an explanation.
pub struct Table {
    records: Records<'static>,
    /// The lines above the data that may contain an identifier, last line first.
    preamble: Vec<Record>,
    layout: Layout,
    resolved: Resolved,
    reader: RowReader,
    notes: Vec<String>,
    /// Further rows of the most recently read line.
    pending: Vec<Line>,
    /// The cells of the most recently read line.
    cells: Vec<String>,
    cancellation: Cancellation,
}

impl Table {
    /// Completes `mapping` for the list and verifies that every row has one interpretation.
    ///
    /// A stream can be verified only up to its first 64 KiB. [`Self::next`] fails at a later row
    /// that the mapping does not cover.
    pub fn open(input: Input, mapping: &Mapping) -> Result<Self, TableError> {
        let mut source = Source::open(input, mapping)?;
        source.convert_json(mapping)?;
        let (format, notes) = (source.format, std::mem::take(&mut source.notes));
        let cancellation = source.cancellation();
        let mut records = Records::new(source.reader())?;
        let layout = Layout::find(&records, mapping, format)?;
        layout.check_names(mapping)?;
        let mut preamble = layout.take_preamble(&mut records, format);
        preamble.truncate(
            preamble
                .len()
                .saturating_sub(usize::from(layout.has_header)),
        );
        preamble.retain(|record| record.fields.iter().any(|field| may_be_identifier(field)));
        preamble.reverse();

        let is_complete = !source.is_stream() || records.is_fully_buffered();
        let mut rows = || {
            if source.is_stream() {
                return Ok(records.buffered());
            }
            let mut rows = Records::new(source.reader())?;
            layout.take_preamble(&mut rows, format);
            Ok::<_, TableError>(rows)
        };
        let mut mapping = mapping.clone();
        if layout.is_do_not_call && mapping.columns.is_empty() {
            mapping.set_column(&layout.names[0], "phone");
        }
        let resolved = resolve(&mapping, &layout.names, |time_column| {
            Ok(Survey::take(
                rows()?,
                &layout.names,
                time_column,
                is_complete,
            )?)
        })?;
        let mut reader = RowReader::new(&resolved, &layout);
        if resolved.may_stop(&layout.names) {
            let mut rows = rows()?;
            while let Some(record) = rows.next()? {
                cancellation.check()?;
                if let Some(rule) = reader.undecided_rule(&record) {
                    return Err(resolved
                        .question(&layout.names, &resolved.mapping.rules[rule])
                        .into());
                }
            }
        }
        Ok(Self {
            records,
            preamble,
            layout,
            resolved,
            reader,
            notes,
            pending: Vec::new(),
            cells: Vec::new(),
            cancellation,
        })
    }

    /// Returns the complete mapping. Opening the list with it gives the same result.
    pub fn mapping(&self) -> &Mapping {
        &self.resolved.mapping
    }

    /// Describes for the user how the list is interpreted, including every column that matters.
    pub fn notes(&self) -> Vec<String> {
        let (names, resolved) = (&self.layout.names, &self.resolved);
        let mut notes = self.notes.clone();
        let mut influential = Vec::new();
        if let Some(export) = resolved.export {
            let keys: Vec<String> = export.header.iter().map(|name| simplified(name)).collect();
            influential.extend(
                (0..names.len()).filter(|index| keys.contains(&simplified(&names[*index]))),
            );
            let header: Vec<String> = influential
                .iter()
                .map(|index| names[*index].clone())
                .collect();
            notes.push(format!(
                "recognized {} by the columns {}",
                export.name,
                super::quoted_list(&header)
            ));
        }
        let read = resolved
            .columns
            .iter()
            .filter(|column| column.1 != ColumnKind::Ignored);
        let mut used: Vec<(usize, String)> = read
            .map(|(index, kind)| (*index, kind.to_string()))
            .collect();
        let conditions = resolved
            .mapping
            .only_if
            .keys()
            .map(|name| (position(names, name), "row filter"));
        let rules = resolved
            .mapping
            .rules
            .iter()
            .map(|rule| (position(names, &rule.column), "opt-out status"));
        let others = [
            (resolved.time_column, "opt-out time"),
            (resolved.country_column, "country"),
        ];
        for (index, content) in others.into_iter().chain(conditions).chain(rules) {
            if let Some(index) = index.filter(|index| used.iter().all(|column| column.0 != *index))
            {
                used.push((index, content.to_owned()));
            }
        }
        let describe = |(index, content): &(usize, String)| {
            format!("{content} from `{}`", escaped(&column_name(names, *index)))
        };
        notes.push(format!(
            "reading {}",
            used.iter().map(describe).collect::<Vec<_>>().join(", ")
        ));
        notes.extend(resolved.notes.iter().cloned());
        influential.extend(used.iter().map(|column| column.0));
        let is_ignored = |index: &usize| {
            !influential.contains(index) && resolved.survey.columns[*index].filled > 0
        };
        let ignored: Vec<_> = (0..names.len())
            .filter(is_ignored)
            .map(|index| escaped(&names[index]))
            .collect();
        if !ignored.is_empty() {
            notes.push(format!("ignored columns: {}", ignored.join(", ")));
        }
        notes
    }

    /// Returns the column names, or an empty slice if the table has no header row.
    pub fn names(&self) -> &[String] {
        if self.layout.has_header {
            &self.layout.names
        } else {
            &[]
        }
    }

    /// Returns the cells of the most recently read line.
    pub fn cells(&self) -> &[String] {
        &self.cells
    }

    /// Returns the SHA-256 of the text up to the end of the most recently read line.
    pub fn sha256(&self) -> [u8; 32] {
        self.records.sha256()
    }

    /// Returns the next non-empty line, or `None` at the end of the input.
    pub fn next(&mut self) -> Result<Option<Line>, TableError> {
        self.cancellation.check()?;
        if let Some(line) = self.pending.pop() {
            return Ok(Some(line));
        }
        let (record, is_above_header) = match self.preamble.pop() {
            Some(record) => (record, self.layout.has_header),
            None => match self.records.next()? {
                Some(record) => (record, false),
                None => return Ok(None),
            },
        };
        let outcome = if record.is_too_long {
            Outcome::Rejected(ROW_TOO_LONG)
        } else if is_above_header && !is_comment(&record.fields[0]) {
            // The line might have a different layout, so the meaning of its fields is unknown.
            Outcome::Rejected(ROW_ABOVE_FIRST)
        } else {
            self.reader.read(&record)
        };
        if self
            .reader
            .has_enclosed_rows(&record, self.layout.separator)
        {
            let rejected = RejectedRow::new(record.line + 1, ENCLOSED_ROWS);
            self.pending.push(Line::Rejected(rejected));
        }
        let line = match outcome {
            Outcome::Row(row, remarks, unlinked) => {
                self.pending.extend(unlinked.into_iter().map(|identifier| {
                    let row = ImportRow {
                        identifiers: vec![identifier],
                        ..row.clone()
                    };
                    Line::Row(record.line, row, vec![Remark::Unlinked])
                }));
                Line::Row(record.line, row, remarks)
            }
            Outcome::Skipped(remark) => Line::Remark(record.line, remark),
            Outcome::Rejected(error) => Line::Rejected(RejectedRow::new(record.line, error)),
            Outcome::UnknownValue(rule) => return Err(self.unknown_value(rule, &record).into()),
            Outcome::UnknownDateOrder => {
                let column = self.mapping().time_column.clone().unwrap_or_default();
                return Err(Question::DateOrder { column }.into());
            }
        };
        self.cells = record.fields;
        Ok(Some(line))
    }

    /// Builds the question for a value that the survey did not see.
    fn unknown_value(&self, rule: usize, record: &Record) -> Question {
        let (names, rule) = (&self.layout.names, &self.mapping().rules[rule]);
        let mut question = self.resolved.question(names, rule);
        let value = position(names, &rule.column).and_then(|index| record.fields.get(index));
        if let (Question::Rows { values, .. }, Some(value)) = (&mut question, value) {
            values.extend(super::ValueCount::printable(value, 1, Effect::Stop));
        }
        question
    }
}
