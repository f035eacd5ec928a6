//! Combines the rules of the user, of a known export and of inference.

use refrain_domain::escaped;
use refrain_formats::labels::pluralize;

use super::{
    Effect, Mapping, Rule, Survey, check_entries,
    exports::Export,
    infer::{Confidence, Context},
    person::Columns,
    rule::{ANY_VALUE, Matcher},
    scope,
    survey::ColumnSurvey,
    words::{Word, key},
};
use crate::{
    Question, TableError, ValueCount,
    columns::{ColumnKind, position},
};

/// Maximum number of a column's values that an inferred rule lists for the reader.
const LISTED_VALUES_MAX: usize = 12;

/// A list whose identifier columns are known.
pub struct RuleBuilder<'a> {
    pub names: &'a [String],
    pub survey: &'a Survey,
    pub columns: &'a Columns,
    pub mapping: &'a Mapping,
    pub export: Option<&'a Export>,
}

impl RuleBuilder<'_> {
    /// Returns the complete rules, and appends messages for the user to `notes`.
    pub fn build(
        &self,
        export_rules: Vec<Rule>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Rule>, TableError> {
        let is_ignored = |rule: &Rule| {
            let index = position(self.names, &rule.column);
            index.is_some_and(|index| self.columns.contains(&(index, ColumnKind::Ignored)))
        };
        let mut rules = self.mapping.rules.clone();
        rules.retain(|rule| !is_ignored(rule));
        for rule in rules.iter().filter(|rule| rule.words.is_none()) {
            notes.extend(self.absent_values(&rule.column, &rule.opted_out));
        }
        let has_user_rules = !rules.is_empty();
        let candidates = self.candidates(&rules, export_rules, notes)?;

        let covers_email = candidates.iter().any(|(rule, _)| {
            scope::applies(rule.purpose.as_deref(), "marketing.email")
                && self.distinguishes_rows(rule)
        });
        let mut doubtful = None;
        for (mut rule, confidence) in candidates {
            let column = self.column(&rule);
            // Accepting one purpose does not exempt a person from an opt-out of everything.
            let is_partial = rule.purpose.is_some()
                && self.mapping.purposes.iter().any(|purpose| purpose == "*");
            if !has_user_rules && is_partial && skips_rows(&rule, column) {
                return Err(question(&rule, column).into());
            }
            if confidence != Confidence::Certain {
                doubtful.get_or_insert_with(|| question(&rule, column));
            }
            if confidence == Confidence::Guess {
                continue;
            }
            if has_user_rules
                || confidence == Confidence::Doubtful
                || (!covers_email && self.is_side_channel(&rule))
            {
                keep_only_opt_outs(&mut rule, column);
            }
            list_values(&mut rule, column);
            rules.push(rule);
        }
        if has_user_rules || !self.mapping.only_if.is_empty() {
            return Ok(rules);
        }
        if let Some(question) =
            doubtful.filter(|_| !rules.iter().any(|rule| self.distinguishes_rows(rule)))
        {
            return Err(question.into());
        }
        if !rules.iter().any(|rule| self.distinguishes_rows(rule)) {
            notes.extend(rules.iter().filter_map(|rule| self.blank_times(rule)));
        }
        let is_uncovered = |purpose: &&String| {
            scope::is_marketing(purpose)
                && !rules
                    .iter()
                    .any(|rule| scope::applies(rule.purpose.as_deref(), purpose))
        };
        match (self.export, self.mapping.purposes.iter().find(is_uncovered)) {
            (Some(export), Some(purpose)) if export.lists_everyone => Err(Question::Purpose {
                export: export.name.clone(),
                purpose: purpose.clone(),
            }
            .into()),
            _ => Ok(rules),
        }
    }

    /// Returns the rules of the export and of inference that concern the requested purposes.
    fn candidates(
        &self,
        user_rules: &[Rule],
        export_rules: Vec<Rule>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<(Rule, Confidence)>, TableError> {
        let taken = user_rules
            .iter()
            .chain(&export_rules)
            .map(|rule| &rule.column);
        let taken = taken
            .chain(self.mapping.only_if.keys())
            .filter_map(|name| position(self.names, name));
        let taken: Vec<usize> = taken
            .chain(self.columns.iter().map(|column| column.0))
            .collect();
        let has_only_phones = self.has_type("phone") && !self.has_type("email");
        let context = Context::new(self.names, self.survey, has_only_phones);
        let mut candidates: Vec<_> = export_rules
            .into_iter()
            .map(|rule| (rule, Confidence::Certain))
            .collect();
        let purposes = &self.mapping.purposes;
        for index in (0..self.names.len()).filter(|index| !taken.contains(index)) {
            if let Some(channels) = context.related_channels(index, purposes) {
                let column = self.names[index].clone();
                return Err(Question::Channel { column, channels }.into());
            }
            candidates.extend(context.infer(index));
            check_entries(user_rules.len() + candidates.len(), "rules")?;
        }
        if self
            .columns
            .iter()
            .any(|column| column.1 == ColumnKind::Purposes)
        {
            return Ok(candidates);
        }
        // A general opt-out column yields to one that names a purpose outside marketing.
        let has_own_rule = |purpose: &String| {
            let is_own = |(rule, _): &(Rule, Confidence)| {
                rule.purpose.is_some() && scope::applies(rule.purpose.as_deref(), purpose)
            };
            !scope::is_marketing(purpose) && candidates.iter().any(is_own)
        };
        let is_superseded = purposes.iter().all(has_own_rule);
        let applies = |(rule, _): &(Rule, Confidence)| match &rule.purpose {
            Some(scope) => purposes
                .iter()
                .any(|purpose| scope::applies(Some(scope), purpose)),
            None => !is_superseded || !Matcher::new(rule).can_skip(),
        };
        let (related, unrelated): (Vec<_>, Vec<_>) = candidates.into_iter().partition(applies);
        for (rule, _) in unrelated {
            if Matcher::new(&rule).can_skip()
                && related.iter().all(|(other, _)| other.column != rule.column)
            {
                let (name, scope) = (
                    escaped(&rule.column),
                    rule.purpose.as_deref().unwrap_or("other purposes"),
                );
                notes.push(format!(
                    "`{name}` is about {scope}, so it does not affect this import"
                ));
            }
        }
        Ok(related)
    }

    fn column(&self, rule: &Rule) -> &ColumnSurvey {
        &self.survey.columns[position(self.names, &rule.column).unwrap_or_default()]
    }

    fn has_type(&self, kind: &str) -> bool {
        self.columns
            .iter()
            .any(|column| column.1.identifier_type() == Some(kind))
    }

    /// Returns whether `rule` is about a channel such as push, while the import is about all of
    /// marketing for the addresses in the list.
    fn is_side_channel(&self, rule: &Rule) -> bool {
        let is_channel = |scope: &String| {
            scope.starts_with("marketing.")
                && !matches!(&**scope, "marketing.email" | "marketing.sms")
        };
        self.has_type("email")
            && self
                .mapping
                .purposes
                .iter()
                .any(|purpose| scope::applies(Some("marketing.email"), purpose))
            && rule.purpose.as_ref().is_some_and(is_channel)
    }

    /// Returns whether `rule` states each row's status, as opposed to marking some rows.
    fn distinguishes_rows(&self, rule: &Rule) -> bool {
        let column = self.column(rule);
        let marks_all = rule.other == Effect::OptedOut && !column.has(Word::Blank);
        marks_all || (Matcher::new(rule).can_skip() && !column.is_blank())
    }

    /// Returns a warning if the rule's column has an opt-out time for only some rows.
    fn blank_times(&self, rule: &Rule) -> Option<String> {
        let (column, name) = (self.column(rule), escaped(&rule.column));
        (column.has(Word::Date) && column.has(Word::Blank)).then(|| {
            format!(
                "`{name}` is blank in {}; such rows count as opt-outs unless you pass \
                 --opted-out-if '{name}=*'",
                pluralize(column.count(Word::Blank), "row")
            )
        })
    }

    /// Returns a warning for each of `values` that the column lacks, which suggests a typo.
    pub fn absent_values(&self, name: &str, values: &[String]) -> Vec<String> {
        let column = &self.survey.columns[position(self.names, name).unwrap_or_default()];
        if column.is_truncated || !self.survey.is_complete {
            return Vec::new();
        }
        let keys: Vec<String> = column.values().iter().map(|value| key(value.0)).collect();
        let is_absent =
            |value: &&String| Word::of(value) != Word::Blank && !keys.contains(&key(value));
        let warning = |value: &String| {
            format!(
                "no row has the value `{}` in `{}`",
                escaped(value),
                escaped(name)
            )
        };
        values
            .iter()
            .filter(is_absent)
            .take(LISTED_VALUES_MAX)
            .map(warning)
            .collect()
    }
}

/// Returns whether `rule` says of some row that it is not an opt-out.
fn skips_rows(rule: &Rule, column: &ColumnSurvey) -> bool {
    let (matcher, blank) = (Matcher::new(rule), column.has(Word::Blank).then_some(""));
    let mut values = column
        .values()
        .into_iter()
        .map(|value| value.0)
        .chain(blank);
    values.any(|value| matcher.effect(value) == Effect::NotOptedOut)
}

/// Returns whether some row may have a value that stops the import.
pub fn may_stop(rule: &Rule, column: &ColumnSurvey) -> bool {
    let matcher = Matcher::new(rule);
    let is_unknown = |value: &(&str, u64)| matcher.effect(value.0) == Effect::Stop;
    rule.other == Effect::Stop && (column.is_truncated || column.values().iter().any(is_unknown))
}

/// Builds the question that asks which values of the rule's column are opt-outs.
pub fn question(rule: &Rule, column: &ColumnSurvey) -> Question {
    let matcher = Matcher::new(rule);
    let mut values = column.printable_values(&matcher);
    let mut hidden = column.total() - values.iter().map(|count| count.rows).sum::<u64>();
    // Treat the dates as one value.
    let dates = (ANY_VALUE, "2020-01-01", column.count(Word::Date));
    for (value, example, rows) in [dates, ("", "", column.count(Word::Blank))] {
        if rows > 0 {
            hidden = hidden.saturating_sub(rows);
            values.extend(ValueCount::printable(value, rows, matcher.effect(example)));
        }
    }
    Question::Rows {
        column: rule.column.clone(),
        values,
        hidden,
    }
}

/// Lists the column's values in `rule`, so that a saved mapping shows how each one is treated.
fn list_values(rule: &mut Rule, column: &ColumnSurvey) {
    if rule.words.is_none() {
        return;
    }
    let values = column.printable_values(&Matcher::new(rule));
    for ValueCount { value, effect, .. } in values.into_iter().take(LISTED_VALUES_MAX) {
        let is_listed = |listed: &String| key(listed) == key(&value);
        if effect != rule.other
            && effect != Effect::Stop
            && !rule.values_mut(effect).iter().any(is_listed)
        {
            rule.values_mut(effect).push(value);
        }
    }
}

/// Restricts `rule` to its opt-outs, so that it cannot skip a row or stop the import.
fn keep_only_opt_outs(rule: &mut Rule, column: &ColumnSurvey) {
    let matcher = Matcher::new(rule);
    let skipped = column.values().into_iter().map(|value| value.0);
    let skipped = skipped.filter(|value| matcher.effect(value) == Effect::NotOptedOut);
    rule.no_effect.extend(skipped.map(str::to_owned));
    rule.not_opted_out.clear();
    if rule.other != Effect::OptedOut {
        rule.other = Effect::NoEffect;
    }
}
