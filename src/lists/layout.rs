//! Detects a table's header row and field separator.

use std::collections::HashSet;

use refrain_base::limits::MAX_LIST_COLUMNS;

use super::{
    Mapping, TableError,
    cell::unwrap_cell,
    columns::position,
    identifiers::{MD5_HASH, detect_cell_type, is_domain, is_hash, is_md5, may_be_identifier},
    mapping::named_columns,
    quoted_list,
    records::{Record, Records},
};

/// Candidate field separators.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Number of leading records to search for the header row. Some exports put title lines above it.
const HEADER_SEARCH_RECORDS: usize = 20;

/// The message does not quote the first line, which is personal data if the file has no header.
pub const NO_IDENTIFIER_COLUMN: &str = "no identifier column found; add a header row with a \
    column name such as `email`, `phone` or `id`, or select the column with --column email=NAME";

/// The format of a list before its conversion to delimited text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceFormat {
    Delimited,
    Workbook,
    Json,
}

/// The detected layout of a table.
pub struct Layout {
    pub separator: u8,
    /// Number of records before the first data row.
    preamble: usize,
    /// Whether the record just before the data is a header row with column names.
    pub has_header: bool,
    /// The unique name of each column.
    pub names: Vec<String>,
    /// Number of columns that were recognized by their name or contents.
    recognized: usize,
    /// Whether each line is a number from the US National Do Not Call Registry.
    pub is_do_not_call: bool,
    /// The columns of custom identifier types.
    id_columns: Vec<usize>,
}

impl Layout {
    pub fn find(
        records: &Records<'_>,
        mapping: &Mapping,
        format: SourceFormat,
    ) -> Result<Self, TableError> {
        let mut layout = Self::detect(records, mapping, format)?;
        if layout.names.len() > MAX_LIST_COLUMNS {
            return Err(TableError::invalid(
                "the list has more than 16,384 columns; export only the columns that identify \
                 people and state their choices",
            ));
        }
        let columns = named_columns(&layout.names, mapping).into_iter();
        layout.id_columns =
            columns.filter_map(|(index, kind)| kind.is_custom().then_some(index)).collect();
        Ok(layout)
    }

    fn detect(
        records: &Records<'_>,
        mapping: &Mapping,
        format: SourceFormat,
    ) -> Result<Self, TableError> {
        let first = records.peek(b'\n', 1).pop().and_then(|mut fields| fields.pop());
        let Some(first) = first.map(|line| line.to_ascii_lowercase()) else {
            return Err(TableError::invalid(if records.is_fully_buffered() {
                "the file is empty"
            } else {
                "the first line or row is too long; the limit is 65,536 bytes"
            }));
        };
        if format == SourceFormat::Json {
            return Ok(Self::with_header(b',', 1, &records.peek(b',', 1).concat(), 0));
        }
        // Honor Excel's `sep=` directive on the first line.
        let separators = match first.strip_prefix("sep=").map(str::as_bytes) {
            Some([separator]) => vec![*separator],
            _ => SEPARATORS.to_vec(),
        };
        let best = |find: fn(u8, &[Vec<String>], &Mapping) -> Option<Self>, count| {
            let candidates = separators.iter().filter_map(|separator| {
                find(*separator, &records.peek(*separator, count), mapping)
            });
            // `max_by_key` returns the last maximum, so reverse the order to let the first
            // candidate win a tie.
            candidates.rev().max_by_key(|layout| (layout.recognized, layout.names.len()))
        };
        best(Self::detect_by_name, HEADER_SEARCH_RECORDS)
            .or_else(|| Self::detect_do_not_call(records))
            .or_else(|| best(Self::detect_by_content, HEADER_SEARCH_RECORDS))
            .or_else(|| best(Self::detect_by_content, usize::MAX))
            .ok_or_else(|| no_identifier_column(records))
    }

    fn with_header(separator: u8, preamble: usize, header: &[String], recognized: usize) -> Self {
        let (mut names, mut used) = (Vec::new(), HashSet::new());
        for (index, name) in header.iter().enumerate() {
            let name = match name {
                _ if name.is_empty() => column_name(&[], index),
                _ if used.contains(name) => format!("{name} ({})", index + 1),
                _ => name.clone(),
            };
            used.insert(name.clone());
            names.push(name);
        }
        Self {
            separator,
            preamble,
            has_header: true,
            names,
            recognized,
            is_do_not_call: false,
            id_columns: Vec::new(),
        }
    }

    fn without_header(separator: u8, preamble: usize, width: usize, recognized: usize) -> Self {
        Self {
            has_header: false,
            ..Self::with_header(separator, preamble, &vec![String::new(); width], recognized)
        }
    }

    /// Looks for a header row that has at least one recognized identifier column.
    fn detect_by_name(separator: u8, records: &[Vec<String>], mapping: &Mapping) -> Option<Self> {
        // Stop at the first record that contains an identifier, because that is a data row.
        let mut leading =
            records.iter().take_while(|record| count_identifiers(record, mapping) == 0).enumerate();
        leading.find_map(|(index, names)| {
            let is_comment = names[0].starts_with('#') && names[0] != "#";
            if is_comment || names.iter().any(|cell| may_be_identifier(cell)) {
                return None;
            }
            let columns = named_columns(names, mapping);
            let has_identifier = columns.iter().any(|column| column.1.is_identifier());
            has_identifier.then(|| Self::with_header(separator, index + 1, names, columns.len()))
        })
    }

