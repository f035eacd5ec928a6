//! Recognizes the lines that a report adds below its rows.

use super::{
    cell::cell,
    columns::{has_word, name_words},
    time,
};

const TOTALS: &str = "affected anzahl contacts count end filas gesamt grand lignes of record \
    records registros report row rows selected sum summe totaal total totale totals zeilen";
const CREDITS: &str =
    "confidential copyright erstellt exported exportiert generado generated genere printed";

/// Returns whether `lines` would be a footer if the file ended with them.
///
/// A footer starts with a total, a credit or, in a table with several columns, a blank line. Its
/// lines are totals or single cells of text without an identifier. Any text in the columns `ids`
/// could be one.
pub fn is_footer(lines: &[Vec<String>], width: usize, ids: &[usize]) -> bool {
    lines.iter().enumerate().all(|(number, line)| {
        let cells: Vec<&str> =
            line.iter().map(String::as_str).filter(|cell| !cell.is_empty()).collect();
        let Some(first) = cells.first() else {
            return true;
        };
        let text = cells.join(" | ");
        let is_row_count = text.starts_with('(') && (text.ends_with(" rows)") || text == "(1 row)");
        let has_id = !is_row_count && ids.iter().any(|index| !cell(line, *index).is_empty());
        // Sums and ranges of years have as many digits as a short phone number.
        let has_figures = has_word(first, CREDITS) || (cells.len() > 1 && has_word(first, TOTALS));
        if has_id || may_identify(&text, if has_figures || is_row_count { 8 } else { 6 }) {
            return false;
        }
        let words = name_words(&text);
        let is_phrase = text.contains(' ');
        let is_total = words.iter().all(|word| has_word(word, TOTALS))
            && first
                .split(' ')
                .any(|word| has_word(word, TOTALS) && !word.contains(char::is_numeric));
        let is_credit = has_word(first, CREDITS) && (cells.len() == 1 || line.len() != width);
        // Below a blank line, a short row could be an account ID, but a phrase could not.
        let is_text = number > 0
            && width > 1
            && cells.len() == 1
            && !words.is_empty()
            && (is_phrase
                || (first.starts_with(char::is_uppercase)
                    && first.chars().skip(1).all(char::is_lowercase)));
        (is_phrase && (is_total || is_credit)) || is_text
    })
}

/// Returns whether text may contain an email address, a hash, `TYPE:VALUE` or a phone number.
fn may_identify(text: &str, digits_max: usize) -> bool {
    let is_date = |word: &str| {
        word.contains(['-', '/', '.']) && time::read(word.trim_end_matches([',', '.'])).is_some()
    };
    let is_typed = |word: &&str| word.trim_matches(':').contains(':') && !word.contains("://");
    let is_clock = |word: &&str| word.starts_with(char::is_numeric) && word.contains(':');
    let words: Vec<&str> =
        text.split(' ').filter(|word| !is_clock(word) && !is_date(word)).collect();
    let is_number = |run: &str| run.matches(char::is_numeric).count() > digits_max;
    text.contains('@')
        || words.iter().any(is_typed)
        || words.iter().any(|word| word.len() >= 32 && word.is_ascii())
        || words.concat().split(|c: char| c.is_alphabetic() || c == '|').any(is_number)
}
