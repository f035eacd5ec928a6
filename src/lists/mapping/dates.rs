//! Finds the column that dates each opt-out.
//!
//! A date that precedes the opt-out lets an older consent win, so such a column is neither read nor
//! suggested.

use std::collections::BTreeSet;

use super::{
    Resolved, Survey,
    date_kind::{CHOICES, DateKind},
    roles::{self, Role, TIMES},
    rule::Matcher,
    scope::{self, specific_topics},
    survey::ColumnSurvey,
    words::Word,
};
use crate::{
    Question, Rule, Words,
    columns::{has_word, position, simplified},
};

/// Maximum number of columns that are considered as the time column.
const CANDIDATES_MAX: usize = 8;

/// Words for the columns that describe a contact rather than a list entry.
const PROFILE: &str = "city company firstname fullname lastname naam nachname name nom nombre nome \
    plan prenom surname tier username vorname";
pub const EXPIRY: &str = "expiration expires expiry until";

impl Resolved {
    /// Detects the time column unless the mapping has one, and the order of its dates.
    pub fn set_time_column(&mut self, names: &[String]) {
        let has_opt_outs = !(self.mapping.subscribers && self.mapping.rules.is_empty());
        if self.mapping.time_column.is_none() && has_opt_outs {
            self.time_column = self.detect_time_column(names);
        }
        self.mapping.time_column = self.time_column.map(|index| names[index].clone());
        if let Some(index) = self.time_column {
            self.unread.retain(|other| *other != index);
            let order = self.survey.columns[index].dates.order();
            self.mapping.date_format = self.mapping.date_format.or(order);
        }
    }

    fn detect_time_column(&self, names: &[String]) -> Option<usize> {
        // Next to a person's details or ID, `created` may be a sign-up in a filtered export.
        let is_key = |name: &str| {
            matches!(&*simplified(name), "id" | "uuid") || has_word(name, "account customer user")
        };
        let may_be_contacts = names
            .iter()
            .any(|name| has_word(name, PROFILE) || (self.mapping.rules.is_empty() && is_key(name)));
        let is_readable = |&(kind, index): &(DateKind, usize)| {
            let (name, column) = (&names[index], &self.survey.columns[index]);
            let order = self.mapping.date_format.or(column.dates.order());
            match kind {
                DateKind::OptOut => {
                    roles::is_opt_out_time(name)
                        || !column.has_any(&[Word::Yes, Word::No, Word::Unknown])
                }
                DateKind::Unrelated | DateKind::Unknown => false,
                DateKind::Created if may_be_contacts => false,
                _ => column.dates.unreadable == 0 && !column.dates.conflicts_with(order),
            }
        };
        let found = self.time_candidates(names, &self.survey).into_iter().filter(is_readable);
        let rank = |&(kind, index): &(DateKind, usize)| {
            (kind, self.survey.columns[index].dates.readable, &names[index])
        };
        found.max_by_key(rank).map(|(_, index)| index)
    }

    /// Returns whether a date column is about every purpose and rule of the import.
    fn dates_this_choice(&self, name: &str, names: &[String]) -> bool {
        // Next to `Email Opt Out`, `Status Changed` is about another status.
        let is_subject = |rule: &Rule| {
            let mut subjects = CHOICES.split(' ').filter(|word| *word != "email");
            subjects.any(|word| has_word(name, word) && has_word(&rule.column, word))
        };
        if DateKind::of(name) == DateKind::StatusChanged
            && !self.mapping.rules.iter().all(is_subject)
        {
            return false;
        }
        let (topics, purposes) = (specific_topics(name), &self.mapping.purposes);
        if topics.is_empty() {
            return !dates_other_choice(name, names, purposes);
        }
        let mut scopes = self.mapping.rules.iter().flat_map(|rule| specific_topics(&rule.column));
        !purposes.is_empty()
            && purposes.chunks(1).all(|purpose| roles::may_concern(name, purpose))
            && scopes.all(|scope| topics.contains(&scope))
    }

    /// Returns the columns that could date the opt-outs in this kind of file.
    fn time_candidates(&self, names: &[String], survey: &Survey) -> Vec<(DateKind, usize)> {
        let dated = (0..names.len()).filter(|index| {
            let name = &names[*index];
            self.columns.iter().all(|column| column.0 != *index)
                && (roles::is_opt_out_time(name) || has_times(name, &survey.columns[*index]))
        });
        let mut found: Vec<_> = dated.map(|index| (DateKind::of(&names[index]), index)).collect();
        // The columns tell an export from a list, because a short export may have only opt-outs.
        let deciding = self.mapping.rules.iter().filter(|rule| Matcher::new(rule).can_skip());
        // Next to a deciding column, `newsletter: daily` only names a list.
        let has_rule = deciding.clone().next().is_some();
        let columns = names.iter().zip(&survey.columns).filter(|(name, column)| {
            !(has_rule
                && roles::classify(name) == (Role::ConsentFlag, false)
                && column.has_only(&[Word::Unknown]))
        });
        let choices = columns.map(|column| column.0).filter(|name| {
            roles::is_choice(name)
                || roles::is_opt_out_time(name)
                || roles::classify(name).0 == Role::Status
        });
        let deciding: Vec<&String> = deciding
            .map(|rule| &rule.column)
            .chain(choices)
            .chain(self.user.status_filters())
            .collect();
        let are_named =
            |words| deciding.iter().all(|name| has_word(name, words) && !has_word(name, "last"));
        let weakest = match self.export {
            Some(export) if !export.lists_everyone => DateKind::Created,
            _ if self.doubts_unmarked || !self.selection_questions(names, survey).is_empty() => {
                DateKind::StatusChanged
            }
            _ if found.iter().any(|entry| entry.0 == DateKind::Unrelated) => {
                if deciding.is_empty() { DateKind::Entry } else { DateKind::StatusChanged }
            }
            _ if are_named("action body channel event keyword") => DateKind::Unknown,
            _ if are_named("choice decision preference") => DateKind::Entry,
            _ => DateKind::StatusChanged,
        };
        let rules = self.dated_rules(names, survey);
        let has_contacts = self.export.is_none()
            && deciding.is_empty()
            && names.iter().any(|name| has_word(name, PROFILE));
        found.retain(|(kind, index)| {
            (*kind >= weakest && !(*kind == DateKind::Created && has_contacts))
                || (*kind == DateKind::Unknown && rules.contains(index))
                || self.stamps_status(&names[*index], names, survey)
        });
        found.sort_by_key(|entry| std::cmp::Reverse(entry.0));
        found.truncate(CANDIDATES_MAX);
        found.retain(|entry| self.dates_this_choice(&names[entry.1], names));
        found
    }

