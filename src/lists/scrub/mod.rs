//! Reads a list for scrubbing. Each row provides the identifiers to check. It also keeps its
//! original bytes, so that the row can be written out unchanged.

mod json_lines;
mod row;
mod row_format;
mod third_party;
mod unchecked;

use std::io::{self, Cursor, Read as _};

use refrain_domain::escaped;

use self::{
    json_lines::JsonLinesReader,
    row::{RowLayout, find_country, is_email_only, parse_row},
    row_format::{DENIED_COLUMNS, REJECTED_COLUMNS},
    third_party::ThirdParties,
    unchecked::UncheckedColumns,
};
pub use self::{
    row::{Person, RawRow, ScrubRow},
    row_format::RowFormat,
    unchecked::UncheckedColumn,
};
use super::{
    Input, Mapping, ROW_ABOVE_FIRST, Rule, TableError, Words,
    audit::columns::{LogCells, LogColumns},
    cell::is_comment,
    columns::ColumnKind,
    identifiers::{is_address, may_be_identifier},
    layout::{Layout, NO_IDENTIFIER_COLUMN, column_name},
    mapping::{
        Resolved, Survey, candidate_columns, check_entries, drop_flags, missing_phone,
        named_columns, needs_phone, resolve,
    },
    quoted_list,
    records::{BYTE_ORDER_MARK, Record, Records},
    source::{Cancellation, Source, SourceFormat},
};

/// A reader for a list to be scrubbed. It ignores the parts of a mapping that select rows.
pub struct ScrubReader {
    rows: Rows,
    row_format: RowFormat,
    preamble: Preamble,
    notes: Vec<String>,
    unchecked: UncheckedColumns,
    extension: Option<&'static str>,
    cancellation: Cancellation,
    /// The additional columns, if the list is a log.
    log: Option<LogColumns>,
    /// The mapping to save. JSON objects are read one at a time, so their fields are unknown.
    pub saved_mapping: Option<Mapping>,
}

enum Rows {
    Delimited(Box<Records<'static>>, Box<RowLayout>, ThirdParties),
    JsonLines(Box<JsonLinesReader>),
}

/// The input before the first data row: byte order mark, titles and header.
#[derive(Default)]
pub struct Preamble {
    /// The preamble as it appears in the input. Written before the allowed rows.
    pub original: Vec<u8>,
    /// The preamble with two column names appended to the header. Written before the denied rows.
    pub with_added_columns: Vec<u8>,
    /// The same for the rejected rows.
    pub with_rejection_columns: Vec<u8>,
    /// The lines that precede the first data row and appear to contain an identifier. They are
    /// omitted from both the allowed and the denied output.
    pub rows: Vec<ScrubRow>,
}

impl ScrubReader {
    /// Reads up to the first data row. For JSON Lines, reads only enough to detect the format.
    pub fn open(input: Input, mapping: &Mapping) -> Result<Self, TableError> {
        Self::open_with(input, mapping, None)
    }

    pub(crate) fn open_with(
        input: Input,
        mapping: &Mapping,
        mut log: Option<LogColumns>,
    ) -> Result<Self, TableError> {
        let mut source = Source::open(input, mapping)?;
        let reader = if source.format == SourceFormat::Json {
            Self::open_json_lines(&mut source, mapping)?
        } else {
            Self::open_delimited(&mut source, mapping, log.as_mut())?
        };
        Ok(Self { log, ..reader })
    }

    fn open_json_lines(source: &mut Source, mapping: &Mapping) -> Result<Self, TableError> {
        let (mut reader, mut prefix) = (source.reader(), Vec::new());
        reader.by_ref().take(BYTE_ORDER_MARK.len() as u64).read_to_end(&mut prefix)?;
        let bom = if prefix == BYTE_ORDER_MARK { std::mem::take(&mut prefix) } else { Vec::new() };
        let objects = JsonLinesReader::new(Cursor::new(prefix).chain(reader), mapping.clone());
        Ok(Self {
            rows: Rows::JsonLines(Box::new(objects)),
            row_format: RowFormat::JsonLines,
            preamble: Preamble::new(&bom),
            notes: std::mem::take(&mut source.notes),
            unchecked: UncheckedColumns::for_json(),
            extension: source.was_packed.then_some("jsonl"),
            saved_mapping: None,
            cancellation: source.cancellation(),
            log: None,
        })
    }

