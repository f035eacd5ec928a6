//! Writes the intermediate CSV to which spreadsheets and JSON are converted.

use std::io::{self, BufWriter, Seek as _};

use super::scratch::Scratch;

pub type Lines = csv::Writer<BufWriter<Scratch>>;

pub fn begin(memory: Option<usize>) -> io::Result<Lines> {
    let file = BufWriter::new(Scratch::new(memory)?);
    Ok(csv::WriterBuilder::new().flexible(true).from_writer(file))
}

pub fn write(lines: &mut Lines, fields: &[String]) -> csv::Result<()> {
    if fields.is_empty() {
        lines.write_record([""])
    } else {
        lines.write_record(fields)
    }
}

pub fn finished(lines: Lines) -> io::Result<Scratch> {
    let mut file = lines
        .into_inner()
        .map_err(csv::IntoInnerError::into_error)?
        .into_inner()?;
    file.rewind()?;
    Ok(file)
}

/// A field of one line.
pub fn in_a_line(text: &str) -> String {
    text.replace(['\r', '\n'], " ")
}

pub fn other(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
