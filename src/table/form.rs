//! Adds two cells to a row in the form that the row has.

use encoding_rs::{Encoding, UTF_16BE};
use serde_json::json;

/// The names of what is added.
pub const ADDED: [&str; 2] = ["refrain_reason", "refrain_decided"];

/// How the rows of a list are written.
#[derive(Debug, Clone, Copy)]
pub enum Form {
    Fields {
        separator: u8,
        /// How many fields the names have: the added ones stand behind so many.
        width: usize,
        utf_16: Option<&'static Encoding>,
    },
    /// JSON Lines.
    Objects,
}

impl Form {
    /// A row that has so many fields, with two more. They are plain ASCII, as every encoding has it.
    pub fn with(self, raw: &[u8], fields: usize, added: [&str; 2]) -> Vec<u8> {
        match self {
            Self::Objects => {
                let end = raw.iter().rposition(|it| *it == b'}');
                let (object, end) = raw.split_at(end.unwrap_or(raw.len()));
                let [reason, decided] = added.map(|it| json!(it));
                let [first, second] = ADDED;
                let more = format!(",\"{first}\":{reason},\"{second}\":{decided}");
                [object, more.as_bytes(), end].concat()
            }
            Self::Fields {
                separator,
                width,
                utf_16,
            } => {
                let encoded = |text: &[u8]| encoded(text, utf_16);
                let ends = [&b"\r\n"[..], b"\n", b"\r"].map(encoded);
                let end = ends.iter().find(|it| raw.ends_with(it));
                let (row, end) = raw.split_at(raw.len() - end.map_or(0, Vec::len));
                let mut more = vec![separator; width.saturating_sub(fields)];
                for text in added {
                    more.push(separator);
                    more.extend(cell(text, separator));
                }
                [row, &encoded(&more), end].concat()
            }
        }
    }
}

/// A cell, in quotation marks if it needs them.
fn cell(text: &str, separator: u8) -> Vec<u8> {
    let needs = |it: u8| it == separator || matches!(it, b'"' | b'\r' | b'\n');
    if text.bytes().any(needs) {
        format!("\"{}\"", text.replace('"', "\"\"")).into_bytes()
    } else {
        text.as_bytes().to_vec()
    }
}

fn encoded(ascii: &[u8], utf_16: Option<&'static Encoding>) -> Vec<u8> {
    match utf_16 {
        None => ascii.to_vec(),
        Some(it) if it == UTF_16BE => ascii.iter().flat_map(|it| [0, *it]).collect(),
        Some(_) => ascii.iter().flat_map(|it| [*it, 0]).collect(),
    }
}
