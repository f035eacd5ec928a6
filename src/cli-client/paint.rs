//! Terminal formatting: colors, tables, durations and sanitization of untrusted text.

use std::{fmt::Display, io::IsTerminal, time::Duration};

use comfy_table::{Table, presets::NOTHING};
use refrain_domain::escaped;

/// A text style.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Good,
    Bad,
    Dim,
    Bold,
}

impl Tone {
    /// Creates a table cell. Line breaks are escaped, so that its text cannot imitate another row.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "callers pass both strings and numbers by value"
    )]
    pub fn cell(self, text: impl ToString) -> Cell {
        Cell { tone: self, text: sanitize_line(&text.to_string()) }
    }
}

/// One line of styled text in a table.
pub struct Cell {
    tone: Tone,
    text: String,
}

/// A table column: its header and a function that renders an item's cell.
pub type Column<'a, T> = (&'a str, &'a dyn Fn(&T) -> Cell);

/// The ANSI escape sequences that this module emits. Any other sequence is escaped before it is
/// printed.
const ALLOWED_ESCAPES: &[&str] = &["\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[32m", "\x1b[1;31m"];

#[derive(Debug, Clone, Copy)]
pub struct Paint(bool);

impl Paint {
    /// Enables color if the stream is a terminal, unless `NO_COLOR` is set or `TERM` is `dumb`.
    pub fn for_stream(stream: &impl IsTerminal) -> Self {
        let set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        Self(stream.is_terminal() && !set("NO_COLOR") && !dumb)
    }

    /// Escapes control characters to prevent terminal injection. Newlines and tabs are preserved.
    /// If color is enabled, the sequences in `ALLOWED_ESCAPES` are preserved too.
    pub fn sanitized(self, text: &str) -> String {
        let mut sanitized = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(at) = rest.find(['\n', '\t', '\x1b']) {
            sanitized += &escaped(&rest[..at]);
            rest = &rest[at..];
            let allowed = if self.0 { ALLOWED_ESCAPES } else { &[] };
            let code = ["\n", "\t"].iter().chain(allowed).find(|code| rest.starts_with(**code));
            match code {
                Some(code) => sanitized += code,
                None => sanitized += &escaped(&rest[..1]),
            }
            rest = &rest[code.map_or(1, |code| code.len())..];
        }
        sanitized + &escaped(rest)
    }

    pub fn text(self, tone: Tone, text: impl Display) -> String {
        let code = match tone {
            Tone::Good => "32",
            Tone::Bad => "1;31",
            Tone::Dim => "2",
            Tone::Bold => "1",
            Tone::Plain => return text.to_string(),
        };
        if self.0 { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_string() }
    }

    /// Formats an indented line with a label and a value.
    pub fn field(self, name: &str, value: impl Display) -> String {
        format!("  {} {value}", self.text(Tone::Dim, format!("{name:<10}")))
    }

    /// Renders a borderless table with one row per item, and two spaces between columns.
    pub fn table<T, const N: usize>(self, items: &[T], columns: [Column<'_, T>; N]) -> String {
        let styled = |cell: Cell| self.text(cell.tone, cell.text);
        let mut table = Table::new();
        table.load_style(NOTHING).add_row(columns.map(|(title, _)| styled(Tone::Dim.cell(title))));
        table.add_rows(items.iter().map(|item| columns.map(|(_, render)| styled(render(item)))));
        for column in table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        table.trim_fmt()
    }
}

/// Escapes all control characters in untrusted text, so that it prints safely as a single line.
pub fn sanitize_line(text: &str) -> String {
    escaped(text).into_owned()
}

/// Formats a duration with about three significant digits: `340 ms`, `1.24 s`, `2 min 5 s`.
pub fn format_duration(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    if seconds < 1.0 {
        format!("{} ms", time.as_millis())
    } else if seconds < 60.0 {
        format!("{seconds:.2} s")
    } else {
        format!("{} min {} s", time.as_secs() / 60, time.as_secs() % 60)
    }
}

/// Returns `text`, or `fallback` if `text` is empty.
pub fn non_empty_or<'a>(text: &'a str, fallback: &'a str) -> &'a str {
    if text.is_empty() { fallback } else { text }
}

#[cfg(test)]
mod tests {
    use refrain_formats::labels::{group_digits, pluralize, short_enum_name, size};

    use super::*;

    #[test]
    fn numbers_and_durations_are_human_readable() {
        assert_eq!(group_digits(0), "0");
        assert_eq!(group_digits(999), "999");
        assert_eq!(group_digits(1_000), "1,000");
        assert_eq!(group_digits(12_345_678), "12,345,678");
        assert_eq!(pluralize(1, "row"), "1 row");
        assert_eq!(pluralize(2_000, "row"), "2,000 rows");
        assert_eq!(format_duration(Duration::from_millis(340)), "340 ms");
        assert_eq!(format_duration(Duration::from_millis(1_240)), "1.24 s");
        assert_eq!(format_duration(Duration::from_secs(125)), "2 min 5 s");
        assert_eq!(size(0), "0 B");
        assert_eq!(short_enum_name("REASON_OPTED_OUT", "REASON_"), "OPTED_OUT");
    }

    #[test]
    fn only_allowed_escapes_reach_terminal() {
        let malicious = "a\x1b[2K\x1b[31mred\x1b[8m\r\u{9b}0m\u{202e}txt.exe";
        for paint in [Paint(true), Paint(false)] {
            let sanitized = paint.sanitized(malicious);
            assert!(!sanitized.contains(['\x1b', '\r', '\u{9b}', '\u{202e}']), "{sanitized}");
            assert!(sanitized.starts_with('a') && sanitized.contains("txt.exe"));
        }
        let tones = [Tone::Plain, Tone::Good, Tone::Bad, Tone::Dim, Tone::Bold];
        let painted = Paint(true);
        for tone in tones {
            let text = painted.text(tone, "x");
            assert_eq!(painted.sanitized(&text), text);
            let table = painted.table(&["x", malicious], [("A", &|item| tone.cell(item))]);
            assert_eq!(painted.sanitized(&table), table);
        }
        let table = painted.table(&["x\nforged"], [("A", &|item| Tone::Plain.cell(item))]);
        assert_eq!(table.lines().count(), 2, "{table}");
        let lines = "one\n\ttwo\n";
        assert_eq!(Paint(false).sanitized(lines), lines);
    }

    #[test]
    fn columns_are_aligned_by_display_width() {
        let table = Paint(false).table(
            &[("日本語", "1"), ("é", "")],
            [("A", &|row| Tone::Plain.cell(row.0)), ("B", &|row| Tone::Plain.cell(row.1))],
        );
        assert_eq!(table, "A       B\n日本語  1\né");
    }

    #[test]
    fn color_does_not_affect_alignment() {
        let table = Paint(true).table(
            &[Tone::Bad, Tone::Plain],
            [
                ("A", &|tone| tone.cell("xy")),
                ("", &|_| Tone::Plain.cell("")),
                ("B", &|_| Tone::Plain.cell(1)),
            ],
        );
        let plain = ALLOWED_ESCAPES.iter().fold(table, |table, code| table.replace(code, ""));
        assert_eq!(plain, "A      B\nxy     1\nxy     1");
    }

    #[test]
    fn output_has_no_color_without_terminal() {
        let table = Paint(false).table(
            &["x"],
            [("A", &|item| Tone::Bad.cell(item)), ("B", &|item| Tone::Good.cell(item))],
        );
        assert_eq!(table, "A  B\nx  x");
        assert_eq!(Paint(false).text(Tone::Bad, "x"), "x");
    }
}
