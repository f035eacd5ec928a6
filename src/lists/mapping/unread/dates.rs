//! Finds the dates outside the time column that could be the time of an opt-out.

use std::collections::BTreeSet;

use crate::{
    Question, Words,
    columns::{has_word, position},
    mapping::{Resolved, Survey, survey::ColumnSurvey},
};

/// Words in the names of columns whose dates cannot be the time of an opt-out.
const OTHER_DATES: &str = "anniversary birth birthdate birthday born dob expiration expires \
    expiry geburtsdatum geburtstag naissance until";

/// Words that make a column of plain numbers a column of times.
const TIME_WORDS: &str = "added at changed created date datetime datum fecha modified on since \
    time timestamp ts updated when";

impl Resolved {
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
