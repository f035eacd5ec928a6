//! Tells a list of everyone from a list of opt-outs if no rule selects its rows.

use refrain_domain::escaped;

use crate::{
    Cause, Question, Rule, ValueCount, Words,
    columns::{has_word, name_words, position},
    mapping::{
        Resolved, Survey,
        date_kind::DateKind,
        dates::has_times,
        markers,
        roles::{self, PROSE, Role},
        rule::ANY_VALUE,
        rule_set, scope,
        survey::ColumnSurvey,
        words::{self, Word, key},
    },
};

/// Words in the names of columns whose two values are not a choice about processing.
const ATTRIBUTES: &str = "agent anrede bounce brand by campaign category channel city company \
    country currency department financial format fulfillment gender geschlecht group lang language \
    list locale method name order origin owner payment plan prefix region salutation sex shipping \
    source state suffix title type user via";

/// Parts of the names of columns that sort people into states.
const STATUS_STEMS: &str = "disposition durum frequency outcome preference result situacao \
    situacion stage status statut статус состояние 状態 状态 상태";

/// The ways onto a suppression list other than the person's own request.
const SOURCES: [&str; 8] =
    ["admin", "api", "block", "bounce", "compliance", "import", "invalid", "manual"];

const ENDED: &[Word] = &[Word::OptOut, Word::Ended, Word::Bounce];

impl Resolved {
    /// Returns the questions about a list in which every row would be an opt-out only because it is
    /// on the list, although a column divides the rows.
    pub fn selection_questions(&self, names: &[String], survey: &Survey) -> Vec<Question> {
        let purposes = &self.mapping.purposes;
        if !self.selects_all || survey.shows_suppression_list(names) {
            return Vec::new();
        }
        let divides = |index: &&usize| {
            let (name, column) = (&names[**index], &survey.columns[**index]);
            let is_unset = column.has_any(&[Word::No, Word::Blank]);
            let has_some_dates = is_unset
                && (has_withdrawals(name, column)
                    || (column.has_dates(false)
                        && matches!(DateKind::of(name), DateKind::Unknown | DateKind::OptOut)));
            let varies = is_varying_flag(name, column)
                || is_varying_status(name, column)
                || has_active_rows(name, column)
                || has_some_dates;
            // A subscription is as often a paid plan.
            let is_choice = roles::is_choice(name) && !has_word(name, "subscription subscriptions");
            let is_negative = roles::is_negative_flag(name, purposes);
            roles::may_concern(name, purposes)
                && (varies
                    || (is_unset && (is_choice || is_negative))
                    || has_some_markers(name, column, purposes))
        };
        let question = |index: &usize| {
            let (name, column) = (&names[*index], &survey.columns[*index]);
            let values = column.values().into_iter().map(|value| value.0);
            let marked = values.filter(|value| {
                markers::find(value, purposes).is_some()
                    || (has_active_rows(name, column) && ENDED.contains(&Word::of(value)))
            });
            let marked = marked.chain(has_withdrawals(name, column).then_some(ANY_VALUE));
            let rule = Rule {
                column: name.clone(),
                opted_out: marked.map(str::to_owned).collect(),
                ..Rule::default()
            };
            let mut question = rule_set::question(Cause::EveryRow, &rule, column);
            if let Question::Rows { values, .. } = &mut question {
                let mut requests: Vec<_> =
                    column.requests(purposes).map(ValueCount::suggested).collect();
                requests.retain(|new| values.iter().all(|old| key(&old.value) != key(&new.value)));
                values.extend(requests);
            }
            question
        };
        let unread = self.unread.iter().filter(divides).map(question);
        let column =
            |rule: &Rule| &survey.columns[position(names, &rule.column).unwrap_or_default()];
        let (neutral, others): (Vec<&Rule>, _) = self.mapping.rules.iter().partition(|rule| {
            rule.words == Some(Words::Status) && !rule_set::has_effect(rule, column(rule))
        });
        // HubSpot's `Marketing contact` is a billing category of the contacts in any export.
        let is_contact = |value: &(&str, u64)| key(value.0) == "marketingcontact";
        let contacts =
            neutral.into_iter().filter(|rule| column(rule).values().iter().any(is_contact));
        let contacts = contacts.map(|rule| rule_set::question(Cause::EveryRow, rule, column(rule)));
        // A reason, a complaint or one channel's flag decides only if nothing else is about
        // opt-outs.
        let partial = others.into_iter().map(|rule| {
            let column = column(rule);
            let is_marker = matches!(roles::classify(&rule.column).0, Role::Cause | Role::Detail);
            let is_channel = rule_set::channel(rule).is_some();
            let is_unset = (is_marker && column.has_any(&[Word::No, Word::Blank]))
                || (is_channel && (column.has(Word::Blank) || !rule.no_effect.is_empty()));
            (is_unset && !roles::is_opt_out_time(&rule.column))
                .then(|| rule_set::question(Cause::EveryRow, rule, column))
        });
        let partial: Option<Vec<Question>> = partial.collect();
        let mut questions: Vec<_> = unread.chain(partial.into_iter().flatten()).collect();
        if questions.is_empty() {
            questions
                .extend(self.other_channel_question(names, survey).into_iter().chain(contacts));
        }
        let mut columns = names.iter().zip(&survey.columns);
        if questions.is_empty() && !columns.any(|(name, column)| has_withdrawals(name, column)) {
            let mut dated = self.unread.iter().chain(&self.time_column);
            let consents = dated.find(|index| {
                let name = &names[**index];
                roles::is_opt_in_time(name) && has_times(name, &survey.columns[**index])
            });
            questions.extend(consents.map(question));
        }
        questions
    }

