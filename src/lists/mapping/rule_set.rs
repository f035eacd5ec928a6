//! Combines the rules of the user, of a known export and of inference.

use refrain_domain::escaped;

use super::{
    Mapping, RowEffect, Rule, Survey, Words, check_entries,
    dates::has_times,
    exports::{self, Export},
    infer::{Confidence, Context},
    markers,
    person::Columns,
    roles::{self, Role},
    rule::{ANY_VALUE, Matcher},
    scope,
    selection::{accepted_keys, is_accepted, is_in_scope},
    survey::ColumnSurvey,
    words::{Word, key},
};
use crate::{
    Cause, Question, TableError, ValueCount,
    columns::{ColumnKind, has_word, name_words, position},
    quoted_list,
};

/// Maximum number of a column's values that an inferred rule lists for the reader.
pub const LISTED_VALUES_MAX: usize = 12;

/// A list whose identifier columns are known.
pub struct RuleBuilder<'a> {
    pub names: &'a [String],
    pub survey: &'a Survey,
    pub columns: &'a Columns,
    pub mapping: &'a Mapping,
    pub export: Option<&'a Export>,
}

/// The complete rules of a list, and the doubts about them.
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct RuleSet {
    pub rules: Vec<Rule>,
    /// Inferred rules that are not applied. Their opt-outs only raise a question.
    pub withheld: Vec<Rule>,
    /// The rules about other purposes.
    pub foreign: Vec<Rule>,
    /// Conditions that apply until the user decides on the channel of each row.
    pub conditions: Vec<(String, Vec<String>)>,
    pub questions: Vec<Question>,
    /// Messages about the likely opt-outs that an answer dismisses.
    pub warnings: Vec<String>,
    /// Whether a row that no cell marks as an opt-out must wait for the answers.
    pub doubts_unmarked: bool,
    /// Whether the import covers email, but the rows have a status only for other channels.
    pub lacks_email_status: bool,
    /// Whether neither the user nor a rule tells the rows apart.
    pub selects_all: bool,
    /// Whether the user's answers leave some channels to the other columns.
    has_limited_answers: bool,
}

