//! Prepares the rules that come from flags or from a mapping file.

use std::{borrow::Cow, collections::BTreeSet};

use refrain_domain::escaped;

use super::{
    RowEffect, Rule,
    infer::{Confidence, Context},
    markers,
    roles::{self, Role},
    rule::Matcher,
    rule_set::{LISTED_VALUES_MAX, RuleBuilder, RuleSet, skips_rows},
    scope::{self, specific_topics},
    survey::ColumnSurvey,
    words::{Word, key},
};
use crate::{
    cell::is_printable,
    columns::{ColumnKind, position},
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
        if self.mapping.is_reused || self.has_lost_selection(&rules) {
            self.forget_inferred(&mut rules);
        }
        for rule in rules.iter().filter(|rule| rule.words.is_none()) {
            notes.extend(self.absent_values(&rule.column, &rule.opted_out));
        }
        rules
    }

    /// Returns whether the saved rules would opt out subscribers. Next to `--opted-out-if`, a
    /// status is saved with `subscribed` as `no_effect`, and the user may later remove the
    /// deciding rule.
    fn has_lost_selection(&self, rules: &[Rule]) -> bool {
        let mut deferred = rules.iter().flat_map(|rule| &rule.no_effect);
        self.mapping.known_columns.is_some()
            && self.mapping.only_if.is_empty()
            && deferred.any(|value| Word::of(value) == Word::Subscribed)
            && !rules.iter().any(|rule| Matcher::new(rule).can_skip())
    }

    /// Removes the rules that inference would add again, so that it can also raise its questions.
    /// If the user has chosen one of the deciding rules, the others depend on it and are kept.
    fn forget_inferred(&self, rules: &mut Vec<Rule>) {
        let context = self.context();
        // Unlike a plain `Status`, a flag such as `Do Not Contact` is about every channel. If it
        // was saved next to an answer, it skips no row, so it cannot decide alone.
        let is_general_flag = |rule: &Rule| {
            rule.purpose.as_deref() == Some(scope::MARKETING)
                && roles::is_choice(&rule.column)
                && Matcher::new(rule).can_skip()
        };
        let is_chosen = |rule: &Rule| is_general_flag(rule) || !self.is_inferred(rule, &context);
        let mut saved = rules.iter().filter(|rule| !rule.is_answer && self.concerns_purposes(rule));
        let has_chosen = saved.any(is_chosen);
        rules.retain(|rule| is_chosen(rule) || (has_chosen && self.concerns_purposes(rule)));
    }

    /// Returns whether inference selects the same values as `rule`, and skips all that it skips.
    fn is_inferred(&self, rule: &Rule, context: &Context) -> bool {
        let matcher = Matcher::new(rule);
        let listed = rule.opted_out.iter().chain(&rule.not_opted_out).map(String::as_str);
        let present = self.column(rule).values().into_iter().map(|value| value.0);
        let values: Vec<&str> = listed.chain(present).collect();
        let is_same = |(other, confidence): (Rule, Confidence)| {
            let inferred = Matcher::new(&other);
            let agrees = |value: &&str| match (matcher.effect(value), inferred.effect(value)) {
                (RowEffect::NoEffect | RowEffect::Stop, effect) => effect != RowEffect::OptedOut,
                (own, effect) => own == effect,
            };
            confidence != Confidence::Guess
                && (&other.purpose, other.words) == (&rule.purpose, rule.words)
                && values.iter().all(agrees)
        };
        let index = position(self.names, &rule.column).filter(|_| !rule.is_answer);
        index.is_some_and(|index| context.infer(index).into_iter().any(is_same))
    }

    /// Limits an answer about a column such as `SMS Status` to its channel, if other columns decide
    /// about the other requested channels. Returns whether it did.
    pub(super) fn limit_answers(
        &self,
        rules: &mut [Rule],
        candidates: &[(Rule, Confidence)],
    ) -> bool {
        let answered: Vec<&str> =
            rules.iter().filter_map(|rule| self.answered_channel(rule)).collect();
        let certain = candidates.iter().filter(|one| one.1 == Confidence::Certain);
        let saved = rules.iter().filter(|rule| !rule.is_answer && self.concerns_purposes(rule));
        let others = saved.chain(certain.map(|one| &one.0));
        let others = others.filter(|rule| skips_rows(rule, self.column(rule)));
        let others = others.map(|rule| rule.purpose.as_deref().unwrap_or(scope::MARKETING));
        let scopes: BTreeSet<&str> = answered.iter().copied().chain(others).collect();
        let is_decided = |purpose: &String| {
            scope::is_marketing(purpose)
                && scopes.iter().any(|one| scope::applies(Some(one), purpose))
        };
        let purposes = &self.mapping.purposes;
        let has_further = |channel: &&str| {
            purposes.iter().any(|purpose| !scope::is_about_channel(purpose, channel))
        };
        let is_limited = answered.iter().any(has_further)
            && scopes.len() > 1
            && purposes.iter().all(is_decided)
            && !self.has_row_purposes();
        for rule in rules.iter_mut().filter(|_| is_limited) {
            rule.purpose = self.answered_channel(rule).map(str::to_owned).or(rule.purpose.take());
        }
        is_limited
    }

    /// Returns the requested channel whose status is in the column of an answer.
    fn answered_channel(&self, rule: &Rule) -> Option<&'static str> {
        let name = &rule.column;
        let is_status = roles::is_choice(name)
            || roles::classify(name).0 == Role::Status
            || roles::is_channel_name(name);
        let [topic] = specific_topics(name)[..] else {
            return None;
        };
        let mut purposes = self.mapping.purposes.iter();
        let is_requested = purposes.any(|purpose| scope::applies(Some(topic), purpose));
        (rule.is_answer && is_status && is_requested && scope::is_marketing(topic)).then_some(topic)
    }

    /// Turns the answers into rules that a saved mapping can apply to later lists.
    pub(super) fn remember_answers(&self, set: &mut RuleSet) {
        let purposes = if self.has_row_purposes() { &[][..] } else { &self.mapping.purposes };
        for rule in &mut set.rules {
            if std::mem::take(&mut rule.is_answer) {
                let column = self.column(rule);
                set.warnings.extend(remember_answer(rule, column, purposes));
            }
        }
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
        let column = escaped(&rule.column);
        format!("the rule for `{column}` omits {shown}{more}; add any value that means an opt-out")
    });
    rule.not_opted_out.extend(declined);
    rule.ask_about_new = true;
    note
}
