//! Appends the reason and decision columns to a row while preserving its original format.

use encoding_rs::{Encoding, UTF_16BE};
use serde_json::json;

/// Names of the appended columns.
pub const ADDED_COLUMNS: [&str; 2] = ["refrain_reason", "refrain_decided"];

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
    /// Appends two cells to the unparsed row `raw`. `fields` is the number of fields that the row
    /// already has. The new cells must be ASCII, so that they are valid in the row's encoding.
    pub fn append_cells(self, raw: &[u8], fields: usize, added: [&str; 2]) -> Vec<u8> {
        match self {
            Self::JsonLines => {
                let end = raw.iter().rposition(|byte| *byte == b'}');
                let (object, end) = raw.split_at(end.unwrap_or(raw.len()));
                let [reason, decided] = added.map(|value| json!(value));
                let [first, second] = ADDED_COLUMNS;
                let suffix = format!(",\"{first}\":{reason},\"{second}\":{decided}");
                [object, suffix.as_bytes(), end].concat()
            }
            Self::Delimited {
                separator,
                width,
                utf_16,
            } => {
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
