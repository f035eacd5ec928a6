//! Detects a file's format from its first bytes.

use std::io::{self, Read};

use crate::{TableError, records::BYTE_ORDER_MARK};

/// Maximum number of bytes read to detect the format.
const PREFIX_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileType {
    Delimited,
    Json,
    Gzip,
    /// An archive or an .xlsx workbook.
    Zip,
}

/// Reads just enough input to detect the format. It does not wait for more, because the input may
/// be a pipe that delivers lines slowly.
pub fn read_prefix(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut prefix = Vec::new();
    let is_significant =
        |byte: &&u8| !byte.is_ascii_whitespace() && !BYTE_ORDER_MARK.contains(byte);
    while prefix.len() < PREFIX_BYTES && prefix.iter().filter(is_significant).count() < 4 {
        let mut buffer = [0; PREFIX_BYTES];
        match reader.read(&mut buffer[prefix.len()..]) {
            Ok(0) => break,
            Ok(count) => prefix.extend_from_slice(&buffer[prefix.len()..][..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(prefix)
}

pub fn file_type(prefix: &[u8]) -> Result<FileType, TableError> {
    if let Some(message) = unsupported_format(prefix) {
        return Err(TableError::invalid(message));
    }
    Ok(match prefix {
        [0x1f, 0x8b, ..] => FileType::Gzip,
        [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => FileType::Zip,
        _ if is_json(prefix) => FileType::Json,
        _ => FileType::Delimited,
    })
}

/// Returns an error message if the leading bytes identify an unsupported file format.
fn unsupported_format(prefix: &[u8]) -> Option<&'static str> {
    let starts_with =
        |candidates: &[&[u8]]| candidates.iter().any(|magic| prefix.starts_with(magic));
    let has = |text: &[u8]| prefix.windows(text.len()).any(|window| window == text);
    if starts_with(&[b"\xd0\xcf\x11\xe0"]) {
        return Some(
            "the file is a legacy Excel spreadsheet (.xls) or is password-protected; save it as \
             .xlsx or CSV",
        );
    }
    // Magic numbers of Zstandard, xz, 7-Zip, RAR and bzip2.
    if starts_with(&[b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"7z\xbc\xaf", b"Rar!\x1a"])
        || matches!(prefix, [b'B', b'Z', b'h', b'1'..=b'9', ..])
    {
        return Some("the file is compressed in a format other than .gz or .zip; unpack it first");
    }
    if starts_with(&[b"%PDF-"]) {
        return Some("the file is a PDF document; export the list as .xlsx or CSV");
    }
    if starts_with(&[b"PK"]) && has(b"opendocument") {
        return Some("the file is in OpenDocument format; save it as .xlsx or CSV");
    }
    if !starts_with(&[b"PK", b"\x1f\x8b"]) && has(&[0; 8]) {
        return Some("the file is a tar archive or another binary format; unpack it first");
    }
    if matches!(prefix, [0, ..] | [_, 0, ..]) {
        return Some("the file is binary, or UTF-16 without a byte order mark; save it as UTF-8");
    }
    let prefix = prefix.strip_prefix(BYTE_ORDER_MARK).unwrap_or(prefix);
    let page = prefix.trim_ascii_start().to_ascii_lowercase();
    let tags: [&[u8]; 4] = [b"<html", b"<!doc", b"<tabl", b"<?xml"];
    tags.iter().any(|tag| page.starts_with(tag)).then_some(
        "the file content is HTML or XML; open the file in a spreadsheet application and save it \
         as .xlsx or CSV",
    )
}

/// Returns whether the input looks like the start of a JSON object, or of a JSON array of objects
/// or strings. A leading `[` alone is not enough, because a title line in a CSV file can also start
/// with `[`.
fn is_json(prefix: &[u8]) -> bool {
    let prefix = prefix.strip_prefix(BYTE_ORDER_MARK).unwrap_or(prefix);
    let mut tokens = prefix.iter().filter(|byte| !byte.is_ascii_whitespace());
    matches!(
        (tokens.next(), tokens.next()),
        (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b'"' | b']'))
    )
}
