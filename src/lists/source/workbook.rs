//! Converts one sheet of an .xlsx workbook to CSV, with one line per row.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    io::{self, Read, Seek},
};

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx, XlsxCellReader};

use super::{
    Content, Source, SourceFormat,
    archive::{Zip, member_names, unreadable},
    budget::Budget,
    find_part,
    scratch::{ScratchCsv, Stored, single_line},
    select_part,
    workbook_parts::{PartReader, Parts, TEXT_BYTES_MAX, oversized_text},
};
use crate::{
    Mapping, Part, Question, TableError, cell::UNCALCULATED, identifiers::may_be_identifier,
};

/// Maximum number of rows and columns in a worksheet (ECMA-376).
const SHEET_LIMITS: (u32, u32) = (1 << 20, 1 << 14);

/// Maximum number of sheets that are converted to find the list.
const MAX_INSPECTED_SHEETS: usize = 256;

pub fn is_workbook(zip: &Zip) -> bool {
    let names = member_names(zip).unwrap_or_default();
    names.iter().any(|name| name.eq_ignore_ascii_case("[Content_Types].xml"))
        || names.iter().any(|name| name.starts_with("xl/"))
}

pub fn select_sheet(
    zip: Zip,
    stored: Stored,
    budget: &Budget,
    mapping: &Mapping,
) -> Result<Source, TableError> {
    let parts = RefCell::new(Parts::measure(zip, budget)?);
    let failed = |error| {
        let rejection = parts.borrow_mut().rejection.take();
        rejection.unwrap_or_else(|| unreadable(error))
    };
    let mut book = Xlsx::new(PartReader::new(stored, &parts)).map_err(failed)?;
    parts.borrow_mut().finish_loading()?;
    let sheets = book.sheets_metadata().iter();
    let (visible, hidden): (Vec<_>, Vec<_>) = sheets
        .filter(|sheet| sheet.typ == SheetType::WorkSheet)
        .partition(|sheet| sheet.visible == SheetVisible::Visible);
    let [mut names, mut hidden] = [visible, hidden].map(|sheets| {
        let names = sheets.into_iter().map(|sheet| sheet.name.clone());
        names.collect::<Vec<_>>()
    });
    if let Some(requested) = &mapping.sheet {
        names.append(&mut hidden);
        names = vec![find_part(Part::Sheet, &names, requested)?.to_owned()];
    }
    if names.len() > MAX_INSPECTED_SHEETS {
        let part = Part::Sheet;
        return Err(Question::Part { part, names }.into());
    }
    select_part(Part::Sheet, &names, &hidden, mapping, |name| {
        let mut merges = Merges::default();
        if parts.borrow().has_merges {
            let ranges = book.merge_cells_by_sheet_name(name).map_err(failed)?;
            merges.ends.extend(ranges.iter().map(|range| (range.start, range.end)));
        }
        let cells = book.worksheet_cells_reader(name).map_err(failed)?;
        let text = Content::Stored(convert_sheet(cells, merges, budget)?);
        Ok(Some(Source::new(text, budget, SourceFormat::Workbook)))
    })
}

/// The merged ranges of a sheet, which store their value only in their first cell.
#[derive(Default)]
struct Merges {
    /// The last row and column of each range, by its first.
    ends: HashMap<(u32, u32), (u32, u32)>,
    /// The end and the value of each range that has started, by its first column.
    open: BTreeMap<u32, ((u32, u32), String)>,
}

impl Merges {
    /// Copies merged values to the cells that they cover. A title is not repeated across its row.
    fn fill(&mut self, row: u32, fields: &mut Vec<String>) -> Result<(), TableError> {
        if self.open.is_empty() || fields.iter().all(String::is_empty) {
            return Ok(());
        }
        self.open.retain(|_, (end, _)| end.0 >= row);
        if self.open.values().map(|range| range.1.len()).sum::<usize>() > TEXT_BYTES_MAX {
            return Err(oversized_text());
        }
        let is_person = fields.iter().any(|field| may_be_identifier(field));
        let (mut bytes, mut next) = (0, 0);
        for (first, (end, text)) in &self.open {
            let last = if is_person { end.1.min(SHEET_LIMITS.1) } else { *first };
            for column in next.max(*first as usize)..=last as usize {
                (bytes, next) = (bytes + text.len(), column + 1);
                if bytes > TEXT_BYTES_MAX {
                    return Err(oversized_text());
                }
                fields.resize(fields.len().max(next), String::new());
                if fields[column].is_empty() {
                    fields[column].clone_from(text);
                }
            }
        }
        Ok(())
    }
}

fn convert_sheet<R: Read + Seek>(
    mut cells: XlsxCellReader<'_, R>,
    mut merges: Merges,
    budget: &Budget,
) -> Result<Stored, TableError> {
    let mut lines = ScratchCsv::new(budget)?;
    let (mut row, mut fields, mut bytes): (u32, Vec<String>, usize) = (0, Vec::new(), 0);
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(unreadable)? {
        let (cell_row, column) = cell.pos;
        if cell_row >= SHEET_LIMITS.0 || column >= SHEET_LIMITS.1 {
            return Err(TableError::invalid(
                "a cell is outside Excel's row or column limits; save the sheet as CSV",
            ));
        }
        while row < cell_row {
            merges.fill(row, &mut fields)?;
            lines.write_row(&fields)?;
            fields.clear();
            (row, bytes) = (row + 1, 0);
        }
        let text = match &cell.value {
            DataRef::Empty if cell.formula.is_some() => UNCALCULATED.to_owned(),
            value => format_cell(value),
        };
        // Many cells can refer to the same long shared string.
        bytes += text.len();
        if bytes > TEXT_BYTES_MAX {
            return Err(oversized_text());
        }
        if let Some(end) = merges.ends.remove(&cell.pos).filter(|_| !text.is_empty()) {
            merges.open.insert(column, (end, text.clone()));
        }
        let column = usize::try_from(column).map_err(io::Error::other)?;
        if fields.len() <= column {
            fields.resize(column + 1, String::new());
        }
        fields[column] = text;
    }
    merges.fill(row, &mut fields)?;
    lines.write_row(&fields)?;
    Ok(lines.finish()?)
}

/// Formats a cell value as text.
fn format_cell(value: &DataRef<'_>) -> String {
    match value {
        // Format whole numbers without a fraction, since they may be phone numbers stored as
        // numeric cells.
        DataRef::Float(number) if number.fract() == 0.0 => format!("{number:.0}"),
        DataRef::DateTime(time) if time.is_datetime() => {
            let (year, month, day, hour, minute, second, _) = time.to_ymd_hms_milli();
            format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")
        }
        DataRef::String(text) | DataRef::DateTimeIso(text) => single_line(text),
        DataRef::SharedString(text) => single_line(text),
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) => number.to_string(),
        DataRef::Bool(is_true) => is_true.to_string(),
        // A duration, in days.
        DataRef::DateTime(time) => time.as_f64().to_string(),
        DataRef::DurationIso(text) => text.clone(),
        DataRef::Error(error) => error.to_string(),
        DataRef::Empty => String::new(),
    }
}
