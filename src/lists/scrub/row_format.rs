//! Appends the reason and decision columns to a row while preserving its original format.

use encoding_rs::{Encoding, UTF_16BE};
use serde_json::json;

use super::RawRow;

/// Names of the columns that are appended to denied and to rejected rows.
pub const DENIED_COLUMNS: [&str; 2] = ["refrain_reason", "refrain_decided"];
pub const REJECTED_COLUMNS: [&str; 2] = ["refrain_reason", "refrain_line"];

/// The format in which a list's rows are written.
#[derive(Debug, Clone, Copy)]
pub enum RowFormat {
    Delimited {
        separator: u8,
        /// Number of columns in the header. Shorter rows are padded to this width before cells are
        /// appended.
        width: usize,
        utf_16: Option<&'static Encoding>,
    },
    JsonLines,
}

impl RowFormat {
    /// Appends the reason for a denial and the details of the decision to a row.
    pub fn denied(self, row: &RawRow, reason: &str, decided: &str) -> Vec<u8> {
        self.append_cells(row, DENIED_COLUMNS, [reason, decided])
    }

    /// Appends the reason for a rejection and the line number to a row.
    pub fn rejected(self, row: &RawRow, message: &str, line: u64) -> Vec<u8> {
        if matches!(self, Self::JsonLines) && !row.bytes.trim_ascii().ends_with(b"}") {
            return row.bytes.clone();
        }
        // Without a header, the message is scanned for identifiers when the row is scrubbed again.
        let message = message.replace("`@`", "an at sign");
        let message = message.replace(|c: char| !c.is_ascii() || "@+".contains(c), "");
        let mut row = self.append_cells(row, REJECTED_COLUMNS, [&message, &line.to_string()]);
        // A line that was too long is not kept, so it lacks its line ending.
        if let Self::Delimited { utf_16, .. } = self
            && ![b"\n", b"\r"].iter().any(|end| row.ends_with(&encoded(*end, utf_16)))
        {
            row.extend(encoded(b"\n", utf_16));
        }
        row
    }

    /// Appends two cells to a row. They must be ASCII, so that they are valid in its encoding.
    pub(super) fn append_cells(self, row: &RawRow, names: [&str; 2], added: [&str; 2]) -> Vec<u8> {
        let (raw, fields) = (&row.bytes[..], row.fields);
        match self {
            Self::JsonLines => {
                let end = raw.iter().rposition(|byte| *byte == b'}');
                let (object, end) = raw.split_at(end.unwrap_or(raw.len()));
                let [reason, decided] = added.map(|value| json!(value));
                let [first, second] = names;
                let suffix = format!(",\"{first}\":{reason},\"{second}\":{decided}");
                [object, suffix.as_bytes(), end].concat()
            }
            Self::Delimited { separator, width, utf_16 } => {
                let encoded = |text: &[u8]| encoded(text, utf_16);
                let line_endings = [&b"\r\n"[..], b"\n", b"\r"].map(encoded);
                let end = line_endings.iter().find(|ending| raw.ends_with(ending));
                let (row, end) = raw.split_at(raw.len() - end.map_or(0, Vec::len));
                let mut suffix = vec![separator; width.saturating_sub(fields)];
                for text in added {
                    suffix.push(separator);
                    suffix.extend(quote_cell(text, separator));
                }
                [row, &encoded(&suffix), end].concat()
            }
        }
    }
}

/// Quotes a CSV cell if necessary.
fn quote_cell(text: &str, separator: u8) -> Vec<u8> {
    let needs_quoting = |byte: u8| byte == separator || matches!(byte, b'"' | b'\r' | b'\n');
    if text.bytes().any(needs_quoting) {
        format!("\"{}\"", text.replace('"', "\"\"")).into_bytes()
    } else {
        text.as_bytes().to_vec()
    }
}

fn encoded(ascii: &[u8], utf_16: Option<&'static Encoding>) -> Vec<u8> {
    match utf_16 {
        None => ascii.to_vec(),
        Some(encoding) if encoding == UTF_16BE => {
            ascii.iter().flat_map(|byte| [0, *byte]).collect()
        }
        Some(_) => ascii.iter().flat_map(|byte| [*byte, 0]).collect(),
    }
}
