//! Turns spreadsheets and JSON into lines of fields, so that every table is read in one way.
//!
//! A line stands for a row or a value, in their order.

use std::io::{self, BufReader, Cursor, Read, Seek as _};

use calamine::{DataRef, Reader as _, Xlsx, XlsxCellReader};

use super::{
    lines::{Lines, begin, finished, in_a_line, other, write},
    records::BYTE_ORDER_MARK,
    scratch::{Scratch, too_large},
    values::values,
};

/// How much of a file tells what it is.
const HEAD: usize = 256;

/// The rows and the columns that a sheet can have (ECMA-376).
const SHEET: (u32, u32) = (1 << 20, 1 << 14);

/// Bytes of the texts in a row of a sheet: any number of cells can refer to one long text.
const ROW_BYTES: usize = 16 << 20;

pub struct Converted<'a> {
    pub text: Box<dyn Read + Send + 'a>,
    pub kind: Kind,
}

/// What a text was before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Text,
    Sheet,
    /// JSON, before whose first line one with the names was put.
    Json,
}

impl<'a> Converted<'a> {
    pub fn new(mut from: impl Read + Send + 'a, memory: Option<usize>) -> io::Result<Self> {
        let head = head(&mut from)?;
        let begin = head.clone();
        let from = Cursor::new(head).chain(from);
        let begins = |bytes: &[u8]| begin.starts_with(bytes);
        if let Some(why) = refused(&begin) {
            return Err(other(why));
        }
        if begins(b"PK\x03\x04") {
            return Ok(Self {
                text: Box::new(sheet(from, memory)?),
                kind: Kind::Sheet,
            });
        }
        if is_json(&begin) {
            return Ok(Self {
                text: Box::new(values(BufReader::new(from), memory)?),
                kind: Kind::Json,
            });
        }
        Ok(Self {
            text: Box::new(from),
            kind: Kind::Text,
        })
    }
}

/// Why a file that begins so can't be read.
fn refused(head: &[u8]) -> Option<&'static str> {
    let begins = |with: &[&[u8]]| with.iter().any(|it| head.starts_with(it));
    if begins(&[b"\xd0\xcf\x11\xe0"]) {
        return Some("it is a spreadsheet of the old form: save it as .xlsx or CSV");
    }
    // gzip, Zstandard, xz and bzip2.
    if begins(&[b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh9"]) {
        return Some("it is compressed: unpack it first");
    }
    if begins(&[b"%PDF-"]) {
        return Some("it is a PDF document: export the list as .xlsx or CSV");
    }
    let has = |text: &[u8]| head.windows(text.len()).any(|it| it == text);
    if begins(&[b"PK"]) && has(b"opendocument") {
        return Some("it is an OpenDocument file: save it as .xlsx or CSV");
    }
    let head = head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(head);
    let page = head.trim_ascii_start().to_ascii_lowercase();
    let tags: [&[u8]; 4] = [b"<html", b"<!doc", b"<tabl", b"<?xml"];
    (tags.iter().any(|it| page.starts_with(it))).then_some(
        "it is a web page or XML, whatever its name ends with: open it in a spreadsheet and save it as .xlsx or CSV",
    )
}

/// Reads as much as tells what it is, and waits for no more: it may come from a program that writes one line now and then.
pub fn head(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let tells = |it: &u8| !it.is_ascii_whitespace() && !BYTE_ORDER_MARK.contains(it);
    while head.len() < HEAD && head.iter().filter(|it| tells(it)).count() < 4 {
        let mut more = [0; HEAD];
        match from.read(&mut more[head.len()..]) {
            Ok(0) => break,
            Ok(read) => {
                let end = head.len() + read;
                head.extend_from_slice(&more[head.len()..end]);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(head)
}

/// Whether a text begins as an object does, or a list of objects or texts: a title may stand in brackets too.
pub fn is_json(head: &[u8]) -> bool {
    let head = head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(head);
    let mut marks = head.iter().filter(|it| !it.is_ascii_whitespace());
    matches!(
        (marks.next(), marks.next()),
        (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b'"' | b']'))
    )
}

/// The rows of the one sheet that has any.
fn sheet(mut from: impl Read, memory: Option<usize>) -> io::Result<Scratch> {
    let mut file = Scratch::new(memory)?;
    io::copy(&mut from, &mut file)?;
    if let Some(most) = memory {
        check_unpacked(&mut file, most as u64)?;
    }
    file.rewind()?;
    let no_sheet = |error| {
        other(format!(
            "it can't be read as a spreadsheet (.xlsx): {error}"
        ))
    };
    let mut book = Xlsx::new(BufReader::new(file)).map_err(no_sheet)?;
    let mut found = None;
    for name in book.sheet_names() {
        let cells = book.worksheet_cells_reader(&name).map_err(no_sheet)?;
        let mut lines = begin(memory)?;
        let has_rows = copy(cells, &mut lines).map_err(other)?;
        if has_rows && found.replace(lines).is_some() {
            return Err(other(
                "several of its sheets have rows: save the one that you mean as a file of its own",
            ));
        }
    }
    finished(found.map_or_else(|| begin(memory), Ok)?)
}

/// Refuses an archive that unpacks to more than so many bytes, whatever it says of itself: the texts of a sheet are read whole.
fn check_unpacked(file: &mut Scratch, mut left: u64) -> io::Result<()> {
    let mut archive = zip::ZipArchive::new(file)?;
    for at in 0..archive.len() {
        let unpacked = io::copy(&mut archive.by_index(at)?.take(left + 1), &mut io::sink())?;
        left = left.checked_sub(unpacked).ok_or_else(too_large)?;
    }
    Ok(())
}

/// Returns whether there was any row.
fn copy<R: Read + io::Seek>(
    mut cells: XlsxCellReader<'_, R>,
    lines: &mut Lines,
) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
    let (mut row, mut fields): (u32, Vec<String>) = (0, Vec::new());
    let (mut any, mut bytes) = (false, 0);
    while let Some(cell) = cells.next_cell()? {
        let (of, column) = cell.get_position();
        if of >= SHEET.0 || column >= SHEET.1 {
            return Err("a cell lies outside of its sheet: save it again, as CSV".into());
        }
        while row < of {
            write(lines, &fields)?;
            fields.clear();
            (row, bytes) = (row + 1, 0);
        }
        let text = shown(cell.get_value());
        any |= !text.is_empty();
        bytes += text.len();
        if bytes > ROW_BYTES {
            return Err("a row holds more than 16 MiB: save it as CSV".into());
        }
        let column = usize::try_from(column)?;
        if fields.len() <= column {
            fields.resize(column + 1, String::new());
        }
        fields[column] = text;
    }
    write(lines, &fields)?;
    Ok(any)
}

/// A cell as people read it.
fn shown(value: &DataRef<'_>) -> String {
    match value {
        // A telephone number that was typed as a number.
        DataRef::Float(number) if number.fract() == 0.0 => format!("{number:.0}"),
        DataRef::DateTime(time) if time.is_datetime() => {
            let (year, month, day, hour, minute, second, _) = time.to_ymd_hms_milli();
            format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")
        }
        DataRef::String(text) | DataRef::DateTimeIso(text) => in_a_line(text),
        DataRef::SharedString(text) => in_a_line(text),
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