    /// Returns a question if a column shows subscribers of a channel other than the imported one,
    /// as in an export of all contacts. A saved mapping confirms that the column is unrelated.
    fn other_channel_question(&self, names: &[String], survey: &Survey) -> Option<Question> {
        let purposes = &self.mapping.purposes;
        let purpose = purposes.iter().find(|purpose| scope::is_marketing(purpose))?.clone();
        if self.mapping.known_columns.is_some() && !self.mapping.is_reused {
            return None;
        }
        self.foreign.iter().find_map(|rule| {
            let column = &survey.columns[position(names, &rule.column)?];
            // Lists of opted-out addresses often have a `Do Not Call` column.
            let is_incidental = rule_set::channel(rule)? == "marketing.phone"
                && !scope::may_need("phone", purposes);
            let export = format!("see `{}`", escaped(&rule.column));
            (!is_incidental && rule_set::skips_rows(rule, column))
                .then(|| Question::Purpose { export, purpose: purpose.clone() })
        })
    }
}

impl Survey {
    /// Returns whether some column shows that the list has only opt-outs.
    pub fn shows_suppression_list(&self, names: &[String]) -> bool {
        let mut columns = names.iter().zip(&self.columns);
        columns.any(|(name, column)| is_evidence(name, column, self.rows))
    }
}

fn has_withdrawals(name: &str, column: &ColumnSurvey) -> bool {
    roles::is_withdrawal_time(name) && has_times(name, column)
}

/// Returns whether values such as `active` or `grant` suggest that some people have not opted out.
fn has_active_rows(name: &str, column: &ColumnSurvey) -> bool {
    column.has_any(&[Word::Active, Word::Subscribed])
        && (column.has_any(ENDED)
            || matches!(&*key(name), "action" | "choice" | "decision" | "state"))
        && !has_word(name, "booking financial fulfillment order payment shipping")
        && !has_word(name, PROSE)
}

