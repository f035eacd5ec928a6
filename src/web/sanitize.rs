//! Keeps control and bidirectional characters out of finished HTML, so that stored text cannot
//! reorder or hide what a page shows. Every page and signed document passes through this module.
//!
//! Maud escapes `<`, `>` and `"` in all text, so these characters always delimit markup.

use std::fmt::Write as _;

use refrain_domain::{escaped, is_bidi_mark, needs_escaping};

/// Returns `html` with each such character replaced by a visible `\uXXXX` escape.
///
/// Tabs and line breaks are kept. Bidirectional marks are dropped instead of escaped, because
/// ordinary right-to-left text contains them. A form value that is never displayed gets character
/// references, so that the browser submits it unchanged.
pub fn html(html: String) -> String {
    let is_unsafe = |c| needs_escaping(c) && !matches!(c, '\n' | '\t');
    if !html.contains(is_unsafe) {
        return html;
    }
    let mut sanitized = String::with_capacity(html.len());
    for part in html.replace("\r\n", "\n").split_inclusive(['<', '>']) {
        let is_hidden = part.ends_with('>') && has_hidden_value(part);
        for c in part.chars() {
            if !is_unsafe(c) {
                sanitized.push(c);
            } else if is_hidden {
                // Writing to a `String` cannot fail.
                let _ = write!(sanitized, "&#{};", u32::from(c));
            } else if !is_bidi_mark(c) {
                sanitized += &escaped(c.encode_utf8(&mut [0; 4]));
            }
        }
    }
    sanitized
}

/// Returns whether the element that `tag` opens submits a value without displaying it.
fn has_hidden_value(tag: &str) -> bool {
    let kinds = [" type=\"hidden\"", " type=\"radio\"", " type=\"checkbox\""];
    tag.starts_with("option ")
        || tag.starts_with("button ")
        || kinds.iter().any(|kind| tag.contains(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "é\u{1b}\u{202e}\u{200f}\r\n";

    fn page() -> String {
        let page = maud::html! {
            p title=(TEXT) { (TEXT) }
            input type="hidden" value=(TEXT);
        };
        page.into_string()
    }

    #[test]
    fn displayed_text_is_escaped_and_hidden_values_are_preserved() {
        let expected = "<p title=\"é\\u001b\\u202e\n\">é\\u001b\\u202e\n</p>\
            <input type=\"hidden\" value=\"é&#27;&#8238;&#8207;\n\">";
        assert_eq!(html(page()), expected);
    }
}