impl RuleBuilder<'_> {
    /// Builds the rules, and appends messages for the user to `notes`.
    pub fn build(
        &self,
        export_rules: Vec<Rule>,
        notes: &mut Vec<String>,
    ) -> Result<RuleSet, TableError> {
        let mut set = RuleSet { rules: self.user_rules(notes), ..RuleSet::default() };
        let has_user_rules = set.rules.iter().any(|rule| self.concerns_purposes(rule));
        let candidates = self.candidates(&mut set, export_rules, notes)?;
        set.has_limited_answers = self.limit_answers(&mut set.rules, &candidates);
        self.remember_answers(&mut set);
        let mut doubtful = self.add_candidates(&mut set, candidates, has_user_rules);
        let has_filter = self.mapping.status_filters().next().is_some();
        let has_selection =
            has_filter || set.rules.iter().any(|rule| self.distinguishes_rows(rule));
        // A status such as `verified` is understood, but decides nothing.
        let decides =
            |rule: &Rule| self.distinguishes_rows(rule) && has_effect(rule, self.column(rule));
        set.selects_all = !has_user_rules && !has_filter && !set.rules.iter().any(decides);
        set.lacks_email_status = self.covers_email()
            && !has_filter
            && self.is_decided(&set.rules, "marketing.sms")
            && !self.is_decided(&set.rules, "marketing.email");
        if has_user_rules {
            return Ok(set);
        }
        self.find_renamed_columns(&mut set, !has_selection);
        if has_filter {
            return Ok(set);
        }
        if let Some(rule) = self.progress_rule(&set.rules).filter(|_| self.export.is_none()) {
            let question = question(Cause::EveryRow, rule, self.column(rule));
            set.questions.push(question);
            set.doubts_unmarked = true;
        }
        if let Some(rule) = self.merged_rule(&set.rules) {
            set.questions.push(question(Cause::EveryRow, rule, self.column(rule)));
            set.doubts_unmarked = true;
        }
        if has_selection {
            set.questions.extend(self.undecided_channel(&set.rules, &doubtful));
            // A general column still matters to a channel that has no column of its own.
            let is_open = set.lacks_email_status
                || self.marketing_purposes().any(|purpose| !self.is_decided(&set.rules, purpose));
            doubtful.retain(|rule| is_open && rule.purpose.as_deref() == Some(scope::MARKETING));
        }
        set.doubts_unmarked |= !doubtful.is_empty();
        let ask = |rule: &Rule| question(Cause::UnknownValue, rule, self.column(rule));
        set.questions.extend(doubtful.iter().map(ask));
        let is_uncovered = |purpose: &&String| {
            !set.rules.iter().any(|rule| scope::applies(rule.purpose.as_deref(), purpose))
        };
        // Unlike `Do Not Call` in a list of addresses, a status for email suggests a full export.
        let is_email = |rule: &&Rule| rule.purpose.as_deref() == Some("marketing.email");
        let own = set.rules.iter().filter(|rule| channel(rule).is_some());
        let mut statuses = own.chain(set.foreign.iter().filter(is_email));
        let status = statuses.find(|rule| skips_rows(rule, self.column(rule)));
        let export = match self.export {
            Some(export) => export.lists_everyone.then(|| export.name.clone()),
            None => status.map(|rule| format!("see `{}`", escaped(&rule.column))),
        };
        if let Some(export) = export
            && let Some(purpose) = self.marketing_purposes().find(is_uncovered)
        {
            set.questions.push(Question::Purpose { export, purpose: purpose.clone() });
            set.doubts_unmarked = true;
        }
        Ok(set)
    }

    /// Adds the candidates that can be trusted to the user's rules. Returns the uncertain ones.
    fn add_candidates(
        &self,
        set: &mut RuleSet,
        candidates: Vec<(Rule, Confidence)>,
        has_user_rules: bool,
    ) -> Vec<Rule> {
        // An answer about a stage or a tag says nothing about the unknown values of a status.
        let has_only_hints = set.rules.iter().all(|rule| {
            let mut values = rule.opted_out.iter();
            roles::is_negative_flag(&rule.column, &[])
                || (matches!(roles::classify(&rule.column).0, Role::Unknown | Role::Annotation)
                    && values.all(|value| markers::find(value, &[]).is_some()))
        });
        let has_main_channel = candidates.iter().any(|(rule, _)| {
            let applies = |channel| scope::applies(rule.purpose.as_deref(), channel);
            (applies("marketing.email") || applies("marketing.sms"))
                && self.distinguishes_rows(rule)
        });
        let skipping = candidates.iter().filter(|(rule, confidence)| {
            *confidence == Confidence::Certain && skips_rows(rule, self.column(rule))
        });
        let has_subscribers = skipping.clone().next().is_some();
        let is_named = |rule: &Rule| roles::classify(&rule.column).0 != Role::Unknown;
        // The channels for which a column names subscribers.
        let channels: Vec<String> = skipping
            .filter(|(rule, _)| is_named(rule))
            .filter_map(|(rule, _)| channel(rule).cloned())
            .collect();
        let has_further_purpose = self.mapping.purposes.iter().any(|purpose| {
            scope::is_marketing(purpose)
                && !channels.iter().any(|channel| scope::is_about_channel(purpose, channel))
        });
        let mut doubtful = Vec::new();
        for (mut rule, mut confidence) in candidates {
            let column = self.column(&rule);
            // Next to the subscribers of another channel, a `yes` in every row is current too.
            if confidence == Confidence::Doubtful
                && rule.words == Some(Words::ConsentFlag)
                && !channels.is_empty()
                && channel(&rule).map_or(has_further_purpose, |own| !channels.contains(own))
            {
                confidence = Confidence::Certain;
            }
            // Accepting one purpose does not exempt a person from an opt-out of everything.
            let is_partial = rule.purpose.is_some()
                && self.mapping.purposes.iter().any(|purpose| purpose == "*");
            if !has_user_rules && is_partial && skips_rows(&rule, column) {
                set.questions.push(question(Cause::UnknownValue, &rule, column));
            }
            if matches!(confidence, Confidence::Doubtful | Confidence::Guess) {
                doubtful.push(rule.clone());
            }
            if confidence == Confidence::Guess {
                continue;
            }
            let marks_all = rule.other == RowEffect::OptedOut && !column.has(Word::Blank);
            let is_contradicted = has_user_rules || (marks_all && has_subscribers);
            if confidence != Confidence::Certain && is_contradicted {
                set.withheld.push(rule);
                continue;
            }
            // Next to the status of one channel, a status with an unknown name may be another's.
            // Next to that of texts, an unsubscribe that names no channel may be about email.
            let may_be_foreign = rule.words == Some(Words::Status) && !is_named(&rule)
                || rule.purpose.as_deref() == Some(scope::MARKETING)
                    && self.has_type("email")
                    && !scope::may_need("email", &self.mapping.purposes);
            if !channels.is_empty() && may_be_foreign {
                set.rules.push(only_subscriptions(&rule, column));
                set.withheld.push(rule);
                continue;
            }
            let asks_further =
                has_only_hints && confidence == Confidence::Certain && skips_rows(&rule, column);
            let is_independent = set.has_limited_answers && confidence == Confidence::Certain;
            if (has_user_rules && !asks_further && !is_independent)
                || confidence == Confidence::Doubtful
                || (!has_main_channel && self.is_side_channel(&rule))
            {
                keep_only_opt_outs(&mut rule, column);
            }
            list_values(&mut rule, column);
            set.rules.push(rule);
        }
        doubtful
    }

    /// Returns the rules of the export and of inference that concern the requested purposes.
    fn candidates(
        &self,
        set: &mut RuleSet,
        export_rules: Vec<Rule>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<(Rule, Confidence)>, TableError> {
        let taken = set.rules.iter().chain(&export_rules).map(|rule| &rule.column);
        let taken =
            taken.chain(self.mapping.only_if.keys()).filter_map(|name| position(self.names, name));
        let taken: Vec<usize> = taken.chain(self.columns.iter().map(|column| column.0)).collect();
        let context = self.context();
        let mut candidates: Vec<_> =
            export_rules.into_iter().map(|rule| (rule, Confidence::Certain)).collect();
        let purposes = &self.mapping.purposes;
        for index in (0..self.names.len()).filter(|index| !taken.contains(index)) {
            if let Some(channels) = context.related_channels(index, purposes) {
                let column = self.names[index].clone();
                set.conditions.push((column.clone(), channels.clone()));
                set.questions.push(Question::Channel { column, channels });
            }
            candidates.extend(context.infer(index));
            check_entries(set.rules.len() + candidates.len(), "rules")?;
        }
        if self.has_row_purposes() {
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
            Some(scope) => purposes.iter().any(|purpose| scope::applies(Some(scope), purpose)),
            None => !is_superseded || !Matcher::new(rule).can_skip(),
        };
        let (related, unrelated): (Vec<_>, Vec<_>) = candidates.into_iter().partition(applies);
        for (rule, _) in unrelated {
            // `DNC` may mean "do not contact", so it is examined like any other unread column.
            let may_apply = has_word(&rule.column, "dnc")
                && scope::concerns(&name_words(&rule.column), false, purposes);
            if may_apply || related.iter().any(|(other, _)| other.column == rule.column) {
                continue;
            }
            if Matcher::new(&rule).can_skip() && !self.column(&rule).has_only(&[Word::Unknown]) {
                let (name, scope) =
                    (escaped(&rule.column), rule.purpose.as_deref().unwrap_or("other purposes"));
                notes.push(format!("`{name}` is about {scope}, so it has no effect"));
            }
            set.foreign.push(rule);
        }
        Ok(related)
    }

    /// Returns whether a rule can decide a row. The mapping may have been saved for other purposes.
    pub fn concerns_purposes(&self, rule: &Rule) -> bool {
        let mut purposes = self.mapping.purposes.iter();
        self.has_row_purposes()
            || purposes.any(|purpose| scope::applies(rule.purpose.as_deref(), purpose))
    }

    pub fn column(&self, rule: &Rule) -> &ColumnSurvey {
        &self.survey.columns[position(self.names, &rule.column).unwrap_or_default()]
    }

    pub fn context(&self) -> Context<'_> {
        let has_only_phones = self.has_type("phone") && !self.has_type("email");
        Context::new(self.names, self.survey, has_only_phones)
    }

    /// Returns whether each row names its own purposes.
    pub fn has_row_purposes(&self) -> bool {
        self.columns.iter().any(|column| column.1 == ColumnKind::Purposes)
    }

    fn has_type(&self, kind: &str) -> bool {
        self.columns.iter().any(|column| column.1.identifier_type() == Some(kind))
    }

    /// Returns whether `rule` is about a channel such as push, while the import is about all of
    /// marketing for the addresses in the list.
    fn is_side_channel(&self, rule: &Rule) -> bool {
        let is_channel = |scope: &String| {
            scope.starts_with("marketing.")
                && !matches!(&**scope, "marketing.email" | "marketing.sms")
        };
        self.covers_email() && rule.purpose.as_ref().is_some_and(is_channel)
    }

    /// Returns whether the import can stop email to the addresses in the list.
    fn covers_email(&self) -> bool {
        let mut purposes = self.mapping.purposes.iter();
        self.has_type("email")
            && purposes.any(|purpose| scope::applies(Some("marketing.email"), purpose))
    }

    fn marketing_purposes(&self) -> impl Iterator<Item = &String> {
        self.mapping.purposes.iter().filter(|purpose| scope::is_marketing(purpose))
    }

    /// Returns whether one of `rules` states each row's status for `channel`.
    fn is_decided(&self, rules: &[Rule], channel: &str) -> bool {
        rules.iter().any(|rule| {
            scope::applies(rule.purpose.as_deref(), channel) && self.distinguishes_rows(rule)
        })
    }

    /// Returns whether `rule` states each row's status, as opposed to marking some rows.
    fn distinguishes_rows(&self, rule: &Rule) -> bool {
        let column = self.column(rule);
        let marks_all = rule.other == RowEffect::OptedOut && !column.has(Word::Blank);
        self.concerns_purposes(rule)
            && (marks_all || (Matcher::new(rule).can_skip() && !column.is_blank()))
    }

    /// Returns the question about a channel that has only a `doubtful` rule. The rules of the other
    /// channels would otherwise decide about it.
    fn undecided_channel(&self, rules: &[Rule], doubtful: &[Rule]) -> Option<Question> {
        let is_decided = |channel: &String| self.is_decided(rules, channel);
        let rule = doubtful.iter().find(|rule| {
            !self.is_side_channel(rule) && channel(rule).is_some_and(|channel| !is_decided(channel))
        })?;
        // If that channel has no opt-outs to import, suggest one that has.
        let other = rules.iter().filter_map(channel).find(|channel| is_decided(channel));
        let purpose = other.filter(|_| !self.column(rule).has(Word::No)).or(channel(rule))?.clone();
        Some(Question::SeveralChannels { columns: vec![rule.column.clone()], purpose })
    }

    /// Returns the rule of an export of opt-outs, if the file also has the rows of subscribers.
    fn merged_rule<'r>(&self, rules: &'r [Rule]) -> Option<&'r Rule> {
        let export = self.export.filter(|_| exports::is_merged(self.names))?;
        let rule = rules.iter().find(|rule| export.knows(&rule.column))?;
        (self.column(rule).has(Word::Blank) || !self.survey.is_complete).then_some(rule)
    }

    /// Returns a status that mixes the progress of a request with other values.
    fn progress_rule<'r>(&self, rules: &'r [Rule]) -> Option<&'r Rule> {
        // In a list of requests, `completed` is an opt-out. Next to `active`, it is something else.
        let has_progress = |rule: &&Rule| {
            let column = self.column(rule);
            let is_progress = |value: &(&str, u64)| {
                matches!(&*key(value.0), "complete" | "completed" | "done" | "processing")
            };
            rule.words == Some(Words::Status)
                && column.values().iter().any(is_progress)
                && !column.has_only(&[Word::Neutral])
                && !rules
                    .iter()
                    .any(|other| other.column != rule.column && self.distinguishes_rows(other))
        };
        rules.iter().find(has_progress)
    }

    /// Names the lists or brands that a filter does not select, because their meaning is a guess.
    pub fn other_scopes(&self, name: &str, values: &[String]) -> Vec<String> {
        let column = &self.survey.columns[position(self.names, name).unwrap_or_default()];
        let accepted = accepted_keys(values);
        let mut others = column.values();
        others.retain(|one| roles::is_scope(name, values) && !is_accepted(one.0, &accepted));
        let (read, skipped) = others.into_iter().partition(|one| is_in_scope(one.0, &accepted));
        let note = |(action, values): (&str, Vec<(&str, u64)>)| {
            let shown =
                values.iter().filter_map(|one| ValueCount::printable(one.0, 0, RowEffect::Stop));
            let shown: Vec<_> = shown.take(LISTED_VALUES_MAX).map(|one| one.value).collect();
            let more =
                if shown.len() < values.len() || column.is_truncated { " and more" } else { "" };
            (!shown.is_empty()).then(|| {
                format!("{action} with {}{more} in `{}`", quoted_list(&shown), escaped(name))
            })
        };
        let both = [("also reading the opt-outs", read), ("skipping the rows", skipped)];
        both.into_iter().filter_map(note).collect()
    }

    /// Returns a warning for each of `values` that the column lacks, which suggests a typo.
    pub fn absent_values(&self, name: &str, values: &[String]) -> Vec<String> {
        let column = &self.survey.columns[position(self.names, name).unwrap_or_default()];
        if column.is_truncated || !self.survey.is_complete {
            return Vec::new();
        }
        let values_and_tags = column.values().into_iter();
        let values_and_tags =
            values_and_tags.flat_map(|value| markers::tags(value.0).chain([value.0]));
        let keys: Vec<String> = values_and_tags.chain(column.requests(&[])).map(key).collect();
        let is_absent =
            |value: &&String| Word::of(value) != Word::Blank && !keys.contains(&key(value));
        let warning = |value: &String| {
            format!("no row has the value `{}` in `{}`", escaped(value), escaped(name))
        };
        values.iter().filter(is_absent).take(LISTED_VALUES_MAX).map(warning).collect()
    }
}

