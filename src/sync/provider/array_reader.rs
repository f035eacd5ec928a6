//! Splits a JSON array into its rows while the document is still arriving.

use anyhow::{Result, anyhow, ensure};
use serde_json::Value;

use crate::limits::MAX_ROW_BYTES;

#[derive(PartialEq, Eq)]
enum Position {
    Before,
    Inside,
    After,
}

pub struct ArrayReader {
    /// The field of the top-level object that contains the array, or `None` for a top-level array.
    field: Option<&'static str>,
    position: Position,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The text of the current row or, before the array, of the current field.
    text: Vec<u8>,
}

impl ArrayReader {
    pub fn new(field: Option<&'static str>) -> Self {
        Self {
            field,
            position: Position::Before,
            depth: 0,
            is_in_string: false,
            is_escaped: false,
            text: Vec::new(),
        }
    }

    /// Adds the rows that end in `bytes` to `rows`.
    pub fn push(&mut self, bytes: &[u8], rows: &mut Vec<Value>) -> Result<()> {
        for &byte in bytes {
            if self.is_in_string {
                self.is_in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                self.text.push(byte);
            } else if !byte.is_ascii_whitespace() && self.position != Position::After {
                self.push_syntax(byte, rows)?;
            }
        }
        ensure!(self.text.len() <= MAX_ROW_BYTES, "a row of the provider's response is too large");
        Ok(())
    }

    fn push_syntax(&mut self, byte: u8, rows: &mut Vec<Value>) -> Result<()> {
        let outer_depth = usize::from(self.field.is_some());
        match (byte, &self.position) {
            (b'[', Position::Before) if self.depth == outer_depth && self.is_at_field() => {
                (self.position, self.depth) = (Position::Inside, 0);
                self.text.clear();
                return Ok(());
            }
            (b',' | b']', Position::Inside) if self.depth == 0 => {
                if !self.text.is_empty() {
                    let row = serde_json::from_slice(&self.text);
                    rows.push(row.map_err(|_| anyhow!("the provider's response is not JSON"))?);
                }
                self.text.clear();
                if byte == b']' {
                    self.position = Position::After;
                }
                return Ok(());
            }
            (b'[' | b'{', _) => self.depth += 1,
            (b']' | b'}', _) => self.depth = self.depth.saturating_sub(1),
            (b'"', _) => self.is_in_string = true,
            _ => {}
        }
        self.text.push(byte);
        if self.position == Position::Before && matches!(byte, b'{' | b',') {
            self.text.clear();
        }
        Ok(())
    }

    fn is_at_field(&self) -> bool {
        let expected = self.field.map(|name| format!("\"{name}\":"));
        self.text == expected.unwrap_or_default().as_bytes()
    }

    /// Fails unless the whole array has been read.
    pub fn finish(&self) -> Result<()> {
        ensure!(
            self.position == Position::After,
            "the provider's response is incomplete or lacks the expected list"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(field: Option<&'static str>, text: &str, step: usize) -> Result<Value> {
        let (mut reader, mut rows) = (ArrayReader::new(field), Vec::new());
        for bytes in text.as_bytes().chunks(step) {
            reader.push(bytes, &mut rows)?;
        }
        reader.finish().map(|()| rows.into())
    }

    #[test]
    fn rows_are_found_wherever_the_text_is_split() {
        let rows = json!([{ "a": "x \"],{\\", "b": [1, { "c": "ü" }] }, {}, "z"]);
        let document = format!(r#"{{ "Other": {{"Rows": [0]}}, "A": [1, 2], "Rows" : {rows:#} }}"#);
        for step in [1, 2, 7, 1_000] {
            assert_eq!(read(Some("Rows"), &document, step).unwrap(), rows);
            assert_eq!(read(None, &rows.to_string(), step).unwrap(), rows);
        }
        assert_eq!(read(None, " [ ] ", 1).unwrap(), json!([]));
    }

    #[test]
    fn truncated_or_unexpected_document_is_not_an_empty_listing() {
        for text in [r#"{"Rows": [{}, {"#, r#"{"Rows": null}"#, "[]", "", r#"{"Rows": [x]}"#] {
            assert!(read(Some("Rows"), text, 3).is_err(), "{text}");
        }
        assert!(read(None, r#"{"errors": []}"#, 3).is_err());
    }
}
