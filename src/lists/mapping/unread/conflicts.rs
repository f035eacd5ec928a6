//! Finds cells that no rule reads, but that suggest an opt-out that would not be recorded.

use std::borrow::Cow;

use crate::{
    Cause, Question, RowEffect, Rule, ValueCount, Words,
    cell::cell,
    columns::{has_word, name_words},
    mapping::{
        markers,
        roles::{self, Role},
        rule::Matcher,
        scope,
        survey::ColumnSurvey,
        words::Word,
    },
    question::SeenValues,
};

/// A column that is examined in every row that keeps one of the requested purposes.
pub struct Watch {
    pub index: usize,
    name: String,
    /// The rule that the column might follow. Without one, only its text is searched.
    matcher: Option<Matcher>,
    /// Whether the rule is part of the mapping, so that only values it does not list matter.
    is_applied: bool,
    /// The opt-outs of a saved rule, and the requests in any row. An answer replaces the rule and
    /// dismisses the values that it omits, so it must name these too.
    known: Vec<ValueCount>,
    seen: SeenValues,
}

impl Watch {
    /// Watches a column for the opt-outs of a rule that is too uncertain to apply, or for those
    /// that a saved rule does not list.
    pub fn for_rule(index: usize, rule: &Rule, column: &ColumnSurvey, purposes: &[String]) -> Self {
        let matcher = Matcher::new(rule);
        let saved = rule.opted_out.iter().filter(|_| rule.ask_about_new).map(String::as_str);
        let new = column.requests(purposes).filter(|tag| !matcher.lists(tag));
        Self {
            index,
            name: rule.column.clone(),
            is_applied: rule.ask_about_new,
            known: saved.chain(new).map(ValueCount::suggested).collect(),
            matcher: Some(matcher),
            seen: SeenValues::default(),
        }
    }

    /// Watches an unread column, unless no cell in it can suggest an opt-out of `purposes`.
    /// `is_complete` is true if the survey covers every row.
    pub fn for_column(
        index: usize,
        name: &str,
        column: &ColumnSurvey,
        is_complete: bool,
        purposes: &[String],
    ) -> Option<Self> {
        // Under `Calls`, 0 and 1 may be counts.
        let is_consent = roles::is_channel_name(name)
            && roles::may_concern(name, purposes)
            && column.has_only(&[Word::Yes, Word::No])
            && column.values().iter().all(|value| !value.0.contains(char::is_numeric));
        if is_consent || roles::is_negative_flag(name, purposes) {
            let rule = Rule {
                column: name.to_owned(),
                words: Some(if is_consent { Words::ConsentFlag } else { Words::OptOutFlag }),
                other: RowEffect::NoEffect,
                ..Rule::default()
            };
            return Some(Self::for_rule(index, &rule, column, purposes));
        }
        let may_have_marker = !is_complete
            || column.is_truncated
            || column.values().iter().any(|value| markers::find(value.0, purposes).is_some());
        // A column such as `unsubscribe_source` describes an opt-out that may have ended.
        let is_detail = roles::classify(name).0 == Role::Unrelated && roles::names_opt_out(name);
        (!is_detail && may_have_marker).then(|| Self {
            index,
            name: name.to_owned(),
            matcher: None,
            is_applied: false,
            known: column.requests(purposes).map(ValueCount::suggested).collect(),
            seen: SeenValues::default(),
        })
    }

    /// Returns whether the cell may be about a `kept` purpose, and not about the row's opt-out of
    /// another. A channel in the cell takes precedence over the column's name.
    pub fn concerns(&self, fields: &[String], kept: &[String]) -> bool {
        let marker = markers::find(cell(fields, self.index), kept).unwrap_or_default();
        scope::topics(&name_words(marker)).iter().any(|topic| *topic != scope::MARKETING)
            || (scope::concerns(&name_words(&self.name), true, kept)
                && !has_word(&self.name, roles::ORIGINS))
    }

    /// Returns the part of the row's cell that suggests an opt-out.
    pub fn find<'a>(&self, fields: &'a [String], purposes: &[String]) -> Option<Cow<'a, str>> {
        let text = cell(fields, self.index);
        match &self.matcher {
            Some(matcher) if self.is_applied => {
                matcher.new_opt_outs(text, purposes).into_iter().next()
            }
            Some(matcher) if matcher.effect(text) == RowEffect::OptedOut => {
                Some(Cow::Borrowed(text))
            }
            _ => markers::find(text, purposes).map(markers::label),
        }
    }

    /// Examines a row that would keep `purposes`, and returns whether it may opt out of them.
    pub fn check(&mut self, fields: &[String], purposes: &[String]) -> bool {
        let found = self.find(fields, purposes);
        found.map(|value| self.seen.add(&value)).is_some()
    }

    pub fn question(&self) -> Option<Question> {
        let (values, hidden) = self.seen.counts(RowEffect::OptedOut);
        let is_unseen = |known: &&ValueCount| values.iter().all(|seen| seen.value != known.value);
        (!values.is_empty() || hidden > 0).then(|| Question::Rows {
            cause: if self.is_applied { Cause::NewValue } else { Cause::Conflict },
            column: self.name.clone(),
            values: self.known.iter().filter(is_unseen).chain(&values).cloned().collect(),
            hidden,
        })
    }
}
