//! Guards that examine the values of the columns that a mapping does not read.

use std::collections::BTreeSet;

use refrain_domain::Region;

use super::{
    Mapping, Resolved, Rule, Survey, Words, markers,
    person::Columns,
    roles::{self, Role},
    rule_set::{self, SPARSE_ROWS_MIN},
    scope,
    survey::ColumnSurvey,
    words::{self, Word, key},
};
use crate::{
    Question,
    column_names::THIRD_PARTY,
    columns::{ColumnKind, has_word, is_phone_name, name_words, position},
    phones::{self, Countries},
    question::Cause,
};

/// Words in the names of columns that identify a sender or a message.
const SENDERS: &str = "fax from id message reply sender source";

/// Words in the names of columns whose two values are not a choice about processing.
const ATTRIBUTES: &str = "agent anrede bounce brand by campaign category channel city company country \
    currency financial format fulfillment gender geschlecht group lang language list locale name \
    order origin owner payment plan region salutation sex shipping source state title type user";

/// Parts of the names of columns that sort people into states.
const STATUS_STEMS: &str = "disposition durum frequency outcome preference result situacao \
    situacion stage status statut статус состояние 状態 状态 상태";

/// Words in the names of columns with free text.
const PROSE: &str = "comment comments description feedback message note notes reason";

/// Words in the names of columns whose dates cannot be the time of an opt-out.
const OTHER_DATES: &str = "anniversary birth birthdate birthday born dob expiration expires \
    expiry geburtsdatum geburtstag naissance until";

/// Words that make a column of plain numbers a column of times.
const TIME_WORDS: &str = "added at changed created date datetime datum fecha modified on since \
    time timestamp ts updated when";

/// The ways onto a suppression list other than the person's own request.
const SOURCES: [&str; 8] = [
    "admin",
    "api",
    "block",
    "bounce",
    "compliance",
    "import",
    "invalid",
    "manual",
];

/// Returns the question for a list whose purpose needs a phone number, if none is read.
///
/// A scrub also checks the numbers in columns without a type, if it knows their country.
pub fn missing_phone(
    (names, survey): (&[String], &Survey),
    columns: &Columns,
    user: &Mapping,
    is_scrub: bool,
) -> Option<Question> {
    let purpose = user.purposes.iter().find(|name| scope::needs_phone(name))?;
    let kind_at = |index| columns.iter().find(|column| column.0 == index);
    let has_country = user.region.is_some() || user.country_column.is_some();
    let (mut likely, mut has_blank_column) = (Vec::new(), false);
    let mut is_answered = names.len() == 1
        || (user.columns.values()).any(|kind| ColumnKind::parse(kind).is_identifier());
    for (index, (name, column)) in names.iter().zip(&survey.columns).enumerate() {
        let has_numbers = column.numbers > 0 && column.numbers * 2 >= column.filled;
        let is_named = is_phone_name(name) && column.has_long_numbers();
        let is_checked = || {
            column.international_numbers > 0
                || (has_country && (is_named || has_phones(name, column, user.region)))
        };
        match kind_at(index).map(|column| &column.1) {
            Some(kind) if kind.identifier_type() == Some("phone") => {
                if column.filled > 0 {
                    return None;
                }
                has_blank_column = true;
            }
            Some(ColumnKind::Ignored) => is_answered |= has_numbers || is_named,
            Some(ColumnKind::Id) => is_answered |= column.typed_ids > 0,
            Some(_) if column.international_numbers > 0 => return None,
            Some(_) => {}
            None if is_scrub && is_checked() => return None,
            None if is_named || (has_numbers && column.has_phone_format()) => {
                likely.push((0, name.clone()));
            }
            None if has_numbers => likely.push((1, name.clone())),
            None => {}
        }
    }
    // Plain digits are more often order numbers, so they count only without a better candidate.
    let rank = if is_answered {
        Some(0)
    } else {
        likely.iter().map(|entry| entry.0).min()
    };
    likely.retain(|entry| Some(entry.0) == rank);
    (!(is_answered || has_blank_column) || !likely.is_empty()).then(|| Question::MissingPhone {
        purpose: purpose.clone(),
        columns: likely.into_iter().map(|entry| entry.1).collect(),
    })
}

