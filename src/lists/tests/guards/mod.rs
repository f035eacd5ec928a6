//! Tests for the questions about columns that the mapping does not read.

mod answers;
mod identifiers;
mod reports;
mod requests;
mod reuse;
mod rows;
mod times;

use super::*;

const PHONE: &str = "marketing.phone";

/// Returns the first letter of each imported row, and the questions with their flags.
#[track_caller]
fn outcome(text: &str, mapping: &Mapping) -> (String, String) {
    let (lines, questions) = examine(input(text), mapping);
    let initial = |line: &Line| match line {
        Line::Row(_, row, _) => text_of(&row.identifiers[0]).chars().next(),
        _ => None,
    };
    let describe = |question: &Question| format!("{question}\n{}\n", question.flags().join("\n"));
    (lines.iter().filter_map(initial).collect(), questions.iter().map(describe).collect())
}

#[track_caller]
pub fn assert_asks(text: &str, mapping: &Mapping, imported: &str, parts: &[&str]) {
    let (found, questions) = outcome(text, mapping);
    assert_eq!(found, imported, "{text}{questions}");
    for part in parts {
        assert!(questions.contains(part), "no `{part}`:\n{text}{questions}");
    }
}

#[track_caller]
pub fn assert_silent(text: &str, mapping: &Mapping, imported: &str) {
    assert_eq!(outcome(text, mapping), (imported.to_owned(), String::new()), "{text}");
}

pub fn with_rules(purpose: &str, rules: &[&str]) -> Mapping {
    let mut mapping = options(&[purpose]);
    mapping.set_rules(rules.iter().map(|rule| Rule::opted_out_if(rule).unwrap()).collect());
    mapping
}

fn scrub_question(text: &str, mapping: &Mapping) -> Option<String> {
    ScrubReader::open(input(text), mapping).err().map(|error| error.to_string())
}
