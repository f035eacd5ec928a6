//! Splits bytes into CSV records and fields.

/// Maximum size of a record in bytes, including its line ending.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// Maximum number of a record's fields that span several lines. Parsing resumes at the second line
/// of a malformed record, so a chain of stray quotation marks would be scanned once for each line.
const MULTILINE_FIELDS_MAX: usize = 64;

/// The unquoted fields of one record, in a reusable buffer.
#[derive(Default)]
pub struct Fields {
    bytes: Vec<u8>,
    /// The offset of each field in `bytes`.
    starts: Vec<usize>,
}

impl Fields {
    fn clear(&mut self) {
        self.bytes.clear();
        self.starts.clear();
    }

    pub fn is_utf8(&self) -> bool {
        self.bytes.is_ascii() || self.iter().all(|field| str::from_utf8(field).is_ok())
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.starts.iter().enumerate().map(|(index, start)| {
            let end = self.starts.get(index + 1).copied();
            &self.bytes[*start..end.unwrap_or(self.bytes.len())]
        })
    }
}

pub enum ParsedRecord {
    /// A complete record. `length` includes the line ending.
    Record {
        length: usize,
        has_unclosed_quote: bool,
    },
    /// More input is needed, or no input is left.
    Incomplete,
    TooLong,
}

/// Parses the record at the start of `bytes` into `fields`. `at_eof` is true if no input follows.
///
/// If a quotation mark is unclosed, or is closed in the middle of a field, the record ends at the
/// first line break. This keeps one malformed row from swallowing the following rows.
pub fn parse_record(
    bytes: &[u8],
    separator: u8,
    at_eof: bool,
    fields: &mut Fields,
) -> ParsedRecord {
    let is_final = at_eof || bytes.len() > RECORD_BYTES_MAX;
    match parse_strict(bytes, separator, is_final, fields) {
        StrictParse::Record(length) => {
            return ParsedRecord::Record { length, has_unclosed_quote: false };
        }
        StrictParse::Incomplete if !is_final || bytes.is_empty() => {
            return ParsedRecord::Incomplete;
        }
        StrictParse::Incomplete | StrictParse::Malformed => {}
    }
    let Some((text, length)) = find_line(bytes, at_eof) else {
        return ParsedRecord::TooLong;
    };
    fields.clear();
    for field in bytes[..text].split(|byte| *byte == separator) {
        fields.starts.push(fields.bytes.len());
        fields.bytes.extend(field.iter().filter(|byte| **byte != b'"'));
    }
    ParsedRecord::Record { length, has_unclosed_quote: true }
}

enum StrictParse {
    Record(usize),
    Incomplete,
    /// A quoted field is not closed properly, or the record exceeds the size limit.
    Malformed,
}

fn parse_strict(bytes: &[u8], separator: u8, is_final: bool, fields: &mut Fields) -> StrictParse {
    fields.clear();
    fields.starts.push(0);
    let (mut at, mut at_field_start, mut multiline_fields) = (0, true, 0);
    while let Some(&byte) = bytes.get(at) {
        match byte {
            _ if at > RECORD_BYTES_MAX || multiline_fields > MULTILINE_FIELDS_MAX => {
                return StrictParse::Malformed;
            }
            b'"' if at_field_start => {
                fields.bytes.truncate(fields.starts.last().copied().unwrap_or_default());
                match parse_quoted(&bytes[at + 1..], separator, is_final, &mut fields.bytes) {
                    QuotedField::Closed(length) => {
                        let mut quoted = bytes[at..at + length].iter();
                        multiline_fields +=
                            usize::from(quoted.any(|byte| matches!(byte, b'\r' | b'\n')));
                        at += length;
                    }
                    QuotedField::Incomplete => return StrictParse::Incomplete,
                    QuotedField::Malformed => return StrictParse::Malformed,
                }
                at_field_start = false;
            }
            b'\r' | b'\n' => {
                let length = line_ending_len(&bytes[at..], is_final);
                return length.map_or(StrictParse::Incomplete, |ending_len| {
                    StrictParse::Record(at + ending_len)
                });
            }
            _ if byte == separator => {
                fields.starts.push(fields.bytes.len());
                at_field_start = true;
            }
            b' ' if at_field_start => fields.bytes.push(byte),
            _ => {
                let length = memchr::memchr3(separator, b'\r', b'\n', &bytes[at..]);
                let length = length.unwrap_or(bytes.len() - at);
                fields.bytes.extend_from_slice(&bytes[at..at + length]);
                at += length - 1;
                at_field_start = false;
            }
        }
        at += 1;
    }
    match at {
        0 => StrictParse::Incomplete,
        1..=RECORD_BYTES_MAX if is_final => StrictParse::Record(at),
        _ if is_final => StrictParse::Malformed,
        _ => StrictParse::Incomplete,
    }
}

enum QuotedField {
    /// The field is complete. Contains the distance from the opening to the closing quotation mark.
    Closed(usize),
    Incomplete,
    /// The closing quotation mark is missing, or is not followed by a separator or line ending.
    Malformed,
}

/// Appends a quoted field to `field`. `bytes` starts just after the opening quotation mark.
fn parse_quoted(bytes: &[u8], separator: u8, is_final: bool, field: &mut Vec<u8>) -> QuotedField {
    let mut at = 0;
    let missing = if is_final { QuotedField::Malformed } else { QuotedField::Incomplete };
    loop {
        let Some(length) = bytes[at..].iter().position(|byte| *byte == b'"') else {
            return missing;
        };
        field.extend_from_slice(&bytes[at..at + length]);
        at += length + 1;
        match bytes.get(at) {
            Some(b'"') => {
                field.push(b'"');
                at += 1;
            }
            None if !is_final => return QuotedField::Incomplete,
            None | Some(b'\r' | b'\n') => return QuotedField::Closed(at),
            Some(next) if *next == separator => return QuotedField::Closed(at),
            Some(_) => return QuotedField::Malformed,
        }
    }
}

/// Returns the length of the line terminator that `bytes` starts with. Returns `None` if the buffer
/// contains only `\r` and more input may follow, because the next byte could be `\n`.
pub fn line_ending_len(bytes: &[u8], at_eof: bool) -> Option<usize> {
    match bytes {
        [b'\r', b'\n', ..] => Some(2),
        [b'\r'] if !at_eof => None,
        _ => Some(1),
    }
}

/// Returns the length of the first line, both without and with its line ending. Returns `None` if
/// no line ending is found within `RECORD_BYTES_MAX` bytes.
fn find_line(bytes: &[u8], at_eof: bool) -> Option<(usize, usize)> {
    let window = &bytes[..bytes.len().min(RECORD_BYTES_MAX + 1)];
    match window.iter().position(|byte| matches!(byte, b'\r' | b'\n')) {
        Some(text) => Some((text, text + line_ending_len(&bytes[text..], at_eof)?)),
        None if at_eof && bytes.len() <= RECORD_BYTES_MAX => Some((bytes.len(), bytes.len())),
        None => None,
    }
}