    /// Returns whether `name` is the timestamp of the only column that selects rows. That must be a
    /// status, because the timestamp of a yes/no flag often stays that of the consent.
    fn stamps_status(&self, name: &str, names: &[String], survey: &Survey) -> bool {
        let rules = self.mapping.rules.iter();
        let indexes = rules.filter_map(|rule| position(names, &rule.column));
        let mut deciding = indexes.filter(|index| !survey.columns[*index].is_blank()).peekable();
        deciding.peek().is_some()
            && deciding.all(|index| {
                simplified(name) == simplified(&names[index]) + "timestamp"
                    && survey.columns[index].has(Word::OptOut)
            })
    }

    /// Returns the columns other than the time column that select rows by having a date, such as
    /// `Complaint Date`, in ascending order.
    pub fn dated_rules(&self, names: &[String], survey: &Survey) -> Vec<usize> {
        let rules = self.mapping.rules.iter().filter(|rule| rule.words != Some(Words::Marker));
        let indexes = rules.filter_map(|rule| position(names, &rule.column));
        let indexes = indexes.filter(|index| {
            self.time_column != Some(*index) && has_times(&names[*index], &survey.columns[*index])
        });
        let indexes: BTreeSet<usize> = indexes.collect();
        indexes.into_iter().collect()
    }

    /// Returns the question about columns that could have the time of each opt-out.
    pub fn date_question(&self, names: &[String], survey: &Survey) -> Option<Question> {
        let found = self.time_candidates(names, survey);
        (self.time_column.is_none() && !found.is_empty()).then(|| Question::UnreadDates {
            columns: found.iter().map(|entry| names[entry.1].clone()).collect(),
            can_ignore: found.iter().all(|entry| self.unread.contains(&entry.1)),
        })
    }

    /// Returns the question about columns that date the opt-outs of only one of the purposes. A row
    /// has a single date, so those opt-outs would get none, or that of another channel.
    pub fn channel_dates(&self, names: &[String], survey: &Survey) -> Option<Question> {
        if self.time_column.is_some_and(|index| specific_topics(&names[index]).is_empty()) {
            return None;
        }
        let dated = self.dated_rules(names, survey).into_iter().chain(self.time_column);
        let columns: Vec<String> = dated
            .map(|index| names[index].clone())
            .filter(|name| !specific_topics(name).is_empty())
            .filter(|name| roles::may_concern(name, &self.mapping.purposes))
            .filter(|name| !self.dates_this_choice(name, names))
            .collect();
        let purpose = specific_topics(columns.first()?).first()?.to_string();
        let has_others = self.mapping.purposes.iter().any(|other| *other != purpose);
        has_others.then_some(Question::SeveralChannels { columns, purpose })
    }

    /// Returns the question about a time column that cannot be read reliably.
    pub fn time_question(&self) -> Option<Question> {
        let (column, cells) =
            (self.mapping.time_column.clone()?, &self.survey.columns[self.time_column?]);
        let dates = &cells.dates;
        let is_inconsistent = dates.conflicts_with(self.mapping.date_format);
        if is_inconsistent && !(dates.has_day_first && dates.has_month_first) {
            return Some(Question::DateOrder { column });
        }
        let mut rules = self.mapping.rules.iter();
        let can_ignore = !cells.has_any(&[Word::Blank, Word::No])
            || rules.all(|rule| simplified(&rule.column) != simplified(&column));
        (is_inconsistent || dates.unreadable > dates.readable)
            .then_some(Question::Dates { column, can_ignore })
    }
}

/// Returns whether a column has past times, even in an unknown format.
pub fn has_times(name: &str, column: &ColumnSurvey) -> bool {
    let has_dates = column.has_dates(has_word(name, TIMES) || column.dates.readable > 0)
        || (has_word(name, "date datum fecha timestamp") && column.has_long_numbers());
    has_dates && !has_word(name, EXPIRY)
}

/// Returns whether a time column may be about email, while the purposes have a flag of their own
/// such as `Do Not Sell`.
fn dates_other_choice(time: &str, names: &[String], purposes: &[String]) -> bool {
    let is_for = |channel| purposes.iter().any(|purpose| scope::applies(Some(channel), purpose));
    if purposes.is_empty() || is_for("marketing.email") {
        return false;
    }
    let flags = names.iter().filter(|name| roles::is_choice(name) && scope::has_topic(name));
    let (own, other): (Vec<_>, Vec<_>) = flags.partition(|name| roles::may_concern(name, purposes));
    let is_unsubscribe = |name: &str| simplified(name).contains("unsub");
    let is_foreign = is_unsubscribe(time) && !is_for("marketing.sms");
    own.iter().any(|name| !other.is_empty() || (is_foreign && !is_unsubscribe(name)))
}