impl Resolved {
    /// Returns the questions about unread columns that seem to identify people.
    pub fn identifier_questions(&self, names: &[String], survey: &Survey) -> Vec<Question> {
        let missing = missing_phone((names, survey), &self.columns, &self.user, false);
        let is_asked = |name: &String| matches!(&missing, Some(Question::MissingPhone { columns, .. }) if columns.contains(name));
        let unread = self.unread.iter().filter_map(|index| {
            let (name, column) = (&names[*index], &survey.columns[*index]);
            let kind = self.identifier_type(name, column)?;
            let is_foreign = has_word(name, SENDERS)
                || name_words(name)
                    .iter()
                    .any(|word| THIRD_PARTY.contains(&&**word))
                || (!column.is_varied && column.addresses + column.numbers > 1);
            let is_needed = scope::may_need(kind, &self.mapping.purposes);
            (is_needed && !is_foreign && !is_asked(name) && !self.has_chosen(kind)).then(|| {
                Question::UnreadIdentifiers {
                    kind,
                    column: name.clone(),
                }
            })
        });
        let unread: Vec<Question> = unread.collect();
        missing.into_iter().chain(unread).collect()
    }

    /// Returns the unread columns that have an email address only now and then.
    pub fn stray_columns(&self, names: &[String]) -> Vec<usize> {
        let is_stray = |index: &usize| {
            let column = &self.survey.columns[*index];
            column.addresses > 0
                && column.addresses * 2 < column.filled
                && !has_word(&names[*index], SENDERS)
        };
        let is_needed = scope::may_need("email", &self.mapping.purposes);
        self.unread
            .iter()
            .copied()
            .filter(|index| is_needed && is_stray(index))
            .collect()
    }

    /// Returns the type of the identifiers that fill most of a column.
    fn identifier_type(&self, name: &str, column: &ColumnSurvey) -> Option<&'static str> {
        if column.addresses > 0 && column.addresses * 2 >= column.filled {
            Some("email")
        } else {
            has_phones(name, column, self.mapping.region).then_some("phone")
        }
    }

    /// Returns whether the user has chosen among the columns that only their contents identify.
    fn has_chosen(&self, kind: &str) -> bool {
        let mut columns = self.user.columns.iter();
        columns.any(|(name, chosen)| chosen == kind && ColumnKind::by_name(name).is_none())
    }

    /// Returns the questions about a list in which every row would be an opt-out only because it is
    /// on the list, although a column divides the rows.
    pub fn selection_questions(&self, names: &[String], survey: &Survey) -> Vec<Question> {
        let purposes = &self.mapping.purposes;
        let mut columns = names.iter().zip(&survey.columns);
        if !self.selects_all || columns.any(|(name, column)| is_evidence(name, column, survey.rows))
        {
            return Vec::new();
        }
        let divides = |index: &&usize| {
            let (name, column) = (&names[**index], &survey.columns[**index]);
            roles::may_concern(name, purposes)
                && (is_varying_flag(name, column)
                    || (roles::is_negative_flag(name, purposes) && column.has(Word::No))
                    || is_varying_status(name, column)
                    || has_some_markers(name, column, purposes))
        };
        let question = |index: &usize| {
            let column = &survey.columns[*index];
            let marked = column.values().into_iter();
            let marked = marked.filter(|value| markers::find(value.0, purposes).is_some());
            let rule = Rule {
                column: names[*index].clone(),
                opted_out: marked.map(|value| value.0.to_owned()).collect(),
                ..Rule::default()
            };
            rule_set::question(Cause::EveryRow, &rule, column)
        };
        let unread = self.unread.iter().filter(divides).map(question);
        // In a list of opt-outs, a complaint flag or a reason would not be this rare.
        let rare = self.mapping.rules.iter().filter_map(|rule| {
            let column = &survey.columns[position(names, &rule.column)?];
            let unset = column.count(Word::No) + column.count(Word::Blank);
            let is_marker = matches!(roles::classify(&rule.column).0, Role::Cause | Role::Detail);
            (is_marker
                && unset >= SPARSE_ROWS_MIN
                && unset * 4 > survey.rows * 3
                && !column.has(Word::Date))
            .then(|| rule_set::question(Cause::EveryRow, rule, column))
        });
        let rare: Vec<Question> = rare.collect();
        // The reason is often optional, so it counts only if nothing else is about opt-outs.
        let is_only_evidence = rare.len() == self.mapping.rules.len();
        unread
            .chain(rare.into_iter().filter(|_| is_only_evidence))
            .collect()
    }

    /// Returns the columns other than the time column that select rows by having a date, such as
    /// `Complaint Date`, in ascending order.
    pub fn dated_rules(&self, names: &[String], survey: &Survey) -> Vec<usize> {
        let rules = self.mapping.rules.iter();
        let rules = rules.filter(|rule| rule.words != Some(Words::Marker));
        let indexes = rules.filter_map(|rule| position(names, &rule.column));
        let indexes = indexes.filter(|index| {
            self.time_column != Some(*index) && has_times(&names[*index], &survey.columns[*index])
        });
        let indexes: BTreeSet<usize> = indexes.collect();
        indexes.into_iter().collect()
    }

    /// Returns the question about columns that could have the time of each opt-out.
    pub fn date_question(&self, names: &[String], survey: &Survey) -> Option<Question> {
        let mut indexes = self.dated_rules(names, survey);
        let can_ignore = indexes.is_empty();
        if can_ignore {
            indexes.clone_from(&self.unread);
            indexes.retain(|index| has_times(&names[*index], &survey.columns[*index]));
        }
        (self.time_column.is_none() && !indexes.is_empty()).then(|| Question::UnreadDates {
            columns: indexes.iter().map(|index| names[*index].clone()).collect(),
            can_ignore,
        })
    }
}