    fn open_delimited(
        source: &mut Source,
        mapping: &Mapping,
        log: Option<&mut LogColumns>,
    ) -> Result<Self, TableError> {
        let mut records = Records::new(source.reader())?;
        let layout = Layout::find(&records, mapping, source.format)?;
        layout.check_names(mapping)?;
        let for_log = log.map(|log| log_mapping(log, &layout, mapping)).transpose()?;
        let mapping = for_log.as_ref().unwrap_or(mapping);
        let leading = layout.take_preamble(&mut records, source.format);
        let (row_layout, third_parties) = locate_identifiers(&layout, &records, mapping)?;
        let mut unchecked = UncheckedColumns::default();
        unchecked.add(&layout.names, &row_layout.columns);
        let row_format = RowFormat::Delimited {
            separator: layout.separator,
            width: layout.names.len(),
            utf_16: records.utf_16(),
        };
        let is_workbook = source.format == SourceFormat::Workbook;
        let mut preamble = Preamble::new(if is_workbook { BYTE_ORDER_MARK } else { &records.bom });
        preamble.extend(leading, layout.has_header, row_format);
        let mut notes = std::mem::take(&mut source.notes);
        notes.push(describe(&row_layout, &third_parties, &layout.names));
        // An import's doubts about the identifier columns do not concern a scrub, which checks all.
        let sample = |time| Ok(Survey::take(records.buffered(), &layout.names, time, false)?);
        let mut saved = mapping.clone().saved_for(&layout.names);
        if for_log.is_none()
            && let Ok(Resolved { mapping: shared, .. }) = resolve(mapping, &layout.names, sample)
        {
            notes.extend(status_note(shared.rules));
            let found = shared.columns.iter();
            for (name, kind) in found.filter(|column| !matches!(&**column.1, "id" | "ignore")) {
                saved.set_column(name, kind);
            }
        }
        if is_workbook {
            notes.push(
                "the input is a spreadsheet, so the output will be written as UTF-8 CSV".to_owned(),
            );
        }
        Ok(Self {
            rows: Rows::Delimited(Box::new(records), Box::new(row_layout), third_parties),
            row_format,
            preamble,
            notes,
            unchecked,
            extension: (is_workbook || source.was_packed).then_some("csv"),
            saved_mapping: Some(saved),
            cancellation: source.cancellation(),
            log: None,
        })
    }

    /// Returns the next non-empty row, or `None` at the end of the input.
    pub fn next(&mut self) -> io::Result<Option<ScrubRow>> {
        self.cancellation.check()?;
        match &mut self.rows {
            Rows::JsonLines(objects) => objects.next(&mut self.unchecked, self.log.as_mut()),
            Rows::Delimited(records, layout, others) => {
                Ok(records.next_with_footer()?.map(|mut record| {
                    if records.is_in_footer {
                        return ScrubRow::Comment;
                    }
                    if let Some(log) = &mut self.log {
                        log.read(&mut record.fields);
                    }
                    others.skip(layout, &mut record.fields, &mut self.unchecked);
                    let row = parse_row(layout, &mut record);
                    self.unchecked.add_plain_ids(layout, &record.fields);
                    records.spare_fields = record.fields;
                    row
                }))
            }
        }
    }

    /// Removes and returns the cells that a log has in the last row.
    pub(crate) fn take_log_cells(&mut self) -> LogCells {
        self.log.as_mut().map_or_default(|log| std::mem::take(&mut log.cells))
    }

    /// Returns the column from which the last row of a log had its time.
    pub fn time_column(&self) -> Option<String> {
        self.log.as_ref()?.time_name().map(|name| escaped(name).to_string())
    }

    /// Returns messages for the user that describe how the list is read and written.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the columns that seem to identify people but are not checked. The list grows as
    /// rows are read.
    pub fn unchecked_columns(&self) -> &[UncheckedColumn] {
        &self.unchecked.found
    }

    pub fn row_format(&self) -> RowFormat {
        self.row_format
    }

    /// Returns the file extension for the output if the input had to be unpacked or converted.
    pub fn extension(&self) -> Option<&'static str> {
        self.extension
    }

    /// Removes and returns the input that precedes the first data row.
    pub fn preamble(&mut self) -> Preamble {
        std::mem::take(&mut self.preamble)
    }
}

/// Returns the mapping with a log's time column, and without the columns that identify nobody.
fn log_mapping(
    log: &mut LogColumns,
    layout: &Layout,
    mapping: &Mapping,
) -> Result<Mapping, TableError> {
    log.group_name.iter().try_for_each(|name| layout.position(name).map(drop))?;
    log.locate(&layout.names).map_err(TableError::Invalid)?;
    let mut mapping = Mapping { time_column: log.time_name().cloned(), ..mapping.clone() };
    if mapping.time_column.is_none() {
        let found = quoted_list(&layout.names);
        let message = format!("no time column found among {found}; choose one with --time-column");
        return Err(TableError::Invalid(message));
    }
    log.ignored_names().for_each(|name| mapping.set_column(name, "ignore"));
    Ok(mapping)
}

