//! Finds skipped rows in which a cell that no rule reads suggests an opt-out.

use super::{
    Effect, Rule, Words, markers,
    roles::{self, Role},
    rule::Matcher,
    survey::ColumnSurvey,
};
use crate::{Question, cell::cell, question::Cause, question::SeenValues};

/// A column that is examined in every skipped row.
pub struct Watch {
    pub index: usize,
    name: String,
    /// The rule that the column might follow. Without one, only its text is searched.
    matcher: Option<Matcher>,
    seen: SeenValues,
}

impl Watch {
    /// Watches a column for the opt-outs of a rule that is too uncertain to apply.
    pub fn for_rule(index: usize, rule: &Rule) -> Self {
        Self {
            index,
            name: rule.column.clone(),
            matcher: Some(Matcher::new(rule)),
            seen: SeenValues::default(),
        }
    }

    /// Watches an unread column, unless no cell in it can suggest an opt-out of `purposes`.
    /// `column` is `None` if some of its cells are unknown.
    pub fn for_column(
        index: usize,
        name: &str,
        column: Option<&ColumnSurvey>,
        purposes: &[String],
    ) -> Option<Self> {
        if roles::is_negative_flag(name, purposes) {
            let rule = Rule {
                column: name.to_owned(),
                words: Some(Words::OptOutFlag),
                other: Effect::NoEffect,
                ..Rule::default()
            };
            return Some(Self::for_rule(index, &rule));
        }
        let has_marker = |column: &ColumnSurvey| {
            let mut values = column.values().into_iter();
            column.is_truncated || values.any(|value| markers::find(value.0, purposes).is_some())
        };
        // A column such as `unsubscribe_source` describes an opt-out that may have ended.
        let is_detail = roles::classify(name).0 == Role::Unrelated && roles::names_opt_out(name);
        (!is_detail && column.is_none_or(has_marker)).then(|| Self {
            index,
            name: name.to_owned(),
            matcher: None,
            seen: SeenValues::default(),
        })
    }

    /// Examines a row that would be skipped, and returns whether it may be an opt-out.
    pub fn check(&mut self, fields: &[String], purposes: &[String]) -> bool {
        let text = cell(fields, self.index);
        let is_flagged = |matcher: &Matcher| matcher.effect(text) == Effect::OptedOut;
        let found = if self.matcher.as_ref().is_some_and(is_flagged) {
            Some(text)
        } else {
            markers::find(text, purposes)
        };
        found.map(|value| self.seen.add(value)).is_some()
    }

    pub fn question(&self) -> Option<Question> {
        let (values, hidden) = self.seen.counts(Effect::OptedOut);
        (!values.is_empty() || hidden > 0).then(|| Question::Rows {
            cause: Cause::Conflict,
            column: self.name.clone(),
            values,
            hidden,
        })
    }
}
