//! Finds the deciding column of a known export if it has another name.

use super::{
    RowEffect, Rule, Words, exports, roles,
    rule::Matcher,
    rule_set::{RuleBuilder, RuleSet, question},
    scope,
    survey::ColumnSurvey,
    words::{self, Word, key},
};
use crate::{Cause, columns::simplified};

impl RuleBuilder<'_> {
    /// Asks about each unread column that could replace a missing column of a known export.
    pub(super) fn find_renamed_columns(&self, set: &mut RuleSet, selects_all: bool) {
        let Some(export) = self.export.or_else(|| exports::resemble(self.names)) else {
            return;
        };
        let keys: Vec<String> = self.names.iter().map(|name| simplified(name)).collect();
        let rules = export.mapping.rules.iter().filter(|rule| rule.words != Some(Words::Marker));
        let missing = rules.filter(|rule| !keys.contains(&simplified(&rule.column)));
        let purposes = &self.mapping.purposes;
        let is_related = |rule: &&Rule| {
            purposes.iter().any(|purpose| scope::applies(rule.purpose.as_deref(), purpose))
        };
        let missing: Vec<&Rule> = missing.filter(is_related).collect();
        for (index, (name, column)) in self.names.iter().zip(&self.survey.columns).enumerate() {
            let is_own = |rule: &Rule| rule.column == *name && rule.words != Some(Words::Marker);
            if missing.iter().any(|rule| fits(rule, column, selects_all))
                && self.columns.iter().all(|column| column.0 != index)
                && !set.rules.iter().any(is_own)
                && !export.knows(name)
                && roles::may_concern(name, purposes)
            {
                let rule = Rule { column: name.clone(), ..Rule::default() };
                let cause = if selects_all { Cause::UnknownValue } else { Cause::Conflict };
                set.questions.push(question(cause, &rule, column));
                set.doubts_unmarked = true;
            }
        }
    }
}

/// Returns whether a column's values look like those that `rule` expects in a column of another
/// name.
fn fits(rule: &Rule, column: &ColumnSurvey, is_only_evidence: bool) -> bool {
    let (matcher, values) = (Matcher::new(rule), column.values());
    let listed = [&rule.opted_out, &rule.not_opted_out, &rule.no_effect];
    let listed: Vec<&String> = listed.into_iter().flatten().collect();
    if listed.iter().all(|value| value.is_empty()) && rule.words.is_none() {
        return is_only_evidence && column.has_dates(false) && column.has(Word::Blank);
    }
    let has_flags = listed.iter().any(|value| words::flag(value).is_some());
    let is_expected = |value: &(&str, u64)| {
        (rule.words.is_some() && (column.has(Word::Blank) || !column.has_dates(false)))
            || listed.iter().any(|listed| key(listed) == key(value.0))
            || (has_flags && words::flag(value.0).is_some())
    };
    let is_unknown = |value: &(&str, u64)| matcher.effect(value.0) == RowEffect::Stop;
    values.len() + usize::from(column.has(Word::Blank)) > 1
        && !column.is_truncated
        && values.iter().any(is_expected)
        && !values.iter().any(is_unknown)
}
