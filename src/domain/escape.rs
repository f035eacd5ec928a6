//! Escaping of untrusted text for display, to prevent terminal escape injection and bidirectional
//! text spoofing.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Replaces control characters with `\uXXXX` escapes. These are valid JSON escapes, so the function
/// can be applied to a JSON string without changing its value.
pub fn escaped(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escaping) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if needs_escaping(c) {
            // Writing to a `String` cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped.into()
}

/// Returns whether `c` is a control character, a line or paragraph separator, or a bidirectional
/// mark, embedding, override or isolate.
pub fn needs_escaping(c: char) -> bool {
    c.is_control()
        || is_bidi_mark(c)
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns whether `c` is an invisible letter of one writing direction. Such marks are common in
/// right-to-left text.
pub fn is_bidi_mark(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        for text in ["", "Ada", "Größe: 100 % 👩‍💻", "שלום"] {
            assert_eq!(escaped(text), text);
        }
        let hostile = "a\u{1b}[2K\r\u{9b}0m\u{202e}fdp.exe\u{2067}\u{200f}\n";
        let output = escaped(hostile);
        assert!(!output.contains(needs_escaping), "{output}");
        let decoded: String = serde_json::from_str(&format!("\"{output}\"")).unwrap();
        assert_eq!(decoded, hostile);
    }
}