/// Returns whether a column shows that the list has only opt-outs.
fn is_evidence(name: &str, column: &ColumnSurvey, rows: u64) -> bool {
    let role = roles::classify(name).0;
    let is_flag = column.has_any(&[Word::Yes, Word::No]);
    let words = name_words(name);
    let is_reason = |word: &String| matches!(&**word, "grund" | "motif" | "motivo" | "reason");
    if words.iter().any(is_reason) {
        let is_about_list = words.len() == 1
            || roles::names_opt_out(name)
            || has_word(name, "abmeldung baja block bounce code complaint removal");
        // In a list of everyone, only those who opted out have a reason.
        return is_about_list
            && column.filled == rows
            && !(role == Role::Detail && column.has(Word::Blank));
    }
    if roles::names_opt_out(name) && role == Role::Unrelated {
        return !is_flag && column.filled == rows && has_word(name, "method source via");
    }
    if has_word(name, "bounce bounced") && !is_flag && column.filled == rows {
        return true;
    }
    let (mut marked, mut other_sources) = (0, 0);
    for (value, count) in column.values() {
        let key = key(value);
        // A tag such as `no sms` also occurs in a list of all contacts.
        let is_general = markers::find(value, &[]).is_some() && markers::channel(value).is_none();
        if is_general || matches!(&*key, "complaint" | "spam") {
            marked += count;
        } else if SOURCES.iter().any(|source| key.contains(source)) {
            other_sources += count;
        }
    }
    let is_bounce_list = column.count(Word::Bounce) == rows;
    let is_tags = role == Role::Annotation && marked < rows;
    roles::may_concern(name, &[])
        && !is_tags
        && (is_bounce_list || (marked > 0 && marked + other_sources == rows))
}

/// Returns whether a column says yes in some rows and no, or nothing, in others.
fn is_varying_flag(name: &str, column: &ColumnSurvey) -> bool {
    let values = column.values();
    if column.is_truncated || values.len() > 6 || has_word(name, "clicks count opens orders total")
    {
        return false;
    }
    let meanings: Vec<Option<bool>> = values.iter().map(|value| words::flag(value.0)).collect();
    let is_text = |value: &(&str, u64)| !value.0.contains(char::is_numeric);
    let is_attribute = has_word(name, ATTRIBUTES) || has_word(name, PROSE);
    if meanings.iter().all(Option::is_some) {
        // A country or language column can consist of `NO`, `SI` or `ja`.
        let is_code =
            is_attribute && values.iter().all(|value| value.0.len() < 3 && is_text(value));
        let has_both = meanings.contains(&Some(true)) && meanings.contains(&Some(false));
        return has_both || (!values.is_empty() && column.has(Word::Blank) && !is_code);
    }
    if meanings.contains(&Some(true)) && meanings.contains(&Some(false)) {
        // A third value such as `pending` does not change the meaning, unlike a count of 2.
        return values
            .iter()
            .zip(&meanings)
            .all(|(value, meaning)| meaning.is_some() || is_text(value));
    }
    let is_short = |value: &(&str, u64)| value.0.chars().count() <= 16 && is_text(value);
    let [one, other] = values[..] else {
        let is_mark = matches!(&values[..], [value] if is_short(value) && value.1 > 1);
        return is_mark && column.has(Word::Blank) && !is_attribute;
    };
    let [one_key, other_key] = [one, other].map(|value| key(value.0));
    let is_negation = one_key.contains(&other_key) || other_key.contains(&one_key);
    // In an unknown language, only the repetition of two short words reveals a flag.
    let is_known = meanings.iter().any(Option::is_some);
    values.iter().all(is_short) && !is_attribute && (is_known || is_negation || column.filled >= 4)
}

/// Returns whether a column is named as a status or an outcome, and has a few different values.
fn is_varying_status(name: &str, column: &ColumnSurvey) -> bool {
    let key = key(name);
    STATUS_STEMS.split_whitespace().any(|stem| key.contains(&self::key(stem)))
        && !has_word(name, ATTRIBUTES)
        && !roles::names_opt_out(name)
        && !column.is_truncated
        && column.values().iter().filter(|value| !value.0.contains(char::is_numeric)).count() > 1
}

/// Returns whether a column of tags or stages marks only some rows as opt-outs.
fn has_some_markers(name: &str, column: &ColumnSurvey, purposes: &[String]) -> bool {
    let values = column.values().into_iter();
    let marked = values.filter(|value| markers::find(value.0, purposes).is_some());
    let marked: u64 = marked.map(|value| value.1).sum();
    // The notes of a suppression list mention the opt-out only now and then.
    marked > 0
        && marked < column.total()
        && !has_word(name, roles::ORIGINS)
        && !has_word(name, PROSE)
        && !roles::names_opt_out(name)
}