/// Returns whether `rule` marks some row as not opted out.
pub fn skips_rows(rule: &Rule, column: &ColumnSurvey) -> bool {
    let (matcher, blank) = (Matcher::new(rule), column.has(Word::Blank).then_some(""));
    let mut values = column.values().into_iter().map(|value| value.0).chain(blank);
    values.any(|value| matcher.effect(value) == RowEffect::NotOptedOut)
}

/// Returns the rule's purpose if it is one channel of marketing.
pub fn channel(rule: &Rule) -> Option<&String> {
    rule.purpose.as_ref().filter(|scope| scope.starts_with("marketing."))
}

/// Returns whether `rule` has an effect on some row.
pub fn has_effect(rule: &Rule, column: &ColumnSurvey) -> bool {
    let matcher = Matcher::new(rule);
    let mut values = column.values().into_iter();
    column.is_truncated || values.any(|value| matcher.effect(value.0) != RowEffect::NoEffect)
}

/// Builds the question that asks which values of the rule's column are opt-outs.
pub fn question(cause: Cause, rule: &Rule, column: &ColumnSurvey) -> Question {
    let matcher = Matcher::new(rule);
    let mut values = column.printable_values(&matcher);
    let mut hidden = column.total() - values.iter().map(|count| count.rows).sum::<u64>();
    // Treat the dates as one value.
    let with_date = match column.count(Word::Date) {
        0 if has_times(&rule.column, column) => hidden.saturating_sub(column.count(Word::Blank)),
        rows => rows,
    };
    let dates = (ANY_VALUE, "2020-01-01", with_date);
    for (value, example, rows) in [dates, ("", "", column.count(Word::Blank))] {
        if rows > 0 || (value == ANY_VALUE && roles::is_opt_out_time(&rule.column)) {
            hidden = hidden.saturating_sub(rows);
            let effect = match matcher.effect(example) {
                RowEffect::NoEffect if matcher.is_undecided(example) => RowEffect::Stop,
                effect => effect,
            };
            values.extend(ValueCount::printable(value, rows, effect));
        }
    }
    Question::Rows { cause, column: rule.column.clone(), values, hidden }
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
            && effect != RowEffect::Stop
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
    let skipped = skipped.filter(|value| matcher.effect(value) == RowEffect::NotOptedOut);
    rule.no_effect.extend(skipped.map(str::to_owned));
    rule.not_opted_out.clear();
    if rule.other != RowEffect::OptedOut {
        rule.other = RowEffect::NoEffect;
    }
}

/// Returns a rule that skips the same rows as `rule`, but only asks about its opt-outs.
fn only_subscriptions(rule: &Rule, column: &ColumnSurvey) -> Rule {
    let values = column.printable_values(&Matcher::new(rule)).into_iter();
    let skipped = values.filter(|count| count.effect == RowEffect::NotOptedOut);
    Rule {
        column: rule.column.clone(),
        purpose: rule.purpose.clone(),
        not_opted_out: skipped.map(|count| count.value).collect(),
        other: RowEffect::NoEffect,
        ask_about_new: true,
        ..Rule::default()
    }
}