    /// Detects the format of the US National Do Not Call Registry, in which each line is an area
    /// code, a comma and seven digits. In this format, the whole line is read as one phone number.
    fn detect_do_not_call(records: &Records<'_>) -> Option<Self> {
        let digits = |text: &String, count| {
            text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit())
        };
        let is_number = |record: &Vec<String>| match &record[..] {
            [area, rest] => digits(area, 3) && digits(rest, 7),
            _ => false,
        };
        let first = records.peek(b',', HEADER_SEARCH_RECORDS);
        (!first.is_empty() && first.iter().all(is_number))
            .then(|| Self { is_do_not_call: true, ..Self::without_header(b'|', 0, 1, 1) })
    }

    /// Looks for the first record with an identifier. The record before it may be a header.
    fn detect_by_content(
        separator: u8,
        records: &[Vec<String>],
        mapping: &Mapping,
    ) -> Option<Self> {
        let is_row = |record: &Vec<String>| {
            count_identifiers(record, mapping) > 0
                || matches!(&record[..], [cell] if is_domain(cell))
        };
        let first = records.iter().position(is_row)?;
        let (width, recognized) =
            (records[first].len(), count_identifiers(&records[first], mapping));
        let is_header = |record: &Vec<String>| {
            record.len() == width
                && !record[0].starts_with('#')
                && !record.iter().any(|cell| may_be_identifier(cell))
        };
        // Rows without an identifier may lie between the header and the first row with one. They
        // have an empty cell where that row has its identifier.
        let is_filled = |record: &Vec<String>| {
            let mut cells = record.iter().zip(&records[first]);
            cells.all(|(name, cell)| !name.is_empty() || !may_be_identifier(cell))
        };
        let same_width = records[..first].iter().enumerate().rev();
        let header = same_width
            .take_while(|(_, record)| record.len() == width)
            .find(|(_, record)| is_filled(record));
        Some(match header.filter(|(_, record)| is_header(record)) {
            Some((index, names)) => Self::with_header(separator, index + 1, names, recognized),
            None => Self::without_header(separator, first, width, recognized),
        })
    }

    /// Returns whether the buffered rows contain an identifier.
    pub fn has_people(&self, records: &Records<'_>, mapping: &Mapping) -> bool {
        let columns = named_columns(&self.names, mapping);
        let mapped = mapping.columns.keys();
        let mapped: HashSet<usize> =
            mapped.filter_map(|name| position(&self.names, name)).collect();
        let selected: HashSet<usize> = columns
            .iter()
            .filter(|(index, kind)| kind.is_identifier() && mapped.contains(index))
            .map(|column| column.0)
            .collect();
        let rows = records.peek(self.separator, usize::MAX);
        let mut cells = rows.iter().skip(self.preamble).flat_map(|row| row.iter().enumerate());
        !records.is_fully_buffered()
            || cells.any(|(index, cell)| {
                may_be_identifier(unwrap_cell(cell))
                    || is_hash(cell)
                    || cell.contains([':', '='])
                    || (!cell.is_empty() && selected.contains(&index))
            })
    }

    /// Fails if `mapping` refers to a column that the table does not have, or was saved without one
    /// that it has.
    pub fn check_names(&self, mapping: &Mapping) -> Result<(), TableError> {
        mapping.check_known(&self.names)?;
        mapping.column_names().try_for_each(|name| self.position(name).map(drop))
    }

    pub fn position(&self, name: &str) -> Result<usize, TableError> {
        position(&self.names, name).ok_or_else(|| {
            let found = quoted_list(&self.names);
            TableError::Invalid(format!("there is no column named `{name}`; found {found}"))
        })
    }

    /// Advances `records` to the first data row, and returns the records before it.
    pub fn take_preamble(&self, records: &mut Records<'_>, format: SourceFormat) -> Vec<Record> {
        records.separator = self.separator;
        let preamble = records.take_buffered(self.preamble);
        if format == SourceFormat::Json {
            // The header is not part of the original file.
            records.reset_line_count();
        } else {
            records.width = Some(self.names.len());
            records.id_columns.clone_from(&self.id_columns);
        }
        preamble
    }
}

/// Returns the error for a list without identifiers.
pub fn no_identifier_column(records: &Records<'_>) -> TableError {
    let lines = records.peek(b'\n', HEADER_SEARCH_RECORDS).concat();
    let mut cells = lines.iter().flat_map(|line| line.split([',', ';', '\t', '|', '"']));
    if cells.any(|cell| is_md5(cell.trim())) {
        return TableError::Invalid(format!("{NO_IDENTIFIER_COLUMN}\n  {MD5_HASH}"));
    }
    TableError::invalid(NO_IDENTIFIER_COLUMN)
}

fn count_identifiers(record: &[String], mapping: &Mapping) -> usize {
    // The user has said that the table contains phone numbers.
    let has_numbers =
        mapping.country_column.is_some() || mapping.columns.values().any(|kind| kind == "phone");
    let is_identifier = |cell: &&String| {
        let cell = unwrap_cell(cell);
        // Cells with several addresses count only by their first.
        let first = cell.split_once(' ').map(|(first, _)| first.trim_end_matches([',', ';']));
        detect_cell_type(cell, mapping.region).is_some()
            || (cell.matches('@').count() > 1
                && first.and_then(|first| detect_cell_type(first, None)).is_some())
            || (has_numbers && may_be_identifier(cell))
    };
    record.iter().filter(is_identifier).count()
}

/// Returns the name of the column at `index`, which may be beyond the header.
pub fn column_name(names: &[String], index: usize) -> String {
    let name = names.get(index).cloned();
    name.unwrap_or_else(|| format!("column {}", index + 1))
}