/// Finds the identifier columns. A sample of the rows is enough, because all other columns are
/// scanned too.
fn locate_identifiers(
    layout: &Layout,
    records: &Records<'_>,
    mapping: &Mapping,
) -> Result<(RowLayout, ThirdParties), TableError> {
    let names = &layout.names;
    let mut columns = named_columns(names, mapping);
    columns.retain(|column| column.1 != ColumnKind::Purposes);
    if layout.is_do_not_call && columns.is_empty() {
        columns.push((0, ColumnKind::Value("phone".to_owned())));
    }
    check_entries(columns.len(), "typed columns")?;
    let sample = Survey::take(records.buffered(), names, None, false)?;
    drop_flags(&mut columns, names, &sample, mapping);
    let ids: Vec<_> = columns.extract_if(.., |column| column.1 == ColumnKind::Id).collect();
    let mapped = columns.len();
    // With a country, a column of plain digits can be the phone column of a list for calls.
    let mapping = &mut mapping.clone();
    if mapping.purposes.iter().any(|purpose| needs_phone(purpose)) {
        let country = find_country(names, &columns, mapping);
        mapping.country_column = country.map(|index| names[index].clone());
    }
    for kind in ["email", "phone"] {
        let found = candidate_columns(kind, names, &columns, &sample, mapping);
        columns.extend(found.into_iter().map(|index| (index, ColumnKind::Value(kind.to_owned()))));
    }
    columns.extend(ids);
    check_entries(columns.len(), "typed columns")?;
    if !columns.iter().any(|column| column.1.is_identifier()) {
        return Err(TableError::invalid(NO_IDENTIFIER_COLUMN));
    }
    if let Some(question) = missing_phone((names, &sample), &columns, mapping, true) {
        return Err(question.into());
    }
    let layout = RowLayout::new(names, columns, mapped, mapping, is_email_only(&mapping.purposes));
    let third_parties = ThirdParties::find(&layout, names, 0..names.len(), Some(&sample));
    Ok((layout, third_parties))
}

/// Names the columns that an import would read as opt-outs. Only the cluster decides in a scrub.
fn status_note(rules: Vec<Rule>) -> Option<String> {
    let rules = rules.into_iter().filter(|rule| rule.words != Some(Words::Marker));
    let columns: Vec<String> = rules.map(|rule| rule.column).collect();
    (!columns.is_empty()).then(|| {
        let columns = quoted_list(&columns);
        format!("a scrub does not apply opt-outs in {columns}; record them with `refrain import`")
    })
}

fn describe(layout: &RowLayout, third_parties: &ThirdParties, names: &[String]) -> String {
    let identifiers = layout
        .columns
        .iter()
        .filter(|column| column.1.is_identifier() && !third_parties.contains(column.0));
    let used = identifiers.map(|(index, kind)| match kind {
        ColumnKind::Id => (*index, "only IDs of the form TYPE:VALUE".to_owned()),
        _ => (*index, kind.to_string()),
    });
    let used = used.chain(layout.country_column.map(|index| (index, "country".to_owned())));
    let used = used.map(|(index, content)| {
        format!("{content} from `{}`", escaped(&column_name(names, index)))
    });
    let hint = if layout.countries.default.is_none() && layout.country_column.is_none() {
        "; phone numbers need a country code unless --region sets a default"
    } else {
        ""
    };
    format!(
        "reading {}; also scanning the other columns for email addresses and phone numbers{hint}",
        used.collect::<Vec<_>>().join(", ")
    )
}

impl Preamble {
    fn new(bom: &[u8]) -> Self {
        Self {
            original: bom.to_vec(),
            with_added_columns: bom.to_vec(),
            with_rejection_columns: bom.to_vec(),
            rows: Vec::new(),
        }
    }

    fn extend(&mut self, mut records: Vec<Record>, has_header: bool, row_format: RowFormat) {
        let mut header = if has_header { records.pop() } else { None };
        for record in &mut records {
            if !record.fields.iter().any(|field| may_be_identifier(field)) {
                self.original.extend(&record.raw);
                self.with_added_columns.extend(&record.raw);
            } else if is_comment(&record.fields[0]) && !is_address(&record.fields[0]) {
                self.rows.push(ScrubRow::Comment);
            } else {
                self.rows.push(ScrubRow::rejected(record, ROW_ABOVE_FIRST));
            }
        }
        if let Some(header) = header.as_mut().map(RawRow::take) {
            let append = |names: [&str; 2]| row_format.append_cells(&header, names, names);
            self.with_added_columns.extend(append(DENIED_COLUMNS));
            self.with_rejection_columns.extend(append(REJECTED_COLUMNS));
            self.original.extend(header.bytes);
        }
    }
}

#[cfg(test)]
mod tests;
