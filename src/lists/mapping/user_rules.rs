//! Prepares the rules that come from flags or from a mapping file.

use std::{borrow::Cow, collections::BTreeSet};

use refrain_domain::escaped;

use super::{
    RowEffect, Rule,
    dates::specific_topics,
    infer::{Confidence, Context},
    markers,
    roles::{self, Role},
    rule::Matcher,
    rule_set::{LISTED_VALUES_MAX, RuleBuilder, RuleSet, channel, skips_rows},
    scope,
    survey::ColumnSurvey,
    words::{Word, key},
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
        // What was inferred for other purposes, or next to a rule that is gone, is inferred again.
        if self.mapping.is_reused || self.has_lost_selection(&rules) {
            let context = self.context();
            rules.retain(|rule| !self.is_inferred(rule, &context));
        }
        for rule in rules.iter().filter(|rule| rule.words.is_none()) {
            notes.extend(self.absent_values(&rule.column, &rule.opted_out));
        }
        rules
    }

    /// Returns whether a saved status leaves its subscribers to another rule, but none skips them.
    fn has_lost_selection(&self, rules: &[Rule]) -> bool {
        let mut deferred = rules.iter().flat_map(|rule| &rule.no_effect);
        self.mapping.known_columns.is_some()
            && self.mapping.only_if.is_empty()
            && deferred.any(|value| Word::of(value) == Word::Subscribed)
            && !rules.iter().any(|rule| Matcher::new(rule).can_skip())
    }

    /// Returns whether inference finds the same opt-outs in the rule's column.
    fn is_inferred(&self, rule: &Rule, context: &Context) -> bool {
        let (matcher, values) = (Matcher::new(rule), self.column(rule).values());
        let values =
            || values.iter().map(|value| value.0).chain(rule.opted_out.iter().map(|v| &**v));
        let is_same = |(other, confidence): (Rule, Confidence)| {
            let inferred = Matcher::new(&other);
            let selects = |matcher: &Matcher, value| matcher.effect(value) == RowEffect::OptedOut;
            confidence == Confidence::Certain
                && (&other.purpose, other.words) == (&rule.purpose, rule.words)
                && values().all(|value| selects(&inferred, value) == selects(&matcher, value))
        };
        let index = position(self.names, &rule.column).filter(|_| !rule.is_answer);
        index.is_some_and(|index| context.infer(index).into_iter().any(is_same))
    }

    /// Limits an answer about a column such as `SMS Status` to its channel, if the list has a
    /// status for each requested channel.
    pub(super) fn limit_answers(&self, rules: &mut [Rule], candidates: &[(Rule, Confidence)]) {
        let purposes = &self.mapping.purposes;
        let named = |rule: &Rule| {
            let is_status =
                roles::is_choice(&rule.column) || roles::classify(&rule.column).0 == Role::Status;
            let [topic] = specific_topics(&rule.column)[..] else { return None };
            let is_requested = purposes.iter().any(|purpose| scope::applies(Some(topic), purpose));
            (rule.is_answer && is_status && is_requested && scope::is_marketing(topic))
                .then(|| topic.to_owned())
        };
        let certain = candidates.iter().filter(|one| one.1 == Confidence::Certain);
        let others = rules.iter().chain(certain.map(|one| &one.0));
        let others = others
            .filter(|rule| self.concerns_purposes(rule) && skips_rows(rule, self.column(rule)));
        let others = others.filter_map(|rule| channel(rule).cloned());
        let channels: BTreeSet<String> = rules.iter().filter_map(named).chain(others).collect();
        let is_decided = |purpose: &String| {
            purpose == scope::MARKETING
                || channels.iter().any(|channel| scope::is_about_channel(purpose, channel))
        };
        if channels.len() > 1 && purposes.iter().all(is_decided) && !self.has_row_purposes() {
            for rule in rules {
                rule.purpose = named(rule).or(rule.purpose.take());
            }
        }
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
        format!("not treating {shown}{more} in `{}` as an opt-out", escaped(&rule.column))
    });
    rule.not_opted_out.extend(declined);
    rule.ask_about_new = true;
    note
}
