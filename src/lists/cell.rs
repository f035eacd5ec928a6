//! Conventions for reading, writing and showing cells.

use std::borrow::Cow;

use refrain_domain::escaped;

/// Maximum length in bytes of a value that a message shows.
const PRINTED_BYTES_MAX: usize = 200;

/// The characters other than the comma at which a spreadsheet may split a line. Quoting does not
/// protect them, because a quotation mark counts only at the start of a cell. Tabs and line breaks
/// are control characters, which are never written.
const SEPARATORS: [char; 2] = [';', '|'];

/// Returns whether a spreadsheet may evaluate a cell that starts with `text`.
fn starts_formula(text: &str) -> bool {
    let is_skipped = |c: char| c.is_whitespace() || matches!(c, '"' | '\u{200b}' | '\u{feff}');
    // Some spreadsheets also treat the full-width variants as formula characters.
    let prefixes = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
    text.trim_start_matches(is_skipped).starts_with(prefixes)
}

/// Escapes untrusted text so that a spreadsheet does not interpret any part of it as a formula or a
/// signed number.
///
/// Following the spreadsheet convention, `'` is inserted before a formula at the start of the text
/// or after a separator. `refrain import` removes it.
pub fn escape_formula(text: &str) -> Cow<'_, str> {
    let parts = || text.split_inclusive(SEPARATORS);
    if !parts().any(starts_formula) {
        return escaped(text);
    }
    let prefix = |part| if starts_formula(part) { "'" } else { "" };
    let text: String = parts().flat_map(|part| [prefix(part), part]).collect();
    escaped(&text).into_owned().into()
}

/// Like [`escape_formula`] for a JSON object, but keeps its value. A separator can occur only in a
/// string, where it can be written as an escape sequence.
pub fn escape_json(json: &str) -> String {
    let (mut safe, mut start) = (String::new(), 0);
    for (at, separator) in json.match_indices(SEPARATORS) {
        if starts_formula(&json[at + 1..]) {
            let code = if separator == ";" { "\\u003b" } else { "\\u007c" };
            safe.extend([&json[start..at], code]);
            start = at + 1;
        }
    }
    safe.push_str(&json[start..]);
    safe
}

/// Removes each `'` that [`escape_formula`] inserts after a separator.
pub fn unescape_separators(text: &str) -> Cow<'_, str> {
    if !text.contains('\'') {
        return text.into();
    }
    let parts = text.split_inclusive(SEPARATORS).map(|part| {
        let formula = part.strip_prefix('\'').filter(|rest| starts_formula(rest));
        formula.unwrap_or(part)
    });
    parts.collect::<String>().into()
}

/// Formats one CSV line, escaping each cell with [`escape_formula`].
pub fn csv_line(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let cells = cells.into_iter().map(|cell| match escape_formula(cell.as_ref()) {
        // Quote semicolons too, because spreadsheets in many locales use them as the delimiter.
        text if text.contains([',', ';', '"']) => format!("\"{}\"", text.replace('"', "\"\"")),
        text => text.into_owned(),
    });
    cells.collect::<Vec<_>>().join(",") + "\n"
}

/// Strips the wrappers that spreadsheets use to preserve numbers (`="0123"`, `'0123`) and
/// surrounding single quotes (`'a@b.org'`).
pub fn unwrap_cell(text: &str) -> &str {
    let text = text.trim();
    let formula = text.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    let text = formula.unwrap_or(text);
    let quoted = text.strip_prefix('\'');
    quoted.map_or(text, |rest| rest.strip_suffix('\'').unwrap_or(rest)).trim()
}

/// Returns the unwrapped cell at `index`, or an empty string if the row is shorter.
pub fn cell(fields: &[String], index: usize) -> &str {
    fields.get(index).map_or("", |field| unwrap_cell(field))
}

/// The text for a formula whose result was not saved. An empty cell would go unnoticed.
pub const UNCALCULATED: &str = "#UNCALCULATED!";

/// Returns whether the first cell of a line looks like the start of a comment. Spreadsheet error
/// values such as `#N/A` and `#REF!` are not comments.
///
/// Callers must also check that the line contains no identifier before treating it as a comment.
pub fn is_comment(first: &str) -> bool {
    let is_error = first == "#N/A" || (first.ends_with(['!', '?']) && !first.contains(' '));
    first.starts_with('#') && !is_error
}

/// Returns false if a value is long or could contain an identifier.
pub fn is_printable(value: &str) -> bool {
    value.len() <= PRINTED_BYTES_MAX
        && !value.contains('@')
        && value.chars().filter(|c| c.is_numeric()).count() < 5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formula_prefixes_are_escaped() {
        for text in [
            "=HYPERLINK(\"http://example.com\",\"x\")",
            "-1.5",
            "+49 30 1234",
            "@SUM(1)",
            "\t=1",
            "＝1",
            "  =1",
            "\u{a0}\"=1",
        ] {
            let cell = escape_formula(text);
            assert_eq!(cell.strip_prefix('\''), Some(&*escaped(text)));
        }
        for text in ["", "newsletter", "1.5", "a-b", "email=1:00ff", "{\"a\":1}"] {
            assert_eq!(escape_formula(text), text);
        }
    }

    #[test]
    fn formula_after_any_separator_is_escaped() {
        for separator in [";", "|", "\t", "\r", "\n", "; ", ";\"", ";;", "\u{2028}"] {
            for formula in ["=1+1", "+1", "-1", "@A1", "＝1"] {
                let line = csv_line(["x", &format!("a{separator}{formula};b")]);
                let mut cells = line.split([';', '|', '\t', '\r', '\n', '\u{2028}']);
                assert!(!cells.any(starts_formula), "{line}");
            }
        }
        assert_eq!(escape_formula("a; b|c, -1"), "a; b|c, -1");
    }

    #[test]
    fn escaped_text_can_be_read_back() {
        for text in ["+12025550101; +12025550102", "a;'b|=c"] {
            assert_eq!(unescape_separators(unwrap_cell(&escape_formula(text))), text);
        }
        let value = serde_json::json!({ "reason": "a;=1|@b; -c;", "count": -1 });
        let cell = escape_json(&value.to_string());
        assert_eq!(escape_formula(&cell), cell);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&cell).unwrap(), value);
    }
}