/// Returns whether a column could have the times of opt-outs, even in an unknown format.
fn has_times(name: &str, column: &ColumnSurvey) -> bool {
    let has_dates = column.has_dates(has_word(name, TIME_WORDS))
        || (has_word(name, "date datum fecha timestamp") && column.has_long_numbers());
    has_dates && !has_word(name, OTHER_DATES)
}

/// Returns whether most of a column's cells are phone numbers rather than other long numbers.
fn has_phones(name: &str, column: &ColumnSurvey, region: Option<Region>) -> bool {
    let is_valid = |number| {
        region.is_some() && phones::parse(number, Countries::of_list(region, false)).is_ok()
    };
    column.numbers > 0
        && column.numbers * 2 >= column.filled
        && (is_phone_name(name)
            || column.has_phone_format()
            || (!has_word(name, "no nr number order") && column.example().is_some_and(is_valid)))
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
        return is_about_list && column.filled == rows;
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
        if markers::find(value, &[]).is_some() || matches!(&*key, "complaint" | "spam") {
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
        let is_code = is_attribute
            && values
                .iter()
                .all(|value| value.0.len() < 3 && is_text(value));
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
    STATUS_STEMS
        .split_whitespace()
        .any(|stem| key.contains(&self::key(stem)))
        && !has_word(name, ATTRIBUTES)
        && !roles::names_opt_out(name)
        && !column.is_truncated
        && column
            .values()
            .iter()
            .filter(|value| !value.0.contains(char::is_numeric))
            .count()
            > 1
}

/// Returns whether a column of tags or stages marks only some rows as opt-outs.
fn has_some_markers(name: &str, column: &ColumnSurvey, purposes: &[String]) -> bool {
    let values = column.values().into_iter();
    let marked = values.filter(|value| markers::find(value.0, purposes).is_some());
    let marked: u64 = marked.map(|value| value.1).sum();
    // The notes of a suppression list mention the opt-out only now and then.
    marked > 0 && marked < column.total() && !has_word(name, PROSE) && !roles::names_opt_out(name)
}
