//! Prepares the rules that come from flags or from a mapping file.

use std::{borrow::Cow, collections::BTreeSet};

use refrain_domain::escaped;

use super::{
    Rule, markers,
    rule::Matcher,
    rule_set::{LISTED_VALUES_MAX, RuleBuilder},
    survey::ColumnSurvey,
    words::key,
};
use crate::{
    columns::{ColumnKind, position},
    question::is_printable,
    quoted_list,
};

impl RuleBuilder<'_> {
    /// Returns the user's rules for the columns that are read, and appends messages to `notes`.
    pub(super) fn user_rules(&self, notes: &mut Vec<String>) -> Vec<Rule> {
        let is_ignored = |rule: &Rule| {
            let index = position(self.names, &rule.column);
            index.is_some_and(|index| self.columns.contains(&(index, ColumnKind::Ignored)))
        };
        let mut rules = self.mapping.rules.clone();
        rules.retain(|rule| !is_ignored(rule));
        for rule in rules.iter().filter(|rule| rule.words.is_none()) {
            notes.extend(self.absent_values(&rule.column, &rule.opted_out));
        }
        let varies = self.columns.iter().any(|column| column.1 == ColumnKind::Purposes);
        let purposes = if varies { &[][..] } else { &self.mapping.purposes };
        for rule in &mut rules {
            if std::mem::take(&mut rule.is_answer) {
                let column = self.column(rule);
                notes.extend(remember_answer(rule, column, purposes));
            }
        }
        rules
    }
}

/// Lists the likely opt-outs that the user did not select, so that the saved rule can ask about new
/// ones. Those that the survey omits count as new. Returns a note that names the listed values.
fn remember_answer(rule: &mut Rule, column: &ColumnSurvey, purposes: &[String]) -> Option<String> {
    let matcher = Matcher::new(rule);
    let values = || column.values().into_iter().map(|value| value.0);
    // Selecting a combination of tags does not dismiss its parts.
    let selected = values().filter(|value| matcher.lists(value)).flat_map(markers::clauses);
    let selected: Vec<String> = selected.map(|part| key(&markers::label(part))).collect();
    let requests = column.requests(purposes).filter(|label| !selected.contains(&key(label)));
    let declined = values().chain(requests).flat_map(|value| matcher.new_opt_outs(value, purposes));
    let declined: BTreeSet<Cow<str>> = declined.filter(|value| is_printable(value)).collect();
    let declined: Vec<String> = declined.into_iter().map(Cow::into_owned).collect();
    let note = (!declined.is_empty()).then(|| {
        let shown = quoted_list(&declined[..declined.len().min(LISTED_VALUES_MAX)]);
        let more = if declined.len() > LISTED_VALUES_MAX { " and more" } else { "" };
        format!("not treating {shown}{more} in `{}` as an opt-out", escaped(&rule.column))
    });
    rule.not_opted_out.extend(declined);
    rule.ask_about_new = true;
    note
}
